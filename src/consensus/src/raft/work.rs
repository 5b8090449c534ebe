//! Work that would make a turn too long, and that the driver does on another thread: [`Work`].
//!
//! A leader sends no heartbeat during a turn. So only the task of openraft that needs the result
//! waits for it, and the engine goes on with elections, heartbeats and replication. During a boot
//! the work is done directly.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::io;
use std::ops::Range;
use std::sync::{Arc, Mutex};

use openraft::rt::OneshotSender as _;

use super::channels::{lock, oneshot};
use crate::id::LogIndex;

/// Work for another thread. The driver passes the result of [`Work::perform`] to
/// [`Engine::on_work_done`](super::Engine::on_work_done).
#[non_exhaustive]
pub struct Work {
    id: u64,
    /// The kind of work.
    pub kind: WorkKind,
    action: Box<dyn FnOnce() + Send + Sync>,
}

/// The kinds of [`Work`]. A driver treats them alike; a simulation gives each its duration.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum WorkKind {
    /// Reads entries that have left memory from the disk.
    ReadLog {
        /// Indexes of the entries.
        entries: Range<u64>,
        /// Approximate size of the entries.
        bytes: u64,
    },
    /// Applies this entry to a copy of the state, since
    /// [`Machine::try_apply`](super::Machine::try_apply) has declined it.
    Apply(LogIndex),
}

/// The proof that a [`Work`] is done.
#[derive(Debug)]
#[non_exhaustive]
pub struct WorkDone {
    id: u64,
}

impl WorkDone {
    /// Returns the [`Work::id`] of the work.
    #[doc(hidden)]
    pub fn id(&self) -> u64 {
        self.id
    }
}

impl Work {
    /// Returns a number that no other work of its engine has.
    #[doc(hidden)]
    pub fn id(&self) -> u64 {
        self.id
    }

    /// Does the work. This can take seconds, so it must not run on the engine's thread.
    pub fn perform(self) -> WorkDone {
        (self.action)();
        WorkDone { id: self.id }
    }
}

impl fmt::Debug for Work {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Work").field("kind", &self.kind).finish_non_exhaustive()
    }
}

/// The work of one engine that is not done yet. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct WorkQueue {
    inner: Arc<Mutex<Inner>>,
}

#[derive(Default)]
struct Inner {
    is_for_driver: bool,
    last_id: u64,
    /// Work that has not been given out yet.
    queue: VecDeque<Work>,
    waiting: BTreeMap<u64, oneshot::Sender<()>>,
}

impl WorkQueue {
    /// Leaves all further work to the driver.
    pub(super) fn leave_to_driver(&self) {
        lock(&self.inner).is_for_driver = true;
    }

    /// Returns the next work for the driver.
    pub(super) fn poll(&self) -> Option<Work> {
        lock(&self.inner).queue.pop_front()
    }

    /// Wakes the task that waits for the result.
    pub(super) fn on_done(&self, WorkDone { id }: WorkDone) {
        let waiting = lock(&self.inner).waiting.remove(&id);
        // The task may have ended meanwhile.
        let _dropped = waiting.map(|waiting| waiting.send(()));
    }

    /// Has `action` called outside of the turn, and returns its result.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        kind: WorkKind,
        action: impl FnOnce() -> T + Send + Sync + 'static,
    ) -> io::Result<T> {
        if !lock(&self.inner).is_for_driver {
            return Ok(action());
        }
        let result = Arc::new(Mutex::new(None));
        let slot = Arc::clone(&result);
        let action = move || {
            let value = action();
            *lock(&slot) = Some(value);
        };
        self.give_out(kind, Box::new(action)).await.map_err(io::Error::other)?;
        lock(&result).take().ok_or_else(|| io::Error::other("it got the work of another engine"))
    }

    fn give_out(
        &self,
        kind: WorkKind,
        action: Box<dyn FnOnce() + Send + Sync>,
    ) -> oneshot::Receiver<()> {
        let (done, is_done) = oneshot::channel();
        let mut inner = lock(&self.inner);
        inner.last_id += 1;
        let id = inner.last_id;
        inner.waiting.insert(id, done);
        inner.queue.push_back(Work { id, kind, action });
        is_done
    }
}
