//! Carries out the commands to the history, one at a time and without waiting: [`Worker`].

mod fetching;
mod repairs;

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use cronclave_core::history::change::Change;
use cronclave_core::history::query::Query;
use cronclave_core::history::store::{HistoryError, Store, View};
use cronclave_core::id::{LogIndex, RequestId};
use cronclave_core::node::repair_io::{RepairEvent, RepairTask, StorageWork};

use self::repairs::Repairs;
use super::ArchiveEvent;
use super::free_space::{Room, Space};
use super::handle::ArchiveSnapshots;
use super::queue::{Blocks, Command, Queue, READS_MAX};
use super::transfers::{Journal, len_of};
use crate::findings::Reporter;
use crate::fs::DiskPath;
use crate::heartbeat::{Announced, Heartbeat};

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

/// Upper limit of the bytes that the database writes for a byte of changes, and in addition for
/// each group of changes: it also rewrites the pages above each record.
const WRITTEN_PER_BYTE: u64 = 4;
const WRITTEN_PER_GROUP: u64 = 1 << 20;

/// The result of a [step](Worker::step).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Progress {
    /// Changes were applied.
    Applied,
    /// Another command was carried out.
    Done,
    /// No command is queued.
    Idle,
    /// The next command waits for disk space.
    Full,
}

/// The owner of the store.
pub struct Worker {
    store: Store,
    pub(super) space: Space,
    queue: Arc<Queue>,
    /// The command that waits for disk space. It comes before the whole queue.
    held: Option<Command>,
    report: Box<dyn Fn(ArchiveEvent) + Send>,
    /// The changes that are not synced. The database loses them when it meets damage.
    uncommitted: Journal,
    /// `None` if damage is final.
    repairs: Option<Repairs>,
    /// Time of the last sync while it was idle.
    committed: Option<Duration>,
    /// Whether the disk had enough space at the last check.
    has_room: bool,
    heartbeat: Heartbeat,
    /// Set from when damage is found until the store is replaced.
    repairing: Option<Announced>,
}

impl Worker {
    /// Returns a worker that passes its results to `report`.
    pub fn new(store: Store, space: Space, report: Box<dyn Fn(ArchiveEvent) + Send>) -> Self {
        let (queue, held, uncommitted, committed) = Default::default();
        Self {
            store,
            space,
            queue,
            held,
            report,
            uncommitted,
            committed,
            has_room: true,
            repairs: None,
            heartbeat: Heartbeat::default(),
            repairing: None,
        }
    }

    /// Returns this worker, which reports its work on the data directory `dir` to `report`.
    pub(crate) fn reporting_to(mut self, dir: &DiskPath, report: Reporter) -> Self {
        let awaited = Arc::downgrade(&self.queue.awaited);
        let report = move |event| {
            // A snapshot that waits for the history makes progress as long as that does.
            if matches!(event, RepairEvent::Progress(_)) && awaited.strong_count() > 1 {
                report(RepairEvent::Progress(StorageWork::Snapshots));
            }
            report(event);
        };
        self.heartbeat = Heartbeat::new(StorageWork::History, dir, Arc::new(report));
        self
    }

    /// Returns a sender of commands.
    pub fn handle(&self) -> ArchiveSnapshots {
        ArchiveSnapshots { queue: Arc::clone(&self.queue) }
    }

    /// Returns the store.
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// Returns the idle time after which [`Worker::on_idle`] has work.
    pub(super) fn patience(&self) -> Option<Duration> {
        match self.store.needs_maintenance() {
            true => Some(MAINTAIN_AFTER),
            false => (self.store.durable() != self.store.upto()).then_some(COMMIT_AFTER),
        }
    }

    /// Carries out the next command, or repairs the store. An error is final.
    pub fn step(&mut self) -> Result<Progress, HistoryError> {
        let _observing = self.heartbeat.resume();
        let progress = self.do_next();
        if let Ok(Progress::Idle | Progress::Full) = progress {
            self.heartbeat.rest();
        }
        progress
    }

    fn do_next(&mut self) -> Result<Progress, HistoryError> {
        if self.repairing.is_none() && self.damage().is_some() {
            self.repairing = self.heartbeat.announce(StorageWork::HistoryRepair);
        }
        if !self.repair_if_possible()? {
            return Ok(Progress::Full);
        }
        self.announce_gap();
        // Only now, so that the server does not look healthy between the repair and its gap.
        self.repairing = None;
        let Some(command) = self.held.take().or_else(|| self.queue.pop()) else {
            return Ok(Progress::Idle);
        };
        let Some(mut command) = self.unless_merging(command) else { return Ok(Progress::Done) };
        // The node sees the end of a read by its answer. Changes are answered before a sync.
        let is_read = matches!(command, Command::Read { .. } | Command::Refuse { .. });
        let _announced = (!is_read).then(|| self.heartbeat.announce(StorageWork::History));
        let done = self.carry_out(&mut command);
        if matches!(done, Ok(Progress::Full) | Err(_)) {
            // Each command can be repeated: changes that the store has are skipped.
            self.held = Some(command);
        } else if let Some(repairs) = &mut self.repairs {
            repairs.in_a_row = 0;
        }
        done.or_else(|error| self.survive(error).map(|()| Progress::Done))
    }

    /// Repairs the store if it is damaged. Returns false if that has to wait for room.
    fn repair_if_possible(&mut self) -> Result<bool, HistoryError> {
        if self.damage().is_none() {
            return Ok(true);
        }
        if let Room::Short(reason) = self.space.room_for_files()? {
            self.report_room(&Room::Short(reason));
            return Ok(false);
        }
        self.repair_if_damaged()
    }

    fn carry_out(&mut self, command: &mut Command) -> Result<Progress, HistoryError> {
        if !self.fits(command)? {
            return Ok(Progress::Full);
        }
        match command {
            Command::Apply { upto, changes } => {
                self.apply(*upto, changes)?;
                if self.queue.is_far_behind() {
                    self.read_ahead(&[], None)?;
                }
                self.maintain()?;
                return Ok(Progress::Applied);
            }
            Command::Read { id, query } => self.read(*id, query)?,
            Command::Refuse { id } => {
                self.refuse(*id, format!("more than {READS_MAX} reads are waiting"));
            }
            // An answer fails only if the caller no longer waits.
            Command::View { upto, reply } => drop(reply.send(Ok(self.view(*upto)?))),
            Command::Replace { upto, blocks, len, reply } => {
                let mut done = self.replace(*upto, blocks, *len);
                if done.is_err() && self.damage().is_some() {
                    // Some blocks are used up, so the caller has to come again.
                    done = Err(HistoryError::Io(ErrorKind::ResourceBusy.into()));
                }
                let failed = done.as_ref().err().filter(|it| ends(it)).map(ToString::to_string);
                drop(reply.send(done));
                failed.map_or(Ok(()), |reason| Err(HistoryError::Stopped(reason)))?;
            }
            Command::Repair(task) => self.perform(task)?,
            Command::Conclude(check) => self.conclude(check)?,
        }
        Ok(Progress::Done)
    }

    fn apply(
        &mut self,
        upto: LogIndex,
        changes: &[(LogIndex, Change)],
    ) -> Result<(), HistoryError> {
        // A merge has applied some of the changes that waited for it.
        let changes = &changes[changes.partition_point(|it| Some(it.0) <= self.store.upto())..];
        self.store.apply(upto, changes)?;
        (self.report)(ArchiveEvent::Kept { upto });
        self.uncommitted.add(changes);
        if self.uncommitted.len >= COMMIT_LEN { self.commit() } else { Ok(()) }
    }

    /// Does the work that no command asks for. `now` is the time on a monotonic clock.
    pub fn on_idle(&mut self, now: Duration) -> Result<(), HistoryError> {
        let _announced = self.heartbeat.announce(StorageWork::History);
        let _observing = self.heartbeat.begin_task();
        self.catch_up(now).or_else(|error| self.survive(error))
    }

    fn catch_up(&mut self, now: Duration) -> Result<(), HistoryError> {
        let is_due = self.committed.is_none_or(|at| now >= at + COMMIT_EVERY);
        if self.look_for_room(0)? == Room::Enough && is_due {
            self.committed = Some(now);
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
            && !self.is_merging()
            && self.space.room(MAINTENANCE_LEN).map_err(HistoryError::Io)? == Room::Enough
        {
            self.store.maintain()?;
        }
        Ok(())
    }

    fn commit(&mut self) -> Result<(), HistoryError> {
        self.store.commit()?;
        self.uncommitted = Journal::default();
        Ok(())
    }

    /// Syncs the applied changes, unless the disk is full: the database would wait for space in the
    /// middle of the work, and nothing could be read. The log keeps the changes until there is
    /// space.
    pub(super) fn commit_if_room(&mut self) -> Result<(), HistoryError> {
        match self.look_for_room(0)? {
            Room::Enough => self.commit(),
            Room::Short(_) => Ok(()),
        }
    }

    /// Checks whether `len` bytes of changes fit on the disk. Reports it when that changes.
    fn look_for_room(&mut self, len: u64) -> Result<Room, HistoryError> {
        let room = self.space.room(written_for(len)).map_err(HistoryError::Io)?;
        self.report_room(&room);
        Ok(room)
    }

    fn report_room(&mut self, room: &Room) {
        let has_room = *room == Room::Enough;
        if std::mem::replace(&mut self.has_room, has_room) != has_room {
            match room {
                Room::Enough => {
                    tracing::info!("the disk has space for the execution history again");
                }
                Room::Short(reason) => {
                    tracing::warn!("the disk has no space for the execution history: {reason}");
                }
            }
            (self.report)(ArchiveEvent::Room(room.clone()));
        }
    }

    /// Reads executions. A final error goes to the caller as well.
    fn read(&self, id: RequestId, query: &Query) -> Result<(), HistoryError> {
        if !self.store.gap().is_empty() && self.repairs.as_ref().is_some_and(|it| !it.accepts_gap) {
            self.refuse(id, "this server is repairing its copy: ask another one".to_owned());
            return Ok(());
        }
        match self.store.page(query) {
            Ok(page) => {
                (self.report)(ArchiveEvent::Read { id, page: Ok(page) });
                Ok(())
            }
            Err(error) => {
                if self.repairs.is_none() {
                    self.refuse(id, error.to_string());
                }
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
        let is_synced = self.store.durable() >= Some(upto);
        assert!(is_synced, "the history is synced before a snapshot lets the log be purged");
        self.store.view()
    }

    fn replace(
        &mut self,
        upto: LogIndex,
        blocks: &mut Blocks,
        len: u64,
    ) -> Result<(), HistoryError> {
        if let Room::Short(reason) = self.space.room(written_for(len)).map_err(HistoryError::Io)? {
            if self.skip_copy(upto, len)? {
                return Ok(());
            }
            return Err(HistoryError::Io(io::Error::new(ErrorKind::StorageFull, reason)));
        }
        self.store.replace(upto, &mut blocks.0)?;
        self.uncommitted = Journal::default();
        Ok(())
    }

    fn refuse(&self, id: RequestId, reason: String) {
        (self.report)(ArchiveEvent::Read { id, page: Err(reason) });
    }

    /// Returns whether the disk has space for `command`. If not, reads are answered from the store
    /// and the held changes, and other servers get what the store has.
    fn fits(&mut self, command: &Command) -> Result<bool, HistoryError> {
        let changes = match command {
            Command::Apply { changes, .. } => &changes[..],
            Command::View { .. }
            | Command::Conclude(_)
            | Command::Repair(RepairTask::DistrustHistory | RepairTask::AssignStrays(..)) => &[],
            Command::Read { .. }
            | Command::Refuse { .. }
            | Command::Replace { .. }
            | Command::Repair(_) => {
                return Ok(true);
            }
        };
        let Room::Short(reason) = self.look_for_room(len_of(changes))? else { return Ok(true) };
        self.read_ahead(changes, Some(&format!("the disk is full: {reason}")))?;
        while let Some(task) = self.queue.pop_request_of_peer() {
            self.perform(&task)?;
        }
        Ok(false)
    }

    pub(super) fn fail(&self, reason: String) {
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

/// Returns the most bytes that the database writes for `len` bytes of changes.
fn written_for(len: u64) -> u64 {
    len.saturating_mul(WRITTEN_PER_BYTE).saturating_add(WRITTEN_PER_GROUP)
}

/// Whether the archive cannot continue after this error of replacing the history.
fn ends(error: &HistoryError) -> bool {
    match error {
        HistoryError::Block(_) | HistoryError::NewerFormat { .. } => false,
        HistoryError::Io(error) => {
            !matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::ResourceBusy)
        }
        HistoryError::Damaged(_) | HistoryError::Stopped(_) => true,
    }
}
