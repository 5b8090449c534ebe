//! Shows why executions wait. The state stores no such reason, so it is added to each answer.

use std::sync::Arc;

use cronclave_base::time::Wall;
use cronclave_jobs::model::execution::{Execution, Outcome};
use cronclave_scheduler::admission::{AdmissionView, ReasonKind};
use cronclave_scheduler::state::State;
use schemars::JsonSchema;
use serde::Serialize;

/// Gives each execution that waits its reason, and shows a lost one that runs as running.
pub(crate) fn add_reasons<'a>(
    state: &State,
    rows: impl IntoIterator<Item = &'a mut Arc<Execution>>,
    now: Wall,
) {
    let mut view = AdmissionView::new(state, now);
    for execution in rows {
        if execution.outcome == Outcome::Lost
            && let Some(found) = state.live_execution(execution.id).filter(|it| it.node.is_some())
        {
            *execution = Arc::clone(found);
        }
        if let Some(reason) = view.reason(execution) {
            Arc::make_mut(execution).reason = reason;
        }
        if execution.is_approval() && execution.outcome.is_open() {
            let deadline = state.approval_deadline(execution);
            Arc::make_mut(execution).not_before = deadline;
        }
    }
}

/// The executions that wait for one kind of reason.
#[derive(JsonSchema, Serialize)]
pub(crate) struct WaitGroup {
    /// The kind of reason, such as `limit`, `slots`, `drained`, `backoff` or `approval`.
    kind: &'static str,
    /// Number of these executions.
    count: usize,
    /// The job of the oldest one.
    job: String,
    /// The id of the oldest one.
    execution: String,
    /// Why the oldest one waits.
    reason: String,
}

/// Returns a group for each kind of reason for which executions wait.
pub(crate) fn groups(state: &State, now: Wall) -> Vec<WaitGroup> {
    let mut view = AdmissionView::new(state, now);
    let counts = view.count_holds();
    let group = |(key, kind)| {
        let (count, oldest) = *counts.get(&key)?;
        let (job, execution) = (oldest.job.to_string(), oldest.id.to_string());
        Some(WaitGroup { kind, count, job, execution, reason: view.reason(oldest)? })
    };
    ReasonKind::HOLDS.into_iter().filter_map(group).collect()
}
