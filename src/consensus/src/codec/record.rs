//! Records of the log on disk: [`Record`], and the data read back from it at start, [`Recovered`].
//!
//! One log stores everything that a node must remember: Raft's vote and entries, and the node's own
//! data (its pledge, its cluster, and whatever the application adds as opaque bytes). So a
//! single sync makes everything durable that one turn of the node has written.
//!
//! The log knows the index and the term of an entry. All other contents belong to the module that
//! writes them.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::snapshot::{HEADER_LEN, SnapshotFile};
use crate::id::{LogIndex, Term};

/// One record of the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Record {
    /// Raft's vote. The last one counts. Written by `consensus`.
    Vote(Bytes),
    /// A Raft entry. Its index follows that of the entry before it, or is the first in the log, or
    /// is the one named by [`Record::Reset`].
    Entry {
        /// The index of the entry.
        index: LogIndex,
        /// The term in which it was proposed.
        term: Term,
        /// The encoded entry, written by `consensus`.
        body: Bytes,
    },
    /// Deletes all entries from `from` on, because they conflicted with the leader's.
    Truncate {
        /// The first deleted entry.
        from: LogIndex,
    },
    /// All entries up to and including `upto` are covered by a snapshot and are no longer needed.
    Purge {
        /// The last entry that may be removed.
        upto: LogIndex,
        /// Its log id, written by `consensus`.
        body: Bytes,
    },
    /// The log continues at `next`, after a snapshot that is ahead of it. All earlier entries are
    /// void.
    Reset {
        /// The index of the next entry.
        next: LogIndex,
    },
    /// The last committed entry, written by `consensus`. It is only a hint, and never a reason to
    /// sync.
    Committed(Bytes),
    /// A change of the node's own data. At a start, these are replayed in order after the last
    /// [`Record::Checkpoint`].
    Local(Bytes),
    /// All of the node's own data. Earlier [`Record::Local`]s are no longer needed.
    Checkpoint(Bytes),
    /// Recovery has cut bytes that may have been synced and acknowledged. This stays valid through
    /// restarts until [`Record::Settled`]. Only recovery writes it.
    Doubt(Doubt),
    /// Ends the last [`Record::Doubt`]: lost entries, if there were any, are in the log again, or
    /// no server has them.
    Settled,
}

impl Record {
    /// Returns whether the record is only a hint, which needs no sync and may be lost.
    pub fn is_hint(&self) -> bool {
        matches!(self, Self::Committed(_))
    }
}

/// The end of a log that was cut at a start. It was either half written when the node died, or was
/// complete and then damaged before a later record confirmed that it was synced. The two cases
/// cannot be distinguished.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Doubt {
    /// First entry that may have been lost. The number of lost entries is unknown: at most as many
    /// as fit into `len` bytes.
    pub next: LogIndex,
    /// Number of the segment that was cut last.
    pub segment: u64,
    /// The offset of the first byte that was cut, in bytes from the start of the segment.
    pub offset: u64,
    /// Number of bytes that were cut.
    pub len: u64,
}

/// A snapshot of the replicated state: its file, and the parts of it that are held in memory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Snapshot {
    /// The file, which may also contain the history.
    pub file: SnapshotFile,
    /// Description of what the snapshot covers, written by `consensus`.
    pub meta: Bytes,
    /// The state, written by the state machine.
    pub data: Bytes,
}

impl Snapshot {
    /// Returns the last entry that the snapshot covers.
    pub fn index(&self) -> LogIndex {
        self.file.index
    }

    /// Returns whether no history follows the state, which has `state_len` bytes.
    pub(crate) fn ends_with_state(&self, state_len: u64) -> bool {
        self.file.len == (HEADER_LEN + self.meta.len()) as u64 + state_len
    }
}

/// Contents of a data directory at start, after incomplete ends were cut.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recovered {
    /// The last [`Record::Vote`].
    pub vote: Option<Bytes>,
    /// The last [`Record::Committed`].
    pub committed: Option<Bytes>,
    /// The body of the last [`Record::Purge`].
    pub purged: Option<Bytes>,
    /// The entries after the purged ones, in order and without gaps: index, term and body.
    pub entries: Vec<(LogIndex, Term, Bytes)>,
    /// The newest snapshot that is complete.
    pub snapshot: Option<Snapshot>,
    /// The last [`Record::Checkpoint`].
    pub checkpoint: Option<Bytes>,
    /// Every [`Record::Local`] after that checkpoint, in order.
    pub locals: Vec<Bytes>,
    /// What was cut at this start or an earlier one, unless [`Record::Settled`] came after it.
    pub doubt: Option<Doubt>,
}
