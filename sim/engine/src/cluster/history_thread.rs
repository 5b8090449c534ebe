//! Plays the thread of the execution history: it passes tasks to the real [`Worker`] after a delay.

use std::collections::VecDeque;
use std::error::Error;
use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::mpsc::Receiver;
use std::time::Duration;

use cronclave_core::codec::snapshot::SnapshotFile;
use cronclave_core::consensus::{SnapshotSource, TaskId};
use cronclave_core::history::change::Change;
use cronclave_core::history::query::Query;
use cronclave_core::history::retention::Limits;
use cronclave_core::history::store::{HistoryError, Store};
use cronclave_core::id::{LogIndex, RequestId};
use cronclave_core::node::io::Input;
use cronclave_core::node::repair_io::{RepairEvent, RepairTask};
use cronclave_core::time::Mono;
use cronclave_disk::fs::MemoryFs;
use cronclave_disk::history::{ArchiveEvent, PendingView, Progress, Worker};
use cronclave_disk::{DataDir, Reporter, Scrubber, Started, is_full};

use super::blocked_threads::{Blocked, Reports, Thread};
use super::machine::Machine;
use super::{Event, Sim};
use crate::check::coverage::Situation;
use crate::check::observations::Observation;
use crate::plan::Range;

/// Time until waiting changes are applied. It is long, so that many are applied together. Otherwise
/// simulations spend much of their time here.
const CHANGES: Range = Range::micros(1_000, 3_000_000);

/// Time until a task is done whose result somebody waits for.
const ANSWERS: Range = Range::micros(1_000, 50_000);

/// Time until applied changes are synced. The clock of the worker is this many times too fast, or
/// most runs would be too short for that.
const CLOCK_SPEED: u32 = 15;
const COMMIT_AFTER: Duration = Duration::from_secs(20);

/// The most tasks that are done together.
const TASKS_MAX: usize = 256;

/// A task of the store.
#[derive(Debug)]
pub(crate) enum Task {
    Apply {
        upto: LogIndex,
        changes: Vec<(LogIndex, Change)>,
    },
    Read {
        id: RequestId,
        query: Query,
    },
    Repair(RepairTask),
    /// Gets a view of the history for the snapshot of the task `id`.
    Export {
        id: TaskId,
        source: SnapshotSource,
    },
    /// Replaces the whole history by the one in the snapshot that the task `id` has installed.
    Replace {
        id: TaskId,
        file: SnapshotFile,
    },
}

/// A task with snapshots that waits for the worker.
enum Awaited {
    View(TaskId, SnapshotSource, PendingView),
    Replaced(TaskId, SnapshotFile, Receiver<Result<(), HistoryError>>),
}

/// The thread that runs the store. That of an agent has no worker.
#[derive(Default)]
pub(crate) struct Archive {
    pub(super) worker: Option<Worker>,
    reports: Option<Reports>,
    /// The threads of the storage that wait for a hanging volume.
    pub(super) blocked: Blocked,
    /// The scrubber, and the time of its next step.
    scrubber: Option<(Scrubber, Mono)>,
    queue: VecDeque<Task>,
    awaited: Vec<Awaited>,
    /// The time at which the thread has finished the waiting tasks.
    due: Option<Mono>,
    has_commit: bool,
    /// Whether the worker waits for space.
    is_full: bool,
    /// Whether the node has found no server that could fill the gap in its history.
    pub(super) accepts_gap: bool,
}

impl Archive {
    pub(super) fn open(
        started: &Started,
        fs: &MemoryFs,
        limits: Option<Limits>,
        scrub_interval: Duration,
    ) -> Result<Self, String> {
        fs.take_blocked();
        let (reports, send) = Reports::new(fs);
        let other = send.clone();
        let report = Box::new(move |event: ArchiveEvent| send(event.into()));
        let repairs: Reporter = Arc::new(move |event| other(Input::Repair(event)));
        let worker = limits.map(|it| started.open_history(it, report, Arc::clone(&repairs)));
        let worker = worker.transpose().map_err(|error| error.to_string())?;
        let scrubber =
            started.scrubber(worker.as_ref().map(Worker::handle), scrub_interval, repairs);
        Ok(Self {
            worker,
            reports: Some(reports),
            scrubber: Some((scrubber, Mono::ZERO)),
            ..Self::default()
        })
    }

    /// Returns whether the scrubber is in the middle of a pass.
    pub(super) fn is_checking(&self) -> bool {
        self.scrubber.as_ref().is_some_and(|it| it.0.is_checking())
    }

    /// Returns whether all tasks are done.
    pub(crate) fn is_idle(&self) -> bool {
        self.queue.is_empty() && !self.is_full
    }

    /// Passes up to `most` tasks to the worker, and lets it work as far as it can.
    fn work(&mut self, data: &DataDir, fs: &MemoryFs, most: usize) -> Result<(), Box<dyn Error>> {
        let (Some(worker), false) = (&mut self.worker, self.blocked.has(Thread::History)) else {
            return Ok(());
        };
        let handle = worker.handle();
        for task in self.queue.drain(..most.min(self.queue.len())) {
            match task {
                Task::Apply { upto, changes } => handle.apply(upto, changes)?,
                Task::Read { id, query } => handle.read(id, query)?,
                Task::Repair(task) => handle.repair(task)?,
                Task::Export { id, source } => {
                    let view = handle.view(source.index)?;
                    self.awaited.push(Awaited::View(id, source, view));
                }
                Task::Replace { id, file } => {
                    let blocks = data.history_of(file)?;
                    let upto = blocks.upto().ok_or("the snapshot has no history")?;
                    let done = handle.begin_replace(upto, blocks.len(), blocks)?;
                    self.awaited.push(Awaited::Replaced(id, file, done));
                }
            }
        }
        while !self.blocked.has(Thread::History) {
            let progress = self.blocked.run(Thread::History, fs, || worker.step())?;
            if let Progress::Idle | Progress::Full = progress {
                self.is_full = progress == Progress::Full;
                break;
            }
        }
        Ok(())
    }
}

impl Machine {
    /// Returns the history store, while a server runs.
    pub(super) fn store(&self) -> Option<&Store> {
        Some(self.host.as_ref()?.archive.worker.as_ref()?.store())
    }
}

impl Sim {
    pub(super) fn push_archive(&mut self, index: usize, task: Task) {
        if let Some(host) = &mut self.machines[index].host {
            if let Task::Repair(RepairTask::AcceptGap(accepts)) = task {
                host.archive.accepts_gap = accepts;
            }
            host.archive.queue.push_back(task);
        }
        self.archive_on(index);
    }

    /// Starts the store if it has tasks and does not work already.
    pub(super) fn archive_on(&mut self, index: usize) {
        let machine = &mut self.machines[index];
        let life = machine.life;
        let Some(host) = &mut machine.host else { return };
        let archive = &mut host.archive;
        let takes = self.draws.disk.span(match archive.queue.back() {
            None if !archive.is_full => return,
            // At the end of a run, the histories of all servers are compared.
            Some(Task::Apply { .. }) if !self.is_settling && !archive.is_full => CHANGES,
            Some(_) | None => ANSWERS,
        });
        let takes = match (u64::from(self.options.history_work), archive.queue.front()) {
            (1.., _) if archive.due.is_some() => return,
            (each @ 1.., Some(Task::Apply { changes, .. })) => {
                Duration::from_micros(each * changes.len() as u64)
            }
            _ => takes,
        };
        let at = self.now + takes;
        if archive.due.is_none_or(|due| at < due) {
            archive.due = Some(at);
            self.at(at, Event::Archive { host: index, life });
        }
    }

    pub(super) fn on_archive(&mut self, index: usize) {
        let (now, machine) = (self.now, &mut self.machines[index]);
        let life = machine.life;
        let Some(host) = &mut machine.host else { return };
        if host.archive.due.take_if(|due| *due <= now).is_none()
            || machine.disk_faults.hangs
            || host.archive.blocked.has(Thread::History)
            || host.writer.has_failed
        {
            return;
        }
        let most = if self.options.history_work == 0 { TASKS_MAX } else { 1 };
        let done = host.archive.work(&host.data, &machine.fs, most);
        let has_more = !host.archive.queue.is_empty();
        if !std::mem::replace(&mut host.archive.has_commit, true) {
            self.after(COMMIT_AFTER, Event::Commit { host: index, life });
        }
        self.pass_on_history(index, done);
        if has_more {
            self.archive_on(index);
        }
    }

    /// Lets the scrubber do the steps that are due before `until`.
    pub(super) fn scrub(&mut self, index: usize, until: Mono) {
        self.note_disk_incidents(index);
        let machine = &mut self.machines[index];
        let Some(host) = &mut machine.host else { return };
        let Some((scrubber, at)) = host.archive.scrubber.as_mut().filter(|it| it.1 < until) else {
            return;
        };
        let blocked = &mut host.archive.blocked;
        while *at < until && !blocked.has(Thread::Scrubber) {
            *at =
                self.now.max(*at) + blocked.run(Thread::Scrubber, &machine.fs, || scrubber.step());
        }
        self.continue_history(index);
    }

    /// Lets the worker do the commands that it has got already.
    pub(super) fn continue_history(&mut self, index: usize) {
        let machine = &mut self.machines[index];
        let Some(host) = machine.host.as_mut().filter(|it| !it.writer.has_failed) else { return };
        let done = host.archive.work(&host.data, &machine.fs, 0);
        self.pass_on_history(index, done);
    }

    /// Passes on what the worker has reported and answered.
    fn pass_on_history(&mut self, index: usize, done: Result<(), Box<dyn Error>>) {
        if let Err(error) = done {
            return self.disk_failed(index, &error);
        }
        if let Some(store) = self.machines[index].store()
            && let Some(upto) = store.upto()
            && store.gap().is_empty()
        {
            let (rows, bytes) = (store.rows(), store.bytes());
            self.see(&Observation::History { host: index, upto, rows, bytes });
        }
        let Some(host) = &mut self.machines[index].host else { return };
        if let Some(worker) = host.archive.worker.as_ref().filter(|_| host.archive.is_full) {
            self.checkers.execution_lists.full_at.insert(worker.store().upto().unwrap_or_default());
        }
        let Archive { reports: Some(reports), blocked, awaited, .. } = &mut host.archive else {
            return;
        };
        let inputs = blocked.receive(reports);
        if blocked.has(Thread::History) {
            return self.give_reports(index, inputs);
        }
        let awaited = std::mem::take(awaited);
        self.give_reports(index, inputs);
        let awaited = awaited.into_iter().filter_map(|it| self.continue_with(index, it)).collect();
        if let Some(host) = &mut self.machines[index].host {
            host.archive.awaited = awaited;
        }
    }

    /// Gives the node reports of its storage.
    pub(super) fn give_reports(&mut self, index: usize, inputs: Vec<Input>) {
        if inputs.iter().any(|it| matches!(it, Input::Repair(RepairEvent::HistoryGap(false)))) {
            self.checkers.note(Situation::HistoryFetched);
        }
        if inputs.iter().any(|it| matches!(it, Input::Repair(RepairEvent::SnapshotFetched))) {
            self.checkers.note(Situation::SnapshotFetched);
        }
        self.give_all(index, inputs);
    }

    /// Continues a task with snapshots, or returns it if the worker has not answered yet.
    fn continue_with(&mut self, index: usize, awaited: Awaited) -> Option<Awaited> {
        match awaited {
            Awaited::View(id, source, view) => match view.poll() {
                None => return Some(Awaited::View(id, source, view)),
                Some(Ok(view)) => self.build(index, id, source, view),
                Some(Err(error)) => self.disk_failed(index, &error),
            },
            Awaited::Replaced(id, file, ref done) => {
                let Ok(done) = done.try_recv() else { return Some(awaited) };
                let lacks_room = matches!(&done, Err(HistoryError::Io(error)) if is_full(error));
                self.machines[index].host.iter().for_each(|it| it.snapshots.note_room(lacks_room));
                match done {
                    Ok(()) => self.installed(index, id, file.index),
                    Err(HistoryError::Io(error))
                        if lacks_room || error.kind() == ErrorKind::ResourceBusy =>
                    {
                        self.retry(index, Task::Replace { id, file })
                    }
                    Err(error) => self.disk_failed(index, &error),
                }
            }
        }
        None
    }

    /// Repeats a task with snapshots after a pause, as their thread does.
    pub(super) fn retry(&mut self, index: usize, task: Task) {
        let life = self.machines[index].life;
        self.after(
            Duration::from_secs(1),
            Event::Retry { host: index, life, task: Box::new(task) },
        );
    }

    /// Syncs the applied changes.
    pub(super) fn on_commit(&mut self, index: usize) {
        let (now, machine) = (self.now.saturating_since(Mono::ZERO), &mut self.machines[index]);
        let Some(host) = &mut machine.host else { return };
        host.archive.has_commit = false;
        if let Some(worker) = &mut host.archive.worker
            && !machine.disk_faults.hangs
            && !host.archive.blocked.has(Thread::History)
            && !host.writer.has_failed
        {
            let commit = || worker.on_idle(now * CLOCK_SPEED);
            let done = host.archive.blocked.run(Thread::History, &machine.fs, commit);
            self.pass_on_history(index, done.map_err(Into::into));
        }
    }
}
