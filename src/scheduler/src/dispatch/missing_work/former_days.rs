//! The days that child jobs have run by a former schedule of their own: [`FormerDays`].

use std::collections::BTreeMap;

use chrono::NaiveDate;

use super::followed::is_lost;
use super::recorded_times::ZONES_APART;
use crate::dispatch::run_times::{period, recorded_day, zone_at};
use crate::dispatch::timing::{Schedules, time_zone_of};
use crate::id::JobName;
use crate::model::execution::{Execution, Outcome};
use crate::model::job::Job;
use crate::state::State;
use crate::time::Wall;

/// A parent's time on such a day would give the child a date that it has had already.
#[derive(Debug, Default)]
pub(super) struct FormerDays {
    state: Option<State>,
    /// The jobs that had a schedule, each with a time from which on it has only followed parents.
    jobs: BTreeMap<JobName, Wall>,
    /// The start of each day of a job, with its end, and whether all its work is lost.
    days: BTreeMap<(Wall, JobName), (Wall, bool)>,
}

impl FormerDays {
    /// Adds the days that a backfill of a lost cluster may have run. Call it before the records.
    pub(super) fn add_job(&mut self, state: &State, job: &Job) {
        let recovered = state.rescheduled_backfills(job).next().and(state.in_doubt_until(job));
        let Some(until) = own_schedule_end(job).max(recovered) else { return };
        self.state.get_or_insert_with(|| state.clone());
        self.jobs.insert(job.spec.name.clone(), until);
        for backfill in state.rescheduled_backfills(job) {
            let Some(&first) = backfill.times.first() else { continue };
            let zone = zone_at(state, job, first);
            for &time in &backfill.times {
                self.add_day(state, job, zone.local(time).date_naive(), true);
            }
        }
    }

    pub(super) fn add_record(&mut self, record: &Execution) {
        // A rerun repairs a failure under its own time.
        let has_work = record.outcome != Outcome::Skipped || record.course.is_in_doubt;
        if !(has_work && self.jobs.contains_key(&record.job)) {
            return;
        }
        let Some(state) = self.state.take() else { return };
        if let Some(job) = state.job(&record.job) {
            let (first, last) =
                record.span.map_or((record.time(), record.time()), |it| (it.first, it.last));
            if Schedules::default().former_of(&state, job, first, false).is_some() {
                let [first, last] = [first, last].map(|it| recorded_day(&state, job, record, it));
                for day in first.iter_days().take_while(|it| *it <= last) {
                    self.add_day(&state, job, day, is_lost(record));
                }
            }
        }
        self.state = Some(state);
    }

    fn add_day(&mut self, state: &State, job: &Job, day: NaiveDate, is_lost: bool) {
        let (name, zone) = (&job.spec.name, time_zone_of(state, &job.spec));
        if let Some(&until) = self.jobs.get(name)
            && let Ok((start, end)) = period(&day.to_string(), &zone, until)
        {
            self.days.entry((start, name.clone())).or_insert((end.min(until), true)).1 &= is_lost;
        }
    }

    /// Returns the jobs that have a run of their own on the day of a time.
    pub(super) fn done_at(&self, time: Wall) -> impl Iterator<Item = &JobName> {
        self.at(time, false)
    }

    /// Returns the jobs that have only lost work on the day of a time.
    pub(super) fn lost_at(&self, time: Wall) -> impl Iterator<Item = &JobName> {
        self.at(time, true)
    }

    fn at(&self, time: Wall, is_lost: bool) -> impl Iterator<Item = &JobName> {
        let near = self.days.range((time - ZONES_APART, JobName::bound(""))..);
        let near = near.take_while(move |((start, _), _)| *start <= time);
        near.filter(move |(_, (end, lost))| time <= *end && *lost == is_lost).map(|it| &it.0.1)
    }
}

/// Returns when a child job last had a schedule of its own.
fn own_schedule_end(job: &Job) -> Option<Wall> {
    let own = job.recent.schedules.iter().rfind(|it| !it.is_zone_only());
    own.filter(|_| job.spec.is_child()).map(|it| it.until)
}

/// Returns whether a time is one of a job's parents, from when it still had a schedule of its own.
pub(super) fn precedes_parents(state: &State, job: &Job, time: Wall) -> bool {
    Some(time) <= own_schedule_end(job)
        && Schedules::default().former_of(state, job, time, false).is_none()
}
