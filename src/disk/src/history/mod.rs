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
mod held_reads;
mod inspect;
mod queue;
mod thread;
mod waiting_file;

#[cfg(test)]
mod tests;

use std::fs::{DirBuilder, File, OpenOptions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, sync_channel};
use std::thread::{Builder, JoinHandle};

use bytes::Bytes;
use cronclave_core::history::change::Change;
use cronclave_core::history::query::{Page, Query};
use cronclave_core::history::retention::Limits;
use cronclave_core::history::store::{HistoryError, Store, View};
use cronclave_core::id::{LogIndex, RequestId};
use cronclave_handle::counters::Gauge;
use cronclave_process::exit::{ExitClass, ExitError};
use redb::backends::FileBackend;

pub use self::free_space::{RESERVE_LEN, Room, Space};
pub use self::inspect::{Depth, HistorySummary, inspect};
pub use self::queue::{ArchiveStopped, READS_MAX};
use self::queue::{Command, Queue};
use self::thread::Worker;
use self::waiting_file::{Patience, WaitingFile};
use super::files::{at, forget_cached, sync_dir};
use super::names::HISTORY_DIR;
use super::snapshot_files::{Blocks, PutBlock};
use super::snapshots::History;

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

impl ArchiveError {
    /// Returns the exit class of this error.
    pub fn exit_class(&self) -> ExitClass {
        match self {
            Self::Io(_) | Self::NewerFormat { .. } => ExitClass::Environment,
            Self::Damaged { .. } => ExitClass::Damaged,
        }
    }
}

impl From<ArchiveError> for ExitError {
    fn from(error: ArchiveError) -> Self {
        error.exit_class().error(error.to_string())
    }
}

const REPAIR: &str = "Move this file away and start again: the history is then restored from the \
                      newest snapshot and the log, or fetched from the other servers";

/// Opens the history in the data directory `data_dir`, which is already locked, or creates an empty
/// one. The names of new files are synced when this returns.
///
/// # Errors
/// If the file is damaged or of a newer version, or cannot be read or written.
pub fn open(data_dir: &Path, limits: Limits) -> Result<(Store, Space), ArchiveError> {
    let dir = data_dir.join(HISTORY_DIR);
    let path = dir.join(HISTORY_FILE);
    let file = create(data_dir, &dir, &path).map_err(ArchiveError::Io)?;
    // The database panics on some damage. On a separate thread, that becomes an error.
    let patience = Patience::default();
    let space = Space::of_file(path.clone(), patience.clone()).map_err(ArchiveError::Io)?;
    let opening = Builder::new().name("cronclave-archive".into()).spawn(move || {
        let backend = FileBackend::new(file).map_err(redb::Error::from)?;
        Store::open(WaitingFile::new(backend, patience), limits)
    });
    let opened = opening.map_err(ArchiveError::Io)?.join();
    let damaged = |reason| ArchiveError::Damaged { path: path.clone(), reason };
    let store = match opened {
        Ok(Ok(store)) => store,
        Ok(Err(HistoryError::Io(error))) => return Err(ArchiveError::Io(at(&path, error))),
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
pub fn put_aside(data_dir: &Path) -> io::Result<PathBuf> {
    let (path, aside) =
        (data_dir.join(HISTORY_DIR).join(HISTORY_FILE), data_dir.join("damaged-history.redb"));
    std::fs::rename(&path, &aside).map_err(|error| at(&path, error))?;
    Ok(aside)
}

/// Opens the file of the history, and creates it and its directory if necessary.
fn create(data_dir: &Path, dir: &Path, path: &Path) -> io::Result<File> {
    match DirBuilder::new().mode(0o700).create(dir) {
        Ok(()) => sync_dir(data_dir)?,
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
        Err(error) => return Err(at(dir, error)),
    }
    let mut options = OpenOptions::new();
    let file = options.read(true).write(true).create(true).truncate(false).mode(0o600);
    let file = file.open(path).map_err(|error| at(path, error))?;
    sync_dir(dir)?;
    forget_cached(&file).map_err(|error| at(path, error))?;
    Ok(file)
}

/// The thread that owns the history. It ends when it is stopped, or after an error that it has
/// reported.
#[derive(Debug)]
pub struct Archive {
    /// Last log entry that the history contained at the start.
    found: Option<LogIndex>,
    queue: Arc<Queue>,
    patience: Patience,
    thread: JoinHandle<()>,
    bytes: Arc<Gauge>,
}

impl Archive {
    /// Starts the thread. It calls `report` with its results, in the order of its commands. After
    /// [`ArchiveEvent::Failed`] it never calls it again.
    ///
    /// # Errors
    /// If the system cannot start a thread.
    pub fn start(
        store: Store,
        space: Space,
        report: Box<dyn Fn(ArchiveEvent) + Send>,
    ) -> io::Result<Self> {
        let queue = Arc::new(Queue::default());
        let patience = space.patience();
        patience.begin();
        let found = store.upto();
        let bytes = Arc::new(Gauge::default());
        let worker = Worker::new(store, space, Arc::clone(&queue), report, Arc::clone(&bytes));
        let thread = Builder::new().name("cronclave-archive".into()).spawn(|| worker.run())?;
        Ok(Self { found, queue, patience, thread, bytes })
    }

    /// Returns the last entry whose changes the history contained at the start.
    pub fn found(&self) -> Option<LogIndex> {
        self.found
    }

    /// Returns the size of the history in bytes, as its limit counts them.
    pub fn bytes(&self) -> Arc<Gauge> {
        Arc::clone(&self.bytes)
    }

    /// Queues the changes of the history by the entries up to `upto`. Answered by
    /// [`ArchiveEvent::Kept`].
    ///
    /// # Errors
    /// If the thread has ended.
    pub fn apply(
        &self,
        upto: LogIndex,
        changes: Vec<(LogIndex, Change)>,
    ) -> Result<(), ArchiveStopped> {
        self.queue.push(Command::Apply { upto, changes })
    }

    /// Requests executions. Answered by [`ArchiveEvent::Read`], with an error if more than
    /// [`READS_MAX`] reads are queued.
    ///
    /// # Errors
    /// If the thread has ended.
    pub fn read(&self, id: RequestId, query: Query) -> Result<(), ArchiveStopped> {
        self.queue.push(Command::Read { id, query })
    }

    /// Lets the file change to a format that versions before 0.6.0 cannot read.
    #[doc(hidden)]
    pub fn allow_migration(&self) {
        self.queue.may_migrate.store(true, Ordering::Relaxed);
    }

    /// Returns a handle for creating snapshots of the history, and for replacing it by one.
    pub fn snapshots(&self) -> ArchiveSnapshots {
        ArchiveSnapshots { queue: Arc::clone(&self.queue) }
    }

    /// Waits until everything in the queue is processed and synced, and the file is closed. Changes
    /// for which the disk has no space are left to the log.
    pub fn stop(self) {
        self.queue.close();
        self.patience.end();
        if self.thread.join().is_err() {
            tracing::error!("the thread of the execution history has failed");
        }
    }
}

/// Creates snapshots of the history, and replaces it by one, from any thread.
#[derive(Clone, Debug)]
pub struct ArchiveSnapshots {
    queue: Arc<Queue>,
}

impl ArchiveSnapshots {
    /// Requests a view of the history after everything in the queue is applied, which has to end
    /// with the changes of the entry `upto`. Does not wait.
    ///
    /// # Errors
    /// If the thread has ended.
    pub fn view(&self, upto: LogIndex) -> Result<PendingView, ArchiveStopped> {
        let (reply, answer) = sync_channel(1);
        self.queue.push(Command::View { upto, reply })?;
        Ok(PendingView(answer))
    }

    /// Replaces the history by the blocks of a history up to `upto`, completely or not at all, and
    /// waits until that is synced. The blocks have `len` bytes. See [`Store::replace`].
    ///
    /// # Errors
    /// As [`Store::replace`], with [`ErrorKind::StorageFull`] if they do not fit on the disk, or if
    /// the thread has ended. The thread continues only after the errors that the blocks do not fit
    /// or are not a history.
    pub fn replace(
        &self,
        upto: LogIndex,
        len: u64,
        blocks: impl Iterator<Item = io::Result<Bytes>> + Send + 'static,
    ) -> Result<(), HistoryError> {
        let (reply, answer) = sync_channel(1);
        let blocks = queue::Blocks(Box::new(blocks));
        self.queue.push(Command::Replace { upto, blocks, len, reply }).map_err(|_| stopped())?;
        answer.recv().map_err(|_| stopped())?
    }
}

impl History for ArchiveSnapshots {
    fn export(&self, index: LogIndex, put: PutBlock<'_>) -> io::Result<Option<LogIndex>> {
        let asked = self.view(index).map_err(io::Error::other)?;
        let view = asked.wait().map_err(io_error)?;
        view.export(put).map_err(io_error)?;
        Ok(view.upto())
    }

    fn export_if_small(&self, index: LogIndex, put: PutBlock<'_>) -> io::Result<Option<LogIndex>> {
        let view = self.view(index).map_err(io::Error::other)?.wait().map_err(io_error)?;
        if view.is_large() {
            return Ok(None);
        }
        view.export(put).map_err(io_error)?;
        Ok(view.upto())
    }

    fn replace(&self, blocks: Blocks) -> io::Result<()> {
        let upto = blocks.upto();
        let upto =
            upto.ok_or_else(|| io::Error::other("the snapshot contains no execution history"))?;
        let len = blocks.len();
        Self::replace(self, upto, len, blocks).map_err(io_error)
    }
}

/// Converts an error, and keeps the kind of a system error.
fn io_error(error: HistoryError) -> io::Error {
    match error {
        HistoryError::Io(error) => error,
        error @ (HistoryError::NewerFormat { .. }
        | HistoryError::Damaged(_)
        | HistoryError::Block(_)
        | HistoryError::Stopped(_)) => io::Error::other(error),
    }
}

/// A view that was requested.
#[derive(Debug)]
pub struct PendingView(Receiver<Result<View, HistoryError>>);

impl PendingView {
    /// Waits for the view. Its content is synced.
    ///
    /// # Errors
    /// If the thread ends first.
    pub fn wait(self) -> Result<View, HistoryError> {
        self.0.recv().map_err(|_| stopped())?
    }
}

fn stopped() -> HistoryError {
    HistoryError::Stopped(ArchiveStopped.to_string())
}
