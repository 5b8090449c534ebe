//! The place in a limit that a caller lends to one called run at a time: [`awaits_lent_place`].

use cronclave_core::id::ExecutionId;
use cronclave_core::jobs::execution::{Execution, Outcome};
use cronclave_core::state::State;
use cronclave_core::state::level::Level;

use crate::check::model::executions::ExpectedExecution;
use crate::check::model::state::Model;
use crate::check::terms::{has_label, is_under};

/// Returns whether an execution waits at a full limit, because the place of its caller serves
/// another one. That one keeps the place between its attempts.
pub(super) fn awaits_lent_place(model: &Model, ours: &ExpectedExecution) -> bool {
    let state = &model.actual.after;
    let Some((own, spec)) = state.open_execution(ours.id).zip(model.spec_of(ours)) else {
        return false;
    };
    let is_full = |label: &String| {
        let limit = model.rules.limits.get(label);
        limit.is_some_and(|it| it.is_reached() && !it.runs.contains(&ours.group))
            && is_under(&model.rules.teams, spec, label)
    };
    let is_taken = |label: &String| {
        let is_exceeded =
            model.level >= Level::EXCEEDED_LIMITS && state.limits().is_exceeded(label);
        state.open().any(|other| {
            other.group != own.group
                && (other.outcome != Outcome::Waiting || other.is_retry())
                && other.lent_labels().contains(label)
                && (is_exceeded || !state.has_own_place(other.group, label))
                && is_labelled(state, other, label)
                && lender_of(state, other, label) == lender_of(state, own, label)
        })
    };
    model.level >= Level::MISSING_WORK
        && !own.is_retry()
        && !ours.is_forced
        && own.lent_labels().iter().any(|label| is_full(label) && is_taken(label))
}

/// Returns whether the job or the step of an execution has a label.
fn is_labelled(state: &State, execution: &Execution, label: &str) -> bool {
    state.job_of(execution).is_some_and(|job| has_label(&job.spec, label))
}

/// Returns the calling step or run that lends its place in the limit of a label to an execution.
fn lender_of(state: &State, execution: &Execution, label: &str) -> Option<ExecutionId> {
    let (mut next, mut outermost) = (execution.caller(), None);
    while let Some(caller) = next {
        let mut around =
            [caller.step, caller.run].into_iter().filter_map(|id| state.open_execution(id));
        if let Some(lender) = around.find(|it| is_labelled(state, it, label)) {
            return Some(lender.id);
        }
        outermost = Some(caller.run);
        next = state.open_execution(caller.run).and_then(|it| it.caller());
    }
    outermost
}
