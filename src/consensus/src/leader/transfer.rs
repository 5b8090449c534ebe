//! The choice of the next leader in a transfer of leadership.

use super::ailment::Ailment;
use super::{LeaderView, is_named};
use crate::id::NodeId;
use crate::quorum;

/// Returns the best next leader: the connected voter with the most log entries. One that is
/// stopping is chosen only if all are stopping. One that is not healthy is never chosen.
pub fn successor(cluster: &dyn LeaderView) -> Option<NodeId> {
    let healthy = connected_voters(cluster).filter(|id| cluster.peer(*id).ailment.is_none());
    healthy.max_by_key(|id| (!cluster.peer(*id).is_stopping, cluster.raft().matched(*id)))
}

/// Returns the next leader for one whose disk is full. There is none unless the voters with working
/// disks are a quorum: an election would need the leader's vote, which it cannot write.
pub fn successor_for_full_disk(cluster: &dyn LeaderView) -> Option<NodeId> {
    let able = || connected_voters(cluster).filter(|id| can_write(cluster, *id));
    if !quorum::is_reached(able().count(), cluster.raft().voters.len()) {
        return None;
    }
    able().max_by_key(|id| cluster.raft().matched(*id))
}

/// Returns whether a quorum can write its votes. Otherwise a transfer leaves no leader at all.
#[doc(hidden)]
pub fn can_elect(cluster: &dyn LeaderView) -> bool {
    let able = connected_voters(cluster).chain([cluster.id()]).filter(|id| can_write(cluster, *id));
    quorum::is_reached(able.count(), cluster.raft().voters.len())
}

fn can_write(cluster: &dyn LeaderView, id: NodeId) -> bool {
    !cluster.peer(id).ailment.is_some_and(Ailment::blocks_writes)
}

/// Returns the voter with this name or id.
pub fn named_voter(cluster: &dyn LeaderView, text: &str) -> Option<NodeId> {
    cluster.raft().voters.iter().copied().find(|id| is_named(cluster, *id, text))
}

fn connected_voters(cluster: &dyn LeaderView) -> impl Iterator<Item = NodeId> {
    let voters = cluster.raft().voters.iter().copied();
    voters.filter(|id| *id != cluster.id() && cluster.peer(*id).is_connected)
}
