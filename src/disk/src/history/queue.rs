//! The command queue of the archive's thread: [`Queue`].

use std::collections::{BTreeSet, VecDeque};
use std::sync::atomic::AtomicBool;
use std::sync::mpsc::SyncSender;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::{fmt, io};

use bytes::Bytes;
use cronclave_core::history::change::Change;
use cronclave_core::history::query::Query;
use cronclave_core::history::store::{HistoryError, View};
use cronclave_core::id::{LogIndex, RequestId};
use cronclave_core::node::repair_io::RepairTask;

use super::checked_file::{CheckedFile, PageCheck};
use super::held_reads::{HeldRead, held_reads};
use crate::findings::locked;

/// Number of reads that can wait. Further ones get an error.
pub const READS_MAX: usize = 1_024;

/// Queued changes are applied together, up to about this many. Reads wait for a group, and pass a
/// longer queue.
pub(super) const GROUP_LEN: usize = 2_048;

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
    /// Does a task of a repair.
    Repair(RepairTask),
    /// Finds out whether a check has found damage.
    Conclude(PageCheck),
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

/// What the thread gets from the queue.
#[derive(Debug)]
pub(super) enum Next {
    /// A command is queued.
    Command,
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
    /// Whether the store may change to its newest format.
    pub(super) may_migrate: AtomicBool,
    /// A clone exists while a task with snapshots waits for the thread.
    pub(super) awaited: Arc<()>,
    /// The file of the store, if its worker repairs it.
    pub(super) file: Mutex<Option<CheckedFile>>,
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
    /// Notes an error of the store. Returns whether it is damage that the worker repairs.
    pub(super) fn note(&self, error: &HistoryError) -> bool {
        let Some(file) = &*locked(&self.file) else { return false };
        if let HistoryError::Damaged(reason) = error {
            file.note_damage(reason.clone());
        }
        file.damage().is_some()
    }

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

    /// Makes `commands`, which were taken earlier, the next ones.
    pub(super) fn put_back(&self, commands: impl DoubleEndedIterator<Item = Command>) {
        let mut inner = self.lock();
        for command in commands.rev() {
            inner.reads += usize::from(matches!(command, Command::Read { .. }));
            inner.commands.push_front(command);
        }
    }

    /// Takes the next command.
    pub(super) fn pop(&self) -> Option<Command> {
        let mut inner = self.lock();
        let command = inner.commands.pop_front()?;
        inner.reads -= usize::from(matches!(command, Command::Read { .. }));
        Some(command)
    }

    /// Takes the first request of another server, ahead of its turn.
    pub(super) fn pop_request_of_peer(&self) -> Option<RepairTask> {
        let mut inner = self.lock();
        let is_request = |it: &Command| matches!(it, Command::Repair(RepairTask::Serve(..)));
        let at = inner.commands.iter().position(is_request)?;
        if let Command::Repair(task) = inner.commands.remove(at)? { Some(task) } else { None }
    }

    /// Waits for a command, at most for `patience` if it is set.
    pub(super) fn wait(&self, patience: Option<Duration>) -> Next {
        let mut inner = self.lock();
        loop {
            if !inner.commands.is_empty() {
                return Next::Command;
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

    /// Returns the reads in the queue. `first` are changes that come before the whole queue and are
    /// not applied.
    pub(super) fn reads(&self, first: &[(LogIndex, Change)]) -> Vec<HeldRead> {
        let inner = self.lock();
        let is_read = |it: &Command| matches!(it, Command::Read { .. } | Command::Refuse { .. });
        match inner.commands.iter().any(is_read) {
            true => held_reads(first, &inner.commands),
            false => Vec::new(),
        }
    }

    /// Returns whether so many changes are queued that a read should not wait for them.
    pub(super) fn is_far_behind(&self) -> bool {
        let len = |command: &Command| match command {
            Command::Apply { changes, .. } => changes.len(),
            Command::Read { .. }
            | Command::Refuse { .. }
            | Command::View { .. }
            | Command::Replace { .. }
            | Command::Repair(_)
            | Command::Conclude(_) => 0,
        };
        self.lock().commands.iter().map(len).sum::<usize>() >= GROUP_LEN
    }

    /// Removes the reads that were answered ahead of their turn.
    pub(super) fn remove(&self, answered: &BTreeSet<RequestId>) {
        let mut guard = self.lock();
        let inner = &mut *guard;
        inner.commands.retain(|command| match command {
            Command::Read { id, .. } | Command::Refuse { id } => !answered.contains(id),
            Command::Apply { .. }
            | Command::View { .. }
            | Command::Replace { .. }
            | Command::Repair(_)
            | Command::Conclude(_) => true,
        });
        inner.reads = inner.commands.iter().filter(|it| matches!(it, Command::Read { .. })).count();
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

/// Why a pause ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pause {
    Over,
    Closed,
}
