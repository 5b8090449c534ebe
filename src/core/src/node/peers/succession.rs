//! Agents follow their cluster through `raft recover`, and through a restore into a new cluster.
//!
//! Both give the cluster a new id, and record the old one as a predecessor in the replicated state.
//! A server refuses an agent of a predecessor like any node of another cluster, and adds an
//! [`Invitation`] to the refusal. The agent then starts again as a member of the new cluster.
//!
//! **Invariants**
//! - Only agents move. No vote and no log entry passes from one cluster to another.
//! - Both sides have proved their roles with certificates, and the agent is not expelled.
//! - An agent moves only after [`WITHOUT_LEADER`] without a leader, and only to a server at an
//!   address where it searches for its own cluster. So a copy of a live cluster takes no agents.
//! - An agent reports only the executions whose ids mean the same in the new cluster. The others
//!   go on as [old runs](cronclave_jobs::model::predecessors::OldRun).

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use super::foreign_clusters::is_former_agent;
use super::invitation::{ForeignAgent, Invitation};
use super::links::LinkEvent;
use super::message::Message;
use super::{Peers, PeersEffect};
use crate::dispatch::agent::JOURNAL_LEN_MAX;
use crate::id::{NodeId, NodeName};
use crate::membership::roster::{MEMBERS_MAX, Stranger};
use crate::node::replica::Replica;
use crate::state::State;
use crate::state::level::Level;
use crate::time::Mono;

/// How long an agent has to be without a leader before it moves. An election takes less.
const WITHOUT_LEADER: Duration = Duration::from_secs(10);

/// How long a refused agent counts as waiting. It connects several times in this period.
pub(super) const WAITS_FOR: Duration = Duration::from_secs(20);

/// On a server: the agents of other clusters, with the time of their last attempt to connect.
pub(super) type WaitingAgents = BTreeMap<NodeId, (NodeName, Mono)>;

impl Peers {
    /// Invites the agents among `events` whose cluster this one has replaced.
    pub(super) fn invite(&mut self, events: &[LinkEvent], replica: &Replica) {
        for event in events {
            let LinkEvent::Foreign(agent) = event else { continue };
            // Without a leader, the state may lack the entry that has expelled the agent.
            if self.leader().is_none() {
                continue;
            }
            if let Some(Some(invitation)) = replica.read(|state| self.invitation(agent, state)) {
                self.links.say(agent.session, Message::Invite(Box::new(invitation)));
                self.waiting_agents.remove(&agent.id);
                self.invited_agents.insert(agent.name.clone(), self.now);
                if self.invited_agents.len() > MEMBERS_MAX {
                    self.invited_agents.pop_first();
                }
                continue;
            }
            self.waiting_agents.insert(agent.id, (agent.name.clone(), self.now));
            if self.waiting_agents.len() > MEMBERS_MAX {
                self.waiting_agents.pop_first();
            }
        }
    }

    /// Ends the wait of an agent that has joined, perhaps with a new id. Another server may have
    /// invited it. A foreign agent of the same name counts again with its next attempt.
    pub(super) fn end_wait_of(&mut self, name: &NodeName) {
        self.waiting_agents.retain(|_, (waiting, _)| waiting != name);
    }

    fn invitation(&self, agent: &ForeignAgent, state: &State) -> Option<Invitation> {
        let predecessors = &state.access().predecessors;
        if agent.level < Level::SUCCESSION || !predecessors.contains(agent.cluster) {
            return None;
        }
        let open = state.open().filter(|it| it.node.as_ref().is_some_and(|on| on.id == agent.id));
        Some(Invitation {
            from: agent.cluster,
            to: self.me().cluster?,
            gossip_addr: self.me().gossip_addr.clone(),
            fork: predecessors.fork(agent.cluster),
            term: self.leader_term(),
            open: open.map(|it| it.id).take(JOURNAL_LEN_MAX).collect(),
            takes_old_runs: state.level() >= Level::OLD_CLUSTER,
        })
    }

    /// Returns how many agents of other clusters keep connecting, and have not moved. Of those
    /// without a certificate, only the gossip arrives.
    pub(super) fn waiting_agent_count(&self, replica: &Replica) -> usize {
        let refused = self.waiting_agents.values().filter(|(_, at)| self.now < *at + WAITS_FOR);
        let former = self.roster.strangers().into_iter().filter(|it| is_former_agent(it, replica));
        refused.count().max(former.count())
    }

    /// Returns the agents that keep getting an invitation, and have not moved.
    pub(super) fn moving_agents(&self) -> Vec<NodeName> {
        let invited = self.invited_agents.iter().filter(|(_, at)| self.now < **at + WAITS_FOR);
        let mut names = BTreeSet::from_iter(invited.map(|(name, _)| name));
        if !names.is_empty() {
            self.linked().for_each(|(_, peer)| _ = names.remove(&peer.hello.name));
        }
        names.into_iter().cloned().collect()
    }

    /// Returns whether `retry-join` leads to no other node than this one.
    pub(in crate::node) fn seeks_only_itself(&self) -> bool {
        self.roster.seeks_only_itself()
    }

    /// Handles an invitation, which the server repeats at each attempt to connect.
    pub(super) fn on_invitation(&mut self, invitation: Box<Invitation>) {
        let since = self.leadership.missing_since();
        let is_orphaned = since.is_some_and(|since| self.now >= since + WITHOUT_LEADER);
        if is_orphaned && self.me().cluster == Some(invitation.from) {
            self.effects.push_back(PeersEffect::Invited(invitation));
        }
    }

    /// Returns the servers of other clusters that a server asks for a proof, or an agent without a
    /// leader for an invitation. Their ids are unknown, so small numbers stand for them.
    pub(super) fn possible_successors(&self) -> Vec<(NodeId, String)> {
        if self.me().server {
            return (1..)
                .map(NodeId)
                .zip(self.claimants().iter().map(|it| it.to_string()))
                .collect();
        }
        if self.leader().is_some() {
            return Vec::new();
        }
        let peer_addr = |it: Stranger| {
            let is_sought = it.is_sought || self.roster.servers().any(|addr| addr == it.addr);
            let port = it.holds?.peer_port?;
            is_sought.then(|| SocketAddr::new(it.addr.ip(), port).to_string())
        };
        (1..).map(NodeId).zip(self.roster.strangers().into_iter().filter_map(peer_addr)).collect()
    }
}
