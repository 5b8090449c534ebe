//! A run waits only while no matching node has room, and later or less important runs do not
//! overtake it.

use std::collections::BTreeMap;
use std::time::Duration;

use cronclave_core::id::{ExecutionId, NodeId, Revision};
use cronclave_core::jobs::execution::Execution;
use cronclave_core::jobs::job::{Concurrency, Job};
use cronclave_core::jobs::node_tags::node_count;
use cronclave_core::jobs::nodes::KnownNode;
use cronclave_core::state::State;
use cronclave_core::time::Mono;

use super::{Entry, Fleet, free, is_for_one_node, is_on, slots_at, suits};
use crate::check::model::state::Model;
use crate::check::runs::ledger_end::BOOKED_MAX;
use crate::check::terms::{is_paused, owner};
use crate::check::violations::Judge;

/// The number of entries that may overtake a run. The leader may have decided them before it knew
/// of that run.
const OVERTAKEN_MAX: u32 = 2;

/// The most time between a decision of the leader and the stamp of its entry.
const MARGIN: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
pub(super) struct Waits {
    /// Since when each node has had room for the runs that wait for it, and got none; with one
    /// of these runs.
    pub(super) idle: BTreeMap<NodeId, (Mono, ExecutionId)>,
    /// How often each waiting run was overtaken since its job was saved.
    overtaken: BTreeMap<ExecutionId, (Revision, u32)>,
}

impl Fleet {
    /// Checks that no node in service stays idle beside a run that it could start.
    pub(super) fn check_idle(&mut self, judge: &mut Judge, model: &Model) {
        let state = &model.actual.after;
        let before = std::mem::take(&mut self.waits.idle);
        let bound = self.calm.map_or(BOOKED_MAX, |(_, bound)| bound);
        let waiting: Vec<(&Execution, &Job)> = waiting(state).collect();
        for node in state.known_nodes().filter(|it| self.serving.contains(&it.profile.id)) {
            let wants_it = |(execution, job): &&(&Execution, &Job)| match execution.node {
                Some(_) => is_on(execution, node),
                None => job.spec.is_workflow() || suits(state, node, job),
            };
            let fits_alone = |(execution, job): &(&Execution, &Job)| {
                (execution.node.is_some() || is_for_one_node(job))
                    && needs(execution, job) <= free(state, node)
            };
            let mut wanting = waiting.iter().filter(wants_it);
            // The node may be reserved for a run that needs more slots, or other nodes too.
            if !wanting.clone().all(fits_alone) {
                continue;
            }
            let Some((execution, _)) =
                wanting.find(|it| may_start(state, **it, node) && is_unlimited(model, it.1))
            else {
                continue;
            };
            let known = before.get(&node.profile.id).filter(|it| it.1 == execution.id);
            let since = known.map_or(judge.at, |it| it.0);
            self.waits.idle.insert(node.profile.id, (since, execution.id));
            let is_in_time = judge.at <= since + bound;
            self.count.check(judge, is_in_time, || {
                let (id, job, name) = (execution.id, &execution.job, &node.profile.name);
                format!("{id} of {job} waits, though {name} has had room since {since}")
            });
        }
    }

    /// Checks that a run which has waited for slots does not get them during a pause.
    pub(super) fn check_pauses(&mut self, judge: &mut Judge, entry: &Entry<'_>) {
        for it in entry.started.iter().filter_map(|it| entry.before.open_execution(it.id)) {
            let goes_on = it.attempt > 1
                || it.course.is_forced
                || it.course.step.is_some()
                || it.caller().is_some()
                || it.course.in_turn.is_some();
            let is_paused = entry.model.jobs.get(&it.job).is_some_and(|job| {
                job.created == it.job_created && entry.model.rules.is_paused(&job.spec)
            });
            self.count.check(judge, goes_on || !is_paused || !it.course.awaits_slots, || {
                format!("{} gets its slots, though {} is paused", it.id, it.job)
            });
        }
    }

    /// Checks that the slots of a node do not go to others again and again while a run that comes
    /// before them waits.
    pub(super) fn check_turns(&mut self, judge: &mut Judge, entry: &Entry<'_>) {
        let (before, state) = (entry.before, entry.applied.state);
        self.waits.overtaken.retain(|id, _| state.open_execution(*id).is_some());
        for other in entry.started.iter().filter(|it| it.course.step.is_none()) {
            let node = state.known_nodes().find(|node| is_on(other, node));
            let node = node.filter(|node| node.profile.max_runs.is_some());
            let Some((node, of_other)) = node.zip(state.job(&other.job)) else { continue };
            let loses_by_it = |(execution, job): &(&Execution, &Job)| {
                before.open_execution(execution.id).is_some()
                    && may_start(state, (execution, job), node)
                    && may_start(before, (execution, job), node)
                    && (execution.node.is_some()
                        || is_for_one_node(job)
                        || state.known_nodes().all(|it| self.serving.contains(&it.profile.id)))
                    && is_unlimited(entry.model, job)
                    && owner(state.teams(), execution.job.as_str())
                        == owner(state.teams(), other.job.as_str())
                    && comes_before(state, (execution, job), (other, of_other))
                    && (needs(execution, job) <= other.slots()
                        || execution.node.is_some()
                        || needs_all(state, job))
            };
            let Some((execution, job)) = waiting(state).find(loses_by_it) else { continue };
            let (revision, times) = self.waits.overtaken.entry(execution.id).or_default();
            (*revision, *times) =
                (job.revision, if *revision == job.revision { *times + 1 } else { 1 });
            let (times, name) = (*times, &node.profile.name);
            self.count.check(judge, times <= OVERTAKEN_MAX, || {
                format!(
                    "{} of {} is overtaken {times} times, now by {} of {} on {name}",
                    execution.id, execution.job, other.id, other.job
                )
            });
            return;
        }
    }
}

/// Returns the executions that have no slots yet, each with its job.
fn waiting(state: &State) -> impl Iterator<Item = (&Execution, &Job)> {
    let records = state.open().filter(|it| slots_at(it).is_none() && it.course.workflow.is_none());
    records.filter_map(|execution| Some((&**execution, &**state.job(&execution.job)?)))
}

/// Returns the slots that a waiting execution needs. Once it has a node, their number is fixed.
fn needs(execution: &Execution, job: &Job) -> u32 {
    if execution.node.is_some() { execution.slots() } else { job.spec.slots() }
}

fn is_unlimited(model: &Model, job: &Job) -> bool {
    !model.rules.is_limited(&job.spec) && !model.has_quota(&job.spec.name)
}

/// Returns whether a job needs each of the nodes that could run it.
fn needs_all(state: &State, job: &Job) -> bool {
    let nodes = state.known_nodes().filter(|it| suits(state, it, job));
    !job.spec.is_workflow() && node_count(&job.spec.tags) == Some(nodes.count())
}

/// Returns whether nothing but slots keeps a waiting execution from starting on a node.
fn may_start(state: &State, (execution, job): (&Execution, &Job), node: &KnownNode) -> bool {
    let has_way = match execution.node {
        Some(_) => {
            is_on(execution, node) && execution.course.in_turn.is_none() && !execution.awaits_node()
        }
        None => {
            (is_for_one_node(job) || needs_all(state, job))
                && job.spec.concurrency == Concurrency::Allow
                && !crate::check::terms::awaits_deleted(state, &job.spec.name)
        }
    };
    has_way
        && suits(state, node, job)
        && node.avoided.is_none()
        && (execution.attempt, execution.job_created) == (1, job.created)
        && execution.course.cancelled.is_none()
        && execution.course.step.is_none()
        && execution.backfill().is_none()
        && execution.not_before <= state.last_stamp()
        && !is_paused(state, &job.spec)
}

/// Returns whether the first execution surely has its turn before the second.
fn comes_before(state: &State, one: (&Execution, &Job), other: (&Execution, &Job)) -> bool {
    let now = state.last_stamp();
    // After half of its misfire grace a run is urgent.
    let half = |job: &Job| job.spec.rules().misfire.grace.map(|grace| grace / 2);
    // The grace counts from one of these times. After the clock was set back, `due` is the later.
    let earliest = other.0.due.min(other.0.not_before);
    let can_wait = half(other.1).is_some_and(|half| now + MARGIN < earliest + half);
    let ready = one.0.not_before.max(one.0.due);
    let is_urgent = half(one.1).is_some_and(|half| ready + half + MARGIN <= now);
    let (mine, theirs) = (one.1.spec.rules().priority, other.1.spec.rules().priority);
    let is_older = one.0.id < other.0.group;
    (can_wait && mine > theirs) || (is_older && (is_urgent || (can_wait && mine == theirs)))
}
