//! Sends the orders for executions that have a node, and gives up those whose node is silent.
//!
//! A *step* is one call of [`Leader::step`], and a [`Step`] collects the actions that it requests.
//! It looks at the executions that have got their node since the last one. The pause between scans
//! of all executions grows with their number, so a step costs no more with a long backlog.
//!
//! A *placement* is the leader's decision about an execution that waits for a node. An execution's
//! `course` holds its further details: `course.step` is a step of a workflow, and `course.with` has
//! executor settings for this run alone. `claim` in its id is the index of the Raft entry that
//! created it. [`old_levels`] checks what nodes of older versions can do.
//!
//! `spend`, `limit` and `is_provoked` let tests count work, lower limits and force rare cases. They
//! change nothing in a normal build.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::backlog::Backlog;
use super::survivors::with_survivor;
use super::{
    Leader, NodeView, ORDER_REPEAT, ORDERS_MAX, Step, confinement, old_levels, pause_after_scan,
    wake_at,
};
use crate::dispatch::agent::lost;
use crate::dispatch::launch::LaunchSpec;
use crate::dispatch::lease::{Lease, safe_after};
use crate::dispatch::message::{Message, Order};
use crate::dispatch::run_context;
use crate::dispatch::trace::TraceId;
use crate::executors::{Executor, kill_grace};
use crate::id::{ExecutionId, NodeId, SessionId};
use crate::model::absence::Absence;
use crate::model::execution::{Execution, Outcome, Phase, RunResult, Target};
use crate::model::job::Job;
use crate::model::options::Keeps;
use crate::planted::stress::{Limit, Rare, is_provoked, limit, spend};
use crate::state::State;
use crate::state::admission::{AdmissionView, Hold, Reason};
use crate::state::incidents::MAY_HAVE_RUN;
use crate::time::{Mono, Now};

/// Maximum number of bytes of the secrets of one execution. Its order has to fit into one frame.
const SECRETS_LEN_MAX: usize = 4 << 20;

/// The executions that the next step has to look at.
#[derive(Debug, Default)]
pub(super) struct OrderScan {
    /// The time of the next scan of all executions.
    all_at: Mono,
    /// The newest execution that a step has looked at.
    newest: ExecutionId,
    /// Executions whose placements are proposed.
    placing: Vec<ExecutionId>,
    /// Executions that have got their placements or their leases since the last step.
    placed: Vec<ExecutionId>,
    /// Executions whose nodes refuse orders because of a full disk.
    refused: BTreeSet<ExecutionId>,
    /// The nodes that do not have the leader's key yet, and so drop orders with secrets.
    without_key: Arc<BTreeSet<NodeId>>,
    /// Executions whose last order went to such a node.
    undecryptable: BTreeSet<ExecutionId>,
}

impl OrderScan {
    /// The proposed placements are applied, or the log did not accept them.
    pub(super) fn on_placed(&mut self) {
        self.placed.append(&mut self.placing);
    }

    /// Has the next step look at an execution.
    pub(super) fn look_at(&mut self, execution: ExecutionId) {
        self.placed.push(execution);
    }
}

/// The nodes as one step sees them.
struct Pass<'a> {
    nodes: &'a [NodeView],
    sessions: BTreeMap<NodeId, (SessionId, &'a NodeView)>,
    view: AdmissionView<'a>,
}

impl Leader {
    /// Notes the state in which the leader begins. Earlier ones may have ordered its executions.
    #[doc(hidden)]
    pub fn inherit(&mut self, state: &State) {
        self.inherited = state.applied();
    }

    /// Sets the nodes that still have to fetch the key with which this leader encrypts secrets.
    #[doc(hidden)]
    pub fn set_nodes_without_key(&mut self, nodes: Arc<BTreeSet<NodeId>>) {
        self.order_scan.without_key = nodes;
    }

    /// Records that a node with a stalled disk has reported an execution as running. Such a node
    /// counts as unreachable, so without these reports the execution would be given up as lost.
    #[doc(hidden)]
    pub fn on_heard(&mut self, now: Mono, execution: ExecutionId) {
        self.heard.insert(execution, now);
    }

    /// Notes which nodes have a session, because only an unbroken silence makes executions lost. A
    /// step does this too, but a leader can go without steps for a long time.
    #[doc(hidden)]
    pub fn end_silences(&mut self, nodes: &[NodeView]) {
        if !self.silent_since.is_empty() {
            for node in nodes.iter().filter(|it| it.session.is_some()) {
                self.silent_since.remove(&node.id);
            }
        }
    }

    pub(super) fn order_open(
        &mut self,
        now: Now,
        state: &State,
        nodes: &[NodeView],
        step: &mut Step,
    ) {
        let sessions = nodes.iter().filter_map(|node| Some((node.id, (node.session?, node))));
        let view = AdmissionView::new(state, now.wall);
        let pass = &mut Pass { nodes, sessions: sessions.collect(), view };
        self.end_silences(nodes);
        // A waiting execution keeps its old id when it gets a node, so the scan of new ids below
        // would not find it.
        self.order_scan.placing.extend(step.placements.iter().map(|it| it.execution));
        let placed = std::mem::take(&mut self.order_scan.placed);
        if now.mono >= self.order_scan.all_at {
            return self.order_all(now, state, pass, step);
        }
        wake_at(step, self.order_scan.all_at);
        let placed = placed.iter().filter_map(|id| state.live_execution(*id));
        let placed = placed.filter(|execution| execution.outcome == Outcome::Claimed);
        for execution in placed {
            self.look_at(now, state, execution, pass, step);
        }
        for execution in state.assigned_after(self.order_scan.newest) {
            if is_full(step) {
                return wake_at(step, now.mono);
            }
            self.order_scan.newest = execution.id;
            self.look_at(now, state, execution, pass, step);
        }
    }

    /// Looks at all executions with a node, and counts anew those that have not started.
    fn order_all(&mut self, now: Now, state: &State, pass: &mut Pass<'_>, step: &mut Step) {
        self.sent.retain(|id, _| state.live_execution(*id).is_some());
        self.cancelled.retain(|id, _| state.live_execution(*id).is_some());
        self.order_scan.refused.retain(|id| state.live_execution(*id).is_some());
        self.order_scan.undecryptable.retain(|id| state.live_execution(*id).is_some());
        self.heard.retain(|_, at| now.mono < *at + self.patience.lost_after);
        self.leases.tidy(state);
        let (mut looks, mut backlog) = (0, Backlog::default());
        // `found` returns executions that were given up as lost, but run after all or start late.
        for execution in state.assigned().chain(state.found()) {
            if is_full(step) {
                return wake_at(step, now.mono);
            }
            looks += 1;
            self.order_scan.newest = self.order_scan.newest.max(execution.id);
            self.look_at(now, state, execution, pass, step);
            if execution.outcome == Outcome::Claimed && self.sent.contains_key(&execution.id) {
                backlog.add(state, execution);
            }
        }
        self.order_scan.all_at = now.mono + pause_after_scan(looks);
        // The backlog counts the unstarted executions of each node. A full node gets no new runs.
        self.recount(now, backlog, step);
    }

    fn look_at(
        &mut self,
        now: Now,
        state: &State,
        execution: &Execution,
        pass: &mut Pass<'_>,
        step: &mut Step,
    ) {
        debug_assert!(execution.outcome.is_open());
        spend(1);
        let Some(target) = &execution.node else { return };
        // No order is due while it waits for its node to return, or for other executions of its run
        // because `at_once` limits how many run at the same time.
        if execution.awaits_node()
            || (execution.course.cancelled.is_none() && pass.view.awaits_turn(execution))
        {
            return;
        }
        // In a new session, the node may lack the execution: its disk is older, or it has forgotten
        // a result that a lost cluster has acknowledged. It would answer a cancel as if that had
        // ended the process, so it is asked first.
        let is_unconfirmed = |(session, node): (SessionId, &NodeView)| {
            execution.outcome == Outcome::Running
                && self.sent.get(&execution.id).is_none_or(|(to, _)| *to != session)
                && old_levels::can_withdraw(node)
        };
        let link = pass.sessions.get(&target.id);
        let is_unconfirmed = link.copied().is_some_and(is_unconfirmed);
        match link {
            Some((_, node))
                if old_levels::can_give_up(node)
                    && let Some(reason) = execution.given_up().cloned() =>
            {
                let (term, execution) = (self.term, execution.id);
                self.ask(now, (node, execution), Message::GiveUp { term, execution, reason }, step);
            }
            Some((_, node)) if is_unconfirmed => {
                let is_cancelled = execution.course.cancelled.is_some();
                let (term, execution) = (self.term, execution.id);
                // A new cancel waits for the answer, so the inquiry is repeated without its pause.
                if is_cancelled && let Entry::Vacant(entry) = self.cancelled.entry(execution) {
                    entry.insert((None, now.mono));
                    self.absences.end_pause(execution);
                }
                self.ask(now, (node, execution), Message::Inquire { term, execution }, step);
            }
            Some((_, node))
                if old_levels::can_cancel(node) && execution.course.cancelled.is_some() =>
            {
                self.end_cancelled(now, execution, node, step);
            }
            Some(_) if execution.outcome == Outcome::Running => {}
            Some(&session) => self.order(now, (state, &pass.view), execution, session, step),
            None => self.consider_lost(now, execution, target, pass.nodes, step),
        }
    }

    fn order(
        &mut self,
        now: Now,
        (state, view): (&State, &AdmissionView<'_>),
        execution: &Execution,
        (session, node): (SessionId, &NodeView),
        step: &mut Step,
    ) {
        debug_assert_eq!(execution.node.as_ref().map(|it| it.id), Some(node.id));
        debug_assert_eq!(node.session, Some(session), "an order counts for the current session");
        // If its failure is proposed, it must not start, even if it has got its slots meanwhile.
        // `reporting` holds the proposed reports: `true` for an end, `false` for a start.
        if self.reporting.contains(&(execution.id, true)) {
            return;
        }
        // An order is repeated early if the last one cannot have worked: its session has ended, the
        // disk was full, the node lacked the key for its secrets, or it lacked a lease that is
        // granted now and waits in `leases.unsent`.
        self.order_scan.refused.extend(node.disk_full.then_some(execution.id));
        let has_room_again = !node.disk_full && self.order_scan.refused.remove(&execution.id);
        let lacks_key = self.order_scan.without_key.contains(&node.id);
        let has_key_now = !lacks_key && self.order_scan.undecryptable.remove(&execution.id);
        // A provoked repeat must not fill the step, or a scan would begin again without end.
        let has_room_to_spare = step.orders.len() + 1 < limit(Limit::Orders, ORDERS_MAX);
        if let Some(&(to, at)) = self.sent.get(&execution.id)
            && to == session
            && now.mono < at + ORDER_REPEAT
            && !(is_provoked(Rare::RepeatedOrder) && has_room_to_spare)
            && !has_room_again
            && !has_key_now
            && !self.leases.unsent.contains_key(&execution.id)
        {
            wake_at(step, at + ORDER_REPEAT);
            return;
        }
        if execution.not_before > now.wall {
            wake_at(step, now.mono + execution.not_before.saturating_since(now.wall));
            return;
        }
        let Some(job) = state.job_of(execution) else {
            let result = match execution.course.step {
                Some(_) => {
                    RunResult::new(Outcome::Failed, "its run ended before it started".into())
                }
                None => lost("its job was deleted before it started"),
            };
            return self.refuse(now, (node, execution), result, step);
        };
        // No order is sent for an execution that waits for slots, so the leader can fail it alone.
        // Any other may have started, and has to go through `refuse`.
        if execution.phase() == Phase::WaitingForSlots {
            let needs = execution.slots();
            let Some(largest) = node.limits.max_runs.filter(|max| *max < needs) else {
                return self.watch_wait(now, state, (&job, execution), step);
            };
            let hold = Hold::TooLarge { needs, largest, node: Some(node.name.clone()) };
            return self.fail(execution.id, hold.to_string(), step);
        }
        // The next scan of all executions looks at it again.
        if view.old_cluster(&job, execution).is_some() {
            return;
        }
        match self.launch_spec(state, &job, execution, node) {
            Ok(spec) => {
                // Repeated orders must not count again, or the node would seem overloaded.
                if self.sent.insert(execution.id, (session, now.mono)).is_none() {
                    self.backlog.add(state, execution);
                }
                if lacks_key && !spec.secrets.is_empty() {
                    self.order_scan.undecryptable.insert(execution.id);
                }
                let slots = execution.course.slots;
                step.orders.push((node.id, Order { term: self.term, spec, slots }));
            }
            Err(reason) => {
                self.refuse(now, (node, execution), RunResult::new(Outcome::Failed, reason), step)
            }
        }
    }

    /// Ends an execution that must not start. If an order may have reached its node, the node has
    /// to end it, because only it knows whether the process has started.
    fn refuse(
        &mut self,
        now: Now,
        (node, execution): (&NodeView, &Execution),
        result: RunResult,
        step: &mut Step,
    ) {
        // The outcomes "skipped" and "missed" are only for executions that were never ordered.
        debug_assert!(
            matches!(result.outcome, Outcome::Failed | Outcome::Lost),
            "the state rejects a skip or a miss of an ordered execution"
        );
        let id = execution.id;
        // `sent` has only the orders of this term. Earlier leaders may have ordered all that was
        // claimed before it. `Silent` marks an execution that was given up as lost, and whose node
        // has not reported its end.
        let may_be_ordered = Some(id.claim) <= self.inherited
            || self.sent.contains_key(&id)
            || execution.course.absence == Some(Absence::Silent);
        match may_be_ordered {
            true if old_levels::can_withdraw(node) => self.withdraw(now, (node, id), result, step),
            // Its node now runs an older version that cannot withdraw it. A process that the newer
            // version started may run on until the lease expires.
            true if self.leases.may_be_held(execution) => wake_at(step, now.mono + ORDER_REPEAT),
            // An older node cannot say whether it has started the process. `Lost` is the only
            // outcome that a real result can still replace.
            true => self.end(id, RunResult { outcome: Outcome::Lost, ..result }, step),
            false => self.end(id, result, step),
        }
    }

    /// Returns what a node needs to run an execution, or why it cannot.
    fn launch_spec(
        &mut self,
        state: &State,
        job: &Job,
        execution: &Execution,
        view: &NodeView,
    ) -> Result<LaunchSpec, String> {
        debug_assert_eq!(execution.phase(), Phase::Ordered, "nothing starts without its slots");
        if job.spec.is_workflow() {
            return Err("its job was changed into a workflow before it started".to_owned());
        }
        let mut config: BTreeMap<String, String> = (&job.spec.executor_config).into();
        let with = execution.course.with.iter().flat_map(|settings| settings.iter());
        config.extend(with.map(|(key, value)| (key.to_owned(), value.to_owned())));
        old_levels::check_secrets(view, &config)?;
        let workflow = execution.course.step.as_ref().and_then(|step| state.workflow_run(step.run));
        let times = match workflow {
            Some(run) => run.times.clone(),
            None => self.schedules.run_times(state, job, execution),
        };
        let mut run = run_context::of(state, (&job.spec, execution), &times, &mut config)?;
        run.lease = self.lease_of(job, execution, &config);
        old_levels::check_lease(view, run.lease.is_some())?;
        old_levels::check_settings(
            view,
            &job.spec,
            config.iter().map(|(key, it)| (&**key, &**it)),
        )?;
        old_levels::check_steps(view, || {
            run.is_step || !run.values.is_empty() || job.spec.uses_run_values()
        })?;
        let processors = job.spec.rules().processors.clone();
        let also = processors.iter().flat_map(|it| it.config.iter().map(|(_, text)| text));
        let texts = config.values().map(String::as_str).chain(also);
        let secrets = state.secrets_for(&execution.job, texts.clone());
        // Confinement restricts what the process of a team or of a restricted role can access.
        let confinement = confinement::of(state, (&job.spec, execution), view, &config)?;
        confinement::check_secrets(state, &execution.job, view, texts, &secrets)?;
        // Once the team has used up its daily quota of output, the node keeps only the tail.
        let keeps = Some(job.spec.rules().keeps).filter(|_| !state.has_used_output(&execution.job));
        if secrets.values().map(Vec::len).sum::<usize>() > SECRETS_LEN_MAX {
            return Err(format!(
                "its secrets have more than {} MiB together",
                SECRETS_LEN_MAX >> 20
            ));
        }
        let trace = state.cluster().map(|cluster| TraceId::of(cluster, execution.run()));
        Ok(LaunchSpec {
            execution: execution.id,
            job: execution.job.clone(),
            due: execution.due,
            attempt: execution.attempt,
            executor: job.spec.executor.clone(),
            config,
            keeps: keeps.unwrap_or(Keeps::Tail),
            secrets,
            processors,
            trace: trace.unwrap_or_default(),
            time: times.time,
            run: Box::new(run),
            confinement,
        })
    }

    /// Returns the lease for an order, which is valid only if its node has just asked for it.
    fn lease_of(
        &mut self,
        job: &Job,
        execution: &Execution,
        config: &BTreeMap<String, String>,
    ) -> Option<Lease> {
        let (length, executor) = (execution.course.lease?, Executor::of(&job.spec.executor));
        let grace = config.get(kill_grace::KEY).and_then(|text| executor.kill_grace(text));
        Some(Lease::new(length, grace, self.leases.unsent.remove(&execution.id)))
    }

    pub(super) fn consider_lost(
        &mut self,
        now: Now,
        execution: &Execution,
        target: &Target,
        nodes: &[NodeView],
        step: &mut Step,
    ) {
        debug_assert!(
            nodes.iter().all(|node| node.id != target.id || node.session.is_none()),
            "an execution is not lost while its node is reachable"
        );
        if self.awaits_survivor(execution) {
            return;
        }
        let reborn = |node: &NodeView| node.name == target.name && node.id != target.id;
        // A node with the same name and a new id has lost its journal, so it will never report. But
        // it may be on another machine, with the old process still running, so a lease has to
        // expire all the same.
        let lease = execution.course.lease;
        if lease.is_none() && nodes.iter().any(|node| node.session.is_some() && reborn(node)) {
            // An agent also gets a new id when it follows its cluster through a recovery.
            let reason = match execution.course.is_in_doubt {
                true => MAY_HAVE_RUN,
                false => "its node returned with an empty disk",
            };
            return self.give_up(execution.id, &with_survivor(execution, reason), step);
        }
        let since = *self.silent_since.entry(target.id).or_insert(now.mono);
        let heard = self.heard.get(&execution.id).map_or(since, |at| since.max(*at));
        let (end, reason) = match lease {
            Some(length) => (
                self.leases.grants.ended_at(execution.id, length, since),
                Reason::LeaseEnded(safe_after(length)),
            ),
            None => (heard + self.patience.lost_after, Reason::Silence(self.patience.lost_after)),
        };
        if now.mono < end {
            wake_at(step, end);
            return;
        }
        self.give_up(execution.id, &with_survivor(execution, &reason.to_string()), step);
    }
}

fn is_full(step: &Step) -> bool {
    step.orders.len().max(step.lost.len()).max(step.messages.len())
        >= limit(Limit::Orders, ORDERS_MAX)
}
