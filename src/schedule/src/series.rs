//! Counts the scheduled times between two moments without computing each of them: a job that runs
//! every second has millions of them in a few months.
//!
//! All matches on one calendar day are counted in one step. Around clock changes, the rules of the
//! [schedule](super) apply.

use super::calendar::{Civil, DAY_SECS, parts};
use super::cron::{Cron, SEARCH_END_SECS, SEARCH_START_SECS};
use super::fields::Fields;
use super::rule::{Rule, next_step};
use super::{Schedule, union};
use crate::time::Wall;

/// Consecutive scheduled times.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Series {
    /// The last of them.
    pub last: Wall,
    /// Number of scheduled times, at least one.
    pub count: u64,
}

impl Schedule {
    /// Returns the scheduled times after `after`, up to and including `until`, as
    /// [`Schedule::next_after`] computes them; `None` if there is none.
    pub fn series(&self, after: Wall, until: Wall, anchor: Wall) -> Option<Series> {
        match self.rules.as_slice() {
            [rule] => rule.series(after, until, anchor),
            rules => union::series(rules, after, until, anchor),
        }
    }
}

impl Rule {
    /// As [`Schedule::series`], but for this rule only.
    pub(super) fn series(&self, after: Wall, until: Wall, anchor: Wall) -> Option<Series> {
        match self {
            Self::Cron(cron) => cron.series(after, until),
            Self::Every { secs } => {
                let first = next_step(*secs, after, anchor).filter(|first| *first <= until)?;
                let step = i128::from(*secs) * 1_000_000;
                let more = (i128::from(until.as_micros()) - i128::from(first.as_micros())) / step;
                let last = i64::try_from(i128::from(first.as_micros()) + more * step).ok()?;
                let count = u64::try_from(more).ok()?.saturating_add(1);
                Some(Series { last: Wall::from_micros(last), count })
            }
            Self::At(_) | Self::After { .. } | Self::Manually => {
                let only = self.next_after(after, anchor).filter(|only| *only <= until)?;
                Some(Series { last: only, count: 1 })
            }
        }
    }
}

impl Cron {
    fn series(&self, after: Wall, until: Wall) -> Option<Series> {
        let after = after.as_secs().max(SEARCH_START_SECS);
        let until = until.as_secs().min(SEARCH_END_SECS);
        if after >= until {
            return None;
        }
        let (count, last) = if self.fields.is_every_hour() {
            self.count_real(after, until)?
        } else {
            self.count_shown(after, until)?
        };
        Some(Series { last: Wall::from_secs(last?), count })
    }

    /// Counts every moment at which the local time matches.
    fn count_real(&self, after: i64, until: i64) -> Option<(u64, Option<i64>)> {
        let (mut count, mut last, mut start) = (0, None, after + 1);
        loop {
            let change = self.clock.next_change(start, until)?;
            let end = change.map_or(until, |change| change - 1);
            let shift = self.clock.show(start)?.0 - start;
            let (some, latest) =
                self.count_matches(Civil(start - 1 + shift), Civil(end + shift))?;
            count += some;
            last = latest.map(|latest| latest.0 - shift).or(last);
            match change {
                Some(change) => start = change,
                None => return Some((count, last)),
            }
        }
    }

    /// Counts each local time once, and times that a clock change skips together as one.
    fn count_shown(&self, after: i64, until: i64) -> Option<(u64, Option<i64>)> {
        let from = self.clock.latest_shown(after)?;
        let (mut count, last) = self.count_matches(from, self.clock.latest_shown(until)?)?;
        let mut at = after;
        while let Some(change) = self.clock.next_change(at, until)? {
            let (before, reached) =
                (self.clock.latest_shown(change - 1)?, self.clock.show(change)?);
            if reached > before {
                count -= self.count_matches(before, reached)?.0.saturating_sub(1);
            }
            at = change;
        }
        let last = match last {
            Some(last) => Some(self.clock.reach(last)?),
            None => None,
        };
        Some((count, last))
    }

    /// Returns the number of matches and the last one for a clock that runs evenly from `after` to
    /// `until`.
    fn count_matches(&self, after: Civil, until: Civil) -> Option<(u64, Option<Civil>)> {
        let (mut count, mut last, mut shown) = (0, None, after);
        loop {
            let year_max = shown.year()? + self.search_years();
            let matched =
                self.fields.match_after(shown, year_max).filter(|matched| *matched <= until);
            let Some(matched) = matched else { return Some((count, last)) };
            let day = matched.0 - matched.0.rem_euclid(DAY_SECS);
            let end = until.0.min(day + DAY_SECS - 1) - day;
            count += self.fields.count_until(end) - self.fields.count_until(matched.0 - day) + 1;
            last = self.fields.latest_until(end).map(|time| Civil(day + time));
            shown = Civil(day + DAY_SECS - 1);
        }
    }
}

/// The scheduled times within a matching day, in seconds from midnight.
impl Fields {
    /// Returns how many there are up to and including `time`.
    fn count_until(&self, time: i64) -> u64 {
        let [hour, minute, second] = parts(time);
        let (minutes, seconds) = (u64::from(self.minutes.count()), u64::from(self.seconds.count()));
        let mut count = u64::from(self.hours.count_below(hour)) * minutes * seconds;
        if self.hours.has(hour) {
            count += u64::from(self.minutes.count_below(minute)) * seconds;
            if self.minutes.has(minute) {
                count += u64::from(self.seconds.count_below(second + 1));
            }
        }
        count
    }

    /// Returns the last one up to and including `time`.
    fn latest_until(&self, time: i64) -> Option<i64> {
        let [hour, minute, second] = parts(time);
        let (last_minute, last_second) =
            (self.minutes.last_below(60)?, self.seconds.last_below(60)?);
        let in_minute = || Some([hour, minute, self.seconds.last_below(second + 1)?]);
        let in_hour = || Some([hour, self.minutes.last_below(minute)?, last_second]);
        let in_day = || Some([self.hours.last_below(hour)?, last_minute, last_second]);
        let has_hour = self.hours.has(hour);
        let in_minute = in_minute().filter(|_| has_hour && self.minutes.has(minute));
        let found = in_minute.or_else(|| in_hour().filter(|_| has_hour)).or_else(in_day)?;
        Some(found.into_iter().fold(0, |sum, part| sum * 60 + i64::from(part)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::JobName;

    const BERLIN: &str = "Europe/Berlin";

    fn schedule(text: &str, zone: &str) -> Schedule {
        Schedule::parse(text, zone, chrono_tz::UTC, &JobName::new("abc").unwrap()).unwrap()
    }

    fn at(text: &str) -> Wall {
        Wall::from_utc(&chrono::DateTime::parse_from_rfc3339(text).unwrap())
    }

    /// Returns the series by computing each scheduled time.
    fn visit(schedule: &Schedule, after: Wall, until: Wall, anchor: Wall) -> Option<Series> {
        let next = |at| schedule.next_after(at, anchor).filter(|next| *next <= until);
        let instants = std::iter::successors(next(after), |at| next(*at));
        instants.fold(None, |found: Option<Series>, last| {
            Some(Series { last, count: found.map_or(0, |found| found.count) + 1 })
        })
    }

    #[test]
    fn a_series_is_what_a_visit_to_each_instant_finds() {
        let texts = [
            "*/7 * * * * *",
            "0 */10 * * * *",
            "13 5,50 2 * * *",
            "*/20 30 1-3 * * *",
            "0 0 0 * * *",
            "0 15 23,0 * * 0,1",
            "0 0 4 1 * 5",
            "@every 7m",
            "@at 2024-03-31T01:00:00Z",
            "@manually",
        ];
        let days = [
            (BERLIN, "2024-03-29T20:00:01Z"),
            (BERLIN, "2024-10-25T20:00:00Z"),
            ("Australia/Lord_Howe", "2024-04-05T01:00:00Z"),
            ("Australia/Lord_Howe", "2024-10-04T20:00:00Z"),
            ("America/Sao_Paulo", "2018-02-16T12:00:00Z"),
            ("America/Sao_Paulo", "2018-11-02T12:00:00Z"),
            ("Pacific/Apia", "2011-12-29T00:00:00Z"),
            ("UTC", "2024-02-28T11:59:59Z"),
        ];
        for text in texts {
            for (zone, begin) in days {
                let (schedule, begin) = (schedule(text, zone), at(begin));
                let mut after = begin;
                // The ends fall before, on and after clock changes and midnights.
                for step in 1..40 {
                    let until = after + std::time::Duration::from_secs(step * 611);
                    let found = schedule.series(after, until, begin);
                    let visited = visit(&schedule, after, until, begin);
                    assert_eq!(found, visited, "{text} in {zone} from {after} to {until}");
                    after = until;
                }
                let found = schedule.series(begin, after, begin);
                assert_eq!(found, visit(&schedule, begin, after, begin), "{text} in {zone}");
            }
        }
    }

    #[test]
    fn millions_of_instants_are_counted_at_once() {
        let count = |text, zone| {
            let schedule = schedule(text, zone);
            schedule.series(at("2020-01-01T00:00:00Z"), at("2030-01-01T00:00:00Z"), Wall::EPOCH)
        };
        let all = Some(Series { last: at("2030-01-01T00:00:00Z"), count: 3_653 * 86_400 });
        assert_eq!(count("* * * * * *", BERLIN), all);
        assert_eq!(count("@every 1s", BERLIN), all);
        let daily = Series { last: at("2029-12-31T23:00:00Z"), count: 3_653 };
        assert_eq!(count("@daily", BERLIN), Some(daily));
    }
}
