//! The checker `events`: a server reports each start and each end of an execution, and each deleted
//! job, once and in the order of the log. Its metrics and event streams are made of these.
//!
//! It judges the servers that have applied every entry in one boot.

use std::collections::{BTreeMap, BTreeSet};

use cronclave_core::history::change::Change;
use cronclave_core::id::{ExecutionId, JobName, LogIndex};
use cronclave_core::jobs::execution::Outcome;
use cronclave_core::node::io::Event;
use cronclave_core::state::State;
use cronclave_core::state::command::Command;

use crate::check::applied_entry::AppliedEntry;
use crate::check::model::steps::Step;
use crate::check::violations::{Count, Judge, Verdict};

/// The events that one server has reported.
#[derive(Debug, Default)]
struct Reported {
    runs: Vec<(ExecutionId, Outcome)>,
    deleted: BTreeSet<JobName>,
}

#[derive(Debug)]
pub(crate) struct EventStreams {
    count: Count,
    /// The starts and ends in the log, each with its entry.
    runs: Vec<(LogIndex, (ExecutionId, Outcome))>,
    /// The first entry that has deleted a job of each name.
    deleted: BTreeMap<JobName, LogIndex>,
    /// The reports of each machine; `None` once it may have skipped entries.
    hosts: BTreeMap<usize, Option<Reported>>,
}

impl EventStreams {
    pub(crate) fn new() -> Self {
        let (runs, deleted, hosts) = Default::default();
        Self { count: Count::new("events"), runs, deleted, hosts }
    }

    pub(crate) fn on_boot(&mut self, host: usize) {
        let is_first = !self.hosts.contains_key(&host);
        self.hosts.insert(host, is_first.then(Reported::default));
    }

    /// A server has installed the snapshot of another one.
    pub(crate) fn on_installed(&mut self, host: usize) {
        self.hosts.insert(host, None);
    }

    pub(crate) fn on_event(&mut self, host: usize, event: &Event) {
        let Some(Some(reported)) = self.hosts.get_mut(&host) else { return };
        if let Event::RunStarted(execution) | Event::RunEnded(execution) = event {
            reported.runs.push((execution.id, execution.outcome));
        } else if let Event::JobDeleted(name) = event {
            reported.deleted.insert(name.clone());
        }
    }

    /// An entry was applied to the state `before`, and has the effects `steps`.
    pub(crate) fn on_entry(
        &mut self,
        (before, applied): (&State, &AppliedEntry<'_>),
        (command, steps): (&Command, &[Step]),
    ) {
        if let Command::Started { execution, .. } = command
            && before.open_execution(*execution).is_some_and(|it| it.outcome == Outcome::Claimed)
        {
            self.runs.push((applied.index, (*execution, Outcome::Running)));
        }
        for change in applied.changes {
            if let Change::Put(execution) = change {
                self.runs.push((applied.index, (execution.id, execution.outcome)));
            }
        }
        for step in steps {
            if let Step::Defined { job, revision: None } = step {
                self.deleted.entry(job.clone()).or_insert(applied.index);
            }
        }
    }

    /// The run is over, and the servers have these states.
    pub(crate) fn on_end(&mut self, judge: &mut Judge, states: &BTreeMap<usize, State>) {
        for (host, state) in states {
            let Some(Some(reported)) = self.hosts.get(host) else { continue };
            let runs = self.runs.iter().take_while(|(index, _)| Some(*index) <= state.applied());
            let wrong = runs.enumerate().find(|(at, (_, run))| reported.runs.get(*at) != Some(run));
            self.count.check(judge, wrong.is_none(), || {
                let theirs = wrong.and_then(|(at, _)| reported.runs.get(at));
                format!("n{} reports {theirs:?} where the log has {wrong:?}", host + 1)
            });
            let mut deleted = self.deleted.iter().filter(|(_, at)| Some(**at) <= state.applied());
            let missing = deleted.find(|(name, _)| !reported.deleted.contains(*name));
            self.count.check(judge, missing.is_none(), || {
                format!("n{} has not reported the deletion {missing:?}", host + 1)
            });
        }
    }

    pub(crate) fn verdict(&self, judge: &Judge) -> Verdict {
        self.count.verdict(judge)
    }
}
