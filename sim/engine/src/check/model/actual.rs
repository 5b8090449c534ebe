//! What the reference model takes from the product: [`Actual`].
//!
//! The model leaves a few choices open. It takes them from the product, and predicts all that
//! follows from them. Another checker judges each of these choices:
//!
//! | choice | checker |
//! |---|---|
//! | the executions of steps, and the result and lateness of their run | `steps`, `same job` |
//! | which children are decided, and whether their parents let them run | `workflows` |
//! | whether a workflow waits to avoid a deadlock | `runs` |
//! | the runs of a job with a backfill or a rerun: see [`declined`](super::declined) | `steps` |
//! | whether slots or a drain hold a run back; when failures pause a job | `fleet` |
//! | whether a new run waits for one of a deleted job | `leases` |
//! | whether a quota holds a run back, and what a member of a team may change | `teams` |

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cronclave_core::executors::Executor;
use cronclave_core::executors::references::Kinds;
use cronclave_core::history::change::Change;
use cronclave_core::id::{ExecutionId, JobName, NodeName};
use cronclave_core::jobs::execution::{Execution, Outcome, Target};
use cronclave_core::jobs::job::JobSpec;
use cronclave_core::jobs::nodes::KnownNode;
use cronclave_core::jobs::pause_scope::Scope;
use cronclave_core::planted::stress::{Limit, limit};
use cronclave_core::state::State;
use cronclave_core::state::command_result::{Applied, Reject};
use cronclave_core::state::level::Level;

use super::executions::ExpectedExecution;
use super::run_lifecycle::OPEN_MAX;
use super::state::Model;
use super::steps::EntryContext;
use crate::check::terms::{self, has_label, is_for, is_under, owns, refuses, team_of};

/// A leader may have decided by drains and teams that were changed this long ago.
const OUTDATED_FOR: Duration = Duration::from_secs(3);

/// One entry as the product has applied it.
#[derive(Debug, Default)]
pub(crate) struct Actual {
    pub(crate) before: State,
    pub(crate) after: State,
    pub(crate) answer: Option<Applied>,
    pub(crate) changes: Vec<Change>,
    /// The executions that it has created, changed or ended.
    pub(crate) records: BTreeMap<ExecutionId, Arc<Execution>>,
    /// The executions that are no longer open.
    pub(crate) closed: Vec<ExecutionId>,
}

impl Actual {
    pub(crate) fn new(before: State, after: State, result: (Applied, Vec<Change>)) -> Self {
        let (answer, changes) = result;
        let (mut records, mut closed) = (BTreeMap::new(), Vec::new());
        for change in &changes {
            if let Change::Put(execution) = change {
                records.insert(execution.id, Arc::clone(execution));
            }
        }
        let mut old = before.open().peekable();
        for new in after.open() {
            closed.extend(std::iter::from_fn(|| old.next_if(|it| it.id < new.id)).map(|it| it.id));
            if !old.next_if(|it| it.id == new.id).is_some_and(|it| Arc::ptr_eq(it, new)) {
                records.insert(new.id, Arc::clone(new));
            }
        }
        closed.extend(old.map(|it| it.id));
        Self { before, after, answer: Some(answer), changes, records, closed }
    }

    pub(super) fn refusal(&self) -> Option<Reject> {
        let Some(Applied::Rejected(reject)) = self.answer else { return None };
        Some(reject)
    }
}

impl Model {
    /// Returns whether the team of a job has a quota of runs.
    pub(crate) fn has_quota(&self, job: &JobName) -> bool {
        let team = team_of(&self.rules.teams, job.as_str());
        team.is_some_and(|(_, it)| it.quotas.runs.or(it.quotas.runs_per_minute).is_some())
    }

    /// Returns whether the team of a job is shown to have used up a quota of runs. The checker
    /// `teams` judges what is shown.
    pub(crate) fn is_at_quota(&self, job: &JobName) -> bool {
        team_of(&self.rules.teams, job.as_str()).is_some_and(|(name, team)| {
            let used = self.actual.after.usage(name, self.last_stamp);
            team.quotas.runs.is_some_and(|most| used.runs >= most)
                || team.quotas.runs_per_minute.is_some_and(|most| used.runs_this_minute >= most)
        })
    }

    /// Returns whether the product has skipped the next execution of a job, and its team is at
    /// a quota, or has enough runs to fill the queue for one.
    pub(super) fn is_beyond_quota(&self, context: &EntryContext<'_>, job: &JobName) -> bool {
        let next = self.actual.records.get(&context.next_id());
        self.has_quota(job)
            && next.is_some_and(|it| it.outcome == Outcome::Skipped)
            && team_of(&self.rules.teams, job.as_str()).is_some_and(|(_, team)| {
                let copies = context.copies.iter().map(|id| &self.actual.records[id].job);
                let all = self.executions.all_waiting().map(|it| &it.job).chain(copies);
                let own = all.filter(|it| owns(team, it.as_str()));
                self.is_at_quota(job) || own.count() >= limit(Limit::OpenPerJob, OPEN_MAX)
            })
    }

    /// Returns whether the product has not started an execution on `targets`, and there is a quota,
    /// a drain, a number of slots or an order of turns that can be the cause.
    pub(super) fn is_held(&self, id: ExecutionId, spec: &JobSpec, targets: &[Target]) -> bool {
        let execution = self.actual.records.get(&id).or(self.actual.after.open_execution(id));
        let mut nodes = targets.iter().filter_map(|it| self.actual.before.known_node(&it.name));
        execution.is_some_and(|it| it.node.is_none() && it.started_at.is_none())
            && (self.has_quota(&spec.name)
                || terms::awaits_deleted(&self.actual.after, &spec.name)
                || nodes.any(|it| it.drain.is_some() || it.profile.max_runs.is_some())
                || (self.rules.is_limited(spec) && !self.knows_queue_of(spec))
                || self.is_in_demand(spec))
    }

    /// Returns whether the runs that wait could fill a limit of this job.
    fn is_in_demand(&self, spec: &JobSpec) -> bool {
        let teams = &self.rules.teams;
        let mut own = self.rules.limits.iter().filter(|(label, _)| is_under(teams, spec, label));
        own.any(|(label, limit)| {
            let waiting = self.executions.all_waiting().filter_map(|it| self.spec_of(it));
            let waiting = waiting.filter(|it| is_under(teams, it, label)).count();
            let yielded =
                self.actual.before.limits().yielded().values().filter(|it| it.contains(label));
            limit.runs.len() + waiting + yielded.count() >= limit.max as usize
        })
    }

    /// Returns whether a workflow would hold one limit, and need another that workflows hold.
    pub(crate) fn may_deadlock(&self, ours: &ExpectedExecution) -> bool {
        let Some(spec) = self.spec_of(ours).filter(|it| self.rules.is_limited(it)) else {
            return false;
        };
        let rerun = ours.copy.as_ref().and_then(|it| it.course.workflow.as_ref());
        let steps = rerun.map_or(&spec.rules().steps, |it| &it.definition).all();
        self.rules.limits.iter().any(|(label, limit)| {
            let mut holders = limit.runs.iter().filter_map(|id| self.executions.get(*id));
            let is_held = holders.any(ExpectedExecution::runs_steps) || self.declined.is_in_entry;
            (is_held || has_label(spec, label))
                && steps.iter().any(|it| {
                    has_label(&spec.of_step(it), label) || it.link().is_some_and(|it| it.is_call)
                })
        })
    }

    /// Returns whether the model knows which runs come before one of this job at its limits.
    pub(super) fn knows_queue_of(&self, spec: &JobSpec) -> bool {
        !self.declined.is_in_entry && team_of(&self.rules.teams, spec.name.as_str()).is_none()
    }

    /// Returns whether a failure pauses a job: if it asks for that, and the product has done so.
    pub(super) fn pause_if_failing(
        &mut self,
        context: &mut EntryContext<'_>,
        job: &JobName,
    ) -> bool {
        let scope = Scope::Job(job.clone());
        self.jobs.get(job).is_some_and(|job| job.spec.rules().pause_after_failures.is_some())
            && self.actual.after.pauses().get(&scope).is_some()
            && self.rules.open(&scope).is_none()
            && self.pause(context, &scope, None)
    }

    /// Returns whether this failure is too early for a pause, and another run of its job ends later
    /// in the same entry.
    pub(super) fn is_paused_later(&self, ours: &ExpectedExecution) -> bool {
        let Some(job) = self.actual.before.job(&ours.job) else { return false };
        let closed = self.actual.closed.iter().filter_map(|id| self.executions.get(*id));
        let others = closed.filter(|it| it.job == ours.job && !it.is_step() && it.id != ours.id);
        let (later, earlier): (Vec<_>, Vec<_>) = others.partition(|it| it.outcome.is_open());
        let failures = job.recent.failures + earlier.len() as u32 + 1;
        !later.is_empty() && Some(failures) < job.spec.rules().pause_after_failures
    }

    /// An entry may change drains, slots or, with `is_of_teams`, whose jobs the nodes run.
    pub(super) fn change_nodes(&mut self, is_of_teams: bool) {
        let until = self.rules.at + OUTDATED_FOR;
        let is_special = |it: &KnownNode| is_shunned(it) || it.profile.max_runs.is_some();
        let nodes = self.actual.before.known_nodes().filter(|it| is_special(it));
        self.unsettled.extend(nodes.map(|it| (Some(it.profile.name.clone()), until)));
        self.unsettled.extend(is_of_teams.then_some((None, until)));
    }

    /// Returns whether no team, drain or lack of slots can keep a run of a job from a node. `count`
    /// is the number of nodes that it needs, if not all.
    pub(crate) fn admits(&self, node: &NodeName, spec: &JobSpec, count: Option<usize>) -> bool {
        let (state, known) = (&self.actual.after, self.actual.after.known_node(node));
        let max = known.and_then(|it| it.profile.max_runs);
        let has_room = match count {
            None => max.is_none_or(|max| spec.slots() <= max),
            Some(1) => max.is_none(),
            Some(_) => state.known_nodes().all(|it| it.profile.max_runs.is_none()),
        };
        let is_settled = |key| self.unsettled.get(&key).is_none_or(|until| *until < self.rules.at);
        let is_new = |it| Executor::of(&spec.executor).needs_new_node(it, Kinds::ALL);
        let is_too_old = |level: &Level| {
            (*level < Level::STEPS && (spec.uses_run_values() || spec.rules().confined))
                || spec.executor_config.iter().any(is_new)
        };
        has_room
            && !self.old_nodes.get(node).is_some_and(is_too_old)
            && !known.is_some_and(|it| is_shunned(it) || refuses(&self.rules.teams, it, &spec.name))
            && !known.is_some_and(|it| terms::may_be_passed_over(state, it, spec))
            && [None, Some(node.clone())].into_iter().all(is_settled)
            && is_for(&self.rules.teams, node.as_str(), &spec.name)
    }
}

/// Returns whether an execution waits for its first slots, so that a pause also stops its retries.
pub(crate) fn waits_to_begin(state: &State, id: ExecutionId) -> bool {
    state.open_execution(id).is_some_and(|it| {
        let goes_on = it.attempt > 1 || it.course.is_forced || it.course.in_turn.is_some();
        it.course.awaits_slots && !goes_on && state.level() >= Level::TEAM_PAUSES
    })
}

fn is_shunned(node: &KnownNode) -> bool {
    node.drain.is_some() || node.avoided.is_some() || !node.profile.runs_jobs
}
