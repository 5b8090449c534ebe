//! Sends commands to the history from any thread: [`ArchiveSnapshots`].

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, sync_channel};

use bytes::Bytes;
use cronclave_core::history::change::Change;
use cronclave_core::history::query::Query;
use cronclave_core::history::store::{HistoryError, View};
use cronclave_core::id::{LogIndex, RequestId};
use cronclave_core::node::repair_io::RepairTask;

use super::checked_file::{CheckedFile, PageCheck};
use super::queue::{self, ArchiveStopped, Command, Queue};
use crate::findings::locked;
use crate::snapshot_files::{Blocks, PutBlock};
use crate::snapshot_tasks::History;

/// Creates snapshots of the history, and replaces it by one, from any thread.
#[derive(Clone, Debug)]
pub struct ArchiveSnapshots {
    pub(super) queue: Arc<Queue>,
}

impl ArchiveSnapshots {
    /// Queues the changes by the entries up to `upto`.
    #[doc(hidden)]
    pub fn apply(
        &self,
        upto: LogIndex,
        changes: Vec<(LogIndex, Change)>,
    ) -> Result<(), ArchiveStopped> {
        self.queue.push(Command::Apply { upto, changes })
    }

    /// Queues a task of a repair.
    #[doc(hidden)]
    pub fn repair(&self, task: RepairTask) -> Result<(), ArchiveStopped> {
        self.queue.push(Command::Repair(task))
    }

    pub(crate) fn begin_check(&self) -> Option<PageCheck> {
        locked(&self.queue.file).clone().map(PageCheck::new)
    }

    pub(crate) fn end_check(&self, check: PageCheck) {
        // It fails only if the node is ending.
        if check.has_suspects() {
            let _ = self.queue.push(Command::Conclude(check));
        }
    }

    /// Returns `view` as the history for a snapshot.
    #[doc(hidden)]
    pub fn source(&self, view: View) -> impl History + use<> {
        Viewed(view, locked(&self.queue.file).clone())
    }

    /// Queues a read.
    #[doc(hidden)]
    pub fn read(&self, id: RequestId, query: Query) -> Result<(), ArchiveStopped> {
        self.queue.push(Command::Read { id, query })
    }

    /// Lets the file change to a format that versions before 0.6.0 cannot read.
    #[doc(hidden)]
    pub fn allow_migration(&self) {
        self.queue.may_migrate.store(true, Ordering::Relaxed);
    }

    /// Requests a view of the history after everything in the queue is applied, which has to end
    /// with the changes of the entry `upto`. Does not wait.
    ///
    /// # Errors
    /// If the thread has ended.
    pub fn view(&self, upto: LogIndex) -> Result<PendingView, ArchiveStopped> {
        let (reply, answer) = sync_channel(1);
        self.queue.push(Command::View { upto, reply })?;
        Ok(PendingView { answer, _awaited: Arc::clone(&self.queue.awaited) })
    }

    /// Replaces the history by the blocks of a history up to `upto`, completely or not at all, and
    /// waits until that is synced. The blocks have `len` bytes. See `Store::replace`.
    ///
    /// # Errors
    /// As `Store::replace`, with [`io::ErrorKind::StorageFull`] if they do not fit on the disk, or
    /// if the thread has ended. The thread continues only after the errors that the blocks do not
    /// fit or are not a history.
    pub fn replace(
        &self,
        upto: LogIndex,
        len: u64,
        blocks: impl Iterator<Item = io::Result<Bytes>> + Send + 'static,
    ) -> Result<(), HistoryError> {
        let _awaited = Arc::clone(&self.queue.awaited);
        self.begin_replace(upto, len, blocks)?.recv().map_err(|_| stopped())?
    }

    /// Like [`ArchiveSnapshots::replace`], but returns the channel for the result at once.
    #[doc(hidden)]
    pub fn begin_replace(
        &self,
        upto: LogIndex,
        len: u64,
        blocks: impl Iterator<Item = io::Result<Bytes>> + Send + 'static,
    ) -> Result<Receiver<Result<(), HistoryError>>, HistoryError> {
        let (reply, answer) = sync_channel(1);
        let blocks = queue::Blocks(Box::new(blocks));
        self.queue.push(Command::Replace { upto, blocks, len, reply }).map_err(|_| stopped())?;
        Ok(answer)
    }
}

/// A view, and its file if that is repaired after damage.
struct Viewed(View, Option<CheckedFile>);

impl History for Viewed {
    fn export(&self, _index: LogIndex, put: PutBlock<'_>) -> io::Result<Option<LogIndex>> {
        match (self.0.export(put), &self.1) {
            // The database stops after damage that any thread has met.
            (Err(error @ (HistoryError::Damaged(_) | HistoryError::Stopped(_))), Some(file)) => {
                if let HistoryError::Damaged(reason) = &error {
                    file.note_damage(reason.clone());
                }
                Err(io::Error::new(io::ErrorKind::ResourceBusy, error))
            }
            (exported, _) => exported.map(|()| self.0.upto()).map_err(io_error),
        }
    }

    fn export_if_small(&self, index: LogIndex, put: PutBlock<'_>) -> io::Result<Option<LogIndex>> {
        if self.0.is_large() { Ok(None) } else { self.export(index, put) }
    }

    fn replace(&self, _blocks: Blocks) -> io::Result<()> {
        Err(io::Error::other("a view of the execution history cannot be changed"))
    }
}

impl History for ArchiveSnapshots {
    fn export(&self, index: LogIndex, put: PutBlock<'_>) -> io::Result<Option<LogIndex>> {
        let view = self.view(index).map_err(io::Error::other)?.wait().map_err(io_error)?;
        self.source(view).export(index, put)
    }

    fn export_if_small(&self, index: LogIndex, put: PutBlock<'_>) -> io::Result<Option<LogIndex>> {
        let view = self.view(index).map_err(io::Error::other)?.wait().map_err(io_error)?;
        self.source(view).export_if_small(index, put)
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
pub struct PendingView {
    answer: Receiver<Result<View, HistoryError>>,
    _awaited: Arc<()>,
}

impl PendingView {
    /// Returns the view if it is ready.
    #[doc(hidden)]
    pub fn poll(&self) -> Option<Result<View, HistoryError>> {
        self.answer.try_recv().ok()
    }

    /// Waits for the view. Its content is synced.
    ///
    /// # Errors
    /// If the thread ends first.
    pub fn wait(self) -> Result<View, HistoryError> {
        self.answer.recv().map_err(|_| stopped())?
    }
}

fn stopped() -> HistoryError {
    HistoryError::Stopped(ArchiveStopped.to_string())
}
