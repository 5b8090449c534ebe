//! Plays the thread for the snapshot files of a machine.

use cronclave_core::consensus::{SnapshotDone, SnapshotSource, SnapshotTask, TaskId};
use cronclave_core::history::store::View;
use cronclave_core::id::LogIndex;
use cronclave_core::node::io::Input;
use cronclave_disk::fs::Harm;
use cronclave_disk::{Performed, is_full};

use super::blocked_threads::Thread;
use super::damage::last_entry_in;
use super::history_thread::Task;
use super::running_node::RunningNode;
use super::situations::Origin;
use super::{Event, Sim};
use crate::check::cluster::protocol::check_snapshot_voters;
use crate::check::coverage::Situation;
use crate::check::observations::Observation;
use crate::plan::{Part, Trigger};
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
            let Some(host) = &mut machine.host else { return };
            if host.is_installing || host.archive.blocked.has(Thread::Snapshots) {
                return;
            }
            let Some((id, task)) = host.tasks.pop_front() else { return };
            if let SnapshotTask::Install { .. } = task {
                host.is_installing = true;
                let takes = self.draws.disk.span(self.options.sync);
                self.after(takes, Event::Install { host: index, life, id, task: Box::new(task) });
            } else {
                // Tasks without a sync take no time.
                self.perform_task(index, id, task);
            }
        }
    }

    fn perform_task(&mut self, index: usize, id: TaskId, task: SnapshotTask) {
        self.note_task(index, &task);
        self.spoil_read(index, &task);
        let machine = &mut self.machines[index];
        let Some(host) = &mut machine.host else { return };
        let perform = || host.snapshots.perform(task);
        match host.archive.blocked.run(Thread::Snapshots, &machine.fs, perform) {
            Ok(Performed::Done(None)) => {}
            Ok(Performed::Done(Some(done))) => {
                if matches!(done, SnapshotDone::Verified(Err(_))) {
                    self.checkers.note(Situation::DamagedSnapshotRejected);
                    self.machines[index].rejected_snapshot_at = Some(self.now);
                }
                if matches!(done, SnapshotDone::Received(Err(_))) {
                    self.machines[index].refused_snapshot_at = Some(self.now);
                }
                self.give_result(index, Thread::Snapshots, Input::SnapshotDone { id, done });
            }
            Ok(Performed::ToBuild(source)) => {
                self.check(|_, view, sink| {
                    check_snapshot_voters(view, sink, index, source.index, &source.meta)
                });
                self.push_archive(index, Task::Export { id, source });
            }
            // If the node dies before the history is replaced, the next node does that.
            Ok(Performed::Named(file)) => {
                self.show_snapshot(index, file.index);
                self.push_archive(index, Task::Replace { id, file });
                self.offer_to_aim(Trigger::Install, index);
            }
            Err(error) => self.disk_failed(index, &error),
        }
    }

    /// Damages a snapshot that is read during the fault `fail-read`.
    fn spoil_read(&mut self, index: usize, task: &SnapshotTask) {
        let machine = &mut self.machines[index];
        if let SnapshotTask::Read { file, len: 1.., .. } = task
            && machine.disk_faults.fails_read
            && let Some(path) = machine.files_of(Part::Snapshot).last()
        {
            machine.harm.was_any = true;
            machine.fs.harm(path.as_path(), file.len - 1, Harm::ZeroedSector);
            self.checkers.on_damaged_snapshot(machine.config.id(), last_entry_in(path));
        }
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

    /// Begins to write and sync a snapshot file, which takes a while.
    pub(super) fn build(&mut self, index: usize, id: TaskId, source: SnapshotSource, view: View) {
        let machine = &self.machines[index];
        let (life, slow) = (machine.life, machine.disk_faults.slow.max(1));
        let takes = self.draws.disk.span(self.options.sync) * slow;
        self.after(takes, Event::Built { host: index, life, id, built: Box::new((source, view)) });
    }

    pub(super) fn on_built(
        &mut self,
        index: usize,
        id: TaskId,
        built: Box<(SnapshotSource, View)>,
    ) {
        let machine = &mut self.machines[index];
        let Some(host) = &mut machine.host else { return };
        if machine.disk_faults.hangs_in(Part::Snapshot) {
            host.archive.blocked.add(Thread::Build);
            return host.waiting.push(Event::Built { host: index, life: machine.life, id, built });
        }
        let (source, view) = *built;
        if Some(source.index) < host.newest_snapshot {
            self.checkers.note(Situation::SnapshotBuiltLate);
        }
        let Some(history) = host.archive.worker.as_ref().map(|it| it.handle().source(view)) else {
            return;
        };
        let build = || host.snapshots.build(id, &source, &history);
        let done = match host.archive.blocked.run(Thread::Build, &machine.fs, build) {
            Ok(done) => done,
            Err(error) if is_full(&error) || error.kind() == std::io::ErrorKind::ResourceBusy => {
                return self.retry(index, Task::Export { id, source });
            }
            Err(error) => return self.disk_failed(index, &error),
        };
        self.show_snapshot(index, source.index);
        if matches!(done, SnapshotDone::BuiltWithoutHistory(_)) {
            self.checkers.note(Situation::SnapshotWithoutHistory);
        }
        self.totals.snapshots.0 += 1;
        self.check_state(index);
        self.see_snapshot(index, Origin::Built);
        self.give_result(index, Thread::Build, Input::SnapshotDone { id, done });
    }

    /// A received snapshot is synced, and gets its final name.
    pub(super) fn on_install(&mut self, index: usize, id: TaskId, task: Box<SnapshotTask>) {
        let machine = &mut self.machines[index];
        let Some(host) = &mut machine.host else { return };
        if !machine.disk_faults.hangs_in(Part::Snapshot) {
            return self.perform_task(index, id, *task);
        }
        host.archive.blocked.add(Thread::Snapshots);
        host.waiting.push(Event::Install { host: index, life: machine.life, id, task });
    }

    pub(super) fn installed(&mut self, index: usize, id: TaskId, last: LogIndex) {
        self.totals.snapshots.1 += 1;
        self.checkers.on_installed(index);
        self.see_snapshot(index, Origin::Installed);
        self.trace_event(index, || {
            What::Event(format!("installs a snapshot of entries up to {last}"))
        });
        if let Some(host) = &mut self.machines[index].host {
            host.is_installing = false;
            host.is_receiving = false;
        }
        self.give(index, Input::SnapshotDone { id, done: SnapshotDone::Installed });
        self.work_on(index);
    }

    fn show_snapshot(&mut self, index: usize, named: LogIndex) {
        let Some(host) = &mut self.machines[index].host else { return };
        let newest = *host.newest_snapshot.insert(named.max(host.newest_snapshot.unwrap_or(named)));
        if !self.layer.loses_snapshots() {
            self.see(&Observation::Snapshot { host: index, index: newest });
        }
    }
}
