//! What the parts of the state have in common: counters, filters, and read access to fields.

use std::borrow::Borrow;

use imbl::OrdMap;

use crate::id::JobName;

/// Defines a method for each of these fields that returns a shared reference to it.
macro_rules! readers {
    ($($field:ident: $type:ty,)+) => {
        $(pub(crate) fn $field(&self) -> &$type { &self.$field })+
    };
}
pub(super) use readers;

/// A number for each key. Zeros are not stored.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Counters<K: Ord>(OrdMap<K, u64>);

impl<K: Ord> Default for Counters<K> {
    fn default() -> Self {
        Self(OrdMap::new())
    }
}

impl<K: Ord + Clone> Counters<K> {
    pub(super) fn get<Q: Ord + ?Sized>(&self, key: &Q) -> u64
    where
        K: Borrow<Q>,
    {
        self.0.get(key).copied().unwrap_or(0)
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &K> {
        self.0.keys()
    }

    /// Changes a number. Only what was added before can be subtracted.
    pub(super) fn add(&mut self, key: K, change: i64) {
        let count = self.get(&key).checked_add_signed(change);
        debug_assert!(count.is_some(), "a counter falls below zero");
        match count {
            None | Some(0) => self.0.remove(&key),
            Some(count) => self.0.insert(key, count),
        };
    }
}

/// Returns the entries whose keys `keeps` accepts.
pub(super) fn only<K: Ord + Clone, V: Clone>(
    all: &OrdMap<K, V>,
    keeps: impl Fn(&K) -> bool,
) -> OrdMap<K, V> {
    all.iter().filter(|(key, _)| keeps(key)).map(|(key, it)| (key.clone(), it.clone())).collect()
}

/// Returns the entries of the jobs whose names begin with one of `prefixes`.
pub(super) fn under<V: Clone>(
    from: &OrdMap<JobName, V>,
    prefixes: &[String],
) -> OrdMap<JobName, V> {
    let mut to = OrdMap::new();
    for prefix in prefixes {
        let entries = from.range(JobName::bound(prefix)..);
        let entries = entries.take_while(|(name, _)| name.as_str().starts_with(prefix));
        to.extend(entries.map(|(name, value)| (name.clone(), value.clone())));
    }
    to
}

/// Returns the entries of a map as a list.
pub(super) fn entries<K: Ord + Clone, V: Clone>(map: &OrdMap<K, V>) -> Vec<(K, V)> {
    map.clone().into_iter().collect()
}
