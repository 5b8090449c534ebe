//! Description of a schedule in plain English, for the command line and the web page.

use super::Schedule;
use super::cron::Cron;
use super::fields::{Days, Fields, MONTHS, MonthDays, WEEKDAYS, Weekdays};
use super::rule::Rule;
use super::set::Set;

/// Maximum number of times of day that are listed one by one, as in `at 08:00, 12:30 and 17:00`.
const TIMES_MAX: u32 = 6;

const WEEKS: [&str; 5] = ["first", "second", "third", "fourth", "fifth"];

/// Monday to Friday.
const WORKING_DAYS: Set = Set::range(1, 5);

impl Schedule {
    /// Returns a description of the schedule, such as `at 02:30 every weekday, Europe/Vienna`. Here
    /// a weekday is a day from Monday to Friday. The wording may change: programs should use the
    /// `Display` text of [`Schedule`].
    pub fn describe(&self) -> String {
        self.rules.iter().map(describe_rule).collect::<Vec<_>>().join("; ")
    }
}

fn describe_rule(rule: &Rule) -> String {
    match rule {
        Rule::Cron(cron) => describe_cron(cron),
        Rule::Every { secs } => match length_text(*secs).strip_prefix("1 ") {
            Some(unit) if !unit.contains(' ') => format!("every {unit}"),
            Some(_) | None => format!("every {}", length_text(*secs)),
        },
        Rule::At(at) => format!("once, at {at}"),
        Rule::After { at, grace_secs } => {
            let grace = length_text(*grace_secs);
            format!("once, at {at}, or immediately if it is saved up to {grace} late")
        }
        Rule::Manually => "only manually".to_owned(),
    }
}

/// Returns a duration in words: `90` is `1 minute and 30 seconds`.
fn length_text(secs: u64) -> String {
    let parts = [
        (secs / 86_400, "day"),
        (secs / 3_600 % 24, "hour"),
        (secs / 60 % 60, "minute"),
        (secs % 60, "second"),
    ];
    let texts = parts.iter().filter(|(count, _)| *count > 0).map(|(count, unit)| {
        let plural = if *count == 1 { "" } else { "s" };
        format!("{count} {unit}{plural}")
    });
    let texts = texts.collect::<Vec<_>>();
    if texts.is_empty() { "0 seconds".to_owned() } else { and_list(&texts) }
}

fn describe_cron(cron: &Cron) -> String {
    let fields = &cron.fields;
    let time = times_of_day(fields);
    let days = day_text(fields);
    let is_each_day = days.is_empty();
    let days = match (&time, is_each_day) {
        (Some(_), true) => " every day".to_owned(),
        (None, true) => String::new(),
        (_, false) => format!(" {days}"),
    };
    let is_zone_idle = is_each_day && fields.is_every_hour() && is_alike_everywhere(fields);
    let time = time.unwrap_or_else(|| pattern_text(fields));
    if is_zone_idle { time } else { format!("{time}{days}, {}", cron.clock.zone.name()) }
}

/// Returns whether the minutes are the same in zones that differ by quarters of an hour.
fn is_alike_everywhere(fields: &Fields) -> bool {
    let quarter = fields.minutes.and(Set::range(0, 14));
    (0..4).fold(Set::EMPTY, |all, count| all.or(quarter.raised(15 * count))) == fields.minutes
}

/// Returns `at 08:00, 12:30 and 17:00`, if there are only a few times.
fn times_of_day(fields: &Fields) -> Option<String> {
    let count = fields.hours.count() * fields.minutes.count() * fields.seconds.count();
    if fields.is_every_hour() || count > TIMES_MAX {
        return None;
    }
    let mut times = Vec::new();
    for hour in fields.hours.iter() {
        for minute in fields.minutes.iter() {
            for second in fields.seconds.iter() {
                let seconds = if fields.seconds == Set::one(0) {
                    String::new()
                } else {
                    format!(":{second:02}")
                };
                times.push(format!("{hour:02}:{minute:02}{seconds}"));
            }
        }
    }
    Some(format!("at {}", and_list(&times)))
}

/// Returns `every 5 minutes from 08:00 to 17:59` or `at minute 15 of every hour`.
fn pattern_text(fields: &Fields) -> String {
    let on_the_minute = fields.seconds == Set::one(0);
    let on_the_hour = on_the_minute && fields.minutes == Set::one(0);
    let every_hours = step_of(fields.hours, 24);
    if let Some(step) = every_hours.filter(|_| on_the_hour) {
        return every(step, "hour");
    }
    let every_minutes = step_of(fields.minutes, 60);
    let every_seconds = step_of(fields.seconds, 60);
    let minutes = || match every_minutes {
        Some(1) => "every minute".to_owned(),
        Some(step) => format!("every {} minute", ordinal(step)),
        None => numbers_text("minute", fields.minutes),
    };
    let (text, is_even) = match (every_seconds, every_minutes) {
        (None, Some(step)) if on_the_minute => (every(step, "minute"), true),
        (None, None) if on_the_minute => (format!("at {}", minutes()), false),
        (Some(step), Some(1)) => (every(step, "second"), true),
        (Some(step), _) => (format!("{} of {}", every(step, "second"), minutes()), false),
        (None, _) => {
            (format!("at {} of {}", numbers_text("second", fields.seconds), minutes()), false)
        }
    };
    match every_hours {
        Some(1) if is_even || every_minutes.is_some() => text,
        Some(1) => format!("{text} of every hour"),
        Some(step) => format!("{text} of every {} hour", ordinal(step)),
        None if is_even && is_run(fields.hours) => {
            let (first, last) = (fields.hours.first(), fields.hours.last_below(24));
            format!("{text} from {:02}:00 to {:02}:59", first.unwrap_or(0), last.unwrap_or(23))
        }
        None => format!("{text} of {}", numbers_text("hour", fields.hours)),
    }
}

/// Returns the days in words; an empty text for every day.
fn day_text(fields: &Fields) -> String {
    if let Some(recurrence) = fields.recurrence {
        return recurrence.describe();
    }
    let months = if fields.is_every_month() {
        None
    } else {
        let name = |month: u32| capital(MONTHS[month as usize - 1]);
        Some(and_list(&runs(&fields.months.iter().collect::<Vec<_>>(), name)))
    };
    let every_month = || months.clone().unwrap_or_else(|| "every month".to_owned());
    let in_months = || months.as_ref().map_or_else(String::new, |months| format!(" in {months}"));
    let dates = || match date_text(&fields.days) {
        Some(dates) => format!("on {dates} of {}", every_month()),
        None => format!("every weekday{}", in_months()),
    };
    let weekdays = || {
        let (each, some) = weekday_text(&fields.weekdays);
        let each = each.map(|each| format!("every {each}{}", in_months()));
        let some = some.map(|some| format!("on {some} of {}", every_month()));
        each.into_iter().chain(some).collect::<Vec<_>>().join(" and ")
    };
    match fields.day_rule {
        Days::Either => format!("{} and {}", dates(), weekdays()),
        Days::Both if fields.is_intersection() => {
            let (each, some) = weekday_text(&fields.weekdays);
            let all: Vec<String> =
                each.map(|each| format!("a {each}")).into_iter().chain(some).collect();
            format!("{} if that is {}", dates(), all.join(" or ").replace(" and ", " or "))
        }
        Days::Both if !fields.is_every_date() => dates(),
        Days::Both if !fields.is_every_weekday() => weekdays(),
        Days::Both => months.map_or_else(String::new, |months| format!("every day in {months}")),
    }
}

/// Returns `the 1st, the 15th and the last day`; `None` for every day from Monday to Friday.
fn date_text(days: &MonthDays) -> Option<String> {
    if !days.has_working_days() {
        let dates = days.dates.iter().collect::<Vec<_>>();
        let mut texts = runs(&dates, |day| format!("the {}", ordinal(day)));
        let near = days.near.iter();
        texts.extend(near.map(|day| format!("the weekday nearest to the {}", ordinal(day))));
        texts.extend(days.from_end.iter().map(from_end_text));
        texts.extend(days.near_end.iter().map(|back| match back {
            0 => "the last weekday".to_owned(),
            back => format!("the weekday nearest to {}", from_end_text(back)),
        }));
        return Some(and_list(&texts));
    }
    let others = MonthDays { near: days.near.without(Set::one(0)), ..*days };
    if others.dates.is_empty() && others.is_plain() {
        return None;
    }
    date_text(&others).map(|others| format!("every weekday and {others}"))
}

fn from_end_text(back: u32) -> String {
    match back {
        0 => "the last day".to_owned(),
        1 => "the day before the last".to_owned(),
        back => format!("the {} day before the last", ordinal(back)),
    }
}

/// Returns the weekdays in every week, and those in certain weeks of the month.
fn weekday_text(weekdays: &Weekdays) -> (Option<String>, Option<String>) {
    let name = |weekday: u32| capital(WEEKDAYS[weekday as usize % 7]);
    let each = if weekdays.all.is_empty() {
        None
    } else if weekdays.all == WORKING_DAYS {
        Some("weekday".to_owned())
    } else {
        // The week begins with Monday here, so that Saturday and Sunday are next to each other.
        let sunday = weekdays.all.first().filter(|first| *first == 0).map(|_| 7);
        let days = weekdays.all.iter().filter(|day| *day > 0).chain(sunday).collect::<Vec<_>>();
        Some(and_list(&runs(&days, name)))
    };
    let nth = weekdays
        .nth()
        .map(|(weekday, week)| format!("the {} {}", WEEKS[week as usize - 1], name(weekday)));
    let last = weekdays.last.iter().map(|weekday| format!("the last {}", name(weekday)));
    let some = nth.chain(last).collect::<Vec<_>>();
    (each, if some.is_empty() { None } else { Some(and_list(&some)) })
}

/// Returns `every hour` or `every 5 hours`.
fn every(step: u32, unit: &str) -> String {
    if step == 1 { format!("every {unit}") } else { format!("every {step} {unit}s") }
}

/// Returns the distance between the numbers, if they begin with 0 and divide `size` evenly.
fn step_of(set: Set, size: u32) -> Option<u32> {
    let step = size / set.count().max(1);
    let even = (0..size).step_by(step.max(1) as usize).collect::<Set>();
    (set == even && set.count() > 1 && size.is_multiple_of(step)).then_some(step)
}

fn is_run(set: Set) -> bool {
    let (first, last) = (set.first().unwrap_or(0), set.last_below(64).unwrap_or(0));
    set == Set::range(first, last)
}

/// Returns `minute 5` or `minutes 5 and 20`.
fn numbers_text(unit: &str, set: Set) -> String {
    let plural = if set.count() == 1 { "" } else { "s" };
    let numbers = set.iter().collect::<Vec<_>>();
    format!("{unit}{plural} {}", and_list(&runs(&numbers, |number| number.to_string())))
}

/// Returns the names of the numbers. Three or more consecutive ones are written as `1 to 5`.
fn runs(numbers: &[u32], name: impl Fn(u32) -> String) -> Vec<String> {
    let in_row = numbers.chunk_by(|a, b| a + 1 == *b);
    let texts = in_row.flat_map(|row| match row {
        [first, _, .., last] => vec![format!("{} to {}", name(*first), name(*last))],
        _ => row.iter().map(|number| name(*number)).collect(),
    });
    texts.collect()
}

/// Returns `a, b and c`.
fn and_list(texts: &[String]) -> String {
    match texts {
        [] => String::new(),
        [one] => one.clone(),
        [head @ .., last] => format!("{} and {last}", head.join(", ")),
    }
}

fn ordinal(number: u32) -> String {
    let ending = match (number % 100, number % 10) {
        (11..=13, _) => "th",
        (_, 1) => "st",
        (_, 2) => "nd",
        (_, 3) => "rd",
        _ => "th",
    };
    format!("{number}{ending}")
}

fn capital(name: &str) -> String {
    let (first, rest) = name.split_at(1);
    format!("{}{rest}", first.to_ascii_uppercase())
}
