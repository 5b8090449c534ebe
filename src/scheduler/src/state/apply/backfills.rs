//! Backfills in the replicated state.
//!
//! The entry that ends a run of a backfill also creates the next one, so no leader is needed to
//! keep it going.
//!
//! **Invariants**
//! - A backfill belongs to an existing job, and never changes the job's scheduled times.

use std::collections::BTreeSet;
use std::slice;
use std::sync::Arc;

use super::turn::Turn;
use crate::codec::encode;
use crate::id::{ExecutionId, JobName, LogIndex};
use crate::model::backfill::{
    ALL_TIMES_MAX, AT_ONCE_MAX, BACKFILLS_MAX, Backfill, BackfillStatus, BackfillTimes, ChildRuns,
    FAILURES_IN_ROW_MAX,
};
use crate::model::execution::{Execution, Outcome, Trigger};
use crate::model::job::{Concurrency, Job};
use crate::model::notifications::Occasion;
use crate::model::rerun::{PlannedRun, RerunPart};
use crate::state::State;
use crate::state::command_result::{Applied, Fate, Reject, Rows};
use crate::state::level::Level;
use crate::state::run_command::BackfillChange;
use crate::time::Wall;
use crate::verdict::may_have_effect;

impl State {
    /// Begins a backfill for each plan, or none. The result has the id of the first.
    pub(super) fn begin_backfills(
        &mut self,
        turn: &mut Turn,
        plans: Vec<(&BackfillTimes, Option<RerunPart>)>,
    ) -> Result<Applied, Reject> {
        for (plan, _) in &plans {
            if self.backfill_of(&plan.job).is_some_and(|it| it.is_busy()) {
                return Err(Reject::BackfillIsActive);
            }
            self.check_revision(plan)?;
        }
        let times = plans.iter().map(|(plan, part)| weight(plan, part.as_ref())).sum();
        self.check_room((plans.len(), times), None)?;
        let first = turn.next_id();
        for (plan, part) in plans {
            let mut backfill = Backfill::new(turn.draw_id(), plan, turn.stamp);
            backfill.rerun = part;
            self.flows.store_backfill(Arc::new(backfill));
            turn.backfills_to_advance.insert(plan.job.clone());
        }
        Ok(Applied::Claimed(vec![Ok(Rows { first, count: 0, fate: Fate::Starts })]))
    }

    /// Checks that a plan is for the present definition of its job, and for its present results.
    fn check_revision(&self, plan: &BackfillTimes) -> Result<(), Reject> {
        let job = self.job(&plan.job).ok_or(Reject::JobNotFound)?;
        let is_outdated = |at: LogIndex| {
            let (jobs, times) = (slice::from_ref(&plan.job), plan.times.iter().copied());
            self.flows.is_amended(&plan.job, at)
                || self.is_cleared_after(&plan.job, at)
                || (plan.options.has_children && self.has_changed_children(jobs, times, at))
        };
        if job.revision != plan.revision {
            Err(Reject::StaleRevision(job.revision))
        } else if plan.read_at.is_some_and(is_outdated) {
            Err(Reject::Changed)
        } else {
            Ok(())
        }
    }

    /// Checks that there is room for this number of backfills and times, in place of `replaced`.
    fn check_room(
        &self,
        (count, times): (usize, usize),
        replaced: Option<ExecutionId>,
    ) -> Result<(), Reject> {
        let others =
            || self.backfills().filter(|it| !it.status.has_ended() && Some(it.id) != replaced);
        let held: usize = others().map(|it| weight(&it.plan, it.rerun.as_ref())).sum();
        match others().count() + count > BACKFILLS_MAX || held + times > ALL_TIMES_MAX {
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
            BackfillChange::Pause | BackfillChange::Resume(..) if backfill.rerun.is_some() => {
                return Err(Reject::PartOfRerun);
            }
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
                self.check_revision(plan)?;
                self.check_room((1, weight(plan, None)), Some(id))?;
                let done = backfill.total.saturating_sub(backfill.remaining().len() as u64);
                backfill.overtaken.clear();
                backfill.spared.clear();
                backfill.total = done + plan.times.len() as u64;
                (backfill.plan, backfill.position, backfill.failed_in_row) = (plan.clone(), 0, 0);
                (backfill.status, backfill.reason) = (BackfillStatus::Running, String::new());
            }
            BackfillChange::Cancel => {
                turn.reruns.extend(backfill.rerun_id());
                backfill.end(BackfillStatus::Cancelled, turn.stamp);
                backfill.reason = "cancelled by a client".to_owned();
                cancelled.extend(backfill.active.iter().copied().chain(backfill.child_runs()));
                cancelled.iter().for_each(|run| backfill.count_child(*run, false));
                self.count_followed_times(&mut backfill);
            }
        }
        self.flows.store_backfill(Arc::new(backfill));
        turn.backfills_to_advance.insert(job.clone());
        // The executions of a run have no lower ids than the run.
        let rows = cancelled.first().into_iter().flat_map(|first| self.runs.open().range(*first..));
        let rows = rows.map(|(_, execution)| execution);
        for execution in
            rows.filter(|it| cancelled.contains(&it.group)).cloned().collect::<Vec<_>>()
        {
            self.cancel_row(turn, &execution, "its backfill was cancelled");
        }
        Ok(Applied::SettingsChanged)
    }

    /// Notes the end of a run. Returns whether its children follow it.
    pub(super) fn end_for_backfill(
        &mut self,
        turn: &mut Turn,
        execution: &Execution,
        has_succeeded: bool,
    ) -> bool {
        let is_its = |it: &&Arc<Backfill>| it.active.contains(&execution.group);
        if let Some(backfill) = self.backfill_of(&execution.job).filter(is_its) {
            let mut backfill = Backfill::clone(backfill);
            backfill.active.remove(&execution.group);
            backfill.last_run = Some(execution.id);
            let waits = backfill.plan.options.has_children && !backfill.status.has_ended();
            if waits && self.level >= Level::RERUNS {
                let children = ChildRuns::new(execution.time(), BTreeSet::new(), has_succeeded);
                backfill.followed.insert(execution.group, children);
            } else {
                backfill.count(execution.time(), has_succeeded);
            }
            let (rerun, planned) =
                (backfill.rerun_id(), backfill.take_planned_run(execution.time()));
            if planned.as_ref().is_some_and(|it| it.is_partial) {
                backfill.reason = "other nodes are still missing".to_owned();
            }
            self.flows.store_backfill(Arc::new(backfill));
            turn.backfills_to_advance.insert(execution.job.clone());
            turn.reruns.extend(rerun);
            if let Some((rerun, planned)) = rerun.zip(planned) {
                return has_succeeded
                    && !planned.is_partial
                    && self.follow_planned(turn, rerun, &planned, execution);
            }
        }
        self.end_child_of_backfill(execution, has_succeeded);
        !execution
            .course
            .request
            .as_ref()
            .is_some_and(|it| it.is_without_children || it.rerun.is_some())
    }

    /// Creates the next runs of the backfills whose jobs this entry has touched.
    pub(super) fn advance_backfills(&mut self, turn: &mut Turn) {
        // The children of the runs that have ended are decided first, and this is called again.
        if self.level >= Level::RERUNS && !turn.ends.is_empty() && !self.flows.children().is_empty()
        {
            return;
        }
        loop {
            self.note_amendments(turn);
            if let Some(name) = turn.backfills_to_advance.pop_first() {
                let active = self.backfill_of(&name).filter(|it| !it.status.has_ended());
                let rerun = active.and_then(|it| it.rerun_id());
                turn.reruns.extend(rerun);
                // The parts of a rerun share its room, which `advance_rerun` gives out.
                let mut room = if rerun.is_some() { 0 } else { usize::MAX };
                self.advance_backfill(turn, &name, &mut room);
            } else if let Some(rerun) = turn.reruns.pop_first() {
                self.advance_rerun(turn, rerun);
            } else {
                return;
            }
        }
    }

    /// Lets the backfill of a job create up to `room` runs, and ends it if it is done.
    pub(super) fn advance_backfill(&mut self, turn: &mut Turn, name: &JobName, room: &mut usize) {
        let is_on = |it: &&Arc<Backfill>| !it.status.has_ended();
        let (Some(job), Some(backfill)) = (self.job(name), self.backfill_of(name).filter(is_on))
        else {
            return;
        };
        let (job, mut backfill) = (Arc::clone(job), Backfill::clone(backfill));
        let before = backfill.status;
        self.count_followed_times(&mut backfill);
        self.open_next(turn, &job, &mut backfill, room);
        if backfill.remaining().is_empty() && backfill.times_in_progress() == 0 {
            backfill.end(BackfillStatus::Done, turn.stamp);
        }
        // Runs that a rerun has left out are neither a success nor a new failure.
        let is_complete = backfill.left_out == 0 && backfill.reason.is_empty();
        let is_news = backfill.rerun.is_none() || backfill.failed > 0 || is_complete;
        if backfill.status != before && is_news {
            self.notice_backfill(turn, &job, &backfill);
        }
        self.flows.store_backfill(Arc::new(backfill));
    }

    /// Creates runs until the backfill has as many as it may, or stops it.
    fn open_next(&mut self, turn: &mut Turn, job: &Job, backfill: &mut Backfill, room: &mut usize) {
        let at_once = backfill.plan.options.at_once.clamp(1, AT_ONCE_MAX) as usize;
        let at_once = if job.spec.rules().depends_on_past { 1 } else { at_once };
        let is_alone = job.spec.concurrency != Concurrency::Allow;
        while let (BackfillStatus::Running, Some(&time)) =
            (backfill.status, backfill.remaining().first())
        {
            if let Some(reason) = self.reason_to_stop(job, backfill) {
                return backfill.stop(reason);
            }
            // Regular runs go first.
            let is_full = *room == 0
                || backfill.times_in_progress() >= at_once
                || (is_alone && self.open_of(job).next().is_some());
            if is_full || backfill.rerun.as_ref().is_some_and(|it| self.awaits_parent(it, time)) {
                return;
            }
            backfill.position += 1;
            backfill.reached = Some(time);
            match self.open_for(turn, job, backfill, time) {
                None => backfill.left_out += 1,
                Some(Rows { fate: Fate::Ends, .. }) => backfill.count(time, false),
                Some(Rows { first, .. }) => {
                    backfill.active.insert(first);
                    *room -= 1;
                    continue;
                }
            }
            backfill.take_planned_run(time);
        }
    }

    fn reason_to_stop(&self, job: &Job, backfill: &Backfill) -> Option<String> {
        if job.revision != backfill.plan.revision {
            Some("the job was changed".to_owned())
        } else if backfill.failed_in_row >= FAILURES_IN_ROW_MAX {
            Some(format!("{FAILURES_IN_ROW_MAX} runs in a row have failed"))
        } else if backfill.failed_in_row > 0 && job.spec.rules().depends_on_past {
            Some("a run has failed, and the job has depends_on_past".to_owned())
        } else if backfill.rerun.is_some() && self.pauses().of(&job.spec).is_some() {
            // Its run would wait, and take the room of the other jobs.
            Some("the job was paused".to_owned())
        } else {
            None
        }
    }

    /// Creates the run of a backfill for one time. `None` if that time is left out.
    fn open_for(
        &mut self,
        turn: &mut Turn,
        job: &Job,
        backfill: &mut Backfill,
        time: Wall,
    ) -> Option<Rows> {
        if backfill.overtaken.remove(&time) || self.is_at_work(job, time) {
            return None;
        }
        if backfill.rerun.is_some() {
            let planned = Arc::clone(backfill.planned_run(time)?);
            return self.open_planned(turn, job, backfill, &planned);
        }
        let (options, mut planned) = (&backfill.plan.options, PlannedRun::default());
        match backfill.plan.rests.get(&time) {
            Some(rest) => planned.clone_from(rest),
            None => planned.request.params = options.params.clone(),
        }
        let request = &mut planned.request;
        (request.time, request.backfill) = (Some(time), Some(backfill.id));
        request.is_by_present_schedule = self.level >= Level::VERDICTS;
        request.is_without_children = !options.has_children;
        self.open_planned(turn, job, backfill, &planned)
    }

    /// Keeps a backfill from a time for which another run has done work since its plan.
    pub(super) fn overtake_backfill(&mut self, execution: &Execution) -> Option<()> {
        let time = execution.time();
        // One that repeats all work has only the consent for finished work.
        let is_unagreed_loss = |backfill: &Backfill| {
            let round = execution.course.workflow.as_ref();
            self.level >= Level::RECORDED_WORK
                && !backfill.plan.options.includes_lost
                && (execution.outcome == Outcome::Lost
                    || round.is_some_and(|it| it.lost_steps().next().is_some()))
        };
        let backfill = self.backfill_of(&execution.job);
        let backfill = backfill.filter(|it| it.plan.read_at.is_some() || is_unagreed_loss(it))?;
        let mut params = execution.course.request.iter().flat_map(|it| &it.params);
        let is_same_work = execution.course.with.is_none()
            && params.all(|(name, it)| {
                backfill.plan.options.params.get(name).is_none_or(|own| own == it)
            });
        let is_outdated =
            backfill.plan.rests.contains_key(&time) || (is_same_work && may_have_effect(execution));
        let mut backfill =
            (is_outdated && backfill.has_remaining(time)).then(|| Backfill::clone(backfill))?;
        backfill.overtaken.insert(time);
        self.flows.store_backfill(Arc::new(backfill));
        Some(())
    }

    /// Adds the one notification of a backfill that has ended or paused itself.
    fn notice_backfill(&mut self, turn: &Turn, job: &Job, backfill: &Backfill) {
        let is_done = backfill.status == BackfillStatus::Done;
        let id = backfill.last_run.unwrap_or(backfill.id);
        let mut execution = turn.new_row(job, id, Trigger::Manual, backfill.created_at);
        let state = if is_done {
            "has ended".to_owned()
        } else {
            format!("is paused, since {}", backfill.reason)
        };
        let (kind, id) = backfill.name();
        execution.reason = format!("{kind} {id} {state}: {}", backfill.progress());
        // Its alert is resolved when the last failed time is made up, or the job succeeds.
        let failed = backfill.failed_times.iter().max().copied();
        Arc::make_mut(execution.course.request.get_or_insert_default()).time =
            failed.or(Some(backfill.plan.options.from));
        let is_good = is_done && backfill.failed == 0;
        execution.outcome = if is_good { Outcome::Succeeded } else { Outcome::Failed };
        let occasion = if is_good { Occasion::Success } else { Occasion::Failure };
        self.notice(turn.stamp, &job.spec, &execution, &[occasion]);
    }
}

/// Returns the memory that a backfill takes, as a number of scheduled times.
fn weight(plan: &BackfillTimes, part: Option<&RerunPart>) -> usize {
    plan.times.len()
        + part.map_or_else(|| encode(&plan.rests).len(), |part| part.len) / size_of::<Wall>()
}
