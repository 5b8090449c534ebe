//! Messages with which a node, its storage and its peers find and repair damage.
//!
//! The storage finds damage, and repairs what it can from its other files. The node adds the two
//! other sources: its state in memory, and the other servers.

use std::sync::Arc;

use bytes::Bytes;
use cronclave_history::store::{Gap, Inventory, Summary};
use serde::{Deserialize, Serialize};

use crate::codec::snapshot::SnapshotFile;
use crate::id::{LogIndex, NodeId};
use crate::state::State;

/// A request of a server to another one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Wanted {
    /// A history that reaches this entry, and has a part of this gap.
    History(LogIndex, Gap),
    /// A snapshot that covers this entry.
    Snapshot(LogIndex),
    /// The next chunk.
    More,
    /// No more chunks. This is not answered.
    Nothing,
    /// The next chunk of a history, without what the receiver has. From level 12 on.
    MoreExcept(Inventory),
    /// This snapshot from this offset on, or else one that covers the entry. From level 12 on.
    SnapshotRest(LogIndex, SnapshotFile, u64),
}

/// A part of a history or of a snapshot file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Chunk {
    /// The last entry that the whole covers.
    pub upto: LogIndex,
    /// The data.
    pub bytes: Bytes,
    /// Whether no chunk follows.
    pub is_last: bool,
}

/// The answer to a [`Wanted`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Offer {
    /// The next chunk.
    Chunk(Chunk),
    /// The server cannot help yet.
    Later,
    /// The server lacks the same data.
    Useless,
    /// The next bytes of a chunk, whose last ones follow as a `Chunk`. From level 12 on.
    Part(Bytes),
}

/// Digests of the data of a server after one entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Digests {
    /// The entry.
    pub index: LogIndex,
    /// The digest of the state.
    pub state: u32,
    /// The digest of the history, unless that has a gap or was ahead.
    pub history: Option<Summary>,
}

/// A message between servers that have both announced a [`StorageHealth`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum RepairMessage {
    /// A request in the transfer with this number.
    Ask(u64, Wanted),
    /// Its answer.
    Answer(u64, Offer),
    /// The sender's latest digests.
    Digests(Digests),
}

/// Work for the storage, in order with the changes of the history.
#[derive(Debug)]
pub enum RepairTask {
    /// Begin the transfer with this number, of what is missing. Answered by [`RepairEvent::Wants`].
    Fetch(u64),
    /// Store the next chunk of that transfer. Answered in the same way.
    Take(u64, Chunk),
    /// End the transfer. The next one continues it.
    Abort,
    /// Answer the request of another server, with [`RepairEvent::Served`].
    Serve(NodeId, u64, Wanted),
    /// Answer reads despite the gap in the history, or no longer.
    AcceptGap(bool),
    /// Calculate the digests for this state. That of the history begins after this entry.
    Digest(Arc<State>, LogIndex),
    /// Treat the whole history as a gap, since a majority has another one.
    DistrustHistory,
    /// A leader has admitted this server, and the other servers lack no data. So data that it has
    /// set aside may be deleted.
    Admitted,
    /// Assign the records in the gap to the jobs of this state, the one after this entry.
    AssignStrays(Arc<State>, LogIndex),
}

/// A report of the storage.
#[derive(Debug)]
#[non_exhaustive]
pub enum RepairEvent {
    /// The condition of the files has changed.
    Files(FileReport),
    /// Whether the history is incomplete. Reported at the start, and whenever its gap changes.
    HistoryGap(bool),
    /// The next request of the transfer with this number. With `Nothing` it has ended.
    Wants(u64, Wanted),
    /// The answer for another server.
    Served(NodeId, u64, Offer),
    /// A new snapshot is needed.
    RewriteSnapshot,
    /// The missing snapshot is durable.
    SnapshotFetched,
    /// The answer to [`RepairTask::Digest`].
    Digests(Digests),
    /// The transfer with this number has brought all that the other history has.
    Merged(u64),
    /// A thread is about to do work whose end the node would not see otherwise.
    Began(StorageWork),
    /// Long work has finished more file operations.
    Progress(StorageWork),
    /// The work that had begun is over.
    Ended(StorageWork),
}

/// A kind of work of the storage, which the node times.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StorageWork {
    /// Work on the execution history.
    History,
    /// The replacement of a damaged history.
    HistoryRepair,
    /// Work on snapshot files.
    Snapshots,
    /// A check of all files for damage.
    Check,
}

/// The condition of the files of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct FileReport {
    /// Whether the log or the snapshot has damage that is not repaired yet.
    pub is_damaged: bool,
    /// The entry whose purge frees the damaged segments.
    pub damaged_upto: Option<LogIndex>,
    /// Whether the driver has noticed a stall. The node also times the work itself.
    pub is_stalled: bool,
    /// Whether a snapshot has found no room.
    pub lacks_room: bool,
    /// How often all files were checked since the start.
    pub passes: u64,
    /// The bytes that these passes have read.
    pub bytes: u64,
    /// How often damage was found since the start.
    pub found: u64,
    /// Whether the last check could not read all files, for another reason than damage.
    pub is_unchecked: bool,
}

/// The condition of a node's storage, as its Hello reports it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StorageHealth {
    /// Whether it has damage that is not repaired yet.
    #[serde(default)]
    pub is_damaged: bool,
    /// Whether some work beside the writes of its log makes no progress.
    #[serde(default)]
    pub is_stalled: bool,
    /// Whether it waits for a snapshot, without which its Raft does not run.
    #[serde(default)]
    pub lacks_snapshot: bool,
    /// Whether its history is incomplete.
    #[serde(default)]
    pub has_gap: bool,
    /// Whether no other server has offered what that history lacks.
    #[serde(default)]
    pub is_gap_final: bool,
    /// Whether its data differs from that of another server, and no majority says which is right.
    #[serde(default)]
    pub differs: bool,
    /// Whether its last check for damage could not read all files.
    #[serde(default)]
    pub is_unchecked: bool,
}

/// Counters of a node since its start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RepairCounts {
    /// The last report on its files.
    pub files: FileReport,
    /// The digests of other servers that it has compared with its own.
    pub comparisons: u64,
    /// The number of those that differed.
    pub differences: u64,
}
