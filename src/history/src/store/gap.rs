//! The part of a history that damage may have taken: [`Gap`].

use serde::{Deserialize, Serialize};

use crate::id::LogIndex;

/// With more ranges, one range covers all of them.
const RANGES_MAX: usize = 1_024;

/// The log entries whose records and audit entries may be missing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gap {
    /// The first and the last index of each range, in order. No two ranges touch.
    ranges: Vec<(u64, u64)>,
}

impl Gap {
    /// Returns the gap of all entries up to `last`.
    pub fn upto(last: LogIndex) -> Self {
        Self { ranges: vec![(0, last.0)] }
    }

    /// Returns whether nothing is missing.
    pub fn is_empty(&self) -> bool {
        self.ranges.is_empty()
    }

    /// Returns whether something that the entry `index` has created may be missing.
    pub fn contains(&self, LogIndex(index): LogIndex) -> bool {
        let next = self.ranges.get(self.ranges.partition_point(|it| it.1 < index));
        next.is_some_and(|it| it.0 <= index)
    }

    /// Returns the last entry of the gap.
    pub(super) fn last(&self) -> Option<LogIndex> {
        self.ranges.last().map(|it| LogIndex(it.1))
    }

    pub(super) fn add(&mut self, mut first: u64, mut last: u64) {
        let is_crowded = self.ranges.len() >= RANGES_MAX;
        self.ranges.retain(|it| {
            let is_apart = it.1.saturating_add(1) < first || last.saturating_add(1) < it.0;
            if is_crowded || !is_apart {
                (first, last) = (first.min(it.0), last.max(it.1));
            }
            is_apart && !is_crowded
        });
        self.ranges.insert(self.ranges.partition_point(|it| it.0 < first), (first, last));
    }

    /// Returns what is missing from both.
    pub fn common(&self, other: &Self) -> Self {
        let mut common = Self::default();
        for a in self.ranges.iter().take(RANGES_MAX) {
            let both = other.ranges.iter().take(RANGES_MAX).map(|b| (a.0.max(b.0), a.1.min(b.1)));
            both.filter(|it| it.0 <= it.1).for_each(|it| common.add(it.0, it.1));
        }
        common
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gap(ranges: &[(u64, u64)]) -> Gap {
        let mut gap = Gap::default();
        ranges.iter().for_each(|it| gap.add(it.0, it.1));
        gap
    }

    #[test]
    fn ranges_merge_and_intersect() {
        let one = gap(&[(8, 9), (1, 2), (4, 4), (3, 3)]);
        assert_eq!(one.ranges, [(1, 4), (8, 9)]);
        assert_eq!(one.common(&gap(&[(4, 8)])).ranges, [(4, 4), (8, 8)]);
        assert!(one.common(&gap(&[(5, 7)])).is_empty());
    }

    #[test]
    fn too_many_ranges_forget_no_entry() {
        let many = gap(&Vec::from_iter((0..3_000).map(|it| (it * 3, it * 3))));
        assert!(many.ranges.len() <= RANGES_MAX);
        assert!((0..3_000).all(|it| many.contains(LogIndex(it * 3))));
    }
}
