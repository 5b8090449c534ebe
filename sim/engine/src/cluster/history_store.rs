//! The execution history of one machine: the production store on a simulated file.

use std::collections::VecDeque;
use std::time::Duration;

use cronclave_core::codec::snapshot::History;
use cronclave_core::consensus::{SnapshotTask, TaskId};
use cronclave_core::history::change::Change;
use cronclave_core::history::query::Query;
use cronclave_core::history::retention::Limits;
use cronclave_core::history::store::{HistoryError, Store};
use cronclave_core::id::{LogIndex, RequestId};
use cronclave_core::node::io::Input;
use cronclave_core::state::level::Level;
use cronclave_core::time::Mono;

use super::machine::Machine;
use super::{Event, Sim};
use crate::check::observations::Observation;
use crate::plan::Range;

/// Time until waiting changes are applied. It is long, so that many are applied together. Otherwise
/// simulations spend much of their time here.
const CHANGES: Range = Range::micros(1_000, 3_000_000);

/// Time until a task is done whose result somebody waits for.
const ANSWERS: Range = Range::micros(1_000, 50_000);

/// Time until applied changes are synced.
const COMMIT_AFTER: Duration = Duration::from_secs(20);

/// The most tasks that are done together.
const TASKS_MAX: usize = 256;

/// A task of the store.
#[derive(Debug)]
pub(super) enum Task {
    Apply {
        upto: LogIndex,
        changes: Vec<(LogIndex, Change)>,
    },
    Read {
        id: RequestId,
        query: Query,
    },
    /// Syncs all changes up to the entry `index`, and returns the whole history for a snapshot.
    Export {
        index: LogIndex,
        id: TaskId,
        task: SnapshotTask,
    },
    /// Replaces the whole history by the one in the newest snapshot, which was installed by the
    /// task `id`.
    Replace {
        id: TaskId,
    },
}

/// The thread that runs the store.
#[derive(Debug, Default)]
pub(crate) struct Archive {
    queue: VecDeque<Task>,
    /// When it has finished the waiting tasks.
    due: Option<Mono>,
    has_commit: bool,
    is_dirty: bool,
}

impl Archive {
    /// Returns whether all tasks are done.
    pub(crate) fn is_idle(&self) -> bool {
        self.queue.is_empty()
    }
}

/// Opens the history on the machine's disk. If it is older than the newest snapshot, it is replaced
/// by the one in the snapshot, as in production.
pub(super) fn open(machine: &mut Machine, limits: Limits) -> Result<(), HistoryError> {
    // The old store has to close the file first.
    drop(machine.store.take());
    let mut store = Store::open(machine.history.clone(), limits)?;
    let newest = machine.snapshots.newest().map(|snapshot| snapshot.index());
    if store.upto() < newest {
        replace(&mut store, machine.snapshots.history())?;
    }
    machine.store = Some(store);
    Ok(())
}

impl Machine {
    /// Returns the index of the newest snapshot, if it has no copy of the history.
    pub(super) fn snapshot_without_history(&self) -> Option<LogIndex> {
        let index = self.snapshots.newest()?.index();
        self.snapshots.history().upto.is_none().then_some(index)
    }

    /// Returns the same, if the history does not reach that entry.
    pub(super) fn history_lost_at(&self) -> Option<LogIndex> {
        let needed = self.snapshot_without_history()?;
        let store = Store::open(self.history.copy(), Limits::default());
        (store.ok().and_then(|it| it.upto()) < Some(needed)).then_some(needed)
    }
}

impl Sim {
    pub(super) fn push_archive(&mut self, index: usize, task: Task) {
        if let Some(host) = &mut self.machines[index].host {
            host.archive.queue.push_back(task);
        }
        self.archive_on(index);
    }

    /// Starts the store if it has tasks and does not work already.
    pub(super) fn archive_on(&mut self, index: usize) {
        let machine = &mut self.machines[index];
        let (life, is_full) = (machine.life, machine.disk_faults.is_full);
        let Some(host) = &mut machine.host else { return };
        let archive = &mut host.archive;
        let Some(last) = archive.queue.back().filter(|_| !is_full) else { return };
        let takes = self.draws.disk.span(match last {
            // At the end of a run, the histories of all servers are compared.
            Task::Apply { .. } if !self.is_settling => CHANGES,
            Task::Apply { .. } => ANSWERS,
            Task::Read { .. } | Task::Export { .. } | Task::Replace { .. } => ANSWERS,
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
        if host.archive.due.take_if(|due| *due <= now).is_none() || machine.disk_faults.is_full {
            return;
        }
        let most = if self.options.history_work == 0 { TASKS_MAX } else { 1 };
        let count = host.archive.queue.len().min(most);
        let tasks: Vec<Task> = host.archive.queue.drain(..count).collect();
        host.archive.is_dirty = true;
        let has_commit = std::mem::replace(&mut host.archive.has_commit, true);
        let mut together: Option<(LogIndex, Vec<(LogIndex, Change)>)> = None;
        for task in tasks {
            if let Task::Apply { upto, changes } = task {
                let (last, all) = together.get_or_insert_with(|| (upto, Vec::new()));
                *last = upto;
                all.extend(changes);
                continue;
            }
            let done = self.apply(index, together.take());
            if let Err(error) = done.and_then(|()| self.work_off(index, task)) {
                return self.archive_failed(index, &error);
            }
        }
        if let Err(error) = self.apply(index, together) {
            return self.archive_failed(index, &error);
        }
        if !has_commit {
            self.after(COMMIT_AFTER, Event::Commit { host: index, life });
        }
        self.archive_on(index);
    }

    fn apply(
        &mut self,
        index: usize,
        work: Option<(LogIndex, Vec<(LogIndex, Change)>)>,
    ) -> Result<(), HistoryError> {
        let Some((upto, changes)) = work else { return Ok(()) };
        let machine = &mut self.machines[index];
        let level = machine.host.as_ref().and_then(|host| host.view().level());
        let store = store(machine);
        store.apply(upto, &changes)?;
        if level >= Some(Level::SEPARATE_HISTORY) {
            store.allow_migration();
        }
        store.maintain()?;
        self.show_history(index);
        self.give(index, Input::HistoryKept { upto });
        Ok(())
    }

    fn show_history(&mut self, host: usize) {
        let store = store(&mut self.machines[host]);
        if let Some(upto) = store.upto() {
            let (rows, bytes) = (store.rows(), store.bytes());
            self.see(&Observation::History { host, upto, rows, bytes });
        }
    }

    fn work_off(&mut self, index: usize, task: Task) -> Result<(), HistoryError> {
        let machine = &mut self.machines[index];
        match task {
            Task::Apply { .. } => {}
            Task::Read { id, query } => {
                let page = store(machine).page(&query).map_err(|error| error.to_string());
                self.give(index, Input::HistoryRead { id, page });
            }
            Task::Export { index: upto, id, task } => {
                let is_needed = matches!(&task, SnapshotTask::Build(it) if it.needs_history());
                let history = export(store(machine), upto, is_needed)?;
                self.built(index, id, task, &history);
            }
            Task::Replace { id } => {
                let history = machine.snapshots.history();
                replace(store(machine), history)?;
                self.show_history(index);
                self.installed(index, id);
            }
        }
        Ok(())
    }

    /// Syncs the applied changes when none has come for a while.
    pub(super) fn on_commit(&mut self, index: usize) {
        let machine = &mut self.machines[index];
        let Some(host) = &mut machine.host else { return };
        host.archive.has_commit = false;
        if !std::mem::take(&mut host.archive.is_dirty) || machine.disk_faults.is_full {
            return;
        }
        if let Err(error) = store(machine).commit() {
            self.archive_failed(index, &error);
        }
    }

    fn archive_failed(&mut self, index: usize, error: &HistoryError) {
        if self.machines[index].disk_faults.fails_sync {
            return self.report_failed_sync(index, "the history");
        }
        self.give(index, Input::DiskFailed { reason: error.to_string() });
    }
}

fn store(machine: &mut Machine) -> &mut Store {
    machine.history.fail_after(if machine.disk_faults.fails_sync { 0 } else { u64::MAX });
    machine.store.as_mut().expect("the store of a running server is open")
}

fn export(store: &mut Store, index: LogIndex, is_needed: bool) -> Result<History, HistoryError> {
    store.apply(index, &[])?;
    store.commit()?;
    let view = store.view()?;
    if view.is_large() && !is_needed {
        return Ok(History::default());
    }
    let mut history = History { upto: view.upto(), blocks: Vec::new() };
    view.export(&mut |block| {
        history.blocks.push(block);
        Ok(())
    })?;
    Ok(history)
}

fn replace(store: &mut Store, history: History) -> Result<(), HistoryError> {
    let upto = history.upto.ok_or_else(|| HistoryError::Block("the snapshot has none".into()))?;
    store.replace(upto, history.blocks.into_iter().map(Ok))
}
