//! The future runs of jobs in one state: [`Timetable`].

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use crate::dispatch::timing::Schedules;
use crate::id::{ExecutionId, JobName, LogIndex};
use crate::model::job::Job;
use crate::model::lineage::Lineage;
use crate::model::options::RunOn;
use crate::state::State;
use crate::state::joins::{End, Ending, Join};
use crate::time::{TICK, Wall};

/// The duration of a run of a job that has no history.
const DURATION_UNKNOWN: Duration = Duration::from_secs(1);

/// Maximum number of runs of one job that are calculated: more than one a minute for 30 days.
const JOB_RUNS_MAX: usize = 50_000;

/// Maximum number of generations of parent jobs that are followed, which bounds the recursion.
const DEPTH_MAX: usize = 200;

/// A run that has to be told apart from others takes the memory of this many plain ones.
const LINEAGE_COST: usize = 16;

/// Returns the usual duration of a job.
pub(super) fn duration(usual: &BTreeMap<JobName, Duration>, job: &JobName) -> Duration {
    usual.get(job).map_or(DURATION_UNKNOWN, |known| TICK.max(*known))
}

/// The runs of one job.
#[derive(Debug)]
pub(super) struct PlannedStarts {
    /// The starts, ascending.
    pub(super) starts: Vec<Wall>,
    /// The time up to which the list is complete.
    pub(super) until: Wall,
}

impl PlannedStarts {
    /// Returns the starts up to and including `until`.
    pub(super) fn up_to(&self, until: Wall) -> &[Wall] {
        &self.starts[..self.starts.partition_point(|at| *at <= until)]
    }
}

/// The ends of a parent job, including those of skipped runs.
struct Ends {
    /// The times of the ends in place of those of the decisions.
    all: Vec<Decided>,
    /// The time up to which the list is complete.
    until: Wall,
}

/// A decision about a child job: when it is made, whether the job starts, and for which run.
type Decided = (Wall, bool, Arc<Lineage>);

/// Calculates the runs of jobs after `from` and up to `until`.
pub(super) struct Timetable<'a> {
    state: &'a State,
    usual: &'a BTreeMap<JobName, Duration>,
    from: Wall,
    until: Wall,
    /// Maximum number of runs of one job.
    max: usize,
    /// The ends of the parent jobs that were needed so far.
    parents: BTreeMap<JobName, Rc<Ends>>,
    /// The first jobs that several parents of some job share; `None` until it is needed.
    shared: Option<BTreeSet<JobName>>,
    /// Number of runs that can still be calculated or followed, over all jobs.
    left: usize,
}

impl<'a> Timetable<'a> {
    /// Creates a timetable that divides about `runs` runs evenly among `jobs` jobs.
    pub(super) fn new(
        state: &'a State,
        usual: &'a BTreeMap<JobName, Duration>,
        (from, until): (Wall, Wall),
        (runs, jobs): (usize, usize),
    ) -> Self {
        let max = (runs / jobs.max(1)).clamp(2, JOB_RUNS_MAX);
        // Parent jobs come on top of the jobs that are asked for.
        let left = runs.max(max * jobs) * 4;
        Self { state, usual, from, until, max, parents: BTreeMap::new(), shared: None, left }
    }

    /// Returns the runs of a job; none if it does not exist.
    pub(super) fn of(&mut self, name: &JobName) -> PlannedStarts {
        let may_run = |job: &&Arc<Job>| !job.spec.is_child() || self.may_follow(job).is_some();
        let Some(job) = self.state.job(name).filter(|job| !job.spec.disabled).filter(may_run)
        else {
            return PlannedStarts { starts: Vec::new(), until: self.until };
        };
        if self.left == 0 {
            return PlannedStarts { starts: Vec::new(), until: self.from };
        }
        let mut times = if job.spec.is_child() {
            let (decided, until) = self.after_parents(job, 0);
            let starts = decided.into_iter().filter_map(|(at, starts, _)| starts.then_some(at));
            PlannedStarts { starts: starts.collect(), until }
        } else {
            self.scheduled(job)
        };
        self.left = self.left.saturating_sub(times.starts.len());
        let is_last = job.spec.ephemeral && self.state.children_of(name).next().is_none();
        if is_last && !times.starts.is_empty() {
            times.starts.truncate(1);
            times.until = self.until;
        }
        times
    }

    /// Returns the scheduled times of a job that are in no pause.
    pub(super) fn scheduled(&self, job: &Job) -> PlannedStarts {
        let (mut schedules, mut starts) = (Schedules::default(), Vec::new());
        let mut after = self.unpaused(job);
        while let Some(at) = after.and_then(|after| schedules.next_after(self.state, job, after)) {
            if at > self.until {
                break;
            }
            if starts.len() == self.max {
                return PlannedStarts { starts, until: at - TICK };
            }
            starts.push(at);
            after = Some(at);
        }
        PlannedStarts { starts, until: self.until }
    }

    /// Returns the time after which a job is not paused, or `None` if a pause has no end.
    fn unpaused(&self, job: &Job) -> Option<Wall> {
        let mut at = self.from + TICK;
        while let Some(pause) = self.state.pauses().at(&job.spec, at) {
            at = pause.until?;
        }
        Some(at - TICK)
    }

    /// Returns the time after which a child job runs if its parents succeed; `None` if it does not.
    fn may_follow(&self, job: &Job) -> Option<Wall> {
        self.unpaused(job)
            .filter(|_| !job.spec.disabled && job.spec.rules().run_on != RunOn::Failure)
    }

    /// Returns the ends of a parent job if all runs succeed and take their usual time.
    fn ends_of(&mut self, name: &JobName, depth: usize) -> Ends {
        let is_off = |job: &&Arc<Job>| job.spec.disabled && !job.spec.is_child();
        let Some(job) = self.state.job(name).filter(|job| !is_off(job)) else {
            return Ends { all: Vec::new(), until: self.until };
        };
        if depth > DEPTH_MAX || self.left == 0 {
            return Ends { all: Vec::new(), until: self.from };
        }
        let (mut all, until) = if job.spec.is_child() {
            self.after_parents(job, depth)
        } else {
            let (PlannedStarts { starts, until }, none) = (self.scheduled(job), Arc::default());
            (starts.into_iter().map(|at| (at, true, Arc::clone(&none))).collect(), until)
        };
        let (takes, is_shared) = (duration(self.usual, name), self.is_shared(name));
        self.left = self.left.saturating_sub(all.len() * if is_shared { LINEAGE_COST } else { 1 });
        for ((at, starts, lineage), number) in all.iter_mut().zip(0..) {
            if is_shared {
                let run = ExecutionId { claim: LogIndex(number), slot: 0 };
                *lineage = Arc::new(Lineage::first(name, run, *at));
            }
            if *starts {
                *at = *at + takes;
            }
        }
        Ends { all, until }
    }

    /// Returns whether several parents of some job descend from this first job.
    fn is_shared(&mut self, first: &JobName) -> bool {
        let state = self.state;
        let shared = self.shared.get_or_insert_with(|| {
            let joins = state.jobs().filter(|job| job.spec.rules().parents.len() > 1);
            joins.flat_map(|job| state.parents(&job.spec.name).shared().clone()).collect()
        });
        shared.contains(first)
    }

    /// Returns the decisions about a child job, by the same rule as in the cluster, and the time up
    /// to which they are complete.
    fn after_parents(&mut self, job: &Job, depth: usize) -> (Vec<Decided>, Wall) {
        let (spec, mut until, mut ends) = (&job.spec, self.until, Vec::new());
        for parent in &spec.rules().parents {
            let known = self.parents.get(parent).cloned();
            let of_parent = known.unwrap_or_else(|| Rc::new(self.ends_of(parent, depth + 1)));
            ends.extend(of_parent.all.iter().map(|end| (end.clone(), parent)));
            until = until.min(of_parent.until);
            self.parents.insert(parent.clone(), of_parent);
        }
        self.left = self.left.saturating_sub(ends.len());
        ends.sort_by_key(|((at, ..), _)| *at);
        let (parents, from) = (self.state.parents(&spec.name), self.may_follow(job));
        let (mut join, mut decided) = (Join::default(), Vec::new());
        for ((at, has_run, lineage), parent) in ends.into_iter().take_while(|it| it.0.0 <= until) {
            let ending = if has_run { Ending::Succeeded } else { Ending::LeftOut };
            let end = End::new(parent.clone(), ExecutionId::default(), ending, lineage);
            if let Some(decision) = join.add(&parents, spec.rules().run_on, end) {
                let starts = decision.refusal.is_none()
                    && from.is_some_and(|from| at > from)
                    && Some(at) >= spec.starts_at
                    && spec.expires_at.is_none_or(|end| at <= end);
                decided.push((at, starts, decision.lineage));
            }
            if let Some(oldest) = join.surplus(&parents) {
                join.give_up(&parents, &oldest, |_| String::new());
            }
        }
        (decided, until)
    }
}
