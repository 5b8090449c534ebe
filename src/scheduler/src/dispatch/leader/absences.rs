//! Decides about the executions of nodes that are or were away.
//!
//! A node that is back is asked about each of its lost executions. One that it has never started,
//! and one that has waited for the node from the beginning, starts late if its job allows that.
//!
//! **Invariants**
//! - A node gets no new runs until the cluster knows which of its lost executions still run.
//! - An execution whose order may have been sent ends without a start only by the report of its
//!   node, which has refused it in its journal first. So an outdated answer does no harm.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::place::{holds_up_others, node_wait_expired};
use super::room::target;
use super::survivors::with_survivor;
use super::{
    CLAIMS_MAX, Leader, NodeView, ORDER_REPEAT, ORDERS_MAX, Step, old_levels, pause_after_scan,
    wake_at,
};
use crate::dispatch::agent::lost;
use crate::dispatch::message::Message;
use crate::id::{ExecutionId, JobName, NodeId, NodeName, SessionId};
use crate::model::absence::Absence;
use crate::model::execution::{Execution, Outcome, RunResult};
use crate::model::job::{Concurrency, Job};
use crate::planted::stress::{Limit, limit};
use crate::state::State;
use crate::state::admission::AdmissionView;
use crate::state::command::Placement;
use crate::time::{Mono, Now, TICK};

/// What a leader remembers about absences. A new one asks again.
#[derive(Debug, Default)]
pub(super) struct Absences {
    /// The session and the time of the last inquiry about each execution, or of its withdrawal.
    asked: BTreeMap<ExecutionId, (Option<SessionId>, Mono)>,
    /// The lost executions that are not in the journals of their nodes.
    unstarted: BTreeSet<ExecutionId>,
    /// The nodes that can answer an inquiry, and have not yet.
    pub(super) unanswered: BTreeSet<NodeId>,
    /// Since when runs have waited for each node.
    awaited_since: BTreeMap<NodeName, Mono>,
    look_at: Mono,
}

impl Absences {
    /// Returns whether the node of an open execution was told not to start it.
    pub(super) fn is_withdrawn(&self, id: ExecutionId) -> bool {
        self.asked.contains_key(&id)
    }

    /// Lets the next message about an execution go out at once.
    pub(super) fn end_pause(&mut self, id: ExecutionId) {
        self.asked.entry(id).and_modify(|(session, _)| *session = None);
    }
}

/// One look at the executions that could start late.
struct Pass<'a> {
    now: Now,
    state: &'a State,
    /// The nodes that can start executions now.
    ready: BTreeMap<&'a NodeName, &'a NodeView>,
    /// The run of each job that is late on a node. The others follow one after the other.
    active: BTreeMap<(&'a JobName, &'a NodeName), ExecutionId>,
    /// For each run that was looked at: see [`Leader::gives_way_after`].
    gives_way: BTreeMap<ExecutionId, Option<Duration>>,
}

impl Leader {
    /// Returns `nodes`, with those as unreachable that have to report on lost executions first.
    pub(super) fn settled<'a>(&self, state: &State, nodes: &'a [NodeView]) -> Cow<'a, [NodeView]> {
        let mut settled = Cow::Borrowed(nodes);
        for (at, node) in nodes.iter().enumerate().filter(|(_, it)| can_answer(it)) {
            if state.unsettled_on(node.id).any(|it| !self.absences.unstarted.contains(&it.id)) {
                settled.to_mut()[at].session = None;
            }
        }
        settled
    }

    /// A node has answered that an execution is not in its journal. Returns its result if it is
    /// known to have started all the same.
    #[doc(hidden)]
    pub fn on_unstarted(&mut self, state: &State, id: ExecutionId) -> Option<RunResult> {
        let execution = state.cancellable(id)?;
        if execution.started_at.is_some() {
            // A node with an older disk may not know its own processes. It is asked again.
            let may_run = self.leases.may_be_held(execution) || self.awaits_survivor(execution);
            return (!may_run)
                .then(|| lost(&with_survivor(execution, "its node has no record of it")));
        }
        if !self.absences.unstarted.contains(&id) && self.absences.asked.remove(&id).is_some() {
            self.absences.unstarted.insert(id);
        }
        None
    }

    /// A node has reported that an execution runs, so it is not asked again in this session.
    #[doc(hidden)]
    pub fn on_running(&mut self, id: ExecutionId) {
        if let Some((Some(session), at)) = self.absences.asked.remove(&id) {
            self.sent.insert(id, (session, at));
        }
    }

    /// Repeats cancels, inquiries and withdrawals without their pause, because the answers may have
    /// been dropped. A node does not repeat an answer about an execution that its journal lacks.
    #[doc(hidden)]
    pub fn ask_again(&mut self) {
        self.cancelled.clear();
        // The entries stay, because they also say which executions are withdrawn.
        self.absences.asked.values_mut().for_each(|(session, _)| *session = None);
    }

    /// Settles lost executions with `nodes`, and lets those start or end that have not started.
    pub(super) fn settle_absences(
        &mut self,
        now: Now,
        state: &State,
        nodes: &[NodeView],
        step: &mut Step,
    ) {
        if now.mono < self.absences.look_at {
            return wake_at(step, self.absences.look_at);
        }
        let lost = self.inquire(now, state, nodes, step);
        let mut late: Vec<_> = state.delayed().map(|it| (&**it, None)).collect();
        late.extend(lost.into_iter().map(|(execution, node)| (execution, Some(node))));
        self.absences.look_at = now.mono + pause_after_scan(late.len() + self.absences.asked.len());
        if late.is_empty() && self.absences.awaited_since.is_empty() {
            return;
        }
        let nodes = self.settled(state, nodes);
        let is_ready = |it: &&NodeView| it.session.is_some() && !it.stopping && !it.disk_full;
        let ready = nodes.iter().filter(is_ready).map(|node| (&node.name, node)).collect();
        let active = state.delayed().filter(|it| !it.awaits_node()).chain(state.found());
        let active = active.filter_map(|it| Some((place_of(it)?, it.run()))).collect();
        let pass = &mut Pass { now, state, ready, active, gives_way: BTreeMap::new() };
        self.absences.awaited_since.retain(|name, _| {
            let is_away = state.known_node(name).is_some_and(|it| it.gone_since.is_none());
            is_away && !pass.ready.contains_key(name)
        });
        late.retain(|(execution, _)| execution.course.absence != Some(Absence::Late));
        late.sort_by_key(|(execution, _)| (execution.run(), execution.id));
        let mut runs: BTreeMap<_, BTreeSet<ExecutionId>> = BTreeMap::new();
        for (execution, _) in &late {
            runs.entry(place_of(execution)).or_default().insert(execution.run());
        }
        for (execution, lost_on) in late {
            let newer = runs.entry(place_of(execution)).or_default();
            newer.remove(&execution.run());
            let Err(mut result) = self.try_start(execution, newer.len(), pass, step) else {
                continue;
            };
            if let Some(node) = lost_on {
                result.reason.insert_str(0, "it never started: ");
                self.withdraw(now, (node, execution.id), result, step);
            } else if step.lost.len() < limit(Limit::Orders, ORDERS_MAX) {
                self.end(execution.id, left_out(execution, &result.reason), step);
            }
        }
    }

    /// Asks the nodes about their lost executions. Returns those that have never started.
    fn inquire<'a>(
        &mut self,
        now: Now,
        state: &'a State,
        nodes: &'a [NodeView],
        step: &mut Step,
    ) -> Vec<(&'a Execution, &'a NodeView)> {
        self.absences.asked.retain(|id, _| state.cancellable(*id).is_some());
        self.absences.unanswered.clear();
        let mut unstarted = Vec::new();
        for node in nodes.iter().filter(|it| can_answer(it)) {
            for record in state.unsettled_on(node.id) {
                let (term, execution) = (self.term, record.id);
                if !self.absences.unstarted.contains(&execution) || record.started_at.is_some() {
                    self.ask(now, (node, execution), Message::Inquire { term, execution }, step);
                    self.absences.unanswered.insert(node.id);
                } else {
                    unstarted.push((&**record, node));
                }
            }
        }
        self.absences.unstarted = unstarted.iter().map(|(execution, _)| execution.id).collect();
        unstarted
    }

    /// Has a node end an execution with `result`, unless it has started it.
    pub(super) fn withdraw(
        &mut self,
        now: Now,
        (node, execution): (&NodeView, ExecutionId),
        result: RunResult,
        step: &mut Step,
    ) {
        let message = Message::Withdraw { term: self.term, execution, result };
        self.ask(now, (node, execution), message, step);
    }

    /// Sends a message about an execution, and again from time to time while this is called.
    pub(super) fn ask(
        &mut self,
        now: Now,
        (node, id): (&NodeView, ExecutionId),
        message: Message,
        step: &mut Step,
    ) {
        match self.absences.asked.get(&id) {
            Some(&(to, at)) if to == node.session && now.mono < at + ORDER_REPEAT => {
                wake_at(step, at + ORDER_REPEAT);
            }
            _ if step.messages.len() >= limit(Limit::Orders, ORDERS_MAX) => wake_at(step, now.mono),
            _ => {
                self.absences.asked.insert(id, (node.session, now.mono));
                wake_at(step, now.mono + ORDER_REPEAT);
                step.messages.push((node.id, message));
            }
        }
    }

    /// Proposes the late start of an execution if it can start now. Fails with its result if it
    /// never will. `newer` runs of its job wait for the same node.
    fn try_start<'a>(
        &mut self,
        execution: &'a Execution,
        newer: usize,
        pass: &mut Pass<'a>,
        step: &mut Step,
    ) -> Result<(), RunResult> {
        let (now, state) = (pass.now, pass.state);
        let Some(place @ (_, name)) = place_of(execution) else { return Ok(()) };
        let view = AdmissionView::new(state, now.wall);
        let job = view.job_to_start_late(execution, name)?;
        let deadline = view.late_deadline((&job, execution), newer, self.patience.misfire_grace)?;
        wake_at(step, now.mono + deadline.saturating_since(now.wall) + TICK);
        let Some(node) = pass.ready.get(name).copied().map(target) else {
            return self.await_node((&job, execution), name, pass, step);
        };
        if *pass.active.entry(place).or_insert(execution.run()) == execution.run()
            && !self.is_placing
            && step.placements.len() < limit(Limit::Claims, CLAIMS_MAX)
            && !self.reporting.contains(&(execution.id, true))
            && view.late_hold(&job, execution, &node).is_none()
        {
            step.placements.push(Placement::on(execution.id, vec![node]));
        }
        Ok(())
    }

    /// Lets an execution wait for a node that cannot start it now, or fails if the wait is over.
    fn await_node(
        &mut self,
        (job, execution): (&Job, &Execution),
        name: &NodeName,
        pass: &mut Pass<'_>,
        step: &mut Step,
    ) -> Result<(), RunResult> {
        if !execution.awaits_node() {
            return Ok(());
        }
        let (now, state) = (pass.now, pass.state);
        let since = *self.absences.awaited_since.entry(name.clone()).or_insert(now.mono);
        let mut is_over = |left: Duration| {
            if !left.is_zero() {
                wake_at(step, now.mono + left);
            }
            left.is_zero()
        };
        let left_of = |wait: Duration| (since + wait).saturating_since(now.mono);
        let gives_way = pass.gives_way.entry(execution.group);
        let gives_way = *gives_way.or_insert_with(|| self.gives_way_after(state, job, execution));
        let is_gone = state.known_node(name).is_some_and(|it| it.gone_since.is_some());
        let reason = if is_gone || is_over(left_of(self.patience.lost_after)) {
            format!("it has not been available for {} s", self.patience.lost_after.as_secs())
        } else if gives_way.is_some_and(|wait| is_over(left_of(wait))) {
            "it is not available, and other runs wait".to_owned()
        } else if let Some(wait) = job.spec.rules().node_wait
            && is_over((execution.ready_at() + wait).saturating_since(now.wall))
        {
            node_wait_expired(wait, &"it is not available")
        } else {
            return Ok(());
        };
        Err(RunResult::new(Outcome::Skipped, reason))
    }

    /// Returns after how long an absence a run goes on without the node, if it holds up others only
    /// by this wait: at once for runs of its own job, later for those at a limit or a quota.
    fn gives_way_after(&self, state: &State, job: &Job, execution: &Execution) -> Option<Duration> {
        let whole = state.job(&execution.job)?;
        let is_alone = whole.spec.concurrency != Concurrency::Allow;
        let mut waiting = state.open_of(whole).filter(|it| it.outcome == Outcome::Waiting);
        let run = state.open_execution(execution.run()).filter(|_| execution.course.step.is_some());
        // A forced run and its steps do not wait for this one.
        let is_held = |it: &Execution| it.begins_run() && !it.course.is_forced;
        let wait = if is_alone && waiting.any(|it| it.run() != execution.run() && is_held(it)) {
            Duration::ZERO
        } else if state.is_quota_contested(&execution.job)
            || holds_up_others(state, job, execution)
            || run.is_some_and(|execution| holds_up_others(state, whole, execution))
        {
            self.patience.target_wait
        } else {
            return None;
        };
        let own = state.open_of(whole).filter(|it| it.group == execution.group);
        State::only_await_nodes(own).then_some(wait)
    }
}

fn can_answer(node: &NodeView) -> bool {
    node.session.is_some() && old_levels::can_withdraw(node)
}

fn place_of(execution: &Execution) -> Option<(&JobName, &NodeName)> {
    Some((&execution.job, &execution.node.as_ref()?.name))
}

/// Returns the result of an execution whose run goes on without its node. A failure after a cancel
/// is recorded as that cancel.
fn left_out(execution: &Execution, why: &str) -> RunResult {
    let outcome =
        if execution.course.cancelled.is_some() { Outcome::Failed } else { Outcome::Skipped };
    RunResult::new(outcome, format!("its node was left out: {why}"))
}
