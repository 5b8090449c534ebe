//! The next scheduled times for display, with a note where a clock change affects them.

use std::fmt;

use chrono::NaiveDateTime;

use super::Schedule;
use super::cron::Cron;
use super::rule::Rule;
use crate::time::Wall;

/// A future scheduled time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Upcoming {
    /// The scheduled time.
    pub at: Wall,
    /// Effect of a clock change on this time, if there is one.
    pub change: Option<ClockChange>,
}

/// Effect of a clock change, such as daylight saving time, on a scheduled time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClockChange {
    /// The clock skips the local time in the schedule, so the job runs at the moment of the change.
    Skipped {
        /// The skipped local time. If several are skipped, this is the first.
        named: NaiveDateTime,
    },
    /// The local time occurs twice, and this is the first occurrence. A schedule with restricted
    /// hours runs only at this one.
    First,
    /// The local time occurs twice, and this is the second occurrence. Only a schedule that covers
    /// every hour runs at this one too.
    Second,
}

impl fmt::Display for ClockChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Skipped { named } => write!(f, "the clock skips {}", named.format("%H:%M:%S")),
            Self::First => f.write_str("the clock shows this time twice, this is the first"),
            Self::Second => f.write_str("the clock shows this time twice, this is the second"),
        }
    }
}

impl Schedule {
    /// Returns the scheduled times after `after`, up to and including `until`, but at most `max`,
    /// as [`Schedule::next_after`] computes them.
    pub fn upcoming(&self, after: Wall, anchor: Wall, until: Wall, max: usize) -> Vec<Upcoming> {
        let next = |after| self.next_after(after, anchor).filter(|at| *at <= until);
        let instants = std::iter::successors(next(after), |at| next(*at));
        let upcoming = |at| Upcoming { at, change: self.change(at, anchor) };
        instants.take(max).map(upcoming).collect()
    }

    fn change(&self, at: Wall, anchor: Wall) -> Option<ClockChange> {
        self.rules.iter().find_map(|rule| match rule {
            Rule::Cron(cron) if self.rules.len() == 1 || rule.is_due(at, anchor) => {
                cron.change(at.as_secs())
            }
            Rule::Cron(_)
            | Rule::Every { .. }
            | Rule::At(_)
            | Rule::After { .. }
            | Rule::Manually => None,
        })
    }
}

impl Cron {
    /// Returns the effect of a clock change on the scheduled time `at`.
    fn change(&self, at: i64) -> Option<ClockChange> {
        let (before, shown) = (self.clock.show(at - 1)?, self.clock.show(at)?);
        if shown.0 > before.0 + 1 && !self.fields.is_every_hour() {
            let named = self.fields.match_after(before, before.year()? + self.search_years())?;
            if named < shown {
                return Some(ClockChange::Skipped { named: named.to_naive()? });
            }
        }
        if self.clock.reach(shown)? < at {
            return Some(ClockChange::Second);
        }
        self.clock.shows_again(at)?.then_some(ClockChange::First)
    }
}
