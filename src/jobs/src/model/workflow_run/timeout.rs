//! The time limit of a round. It stops the steps like a cancel, but the run fails.

use super::{FailureKind, WorkflowRun};
use crate::model::options::steps::StepRunOn;
use crate::schedule::format_go_duration;
use crate::time::Wall;

impl WorkflowRun {
    /// Returns when a round that began at `start` times out; `None` if there is nothing to stop.
    #[doc(hidden)]
    pub fn times_out_at(&self, start: Wall) -> Option<Wall> {
        let at = start + self.timeout?;
        let has_work = self
            .iter()
            .any(|(step, it)| step.run_on != StepRunOn::Always && !it.status.has_ended());
        (has_work && !self.is_stopped()).then_some(at)
    }

    /// Returns whether a cancel or the timeout has stopped the steps.
    pub(super) fn is_stopped(&self) -> bool {
        self.cancels > 0 || self.has_timed_out
    }

    /// Returns why the steps of a stopped run do not go on.
    #[doc(hidden)]
    pub fn stop_reason(&self) -> String {
        match (self.has_timed_out, self.timeout) {
            (true, Some(it)) => format!("the run timed out after {}", format_go_duration(it)),
            (_, _) => "the run was cancelled".to_owned(),
        }
    }

    /// Returns the result of a run that has timed out, and whose steps have this one.
    pub(super) fn after_timeout(
        &self,
        (kind, why): (FailureKind, String),
    ) -> (FailureKind, String) {
        let reason = self.stop_reason();
        match (kind, self.failures().next()) {
            (FailureKind::Cancelled, Some((step, _))) => {
                (FailureKind::Failed, format!("{reason} in step {}", step.name))
            }
            (FailureKind::Cancelled, None) => (FailureKind::Failed, reason),
            (FailureKind::Failed | FailureKind::Lost, _) => (kind, format!("{reason}; {why}")),
        }
    }
}
