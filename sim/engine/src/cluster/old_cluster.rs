//! What the lost cluster of a [disaster](super::disaster) leaves behind: processes that go on, and
//! servers that come back. The checker `recovery` judges:
//!
//! - A job that allows one run at a time starts none beside its process with an old lease, nor on
//!   an agent that still has its process of the old cluster.
//! - Only jobs that have to do with a lease wait for one, and no new leader makes the wait longer.
//! - Old servers that come back start nothing once they have had the time to meet the new one.

use std::collections::BTreeMap;
use std::time::Duration;

use cronclave_core::dispatch::launch::LaunchSpec;
use cronclave_core::id::{ClusterId, ExecutionId, JobName, LogIndex};
use cronclave_core::jobs::job::Concurrency;
use cronclave_core::state::State;
use cronclave_core::state::level::Level;
use cronclave_core::time::{Mono, Wall};
use cronclave_scheduler::state::admission::{AdmissionView, Hold};

use super::machine::host_name;
use super::{Event, Sim};
use crate::check::cluster::leases::has_clock_unfit_for;
use crate::check::exemptions::Exemption;
use crate::plan::RECOVERY;
use crate::random::RandomStream;

/// The processes that start in this time before the loss run for long, if anything can end them
/// or take them along. An agent that waited for them would not follow in time.
const LEAD_UP: Duration = Duration::from_secs(3);
const LONG_RUN: Duration = Duration::from_secs(90);

/// The most long processes on one machine.
const LONG_RUNS_MAX: usize = 8;

/// The time that old servers get to meet the new one. They are then watched for as long again.
const MEETS_WITHIN: Duration = Duration::from_secs(5);

/// By this much a correction of the cluster's clock may move the end of a wait.
const CLOCK_SLACK: Duration = Duration::from_secs(3);

/// A process that the old cluster has started just before its loss.
#[derive(Debug)]
struct Left {
    job: JobName,
    lease: Option<Duration>,
    started: Mono,
}

/// See the [module](self).
#[derive(Debug, Default)]
pub(super) struct OldCluster {
    /// The time of the loss.
    lost_at: Option<Mono>,
    /// The last entry that was committed before the long processes began.
    committed: Option<LogIndex>,
    left: BTreeMap<(usize, ExecutionId), Left>,
    /// The servers that ran at the loss.
    servers: Vec<usize>,
    /// The end of the wait for old leases, as it was shown first.
    wait_ends: Option<Wall>,
    /// When the old servers have come back, and the cluster that has replaced them.
    returned: Option<(Mono, ClusterId)>,
}

impl Sim {
    /// Lets long processes start. Returns the time until the loss.
    pub(super) fn begin_last_runs(&mut self) -> Duration {
        let is_server = |host: &usize| {
            self.machines[*host].config.is_server() && self.machines[*host].host.is_some()
        };
        self.old_cluster.servers = (0..self.machines.len()).filter(is_server).collect();
        self.old_cluster.committed = self.newest_state().and_then(|it| it.applied());
        self.old_cluster.lost_at = Some(self.now + LEAD_UP);
        LEAD_UP
    }

    /// Returns how long a process runs, if it is to outlive its cluster.
    pub(super) fn outlive_cluster(&mut self, host: usize, spec: &LaunchSpec) -> Option<Duration> {
        self.old_cluster.lost_at.filter(|at| self.now < *at)?;
        let (machine, lease) = (&self.machines[host], spec.run.lease.map(|it| it.length()));
        let takes_along = !machine.config.is_server()
            && machine.keeps_runs(&self.options)
            && Level(self.options.level) >= Level::OLD_CLUSTER;
        if machine.processes.len() > LONG_RUNS_MAX || !(takes_along || lease.is_some()) {
            return None;
        }
        let left = Left { job: spec.job.clone(), lease, started: self.now };
        self.old_cluster.left.insert((host, spec.execution), left);
        Some(LONG_RUN)
    }

    /// Forgets a process that has ended. The new cluster may use its id again.
    pub(super) fn forget_old_process(&mut self, host: usize, execution: ExecutionId) {
        self.old_cluster.left.remove(&(host, execution));
    }

    /// Returns whether old servers have come back. They may start work before they stand down.
    pub(super) fn has_old_servers(&self) -> bool {
        self.old_cluster.returned.is_some()
    }

    fn cluster_of(&self, host: usize) -> Option<ClusterId> {
        let host = self.machines[host].host.as_ref()?;
        // A node cannot be asked during its own turn.
        host.node.as_ref().map_or(host.data.cluster(), |node| node.cluster())
    }

    /// Compares a process that starts after the recovery with what is left of the old cluster.
    pub(super) fn check_start_beside_old(&mut self, host: usize, spec: &LaunchSpec) {
        let (id, job) = (spec.execution, &spec.job);
        if let Some((at, successor)) = self.old_cluster.returned {
            self.own_checks.compared(RECOVERY, 1);
            let is_old = self.cluster_of(host).is_some_and(|it| it != successor);
            if is_old && self.now > at + MEETS_WITHIN {
                let host = host_name(host);
                self.violated(RECOVERY, &format!("the replaced cluster starts {job} on {host}"));
            }
            return;
        }
        if !self.is_recovered() || self.old_cluster.left.is_empty() {
            return;
        }
        let Some(state) = self.newest_state() else { return };
        let Some(own) = state.job(job).filter(|it| it.spec.concurrency != Concurrency::Allow)
        else {
            return;
        };
        self.own_checks.compared(RECOVERY, 1);
        let collides = |((on, old), left): &(&(usize, ExecutionId), &Left)| {
            let is_leased = left.lease.is_some_and(|length| {
                Some(length) <= own.spec.rules().lease
                    && !has_clock_unfit_for(&self.view(), *on, left.started, length)
                    && self.machines[*on].processes.get(old).is_some_and(|it| it.survival.is_none())
            });
            let is_taken_along = *on == host
                && !self.machines[host].config.is_server()
                && Some(old.claim) > self.old_cluster.committed
                && state.level() >= Level::OLD_CLUSTER;
            left.job == *job && (is_leased || is_taken_along)
        };
        if let Some((&(on, old), _)) = self.old_cluster.left.iter().find(collides)
            && !Exemption::Forced.allows(is_forced(&state, id))
        {
            let on = host_name(on);
            self.violated(RECOVERY, &format!("{id} starts {job} beside the old {old} on {on}"));
        }
    }

    /// Checks what waits for old leases. In half of the runs the server then starts again, once.
    pub(super) fn check_wait_for_leases(&mut self, server: usize, may_restart: bool) {
        let Some(state) = self.newest_state().filter(|_| !self.has_old_servers()) else { return };
        let now = self.machines[server].clock.now(self.now).wall;
        let Some(ends) = state.awaited_leases(now).into_values().max() else { return };
        self.own_checks.compared(RECOVERY, 1);
        if let Some(job) = waits_without_lease(&state, now) {
            self.violated(RECOVERY, &format!("{job} waits for a lease, but has none"));
        }
        match self.old_cluster.wait_ends {
            Some(first) if ends > first + CLOCK_SLACK => {
                self.violated(RECOVERY, &format!("the wait until {first} now lasts until {ends}"));
            }
            Some(_) => {}
            None => {
                self.old_cluster.wait_ends = Some(ends);
                let mut draws = RandomStream::new(self.options.seed, "second leader");
                if may_restart && draws.chance(500_000) {
                    self.exit(server, "it is restarted");
                    self.boot(server);
                }
            }
        }
    }

    /// Starts the old servers with their disks, in half of the runs in which they can meet their
    /// successor. Returns whether it has; `next` then follows when they are judged.
    pub(super) fn bring_back(&mut self, server: usize, next: Event) -> bool {
        let Some(cluster) = self.cluster_of(server) else { return false };
        let mut old = std::mem::take(&mut self.old_cluster.servers);
        old.retain(|host| *host != server);
        // The copy may lack the newest key, and gossip answers another cluster only once a minute.
        let can_meet = !self.has_certificates()
            && self.options.loss == 0
            && server < self.options.servers
            && old.iter().all(|host| self.machines[*host].level >= Level::OLD_CLUSTER)
            && self.machines[server].host.as_ref().and_then(|it| it.node.as_ref()?.level())
                >= Some(Level::SUCCESSION);
        let is_drawn = RandomStream::new(self.options.seed, "old servers").chance(500_000);
        if old.is_empty() || !can_meet || !is_drawn {
            return false;
        }
        self.old_cluster.returned = Some((self.now, cluster));
        for host in old {
            self.machines[host].has_left = false;
            self.boot(host);
        }
        self.after(MEETS_WITHIN * 2, next);
        true
    }
}

/// Returns whether an execution belongs to a forced run, or to a run that such a run has called.
fn is_forced(state: &State, id: ExecutionId) -> bool {
    state.open_execution(id).is_some_and(|it| {
        let run = it.course.step.as_ref().map(|step| step.run);
        let above = run.or_else(|| Some(it.caller()?.run));
        it.course.is_forced || above.is_some_and(|above| is_forced(state, above))
    })
}

/// Returns a job that waits for a lease of its own, although neither it nor a caller can have one.
fn waits_without_lease(state: &State, now: Wall) -> Option<JobName> {
    let mut all = state.jobs().map(|it| it.spec.rules());
    if all.any(|it| it.lease.is_some() && it.steps.links().next().is_some()) {
        return None;
    }
    let mut view = AdmissionView::new(state, now);
    let mut waiting =
        state.open().filter(|it| matches!(view.hold(it), Some(Hold::OldLease { label: None, .. })));
    let has_none =
        |name: &JobName| state.job(name).is_some_and(|it| it.spec.rules().lease.is_none());
    waiting.find(|it| has_none(&it.job)).map(|it| it.job.clone())
}
