//! The processes of jobs, which take their usual time and outlive their node.

use std::time::Duration;

use cronclave_core::dispatch::agent::{LEFT_ALONE, lost};
use cronclave_core::dispatch::launch::LaunchSpec;
use cronclave_core::id::ExecutionId;
use cronclave_core::jobs::execution::{Outcome, RunResult};
use cronclave_core::node::io::Input;
use cronclave_core::time::Wall;
use cronclave_scheduler::dispatch::lease::Lease;

use super::{Run, Task};
use crate::record::Process;

/// A process that runs.
pub(super) struct Running {
    host: usize,
    /// The [life](cronclave_sim_engine::rehearsed::Cluster::life) of the node that watches it.
    life: u64,
    result: RunResult,
    /// Its lease, and the number of renewals so far.
    lease: Option<(Lease, u64)>,
}

/// Returns the end of a process. It is moved to the middle of its second, or for short processes of
/// its fifth of a second, so that many results share a log entry. It stays before or after each
/// whole second, at which other runs may be due.
fn end_of(start: Wall, duration: Duration) -> Wall {
    let grid = match duration.as_millis() {
        0..200 => 20_000,
        200..2_000 => 200_000,
        _ => 1_000_000,
    };
    Wall::from_micros((start + duration).as_micros() / grid * grid + grid / 2).max(start)
}

impl Run<'_> {
    pub(super) fn launch(&mut self, host: usize, spec: LaunchSpec) {
        let step = spec.run.variables.get("CRONCLAVE_STEP").map(String::as_str);
        let (execution, job) = (spec.execution, self.scenario.jobs[&spec.job].part(step));
        let start = self.cluster.now();
        let end = end_of(start, job.duration);
        let outcome = if job.fails { Outcome::Failed } else { Outcome::Succeeded };
        let result = RunResult { outcome, exit_code: Some(job.fails.into()), ..lost("") };
        let (life, lease) = (self.cluster.life(host), spec.run.lease.map(|it| (it, 0)));
        self.running.insert(execution, Running { host, life, result, lease });
        self.record.processes.insert(execution, Process { job: spec.job, host, start, end });
        self.cluster.give(host, Input::RunStarted { execution, at: start });
        self.at(end, Task::ProcessEnds(execution));
        self.observe_limits();
    }

    pub(super) fn kill(&mut self, execution: ExecutionId, reason: String) {
        if let Some(running) = self.running.get_mut(&execution) {
            running.result = RunResult { outcome: Outcome::Failed, reason, ..lost("") };
        }
        self.end_process(execution);
    }

    pub(super) fn renew(&mut self, execution: ExecutionId) {
        let lease = self.running.get_mut(&execution).and_then(|it| it.lease.as_mut());
        lease.into_iter().for_each(|(_, renewals)| *renewals += 1);
    }

    /// Lets the leases end that are not renewed after a change of a machine or of the leader. Their
    /// own times would not do, since the clocks of nodes stand still while idle time is skipped.
    pub(super) fn watch_leases(&mut self) {
        let leased = self.running.iter().filter_map(|(id, it)| Some((*id, it.lease?)));
        for (execution, (lease, renewals)) in Vec::from_iter(leased) {
            self.at(self.cluster.now() + lease.lasts(), Task::LeaseEnds(execution, renewals));
        }
    }

    pub(super) fn end_lease(&mut self, execution: ExecutionId, renewals: u64) {
        let lease = self.running.get(&execution).and_then(|it| it.lease);
        if let Some((lease, _)) = lease.filter(|(_, count)| *count == renewals) {
            self.kill(execution, lease.reason());
        }
    }

    /// A restarted node takes over the process of an execution, or its result.
    pub(super) fn take_over(&mut self, host: usize, execution: ExecutionId) {
        if let Some(running) = self.running.get_mut(&execution) {
            running.life = self.cluster.life(host);
            return;
        }
        self.record.unreported.remove(&execution);
        let result = self.ended.get(&execution).map_or(lost(LEFT_ALONE), |it| it.result.clone());
        self.cluster.give(host, Input::RunFinished { execution, result });
    }

    pub(super) fn end_processes_of(&mut self, host: usize) {
        let there = self.running.iter().filter(|(_, running)| running.host == host);
        for execution in there.map(|(execution, _)| *execution).collect::<Vec<_>>() {
            self.end_process(execution);
        }
        self.ended.retain(|_, ended| ended.host != host);
    }

    /// Ends a process. If its node has gone down, the next one learns the result.
    pub(super) fn end_process(&mut self, execution: ExecutionId) {
        let Some(Running { host, life, result, .. }) = self.running.remove(&execution) else {
            return;
        };
        if let Some(process) = self.record.processes.get_mut(&execution) {
            process.end = self.cluster.now();
        }
        self.ended.insert(execution, Running { host, life, result: result.clone(), lease: None });
        if self.cluster.life(host) == life {
            self.cluster.give(host, Input::RunFinished { execution, result });
        } else {
            self.record.unreported.insert(execution);
        }
    }
}
