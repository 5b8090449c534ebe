//! What a leader writes to the replicated state about the cluster itself: its id, its default time
//! zone, its level, the notification rules of the configuration, and the nodes that have joined.

use std::collections::BTreeMap;

use cronclave_scheduler::planning::plan::owners::FROM_SETTINGS;

use super::proposals::Own;
use super::{Context, Lead};
use crate::id::{Boot, NodeId, NodeName};
use crate::jobs::definitions::Definition;
use crate::node::peers::message::Hello;
use crate::state::command::{ClusterRule, Command, Role};
use crate::state::level::Level;
use crate::time::Wall;

/// What was proposed in this term and is not applied yet.
#[derive(Debug, Default)]
pub(super) struct Introduced {
    /// Nodes, each with its boot.
    admitting: BTreeMap<NodeId, Boot>,
    /// Whether the id of the cluster was proposed.
    pub(super) is_settling: bool,
    /// The level to which the cluster is raised.
    pub(super) raising: Option<Level>,
    /// Whether the notification rules of this node's configuration were proposed for the cluster.
    has_rules: bool,
    /// Whether the time zone rules of this node were proposed for the cluster.
    pub(super) offers_zone_rules: bool,
}

impl Introduced {
    pub(super) fn on_admitted(&mut self, node: NodeId) {
        self.admitting.remove(&node);
    }

    pub(super) fn on_settled(&mut self, is_taken: bool) {
        self.is_settling = is_taken;
    }

    pub(super) fn on_raised(&mut self, is_taken: bool) {
        self.raising = self.raising.filter(|_| is_taken);
    }
}

impl Lead {
    /// Writes to the replicated state which cluster this is, and which nodes have joined.
    pub(super) fn introduce(&mut self, context: &Context<'_>, wall: Wall) {
        if !self.is_fresh() {
            return;
        }
        // A leader belongs to a cluster, except for the moment until that is durable.
        let Some(cluster) = context.peers.me().cluster else { return };
        // First, because a cluster that is founded with access tokens must need them from the
        // start.
        self.raise_level(context, wall);
        self.offer_zone_rules(context, wall);
        let Some(introduced) = self.leading.as_mut().map(|leading| &mut leading.introduced) else {
            return;
        };
        if context.state.cluster().is_none() && !introduced.is_settling {
            introduced.is_settling = true;
            self.propose_zone_at_bootstrap();
            let timezone = self.config.timezone.clone();
            self.propose_own(wall, Command::Settings { timezone }, Own::Settle);
            self.propose_own(wall, Command::Found { cluster }, Own::Settle);
        }
        self.set_rules(context, wall);
        self.delete_rules(context, wall);
        for (id, name, boot, role) in self.newcomers(context) {
            if let Some(leading) = &mut self.leading {
                leading.introduced.admitting.insert(id, boot);
            }
            self.propose_own(wall, Command::Admit { name, id, boot, role }, Own::Admit(id));
        }
    }

    /// Returns the nodes of this cluster whose present boot is neither in the state nor proposed.
    fn newcomers(&self, context: &Context<'_>) -> Vec<(NodeId, NodeName, Boot, Role)> {
        let me = context.peers.me();
        let is_recorded = |hello: &Hello| {
            let record = context.state.node(&hello.name);
            record.is_some_and(|record| record.id == hello.id && record.boot >= hello.boot)
        };
        let is_proposed = |hello: &Hello| {
            let leading = self.leading.as_ref();
            let proposed = leading.and_then(|it| it.introduced.admitting.get(&hello.id));
            proposed == Some(&hello.boot)
        };
        // A rejected admission would be proposed again at once, for ever.
        let has_place = |hello: &Hello| {
            !context.state.is_full_of_nodes() || context.state.node(&hello.name).is_some()
        };
        let known = std::iter::once(me).chain(context.peers.linked().map(|(_, peer)| &peer.hello));
        known
            .filter(|hello| hello.cluster == me.cluster)
            .filter(|hello| !is_proposed(hello) && !is_recorded(hello) && has_place(hello))
            .map(|hello| {
                let role = if hello.server { Role::Server } else { Role::Agent };
                (hello.id, hello.name.clone(), hello.boot, role)
            })
            .collect()
    }

    /// Proposes the notification rules of this node's configuration for the cluster, once in a
    /// term.
    fn set_rules(&mut self, context: &Context<'_>, wall: Wall) {
        let Some(leading) = self.leading.as_mut().filter(|it| !it.introduced.has_rules) else {
            return;
        };
        if context.state.level() < Level::EXECUTORS {
            return;
        }
        leading.introduced.has_rules = true;
        for (name, rule) in self.policy.notify.clone() {
            if context.state.outlet(&name).is_none_or(|queue| queue.rule != rule) {
                let rule = ClusterRule::Notify { name, rule: Some(rule) };
                self.propose_own(wall, Command::Rule(rule), Own::Notifications);
            }
        }
    }

    /// Deletes the notification rules of settings that this node's configuration does not have.
    /// A restored backup can bring them back at any time. Rules that a file manages stay.
    fn delete_rules(&mut self, context: &Context<'_>, wall: Wall) {
        for name in FROM_SETTINGS {
            let Some(queue) = context.state.outlet(name) else { continue };
            let item = context.state.item(&Definition::Notification(name.to_owned(), None));
            let is_set = self.policy.notify.iter().any(|(own, _)| own == name);
            let is_pending = self.leading.as_ref().is_none_or(|it| it.pending.deletes_rule(name));
            if is_set || is_pending || !item.owner().is_empty() {
                continue;
            }
            tracing::warn!(
                rule = name,
                dropped = queue.waiting.len(),
                "deleting a notification rule, because the leader does not have its setting"
            );
            let rule = ClusterRule::Notify { name: name.to_owned(), rule: None };
            self.propose_own(wall, Command::Rule(rule), Own::Notifications);
        }
    }
}
