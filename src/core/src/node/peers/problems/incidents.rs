//! What is left to do after a recovery, or after the loss of a server.

use super::{Found, Known, Severity};
use crate::state::State;
use crate::time::Wall;

impl Found {
    pub(super) fn in_incidents(&mut self, _: &Known<'_>, state: &State) {
        if let Some((first, last)) = state.unknown_times() {
            let (from, to) =
                (Wall::from_secs(first.as_secs()), Wall::from_secs(last.as_secs() + 1));
            self.add(
                (State::TIMES_UNKNOWN, Severity::Warning),
                format!(
                    "the cluster has continued from older data, so it does not know whether work \
                     from {from} to {to} has run, and has not started it"
                ),
                format!(
                    "check the jobs in `cronclave report --since {from} --until {to}`, run what is \
                     missing with `cronclave rerun --lost --since {from} --until {to}`, and finish \
                     with `cronclave acknowledge times_unknown`"
                ),
            );
        }
    }
}
