//! Reports of nodes that an execution has started or ended.
//!
//! **Invariants**
//! - Every execution of an existing job gets its record in the history when it ends, and not
//!   before. The only later change of a record is the real result of an execution that was given up
//!   as lost.

use std::sync::Arc;

use super::failing_jobs::note_node;
use super::gaps::with_lost_retry;
use super::turn::Turn;
use crate::id::ExecutionId;
use crate::model::execution::{Execution, OUTPUT_LEN_MAX, Outcome, RunResult};
use crate::model::job::Job;
use crate::model::run_status::JobStatus;
use crate::model::text_ends::{head, tail};
use crate::state::State;
use crate::state::admission::Reason;
use crate::state::command_result::{Applied, REASON_LEN_MAX, Reject};
use crate::state::level::Level;
use crate::time::Wall;

/// Reports of starts and ends.
impl State {
    /// Records a reported start. If the execution is not open, it ended before this report was
    /// applied, or it never existed; for the node this makes no difference.
    pub(super) fn started(
        &mut self,
        turn: &Turn,
        id: ExecutionId,
        at: Wall,
    ) -> Result<Applied, Reject> {
        turn.check_claimed(id)?;
        let Some(execution) = self.open_execution(id) else {
            // It may have been given up as lost, and then this report shows that it still runs.
            self.find_again(turn, id, at);
            return Ok(Applied::Started);
        };
        // Only the first report counts. And an execution that waits for slots was never ordered, so
        // it cannot have started.
        if execution.outcome == Outcome::Claimed && !execution.course.awaits_slots {
            let before = execution.course.marks;
            self.runs.edit(id, |execution| {
                execution.outcome = Outcome::Running;
                // `at` is by the node's clock, which may be wrong. So it is kept between the
                // earliest possible start and now.
                execution.started_at = Some(at.max(execution.not_before).min(turn.stamp));
                execution.course.marks =
                    before.and(execution.course.expect.marks(execution, turn.stamp));
            });
            self.notice_start(turn.stamp, before, id);
            if let Some(step) = self.open_execution(id).filter(|it| it.course.step.is_some()) {
                let at = step.started_at.unwrap_or(turn.stamp);
                self.start_in_step(turn.stamp, &Arc::clone(step), at);
            }
        }
        Ok(Applied::Started)
    }

    /// Records a reported result. If the execution is neither open nor lost, its result is already
    /// recorded, and the first one stays.
    pub(super) fn finished(
        &mut self,
        turn: &mut Turn,
        id: ExecutionId,
        result: &RunResult,
    ) -> Result<Applied, Reject> {
        match result.outcome {
            Outcome::Succeeded | Outcome::Failed | Outcome::Lost => {}
            // These say that nothing ran, which only holds for one that is not known to have
            // started.
            Outcome::Skipped | Outcome::Missed if self.unstarted(id).is_some() => {}
            Outcome::Claimed
            | Outcome::Running
            | Outcome::Skipped
            | Outcome::Missed
            | Outcome::Cancelled
            | Outcome::Waiting => return Err(Reject::NotAnEnd),
        }
        turn.check_claimed(id)?;
        let known = self.open_execution(id).or_else(|| self.runs.lost().get(&id));
        // Only its steps can end the run of a workflow.
        if known.is_some_and(|execution| {
            execution.course.workflow.is_some() || execution.is_nodeless_step()
        }) {
            return Err(Reject::NotAnEnd);
        }
        let with_results =
            known.filter(|it| it.course.step.is_some() || !result.results.is_empty());
        let kept = with_results.map(|execution| self.with_kept_results(execution, result));
        let kept =
            known.and_then(|it| with_lost_retry(it, kept.as_ref().unwrap_or(result))).or(kept);
        let result = match kept {
            // Older servers, which apply the same log, know no results.
            Some(_) if self.level < Level::STEPS => {
                &RunResult { results: Default::default(), ..result.clone() }
            }
            Some(ref kept) => kept,
            None => result,
        };
        let mut retry = None;
        if let Some(execution) = self.remove_open(turn, id) {
            retry = self.close(turn, execution, result);
        } else if result.outcome == Outcome::Lost {
            // Its loss is already recorded, and must not be counted or retried a second time.
            self.lose_again(id, result);
        } else if let Some(execution) = self.remove_lost(id) {
            // The node is back with the real result, which replaces the recorded loss.
            self.note_amendment(turn, &execution);
            self.release_limits(&execution);
            self.correct(turn, execution, result);
        }
        Ok(Applied::Finished { retry })
    }

    /// Records the result of an execution that was just removed from `open`. Returns the id of the
    /// retry, if there is one.
    pub(super) fn close(
        &mut self,
        turn: &mut Turn,
        execution: Arc<Execution>,
        result: &RunResult,
    ) -> Option<ExecutionId> {
        debug_assert!(!result.outcome.is_open(), "{} ends as {:?}", execution.id, result.outcome);
        debug_assert!(self.open_execution(execution.id).is_none(), "an execution ends only once");
        let marks = execution.course.marks;
        let mut execution = book(execution, result, turn.stamp, self.level);
        self.capacity.spend_output(&mut execution, turn.stamp);
        self.notice_marks(turn.stamp, marks, &execution);
        // The job was deleted while it ran, so there is no history to write to, and no retry.
        let Some(job) = self.job_of(&execution) else {
            self.leave_group(&execution);
            if execution.outcome == Outcome::Lost {
                self.remember_lost(&execution, false);
            }
            return None;
        };
        self.note_left_out(&execution);
        let mut job = (*job).clone();
        count(&mut job, execution.outcome, turn.stamp);
        note_node(&mut job, &execution);
        // Servers of older versions, which apply the same log, do not count.
        if self.level >= Level::RULES && execution.course.step.is_none() {
            self.change_tally(&execution.job, |tally| tally.count(execution.outcome, turn.stamp));
        }
        // The retry is opened by the same entry, so a change of the leader cannot lose it.
        let again = execution.attempt <= job.spec.retries && self.may_try_again(&job, &execution);
        let retry = again.then(|| self.open_retry(turn, &job, &execution));
        if self.has_separate_parts(execution.group) || (again && self.level >= Level::BOUND_RETRIES)
        {
            self.runs.note_part_node(&execution, retry);
        }
        // With a retry the run goes on, so child jobs and notifications still have to wait.
        let ended = if retry.is_none() { self.leave_group(&execution) } else { None };
        if execution.course.workflow.is_some() {
            self.await_lost_steps(&execution);
        } else if execution.outcome == Outcome::Lost {
            self.remember_lost(&execution, retry.is_some());
        } else if execution.outcome == Outcome::Succeeded && execution.course.recovery.is_some() {
            self.runs.spare_others(&job, execution.first_lost());
        }
        match execution.course.step {
            Some(_) => self.end_in_step(turn, execution, retry, ended),
            None => self.end_in(turn, job, execution, ended),
        }
        retry
    }

    /// Saves a job after one of its executions has ended. An ephemeral job is deleted when its run
    /// has succeeded, unless other jobs depend on it.
    pub(super) fn settle(&mut self, turn: &mut Turn, job: Job, group_is_over: bool) {
        let is_done = job.spec.ephemeral && group_is_over && job.status == JobStatus::Success;
        let name = &job.spec.name;
        if is_done && self.children_of(name).next().is_none() && self.check_idle(name).is_ok() {
            self.forget_job(turn, &job.spec.name);
        } else {
            self.store_job(turn, Arc::new(job));
        }
    }
}

/// Returns the execution with its result.
pub(super) fn book(
    execution: Arc<Execution>,
    result: &RunResult,
    stamp: Wall,
    level: Level,
) -> Execution {
    let output = tail(&result.output, OUTPUT_LEN_MAX);
    let mut execution = Arc::unwrap_or_clone(execution);
    // The node did not report a start before the end, so the execution had started by now at the
    // latest.
    if result.outcome == Outcome::Succeeded && execution.started_at.is_none() {
        execution.started_at = Some(stamp);
    }
    execution.finished_at = Some(stamp);
    execution.outcome = result.outcome;
    execution.reason = head(&result.reason, REASON_LEN_MAX).to_owned();
    if !(result.outcome == Outcome::Lost && Reason::is_silence(&result.reason)) {
        execution.course.survivor = None;
    }
    // The steps of a workflow show whether the cancel has caused its failure.
    if let (Outcome::Failed, Some(reason)) = (execution.outcome, &execution.course.cancelled)
        && execution.course.workflow.is_none()
    {
        execution.outcome = Outcome::Cancelled;
        // The node appends to the reason what it could not stop, or what may still be running.
        let added = result.reason.strip_prefix(reason.as_str());
        if level < Level::SURVIVORS || !added.is_some_and(|it| it.starts_with("; ")) {
            execution.reason = head(reason, REASON_LEN_MAX).to_owned();
        }
    }
    execution.course.marks =
        execution.course.marks.and(execution.course.expect.marks(&execution, stamp));
    execution.course.results =
        (!result.results.is_empty()).then(|| Arc::new(result.results.clone()));
    execution.exit_code = result.exit_code;
    execution.output = Arc::from(output);
    execution.output_truncated = result.output_truncated || output.len() < result.output.len();
    execution
}

pub(super) fn count(job: &mut Job, outcome: Outcome, stamp: Wall) {
    match outcome {
        Outcome::Succeeded => {
            job.success_count = job.success_count.saturating_add(1);
            job.last_success = Some(stamp);
        }
        Outcome::Failed | Outcome::Lost | Outcome::Cancelled => {
            job.error_count = job.error_count.saturating_add(1);
            job.last_error = Some(stamp);
        }
        Outcome::Claimed
        | Outcome::Running
        | Outcome::Skipped
        | Outcome::Missed
        | Outcome::Waiting => {}
    }
}
