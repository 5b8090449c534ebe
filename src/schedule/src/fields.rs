//! The fields of a cron expression: seconds, minutes, hours, days, months and weekdays.
//!
//! The syntax of a single field is in [`read`](super::read).
//!
//! **Invariants**
//! - A field is never empty, and contains only numbers in its range.
//! - Two texts with the same scheduled times in every zone result in equal [`Fields`]. The
//!   exceptions are rare pairs with different day fields that match the same days, such as `W` and
//!   `1-5`.
//! - `Display` writes the shortest text with six fields, and this text parses to equal [`Fields`].

use std::fmt;

use super::ScheduleError;
use super::read::{List, Reader, Star};
use super::recurrence::Recurrence;
use super::set::Set;

/// Definition of a field: its name, its range, and names for its numbers.
#[derive(Debug)]
pub(super) struct Unit {
    pub(super) name: &'static str,
    pub(super) min: u32,
    pub(super) max: u32,
    /// Names of the numbers from `min` on, in lower case.
    pub(super) names: &'static [&'static str],
    /// Number of values among which `~` and `H` choose. For days it is 28, since every month has
    /// these.
    pub(super) spread: u32,
    /// Makes the value of `H` differ between the fields.
    pub(super) salt: u64,
    /// Values that the field accepts, with an example.
    pub(super) hint: &'static str,
    pub(super) kind: Kind,
}

/// Words that a field accepts besides numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// No words.
    Time,
    /// `L`, `L-3`, `W`, `15W`, `LW`.
    Day,
    /// `5L`, `5#2`, and 7 for Sunday.
    Weekday,
}

/// Names of the months, in lower case.
pub(super) const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];

/// Names of the weekdays, in lower case.
pub(super) const WEEKDAYS: [&str; 7] =
    ["sunday", "monday", "tuesday", "wednesday", "thursday", "friday", "saturday"];

const SECOND: Unit = Unit {
    name: "second",
    min: 0,
    max: 59,
    names: &[],
    spread: 60,
    salt: 1,
    hint: "0-59, for example 0 or */10",
    kind: Kind::Time,
};
const MINUTE: Unit = Unit {
    name: "minute",
    min: 0,
    max: 59,
    names: &[],
    spread: 60,
    salt: 2,
    hint: "0-59, for example 30 or */15",
    kind: Kind::Time,
};
const HOUR: Unit = Unit {
    name: "hour",
    min: 0,
    max: 23,
    names: &[],
    spread: 24,
    salt: 3,
    hint: "0-23, for example 2 or 8-17",
    kind: Kind::Time,
};
const DAY: Unit = Unit {
    name: "day of month",
    min: 1,
    max: 31,
    names: &[],
    spread: 28,
    salt: 4,
    hint: "1-31, for example 1,15 or L (the last day) or 15W (the working day nearest to the 15th)",
    kind: Kind::Day,
};
const MONTH: Unit = Unit {
    name: "month",
    min: 1,
    max: 12,
    names: &MONTHS,
    spread: 12,
    salt: 5,
    hint: "1-12 or jan-dec, for example 1,7 or nov-feb",
    kind: Kind::Time,
};
const WEEKDAY: Unit = Unit {
    name: "day of week",
    min: 0,
    max: 6,
    names: &WEEKDAYS,
    spread: 7,
    salt: 6,
    hint: "0-7 or sun-sat, Sunday is 0 and 7, for example mon-fri or fri#2 (the second Friday) \
           or friL (the last one)",
    kind: Kind::Weekday,
};

/// Number of fields in an expression with seconds.
const FIELD_COUNT: usize = 6;

/// How the two day fields are combined.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Days {
    /// At least one of them is `*` or `?`, or the weekdays begin with `+`: a day must match both.
    Both,
    /// Both are restricted: a day must match one of them. `*/2` counts as a restriction, as in
    /// robfig/cron.
    Either,
}

/// The field for days of the month.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct MonthDays {
    /// Days from 1 to 31.
    pub(super) dates: Set,
    /// Days counted back from the last one: 0 is `L`, 3 is `L-3`.
    pub(super) from_end: Set,
    /// The working days (Monday to Friday) nearest to these days: 15 is `15W`. The value 0 stands
    /// for `W`, which is every working day.
    pub(super) near: Set,
    /// The working days nearest to days counted as in `from_end`: 0 is `LW`.
    pub(super) near_end: Set,
}

impl MonthDays {
    /// Returns whether the field contains only dates.
    pub(super) fn is_plain(&self) -> bool {
        self.from_end.or(self.near).or(self.near_end).is_empty()
    }

    /// Returns whether the field contains every working day.
    pub(super) fn has_working_days(&self) -> bool {
        self.near.has(0)
    }
}

/// The field for weekdays. They are counted from 0, which is Sunday.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Weekdays {
    /// Weekdays in every week.
    pub(super) all: Set,
    /// Weekdays in a certain week of the month, in the encoding of [`Weekdays::nth_code`].
    pub(super) nth: Set,
    /// Weekdays of which only the last one in the month counts.
    pub(super) last: Set,
}

impl Weekdays {
    /// Returns whether the field contains only weekdays in every week.
    pub(super) fn is_plain(&self) -> bool {
        self.nth.or(self.last).is_empty()
    }

    /// Returns each weekday of `nth` with the number of its week, from 1 to 5: `5#2` is (5, 2).
    pub(super) fn nth(&self) -> impl Iterator<Item = (u32, u32)> {
        self.nth.iter().map(|code| (code % 7, code / 7 + 1))
    }

    /// Returns the number that stands for a weekday and its week in `nth`.
    pub(super) fn nth_code(weekday: u32, week: u32) -> u32 {
        weekday + 7 * (week - 1)
    }
}

/// A parsed cron expression.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Fields {
    pub(super) seconds: Set,
    pub(super) minutes: Set,
    pub(super) hours: Set,
    pub(super) days: MonthDays,
    pub(super) months: Set,
    pub(super) weekdays: Weekdays,
    pub(super) day_rule: Days,
    /// The days of `@every` with a first date. They replace days, months and weekdays, and
    /// `Display` leaves them out.
    pub(super) recurrence: Option<Recurrence>,
}

impl Fields {
    /// Parses six fields, or five without the seconds.
    pub(super) fn parse(text: &str, reader: &mut Reader) -> Result<Self, ScheduleError> {
        let mut parts = [""; FIELD_COUNT];
        let mut count = 0;
        for part in text.split_whitespace() {
            if let Some(place) = parts.get_mut(count) {
                *place = part;
            }
            count += 1;
        }
        if count == FIELD_COUNT - 1 {
            reader.is_newer = true;
            parts.rotate_right(1);
            parts[0] = "0";
        } else if count != FIELD_COUNT {
            return Err(ScheduleError::field_count(&text.split_whitespace().collect::<Vec<_>>()));
        }
        let [second, minute, hour, day, month, weekday] = parts;
        let after_plus = weekday.strip_prefix('+');
        reader.is_after_0_3 |= after_plus.is_some();
        let mut read = |unit: &Unit, text: &str| {
            reader.list(unit, text).map_err(|(item, problem)| ScheduleError::Field {
                field: unit.name,
                item,
                problem,
                expected: unit.hint,
            })
        };
        let days = read(&DAY, day)?;
        let weekdays = read(&WEEKDAY, after_plus.unwrap_or(weekday))?;
        let star = days.star == Star::Yes || weekdays.star == Star::Yes;
        Ok(Self {
            seconds: read(&SECOND, second)?.numbers,
            minutes: read(&MINUTE, minute)?.numbers,
            hours: read(&HOUR, hour)?.numbers,
            days: month_days(&days),
            months: read(&MONTH, month)?.numbers,
            weekdays: week_days(&weekdays),
            day_rule: if star || after_plus.is_some() { Days::Both } else { Days::Either },
            recurrence: None,
        })
    }

    /// Returns whether the expression covers every hour, so that elapsed time counts and not local
    /// time.
    pub(super) fn is_every_hour(&self) -> bool {
        self.hours == full(&HOUR)
    }

    /// Returns whether the expression covers every month.
    pub(super) fn is_every_month(&self) -> bool {
        self.months == full(&MONTH)
    }

    /// Returns whether days and weekdays are both restricted, and a day must match both.
    pub(super) fn is_intersection(&self) -> bool {
        self.day_rule == Days::Both && !self.is_every_date() && !self.is_every_weekday()
    }

    /// Returns whether the field for days allows every day.
    pub(super) fn is_every_date(&self) -> bool {
        self.days.dates == full(&DAY)
    }

    /// Returns whether the field for weekdays allows every weekday.
    pub(super) fn is_every_weekday(&self) -> bool {
        self.weekdays.all == full(&WEEKDAY)
    }
}

/// Returns the field for days. Words that add no day to the dates are dropped, so that equivalent
/// fields compare equal.
fn month_days(list: &List) -> MonthDays {
    let dates = list.numbers;
    if dates == full(&DAY) {
        let none = Set::EMPTY;
        return MonthDays { dates, from_end: none, near: none, near_end: none };
    }
    MonthDays { dates, from_end: list.from_end, near: list.near, near_end: list.near_end }
}

fn week_days(list: &List) -> Weekdays {
    let all = list.numbers;
    let weeks = (0..5).fold(Set::EMPTY, |weeks, week| weeks.or(all.raised(7 * week)));
    Weekdays { all, nth: list.nth.without(weeks), last: list.last.without(all) }
}

fn full(unit: &Unit) -> Set {
    Set::range(unit.min, unit.max)
}

impl fmt::Display for Fields {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let plain = |unit: &Unit, set: Set| {
            if set == full(unit) { "*".to_owned() } else { list_text(unit, set) }
        };
        // If both fields are restricted, writing a full set as `*` would change how they are
        // combined.
        let day = |unit: &Unit, set: Set| match self.day_rule {
            Days::Both => plain(unit, set),
            Days::Either => list_text(unit, set),
        };
        let plus = if self.is_intersection() { "+" } else { "" };
        let weekdays = with_words(day(&WEEKDAY, self.weekdays.all), weekday_words(&self.weekdays));
        let texts: [String; FIELD_COUNT] = [
            plain(&SECOND, self.seconds),
            plain(&MINUTE, self.minutes),
            plain(&HOUR, self.hours),
            with_words(day(&DAY, self.days.dates), day_words(&self.days)),
            plain(&MONTH, self.months),
            format!("{plus}{weekdays}"),
        ];
        f.write_str(&texts.join(" "))
    }
}

fn with_words(numbers: String, words: Vec<String>) -> String {
    let numbers = Some(numbers).filter(|numbers| !numbers.is_empty());
    numbers.into_iter().chain(words).collect::<Vec<_>>().join(",")
}

fn day_words(days: &MonthDays) -> Vec<String> {
    let from_end = |back: u32| if back == 0 { "L".to_owned() } else { format!("L-{back}") };
    let near = |day: u32| if day == 0 { "W".to_owned() } else { format!("{day}W") };
    let near_end = |back: u32| if back == 0 { "LW".to_owned() } else { format!("L-{back}W") };
    let words = days.near.iter().map(near).chain(days.from_end.iter().map(from_end));
    words.chain(days.near_end.iter().map(near_end)).collect()
}

fn weekday_words(weekdays: &Weekdays) -> Vec<String> {
    let nth = weekdays.nth().map(|(weekday, week)| format!("{weekday}#{week}"));
    nth.chain(weekdays.last.iter().map(|weekday| format!("{weekday}L"))).collect()
}

/// Returns the shortest list for `set`, without using `*`.
fn list_text(unit: &Unit, set: Set) -> String {
    let values = set.iter().collect::<Vec<_>>();
    if let Some(text) = progression_text(unit, &values) {
        return text;
    }
    let mut runs: Vec<(u32, u32)> = Vec::new();
    for &value in &values {
        match runs.last_mut() {
            Some((_, last)) if *last + 1 == value => *last = value,
            Some(_) | None => runs.push((value, value)),
        }
    }
    let text = |&(first, last): &(u32, u32)| match last - first {
        0 => first.to_string(),
        1 => format!("{first},{last}"),
        2.. => format!("{first}-{last}"),
    };
    runs.iter().map(text).collect::<Vec<_>>().join(",")
}

/// Returns `*/s`, `a/s` or `a-b/s` if `values` are at least three numbers at equal distances above
/// 1.
fn progression_text(unit: &Unit, values: &[u32]) -> Option<String> {
    let &[first, second, _, ..] = values else {
        return None;
    };
    let last = *values.last()?;
    let step = second - first;
    if step < 2 || values.windows(2).any(|pair| pair[1] - pair[0] != step) {
        return None;
    }
    Some(if last + step <= unit.max {
        format!("{first}-{last}/{step}")
    } else if first == unit.min {
        format!("*/{step}")
    } else {
        format!("{first}/{step}")
    })
}
