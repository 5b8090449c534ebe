//! What the end of a run means for its job: for its status, its alerts and its children.
//!
//! A regular or a manual run always sets the status. A rerun does so only if no run for a later
//! time has, and its success counts only if the [verdict](crate::verdict) of its time agrees.

use super::turn::Turn;
use crate::history::change::Change;
use crate::model::execution::{Execution, Outcome};
use crate::model::job::{Concurrency, Job};
use crate::model::run_status::{Group, JobStatus};
use crate::state::State;
use crate::state::level::Level;
use crate::verdict::{Account, Verdict};

/// The end of a run, as notifications need it.
#[derive(Clone, Copy, Debug)]
pub(super) struct RunEnd {
    pub(super) status: JobStatus,
    /// The result that stands for all nodes.
    pub(super) outcome: Outcome,
    /// Whether the status of the job was a failure, and this run has changed that.
    pub(super) is_recovery: bool,
    /// Whether it has succeeded, and leaves nothing to do for its time.
    pub(super) is_done: bool,
}

impl RunEnd {
    /// Returns the end of a run that has changed the status of its job from `before` to `status`.
    pub(super) fn new(before: JobStatus, status: JobStatus, outcome: Outcome) -> Self {
        let was_bad = matches!(before, JobStatus::Failed | JobStatus::PartiallyFailed);
        let is_done = status == JobStatus::Success;
        Self { status, outcome, is_recovery: was_bad && is_done, is_done }
    }
}

impl State {
    /// Saves the end of an execution, and that of its run if `ended` is given.
    pub(super) fn end_in(
        &mut self,
        turn: &mut Turn,
        mut job: Job,
        execution: Execution,
        ended: Option<Group>,
    ) {
        let Some(group) = ended else {
            let over = job.last_group.is_some_and(|group| group.id == execution.group);
            turn.put_row(execution);
            return self.settle(turn, job, over);
        };
        turn.put_row(execution.clone());
        let has_lost = execution.caller().is_some() && self.has_lost_work(turn, &execution);
        let mut end = RunEnd::new(job.status, group.status(), self.book_run(turn, &execution));
        // A caller needs the consent of a user to run lost work again.
        let failure = if has_lost { Outcome::Lost } else { end.outcome };
        let outcome = if end.is_done { Outcome::Succeeded } else { failure };
        let has_many_nodes = group.succeeded > 1 || !execution.required_nodes().is_empty();
        turn.note_called_end(&execution, outcome, has_many_nodes);
        let (mut sets_status, mut for_children) = (true, group);
        if self.rerun_time(&execution).is_some() {
            let hides_item = || {
                end.is_recovery
                    && execution.time() == job.status_time
                    && self.lacks_other_items(&execution)
            };
            let falls_short = end.is_done && (self.is_left_undone(&execution) || hides_item());
            sets_status = execution.time() >= job.status_time && !falls_short;
            end.is_done &= !falls_short;
            end.is_recovery &= sets_status;
            // The nodes that it has left out have still failed.
            let is_partial =
                execution.course.request.as_ref().is_some_and(|it| !it.nodes.is_empty());
            for_children.failed += u32::from(falls_short && is_partial);
            note_rerun(turn, &mut job, &execution, (sets_status, end.is_done));
        }
        if sets_status {
            (job.status, job.last_group) = (end.status, Some(group));
            self.count_failures(&mut job, &execution, end.outcome);
            if self.level >= Level::VERDICTS {
                job.status_time = job.scheduled_time_of(&execution);
            }
        }
        if !(sets_status && self.pause_if_failing(turn, &mut job, &execution, end.outcome)) {
            self.notice_end(turn.stamp, &job, end, &execution);
        }
        if self.level >= Level::VERDICTS && for_children.failed > 0 {
            self.runs.keep_results(&execution.job, for_children);
        }
        self.settle(turn, job, sets_status);
        self.follow(turn, &execution, for_children);
    }

    /// Returns whether the run that `last` has ended was lost on a node or in a step.
    fn has_lost_work(&mut self, turn: &mut Turn, last: &Execution) -> bool {
        self.book_records(turn);
        self.level >= Level::MISSING_WORK
            && (last.course.workflow.as_ref().is_some_and(|it| it.lost_steps().next().is_some())
                || self.alerts.accounts().get(&last.job).is_some_and(|it| it.has_lost_node(last)))
    }

    /// Returns whether the scheduled time of a run is known to be undone.
    fn is_left_undone(&self, execution: &Execution) -> bool {
        self.account_of(execution)
            .map_or(execution.follows_variant(), |account| !account.verdict().is_success())
    }

    /// Returns whether a rerun is known not to count for its time. Then neither do its children.
    pub(super) fn is_variant(&self, execution: &Execution) -> bool {
        let differs = || {
            self.account_of(execution).is_some_and(|account| {
                !account.counts_by_rules(execution, self.level >= Level::MARKED_STEPS)
                    && !account.verdict().is_success()
            })
        };
        execution.follows_variant() || (execution.is_rerun() && differs())
    }

    fn account_of(&self, execution: &Execution) -> Option<&Account> {
        self.recent_account(&execution.job, execution.time())
    }

    /// Adds the run that `last` has ended to its account. Returns its result on all nodes.
    fn book_run(&mut self, turn: &mut Turn, last: &Execution) -> Outcome {
        self.book_records(turn);
        let Some(verdict) =
            self.alerts.accounts().get(&last.job).and_then(|it| it.verdict_of_run(last))
        else {
            return last.outcome;
        };
        self.alerts.edit_accounts(&last.job, |it| it.close(|run| run == last.group));
        let outcomes = [
            (Verdict::OnTime, Outcome::Succeeded),
            (Verdict::Lost, Outcome::Lost),
            (Verdict::Cancelled, Outcome::Cancelled),
        ];
        outcomes.into_iter().find(|it| it.0 == verdict).map_or(Outcome::Failed, |it| it.1)
    }

    /// Passes the new records of this entry to the accounts of their jobs.
    pub(super) fn book_records(&mut self, turn: &mut Turn) {
        if self.level < Level::VERDICTS {
            return;
        }
        for change in turn.changes.iter().skip(turn.booked) {
            match change {
                Change::Put(execution) if execution.course.step.is_none() => {
                    if let Some(job) = self.catalog.jobs().get(&execution.job)
                        && job.created == execution.job_created
                        && self.alerts.book(job, execution, turn.stamp, self.level)
                    {
                        turn.accounts.insert(execution.job.clone());
                    }
                }
                Change::Forget(job) => self.alerts.edit_accounts(job, |it| it.clear()),
                Change::Put(_) | Change::Did(_) | Change::Rename { .. } => {}
            }
        }
        turn.booked = turn.changes.len();
    }

    /// Brings the accounts, and what problems say about them, up to date at the end of an entry.
    pub(super) fn close_accounts(&mut self, turn: &mut Turn) {
        self.book_records(turn);
        let now = self.problem_expiry_time(turn);
        for job in &turn.accounts {
            self.alerts.edit_accounts(job, |accounts| {
                accounts.close(|run| !self.runs.groups().contains_key(&run));
                accounts.trim(now);
            });
            self.alerts.update_arrears(job);
        }
    }
}

/// Notes what the rest of the entry needs to know of a rerun, before that changes the job's status.
fn note_rerun(
    turn: &mut Turn,
    job: &mut Job,
    execution: &Execution,
    (sets_status, is_done): (bool, bool),
) {
    let is_awaited = match execution.time() == job.status_time {
        true => job.status != JobStatus::Success,
        // The cursor of a job without scheduled times only says when it was saved.
        false => execution.time() >= job.cursor || (job.next.is_none() && !job.spec.is_child()),
    };
    if sets_status && is_awaited {
        turn.repairs.insert(execution.group);
    }
    if is_done {
        turn.done_reruns.insert(execution.group);
    }
    // A mark as done ends at once, so no run has waited for it.
    let has_lasted = execution.ready_at().max(execution.due) < turn.stamp;
    if job.spec.concurrency != Concurrency::Allow && has_lasted {
        job.recent.edit(|recent| recent.rerun_ended_at = Some(turn.stamp));
    }
}
