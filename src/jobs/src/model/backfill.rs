//! Runs of a job for the scheduled times of a past period: [`Backfill`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cronclave_base::constructor;
use serde::{Deserialize, Serialize};

use crate::id::{ExecutionId, JobName, LogIndex, Revision};
use crate::model::rerun::{PlannedRun, PlannedRuns, RerunPart};
use crate::model::run_values::Values;
use crate::time::Wall;

/// The most scheduled times of one backfill.
pub const TIMES_MAX: usize = 100_000;

/// The most scheduled times of all backfills that have not ended. Servers hold them in memory.
pub const ALL_TIMES_MAX: usize = 2_000_000;

/// The most backfills of a cluster that have not ended.
pub const BACKFILLS_MAX: usize = 1_000;

/// The most runs of a backfill at the same time.
pub const AT_ONCE_MAX: u32 = 100;

/// A backfill pauses after this many failed runs in a row.
pub const FAILURES_IN_ROW_MAX: u32 = 3;

/// The most failed times that a backfill lists.
pub const FAILED_TIMES_MAX: usize = 100;

/// Which scheduled times run although they have run before.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Redo {
    /// Those that have not succeeded.
    #[default]
    Failed,
    /// None.
    None,
    /// All.
    All,
}

impl Redo {
    /// All values.
    pub const ALL: [Self; 3] = [Self::Failed, Self::None, Self::All];

    /// Returns the name in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Failed => "failed",
            Self::None => "none",
            Self::All => "all",
        }
    }
}

/// What a client has asked of a backfill.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct BackfillOptions {
    /// The start of the period, which is included.
    pub from: Wall,
    /// The end of the period, which is included.
    pub to: Wall,
    /// The most runs at the same time; 0 counts as 1.
    pub at_once: u32,
    /// Whether the newest time runs first.
    pub is_newest_first: bool,
    /// Which times run again.
    pub redo: Redo,
    /// Whether child jobs follow its runs.
    pub has_children: bool,
    /// The values of the job's parameters.
    pub params: Values,
    /// Whether work runs again that was lost, and may have had its effect.
    #[serde(default, rename = "includes_lost@2")]
    pub includes_lost: bool,
    /// Whether a time that has failed runs as a whole, with the steps and nodes that are done.
    #[serde(default, rename = "is_whole@2")]
    pub is_whole: bool,
    /// Whether finished work runs again where the plan needs that, or cannot rule it out.
    #[serde(default, rename = "allows_repeats@2")]
    pub allows_repeats: bool,
}

/// The scheduled times that a backfill runs, by one definition of its job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct BackfillTimes {
    /// The job.
    pub job: JobName,
    /// The revision of the job by which the times were calculated.
    pub revision: Revision,
    /// What the client has asked for.
    pub options: BackfillOptions,
    /// The times, in the order in which they run.
    pub times: Arc<Vec<Wall>>,
    /// The runs of those times that keep some of their earlier work.
    #[doc(hidden)]
    #[serde(default, rename = "rests@2")]
    pub rests: Arc<PlannedRuns>,
    /// The last log entry before the history was read, unless newer results do not matter.
    #[doc(hidden)]
    #[serde(default, rename = "read_at@2")]
    pub read_at: Option<LogIndex>,
}

impl BackfillTimes {
    #[doc(hidden)]
    pub fn new(
        job: JobName,
        revision: Revision,
        options: BackfillOptions,
        times: Arc<Vec<Wall>>,
    ) -> Self {
        Self { job, revision, options, times, rests: Arc::default(), read_at: None }
    }
}

/// State or result of a backfill.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum BackfillStatus {
    /// The backfill creates runs.
    Running,
    /// It creates no runs until it is resumed. Active ones continue.
    Paused,
    /// All its runs have ended.
    Done,
    /// A client has ended it.
    Cancelled,
}

impl BackfillStatus {
    /// Returns the name in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Paused => "paused",
            Self::Done => "done",
            Self::Cancelled => "cancelled",
        }
    }

    /// Returns whether the backfill creates no more runs.
    pub fn has_ended(self) -> bool {
        matches!(self, Self::Done | Self::Cancelled)
    }
}

/// A backfill and its progress. A job keeps its last one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Backfill {
    /// Its id, from the same sequence as the ids of executions.
    pub id: ExecutionId,
    /// Its job and its times. The times are dropped when it ends.
    pub plan: BackfillTimes,
    /// The number of those times that have had their turn.
    pub position: usize,
    /// The last time that has had its turn.
    pub reached: Option<Wall>,
    /// The number of all its times.
    pub total: u64,
    /// Its state or result.
    pub status: BackfillStatus,
    /// Why the backfill is paused or cancelled.
    pub reason: String,
    /// Its runs that have not ended.
    pub active: BTreeSet<ExecutionId>,
    /// The number of its runs that have succeeded.
    pub succeeded: u64,
    /// The number of its runs that have not succeeded.
    pub failed: u64,
    /// The number of times that it left out, because another run for them was active.
    pub left_out: u64,
    /// The times of the first failed runs.
    pub failed_times: Vec<Wall>,
    /// The number of runs that have failed since the last success or resume.
    #[doc(hidden)]
    pub failed_in_row: u32,
    /// The run that has ended last.
    #[doc(hidden)]
    pub last_run: Option<ExecutionId>,
    /// When the backfill was created.
    pub created_at: Wall,
    /// When the backfill ended.
    pub ended_at: Option<Wall>,
    /// Its runs that have ended while those of their children have not.
    #[doc(hidden)]
    #[serde(default, rename = "followed@2")]
    pub followed: BTreeMap<ExecutionId, ChildRuns>,
    /// The number of runs of child jobs that have succeeded.
    #[serde(default, rename = "children_succeeded@2")]
    pub children_succeeded: u64,
    /// The number of runs of child jobs that have not succeeded. Their times count as failed.
    #[serde(default, rename = "children_failed@2")]
    pub children_failed: u64,
    /// Its planned runs, if it is a part of a rerun.
    #[doc(hidden)]
    #[serde(default, rename = "rerun@2")]
    pub rerun: Option<RerunPart>,
    /// The remaining times for which another run has done work since the plan.
    #[doc(hidden)]
    #[serde(default, rename = "overtaken@2")]
    pub overtaken: BTreeSet<Wall>,
    /// The jobs that do not follow one remaining time, or any, because of a change since the plan.
    #[doc(hidden)]
    #[serde(default, rename = "spared@2")]
    pub spared: BTreeSet<(JobName, Option<Wall>)>,
}

/// The runs of child jobs for one time of a backfill.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ChildRuns {
    /// The scheduled time.
    pub time: Wall,
    /// The runs that have not ended.
    pub active: BTreeSet<ExecutionId>,
    /// Whether the backfill's own run has succeeded, and so far all runs after it.
    pub have_succeeded: bool,
}

constructor!(ChildRuns { time: Wall, active: BTreeSet<ExecutionId>, have_succeeded: bool });

impl Backfill {
    /// Returns a backfill that has started no run yet.
    #[doc(hidden)]
    pub fn new(id: ExecutionId, plan: &BackfillTimes, created_at: Wall) -> Self {
        Self {
            id,
            plan: plan.clone(),
            position: 0,
            reached: None,
            total: plan.times.len() as u64,
            status: BackfillStatus::Running,
            reason: String::new(),
            active: BTreeSet::new(),
            succeeded: 0,
            failed: 0,
            left_out: 0,
            failed_times: Vec::new(),
            failed_in_row: 0,
            last_run: None,
            created_at,
            ended_at: None,
            followed: BTreeMap::new(),
            children_succeeded: 0,
            children_failed: 0,
            rerun: None,
            overtaken: BTreeSet::new(),
            spared: BTreeSet::new(),
        }
    }

    /// Returns the times that have not had their turn.
    pub fn remaining(&self) -> &[Wall] {
        self.plan.times.get(self.position..).unwrap_or_default()
    }

    /// Returns its progress in words.
    pub fn progress(&self) -> String {
        let Self { succeeded, failed, total, .. } = self;
        let own = format!("{succeeded} of {total} runs succeeded, {failed} failed");
        match (self.children_succeeded, self.children_failed) {
            (0, 0) => own,
            (good, bad) => format!("{own}; runs of child jobs: {good} succeeded, {bad} failed"),
        }
    }
}

/// For the other crates of Cronclave.
#[doc(hidden)]
impl Backfill {
    /// Returns whether it may still create runs, or has some that have not ended.
    pub fn is_busy(&self) -> bool {
        !self.status.has_ended() || !self.active.is_empty()
    }

    /// Returns the number of times whose runs, or those of their children, have not ended.
    pub fn times_in_progress(&self) -> usize {
        self.active.len() + self.followed.len()
    }

    /// Returns the runs of child jobs for which it waits.
    pub fn child_runs(&self) -> impl Iterator<Item = ExecutionId> {
        self.followed.values().flat_map(|it| it.active.iter().copied())
    }

    /// Returns whether a time has not had its turn.
    pub fn has_remaining(&self, time: Wall) -> bool {
        let is_reversed = self.plan.options.is_newest_first;
        let order = |it: &Wall| if is_reversed { time.cmp(it) } else { it.cmp(&time) };
        self.remaining().binary_search_by(order).is_ok()
    }

    /// Returns the rerun of which it is a part.
    pub fn rerun_id(&self) -> Option<ExecutionId> {
        self.rerun.as_ref().map(|part| part.id)
    }

    /// Returns the word and the id by which users know it.
    pub fn name(&self) -> (&'static str, ExecutionId) {
        self.rerun_id().map_or(("backfill", self.id), |id| ("rerun", id))
    }

    /// Returns the run that its rerun has planned for a time, until that has ended or is left out.
    pub fn planned_run(&self, time: Wall) -> Option<&Arc<PlannedRun>> {
        self.rerun.as_ref()?.runs.get(&time)
    }

    /// Removes the planned run for a time.
    pub fn take_planned_run(&mut self, time: Wall) -> Option<Arc<PlannedRun>> {
        Arc::make_mut(&mut self.rerun.as_mut()?.runs).remove(&time)
    }

    /// Keeps it from creating runs. A backfill pauses, and a part of a rerun leaves out the rest.
    pub fn stop(&mut self, reason: String) {
        self.reason = reason;
        let Some(part) = &mut self.rerun else {
            self.status = BackfillStatus::Paused;
            return;
        };
        Arc::make_mut(&mut part.runs).retain(|time, _| Some(*time) <= self.reached);
        self.left_out += self.remaining().len() as u64;
        self.position = self.plan.times.len();
    }

    /// Ends it, and drops its times.
    pub fn end(&mut self, status: BackfillStatus, now: Wall) {
        let remaining = self.remaining().len() as u64;
        match &mut self.rerun {
            Some(part) => (part.runs, self.left_out) = (Arc::default(), self.left_out + remaining),
            None => self.reason.clear(),
        }
        (self.status, self.ended_at) = (status, Some(now));
        (self.plan.times, self.plan.rests, self.overtaken, self.position) = Default::default();
        self.spared.clear();
    }

    /// Counts a time whose runs have all ended.
    pub fn count(&mut self, time: Wall, has_succeeded: bool) {
        if has_succeeded {
            (self.succeeded, self.failed_in_row) = (self.succeeded + 1, 0);
            return;
        }
        self.failed += 1;
        self.failed_in_row = self.failed_in_row.saturating_add(1);
        if self.failed_times.len() < FAILED_TIMES_MAX {
            self.failed_times.push(time);
        }
    }

    /// Counts the end of a child's run, if the backfill waits for it.
    pub fn count_child(&mut self, run: ExecutionId, has_succeeded: bool) {
        if let Some(children) = self.followed.values_mut().find(|it| it.active.contains(&run)) {
            children.active.remove(&run);
            children.have_succeeded &= has_succeeded;
            self.children_succeeded += u64::from(has_succeeded);
            self.children_failed += u64::from(!has_succeeded);
        }
    }
}
