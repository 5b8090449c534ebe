//! A cluster without a network, for scripts: [`Cluster`].
//!
//! State, dispatch of the leader and agents are those that ship. This file only carries their
//! messages, plays the processes of jobs, and sets the clock. So a script shows what a real cluster
//! does.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use cronclave::dispatch::agent::{Agent, Effect, LEFT_ALONE, lost};
use cronclave::dispatch::leader::{Leader, NodeView, Patience, Step};
use cronclave::dispatch::message::{Message, Progress, Report};
use cronclave::id::{ExecutionId, JobName, LogIndex, NodeId, NodeName, SessionId, Term};
use cronclave::jobs::execution::{Execution, Outcome, RunResult};
use cronclave::jobs::job::Job;
use cronclave::state::State;
use cronclave::state::claim::{Claim, Plan};
use cronclave::state::command::{Command, Stamped};
use cronclave::state::command_result::Applied;
use cronclave::state::level::Level;
use cronclave::time::{Mono, Now, Wall};

use crate::report::Report as Lines;

/// Monday, 2 March 2026, 08:00 UTC: the start of every script.
const START: Wall = Wall::from_secs(1_772_438_400);

/// The most steps of the leader for one moment. More would mean that it never comes to rest.
const STEPS_MAX: usize = 1_000;

/// The least time between two looks of the leader at the same state.
const TICK: Duration = Duration::from_millis(1);

/// A node with its agent and the processes of jobs.
struct Node {
    id: NodeId,
    tags: BTreeMap<String, String>,
    agent: Agent,
    /// The connection to the leader, if there is one.
    session: Option<SessionId>,
    running: BTreeSet<ExecutionId>,
}

/// The replicated state, a leader, and nodes.
pub(crate) struct Cluster {
    state: State,
    index: u64,
    leader: Option<Leader>,
    term: u64,
    sessions: u64,
    nodes: BTreeMap<NodeName, Node>,
    now: Now,
    pub(crate) lines: Lines,
}

impl Cluster {
    /// Creates a cluster with a leader and without nodes.
    pub(crate) fn new() -> Self {
        let mut cluster = Self {
            state: State::default(),
            index: 0,
            leader: None,
            term: 0,
            sessions: 0,
            nodes: BTreeMap::new(),
            now: Now { mono: Mono::from_micros(1_000_000_000), wall: START },
            lines: Lines::default(),
        };
        cluster.apply(Command::Raise { level: Level::KNOWN, by: String::new() });
        cluster.elect_leader();
        cluster
    }

    /// Returns the present time.
    pub(crate) fn now(&self) -> Wall {
        self.now.wall
    }

    /// Returns the replicated state.
    pub(crate) fn state(&self) -> &State {
        &self.state
    }

    /// Returns the job with this name.
    pub(crate) fn job(&self, name: &str) -> Result<&Arc<Job>, String> {
        let name = JobName::new(name).map_err(|error| error.to_string())?;
        self.state.job(&name).ok_or_else(|| format!("there is no job {name}"))
    }

    /// A new leader takes over. It knows only what is in the state.
    pub(crate) fn elect_leader(&mut self) {
        self.term += 1;
        let patience = Patience::default();
        self.leader = Some(Leader::new(Term(self.term), self.now, Mono::ZERO, patience, 7));
        self.nodes.values_mut().for_each(|node| node.agent.report_all());
    }

    /// The leader dies.
    pub(crate) fn lose_leader(&mut self) {
        self.leader = None;
    }

    /// A node joins the cluster.
    pub(crate) fn add_node(&mut self, name: NodeName, tags: BTreeMap<String, String>) {
        let (id, agent) = (NodeId(self.nodes.len() as u64 + 1), Agent::default());
        let node = Node { id, tags, agent, session: None, running: BTreeSet::new() };
        self.nodes.insert(name.clone(), node);
        self.connect(&name);
    }

    /// Returns whether there is a node with this name.
    pub(crate) fn has_node(&self, name: &str) -> bool {
        self.nodes.keys().any(|node| node.as_str() == name)
    }

    /// A node is connected to the leader again, and reports everything that it knows.
    pub(crate) fn connect(&mut self, name: &NodeName) {
        self.sessions += 1;
        if let Some(node) = self.nodes.get_mut(name) {
            node.session = Some(SessionId(self.sessions));
            node.agent.report_all();
        }
    }

    /// A node loses its connection. Its processes go on.
    pub(crate) fn disconnect(&mut self, name: &NodeName) {
        if let Some(node) = self.nodes.get_mut(name) {
            node.session = None;
        }
    }

    /// The machine of a node fails, and all its processes end.
    pub(crate) fn kill_node(&mut self, name: &NodeName) {
        if let Some(node) = self.nodes.get_mut(name) {
            node.session = None;
            node.running.clear();
        }
    }

    /// A node starts again with its journal.
    pub(crate) fn restart_node(&mut self, name: &NodeName) {
        if let Some(node) = self.nodes.get_mut(name) {
            node.running.clear();
            node.agent = Agent::recover(node.agent.checkpoint(), []);
        }
        self.connect(name);
    }

    /// Ends the processes of a job: on one node, or on all.
    ///
    /// # Errors
    /// If the job has no process there.
    pub(crate) fn end_processes(
        &mut self,
        job: &str,
        on: Option<&str>,
        result: &RunResult,
    ) -> Result<(), String> {
        let mut count = 0;
        for (name, node) in &mut self.nodes {
            let is_ours = |id: &ExecutionId| self.lines.job_of(*id) == Some(job);
            if on.is_some_and(|on| on != name.as_str()) {
                continue;
            }
            // The processes of one run at a time, the oldest first.
            if let Some(id) = node.running.iter().copied().find(is_ours) {
                node.running.remove(&id);
                node.agent.on_finished(id, result.clone());
                count += 1;
            }
        }
        if count == 0 { Err(format!("{job} does not run there")) } else { Ok(()) }
    }

    /// Lets time pass. Everything happens at its time.
    pub(crate) fn advance(&mut self, time: Duration) {
        let end = self.now.mono + time;
        loop {
            let wake = self.settle().map(|at| at.max(self.now.mono + TICK));
            let next = wake.filter(|at| *at < end).unwrap_or(end);
            let passed = next.saturating_since(self.now.mono);
            self.now = Now { mono: next, wall: self.now.wall + passed };
            if next >= end {
                self.settle();
                return;
            }
        }
    }

    /// Lets the leader and all agents do everything that they can do now. Returns when the leader
    /// has to look again.
    pub(crate) fn settle(&mut self) -> Option<Mono> {
        for _ in 0..STEPS_MAX {
            let was_busy = self.run_agents();
            let nodes = self.views();
            let Some(leader) = &mut self.leader else {
                if was_busy {
                    continue;
                }
                return None;
            };
            let step = leader.step(self.now, &self.state, &nodes);
            let wake = step.wake;
            if !self.carry_out(step) && !was_busy {
                self.lines.on_rest(self.now.wall, &self.state);
                return wake;
            }
        }
        panic!("the leader never comes to rest at {}", self.now.wall)
    }

    fn views(&self) -> Vec<NodeView> {
        let view = |(name, node): (&NodeName, &Node)| NodeView {
            id: node.id,
            name: name.clone(),
            tags: node.tags.clone(),
            session: node.session,
            disk_full: false,
            stopping: false,
            level: Level::KNOWN,
            audience: Default::default(),
            limits: Default::default(),
        };
        let mut views: Vec<NodeView> = self.nodes.iter().map(view).collect();
        views.sort_by_key(|view| view.id);
        views
    }

    /// Returns whether the step had any effect.
    fn carry_out(&mut self, step: Step) -> bool {
        let Step { claims, lost, orders, placements, marks, cancels, messages, .. } = step;
        let has_effect = !claims.is_empty()
            || !lost.is_empty()
            || !orders.is_empty()
            || !placements.is_empty()
            || !marks.is_empty()
            || !cancels.is_empty()
            || !messages.is_empty();
        if !claims.is_empty() {
            self.apply(Command::Claim(claims));
            self.leader.iter_mut().for_each(Leader::on_claimed);
        }
        for (execution, result) in lost {
            self.apply(Command::Finished { execution, result });
            self.leader.iter_mut().for_each(|leader| leader.on_reported(execution));
        }
        if !placements.is_empty() {
            self.apply(Command::Place(placements));
            self.leader.iter_mut().for_each(Leader::on_placed);
        }
        if !marks.is_empty() {
            self.apply(Command::Mark(marks));
            self.leader.iter_mut().for_each(Leader::on_marked);
        }
        let (wall, term) = (self.now.wall, Term(self.term));
        let node_of =
            |nodes: &mut BTreeMap<NodeName, Node>, id: NodeId, work: &mut dyn FnMut(&mut Agent)| {
                let node = nodes.values_mut().find(|node| node.id == id && node.session.is_some());
                node.into_iter().for_each(|node| work(&mut node.agent));
            };
        for (to, order) in orders {
            node_of(&mut self.nodes, to, &mut |agent| agent.on_order(wall, order.clone()));
        }
        for (to, execution, reason) in cancels {
            let mut cancel = |agent: &mut Agent| agent.on_cancel(term, execution, reason.clone());
            node_of(&mut self.nodes, to, &mut cancel);
        }
        for (to, message) in messages {
            node_of(&mut self.nodes, to, &mut |agent| {
                if let Message::Inquire { execution, .. } = message {
                    agent.on_inquiry(term, execution);
                } else if let Message::Withdraw { execution, result, .. } = &message {
                    agent.on_withdrawal(wall, term, *execution, result.clone());
                }
            });
        }
        has_effect
    }

    /// Carries out what the agents want. Returns whether there was anything.
    fn run_agents(&mut self) -> bool {
        let (mut reports, mut is_busy) = (Vec::new(), false);
        for node in self.nodes.values_mut() {
            while let Some(effect) = node.agent.poll_effect() {
                is_busy = true;
                match effect {
                    Effect::Persist(fact) => node.agent.on_persisted(fact),
                    Effect::Launch(spec) => {
                        node.running.insert(spec.execution);
                        node.agent.on_started(self.now.wall, spec.execution);
                    }
                    Effect::Kill { execution, reason } => {
                        node.running.remove(&execution);
                        let result = RunResult { outcome: Outcome::Failed, ..lost(&reason) };
                        node.agent.on_finished(execution, result);
                    }
                    Effect::EndLeftover(execution) | Effect::TakeOver(execution) => {
                        node.agent.on_finished(execution, lost(LEFT_ALONE));
                    }
                    Effect::Report(report) if node.session.is_some() => {
                        reports.push((node.id, report));
                    }
                    Effect::Report(_) | Effect::Release(_) | Effect::Refused { .. } => {}
                }
            }
        }
        for (from, report) in reports {
            self.on_report(from, report);
        }
        is_busy
    }

    /// An agent reports to the leader, which writes the news into the log and confirms an end.
    fn on_report(&mut self, from: NodeId, report: Report) {
        let Some(leader) = &mut self.leader else { return };
        let execution = report.execution;
        if report.progress == Progress::Unstarted
            && let Some(result) = leader.on_unstarted(&self.state, execution)
        {
            return self
                .on_report(from, Report { execution, progress: Progress::Finished(result) });
        }
        let has_ended = matches!(report.progress, Progress::Finished(_));
        if matches!(report.progress, Progress::Started(_)) {
            leader.on_running(execution);
        }
        if !has_ended || self.state.awaits_end(execution) {
            let Some(command) = leader.on_report(report) else { return };
            self.apply(command);
            self.leader.iter_mut().for_each(|leader| leader.on_reported(execution));
        }
        let node = self.nodes.values_mut().find(|node| node.id == from);
        if let Some(node) = node.filter(|_| has_ended) {
            node.agent.on_ack(execution);
        }
    }

    /// Writes a command into the log and applies it.
    pub(crate) fn apply(&mut self, command: Command) -> Applied {
        self.index += 1;
        let entry = Stamped { stamp: self.now.wall, id: None, command, by: None };
        let (applied, changes) = self.state.apply(LogIndex(self.index), &entry);
        self.lines.on_entry(self.now.wall, &self.state, &changes, &applied);
        applied
    }

    /// Runs a job by hand.
    ///
    /// # Errors
    /// If no node matches, or the job does not exist.
    pub(crate) fn run_job(&mut self, name: &str, is_forced: bool) -> Result<Applied, String> {
        let (job, nodes) = (Arc::clone(self.job(name)?), self.views());
        let leader = self.leader.as_mut().ok_or("there is no leader")?;
        let mut claim = leader.claim_manual(self.now.wall, &job, &nodes)?;
        if let (Plan::Run(targets), true) = (&claim.plan, is_forced) {
            claim = Claim { plan: Plan::Force(targets.clone()), ..claim };
        }
        Ok(self.apply(Command::Claim(vec![claim])))
    }

    /// Claims the runs of a job that are due, before the job is changed.
    ///
    /// # Errors
    /// If there is no leader.
    pub(crate) fn claim_before_change(&mut self, name: &JobName) -> Result<(), String> {
        let nodes = self.views();
        let leader = self.leader.as_mut().ok_or("there is no leader")?;
        let Some(job) = self.state.job(name) else { return Ok(()) };
        let claims = leader.claim_before_change(self.now, &self.state, job, &nodes);
        if let Some(claims) = claims.filter(|claims| !claims.is_empty()) {
            self.apply(Command::Claim(claims));
        }
        Ok(())
    }

    /// Returns the open executions of a job, oldest first.
    pub(crate) fn open_of(&self, name: &str) -> Result<Vec<Arc<Execution>>, String> {
        Ok(self.state.open_of(self.job(name)?).cloned().collect())
    }
}
