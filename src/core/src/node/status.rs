//! The status of a node, as clients read it from all of its parts.

use super::peers::Peers;
use super::replica::Replica;
use super::request::{NodeStatus, View};
use super::storage::Storage;
use crate::dispatch::agent::Agent;

/// Returns the status of the node that has these parts.
pub(super) fn status(
    replica: &Replica,
    peers: &Peers,
    storage: &Storage,
    agent: &Agent,
    is_stopping: bool,
) -> NodeStatus {
    let (me, raft, leader) = (peers.me(), replica.raft(), peers.leader());
    let observed = peers.observed(replica, storage.history().is_behind());
    NodeStatus {
        id: me.id,
        name: me.name.clone(),
        server: me.server,
        cluster: me.cluster,
        tags: me.tags.clone(),
        term: peers.leader_term(),
        leader: leader.map(|id| peers.name_of(id)),
        is_leader: leader == Some(me.id),
        applied: raft.applied,
        committed: raft.committed,
        voters: raft.voters.iter().map(|&id| peers.name_of(id)).collect(),
        running: agent.running().count(),
        disk_full: storage.shortage().map(str::to_owned),
        waiting_for: leader.is_none().then(|| peers.missing(replica)),
        in_doubt: peers.doubts(replica),
        is_stopping,
        divided: observed.division.as_ref().map(ToString::to_string),
        observed,
    }
}

/// Returns the replicated state as this server has applied it; `None` on an agent.
pub(super) fn view(replica: &Replica, peers: &Peers) -> Option<View> {
    let state = replica.state()?;
    // Raft applies entries while it takes messages, and its status follows later in the turn.
    let applied = replica.raft().applied.max(state.applied());
    Some(View { state, applied, leader: peers.leader().map(|id| peers.name_of(id)) })
}
