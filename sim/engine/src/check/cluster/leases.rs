//! The checker `leases`. It judges processes and records:
//!
//! - No process with a lease lives after the cluster has recorded the end of its execution.
//! - Two runs of a job that has a lease and allows one at a time never have processes at the same
//!   instant, and the later one has the greater fencing token. Runs that were active together
//!   before the job was changed go on with their retries.
//! - A job that comes back after its deletion starts no run beside a process with a lease from
//!   before, unless it allows overlaps.
//! - A job for a number of nodes never fails because its node cannot enforce a lease.
//! - A lease ends no process on a machine that has been in service all the time.
//! - After a recovery, each token is greater than all before.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cronclave_core::dispatch::launch::LaunchSpec;
use cronclave_core::id::{ExecutionId, JobName, Revision};
use cronclave_core::jobs::execution::Execution;
use cronclave_core::jobs::job::{Concurrency, Job};
use cronclave_core::jobs::node_tags::node_count;
use cronclave_core::state::level::Level;
use cronclave_core::time::Mono;
use cronclave_scheduler::dispatch::lease::Lease;

use super::health::RECOVERY;
use super::sink::Sink;
use super::survivors::{CHECKER, Survivors};
use super::view::{Supervised, View};
use crate::check::exemptions::Exemption;
use crate::words::host_name;

/// The last process of a job that allows one run at a time.
#[derive(Debug)]
struct Last {
    revision: Revision,
    run: ExecutionId,
    execution: ExecutionId,
    token: u64,
    is_old_retry: bool,
}

/// The earlier processes and tokens with which the checker `leases` compares a start.
#[derive(Debug, Default)]
pub(crate) struct Leases {
    last: BTreeMap<JobName, Last>,
    /// The versions of jobs that have had a forced run, which may start beside others.
    forced: BTreeMap<JobName, Revision>,
    /// The greatest token before a disaster.
    token_max: u64,
}

impl Leases {
    /// Compares a process that starts with the earlier ones of its job.
    pub(crate) fn check_lease_at_start(
        &mut self,
        view: &View<'_>,
        sink: &mut Sink,
        survivors: &Survivors,
        host: usize,
        spec: &LaunchSpec,
    ) {
        let token =
            spec.run.variables.get("CRONCLAVE_FENCING_TOKEN").and_then(|it| it.parse().ok());
        self.check_token_after_recovery(view, sink, spec, token);
        let Some(lease) = spec.run.lease else { return };
        let (Some(token), id) = (token, spec.execution) else {
            return sink.violated(CHECKER, &format!("{} has no fencing token", spec.execution));
        };
        let Some((revision, run)) = self.run_that_is_alone(view, spec) else { return };
        // It was ordered before its machine was frozen, and is the older one.
        if has_unfit_clock(view, host, view.now, &lease) {
            return;
        }
        let is_old_retry = retries_older_run(view, id, revision);
        let own = Last { revision, run, execution: id, token, is_old_retry };
        let last = self.last.insert(spec.job.clone(), own);
        let Some(last) = last.filter(|it| it.revision == revision && it.run != run) else { return };
        sink.compared(CHECKER, 1);
        let older = last.execution;
        let began_together = is_old_retry && last.is_old_retry;
        if last.token >= token && !Exemption::OverlapBeforeChange.allows(began_together) {
            sink.violated(CHECKER, &format!("{id} has no greater token than {older} before it"));
        }
        for other in view.hosts() {
            if let Some(held) = view
                .processes(other)
                .iter()
                .find(|it| it.execution == older)
                .and_then(|it| it.lease)
                && !Exemption::Frozen.allows(has_unfit_clock(
                    view,
                    other,
                    held.started,
                    &held.lease,
                ))
                && !survivors.may_overlap(view, other, older)
                && !Exemption::OverlapBeforeChange.allows(began_together)
            {
                let other = host_name(other);
                sink.violated(CHECKER, &format!("{id} starts while {older} still runs on {other}"));
            }
        }
    }

    /// Compares a process that starts with those of a deleted job of the same name.
    pub(crate) fn check_deleted_job_at_start(
        &mut self,
        view: &View<'_>,
        sink: &mut Sink,
        spec: &LaunchSpec,
    ) {
        let leased = view.hosts().flat_map(|host| view.processes(host));
        let leased: Vec<_> =
            leased.filter(|it| it.lease.is_some()).map(|it| it.execution).collect();
        if leased.is_empty() || Level(view.options.level) < Level::SURVIVORS {
            return;
        }
        let Some((revision, _)) = self.run_that_is_alone(view, spec) else { return };
        let state = view.log.committed_state();
        let Some(job) = state.job(&spec.job).filter(|it| it.revision == revision) else { return };
        sink.compared(CHECKER, 1);
        let is_old_retry = retries_older_run(view, spec.execution, revision);
        let mut earlier = leased.iter().filter_map(|id| state.open_execution(*id));
        if let Some(it) = earlier.find(|it| it.job == spec.job && it.job_created != job.created)
            && !Exemption::OverlapBeforeChange.allows(is_old_retry)
        {
            let (id, older) = (spec.execution, it.id);
            sink.violated(CHECKER, &format!("{id} starts beside {older} of its deleted job"));
        }
    }

    /// Returns the job's version and the run of an execution, if no other run may be beside it.
    fn run_that_is_alone(
        &mut self,
        view: &View<'_>,
        spec: &LaunchSpec,
    ) -> Option<(Revision, ExecutionId)> {
        // A server that starts a process is in its turn, and there may be no other to ask. The
        // entry that ordered the start is older than this turn, because the journal was synced.
        let state = (view.is_watched && view.log.has_log()).then(|| view.log.committed_state())?;
        let (execution, job) = (state.live_execution(spec.execution)?, state.job(&spec.job)?);
        if state.live_of(job).any(|it| it.course.is_forced) {
            self.forced.insert(spec.job.clone(), job.revision);
        }
        let is_alone = job.spec.concurrency != Concurrency::Allow
            && state.live_of(job).all(|it| it.revision == job.revision)
            && execution.revision == job.revision
            && self.forced.get(&spec.job) != Some(&job.revision);
        is_alone.then(|| (job.revision, execution.run()))
    }

    fn check_token_after_recovery(
        &mut self,
        view: &View<'_>,
        sink: &mut Sink,
        spec: &LaunchSpec,
        token: Option<u64>,
    ) {
        let (before, id) = (self.token_max, spec.execution);
        if !view.is_recovered() {
            self.token_max = before.max(token.unwrap_or(0));
        } else if token <= Some(before) && !view.has_old_servers() {
            let text = format!("{id} has the token {token:?}, and the lost cluster had {before}");
            sink.violated(crate::plan::RECOVERY, &text);
        }
    }
}

/// Returns whether an execution is a retry in a run from before the job's version `revision`. It
/// has that version, but its run got its place by the `concurrency` of an earlier one.
fn retries_older_run(view: &View<'_>, id: ExecutionId, revision: Revision) -> bool {
    let state = view.log.committed_state();
    state.live_execution(id).is_some_and(|it| it.is_retry() && it.run().claim.0 < revision.0)
}

/// Returns whether a clock has left the bounds of the manual while a lease relied on it.
fn has_unfit_clock(view: &View<'_>, host: usize, started: Mono, lease: &Lease) -> bool {
    has_clock_unfit_for(view, host, started, lease.length())
}

pub(crate) fn has_clock_unfit_for(
    view: &View<'_>,
    host: usize,
    started: Mono,
    length: Duration,
) -> bool {
    // The request for its first lease is older than the process.
    let since = started - length * 2;
    let is_fast = |it: usize| view.machine(it).clock.was_too_fast_since(since);
    view.machine(host).clock.was_too_slow_since(since)
        || view.hosts().any(|it| view.options.is_server(it) && is_fast(it))
}

/// Checks that the execution of a process which still runs is not recorded as ended.
pub(crate) fn check_recorded_end(
    view: &View<'_>,
    sink: &mut Sink,
    host: usize,
    id: ExecutionId,
    held: &Supervised,
) {
    let Some(state) = view.judged_state(held.committed) else { return };
    sink.compared(CHECKER, 1);
    let is_ended = state.live_execution(id).is_none_or(|it| it.course.has_lease_ended);
    if is_ended && !Exemption::Frozen.allows(has_unfit_clock(view, host, held.started, &held.lease))
    {
        let host = host_name(host);
        sink.violated(CHECKER, &format!("{id} is recorded as ended, but still runs on {host}"));
    }
}

/// Checks that a machine was not in service while the lease of its process ran out.
pub(crate) fn check_end_by_lease(
    view: &View<'_>,
    sink: &mut Sink,
    host: usize,
    id: ExecutionId,
    lease: &Lease,
) {
    let calm_for = RECOVERY * view.slowness() + lease.length();
    let was_served =
        view.facts.health.serves_since(host).is_some_and(|it| it + calm_for <= view.now);
    // A lost packet ends its session, and the next one can take longer than a short lease.
    if was_served && view.is_watched && (view.options.loss, view.options.tail) == (0, 0) {
        let host = host_name(host);
        sink.violated(CHECKER, &format!("the lease of {id} ends, though {host} is in service"));
    }
}

/// Checks that an execution has not ended on a node that the leader could have avoided.
pub(crate) fn check_choice_of_node(view: &View<'_>, sink: &mut Sink, execution: &Execution) {
    let is_on_it = |host: usize| {
        let machine = view.machine(host);
        view.lacks_leases(host)
            && execution.node.as_ref().is_some_and(|it| it.name == machine.config.name)
    };
    // A step has tags of its own, and keeps them when its job stops being a workflow.
    let is_chosen = execution.begins_run() && execution.required_nodes().is_empty();
    if execution.course.lease.is_none() || !is_chosen || !view.hosts().any(is_on_it) {
        return;
    }
    // The server that reports the end is in its turn, and there may be no other to ask.
    let state = view.log.committed_state();
    if !view.is_watched || !view.log.has_log() || state.applied() < Some(execution.id.claim) {
        return;
    }
    // The lease may have come with a change after the leader's choice.
    let has_stayed = |job: &Arc<Job>| job.revision.0 < execution.id.claim.0;
    let mut callers = state.jobs().filter(|it| it.spec.rules().steps.links().next().is_some());
    let job = state.job(&execution.job).filter(|it| has_stayed(it) && !it.spec.is_workflow());
    let has_choice = job.is_some_and(|it| node_count(&it.spec.tags).is_some());
    let is_judged = has_choice && callers.all(has_stayed);
    sink.compared(CHECKER, 1);
    if is_judged && execution.reason.contains("cannot enforce a lease") {
        let id = execution.id;
        sink.violated(CHECKER, &format!("{id} went to a node that cannot enforce its lease"));
    }
}
