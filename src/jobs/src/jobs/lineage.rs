//! What the run of a child job inherits from the runs of its parents: [`Lineage`].

use std::collections::BTreeMap;
use std::sync::Arc;

use cronclave_base::constructor;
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
}

constructor!(Lineage { time: Wall, origins: Origins });

impl Lineage {
    /// Returns the lineage of a run of a first job.
    #[doc(hidden)]
    pub fn first(job: &JobName, run: ExecutionId, time: Wall) -> Self {
        Self { time, origins: Origins::from([(job.clone(), run)]) }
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
