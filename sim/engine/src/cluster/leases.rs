//! The supervisors that end processes with a lease, and the checker `leases`.
//!
//! A supervisor has the product's [`Lease`], the clock of its machine, and no use for its node.
//! The checker judges processes and records:
//!
//! - No process with a lease lives after the cluster has recorded the end of its execution.
//! - Two runs of a job that has a lease and allows one at a time never have processes at the same
//!   instant, and the later one has the greater fencing token.
//! - A job that comes back after its deletion starts no run beside a process with a lease from
//!   before, unless it allows overlaps.
//! - A job for a number of nodes never fails because its node cannot enforce a lease.
//! - A lease ends no process on a machine that has been in service all the time.
//! - After a recovery, each token is greater than all before.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cronclave_core::dispatch::launch::LaunchSpec;
use cronclave_core::id::{ExecutionId, JobName, LogIndex, Revision};
use cronclave_core::jobs::execution::Execution;
use cronclave_core::jobs::job::{Concurrency, Job};
use cronclave_core::jobs::node_tags::node_count;
use cronclave_core::state::State;
use cronclave_core::state::level::Level;
use cronclave_core::time::Mono;
use cronclave_scheduler::dispatch::lease::{Lease, LeaseRequest};

use super::health::RECOVERY;
use super::machine::host_name;
use super::{Event, Sim};
use crate::check::coverage::Situation;
use crate::check::exemptions::Exemption;

pub(super) const CHECKER: &str = "leases";

/// A supervisor looks at its clock at least this often, since the plan may change its rate.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// The lease of a process.
#[derive(Clone, Copy, Debug)]
pub(super) struct Supervised {
    lease: Lease,
    started: Mono,
    /// The last entry that was committed at its start. An older state may not know of that start.
    committed: Option<LogIndex>,
}

/// The last process of a job that allows one run at a time.
#[derive(Debug)]
struct Last {
    revision: Revision,
    run: ExecutionId,
    execution: ExecutionId,
    token: u64,
}

/// The earlier processes and tokens with which the checker `leases` compares a start.
#[derive(Debug, Default)]
pub(super) struct Leases {
    last: BTreeMap<JobName, Last>,
    /// The versions of jobs that have had a forced run, which may start beside others.
    forced: BTreeMap<JobName, Revision>,
    /// The greatest token before a disaster.
    token_max: u64,
}

/// The supervisors.
impl Sim {
    /// Returns the lease of a process that starts now, and begins to watch it.
    pub(super) fn supervise(
        &mut self,
        host: usize,
        spec: &LaunchSpec,
        serial: u64,
    ) -> Option<Supervised> {
        let lease = spec.run.lease?;
        self.after(Duration::ZERO, Event::Lease { host, execution: spec.execution, serial });
        Some(Supervised { lease, started: self.now, committed: self.checkers.committed() })
    }

    pub(super) fn renew_lease(&mut self, host: usize, id: ExecutionId, request: LeaseRequest) {
        let machine = &mut self.machines[host];
        if let Some(it) = machine.processes.get_mut(&id).and_then(|it| it.lease.as_mut()) {
            it.lease.renew(machine.clock.mono(self.now), request);
        }
    }

    /// Ends a process if its lease says so, and else waits for that.
    pub(super) fn on_lease_due(&mut self, host: usize, execution: ExecutionId, serial: u64) {
        let machine = &self.machines[host];
        let process = machine.processes.get(&execution).filter(|it| it.serial == serial);
        let Some((process, held)) = process.and_then(|it| Some((it, it.lease?))) else { return };
        let (now, lease, is_known) =
            (machine.clock.mono(self.now), held.lease, process.life == machine.life);
        let next = if now < lease.stop_at() { lease.stop_at() } else { lease.kill_at() };
        let at = machine.clock.when(next).clamp(self.now, self.now + LOOK_EVERY);
        if now >= lease.stop_at() && process.killed.is_none() {
            self.checkers.note(Situation::EndedByLease);
            if is_known {
                self.check_end_by_lease(host, execution, &lease);
            }
            self.kill_process(host, execution, lease.reason());
        }
        self.check_recorded_end(host, execution, &held);
        match now >= lease.kill_at() {
            true => self.on_process_ends(host, execution, serial),
            false => self.at(at, Event::Lease { host, execution, serial }),
        }
    }
}

/// The checker.
impl Sim {
    /// Returns whether a clock has left the bounds of the manual while a lease relied on it.
    fn has_unfit_clock(&self, host: usize, started: Mono, lease: &Lease) -> bool {
        self.has_clock_unfit_for(host, started, lease.length())
    }

    pub(super) fn has_clock_unfit_for(&self, host: usize, started: Mono, length: Duration) -> bool {
        // The request for its first lease is older than the process.
        let since = started - length * 2;
        let is_fast = |it: usize| self.machines[it].clock.was_too_fast_since(since);
        self.machines[host].clock.was_too_slow_since(since)
            || (0..self.machines.len()).any(|it| self.options.is_server(it) && is_fast(it))
    }

    fn check_recorded_end(&mut self, host: usize, id: ExecutionId, held: &Supervised) {
        let Some(state) = self.judged_state(held.committed) else { return };
        self.own_checks.compared(CHECKER, 1);
        let is_ended = state.live_execution(id).is_none_or(|it| it.course.has_lease_ended);
        if is_ended
            && !Exemption::Frozen.allows(self.has_unfit_clock(host, held.started, &held.lease))
        {
            let host = host_name(host);
            self.violated(CHECKER, &format!("{id} is recorded as ended, but still runs on {host}"));
        }
    }

    fn check_end_by_lease(&mut self, host: usize, id: ExecutionId, lease: &Lease) {
        let calm_for = RECOVERY * self.slowness() + lease.length();
        let was_served = self.health.serves_since(host).is_some_and(|it| it + calm_for <= self.now);
        // A lost packet ends its session, and the next one can take longer than a short lease.
        if was_served && self.is_watched && (self.options.loss, self.options.tail) == (0, 0) {
            let host = host_name(host);
            self.violated(CHECKER, &format!("the lease of {id} ends, though {host} is in service"));
        }
    }

    /// Returns the newest state, if there is one log and that state includes the entry `least`.
    pub(super) fn judged_state(&self, least: Option<LogIndex>) -> Option<State> {
        let state = (self.is_watched && self.checkers.has_log()).then(|| self.newest_state())?;
        state.filter(|it| it.applied() >= least)
    }

    /// Compares a process that starts with the earlier ones of its job.
    pub(super) fn check_lease_at_start(&mut self, host: usize, spec: &LaunchSpec) {
        let token =
            spec.run.variables.get("CRONCLAVE_FENCING_TOKEN").and_then(|it| it.parse().ok());
        self.check_token_after_recovery(spec, token);
        let Some(lease) = spec.run.lease else { return };
        let (Some(token), id) = (token, spec.execution) else {
            return self.violated(CHECKER, &format!("{} has no fencing token", spec.execution));
        };
        let Some((revision, run)) = self.run_that_is_alone(spec) else { return };
        // It was ordered before its machine was frozen, and is the older one.
        if self.has_unfit_clock(host, self.now, &lease) {
            return;
        }
        let own = Last { revision, run, execution: id, token };
        let last = self.leases.last.insert(spec.job.clone(), own);
        let Some(last) = last.filter(|it| it.revision == revision && it.run != run) else { return };
        self.own_checks.compared(CHECKER, 1);
        let older = last.execution;
        if last.token >= token {
            self.violated(CHECKER, &format!("{id} has no greater token than {older} before it"));
        }
        for other in 0..self.machines.len() {
            if let Some(held) = self.machines[other].processes.get(&older).and_then(|it| it.lease)
                && !Exemption::Frozen.allows(self.has_unfit_clock(other, held.started, &held.lease))
                && !self.may_overlap(other, older)
            {
                let other = host_name(other);
                self.violated(CHECKER, &format!("{id} starts while {older} still runs on {other}"));
            }
        }
    }

    /// Compares a process that starts with those of a deleted job of the same name.
    pub(super) fn check_deleted_job_at_start(&mut self, spec: &LaunchSpec) {
        let leased = self.machines.iter().flat_map(|it| &it.processes);
        let leased: Vec<_> = leased.filter(|it| it.1.lease.is_some()).map(|it| *it.0).collect();
        if leased.is_empty() || Level(self.options.level) < Level::SURVIVORS {
            return;
        }
        let Some((revision, _)) = self.run_that_is_alone(spec) else { return };
        let Some(state) = self.newest_state() else { return };
        let Some(job) = state.job(&spec.job).filter(|it| it.revision == revision) else { return };
        self.own_checks.compared(CHECKER, 1);
        let mut earlier = leased.iter().filter_map(|id| state.open_execution(*id));
        if let Some(it) = earlier.find(|it| it.job == spec.job && it.job_created != job.created) {
            let (id, older) = (spec.execution, it.id);
            self.violated(CHECKER, &format!("{id} starts beside {older} of its deleted job"));
        }
    }

    /// Checks that an execution has not ended on a node that the leader could have avoided.
    pub(super) fn check_choice_of_node(&mut self, execution: &Execution) {
        let is_on_it = |host: usize| {
            let machine = &self.machines[host];
            machine.lacks_leases(&self.options, host)
                && execution.node.as_ref().is_some_and(|it| it.name == machine.config.name)
        };
        let is_chosen = execution.attempt == 1 && execution.required_nodes().is_empty();
        if execution.course.lease.is_none() || !is_chosen || !(0..self.machines.len()).any(is_on_it)
        {
            return;
        }
        let Some(state) = self.judged_state(Some(execution.id.claim)) else { return };
        // The lease may have come with a change after the leader's choice.
        let has_stayed = |job: &Arc<Job>| job.revision.0 < execution.id.claim.0;
        let mut callers = state.jobs().filter(|it| it.spec.rules().steps.links().next().is_some());
        let job = state.job(&execution.job).filter(|it| has_stayed(it) && !it.spec.is_workflow());
        let has_choice = job.is_some_and(|it| node_count(&it.spec.tags).is_some());
        let is_judged = has_choice && callers.all(has_stayed);
        self.own_checks.compared(CHECKER, 1);
        if is_judged && execution.reason.contains("cannot enforce a lease") {
            let id = execution.id;
            self.violated(CHECKER, &format!("{id} went to a node that cannot enforce its lease"));
        }
    }

    /// Returns the job's version and the run of an execution, if no other run may be beside it.
    fn run_that_is_alone(&mut self, spec: &LaunchSpec) -> Option<(Revision, ExecutionId)> {
        let state = self.judged_state(self.checkers.committed())?;
        let (execution, job) = (state.live_execution(spec.execution)?, state.job(&spec.job)?);
        if state.live_of(job).any(|it| it.course.is_forced) {
            self.leases.forced.insert(spec.job.clone(), job.revision);
        }
        let is_alone = job.spec.concurrency != Concurrency::Allow
            && state.live_of(job).all(|it| it.revision == job.revision)
            && execution.revision == job.revision
            && self.leases.forced.get(&spec.job) != Some(&job.revision);
        is_alone.then(|| (job.revision, execution.run()))
    }

    fn check_token_after_recovery(&mut self, spec: &LaunchSpec, token: Option<u64>) {
        let (before, id) = (self.leases.token_max, spec.execution);
        if !self.is_recovered() {
            self.leases.token_max = before.max(token.unwrap_or(0));
        } else if token <= Some(before) && !self.has_old_servers() {
            let text = format!("{id} has the token {token:?}, and the lost cluster had {before}");
            self.violated(crate::plan::RECOVERY, &text);
        }
    }
}
