//! Agents that listen on no port, and have one connection to any server.
//!
//! Such an agent takes no part in gossip. It dials [`ANY_SERVER`], and the server that answers
//! names the others. The agent then has a session with each, like any agent. Its driver carries
//! them all through the one connection, and the first server passes their bytes on.
//!
//! That server may be cut off from the rest. So an agent that has no session with a leader for a
//! while gives the connection up, and gets another server sooner or later.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Peers;
use super::links::{ENTRY, LinkEvent};
use super::message::Message;
use crate::id::NodeId;
use crate::node::io::ANY_SERVER;
use crate::time::Mono;

/// How long an agent keeps a connection through which it has no leader: this long, and up to half
/// as long again. An election takes less.
const WITHOUT_LEADER: Duration = Duration::from_secs(6);

/// The most servers that an agent accepts from one message.
pub(super) const SERVERS_MAX: usize = 64;

type Servers = Vec<(NodeId, String)>;

/// What both sides remember.
#[derive(Debug, Default)]
pub(super) struct DialOut {
    /// On an agent: the servers that each server has named.
    named: BTreeMap<NodeId, Servers>,
    /// On an agent: when it gives its connection up.
    leaves_at: Option<Mono>,
    /// On a server: the servers that it has named last.
    announced: Servers,
}

impl DialOut {
    pub(super) fn poll_timeout(&self) -> Option<Mono> {
        self.leaves_at
    }
}

impl Peers {
    /// Handles a server's list of the servers.
    pub(in crate::node) fn on_servers(&mut self, from: NodeId, mut servers: Servers) {
        if self.me().dials_out {
            servers.truncate(SERVERS_MAX);
            self.dial_out.named.insert(from, servers);
            self.dial_basis = None;
        }
    }

    /// Returns the nodes to which this agent connects. The leader's addresses count most.
    pub(super) fn targets_of_dial_out(&mut self) -> BTreeMap<NodeId, String> {
        let (links, named) = (&self.links, &mut self.dial_out.named);
        named.retain(|server, _| links.session_of(*server).is_some());
        if self.linked().next().is_none() {
            return [(ENTRY, ANY_SERVER.to_owned())].into();
        }
        let named = &self.dial_out.named;
        let of_leader = self.leader().and_then(|leader| named.get(&leader));
        named.values().chain(of_leader).flatten().cloned().collect()
    }

    /// Ends all sessions of this agent if they have led to no leader for too long.
    pub(super) fn leave_dead_end(&mut self) -> Vec<LinkEvent> {
        let has_leader = self.leader().is_some_and(|leader| self.is_linked(leader));
        if has_leader || self.linked().next().is_none() {
            self.dial_out.leaves_at = None;
            return Vec::new();
        }
        let (now, links) = (self.now, &mut self.links);
        let later = || now + WITHOUT_LEADER + links.up_to(WITHOUT_LEADER / 2);
        if now < *self.dial_out.leaves_at.get_or_insert_with(later) {
            return Vec::new();
        }
        self.dial_out.leaves_at = None;
        self.links.close_all(now)
    }

    /// Names the servers to the agents that dial out, if they have changed.
    pub(super) fn name_changed_servers(&mut self) {
        let addr = |(id, server): (&NodeId, &crate::consensus::Peer)| {
            (*id, self.hello_of(*id).map_or(&server.addr, |hello| &hello.peer_addr).clone())
        };
        let servers: Servers = self.raft.members.iter().map(addr).collect();
        if servers != self.dial_out.announced {
            self.dial_out.announced = servers;
            let agents: Vec<NodeId> = self.linked().map(|(id, _)| *id).collect();
            agents.into_iter().for_each(|agent| self.name_servers(agent));
        }
    }

    /// Names the servers to a node, if it dials out.
    pub(super) fn name_servers(&mut self, to: NodeId) {
        if self.get(to).is_some_and(|peer| peer.hello.dials_out) {
            self.links.send(to, Message::Servers(self.dial_out.announced.clone()));
        }
    }
}
