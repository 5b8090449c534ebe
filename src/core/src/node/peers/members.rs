//! The list of the cluster's members, one for each name, as this node sees them.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Peers;
use super::links::Peer;
use super::message::Hello;
use crate::consensus;
use crate::id::{NodeId, NodeName};
use crate::jobs::nodes::{KnownNode, NodeProfile};
use crate::jobs::teams::Audience;
use crate::node::request::{Member, MemberStatus, MemberWork, RaftRole};
use crate::state::State;
use crate::state::level::Level;
use crate::time::Mono;

impl Peers {
    /// Returns this node, the nodes that it has seen, those that `state` remembers, and the voters.
    /// If a node lost its disk, only its newest incarnation is listed. A failed node is no longer
    /// listed after `reconnect-timeout`, unless it is drained or in the Raft configuration.
    pub(in crate::node) fn members(&self, now: Mono, state: &State) -> Vec<Member> {
        let silent = self.silent_voters();
        let me = self.links.me();
        let own = self.member(me, None, MemberStatus::Alive);
        let met = self.links.peers().map(|(_, peer)| peer);
        let met = met.filter(|peer| peer.hello.name != me.name && self.is_remembered(now, peer));
        let met = met.filter(|peer| !self.is_forgotten(state, peer));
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
                let status = self.status_of(peer, &silent);
                let mut member = self.member(&peer.hello, peer.team.as_deref(), status);
                // Without a session it could not say that it has space again.
                member.disk_full &= peer.session.is_some();
                member
            })
            .collect();
        members.push(own);
        let is_unlisted = |node: &&Arc<KnownNode>| {
            let NodeProfile { name, id, .. } = &*node.profile;
            let is_expired = node.drain.is_none() && self.links.peer(*id).is_some();
            let is_gone = is_expired || state.is_expelled(name);
            *name != me.name && !newest.contains_key(name) && !is_gone
        };
        members.extend(state.known_nodes().filter(is_unlisted).map(|it| self.absent(&it.profile)));
        let unmet: Vec<Member> = self
            .raft
            .members
            .iter()
            .filter(|(_, peer)| members.iter().all(|member| member.name.as_str() != peer.name))
            .filter_map(|(&id, peer)| self.unmet(id, peer))
            .collect();
        members.extend(unmet);
        for member in &mut members {
            member.work.certificate = self.certificate_end(member, state);
            member.work.slots_in_use = state.slots_in_use(member.id);
            if let Some(node) = state.known_node(&member.name) {
                (member.work.drain, member.work.avoided) =
                    (node.drain.clone(), node.avoided.clone());
                if let Some(it) = member.work.avoided.as_mut().filter(|it| !it.teams.is_empty()) {
                    let teams = Vec::from_iter(it.teams.iter().map(String::as_str)).join(", ");
                    it.reason = format!("only for jobs of {teams}: {}", it.reason);
                }
                // It may have told only the leader that it leaves.
                let has_left = node.profile.has_left && node.profile.id == member.id;
                if has_left && member.status == MemberStatus::Failed {
                    member.status = MemberStatus::Left;
                }
                member.work.gone_since =
                    node.gone_since.filter(|_| member.status != MemberStatus::Alive);
            }
        }
        members.sort_by(|a, b| (&a.name, a.id).cmp(&(&b.name, b.id)));
        members
    }

    /// Returns whether the cluster has known this start of a node that is gone, and has forgotten
    /// it.
    fn is_forgotten(&self, state: &State, Peer { hello, session, .. }: &Peer) -> bool {
        session.is_none()
            && state.level() >= Level::FLEET
            && state.known_node(&hello.name).is_none()
            && state.node(&hello.name).is_some_and(|it| it.id != hello.id || it.boot >= hello.boot)
            && !self.raft.members.contains_key(&hello.id)
    }

    /// Returns a node that only the replicated state knows.
    fn absent(&self, profile: &NodeProfile) -> Member {
        let NodeProfile { id, max_runs, dials_out, .. } = *profile;
        Member {
            id,
            name: profile.name.clone(),
            gossip_addr: profile.gossip_addr.clone(),
            peer_addr: profile.peer_addr.clone(),
            tags: profile.tags.clone(),
            status: if profile.has_left { MemberStatus::Left } else { MemberStatus::Failed },
            raft: self.role_of(id),
            disk_full: false,
            audience: profile.audience(&self.links.access.teams),
            work: MemberWork { max_runs, dials_out, ..MemberWork::default() },
        }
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
            disk_full: (hello.disk_full || hello.short_of_room) && status != MemberStatus::Left,
            audience: hello.audience(&self.links.access.teams, team),
            work: MemberWork {
                max_runs: hello.max_runs,
                is_stopping: hello.stopping && status == MemberStatus::Alive,
                dials_out: hello.dials_out,
                ..MemberWork::default()
            },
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
            work: MemberWork::default(),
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
