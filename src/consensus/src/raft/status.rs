//! Status of an engine.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::types::Peer;
use crate::codec::record::Doubt;
use crate::id::{LogIndex, NodeId, Term};
use crate::time::Mono;

/// Raft role of a server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    /// Leader, or believes to be: see [`Status::leader`].
    Leader,
    /// Candidate: asks for votes.
    Candidate,
    /// Follower with a vote.
    Follower,
    /// Follower without a vote.
    #[default]
    Learner,
}

/// Status of an engine. The fields about members are shared by all statuses between two changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// Raft role.
    pub role: Role,
    /// Current term.
    pub term: Term,
    /// The leader, if it is known to be alive. A leader names itself only while a quorum has
    /// answered within the lease, and a follower names it only while it has heard from it within
    /// the lease.
    pub leader: Option<NodeId>,
    /// Voters; in a joint membership, those of both halves. Empty before the cluster is founded.
    pub voters: Arc<BTreeSet<NodeId>>,
    /// Learners.
    pub learners: Arc<BTreeSet<NodeId>>,
    /// Names and addresses of voters and learners.
    pub members: Arc<BTreeMap<NodeId, Peer>>,
    /// Whether a change of voters is under way.
    pub is_joint: bool,
    /// Whether the membership is committed.
    pub is_settled: bool,
    /// The last entry in the log.
    pub last: Option<LogIndex>,
    /// The last entry known to be committed.
    pub committed: Option<LogIndex>,
    /// The last entry applied.
    pub applied: Option<LogIndex>,
    /// The last entry covered by the current snapshot.
    pub snapshot: Option<LogIndex>,
    /// The last entry purged.
    pub purged: Option<LogIndex>,
    /// Progress of the other members. Only a leader fills this in.
    pub followers: BTreeMap<NodeId, Follower>,
    /// Time of the oldest write that is not durable yet.
    pub unsynced_since: Option<Mono>,
    /// Bytes of the entries that are kept in memory.
    pub log_bytes: u64,
    /// Whether nothing was ever written, not even a vote.
    pub is_fresh: bool,
    /// What a cut of the log has put in doubt. While this is set, the server neither votes nor
    /// campaigns.
    pub doubt: Option<Doubt>,
}

/// Progress of a follower or learner, as its leader knows it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Follower {
    /// The last entry known to be the same as in the leader's log.
    pub matched: Option<LogIndex>,
    /// Time at which the leader sent the last request that was answered.
    pub acked: Option<Mono>,
}

impl Status {
    /// Returns how far the log of a server is known to agree with the leader's.
    pub(crate) fn matched(&self, id: NodeId) -> Option<LogIndex> {
        self.followers.get(&id)?.matched
    }

    /// Returns whether the role, term, leader, membership or doubt of both statuses are the same.
    /// Positions and times change with every entry and are not compared.
    pub(crate) fn is_same_shape(&self, other: &Self) -> bool {
        self.role == other.role
            && self.term == other.term
            && self.leader == other.leader
            && self.voters == other.voters
            && self.learners == other.learners
            && self.members == other.members
            && self.is_joint == other.is_joint
            && self.is_settled == other.is_settled
            && self.is_fresh == other.is_fresh
            && self.doubt == other.doubt
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_somebody_acts_on_gives_a_status_another_shape() {
        let before = Status::default();
        let moved = Status { applied: Some(LogIndex(3)), log_bytes: 7, ..before.clone() };
        assert!(moved.is_same_shape(&before));
        for after in [
            Status { role: Role::Leader, ..before.clone() },
            Status { term: Term(2), ..before.clone() },
            Status { leader: Some(NodeId(1)), ..before.clone() },
            Status { voters: Arc::new(BTreeSet::from([NodeId(1)])), ..before.clone() },
            Status { learners: Arc::new(BTreeSet::from([NodeId(1)])), ..before.clone() },
            Status { is_joint: true, ..before.clone() },
            Status { is_settled: true, ..before.clone() },
            Status { is_fresh: true, ..before.clone() },
        ] {
            assert!(!after.is_same_shape(&before), "{after:?}");
        }
    }
}
