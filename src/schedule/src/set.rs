//! Sets of small numbers: the allowed values of a cron field, and the days of a month.

/// A set of numbers below 64, with one bit for each.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Set(u64);

impl Set {
    /// The empty set.
    pub(super) const EMPTY: Self = Self(0);

    /// Returns the numbers from `first` to `last`; the empty set if `last` is less than `first`.
    pub(super) const fn range(first: u32, last: u32) -> Self {
        assert!(last < u64::BITS, "what a set holds is below 64");
        if last < first {
            return Self::EMPTY;
        }
        Self(u64::MAX >> (u64::BITS - 1 - last) & u64::MAX << first)
    }

    /// Returns the set that contains only `value`.
    pub(super) const fn one(value: u32) -> Self {
        Self::range(value, value)
    }

    /// Returns the numbers in ascending order.
    pub(super) fn iter(self) -> impl Iterator<Item = u32> {
        let rest = |set: &Self| Some(Self(set.0 & set.0.wrapping_sub(1)));
        std::iter::successors(Some(self), rest).map_while(Self::first)
    }

    /// Returns how many numbers are in the set.
    pub(super) const fn count(self) -> u32 {
        self.0.count_ones()
    }

    /// Returns whether the set is empty.
    pub(super) const fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// Returns whether `value` is in the set.
    pub(super) const fn has(self, value: u32) -> bool {
        value < u64::BITS && self.0 >> value & 1 == 1
    }

    /// Returns the smallest number.
    pub(super) fn first(self) -> Option<u32> {
        (!self.is_empty()).then(|| self.0.trailing_zeros())
    }

    /// Returns the smallest number that is not less than `start`.
    pub(super) fn first_from(self, start: u32) -> Option<u32> {
        self.and(Self(u64::MAX.checked_shl(start).unwrap_or(0))).first()
    }

    /// Returns the greatest number below `end`.
    pub(super) fn last_below(self, end: u32) -> Option<u32> {
        self.below(end).0.checked_ilog2()
    }

    /// Returns how many numbers in the set are below `end`.
    pub(super) fn count_below(self, end: u32) -> u32 {
        self.below(end).count()
    }

    /// Returns the union of this set and `other`.
    pub(super) const fn or(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// Returns the intersection of this set and `other`.
    pub(super) const fn and(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }

    /// Returns the numbers in this set that are not in `other`.
    pub(super) const fn without(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }

    /// Returns the set with `shift` added to each number. Those that reach 64 are dropped.
    pub(super) const fn raised(self, shift: u32) -> Self {
        Self(self.0 << shift)
    }

    /// Returns the set with `shift` subtracted from each number. Those that would fall below 0 are
    /// dropped.
    pub(super) const fn lowered(self, shift: u32) -> Self {
        Self(self.0 >> shift)
    }

    fn below(self, end: u32) -> Self {
        self.without(Self(u64::MAX.checked_shl(end).unwrap_or(0)))
    }
}

impl FromIterator<u32> for Set {
    fn from_iter<I: IntoIterator<Item = u32>>(values: I) -> Self {
        values.into_iter().fold(Self::EMPTY, |set, value| set.or(Self::one(value)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_set_answers_as_a_sorted_list_does() {
        let lists: [&[u32]; 5] = [&[], &[0], &[63], &[0, 5, 6, 59], &[1, 2, 3, 31, 62, 63]];
        for list in lists {
            let set = list.iter().copied().collect::<Set>();
            assert_eq!(set.iter().collect::<Vec<_>>(), list);
            assert_eq!(set.count() as usize, list.len());
            for value in 0..=64 {
                let below = || list.iter().copied().filter(|&own| own < value);
                assert_eq!(set.has(value), list.contains(&value), "{value} of {list:?}");
                assert_eq!(set.first_from(value), list.iter().copied().find(|&own| own >= value));
                assert_eq!(set.last_below(value), below().next_back());
                assert_eq!(set.count_below(value) as usize, below().count());
            }
        }
        assert_eq!(Set::range(3, 5).iter().collect::<Vec<_>>(), [3, 4, 5]);
        assert_eq!(Set::range(0, 63).count(), 64);
        assert_eq!(Set::range(5, 3), Set::EMPTY);
    }
}
