//! What a node has observed about the other members of its cluster, also from the reports of their
//! leader.
//!
//! A leader learns within a second which voters answer, from Raft's own messages, and whose clocks
//! differ. Gossip and the sessions of other nodes need longer to notice a machine that is gone.

use super::Peers;
use super::succession::WAITS_FOR;
use crate::id::{NodeId, NodeName};
use crate::node::replica::Replica;
use crate::node::request::{Holding, Observed};

impl Peers {
    /// Returns the voters that do not answer the leader. Without a report of a leader, returns
    /// those without a session to this node.
    pub(super) fn silent_voters(&self) -> Vec<NodeId> {
        let me = self.id();
        let voters = self.raft.voters.iter().copied().filter(|id| *id != me);
        match self.leadership.watched() {
            Some(watch) => voters.filter(|id| watch.silent.contains(id)).collect(),
            None => voters.filter(|id| !self.is_linked(*id)).collect(),
        }
    }

    /// Returns the observations of this node about the other members. `history_behind` says whether
    /// its execution history is written too slowly.
    pub(in crate::node) fn observed(&self, replica: &Replica, history_behind: bool) -> Observed {
        let silent = self.silent_voters();
        let is_bootstrapped =
            self.roster.cluster().is_some() || self.bootstrap.waiting_for().is_none();
        let clocks = self.leadership.watched().map_or(&[][..], |watch| &watch.clocks);
        let names = |ids: &[NodeId]| {
            let mut names: Vec<NodeName> = ids.iter().map(|&id| self.name_of(id)).collect();
            names.sort_unstable();
            names
        };
        let replaced: Vec<NodeId> =
            silent.iter().copied().filter(|&id| self.has_another_life(id)).collect();
        let answering = self.raft.voters.iter().filter(|id| !silent.contains(id));
        let mut ailments: Vec<_> =
            answering.filter_map(|id| Some((self.name_of(*id), self.ailment_of(*id)?))).collect();
        ailments.sort_by(|a, b| a.0.cmp(&b.0));
        let hellos = || self.linked().map(|(_, peer)| &peer.hello).chain([self.me()]);
        let stalled: Vec<NodeId> = hellos()
            .filter(|it| it.disk_stalled && !it.storage.is_some_and(|it| it.lacks_snapshot))
            .map(|it| it.id)
            .collect();
        let expelled = self.links.peers().filter(|(_, peer)| self.links.is_revoked(peer));
        Observed {
            expelled: expelled.map(|(_, peer)| peer.hello.id).collect(),
            replaced: names(&replaced),
            unable: ailments.iter().map(|(name, _)| name.clone()).collect(),
            ailments,
            storage: hellos()
                .filter_map(|it| {
                    it.storage
                        .filter(|it| *it != Default::default())
                        .map(|health| (it.name.clone(), health))
                })
                .collect(),
            repairs: Default::default(),
            stalled: names(&stalled),
            blocked: self.blocked_servers(),
            servers_with_encrypt: self.servers_with_encrypt(),
            key_waits: replica.read(|state| self.awaited_by_rotation(state)).unwrap_or_default(),
            silent: names(&silent),
            clocks: clocks.iter().map(|&(id, ahead)| (self.name_of(id), ahead)).collect(),
            holding: self.holding(replica),
            founders: if is_bootstrapped { 0 } else { self.config.expect() },
            history_behind,
            catch_up_left: replica.catch_up_left(),
            division: self.division(replica),
            waiting_agents: self.waiting_agent_count(replica),
            is_replaced: self.successor().is_some(),
            moving_agents: self.moving_agents(),
            namesakes: self.links.namesakes(self.now),
            agents_ahead: names(&self.agents_ahead()),
        }
    }

    /// Returns a text about the full disk for which a request may be waiting: this node's, or its
    /// leader's.
    pub(in crate::node) fn full_disk(&self) -> Option<String> {
        let leader = self.leader().and_then(|id| self.hello_of(id));
        let full = std::iter::once(self.me()).chain(leader).find(|hello| hello.disk_full)?;
        Some(format!("the disk of server {} is full", full.name))
    }

    /// Returns the agents that have seen this cluster with newer data.
    fn agents_ahead(&self) -> Vec<NodeId> {
        let agents = self.links.peers().filter(|(_, peer)| match peer.session {
            Some(_) if peer.hello.order_term > self.leader_term() => true,
            // An agent that rejects a server closes each session at once.
            Some(_) | None => {
                peer.hello.older_copies.contains(&self.id()) && self.now < peer.seen + WAITS_FOR
            }
        });
        agents.map(|(id, _)| *id).collect()
    }

    /// Returns whether a live server has the name of this one, but another disk.
    fn has_another_life(&self, id: NodeId) -> bool {
        let name: NodeName = self.name_of(id);
        let is_another = |other: NodeId, theirs: &NodeName| other != id && *theirs == name;
        is_another(self.id(), &self.config.name)
            || self.linked().any(|(other, peer)| is_another(*other, &peer.hello.name))
    }

    /// Returns the servers because of which the cluster cannot have a higher level.
    fn holding(&self, replica: &Replica) -> Vec<Holding> {
        let Some(current) = replica.level() else { return Vec::new() };
        let hello = |id: &NodeId| self.hello_of(*id);
        let servers: Vec<_> = self.raft.members.keys().filter_map(hello).collect();
        let newest = servers.iter().map(|hello| hello.level).max().unwrap_or(current);
        let holds = servers
            .into_iter()
            .filter(|hello| newest > current && (hello.level < newest || hello.holds_level));
        let holding = holds.map(|hello| Holding {
            name: hello.name.clone(),
            version: hello.version.clone(),
            is_set: hello.holds_level && hello.level == newest,
        });
        holding.collect()
    }
}
