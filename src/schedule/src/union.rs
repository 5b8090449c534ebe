//! Counts the scheduled times of several rules together. A time that two rules have in common is a
//! single run, so the counts of the rules cannot simply be added.
//!
//! The times are marked in a bitmap of seconds, hour by hour. So a job with two dense schedules
//! that is late by a year takes only some milliseconds.

use super::calendar::{Civil, parts};
use super::cron::Cron;
use super::rule::Rule;
use super::series::Series;
use super::set::Set;
use crate::time::Wall;

const SECOND_MICROS: i64 = 1_000_000;
const HOUR_SECS: i64 = 3_600;

/// The scheduled seconds of one hour, as a set for each minute.
type Hour = [Set; 60];

/// Returns the scheduled times of all `rules` after `after`, up to and including `until`.
pub(super) fn series(rules: &[Rule], after: Wall, until: Wall, anchor: Wall) -> Option<Series> {
    let phase = |rule: &Rule| match rule {
        Rule::Cron(_) => Some(0),
        Rule::Every { .. } => Some(anchor.as_micros().rem_euclid(SECOND_MICROS)),
        Rule::At(_) | Rule::After { .. } | Rule::Manually => {
            let due = rule.next_after(Wall::from_micros(i64::MIN), anchor);
            due.map(|due| due.as_micros().rem_euclid(SECOND_MICROS))
        }
    };
    let mut phases = rules.iter().filter_map(phase).collect::<Vec<_>>();
    phases.sort_unstable();
    phases.dedup();
    let found = phases.into_iter().filter_map(|own| {
        // Only rules with the same fraction of a second can have common times.
        let group = Group {
            rules: rules.iter().filter(|rule| phase(rule) == Some(own)).collect(),
            phase: own,
            anchor,
        };
        match group.rules.as_slice() {
            [rule] => rule.series(after, until, anchor),
            _ => group.series(after, until),
        }
    });
    found.reduce(|a, b| Series { last: a.last.max(b.last), count: a.count + b.count })
}

/// Rules whose scheduled times all have the same fraction of a second.
struct Group<'a> {
    rules: Vec<&'a Rule>,
    /// This fraction, in microseconds.
    phase: i64,
    anchor: Wall,
}

impl Group<'_> {
    fn series(&self, after: Wall, until: Wall) -> Option<Series> {
        let mut found: Option<Series> = None;
        let mut after = after;
        while let Some(first) = self.next_after(after).filter(|first| *first <= until) {
            let (first, end) = (self.second_of(first), self.second_of(until));
            let start = first - first.rem_euclid(HOUR_SECS);
            let hour = self.hour(start);
            for (minute, seconds) in (0_i64..).zip(hour) {
                // Times before `first` in this hour are not later than `after`.
                let place = |second: i64| second - start - minute * 60;
                let (low, high) = (place(first).max(0), place(end).min(59));
                let window = match (u32::try_from(low), u32::try_from(high)) {
                    (Ok(low), Ok(high)) if low < 60 => Set::range(low, high),
                    _ => Set::EMPTY,
                };
                let seconds = seconds.and(window);
                let Some(last) = seconds.last_below(60) else { continue };
                let last = self.instant(start + minute * 60 + i64::from(last))?;
                let count = found.map_or(0, |found| found.count) + u64::from(seconds.count());
                found = Some(Series { last, count });
            }
            after = self.instant(start + HOUR_SECS - 1)?;
        }
        found
    }

    fn next_after(&self, after: Wall) -> Option<Wall> {
        self.rules.iter().filter_map(|rule| rule.next_after(after, self.anchor)).min()
    }

    /// Returns the whole second before `at`.
    fn second_of(&self, at: Wall) -> i64 {
        at.as_micros().saturating_sub(self.phase).div_euclid(SECOND_MICROS)
    }

    fn instant(&self, second: i64) -> Option<Wall> {
        Some(Wall::from_micros(second.checked_mul(SECOND_MICROS)?.checked_add(self.phase)?))
    }

    fn hour(&self, start: i64) -> Hour {
        let mut hour = [Set::EMPTY; 60];
        for rule in &self.rules {
            let is_marked = match rule {
                Rule::Cron(cron) => cron.mark_even_hour(start, &mut hour).is_some(),
                Rule::Every { .. } | Rule::At(_) | Rule::After { .. } | Rule::Manually => false,
            };
            if !is_marked {
                self.mark_each(rule, start, &mut hour);
            }
        }
        hour
    }

    /// Marks the scheduled times of `rule` by computing each of them.
    fn mark_each(&self, rule: &Rule, start: i64, hour: &mut Hour) {
        let next = |second: i64| {
            let due = rule.next_after(self.instant(second)?, self.anchor)?;
            Some(self.second_of(due)).filter(|due| *due < start + HOUR_SECS)
        };
        let step = |second: &i64| match rule {
            Rule::Every { secs } => {
                let due = second.checked_add(i64::try_from(*secs).ok()?)?;
                Some(due).filter(|due| *due < start + HOUR_SECS)
            }
            Rule::Cron(_) | Rule::At(_) | Rule::After { .. } | Rule::Manually => next(*second),
        };
        for second in std::iter::successors(next(start - 1), step) {
            let [_, minute, second] = parts(second - start);
            if let Some(seconds) = hour.get_mut(minute as usize) {
                *seconds = seconds.or(Set::one(second));
            }
        }
    }
}

impl Cron {
    /// Marks the scheduled times in the hour that begins at the moment `start`. This works only if
    /// the clock runs evenly in this hour and shows no local time for the second time; otherwise
    /// the result is `None`.
    fn mark_even_hour(&self, start: i64, hour: &mut Hour) -> Option<()> {
        let before = self.clock.show(start - 1)?;
        let end = self.clock.show(start + HOUR_SECS - 1)?;
        let is_even = end.0 - before.0 == HOUR_SECS && (before.0 + 1) % 60 == 0;
        if !is_even || self.clock.latest_shown(start - 1)? != before {
            return None;
        }
        let mut is_day = self.fields.is_day(before.0 + 1)?;
        for (shown, seconds) in (before.0 + 1..).step_by(60).zip(hour) {
            let [shown_hour, minute, _] = parts(shown.rem_euclid(super::calendar::DAY_SECS));
            if shown_hour == 0 && minute == 0 {
                is_day = self.fields.is_day(shown)?;
            }
            if is_day && self.fields.hours.has(shown_hour) && self.fields.minutes.has(minute) {
                *seconds = seconds.or(self.fields.seconds);
            }
        }
        Some(())
    }
}

impl super::fields::Fields {
    /// Returns whether the day of the local time `shown` matches.
    fn is_day(&self, shown: i64) -> Option<bool> {
        let midnight = shown - shown.rem_euclid(super::calendar::DAY_SECS);
        let year = Civil(midnight).year()?;
        let next = self.match_after(Civil(midnight - 1), year);
        Some(next.is_some_and(|next| next.0 < midnight + super::calendar::DAY_SECS))
    }
}
