//! The command queue of the archive's thread: [`Queue`].

use std::collections::VecDeque;
use std::sync::mpsc::SyncSender;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::{fmt, io};

use bytes::Bytes;
use cronclave_core::history::change::Change;
use cronclave_core::history::query::{Query, Select};
use cronclave_core::history::store::{HistoryError, View};
use cronclave_core::id::{LogIndex, RequestId};

/// Number of reads that can wait. Further ones get an error.
pub const READS_MAX: usize = 1_024;

/// Queued changes are applied together, up to about this many.
const GROUP_LEN: usize = 4_096;

/// Error for a command to an archive whose thread has ended, after an error that it has reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the execution history has stopped")]
pub struct ArchiveStopped;

/// A command to the thread.
#[derive(Debug)]
pub(super) enum Command {
    /// Applies changes.
    Apply { upto: LogIndex, changes: Vec<(LogIndex, Change)> },
    /// Reads executions.
    Read { id: RequestId, query: Query },
    /// Answers that too many reads are queued.
    Refuse { id: RequestId },
    /// Syncs, then returns a view.
    View { upto: LogIndex, reply: Reply<View> },
    /// Replaces all executions by these blocks.
    Replace { upto: LogIndex, blocks: Blocks, len: u64, reply: Reply<()> },
}

/// Channel for an answer to a waiting caller.
pub(super) type Reply<T> = SyncSender<Result<T, HistoryError>>;

/// Blocks of another server's history, in order.
pub(super) struct Blocks(pub(super) Box<dyn Iterator<Item = io::Result<Bytes>> + Send>);

impl fmt::Debug for Blocks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Blocks")
    }
}

/// A read that is answered before earlier changes are applied.
pub(super) type Unwritten = (RequestId, Option<Query>);

/// What the thread gets from the queue.
#[derive(Debug)]
pub(super) enum Next {
    Command(Command),
    /// No command came within the time.
    Idle,
    /// The queue is empty, and no more commands will come.
    Closed,
}

/// Commands in the order of their arrival. The queue is bounded: the node limits the changes that
/// are not applied, adjacent changes become one command, and reads are counted.
#[derive(Debug, Default)]
pub(super) struct Queue {
    inner: Mutex<Inner>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct Inner {
    commands: VecDeque<Command>,
    reads: usize,
    door: Door,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Door {
    #[default]
    Open,
    /// No more commands are accepted.
    Closed,
    /// The thread has ended.
    Stopped,
}

impl Queue {
    pub(super) fn push(&self, command: Command) -> Result<(), ArchiveStopped> {
        let mut guard = self.lock();
        let inner = &mut *guard;
        if inner.door != Door::Open {
            return Err(ArchiveStopped);
        }
        match (command, inner.commands.back_mut()) {
            (
                Command::Apply { upto, changes },
                Some(Command::Apply { upto: last, changes: before }),
            ) if before.len() + changes.len() <= GROUP_LEN => {
                *last = upto;
                before.extend(changes);
                // The thread knows of this command already.
                return Ok(());
            }
            (Command::Read { id, .. }, _) if inner.reads >= READS_MAX => {
                inner.commands.push_back(Command::Refuse { id });
            }
            (command, _) => {
                inner.reads += usize::from(matches!(command, Command::Read { .. }));
                inner.commands.push_back(command);
            }
        }
        drop(guard);
        self.changed.notify_one();
        Ok(())
    }

    /// Returns the next command. Waits for one, at most for `patience` if it is set.
    pub(super) fn next(&self, patience: Option<Duration>) -> Next {
        let mut inner = self.lock();
        loop {
            if let Some(command) = inner.commands.pop_front() {
                inner.reads -= usize::from(matches!(command, Command::Read { .. }));
                return Next::Command(command);
            }
            if inner.door == Door::Closed {
                return Next::Closed;
            }
            inner = match patience {
                None => self.changed.wait(inner).unwrap_or_else(PoisonError::into_inner),
                Some(patience) => {
                    let woken = self.changed.wait_timeout(inner, patience);
                    let (inner, waited) = woken.unwrap_or_else(PoisonError::into_inner);
                    if waited.timed_out() && inner.commands.is_empty() && inner.door == Door::Open {
                        return Next::Idle;
                    }
                    inner
                }
            };
        }
    }

    /// Waits up to `duration` for more changes, unless something else than a few changes is queued.
    pub(super) fn gather(&self, duration: Duration) {
        let has_room = |inner: &mut Inner| {
            let are_changes = inner.commands.iter().all(|it| matches!(it, Command::Apply { .. }));
            inner.door == Door::Open && inner.commands.len() <= 1 && are_changes
        };
        drop(self.changed.wait_timeout_while(self.lock(), duration, has_room));
    }

    /// Removes all reads from the queue and returns them. `first` are changes that come before the
    /// whole queue and are not applied. Each query gets the executions that would have been written
    /// before it, as if they were open ones. It is `None` if that does not make up for the changes
    /// that are not applied.
    pub(super) fn take_reads(&self, first: &[(LogIndex, Change)]) -> Vec<Unwritten> {
        let mut inner = self.lock();
        let mut reads = Vec::new();
        let mut held = vec![first];
        let mut is_replaced = false;
        for command in &mut inner.commands {
            match command {
                Command::Read { id, query } => {
                    let whole = !is_replaced && add_rows(query, &held);
                    reads.push((*id, whole.then(|| query.clone())));
                }
                Command::Refuse { id } => reads.push((*id, None)),
                Command::Apply { changes, .. } => held.push(changes),
                Command::View { .. } => {}
                Command::Replace { .. } => is_replaced = true,
            }
        }
        let is_read =
            |command: &Command| matches!(command, Command::Read { .. } | Command::Refuse { .. });
        inner.commands.retain(|command| !is_read(command));
        inner.reads = 0;
        reads
    }

    /// Waits for `duration`, or until the queue is closed. Returns which of them it was.
    pub(super) fn pause(&self, duration: Duration) -> Pause {
        let inner = self.lock();
        let open = |inner: &mut Inner| inner.door == Door::Open;
        let woken = self.changed.wait_timeout_while(inner, duration, open);
        let (inner, _) = woken.unwrap_or_else(PoisonError::into_inner);
        if inner.door == Door::Open { Pause::Over } else { Pause::Closed }
    }

    /// Accepts no more commands.
    pub(super) fn close(&self) {
        let mut inner = self.lock();
        if inner.door == Door::Open {
            inner.door = Door::Closed;
        }
        drop(inner);
        self.changed.notify_one();
    }

    /// Drops all commands, because the thread has ended.
    pub(super) fn stop(&self) {
        let mut inner = self.lock();
        inner.door = Door::Stopped;
        inner.commands.clear();
        inner.reads = 0;
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        // Nothing here panics while the lock is held.
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Adds the executions that `held` would put into the store to the open ones of `query`. Returns
/// false if that is not enough: if executions of its job are to be removed, or if it asks for those
/// of all jobs.
fn add_rows(query: &mut Query, held: &[&[(LogIndex, Change)]]) -> bool {
    let is_of_deeds = matches!(query.select, Select::Deeds { .. });
    let is_of_all = matches!(
        query.select,
        Select::Ended { .. }
            | Select::During { .. }
            | Select::DuringByPrefix { .. }
            | Select::OnNode { .. }
            | Select::OnNodeByPrefix { .. }
            | Select::Latest { .. }
    );
    for (_, change) in held.iter().copied().flatten() {
        match change {
            Change::Put(_) | Change::Forget(_) | Change::Rename { .. } if is_of_all => {
                return false;
            }
            Change::Rename { from, to } if [from, to].contains(&&query.job) => return false,
            Change::Put(row) if row.job == query.job => query.open.push(Arc::clone(row)),
            Change::Forget(job) if *job == query.job => return false,
            Change::Did(_) if is_of_deeds => return false,
            Change::Put(_) | Change::Forget(_) | Change::Did(_) | Change::Rename { .. } => {}
        }
    }
    true
}

/// Why a pause ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pause {
    Over,
    Closed,
}
