//! Runs of jobs with steps: how they begin, open the executions of their steps, and end.
//!
//! A command only notes which runs it has touched. At the end of the log entry each of them
//! [advances](WorkflowRun::advance). So the entry that ends a step also opens the next ones, and a
//! change of the leader neither loses a step nor starts one twice.
//!
//! **Invariants**
//! - The record of a run that has begun is open, has no node, and holds its [`WorkflowRun`].
//! - The run of each open execution of a step is open, and in the same round.
//! - Executions of steps change no counter, status or problem of their job. Only the run does.

use std::slice;
use std::sync::Arc;

use super::turn::Turn;
use crate::id::ExecutionId;
use crate::model::execution::{Execution, Outcome, RunResult, Trigger};
use crate::model::job::Job;
use crate::model::notifications::Occasion;
use crate::model::options::Expect;
use crate::model::run_details::{Caller, Mark, RunRequest, RunTimes, StepExecution};
use crate::model::run_values::ValueRules;
use crate::model::workflow_run::{DoneMark, Edition, Event, FailureKind, Start, WorkflowRun};
use crate::state::State;
use crate::state::admission::Admission;
use crate::state::command_result::{Applied, Fate, Reject, Rows};
use crate::state::incidents::MAY_HAVE_RUN;
use crate::state::level::Level;
use crate::state::queries::teams::has_old_steps;
use crate::state::reasons::Hold;
use crate::state::run_command::Repeat;

/// The run as a whole.
impl State {
    /// Begins a waiting run of a workflow, which is for these times.
    pub(super) fn begin_run(
        &mut self,
        turn: &mut Turn,
        job: &Job,
        id: ExecutionId,
        times: &RunTimes,
    ) {
        let Some(execution) = self.remove_open(turn, id) else { return };
        let mut execution = Arc::unwrap_or_clone(execution);
        if execution.course.workflow.is_none() {
            let given = execution.course.request.as_ref().map(|request| request.params.clone());
            let params = job.spec.rules().params.with_defaults(given.unwrap_or_default());
            execution.course.workflow =
                Some(Arc::new(WorkflowRun::new(job.steps(), times.clone(), params)));
            execution.revision = job.revision;
        }
        execution.course.is_confined |=
            self.level >= Level::KEPT_RIGHTS && self.is_confined(&job.spec);
        let starts_later = self.level >= Level::STEP_DETAILS;
        if starts_later && let Some(run) = execution.course.workflow.as_mut().map(Arc::make_mut) {
            (run.edition, run.start) = (Edition::Level10, Some(Start::default()));
            run.timeout = job.spec.rules().timeout;
        }
        (execution.outcome, execution.started_at) = (Outcome::Running, Some(turn.stamp));
        let before = execution.course.marks;
        execution.course.marks = before.and(execution.course.expect.marks(&execution, turn.stamp));
        self.capacity.begin_run(&job.spec, id, &self.borrowed_labels(&job.spec, &execution));
        let execution = Arc::new(execution);
        self.store_open(Arc::clone(&execution));
        match starts_later {
            true => self.notice_marks(turn.stamp, before, &execution),
            false => self.notice_start(turn.stamp, before, id),
        }
        turn.runs.insert(id);
    }

    /// Changes the progress of an open run. If it has begun, it advances at the end of the entry.
    pub(super) fn edit_run<T>(
        &mut self,
        turn: &mut Turn,
        id: ExecutionId,
        edit: impl FnOnce(&mut WorkflowRun) -> T,
    ) -> Option<T> {
        let edit = |it: &mut Execution| it.course.workflow.as_mut().map(Arc::make_mut).map(edit);
        let result = self.runs.edit(id, edit)??;
        if !self.runs.waiting().contains(&id) {
            turn.runs.insert(id);
        }
        Some(result)
    }

    /// Advances the runs that this entry has touched, and the backfills.
    pub(super) fn advance_runs(&mut self, turn: &mut Turn) {
        self.end_calls(turn);
        while let Some(id) = turn.runs.first().copied() {
            self.time_out(turn, id);
            let now = turn.stamp;
            let rules = match self.level() {
                level if level >= Level::BOOLEANS => ValueRules::Booleans,
                level if level >= Level::EXACT_NUMBERS => ValueRules::Exact,
                _ => ValueRules::Rounded,
            };
            let is_in_doubt = self.level >= Level::RECORDED_WORK
                && self.open_execution(id).is_some_and(|it| it.course.is_in_doubt);
            let events = self.edit_run(turn, id, |run| {
                let events = run.advance(now, rules);
                if is_in_doubt {
                    run.lose_later_steps(MAY_HAVE_RUN);
                }
                events
            });
            for event in events.unwrap_or_default() {
                self.carry_out_event(turn, id, event);
            }
            turn.runs.remove(&id);
            if self.end_steps_in_doubt(turn, id) {
                continue;
            }
            if self.workflow_run(id).is_some_and(|run| run.has_ended())
                && let Some(execution) = self.remove_open(turn, id)
            {
                let result = result_of(&execution);
                self.close(turn, execution, &result);
            }
            for (run, labels) in self.places_to_yield(id) {
                self.capacity.yield_places(run, labels);
            }
            self.end_calls(turn);
        }
        self.advance_backfills(turn);
    }

    /// Ends the steps that a run in doubt has just opened. Returns whether there were any.
    fn end_steps_in_doubt(&mut self, turn: &mut Turn, id: ExecutionId) -> bool {
        if !self.open_execution(id).is_some_and(|execution| execution.course.is_in_doubt) {
            return false;
        }
        let new = self.runs.open().range(ExecutionId { claim: turn.index, slot: 0 }..);
        let steps: Vec<_> = new.map(|(_, it)| it).filter(|it| it.run() == id).cloned().collect();
        for step in &steps {
            self.end_waiting_step(turn, step, Outcome::Lost, MAY_HAVE_RUN);
        }
        !steps.is_empty()
    }

    /// Cancels a run that has begun: ends its active steps, so that only those with `run_on:
    /// always` follow. The second time it ends these too.
    pub(super) fn cancel_run(&mut self, turn: &mut Turn, execution: &Execution, reason: &str) {
        self.edit_run(turn, execution.id, |run| run.cancels = run.cancels.saturating_add(1));
        self.stop_steps(turn, execution, reason);
    }

    /// Stops the steps of a run whose timeout is over, so that only its cleanup follows.
    fn time_out(&mut self, turn: &mut Turn, id: ExecutionId) -> Option<()> {
        let is_over = |it: &&Arc<Execution>| it.times_out_at().is_some_and(|at| at <= turn.stamp);
        let execution = Arc::clone(self.open_execution(id).filter(is_over)?);
        self.job_of(&execution)?;
        let reason = self.edit_run(turn, id, |run| {
            run.has_timed_out = true;
            run.stop_reason()
        })?;
        self.stop_steps(turn, &execution, &reason);
        Some(())
    }

    /// Cancels the executions of those steps to which a cancel or the timeout applies.
    fn stop_steps(&mut self, turn: &mut Turn, execution: &Execution, reason: &str) {
        let (Some(run), Some(job)) = (self.workflow_run(execution.id), self.job_of(execution))
        else {
            return;
        };
        let is_cancelled = |step: &StepExecution| {
            step.run == execution.id
                && run.step(step.position).is_some_and(|(it, _)| run.is_cancelled(it))
        };
        let is_one = |it: &&Arc<Execution>| it.course.step.as_deref().is_some_and(is_cancelled);
        let rows: Vec<_> = self.open_of(&job).filter(is_one).cloned().collect();
        // A lost execution may be of an earlier round, which had other steps.
        let is_second = run.cancels > 1;
        let is_ended =
            |step: &StepExecution| step.run == execution.id && (is_second || !step.is_lost_cleanup);
        self.cancel_lost_of(&job, |it| it.course.step.as_deref().is_some_and(is_ended), reason);
        for execution in rows {
            self.cancel_row(turn, &execution, reason);
        }
        self.cancel_lost_calls(execution.id, is_second, reason);
    }

    /// Opens a run that has ended for another round.
    pub(super) fn repeat_run(
        &mut self,
        turn: &mut Turn,
        repeat: &Repeat,
    ) -> Result<Applied, Reject> {
        let Repeat { record: execution, read_at, .. } = repeat;
        // Its plan has counted on the other runs for its time.
        let is_rival = |it: &Arc<Execution>| {
            it.id.claim > *read_at && it.time() == execution.time() && it.run() != execution.id
        };
        if execution.course.request.as_ref().is_some_and(|it| it.spares_lost && it.caller.is_none())
            && let Some(job) = self.job(&execution.job)
            && (self.flows.is_amended(&execution.job, *read_at) || self.open_of(job).any(is_rival))
        {
            return Err(Reject::Changed);
        }
        // Among called runs, only one for the same step and item is a rival.
        let replaces =
            |it: &Arc<Execution>| it.called_for() == execution.called_for() && is_rival(it);
        if execution.called_for().is_some()
            && self.job(&execution.job).is_some_and(|job| self.open_of(job).any(replaces))
        {
            return Err(Reject::Changed);
        }
        if self.has_changed_children(slice::from_ref(&execution.job), [execution.time()], *read_at)
            || self.is_cleared_after(&execution.job, *read_at)
        {
            return Err(Reject::Changed);
        }
        let rows = self.open_round(turn, repeat, None, false)?;
        self.spare_started(turn, rows.first);
        if repeat.round.marks().next().is_some() {
            self.spare(turn, &execution.job, execution.time());
        }
        Ok(Applied::Claimed(vec![Ok(rows)]))
    }

    /// Opens the next round of a run. One that `can_wait` is never skipped, and replaces no other.
    pub(super) fn open_round(
        &mut self,
        turn: &mut Turn,
        repeat: &Repeat,
        caller: Option<Arc<Caller>>,
        can_wait: bool,
    ) -> Result<Rows, Reject> {
        let Repeat { record: execution, round, revision, read_at, .. } = repeat;
        let id = execution.id;
        turn.check_claimed(id)?;
        let job = self.job_of(execution).filter(|_| execution.course.step.is_none());
        let job = job.ok_or(Reject::JobNotFound)?;
        if self.runs.open().contains_key(&id) || self.runs.groups().contains_key(&id) {
            return Err(Reject::RunIsActive);
        }
        if job.revision != *revision {
            return Err(Reject::StaleRevision(job.revision));
        }
        // The record may have been read before another round of this run ended.
        if *self.flows.repeat_ended() > *read_at {
            return Err(Reject::Changed);
        }
        if !can_wait
            && let Admission::Skip(hold) = self.admit_run(turn, &job, Some(execution.time()))
        {
            let is_paused = matches!(hold, Hold::Paused(_));
            return Err(if is_paused { Reject::JobIsPaused } else { Reject::RunIsActive });
        }
        self.replace_earlier_rounds(&job, id);
        let mut next = turn.new_row(&job, id, execution.trigger, execution.due);
        (next.claimed_at, next.revision) = (execution.claimed_at, round.revision);
        (next.outcome, next.finished_at) = (Outcome::Waiting, None);
        (next.course.after, next.course.marks) = (execution.course.after, execution.course.marks);
        next.course.expect =
            Expect { max_runtime: next.course.expect.max_runtime, ..Expect::default() };
        next.course.lineage.clone_from(&execution.course.lineage);
        let mut request = execution.course.request.as_deref().cloned().unwrap_or_default();
        (request.params, request.backfill) = (round.params.clone(), None);
        request.was_called |= request.caller.is_some() && self.level >= Level::MISSING_WORK;
        // The last round may have been a rerun with children.
        request.is_without_children |= caller.is_some() && self.level >= Level::SPARED_CHILDREN;
        request.caller = caller;
        let mark =
            |it: &DoneMark| Mark::new(it.by.clone(), format!("step {}: {}", it.step, it.note));
        (request.rerun, request.mark) = (None, round.marks().last().map(mark));
        if self.level >= Level::VERDICTS {
            request.earlier_rounds.push(execution.as_earlier_round(&round.params));
        }
        next.course.request = Some(Arc::new(request));
        next.course.workflow = Some(Arc::clone(round));
        // The job can get other steps and more rights while the round waits.
        next.course.is_confined = (execution.course.is_confined && has_old_steps(round, &job))
            || (self.level >= Level::KEPT_RIGHTS && self.is_confined(&job.spec));
        self.remove_lost(id);
        self.store_open(Arc::new(next));
        self.runs.begin_group(id, 1);
        Ok(Rows { first: id, count: 1, fate: Fate::Waits })
    }
}

/// Returns the result of a run whose steps have ended.
pub(super) fn result_of(execution: &Execution) -> RunResult {
    let run = execution.course.workflow.as_deref();
    let (outcome, reason) = match run.and_then(WorkflowRun::failure) {
        None => (Outcome::Succeeded, String::new()),
        Some((FailureKind::Failed, reason)) => (Outcome::Failed, reason),
        Some((FailureKind::Lost, reason)) => (Outcome::Lost, reason),
        Some((FailureKind::Cancelled, reason)) => {
            (Outcome::Cancelled, execution.course.cancelled.clone().unwrap_or(reason))
        }
    };
    let exit_code = run.and_then(|run| run.failed_output()?.1.exit_code);
    let output = run.map(WorkflowRun::summary).unwrap_or_default();
    RunResult { exit_code, output, ..RunResult::new(outcome, reason) }
}

/// Executions of steps.
impl State {
    /// Opens the execution of a part, or adds the record of a step that has none.
    fn carry_out_event(&mut self, turn: &mut Turn, id: ExecutionId, event: Event) -> Option<()> {
        let (position, part) = match event {
            Event::Begins(position, part) => (position, Some(part)),
            Event::Passed(position) => (position, None),
        };
        let mut execution = self.step_record(turn, id, (position, part))?;
        let run = Arc::clone(self.workflow_run(id)?);
        let (step, progress) = run.step(position)?;
        let Some(part) = part else {
            let is_in_doubt = progress.reason == MAY_HAVE_RUN;
            execution.outcome = if is_in_doubt { Outcome::Lost } else { progress.status.outcome() };
            execution.reason.clone_from(&progress.reason);
            turn.put_row(execution);
            return Some(());
        };
        (execution.outcome, execution.finished_at) = (Outcome::Waiting, None);
        execution.course.is_in_doubt = self.open_execution(id)?.course.is_in_doubt;
        if let Some(approval) = step.approval().filter(|_| !execution.course.is_in_doubt) {
            // The leader gives it up at this time.
            execution.not_before = turn.stamp + approval.timeout;
            let (name, question) = (&step.name, &approval.question);
            let question =
                if question.is_empty() { String::new() } else { format!(": {question}") };
            // The headline of a notification already says that the job waits for an approval.
            execution.reason = format!("step {name}{question}");
            let job = Arc::clone(self.job(&execution.job)?);
            self.notice(turn.stamp, &job.spec, &execution, &[Occasion::Approval]);
            execution.reason = format!("step {name} waits for an approval{question}");
        }
        if let Some(link) = step.link() {
            // The leader gives it up at this time, if it has a timeout.
            execution.not_before = turn.stamp + link.timeout.unwrap_or_default();
            execution.reason = format!("it {}", link.describe());
        }
        drop(run);
        if execution.is_nodeless_step() {
            self.start_in_step(turn.stamp, &execution, turn.stamp);
        }
        let first = execution.id;
        self.store_open(Arc::new(execution));
        self.runs.begin_group(first, 1);
        self.edit_run(turn, id, |run| run.on_opened((position, part), first))
    }

    /// Returns a new record for a step of the run `id`, or for one of its parts.
    fn step_record(
        &self,
        turn: &mut Turn,
        id: ExecutionId,
        (position, part): (usize, Option<usize>),
    ) -> Option<Execution> {
        let (of_run, run) = (self.runs.open().get(&id)?, self.workflow_run(id)?);
        let (job, (step, _)) = (self.job(&of_run.job)?, run.step(position)?);
        let (own, now) = (turn.draw_id(), turn.stamp);
        let mut execution = turn.new_row(job, own, Trigger::Parent, now);
        (execution.claimed_at, execution.revision) = (of_run.claimed_at, run.revision);
        execution.course.expect = Expect { max_runtime: step.max_runtime, ..Expect::default() };
        let backfill = of_run.backfill();
        let mut request = RunRequest::default();
        (request.time, request.backfill) = (Some(of_run.time()), backfill);
        request.caller = of_run.caller().cloned();
        execution.course.request = Some(Arc::new(request));
        execution.course.step = run.step_execution(id, position, part).map(Arc::new);
        Some(execution)
    }

    /// Decides an approval for the client of this entry.
    pub(super) fn approve(
        &mut self,
        turn: &mut Turn,
        (job, id): (&crate::id::JobName, ExecutionId),
        is_approved: bool,
        comment: &str,
    ) -> Result<Applied, Reject> {
        turn.check_claimed(id)?;
        let execution = self.open_execution(id).filter(|it| it.is_approval() && it.job == *job);
        let execution = execution.cloned().ok_or(Reject::Ended)?;
        let (outcome, verdict) = match is_approved {
            true => (Outcome::Succeeded, "approved"),
            false => (Outcome::Failed, "rejected"),
        };
        let by = turn.by.as_ref().map(|by| if by.name.is_empty() { &by.from } else { &by.name });
        let by = by.map(|name| format!(" by {name}")).unwrap_or_default();
        let colon = if comment.is_empty() { "" } else { ": " };
        self.end_waiting_step(turn, &execution, outcome, &format!("{verdict}{by}{colon}{comment}"));
        Ok(Applied::SettingsChanged)
    }
}
