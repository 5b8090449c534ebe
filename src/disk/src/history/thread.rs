//! The thread of the archive: [`Worker`].

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use cronclave_core::history::change::Change;
use cronclave_core::history::query::Query;
use cronclave_core::history::store::{HistoryError, ROW_OVERHEAD, Store, View};
use cronclave_core::id::{LogIndex, RequestId};
use cronclave_handle::counters::Gauge;

use super::ArchiveEvent;
use super::free_space::{Room, Space};
use super::queue::{Blocks, Command, Next, Pause, Queue, READS_MAX};

/// Idle time after which applied changes are synced.
const COMMIT_AFTER: Duration = Duration::from_secs(1);

/// Shortest time between two such syncs. Each writes some hundred kilobytes, even for one run.
const COMMIT_EVERY: Duration = Duration::from_secs(300);

/// Idle time between two steps of the store's maintenance, in which the log has the disk.
const MAINTAIN_AFTER: Duration = Duration::from_millis(20);

/// Free space that one such step needs.
const MAINTENANCE_LEN: u64 = 8 << 20;

/// After about this many bytes of changes they are synced at once, so that only little of the log
/// has to be applied again after a crash, and the database can reuse its space.
const COMMIT_LEN: u64 = 16 << 20;

/// Pause after a transaction, in which the changes for the next one gather. A transaction copies
/// each page that it changes, so a large one costs less for each change. A read ends the pause.
const GATHERS_FOR: Duration = Duration::from_millis(400);

/// Pause before a full disk is checked again.
const FULL_PAUSE: Duration = Duration::from_millis(200);

/// Upper limit of the bytes that the database writes for a byte of changes, and in addition for
/// each group of changes: it also rewrites the pages above each record.
const WRITTEN_PER_BYTE: u64 = 4;
const WRITTEN_PER_GROUP: u64 = 1 << 20;

/// Whether the thread continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Flow {
    On,
    End,
}

/// State of the thread.
pub(super) struct Worker {
    store: Store,
    space: Space,
    queue: Arc<Queue>,
    report: Box<dyn Fn(ArchiveEvent) + Send>,
    /// Size of the store in bytes, shared with other threads.
    bytes: Arc<Gauge>,
    /// Approximate size of the changes that are not synced.
    uncommitted: u64,
    /// Time of the last sync.
    committed: Option<Instant>,
    /// Whether the disk had enough space at the last check.
    has_room: bool,
}

impl Worker {
    pub(super) fn new(
        store: Store,
        space: Space,
        queue: Arc<Queue>,
        report: Box<dyn Fn(ArchiveEvent) + Send>,
        bytes: Arc<Gauge>,
    ) -> Self {
        let worker = Self {
            store,
            space,
            queue,
            report,
            bytes,
            uncommitted: 0,
            committed: None,
            has_room: true,
        };
        worker.count();
        worker
    }

    fn count(&self) {
        self.bytes.set(usize::try_from(self.store.bytes()).unwrap_or(usize::MAX));
    }

    pub(super) fn run(mut self) {
        match self.work() {
            // Callers that wait for a command left in the queue get an error.
            Ok(()) => self.queue.stop(),
            Err(error) => self.fail(error.to_string()),
        }
    }

    fn work(&mut self) -> Result<(), HistoryError> {
        loop {
            let patience = match self.store.needs_maintenance() {
                true => Some(MAINTAIN_AFTER),
                false => (self.store.durable() != self.store.upto()).then_some(COMMIT_AFTER),
            };
            match self.queue.next(patience) {
                Next::Command(Command::Apply { upto, changes }) => {
                    if self.wait_for_room(&changes)? == Flow::End {
                        return Ok(());
                    }
                    self.apply(upto, &changes)?;
                    if self.queue.is_far_behind() {
                        self.read_ahead(&[], None)?;
                    }
                    self.maintain()?;
                    self.queue.gather(GATHERS_FOR);
                }
                Next::Command(Command::Read { id, query }) => self.read(id, &query)?,
                Next::Command(Command::Refuse { id }) => {
                    self.refuse(id, format!("more than {READS_MAX} reads are waiting"));
                }
                Next::Command(Command::View { upto, reply }) => {
                    if self.wait_for_room(&[])? == Flow::End {
                        return Ok(());
                    }
                    // It fails only if the caller no longer waits.
                    let _ = reply.send(Ok(self.view(upto)?));
                }
                Next::Command(Command::Replace { upto, blocks, len, reply }) => {
                    let done = self.replace(upto, blocks, len);
                    let failed = done.as_ref().err().filter(|error| ends(error));
                    let failed = failed.map(ToString::to_string);
                    // It fails only if the caller no longer waits.
                    let _ = reply.send(done);
                    if let Some(reason) = failed {
                        return Err(HistoryError::Stopped(reason));
                    }
                }
                Next::Idle => self.on_idle()?,
                Next::Closed => {
                    self.commit_if_room()?;
                    return Ok(());
                }
            }
        }
    }

    fn apply(
        &mut self,
        upto: LogIndex,
        changes: &[(LogIndex, Change)],
    ) -> Result<(), HistoryError> {
        self.store.apply(upto, changes)?;
        self.count();
        (self.report)(ArchiveEvent::Kept { upto });
        self.uncommitted += len_of(changes);
        if self.uncommitted >= COMMIT_LEN { self.commit() } else { Ok(()) }
    }

    fn on_idle(&mut self) -> Result<(), HistoryError> {
        let is_due = self.committed.is_none_or(|at| at.elapsed() >= COMMIT_EVERY);
        if self.look_for_room(0)? == Room::Enough && is_due {
            self.commit()?;
        }
        self.maintain()
    }

    /// Does a step of the store's maintenance, if there is any and the disk has space for it.
    fn maintain(&mut self) -> Result<(), HistoryError> {
        if self.queue.may_migrate.load(Ordering::Relaxed) {
            self.store.allow_migration();
        }
        if self.store.needs_maintenance()
            && self.space.room(MAINTENANCE_LEN).map_err(HistoryError::Io)? == Room::Enough
        {
            self.store.maintain()?;
            self.count();
        }
        Ok(())
    }

    fn commit(&mut self) -> Result<(), HistoryError> {
        self.store.commit()?;
        self.committed = Some(Instant::now());
        self.uncommitted = 0;
        Ok(())
    }

    /// Syncs the applied changes, unless the disk is full: the database would wait for space in the
    /// middle of the work, and nothing could be read. The log keeps the changes until there is
    /// space.
    fn commit_if_room(&mut self) -> Result<(), HistoryError> {
        match self.look_for_room(0)? {
            Room::Enough => self.commit(),
            Room::Short(_) => Ok(()),
        }
    }

    /// Checks whether `len` bytes of changes fit on the disk. Reports it when that changes.
    fn look_for_room(&mut self, len: u64) -> Result<Room, HistoryError> {
        let needed = len.saturating_mul(WRITTEN_PER_BYTE).saturating_add(WRITTEN_PER_GROUP);
        let room = self.space.room(needed).map_err(HistoryError::Io)?;
        let has_room = room == Room::Enough;
        if std::mem::replace(&mut self.has_room, has_room) != has_room {
            match &room {
                Room::Enough => {
                    tracing::info!("the disk has space for the execution history again");
                }
                Room::Short(reason) => {
                    tracing::warn!("the disk has no space for the execution history: {reason}");
                }
            }
            (self.report)(ArchiveEvent::Room(room.clone()));
        }
        Ok(room)
    }

    /// Reads executions. An error here is final, so it goes to the caller as well.
    fn read(&self, id: RequestId, query: &Query) -> Result<(), HistoryError> {
        match self.store.page(query) {
            Ok(page) => {
                (self.report)(ArchiveEvent::Read { id, page: Ok(page) });
                Ok(())
            }
            Err(error) => {
                self.refuse(id, error.to_string());
                Err(error)
            }
        }
    }

    /// Answers the queued reads before their turn. `first` are changes that come before the whole
    /// queue. A read that needs more than the store and the queued executions gets the `refusal`,
    /// or waits without one.
    fn read_ahead(
        &self,
        first: &[(LogIndex, Change)],
        refusal: Option<&str>,
    ) -> Result<(), HistoryError> {
        let mut answered = BTreeSet::new();
        for read in self.queue.reads(first) {
            let id = read.id;
            match (read.query(&self.store)?, refusal) {
                (Some(query), _) => self.read(id, &query)?,
                (None, Some(refusal)) => self.refuse(id, refusal.to_owned()),
                (None, None) => continue,
            }
            answered.insert(id);
        }
        self.queue.remove(&answered);
        Ok(())
    }

    /// Returns a view of the history. All changes up to `upto` have to be in the queue before this
    /// command.
    fn view(&mut self, upto: LogIndex) -> Result<View, HistoryError> {
        self.store.apply(upto, &[])?;
        self.commit()?;
        self.store.view()
    }

    fn replace(&mut self, upto: LogIndex, blocks: Blocks, len: u64) -> Result<(), HistoryError> {
        let needed = len.saturating_mul(WRITTEN_PER_BYTE).saturating_add(WRITTEN_PER_GROUP);
        if let Room::Short(reason) = self.space.room(needed).map_err(HistoryError::Io)? {
            return Err(HistoryError::Io(io::Error::new(ErrorKind::StorageFull, reason)));
        }
        self.store.replace(upto, blocks.0)?;
        self.count();
        self.uncommitted = 0;
        Ok(())
    }

    fn refuse(&self, id: RequestId, reason: String) {
        (self.report)(ArchiveEvent::Read { id, page: Err(reason) });
    }

    /// Waits until `changes` fit on the disk, or no more commands will come: held changes then stay
    /// in the log. Meanwhile, reads are answered from the store and the held changes.
    fn wait_for_room(&mut self, changes: &[(LogIndex, Change)]) -> Result<Flow, HistoryError> {
        loop {
            let reason = match self.look_for_room(len_of(changes))? {
                Room::Enough => return Ok(Flow::On),
                Room::Short(reason) => reason,
            };
            self.read_ahead(changes, Some(&format!("the disk is full: {reason}")))?;
            if self.queue.pause(FULL_PAUSE) == Pause::Closed {
                return Ok(Flow::End);
            }
        }
    }

    fn fail(&self, reason: String) {
        self.queue.stop();
        (self.report)(ArchiveEvent::Failed { reason });
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        // Callers that wait for an answer get an error.
        self.queue.stop();
        // The database panics on some damage.
        if std::thread::panicking() {
            self.fail("the thread of the execution history has failed".into());
        }
    }
}

/// Whether the archive cannot continue after this error of replacing the history.
fn ends(error: &HistoryError) -> bool {
    match error {
        HistoryError::Block(_) | HistoryError::NewerFormat { .. } => false,
        HistoryError::Io(error) => error.kind() != ErrorKind::StorageFull,
        HistoryError::Damaged(_) | HistoryError::Stopped(_) => true,
    }
}

/// Returns the approximate size of the changes in bytes.
fn len_of(changes: &[(LogIndex, Change)]) -> u64 {
    let len = |change: &Change| match change {
        Change::Put(row) => ROW_OVERHEAD + (row.output.len() + row.reason.len()) as u64,
        Change::Forget(_) | Change::Rename { .. } => ROW_OVERHEAD,
        Change::Did(_) => 4 * ROW_OVERHEAD,
    };
    changes.iter().map(|(_, change)| len(change)).sum()
}
