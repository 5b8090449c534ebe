//! The list of the cluster's members, one for each name, as this node sees them.

use std::collections::BTreeMap;

use super::Peers;
use super::links::Peer;
use super::message::Hello;
use crate::consensus;
use crate::id::{NodeId, NodeName};
use crate::jobs::teams::Audience;
use crate::node::request::{Member, MemberStatus, RaftRole};
use crate::time::Mono;

impl Peers {
    /// Returns this node, the nodes that it has seen, and the voters that it has not seen. If a
    /// node lost its disk, only its newest incarnation is listed. A failed node is no longer listed
    /// after `reconnect-timeout`, unless it is in the Raft configuration.
    pub(in crate::node) fn members(&self, now: Mono) -> Vec<Member> {
        let silent = self.silent_voters();
        let me = self.links.me();
        let own = self.member(me, None, MemberStatus::Alive);
        let met = self.links.peers().map(|(_, peer)| peer);
        let met = met.filter(|peer| peer.hello.name != me.name && self.is_remembered(now, peer));
        let mut newest: BTreeMap<&NodeName, &Peer> = BTreeMap::new();
        for peer in met {
            let known = newest.entry(&peer.hello.name).or_insert(peer);
            if self.freshness(peer) > self.freshness(known) {
                *known = peer;
            }
        }
        let mut members: Vec<Member> = newest
            .values()
            .map(|peer| {
                self.member(&peer.hello, peer.team.as_deref(), self.status_of(peer, &silent))
            })
            .collect();
        members.push(own);
        let unmet: Vec<Member> = self
            .raft
            .members
            .iter()
            .filter(|(_, peer)| members.iter().all(|member| member.name.as_str() != peer.name))
            .filter_map(|(&id, peer)| self.unmet(id, peer))
            .collect();
        members.extend(unmet);
        members.sort_by(|a, b| (&a.name, a.id).cmp(&(&b.name, b.id)));
        members
    }

    fn answers(&self, peer: &Peer) -> bool {
        peer.session.is_some() || self.roster.is_alive(peer.hello.id)
    }

    /// Returns a key by which the newest incarnation of a node sorts last.
    fn freshness(&self, peer: &Peer) -> impl Ord + use<> {
        (peer.session.is_some(), peer.seen, self.answers(peer))
    }

    fn is_remembered(&self, now: Mono, peer: &Peer) -> bool {
        let silence = now.saturating_since(peer.seen);
        self.answers(peer)
            || silence < self.config.reconnect_timeout
            || self.raft.members.contains_key(&peer.hello.id)
    }

    /// Returns the status of a node. A node without a session does not answer, even if gossip
    /// considers it alive for some more seconds. For voters, the observations of the leader are
    /// more reliable.
    fn status_of(&self, peer: &Peer, silent: &[NodeId]) -> MemberStatus {
        let id = peer.hello.id;
        let answers = match self.raft.voters.contains(&id) {
            true => !silent.contains(&id),
            false => peer.session.is_some(),
        };
        match (peer.hello.left, answers) {
            (true, _) => MemberStatus::Left,
            (false, true) => MemberStatus::Alive,
            (false, false) => MemberStatus::Failed,
        }
    }

    fn member(&self, hello: &Hello, team: Option<&str>, status: MemberStatus) -> Member {
        Member {
            id: hello.id,
            name: hello.name.clone(),
            gossip_addr: hello.gossip_addr.clone(),
            peer_addr: hello.peer_addr.clone(),
            tags: hello.tags.clone(),
            status,
            raft: self.role_of(hello.id),
            disk_full: hello.disk_full || hello.short_of_room,
            audience: hello.audience(&self.links.access.teams, team),
        }
    }

    /// Returns a server of the Raft configuration that has not answered since this node started.
    /// Only the contents of the configuration are known about it.
    fn unmet(&self, id: NodeId, peer: &consensus::Peer) -> Option<Member> {
        let host = peer.addr.rsplit_once(':').map_or("", |(host, _)| host);
        let tags = [("server", "true"), ("rpc_addr", &peer.addr)];
        let name = NodeName::new(peer.name.clone()).ok()?;
        Some(Member {
            id,
            audience: Audience::new(&self.links.access.teams, &name, None, true),
            name,
            gossip_addr: format!("{host}:0"),
            peer_addr: peer.addr.clone(),
            tags: tags.map(|(key, value)| (key.to_owned(), value.to_owned())).into(),
            status: MemberStatus::Failed,
            raft: self.role_of(id),
            disk_full: false,
        })
    }

    fn role_of(&self, id: NodeId) -> RaftRole {
        match id {
            id if self.leader() == Some(id) => RaftRole::Leader,
            id if self.raft.voters.contains(&id) => RaftRole::Voter,
            id if self.raft.learners.contains(&id) => RaftRole::Learner,
            _ => RaftRole::None,
        }
    }
}
