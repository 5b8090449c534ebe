//! Converts calendar events of systemd.time(7), `WEEKDAYS YEAR-MONTH-DAY TIME ZONE`, to schedules.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use chrono::{DateTime, Datelike, NaiveDate, Weekday};
use cronclave_schedule::{SCHEDULES_MAX, parse_zone};

type Numbers = BTreeSet<u32>;

const WEEKDAYS: [&str; 7] = ["mon", "tue", "wed", "thu", "fri", "sat", "sun"];
const YEARS: RangeInclusive<u32> = 1970..=2199;
const MONTHS: RangeInclusive<u32> = 1..=12;
const DAYS: RangeInclusive<u32> = 1..=31;
/// Days after `~`, where 1 is the last day of the month.
const LAST_DAYS: RangeInclusive<u32> = 1..=28;
const HOURS: RangeInclusive<u32> = 0..=23;
/// Minutes or seconds.
const SIXTY: RangeInclusive<u32> = 0..=59;

/// A calendar event without its time zone.
struct Event {
    /// Weekdays, where 0 is Monday.
    weekdays: Numbers,
    years: Option<Numbers>,
    months: Numbers,
    days: Numbers,
    /// Whether `days` are counted from the end of the month.
    is_from_end: bool,
    /// Hours, minutes and seconds.
    time: [Numbers; 3],
}

/// Returns the schedule for a calendar event, with all times later by up to `delay` seconds.
pub(super) fn convert(text: &str, delay: u32) -> Result<String, String> {
    let zone = |name: &str| parse_zone(if name.eq_ignore_ascii_case("utc") { "UTC" } else { name });
    let (text, prefix) = match text.rsplit_once(' ').map(|(rest, name)| (rest, zone(name))) {
        Some((rest, Ok(zone))) => (rest.trim(), format!("TZ={} ", zone.name())),
        Some((_, Err(_))) | None => (text, String::new()),
    };
    if let Some(secs) = text.strip_prefix('@') {
        let at = secs.parse().ok().and_then(|secs| DateTime::from_timestamp(secs, 0));
        return Ok(format!("@at {}", at.ok_or("expected seconds since 1970")?.to_rfc3339()));
    }
    let mut event = Event::parse(match text.to_ascii_lowercase().as_str() {
        "minutely" => "*:*",
        "hourly" => "*:0",
        "daily" => "0:0",
        "weekly" => "mon",
        "monthly" => "*-1",
        "quarterly" => "1/3-1",
        "semiannually" | "semi-annually" | "biannually" | "bi-annually" => "1,7-1",
        "yearly" | "annually" => "1-1",
        _ => text,
    })?;
    event.delay(delay);
    let schedules = match &event.years {
        Some(years) => event.single_times(years)?,
        None => vec![event.cron()],
    };
    Ok(schedules.iter().map(|it| format!("{prefix}{it}")).collect::<Vec<_>>().join("; "))
}

impl Event {
    fn parse(text: &str) -> Result<Self, String> {
        let wrong =
            || "expected weekdays, date, time and zone, as in Mon *-*-01 02:30 UTC".to_owned();
        let mut words = text.split_whitespace().peekable();
        let names = words.next_if(|word| word.starts_with(char::is_alphabetic));
        let date = words.next_if(|word| !word.contains(':')).unwrap_or("*-*");
        let time: Vec<&str> = words.next().unwrap_or("0:0").split(':').collect();
        let (hour, minute, second) = match (time.as_slice(), words.next()) {
            (&[hour, minute], None) if !text.is_empty() => (hour, minute, "0"),
            (&[hour, minute, second], None) => (hour, minute, second),
            _ => return Err(wrong()),
        };
        let (before, day) = date.rsplit_once(['-', '~']).ok_or_else(wrong)?;
        let (year, month) = before.split_once('-').unwrap_or(("*", before));
        let is_from_end = date.contains('~') && day != "*";
        Ok(Self {
            weekdays: weekdays(names.unwrap_or("mon..sun")).ok_or_else(wrong)?,
            years: (year != "*").then(|| numbers(year, &YEARS)).transpose()?,
            months: numbers(month, &MONTHS)?,
            days: numbers(day, if is_from_end { &LAST_DAYS } else { &DAYS })?,
            is_from_end,
            time: [numbers(hour, &HOURS)?, numbers(minute, &SIXTY)?, numbers(second, &SIXTY)?],
        })
    }

    /// Moves all times by the same amount of at most `secs`. No field overflows into the next one,
    /// so the days stay the same.
    fn delay(&mut self, secs: u32) {
        let parts = [(secs / 3_600, 24), (secs / 60 % 60, 60), (secs % 60, 60)];
        for (numbers, (part, size)) in self.time.iter_mut().zip(parts) {
            let shift = part % (size - numbers.last().unwrap_or(&0));
            *numbers = numbers.iter().map(|number| number + shift).collect();
        }
    }

    /// Returns the cron expression for an event in every year.
    fn cron(&self) -> String {
        let last = |day: &u32| if *day == 1 { "L".to_owned() } else { format!("L-{}", day - 1) };
        let days = match self.is_from_end {
            true => self.days.iter().map(last).collect::<Vec<_>>().join(","),
            false => field(&self.days, &DAYS),
        };
        let names: Vec<&str> = self.weekdays.iter().map(|day| WEEKDAYS[*day as usize]).collect();
        let weekdays = match (names == WEEKDAYS, days == "*") {
            (true, _) => "*".to_owned(),
            (false, true) => names.join(","),
            (false, false) => format!("+{}", names.join(",")),
        };
        let [hours, minutes, seconds] = &self.time;
        let time = [field(seconds, &SIXTY), field(minutes, &SIXTY), field(hours, &HOURS)].join(" ");
        let time = time.strip_prefix("0 ").unwrap_or(&time);
        format!("{time} {days} {} {weekdays}", field(&self.months, &MONTHS))
    }

    /// Lists the times of an event in certain years, for which cron has no field.
    fn single_times(&self, years: &Numbers) -> Result<Vec<String>, String> {
        let matches = |date: &NaiveDate| {
            let from_end = u32::from(date.num_days_in_month()) + 1 - date.day();
            self.months.contains(&date.month())
                && self.days.contains(&if self.is_from_end { from_end } else { date.day() })
                && self.weekdays.contains(&date.weekday().num_days_from_monday())
        };
        let dates_of = |year: &u32| {
            let year = year.cast_signed();
            (1..=366).filter_map(move |day| NaiveDate::from_yo_opt(year, day))
        };
        let dates: Vec<NaiveDate> =
            years.iter().flat_map(dates_of).filter(matches).take(SCHEDULES_MAX + 1).collect();
        if dates.is_empty() {
            return Err("there is no such day".to_owned());
        }
        if dates.len() * self.time.iter().map(Numbers::len).product::<usize>() > SCHEDULES_MAX {
            return Err(format!(
                "more than {SCHEDULES_MAX} times in certain years: write * for the year, and give \
                 the job starts_at and expires_at"
            ));
        }
        let mut times: Vec<String> = dates.iter().map(|date| format!("@at {date}")).collect();
        for (numbers, mark) in self.time.iter().zip([' ', ':', ':']) {
            times = times
                .iter()
                .flat_map(|head| numbers.iter().map(move |it| format!("{head}{mark}{it:02}")))
                .collect();
        }
        Ok(times)
    }
}

/// Reads a list such as `Mon..Wed,Friday`.
fn weekdays(text: &str) -> Option<Numbers> {
    let number = |name: &str| name.parse::<Weekday>().ok().map(|day| day.num_days_from_monday());
    let mut all = Numbers::new();
    for item in text.split_terminator(',') {
        let (first, last) =
            item.split_once("..").or_else(|| item.split_once('-')).unwrap_or((item, item));
        all.extend(Some(number(first)?..=number(last)?).filter(|days| !days.is_empty())?);
    }
    Some(all)
}

/// Reads `*`, or a list of `a`, `a..b`, `a/step` and `a..b/step`.
fn numbers(text: &str, range: &RangeInclusive<u32>) -> Result<Numbers, String> {
    if text == "*" {
        return Ok(range.clone().collect());
    }
    let number = |text: &str| {
        let number = match text.parse::<u32>().ok()? {
            year @ 0..70 if *range == YEARS => year + 2000,
            year @ 70..100 if *range == YEARS => year + 1900,
            number => number,
        };
        range.contains(&number).then_some(number)
    };
    let item = |item: &str| -> Option<Vec<u32>> {
        let (span, step) = item.split_once('/').unwrap_or((item, "1"));
        let step = step.parse().ok().filter(|step| *step > 0)?;
        Some(match span.split_once("..") {
            Some((first, last)) => (number(first)?..=number(last)?).step_by(step).collect(),
            None if span == item => vec![number(span)?],
            None if *range == LAST_DAYS => (1..=number(span)?).rev().step_by(step).collect(),
            None => (number(span)?..=*range.end()).step_by(step).collect(),
        })
    };
    let mut all = Numbers::new();
    for text in text.split(',') {
        let (min, max) = (range.start(), range.end());
        let wrong = || format!("expected whole numbers from {min} to {max}, found {text:?}");
        all.extend(item(text).filter(|numbers| !numbers.is_empty()).ok_or_else(wrong)?);
    }
    Ok(all)
}

/// Writes numbers as a cron field.
fn field(numbers: &Numbers, range: &RangeInclusive<u32>) -> String {
    let all: Vec<u32> = numbers.iter().copied().collect();
    match *all.as_slice() {
        _ if all.len() == range.clone().count() => "*".to_owned(),
        [first, second, .., last] if all.windows(2).all(|it| it[1] - it[0] == second - first) => {
            match second - first {
                1 => format!("{first}-{last}"),
                step => format!("{first}-{last}/{step}"),
            }
        }
        _ => all.iter().map(u32::to_string).collect::<Vec<_>>().join(","),
    }
}
