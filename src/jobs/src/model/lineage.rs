//! What the run of a child job inherits from the runs of its parents: [`Lineage`].

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::id::{ExecutionId, JobName};
use crate::time::Wall;

/// One run for each of some first jobs, which are the jobs without parents.
pub type Origins = BTreeMap<JobName, ExecutionId>;

/// The time that a run is for, and the runs of first jobs from which it descends.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Lineage {
    #[doc(hidden)]
    pub time: Wall,
    /// Empty in the execution history, which needs only the time, except in the run of a workflow.
    #[doc(hidden)]
    pub origins: Origins,
    /// The purpose of the parent's run; of several, the greatest.
    #[doc(hidden)]
    #[serde(default, rename = "purpose@2")]
    pub purpose: Purpose,
    /// The times of the independent parents whose repairs the run follows.
    #[doc(hidden)]
    #[serde(default, rename = "also_for@2")]
    pub also_for: Vec<Wall>,
    /// Whether a run before it had other parameters or settings than its scheduled time needs.
    #[doc(hidden)]
    #[serde(default, rename = "is_variant@2")]
    pub is_variant: bool,
    /// The jobs that have done work for its time before, and so do not follow it.
    #[doc(hidden)]
    #[serde(default, rename = "spared@2")]
    pub spared: Vec<JobName>,
}

/// Why a run exists.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Purpose {
    /// A scheduled time has come.
    #[default]
    Scheduled,
    /// A client has asked for it, without a time.
    Manual,
    /// It is for a chosen time, or it is a further round of a run.
    Rerun,
    /// A rerun for the latest time of its job, which had not succeeded. Its end decides that.
    Repair,
}

impl Purpose {
    /// Returns whether it is any kind of rerun.
    pub fn is_rerun(self) -> bool {
        self >= Self::Rerun
    }
}

impl Lineage {
    #[doc(hidden)]
    pub fn new(time: Wall, origins: Origins) -> Self {
        Self { time, origins, ..Self::default() }
    }

    /// Returns a copy with other origins.
    #[doc(hidden)]
    pub fn with_origins(&self, origins: Origins) -> Self {
        Self { origins, also_for: self.also_for.clone(), spared: self.spared.clone(), ..*self }
    }

    /// Returns the lineage of a run of a first job.
    #[doc(hidden)]
    pub fn first(job: &JobName, run: ExecutionId, time: Wall) -> Self {
        Self::new(time, Origins::from([(job.clone(), run)]))
    }
}

/// The old and the new name of a job.
#[derive(Clone, Copy, Debug)]
pub struct Rename<'a> {
    #[doc(hidden)]
    pub from: &'a JobName,
    #[doc(hidden)]
    pub to: &'a JobName,
}

impl Rename<'_> {
    /// Returns the name that a job has after the rename.
    #[doc(hidden)]
    pub fn of(self, job: &JobName) -> JobName {
        if job == self.from { self.to.clone() } else { job.clone() }
    }

    #[doc(hidden)]
    pub fn name(self, job: &mut JobName) {
        *job = self.of(job);
    }

    #[doc(hidden)]
    pub fn origins(self, origins: &mut Origins) {
        if let Some(run) = origins.remove(self.from) {
            origins.insert(self.to.clone(), run);
        }
    }

    /// Renames the job in a lineage, and returns whether it was there.
    #[doc(hidden)]
    pub fn lineage(self, lineage: &mut Arc<Lineage>) -> bool {
        let has_job = lineage.origins.contains_key(self.from);
        if has_job {
            self.origins(&mut Arc::make_mut(lineage).origins);
        }
        has_job
    }
}
