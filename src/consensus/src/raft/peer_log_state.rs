//! State of a server's log as reported to its peers, and what the engine keeps of such reports.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::types::{LogId, Vote, index_of, term_of};
use crate::codec::record::Doubt;
use crate::id::{LogIndex, NodeId, Term};

/// State of a server's log, as it reports it to its peers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerLogState {
    /// Whether the server knows that its log is complete.
    pub trust: Trust,
    /// The last membership in its log, committed or not.
    pub membership: Option<Voters>,
    /// The last entry of its log.
    pub reach: Reach,
}

/// End of a log. Ordered as Raft compares the logs of candidates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Reach {
    /// The log holds no entry.
    #[default]
    Empty,
    /// Term and index of the last entry.
    Upto(Term, LogIndex),
    /// The server is the leader or follows one, so its log grows.
    Growing,
}

/// Whether a server knows that its log holds everything that it acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Trust {
    /// The log holds everything.
    #[default]
    Sure,
    /// The end of the log was cut at a start, and may have held acknowledged entries.
    InDoubt,
}

/// The voters, and the log entry that made them voters. Ordered by that entry.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Voters {
    /// The term of the entry.
    pub term: Term,
    /// The index of the entry.
    pub index: LogIndex,
    /// The voters. While a change is under way there are two sets, each of which needs a majority.
    pub halves: Vec<BTreeSet<NodeId>>,
}

/// What a server in doubt waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Waiting {
    /// For a leader: either no known membership has this server as a voter, or another voter
    /// already follows a leader or is one.
    Leader,
    /// For these voters, which do not answer.
    Voters(BTreeSet<NodeId>),
    /// For an election: the voters that are not in doubt can elect a leader.
    Election,
}

/// How a doubt ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Settled {
    /// By a leader: every committed entry that this server had acknowledged is in its log again.
    ByLeader,
    /// Without a leader: there is no quorum without servers in doubt. The entries that were cut may
    /// be lost.
    WithoutQuorum,
}

/// What the engine knows about doubts, its own and those of its peers.
#[derive(Debug, Default)]
pub(crate) struct Doubts {
    /// Last report of each peer that has a session.
    pub(super) peers: BTreeMap<NodeId, PeerLogState>,
    /// Content of the last heartbeat: its vote, the last entry that the leader believes this server
    /// to hold, and the last committed entry.
    pub(super) heartbeat: Option<(Vote, Option<LogId>, LogId)>,
    /// Whether this server has granted a binding vote while in doubt.
    pub(super) has_voted: bool,
    /// The doubt whose end is decided but not durable yet, and how it ends.
    pub(super) settling: Option<(Doubt, Settled)>,
}

impl Doubts {
    pub(crate) fn forget(&mut self, peer: NodeId) {
        self.peers.remove(&peer);
    }

    pub(crate) fn is_in_doubt(&self, peer: NodeId) -> bool {
        self.peers.get(&peer).is_some_and(|log_state| log_state.trust == Trust::InDoubt)
    }

    pub(crate) fn note_heartbeat(
        &mut self,
        vote: Vote,
        prev: Option<LogId>,
        commit: Option<LogId>,
    ) {
        self.heartbeat = commit.map(|commit| (vote, prev, commit));
    }
}

pub(super) fn reach_of(last: Option<LogId>) -> Reach {
    last.map_or(Reach::Empty, |last| Reach::Upto(term_of(&last), index_of(&last)))
}
