//! What the run of a child job inherits from the runs of its parents: [`Lineage`].

use std::collections::BTreeMap;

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
    /// Empty in the execution history, which needs only the time.
    pub(crate) origins: Origins,
}

impl Lineage {
    /// Returns the lineage of a run of a first job.
    pub(crate) fn first(job: &JobName, run: ExecutionId, time: Wall) -> Self {
        Self { time, origins: Origins::from([(job.clone(), run)]) }
    }
}
