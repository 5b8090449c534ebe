//! The cluster's [`Level`]: when a leader raises it, and what it does not propose before.

use super::proposals::Own;
use super::{Context, Lead};
use crate::node::level::too_low;
use crate::node::request::RequestError;
use crate::state::State;
use crate::state::command::Command;
use crate::state::level::Level;
use crate::time::Wall;

impl Lead {
    /// Proposes a higher level if all servers of the cluster support it and none has `upgrade-hold`
    /// set.
    pub(super) fn raise_level(&mut self, context: &Context<'_>, wall: Wall) {
        let Some(level) = common_level(context).filter(|level| *level > context.state.level())
        else {
            return;
        };
        if let Some(leading) = &mut self.leading
            && leading.introduced.raising < Some(level)
        {
            leading.introduced.raising = Some(level);
            let by = self.config.version.clone();
            self.propose_own(wall, Command::Raise { level, by }, Own::Raise);
            if let Some(command) = context.state.command_after_raise(level) {
                self.propose_own(wall, command, Own::Raise);
            }
        }
    }

    /// Returns whether a command needs a level that the cluster is about to get, as after its
    /// founding or after the upgrade of its last server. A proposed level comes even if a server
    /// has become unreachable or an older one has joined since.
    pub(super) fn awaits_level(&self, context: &Context<'_>, command: &Command) -> bool {
        let level = context.state.level();
        let proposed = self.leading.as_ref().and_then(|leading| leading.introduced.raising);
        level < Level::KNOWN
            && command.level() > level
            && common_level(context).max(proposed) >= Some(command.level())
    }
}

/// Returns the newest level that all members of the Raft configuration support. `None` if one of
/// them has `upgrade-hold` set, or has not reported its level yet.
fn common_level(context: &Context<'_>) -> Option<Level> {
    let mut common = None;
    for id in context.raft().members.keys() {
        let hello = context.peers.hello_of(*id).filter(|hello| !hello.holds_level)?;
        common = Some(common.unwrap_or(hello.level).min(hello.level));
    }
    common
}

/// Rejects a command that not every server of the cluster can read yet.
pub(super) fn check_level(state: &State, command: &Command) -> Result<(), RequestError> {
    if state.level() >= Level::KNOWN || command.level() <= state.level() {
        return Ok(());
    }
    Err(too_low(state.level(), command.level()))
}
