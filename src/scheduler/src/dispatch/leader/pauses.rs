//! Ends [pauses](crate::state::pauses) whose time is over.

use super::{Leader, Step, wake_at};
use crate::state::State;
use crate::state::command::{ClusterRule, Command};
use crate::time::Now;

impl Leader {
    /// Returns the command that ends the pauses whose time is over, if there are any, and lets
    /// `step` wake the leader at the next end. [`Leader::on_pauses_ended`] follows the command.
    pub fn end_pauses(&mut self, now: Now, state: &State, step: &mut Step) -> Option<Command> {
        if self.is_ending_pauses || state.pauses().is_empty() {
            return None;
        }
        if let Some(until) = state.pauses_held_until().filter(|until| now.wall < *until) {
            wake_at(step, now.mono + until.saturating_since(now.wall));
            return None;
        }
        if let Some(end) = state.pauses().next_end(now.wall) {
            wake_at(step, now.mono + end.saturating_since(now.wall));
        }
        let over = state.pauses().over(now.wall, state.next_due());
        self.is_ending_pauses = !over.is_empty();
        let scopes = over.into_iter().map(|pause| pause.scope.clone()).collect();
        self.is_ending_pauses.then_some(Command::Rule(ClusterRule::EndPauses { scopes }))
    }

    /// The proposed end of pauses is applied, or the log did not accept it.
    pub fn on_pauses_ended(&mut self) {
        self.is_ending_pauses = false;
    }
}
