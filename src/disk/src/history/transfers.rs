//! The two ends of a transfer for a repair: [`Source`] and [`Target`].

use std::io;

use cronclave_core::codec::snapshot::{Header, SnapshotFile};
use cronclave_core::history::change::Change;
use cronclave_core::id::LogIndex;
use cronclave_core::node::repair_io::Chunk;
use cronclave_history::store::{Export, HistoryError, Import, ROW_OVERHEAD, Store, View};

use crate::files::damage;
use crate::snapshot_files::SnapshotFiles;

/// Bytes of a snapshot in one chunk.
const CHUNK_LEN: usize = 128 << 10;

/// The data that another server is fetching.
pub(super) enum Source {
    History(Box<View>, Export),
    /// A snapshot, and the offset of the next chunk.
    Snapshot(SnapshotFiles, SnapshotFile, u64),
}

impl Source {
    pub(super) fn next_chunk(&mut self) -> Result<Chunk, HistoryError> {
        match self {
            Self::History(view, export) => {
                let bytes = view.next_block(export)?;
                Ok(Chunk {
                    upto: view.upto().unwrap_or_default(),
                    bytes,
                    is_last: export.is_done(),
                })
            }
            Self::Snapshot(files, file, at) => {
                let bytes = files.read(*file, *at, CHUNK_LEN).map_err(HistoryError::Io)?;
                *at += bytes.len() as u64;
                Ok(Chunk { upto: file.index, bytes, is_last: *at >= file.len })
            }
        }
    }
}

/// The data that this server is fetching.
pub(super) enum Target {
    History(Box<NewHistory>),
    Snapshot(Box<NewSnapshot>),
}

/// The history of another server, as far as it has arrived.
pub(super) struct NewHistory {
    /// `None` until the first chunk.
    pub(super) store: Option<Store>,
    pub(super) import: Import,
    /// The entry that this server had applied when it asked, and the changes since then.
    pub(super) asked_at: LogIndex,
    pub(super) since: Journal,
}

/// The snapshot of another server, as far as it has arrived.
pub(super) struct NewSnapshot {
    pub(super) files: SnapshotFiles,
    /// The entry that it has to cover.
    pub(super) least: LogIndex,
    pub(super) received: Option<(SnapshotFile, u64)>,
}

impl NewSnapshot {
    /// Writes a chunk. After the last one, checks the file and gives it its name.
    pub(super) fn take(&mut self, Chunk { bytes, is_last, .. }: &Chunk) -> io::Result<()> {
        let first = || Header::decode(bytes).map(|it| (it.file(), 0)).map_err(damage);
        let (file, at) = self.received.map_or_else(first, Ok)?;
        if file.index < self.least || at >= file.len {
            return Err(damage("it is not the requested snapshot"));
        }
        self.received = Some((file, at + bytes.len() as u64));
        self.files.receive(file, at, bytes)?;
        if *is_last {
            self.files.verify(file).map(drop).map_err(damage)?;
            self.files.install(file)?;
        }
        Ok(())
    }
}

/// Changes that may have to be applied to another store too.
#[derive(Default)]
pub(super) struct Journal {
    pub(super) changes: Vec<(LogIndex, Change)>,
    /// Their approximate size.
    pub(super) len: u64,
}

impl Journal {
    pub(super) fn add(&mut self, changes: &[(LogIndex, Change)]) {
        self.len += len_of(changes);
        self.changes.extend_from_slice(changes);
    }
}

/// Returns the approximate size of the changes in bytes.
pub(super) fn len_of(changes: &[(LogIndex, Change)]) -> u64 {
    let len = |change: &Change| match change {
        Change::Put(execution) => {
            ROW_OVERHEAD + (execution.output.len() + execution.reason.len()) as u64
        }
        Change::Forget(_) | Change::Rename { .. } => ROW_OVERHEAD,
        Change::Did(_) => 4 * ROW_OVERHEAD,
    };
    changes.iter().map(|(_, change)| len(change)).sum()
}
