//! The future runs of jobs in one state: [`Timetable`].

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use crate::dispatch::timing::Schedules;
use crate::id::JobName;
use crate::jobs::job::Job;
use crate::jobs::options::RunOn;
use crate::planted::{Fault, is_planted};
use crate::state::State;
use crate::time::{TICK, Wall};

/// The duration of a run of a job that has no history.
const DURATION_UNKNOWN: Duration = Duration::from_secs(1);

/// Maximum number of runs of one job that are calculated: more than one a minute for 30 days.
const JOB_RUNS_MAX: usize = 50_000;

/// Maximum number of generations of parent jobs that are followed, which bounds the recursion.
const DEPTH_MAX: usize = 200;

/// Returns the usual duration of a job.
pub(super) fn duration(usual: &BTreeMap<JobName, Duration>, job: &JobName) -> Duration {
    usual.get(job).map_or(DURATION_UNKNOWN, |known| TICK.max(*known))
}

/// The runs of one job.
#[derive(Debug)]
pub(super) struct Times {
    /// The starts, ascending.
    pub(super) starts: Vec<Wall>,
    /// The time up to which the list is complete.
    pub(super) until: Wall,
}

impl Times {
    /// Returns the starts up to and including `until`.
    pub(super) fn up_to(&self, until: Wall) -> &[Wall] {
        &self.starts[..self.starts.partition_point(|at| *at <= until)]
    }
}

/// Calculates the runs of jobs after `from` and up to `until`.
pub(super) struct Timetable<'a> {
    state: &'a State,
    usual: &'a BTreeMap<JobName, Duration>,
    from: Wall,
    until: Wall,
    /// Maximum number of runs of one job.
    max: usize,
    /// The runs of the parent jobs that were needed so far.
    parents: BTreeMap<JobName, Rc<Times>>,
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
        Self { state, usual, from, until, max, parents: BTreeMap::new(), left }
    }

    /// Returns the runs of a job; none if it does not exist.
    pub(super) fn of(&mut self, name: &JobName) -> Times {
        self.at_depth(name, 0)
    }

    fn at_depth(&mut self, name: &JobName, depth: usize) -> Times {
        let Some(job) = self.state.job(name).filter(|job| !job.spec.disabled) else {
            return Times { starts: Vec::new(), until: self.until };
        };
        if depth > DEPTH_MAX || self.left == 0 {
            return Times { starts: Vec::new(), until: self.from };
        }
        let mut times =
            if job.spec.is_child() { self.after_parents(job, depth) } else { self.scheduled(job) };
        self.left = self.left.saturating_sub(times.starts.len());
        let is_last = job.spec.ephemeral && self.state.children_of(name).next().is_none();
        if is_last && !times.starts.is_empty() {
            times.starts.truncate(1);
            times.until = self.until;
        }
        times
    }

    /// Returns the scheduled times of a job that are in no pause.
    pub(super) fn scheduled(&self, job: &Job) -> Times {
        let (mut schedules, mut starts) = (Schedules::default(), Vec::new());
        let mut after = self.unpaused(job);
        while let Some(at) = after.and_then(|after| schedules.next_after(self.state, job, after)) {
            if at > self.until {
                break;
            }
            if starts.len() == self.max {
                return Times { starts, until: at - TICK };
            }
            starts.push(at);
            after = Some(at);
        }
        Times { starts, until: self.until }
    }

    /// Returns the time after which a job is not paused, or `None` if a pause has no end.
    fn unpaused(&self, job: &Job) -> Option<Wall> {
        let mut at = self.from + TICK;
        while let Some(pause) = self.state.pauses().at(&job.spec, at) {
            if is_planted(Fault::PlanIgnoresPauses) {
                break;
            }
            at = pause.until?;
        }
        Some(at - TICK)
    }

    /// Returns the runs of a child job if its parents succeed and take their usual time.
    fn after_parents(&mut self, job: &Job, depth: usize) -> Times {
        let (spec, mut until, mut ends) = (&job.spec, self.until, Vec::new());
        let parents = &spec.rules().parents;
        let Some(from) = self.unpaused(job).filter(|_| spec.rules().run_on != RunOn::Failure)
        else {
            return Times { starts: Vec::new(), until };
        };
        for (place, parent) in parents.iter().enumerate() {
            let known = self.parents.get(parent).cloned();
            let times = known.unwrap_or_else(|| Rc::new(self.at_depth(parent, depth + 1)));
            let takes = duration(self.usual, parent);
            ends.extend(times.starts.iter().map(|at| (*at + takes, place)));
            until = until.min(times.until);
            self.parents.insert(parent.clone(), times);
        }
        self.left = self.left.saturating_sub(ends.len());
        ends.sort_unstable();
        let (mut ended, mut starts) = (BTreeSet::new(), Vec::new());
        for (at, parent) in ends {
            ended.insert(parent);
            if ended.len() == parents.len() {
                ended.clear();
                starts.push(at);
            }
        }
        let last = spec.expires_at.map_or(until, |end| end.min(until));
        starts.retain(|at| *at > from && Some(*at) >= spec.starts_at && *at <= last);
        Times { starts, until }
    }
}
