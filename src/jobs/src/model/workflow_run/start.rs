//! When a run starts its work, which can be long after it has begun: [`Start`].

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::id::ExecutionId;
use crate::time::Wall;

/// The start of the first part of a round that got a process or asked for an approval. As in a job
/// without steps, the last of its nodes decides how late the run is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Start {
    /// The latest start on one of its nodes; `None` before the first.
    pub latest: Option<Wall>,
    /// Its open executions on the nodes where no attempt has started.
    pub awaited: BTreeSet<ExecutionId>,
}

impl Start {
    /// Returns when the part had started on all its nodes.
    pub fn completed_at(&self) -> Option<Wall> {
        if self.awaited.is_empty() { self.latest } else { None }
    }

    /// Returns whether the start of this execution would count for the lateness of the run.
    pub fn depends_on(&self, execution: ExecutionId) -> bool {
        self.latest.is_none() || self.awaited.contains(&execution)
    }
}
