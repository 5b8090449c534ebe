//! Life cycle of runs in the reference model: which start, which wait, which are cancelled, and
//! what follows their end. `docs/reference/runs.md` documents the rules.

use std::sync::Arc;

use cronclave_core::id::{ExecutionId, JobName};
use cronclave_core::jobs::execution::{Execution, Outcome, RunResult, Target, Trigger};
use cronclave_core::jobs::job::{Concurrency, JobSpec};
use cronclave_core::planted::stress::{Limit, limit};
use cronclave_core::state::claim::{Claim, Plan};
use cronclave_core::state::command::Placement;
use cronclave_core::state::level::Level;

use super::actual::waits_to_begin;
use super::cluster_rules::{ONE_DEADLINE, STEP_DETAILS};
use super::executions::{CHANGED, ExpectedExecution};
use super::job::Job;
use super::run_counts::Group;
use super::state::Model;
use super::steps::{EntryContext, GivenUp, Placed, RuleEffect, Step};
use crate::check::terms::{has_found_call, waits_for_deleted, waits_for_found_call};

/// The most open executions of a job. Further runs are skipped.
pub(super) const OPEN_MAX: usize = 10_000;

/// Part of the reason of a skipped run: too many executions are open, an earlier run is active, or
/// the job is paused.
const CROWDED: &str = "still open";
const FORBIDDEN: &str = "concurrency forbid";
const PAUSED: &str = "paused at";

/// Part of every reason. A full queue of a team and one of a job can be reached together.
const ANY_REASON: &str = " ";

/// The decision about a new run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StartDecision {
    Starts,
    Waits,
    Skipped(&'static str),
}

/// Why a waiting execution cannot start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Blocker {
    Paused,
    /// An earlier run of its job, a forced one, or the lost attempt before it is still active.
    Busy,
    Limited,
}

/// Starts of runs.
impl Model {
    /// Returns the outcome of an accepted claim, and the reason if the run does not start.
    pub(crate) fn outcome_of<'a>(
        &mut self,
        context: &mut EntryContext<'_>,
        claim: &'a Claim,
    ) -> (Outcome, &'a str) {
        let job = &claim.job;
        match &claim.plan {
            Plan::Skip(reason) | Plan::SkipAll { reason, .. } => (Outcome::Skipped, reason),
            Plan::Miss(reason) | Plan::MissAll { reason, .. } | Plan::Wait { reason, .. } => {
                (Outcome::Missed, reason)
            }
            // The settings of such a run are applied separately.
            Plan::Force(targets) | Plan::With { targets, .. } => {
                self.begun_on(context, job, targets)
            }
            Plan::Asked(asked) => self.begun_on(context, job, &asked.targets),
            Plan::Run(_) if self.is_skipped_for_pause(context, claim) => (Outcome::Skipped, PAUSED),
            Plan::Run(targets) => match self.judge(context, job) {
                StartDecision::Skipped(FORBIDDEN)
                    if claim.trigger == Trigger::Schedule
                        && self.level >= Level(11)
                        && self.jobs[job].spec.rules().depends_on_past =>
                {
                    self.queued(context, job)
                }
                StartDecision::Skipped(reason) => (Outcome::Skipped, reason),
                StartDecision::Waits if !targets.is_empty() => self.queued(context, job),
                StartDecision::Waits | StartDecision::Starts => {
                    self.begun_on(context, job, targets)
                }
            },
        }
    }

    /// Returns whether a time in a pause is recorded as such. If it runs, `pauses` reports that.
    fn is_skipped_for_pause(&self, context: &EntryContext<'_>, claim: &Claim) -> bool {
        let record = self.actual.records.get(&context.next_id());
        claim.trigger == Trigger::Schedule
            && record.is_some_and(|it| it.outcome == Outcome::Skipped && it.reason.contains(PAUSED))
            && self.rules.were_in_pause(&self.jobs[&claim.job].spec, claim.due, claim.due)
    }

    fn begun_on(
        &self,
        context: &EntryContext<'_>,
        job: &JobName,
        targets: &[Target],
    ) -> (Outcome, &'static str) {
        let (spec, id) = (&self.jobs[job].spec, context.next_id());
        let is_passed =
            |it: &Arc<Execution>| matches!(it.outcome, Outcome::Skipped | Outcome::Missed);
        let waits =
            self.is_held(id, spec, targets) && !self.actual.records.get(&id).is_some_and(is_passed);
        if spec.is_workflow() || waits || self.is_beyond_quota(context, job) {
            return self.queued(context, job);
        }
        if self.executions.open_named(job) + targets.len() > limit(Limit::OpenPerJob, OPEN_MAX) {
            return (Outcome::Skipped, CROWDED);
        }
        if targets.is_empty() { (Outcome::Missed, "no node") } else { (Outcome::Claimed, "") }
    }

    pub(super) fn queued(
        &self,
        context: &EntryContext<'_>,
        job: &JobName,
    ) -> (Outcome, &'static str) {
        if self.is_beyond_quota(context, job) {
            return (Outcome::Skipped, ANY_REASON);
        }
        // Copies are updated later, but the waiting steps of a replaced run have ended by now.
        let ended = self.actual.closed.iter().filter_map(|id| self.executions.get(*id));
        let ended = ended.filter(|it| it.job == *job && it.is_step() && it.outcome.is_open());
        // A step ends after the run that it has called, at the end of the entry.
        let ended = ended.filter(|it| it.copy.as_ref().and_then(|it| it.link()?.called).is_none());
        // After the end of a workflow, the copies also have cleanups that begin behind this run.
        let later = self.executions.open_of(&self.jobs[job]).filter(|it| it.id > context.next_id());
        let open = self.executions.open_named(job).saturating_sub(ended.count() + later.count());
        let is_full = open >= limit(Limit::OpenPerJob, OPEN_MAX);
        // A job with `replace` always has room for one waiting run.
        let mut runs = self.executions.open_of(&self.jobs[job]).filter(|it| !it.is_step());
        let has_room = !is_full
            || (self.jobs[job].spec.concurrency == Concurrency::Replace
                && self.level >= Level(10)
                && runs.all(|it| it.outcome != Outcome::Waiting));
        if has_room { (Outcome::Waiting, "") } else { (Outcome::Skipped, CROWDED) }
    }

    /// Decides about a new run. With the policy `replace`, the earlier runs are cancelled.
    pub(super) fn judge(
        &mut self,
        context: &mut EntryContext<'_>,
        name: &JobName,
    ) -> StartDecision {
        let Some(spec) = self.jobs.get(name).map(|job| Arc::clone(&job.spec)) else {
            return StartDecision::Skipped(CHANGED);
        };
        let mut open = self
            .rules
            .pauses
            .iter()
            .filter(|it| it.until.is_none() && self.rules.covers(&it.scope, &spec));
        let is_over = |end| end <= context.stamp && self.level >= Level::TEAM_PAUSES;
        let awaits_end = self.rules.is_paused(&spec);
        if open.any(|it| !it.planned_end.is_some_and(is_over)) {
            return StartDecision::Skipped(PAUSED);
        }
        if self.is_busy(name) {
            let job = &self.jobs[name];
            match spec.concurrency {
                Concurrency::Allow => {}
                _ if self.found_of(job).next().is_none() && self.only_awaits_nodes(job, None) => {
                    return StartDecision::Waits;
                }
                Concurrency::Forbid => return StartDecision::Skipped(FORBIDDEN),
                Concurrency::Queue => return StartDecision::Waits,
                Concurrency::Replace => {
                    self.replace(context, name);
                    if self.is_busy(name) {
                        return StartDecision::Waits;
                    }
                }
            }
        }
        // Below level 10, no run with a limit overtakes any that waits.
        let is_behind = self.level < Level(10) && self.executions.has_waiting();
        let has_turn = !is_behind && !self.rules.is_full(&spec, None);
        if awaits_end || (self.rules.is_limited(&spec) && !has_turn && self.knows_queue_of(&spec)) {
            StartDecision::Waits
        } else {
            StartDecision::Starts
        }
    }

    fn is_busy(&self, name: &JobName) -> bool {
        let Some(job) = self.jobs.get(name) else { return false };
        let is_open = self.executions.open_of(job).next().is_some();
        is_open || self.found_of(job).next().is_some() || has_found_call(&self.actual.after, name)
    }

    fn replace(&mut self, context: &mut EntryContext<'_>, name: &JobName) {
        let Some(job) = self.jobs.get(name) else { return };
        let earlier = self.executions.open_of(job).filter(|it| !it.is_step());
        let earlier: Vec<ExecutionId> = earlier.map(|it| it.id).collect();
        context.steps.push(Step::RuleEffect(RuleEffect::Replaced));
        let run_of = |id: &ExecutionId| self.executions.get(*id).map(|it| it.group);
        let is_active = |id: &&ExecutionId| earlier.iter().any(|it| run_of(it) == run_of(id));
        let absent = self.unreported.iter().filter(is_active).copied();
        let lost = Vec::from_iter(self.found_of(job).map(|it| it.id).chain(absent));
        lost.into_iter().for_each(|id| self.executions.cancel(id, "replaces it"));
        for id in earlier {
            self.cancel_row(context, id, "replaces it");
        }
    }

    /// Returns why a waiting execution cannot start; `None` if it can.
    pub(crate) fn blocker_of(&self, ours: &ExpectedExecution) -> Option<Blocker> {
        let (job, spec) = self.job_of(ours).zip(self.spec_of(ours))?;
        if ours.attempt == 1 && !ours.is_forced && !ours.is_step() && self.rules.is_paused(spec) {
            return Some(Blocker::Paused);
        }
        let run = ours.copy.as_ref().and_then(|it| self.actual.after.open_execution(it.run()));
        let may_be_held = ours.is_step() && ours.attempt == 1 && self.level >= Level(10);
        if may_be_held && self.rules.holds_step(spec) && run.is_none_or(|it| !it.course.is_forced) {
            return Some(Blocker::Paused);
        }
        let state = &self.actual.after;
        let copy = state.open_execution(ours.id).filter(|_| self.is_copied(ours.id));
        if self.executions.found_before(ours).is_some()
            || copy.is_some_and(|it| state.found_before(it).is_some())
            || waits_for_deleted(state, ours.id)
            || waits_for_found_call(state, ours.id)
        {
            return Some(Blocker::Busy);
        }
        if ours.is_forced {
            return None;
        }
        let run = copy.map_or(ours.group, |it| it.run());
        let mut others = self.found_of(job).filter(|it| it.run() != run || copy.is_some());
        if job.spec.concurrency != Concurrency::Allow && others.next().is_some() {
            return Some(Blocker::Busy);
        }
        // All attempts of a run belong together.
        let comes_first = |other: &ExpectedExecution| {
            // A forced run is in progress during its retries, and holds up no retry of another.
            if other.is_forced && self.level >= STEP_DETAILS && ours.attempt.max(other.attempt) > 1
            {
                return ours.attempt == 1;
            }
            let has_begun = other.outcome != Outcome::Waiting;
            other.group < ours.group || (other.group != ours.group && has_begun)
        };
        let is_alone = spec.concurrency != Concurrency::Allow;
        if is_alone && self.executions.open_of(job).any(comes_first) {
            return Some(Blocker::Busy);
        }
        let mut around = copy.into_iter().flat_map(|it| state.yielding_runs(it));
        let lacks_place = around.any(|it| {
            state.job(&it.job).is_some_and(|job| {
                job.revision != it.revision || self.rules.is_full(&job.spec, Some(it.id))
            })
        });
        (lacks_place || self.rules.is_full(spec, Some(ours.group))).then_some(Blocker::Limited)
    }

    /// Returns the job of an execution, unless it was deleted.
    pub(crate) fn job_of(&self, ours: &ExpectedExecution) -> Option<&Job> {
        self.jobs.get(&ours.job).filter(|job| job.created == ours.job_created)
    }

    /// Returns the options of an execution: those of its step, or else of its job.
    pub(crate) fn spec_of<'a>(&'a self, ours: &'a ExpectedExecution) -> Option<&'a Arc<JobSpec>> {
        self.job_of(ours).map(|job| ours.step.as_ref().unwrap_or(&job.spec))
    }

    /// The leader has chosen nodes for a waiting execution, or gives it up.
    pub(crate) fn place(&mut self, context: &mut EntryContext<'_>, placement: &Placement) {
        let Some(ours) = self.executions.waiting(placement.execution).cloned() else { return };
        let spec = self.spec_of(&ours).filter(|_| !self.is_copied(ours.id));
        let Some(spec) = spec.cloned() else { return };
        if placement.targets.is_empty() && placement.begins.is_none() {
            let before =
                ours.cause.filter(|_| ours.attempt > 1).and_then(|id| self.executions.get(id));
            let is_scheduled = ours.trigger == Trigger::Schedule
                && self.level >= ONE_DEADLINE
                && spec.concurrency != Concurrency::Replace;
            let from = if is_scheduled { ours.due } else { ours.not_before };
            let given_up = GivenUp {
                deadline: from + self.rules.patience(&spec, is_scheduled, context.stamp),
                is_limited: self.rules.is_limited(&spec),
                row: ours.clone(),
                spec,
                reason: placement.reason.clone(),
                stamp: context.stamp,
                is_unclear: self.rules.waited_across_jump.contains(&ours.id),
                lost_on: before
                    .filter(|_| ours.lost_first.is_some())
                    .and_then(|before| before.node),
                next: self.job_of(&ours).and_then(|job| job.next),
            };
            context.steps.push(Step::RuleEffect(RuleEffect::GivenUp(Box::new(given_up))));
            return self.give_up(context, &ours, &placement.reason);
        }
        let (job, is_unchanged) =
            (&self.jobs[&ours.job], !self.actual.records.contains_key(&ours.id));
        let waits = match self.blocker_of(&ours) {
            // A retry does not wait for nodes whose turn has not come.
            Some(Blocker::Busy) if self.executions.open_of(job).any(|it| it.is_in_turn) => {
                is_unchanged
            }
            Some(Blocker::Limited) if self.declined.is_in_entry => is_unchanged,
            Some(_) => true,
            None if self.may_deadlock(&ours) => is_unchanged,
            None => self.is_held(ours.id, &spec, &placement.targets),
        };
        // The job may have got or lost its steps since the leader has decided.
        if waits || placement.begins.is_some() != (spec.is_workflow() && ours.attempt == 1) {
            return;
        }
        self.rules.begin_run(&spec, ours.group);
        if placement.begins.is_some() {
            return self.executions.begin_steps(ours, job, (context.index, context.stamp));
        }
        let nodes = self.nodes_of(ours.group, &placement.targets);
        let new: Vec<ExecutionId> = nodes.iter().skip(1).map(|_| context.draw()).collect();
        let ids = std::iter::once(ours.id).chain(new.iter().copied());
        self.executions.place(&ours, ids.zip(nodes), (context.index, context.stamp));
        context.steps.extend(new.into_iter().map(Step::Opened));
        let placed = Placed { row: ours, spec, targets: placement.targets.clone() };
        context.steps.push(Step::RuleEffect(RuleEffect::Placed(Box::new(placed))));
    }

    /// Gives up an execution without a node. A first attempt is missed; a retry has failed.
    fn give_up(&mut self, context: &mut EntryContext<'_>, ours: &ExpectedExecution, reason: &str) {
        match ours.attempt {
            0 | 1 => self.end_unbegun(context, ours, Outcome::Missed, reason),
            _ => self.end(context, ours, &not_run(Outcome::Failed, reason)),
        }
    }

    /// Ends a run that never had a node. It does not count for the status of its job.
    fn end_unbegun(
        &mut self,
        context: &mut EntryContext<'_>,
        ours: &ExpectedExecution,
        outcome: Outcome,
        reason: &str,
    ) {
        self.executions.close(
            ours,
            &not_run(outcome, reason),
            (context.index, context.stamp),
            true,
        );
        self.leave_group(ours.group, outcome);
        context.steps.push(Step::Closed { id: ours.id, has_row: true, is_corrected: false });
        self.count_end(&ours.job, outcome);
    }
}

/// Ends of runs.
impl Model {
    /// Cancels an execution. Returns false if there is none, or it has ended.
    pub(crate) fn cancel(
        &mut self,
        context: &mut EntryContext<'_>,
        id: ExecutionId,
        reason: &str,
    ) -> bool {
        let is_open = self.executions.get(id).is_some_and(|it| self.executions.is_open(it));
        if is_open && id.claim < context.index {
            self.cancel_row(context, id, reason);
            return true;
        }
        if !self.unreported.contains(&id) {
            return false;
        }
        self.executions.cancel(id, reason);
        let retry = self.executions.all_waiting().find(|it| it.attempt > 1 && it.cause == Some(id));
        if let Some(retry) = retry.map(|it| it.id) {
            self.cancel_row(context, retry, reason);
        }
        true
    }

    /// An execution with a node ends when the node reports it. Any other ends at once.
    fn cancel_row(&mut self, context: &mut EntryContext<'_>, id: ExecutionId, reason: &str) {
        self.executions.cancel(id, reason);
        let Some(ours) = self.executions.get(id).cloned() else { return };
        context.steps.push(Step::RuleEffect(RuleEffect::Cancelled(id)));
        if ours.outcome == Outcome::Waiting {
            match ours.attempt {
                0 | 1 => {
                    self.end_unbegun(context, &ours, Outcome::Cancelled, reason);
                    if self.level >= Level::EACH_RUN
                        && let Some(job) = self.jobs.get_mut(&ours.job)
                    {
                        job.counts.on_end(Outcome::Cancelled, context.stamp, false);
                        self.days.on_end(Outcome::Cancelled, context.stamp, None);
                    }
                }
                _ => self.end(context, &ours, &not_run(Outcome::Failed, reason)),
            }
        }
    }

    /// A node reports the result of an execution, or the leader records it as lost.
    pub(crate) fn finish(
        &mut self,
        context: &mut EntryContext<'_>,
        id: ExecutionId,
        result: &RunResult,
    ) {
        let is_end = matches!(result.outcome, Outcome::Succeeded | Outcome::Failed | Outcome::Lost)
// The ledger checks that one that is missed or skipped has not started.
|| (!result.outcome.is_open() && self.actual.refusal().is_none());
        let Some(ours) =
            self.executions.get(id).filter(|_| is_end && id.claim < context.index).cloned()
        else {
            return;
        };
        if self.executions.is_open(&ours) {
            return self.end(context, &ours, result);
        }
        if result.outcome == Outcome::Lost {
            return self.executions.find(id, false);
        }
        self.executions.stop_awaiting(id);
        let is_correction = ours.outcome == Outcome::Lost;
        if is_correction && ours.has_row && self.job_of(&ours).is_some() {
            self.correct(context, &ours, result);
        }
    }

    pub(super) fn end(
        &mut self,
        context: &mut EntryContext<'_>,
        ours: &ExpectedExecution,
        result: &RunResult,
    ) {
        let result = &ours.cancelled_as(result);
        let has_job = self.job_of(ours).is_some();
        self.executions.close(ours, result, (context.index, context.stamp), has_job);
        context.steps.push(Step::Closed { id: ours.id, has_row: has_job, is_corrected: false });
        let Some(job) = self.jobs.get_mut(&ours.job).filter(|_| has_job) else {
            self.leave_group(ours.group, result.outcome);
            return;
        };
        job.counts.on_end(result.outcome, context.stamp, false);
        if self.level >= Level::RULES {
            self.days.on_end(result.outcome, context.stamp, None);
        }
        self.count_end(&ours.job, result.outcome);
        let Some(job) = self.jobs.get_mut(&ours.job) else { return };
        let is_lost = result.outcome == Outcome::Lost;
        let is_held =
            self.rules.is_paused(&job.spec) && waits_to_begin(&self.actual.before, ours.id);
        if ours.attempt <= job.spec.retries
            && !is_held
            && may_try_again(self.level, &job.spec, ours, result)
        {
            let retry = context.draw();
            self.executions.retry(retry, job, (ours, is_lost), (context.stamp, self.level));
            context.steps.push(Step::Opened(retry));
            return;
        }
        if result.outcome == Outcome::Succeeded && ours.lost_first.is_some() {
            self.executions.spare(&ours.job, ours.bond());
        }
        let counts_as = if ours.is_spare { Outcome::Succeeded } else { result.outcome };
        self.end_run(context, ours, counts_as);
    }

    /// An execution has ended and is not retried. If it was the last one of its run, the run has
    /// ended.
    fn end_run(
        &mut self,
        context: &mut EntryContext<'_>,
        ours: &ExpectedExecution,
        counts_as: Outcome,
    ) {
        let Some(group) = self.leave_group(ours.group, counts_as) else { return };
        // The last node may be cancelled after another one has failed.
        let has_failed = group.failed > u32::from(counts_as == Outcome::Cancelled);
        let is_paused =
            has_failed && !self.is_paused_later(ours) && self.pause_if_failing(context, &ours.job);
        self.ended_runs.insert(ours.id, (group, is_paused));

        if let Some(job) = self.jobs.get_mut(&ours.job) {
            job.last_group = Some((ours.group, group));
        }
        self.settle(context, &ours.job);
        self.follow_at_once(context, ours.group);
    }

    /// Counts a result in the totals, which exist from one level on.
    fn count_end(&mut self, job: &JobName, outcome: Outcome) {
        if self.level >= Level::TOTALS {
            self.ends.count(outcome);
            if let Some(job) = self.jobs.get_mut(job) {
                job.counts.ends.count(outcome);
            }
        }
    }

    /// A lost execution has a real result after all.
    pub(super) fn correct(
        &mut self,
        context: &mut EntryContext<'_>,
        ours: &ExpectedExecution,
        result: &RunResult,
    ) {
        let result = &ours.cancelled_as(result);
        self.executions.close(ours, result, (context.index, context.stamp), true);
        context.steps.push(Step::Closed { id: ours.id, has_row: true, is_corrected: true });
        let Some(job) = self.jobs.get_mut(&ours.job) else { return };
        job.counts.on_end(result.outcome, context.stamp, true);
        if self.level >= Level::RULES {
            self.days.on_end(result.outcome, context.stamp, ours.finished_at);
        }
        self.count_end(&ours.job, result.outcome);
        let is_news = result.outcome == Outcome::Succeeded && !ours.is_spare;
        if is_news {
            self.executions.spare(&ours.job, ours.bond());
        }
        let Some(job) = self.jobs.get_mut(&ours.job) else { return };
        let later = self.executions.open_of(job).find(|later| later.bond() == ours.bond()).cloned();
        if let Some(later) = later {
            // The run continues, unless this attempt has already done the work of the retry that
            // still waits.
            if is_news && later.outcome == Outcome::Waiting {
                let dropped = not_run(Outcome::Cancelled, "after all");
                self.executions.close(&later, &dropped, (context.index, context.stamp), true);
                context.steps.push(Step::Closed {
                    id: later.id,
                    has_row: true,
                    is_corrected: false,
                });
                self.count_end(&ours.job, Outcome::Cancelled);
                self.end_run(context, ours, Outcome::Succeeded);
            }
            return;
        }
        let was_well = job.is_well();
        let last = job.last_group.as_mut().filter(|last| last.0 == ours.group);
        let is_last = last.is_some();
        if is_news {
            self.executions.correct_group(ours.group, last.map(|last| &mut last.1), result);
        }
        let succeeds = job.is_well() && !was_well;
        if succeeds || (is_last && self.level < Level::QUIET_CORRECTIONS) {
            self.settle(context, &ours.job);
        }
        self.follow_at_once(context, ours.group);
    }

    /// Below level 9, children are decided with the end of a run, and not after the command.
    fn follow_at_once(&mut self, context: &mut EntryContext<'_>, run: ExecutionId) {
        if self.level < Level::JOINS {
            self.follow(context, Some(run));
        }
    }

    /// Counts a result in its run. Returns the run if that was its last execution.
    fn leave_group(&mut self, run: ExecutionId, outcome: Outcome) -> Option<Group> {
        let over = self.executions.leave_group(run, outcome);
        if over.is_some() {
            self.rules.end_run(run);
        }
        over
    }

    /// Deletes an ephemeral job after its first success, unless it has children.
    fn settle(&mut self, context: &mut EntryContext<'_>, name: &JobName) {
        let is_done = self.jobs.get(name).is_some_and(|job| job.spec.ephemeral && job.is_well());
        if is_done && self.children_of(name).is_empty() && !self.runs_steps(name) {
            self.remove(context, name);
        }
    }
}

impl ExpectedExecution {
    /// Returns the result as the history records it: a failure after a cancellation counts as
    /// cancelled.
    fn cancelled_as(&self, result: &RunResult) -> RunResult {
        let mut result = result.clone();
        if let (Outcome::Failed, Some(reason)) = (result.outcome, &self.cancelled)
            && !self.has_steps
        {
            result.outcome = Outcome::Cancelled;
            result.reason.clone_from(reason);
        }
        result
    }

    /// Returns whether the product has created the same execution.
    pub(crate) fn is_like(&self, other: &Execution) -> bool {
        let ours = (self.id, self.group, &self.job, self.trigger, self.attempt, self.cause);
        let Execution { id, group, job, trigger, attempt, .. } = other;
        ours == (*id, *group, job, *trigger, *attempt, other.course.after)
            && self.outcome == other.outcome
            && self.node == other.node.as_ref().map(|target| target.id)
    }
}

/// Returns whether an execution with this result is retried.
fn may_try_again(
    level: Level,
    spec: &JobSpec,
    ours: &ExpectedExecution,
    result: &RunResult,
) -> bool {
    let has_failed = result.outcome == Outcome::Failed;
    if level < Level::LOST {
        return has_failed;
    }
    let was_lost = result.outcome == Outcome::Lost && ours.cancelled.is_none();
    let may = (has_failed && ours.node.is_some()) || (was_lost && !spec.rules().retry.never_lost);
    may && !ours.is_spare && !ours.has_steps
}

fn not_run(outcome: Outcome, reason: &str) -> RunResult {
    RunResult {
        outcome,
        reason: reason.to_owned(),
        exit_code: None,
        output: String::new(),
        output_truncated: false,
        results: Default::default(),
    }
}
