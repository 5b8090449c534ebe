//! Connects the state, a leader and agents without a network, for tests: [`Driver`].
//!
//! The driver returns the commands that a leader would propose. Its caller appends them, so that it
//! can check or record each entry. Messages take no time, and a process runs until it is ended.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::time::Duration;

use crate::dispatch::agent::{Agent, Effect, LEFT_ALONE, lost};
use crate::dispatch::leader::{Leader, NodeView, Patience, Step};
use crate::dispatch::message::{Message, Progress, Report};
use crate::history::change::Change;
use crate::id::{Boot, ExecutionId, LogIndex, NodeId, NodeName, SessionId, Term};
use crate::model::execution::{Outcome, RunResult};
use crate::state::State;
use crate::state::command::{Command, Stamped};
use crate::state::command_result::Applied;
use crate::state::level::Level;
use crate::time::{Mono, Now};

/// The replicated state, a leader, and nodes with their agents.
#[derive(Debug)]
pub struct Driver {
    /// The replicated state.
    pub state: State,
    /// The leader.
    pub leader: Leader,
    /// The nodes as the leader sees them. One without a session gets no messages.
    pub nodes: Vec<NodeView>,
    /// The agent of each node.
    pub agents: BTreeMap<NodeId, Agent>,
    /// The processes that run, each with its node.
    pub processes: BTreeSet<(NodeId, ExecutionId)>,
    /// The executions whose processes survive each attempt to end them.
    pub unkillable: BTreeSet<ExecutionId>,
    /// The clocks of all nodes.
    pub now: Now,
}

impl Driver {
    /// Creates a cluster of the newest level, with a leader of this term and without nodes.
    pub fn with_leader(term: Term, now: Now) -> Self {
        let leader = Leader::new(term, now, Mono::ZERO, Patience::default(), 7);
        let (state, nodes, agents, processes, unkillable) = Default::default();
        let mut driver = Self { state, leader, nodes, agents, processes, unkillable, now };
        driver.append(Command::Raise { level: Level::KNOWN, by: String::new() });
        driver
    }

    /// Replaces the leader by that of the next term, which knows only the state.
    pub fn elect_leader(&mut self) {
        let term = Term(self.leader.term().0 + 1);
        self.leader = Leader::new(term, self.now, Mono::ZERO, Patience::default(), 7);
        self.agents.values_mut().for_each(Agent::report_all);
    }

    /// Adds a connected node. Nodes and their first sessions are numbered from 1.
    pub fn add_node(&mut self, name: NodeName, tags: BTreeMap<String, String>) {
        let node = connected_node(self.nodes.len() as u64 + 1, name, tags);
        let agent = self.agents.entry(node.id).or_default();
        agent.allow_leases(Boot(1));
        agent.set_now(self.now.mono);
        self.nodes.push(node);
    }

    /// Returns the index of the last entry.
    pub fn index(&self) -> LogIndex {
        self.state.applied().unwrap_or_default()
    }

    /// Applies a command as the next entry. Returns its answer and its changes of the history.
    pub fn append(&mut self, command: Command) -> (Applied, Vec<Change>) {
        let entry = Stamped { stamp: self.now.wall, id: None, command, by: None };
        self.state.apply(LogIndex(self.index().0 + 1), &entry)
    }

    /// Advances both clocks.
    pub fn pass(&mut self, time: Duration) {
        self.now = Now { mono: self.now.mono + time, wall: self.now.wall + time };
        self.agents.values_mut().for_each(|agent| agent.set_now(self.now.mono));
    }

    /// Returns what the leader decides now. A quorum confirms it at once, if it asks for that.
    pub fn step(&mut self) -> Step {
        let is_confirmed = self.leader.begin_confirmation();
        let renewals = is_confirmed.then(|| self.leader.on_confirmed(self.now.mono, &self.state));
        let mut step = self.leader.step(self.now, &self.state, &self.nodes);
        step.messages.extend(renewals.into_iter().flatten());
        step
    }

    /// Passes the messages of a step to the agents. Returns the commands to append, or `None` if
    /// the step has neither.
    pub fn carry_out(&mut self, mut step: Step) -> Option<Vec<Command>> {
        let commands = take_commands(&mut self.leader, &mut step);
        let (wall, term) = (self.now.wall, self.leader.term());
        let orders = step.orders.into_iter().map(|(to, order)| (to, Message::Order(order)));
        let cancel = |(to, execution, reason)| (to, Message::Cancel { term, execution, reason });
        let messages = orders.chain(step.cancels.into_iter().map(cancel)).chain(step.messages);
        let mut is_busy = !commands.is_empty();
        for (to, message) in messages {
            is_busy = true;
            let is_connected = self.nodes.iter().any(|it| it.id == to && it.session.is_some());
            let (true, Some(agent)) = (is_connected, self.agents.get_mut(&to)) else { continue };
            match message {
                Message::Order(order) => agent.on_order(wall, order),
                Message::Cancel { term, execution, reason } => {
                    agent.on_cancel(term, execution, reason);
                }
                Message::Inquire { term, execution } => agent.on_inquiry(term, execution),
                Message::Withdraw { term, execution, result } => {
                    agent.on_withdrawal(wall, term, execution, result);
                }
                Message::Renewal { execution, request } => agent.on_renewal(execution, request),
                Message::GiveUp { term, execution, reason } => {
                    agent.on_give_up(term, execution, reason);
                }
                Message::Report(_) | Message::Ack(_) => {}
            }
        }
        is_busy.then_some(commands)
    }

    /// Carries out the effects of all agents, in the order of their names. Returns these effects,
    /// of which the caller passes each report that arrives to [`Self::on_report`].
    pub fn run_agents(&mut self) -> Vec<(NodeId, Effect)> {
        let mut nodes: Vec<&NodeView> = self.nodes.iter().collect();
        nodes.sort_by_key(|node| &node.name);
        let mut effects = Vec::new();
        for node in nodes {
            let agent = self.agents.entry(node.id).or_default();
            while let Some(effect) = agent.poll_effect() {
                effects.push((node.id, effect.clone()));
                match effect {
                    Effect::Persist(fact) => agent.on_persisted(fact),
                    Effect::Launch(spec) => {
                        self.processes.insert((node.id, spec.execution));
                        agent.on_started(self.now.wall, spec.execution);
                    }
                    Effect::Kill { execution, .. } if self.unkillable.contains(&execution) => {
                        agent.on_survivor(execution, "process 7");
                    }
                    Effect::GiveUp(execution, reason) => {
                        agent.on_finished(execution, lost(&reason))
                    }
                    Effect::Kill { execution, reason } => {
                        self.processes.remove(&(node.id, execution));
                        agent.on_finished(execution, RunResult::new(Outcome::Failed, reason));
                    }
                    Effect::EndLeftover(execution) | Effect::TakeOver(execution) => {
                        agent.on_finished(execution, lost(LEFT_ALONE));
                    }
                    Effect::Report(_)
                    | Effect::Release(_)
                    | Effect::Refused { .. }
                    | Effect::Renew(..) => {}
                }
            }
        }
        effects
    }

    /// Passes a report to the leader, which confirms an end. Returns the command to append.
    pub fn on_report(&mut self, from: NodeId, report: Report) -> Option<Command> {
        self.leader.on_lease_request(&self.state, from, &report);
        let Report { execution, mut progress } = report;
        match progress {
            Progress::NeedsLease(_) => return None,
            Progress::Survives(what) => {
                let command = self.leader.on_survivor(&self.state, execution, &what);
                self.leader.on_survivor_noted(execution);
                return command;
            }
            Progress::Leased { started, .. } => {
                progress = Progress::Started(started?);
                self.leader.on_running(execution);
            }
            Progress::Started(_) => self.leader.on_running(execution),
            Progress::Unstarted => {
                progress = Progress::Finished(self.leader.on_unstarted(&self.state, execution)?);
            }
            Progress::Finished(_) => {}
        }
        if matches!(progress, Progress::Finished(_)) {
            self.agents.entry(from).or_default().on_ack(execution);
            if !self.state.awaits_end(execution) {
                return None;
            }
        }
        let command = self.leader.on_report(Report { execution, progress });
        self.leader.on_reported(execution);
        command
    }

    /// Ends the process of an execution on a node.
    pub fn end_process(&mut self, node: NodeId, execution: ExecutionId, result: RunResult) {
        self.processes.remove(&(node, execution));
        self.agents.entry(node).or_default().on_finished(execution, result);
    }
}

/// Returns a healthy node of the newest level, whose id and session have this number.
pub fn connected_node(number: u64, name: NodeName, tags: BTreeMap<String, String>) -> NodeView {
    NodeView {
        id: NodeId(number),
        name,
        tags,
        session: Some(SessionId(number)),
        disk_full: false,
        stopping: false,
        level: Level::KNOWN,
        audience: Default::default(),
        limits: Default::default(),
    }
}

/// Takes the proposals out of a step, as commands in the order of the log. The leader counts them
/// as answered, so the caller has to apply or drop them before the next step.
pub fn take_commands(leader: &mut Leader, step: &mut Step) -> Vec<Command> {
    let mut commands = Vec::new();
    if !step.claims.is_empty() {
        commands.push(Command::Claim(take(&mut step.claims)));
        leader.on_claimed();
    }
    for (execution, result) in take(&mut step.lost) {
        commands.push(Command::Finished { execution, result });
        leader.on_reported(execution);
    }
    if !step.placements.is_empty() {
        commands.push(Command::Place(take(&mut step.placements)));
        leader.on_placed();
    }
    if !step.marks.is_empty() {
        commands.push(Command::Mark(take(&mut step.marks)));
        leader.on_marked();
    }
    commands
}
