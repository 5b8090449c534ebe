//! Matches a cron expression against the calendar, independent of the time zone: [`Fields`] against
//! months.
//!
//! All matching days of a month are computed at once, as a [`Set`]. So a search examines at most 72
//! months, even if there is no match, or 348 if both a date and a weekday have to match. Only a
//! first date can be further away.

use chrono::{DateTime, Datelike, NaiveDate, NaiveDateTime};

use super::fields::{Days, Fields};
use super::set::Set;

/// Seconds in a day without a clock change.
pub(super) const DAY_SECS: i64 = 86_400;

/// Last year of the calendar. The first one is 1970.
pub(super) const YEAR_MAX: i32 = 2100;

const SATURDAY: u32 = 6;
const SUNDAY: u32 = 0;

/// A local time: seconds since 1970-01-01T00:00:00 on the clock of a time zone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Civil(pub(super) i64);

impl Civil {
    /// Returns this time as a `chrono` value; `None` outside chrono's range.
    pub(super) fn to_naive(self) -> Option<NaiveDateTime> {
        DateTime::from_timestamp(self.0, 0).map(|time| time.naive_utc())
    }

    /// Returns the year; `None` outside chrono's range.
    pub(super) fn year(self) -> Option<i32> {
        self.to_naive().map(|time| time.year())
    }
}

impl Fields {
    /// Returns the first match strictly after `after`, if there is one by the end of `year_max`.
    pub(super) fn match_after(&self, after: Civil, year_max: i32) -> Option<Civil> {
        let start = Civil(after.0.max(-1) + 1);
        let date = start.to_naive()?.date();
        let year_max = year_max.min(YEAR_MAX);
        if date.year() > year_max {
            return None;
        }
        let mut month = Month::of(date)?;
        let today = Set::one(date.day());
        let mut days = self.days_of(month).without(Set::range(0, date.day() - 1));
        if !days.and(today).is_empty() {
            let midnight = start.0 - start.0.rem_euclid(DAY_SECS);
            if let Some(time) = self.time_from(start.0 - midnight) {
                return Some(Civil(midnight + time));
            }
            days = days.without(today);
        }
        loop {
            if let Some(day) = days.first() {
                return Some(Civil(month.midnight(day) + self.time_from(0)?));
            }
            month = month.next();
            if month.year > year_max {
                return None;
            }
            days = self.days_of(month);
        }
    }

    /// Returns the first match on a day at `time` or later. Both are in seconds from midnight.
    fn time_from(&self, time: i64) -> Option<i64> {
        let [hour, minute, second] = parts(time);
        let (first_minute, first_second) = (self.minutes.first()?, self.seconds.first()?);
        let in_minute = || Some([hour, minute, self.seconds.first_from(second)?]);
        let in_hour = || Some([hour, self.minutes.first_from(minute + 1)?, first_second]);
        let in_day = || Some([self.hours.first_from(hour + 1)?, first_minute, first_second]);
        let found = if !self.hours.has(hour) {
            in_day()
        } else if self.minutes.has(minute) {
            in_minute().or_else(in_hour).or_else(in_day)
        } else {
            in_hour().or_else(in_day)
        };
        Some(found?.into_iter().fold(0, |sum, part| sum * 60 + i64::from(part)))
    }

    /// Returns the days of `month` that match.
    fn days_of(&self, month: Month) -> Set {
        if let Some(recurrence) = self.recurrence {
            return recurrence.days_in(month.start, month.len);
        }
        if !self.months.has(month.number) {
            return Set::EMPTY;
        }
        let (dates, weekdays) = (self.dates_of(month), self.weekdays_of(month));
        match self.day_rule {
            Days::Both => dates.and(weekdays),
            Days::Either => dates.or(weekdays),
        }
    }

    /// Returns the days of `month` that match the field for days.
    fn dates_of(&self, month: Month) -> Set {
        let days = &self.days;
        let mut found = days.dates.and(month.days());
        if days.is_plain() {
            return found;
        }
        let from_end = |back: u32| month.len.checked_sub(back).filter(|day| *day > 0);
        found = found.or(days.from_end.iter().filter_map(from_end).collect());
        let near = days.near.iter().filter(|day| (1..=month.len).contains(day));
        let near = near.chain(days.near_end.iter().filter_map(from_end));
        found = found.or(near.map(|day| month.working_day_near(day)).collect());
        if days.has_working_days() {
            found = found.or(month.weekdays(Set::range(1, 5)));
        }
        found
    }

    /// Returns the days of `month` that match the field for weekdays.
    fn weekdays_of(&self, month: Month) -> Set {
        let weekdays = &self.weekdays;
        let mut found = month.weekdays(weekdays.all);
        if weekdays.is_plain() {
            return found;
        }
        for (weekday, week) in weekdays.nth() {
            // The first of each weekday is among the days 1 to 7, and the second among 8 to 14.
            let week = Set::range(week * 7 - 6, week * 7);
            found = found.or(month.weekdays(Set::one(weekday)).and(week));
        }
        found.or(month.weekdays(weekdays.last).and(Set::range(month.len - 6, month.len)))
    }
}

/// A month of the Gregorian calendar.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Month {
    year: i32,
    /// Number of the month; January is 1.
    number: u32,
    /// Number of days.
    len: u32,
    /// Weekday of the first day; Sunday is 0.
    weekday: u32,
    /// Start of the first day, in the seconds of [`Civil`].
    start: i64,
}

impl Month {
    fn of(date: NaiveDate) -> Option<Self> {
        let first = date.with_day(1)?;
        Some(Self {
            year: first.year(),
            number: first.month(),
            len: length(first.year(), first.month()),
            weekday: first.weekday().num_days_from_sunday(),
            start: first.and_hms_opt(0, 0, 0)?.and_utc().timestamp(),
        })
    }

    fn next(self) -> Self {
        let (year, number) =
            if self.number == 12 { (self.year + 1, 1) } else { (self.year, self.number + 1) };
        Self {
            year,
            number,
            len: length(year, number),
            weekday: (self.weekday + self.len) % 7,
            start: self.start + i64::from(self.len) * DAY_SECS,
        }
    }

    fn midnight(self, day: u32) -> i64 {
        self.start + i64::from(day - 1) * DAY_SECS
    }

    fn days(self) -> Set {
        Set::range(1, self.len)
    }

    /// Returns the days that fall on one of `weekdays`.
    fn weekdays(self, weekdays: Set) -> Set {
        if weekdays == Set::range(0, 6) {
            return self.days();
        }
        // Two weeks are joined, and the week that begins with the weekday of the first day is taken
        // from them.
        let week = weekdays.or(weekdays.raised(7)).lowered(self.weekday).and(Set::range(0, 6));
        let weeks = (0..5).fold(Set::EMPTY, |weeks, count| weeks.or(week.raised(count * 7)));
        weeks.raised(1).and(self.days())
    }

    /// Returns the working day (Monday to Friday) nearest to `day` within the month.
    fn working_day_near(self, day: u32) -> u32 {
        match (self.weekday + day - 1) % 7 {
            SATURDAY if day == 1 => 3,
            SATURDAY => day - 1,
            SUNDAY if day == self.len => day - 2,
            SUNDAY => day + 1,
            _ => day,
        }
    }
}

fn length(year: i32, month: u32) -> u32 {
    match month {
        2 if year % 4 == 0 && (year % 100 != 0 || year % 400 == 0) => 29,
        2 => 28,
        4 | 6 | 9 | 11 => 30,
        _ => 31,
    }
}

/// Returns hour, minute and second of a time of day.
pub(super) fn parts(time: i64) -> [u32; 3] {
    [time / 3_600, time / 60 % 60, time % 60].map(|part| u32::try_from(part).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn months_follow_each_other_as_in_the_calendar() {
        let date = |year, month| NaiveDate::from_ymd_opt(year, month, 1).unwrap();
        let mut month = Month::of(date(1970, 1)).unwrap();
        assert_eq!(month.start, 0);
        while month.year <= YEAR_MAX {
            assert_eq!(Some(month), Month::of(date(month.year, month.number)));
            let next = month.next();
            let days = date(next.year, next.number) - date(month.year, month.number);
            assert_eq!(i64::from(month.len), days.num_days(), "{month:?}");
            for weekday in 0..7 {
                let is_one = |day: &u32| (month.weekday + day - 1) % 7 == weekday;
                let expected = (1..=month.len).filter(is_one).collect::<Set>();
                assert_eq!(month.weekdays(Set::one(weekday)), expected, "{month:?}");
            }
            month = next;
        }
    }
}
