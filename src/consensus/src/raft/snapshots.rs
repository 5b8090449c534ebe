//! Tasks with snapshot files that an engine gives to its driver: [`SnapshotTask`], answered by
//! [`SnapshotDone`].
//!
//! A snapshot is a file and may be large. The engine only holds its name ([`SnapshotFile`]) and,
//! during a transfer, a few chunks. The owner of the files does the rest outside of the engine's
//! turns: it encodes the state, checks files, and decodes the state in a received one.
//!
//! **Invariants**
//! - Tasks begin in the order in which the engine gives them out. A [`SnapshotTask::Build`] may
//!   take long, and later tasks may overtake it.
//! - Every task except [`SnapshotTask::Close`] and [`SnapshotTask::Discard`] is answered once.

use std::fmt;
use std::io::{self, Read};
use std::sync::{Arc, Mutex};

use bytes::Bytes;

use super::channels::lock;
use super::machine::Machine;
use crate::codec::DecodeError;
use crate::codec::memory_snapshots::MemorySnapshots;
use crate::codec::snapshot::{History, SnapshotFile};
use crate::codec::value::pieces::Put;
use crate::id::LogIndex;

/// Number of a task with snapshot files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TaskId(pub u64);

/// State of a new snapshot, which is encoded outside of the engine's turn.
pub struct SnapshotSource {
    /// Encoded description of what the snapshot covers, for
    /// [`crate::codec::record::Snapshot::meta`].
    pub meta: Bytes,
    /// The last entry that the snapshot covers.
    pub index: LogIndex,
    needs_history: bool,
    write: Box<Write>,
}

type Write = dyn Fn(Put<'_>) -> io::Result<()> + Send;

impl SnapshotSource {
    /// Returns the source of a snapshot up to `index`, whose state `encode` returns.
    pub fn new(meta: Bytes, index: LogIndex, encode: impl Fn() -> Bytes + Send + 'static) -> Self {
        Self { meta, index, needs_history: true, write: Box::new(move |put| put(&encode())) }
    }

    pub(crate) fn of<M: Machine>(
        meta: Bytes,
        index: LogIndex,
        state: M,
        needs_history: bool,
    ) -> Self {
        let needs_history = needs_history || !state.may_omit_history();
        Self { meta, index, needs_history, write: Box::new(move |put| state.write_snapshot(put)) }
    }

    /// Returns whether the file has to contain the history: a follower waits for it, or there are
    /// too few other servers to repair a lost one. Otherwise the driver may just sync the history,
    /// and answer with [`SnapshotDone::BuiltWithoutHistory`].
    pub fn needs_history(&self) -> bool {
        self.needs_history
    }

    /// Returns the state as bytes, the same each time. This may take long.
    pub fn encode(&self) -> Bytes {
        let mut all = Vec::new();
        let written = self.write(&mut |piece| io::Write::write_all(&mut all, piece));
        written.expect("a state can always be encoded");
        all.into()
    }

    /// Passes the same bytes to `put`, in pieces.
    ///
    /// # Errors
    /// The error of `put`.
    pub fn write(&self, put: &mut dyn FnMut(&[u8]) -> io::Result<()>) -> io::Result<()> {
        (self.write)(put)
    }
}

impl fmt::Debug for SnapshotSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SnapshotSource(upto {})", self.index)
    }
}

/// Decodes the state in a received snapshot, and keeps it until the snapshot is installed.
pub struct Restore {
    decode: Box<Decode>,
}

type Decode = dyn FnOnce(&mut dyn Read) -> Result<(), DecodeError> + Send;

impl Restore {
    /// Returns a decoder that uses `decode`, and the slot that receives its result.
    pub fn new<M: Send + 'static>(
        decode: impl FnOnce(&[u8]) -> Result<M, DecodeError> + Send + 'static,
    ) -> (Self, Slot<M>) {
        Self::reading(|source| {
            let mut data = Vec::new();
            source.read_to_end(&mut data).map_err(unreadable)?;
            decode(&data)
        })
    }

    pub(crate) fn of<M: Machine>() -> (Self, Slot<M>) {
        Self::reading(|source| M::read_snapshot(source).map_err(unreadable))
    }

    fn reading<M: Send + 'static>(
        decode: impl FnOnce(&mut dyn Read) -> Result<M, DecodeError> + Send + 'static,
    ) -> (Self, Slot<M>) {
        let slot = Slot { state: Arc::new(Mutex::new(None)) };
        let filled = slot.clone();
        let decode = move |source: &mut dyn Read| {
            *lock(&filled.state) = Some(decode(source)?);
            Ok(())
        };
        (Self { decode: Box::new(decode) }, slot)
    }

    /// Decodes `data`. This may take long.
    ///
    /// # Errors
    /// If the bytes are not a valid state.
    pub fn decode(self, mut data: &[u8]) -> Result<(), DecodeError> {
        self.read(&mut data)
    }

    /// Like [`Restore::decode`], for the bytes up to the end of `source`.
    ///
    /// # Errors
    /// If the bytes cannot be read, or are not a valid state.
    pub fn read(self, source: &mut dyn Read) -> Result<(), DecodeError> {
        (self.decode)(source)
    }
}

/// Returns the error for a state that cannot be read.
pub(crate) fn unreadable(error: io::Error) -> DecodeError {
    DecodeError { what: "snapshot of the state", reason: error.to_string() }
}

impl fmt::Debug for Restore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Restore")
    }
}

/// Holds a decoded state until it is installed.
pub struct Slot<M> {
    state: Arc<Mutex<Option<M>>>,
}

impl<M> Slot<M> {
    /// Takes the state out, if it is decoded already.
    pub fn take(&self) -> Option<M> {
        lock(&self.state).take()
    }
}

impl<M> fmt::Debug for Slot<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Slot")
    }
}

impl<M> Clone for Slot<M> {
    fn clone(&self) -> Self {
        Self { state: Arc::clone(&self.state) }
    }
}

/// A task with snapshot files.
#[derive(Debug)]
pub enum SnapshotTask {
    /// Write a snapshot to a new file, with the history as of its index or later. Make
    /// the history durable first, then the snapshot. Afterwards the other files may be deleted.
    /// Answered by [`SnapshotDone::Built`].
    Build(SnapshotSource),
    /// Read a part of a file. The file stays readable until [`SnapshotTask::Close`]. Answered by
    /// [`SnapshotDone::Read`].
    Read {
        /// The file to read.
        file: SnapshotFile,
        /// Start of the part, in bytes.
        offset: u64,
        /// Length of the part. Only the last part of the file may be shorter.
        len: usize,
    },
    /// The file is not read any more. Not answered.
    Close {
        /// The file to close.
        file: SnapshotFile,
    },
    /// Write a part of a snapshot that is being received; it needs no sync. The part at offset 0
    /// starts the file, and any other unfinished one is dropped. Answered by
    /// [`SnapshotDone::Received`].
    Receive {
        /// The file to write.
        file: SnapshotFile,
        /// Position of the part. Everything before it has already been received.
        offset: u64,
        /// The bytes of the part.
        data: Bytes,
    },
    /// Check that the received snapshot is complete and is the expected one, and decode its state.
    /// Answered by [`SnapshotDone::Verified`].
    Verify {
        /// The file to check.
        file: SnapshotFile,
        /// Expected description of what the snapshot covers.
        meta: Bytes,
        /// Decoder for the state.
        restore: Restore,
    },
    /// Make the received snapshot durable under its name, then durably replace the
    /// history by the one in the snapshot. Afterwards the other files may be deleted. The snapshot
    /// has been verified before. Answered by [`SnapshotDone::Installed`].
    Install {
        /// The file to install.
        file: SnapshotFile,
    },
    /// Drop what was received of this snapshot. Does nothing if it was installed. Not answered.
    Discard {
        /// The file to drop.
        file: SnapshotFile,
    },
}

/// Result of a [`SnapshotTask`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SnapshotDone {
    /// The snapshot is durable under this name.
    Built(SnapshotFile),
    /// The part that was read, or `None` if the file is gone or cannot be read.
    Read(Option<Bytes>),
    /// The part is written. After an error the whole received part of the snapshot is dropped.
    Received(Result<(), String>),
    /// The snapshot is complete and its state is decoded. After an error the snapshot is dropped.
    Verified(Result<(), String>),
    /// The snapshot is durable, and its history is in place.
    Installed,
    /// The snapshot is durable under this name, and the history is durable outside of it. Such a
    /// file is never sent.
    BuiltWithoutHistory(SnapshotFile),
}

impl SnapshotTask {
    /// Carries out the task on files in memory, where `history` is the current history.
    /// Returns `None` if the task is not answered.
    pub fn perform(self, files: &mut MemorySnapshots, history: &History) -> Option<SnapshotDone> {
        Some(match self {
            Self::Build(source) => {
                let state = source.encode();
                let file = files.build(source.index, &source.meta, &state, history);
                match source.needs_history || !history.blocks.is_empty() {
                    true => SnapshotDone::Built(file),
                    false => SnapshotDone::BuiltWithoutHistory(file),
                }
            }
            Self::Read { file, offset, len } => SnapshotDone::Read(files.read(file, offset, len)),
            Self::Close { file } => {
                files.close(file);
                return None;
            }
            Self::Receive { file, offset, data } => {
                SnapshotDone::Received(files.receive(file, offset, &data))
            }
            Self::Verify { file, meta, restore } => {
                let verified = match files.verify(file) {
                    Ok(read) if read.meta == meta => {
                        restore.decode(&read.data).map_err(|error| error.to_string())
                    }
                    Ok(_) => Err("it is not the announced snapshot".to_owned()),
                    Err(damage) => Err(damage.to_string()),
                };
                if verified.is_err() {
                    files.discard(file);
                }
                SnapshotDone::Verified(verified)
            }
            Self::Install { file } => {
                files.install(file);
                SnapshotDone::Installed
            }
            Self::Discard { file } => {
                files.discard(file);
                return None;
            }
        })
    }
}

/// Generator of task ids. Clones share one sequence.
#[derive(Clone, Default)]
pub(crate) struct TaskIds {
    last: Arc<Mutex<u64>>,
}

impl TaskIds {
    pub(crate) fn draw(&self) -> TaskId {
        let mut last = lock(&self.last);
        *last += 1;
        TaskId(*last)
    }
}
