//! Scheduled times in the reference model: [`Schedule`], for the schedules that simulated clients
//! use.
//!
//! It shares only the time zone database and the lookup of zones with the product, and uses another
//! method: it tests one second after the other.
//!
//! **Left out on purpose**
//! - Schedules with restricted hours around a clock change of their time zone. They are checked at
//!   all other times.
//! - `~`, names of months and days, and all descriptors but `@every`, `@at` and `@manually`.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use cronclave_core::jobs::calendars::{Calendar, Days};
use cronclave_core::jobs::job::JobSpec;
use cronclave_core::jobs::late_times::Span;
use cronclave_core::schedule::parse_zone;
use cronclave_core::time::Wall;

use crate::plan::CHANGING_ZONE;

/// How far ahead a match is searched for, in seconds. Simulations are short.
const AHEAD_MAX: i64 = 40 * 86_400;

/// A scheduled time within this time is always found.
pub(crate) const FORESEEN: Duration = Duration::from_secs(39 * 86_400);

/// Number of days that calendars count before the first of January 1970.
const DAYS_BEFORE_1970: i64 = 719_163;

/// The smallest unit of time.
const TICK: Duration = Duration::from_micros(1);

/// Time zones change their offset only at full quarters of an hour.
const QUARTER: i64 = 900;

/// Around a clock change, schedules with restricted hours are not checked for this long, in
/// seconds.
const CHANGE_REACH: i64 = 86_400;

/// The next scheduled time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Next {
    /// The next one is at this time.
    At(Wall),
    /// There is none, or none within [`AHEAD_MAX`].
    Never,
    /// Unknown, because this schedule is not supported.
    Unjudged,
}

/// The scheduled times of a job.
#[derive(Clone, Debug)]
pub(crate) struct Schedule {
    rule: Rule,
    /// The calendars of the job, and the time zone that determines when their days begin.
    rests: Vec<Arc<Calendar>>,
    zone: Zone,
    starts_at: Option<Wall>,
    expires_at: Option<Wall>,
}

#[derive(Clone, Debug)]
enum Rule {
    Every(Duration),
    At(Wall),
    Manually,
    Cron(Box<Cron>),
    Unknown,
}

#[derive(Clone, Debug)]
struct Cron {
    seconds: Vec<bool>,
    minutes: Vec<bool>,
    hours: Vec<bool>,
    days: Vec<bool>,
    months: Vec<bool>,
    weekdays: Vec<bool>,
    /// Whether day or weekday is `*`: then both have to match, otherwise one of them is enough.
    has_star_day: bool,
    /// For `@every` with a first date: that day, and the days from one time to the next.
    recurrence: Option<(i64, i64)>,
    zone: Zone,
}

/// Returns how many seconds the clocks of a time zone are ahead of UTC.
#[derive(Clone, Debug)]
struct Zone {
    name: String,
    /// The offsets that new rules have given it, each after the second from which it applies.
    updates: Vec<(i64, i64)>,
}

/// Returns the offset of [`CHANGING_ZONE`] at a second, after these updates of its rules.
pub(super) fn offset_after(updates: &[(i64, i64)], secs: i64) -> i64 {
    Zone { updates: updates.to_vec(), ..Zone::named(CHANGING_ZONE) }.offset(secs)
}

impl Zone {
    fn named(name: &str) -> Self {
        Self { name: name.to_owned(), updates: Vec::new() }
    }

    fn offset(&self, secs: i64) -> i64 {
        if let Some((_, offset)) = self.updates.iter().rfind(|(from, _)| *from <= secs) {
            return *offset;
        }
        if self.name.is_empty() || self.name == "UTC" {
            return 0;
        }
        let zone = parse_zone(&self.name).ok();
        let utc = Wall::from_secs(secs).to_utc();
        let shown = utc.zip(zone).map(|(utc, zone)| utc.with_timezone(&zone).naive_local());
        shown.map_or(0, |shown| shown.and_utc().timestamp() - secs)
    }
}

impl Schedule {
    /// Reads the schedule of a job. `cluster_zone` applies if the job names no time zone.
    pub(crate) fn new(spec: &JobSpec, cluster_zone: &str) -> Self {
        let zone = if spec.timezone.is_empty() { cluster_zone } else { &spec.timezone };
        let rule = match spec.rules().parents.is_empty() {
            true => read_rule(spec.schedule.trim(), zone).unwrap_or(Rule::Unknown),
            // A job with parents has no scheduled times.
            false => Rule::Manually,
        };
        // `TZ=` before a cron expression also decides when holidays begin.
        let zone = if let Rule::Cron(cron) = &rule { cron.zone.clone() } else { Zone::named(zone) };
        let rests = Vec::new();
        Self { rule, rests, zone, starts_at: spec.starts_at, expires_at: spec.expires_at }
    }

    /// Returns the schedule without the holidays in these calendars.
    pub(crate) fn resting_on(self, rests: Vec<Arc<Calendar>>) -> Self {
        Self { rests, ..self }
    }

    /// Returns the schedule after new rules have given [`CHANGING_ZONE`] these offsets.
    pub(crate) fn with_offsets(mut self, offsets: &[(i64, i64)]) -> Self {
        if self.zone.name == CHANGING_ZONE {
            self.zone.updates = offsets.to_vec();
        }
        if let Rule::Cron(cron) = &mut self.rule
            && cron.zone.name == CHANGING_ZONE
        {
            cron.zone.updates = offsets.to_vec();
        }
        self
    }

    /// Returns the first scheduled time after `after`, within the job's start and expiry times and
    /// not on a holiday.
    pub(crate) fn next(&self, after: Wall, anchor: Wall) -> Next {
        let mut next = self.next_on_any_day(after, anchor);
        let end = after + Duration::from_secs(AHEAD_MAX.unsigned_abs());
        while let Next::At(at) = next
            && self.rests_at(at)
        {
            if at > end {
                return Next::Never;
            }
            // A day begins at a full quarter of an hour in the job's time zone, whose offset new
            // rules can change by less than that.
            let quarter_after =
                |secs: i64| secs + QUARTER - (secs + self.zone.offset(secs)).rem_euclid(QUARTER);
            let mut quarter = quarter_after(at.as_secs());
            while self.rests_at(Wall::from_secs(quarter)) && quarter <= end.as_secs() {
                quarter = quarter_after(quarter);
            }
            next = self.next_on_any_day(Wall::from_secs(quarter) - TICK, anchor);
        }
        next
    }

    fn rests_at(&self, at: Wall) -> bool {
        if self.rests.is_empty() {
            return false;
        }
        let day = (at.as_secs() + self.zone.offset(at.as_secs())).div_euclid(86_400);
        let (month, date) = date_of(day);
        self.rests.iter().flat_map(|calendar| &calendar.days).any(|days| match *days {
            Days::Range { first, last } => {
                (i64::from(first)..=i64::from(last)).contains(&(day + DAYS_BEFORE_1970))
            }
            Days::Yearly { month: m, day } => (usize::from(m), usize::from(day)) == (month, date),
            Days::Weekly(weekday) => (day + 3).rem_euclid(7) == i64::from(weekday),
        })
    }

    fn next_on_any_day(&self, after: Wall, anchor: Wall) -> Next {
        let start = self.starts_at.map(|at| at - Duration::from_micros(1));
        let after = start.map_or(after, |start| after.max(start));
        let next = match &self.rule {
            Rule::Every(step) => {
                let gone = after.saturating_since(anchor).as_micros();
                let steps = gone / step.as_micros() + 1;
                let ahead = u64::try_from(steps * step.as_micros()).unwrap_or(u64::MAX);
                Next::At(anchor + Duration::from_micros(ahead))
            }
            Rule::At(at) if *at > after => Next::At(*at),
            Rule::At(_) | Rule::Manually => Next::Never,
            Rule::Cron(cron) => cron.next(after),
            Rule::Unknown => Next::Unjudged,
        };
        match (next, self.expires_at) {
            (Next::At(at), Some(end)) if at > end => Next::Never,
            (next, _) => next,
        }
    }

    /// Returns the scheduled times in `span` if they are exactly those from `next` on.
    pub(crate) fn walk(&self, next: Next, anchor: Wall, span: Span) -> Option<Vec<Wall>> {
        let (mut instants, mut next) = (Vec::new(), next);
        while let Next::At(due) = next
            && due <= span.last
        {
            instants.push(due);
            next = self.next(due, anchor);
        }
        let ends = (instants.first().copied(), instants.last().copied());
        let fits = ends == (Some(span.first), Some(span.last));
        (fits && instants.len() as u64 == span.count).then_some(instants)
    }
}

fn read_rule(text: &str, zone: &str) -> Option<Rule> {
    let prefix = text.strip_prefix("CRON_TZ=").or_else(|| text.strip_prefix("TZ="));
    let (zone, text) = match prefix {
        Some(rest) => rest.split_once(' ')?,
        None => (zone, text),
    };
    let text = text.trim();
    if text == "@manually" {
        return Some(Rule::Manually);
    }
    if let Some((days, first)) =
        text.strip_prefix("@every ").and_then(|it| it.split_once("d from "))
    {
        let first = read_time(&format!("{first}Z"))?.as_secs();
        let daily = format!("{} {} {} * * *", first % 60, first / 60 % 60, first / 3_600 % 24);
        let Rule::Cron(mut cron) = read_rule(&daily, zone)? else { return None };
        cron.recurrence = Some((first / 86_400, days.parse().ok()?));
        return Some(Rule::Cron(cron));
    }
    if let Some(text) = text.strip_prefix("@every ") {
        return read_duration(text.trim()).map(Rule::Every);
    }
    if let Some(text) = text.strip_prefix("@at ") {
        return read_time(text.trim()).map(Rule::At);
    }
    let fields: Vec<&str> = text.split_whitespace().collect();
    let [seconds, minutes, hours, days, months, weekdays] = fields[..] else { return None };
    let is_star = |field: &str| field == "*" || field == "?";
    Some(Rule::Cron(Box::new(Cron {
        seconds: read_field(seconds, 0, 59)?,
        minutes: read_field(minutes, 0, 59)?,
        hours: read_field(hours, 0, 23)?,
        days: read_field(days, 1, 31)?,
        months: read_field(months, 1, 12)?,
        weekdays: read_field(weekdays, 0, 6)?,
        has_star_day: is_star(days) || is_star(weekdays),
        recurrence: None,
        zone: Zone::named(zone),
    })))
}

/// Reads a duration in Go's notation with whole units: `90s`, `1m30s`, `1h`.
fn read_duration(text: &str) -> Option<Duration> {
    let (mut total, mut number) = (0_u64, None);
    for c in text.chars() {
        if let Some(digit) = c.to_digit(10) {
            let more = number.unwrap_or(0_u64).checked_mul(10)?;
            number = Some(more.checked_add(u64::from(digit))?);
            continue;
        }
        let unit = match c {
            's' => 1,
            'm' => 60,
            'h' => 3_600,
            _ => return None,
        };
        total = total.checked_add(number.take()?.checked_mul(unit)?)?;
    }
    (number.is_none() && total > 0).then(|| Duration::from_secs(total))
}

/// Reads a time in RFC 3339, with or without fractions of a second, in UTC or with an offset.
fn read_time(text: &str) -> Option<Wall> {
    let number = |range: std::ops::Range<usize>| text.get(range)?.parse::<i64>().ok();
    let (year, month, day) = (number(0..4)?, number(5..7)?, number(8..10)?);
    let (hour, minute, second) = (number(11..13)?, number(14..16)?, number(17..19)?);
    let rest = text.get(19..)?;
    let digits = rest
        .strip_prefix('.')
        .map_or(0, |fraction| 1 + fraction.chars().take_while(char::is_ascii_digit).count());
    let (fraction, zone) = rest.split_at(digits);
    let mut micros = 0;
    for (place, digit) in fraction.chars().skip(1).take(6).enumerate() {
        let power = u32::try_from(5 - place).ok()?;
        micros += i64::from(digit.to_digit(10)?) * 10_i64.pow(power);
    }
    let offset = match zone {
        "Z" | "z" => 0,
        _ => {
            let sign = if zone.starts_with('-') { -1 } else { 1 };
            let (hours, minutes) = zone.get(1..)?.split_once(':')?;
            sign * (hours.parse::<i64>().ok()? * 3_600 + minutes.parse::<i64>().ok()? * 60)
        }
    };
    let secs = days_since_1970(year, month, day) * 86_400 + hour * 3_600 + minute * 60 + second;
    Some(Wall::from_micros((secs - offset) * 1_000_000 + micros))
}

/// Returns the number of days from 1970-01-01 to a date of the Gregorian calendar.
fn days_since_1970(year: i64, month: i64, day: i64) -> i64 {
    // If years begin in March, the leap day is their last day.
    let year = if month <= 2 { year - 1 } else { year };
    let month = (month + 9) % 12;
    let days = 365 * year + year.div_euclid(4) - year.div_euclid(100) + year.div_euclid(400);
    days + (month * 153 + 2) / 5 + day - 1 - 719_468
}

/// Reads a field of a cron expression: stars, numbers, ranges, steps and lists of these.
fn read_field(text: &str, least: usize, greatest: usize) -> Option<Vec<bool>> {
    let mut matches = vec![false; greatest + 1];
    for item in text.split(',') {
        let (range, step) = match item.split_once('/') {
            Some((range, step)) => (range, Some(step.parse::<usize>().ok()?)),
            None => (item, None),
        };
        let (from, to) = match range.split_once('-') {
            _ if range == "*" || range == "?" => (least, greatest),
            Some((from, to)) => (from.parse().ok()?, to.parse().ok()?),
            None => {
                let from = range.parse().ok()?;
                (from, if step.is_some() { greatest } else { from })
            }
        };
        if from < least || to > greatest || from > to {
            return None;
        }
        for number in (from..=to).step_by(step.unwrap_or(1).max(1)) {
            matches[number] = true;
        }
    }
    Some(matches)
}

impl Cron {
    fn next(&self, after: Wall) -> Next {
        let begin = after.as_secs() + 1;
        let mut secs = match self.watch_updates(begin) {
            ControlFlow::Break(due) => return Next::At(Wall::from_secs(due)),
            ControlFlow::Continue(secs) => secs,
        };
        while secs < begin + AHEAD_MAX {
            let quarter = (secs.div_euclid(QUARTER) + 1) * QUARTER;
            let offset = self.zone.offset(secs);
            if !self.may_match(secs + offset, quarter - secs) {
                secs = quarter;
                continue;
            }
            while secs < quarter {
                if self.is_match(secs + offset) {
                    return self.judged(begin, secs, offset);
                }
                secs += 1;
            }
        }
        Next::Never
    }

    /// Watches the clocks from `begin` on while new rules move them. A job with restricted hours is
    /// due when they pass one of its local times for the first time. Breaks with the second at
    /// which it is due, or continues with the one from which the clocks run evenly.
    fn watch_updates(&self, begin: i64) -> ControlFlow<i64, i64> {
        let Some((last, _)) = self.zone.updates.last() else { return ControlFlow::Continue(begin) };
        let shown = |secs: i64| secs + self.zone.offset(secs);
        let ends = self.zone.updates.iter().map(|(from, _)| *from);
        let ends = ends.filter(|from| (i64::MIN + 1..begin).contains(from));
        let mut latest = ends.fold(shown(begin - 1), |latest, from| latest.max(shown(from - 1)));
        let (is_restricted, mut secs) = (self.hours.contains(&false), begin);
        while secs <= *last || shown(secs) <= latest {
            let passed = if is_restricted { latest + 1 } else { shown(secs) };
            if (passed..=shown(secs)).any(|time| self.is_match(time)) {
                return ControlFlow::Break(secs);
            }
            (latest, secs) = (latest.max(shown(secs)), secs + 1);
        }
        ControlFlow::Continue(secs)
    }

    /// Returns the match, unless a clock change is near and the hour is restricted.
    fn judged(&self, begin: i64, found: i64, offset: i64) -> Next {
        let is_restricted = self.hours.contains(&false) && self.zone.updates.is_empty();
        let is_near = |secs: i64| self.zone.offset(secs) != offset;
        if is_restricted && (is_near(begin - CHANGE_REACH) || is_near(found + CHANGE_REACH)) {
            return Next::Unjudged;
        }
        Next::At(Wall::from_secs(found))
    }

    /// Returns whether any of the next `len` seconds may match, by hour and day.
    fn may_match(&self, shown: i64, len: i64) -> bool {
        let last = shown + len - 1;
        let hour = |shown: i64| usize::try_from(shown.rem_euclid(86_400) / 3_600).unwrap_or(0);
        let day = |shown: i64| self.is_day(shown.div_euclid(86_400));
        (self.hours[hour(shown)] && day(shown)) || (self.hours[hour(last)] && day(last))
    }

    fn is_match(&self, shown: i64) -> bool {
        let second = usize::try_from(shown.rem_euclid(60)).unwrap_or(0);
        if !self.seconds[second] {
            return false;
        }
        let minute = usize::try_from(shown.rem_euclid(3_600) / 60).unwrap_or(0);
        let hour = usize::try_from(shown.rem_euclid(86_400) / 3_600).unwrap_or(0);
        self.minutes[minute] && self.hours[hour] && self.is_day(shown.div_euclid(86_400))
    }

    fn is_day(&self, days: i64) -> bool {
        if let Some((first, step)) = self.recurrence {
            return days >= first && (days - first) % step == 0;
        }
        if self.days[1..].iter().chain(&self.months[1..]).chain(&self.weekdays).all(|it| *it) {
            return true;
        }
        let (month, day) = date_of(days);
        let weekday = usize::try_from((days + 4).rem_euclid(7)).unwrap_or(0);
        let (day, weekday) = (self.days[day], self.weekdays[weekday]);
        let is_day = if self.has_star_day { day && weekday } else { day || weekday };
        self.months[month] && is_day
    }
}

/// Returns month and day of a date.
fn date_of(days: i64) -> (usize, usize) {
    let mut year = 1970 + days.div_euclid(366);
    while days_since_1970(year + 1, 1, 1) <= days {
        year += 1;
    }
    let later = (2..=12).take_while(|month| days_since_1970(year, *month, 1) <= days);
    let month = later.last().unwrap_or(1);
    let day = days - days_since_1970(year, month, 1) + 1;
    (usize::try_from(month).unwrap_or(1), usize::try_from(day).unwrap_or(1))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::test_cluster::spec;

    /// 2026-11-23T02:00:00Z, a Monday.
    const BEGIN: i64 = 1_795_399_200;

    fn instants(schedule: &str, zone: &str, count: usize) -> Vec<i64> {
        let spec = JobSpec { timezone: zone.into(), ..spec("a", schedule) };
        let oracle = Schedule::new(&spec, "UTC");
        let anchor = Wall::from_secs(BEGIN);
        let mut found = Vec::new();
        let mut after = anchor;
        while found.len() < count {
            let Next::At(at) = oracle.next(after, anchor) else { break };
            found.push(at.as_secs() - BEGIN);
            after = at;
        }
        found
    }

    #[test]
    fn schedules_of_the_workload_are_read() {
        assert_eq!(instants("@every 7s", "", 3), [7, 14, 21]);
        assert_eq!(instants("@every 1m30s", "", 2), [90, 180]);
        assert_eq!(instants("*/2 * * * * *", "", 3), [2, 4, 6]);
        assert_eq!(instants("0 * * * * *", "", 3), [60, 120, 180]);
        assert_eq!(instants("5,10-20/5 * * * * *", "", 4), [5, 10, 15, 20]);
        assert_eq!(instants("0 30 4 * * *", "UTC", 2), [9_000, 95_400]);
        assert_eq!(instants("0 30 4 * * *", "Europe/Berlin", 2), [5_400, 91_800]);
        assert_eq!(instants("0 0 * * * *", "Asia/Kolkata", 2), [1_800, 5_400]);
        assert_eq!(instants("TZ=Asia/Kolkata 0 0 * * * *", "", 1), [1_800]);
        assert_eq!(instants("0 0 3 * * 2", "", 1), [90_000]);
        assert_eq!(instants("@at 2026-11-23T02:00:05Z", "", 2), [5]);
        assert_eq!(instants("@at 2026-11-23T04:00:05.000+02:00", "", 2), [5]);
        assert_eq!(instants("@manually", "", 2), Vec::<i64>::new());
    }

    #[test]
    fn the_bounds_of_a_job_hold() {
        let at = |secs| Some(Wall::from_secs(BEGIN + secs));
        let spec = JobSpec { starts_at: at(20), expires_at: at(25), ..spec("a", "@every 5s") };
        let oracle = Schedule::new(&spec, "");
        let anchor = Wall::from_secs(BEGIN);
        let next = |secs| oracle.next(Wall::from_secs(BEGIN + secs), anchor);
        assert_eq!(next(0), Next::At(Wall::from_secs(BEGIN + 20)));
        assert_eq!(next(20), Next::At(Wall::from_secs(BEGIN + 25)));
        assert_eq!(next(25), Next::Never);
    }

    #[test]
    fn a_job_is_not_due_on_days_of_rest() {
        let days = |text: &str| vec![Arc::new(Calendar { days: vec![text.parse().unwrap()] })];
        let anchor = Wall::from_secs(BEGIN);
        for (zone, rest, hours) in [
            ("", "MON", 22),
            ("Europe/Berlin", "MON", 21),
            ("", "2026-11-23..2026-11-24", 46),
            ("", "11-23", 22),
            ("", "SUN", 1),
        ] {
            let spec = JobSpec { timezone: zone.to_owned().into(), ..spec("a", "0 0 * * * *") };
            let oracle = Schedule::new(&spec, "UTC").resting_on(days(rest));
            let due = Wall::from_secs(BEGIN + hours * 3_600);
            assert_eq!(oracle.next(anchor, anchor), Next::At(due), "{zone} {rest}");
        }
    }

    #[test]
    fn days_of_rest_are_those_of_the_zone_in_the_schedule() {
        let rests = vec![Arc::new(Calendar { days: vec!["11-23".parse().unwrap()] })];
        let spec = spec("a", "TZ=UTC @every 1d from 2026-11-21T02:00:43");
        let oracle = Schedule::new(&spec, "America/New_York").resting_on(rests);
        let anchor = Wall::from_secs(BEGIN);
        assert_eq!(oracle.next(anchor, anchor), Next::At(Wall::from_secs(BEGIN + 86_443)));
    }

    #[test]
    fn what_it_does_not_know_it_does_not_judge() {
        let unknown = Schedule::new(&spec("a", "~ * * * * *"), "");
        assert_eq!(unknown.next(Wall::EPOCH, Wall::EPOCH), Next::Unjudged);
        // 2026-03-29: the clocks in Berlin go from 2 to 3 o'clock.
        let spec = JobSpec { timezone: "Europe/Berlin".into(), ..spec("a", "0 30 2 * * *") };
        let eve = read_time("2026-03-28T12:00:00Z").unwrap();
        assert_eq!(Schedule::new(&spec, "").next(eve, eve), Next::Unjudged);
    }

    #[test]
    fn dates_are_those_of_the_calendar() {
        assert_eq!(days_since_1970(1970, 1, 1), 0);
        assert_eq!(days_since_1970(2000, 2, 29), 11_016);
        assert_eq!(date_of(11_016), (2, 29));
        assert_eq!(date_of(0), (1, 1));
        assert_eq!(read_time("2026-11-23T02:00:00Z"), Some(Wall::from_secs(BEGIN)));
        assert_eq!(read_time("2026-11-23T02:00:00.25Z").unwrap().as_micros() % 1_000_000, 250_000);
    }

    #[test]
    fn it_agrees_with_the_product() {
        use cronclave_core::id::JobName;
        use cronclave_core::schedule::Schedule as Product;
        let name = JobName::new("a").unwrap();
        let utc = parse_zone("UTC").unwrap();
        let schedules =
            ["*/2 * * * * *", "0 * * * * *", "15,45 */7 * * * *", "0 5 1-3 * * *", "@every 13s"];
        for (schedule, zone) in schedules.into_iter().zip(["", "Asia/Kathmandu", "", "UTC", ""]) {
            let theirs = Product::parse(schedule, zone, utc, &name).unwrap();
            let spec = JobSpec { timezone: zone.into(), ..spec("a", schedule) };
            let ours = Schedule::new(&spec, "UTC");
            let anchor = Wall::from_micros(BEGIN * 1_000_000 + 37);
            let mut at = anchor;
            for _ in 0..300 {
                let next = theirs.next_after(at, anchor).unwrap();
                assert_eq!(ours.next(at, anchor), Next::At(next), "{schedule} after {at}");
                at = next;
            }
        }
    }
}
