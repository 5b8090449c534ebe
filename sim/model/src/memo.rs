//! A cache for the results of a pure function.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Mutex;

/// Results by argument. Stateright shares a model between threads, so there is a lock.
pub(crate) struct Memo<K, V>(Mutex<HashMap<K, V>>);

impl<K, V> Default for Memo<K, V> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K: Eq + Hash, V: Clone> Memo<K, V> {
    /// Returns the result for `key`, and computes it if it is not known yet.
    pub(crate) fn get(&self, key: K, compute: impl FnOnce() -> V) -> V {
        self.0.lock().unwrap().entry(key).or_insert_with(compute).clone()
    }
}
