//! Calendars: named lists of days on which the jobs that use them do not run.
//!
//! A day is counted in the time zone of the job's schedule. A time on such a day is not a scheduled
//! time, so the history gets no record for it. Runs that are late already are not affected.

use std::collections::BTreeSet;
use std::fmt;

use chrono::{Datelike, NaiveDate, Weekday};
use serde::{Deserialize, Serialize};

/// The most calendars of a cluster.
pub const CALENDARS_MAX: usize = 1_024;

/// The most entries in a calendar.
pub const DAYS_MAX: usize = 4_096;

/// The days of one calendar.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Calendar {
    /// The entries, in the order in which the client gave them.
    pub days: Vec<Days>,
}

/// One entry of a calendar.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Days {
    /// All days from `first` to `last`, both included. Days are numbered: 1 is January 1 of the
    /// year 1.
    Range {
        /// The first day.
        first: i32,
        /// The last day.
        last: i32,
    },
    /// The same day each year.
    Yearly {
        /// The month, from 1.
        month: u8,
        /// The day of the month, from 1.
        day: u8,
    },
    /// A day of each week, 0 for Monday.
    Weekly(u8),
}

/// The error for a text that is not a valid calendar entry.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{0:?} is not a valid day: write 2026-12-25, 2026-12-24..2027-01-06, 12-25 for each year, or \
     SAT for each week"
)]
pub struct DaysError(String);

impl std::str::FromStr for Days {
    type Err = DaysError;

    fn from_str(text: &str) -> Result<Self, DaysError> {
        let error = || DaysError(text.chars().take(64).collect());
        let text = text.trim();
        if let Some((first, last)) = text.split_once("..") {
            let (first, last) = (date(first).ok_or_else(error)?, date(last).ok_or_else(error)?);
            return if first <= last { Ok(Self::Range { first, last }) } else { Err(error()) };
        }
        if let Some(day) = date(text) {
            return Ok(Self::Range { first: day, last: day });
        }
        if let Ok(day) = text.parse::<Weekday>() {
            return Ok(Self::Weekly(u8::try_from(day.num_days_from_monday()).unwrap_or(0)));
        }
        let (month, day) = text.split_once('-').ok_or_else(error)?;
        let (month, day) = (month.parse().map_err(|_| error())?, day.parse().map_err(|_| error())?);
        // 2000 was a leap year, so the 29th of February is one of these days.
        let exists = NaiveDate::from_ymd_opt(2000, u32::from(month), u32::from(day)).is_some();
        if exists { Ok(Self::Yearly { month, day }) } else { Err(error()) }
    }
}

fn date(text: &str) -> Option<i32> {
    let text = text.trim();
    let is_whole = text.len() == "2026-12-25".len();
    let date = NaiveDate::parse_from_str(text, "%Y-%m-%d").ok().filter(|_| is_whole)?;
    Some(date.num_days_from_ce())
}

impl fmt::Display for Days {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let date = |days| NaiveDate::from_num_days_from_ce_opt(days).unwrap_or_default();
        match *self {
            Self::Range { first, last } if first == last => write!(f, "{}", date(first)),
            Self::Range { first, last } => write!(f, "{}..{}", date(first), date(last)),
            Self::Yearly { month, day } => write!(f, "{month:02}-{day:02}"),
            Self::Weekly(day) => {
                let names = ["MON", "TUE", "WED", "THU", "FRI", "SAT", "SUN"];
                f.write_str(names.get(usize::from(day)).copied().unwrap_or("MON"))
            }
        }
    }
}

impl Calendar {
    /// Returns the last day of the ranges that contain `day`, or `day` if there are none.
    #[doc(hidden)]
    pub fn range_end(&self, day: NaiveDate) -> NaiveDate {
        let number = day.num_days_from_ce();
        let ends = self.days.iter().filter_map(|days| match *days {
            Days::Range { first, last } => (first..=last).contains(&number).then_some(last),
            Days::Yearly { .. } | Days::Weekly(_) => None,
        });
        ends.max().and_then(NaiveDate::from_num_days_from_ce_opt).unwrap_or(day)
    }

    /// Returns whether `date` is one of the calendar's days.
    pub fn has(&self, date: NaiveDate) -> bool {
        let number = date.num_days_from_ce();
        self.days.iter().any(|days| match *days {
            Days::Range { first, last } => (first..=last).contains(&number),
            Days::Yearly { month, day } => {
                (date.month(), date.day()) == (u32::from(month), u32::from(day))
            }
            Days::Weekly(day) => date.weekday().num_days_from_monday() == u32::from(day),
        })
    }
}

/// The days of several calendars, sorted for many lookups.
#[derive(Default)]
pub struct CalendarIndex {
    /// The first day of each range, and the last day of all ranges up to this one.
    ranges: Vec<(i32, i32)>,
    yearly: BTreeSet<(u32, u32)>,
    weekly: BTreeSet<u32>,
}

impl CalendarIndex {
    #[doc(hidden)]
    pub fn of(calendars: &[&Calendar]) -> Self {
        let mut index = Self::default();
        for days in calendars.iter().flat_map(|calendar| &calendar.days) {
            match *days {
                Days::Range { first, last } => index.ranges.push((first, last)),
                Days::Yearly { month, day } => index.yearly.extend([(month.into(), day.into())]),
                Days::Weekly(day) => index.weekly.extend([u32::from(day)]),
            }
        }
        index.ranges.sort_by_key(|(first, _)| *first);
        let mut latest = i32::MIN;
        for (_, last) in &mut index.ranges {
            latest = latest.max(*last);
            *last = latest;
        }
        index
    }

    /// Returns the latest [`Calendar::range_end`] for a day, if a calendar has the day.
    #[doc(hidden)]
    pub fn holiday_end(&self, day: NaiveDate) -> Option<NaiveDate> {
        let number = day.num_days_from_ce();
        let begun = &self.ranges[..self.ranges.partition_point(|(first, _)| *first <= number)];
        if let Some((_, last)) = begun.last().filter(|(_, last)| *last >= number) {
            return NaiveDate::from_num_days_from_ce_opt(*last).or(Some(day));
        }
        let is_weekly = self.weekly.contains(&day.weekday().num_days_from_monday());
        (is_weekly || self.yearly.contains(&(day.month(), day.day()))).then_some(day)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn calendar(days: &[&str]) -> Calendar {
        Calendar { days: days.iter().map(|text| text.parse().unwrap()).collect() }
    }

    #[test]
    fn index_agrees_with_its_calendars() {
        let one = calendar(&["2026-03-05..2026-03-07", "2026-03-01..2026-03-20", "SUN", "05-01"]);
        let two = calendar(&["2026-03-18..2026-03-25", "2026-03-26", "2026-01-01", "03-02"]);
        let index = CalendarIndex::of(&[&one, &two]);
        for day in NaiveDate::from_ymd_opt(2025, 12, 20).unwrap().iter_days().take(200) {
            let end = one.range_end(day).max(two.range_end(day));
            assert_eq!(index.holiday_end(day), (one.has(day) || two.has(day)).then_some(end));
        }
    }

    #[test]
    fn days_are_read_as_people_write_them_and_written_alike() {
        for text in ["2026-12-25", "2026-12-24..2027-01-06", "12-25", "02-29", "SAT"] {
            assert_eq!(text.parse::<Days>().unwrap().to_string(), text);
        }
        assert_eq!("saturday".parse::<Days>().unwrap().to_string(), "SAT");
        assert_eq!(" 2026-12-24 .. 2026-12-26".parse::<Days>().unwrap().to_string().len(), 22);
        for text in ["", "25.12.", "2026-02-30", "02-30", "2026-12-26..2026-12-24", "26-12-25"] {
            assert!(text.parse::<Days>().is_err(), "{text}");
        }
    }

    #[test]
    fn a_day_of_rest_is_one_of_the_list() {
        let date = |y, m, d| NaiveDate::from_ymd_opt(y, m, d).unwrap();
        let calendar = calendar(&["2026-12-24..2027-01-06", "05-01", "SUN"]);
        for (date, rests) in [
            (date(2026, 12, 23), false),
            (date(2026, 12, 24), true),
            (date(2027, 1, 6), true),
            (date(2027, 1, 7), false),
            (date(2030, 5, 1), true),
            (date(2026, 12, 20), true),
        ] {
            assert_eq!(calendar.has(date), rests, "{date}");
        }
    }
}
