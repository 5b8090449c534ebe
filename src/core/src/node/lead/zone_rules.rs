//! The time zone rules of the leader's machine. The leader proposes them when the cluster is
//! founded or upgraded, so that no job is saved by older ones in between.

use std::sync::Arc;

use super::proposals::Own;
use super::{Context, Lead};
use crate::dispatch::moved_runs;
use crate::history::audit_entry::Author;
use crate::state::State;
use crate::state::level::Level;
use crate::time::Wall;

impl Lead {
    /// Proposes the rules that this node had at its start, once in a term, if they are newer than
    /// those of the cluster.
    pub(super) fn offer_zone_rules(&mut self, context: &Context<'_>, wall: Wall) {
        let state = context.state;
        let (Some(update), Some(leading)) = (&self.policy.zone_rules, &mut self.leading) else {
            return;
        };
        // The entry that raises the level is in the log before this one.
        let level = leading.introduced.raising.unwrap_or_default().max(state.level());
        let is_wanted = level >= Level::ZONE_RULES && state.zones().accepts(update);
        if !is_wanted || leading.introduced.offers_zone_rules {
            return;
        }
        let Ok(command) = moved_runs::command(state, update, wall) else { return };
        leading.introduced.offers_zone_rules = true;
        // The first rules of a new cluster are no change that the audit log needs.
        let by = state.cluster().map(|_| Arc::new(Author::default()));
        self.propose_own_by(wall, command, Own::ZoneRules, by);
    }

    /// Returns whether the rules of this node are proposed and not applied yet.
    pub(super) fn awaits_zone_rules(&self, state: &State) -> bool {
        self.leading.as_ref().is_some_and(|leading| leading.introduced.offers_zone_rules)
            && self.policy.zone_rules.as_ref().is_some_and(|update| state.zones().accepts(update))
    }
}
