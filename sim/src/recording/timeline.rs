//! Shows a recording to the checkers, in the order of time: [`check`].
//!
//! The time of a commit cannot be seen from outside. An entry counts as committed from the first
//! answer or process on that depends on it, which is the latest time that is possible.

use std::collections::BTreeMap;
use std::time::Duration;

use cronclave_core::codec::record::Recovered;
use cronclave_core::id::{ExecutionId, LogIndex, NodeId};
use cronclave_core::jobs::execution::{Outcome, RunResult};
use cronclave_core::time::{Mono, Wall};
use cronclave_sim_engine::check::observations::{
    FinalState, NodeProfile, Observation, OpId, Start,
};
use cronclave_sim_engine::check::{Checkers, Setup, Verdict};

use super::Findings;
use super::answers::{Results, request};
use super::events::{Asked, Event, History, Process};
use super::logs::Logs;

/// The checkers excuse what happened shortly before the end. A recorded run ends only when nothing
/// is open any more, so its end is put this much later.
const AFTER_END: Duration = Duration::from_secs(60);

struct Timeline<'a> {
    checkers: Checkers,
    logs: &'a Logs,
    results: Results,
    findings: &'a mut Findings,
    now: (Mono, Wall),
    nodes: BTreeMap<usize, (NodeId, NodeProfile)>,
    /// The start of the node that runs on each machine.
    boots: BTreeMap<usize, u64>,
    asked: BTreeMap<u64, &'a Asked>,
    ending: FinalState,
}

/// Returns the verdicts of all checkers about a recording.
pub(super) fn check(
    history: &History,
    logs: &Logs,
    findings: &mut Findings,
) -> Result<Vec<Verdict>, String> {
    let machines = history.machines;
    let mut setup = Setup { machines, ..Setup::default() };
    setup.history.rows_per_job = 1_000_000;
    let mut timeline = Timeline {
        checkers: Checkers::new(setup),
        logs,
        results: Results::new(history, logs)?,
        findings,
        now: (Mono::ZERO, history.begun),
        nodes: BTreeMap::new(),
        boots: BTreeMap::new(),
        asked: BTreeMap::new(),
        ending: FinalState::default(),
    };
    for (_, event) in &history.events {
        if let Event::Node { host, id, name, server, tags } = event {
            let id = id.parse().map_err(|_| format!("{id:?} is not the id of a node"))?;
            let (name, is_server, tags) = (name.clone(), *server, tags.clone());
            timeline.on_node(*host, id, NodeProfile { name, is_server, tags })?;
        }
    }
    for (at, event) in &history.events {
        timeline.now = (*at, history.begun + at.saturating_since(Mono::ZERO));
        timeline.on_event(event)?;
    }
    timeline.commit(LogIndex(u64::MAX));
    let Timeline { mut checkers, mut ending, now: (at, wall), .. } = timeline;
    let after = if ending.histories.is_empty() { Duration::ZERO } else { AFTER_END };
    (ending.at, ending.wall) = (at + after, wall + after);
    Ok(checkers.finish(&ending))
}

impl<'a> Timeline<'a> {
    fn observe(&mut self, seen: &Observation<'_>) {
        self.checkers.observe(self.now.0, self.now.1, seen);
    }

    /// Shows the whole log of a node. The rules for votes and entries do not depend on time.
    fn on_node(&mut self, host: usize, id: NodeId, profile: NodeProfile) -> Result<(), String> {
        let records = self.logs.written.get(host).ok_or("a node has no machine")?;
        let recovered = &Recovered::default();
        self.observe(&Observation::Boot { host, id, profile: &profile, recovered });
        self.observe(&Observation::Written { host, write: 1, records });
        self.observe(&Observation::Synced { host, write: 1 });
        self.nodes.insert(host, (id, profile));
        Ok(())
    }

    /// Commits the entries up to and including `upto`, as far as the cluster ever did.
    fn commit(&mut self, upto: LogIndex) {
        let next = LogIndex(self.checkers.committed().map_or(0, |last| last.0 + 1));
        let entries = self.logs.committed.range(next..);
        for (index, (term, body)) in entries.take_while(|(index, _)| **index <= upto) {
            self.checkers.on_recorded_commit(self.now, (*index, *term), body);
        }
    }

    fn on_event(&mut self, event: &'a Event) -> Result<(), String> {
        let at = self.now.0;
        match event {
            Event::Begin { .. } | Event::Node { .. } => {}
            Event::Boot { host, boot } => {
                let (id, profile) = self.nodes.get(host).ok_or("no cluster was founded")?;
                self.checkers.on_recorded_boot(at, *host, (*id, profile));
                self.boots.insert(*host, *boot);
            }
            Event::Down { host } => {
                self.checkers.on_recorded_down(at, *host);
                self.boots.remove(host);
            }
            Event::Halted { host, reason } => {
                self.observe(&Observation::Halted { host: *host, reason, is_excused: false });
                self.checkers.on_recorded_down(at, *host);
            }
            Event::Disturbed { hosts } => {
                hosts.iter().for_each(|host| self.checkers.disturb(at, *host));
            }
            Event::Calm { hosts } => hosts.iter().for_each(|host| self.checkers.calm(at, *host)),
            Event::Asked(asked) => {
                self.asked.insert(asked.op, asked);
                let (op, request) = (OpId(asked.op), &request(asked)?);
                self.observe(&Observation::Asked { op, via: asked.host, request });
            }
            Event::Answered(answered) => {
                let asked = self.asked.get(&answered.op).ok_or("an answer has no request")?;
                let (answer, index) = self.results.answer(asked, answered, self.findings);
                if let Some(index) = index {
                    self.commit(index);
                }
                self.observe(&Observation::Answered { op: OpId(answered.op), answer: &answer });
            }
            Event::Started(process) => self.on_start(process)?,
            Event::Ended(process) => {
                let outcome = if process.code == 0 { Outcome::Succeeded } else { Outcome::Failed };
                self.on_end(process, outcome)?;
            }
            Event::History { host, index, executions } => {
                let executions = self.results.executions(*host, executions, self.findings);
                self.ending.histories.insert(*host, (Some(*index), executions));
            }
        }
        Ok(())
    }

    fn on_start(&mut self, process: &Process) -> Result<(), String> {
        let execution = execution_of(process)?;
        self.commit(self.results.placed.get(&execution).copied().unwrap_or(execution.claim));
        let job = self.asked.get(&process.op).map(|asked| &asked.body);
        // The job may have got this command after the claim.
        if let Some(index) = job.and_then(|job| self.results.saved(job)) {
            self.commit(index);
        }
        let config =
            job.and_then(|job| serde_json::from_value(job["executor_config"].clone()).ok());
        let due = chrono::DateTime::parse_from_rfc3339(&process.due);
        self.observe(&Observation::Started(&Start {
            execution,
            job: process.job.clone(),
            due: Wall::from_utc(&due.map_err(|error| format!("{:?}: {error}", process.due))?),
            attempt: process.attempt,
            executor: "shell".to_owned(),
            config: config.unwrap_or_default(),
            secrets: BTreeMap::new(),
            host: process.host,
            node: self.nodes.get(&process.host).ok_or("a process has no node")?.0,
            at: self.now.0,
            wall: self.now.1,
        }));
        // The node was killed between the launch and the first command of the process.
        if !self.has_its_node(process) {
            self.on_end(process, Outcome::Lost)?;
        }
        Ok(())
    }

    fn on_end(&mut self, process: &Process, outcome: Outcome) -> Result<(), String> {
        let result = &RunResult {
            outcome,
            reason: String::new(),
            exit_code: Some(process.code),
            output: String::new(),
            output_truncated: false,
            results: Default::default(),
        };
        let (execution, is_heard) = (execution_of(process)?, self.has_its_node(process));
        self.observe(&Observation::Ended { execution, host: process.host, result, is_heard });
        Ok(())
    }

    /// Returns whether the node that has launched a process still runs.
    fn has_its_node(&self, process: &Process) -> bool {
        self.boots.get(&process.host) == Some(&process.boot)
    }
}

fn execution_of(process: &Process) -> Result<ExecutionId, String> {
    let text = &process.execution;
    text.parse().map_err(|_| format!("{text:?} is not the id of an execution"))
}
