//! Connects the [leader's rules](cronclave_consensus::leader) to the node: shows them its peers,
//! and turns their decisions about voters into messages.

use std::collections::BTreeMap;

use cronclave_consensus::leader::voter_changes::{RemovalError, Review};
use cronclave_consensus::leader::{LeaderView, PeerStatus};

use super::{Context, Lead, LeadEffect, Leading};
use crate::consensus::{self, ChangeError, Status};
use crate::id::{NodeId, NodeName};
use crate::node::ailment::Ailment;
use crate::node::peers::message::{Message, Refusal, Watch};
use crate::node::request::{REQUEST_TIMEOUT, RequestError};
use crate::time::Mono;

impl LeaderView for Context<'_> {
    fn now(&self) -> Mono {
        self.now.mono
    }

    fn id(&self) -> NodeId {
        self.peers.id()
    }

    fn raft(&self) -> &Status {
        self.replica.raft()
    }

    fn name_of(&self, id: NodeId) -> NodeName {
        self.peers.name_of(id)
    }

    fn peer(&self, id: NodeId) -> PeerStatus<'_> {
        let (peers, mut status) = (self.peers, PeerStatus::default());
        (status.is_connected, status.heard_at) =
            (peers.is_linked(id), peers.get(id).map(|it| it.heard));
        (status.is_alive, status.dead_since) = (peers.is_alive(id), peers.dead_since(id));
        status.disconnected_at = peers.get(id).filter(|it| it.session.is_none()).map(|it| it.seen);
        (status.reported, status.ailment) = (peers.reported_ailment(id), peers.ailment_of(id));
        if let Some(hello) = peers.hello_of(id) {
            (status.boot, status.unreached) = (Some(hello.boot), &hello.unreached);
        }
        if let Some(hello) = peers.get(id).map(|peer| &peer.hello) {
            (status.is_stopping, status.has_left) = (hello.stopping, hello.left);
            status.disk_full = hello.disk_full;
        }
        if let Some(old) = self.raft().members.get(&id) {
            let mut linked = peers.linked().map(|(_, peer)| &peer.hello);
            status.is_superseded = id != peers.id()
                && !status.is_connected
                && linked.any(|it| it.name.as_str() == old.name && it.peer_addr == old.addr);
        }
        status
    }

    fn connected_servers(&self) -> Vec<(NodeId, String)> {
        let me = self.peers.me();
        let linked = self.peers.linked().map(|(_, peer)| &peer.hello);
        let servers = linked.filter(|hello| hello.server && hello.cluster == me.cluster);
        servers.chain([me]).map(|hello| (hello.id, hello.peer_addr.clone())).collect()
    }
}

impl Lead {
    /// Checks the health of the servers, and changes nothing.
    pub(super) fn watch_servers(&mut self, context: &Context<'_>) {
        let Some(leading) = &mut self.leading else { return };
        let (silent, ailments) = leading.voter_changes.check_health(context);
        self.publish_health(context, silent, ailments);
    }

    /// Replaces the observations on which the status and the choice of the next leader rest.
    fn publish_health(
        &mut self,
        context: &Context<'_>,
        silent: Vec<NodeId>,
        mut ailments: BTreeMap<NodeId, Ailment>,
    ) {
        let voters: Vec<NodeId> = context.raft().voters.iter().copied().collect();
        let clocks = self.clock.off(context.now, self.me, &voters);
        let servers = context.connected_servers();
        // Nodes of 0.6.0 cannot read the newer reasons. The others have them from the Hello.
        ailments.values_mut().filter(|it| it.is_beside_log()).for_each(|it| *it = Ailment::Behind);
        self.effects.push_back(LeadEffect::Watched(Watch { silent, clocks, ailments, servers }));
    }

    /// Brings the Raft configuration one step closer to the servers that are present. Returns when
    /// to check again, if that is soon.
    pub(super) fn change_voters(&mut self, context: &Context<'_>) -> Option<Mono> {
        let (me, engine) = (self.me, context.replica.engine()?);
        let Review { silent, ailments, removed, not_stopped, refused, left, step, again, .. } =
            self.leading.as_mut()?.voter_changes.review(context, engine.lease());
        self.publish_health(context, silent, ailments);
        for ((from, id), server) in removed {
            self.send(from, Message::Dismissed { id, result: Ok(()) });
            if server != me {
                self.send(server, Message::Retire);
            }
        }
        for server in not_stopped {
            self.send(server, Message::Retire);
        }
        for (to, error) in refused {
            self.send(to, Message::Needed(error.to_string()));
        }
        for to in left.into_iter().filter(|id| *id != me) {
            self.send(to, Message::Removed);
        }
        self.effects.extend(step.map(LeadEffect::Change));
        again
    }

    /// Handles the result of a [`LeadEffect::Change`].
    pub(in crate::node) fn on_voters_changed(
        &mut self,
        change: &consensus::Change,
        result: Result<(), ChangeError>,
    ) {
        if let Err(error) = result {
            tracing::debug!(%error, ?change, "the Raft configuration was not changed");
        }
        if let Some(leading) = &mut self.leading {
            leading.voter_changes.on_change_done();
        }
        self.look_again();
    }

    /// Handles the request of a node, which may be this one, to be removed.
    pub(in crate::node) fn on_leave_wish(&mut self, context: &Context<'_>, from: NodeId) {
        let Some(boot) = context.peers.hello_of(from).map(|hello| hello.boot) else { return };
        if let Some(Leading { voter_changes, .. }) = &mut self.leading {
            voter_changes.request_leave(from, boot, context.now.mono + REQUEST_TIMEOUT);
        }
        self.look_again();
    }

    /// Handles the request of a client of `from`, which may be this node, to remove a server.
    pub(in crate::node) fn on_dismiss(
        &mut self,
        context: &Context<'_>,
        from: NodeId,
        id: u64,
        member: &str,
        is_forced: bool,
    ) {
        let (true, Some(leading)) = (self.leads(context), &mut self.leading) else {
            return self.send(from, Message::Dismissed { id, result: Err(Refusal::NotLeader) });
        };
        let (changes, until) = (&mut leading.voter_changes, context.now.mono + REQUEST_TIMEOUT);
        let error = match changes.request_removal(context, (from, id), member, is_forced, until) {
            Ok(()) => return self.look_again(),
            // The client would take this for the success of its earlier attempt.
            Err(RemovalError::NotFound) if !context.raft().is_settled => {
                return self.send(from, Message::Dismissed { id, result: Err(Refusal::NotYet) });
            }
            Err(RemovalError::NotFound) => RequestError::ServerNotFound(member.to_owned()),
            Err(RemovalError::Alive(name)) => RequestError::ServerAlive(name),
            Err(needed) => RequestError::ServerNeeded(needed.to_string()),
        };
        self.send(from, Message::Dismissed { id, result: Err(Refusal::Failed(error)) });
    }
}
