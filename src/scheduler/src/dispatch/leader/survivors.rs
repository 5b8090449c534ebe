//! The leader's part of [survivors](crate::model::survivor): it records them, and passes a client's
//! decision to give one up on to its node.
//!
//! A lease lets the leader conclude from a node's silence that an execution has ended. That does
//! not hold once the node has said that it cannot end it. So such an execution stays active until
//! its node reports a result, or a client gives it up.

use super::Leader;
use crate::id::ExecutionId;
use crate::model::execution::Execution;
use crate::model::survivor::Survivor;
use crate::state::State;
use crate::state::command::Command;
use crate::state::level::Level;

#[doc(hidden)]
impl Leader {
    /// Returns the command to propose for a node's report of a survivor, if that is news. It is
    /// followed by [`Self::on_survivor_noted`].
    pub fn on_survivor(
        &mut self,
        state: &State,
        execution: ExecutionId,
        what: &str,
    ) -> Option<Command> {
        // A lost one is found again by the report of its start, which may not be applied yet.
        let known = state.cancellable(execution)?.course.survivor.as_ref();
        let what = Survivor::new(what).what;
        let is_news = state.level() >= Level::SURVIVORS && known.is_none_or(|it| it.what != what);
        (is_news && self.surviving.insert(execution))
            .then_some(Command::Survives { execution, what })
    }

    /// Allows the next such command. To be called when the last one is applied, or has failed.
    pub fn on_survivor_noted(&mut self, execution: ExecutionId) {
        self.surviving.remove(&execution);
    }
}

impl Leader {
    /// Returns whether only its node or a client can end an execution.
    pub(super) fn awaits_survivor(&self, execution: &Execution) -> bool {
        execution.course.lease.is_some()
            && (execution.course.survivor.is_some() || self.surviving.contains(&execution.id))
            && execution.given_up().is_none()
    }
}

/// Returns the reason for the loss of an execution, with what its node could not end.
pub(super) fn with_survivor(execution: &Execution, reason: &str) -> String {
    let Some(Survivor { what, given_up, .. }) = execution.course.survivor.as_deref() else {
        return reason.to_owned();
    };
    let client = given_up.as_ref().map(|why| format!("; {why}")).unwrap_or_default();
    format!("{reason}; {what} may still be running{client}")
}
