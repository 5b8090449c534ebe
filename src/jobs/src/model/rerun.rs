//! The missing work of many jobs, which runs as one backfill for each of them: [`RerunPart`].

use std::collections::BTreeMap;
use std::sync::Arc;

use cronclave_base::constructor;
use serde::{Deserialize, Serialize};

use crate::id::{ExecutionId, JobName};
use crate::model::execution::Execution;
use crate::model::lineage::Rename;
use crate::model::run_details::RunRequest;
use crate::model::workflow_run::WorkflowRun;
use crate::time::Wall;

/// The planned runs of one job, by their scheduled times.
pub type PlannedRuns = BTreeMap<Wall, Arc<PlannedRun>>;

/// What a backfill has if it is the part of a rerun for one job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RerunPart {
    /// The id of the rerun.
    pub id: ExecutionId,
    /// The most runs of the whole rerun at the same time.
    pub at_once: u32,
    /// The encoded size of `runs` in the plan.
    pub len: usize,
    /// The runs that have not ended. One that is no longer needed is removed before its turn.
    pub runs: Arc<PlannedRuns>,
}

constructor! { RerunPart {
    id: ExecutionId, at_once: u32, len: usize, runs: Arc<PlannedRuns>
} }

/// The work that is missing for one scheduled time of one job.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PlannedRun {
    /// Its time, its values and its nodes.
    pub request: RunRequest,
    /// The record of the workflow's run that it continues, and the next round of that run.
    pub round: Option<(Arc<Execution>, Arc<WorkflowRun>)>,
    /// The times of the parents that it follows.
    pub parents: Vec<(JobName, Wall)>,
    /// Those of the parents whose planned runs still have to succeed.
    pub awaited: Vec<JobName>,
    /// Whether it is left out if one of those fails. Otherwise it only waits for their ends.
    pub needs_parents: bool,
    /// The other times for which independent parents have left the job a record of a skip.
    pub also_for: Vec<Wall>,
    /// The children about which the plan has decided. The others follow its success as usual.
    pub decided: Vec<JobName>,
    /// Whether it leaves out nodes whose work is missing too, so that no child can follow it.
    pub is_partial: bool,
}

impl PlannedRun {
    /// Returns the planned runs of parents that still have to succeed.
    pub fn awaits(&self) -> impl Iterator<Item = &(JobName, Wall)> {
        self.parents.iter().filter(|(parent, _)| self.awaited.contains(parent))
    }
}

impl RerunPart {
    /// Renames a child. After the rename of a parent, the part starts no more runs.
    pub fn rename(&mut self, rename: Rename<'_>) {
        let runs = Arc::make_mut(&mut self.runs).values_mut();
        for run in runs.filter(|run| run.decided.contains(rename.from)) {
            Arc::make_mut(run).decided.iter_mut().for_each(|child| rename.name(child));
        }
    }
}
