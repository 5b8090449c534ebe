//! The thread that reads and writes snapshot files: [`Snapshots`].
//!
//! It processes its tasks in order, and answers with [`SnapshotEvent`]s. Each snapshot is built on
//! its own thread, since that may take long, and reads continue meanwhile. Nothing of this happens
//! on the thread that writes the log.
//!
//! **Invariants**
//! - A snapshot is reported as built or installed only when its file, its name and its history are
//!   synced.
//! - If the disk is full, building a snapshot waits, and a snapshot that is being received is
//!   dropped. Any other write error is final.

use std::fmt;
use std::io::{self, ErrorKind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel};
use std::sync::{Arc, Mutex};
use std::thread::{Builder, JoinHandle};
use std::time::Duration;

use cronclave_core::codec::snapshot::SnapshotFile;
use cronclave_core::consensus::{SnapshotDone, SnapshotSource, SnapshotTask, TaskId};
use cronclave_core::id::ClusterId;

use super::files::is_full;
use super::findings::locked;
use super::fs::waiting_for_descriptors;
use super::snapshot_files::{Place, SnapshotFiles};
use super::snapshot_tasks::{History, Performed};

/// Number of tasks that can wait. A node has a few for each follower, so more are a bug of the
/// caller.
const WAITING_MAX: usize = 1_024;

/// Pause before a snapshot that did not fit on the disk is built again: a number of short pauses,
/// between which the thread checks whether it has to stop.
const FULL_PAUSE: (u32, Duration) = (20, Duration::from_millis(50));

/// An event of the snapshot thread.
#[derive(Debug)]
pub enum SnapshotEvent {
    /// A task is done.
    Done {
        /// ID of the task.
        id: TaskId,
        /// Its result.
        done: SnapshotDone,
    },
    /// The disk has failed. No more tasks are processed.
    Failed {
        /// The reason, for people.
        reason: String,
    },
}

/// Error for a task that is not accepted: the thread has stopped after an error that it has
/// reported, or too many tasks are queued.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the thread for snapshots accepts no more tasks")]
pub struct SnapshotsStopped;

type Report = Arc<dyn Fn(SnapshotEvent) + Send + Sync>;

/// The thread that owns the snapshot files. It ends when it is stopped, or after an error that it
/// has reported.
pub struct Snapshots {
    sender: SyncSender<Command>,
    thread: JoinHandle<()>,
    stop: Arc<AtomicBool>,
}

enum Command {
    Task(TaskId, SnapshotTask),
    SetCluster(ClusterId),
}

impl fmt::Debug for Snapshots {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Snapshots").finish_non_exhaustive()
    }
}

impl Snapshots {
    /// Starts the thread. It calls `report` with the result of each task.
    ///
    /// # Errors
    /// If the system cannot start a thread.
    pub fn start(
        files: SnapshotFiles,
        history: Arc<dyn History>,
        report: Arc<dyn Fn(SnapshotEvent) + Send + Sync>,
    ) -> io::Result<Self> {
        let (sender, receiver) = sync_channel(WAITING_MAX);
        let stop = Arc::new(AtomicBool::new(false));
        let worker = Worker {
            files,
            history,
            receiver,
            report,
            stop: Arc::clone(&stop),
            builds: Vec::new(),
        };
        let run = || waiting_for_descriptors(|| worker.run());
        let thread = Builder::new().name("cronclave-snapshots".into()).spawn(run)?;
        Ok(Self { sender, thread, stop })
    }

    /// Queues a task.
    ///
    /// # Errors
    /// If the thread has stopped, or too many tasks are queued.
    pub fn submit(&self, id: TaskId, task: SnapshotTask) -> Result<(), SnapshotsStopped> {
        self.send(Command::Task(id, task))
    }

    /// Sets the cluster of the node, which is written into its snapshots from now on.
    ///
    /// # Errors
    /// If the thread has stopped.
    pub fn set_cluster(&self, cluster: ClusterId) -> Result<(), SnapshotsStopped> {
        self.send(Command::SetCluster(cluster))
    }

    /// Waits until all queued tasks are done, and `stop_history` has stopped the history. A
    /// snapshot that is being built is given up.
    pub fn stop(self, stop_history: impl FnOnce()) {
        self.stop.store(true, Ordering::Relaxed);
        drop(self.sender);
        // The thread may be waiting for the history.
        stop_history();
        if let Err(panic) = self.thread.join() {
            std::panic::resume_unwind(panic);
        }
    }

    fn send(&self, command: Command) -> Result<(), SnapshotsStopped> {
        self.sender.try_send(command).map_err(|error| match error {
            TrySendError::Full(_) | TrySendError::Disconnected(_) => SnapshotsStopped,
        })
    }
}

/// State of the thread.
struct Worker {
    files: SnapshotFiles,
    history: Arc<dyn History>,
    receiver: Receiver<Command>,
    report: Report,
    stop: Arc<AtomicBool>,
    builds: Vec<JoinHandle<()>>,
}

impl Drop for Worker {
    fn drop(&mut self) {
        // Without this, the node would only see a task that never ends.
        if std::thread::panicking() {
            let reason = "the thread for snapshots has failed".to_owned();
            (self.report)(SnapshotEvent::Failed { reason });
        }
    }
}

impl Worker {
    fn run(mut self) {
        while let Ok(command) = self.receiver.recv() {
            let done = match command {
                Command::Task(id, task) => self.perform(id, task),
                Command::SetCluster(cluster) => {
                    self.files.set_cluster(cluster);
                    Ok(())
                }
            };
            if let Err(error) = done {
                (self.report)(SnapshotEvent::Failed { reason: error.to_string() });
                break;
            }
        }
        self.stop.store(true, Ordering::Relaxed);
        for build in self.builds.drain(..) {
            // A build that panicked has already reported it.
            drop(build.join());
        }
    }

    fn build(&mut self, id: TaskId, source: SnapshotSource) {
        self.builds.retain(|build| !build.is_finished());
        let build = Build {
            id,
            place: self.files.place().clone(),
            source,
            history: Arc::clone(&self.history),
            stop: Arc::clone(&self.stop),
            outcome: Outcome { report: Arc::clone(&self.report), event: None },
        };
        let waiting = Arc::new(Mutex::new(Some(build)));
        let run = move || {
            let build = locked(&waiting).take();
            waiting_for_descriptors(|| build.map(Build::run));
        };
        match Builder::new().name("cronclave-build".into()).spawn(run.clone()) {
            Ok(thread) => self.builds.push(thread),
            Err(error) => {
                tracing::warn!(%error, "cannot start a thread for a snapshot: other tasks wait");
                run();
            }
        }
    }

    fn perform(&mut self, id: TaskId, task: SnapshotTask) -> io::Result<()> {
        let done = match self.files.perform(task)? {
            Performed::Done(None) => return Ok(()),
            Performed::Done(Some(done)) => done,
            Performed::ToBuild(source) => {
                self.build(id, source);
                return Ok(());
            }
            Performed::Named(file) if self.replace_history(file)? => SnapshotDone::Installed,
            Performed::Named(_) => return Ok(()),
        };
        (self.report)(SnapshotEvent::Done { id, done });
        Ok(())
    }
}

impl Worker {
    /// Replaces the history by that of an installed snapshot, and waits for space if necessary.
    /// Returns false if the thread has to stop before that: the next start does it then.
    fn replace_history(&self, file: SnapshotFile) -> io::Result<bool> {
        loop {
            let replaced = self.history.replace(self.files.place().history(file)?);
            self.files.note_room(replaced.as_ref().is_err_and(is_full));
            match replaced {
                Ok(()) => return Ok(true),
                Err(_) if self.stop.load(Ordering::Relaxed) => return Ok(false),
                Err(error) if is_full(&error) => {
                    tracing::warn!(%error, "no space for the execution history in a snapshot");
                    pause(&self.stop);
                }
                // The history repairs itself first.
                Err(error) if error.kind() == ErrorKind::ResourceBusy => pause(&self.stop),
                Err(error) => return Err(error),
            }
        }
    }
}

/// A snapshot that is being built, on its own thread.
struct Build {
    id: TaskId,
    place: Place,
    source: SnapshotSource,
    history: Arc<dyn History>,
    stop: Arc<AtomicBool>,
    outcome: Outcome,
}

/// Reports how a build has ended, even if it panics.
struct Outcome {
    report: Report,
    /// The event to report. `None` means that the thread has panicked.
    event: Option<Option<SnapshotEvent>>,
}

impl Drop for Outcome {
    fn drop(&mut self) {
        let unwound = || {
            let reason = "the thread that builds a snapshot has failed".to_owned();
            Some(SnapshotEvent::Failed { reason })
        };
        if let Some(event) = self.event.take().unwrap_or_else(unwound) {
            (self.report)(event);
        }
    }
}

impl Build {
    fn run(mut self) {
        self.outcome.event = loop {
            match self.attempt() {
                Ok(done) => {
                    break Some(Some(SnapshotEvent::Done { id: self.id, done }));
                }
                Err(_) if self.is_stopped() => break Some(None),
                Err(error) if is_full(&error) => {
                    tracing::warn!(
                        %error,
                        "no space for a snapshot: the log grows until there is some"
                    );
                    pause(&self.stop);
                }
                // The history repairs itself first.
                Err(error) if error.kind() == ErrorKind::ResourceBusy => pause(&self.stop),
                Err(error) => {
                    break Some(Some(SnapshotEvent::Failed { reason: error.to_string() }));
                }
            }
        };
    }

    fn attempt(&self) -> io::Result<SnapshotDone> {
        let Self { id, place, source, history, .. } = self;
        let go_on = || if self.is_stopped() { Err(ErrorKind::Interrupted.into()) } else { Ok(()) };
        place.build_with(*id, source, &**history, &go_on)
    }

    fn is_stopped(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }
}

/// Waits before a full disk is tried again, but no longer than until the thread has to stop.
fn pause(stop: &AtomicBool) {
    let (times, pause) = FULL_PAUSE;
    for _ in 0..times {
        if !stop.load(Ordering::Relaxed) {
            std::thread::sleep(pause);
        }
    }
}
