//! The nodes that the cluster remembers, with their drains: [`State::known_nodes`].
//!
//! **Invariants**
//! - A drain or an avoidance holds until a leader has put its end into the log.

use std::sync::Arc;
use std::time::Duration;

use super::command_result::{Applied, Reject};
use super::node_table::KnownNodes;
use super::turn::REASON_LEN_MAX;
use super::{NODE_COUNT_MAX, State};
use crate::id::{NodeId, NodeName};
use crate::jobs::access::Role;
use crate::jobs::nodes::{Avoidance, KnownNode, NodeChange, NodeLimits, NodeNews};
use crate::jobs::text_ends::head;
use crate::time::Wall;

/// How long a node is avoided after jobs have failed to start on it.
const AVOIDED_FOR: Duration = Duration::from_secs(300);

impl State {
    /// Returns the nodes that the cluster remembers, sorted by name. There are none below level 9.
    pub fn known_nodes(&self) -> impl Iterator<Item = &Arc<KnownNode>> {
        self.known_nodes.by_name.values()
    }

    /// Returns the known node with this name.
    pub fn known_node(&self, name: &NodeName) -> Option<&Arc<KnownNode>> {
        self.known_nodes.by_name.get(name)
    }

    #[doc(hidden)]
    pub fn all_known_nodes(&self) -> &KnownNodes {
        &self.known_nodes
    }

    /// Returns whether any node has `max-runs`.
    pub(crate) fn has_limited_nodes(&self) -> bool {
        self.known_nodes.limited > 0
    }

    /// Returns whether the cluster can remember a node of this name.
    #[doc(hidden)]
    pub fn has_place_for(&self, name: &NodeName) -> bool {
        self.known_nodes.by_name.len() < NODE_COUNT_MAX || self.known_node(name).is_some()
    }

    /// Returns what the choice of nodes has to know about this one.
    pub fn limits_of(&self, name: &NodeName, id: NodeId) -> NodeLimits {
        let Some(node) = self.known_node(name) else { return NodeLimits::default() };
        NodeLimits::new(node, id)
    }

    /// Returns the team of a known node; `None` for a shared or an unknown one.
    pub(super) fn team_of_node(&self, name: &NodeName) -> Option<String> {
        self.known_node(name)?.profile.audience(self.teams()).team().map(str::to_owned)
    }

    pub(super) fn change_node(
        &mut self,
        now: Wall,
        name: &NodeName,
        change: &NodeChange,
    ) -> Result<Applied, Reject> {
        self.known_node(name).ok_or(Reject::NodeNotFound)?;
        if *change == NodeChange::Forget {
            self.known_nodes.remove(name);
        } else {
            self.known_nodes.edit(name, |node| node.change(now, change, REASON_LEN_MAX));
        }
        Ok(Applied::SettingsChanged)
    }

    pub(super) fn learn_of_nodes(&mut self, now: Wall, news: &NodeNews) -> Applied {
        let over = self.known_nodes().filter(|node| node.has_outlived(now));
        for name in over.map(|node| node.profile.name.clone()).collect::<Vec<_>>() {
            self.known_nodes.edit(&name, |node| {
                if node.is_drain_over(now) {
                    node.drain = None;
                }
                node.avoided.take_if(|it| it.until <= now);
            });
        }
        for (name, since) in &news.gone {
            self.known_nodes.edit(name, |node| node.gone_since = Some(*since));
        }
        for name in &news.forgotten {
            // A client may have drained it since the leader has looked.
            if self.known_node(name).is_some_and(|node| node.drain.is_none()) {
                self.known_nodes.remove(name);
            }
        }
        for profile in &news.described {
            if self.has_place_for(&profile.name) {
                let before = self.known_node(&profile.name);
                let drain = before.and_then(|it| it.drain.clone());
                let before = before.filter(|it| it.profile.id == profile.id);
                let (avoided, profile) =
                    (before.and_then(|it| it.avoided.clone()), profile.clone());
                self.known_nodes.store(KnownNode::new(profile, drain, avoided));
            }
        }
        for (name, reason) in &news.avoided {
            let (until, reason) = (now + AVOIDED_FOR, head(reason, REASON_LEN_MAX).to_owned());
            self.known_nodes.edit(name, |node| node.avoided = Some(Avoidance::new(until, reason)));
        }
        Applied::SettingsChanged
    }

    /// Returns the known nodes that run jobs of a role's teams. What the jobs of others have caused
    /// on a shared one is left out.
    pub(super) fn nodes_seen_by(&self, role: &Role) -> KnownNodes {
        let mut seen = KnownNodes::default();
        for node in self.known_nodes() {
            let audience = node.profile.audience(self.teams());
            if role.teams.iter().any(|it| audience.serves(Some(&it.team))) {
                let avoided = node.avoided.clone().filter(|_| audience.team().is_some());
                let mut node = KnownNode::clone(node);
                node.avoided = avoided;
                seen.store(node);
            }
        }
        seen
    }
}
