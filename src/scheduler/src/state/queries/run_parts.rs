//! The nodes of a run on several nodes. Each node has one *part* of it: an execution and its
//! retries.

use std::collections::BTreeSet;

use crate::id::{ExecutionId, NodeId, NodeName};
use crate::model::execution::Execution;
use crate::state::State;
use crate::state::level::Level;

/// The nodes that a retry must not get, because they would do the work of its run twice.
#[derive(Debug, Default)]
pub(crate) struct OtherParts<'a> {
    /// The nodes on which another part runs, may still run, or has ended.
    names: BTreeSet<&'a NodeName>,
    /// The nodes to which the waiting retries of other parts return.
    preferred: BTreeSet<NodeId>,
}

impl OtherParts<'_> {
    pub(crate) fn has(&self, id: NodeId, name: &NodeName) -> bool {
        self.names.contains(name) || self.preferred.contains(&id)
    }
}

impl State {
    /// Returns whether an open run, or an item of a step, has several parts that keep their nodes
    /// to themselves.
    pub(crate) fn has_separate_parts(&self, group: ExecutionId) -> bool {
        let group = self.runs.groups().get(&group);
        self.level >= Level::BOUND_RETRIES
            && group.is_some_and(|it| it.open > 1 || it.succeeded > 0 || it.failed > 0)
    }

    /// Returns the nodes that belong to the other parts of a retry's run; `None` if it has none.
    pub(crate) fn other_parts(&self, retry: &Execution) -> Option<OtherParts<'_>> {
        if !retry.is_retry() || !self.has_separate_parts(retry.group) {
            return None;
        }
        let runs = &self.runs;
        let open = runs.open_by_job().of(&retry.job).filter_map(|id| runs.open().get(&id));
        let lost = runs.lost_by_job().of(&retry.job).rev().take_while(|id| *id >= retry.group);
        let mut parts = OtherParts::default();
        for other in open.chain(lost.filter_map(|id| runs.lost().get(&id))) {
            if other.group == retry.group && other.first_lost() != retry.first_lost() {
                let node = other.node.as_ref().or(other.node_of_lost());
                parts.names.extend(node.map(|it| &it.name));
                parts.preferred.extend(other.course.prefers.filter(|_| other.node.is_none()));
            }
        }
        parts.names.extend(runs.finished_nodes().get(&retry.group).into_iter().flatten());
        Some(parts)
    }
}
