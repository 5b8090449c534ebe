//! A cluster without a network, for scripts: [`Cluster`].
//!
//! State, dispatch of the leader and agents are those that ship. The scheduler's test driver
//! carries their messages, and this file plays the processes of jobs and sets the clock. So a
//! script shows what a real cluster does.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cronclave::dispatch::agent::{Agent, Effect};
use cronclave::dispatch::leader::NodeView;
use cronclave::id::{JobName, NodeId, NodeName, SessionId, Term};
use cronclave::jobs::execution::{Execution, RunResult};
use cronclave::jobs::job::Job;
use cronclave::state::State;
use cronclave::state::claim::{Claim, Plan};
use cronclave::state::command::Command;
use cronclave::state::command_result::Applied;
use cronclave::time::{Mono, Now, Wall};
use cronclave_scheduler::test_driver::Driver;

use crate::report::Report as Lines;

/// Monday, 2 March 2026, 08:00 UTC: the start of every script.
const START: Wall = Wall::from_secs(1_772_438_400);

/// The most steps of the leader for one moment. More would mean that it never comes to rest.
const STEPS_MAX: usize = 1_000;

/// The least time between two looks of the leader at the same state.
const TICK: Duration = Duration::from_millis(1);

/// The replicated state, a leader, and nodes.
pub(crate) struct Cluster {
    driver: Driver,
    has_leader: bool,
    sessions: u64,
    pub(crate) lines: Lines,
}

impl Cluster {
    /// Creates a cluster with a leader and without nodes.
    pub(crate) fn new() -> Self {
        let now = Now { mono: Mono::from_micros(1_000_000_000), wall: START };
        let driver = Driver::with_leader(Term(1), now);
        Self { driver, has_leader: true, sessions: 0, lines: Lines::default() }
    }

    /// Returns the present time.
    pub(crate) fn now(&self) -> Wall {
        self.driver.now.wall
    }

    /// Returns the replicated state.
    pub(crate) fn state(&self) -> &State {
        &self.driver.state
    }

    /// Returns the job with this name.
    pub(crate) fn job(&self, name: &str) -> Result<&Arc<Job>, String> {
        let name = JobName::new(name).map_err(|error| error.to_string())?;
        self.state().job(&name).ok_or_else(|| format!("there is no job {name}"))
    }

    /// A new leader takes over. It knows only what is in the state.
    pub(crate) fn elect_leader(&mut self) {
        self.has_leader = true;
        self.driver.elect_leader();
    }

    /// The leader dies.
    pub(crate) fn lose_leader(&mut self) {
        self.has_leader = false;
    }

    /// A node joins the cluster.
    pub(crate) fn add_node(&mut self, name: NodeName, tags: BTreeMap<String, String>) {
        self.driver.add_node(name.clone(), tags);
        self.connect(&name);
    }

    /// Returns whether there is a node with this name.
    pub(crate) fn has_node(&self, name: &str) -> bool {
        self.driver.nodes.iter().any(|node| node.name.as_str() == name)
    }

    /// Sets the session of a node, and returns its id.
    fn set_session(&mut self, name: &NodeName, session: Option<SessionId>) -> NodeId {
        let node = self.driver.nodes.iter_mut().find(|node| node.name == *name).unwrap();
        node.session = session;
        node.id
    }

    /// A node is connected to the leader again, and reports everything that it knows.
    pub(crate) fn connect(&mut self, name: &NodeName) {
        self.sessions += 1;
        let id = self.set_session(name, Some(SessionId(self.sessions)));
        self.driver.agents.entry(id).and_modify(Agent::report_all);
    }

    /// A node loses its connection. Its processes go on.
    pub(crate) fn disconnect(&mut self, name: &NodeName) {
        self.set_session(name, None);
    }

    /// The machine of a node fails, and all its processes end. Returns the id of the node.
    pub(crate) fn kill_node(&mut self, name: &NodeName) -> NodeId {
        let id = self.set_session(name, None);
        self.driver.processes.retain(|(node, _)| *node != id);
        id
    }

    /// A node starts again with its journal.
    pub(crate) fn restart_node(&mut self, name: &NodeName) {
        let id = self.kill_node(name);
        self.driver.agents.entry(id).and_modify(|it| *it = Agent::recover(it.checkpoint(), []));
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
        let nodes =
            self.driver.nodes.iter().filter(|it| on.is_none_or(|on| on == it.name.as_str()));
        // The processes of one run at a time, the oldest first.
        let oldest = |node: &NodeView| {
            let mut all = self.driver.processes.iter().copied();
            all.find(|(at, id)| *at == node.id && self.lines.job_of(*id) == Some(job))
        };
        let ended: Vec<_> = nodes.filter_map(oldest).collect();
        ended.iter().for_each(|(node, id)| self.driver.end_process(*node, *id, result.clone()));
        if ended.is_empty() { Err(format!("{job} does not run there")) } else { Ok(()) }
    }

    /// Lets time pass. Everything happens at its time.
    pub(crate) fn advance(&mut self, time: Duration) {
        let end = self.driver.now.mono + time;
        loop {
            let now = self.driver.now.mono;
            let next = self.settle().map_or(end, |wake| wake.max(now + TICK).min(end));
            self.driver.pass(next.saturating_since(now));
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
            if !self.has_leader {
                return None;
            }
            let step = self.driver.step();
            let wake = step.wake;
            match self.driver.carry_out(step) {
                Some(commands) => commands.into_iter().for_each(|it| drop(self.apply(it))),
                None if was_busy => {}
                None => {
                    self.lines.on_rest(self.now(), &self.driver.state);
                    return wake;
                }
            }
        }
        panic!("the leader never comes to rest at {}", self.now())
    }

    /// Carries out what the agents want. Returns whether there was anything.
    fn run_agents(&mut self) -> bool {
        let effects = self.driver.run_agents();
        let was_busy = !effects.is_empty();
        for (from, effect) in effects {
            if let Effect::Report(report) = effect
                && self.has_leader
                && self.driver.nodes.iter().any(|it| it.id == from && it.session.is_some())
                && let Some(command) = self.driver.on_report(from, report)
            {
                self.apply(command);
            }
        }
        was_busy
    }

    /// Writes a command into the log and applies it.
    pub(crate) fn apply(&mut self, command: Command) -> Applied {
        let (applied, changes) = self.driver.append(command);
        self.lines.on_entry(self.now(), &self.driver.state, &changes, &applied);
        applied
    }

    /// Runs a job by hand.
    ///
    /// # Errors
    /// If no node matches, or the job does not exist.
    pub(crate) fn run_job(&mut self, name: &str, is_forced: bool) -> Result<Applied, String> {
        let job = Arc::clone(self.job(name)?);
        self.has_leader.then_some(()).ok_or("there is no leader")?;
        let Driver { leader, nodes, now, .. } = &mut self.driver;
        let mut claim = leader.claim_manual(now.wall, &job, nodes)?;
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
        self.has_leader.then_some(()).ok_or("there is no leader")?;
        let Driver { state, leader, nodes, now, .. } = &mut self.driver;
        let Some(job) = state.job(name) else { return Ok(()) };
        let claims = leader.claim_before_change(*now, state, job, nodes);
        if let Some(claims) = claims.filter(|claims| !claims.is_empty()) {
            self.apply(Command::Claim(claims));
        }
        Ok(())
    }

    /// Returns the open executions of a job, oldest first.
    pub(crate) fn open_of(&self, name: &str) -> Result<Vec<Arc<Execution>>, String> {
        Ok(self.state().open_of(self.job(name)?).cloned().collect())
    }
}
