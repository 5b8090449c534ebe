//! The nodes of the parts of a run. A *part* is a first attempt with its retries, and a run on
//! several nodes has one for each.
//!
//! No two parts of a run share a node. So a node does the work once, and a rerun can continue a
//! failed part on its first node.

use std::collections::BTreeSet;

use crate::id::{ExecutionId, NodeName};
use crate::model::execution::Execution;
use crate::state::State;
use crate::state::level::Level;

impl State {
    /// Returns whether an open run, or an item of a step, has several parts that keep their nodes
    /// to themselves.
    pub(crate) fn has_separate_parts(&self, group: ExecutionId) -> bool {
        let group = self.runs.groups().get(&group);
        self.level >= Level::BOUND_RETRIES
            && group.is_some_and(|it| it.open > 1 || it.succeeded > 0 || it.failed > 0)
    }

    /// Returns the nodes that the other parts of a retry's run have, or have had.
    pub(crate) fn nodes_of_other_parts(&self, retry: &Execution) -> BTreeSet<&NodeName> {
        if !retry.is_retry() || !self.has_separate_parts(retry.group) {
            return BTreeSet::new();
        }
        let open = self.runs.open_by_job().of(&retry.job).filter_map(|id| self.open_execution(id));
        let open = open.filter(|it| it.group == retry.group && it.id != retry.id);
        let parts = self.runs.part_nodes().get(&retry.group).into_iter().flatten();
        let former = parts.filter(|(newest, _)| **newest != retry.id).flat_map(|(_, it)| it);
        open.flat_map(|it| &it.node).map(|it| &it.name).chain(former).collect()
    }

    /// Returns the node of the attempt before a retry.
    pub(super) fn node_before(&self, retry: &Execution) -> Option<&NodeName> {
        self.runs.part_nodes().get(&retry.group)?.get(&retry.id)?.last()
    }
}
