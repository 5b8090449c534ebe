//! Executions that wait for a node, and cancelled executions.
//!
//! A run that may not start yet gets an execution without a node: because an earlier run of its job
//! goes on, because a [limit](super::limits) is reached, or because it follows a parent job. A
//! retry that may run on another node than the attempt before waits in the same way. The leader
//! looks for nodes and proposes a [`Placement`]; whether the run may start is decided here, from
//! the state alone.
//!
//! **Invariants**
//! - `waiting` holds the open executions with [`Outcome::Waiting`], which are exactly those without
//!   a node.
//! - `expecting` holds the open executions whose job sets times by which they should start or end.

use std::sync::Arc;

use crate::id::ExecutionId;
use crate::jobs::execution::{Execution, Marks, Outcome, RunResult, Trigger};
use crate::jobs::job::{Concurrency, Job};
use crate::jobs::run_status::Group;
use crate::state::State;
use crate::state::command::Placement;
use crate::state::command_result::{Applied, Fate, Reject, Rows};
use crate::state::execution_results::count;
use crate::state::joins::Ending;
use crate::state::level::Level;
use crate::state::limits::OPEN_PER_JOB_MAX;
use crate::state::turn::{Cause, Turn};
use crate::time::Wall;

/// The decision about a run that is about to begin.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Starts,
    Waits,
    /// The run is skipped, for this reason.
    Skipped(String),
}

impl State {
    /// Returns the executions that wait for a node, oldest first.
    pub fn waiting(&self) -> impl Iterator<Item = &Arc<Execution>> {
        self.waiting.iter().filter_map(|id| self.open.get(id))
    }

    /// Returns the open executions that should start or end by a certain time.
    pub fn expecting(&self) -> impl Iterator<Item = &Arc<Execution>> {
        self.expecting.iter().filter_map(|id| self.open.get(id))
    }

    /// Decides whether a new run of a job may start, by pauses, the concurrency policy and limits.
    /// With `concurrency: replace` this cancels the earlier run.
    pub(super) fn judge(&mut self, turn: &mut Turn, job: &Job) -> Verdict {
        if let Some(pause) = self.pauses.of(&job.spec) {
            return Verdict::Skipped(pause.explain());
        }
        let under_way = |state: &Self| state.open_of(job).next().map(|row| row.id);
        match (job.spec.concurrency, under_way(self)) {
            (Concurrency::Allow, _) | (_, None) => {}
            (Concurrency::Forbid, Some(first)) => {
                let reason = format!("concurrency forbid: execution {first} is still open");
                return Verdict::Skipped(reason);
            }
            (Concurrency::Queue, Some(_)) => return Verdict::Waits,
            (Concurrency::Replace, Some(_)) => {
                self.cancel_all(turn, job, "a later run of the job replaces it");
                if under_way(self).is_some() {
                    return Verdict::Waits;
                }
            }
        }
        // Runs that already wait for a limit come first.
        let is_limited = self.limits.concerns(&job.spec);
        let has_to_wait = !self.waiting.is_empty()
            || self.limits.reached(&job.spec, ExecutionId::default()).is_some();
        if is_limited && has_to_wait { Verdict::Waits } else { Verdict::Starts }
    }

    /// Creates an execution without a node. If the job already has [`OPEN_PER_JOB_MAX`] open ones,
    /// it is skipped.
    pub(super) fn open_waiting(
        &mut self,
        turn: &mut Turn,
        job: &Job,
        trigger: Trigger,
        due: Wall,
        cause: Cause,
    ) -> Rows {
        let id = turn.draw_id();
        let mut row = turn.new_row(job, id, trigger, due);
        (row.course.after, row.course.lineage) = (cause.after, cause.lineage);
        let open = self.open_by_job.len_of(&job.spec.name);
        if open >= OPEN_PER_JOB_MAX {
            row.outcome = Outcome::Skipped;
            row.reason = format!("{open} executions of the job are still open");
            turn.put_row(row);
            return Rows { first: id, count: 1, fate: Fate::Ends };
        }
        row.outcome = Outcome::Waiting;
        row.finished_at = None;
        self.store_open(Arc::new(row));
        self.groups.insert(id, Group { id, open: 1, succeeded: 0, failed: 0 });
        Rows { first: id, count: 1, fate: Fate::Waits }
    }

    /// Returns why an execution without a node may not start yet, or `None` if it may.
    pub fn kept_back(&self, job: &Job, row: &Execution) -> Option<String> {
        // A pause does not stop retries of a run that has begun.
        if let (1, Some(pause)) = (row.attempt, self.pauses.of(&job.spec)) {
            return Some(pause.explain());
        }
        if let Some(before) = self.found_before(row) {
            let node = before.node.as_ref().map_or("its node", |node| node.name.as_str());
            return Some(format!("execution {} still runs on {node}", before.id));
        }
        if job.spec.concurrency != Concurrency::Allow {
            // Attempts of the same run do not hold each other back, and an earlier run comes before
            // a later one.
            let comes_first = |other: &&Arc<Execution>| {
                other.group < row.group
                    || (other.group > row.group && other.outcome != Outcome::Waiting)
            };
            let name = &job.spec.name;
            let first = match self.queues.of(name) {
                // No execution of the job has a node.
                Some((count, first)) if count == self.open_by_job.len_of(name) => {
                    Some(first).filter(|first| *first < row.group)
                }
                Some(_) | None => self.open_of(job).find(comes_first).map(|other| other.id),
            };
            if let Some(first) = first {
                let how = job.spec.concurrency.as_str();
                return Some(format!("concurrency {how}: execution {first} is still open"));
            }
        }
        let reached = self.limits.reached(&job.spec, row.group)?;
        let (label, max) = (reached.label, reached.max);
        let runs = if max == 1 { "run" } else { "runs" };
        Some(format!("the limit of {max} {runs} with the label {label} is reached"))
    }

    /// Assigns the nodes that the leader has found to waiting executions.
    pub(super) fn place_all(&mut self, turn: &mut Turn, placements: &[Placement]) -> Applied {
        for placement in placements {
            self.place(turn, placement);
        }
        Applied::Placed
    }

    /// Assigns nodes to one execution. If it does not wait any more, or may not start yet, nothing
    /// changes.
    fn place(&mut self, turn: &mut Turn, placement: &Placement) {
        let waits = |row: &&Arc<Execution>| row.outcome == Outcome::Waiting;
        let Some(row) = self.open.get(&placement.execution).filter(waits).cloned() else { return };
        let is_its = |job: &&Arc<Job>| job.created == row.job_created;
        let Some(job) = self.jobs.get(&row.job).filter(is_its).cloned() else { return };
        let Some((first, others)) = placement.targets.split_first() else {
            return self.give_up(turn, row, &placement.reason);
        };
        if self.kept_back(&job, &row).is_some() {
            return;
        }
        self.limits.take(&job.spec, row.group);
        let mut row = Arc::unwrap_or_clone(row);
        row.outcome = Outcome::Claimed;
        row.not_before = row.not_before.max(turn.stamp);
        for target in others {
            let id = turn.draw_id();
            let node = Some(target.clone());
            self.store_open(Arc::new(Execution { id, node, ..row.clone() }));
        }
        row.node = Some(first.clone());
        if let Some(group) = self.groups.get_mut(&row.group) {
            let added = u32::try_from(others.len()).unwrap_or(u32::MAX);
            group.open = group.open.saturating_add(added);
        }
        self.store_open(Arc::new(row));
    }

    /// Ends an execution that got no node in time. A first attempt is missed; a retry has failed.
    fn give_up(&mut self, turn: &mut Turn, row: Arc<Execution>, reason: &str) {
        if row.attempt > 1 {
            let result = RunResult {
                outcome: Outcome::Failed,
                reason: reason.to_owned(),
                exit_code: None,
                output: String::new(),
                output_truncated: false,
            };
            self.remove_open(row.id);
            self.close(turn, row, &result);
            return;
        }
        self.end_waiting(turn, &row, Outcome::Missed, reason);
        self.follow_unstarted(turn, &row, Ending::Missed);
    }

    /// Ends an execution that never had a node. Returns its run if that has ended with it.
    pub(super) fn end_waiting(
        &mut self,
        turn: &mut Turn,
        row: &Execution,
        outcome: Outcome,
        reason: &str,
    ) -> Option<Group> {
        self.remove_open(row.id);
        let mut row = row.clone();
        row.outcome = outcome;
        row.finished_at = Some(turn.stamp);
        reason.clone_into(&mut row.reason);
        row.course.marks = row.course.marks.and(row.course.expect.marks(&row, turn.stamp));
        let ended = self.leave_group(&row);
        turn.put_row(row);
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
        let row = self.open.get(&id).cloned().ok_or(Reject::Ended)?;
        self.cancel_row(turn, &row, reason);
        Ok(Applied::Cancelled)
    }

    /// Cancels an execution. If it has a node, it may have started, so it ends only when its node
    /// reports the end.
    fn cancel_row(&mut self, turn: &mut Turn, row: &Arc<Execution>, reason: &str) {
        if row.outcome == Outcome::Waiting {
            if row.attempt > 1 {
                let mut row = (**row).clone();
                row.course.cancelled = Some(reason.to_owned());
                return self.give_up(turn, Arc::new(row), reason);
            }
            self.end_waiting(turn, row, Outcome::Cancelled, reason);
            self.follow_unstarted(turn, row, Ending::Cancelled);
            if self.level >= Level::EACH_RUN
                && let Some(job) = self.jobs.get_mut(&row.job)
            {
                count(Arc::make_mut(job), Outcome::Cancelled, turn.stamp);
                self.tally.count(Outcome::Cancelled, turn.stamp);
            }
            return;
        }
        if row.course.cancelled.is_none()
            && let Some(row) = self.open.get_mut(&row.id)
        {
            Arc::make_mut(row).course.cancelled = Some(reason.to_owned());
        }
    }

    fn cancel_all(&mut self, turn: &mut Turn, job: &Job, reason: &str) {
        let rows: Vec<Arc<Execution>> = self.open_of(job).cloned().collect();
        for row in rows {
            self.cancel_row(turn, &row, reason);
        }
    }

    /// Marks executions that are late or overdue, and returns those with new marks. The leader has
    /// chosen them, but each is checked again, because it may have started in time meanwhile.
    pub(super) fn mark_all(&mut self, turn: &Turn, marked: &[(ExecutionId, Marks)]) -> Applied {
        let mut changed = Vec::new();
        for (id, _) in marked {
            let Some(row) = self.open.get_mut(id) else { continue };
            let before = row.course.marks;
            let after = before.and(row.course.expect.marks(row, turn.stamp));
            if after != before {
                Arc::make_mut(row).course.marks = after;
                changed.push((before, Arc::clone(row)));
            }
        }
        for (before, row) in &changed {
            self.notice_marks(turn.stamp, *before, row);
        }
        let changed = changed.into_iter().map(|(_, row)| row).collect();
        Applied::Marked(changed)
    }
}
