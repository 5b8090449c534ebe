//! Every N days or weeks from a date, as in `@every 2 weeks from 2027-01-04 09:00`: [`Recurrence`].
//!
//! It is a daily cron expression that matches only some days. So it counts days of the calendar,
//! keeps its local time when the clocks change, and does not depend on when the job was saved.

use chrono::{Datelike, NaiveDate, NaiveTime, Weekday};

use super::calendar::{DAY_SECS, YEAR_MAX};
use super::length::parse_length;
use super::set::Set;

/// Maximum number of days between two scheduled times. The time before a run is searched for in
/// the last nine years.
pub(super) const DAYS_MAX: u32 = 1_830;

/// The words that come before the first date.
const FROM: [&str; 3] = ["from", "starting", "since"];

/// The days on which a schedule is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Recurrence {
    pub(super) first: NaiveDate,
    /// The days from one date to the next, at least 1.
    pub(super) days: u32,
}

impl Recurrence {
    /// Parses the text after `@every`, and returns the time of day too. `None` if it has no word
    /// of this syntax, as an interval has none.
    pub(super) fn parse(text: &str) -> Option<Result<(Self, NaiveTime), String>> {
        let text = text.to_ascii_lowercase();
        let words: Vec<&str> = text.split_whitespace().collect();
        let Some(from) = words.iter().position(|word| FROM.contains(word)) else {
            let is_meant = |word: &&str| {
                ["other", "at", "on"].contains(word) || word.parse::<Weekday>().is_ok()
            };
            return words.iter().any(is_meant).then(|| Err("the first date is missing".to_owned()));
        };
        Some(Self::of_words(&words[..from], &words[from + 1..]))
    }

    /// Reads the words before and after `from`. The time of day can be on either side.
    fn of_words(before: &[&str], after: &[&str]) -> Result<(Self, NaiveTime), String> {
        let at = before.iter().position(|word| *word == "at").unwrap_or(before.len());
        let (period, early_time) = before.split_at(at);
        let (date, rest) = match after {
            [] => return Err("the first date is missing".to_owned()),
            ["from" | "on", date, rest @ ..] | [date, rest @ ..] => (*date, rest),
        };
        let (date, joined_time) = date.split_once('t').unwrap_or((date, ""));
        let first = NaiveDate::parse_from_str(date, "%Y-%m-%d").ok();
        let first = first.filter(|it| (1970..=YEAR_MAX).contains(&it.year())).ok_or_else(|| {
            format!("the first date has to be YYYY-MM-DD, in a year from 1970 to {YEAR_MAX}")
        })?;
        let time = early_time.iter().chain([&joined_time]).chain(rest).copied();
        let time = Vec::from_iter(time.filter(|word| !["", "at"].contains(word)));
        Ok((Self { first, days: days_of(period, first)? }, time_of_day(&time)?))
    }

    /// Returns its days in a month of `len` days that begins at the local time `start`.
    pub(super) fn days_in(self, start: i64, len: u32) -> Set {
        let first = self.first.and_time(NaiveTime::MIN).and_utc().timestamp();
        let (ahead, step) = ((first - start) / DAY_SECS, i64::from(self.days));
        let offset = if ahead < 0 { ahead.rem_euclid(step) } else { ahead };
        let offset = u32::try_from(offset).unwrap_or(len);
        (offset..len).step_by(self.days as usize).map(|day| day + 1).collect()
    }

    /// Returns `every other Monday from 2027-01-04` or `every 10 days from 2027-01-04`.
    pub(super) fn describe(self) -> String {
        let weekday = self.first.format("%A");
        let period = match self.days {
            1 => "day".to_owned(),
            2 => "other day".to_owned(),
            7 => weekday.to_string(),
            14 => format!("other {weekday}"),
            days if days.is_multiple_of(7) => format!("{} weeks on {weekday}", days / 7),
            days => format!("{days} days"),
        };
        format!("every {period} from {}", self.first)
    }
}

/// Reads `10 days`, `2w`, `other week`, `other monday` or `3 weeks on monday` as a number of days.
fn days_of(words: &[&str], first: NaiveDate) -> Result<u32, String> {
    let named = words.last().and_then(|word| word.parse::<Weekday>().ok());
    if named.is_some_and(|weekday| weekday != first.weekday()) {
        return Err(format!("{first} is a {}", first.format("%A")));
    }
    let words = match (words, named) {
        ([period @ .., "on", _], Some(_)) => period.to_vec(),
        ([count @ .., _], Some(_)) => [count, &["week"][..]].concat(),
        _ => words.to_vec(),
    };
    let text = words.join(" ").replace("other ", "2 ");
    let day = DAY_SECS.unsigned_abs();
    // Hours would promise equal intervals, and the months and years of ISO 8601 are not exact.
    let is_in_days = text.trim_end_matches('s').ends_with(['d', 'w', 'k']) || text.contains("day");
    let secs = parse_length(&text).ok().map(|it| it.as_secs());
    let secs = secs.filter(|secs| is_in_days && !text.starts_with('p') && secs.is_multiple_of(day));
    let days = secs.and_then(|secs| u32::try_from(secs / day).ok());
    match days.filter(|days| (1..=DAYS_MAX).contains(days)) {
        Some(days) if named.is_none() || days.is_multiple_of(7) => Ok(days),
        Some(days) => Err(format!("every {days} days is not always the same weekday")),
        None => Err(format!(
            "with a first date, the period has to be whole days or weeks, from 1 to {DAYS_MAX} days"
        )),
    }
}

/// Reads `9:00` or `09:00:30`. Without a word, it is midnight.
fn time_of_day(words: &[&str]) -> Result<NaiveTime, String> {
    let read = |word: &str| {
        let time = ["%T", "%R"].iter().find_map(|it| NaiveTime::parse_from_str(word, it).ok());
        // That would be a leap second.
        time.filter(|_| !word.ends_with(":60"))
    };
    let time = match words {
        [] => Some(NaiveTime::MIN),
        [word] => read(word),
        [..] => None,
    };
    time.ok_or_else(|| {
        "the time has to be one HH:MM or HH:MM:SS from 00:00 to 23:59, without an offset: it is \
         in the time zone of the job"
            .to_owned()
    })
}
