//! Outputs of executions, to be read while they run or afterwards: [`Outputs`].
//!
//! The last bytes of each running execution are in memory. A reader that is too slow continues with
//! the first byte that is still available, and sees from its position how much it has missed. An
//! output that is stored in full has no such gaps: older bytes are read from its file.
//!
//! **Invariants**
//! - No process waits for a reader. For the disk it waits at most [`DISK_WAIT_MAX`]; after that its
//!   output is no longer stored in full.
//!
//! **Left out on purpose**
//! - Output of background processes after the end of their execution.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use cronclave_formats::secret_mask::Mask;
use cronclave_jobs::model::execution::OUTPUT_LEN_MAX;
use cronclave_jobs::model::options::Keeps;
use cronclave_net::outbound::Clients;
use cronclave_schedule::id::ExecutionId;
use cronclave_scheduler::dispatch::output::{
    Answer, PART_LEN_MAX, Part, Patience, Position, Question, Stage, WAIT_MAX,
};
use tokio::sync::{Notify, mpsc};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::Task;
use super::output_files::{Found, OutputFiles};
use super::output_tail::{Tail, Text};
use super::output_writers::OutputWriter;
use super::sinks::Sinks;

/// How long the end of an output that somebody reads stays in memory after the execution has ended.
const LINGER: Duration = Duration::from_secs(60);

/// How long a process may wait for the disk that stores its output.
const DISK_WAIT_MAX: Duration = Duration::from_secs(2);

/// Number of pieces of an output that can wait to be written to the disk.
const PIECES_MAX: usize = 32;

/// Up to this length, the execution history contains the whole output, even if no byte is UTF-8 and
/// each one is replaced by three.
const ROW_HOLDS: usize = OUTPUT_LEN_MAX / 3;

/// Pause between two checks of a file that still grows after the end of its execution.
const FILE_INTERVAL: Duration = Duration::from_millis(20);

/// The outputs of a node.
#[derive(Debug, Default)]
pub(super) struct Outputs {
    live: Mutex<BTreeMap<ExecutionId, Arc<Live>>>,
    kept: Option<Arc<OutputFiles>>,
    clients: Arc<Clients>,
}

/// The output of an execution that runs, or has just ended.
#[derive(Debug, Default)]
pub(super) struct Live {
    tail: Mutex<Tail>,
    /// Notifies that more was written, or the execution has ended.
    changed: Notify,
    was_read: AtomicBool,
    /// Channel to the task that writes the file, if the output is stored in full.
    copy: Mutex<Option<mpsc::Sender<Bytes>>>,
    mask: Mutex<Mask>,
    sinks: Sinks,
}

/// Result of looking for output from a position.
enum Look {
    /// These bytes, or the end.
    Part(Part),
    /// Bytes in the file, which has this state.
    File(Found),
    /// No new bytes yet.
    Nothing(Part),
    /// There is no such output.
    Absent,
}

impl Outputs {
    /// Returns outputs. `kept` stores those of jobs with `output: keep`.
    pub(super) fn new(kept: Option<Arc<OutputFiles>>) -> Self {
        Self { kept, ..Self::default() }
    }

    /// Returns the HTTP clients, which all executions on the node share.
    pub(super) fn clients(&self) -> &Arc<Clients> {
        &self.clients
    }

    /// Learns of the stored outputs that other processes have written or removed, except for those
    /// of the executions `others`.
    pub(super) async fn rescan(&self, others: BTreeSet<ExecutionId>) {
        if let Some(kept) = self.kept.clone() {
            // It fails only during shutdown.
            let _ = spawn_blocking(move || kept.rescan(&others)).await;
        }
    }

    /// Starts the output of an execution. Its secrets are masked.
    pub(super) fn begin(&self, task: &Task) -> Arc<Live> {
        let (execution, keeps) = (task.spec.execution, task.spec.keeps);
        let (mask, sinks) = (Mutex::new(task.secrets.mask()), Sinks::open(task, &self.clients));
        let live = Arc::new(Live { mask, sinks, ..Live::default() });
        if let (Some(kept), Keeps::Whole) = (&self.kept, keeps) {
            let (copy, pieces) = mpsc::channel(PIECES_MAX);
            kept.begin(execution);
            *lock(&live.copy) = Some(copy);
            let writer = OutputWriter::new();
            tokio::spawn(write(Arc::clone(kept), execution, pieces, Arc::clone(&live), writer));
        }
        lock(&self.live).insert(execution, Arc::clone(&live));
        live
    }

    /// Ends the output of an execution, and returns its end. Current readers can still read it for
    /// a while.
    pub(super) fn end(self: &Arc<Self>, execution: ExecutionId, live: &Arc<Live>) -> Text {
        let (rest, copy) = (lock(&live.mask).rest(), lock(&live.copy).take());
        lock(&live.tail).push(&rest);
        live.sinks.push(&rest);
        if let Some(copy) = copy.filter(|_| !rest.is_empty()) {
            // If the disk is behind, these few bytes are missing in the file.
            let _ = copy.try_send(rest.into());
        }
        let text = match live.was_read.load(Ordering::Relaxed) {
            true => {
                let outputs = Arc::clone(self);
                let ended = Arc::clone(live);
                tokio::spawn(async move {
                    sleep(LINGER).await;
                    outputs.forget(execution, &ended);
                });
                lock(&live.tail).close()
            }
            false => {
                lock(&self.live).remove(&execution);
                lock(&live.tail).finish()
            }
        };
        live.changed.notify_waiters();
        match live.sinks.end() {
            Some(marker) => Text { text: marker, truncated: false },
            None => text,
        }
    }

    /// Like [`end`](Self::end), for an execution whose task has panicked. Returns nothing if it has
    /// not started.
    pub(super) fn end_lost(self: &Arc<Self>, execution: ExecutionId) -> Text {
        let live = lock(&self.live).get(&execution).cloned();
        live.map(|live| self.end(execution, &live)).unwrap_or_default()
    }

    fn forget(&self, execution: ExecutionId, ended: &Live) {
        lock(&self.live).remove(&execution);
        lock(&ended.tail).finish();
    }

    /// Answers a reader. Waits for new output if the reader asks for that.
    pub(super) async fn read(&self, question: Question) -> Answer {
        let Question { execution, from, patience } = question;
        let until = Instant::now() + WAIT_MAX;
        let mut from = match from {
            Position::Byte(from) => Some(from),
            Position::End => None,
        };
        loop {
            let live = lock(&self.live).get(&execution).cloned();
            // Changes from here on wake this task.
            let changed = live.as_ref().map(|live| live.changed.notified());
            let found = self.kept.as_ref().and_then(|kept| kept.find(execution));
            let at = *from.get_or_insert_with(|| written(live.as_deref(), found));
            let nothing = match look(live.as_deref(), found, at) {
                Look::Part(part) => return Answer::Part(part),
                Look::File(found) => return self.read_file(execution, at, found).await,
                Look::Absent => return Answer::Absent,
                Look::Nothing(part) => part,
            };
            let more = async {
                match changed {
                    Some(changed) => changed.await,
                    None => sleep(FILE_INTERVAL).await,
                }
            };
            if patience == Patience::AtOnce || timeout_at(until, more).await.is_err() {
                return Answer::Part(nothing);
            }
        }
    }

    async fn read_file(&self, execution: ExecutionId, from: u64, found: Found) -> Answer {
        let Some(kept) = self.kept.clone() else { return Answer::Absent };
        let read = spawn_blocking(move || kept.read(execution, from, PART_LEN_MAX));
        match read.await {
            Ok(Ok(bytes)) if !bytes.is_empty() => Answer::Part(Part {
                from,
                bytes,
                written: found.len,
                stage: if found.is_growing { Stage::Open } else { Stage::Ended },
            }),
            // The file was removed at this moment.
            Ok(Ok(_) | Err(_)) | Err(_) => Answer::Absent,
        }
    }
}

/// Returns the number of bytes that were written so far.
fn written(live: Option<&Live>, found: Option<Found>) -> u64 {
    match live {
        Some(live) => lock(&live.tail).written(),
        None => found.map_or(0, |found| found.len),
    }
}

/// Looks for output from the byte `from` on, in memory and in the file.
fn look(live: Option<&Live>, found: Option<Found>, from: u64) -> Look {
    let in_file = found.filter(|found| from < found.len);
    let grows = found.is_some_and(|found| found.is_growing);
    let Some(live) = live else {
        let Some(found) = found else { return Look::Absent };
        let (bytes, written) = (Bytes::new(), found.len);
        return match in_file {
            Some(found) => Look::File(found),
            None if grows => Look::Nothing(Part { from, bytes, written, stage: Stage::Open }),
            None => Look::Part(Part { from, bytes, written, stage: Stage::Ended }),
        };
    };
    live.was_read.store(true, Ordering::Relaxed);
    let tail = lock(&live.tail);
    let (begin, written, stage) = (tail.begin(), tail.written(), tail.stage());
    let none = Part { from, bytes: Bytes::new(), written, stage };
    if from >= written {
        return match stage {
            Stage::Open => Look::Nothing(none),
            Stage::Ended => Look::Part(none),
        };
    }
    match in_file {
        Some(found) if from < begin => Look::File(found),
        None if from < begin && grows => Look::Nothing(Part { stage: Stage::Open, ..none }),
        Some(_) | None => {
            let from = from.max(begin);
            Look::Part(Part { from, bytes: tail.part(from, PART_LEN_MAX), written, stage })
        }
    }
}

impl Live {
    /// Returns whether the execution history keeps this output, and not only the processors.
    pub(super) fn is_in_history(&self) -> bool {
        self.sinks.forward()
    }

    /// Takes bytes that the process has written.
    pub(super) async fn push(&self, execution: ExecutionId, kept: &Outputs, bytes: &[u8]) {
        let bytes = lock(&self.mask).pass(bytes);
        lock(&self.tail).push(&bytes);
        self.sinks.push(&bytes);
        self.changed.notify_waiters();
        let Some(copy) = lock(&self.copy).clone() else { return };
        let sent = timeout(DISK_WAIT_MAX, copy.send(Bytes::copy_from_slice(&bytes)));
        if sent.await.is_err() {
            lock(&self.copy).take();
            if let Some(kept) = kept.kept.clone() {
                let reason = "the disk is too slow";
                tracing::warn!(
                    %execution,
                    reason,
                    "the whole output of an execution is not stored"
                );
                spawn_blocking(move || kept.remove(execution));
            }
        }
    }
}

/// Writes an output to its file until its execution has ended or writing fails.
async fn write(
    kept: Arc<OutputFiles>,
    execution: ExecutionId,
    mut pieces: mpsc::Receiver<Bytes>,
    live: Arc<Live>,
    _writer: OutputWriter,
) {
    let (mut waiting, mut file) = (Vec::new(), None);
    while pieces.recv_many(&mut waiting, PIECES_MAX).await > 0 {
        let len: usize = waiting.iter().map(Bytes::len).sum();
        if file.is_none() && len <= ROW_HOLDS {
            continue;
        }
        let (parts, before) = (std::mem::take(&mut waiting), file.take());
        let to = Arc::clone(&kept);
        let written = spawn_blocking(move || to.append(execution, before, &parts)).await;
        match written {
            Ok(Ok(written)) => file = Some(written),
            Ok(Err(error)) => {
                tracing::warn!(
                    %execution,
                    %error,
                    "the whole output of an execution is not stored"
                );
                // Readers must not wait for the file any more.
                let _ = spawn_blocking(move || kept.remove(execution)).await;
                return live.changed.notify_waiters();
            }
            // The runtime is shutting down.
            Err(_) => return,
        }
        live.changed.notify_waiters();
    }
    kept.finish(execution);
    live.changed.notify_waiters();
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no holder of this lock panics")
}
