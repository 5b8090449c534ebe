//! Simulates a scenario: [`simulate`] founds the cluster, saves its jobs, and lets the time pass.

mod faults;
mod processes;
mod setup;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use cronclave_core::history::change::Change;
use cronclave_core::id::{ExecutionId, LogIndex, RequestId};
use cronclave_core::node::io::{Input, Output};
use cronclave_core::time::{Mono, Wall};
use cronclave_sim_engine::rehearsed::{Cluster, Health};
use cronclave_sim_engine::story::{Moment, What};

use self::processes::Running;
use super::backup::Backup;
use super::record::{NEVER, Periods, Record};
use super::scenario::{Fault, Scenario};

/// After each change of a node or the leader, no time is skipped for this long. It covers the
/// timeouts of Raft, sessions and gossip.
const SETTLE: Duration = Duration::from_secs(20);

/// The most executions in a scenario. Each takes about a kilobyte of memory.
const EXECUTIONS_MAX: usize = 1_000_000;

/// Something that happens at a time of the wall clock.
enum Task {
    Fault(Fault),
    /// An outage of this machine ends.
    Return(usize),
    /// The next node of a rolling upgrade is stopped.
    UpgradeNext,
    ProcessEnds(ExecutionId),
    /// The lease of a process ends, unless it has had more than this many renewals by then.
    LeaseEnds(ExecutionId, u64),
}

struct Run<'a> {
    backup: &'a Backup,
    scenario: &'a Scenario,
    cluster: Cluster,
    record: Record,
    agenda: BTreeMap<Wall, Vec<Task>>,
    running: BTreeMap<ExecutionId, Running>,
    /// The processes that have ended, until their node has made the result durable.
    ended: BTreeMap<ExecutionId, Running>,
    /// Writes without an answer, each with its subject.
    writes: BTreeMap<RequestId, String>,
    /// The last log entry whose executions are in the record.
    recorded: Option<LogIndex>,
    health: Vec<Health>,
    /// For each machine, the number of outages that keep it down.
    holds: Vec<u32>,
    /// The nodes that a rolling upgrade has not restarted yet.
    upgrading: VecDeque<usize>,
    /// The time from which idle time is skipped again.
    settled_at: Wall,
}

/// Simulates a scenario. `progress` gets the part of its period that has passed.
pub(super) fn simulate(
    backup: &Backup,
    scenario: &Scenario,
    progress: &mut dyn FnMut(f64),
) -> Result<Record, String> {
    let (nodes, jobs) = (backup.nodes.len(), setup::jobs_in_order(backup, scenario)?);
    let cluster = setup::cluster(backup, scenario, &jobs);
    let sizes = scenario.jobs.values().map(|job| job.spec.slots()).chain([1]);
    let sizes: BTreeMap<u32, Periods> = sizes.map(|slots| (slots, Periods::default())).collect();
    let limited = backup.hosts(|node| node.max_runs.is_some()).into_iter();
    let (full, outages) =
        (limited.map(|host| (host, sizes.clone())).collect(), vec![Periods::default(); nodes]);
    let mut run = Run {
        backup,
        scenario,
        settled_at: cluster.now() + SETTLE,
        cluster,
        record: Record { outages, full, ..Record::default() },
        agenda: BTreeMap::new(),
        running: BTreeMap::new(),
        ended: BTreeMap::new(),
        writes: BTreeMap::new(),
        recorded: None,
        health: vec![Health::Up; nodes],
        holds: vec![0; nodes],
        upgrading: VecDeque::new(),
    };
    run.load(jobs)?;
    run.schedule_faults();
    let length = scenario.to.saturating_since(scenario.from);
    for percent in 1..=100 {
        run.until(scenario.from + length * percent / 100)?;
        progress(f64::from(percent) / 100.0);
    }
    run.keep_state();
    let mut record = run.record;
    for open in record.state.open() {
        record.executions.entry(open.id).or_insert_with(|| Arc::clone(open));
    }
    Ok(record)
}

impl Run<'_> {
    fn at(&mut self, time: Wall, task: Task) {
        self.agenda.entry(time).or_default().push(task);
    }

    fn until(&mut self, end: Wall) -> Result<(), String> {
        while self.cluster.now() < end {
            self.step(end, true)?;
        }
        Ok(())
    }

    /// Carries out the tasks that are due, or else the next event of the cluster before `end`.
    fn step(&mut self, end: Wall, may_skip: bool) -> Result<(), String> {
        let now = self.cluster.now();
        let next = self.agenda.keys().next().copied().unwrap_or(NEVER);
        if next <= now {
            for task in self.agenda.remove(&next).unwrap_or_default() {
                match task {
                    Task::Fault(fault) => self.begin_fault(fault),
                    Task::Return(host) => self.end_outage(host),
                    Task::UpgradeNext => self.upgrade_next(),
                    Task::ProcessEnds(execution) => self.end_process(execution),
                    Task::LeaseEnds(execution, renewals) => self.end_lease(execution, renewals),
                }
            }
        } else {
            let from = self.scenario.from;
            let is_slow = now < self.settled_at || (self.scenario.every_heartbeat && now >= from);
            // A cluster in which all nodes are down has no event that would end the step.
            let stops = [from, self.settled_at].into_iter().filter(|at| *at > now);
            self.cluster.advance(stops.fold(next.min(end), Wall::min), may_skip && !is_slow);
        }
        for (host, output) in self.cluster.take_outputs() {
            self.perform(host, output)?;
        }
        self.observe();
        if self.record.executions.len().max(self.record.processes.len()) > EXECUTIONS_MAX {
            return Err(format!(
                "the period has more than {EXECUTIONS_MAX} executions: lower --hours"
            ));
        }
        Ok(())
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "the cluster carries out all others")]
    fn perform(&mut self, host: usize, output: Output) -> Result<(), String> {
        match output {
            Output::Launch(spec) => self.launch(host, spec),
            Output::Kill { execution, reason } => self.kill(execution, reason),
            Output::TakeOver(id) => self.take_over(host, id),
            Output::Renew(id, _) => self.renew(id),
            Output::Release(id) => drop(self.ended.remove(&id)),
            Output::History { upto, changes } => {
                self.cluster.give_later(host, Input::HistoryKept { upto });
                self.keep_history(upto, changes);
            }
            // So `depends_on_past` waits for an active run, but not for a person.
            Output::ReadHistory { id, .. } => {
                self.cluster.give(host, Input::HistoryRead { id, page: Ok(Default::default()) });
            }
            Output::Reply { id, reply } => self.on_reply(id, &reply)?,
            Output::Halt { reason } => self.note(&[host], &format!("halts: {reason}")),
            _ => {}
        }
        Ok(())
    }

    /// Records the executions of log entries, when the first server applies them.
    fn keep_history(&mut self, upto: LogIndex, changes: Vec<(LogIndex, Change)>) {
        for (index, change) in changes {
            if let (true, Change::Put(execution)) = (Some(index) > self.recorded, change) {
                self.record.executions.insert(execution.id, execution);
            }
        }
        if Some(upto) > self.recorded {
            self.recorded = Some(upto);
            self.observe_limits();
        }
    }

    fn observe_limits(&mut self) {
        let Some(state) = self.cluster.state() else { return };
        for (label, max, count) in state.limits().iter() {
            let periods = self.record.limits.entry(label.to_owned()).or_default();
            periods.set(self.cluster.now(), count >= max);
        }
        for (host, sizes) in &mut self.record.full {
            let node = &self.backup.nodes[*host];
            let used =
                state.known_node(&node.name).map_or(0, |it| state.slots_in_use(it.profile.id));
            let free = node.max_runs.unwrap_or(u32::MAX).saturating_sub(used);
            for (slots, periods) in sizes {
                periods.set(self.cluster.now(), free < *slots);
            }
        }
    }

    /// Keeps the newest state, because there may be no server left at the end.
    fn keep_state(&mut self) {
        let kept = self.record.state.applied();
        if let Some(state) = self.cluster.state().filter(|state| state.applied() > kept) {
            self.record.state = state;
        }
    }

    /// Records changes of the leader and of machines.
    fn observe(&mut self) {
        let (now, leader) = (self.cluster.now(), self.cluster.leader());
        let mut is_changed = self.record.leaderless.set(now, leader.is_none());
        for host in 0..self.health.len() {
            let health = self.cluster.health(host, leader);
            if std::mem::replace(&mut self.health[host], health) != health {
                is_changed = true;
                self.record.outages[host].set(now, health != Health::Up);
                match health {
                    Health::Off => self.end_processes_of(host),
                    Health::Ended => self.on_ended(host),
                    Health::Up | Health::Unavailable => {}
                }
            }
        }
        if is_changed {
            self.keep_state();
            self.watch_leases();
            self.settled_at = self.settled_at.max(now + SETTLE);
        }
        let at = Mono::ZERO + now.saturating_since(self.scenario.from);
        for moment in self.cluster.take_moments() {
            if matches!(
                moment.what,
                What::Up { .. } | What::Down { .. } | What::Stands { is_news: true, .. }
            ) {
                self.record.moments.push(Moment { at, ..moment });
            }
        }
    }

    /// Records a fault of machines in words.
    fn note(&mut self, hosts: &[usize], text: &str) {
        let text = format!("{} {text}", self.backup.names(hosts));
        self.record.faults.push((self.cluster.now(), text.trim().to_owned()));
    }
}
