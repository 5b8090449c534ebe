//! Names the piece of work that a process does: [`Piece`].
//!
//! A piece is a period, and the jobs, steps and items that lead to the process. No edit changes it:
//! a renamed job keeps its pieces, and so does a night that a new schedule has moved within its
//! day. A renamed step is another step.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use chrono::NaiveDate;
use cronclave_core::history::change::Change;
use cronclave_core::id::{ExecutionId, JobName, LogIndex};
use cronclave_core::jobs::execution::Execution;
use cronclave_core::jobs::job::Job;
use cronclave_core::jobs::run_values::Datum;
use cronclave_core::state::State;
use cronclave_core::state::level::Level;
use cronclave_core::time::Wall;
use cronclave_scheduler::dispatch::run_times::meant_by;
use cronclave_scheduler::dispatch::timing::time_zone_of;

use crate::check::Setup;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Piece {
    pub(super) time: Wall,
    /// The manual run that it belongs to, if another one was started at the same moment before.
    pub(super) twin: Option<ExecutionId>,
    /// From the run that no step has called down to the process.
    pub(super) places: Vec<Place>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    /// The number of the job in [`Names`].
    pub(super) job: usize,
    pub(super) step: Option<String>,
    /// The value of the item, and how often the list has that value before it.
    pub(super) item: Option<(String, usize)>,
}

impl Piece {
    /// Returns the piece for `execution` of the job with this number, if this one has called `run`.
    pub(super) fn below(&self, job: usize, execution: &Execution, run: &Execution) -> Self {
        let step = execution.course.step.as_deref();
        let item = step.and_then(|step| {
            let (_, progress) = run.course.workflow.as_ref()?.step(step.position)?;
            let same = progress.parts.iter().take(step.part).filter(|it| it.item == step.item);
            Some((step.item.as_ref().map(Datum::text)?, same.count()))
        });
        self.with(Place { job, step: step.map(|it| it.name.clone()), item })
    }

    /// Returns the pieces of the steps that have called this one.
    pub(super) fn callers(&self) -> impl Iterator<Item = Self> {
        (1..self.places.len()).map(|len| Self { places: self.places[..len].to_vec(), ..*self })
    }

    pub(super) fn with(&self, place: Place) -> Self {
        Self { places: self.places.iter().cloned().chain([place]).collect(), ..*self }
    }
}

impl fmt::Display for Piece {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the work for {}", self.time)?;
        for place in &self.places {
            place.step.iter().try_for_each(|it| write!(f, ", step {it}"))?;
            place.item.iter().try_for_each(|it| write!(f, ", item {}", it.0))?;
        }
        Ok(())
    }
}

/// The identities of jobs and of their nights.
#[derive(Debug, Default)]
pub(super) struct Names {
    /// The number of each job, by each name that it has had and the entry that created it.
    jobs: BTreeMap<(JobName, LogIndex), usize>,
    count: usize,
    /// The times of the regular runs of a day, for jobs that run once a day.
    nights: BTreeMap<(usize, NaiveDate), BTreeSet<Wall>>,
    /// The first manual run that a job has had for each moment that is no scheduled time.
    moments: BTreeMap<(usize, Wall), ExecutionId>,
}

impl Names {
    pub(super) fn job(&mut self, name: &JobName, created: LogIndex) -> usize {
        *self.jobs.entry((name.clone(), created)).or_insert_with(|| {
            self.count += 1;
            self.count
        })
    }

    pub(super) fn on_change(&mut self, after: &State, change: &Change, setup: &Setup) {
        // A client that deletes the history of a job has to agree before that work runs again.
        let may_agree = !setup.is_careful || setup.allows_repeats || setup.may_repeat_whole;
        match change {
            Change::Forget(_) if !may_agree && after.level() >= Level(12) => {}
            Change::Forget(job) => self.jobs.retain(|(name, _), _| name != job),
            Change::Rename { from, to } => {
                let Some(created) = after.job(to).map(|it| it.created) else { return };
                let number = self.job(from, created);
                self.jobs.insert((to.clone(), created), number);
            }
            Change::Put(_) | Change::Did(_) => {}
        }
    }

    /// The schedule of a job has started a run for `time`.
    pub(super) fn on_regular_run(&mut self, state: &State, job: &Job, time: Wall) {
        if let Some(day) = day_of(state, job, time) {
            let number = self.job(&job.spec.name, job.created);
            self.nights.entry((number, day)).or_default().insert(time);
        }
    }

    /// Returns the id of a manual run that shares its moment with an earlier one of the same job.
    /// Neither is for a scheduled time, so each has its own work.
    pub(super) fn twin(&mut self, job: usize, run: &Execution) -> Option<ExecutionId> {
        let moment = run.is_for_now().then_some((job, run.time()))?;
        (*self.moments.entry(moment).or_insert(run.group) != run.group).then_some(run.group)
    }

    /// Returns the time of the regular run whose period a run for `time` is about.
    pub(super) fn period(&self, state: &State, (job, number): (&Job, usize), time: Wall) -> Wall {
        let nights = day_of(state, job, time).and_then(|day| self.nights.get(&(number, day)));
        nights.filter(|it| it.len() == 1).and_then(|it| it.first().copied()).unwrap_or(time)
    }
}

/// Returns the day of `time`, if that is the only time that the job's schedule has on this day.
fn day_of(state: &State, job: &Job, time: Wall) -> Option<NaiveDate> {
    if job.spec.is_child() || !is_nightly(&job.spec.schedule) {
        return None;
    }
    let day = time_zone_of(state, &job.spec).local(time).date_naive();
    (meant_by(state, job, &day.to_string(), time) == Ok(time)).then_some(day)
}

/// Returns whether a schedule names one second of each day.
pub(crate) fn is_nightly(schedule: &str) -> bool {
    let time = schedule.strip_suffix(" * * *");
    time.is_some_and(|it| it.split(' ').filter(|it| it.parse::<u8>().is_ok()).count() == 3)
}
