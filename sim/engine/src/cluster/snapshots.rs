//! The snapshot files of one machine.

use cronclave_core::codec::snapshot::History;
use cronclave_core::consensus::{SnapshotDone, SnapshotTask, TaskId};
use cronclave_core::node::io::Input;

use super::history_store::Task;
use super::running_node::RunningNode;
use super::situations::Origin;
use super::{Event, Sim};
use crate::check::coverage::Situation;
use crate::check::observations::Observation;
use crate::plan::Trigger;
use crate::story::What;

impl Sim {
    pub(super) fn push_task(&mut self, index: usize, id: TaskId, task: SnapshotTask) {
        if let Some(host) = &mut self.machines[index].host {
            host.tasks.push_back((id, task));
        }
        self.work_on(index);
    }

    /// Does the tasks with snapshot files, one after the other. Snapshots are built in parallel.
    pub(super) fn work_on(&mut self, index: usize) {
        loop {
            let machine = &mut self.machines[index];
            let life = machine.life;
            let is_full = machine.disk_faults.is_full;
            let Some(host) = &mut machine.host else { return };
            if host.is_installing {
                return;
            }
            let Some((id, task)) = host.tasks.pop_front() else { return };
            match &task {
                SnapshotTask::Build(source) => {
                    let upto = source.index;
                    host.has_bad_snapshot = false;
                    self.check_snapshot_voters(index, upto, &source.meta);
                    self.push_archive(index, Task::Export { index: upto, id, task });
                }
                SnapshotTask::Install { .. } if is_full => {
                    host.tasks.push_front((id, task));
                    return;
                }
                SnapshotTask::Install { .. } => {
                    host.is_installing = true;
                    let takes = self.draws.disk.span(self.options.sync);
                    self.after(
                        takes,
                        Event::Install { host: index, life, id, task: Box::new(task) },
                    );
                }
                // Tasks without a sync take no time.
                SnapshotTask::Read { .. }
                | SnapshotTask::Close { .. }
                | SnapshotTask::Receive { .. }
                | SnapshotTask::Verify { .. }
                | SnapshotTask::Discard { .. } => self.perform_task(index, id, task, is_full),
            }
        }
    }

    fn perform_task(&mut self, index: usize, id: TaskId, task: SnapshotTask, is_full: bool) {
        self.note_task(index, &task);
        let snapshots = &mut self.machines[index].snapshots;
        let done = if let (SnapshotTask::Receive { file, .. }, true) = (&task, is_full) {
            snapshots.discard(*file);
            let reason = "no space is left on a simulated disk".to_owned();
            Some(SnapshotDone::Received(Err(reason)))
        } else {
            task.perform(snapshots, &History::default())
        };
        let Some(mut done) = done else { return };
        if matches!(done, SnapshotDone::Verified(Err(_))) {
            self.checkers.note(Situation::DamagedSnapshotRejected);
        }
        let machine = &mut self.machines[index];
        if let (SnapshotDone::Read(Some(part)), Some(host)) = (&mut done, &mut machine.host) {
            host.has_bad_snapshot |= machine.disk_faults.fails_read;
            if let Some((last, rest)) = part.split_last().filter(|_| host.has_bad_snapshot) {
                *part = [rest, &[!last]].concat().into();
                self.checkers.on_damaged_snapshot(host.id);
            }
        }
        self.give(index, Input::SnapshotDone { id, done });
    }

    /// Notes how a task changes the snapshots that are being sent or received.
    fn note_task(&mut self, index: usize, task: &SnapshotTask) {
        let Some(host) = &mut self.machines[index].host else { return };
        match task {
            SnapshotTask::Receive { offset, .. } => {
                (host.is_receiving, host.received) = (true, *offset);
                if *offset > 0 {
                    self.checkers.note(Situation::SnapshotInChunks);
                }
            }
            // The file is opened, and nothing is on its way yet.
            SnapshotTask::Read { len: 0, .. } => {}
            SnapshotTask::Read { file, .. } => {
                host.sending.insert(*file);
            }
            SnapshotTask::Close { file } => {
                host.sending.remove(file);
            }
            SnapshotTask::Discard { .. } => host.is_receiving = false,
            SnapshotTask::Verify { .. } | SnapshotTask::Install { .. } | SnapshotTask::Build(_) => {
            }
        }
    }

    /// A node goes down, which ends its snapshot transfers.
    pub(super) fn note_broken_off(&mut self, dead: &RunningNode) {
        if dead.is_receiving {
            self.checkers.note(Situation::SnapshotReceiverDied);
        }
        if !dead.sending.is_empty() {
            self.checkers.note(Situation::SnapshotSenderDied);
        }
    }

    /// The history was exported: writes and syncs the snapshot file, which takes a while.
    pub(super) fn built(
        &mut self,
        index: usize,
        id: TaskId,
        task: SnapshotTask,
        history: &History,
    ) {
        let machine = &self.machines[index];
        let life = machine.life;
        let slow = machine.disk_faults.slow.max(1);
        let takes = self.draws.disk.span(self.options.sync) * slow;
        let built = Box::new((task, history.clone()));
        self.after(takes, Event::Built { host: index, life, id, built });
    }

    pub(super) fn on_built(&mut self, index: usize, id: TaskId, built: (SnapshotTask, History)) {
        let (task, history) = built;
        if self.machines[index].disk_faults.fails_sync {
            return self.fail_snapshot(index, task, &history);
        }
        let newest = self.machines[index].snapshots.newest().map(|snapshot| snapshot.index());
        if matches!(&task, SnapshotTask::Build(source) if Some(source.index) < newest) {
            self.checkers.note(Situation::SnapshotBuiltLate);
        }
        let done = task.perform(&mut self.machines[index].snapshots, &history);
        self.show_snapshot(index);
        if let Some(done) = done {
            if matches!(done, SnapshotDone::BuiltWithoutHistory(_)) {
                self.checkers.note(Situation::SnapshotWithoutHistory);
            }
            self.snapshots_built += 1;
            self.check_state(index);
            self.see_snapshot(index, Origin::Built);
            self.give(index, Input::SnapshotDone { id, done });
        }
    }

    /// A received snapshot gets its final name. If the node dies before the history is replaced,
    /// the next node does that.
    pub(super) fn on_install(&mut self, index: usize, id: TaskId, task: SnapshotTask) {
        if self.machines[index].disk_faults.fails_sync {
            return self.fail_snapshot(index, task, &History::default());
        }
        let done = task.perform(&mut self.machines[index].snapshots, &History::default());
        assert!(matches!(done, Some(SnapshotDone::Installed)));
        self.show_snapshot(index);
        self.push_archive(index, Task::Replace { id });
        self.offer_to_aim(Trigger::Install, index);
    }

    pub(super) fn installed(&mut self, index: usize, id: TaskId) {
        self.snapshots_installed += 1;
        self.checkers.on_installed(index);
        self.see_snapshot(index, Origin::Installed);
        if let Some(newest) = self.machines[index].snapshots.newest() {
            let last = newest.index();
            self.tell(index, || {
                What::Event(format!("installs a snapshot of entries up to {last}"))
            });
        }
        if let Some(host) = &mut self.machines[index].host {
            host.is_installing = false;
            host.is_receiving = false;
        }
        self.give(index, Input::SnapshotDone { id, done: SnapshotDone::Installed });
        self.work_on(index);
    }

    /// The sync of a snapshot's file fails, or that of its directory, when the file has its name.
    fn fail_snapshot(&mut self, index: usize, task: SnapshotTask, history: &History) {
        if self.draws.crash.chance(500_000) {
            task.perform(&mut self.machines[index].snapshots, history);
            self.show_snapshot(index);
        }
        self.report_failed_sync(index, "a snapshot");
    }

    fn show_snapshot(&mut self, index: usize) {
        if self.layer.loses_snapshots() {
            return;
        }
        if let Some(newest) = self.machines[index].snapshots.newest() {
            self.see(&Observation::Snapshot { host: index, index: newest.index() });
        }
    }
}
