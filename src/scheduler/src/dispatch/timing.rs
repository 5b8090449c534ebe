//! Scheduled times of a job: its schedule, within its start and expiry times, without its holidays.

use std::cell::{Cell, OnceCell};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chrono::{NaiveDate, NaiveTime};
use chrono_tz::Tz;

use crate::id::{JobName, Revision};
use crate::model::calendars::{Calendar, CalendarIndex};
use crate::model::job::{Job, JobSpec};
use crate::model::late_times::Span;
use crate::planted::stress::{Limit, limit};
use crate::schedule::{ClockChange, Schedule, ScheduleError, Series, Zone, Zones, is_default_zone};
use crate::state::State;
use crate::time::{TICK, Wall};

/// Maximum number of parsed schedules in the cache.
const CACHE_LEN_MAX: usize = 65_536;

/// Parses a job's schedule, in the job's own time zone or else in the cluster's, by the built-in
/// time zone rules.
///
/// # Errors
/// If the schedule or the time zone is not valid.
pub fn parse(spec: &JobSpec, cluster_zone: &str) -> Result<Schedule, ScheduleError> {
    Schedule::parse_in(
        &spec.schedule,
        &spec.timezone,
        (Zones::built_in(), cluster_zone),
        &spec.name,
    )
}

/// As [`parse`], by the time zone and the time zone rules of the cluster.
///
/// # Errors
/// If the schedule or the time zone is not valid.
pub fn parse_in(state: &State, spec: &JobSpec) -> Result<Schedule, ScheduleError> {
    Schedule::parse_in(
        &spec.schedule,
        &spec.timezone,
        (state.zones(), state.timezone()),
        &spec.name,
    )
}

/// Returns the first scheduled time after `after`, within the job's start and expiry times.
pub fn next_after(schedule: &Schedule, spec: &JobSpec, after: Wall, anchor: Wall) -> Option<Wall> {
    let before_start = spec.starts_at.map(|at| at - Duration::from_micros(1));
    let after = before_start.map_or(after, |start| after.max(start));
    let next = schedule.next_after(after, anchor)?;
    spec.expires_at.is_none_or(|end| next <= end).then_some(next)
}

/// Returns the first scheduled time after `after` that is not on a holiday in the job's calendars.
/// `None` for a job that runs after others.
///
/// # Errors
/// If the schedule or the time zone is not valid.
pub fn first_after(
    state: &State,
    spec: &JobSpec,
    after: Wall,
    anchor: Wall,
) -> Result<Option<Wall>, ScheduleError> {
    if spec.is_child() {
        return Ok(None);
    }
    let schedule = parse_in(state, spec)?;
    Ok(Rest::of(state, spec, &schedule).next_after(&schedule, spec, after, anchor))
}

/// Returns the calendar that has a holiday at `at`, if the job uses one.
pub fn rests_at<'a>(state: &State, spec: &'a JobSpec, at: Wall) -> Option<&'a str> {
    let schedule = parse_in(state, spec).ok()?;
    let day = Rest::of(state, spec, &schedule).day_of(at)?;
    let rests = |name: &&String| state.calendar(name).is_some_and(|calendar| calendar.has(day));
    spec.rules().calendars.iter().find(rests).map(String::as_str)
}

/// As [`time_zone_of`], for the zones that [`parse_zone`](crate::schedule::parse_zone) knows.
pub fn zone_of(state: &State, spec: &JobSpec) -> Tz {
    time_zone_of(state, spec).name().parse().unwrap_or(Tz::UTC)
}

/// Returns the time zone in which the days of a job are counted.
pub fn time_zone_of(state: &State, spec: &JobSpec) -> Zone {
    match parse_in(state, spec) {
        Ok(schedule) => Rest::of(state, spec, &schedule).zone,
        // A child job needs no schedule.
        Err(_) => own_zone(state, spec),
    }
}

/// Returns the time zone in the job's field `timezone`, or else that of the cluster.
fn own_zone(state: &State, spec: &JobSpec) -> Zone {
    match is_default_zone(&spec.timezone) {
        true => state.default_zone(),
        false => state.zones().get_or_utc(&spec.timezone),
    }
}

/// Returns a time in RFC 3339, with the offset of the job's time zone.
pub(crate) fn local_text(state: &State, spec: &JobSpec, time: Wall) -> String {
    // Every order asks for this, so the schedule is parsed only if it can name another zone.
    let has_prefix = !Schedule::prefix_zones(&spec.schedule, &spec.name).is_empty();
    let zone = if has_prefix { time_zone_of(state, spec) } else { own_zone(state, spec) };
    zone.local(time).to_rfc3339_opts(chrono::SecondsFormat::AutoSi, true)
}

/// The holidays of a job.
struct Rest<'a> {
    calendars: Vec<&'a Calendar>,
    zone: Zone,
    lookups: Cell<u32>,
    index: OnceCell<CalendarIndex>,
}

/// Number of days that are looked up in the calendars themselves, before an index pays off.
const PLAIN_LOOKUPS_MAX: u32 = 4;

/// Maximum number of holidays and ranges in a row. If there are more, the job is never due again.
const REST_DAYS_MAX: usize = 5 * 366;

impl<'a> Rest<'a> {
    fn of(state: &'a State, spec: &JobSpec, schedule: &Schedule) -> Self {
        let names = spec.rules().calendars.iter();
        let calendars = names.filter_map(|name| state.calendar(name)).map(|it| &**it).collect();
        let zone = || own_zone(state, spec);
        let zone = schedule.time_zone().cloned().unwrap_or_else(zone);
        Self { calendars, zone, lookups: Cell::new(0), index: OnceCell::new() }
    }

    fn next_after(
        &self,
        schedule: &Schedule,
        spec: &JobSpec,
        after: Wall,
        anchor: Wall,
    ) -> Option<Wall> {
        let mut next = next_after(schedule, spec, after, anchor)?;
        if self.calendars.is_empty() {
            return Some(next);
        }
        for _ in 0..REST_DAYS_MAX {
            let Some(last) = self.holiday_end(self.day_of(next)?) else { return Some(next) };
            next = next_after(schedule, spec, self.end_of(last)?.max(next), anchor)?;
        }
        None
    }

    /// Returns the last time up to `until` that is reached from `at` without a holiday between.
    fn work_until(&self, at: Wall, until: Wall) -> Wall {
        let mut end = at;
        for _ in 0..REST_DAYS_MAX {
            let Some(day) = self.day_of(end).filter(|day| end < until && !self.rests(*day)) else {
                break;
            };
            let Some(over) = self.end_of(day) else { break };
            end = over + TICK;
        }
        until.min(end - TICK).max(at)
    }

    fn rests(&self, day: NaiveDate) -> bool {
        self.holiday_end(day).is_some()
    }

    /// Returns the last day of the range of a holiday; `None` for other days.
    fn holiday_end(&self, day: NaiveDate) -> Option<NaiveDate> {
        if self.lookups.get() == PLAIN_LOOKUPS_MAX {
            return self.index.get_or_init(|| CalendarIndex::of(&self.calendars)).holiday_end(day);
        }
        self.lookups.set(self.lookups.get() + 1);
        self.calendars.iter().filter(|it| it.has(day)).map(|it| it.range_end(day)).max()
    }

    fn day_of(&self, at: Wall) -> Option<NaiveDate> {
        at.to_utc().map(|_| self.zone.local(at).date_naive())
    }

    /// Returns the last instant of a day. If the clock skips midnight, the next day begins later.
    fn end_of(&self, day: NaiveDate) -> Option<Wall> {
        Some(self.zone.first_at(day.succ_opt()?.and_time(NaiveTime::MIN))? - TICK)
    }
}

/// A cache of parsed schedules, for the jobs that were due lately.
#[derive(Debug, Default)]
pub struct Schedules {
    zone: String,
    zones: Option<Arc<Zones>>,
    parsed: BTreeMap<JobName, (Revision, Schedule)>,
}

impl Schedules {
    /// Returns the first scheduled time of `job` after `after` that has not run yet.
    pub fn next_after(&mut self, state: &State, job: &Job, after: Wall) -> Option<Wall> {
        let mut next = self.late_after(state, job, after);
        while let Some(served) = next.and_then(|next| job.served.until(next)) {
            next = self.late_after(state, job, served);
        }
        next
    }

    /// Returns the scheduled times of `job` from `first`, which is one of them, up to and including
    /// `until`, and the next one after them. The span ends before a time that has already run.
    pub fn span(
        &mut self,
        state: &State,
        job: &Job,
        first: Wall,
        until: Wall,
    ) -> (Span, Option<Wall>) {
        let until = job.served.next_span(first).map_or(until, |served| served.min(until));
        let (span, next) = self.late_span(state, job, first, until);
        match next.and_then(|next| job.served.until(next)) {
            Some(served) => (span, self.next_after(state, job, served)),
            None => (span, next),
        }
    }

    /// Returns what the clock of the job's time zone does at a scheduled time, if it changes there.
    pub fn change_at(&mut self, state: &State, job: &Job, at: Wall) -> Option<ClockChange> {
        let anchor = job.anchor;
        let upcoming = self.parsed(state, job)?.upcoming(at - TICK, anchor, at, 1);
        upcoming.first().and_then(|due| due.change)
    }

    /// Returns how late the job may run, if its schedule says so.
    pub fn grace(&mut self, state: &State, job: &Job) -> Option<Duration> {
        // Only schedules with `@after` do.
        let text = &job.spec.schedule;
        let is_said = text.contains('@') && text.to_ascii_lowercase().contains("@after");
        if is_said { self.parsed(state, job)?.grace() } else { None }
    }

    /// Like [`Schedules::next_after`], but for late scheduled times, none of which has run.
    pub fn late_after(&mut self, state: &State, job: &Job, after: Wall) -> Option<Wall> {
        if job.spec.is_child() {
            return None;
        }
        let schedule = self.parsed(state, job)?;
        if job.spec.rules().calendars.is_empty() {
            return next_after(schedule, &job.spec, after, job.anchor);
        }
        let rest = Rest::of(state, &job.spec, schedule);
        rest.next_after(schedule, &job.spec, after, job.anchor)
    }

    /// Like [`Schedules::span`], but for late scheduled times, none of which has run.
    pub fn late_span(
        &mut self,
        state: &State,
        job: &Job,
        first: Wall,
        until: Wall,
    ) -> (Span, Option<Wall>) {
        let alone = Span { first, last: first, count: 1 };
        let next = self.late_after(state, job, first);
        if next.is_none_or(|next| next > until) {
            return (alone, next);
        }
        let until = job.spec.expires_at.map_or(until, |end| end.min(until));
        if !job.spec.rules().calendars.is_empty() {
            return self.span_with_rest(state, job, alone, until);
        }
        let series = self.parsed(state, job).and_then(|it| it.series(first, until, job.anchor));
        let Some(Series { last, count }) = series else { return (alone, next) };
        let span = Span { first, last, count: count.saturating_add(1) };
        (span, self.late_after(state, job, last))
    }

    /// Like [`Schedules::late_span`], for a job with calendars. `span` contains the first time
    /// only.
    fn span_with_rest(
        &mut self,
        state: &State,
        job: &Job,
        mut span: Span,
        until: Wall,
    ) -> (Span, Option<Wall>) {
        let mut next = self.late_after(state, job, span.last);
        while let Some(at) = next.filter(|at| *at <= until) {
            (span.last, span.count) = (at, span.count.saturating_add(1));
            if let Some(schedule) = self.parsed(state, job) {
                let end = Rest::of(state, &job.spec, schedule).work_until(at, until);
                if let Some(Series { last, count }) = schedule.series(at, end, job.anchor) {
                    (span.last, span.count) = (last, span.count.saturating_add(count));
                }
            }
            next = self.late_after(state, job, span.last);
        }
        (span, next)
    }

    /// Returns the first `count` scheduled times of `span`, which has more, and the next one after
    /// them.
    pub fn first_of(
        &mut self,
        state: &State,
        job: &Job,
        span: Span,
        count: u64,
    ) -> (Span, Option<Wall>) {
        let (mut few, mut many) = (span.first.as_micros(), span.last.as_micros());
        while many - few > 1 {
            let middle = few + (many - few) / 2;
            let (part, _) = self.late_span(state, job, span.first, Wall::from_micros(middle));
            match part.count <= count {
                true => few = middle,
                false => many = middle,
            }
        }
        self.late_span(state, job, span.first, Wall::from_micros(few))
    }

    /// Returns a function for the first time after a time that the schedule and the calendars of
    /// `job` have, whatever its start and expiry are. `None` if it has no scheduled times.
    pub(crate) fn unbounded<'a>(
        &'a mut self,
        state: &'a State,
        job: &'a Job,
    ) -> Option<impl Fn(Wall) -> Option<Wall> + 'a> {
        let schedule =
            self.parsed(state, job).filter(|it| !it.is_manual() && !job.spec.is_child())?;
        let spec = match job.spec.starts_at.or(job.spec.expires_at) {
            Some(_) => {
                Arc::new(JobSpec { starts_at: None, expires_at: None, ..(*job.spec).clone() })
            }
            None => Arc::clone(&job.spec),
        };
        let rest = Rest::of(state, &spec, schedule);
        Some(move |after| rest.next_after(schedule, &spec, after, job.anchor))
    }

    fn parsed(&mut self, state: &State, job: &Job) -> Option<&Schedule> {
        let has_rules = self.zones.as_ref().is_some_and(|zones| Arc::ptr_eq(zones, state.zones()));
        let is_full = self.parsed.len() > limit(Limit::Schedules, CACHE_LEN_MAX);
        if !has_rules || self.zone != state.timezone() || is_full {
            self.zones = Some(Arc::clone(state.zones()));
            self.zone = state.timezone().to_owned();
            self.parsed.clear();
        }
        let name = &job.spec.name;
        let stale = self.parsed.get(name).is_none_or(|(revision, _)| *revision != job.revision);
        if stale {
            // A stored schedule was parsed before it was proposed. If it cannot be parsed any more,
            // the job is never due again, which is better than running at a wrong time.
            let schedule = parse_in(state, &job.spec).ok()?;
            self.parsed.insert(name.clone(), (job.revision, schedule));
        }
        self.parsed.get(name).map(|(_, schedule)| schedule)
    }
}
