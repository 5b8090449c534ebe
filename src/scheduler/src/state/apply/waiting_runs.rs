//! Executions that wait for a node, and cancelled executions.
//!
//! A run that may not start yet gets an execution without a node: because an earlier run of its job
//! goes on, because a limit is reached, or because it follows a parent job. A
//! retry that may run on another node than the attempt before waits in the same way. The leader
//! looks for nodes and proposes a [`Placement`]; whether the run may start is decided by
//! [`admission`](crate::state::admission), from the state alone.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::execution_reports::count;
use super::turn::{Cause, Turn};
use crate::id::ExecutionId;
use crate::model::execution::{
    Execution, ExecutionKind, Marks, Outcome, Phase, RunResult, Target, Trigger,
};
use crate::model::job::{Concurrency, Job, JobSpec};
use crate::model::run_details::InTurn;
use crate::model::run_status::Group;
use crate::planted::stress::{Limit, limit};
use crate::state::State;
use crate::state::admission::{Admission, AdmissionView, begins_workflow, needs_room_at_once};
use crate::state::capacity::limits::OPEN_PER_JOB_MAX;
use crate::state::command::Placement;
use crate::state::command_result::{Applied, Fate, Reject, Rows};
use crate::state::flows::joins::Ending;
use crate::state::level::Level;
use crate::state::queries::absences::AbsentNodes;
use crate::time::Wall;

/// The reason of a cancel by `concurrency: replace`.
pub(super) const REPLACED: &str = "a later run of the job replaces it";

/// Returns the position of an execution in its run, if `at_once` lets only some of the `targets`
/// run at the same time.
pub(super) fn in_turn(job: &Job, place: u32, targets: &[Target]) -> Option<InTurn> {
    let at_once = job.spec.rules().at_once.filter(|most| (*most as usize) < targets.len())?;
    Some(InTurn::new(at_once, place))
}

impl State {
    /// Returns whether a new run starts, waits or is skipped, after it has cancelled the earlier
    /// runs that it replaces. `rerun_for` is its time if it is a rerun.
    pub(super) fn admit_run(
        &mut self,
        turn: &mut Turn,
        job: &Job,
        rerun_for: Option<Wall>,
    ) -> Admission {
        let admission = AdmissionView::new(self, turn.stamp).admit(job, rerun_for);
        if job.spec.concurrency == Concurrency::Replace && !matches!(admission, Admission::Skip(_))
        {
            self.cancel_found_calls(job, rerun_for);
        }
        if admission != Admission::ReplaceEarlier {
            return admission;
        }
        self.cancel_all(turn, job, REPLACED);
        // The cancelled runs may still run, and other limits still apply, so it is checked again.
        AdmissionView::new(self, turn.stamp).admit_replacement(job)
    }

    /// Cancels the found executions of runs that earlier runs of a job have called.
    fn cancel_found_calls(&mut self, job: &Job, rerun_for: Option<Wall>) {
        let is_earlier = |it: &Execution| {
            (&it.job, it.job_created) == (&job.spec.name, job.created)
                && it.backfill().is_none()
                && rerun_for.is_none_or(|time| it.time() <= time)
        };
        let called = self.found().filter(|it| it.job != job.spec.name && it.caller().is_some());
        let replaced = called.filter(|it| self.is_replaced(it, is_earlier)).map(|it| it.id);
        Vec::from_iter(replaced).into_iter().for_each(|id| self.mark_cancelled(id, REPLACED));
    }

    /// Returns whether a new run is the only waiting one of a job with `concurrency: replace`. It
    /// gets a place in any queue, because the run that it has cancelled will not do the work.
    fn is_replacement(&self, job: &Job, new: &Execution) -> bool {
        let is_regular = |it: &Execution| it.course.step.is_none() && it.backfill().is_none();
        job.spec.concurrency == Concurrency::Replace
            && self.level >= Level::FAIR_ORDER
            && is_regular(new)
            && !self.open_of(job).any(|it| it.outcome == Outcome::Waiting && is_regular(it))
    }

    /// Creates an execution without a node. If the job already has [`OPEN_PER_JOB_MAX`] open ones,
    /// it is skipped, unless it replaces the others.
    pub(super) fn open_waiting(
        &mut self,
        turn: &mut Turn,
        job: &Job,
        trigger: Trigger,
        due: Wall,
        cause: Cause,
    ) -> Rows {
        let id = turn.draw_id();
        let mut execution = turn.new_row(job, id, trigger, due);
        (execution.course.after, execution.course.lineage) = (cause.after, cause.lineage);
        execution.course.request = cause.request.or(execution.course.request);
        let open = self.runs.open_by_job().len_of(&job.spec.name);
        let is_full = open >= limit(Limit::OpenPerJob, OPEN_PER_JOB_MAX);
        let too_many = is_full.then(|| format!("{open} executions of the job are still open"));
        if let Some(reason) = too_many.or_else(|| self.too_many_wait(&job.spec.name))
            && !self.is_replacement(job, &execution)
        {
            (execution.outcome, execution.reason) = (Outcome::Skipped, reason);
            turn.put_row(execution);
            return Rows { first: id, count: 1, fate: Fate::Ends };
        }
        execution.outcome = Outcome::Waiting;
        execution.finished_at = None;
        self.store_open(Arc::new(execution));
        self.runs.begin_group(id, 1);
        Rows { first: id, count: 1, fate: Fate::Waits }
    }

    /// Assigns the nodes that the leader has found to waiting executions.
    pub(super) fn place_all(&mut self, turn: &mut Turn, placements: &[Placement]) -> Applied {
        for (at, placement) in (0..).zip(placements) {
            self.place(turn, placement, at);
        }
        Applied::Placed
    }

    /// Assigns nodes to one execution. If it does not wait any more, or may not start yet, nothing
    /// changes. `at` is the number of the placement in its entry.
    fn place(&mut self, turn: &mut Turn, placement: &Placement, at: u32) {
        if let Some(execution) = self.unstarted(placement.execution) {
            return self.start_late(turn, Execution::clone(execution), &placement.targets);
        }
        let Some(execution) = self.open_execution(placement.execution).cloned() else { return };
        if execution.kind() == ExecutionKind::Link {
            return self.decide_link(turn, &execution, placement);
        }
        let position = ExecutionId { claim: turn.index, slot: at };
        if execution.phase() == Phase::WaitingForSlots && !placement.targets.is_empty() {
            return self.give_slots(turn, execution, position);
        }
        let job = self.job_of(&execution).filter(|_| execution.outcome == Outcome::Waiting);
        let Some(job) = job else { return };
        if placement.targets.is_empty() && placement.begins.is_none() {
            return self.give_up(turn, execution, &placement.reason);
        }
        // The job may have got or lost its steps since the leader has decided.
        let is_outdated = placement.begins.is_some() != begins_workflow(&job, &execution);
        let starts = execution.is_retry() || needs_room_at_once(&job.spec, placement.targets.len());
        // The leader decided on an older state, so all limits are checked again. If one applies,
        // the execution keeps waiting, and the leader places it again later.
        let mut view = AdmissionView::new(self, self.last_stamp());
        if is_outdated
            || execution.is_approval()
            || view.rule_hold(&job, &execution).is_some()
            || view
                .place_on(&execution, &placement.targets, starts.then(|| job.spec.slots()))
                .is_some()
        {
            return;
        }
        for run in Vec::from_iter(self.yielding_runs(&execution).map(|it| it.id)) {
            self.capacity.take_places_back(run);
        }
        // A retry belongs to a run whose start has already counted toward the quota.
        if !execution.is_retry() {
            // A rerun keeps its steps, also if the job has none any more.
            let keeps_steps = placement.begins.is_some() && self.level >= Level::MISSING_WORK;
            let has_steps = job.spec.is_workflow() || keeps_steps;
            self.capacity.spend_start(&job.spec, has_steps, turn.stamp, position);
        }
        if let Some(times) = &placement.begins {
            return self.begin_run(turn, &job, execution.id, times);
        }
        let absent = match execution.is_retry() || !execution.required_nodes().is_empty() {
            true => AbsentNodes::default(),
            false => self.absent_nodes(&job.spec, &placement.targets),
        };
        let targets = absent.after(&placement.targets);
        let Some((first, others)) = targets.split_first() else { return };
        if self.level >= Level::FAIR_ORDER || !self.limits().held().contains_key(&execution.group) {
            self.capacity.begin_run(
                &job.spec,
                execution.group,
                &self.borrowed_labels(&job.spec, &execution),
            );
        }
        let mut execution = Arc::unwrap_or_clone(execution);
        execution.not_before = execution.not_before.max(turn.stamp);
        // The waiting execution keeps its id and takes the first node. Each further node needs an
        // execution of its own.
        for (place, target) in (1..).zip(others) {
            let mut other = Execution { id: turn.draw_id(), ..execution.clone() };
            self.assign(&mut other, &job.spec, target, starts);
            self.spend_slots(&other, position);
            other.course.in_turn = in_turn(&job, place, &targets);
            self.store_open(Arc::new(other));
        }
        execution.course.in_turn = execution.course.in_turn.or(in_turn(&job, 0, &targets));
        self.assign(&mut execution, &job.spec, first, starts);
        self.spend_slots(&execution, position);
        self.runs.grow_group(execution.group, others.len());
        self.store_open(Arc::new(execution));
        self.note_absent(turn, placement.execution, &absent);
    }

    /// Ends an execution that got no node in time. A first attempt is missed; a retry has failed.
    fn give_up(&mut self, turn: &mut Turn, execution: Arc<Execution>, reason: &str) {
        debug_assert_eq!(execution.phase(), Phase::Waiting);
        if execution.is_retry() {
            let result = RunResult::new(Outcome::Failed, reason.to_owned());
            self.remove_open(turn, execution.id);
            self.close(turn, execution, &result);
            return;
        }
        match execution.kind() {
            ExecutionKind::Approval | ExecutionKind::Link => {
                self.end_waiting_step(turn, &execution, Outcome::Failed, reason)
            }
            ExecutionKind::Step => self.end_waiting_step(turn, &execution, Outcome::Missed, reason),
            ExecutionKind::Job | ExecutionKind::Workflow => {
                self.end_waiting(turn, &execution, Outcome::Missed, reason);
                self.follow_unstarted(turn, &execution, Ending::Missed);
            }
        }
    }

    /// Ends an execution that never had a node. Returns its run if that has ended with it.
    pub(super) fn end_waiting(
        &mut self,
        turn: &mut Turn,
        execution: &Execution,
        outcome: Outcome,
        reason: &str,
    ) -> Option<Group> {
        self.remove_open(turn, execution.id);
        let mut execution = execution.clone();
        execution.outcome = outcome;
        execution.finished_at = Some(turn.stamp);
        reason.clone_into(&mut execution.reason);
        execution.course.marks =
            execution.course.marks.and(execution.course.expect.marks(&execution, turn.stamp));
        let ended = self.leave_group(&execution);
        if ended.is_some() {
            turn.note_called_end(&execution, outcome, false);
        }
        turn.put_row(execution);
        ended
    }

    /// Cancels an execution: ends it if it runs, or keeps it from starting.
    pub(super) fn cancel(
        &mut self,
        turn: &mut Turn,
        id: ExecutionId,
        reason: &str,
    ) -> Result<Applied, Reject> {
        turn.check_claimed(id)?;
        if let Some(lost) = self.unreported(id).cloned() {
            self.cancel_lost(turn, &lost, reason);
            return Ok(Applied::Cancelled);
        }
        let execution = self.open_execution(id).cloned().ok_or(Reject::Ended)?;
        self.cancel_row(turn, &execution, reason);
        Ok(Applied::Cancelled)
    }

    /// Cancels an execution. If it has a node, it may have started, so it ends only when its node
    /// reports the end.
    pub(super) fn cancel_row(&mut self, turn: &mut Turn, execution: &Arc<Execution>, reason: &str) {
        if execution.outcome == Outcome::Waiting {
            if execution.is_retry() {
                let mut execution = (**execution).clone();
                execution.course.cancelled = Some(reason.to_owned());
                return self.give_up(turn, Arc::new(execution), reason);
            }
            if let Some(called) = execution.link().and_then(|it| it.called) {
                return self.cancel_call(turn, execution, called, reason);
            }
            if execution.course.step.is_some() {
                return self.end_waiting_step(turn, execution, Outcome::Cancelled, reason);
            }
            self.end_waiting(turn, execution, Outcome::Cancelled, reason);
            self.follow_unstarted(turn, execution, Ending::Cancelled);
            if self.level >= Level::EACH_RUN && self.job(&execution.job).is_some() {
                self.catalog.edit(&execution.job, |job| count(job, Outcome::Cancelled, turn.stamp));
                self.change_tally(&execution.job, |it| it.count(Outcome::Cancelled, turn.stamp));
            }
            return;
        }
        if execution.course.cancelled.is_none() {
            self.runs.edit(execution.id, |it| it.course.cancelled = Some(reason.to_owned()));
        }
        if execution.kind() == ExecutionKind::Workflow {
            self.cancel_run(turn, execution, reason);
        }
    }

    /// Cancels the regular runs of a job. A workflow is cancelled once, so that its cleanup runs.
    fn cancel_all(&mut self, turn: &mut Turn, job: &Job, reason: &str) {
        let is_one = |it: &&Arc<Execution>| match it.kind() {
            ExecutionKind::Job => it.backfill().is_none(),
            ExecutionKind::Workflow => it.backfill().is_none() && it.course.cancelled.is_none(),
            ExecutionKind::Step | ExecutionKind::Approval | ExecutionKind::Link => false,
        };
        let rows: Vec<Arc<Execution>> = self.open_of(job).filter(is_one).cloned().collect();
        let is_cleanup = |it: &Execution| it.course.step.iter().any(|it| it.is_lost_cleanup);
        // An active workflow cancels its own steps.
        let found = self.found_of(job).filter(|it| self.workflow_run(it.run()).is_none());
        let found: BTreeSet<ExecutionId> =
            found.filter(|it| !is_cleanup(it)).map(|it| it.id).collect();
        // A run may also go on at a node that is away.
        let runs: BTreeSet<ExecutionId> = rows.iter().map(|it| it.group).collect();
        let is_replaced = |it: &Execution| found.contains(&it.id) || runs.contains(&it.group);
        self.cancel_lost_of(job, |it| is_replaced(it) && it.backfill().is_none(), reason);
        for execution in rows {
            self.cancel_row(turn, &execution, reason);
        }
    }

    /// Marks executions that are late or overdue, and returns those with new marks. The leader has
    /// chosen them, but each is checked again, because it may have started in time meanwhile.
    pub(super) fn mark_all(&mut self, turn: &mut Turn, marked: &[(ExecutionId, Marks)]) -> Applied {
        let mut changed = Vec::new();
        for (id, _) in marked {
            let Some(execution) = self.open_execution(*id) else { continue };
            // A run notices its timeout when it advances.
            turn.runs.extend(execution.times_out_at().map(|_| *id));
            let before = execution.course.marks;
            let after = before.and(execution.course.expect.marks(execution, turn.stamp));
            if after != before {
                self.runs.edit(*id, |execution| execution.course.marks = after);
                changed.extend(self.open_execution(*id).map(|it| (before, Arc::clone(it))));
            }
        }
        for (before, execution) in &changed {
            self.notice_marks(turn.stamp, *before, execution);
        }
        let changed = changed.into_iter().map(|(_, execution)| execution).collect();
        Applied::Marked(changed)
    }

    /// Gives an execution its node. Unless it `starts` now, it waits for slots if the node has
    /// `max-runs`.
    pub(super) fn assign(
        &self,
        execution: &mut Execution,
        spec: &JobSpec,
        target: &Target,
        starts: bool,
    ) {
        (execution.node, execution.outcome) = (Some(target.clone()), Outcome::Claimed);
        execution.course.slots = spec.rules().slots;
        execution.course.lease = self.lease_for(execution, spec);
        execution.course.awaits_slots = !starts && self.limits_of_target(target).max_runs.is_some();
    }

    /// Lets an execution that waits on its node take its slots, if they are free.
    fn give_slots(&mut self, turn: &Turn, execution: Arc<Execution>, place: ExecutionId) {
        debug_assert_eq!(execution.phase(), Phase::WaitingForSlots, "slots are taken only once");
        if AdmissionView::new(self, turn.stamp).slots_hold(&execution).is_none() {
            let mut execution = Arc::unwrap_or_clone(execution);
            execution.course.awaits_slots = false;
            execution.not_before = execution.not_before.max(turn.stamp);
            self.spend_slots(&execution, place);
            self.store_open(Arc::new(execution));
        }
    }

    /// Records that the execution's team has got slots on a shared node, so that other teams go
    /// next.
    pub(super) fn spend_slots(&mut self, execution: &Execution, place: ExecutionId) {
        let is_contested = |node: &Target| {
            self.limits_of_target(node).max_runs.is_some()
                && self.team_of_node(&node.name).is_none()
        };
        if !self.teams().is_empty()
            && !execution.course.awaits_slots
            && let Some(node) = execution.node.as_ref().filter(|it| is_contested(it))
        {
            let node = (self.level >= Level::FAIR_ORDER).then_some(node.id);
            self.capacity.spend_slot_turn(&execution.job, node, place);
        }
    }
}
