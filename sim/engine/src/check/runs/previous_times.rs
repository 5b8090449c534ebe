//! The wait of a rerun for the previous time of its job: [`awaits_previous_time`].

use cronclave_core::jobs::execution::Execution;
use cronclave_core::jobs::job::Concurrency;
use cronclave_core::state::level::Level;

use crate::check::model::executions::ExpectedExecution;
use crate::check::model::state::Model;

/// Returns whether `depends_on_past` may hold a rerun back, because an earlier time is active. Only
/// with `concurrency: allow` does it wait for that.
pub(super) fn awaits_previous_time(model: &Model, ours: &ExpectedExecution) -> bool {
    let state = &model.actual.after;
    let Some((own, job)) = state.open_execution(ours.id).zip(state.job(&ours.job)) else {
        return false;
    };
    let is_earlier = |other: &Execution| other.time() < own.time() && !other.is_for_now();
    model.level >= Level(11)
        && job.spec.rules().depends_on_past
        && job.spec.concurrency == Concurrency::Allow
        && own.begins_run()
        && own.is_rerun()
        && !own.is_for_now()
        && !own.course.is_forced
        && state.open_of(job).any(|it| it.course.step.is_none() && is_earlier(it))
}
