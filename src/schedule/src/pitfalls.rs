//! Warnings about schedules that are valid, but often meant otherwise: [`of`].
//!
//! Each warning names a spelling with the same scheduled times that gets no warning.

use std::time::Duration;

use super::fields::{Days, Fields, WEEKDAYS};
use super::set::Set;

/// Returns the warnings for the expression `text`, which was parsed to `fields`.
pub(super) fn of(text: &str, fields: &Fields) -> Vec<String> {
    // Five fields have no second.
    let mut parts = ["0"; 6];
    let mut count = 0;
    for (place, part) in parts.iter_mut().rev().zip(text.split_whitespace().rev()) {
        *place = part;
        count += 1;
    }
    let [second, minute, hour, day, month, weekday] = parts;
    // The last field of such an expression is the year, so other warnings would mislead.
    if count == parts.len() && weekday == "*" && (hour == "?") != (month == "?") {
        let warning = "the first of six fields is the second, but the place of ? suggests \
                       Amazon EventBridge, where the first is the minute and the last the year: \
                       leave out the year, or else write * instead of ?";
        return vec![warning.to_owned()];
    }
    let (dates, weekdays) = (fields.days.dates, fields.weekdays.all);
    let steps = [
        (&SECONDS, second, fields.seconds, has_neighbours(fields.minutes)),
        (&MINUTES, minute, fields.minutes, has_neighbours(fields.hours)),
        (&HOURS, hour, fields.hours, true),
        (&DAYS, day, dates, true),
        (&MONTHS, month, fields.months, true),
        (&DAYS_OF_WEEK, weekday.trim_start_matches('+'), weekdays, true),
    ];
    let steps = steps.into_iter();
    let steps = steps.filter_map(|(cycle, text, set, goes_on)| step(cycle, text, set, goes_on));
    let others = [
        quartz_weekdays(day, weekday, fields),
        either_day(fields),
        star_before(&SECONDS, second, minute, fields.minutes),
        star_before(&MINUTES, minute, hour, fields.hours),
    ];
    others.into_iter().flatten().chain(steps).collect()
}

/// Returns the warning for the interval `text` of `@every`, which was parsed to `length`.
pub(super) fn of_interval(text: &str, length: Duration) -> Option<String> {
    if text.strip_suffix('M').is_some_and(|number| number.trim().parse::<u32>().is_ok()) {
        let warning = "M means minutes here, not months: write m, or a schedule such as @monthly";
        return Some(warning.to_owned());
    }
    let secs = length.as_secs().max(1);
    let warning = || format!("@every knows only whole seconds, so the interval counts as {secs}s");
    (length != Duration::from_secs(secs)).then(warning)
}

/// The values of a field, which begin again with each value of a greater field.
struct Cycle {
    unit: &'static str,
    greater: &'static str,
    first: u32,
    len: u32,
    /// The letters of a duration in `@every`, and how many of them are one unit.
    every: Option<(&'static str, u64)>,
}

const SECONDS: Cycle =
    Cycle { unit: "second", greater: "minute", first: 0, len: 60, every: Some(("s", 1)) };
const MINUTES: Cycle =
    Cycle { unit: "minute", greater: "hour", first: 0, len: 60, every: Some(("m", 1)) };
const HOURS: Cycle =
    Cycle { unit: "hour", greater: "day", first: 0, len: 24, every: Some(("h", 1)) };
const DAYS: Cycle =
    Cycle { unit: "day", greater: "month", first: 1, len: 31, every: Some(("h", 24)) };
const MONTHS: Cycle = Cycle { unit: "month", greater: "year", first: 1, len: 12, every: None };
const DAYS_OF_WEEK: Cycle =
    Cycle { unit: "weekday", greater: "week", first: 0, len: 7, every: None };

/// Returns whether one value of a set directly follows another.
fn has_neighbours(set: Set) -> bool {
    !set.and(set.lowered(1)).is_empty()
}

/// Warns of a step that does not give equal intervals. `goes_on` is whether the job also runs in
/// the next cycle: `*/45 9 * * *` has only one interval a day.
fn step(cycle: &Cycle, text: &str, values: Set, goes_on: bool) -> Option<String> {
    let Cycle { unit, greater, first, len, every } = *cycle;
    let is_uneven = |item: &str| {
        let (range, step) = item.split_once('/')?;
        let step: u32 = step.parse().ok()?;
        // A range, or a late start as in `9/5`, says that there is a gap.
        let is_late = range.parse().is_ok_and(|start: u32| start >= first.saturating_add(step));
        let is_endless = goes_on && !range.contains('-') && (!is_late || len == DAYS_OF_WEEK.len);
        (step > len || (is_endless && !len.is_multiple_of(step))).then_some(step)
    };
    let step = text.split(',').find_map(is_uneven)?;
    let list = values.iter().map(|value| value.to_string()).collect::<Vec<_>>().join(",");
    let interval = every.map(|(letter, factor)| {
        format!("@every {}{letter} for equal intervals, or ", u64::from(step) * factor)
    });
    Some(format!(
        "the step /{step} begins again with each {greater}, so the {unit} is {list}: write \
         {}these values if they are meant",
        interval.unwrap_or_default()
    ))
}

/// Warns of weekdays as numbers in an expression that Quartz accepts too, where 1 is Sunday.
fn quartz_weekdays(day: &str, weekday: &str, fields: &Fields) -> Option<String> {
    if day != "?" || weekday.starts_with('+') || fields.is_every_weekday() {
        return None;
    }
    let ranges = weekday.split(',').filter_map(|item| item.split(['/', '#', 'L', 'l']).next());
    let numbers = || ranges.clone().flat_map(|it| it.split('-')).filter_map(|it| it.parse().ok());
    // Quartz has no weekday 0.
    let number: usize = numbers().next().filter(|_| numbers().all(|number| number != 0))?;
    let name = |number: usize| &WEEKDAYS[number % WEEKDAYS.len()][..3];
    Some(format!(
        "the weekday {number} is {} here, as in cron and Dkron, but {} in Quartz: write the names \
         of the days, as in mon-fri",
        name(number),
        name(number - 1)
    ))
}

/// Warns that a day has to match only one of the two day fields.
fn either_day(fields: &Fields) -> Option<String> {
    let is_daily = fields.is_every_date() && fields.is_every_weekday();
    let text = "the job runs on each day that matches the day of month or the weekday: put + \
                before the weekday if both have to match, or else write two schedules with ; \
                between them";
    (fields.day_rule == Days::Either && !is_daily).then(|| text.to_owned())
}

/// Warns of a `*` before a field that means single values, as in `* 2 * * *` and `* */6 * * *`.
fn star_before(cycle: &Cycle, text: &str, next_text: &str, next: Set) -> Option<String> {
    let Cycle { unit, greater, .. } = cycle;
    (text == "*" && !has_neighbours(next) && !next_text.contains('-')).then(|| {
        format!(
            "the {unit} is *, so the job runs 60 times in each of its {greater}s: write 0 for one \
             run, or else 0-59"
        )
    })
}

#[cfg(test)]
mod tests {
    use crate::Schedule;
    use crate::id::JobName;

    fn warnings(text: &str) -> Vec<String> {
        Schedule::warnings(text, &JobName::new("a").unwrap())
    }

    #[test]
    fn schedule_that_is_often_meant_otherwise_gets_one_warning() {
        for (text, part) in [
            ("0 0 12 ? * 2-6", "weekday 2 is tue here, as in cron and Dkron, but mon in Quartz"),
            ("0 0 12 ? * 6#3", "weekday 6 is sat here"),
            ("0 0 12 ? * 6L", "but fri in Quartz"),
            ("0 12 ? * 7", "7 is sun here, as in cron and Dkron, but sat in Quartz"),
            ("0 12 * * ? *", "EventBridge"),
            ("0 12 ? * 2-6 *", "EventBridge"),
            ("*/45 * * * *", "the minute is 0,45: write @every 45m"),
            ("0/45 9-17 * * *", "the minute is 0,45"),
            ("*/90 3 * * *", "the minute is 0: write @every 90m"),
            ("0-59/90 * * * *", "the minute is 0:"),
            ("H/7 * * * *", "the step /7"),
            ("*/90 * * * * *", "the second is 0: write @every 90s"),
            ("0 */5 * * *", "the hour is 0,5,10,15,20"),
            ("0 0 */14 * *", "the day is 1,15,29: write @every 336h"),
            ("0 0 1 */5 *", "the month is 1,6,11: write these values"),
            ("0 0 * * fri/2", "each week, so the weekday is 5:"),
            ("0 0 1-7 * mon", "put + before the weekday"),
            ("0 0 1-31 * mon", "put + before the weekday"),
            ("* 2 * * *", "60 times in each of its hours"),
            ("* */6 * * *", "60 times in each of its hours"),
            ("* */5 * * * *", "60 times in each of its minutes"),
            ("@every 1.5s", "counts as 1s"),
            ("@every 3M", "not months"),
            ("@every 200ms", "counts as 1s"),
            ("@daily # or */45\nTZ=Asia/Tokyo */45 * * * *; */45 9-11 * * *", "the step /45"),
        ] {
            let found = warnings(text);
            assert!(found.len() == 1 && found[0].contains(part), "{text}: {found:?}");
        }
    }

    #[test]
    fn ordinary_schedule_and_each_suggested_spelling_get_no_warning() {
        let all = "* * * * *|* * * * * *|*/5 * * * *|0 */15 * * * *|*/60 * * * *|0 */24 * * *|\
                   30 2 * * 1-5|0 0 12 ? * MON-FRI|0 0 12 ? * FRI#2|0 0 12 ? * 0-4|0 0 12 ? * 1-7|\
                   0 0 12 1 * ?|0 0 12 * * ?|0 0 * * 5#2|0 0 1-7 * +mon|0 0 1 * *; 0 0 * * mon|\
                   0,45 * * * *|*/45 9 * * *|0 8-18/4 * * *|0 9/5 * * *|0 0 1-31/2 * *|0 0 1 */3 *|\
                   * 9-17 * * 1-5|0-59 2 * * *|H/15 H * * *|~ ~ * * *|@weekly|@every 90m|@manually";
        for text in all.split('|') {
            Schedule::check(text, "", chrono_tz::UTC, &JobName::new("a").unwrap()).unwrap();
            assert_eq!(warnings(text), [""; 0], "{text}");
        }
    }
}
