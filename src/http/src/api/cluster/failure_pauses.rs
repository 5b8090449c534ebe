//! Finds the pauses that the option `pause_after_failures` has begun.
//!
//! They are a state of the cluster and no setting, so files neither get nor delete them.

use cronclave_jobs::model::definitions::{Definition, Item};
use cronclave_jobs::model::pause_scope::Scope;
use cronclave_schedule::id::JobName;
use cronclave_scheduler::admission::ReasonKind;
use cronclave_scheduler::state::State;

fn is_after_failures(reason: &str) -> bool {
    ReasonKind::of(reason) == Some(ReasonKind::FailurePause)
}

/// Returns whether an item is such a pause, and has no owner.
pub(crate) fn is_one(item: &Item) -> bool {
    let it = &item.definition;
    matches!(it, Definition::Pause(Scope::Job(_), Some(pause)) if is_after_failures(&pause.reason))
        && item.owner().is_empty()
}

/// Returns a sentence with the reason and the remedy, if a job has such a pause.
pub(crate) fn notice(state: &State, job: &JobName) -> Option<String> {
    let reason = &state.pauses().get(&Scope::Job(job.clone()))?.reason;
    let remedy = "to let it run again: cronclave resume --job";
    is_after_failures(reason).then(|| format!("it stays paused, since {reason}; {remedy} {job}"))
}
