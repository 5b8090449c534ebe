//! The time that a run is for: the scheduled time before it, and the one that a client means.

use std::time::Duration;

use chrono::{NaiveDate, NaiveTime};

use super::timing::{Schedules, local_text, time_zone_of};
use crate::executors::Quoted;
use crate::model::execution::Execution;
use crate::model::job::Job;
use crate::model::recent::FormerSchedule;
use crate::model::run_details::RunTimes;
use crate::schedule::{Schedule, Zone};
use crate::state::State;
use crate::state::level::Level;
use crate::time::{TICK, Wall};
use crate::values;

/// How far back a previous time is searched: longer than from one 29 February to the next.
const LOOKS_BACK: Duration = Duration::from_secs(9 * 366 * 86_400);

impl Schedules {
    /// Returns the times of the run of `execution`.
    pub(crate) fn run_times(
        &mut self,
        state: &State,
        job: &Job,
        execution: &Execution,
    ) -> RunTimes {
        let request = execution.course.request.as_deref();
        let is_anew = request.is_some_and(|it| it.is_by_present_schedule);
        let kept = request.map(|it| &it.zone).filter(|it| !it.is_empty());
        self.times_for(state, job, execution.time(), (is_anew, kept.map(String::as_str)))
    }

    /// Returns the times of a run for `time`, in the `kept` time zone if it has one. See
    /// [`Self::period_start`] for `is_anew`.
    pub(super) fn times_for(
        &mut self,
        state: &State,
        job: &Job,
        time: Wall,
        (is_anew, kept): (bool, Option<&str>),
    ) -> RunTimes {
        // A past time keeps its date after the job has got another time zone.
        let former = self.former_of(state, job, time, is_anew);
        let previous = match job.spec.is_child() && former.is_none() {
            false => self.period_start(state, job, time, is_anew),
            true => {
                let firsts = state.firsts_of(&job.spec.name);
                let firsts = firsts.iter().filter_map(|name| state.job(name));
                firsts.filter_map(|first| self.period_start(state, first, time, is_anew)).max()
            }
        };
        let former = kept.map(FormerSchedule::of_zone).or(former);
        let former = former.or_else(|| zone_of_child(state, job, time));
        let former = former.map(|it| job.with_schedule(&it));
        let spec = &former.as_ref().unwrap_or(job).spec;
        let text = |time| local_text(state, spec, time);
        let mut times = RunTimes::new(text(time), previous.map(text));
        if (job.spec.is_workflow() || former.is_some()) && state.level() >= Level::FILTERS {
            time_zone_of(state, spec).name().clone_into(&mut times.zone);
        }
        times
    }

    /// Returns the former schedule that has given a job this time. If the past is calculated
    /// `anew`, the times that the present schedule has too belong to that.
    pub(super) fn former_of(
        &mut self,
        state: &State,
        job: &Job,
        time: Wall,
        anew: bool,
    ) -> Option<FormerSchedule> {
        let own = schedule_at(state, job, time)?;
        let had_it = has_time(state, &job.with_schedule(&own), time);
        (had_it && !(anew && self.before(state, job, time + TICK) == Some(time))).then_some(own)
    }

    /// Returns the scheduled time before `time`, by the schedules that the job had then. A time
    /// from before the last change follows the present schedule if it was no scheduled time, or if
    /// the past is calculated `anew`.
    fn period_start(&mut self, state: &State, job: &Job, time: Wall, anew: bool) -> Option<Wall> {
        let present = self.before(state, job, time);
        let before = |former: &FormerSchedule, time| {
            Self::default().before(state, &job.with_schedule(former), time)
        };
        // Only a backfill gives a schedule times outside the period in which the job had it.
        if let Some(former) = self.former_of(state, job, time, anew)
            && !(former.since < time && time <= former.until)
        {
            return before(&former, time);
        }
        if present > state.last_rescheduling(job) {
            return present;
        }
        let formers = state.former_schedules(job);
        let Some(changed) = formers.last().map(|it| it.until.max(job.anchor)) else {
            return present;
        };
        let own = formers.iter().find(|it| it.since < time && time <= it.until);
        let unbroken = match own {
            Some(own) if self.former_of(state, job, time, anew).is_some() => before(own, time),
            None if time > changed
                && present <= Some(changed)
                && self.unbounded(state, job).is_some() =>
            {
                present
            }
            Some(_) | None => return present,
        };
        let mut earlier = formers.iter().rev().filter(|it| it.since < time);
        let last = earlier.find_map(|former| {
            before(former, time.min(former.until + TICK)).filter(|found| *found > former.since)
        });
        last.or(unbroken)
    }

    /// Returns the last time before `time` that the schedule and the calendars of `job` have. The
    /// first period of an interval begins when the job gets it.
    pub(crate) fn before(&mut self, state: &State, job: &Job, time: Wall) -> Option<Wall> {
        let next = self.unbounded(state, job)?;
        let before = |after: Wall| next(after).filter(|found| *found < time);
        // Most schedules have equal gaps, so the first guess is right.
        let mut span =
            next(time).map_or(Duration::from_secs(60), |it| it.saturating_since(time)).max(TICK);
        let mut found = loop {
            match before(time - span - TICK) {
                Some(found) => break found,
                None if span > LOOKS_BACK => {
                    let (text, name) = (&job.spec.schedule, &job.spec.name);
                    let is_interval = text.contains("@every")
                        && Schedule::parse_form(text, name).is_ok_and(|it| it.has_interval());
                    return (is_interval && job.anchor < time).then_some(job.anchor);
                }
                None => span *= 2,
            }
        };
        let mut last = time - TICK;
        while let Some(later) = before(found) {
            let middle = later + last.saturating_since(later) / 2;
            match before(middle) {
                Some(latest) => found = latest,
                None => (found, last) = (later, middle),
            }
        }
        Some(found)
    }
}

/// Returns the former schedule to which a past time of a job belongs, as far as that is known.
fn schedule_at(state: &State, job: &Job, time: Wall) -> Option<FormerSchedule> {
    lost_schedule(state, job, time).cloned().or_else(|| {
        state.last_rescheduling(job).filter(|last| time <= *last)?;
        let formers = state.former_schedules(job);
        let later = formers.iter().map(|it| &**it);
        let later = later.filter(|it| time <= it.until && !it.is_zone_only());
        let own = later.clone().next()?;
        let has_it = |it: &&FormerSchedule| has_time(state, &job.with_schedule(it), time);
        let own = Some(own).filter(|it| it.since < time);
        // A backfill has the times of the schedule of its day, also from before the job got that.
        let found = own.filter(has_it).or_else(|| match has_time(state, job, time) {
            true => None,
            false => later.clone().find(has_it).or(own),
        });
        found.cloned()
    })
}

/// Returns the former time zone in which a child job has followed a past time, or would have.
fn zone_of_child(state: &State, job: &Job, time: Wall) -> Option<FormerSchedule> {
    state.last_rescheduling(job).filter(|last| job.spec.is_child() && time <= *last)?;
    let (formers, roots) = (state.former_schedules(job), state.firsts_of(&job.spec.name));
    let roots = roots.iter().filter_map(|it| state.job(it));
    let mut ends = roots.filter_map(|it| Schedules::default().former_of(state, it, time, false));
    // A new time zone of the cluster has ended that of the child with the schedule of its root.
    let end = ends.next().map(|it| it.until);
    let is_own =
        |it: &FormerSchedule| (it.since < time && time <= it.until) || Some(it.until) == end;
    formers.iter().map(|it| &**it).find(|it| it.is_zone_only() && is_own(it)).cloned()
}

/// Returns whether the schedule and the calendars of `job` have this time.
fn has_time(state: &State, job: &Job, time: Wall) -> bool {
    // A shared cache knows a schedule by the name and the revision of its job.
    Schedules::default().unbounded(state, job).and_then(|next| next(time - TICK)) == Some(time)
}

/// Returns the former schedule by which a lost backfill has got this time.
fn lost_schedule<'a>(state: &'a State, job: &'a Job, time: Wall) -> Option<&'a FormerSchedule> {
    let all = state.rescheduled_backfills(job).filter(|it| it.times.contains(&time));
    // A backfill also has the recorded times of still earlier schedules.
    all.map(|it| &it.schedule).find(|it| has_time(state, &job.with_schedule(it), time))
}

/// Returns the time zone that a job had at a past time, as far as it remembers.
pub(super) fn zone_at(state: &State, job: &Job, time: Wall) -> Zone {
    match zone_of_child(state, job, time).or_else(|| schedule_at(state, job, time)) {
        Some(former) => time_zone_of(state, &job.with_schedule(&former).spec),
        None => time_zone_of(state, &job.spec),
    }
}

/// Returns the time zone of a run's date, if no schedule tells it and the job has another one now.
pub(super) fn recorded_zone(state: &State, job: &Job, record: &Execution) -> Option<Zone> {
    let kept = record.course.request.as_ref().map(|it| &it.zone).filter(|it| !it.is_empty());
    let zone = match kept {
        Some(name) => state.zones().get_or_utc(name),
        None => {
            let at = record.started_at.unwrap_or(record.claimed_at);
            state.last_rescheduling(job).filter(|last| at <= *last)?;
            let formers = state.former_schedules(job);
            let then = formers.iter().find(|it| at <= it.until)?;
            let former = Schedules::default().former_of(state, job, record.time(), false);
            if former.or_else(|| zone_of_child(state, job, record.time())).is_some() {
                return None;
            }
            time_zone_of(state, &job.with_schedule(then).spec)
        }
    };
    (zone.name() != time_zone_of(state, &job.spec).name()).then_some(zone)
}

/// Returns the date that the run of a record had.
pub(super) fn recorded_day(state: &State, job: &Job, record: &Execution, time: Wall) -> NaiveDate {
    let written = record.course.workflow.as_ref().and_then(|it| it.times.time.get(..10));
    written.and_then(|it| it.parse().ok()).unwrap_or_else(|| {
        let zone = record.span.is_none().then(|| recorded_zone(state, job, record)).flatten();
        zone.unwrap_or_else(|| zone_at(state, job, time)).local(time).date_naive()
    })
}

/// Returns the first and the last instant of what a client has written in a time zone: of a whole
/// day, or of one time.
///
/// # Errors
/// If the text is neither.
pub fn period(text: &str, zone: &Zone, now: Wall) -> Result<(Wall, Wall), String> {
    let today = zone.local(now).date_naive();
    let of_day = |day: NaiveDate| {
        let start = |day: NaiveDate| zone.first_at(day.and_time(NaiveTime::MIN));
        Some((start(day)?, start(day.succ_opt()?)? - TICK))
    };
    let found = match text.trim().to_ascii_lowercase().as_str() {
        "today" => of_day(today),
        "yesterday" => today.pred_opt().and_then(of_day),
        _ => values::time_in(text, Some(zone)).ok().and_then(|time| {
            let day = of_day(zone.local(time).date_naive());
            if day.is_some_and(|(start, _)| start == time) && !text.contains(':') {
                day
            } else {
                Some((time, time))
            }
        }),
    };
    found.ok_or_else(|| {
        format!(
            "{} is not valid: expected a day or time such as 2026-12-24 02:30",
            Quoted::new(text)
        )
    })
}

/// Returns the last instant that a client can mean by a time. An interval has times with
/// microseconds, but people write seconds, and some programs keep only milliseconds.
pub(crate) fn last_meant(time: Wall) -> Wall {
    match time.as_micros() {
        micros if micros % 1_000_000 == 0 => time + Duration::from_secs(1) - TICK,
        micros if micros % 1_000 == 0 => time + Duration::from_millis(1) - TICK,
        _ => time,
    }
}

/// Returns the scheduled time of `job` that a client means by a day or a time. A job without
/// scheduled times takes any time, and the start of a day.
///
/// # Errors
/// If there is none or more than one. The text names the nearest ones.
pub fn meant_by(state: &State, job: &Job, text: &str, now: Wall) -> Result<Wall, String> {
    if job.spec.is_child() {
        let firsts = state.firsts_of(&job.spec.name);
        if state.level() >= Level::RERUNS {
            return meant_for_child(state, job, text, now);
        }
        let first = firsts.first().map_or("", |name| name.as_str());
        return Err(format!("the job gets its time from its parents: run {first} for that time"));
    }
    time_in(state, (job, job), text, period(text, &time_zone_of(state, &job.spec), now)?)
}

/// As [`meant_by`], for the period that the text means. The `named` job has the times of `job`.
fn time_in(
    state: &State,
    (job, named): (&Job, &Job),
    text: &str,
    (from, to): (Wall, Wall),
) -> Result<Wall, String> {
    let mut schedules = Schedules::default();
    let mut after = |at: Wall| schedules.unbounded(state, job).and_then(|next| next(at));
    let to = to.max(last_meant(from));
    let first = after(from - TICK);
    let second = first.and_then(&mut after);
    let shown = |time| local_text(state, &named.spec, time);
    match (first.filter(|first| *first <= to), second.filter(|second| *second <= to)) {
        (Some(only), None) => Ok(only),
        (Some(first), Some(second)) => Err(format!(
            "the job has several scheduled times on {text}: name one, such as {} or {}",
            shown(first),
            shown(second)
        )),
        (None, _) => match [schedules.before(state, job, from), first] {
            [None, None] => Ok(from),
            nearest => {
                let nearest: Vec<String> = nearest.into_iter().flatten().map(shown).collect();
                Err(format!(
                    "the job is not scheduled for {text}: the nearest times are {}",
                    nearest.join(" and ")
                ))
            }
        },
    }
}

/// As [`meant_by`] for a child job, which has the scheduled times of its root jobs.
fn meant_for_child(state: &State, job: &Job, text: &str, now: Wall) -> Result<Wall, String> {
    let (roots, team) = (state.firsts_of(&job.spec.name), |job: &Job| {
        state.teams().owner_of(job.spec.name.as_str())
    });
    let is_known = |root: &&Job| !root.spec.is_child() && team(root) == team(job);
    let roots = roots.iter().map(|it| state.job(it).map(|it| &**it).filter(is_known));
    let (from, to) = period(text, &time_zone_of(state, &job.spec), now)?;
    let Some(roots) = roots.collect::<Option<Vec<&Job>>>() else {
        // The schedule of another team is hidden, so the time is taken as it is.
        let why = "the job has no schedule: name the exact time, as the report shows it";
        return if from == to { Ok(from) } else { Err(why.to_owned()) };
    };
    // A day is the date that the child gets. A time may also be written as the root job has it.
    let found = Vec::from_iter(roots.into_iter().map(|root| {
        let of_root = || meant_by(state, root, text, now).ok().filter(|_| from == to);
        time_in(state, (root, job), text, (from, to)).or_else(|why| of_root().ok_or(why))
    }));
    match found.iter().flatten().min().zip(found.iter().flatten().max()) {
        Some((first, last)) if first == last => Ok(*first),
        Some((first, last)) => Err(format!(
            "its parents have several times: name the one in the report, such as {first} or {last}"
        )),
        None => Err(found.into_iter().find_map(Result::err).unwrap_or_default()),
    }
}
