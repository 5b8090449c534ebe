//! What children remember in clusters below `Level::JOINS`: the parents that have ended as required
//! since their last run.

use imbl::OrdMap;

use super::Flows;
use crate::id::{ExecutionId, JobName};
use crate::model::job::JobSpec;

impl Flows {
    /// Records whether the last run of `parent` ended as `child` requires: `run` is that run, or
    /// `None` if it did not. Returns whether all parents have, and then begins anew.
    pub(crate) fn meet(
        &mut self,
        child: &JobSpec,
        parent: &JobName,
        run: Option<ExecutionId>,
    ) -> bool {
        let mut met = self.met.remove(&child.name).unwrap_or_default();
        met.retain(|(name, _)| name != parent);
        met.extend(run.map(|run| (parent.clone(), run)));
        let is_complete = run.is_some() && met.len() == child.rules().parents.len();
        if !is_complete && !met.is_empty() {
            self.met.insert(child.name.clone(), met);
        }
        is_complete
    }

    /// Removes these ends and returns them, for their conversion to joins.
    pub(crate) fn take_met(&mut self) -> OrdMap<JobName, Vec<(JobName, ExecutionId)>> {
        std::mem::take(&mut self.met)
    }
}
