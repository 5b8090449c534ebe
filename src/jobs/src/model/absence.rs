//! What the absence of a node means for an execution: [`Absence`].

use std::sync::Arc;

use crate::id::{ExecutionId, NodeName};
pub use crate::model::execution::Absence;
use crate::model::execution::{Execution, Outcome};

/// The most nodes that a run names as left out. With autoscaling, thousands can be gone.
pub const LEFT_OUT_MAX: usize = 16;

/// The end of the reason of an execution whose node is no longer expected to run it.
#[doc(hidden)]
pub const NOT_EXPECTED: &str = "the node is drained, has left, or no longer matches";

/// Returns whether a reason ends with [`NOT_EXPECTED`]. That text is part of the stored format.
fn is_not_expected(reason: &str) -> bool {
    reason.ends_with(NOT_EXPECTED)
}

#[doc(hidden)]
impl Execution {
    /// Returns whether it waits for the return of its node.
    pub fn awaits_node(&self) -> bool {
        self.outcome.is_open() && self.course.absence == Some(Absence::Awaited)
    }

    /// Returns whether its run has gone on without its node.
    pub fn is_left_out(&self) -> bool {
        self.outcome == Outcome::Skipped && self.course.absence == Some(Absence::Awaited)
    }

    /// Returns whether it belongs to this run, or to this step or item of a workflow.
    pub fn is_part_of(&self, run: ExecutionId) -> bool {
        self.group == run || self.run() == run
    }

    /// Names more nodes that its run has left out, as far as there is room.
    pub fn leave_out(&mut self, nodes: &[NodeName]) {
        for node in nodes {
            let names = Arc::make_mut(self.course.left_out.get_or_insert_default());
            if names.len() < LEFT_OUT_MAX && !names.contains(node) {
                names.push(node.clone());
            }
        }
    }

    /// Returns the expected nodes that its run has left out, as far as this record knows.
    pub fn left_out(&self) -> impl Iterator<Item = &NodeName> {
        let is_missing = self.is_left_out() && !is_not_expected(&self.reason);
        let own = if is_missing { self.node.as_ref().map(|node| &node.name) } else { None };
        own.into_iter().chain(self.course.left_out.iter().flat_map(|names| names.iter()))
    }
}
