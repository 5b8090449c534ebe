//! Measures how long conditions last without a break: [`Stopwatches`].

use std::collections::BTreeMap;

use cronclave_core::time::Mono;

/// A running stopwatch for each key, with the time at which it was started.
#[derive(Debug)]
pub(super) struct Stopwatches<K>(BTreeMap<K, Mono>);

impl<K> Default for Stopwatches<K> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<K: Clone + Ord> Stopwatches<K> {
    /// Starts the stopwatch of `key`, unless it runs already. Returns since when it runs.
    pub(super) fn run(&mut self, now: Mono, key: K) -> Mono {
        *self.0.entry(key).or_insert(now)
    }

    /// Runs the stopwatches of `keys`, and stops all others. Returns since when each runs.
    pub(super) fn run_only(&mut self, now: Mono, keys: Vec<K>) -> Vec<(K, Mono)> {
        let before = std::mem::take(&mut self.0);
        let run = |key: K| {
            let since = before.get(&key).copied().unwrap_or(now);
            self.0.insert(key.clone(), since);
            (key, since)
        };
        keys.into_iter().map(run).collect()
    }

    /// Stops the stopwatches that are selected by their key and their start.
    pub(super) fn stop_if(&mut self, mut is_selected: impl FnMut(&K, Mono) -> bool) {
        self.0.retain(|key, since| !is_selected(key, *since));
    }

    pub(super) fn stop_all(&mut self) {
        self.0.clear();
    }

    /// Returns the keys whose stopwatches run, each with its start.
    pub(super) fn running(&self) -> impl Iterator<Item = (&K, Mono)> {
        self.0.iter().map(|(key, since)| (key, *since))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stopwatch_starts_anew_after_a_break() {
        let (mut watches, at) = (Stopwatches::default(), Mono::from_micros);
        assert_eq!(watches.run_only(at(1), vec!['b', 'a']), [('b', at(1)), ('a', at(1))]);
        assert_eq!(watches.run_only(at(2), vec!['a', 'c']), [('a', at(1)), ('c', at(2))]);
        assert_eq!(watches.run(at(3), 'b'), at(3));
        watches.stop_if(|_, since| since < at(2));
        assert_eq!((watches.run(at(4), 'a'), watches.run(at(4), 'c')), (at(4), at(2)));
    }
}
