//! The execution history on disk, and the thread that owns it: [`Archive`].
//!
//! | file | what |
//! |---|---|
//! | `history/history.redb` | the ended executions, see [`Store`] |
//! | `history/history.sums` | the checksums of its pages |
//! | `history/new.*` | a history that is being rebuilt |
//! | `history/damaged` | exists from when damage is found until it is repaired |
//!
//! [`open`] opens the file in the data directory, which is already locked. [`Archive::start`]
//! passes it to a thread, which processes its commands in order: it applies changes, reads pages,
//! and answers with [`ArchiveEvent`]s. Queued changes are applied together, so a thread that falls
//! behind catches up. Applied changes are synced every few minutes if it is idle, after much was
//! written, and when somebody asks for it. The log still has everything that is not synced. While
//! the thread is far behind, reads of one job's executions do not wait for the queued changes.
//!
//! A full disk does not end the node. The thread checks the free space before it writes, holds
//! changes back until there is enough, and meanwhile answers reads from the store and from the held
//! changes. If the space is gone by the time the database writes, the thread waits. The node passes
//! on only a limited amount of changes that are not applied yet. Beyond that, it neither starts
//! runs nor commits results.
//!
//! **Invariants**
//! - A page contains every change that was passed on before the page was requested.
//! - Every disk error except a lack of space and damage is final: it is reported once, and the
//!   thread ends. Only a history that was opened with the other files of its node repairs damage.

mod checked_file;
mod checksums;
mod files;
mod free_space;
mod handle;
mod held_reads;
mod inspect;
mod overlay;
mod queue;
mod replay;
#[cfg(target_os = "linux")]
mod thread;
mod transfers;
mod waiting_file;
mod worker;

#[cfg(test)]
mod repair_tests;
#[cfg(test)]
mod tests;

use std::io;
use std::path::{Path, PathBuf};

use cronclave_core::history::query::Page;
use cronclave_core::history::retention::Limits;
use cronclave_core::history::store::{HistoryError, Store};
use cronclave_core::id::{LogIndex, RequestId};
use cronclave_core::node::io::Input;

pub use self::free_space::{RESERVE_LEN, Room, Space};
pub use self::handle::{ArchiveSnapshots, PendingView};
pub use self::inspect::{Depth, HistorySummary, inspect_at};
pub use self::queue::{ArchiveStopped, READS_MAX};
use self::waiting_file::Patience;
#[doc(hidden)]
pub use self::worker::{Progress, Worker};
pub(crate) use self::{checked_file::PageCheck, files::HistoryFiles};
#[cfg(target_os = "linux")]
pub use self::{inspect::inspect, thread::Archive};
use crate::fs::{DiskPath, at};

/// File name of the history, in its directory.
pub const HISTORY_FILE: &str = "history.redb";

/// An event of the archive.
#[derive(Clone, Debug, PartialEq)]
pub enum ArchiveEvent {
    /// All changes up to and including this entry are applied.
    Kept {
        /// The last entry whose changes are applied.
        upto: LogIndex,
    },
    /// The answer to a read.
    Read {
        /// ID of the request.
        id: RequestId,
        /// The executions, or why they could not be read.
        page: Result<Page, String>,
    },
    /// The disk has no space for changes, or has space again. Reported when that changes.
    Room(Room),
    /// The disk has failed, or its data is damaged. The thread has ended.
    Failed {
        /// The reason, for people.
        reason: String,
    },
}

impl From<ArchiveEvent> for Input {
    fn from(event: ArchiveEvent) -> Self {
        match event {
            ArchiveEvent::Kept { upto } => Self::HistoryKept { upto },
            ArchiveEvent::Read { id, page } => Self::HistoryRead { id, page },
            ArchiveEvent::Room(Room::Enough) => Self::HistoryRoom(None),
            ArchiveEvent::Room(Room::Short(reason)) => Self::HistoryRoom(Some(reason)),
            ArchiveEvent::Failed { reason } => {
                Self::DiskFailed { reason: format!("execution history: {reason}") }
            }
        }
    }
}

/// Reason why the history cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum ArchiveError {
    /// The system returned an error. The source names the path and the cause.
    #[error("cannot use data-dir: {0}")]
    Io(#[source] io::Error),
    /// A newer version has written the file. No execution in it was changed.
    #[error(
        "{} has format {found}, but this version supports only format {known}: install a later \
         version",
        path.display()
    )]
    NewerFormat {
        /// The file.
        path: PathBuf,
        /// Format of the file.
        found: u32,
        /// The newest format that this version can read.
        known: u32,
    },
    /// The file is damaged.
    #[error("{} is damaged: {reason}. {REPAIR}", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// Description of the damage.
        reason: String,
    },
}

const REPAIR: &str = "Move this file away and start again: the history is then restored from the \
                      newest snapshot and the log, or fetched from the other servers";

/// Opens the history in the data directory `data_dir`, which is already locked, or creates an empty
/// one. The names of new files are synced when this returns.
///
/// # Errors
/// If the file is damaged or of a newer version, or cannot be read or written.
#[cfg(target_os = "linux")]
pub fn open(data_dir: &Path, limits: Limits) -> Result<(Store, Space), ArchiveError> {
    open_at(&DiskPath::real(data_dir), limits)
}

/// Like `open`, in any file system.
#[doc(hidden)]
pub fn open_at(data_dir: &DiskPath, limits: Limits) -> Result<(Store, Space), ArchiveError> {
    let path = files::path_in(data_dir);
    files::open(&path, limits, &Patience::default())
        .map_err(|error| ArchiveError::new(&path, error))
}

impl ArchiveError {
    fn new(path: &DiskPath, error: HistoryError) -> Self {
        let path = path.to_path_buf();
        match error {
            HistoryError::Io(error) => Self::Io(error),
            HistoryError::NewerFormat { found, known } => Self::NewerFormat { path, found, known },
            HistoryError::Damaged(reason) => Self::Damaged { path, reason },
            HistoryError::Block(_) | HistoryError::Stopped(_) => {
                Self::Io(at(&path, io::Error::other(error)))
            }
        }
    }
}

/// Moves a damaged history out of the way, and returns its new path.
///
/// # Errors
/// If it cannot be renamed.
#[doc(hidden)]
#[cfg(target_os = "linux")]
pub fn put_aside(data_dir: &Path) -> io::Result<PathBuf> {
    files::put_aside(&DiskPath::real(data_dir))
}
