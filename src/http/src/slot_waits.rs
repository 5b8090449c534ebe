//! Says that an execution waits for slots, or for a drained node: [`reason`].
//!
//! The state has no reason for an open execution, so it is added when the execution is shown.

use std::sync::Arc;

use cronclave_core::jobs::execution::{Execution, Outcome};
use cronclave_core::state::State;
use cronclave_core::time::Wall;

/// Returns why an execution does not start, if that is for lack of room on its nodes.
pub(super) fn reason(state: &State, row: &Execution, now: Wall) -> Option<String> {
    if !row.outcome.is_open() || row.not_before > now || row.course.cancelled.is_some() {
        return None;
    }
    if let Some(node) = row.node.as_ref().filter(|_| row.course.awaits_slots) {
        let turn = if row.course.in_turn.is_some() { "its turn and " } else { "" };
        return Some(format!("it waits for {turn}free slots on {}", node.name));
    }
    if row.outcome != Outcome::Waiting || row.is_approval() {
        return None;
    }
    let job = state.job_of(row).filter(|job| !job.spec.is_workflow())?;
    let lack = state.lack_of_room(&job.spec).filter(|_| state.kept_back(&job, row).is_none())?;
    Some(format!("it waits: {lack}"))
}

/// Gives each execution that waits for room its [`reason`].
pub(super) fn add_reasons<'a>(
    state: &State,
    rows: impl IntoIterator<Item = &'a mut Arc<Execution>>,
    now: Wall,
) {
    for row in rows {
        if let Some(reason) = reason(state, row, now) {
            Arc::make_mut(row).reason = reason;
        }
    }
}
