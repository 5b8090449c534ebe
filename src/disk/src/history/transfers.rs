//! The two ends of a transfer for a repair: [`Source`], and [`Merge`] or [`NewSnapshot`].

use std::collections::VecDeque;
use std::io;

use cronclave_core::codec::snapshot::{Header, SnapshotFile};
use cronclave_core::history::change::Change;
use cronclave_core::id::LogIndex;
use cronclave_core::node::repair_io::{Chunk, Wanted};
use cronclave_history::store::{Export, HistoryError, Import, Inventory, ROW_OVERHEAD, View};

use crate::files::damage;
use crate::snapshot_files::SnapshotFiles;

/// Bytes of a snapshot in one chunk.
const CHUNK_LEN: usize = 128 << 10;

/// The data that another server is fetching.
pub(super) enum Source {
    /// A history, with the last inventory of the receiver. Version 0.7.0 sends none.
    History(Box<(View, Export)>, Option<Inventory>),
    /// A snapshot, and the offset of the next chunk.
    Snapshot(SnapshotFiles, SnapshotFile, u64),
}

impl Source {
    pub(super) fn next_chunk(&mut self) -> Result<Chunk, HistoryError> {
        match self {
            Self::History(history, inventory) => {
                let (view, export) = &mut **history;
                let bytes = match inventory {
                    Some(inventory) => view.next_differences(export, inventory)?,
                    None => view.next_block(export)?,
                };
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

/// The history of another server, as far as it is merged into that of this server.
#[derive(Default)]
pub(super) struct Merge {
    pub(super) import: Import,
    /// The changes that wait meanwhile, each group with its last entry: two histories can be
    /// compared only at the same entry.
    pub(super) waiting: VecDeque<(LogIndex, Vec<(LogIndex, Change)>)>,
    /// Their approximate size.
    pub(super) waiting_len: u64,
}

/// The snapshot of another server, as far as it has arrived.
pub(super) struct NewSnapshot {
    pub(super) files: SnapshotFiles,
    /// The entry that it has to cover.
    pub(super) least: LogIndex,
    pub(super) received: Option<(SnapshotFile, u64)>,
}

impl NewSnapshot {
    /// Returns the first request of a transfer.
    pub(super) fn wanted(&self) -> Wanted {
        let rest = |(file, at)| Wanted::SnapshotRest(self.least, file, at);
        self.received.map_or(Wanted::Snapshot(self.least), rest)
    }

    /// Writes a chunk. After the last one, checks the file and gives it its name. After an error,
    /// the next transfer begins anew.
    pub(super) fn take(&mut self, Chunk { bytes, is_last, .. }: &Chunk) -> io::Result<()> {
        // A sender that has another file than the requested one begins with its header.
        let (first, received) = (Header::decode(bytes), self.received.take());
        let first = first.map(|it| (it.file(), 0));
        let (file, at) = first.or_else(|error| received.ok_or_else(|| damage(error)))?;
        if file.index < self.least || at >= file.len {
            return Err(damage("it is not the requested snapshot"));
        }
        self.files.receive(file, at, bytes)?;
        if *is_last {
            self.files.verify(file).map(drop).map_err(damage)?;
            return self.files.install(file);
        }
        self.received = Some((file, at + bytes.len() as u64));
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
