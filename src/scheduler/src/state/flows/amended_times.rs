//! The past times that have last got another result: [`AmendedTimes`].
//!
//! Scripts run many days of a job at once, and the end of one day must not outdate the plan for
//! another. All jobs share one list, so that its size does not depend on their number.

use serde::{Deserialize, Serialize};

use crate::id::LogIndex;
use crate::time::Wall;

/// The most times in the list. It has to reach back only as far as a plan that is under way.
const TIMES_MAX: usize = 512;

/// See the [module](self). It is empty below level 12.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct AmendedTimes {
    /// Each time with the last entry that has amended it, the oldest entry first.
    times: Vec<(Wall, LogIndex)>,
    /// The last entry that may have amended a time which is not in the list.
    unlisted: LogIndex,
}

impl AmendedTimes {
    pub(crate) fn is_empty(&self) -> bool {
        self.times.is_empty()
    }

    /// Notes that the entry at `index` has amended a time.
    pub(super) fn add(&mut self, time: Wall, index: LogIndex) {
        self.times.retain(|it| it.0 != time);
        self.times.push((time, index));
        if self.times.len() > TIMES_MAX {
            let (_, oldest) = self.times.remove(0);
            self.add_unlisted(oldest);
        }
    }

    /// Notes that the entries up to `index` may have amended any time.
    pub(super) fn add_unlisted(&mut self, index: LogIndex) {
        self.unlisted = self.unlisted.max(index);
    }

    /// Returns whether an entry after `index` may have amended a time.
    pub(super) fn may_have(&self, time: Wall, index: LogIndex) -> bool {
        self.may_have_any(|it| it == time, index)
    }

    /// Returns whether an entry after `index` may have amended one of the wanted times.
    pub(crate) fn may_have_any(&self, is_wanted: impl Fn(Wall) -> bool, index: LogIndex) -> bool {
        self.is_empty()
            || self.unlisted > index
            || self.times.iter().any(|it| it.1 > index && is_wanted(it.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dropped_time_still_outdates_older_plans() {
        let mut all = AmendedTimes::default();
        for number in 1..=600 {
            all.add(Wall::from_secs(number), LogIndex(number.unsigned_abs()));
        }
        assert_eq!(all.times.len(), TIMES_MAX);
        let first = Wall::from_secs(1);
        assert!(all.may_have(first, LogIndex(0)) && !all.may_have(first, LogIndex(100)));
    }
}
