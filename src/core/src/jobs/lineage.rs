//! What the run of a child job inherits from the runs of its parents: [`Lineage`].

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::id::{ExecutionId, JobName};
use crate::time::Wall;

/// One run for each of some first jobs, which are the jobs without parents.
pub(crate) type Origins = BTreeMap<JobName, ExecutionId>;

/// The time that a run is for, and the runs of first jobs from which it descends.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Lineage {
    pub(crate) time: Wall,
    /// Empty in the execution history, which needs only the time, except in the run of a workflow.
    pub(crate) origins: Origins,
}

impl Lineage {
    /// Returns the lineage of a run of a first job.
    pub(crate) fn first(job: &JobName, run: ExecutionId, time: Wall) -> Self {
        Self { time, origins: Origins::from([(job.clone(), run)]) }
    }
}

/// The old and the new name of a job.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rename<'a> {
    pub(crate) from: &'a JobName,
    pub(crate) to: &'a JobName,
}

impl Rename<'_> {
    /// Returns the name that a job has after the rename.
    pub(crate) fn of(self, job: &JobName) -> JobName {
        if job == self.from { self.to.clone() } else { job.clone() }
    }

    pub(crate) fn name(self, job: &mut JobName) {
        *job = self.of(job);
    }

    pub(crate) fn origins(self, origins: &mut Origins) {
        if let Some(run) = origins.remove(self.from) {
            origins.insert(self.to.clone(), run);
        }
    }

    /// Renames the job in a lineage, and returns whether it was there.
    pub(crate) fn lineage(self, lineage: &mut Arc<Lineage>) -> bool {
        let has_job = lineage.origins.contains_key(self.from);
        if has_job {
            self.origins(&mut Arc::make_mut(lineage).origins);
        }
        has_job
    }
}
