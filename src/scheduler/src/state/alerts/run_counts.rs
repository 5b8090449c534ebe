//! Numbers of executions that ended on each day: [`DailyCounts`].
//!
//! Days are in UTC, by the cluster's clock. The numbers are kept when records of the history or
//! jobs are deleted.

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use crate::model::execution::Outcome;
use crate::time::Wall;

/// The number of days that are kept: the most that Dkron shows, and one for today.
pub const DAYS_MAX: usize = 366;

/// The seconds in a day.
const DAY: i64 = 86_400;

/// The numbers of executions that ended on each day.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DailyCounts(OrdMap<i64, Day>);

/// The numbers of executions that ended on one day.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Day {
    /// The number of the day: 0 is 1970-01-01.
    pub number: i64,
    /// Executions that succeeded.
    pub succeeded: u64,
    /// Executions that did not succeed.
    pub failed: u64,
}

impl Day {
    /// Returns when the day began.
    pub fn start(&self) -> Wall {
        Wall::from_secs(self.number.saturating_mul(DAY))
    }
}

impl DailyCounts {
    /// Returns the days on which an execution ended, oldest first.
    pub fn days(&self) -> impl Iterator<Item = &Day> {
        self.0.values()
    }

    /// Counts an execution that ended.
    pub(crate) fn count(&mut self, outcome: Outcome, at: Wall) {
        match outcome {
            Outcome::Succeeded => self.day(at).succeeded += 1,
            Outcome::Failed | Outcome::Lost | Outcome::Cancelled => self.day(at).failed += 1,
            Outcome::Claimed
            | Outcome::Running
            | Outcome::Skipped
            | Outcome::Missed
            | Outcome::Waiting => {}
        }
        while self.0.len() > DAYS_MAX {
            self.0 = self.0.without_min().1;
        }
    }

    /// Moves an execution that was counted as lost at `lost_at` to its real result.
    pub(crate) fn correct(&mut self, lost_at: Wall, outcome: Outcome, at: Wall) {
        if let Some(day) = self.0.get_mut(&number(lost_at)) {
            day.failed = day.failed.saturating_sub(1);
        }
        self.count(outcome, at);
    }

    /// Adds the numbers of these days.
    pub(crate) fn add(&mut self, days: &[Day]) {
        for more in days {
            let day = self.day(more.start());
            (day.succeeded, day.failed) =
                (day.succeeded + more.succeeded, day.failed + more.failed);
        }
    }

    fn day(&mut self, at: Wall) -> &mut Day {
        let number = number(at);
        self.0.entry(number).or_insert(Day { number, ..Day::default() })
    }
}

fn number(at: Wall) -> i64 {
    at.as_secs().div_euclid(DAY)
}

impl From<Vec<Day>> for DailyCounts {
    fn from(days: Vec<Day>) -> Self {
        Self(days.into_iter().map(|day| (day.number, day)).collect())
    }
}

impl From<DailyCounts> for Vec<Day> {
    fn from(tally: DailyCounts) -> Self {
        tally.0.values().copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ends_are_counted_by_day_and_the_oldest_days_go() {
        let mut tally = DailyCounts::default();
        let at = |day: i64| Wall::from_secs(day * DAY + 5);
        tally.count(Outcome::Succeeded, at(1));
        tally.count(Outcome::Lost, at(1));
        tally.count(Outcome::Skipped, at(1));
        let day = |number, succeeded, failed| Day { number, succeeded, failed };
        assert_eq!(Vec::from(tally.clone()), [day(1, 1, 1)]);
        tally.correct(at(1), Outcome::Succeeded, at(2));
        assert_eq!(Vec::from(tally.clone()), [day(1, 1, 0), day(2, 1, 0)]);
        for number in 3..400 {
            tally.count(Outcome::Failed, at(number));
        }
        let days = Vec::from(tally);
        assert_eq!((days.len(), days[0].number), (DAYS_MAX, 34));
    }
}
