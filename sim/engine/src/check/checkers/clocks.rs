//! The cluster's clock, and the times in which it may be wrong.

use std::time::Duration;

use cronclave_core::time::Wall;

use super::Checkers;

impl Checkers {
    /// Returns the time stamp of the last committed entry, and the true time of its commit.
    pub(crate) fn last_commit(&self) -> (Wall, Wall) {
        (self.model.last_stamp, self.committed_at)
    }

    /// The clock of a server has become wrong, or all clocks `are_right` again.
    pub(crate) fn on_clocks(&mut self, are_right: bool) {
        self.ledger.wrong_clock.is_now = !are_right;
    }

    /// An entry was committed and applied to the model.
    pub(super) fn note_stamp(&mut self) {
        self.committed_at = self.judge.wall;
        let wrong = &mut self.ledger.wrong_clock;
        if wrong.is_now {
            wrong.has_reached = wrong.has_reached.max(Some(self.model.last_stamp));
        }
    }

    /// Returns by how much the cluster's clock may be ahead now.
    pub(super) fn early_max(&self) -> Duration {
        match self.ledger.wrong_clock.is_now {
            true => self.setup.early_max_with_wrong_clocks,
            false => self.setup.early_max,
        }
    }
}
