//! The thread that writes the log: [`Disk`].

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, TrySendError, sync_channel};
use std::thread::{Builder, JoinHandle};
use std::time::{Duration, Instant};

use cronclave_core::codec::record::Record;
use cronclave_core::codec::superblock::SYNC_EVERY;
use cronclave_core::id::{ClusterId, WriteId};
use cronclave_process::process_limits::First;

use super::fs::waiting_for_descriptors;
use super::log_files::{LogFiles, WriteError};

/// Number of groups that can wait. A node has one in flight, so more are a bug of the caller.
const WAITING_MAX: usize = 64;

/// Idle time after which the log is marked as synced, so that later damage is never taken for the
/// result of a crash.
const SEAL_AFTER: Duration = Duration::from_millis(100);

/// Pause before a write to a full disk is retried.
const FULL_PAUSE: Duration = Duration::from_millis(200);

/// An event of the disk.
#[derive(Debug)]
pub enum DiskEvent {
    /// A write is durable, or has failed for good.
    Written(Completion),
    /// The disk is full: nothing is lost, and nothing more becomes durable. Reported once, until
    /// [`DiskEvent::Free`].
    Full {
        /// The path and the number of bytes that are needed, for people.
        reason: String,
    },
    /// There is space again. The waiting writes are done.
    Free,
}

/// Result of a write.
#[derive(Debug)]
pub struct Completion {
    /// ID of the write.
    pub write: WriteId,
    /// Whether it is durable, or why nothing can be written any more.
    pub result: io::Result<()>,
}

/// Error for a write that is not accepted: the thread has stopped after an error that it has
/// reported, or too many writes are queued.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the disk thread accepts no more writes")]
pub struct DiskStopped;

/// The thread that owns the files of the log. It ends when this is dropped and the queue is
/// processed.
#[derive(Debug)]
pub struct Disk {
    sender: SyncSender<Order>,
    stopping: Arc<AtomicBool>,
    thread: JoinHandle<()>,
}

/// A command to the thread.
#[derive(Debug)]
enum Order {
    Write(Group),
    Cluster(ClusterId),
}

/// Records that become durable together.
#[derive(Debug)]
struct Group {
    write: WriteId,
    batch: Vec<Record>,
}

impl Disk {
    /// Starts the thread. It calls `report` with the result of each write, in order, and when the
    /// disk becomes full or has space again. After a failed write it never calls it again.
    ///
    /// If the system cannot start a thread.
    pub fn start(files: LogFiles, report: Box<dyn Fn(DiskEvent) + Send>) -> io::Result<Self> {
        let (sender, receiver) = sync_channel(WAITING_MAX);
        let stopping = Arc::new(AtomicBool::new(false));
        let writer = Writer {
            files,
            receiver,
            report,
            stopping: Arc::clone(&stopping),
            waiting: None,
            failed: None,
            space: Space::Free,
            maintained: Instant::now(),
        };
        let thread = Builder::new().name("cronclave-disk".into()).spawn(|| {
            let _first = First::take();
            waiting_for_descriptors(|| writer.run());
        })?;
        Ok(Self { sender, stopping, thread })
    }

    /// Queues a write. Its records become durable after those of all writes before it.
    ///
    /// # Errors
    /// If the thread has stopped, or too many writes are queued.
    pub fn submit(&self, write: WriteId, batch: Vec<Record>) -> Result<(), DiskStopped> {
        self.order(Order::Write(Group { write, batch }))
    }

    /// Sets the cluster of the node, for segments that begin after this.
    ///
    /// # Errors
    /// If the thread has stopped, or too many writes are queued.
    pub fn set_cluster(&self, cluster: ClusterId) -> Result<(), DiskStopped> {
        self.order(Order::Cluster(cluster))
    }

    fn order(&self, order: Order) -> Result<(), DiskStopped> {
        self.sender.try_send(order).map_err(|error| match error {
            TrySendError::Full(_) | TrySendError::Disconnected(_) => DiskStopped,
        })
    }

    /// Waits until the queue is processed and the files are closed. Writes for which a full disk
    /// has no space are given up.
    pub fn stop(self) {
        self.stopping.store(true, Ordering::Relaxed);
        drop(self.sender);
        if let Err(panic) = self.thread.join() {
            std::panic::resume_unwind(panic);
        }
    }
}

/// State of the thread.
struct Writer {
    files: LogFiles,
    receiver: Receiver<Order>,
    report: Box<dyn Fn(DiskEvent) + Send>,
    /// Whether to stop waiting for space on a full disk.
    stopping: Arc<AtomicBool>,
    /// The group that was received last.
    waiting: Option<Group>,
    /// Error of a sync that belongs to no write. The next write gets it as its result.
    failed: Option<io::Error>,
    space: Space,
    /// Time of the last call of [`LogFiles::maintain`].
    maintained: Instant,
}

/// Whether the disk has space, as it was reported last.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Space {
    Free,
    Full,
}

/// Whether the thread continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Goes {
    On,
    /// The thread ends: the node stops, or the disk has failed.
    No,
}

impl Writer {
    fn run(mut self) {
        while let Some(first) = self.receive() {
            if let Some(error) = self.failed.take() {
                let (write, result) = (first.write, Err(error));
                (self.report)(DiskEvent::Written(Completion { write, result }));
                return;
            }
            let groups = self.gather(first);
            if self.write(groups) == Goes::No {
                return;
            }
        }
    }

    /// Waits for a group, and meanwhile prepares the log for the next ones. Returns `None` when no
    /// more groups will come.
    fn receive(&mut self) -> Option<Group> {
        loop {
            if let Some(group) = self.waiting.take() {
                return Some(group);
            }
            self.maintain_if_due();
            let order = match self.receiver.try_recv() {
                Ok(order) => order,
                Err(_) => self.receive_idle()?,
            };
            self.take(order);
        }
    }

    /// Waits for a command while there is nothing else to do.
    fn receive_idle(&mut self) -> Option<Order> {
        if let Err(error) = self.files.prepare() {
            self.failed.get_or_insert(error);
        }
        loop {
            let needs_seal = !self.files.is_sealed() && self.failed.is_none();
            let pause = if needs_seal {
                SEAL_AFTER
            } else {
                SYNC_EVERY.saturating_sub(self.maintained.elapsed())
            };
            let error = match self.receiver.recv_timeout(pause) {
                Ok(order) => return Some(order),
                Err(error) => error,
            };
            if needs_seal {
                self.attempt(LogFiles::seal);
            }
            if error == RecvTimeoutError::Disconnected {
                self.attempt(LogFiles::maintain);
                return None;
            }
            self.maintain_if_due();
        }
    }

    fn maintain_if_due(&mut self) {
        if self.maintained.elapsed() >= SYNC_EVERY {
            self.attempt(LogFiles::maintain);
            self.maintained = Instant::now();
        }
    }

    fn take(&mut self, order: Order) {
        match order {
            Order::Write(group) => self.waiting = Some(group),
            Order::Cluster(cluster) => self.files.set_cluster(cluster),
        }
    }

    /// Does work that belongs to no write, unless the disk has failed.
    fn attempt(&mut self, work: fn(&mut LogFiles) -> Result<(), WriteError>) {
        if self.failed.is_some() {
            return;
        }
        match work(&mut self.files) {
            // If there is no space, this is done later, and the next write gets the error.
            Ok(()) | Err(WriteError::Full(_)) => {}
            Err(WriteError::Failed(error)) => self.failed = Some(error),
        }
    }

    /// Adds all queued groups to `first`.
    fn gather(&mut self, first: Group) -> Vec<Group> {
        let mut groups = vec![first];
        while groups.len() < WAITING_MAX
            && let Ok(order) = self.receiver.try_recv()
        {
            self.take(order);
            groups.extend(self.waiting.take());
        }
        groups
    }

    /// Writes and syncs `groups`, and reports the results.
    fn write(&mut self, groups: Vec<Group>) -> Goes {
        let writes: Vec<WriteId> = groups.iter().map(|group| group.write).collect();
        let batch: Vec<Record> = groups.into_iter().flat_map(|group| group.batch).collect();
        let mut result = match self.write_batch(&batch) {
            Ok(Goes::On) => Ok(()),
            Ok(Goes::No) => return Goes::No,
            Err(error) => Err(error),
        };
        for write in writes {
            let failed = result.is_err();
            let result = std::mem::replace(&mut result, Ok(()));
            (self.report)(DiskEvent::Written(Completion { write, result }));
            if failed {
                return Goes::No;
            }
        }
        Goes::On
    }

    fn write_batch(&mut self, batch: &[Record]) -> io::Result<Goes> {
        let mut written = self.files.write(batch);
        loop {
            match written {
                Ok(()) => break,
                Err(WriteError::Failed(error)) => return Err(error),
                Err(WriteError::Full(reason)) => {
                    if self.wait_for_space(reason) == Goes::No {
                        return Ok(Goes::No);
                    }
                }
            }
            // This closes a replaced snapshot, whose space may be what is missing.
            self.maintain_if_due();
            written = self.failed.take().map_or_else(|| self.files.go_on(), |it| Err(it.into()));
        }
        if self.space == Space::Full {
            self.space = Space::Free;
            (self.report)(DiskEvent::Free);
        }
        Ok(Goes::On)
    }

    /// Reports that the disk is full, if that is new, and waits for a while.
    fn wait_for_space(&mut self, reason: String) -> Goes {
        if self.space == Space::Free {
            self.space = Space::Full;
            (self.report)(DiskEvent::Full { reason });
        }
        std::thread::sleep(FULL_PAUSE);
        // The group can be given up when the process stops: it was not reported as durable.
        if self.stopping.load(Ordering::Relaxed) { Goes::No } else { Goes::On }
    }
}
