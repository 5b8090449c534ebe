//! Proposes the steps in which a changed setting reaches the jobs of a large cluster.

use super::{Leader, Step};
use crate::state::State;
use crate::state::command::Command;
use crate::time::Now;

impl Leader {
    /// Returns the command for the next step of a [pass](State::has_pass), if one is due after
    /// `step`. [`Leader::on_passed`] follows the command.
    ///
    /// Jobs with new times need claims, which come before those of due runs. So there is at most
    /// one step for each batch of claims, and none while nothing is claimed.
    #[doc(hidden)]
    pub fn continue_pass(&mut self, now: Now, state: &State, step: &Step) -> Option<Command> {
        let may_claim = self.claiming.is_empty() && now.mono >= self.pace.next_at();
        let keeps_up = (may_claim || !step.claims.is_empty())
            && now.mono >= self.booted + self.patience.settle
            && state.pauses().of_cluster().is_none();
        let is_due = state.has_pass() && !self.is_passing && keeps_up;
        self.is_passing |= is_due;
        is_due.then_some(Command::Pass)
    }

    /// The proposed step is applied, or the log did not accept it.
    #[doc(hidden)]
    pub fn on_passed(&mut self) {
        self.is_passing = false;
    }
}
