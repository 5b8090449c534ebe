//! Retries: which executions are tried again and where, and what changes if a lost execution turns
//! out to run or to have ended.
//!
//! A lost execution may have done its work, and its process may still run on a node that merely
//! cannot be reached. So from the first lost attempt on, the attempts of a run are linked:
//!
//! - The next attempt does not start while a node reports that the lost one still runs.
//! - Once one of them succeeds, the run has succeeded. A later attempt that waits for its node is
//!   cancelled then. One that already has a node goes on, and is not retried.
//!
//! The options of a job for this are in [`Retry`](crate::model::options::Retry).

use std::sync::Arc;

use super::execution_reports::{book, count};
use super::old_levels::retries_before_lost;
use super::run_ends::RunEnd;
use super::turn::Turn;
use crate::id::ExecutionId;
use crate::model::execution::{Execution, Outcome, Recovery, RunResult, Trigger};
use crate::model::job::Job;
use crate::model::node_tags::node_count;
use crate::model::options::RetryOn;
use crate::model::run_status::JobStatus;
use crate::state::State;
use crate::state::admission::AdmissionView;
use crate::state::level::Level;
use crate::state::runs::count_late_success;
use crate::time::Wall;

impl State {
    /// Returns whether an execution with this result may be retried.
    pub(super) fn may_try_again(&self, job: &Job, execution: &Execution) -> bool {
        if self.level < Level::LOST {
            return retries_before_lost(execution);
        }
        if execution.course.is_in_doubt {
            return false;
        }
        let run = execution.course.step.as_ref().and_then(|step| self.open_execution(step.run));
        if run.and_then(|run| run.times_out_at()).is_some_and(|at| at <= self.last_stamp) {
            return false;
        }
        // A retry would pass the pause that has kept this attempt from starting.
        if execution.course.awaits_slots
            && self.level >= Level::TEAM_PAUSES
            && AdmissionView::new(self, self.last_stamp).pause_on_node(execution).is_some()
        {
            return false;
        }
        match execution.outcome {
            Outcome::Failed => execution.node.is_some() && !execution.is_spare(),
            Outcome::Lost => {
                let is_final =
                    job.spec.rules().retry.never_lost || execution.course.cancelled.is_some();
                !is_final && !execution.is_spare() && execution.course.workflow.is_none()
            }
            Outcome::Claimed
            | Outcome::Running
            | Outcome::Succeeded
            | Outcome::Skipped
            | Outcome::Missed
            | Outcome::Cancelled
            | Outcome::Waiting => false,
        }
    }

    /// Creates the attempt after `before`. After a lost attempt the leader chooses the node,
    /// because the previous one may be unreachable. It also does so for a job that runs on a number
    /// of nodes: the previous one may be gone when the retry is due, and others can replace it.
    pub(super) fn open_retry(
        &mut self,
        turn: &mut Turn,
        job: &Job,
        before: &Execution,
    ) -> ExecutionId {
        let id = turn.draw_id();
        let mut execution = turn.new_row(job, id, Trigger::Retry, before.due);
        execution.group = before.group;
        execution.claimed_at = before.claimed_at;
        execution.course.has_own_number = before.course.has_own_number;
        execution.attempt = before.attempt.saturating_add(1);
        execution.not_before =
            turn.stamp + job.spec.rules().retry.pause_after(before.attempt, before.id);
        execution.finished_at = None;
        execution.course.after = Some(before.id);
        execution.course.with.clone_from(&before.course.with);
        execution.course.is_confined = before.course.is_confined;
        execution.course.is_manual_retry = self.level >= Level::VERDICTS && before.is_manual();
        execution.course.lineage.clone_from(&before.course.lineage);
        execution.course.request.clone_from(&before.course.request);
        (execution.course.step, execution.course.in_turn) =
            (before.course.step.clone(), before.course.in_turn);
        if execution.course.step.is_some() {
            execution.revision = before.revision;
        }
        if self.level >= Level::STEP_DETAILS {
            execution.course.is_forced = before.course.is_forced;
            // Only the first start on a node can be late.
            if before.started_at.is_some() || before.course.expect.start_within.is_none() {
                execution.course.expect.start_within = None;
            }
            // A start that is known to be late is not announced again.
            execution.course.marks.is_late =
                execution.course.expect.start_within.is_some() && before.course.marks.is_late;
        }
        let (on, is_lost) = (self.retry_on(job, before), before.outcome == Outcome::Lost);
        let may_move = self.level >= Level::MOVABLE_RETRIES
            && job.spec.tags.iter().any(|(_, value)| value.contains(':'));
        if on == RetryOn::Same && !is_lost && may_move {
            execution.course.prefers = before.node.as_ref().map(|node| node.id);
            execution.outcome = Outcome::Waiting;
        } else if on == RetryOn::Same && !is_lost {
            execution.outcome = Outcome::Claimed;
            if let Some(node) = &before.node {
                self.assign(&mut execution, &job.spec, node, false);
            }
        } else {
            let is_other = on == RetryOn::Other;
            execution.course.avoids = before.node.as_ref().filter(|_| is_other).map(|node| node.id);
            execution.outcome = Outcome::Waiting;
        }
        if is_lost || before.course.recovery.is_some() {
            let node = before.node.clone().filter(|_| is_lost && on == RetryOn::Same);
            let recovery = Recovery { first: before.first_lost(), node, has_succeeded: false };
            execution.course.recovery = Some(Box::new(recovery));
        }
        self.store_open(Arc::new(execution));
        id
    }

    /// Returns where a retry runs. In a run on all nodes, the others have their own executions, and
    /// none of them can do the work of this one.
    fn retry_on(&self, job: &Job, before: &Execution) -> RetryOn {
        match self.has_separate_parts(before.group) && node_count(&job.spec.tags).is_none() {
            true => RetryOn::Same,
            false => job.spec.rules().retry.on,
        }
    }

    /// Returns the lost attempts of a job whose retries wait, as they are remembered when its
    /// history is deleted: see [`without_history`].
    pub(super) fn awaited_lost(&self, job: &Job) -> Vec<Arc<Execution>> {
        if self.level < Level::AWAITED_LOST {
            return Vec::new();
        }
        let waiting = self.open_of(job).filter(|execution| execution.outcome == Outcome::Waiting);
        let lost = waiting.filter_map(|execution| self.lost_before(execution));
        lost.map(|execution| Arc::new(without_history(execution))).collect()
    }

    /// Replaces `lost` by the real result. It creates no retry: either there is one already, or the
    /// run was given up long ago.
    pub(super) fn correct(
        &mut self,
        turn: &mut Turn,
        execution: Arc<Execution>,
        result: &RunResult,
    ) {
        let Some(lost_at) = lost_in_history_at(&execution) else { return };
        if execution.course.step.is_some() {
            return self.correct_step(turn, execution, result);
        }
        let mut execution = book(execution, result, turn.stamp, self.level);
        let outcome = execution.outcome;
        let ended_run = execution.course.ended_run.take();
        self.capacity.spend_output(&mut execution, turn.stamp);
        let Some(job) = self.job(&execution.job).cloned() else { return };
        let mut job = (*job).clone();
        job.error_count = job.error_count.saturating_sub(1);
        count(&mut job, outcome, turn.stamp);
        if self.level >= Level::RULES {
            self.change_tally(&execution.job, |it| it.correct(lost_at, outcome, turn.stamp));
        }
        let first = execution.first_lost();
        let later = self.open_of(&job).find(|other| other.first_lost() == first).map(|it| it.id);
        let is_success = outcome == Outcome::Succeeded && !execution.is_spare();
        if is_success {
            self.runs.spare_others(&job, first);
        }
        if let Some(later) = later {
            let later = self.open_execution(later).cloned();
            let waits = later.filter(|it| is_success && it.outcome == Outcome::Waiting);
            let ended = waits.and_then(|later| {
                let reason = format!("attempt {} has succeeded after all", execution.id);
                self.end_waiting(turn, &later, Outcome::Cancelled, &reason)
            });
            return self.end_in(turn, job, execution, ended);
        }
        let last = job.last_group.as_mut().filter(|group| group.id == execution.group);
        let over = last.is_some();
        match last {
            _ if !is_success => {}
            Some(group) => count_late_success(group),
            None => self.runs.correct_group(execution.group),
        }
        let ended_run = ended_run.filter(|_| is_success);
        let ended_run = ended_run.map(|run| self.runs.correct_ended_group(&execution.job, *run));
        let before = job.status;
        if let (true, Some(group)) = (over, job.last_group) {
            job.status = group.status();
        }
        turn.put_row(execution.clone());
        self.book_records(turn);
        // A run that still counts as failed on another node was announced already.
        let is_quiet = self.level >= Level::QUIET_CORRECTIONS;
        if job.status != before && (job.status == JobStatus::Success || !is_quiet) {
            self.notice_end(turn.stamp, &job, RunEnd::new(before, job.status, outcome), &execution);
        }
        if job.status == JobStatus::Success
            && before != job.status
            && self.counts_in_row(&execution)
        {
            job.recent.edit(|recent| recent.failures = 0);
        }
        if job.status == JobStatus::Success {
            self.count_failures(&mut job, &execution, outcome);
        }
        let last = job.last_group;
        let succeeds = over && before != JobStatus::Success && job.status == JobStatus::Success;
        self.settle(turn, job, succeeds || (over && self.level < Level::QUIET_CORRECTIONS));
        if let (true, Some(group)) = (succeeds, last) {
            turn.repairs.insert(execution.group);
            self.follow_late(turn, &execution, group);
        } else if let Some(run) = ended_run.filter(|it| !over && it.status() == JobStatus::Success)
            && execution.course.run_started_late
        {
            // A late start is a late run, which has its children. A mere late result can be days
            // old, and starts none behind those of a later run.
            self.follow_late(turn, &execution, run);
        }
    }
}

/// Returns a lost attempt as it is remembered after the history of its job was deleted. It still
/// holds up its retry, but its result counts for nothing. The mark is that it has no time of its
/// end, which every other lost attempt has.
pub(super) fn without_history(lost: &Execution) -> Execution {
    Execution { finished_at: None, ..lost.clone() }
}

/// Returns when the history has recorded an attempt as lost; `None` if it is [`without_history`].
fn lost_in_history_at(lost: &Execution) -> Option<Wall> {
    lost.finished_at
}
