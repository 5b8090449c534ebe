//! The thread that runs the [`Worker`] of the history: [`Archive`].

use std::io;
use std::sync::Arc;
use std::thread::{Builder, JoinHandle};
use std::time::{Duration, Instant};

use cronclave_core::history::change::Change;
use cronclave_core::history::query::Query;
use cronclave_core::history::store::{HistoryError, Store};
use cronclave_core::id::{LogIndex, RequestId};
use cronclave_handle::counters::Gauge;

use super::ArchiveEvent;
use super::free_space::Space;
use super::handle::ArchiveSnapshots;
use super::queue::{ArchiveStopped, Next, Pause};
use super::waiting_file::Patience;
use super::worker::{Progress, Worker};
use crate::fs::waiting_for_descriptors;

/// Pause after a transaction, in which the changes for the next one gather. A transaction copies
/// each page that it changes, so a large one costs less for each change. A read ends the pause.
const GATHERS_FOR: Duration = Duration::from_millis(400);

/// Pause before a full disk is checked again.
const FULL_PAUSE: Duration = Duration::from_millis(200);

/// The thread that owns the history. It ends when it is stopped, or after an error that it has
/// reported.
#[derive(Debug)]
pub struct Archive {
    /// Last log entry that the history contained at the start.
    found: Option<LogIndex>,
    handle: ArchiveSnapshots,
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
        Self::run(Worker::new(store, space, report))
    }

    /// Starts the thread for `worker`.
    #[doc(hidden)]
    pub fn run(mut worker: Worker) -> io::Result<Self> {
        let (store, patience) = (worker.store(), worker.space.patience());
        patience.begin();
        let found = store.upto();
        let bytes = Arc::new(Gauge::default());
        bytes.set(usize::try_from(store.bytes()).unwrap_or(usize::MAX));

        let (handle, gauge) = (worker.handle(), Arc::clone(&bytes));
        let thread = Builder::new().name("cronclave-archive".into()).spawn(move || {
            if let Err(error) = waiting_for_descriptors(|| run(&mut worker, &gauge)) {
                worker.fail(error.to_string());
            }
        })?;
        Ok(Self { found, handle, patience, thread, bytes })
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
        self.handle.apply(upto, changes)
    }

    /// Requests executions. Answered by [`ArchiveEvent::Read`], with an error if more than
    /// [`READS_MAX`](super::READS_MAX) reads are queued.
    ///
    /// # Errors
    /// If the thread has ended.
    pub fn read(&self, id: RequestId, query: Query) -> Result<(), ArchiveStopped> {
        self.handle.read(id, query)
    }

    /// Lets the file change to a format that versions before 0.6.0 cannot read.
    #[doc(hidden)]
    pub fn allow_migration(&self) {
        self.handle.allow_migration();
    }

    /// Returns a handle for creating snapshots of the history, and for replacing it by one.
    pub fn snapshots(&self) -> ArchiveSnapshots {
        self.handle.clone()
    }

    /// Waits until everything in the queue is processed and synced, and the file is closed. Changes
    /// for which the disk has no space are left to the log.
    pub fn stop(self) {
        self.handle.queue.close();
        self.patience.end();
        if self.thread.join().is_err() {
            tracing::error!("the thread of the execution history has failed");
        }
    }
}

/// Lets `worker` work until its queue is closed, and publishes the size of its store in `bytes`.
fn run(worker: &mut Worker, bytes: &Gauge) -> Result<(), HistoryError> {
    let (queue, started) = (worker.handle().queue, Instant::now());
    loop {
        let progress = worker.step()?;
        bytes.set(usize::try_from(worker.store().bytes()).unwrap_or(usize::MAX));
        match progress {
            Progress::Applied => queue.gather(GATHERS_FOR),
            // Held changes stay in the log.
            Progress::Full if queue.pause(FULL_PAUSE) == Pause::Closed => return Ok(()),
            Progress::Done | Progress::Full => {}
            Progress::Idle => match queue.wait(worker.patience()) {
                Next::Command => {}
                Next::Idle => worker.on_idle(started.elapsed())?,
                Next::Closed => return worker.commit_if_room(),
            },
        }
    }
}
