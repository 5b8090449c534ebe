//! Backfills in the replicated state.
//!
//! The entry that ends a run of a backfill also creates the next one, so no leader is needed to
//! keep it going.
//!
//! **Invariants**
//! - A backfill belongs to an existing job, and never changes the job's scheduled times.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::turn::{Cause, Turn};
use crate::id::{ExecutionId, JobName};
use crate::jobs::backfill::{
    ALL_TIMES_MAX, AT_ONCE_MAX, BACKFILLS_MAX, Backfill, BackfillStatus, BackfillTimes, ChildRuns,
    FAILURES_IN_ROW_MAX,
};
use crate::jobs::execution::{Execution, Outcome, Trigger};
use crate::jobs::job::{Concurrency, Job};
use crate::jobs::notifications::Occasion;
use crate::jobs::run_details::RunRequest;
use crate::state::State;
use crate::state::command_result::{Applied, Fate, Reject, Rows};
use crate::state::level::Level;
use crate::state::run_command::BackfillChange;
use crate::time::Wall;

impl State {
    pub(super) fn begin_backfill(
        &mut self,
        turn: &mut Turn,
        plan: &BackfillTimes,
    ) -> Result<Applied, Reject> {
        if self.backfill_of(&plan.job).is_some_and(|it| it.is_busy()) {
            return Err(Reject::BackfillIsActive);
        }
        self.check_plan(plan)?;
        let id = turn.draw_id();
        let backfill = Backfill::new(id, plan, turn.stamp);
        self.flows.store_backfill(Arc::new(backfill));
        turn.stirred.insert(plan.job.clone());
        Ok(Applied::Claimed(vec![Ok(Rows { first: id, count: 0, fate: Fate::Starts })]))
    }

    /// Checks that a plan is for the present definition of its job, and that there is room for it.
    fn check_plan(&self, plan: &BackfillTimes) -> Result<(), Reject> {
        let job = self.job(&plan.job).ok_or(Reject::JobNotFound)?;
        if job.revision != plan.revision {
            return Err(Reject::StaleRevision(job.revision));
        }
        let others =
            || self.backfills().filter(|it| !it.status.has_ended() && it.plan.job != plan.job);
        let times: usize = others().map(|it| it.plan.times.len()).sum();
        match others().count() >= BACKFILLS_MAX || times + plan.times.len() > ALL_TIMES_MAX {
            true => Err(Reject::TooManyBackfills),
            false => Ok(()),
        }
    }

    pub(super) fn change_backfill(
        &mut self,
        turn: &mut Turn,
        (job, id): (&JobName, ExecutionId),
        change: &BackfillChange,
    ) -> Result<Applied, Reject> {
        let found = self.backfill_of(job).filter(|it| it.id == id).ok_or(Reject::RuleNotFound)?;
        let mut backfill = Backfill::clone(found);
        if backfill.status.has_ended() {
            return Err(Reject::BackfillHasEnded);
        }
        let mut cancelled = BTreeSet::new();
        match change {
            BackfillChange::Pause => {
                (backfill.status, backfill.reason) =
                    (BackfillStatus::Paused, "paused by a client".into());
            }
            BackfillChange::Resume(position, plan) => {
                // Another resume begins to count anew, so the position alone can be outdated.
                let is_past = |(first, reached): (&Wall, Wall)| match plan.options.is_newest_first {
                    true => *first >= reached,
                    false => *first <= reached,
                };
                let repeats = plan.times.first().zip(backfill.reached).is_some_and(is_past);
                if *position != backfill.position || repeats || plan.job != *job {
                    return Err(Reject::Changed);
                }
                self.check_plan(plan)?;
                let done = backfill.total.saturating_sub(backfill.remaining().len() as u64);
                backfill.total = done + plan.times.len() as u64;
                (backfill.plan, backfill.position, backfill.failed_in_row) = (plan.clone(), 0, 0);
                (backfill.status, backfill.reason) = (BackfillStatus::Running, String::new());
            }
            BackfillChange::Cancel => {
                end(&mut backfill, BackfillStatus::Cancelled, turn.stamp);
                backfill.reason = "cancelled by a client".to_owned();
                cancelled.extend(backfill.active.iter().copied().chain(backfill.child_runs()));
                cancelled.iter().for_each(|run| backfill.count_child(*run, false));
                self.count_followed_times(&mut backfill);
            }
        }
        self.flows.store_backfill(Arc::new(backfill));
        turn.stirred.insert(job.clone());
        // The executions of a run have no lower ids than the run.
        let rows = cancelled.first().into_iter().flat_map(|first| self.runs.open().range(first..));
        let rows = rows.map(|(_, row)| row);
        for row in rows.filter(|it| cancelled.contains(&it.group)).cloned().collect::<Vec<_>>() {
            self.cancel_row(turn, &row, "its backfill was cancelled");
        }
        Ok(Applied::SettingsChanged)
    }

    /// Notes the end of a run. Returns whether its children follow it.
    pub(super) fn end_for_backfill(
        &mut self,
        turn: &mut Turn,
        record: &Execution,
        has_succeeded: bool,
    ) -> bool {
        let is_its = |it: &&Arc<Backfill>| it.active.contains(&record.group);
        if let Some(backfill) = self.backfill_of(&record.job).filter(is_its) {
            let mut backfill = Backfill::clone(backfill);
            backfill.active.remove(&record.group);
            backfill.last_run = Some(record.id);
            let waits = backfill.plan.options.has_children && !backfill.status.has_ended();
            if waits && self.level >= Level::RERUNS {
                let children = ChildRuns::new(record.time(), BTreeSet::new(), has_succeeded);
                backfill.followed.insert(record.group, children);
            } else {
                backfill.count(record.time(), has_succeeded);
            }
            self.flows.store_backfill(Arc::new(backfill));
            turn.stirred.insert(record.job.clone());
        }
        self.end_child_of_backfill(record, has_succeeded);
        !record.course.request.as_ref().is_some_and(|request| request.is_without_children)
    }

    /// Creates the next runs of the backfills whose jobs this entry has touched.
    pub(super) fn advance_backfills(&mut self, turn: &mut Turn) {
        // The children of the runs that have ended are decided first, and this is called again.
        if self.level >= Level::RERUNS && !turn.ends.is_empty() && !self.flows.children().is_empty()
        {
            return;
        }
        while let Some(name) = turn.stirred.pop_first() {
            let is_on = |it: &&Arc<Backfill>| !it.status.has_ended();
            let (Some(job), Some(backfill)) =
                (self.job(&name), self.backfill_of(&name).filter(is_on))
            else {
                continue;
            };
            let (job, mut backfill) = (Arc::clone(job), Backfill::clone(backfill));
            let before = backfill.status;
            self.count_followed_times(&mut backfill);
            self.open_next(turn, &job, &mut backfill);
            if backfill.remaining().is_empty() && backfill.times_in_progress() == 0 {
                end(&mut backfill, BackfillStatus::Done, turn.stamp);
            }
            if backfill.status != before {
                self.notice_backfill(turn, &job, &backfill);
            }
            self.flows.store_backfill(Arc::new(backfill));
        }
    }

    /// Creates runs until the backfill has as many as it may, or pauses it.
    fn open_next(&mut self, turn: &mut Turn, job: &Job, backfill: &mut Backfill) {
        let options = backfill.plan.options.clone();
        let is_alone = job.spec.concurrency != Concurrency::Allow;
        while let (BackfillStatus::Running, Some(&time)) =
            (backfill.status, backfill.remaining().first())
        {
            if job.revision != backfill.plan.revision {
                (backfill.status, backfill.reason) =
                    (BackfillStatus::Paused, "the job was changed".into());
            } else if backfill.failed_in_row >= FAILURES_IN_ROW_MAX {
                backfill.status = BackfillStatus::Paused;
                backfill.reason = format!("{FAILURES_IN_ROW_MAX} runs in a row have failed");
            }
            // Regular runs go first.
            let is_full = backfill.times_in_progress()
                >= options.at_once.clamp(1, AT_ONCE_MAX) as usize
                || (is_alone && self.open_of(job).next().is_some());
            if is_full || backfill.status != BackfillStatus::Running {
                return;
            }
            backfill.position += 1;
            backfill.reached = Some(time);
            if self.open_of(job).any(|other| other.time() == time) {
                backfill.left_out += 1;
                continue;
            }
            let mut request = RunRequest::default();
            request.time = Some(time);
            request.params = options.params.clone();
            request.backfill = Some(backfill.id);
            request.is_by_present_schedule = self.level >= Level::VERDICTS;
            request.is_without_children = !options.has_children;
            let cause = Cause { request: Some(Arc::new(request)), ..Cause::default() };
            match self.open_waiting(turn, job, Trigger::Manual, turn.stamp, cause) {
                Rows { fate: Fate::Ends, .. } => backfill.count(time, false),
                Rows { first, .. } => drop(backfill.active.insert(first)),
            }
        }
    }

    /// Adds the one notification of a backfill that has ended or paused itself.
    fn notice_backfill(&mut self, turn: &Turn, job: &Job, backfill: &Backfill) {
        let is_done = backfill.status == BackfillStatus::Done;
        let id = backfill.last_run.unwrap_or(backfill.id);
        let mut record = turn.new_row(job, id, Trigger::Manual, backfill.created_at);
        let state = if is_done {
            "has ended".to_owned()
        } else {
            format!("is paused, since {}", backfill.reason)
        };
        record.reason = format!("backfill {} {state}: {}", backfill.id, backfill.progress());
        // Its alert is resolved when the last failed time is made up, or the job succeeds.
        let failed = backfill.failed_times.iter().max().copied();
        Arc::make_mut(record.course.request.get_or_insert_default()).time =
            failed.or(Some(backfill.plan.options.from));
        let is_good = is_done && backfill.failed == 0;
        record.outcome = if is_good { Outcome::Succeeded } else { Outcome::Failed };
        let occasion = if is_good { Occasion::Success } else { Occasion::Failure };
        self.notice(turn.stamp, &job.spec, &record, &[occasion]);
    }
}

fn end(backfill: &mut Backfill, status: BackfillStatus, now: Wall) {
    (backfill.status, backfill.ended_at) = (status, Some(now));
    (backfill.plan.times, backfill.position) = (Arc::default(), 0);
    backfill.reason.clear();
}
