//! Commands that change jobs: their definitions, their history and their counters.
//!
//! **Invariants**
//! - If a change of a job cancels a scheduled time that was already due, the history gets a
//!   `missed` record for it, or a `skipped` one if a lost cluster may have run it.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::turn::Turn;
use crate::history::change::Change;
use crate::id::{JobName, Revision};
use crate::model::definitions::{Definition, Edit};
use crate::model::execution::{Execution, Outcome, Trigger};
use crate::model::job::{Job, JobSpec};
use crate::model::late_times::Span;
use crate::model::pause_scope::Scope;
use crate::model::run_status::JobStatus;
use crate::model::served_times::Served;
use crate::state::State;
use crate::state::catalog::job_times::is_interval;
use crate::state::command::{Counts, Timing};
use crate::state::command_result::{Applied, Reject};
use crate::state::level::Level;
use crate::state::queries::teams::detached;
use crate::state::queries::workflows::ParentError;
use crate::time::Wall;

/// Commands that change job definitions.
impl State {
    pub(super) fn put_job(
        &mut self,
        turn: &mut Turn,
        spec: &Arc<JobSpec>,
        timing: Timing,
    ) -> Result<Applied, Reject> {
        self.check_parents(spec).map_err(|error| match error {
            ParentError::NotFound(_) => Reject::ParentNotFound,
            ParentError::Circle(_) => Reject::Circle,
        })?;
        if !turn.defers_quotas() && self.call_cycle(spec).is_some() {
            return Err(Reject::Circle);
        }
        if spec.rules().calendars.iter().any(|name| !self.catalog.calendars().contains_key(name)) {
            return Err(Reject::RuleNotFound);
        }
        let spec = &self.catalog.share(spec);
        let Some(old) = self.job(&spec.name).cloned() else {
            if !turn.defers_quotas() {
                self.check_job_quota(&spec.name)?;
            }
            let mut job = Job::new(Arc::clone(spec), turn.index, turn.stamp);
            job.anchor = timing.anchor;
            if !is_interval(spec, self.level) {
                self.incidents.past_times.return_periods(&mut job);
            }
            retime(&mut job, turn, timing);
            let job = Arc::new(job);
            self.store_job(turn, Arc::clone(&job));
            self.spare_new_child(turn, None, spec);
            return Ok(Applied::Put { job, created: true });
        };
        if old.spec == *spec {
            return Ok(Applied::Put { job: old, created: false });
        }
        let job = self.replace_job(turn, &old, spec, timing);
        self.spare_new_child(turn, Some(&*old.spec), spec);
        self.unshare(turn, &old.spec, spec);
        Ok(Applied::Put { job, created: false })
    }

    /// Gives a job another definition.
    pub(super) fn replace_job(
        &mut self,
        turn: &mut Turn,
        old: &Job,
        spec: &Arc<JobSpec>,
        timing: Timing,
    ) -> Arc<Job> {
        debug_assert_eq!(old.spec.name, spec.name);
        let same_schedule = old.spec.has_schedule_of(spec);
        let keeps_next = old.spec.has_times_of(spec) && !old.spec.disabled && !spec.disabled;
        let mut job = Job { spec: Arc::clone(spec), revision: turn.revision(), ..old.clone() };
        if self.level >= Level::VERDICTS {
            // A schedule that has given a backfill its times counts as one that has been due.
            let backfill = self.backfill_of(&spec.name).filter(|it| {
                self.level >= Level::RECORDED_WORK && it.ended_at.is_none_or(|at| at >= old.anchor)
            });
            let used = backfill.map(|_| Job { cursor: turn.stamp, ..old.clone() });
            job.remember_schedule(used.as_ref().unwrap_or(old), turn.stamp);
        }
        if self.level >= Level::RECORDED_WORK {
            job.remember_zone(old, turn.stamp);
            self.keep_lost_days(old, spec);
        }
        if !same_schedule {
            job.anchor = timing.anchor;
            self.carry_over_times(old, &mut job);
        }
        if !keeps_next {
            miss_overdue(self, turn, old);
            retime(&mut job, turn, timing);
        }
        let job = Arc::new(job);
        self.store_job(turn, Arc::clone(&job));
        job
    }

    /// Keeps the times that have run as `old` from running again, when `job` has a new schedule.
    fn carry_over_times(&mut self, old: &Job, job: &mut Job) {
        if self.level < Level::KEPT_TIMES {
            job.served = Served::nothing(job.cursor);
            return;
        }
        self.keep_single_times(old);
        if is_interval(&job.spec, self.level) {
            if !is_interval(&old.spec, self.level) {
                self.incidents.past_times.keep_periods(old);
            }
            // An interval counts from now, so none of its times has run.
            job.served = Served::nothing(job.cursor);
        } else {
            self.incidents.past_times.return_periods(job);
        }
    }

    pub(super) fn delete_job(
        &mut self,
        turn: &mut Turn,
        name: &JobName,
    ) -> Result<Applied, Reject> {
        if self.own_children(turn.restricted_role(), name).next().is_some() {
            return Err(Reject::HasChildren);
        }
        self.check_idle(name)?;
        self.detach(turn, name, self.children_of(name).cloned().collect(), "was deleted");
        self.forget_job(turn, name).map(Applied::Deleted).ok_or(Reject::JobNotFound)
    }

    /// Checks that a job has no active run with steps, which would stop halfway without its job.
    pub(super) fn check_idle(&self, name: &JobName) -> Result<(), Reject> {
        match self.job(name).is_some_and(|job| self.active_runs(job).next().is_some()) {
            true => Err(Reject::RunIsActive),
            false => Ok(()),
        }
    }

    /// Deletes a job with its history and its executions that have no node yet.
    pub(super) fn forget_job(&mut self, turn: &mut Turn, name: &JobName) -> Option<Arc<Job>> {
        // The audit log gets the pause, so that an undo does not bring the job back without it.
        let pause = self.item(&Definition::Pause(Scope::Job(name.clone()), None));
        if pause.definition.exists() && self.level >= Level::TRANSACTIONS {
            let ended = pause.definition.clone().deleted().into();
            turn.edits.push(Edit::new(pause, ended));
        }
        turn.replace_source(name, self.source(name).cloned());
        let accounts = self.alerts.accounts().get(name).cloned();
        let job = self.remove_job(turn, name)?;
        self.keep_name_in_gaps(turn, &job);
        self.release_alerts(turn.stamp, name, None);
        let waits = |execution: &&Arc<Execution>| execution.outcome == Outcome::Waiting;
        let waiting: Vec<Arc<Execution>> = self.open_of(&job).filter(waits).cloned().collect();
        for execution in waiting {
            self.remove_open(turn, execution.id);
            self.leave_group(&execution);
        }
        if self.level >= Level::KEPT_TIMES && !job.spec.ephemeral {
            let retimed = self.catalog.retimed(&job);
            let last = retimed.as_ref().unwrap_or(&job);
            self.incidents.past_times.keep_periods(last);
            let times = self.done_single_times_by(last, accounts.as_deref());
            self.incidents.past_times.keep_single_times(last, &times);
        }
        if !job.spec.ephemeral {
            self.note_cleared(turn, name);
        }
        self.forget_ended(turn, name);
        Some(job)
    }

    pub(super) fn keep_single_times(&mut self, job: &Job) {
        let times = self.done_single_times(job);
        self.incidents.past_times.keep_single_times(job, &times);
    }

    /// Remembers the times of `@at` and `@after` that this entry has brought from a backup.
    pub(super) fn restore_single_times(&mut self, turn: &Turn) {
        if self.level < Level::KEPT_TIMES {
            return;
        }
        for Edit { after, progress, .. } in &turn.edits {
            if let (Definition::Job(name, _), Some(progress)) = (&after.definition, progress) {
                self.incidents.past_times.restore_single_times(name, &progress.past_times);
            }
        }
    }

    pub(super) fn toggle_job(
        &mut self,
        turn: &mut Turn,
        name: &JobName,
        revision: Revision,
        next: Option<Wall>,
    ) -> Result<Applied, Reject> {
        let old = self.job(name).cloned().ok_or(Reject::JobNotFound)?;
        if old.revision != revision {
            return Err(Reject::StaleRevision(old.revision));
        }
        let spec = JobSpec { disabled: !old.spec.disabled, ..(*old.spec).clone() };
        let mut job = Job { spec: Arc::new(spec), revision: turn.revision(), ..(*old).clone() };
        miss_overdue(self, turn, &old);
        retime(&mut job, turn, Timing { anchor: old.anchor, next });
        let job = Arc::new(job);
        self.store_job(turn, Arc::clone(&job));
        Ok(Applied::Toggled(job))
    }

    /// Deletes the history of a job. Its status and its open executions stay.
    pub(super) fn forget_runs(
        &mut self,
        turn: &mut Turn,
        name: &JobName,
    ) -> Result<Applied, Reject> {
        let mut job = self.job(name).map(|job| (**job).clone()).ok_or(Reject::JobNotFound)?;
        (job.success_count, job.error_count) = (0, 0);
        (job.last_success, job.last_error) = (None, None);
        if self.level >= Level::CLEARED_HISTORIES {
            self.runs.note_deleted_results(&job);
        }
        let job = Arc::new(job);
        self.store_job(turn, Arc::clone(&job));
        let awaited = self.awaited_lost(&job);
        self.note_cleared(turn, name);
        self.forget_ended(turn, name);
        awaited.into_iter().for_each(|execution| self.store_lost(execution));
        Ok(Applied::Put { job, created: false })
    }

    /// Notes that this entry deletes the history under a name.
    fn note_cleared(&mut self, turn: &Turn, name: &JobName) {
        if self.level >= Level::CLEARED_HISTORIES {
            self.incidents.cleared.note(name, (turn.index, turn.stamp, None), self.catalog.jobs());
        }
    }

    /// Deletes the history of a job, and what is remembered of its lost executions.
    fn forget_ended(&mut self, turn: &mut Turn, name: &JobName) {
        self.forget_lost(name);
        turn.changes.push(Change::Forget(name.clone()));
    }
}

impl State {
    /// Raises the counters of a job to those of another cluster, where these are greater.
    pub(super) fn count_more(
        &mut self,
        turn: &mut Turn,
        name: &JobName,
        counts: Counts,
    ) -> Result<Applied, Reject> {
        let mut job = self.job(name).map(|job| (**job).clone()).ok_or(Reject::JobNotFound)?;
        job.success_count = job.success_count.max(counts.successes);
        job.error_count = job.error_count.max(counts.errors);
        job.last_success = job.last_success.max(counts.last_success);
        job.last_error = job.last_error.max(counts.last_error);
        if self.level >= Level::LOST && job.status == JobStatus::Untriggered {
            job.status = counts.status;
        }
        let job = Arc::new(job);
        self.store_job(turn, Arc::clone(&job));
        Ok(Applied::Put { job, created: false })
    }

    /// Deletes a job and all jobs that depend on it.
    pub(super) fn delete_tree(
        &mut self,
        turn: &mut Turn,
        name: &JobName,
    ) -> Result<Applied, Reject> {
        let root = self.job(name).cloned().ok_or(Reject::JobNotFound)?;
        let tree = self.own_tree(turn.restricted_role(), name);
        tree.iter().try_for_each(|it| self.check_idle(it))?;
        let own: BTreeSet<&JobName> = tree.iter().collect();
        for name in &tree {
            let others = self.children_of(name).filter(|it| !own.contains(it)).cloned().collect();
            self.detach(turn, name, others, "was deleted");
            self.forget_job(turn, name);
        }
        Ok(Applied::Deleted(root))
    }

    /// Lets the children of a job go whose teams it is not shared with any more. A child that the
    /// same change saves is stored as that says.
    fn unshare(&mut self, turn: &mut Turn, old: &JobSpec, new: &JobSpec) {
        let mut children = self.unshared_children(old, new);
        children.retain(|it| turn.edited_children.as_ref().is_none_or(|own| !own.contains(it)));
        self.detach(turn, &new.name, children, "is not shared with its team any more");
    }

    /// Takes `parent` from these jobs. They are disabled, and their history says why.
    fn detach(&mut self, turn: &mut Turn, parent: &JobName, children: Vec<JobName>, why: &str) {
        for child in children {
            self.update_times(&child);
            let Some(old) = self.job(&child).cloned() else { continue };
            let spec = Arc::new(detached(&old.spec, &[parent]));
            let job =
                self.replace_job(turn, &old, &spec, Timing { anchor: turn.stamp, next: None });
            let id = turn.draw_id();
            let mut execution = turn.new_row(&job, id, Trigger::Parent, turn.stamp);
            execution.outcome = Outcome::Missed;
            execution.reason = format!("its parent {parent} {why}, so the job was disabled");
            turn.put_row(execution);
            turn.edits.push(Edit::new(Arc::clone(&old.spec).into(), spec.into()));
        }
    }
}

/// Sets a job's next scheduled time after its schedule changed. Scheduled times up to now do not
/// run.
fn retime(job: &mut Job, turn: &Turn, timing: Timing) {
    job.late.edit(|late| {
        late.spans.clear();
        late.reason.clear();
    });
    if job.spec.disabled {
        job.next = None;
    } else {
        job.anchor = timing.anchor;
        job.next = timing.next;
    }
    if job.cursor < turn.stamp {
        job.served.pass_over(job.cursor, job.cursor, turn.stamp);
        job.cursor = turn.stamp;
    }
    if job.next.is_some_and(|next| job.served.until(next).is_some()) {
        job.ask_next();
    }
}

/// Adds records for the late scheduled times of a changed job, and for one that was due and not
/// yet decided.
fn miss_overdue(state: &State, turn: &mut Turn, old: &Job) {
    for span in &old.late.spans {
        state.pass_changed(turn, old, *span);
    }
    let overdue = old.next.filter(|next| *next > old.cursor && *next <= turn.stamp);
    let overdue = overdue.filter(|due| old.served.until(*due).is_none());
    if let (false, Some(due)) = (old.spec.disabled, overdue) {
        state.pass_changed(turn, old, Span { first: due, last: due, count: 1 });
    }
}
