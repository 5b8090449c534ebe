//! The nodes that the cluster remembers, with their drains: [`State::known_nodes`].
//!
//! **Invariants**
//! - A drain or an avoidance holds until a leader has put its end into the log.

use std::sync::Arc;

use crate::id::{NodeId, NodeName};
use crate::model::access::Role;
use crate::model::nodes::{KnownNode, NodeLimits};
use crate::state::State;
use crate::state::capacity::node_table::KnownNodes;
use crate::state::security::registry::Registry;

impl State {
    /// Returns the nodes that the cluster remembers, sorted by name. There are none below level 9.
    pub fn known_nodes(&self) -> impl Iterator<Item = &Arc<KnownNode>> {
        self.capacity.known_nodes().by_name.values()
    }

    /// Returns the known node with this name.
    pub fn known_node(&self, name: &NodeName) -> Option<&Arc<KnownNode>> {
        self.capacity.known_nodes().by_name.get(name)
    }

    #[doc(hidden)]
    pub fn all_known_nodes(&self) -> &KnownNodes {
        self.capacity.known_nodes()
    }

    /// Returns the join tokens, issued certificates and keys. There are none below level 10.
    #[doc(hidden)]
    pub fn registry(&self) -> &Registry {
        self.security.registry()
    }

    /// Returns whether a node was expelled, and not let in again.
    #[doc(hidden)]
    pub fn is_expelled(&self, name: &NodeName) -> bool {
        self.registry().is_expelled(self.access(), name)
    }

    /// Returns whether any node has `max-runs`.
    pub(crate) fn has_limited_nodes(&self) -> bool {
        self.capacity.known_nodes().limited > 0
    }

    /// Returns whether the cluster can remember a node of this name.
    #[doc(hidden)]
    pub fn has_place_for(&self, name: &NodeName) -> bool {
        self.capacity.known_nodes().has_place_for(name)
    }

    /// Returns what the choice of nodes has to know about this one.
    pub fn limits_of(&self, name: &NodeName, id: NodeId) -> NodeLimits {
        let Some(node) = self.known_node(name) else { return NodeLimits::default() };
        NodeLimits::new(node, id)
    }

    /// Returns the team of a known node; `None` for a shared or an unknown one.
    pub(crate) fn team_of_node(&self, name: &NodeName) -> Option<String> {
        self.known_node(name)?.profile.audience(self.teams()).team().map(str::to_owned)
    }

    /// Returns the known nodes that run jobs of a role's teams. What the jobs of others have caused
    /// on a shared one is left out.
    pub(super) fn nodes_seen_by(&self, role: &Role) -> Vec<Arc<KnownNode>> {
        let mut seen = Vec::new();
        for node in self.known_nodes() {
            let audience = node.profile.audience(self.teams());
            if role.teams.iter().any(|it| audience.serves(Some(&it.team))) {
                let mut node = KnownNode::clone(node);
                node.avoided = node.avoided.filter(|_| audience.team().is_some());
                if !node.profile.old_runs.is_empty() {
                    let old_runs = &mut Arc::make_mut(&mut node.profile).old_runs;
                    old_runs.retain(|it| !self.hides(role, &it.job));
                }
                seen.push(Arc::new(node));
            }
        }
        seen
    }
}
