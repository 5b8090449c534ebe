//! A cron expression in a time zone: computes the next scheduled time, including around clock
//! changes.

use super::SEARCH_YEARS_MAX;
use super::calendar::{Civil, YEAR_MAX};
use super::clock::Clock;
use super::fields::Fields;
use crate::time::Wall;

/// 1969-12-30T00:00:00Z: the earliest start of a search, since the calendar begins in 1970.
pub(super) const SEARCH_START_SECS: i64 = -2 * 86_400;

/// 2101-01-02T00:00:00Z: the latest start of a search, since the calendar ends with 2100.
pub(super) const SEARCH_END_SECS: i64 = 4_134_067_200;

/// Most years after which a date falls on the same weekday again: February 29, up to 2100.
const WEEKDAY_CYCLE_YEARS: i32 = 28;

/// A cron expression and the clock of its time zone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Cron {
    pub(super) fields: Fields,
    pub(super) clock: Clock,
}

impl Cron {
    /// Returns the first scheduled time after `after`.
    pub(super) fn next_after(&self, after: Wall) -> Option<Wall> {
        let after = after.as_secs().max(SEARCH_START_SECS);
        if after > SEARCH_END_SECS {
            return None;
        }
        let next = if self.fields.is_every_hour() {
            self.next_real(after)
        } else {
            self.next_shown(after)
        };
        next.map(Wall::from_secs)
    }

    /// Returns the number of years that are searched for a match.
    pub(super) fn search_years(&self) -> i32 {
        match self.fields.recurrence {
            // The first date can be in any year of the calendar.
            Some(_) => YEAR_MAX,
            None if self.fields.is_intersection() => WEEKDAY_CYCLE_YEARS,
            None => SEARCH_YEARS_MAX,
        }
    }

    /// Returns the next time if the schedule means local times, each of which counts once.
    ///
    /// The moment at which the clock first reaches a local time grows with that time. So the next
    /// match is the first one later than anything that the clock has already shown.
    fn next_shown(&self, after: i64) -> Option<i64> {
        let mut shown = self.clock.latest_shown(after)?;
        let year_max = shown.year()? + self.search_years();
        loop {
            shown = self.fields.match_after(shown, year_max)?;
            let due = self.clock.reach(shown)?;
            // A match that was reached before does not count again. `latest_shown` has already
            // skipped these; this check ensures that an error in a zone's data cannot repeat a
            // scheduled time.
            if due > after {
                return Some(due);
            }
        }
    }

    /// Returns the next time if the schedule means elapsed time, so that every moment with a
    /// matching local time counts. The search goes through the periods between two changes of the
    /// offset, in which the clock runs evenly.
    fn next_real(&self, after: i64) -> Option<i64> {
        let mut start = after + 1;
        let year_max = self.clock.show(start)?.year()? + self.search_years();
        loop {
            let shown = self.clock.show(start)?;
            let matched = self.fields.match_after(Civil(shown.0 - 1), year_max)?;
            let due = start + (matched.0 - shown.0);
            match self.clock.next_change(start, due)? {
                Some(change) => start = change,
                None => return Some(due),
            }
        }
    }
}
