//! Times the work of the storage beside the writes of the log: [`Outstanding`].
//!
//! A thread that waits for a hanging volume cannot say so. So the node counts every task from its
//! output to its answer, and a thread announces the work that the node has not asked for before it
//! touches a file. Work may take any time, as long as its thread reports progress.

use std::collections::VecDeque;
use std::time::Duration;

use cronclave_consensus::raft::WorkKind;

use crate::consensus::{SnapshotTask, TaskId};
use crate::id::{LogIndex, RequestId};
use crate::node::io::{Input, Output};
use crate::node::repair_io::{RepairEvent, StorageWork};
use crate::time::Mono;

/// Work is stalled if it has made no progress for this long. Threads report it once a second.
const STALLED_AFTER: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Task {
    Changes(LogIndex),
    Read(RequestId),
    Snapshot(TaskId),
    LogRead(u64),
    Announced(StorageWork),
}

/// Tasks that may wait for each other, the oldest first.
#[derive(Debug, Default)]
struct Lane {
    tasks: VecDeque<Task>,
    /// The last progress of the oldest task; `None` without one, and while it waits for space.
    since: Option<Mono>,
    is_stalled: bool,
}

impl Lane {
    fn begin(&mut self, now: Mono, task: Task) {
        if self.tasks.is_empty() {
            self.since = Some(now);
        }
        self.tasks.push_back(task);
    }

    /// Only the end of the oldest task is progress, or later ones that pass it would hide it.
    fn end(&mut self, has_ended: impl Fn(&Task) -> bool) {
        if self.tasks.front().is_some_and(&has_ended) {
            self.since = None;
        }
        self.tasks.retain(|task| !has_ended(task));
    }

    fn watch(&mut self, now: Mono, lacks_room: bool, name: &str) -> bool {
        self.since = (!self.tasks.is_empty() && !lacks_room).then(|| self.since.unwrap_or(now));
        let is_stalled = self.since.is_some_and(|since| now >= since + STALLED_AFTER);
        match (std::mem::replace(&mut self.is_stalled, is_stalled), is_stalled) {
            (false, true) => tracing::warn!("{name} makes no progress: check the disk"),
            (true, false) => tracing::info!("{name} continues"),
            (false, false) | (true, true) => {}
        }
        is_stalled
    }
}

/// The unfinished work of the storage. See the [module](self).
#[derive(Debug, Default)]
pub(super) struct Outstanding {
    history: Lane,
    snapshots: Lane,
    log_reads: Lane,
    check: Lane,
}

impl Outstanding {
    /// Notes the task in `output`, if the storage has to answer it.
    pub(super) fn on_output(&mut self, now: Mono, output: &Output) {
        if let Output::History { upto, .. } = output {
            self.history.begin(now, Task::Changes(*upto));
        } else if let Output::ReadHistory { id, .. } = output {
            self.history.begin(now, Task::Read(*id));
        } else if let Output::Snapshot { id, task } = output
            && !matches!(task, SnapshotTask::Close { .. } | SnapshotTask::Discard { .. })
        {
            self.snapshots.begin(now, Task::Snapshot(*id));
        } else if let Output::Work(work) = output
            && matches!(work.kind, WorkKind::ReadLog { .. })
        {
            self.log_reads.begin(now, Task::LogRead(work.id()));
        }
    }

    /// Notes the answer or the progress in `input`.
    pub(super) fn on_input(&mut self, now: Mono, input: &Input) {
        if let Input::HistoryKept { upto } = input {
            self.history.end(|task| matches!(task, Task::Changes(index) if index <= upto));
        } else if let Input::HistoryRead { id, .. } = input {
            self.history.end(|task| *task == Task::Read(*id));
        } else if let Input::SnapshotDone { id, .. } = input {
            self.snapshots.end(|task| *task == Task::Snapshot(*id));
        } else if let Input::WorkDone(done) = input {
            self.log_reads.end(|task| *task == Task::LogRead(done.id()));
        } else if let Input::Repair(RepairEvent::Began(work)) = input {
            self.lane(*work).begin(now, Task::Announced(*work));
        } else if let Input::Repair(RepairEvent::Ended(work)) = input {
            self.lane(*work).end(|task| *task == Task::Announced(*work));
        } else if let Input::Repair(RepairEvent::Progress(work)) = input {
            self.lane(*work).since = None;
        }
    }

    fn lane(&mut self, work: StorageWork) -> &mut Lane {
        match work {
            StorageWork::History | StorageWork::HistoryRepair => &mut self.history,
            StorageWork::Snapshots => &mut self.snapshots,
            StorageWork::Check => &mut self.check,
        }
    }

    /// Returns whether any work is stalled. Waiting for space does not count, and snapshots also
    /// wait for the space of the history. To be called in each turn.
    pub(super) fn watch(&mut self, now: Mono, history_waits: bool, snapshot_waits: bool) -> bool {
        self.history.watch(now, history_waits, "the work on the execution history")
            | self.snapshots.watch(now, history_waits || snapshot_waits, "the work on a snapshot")
            | self.log_reads.watch(now, false, "a read of the log")
            | self.check.watch(now, false, "the check for damage")
    }

    /// Returns whether a damaged history is being replaced.
    pub(super) fn is_repairing(&self) -> bool {
        self.history.tasks.contains(&Task::Announced(StorageWork::HistoryRepair))
    }

    /// Returns when the next work becomes stalled.
    pub(super) fn poll_timeout(&self) -> Option<Mono> {
        let lanes = [&self.history, &self.snapshots, &self.log_reads, &self.check];
        let timed = lanes.into_iter().filter(|it| !it.is_stalled).filter_map(|it| it.since);
        timed.min().map(|since| since + STALLED_AFTER)
    }
}
