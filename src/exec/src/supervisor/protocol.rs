//! The messages between an agent and a supervisor, and how they travel over a Unix socket.
//!
//! An agent talks to supervisors of other versions, so the types grow as stored ones do (see
//! [`cronclave_base::codec::value`]). A message that the receiver does not know is ignored. Only
//! [`Setup`] is always read by the program that has written it.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use cronclave_base::codec::{decode, encode};
use cronclave_jobs::model::execution::RunResult;
use cronclave_process::process_limits::Inherited;
use cronclave_schedule::id::{ExecutionId, JobName};
use cronclave_scheduler::dispatch::launch::LaunchSpec;
use cronclave_scheduler::dispatch::lease::LeaseRequest;
use cronclave_scheduler::dispatch::output::{Answer, Question};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use super::starts::Mark;
use crate::secrets::Known;

/// Raised by a change that older programs cannot ignore, such as a new variant within a result. An
/// agent ends a supervisor with a higher version, and its executions.
pub(super) const VERSION: u32 = 1;

/// Largest message of a process that has shown its key. An order fits into one frame between nodes,
/// which is much smaller.
const MESSAGE_LEN_MAX: usize = 256 << 20;

/// Largest [`Hello`].
const HELLO_LEN_MAX: usize = 1 << 10;

/// Number of bytes that are read at once.
const READ_LEN: usize = 32 << 10;

/// Number of messages that are written at once.
const BATCH_MAX: usize = 64;

/// Pause after a write while the sender is [busy](Outbox::set_busy), in which messages gather.
const GATHERS_FOR: Duration = Duration::from_millis(5);

/// The first message to a new supervisor: its settings.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Setup {
    /// Name of its files in the folder.
    pub(super) name: String,
    /// The key that later agents have to show.
    pub(super) key: String,
    pub(super) folder: OsString,
    /// The executions that other processes supervise.
    pub(super) others: BTreeSet<ExecutionId>,
    pub(super) log_level: String,
    pub(super) log_format: String,
    pub(super) limits: Inherited,
    pub(super) allowed: [Arc<[String]>; 3],
    pub(super) agent: String,
    pub(super) node: String,
    pub(super) node_id: String,
    pub(super) notes: Option<OsString>,
    pub(super) plugins: Vec<OsString>,
    pub(super) private: Vec<OsString>,
    pub(super) allowed_confined: Vec<String>,
    pub(super) outputs: OsString,
    pub(super) output_bytes: u64,
    pub(super) output_age: Duration,
    /// The directory for control groups, and the reason if they cannot be limited.
    pub(super) cgroups: Option<(OsString, Option<String>)>,
    /// The mark of the file in which it records its starts, if it has to.
    pub(super) starts: Option<Mark>,
    /// The executions that other processes of the node may have started.
    pub(super) earlier_starts: Vec<ExecutionId>,
}

/// The first message of an agent that adopts a supervisor.
#[derive(Serialize, Deserialize)]
pub(super) struct Hello {
    pub(super) version: u32,
    pub(super) key: String,
}

/// The answer to [`Setup`] or [`Hello`]. A [`Report::Finished`] follows for each execution that has
/// ended.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Greeting {
    pub(super) version: u32,
    pub(super) running: Vec<(ExecutionId, Active)>,
    pub(super) ended: Vec<ExecutionId>,
}

/// The description of a running execution, for its agent.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Active {
    pub(super) job: Option<JobName>,
    /// The setting `kill_grace`.
    pub(super) grace: Option<Duration>,
    /// The process group of its command, once that has started.
    pub(super) group: Option<i32>,
    /// Time since its launch.
    pub(super) age: Duration,
}

/// A message of an agent.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Order {
    /// Start an execution that the agent has checked, with its secrets.
    Launch(Box<LaunchSpec>, Known),
    /// Keep and report the result of an execution that cannot start.
    Refuse(ExecutionId, RunResult),
    /// End an execution for this reason.
    Kill(ExecutionId, String),
    /// Cut all grace periods short: the node can wait no more for its stop.
    Hurry,
    /// Answer a question about an output under this number.
    Read(u64, Question),
    /// Drop the result of an execution. If it still runs, end it.
    Release(ExecutionId),
    /// Read the stored outputs again, except for those of these executions.
    Rescan(BTreeSet<ExecutionId>),
    /// Set the limits of control groups again.
    RenewLimits,
    /// Change the log level.
    LogLevel(String),
    /// End all executions, drop their results, and exit.
    Stop,
    /// Answer with [`Report::Pong`].
    Ping,
    /// Count the lease of an execution from this request.
    Renew(ExecutionId, LeaseRequest),
    /// Stop waiting for the survivor of an execution, for this reason.
    GiveUp(ExecutionId, String),
}

impl Order {
    /// Returns the execution that the supervisor has from this order on.
    pub(super) fn accepts(&self) -> Option<ExecutionId> {
        if let Self::Launch(spec, _) = self {
            return Some(spec.execution);
        }
        if let Self::Refuse(execution, _) = self { Some(*execution) } else { None }
    }
}

/// A message of a supervisor.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Report {
    /// An execution has started, a command with this process group.
    Started(ExecutionId, Option<i32>),
    Finished(ExecutionId, RunResult),
    /// The answer to [`Order::Read`].
    Output(u64, Answer),
    /// Lines for the log of the agent.
    Log(Bytes),
    /// Number of processors that have not accepted a whole output since the last report.
    Untaken(u64),
    /// The answer to [`Order::Ping`].
    Pong,
    /// The name of what has survived the kill of an execution, or `None` if that is gone.
    Survivor(ExecutionId, Option<String>),
}

/// The messages that arrive on a connection.
#[derive(Debug)]
pub(super) struct Inbox {
    stream: OwnedReadHalf,
    buffer: BytesMut,
}

/// The messages that leave on a connection. They are written in order by a task, which closes its
/// direction when all clones are dropped.
#[derive(Clone, Debug)]
pub(super) struct Outbox {
    messages: mpsc::UnboundedSender<Bytes>,
    /// Number of bytes that are not written yet.
    queued: Arc<AtomicUsize>,
    is_busy: Arc<AtomicBool>,
}

/// Returns both directions of a connection, and the task that writes.
pub(super) fn split(stream: UnixStream) -> (Inbox, Outbox, JoinHandle<()>) {
    let (stream, writing) = stream.into_split();
    // The journal of the node and the limit for readers bound this queue.
    let (messages, taken) = mpsc::unbounded_channel();
    let (queued, is_busy) = (Arc::default(), Arc::default());
    let writer = tokio::spawn(write(writing, taken, Arc::clone(&queued), Arc::clone(&is_busy)));
    (Inbox { stream, buffer: BytesMut::new() }, Outbox { messages, queued, is_busy }, writer)
}

async fn write(
    mut stream: OwnedWriteHalf,
    mut messages: mpsc::UnboundedReceiver<Bytes>,
    queued: Arc<AtomicUsize>,
    is_busy: Arc<AtomicBool>,
) {
    let mut batch = Vec::new();
    while messages.recv_many(&mut batch, BATCH_MAX).await > 0 {
        let len: usize = batch.iter().map(Bytes::len).sum();
        let mut bytes = Vec::with_capacity(len + 4 * batch.len());
        for message in batch.drain(..) {
            bytes.put_u32(u32::try_from(message.len()).unwrap_or(u32::MAX));
            bytes.extend_from_slice(&message);
        }
        if stream.write_all(&bytes).await.is_err() {
            return;
        }
        queued.fetch_sub(len, Ordering::Relaxed);
        if is_busy.load(Ordering::Relaxed) && messages.is_empty() {
            tokio::time::sleep(GATHERS_FOR).await;
        }
    }
}

impl Outbox {
    /// Queues a message. If the other side is gone, its [`Inbox`] says so.
    pub(super) fn send(&self, message: &impl Serialize) {
        let message = encode(message);
        self.queued.fetch_add(message.len(), Ordering::Relaxed);
        let _ = self.messages.send(message);
    }

    /// Lets messages wait a moment for each other. Each write wakes two threads of the receiver,
    /// which take the processors from executions that wait for their start.
    pub(super) fn set_busy(&self, is_busy: bool) {
        self.is_busy.store(is_busy, Ordering::Relaxed);
    }

    /// Returns the number of bytes that are not written yet.
    pub(super) fn queued(&self) -> usize {
        self.queued.load(Ordering::Relaxed)
    }
}

impl Inbox {
    /// Returns the next message, or `None` at the end of the connection. Can be cancelled.
    pub(super) async fn next<T: DeserializeOwned>(&mut self) -> Option<T> {
        loop {
            match decode("message", &self.frame(MESSAGE_LEN_MAX).await?) {
                Ok(message) => return Some(message),
                Err(error) => tracing::warn!(%error, "ignored a message of another version"),
            }
        }
    }

    /// Returns the first message of a process that is not known yet.
    pub(super) async fn hello(&mut self) -> Option<Hello> {
        decode("hello", &self.frame(HELLO_LEN_MAX).await?).ok()
    }

    async fn frame(&mut self, len_max: usize) -> Option<BytesMut> {
        loop {
            if let Some(head) = self.buffer.first_chunk::<4>() {
                let len = usize::try_from(u32::from_be_bytes(*head)).ok();
                let len = len.filter(|len| *len <= len_max)?;
                if self.buffer.len() >= 4 + len {
                    self.buffer.advance(4);
                    return Some(self.buffer.split_to(len));
                }
            }
            self.buffer.reserve(READ_LEN);
            self.stream.read_buf(&mut self.buffer).await.ok().filter(|read| *read > 0)?;
        }
    }
}
