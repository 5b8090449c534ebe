//! A committed entry as the product's own code applies it: [`AppliedEntry`].

use std::sync::Arc;

use cronclave_core::history::change::Change;
use cronclave_core::id::{ExecutionId, LogIndex, Term};
use cronclave_core::jobs::execution::Execution;
use cronclave_core::state::State;

/// The effects of a committed entry in the product.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AppliedEntry<'a> {
    pub(crate) index: LogIndex,
    pub(crate) term: Term,
    pub(crate) state: &'a State,
    pub(crate) changes: &'a [Change],
}

impl AppliedEntry<'_> {
    /// Returns the execution with this id after the entry.
    pub(crate) fn find(&self, id: ExecutionId) -> Option<&Arc<Execution>> {
        let ended = self.changes.iter().rev().find_map(|change| match change {
            Change::Put(execution) if execution.id == id => Some(execution),
            Change::Put(_) | Change::Forget(_) | Change::Did(_) | Change::Rename { .. } => None,
        });
        self.state.open_execution(id).or(ended)
    }

    /// Returns the executions that the entry created.
    pub(crate) fn created(&self) -> impl Iterator<Item = &Arc<Execution>> {
        let ended = self.changes.iter().filter_map(|change| match change {
            Change::Put(execution) => Some(execution),
            Change::Forget(_) | Change::Did(_) | Change::Rename { .. } => None,
        });
        let rows = ended.chain(self.state.open());
        rows.filter(|execution| execution.id.claim == self.index)
    }
}
