//! Messages between servers.
//!
//! Every request carries an [`RpcId`], which its sender never uses twice for the same peer within
//! one process lifetime; the reply repeats it. A reply is sent in the session in which its request
//! arrived, or not at all.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::types::{Entry, LogId, SnapshotMeta, Vote};
use crate::id::NodeId;

/// Number that the sender gave to a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RpcId(pub u64);

/// Priority of waiting messages, highest first, so that a heartbeat does not wait for a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lane {
    /// Votes, heartbeats and all replies. They are small and go first.
    Control,
    /// Log entries.
    Append,
    /// Snapshots.
    Bulk,
}

/// A message between two engines.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Message {
    /// Request for a vote.
    Vote {
        /// Number of the request.
        rpc: RpcId,
        /// Whether this is a pre-vote or a binding vote.
        ballot: Ballot,
        /// The candidate's vote.
        vote: Vote,
        /// The candidate's last log entry.
        last: Option<LogId>,
        /// Whether the leader asked the candidate to run (leadership transfer), so that the lease
        /// of that leader does not count.
        transfer: bool,
    },
    /// Reply to [`Message::Vote`].
    VoteReply {
        /// Number of the request.
        rpc: RpcId,
        /// The voter's vote.
        vote: Vote,
        /// Whether the vote was granted.
        granted: bool,
        /// The voter's last log entry.
        last: Option<LogId>,
    },
    /// Leadership transfer to another server.
    Transfer {
        /// Number of the request.
        rpc: RpcId,
        /// The leader's vote.
        vote: Vote,
        /// The server that is to become leader.
        to: NodeId,
        /// Last log entry that this server must have.
        last: Option<LogId>,
    },
    /// Reply to [`Message::Transfer`].
    TransferReply {
        /// Number of the request.
        rpc: RpcId,
        /// Reason if the server does not take over.
        refused: Option<TransferRefused>,
    },
    /// Heartbeat of the leader.
    Heartbeat {
        /// Number of the request.
        rpc: RpcId,
        /// The leader's vote.
        vote: Vote,
        /// Last entry that the follower holds, as far as the leader knows.
        prev: Option<LogId>,
        /// Last committed entry.
        commit: Option<LogId>,
    },
    /// Reply to [`Message::Heartbeat`].
    HeartbeatReply {
        /// Number of the request.
        rpc: RpcId,
        /// Result of the heartbeat.
        outcome: Appended,
    },
    /// New log entries.
    Append {
        /// Number of the request.
        rpc: RpcId,
        /// The leader's vote.
        vote: Vote,
        /// The log entry before the first one of `entries`.
        prev: Option<LogId>,
        /// The entries.
        entries: Vec<Entry>,
        /// Last committed entry.
        commit: Option<LogId>,
    },
    /// Reply to [`Message::Append`], sent when the entries are durable.
    AppendReply {
        /// Number of the request.
        rpc: RpcId,
        /// Result of the append.
        outcome: Appended,
        /// After a conflict: some entries of the follower's log in their order, up to its last one.
        /// They show the leader where to continue. Older versions do not send them.
        #[serde(default, rename = "samples@2")]
        samples: Option<Vec<LogId>>,
    },
    /// Start of a snapshot transfer.
    SnapshotBegin {
        /// Number of the request. The chunks and their acknowledgements carry it too.
        rpc: RpcId,
        /// The leader's vote.
        vote: Vote,
        /// Last log entry and membership that the snapshot covers.
        meta: SnapshotMeta,
        /// Length of the snapshot in bytes.
        len: u64,
        /// CRC-32C of the whole snapshot.
        crc: u32,
    },
    /// One chunk of a snapshot.
    SnapshotChunk {
        /// Number of the snapshot's request.
        rpc: RpcId,
        /// Position of the chunk in the snapshot, in bytes.
        offset: u64,
        /// The bytes.
        data: Bytes,
    },
    /// Acknowledgement of the part of a snapshot that has arrived.
    SnapshotAck {
        /// Number of the snapshot's request.
        rpc: RpcId,
        /// Number of bytes received so far.
        received: u64,
        /// Number of bytes after these that may be sent. Older versions do not say, and accept
        /// 1 MiB.
        #[serde(default, rename = "window@2")]
        window: Option<u64>,
    },
    /// End of a snapshot transfer.
    SnapshotReply {
        /// Number of the snapshot's request.
        rpc: RpcId,
        /// The follower's vote once the snapshot is installed, or `None` if it was not usable.
        installed: Option<Vote>,
    },
}

/// Kind of a vote request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Ballot {
    /// Pre-vote: asks whether the voter would grant its vote. Binds nobody.
    Pre,
    /// Binding vote.
    Binding,
}

/// Result of an append or a heartbeat.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Appended {
    /// The entries are durable in the follower's log.
    Success,
    /// The follower's log has no entry, or another one, at the position before the new entries.
    Conflict,
    /// The follower has seen a higher vote.
    HigherVote(Vote),
}

/// Reason why a server does not take over leadership.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TransferRefused {
    /// Its vote is no longer the one that the leader named.
    VoteChanged {
        /// The vote that the leader named.
        expected: Vote,
        /// The server's own vote.
        actual: Vote,
    },
    /// Its durable log does not reach the entry that the leader named.
    LogNotFlushed {
        /// The entry that the leader named.
        expected: Option<LogId>,
        /// The last durable entry of the server.
        actual: Option<LogId>,
    },
}

impl Message {
    /// Returns the lane in which the message is sent.
    pub fn lane(&self) -> Lane {
        match self {
            Self::Vote { .. }
            | Self::VoteReply { .. }
            | Self::Transfer { .. }
            | Self::TransferReply { .. }
            | Self::Heartbeat { .. }
            | Self::HeartbeatReply { .. }
            | Self::AppendReply { .. }
            | Self::SnapshotAck { .. }
            | Self::SnapshotReply { .. } => Lane::Control,
            Self::Append { .. } => Lane::Append,
            Self::SnapshotBegin { .. } | Self::SnapshotChunk { .. } => Lane::Bulk,
        }
    }
}
