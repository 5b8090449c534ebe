//! The execution history on disk, and the thread that owns it: [`Archive`].
//!
//! | file | what |
//! |---|---|
//! | `history/history.redb` | the ended executions, see [`Store`] |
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
//! - Every disk error except a lack of space is final: it is reported once, and the thread ends.

mod free_space;
mod handle;
mod held_reads;
mod inspect;
mod queue;
#[cfg(target_os = "linux")]
mod thread;
mod waiting_file;
mod worker;

#[cfg(test)]
mod tests;

use std::io;
use std::panic::catch_unwind;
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
use self::waiting_file::{Patience, WaitingFile};
#[doc(hidden)]
pub use self::worker::{Progress, Worker};
#[cfg(target_os = "linux")]
pub use self::{inspect::inspect, thread::Archive};
use super::files::{create_dir, forget_cached};
use super::names::HISTORY_DIR;
use crate::fs::{DiskPath, File, Mode, at};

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
    let dir = data_dir.join(HISTORY_DIR);
    let path = dir.join(HISTORY_FILE);
    let file = create(&dir, &path).map_err(ArchiveError::Io)?;
    let patience = Patience::default();
    let space = Space::of_file(path.clone(), patience.clone()).map_err(ArchiveError::Io)?;
    // The database panics on some damage.
    let opened = catch_unwind(|| Store::open(WaitingFile::new(file, patience), limits));
    let path = path.to_path_buf();
    let damaged = |reason| ArchiveError::Damaged { path: path.clone(), reason };
    let store = match opened {
        Ok(Ok(store)) => store,
        Ok(Err(HistoryError::Io(error))) => return Err(ArchiveError::Io(error)),
        Ok(Err(HistoryError::NewerFormat { found, known })) => {
            return Err(ArchiveError::NewerFormat { path, found, known });
        }
        Ok(Err(HistoryError::Damaged(reason))) => return Err(damaged(reason)),
        Ok(Err(error @ (HistoryError::Block(_) | HistoryError::Stopped(_)))) => {
            return Err(ArchiveError::Io(at(&path, io::Error::other(error))));
        }
        Err(_panic) => return Err(damaged("the database failed while it was read".into())),
    };
    Ok((store, space))
}

/// Moves a damaged history out of the way, and returns its new path.
///
/// # Errors
/// If it cannot be renamed.
#[doc(hidden)]
#[cfg(target_os = "linux")]
pub fn put_aside(data_dir: &Path) -> io::Result<PathBuf> {
    put_aside_at(&DiskPath::real(data_dir))
}

/// Like `put_aside`, in any file system.
#[doc(hidden)]
pub fn put_aside_at(data_dir: &DiskPath) -> io::Result<PathBuf> {
    let (path, aside) =
        (data_dir.join(HISTORY_DIR).join(HISTORY_FILE), data_dir.join("damaged-history.redb"));
    path.rename(&aside)?;
    Ok(aside.to_path_buf())
}

/// Opens the file of the history, and creates it and its directory if necessary.
fn create(dir: &DiskPath, path: &DiskPath) -> io::Result<File> {
    create_dir(dir)?;
    let file = path.open(Mode::Create)?;
    dir.sync_dir()?;
    forget_cached(&file)?;
    Ok(file)
}
