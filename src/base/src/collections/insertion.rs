//! Builds maps and sets by insertion: [`InsertAll`].

/// Replaces `collect` for a `BTreeMap` or `BTreeSet`.
///
/// `collect` sorts first, and the compiler makes a copy of the sort for each type of iterator.
/// It is still the better choice for a large map, which it builds faster and packs more densely.
pub trait InsertAll: Iterator + Sized {
    /// Inserts all items into an empty collection.
    fn insert_all<C: Default + Extend<Self::Item>>(self) -> C {
        let mut all = C::default();
        all.extend(self);
        all
    }

    /// Inserts all items into an empty collection, or returns the first error.
    fn try_insert_all<C: Default + Extend<T>, T, E>(self) -> Result<C, E>
    where
        Self: Iterator<Item = Result<T, E>>,
    {
        let mut all = C::default();
        for item in self {
            all.extend([item?]);
        }
        Ok(all)
    }
}

impl<I: Iterator> InsertAll for I {}
