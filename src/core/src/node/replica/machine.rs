//! Adapts [`crate::state::State`] to the trait of the Raft engine for replicated state machines.

use std::io::{self, Read};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use crate::codec::{DecodeError, decode, encode, value};
use crate::consensus::Machine;
use crate::history::change::Change;
use crate::id::{CommandId, ExecutionId, JobName, LogIndex, Revision, Term};
use crate::jobs;
use crate::jobs::execution::Execution;
use crate::jobs::job::Job;
use crate::node::io::Event;
use crate::state::State;
use crate::state::command::{Command, Stamped};
use crate::state::command_result::Applied;
use crate::state::level::Level;
use crate::time::Wall;

/// The finest interval at which servers can compare their states.
pub(in crate::node) const TICK: Duration = Duration::from_secs(10);

/// The replicated state, as the engine holds it.
#[derive(Clone, Debug, Default)]
pub(in crate::node) struct Replicated(pub(super) Arc<State>);

/// The result of applying a log entry.
#[derive(Clone, Debug)]
pub(in crate::node) struct Outcome {
    /// Id of the write in this entry, if it comes from a client.
    pub(in crate::node) id: Option<CommandId>,
    /// The result of the command, or the reason why the entry could not be read.
    pub(in crate::node) applied: Result<Applied, Undecodable>,
    /// Changes of the execution history.
    pub(in crate::node) changes: Vec<Change>,
    /// The execution that has started, according to this entry.
    pub(in crate::node) started: Option<Arc<Execution>>,
    /// The jobs that a transaction has saved.
    saved: Vec<Arc<Job>>,
    /// For the first entry of a [`TICK`]: the time of the entry before it, and the state after it.
    pub(in crate::node) tick: Option<(Wall, Arc<State>)>,
}

impl Outcome {
    /// Returns the outcome of an entry that cannot be decoded.
    fn unread(error: DecodeError, payload: &[u8]) -> Self {
        let is_newer = value::read::<Stamped>(payload).is_err_and(|why| why.is_newer());
        let (id, changes, started, saved, tick) = Default::default();
        Self { id, applied: Err(Undecodable { error, is_newer }), changes, started, saved, tick }
    }

    /// Emits the changes of executions and jobs by the log entry `index`, for operators.
    pub(in crate::node) fn events(&self, index: LogIndex, mut emit: impl FnMut(Event)) {
        self.started.iter().cloned().map(Event::RunStarted).for_each(&mut emit);
        self.saved.iter().cloned().map(Event::JobStored).for_each(&mut emit);
        let mut forgotten = Vec::new();
        for change in &self.changes {
            match change {
                Change::Put(execution) => emit(Event::RunEnded(Arc::clone(execution))),
                Change::Forget(name) | Change::Rename { from: name, .. } => forgotten.push(name),
                Change::Did(_) => {}
            }
        }
        match &self.applied {
            Ok(Applied::Marked(rows)) => {
                rows.iter().for_each(|execution| emit(Event::RunMarked(Arc::clone(execution))));
            }
            // A job that was saved without a change has not changed.
            Ok(Applied::Put { job, .. } | Applied::Toggled(job))
                if job.revision == Revision(index.0) || forgotten.contains(&&job.spec.name) =>
            {
                // It has lost only its history.
                forgotten.retain(|name| **name != job.spec.name);
                emit(Event::JobStored(Arc::clone(job)));
            }
            Ok(_) | Err(_) => {}
        }
        // Any entry that ends a run can delete an ephemeral job.
        forgotten.into_iter().for_each(|name| emit(Event::JobDeleted(name.clone())));
    }
}

/// The reason why an entry could not be read.
#[derive(Clone, Debug)]
pub(in crate::node) struct Undecodable {
    pub(in crate::node) error: DecodeError,
    /// Whether a newer version can read it.
    pub(in crate::node) is_newer: bool,
}

impl Replicated {
    fn apply_entry(&mut self, index: LogIndex, entry: &Stamped) -> Outcome {
        let (starts, saves) = (self.starts(&entry.command), self.saves(&entry.command));
        let before = self.0.last_stamp();
        let (applied, changes) = Arc::make_mut(&mut self.0).apply(index, entry);
        let started = starts.and_then(|id| self.0.open_execution(id)).cloned();
        let saved = saves.iter().filter(|_| applied == Applied::Saved(index));
        let saved = saved.filter_map(|job| self.0.job(job)).cloned().collect();
        let ticks = |at: Wall| at.saturating_since(Wall::EPOCH).as_secs() / TICK.as_secs();
        let tick =
            (ticks(before) < ticks(self.0.last_stamp())).then(|| (before, Arc::clone(&self.0)));
        Outcome { id: entry.id, applied: Ok(applied), changes, started, saved, tick }
    }

    /// Returns the jobs that a command saves, if it commits a transaction.
    fn saves(&self, command: &Command) -> Vec<JobName> {
        let jobs = self.0.edits_of(command).filter_map(|(edit, _)| edit.after.job());
        jobs.map(|spec| spec.name.clone()).collect()
    }

    /// Returns the execution that a command marks as started, if it was not marked before.
    fn starts(&self, command: &Command) -> Option<ExecutionId> {
        let Command::Started { execution, .. } = command else { return None };
        let is_claimed =
            |execution: &&Arc<Execution>| execution.outcome == jobs::execution::Outcome::Claimed;
        self.0.open_execution(*execution).filter(is_claimed).map(|execution| execution.id)
    }
}

impl Machine for Replicated {
    type Reply = Outcome;

    fn apply(&mut self, index: LogIndex, _term: Term, payload: &[u8]) -> Outcome {
        match decode::<Stamped>("log entry", payload) {
            Ok(entry) => self.apply_entry(index, &entry),
            Err(error) => Outcome::unread(error, payload),
        }
    }

    fn try_apply(&mut self, index: LogIndex, _term: Term, payload: &[u8]) -> Option<Outcome> {
        match decode::<Stamped>("log entry", payload) {
            Ok(entry) if self.0.is_slow(&entry.command) => None,
            Ok(entry) => Some(self.apply_entry(index, &entry)),
            Err(error) => Some(Outcome::unread(error, payload)),
        }
    }

    /// Returns only errors: no client waits for an answer any more, and the history has the
    /// changes.
    fn replay(&mut self, index: LogIndex, term: Term, payload: &[u8]) -> Option<Outcome> {
        Some(self.apply(index, term, payload)).filter(|outcome| outcome.applied.is_err())
    }

    fn may_omit_history(&self) -> bool {
        self.0.level() >= Level::SEPARATE_HISTORY
    }

    fn snapshot(&self) -> Bytes {
        encode(&self.0)
    }

    fn restore(data: &[u8]) -> Result<Self, DecodeError> {
        decode("snapshot of the state", data).map(Self)
    }

    fn write_snapshot(&self, put: &mut dyn FnMut(&[u8]) -> io::Result<()>) -> io::Result<()> {
        self.0.write_pieces(put)
    }

    fn read_snapshot(source: &mut dyn Read) -> io::Result<Self> {
        State::read_pieces(source).map(Arc::new).map(Self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deletion_is_reported_whatever_the_entry_answers() {
        let json = br#"{"name": "kept", "schedule": "@manually", "executor": "shell",
            "executor_config": {"command": "true"}}"#;
        let spec = Arc::new(jobs::json::parse_job(json, &|_| Ok(())).unwrap());
        let job = Arc::new(Job::new(spec, LogIndex(1), Wall::from_micros(0)));
        let put = || Applied::Put { job: Arc::clone(&job), created: false };
        for (applied, name, deletions) in
            [(Applied::Marked(Vec::new()), "gone", 1), (put(), "gone", 1), (put(), "kept", 0)]
        {
            let changes = vec![Change::Forget(JobName::new(name).unwrap())];
            let (id, started, saved) = Default::default();
            let outcome = Outcome { id, applied: Ok(applied), changes, started, saved, tick: None };
            let mut events = Vec::new();
            outcome.events(LogIndex(1), |event| events.push(event));
            let deleted = events.iter().filter(|it| matches!(it, Event::JobDeleted(_)));
            assert_eq!(deleted.count(), deletions, "{events:?}");
        }
    }
}
