//! Executions whose nodes are or were away.
//!
//! ```text
//! open -- silence --> unsettled -- runs, or starts late --> found -- result --> corrected
//!                       |   ^------------ silence -----------'                      ^
//!                       '--------- result, or withdrawn before its start -----------'
//! ```
//!
//! A run for all nodes has an open execution for each one that is briefly away. The leader lets it
//! start when the node is back, or ends it as skipped.
//!
//! **Invariants**
//! - A found execution counts like an open one for `concurrency`, slots, limits and quotas.
//! - An unsettled or found execution is remembered also without its job or its history.
//! - An execution with a node ends as missed or skipped only if it has never started.

use std::sync::Arc;

use super::retries::without_history;
use super::turn::Turn;
use super::waiting_runs::REPLACED;
use crate::id::{ExecutionId, JobName};
use crate::model::absence::Absence;
use crate::model::execution::{Execution, Outcome, RunResult, Target};
use crate::model::job::{Concurrency, Job};
use crate::state::State;
use crate::state::admission::{AdmissionView, Reason};
use crate::state::level::Level;
use crate::state::queries::absences::AbsentNodes;
use crate::time::Wall;

/// Returns whether `new` is of a later run that replaces `old`. Backfills and called runs wait
/// instead, and are waited for, unless it is too late for that.
fn replaces(new: &Execution, old: &Execution) -> bool {
    let is_regular = new.backfill().is_none() && new.caller().is_none() && old.backfill().is_none();
    let is_later = new.course.step.is_none() && new.group > old.run() && new.time() >= old.time();
    is_later && !new.course.is_forced && (is_regular || new.outcome != Outcome::Waiting)
}

/// Lost executions.
impl State {
    /// Remembers an execution that has just ended as lost, so that its node can still report on it.
    pub(super) fn remember_lost(&mut self, execution: &Execution, is_retried: bool) {
        let mut lost =
            Execution { reason: String::new(), output: Arc::from(""), ..execution.clone() };
        let is_silent = self.level >= Level::ABSENCES && Reason::is_silence(&execution.reason);
        let is_final = is_retried || execution.course.is_in_doubt;
        let absence = if is_final { Absence::Replaced } else { Absence::Silent };
        lost.course.has_lease_ended = execution.course.lease.is_some();
        lost.course.absence = (is_silent && execution.node.is_some()).then_some(absence);
        if let Some(own) = lost.course.step.as_mut().filter(|_| is_silent) {
            Arc::make_mut(own).is_lost_cleanup = self.is_cleanup_step(execution);
        }
        if self.job_of(execution).is_some() {
            self.store_lost(Arc::new(lost));
        } else if is_silent {
            self.store_lost(Arc::new(without_history(&lost)));
        }
    }

    /// Notes that a lost execution runs, and has started `at` that time by its node's clock.
    pub(super) fn find_again(&mut self, turn: &Turn, id: ExecutionId, at: Wall) {
        let is_counted = self.level >= Level::ABSENCES;
        self.edit_lost(id, |execution| {
            execution.outcome = Outcome::Running;
            if is_counted {
                execution.course.absence.get_or_insert(Absence::Silent);
                execution.started_at.get_or_insert(at.max(execution.not_before).min(turn.stamp));
            }
        });
        let has_later_run = |old: &Execution| {
            let job = self.job(&old.job).filter(|it| it.created == old.job_created);
            let job = job.filter(|it| it.spec.concurrency == Concurrency::Replace);
            job.is_some_and(|job| self.open_of(job).any(|new| replaces(new, old)))
        };
        if self.runs.found().get(&id).is_some_and(|it| self.is_replaced(it, has_later_run)) {
            self.mark_cancelled(id, REPLACED);
        }
    }

    /// Returns whether a later run replaces a found execution, or a run that has called it.
    pub(super) fn is_replaced(
        &self,
        found: &Execution,
        has_later_run: impl Fn(&Execution) -> bool,
    ) -> bool {
        self.level >= Level::REPLACED_LOSSES
            && !found.course.step.as_ref().is_some_and(|it| it.is_lost_cleanup)
            && self.with_callers(found).any(has_later_run)
    }

    /// Cancels the lost executions of a run that gets another round, if its job replaces runs. The
    /// round keeps the id of the run, so it does not count as a later run when they turn up.
    pub(super) fn replace_earlier_rounds(&mut self, job: &Job, run: ExecutionId) {
        if self.level < Level::REPLACED_LOSSES || job.spec.concurrency != Concurrency::Replace {
            return;
        }
        let is_cleanup = |it: &Execution| it.course.step.iter().any(|it| it.is_lost_cleanup);
        self.cancel_lost_of(job, |it| it.run() == run && !is_cleanup(it), REPLACED);
        self.cancel_lost_calls(run, false, REPLACED);
    }

    /// Notes that the node of a lost execution is silent again, or does not know its result either.
    pub(super) fn lose_again(&mut self, id: ExecutionId, result: &RunResult) {
        self.edit_lost(id, |execution| {
            execution.outcome = Outcome::Lost;
            execution.course.has_lease_ended = execution.course.lease.is_some();
            if !Reason::is_silence(&result.reason) {
                (execution.course.absence, execution.course.survivor) = (None, None);
            }
        });
        let is_useless =
            |it: &Arc<Execution>| it.finished_at.is_none() && it.course.absence.is_none();
        if self.level >= Level::ABSENCES && self.runs.lost().get(&id).is_some_and(is_useless) {
            self.remove_lost(id);
        }
    }

    pub(super) fn edit_lost(&mut self, id: ExecutionId, edit: impl FnOnce(&mut Execution)) {
        let known = self.runs.lost().get(&id).filter(|it| it.node.is_some());
        let (Some(known), true) = (known, self.level >= Level::LOST) else { return };
        let (mut execution, was_found) = (Arc::clone(known), self.runs.found().contains_key(&id));
        edit(Arc::make_mut(&mut execution));
        self.store_lost(Arc::clone(&execution));
        if !self.runs.found().contains_key(&id) {
            self.release_limits(&execution);
        } else if !was_found {
            for (run, spec) in self.uncounted_shares(&execution) {
                self.capacity.begin_run(&spec, run, execution.lent_labels());
            }
        }
    }

    /// Stops counting the run of an execution for limits, unless more of it is open or found.
    pub(super) fn release_limits(&mut self, execution: &Execution) {
        for run in
            [execution.group].into_iter().chain(execution.course.step.as_ref().map(|it| it.run))
        {
            if !self.runs.groups().contains_key(&run)
                && !self.runs.found_named(&execution.job).any(|it| it.is_part_of(run))
            {
                self.capacity.end_run(run);
            }
        }
    }

    /// Cancels a lost execution, and its retry if that waits. Its node ends it when it is back.
    pub(super) fn cancel_lost(&mut self, turn: &mut Turn, lost: &Execution, reason: &str) {
        self.mark_cancelled(lost.id, reason);
        let open = self.job(&lost.job).into_iter().flat_map(|job| self.open_of(job));
        let is_retry = |it: &&Arc<Execution>| it.is_retry() && it.course.after == Some(lost.id);
        let retry = open.filter(is_retry).find(|it| it.outcome == Outcome::Waiting).cloned();
        if let Some(retry) = retry {
            self.cancel_row(turn, &retry, reason);
        }
    }

    /// Cancels some of the lost executions of a job, together with their runs.
    pub(super) fn cancel_lost_of(
        &mut self,
        job: &Job,
        is_one: impl Fn(&Execution) -> bool,
        reason: &str,
    ) {
        let ids: Vec<_> = self.unreported_of(job).filter(|it| is_one(it)).map(|it| it.id).collect();
        ids.into_iter().for_each(|id| self.mark_cancelled(id, reason));
    }

    pub(super) fn mark_cancelled(&mut self, id: ExecutionId, reason: &str) {
        self.edit_lost(id, |execution| {
            execution.course.cancelled.get_or_insert_with(|| reason.to_owned());
        });
    }

    /// Forgets the lost executions of a job whose history is deleted, unless they or the runs
    /// that they have called may still run.
    pub(super) fn forget_lost(&mut self, job: &JobName) {
        for id in self.runs.lost_by_job().of(job).collect::<Vec<_>>() {
            let Some(execution) = self.remove_lost(id) else { continue };
            if execution.course.absence.is_some() || self.has_lost_call(id) {
                self.store_lost(Arc::new(without_history(&execution)));
            }
        }
    }
}

/// Late starts.
impl State {
    /// Returns the execution with this id if it waits for its node, or is lost without a known
    /// start. Only such a one can start late, or end without a start although it has a node.
    pub(super) fn unstarted(&self, id: ExecutionId) -> Option<&Arc<Execution>> {
        let awaited = self.open_execution(id).filter(|it| it.awaits_node());
        awaited.or_else(|| self.unreported(id).filter(|it| it.started_at.is_none()))
    }

    /// Lets an [unstarted](Self::unstarted) execution start on its node, unless it has to wait.
    pub(super) fn start_late(&mut self, turn: &Turn, mut execution: Execution, targets: &[Target]) {
        let (Some(job), [node]) = (self.job_of(&execution), targets) else { return };
        if execution.course.cancelled.is_some()
            || AdmissionView::new(self, turn.stamp).late_hold(&job, &execution, node).is_some()
        {
            return;
        }
        if execution.awaits_node() {
            // The node may be back with a new disk, and so with a new id. Its slots go to the
            // waiting runs in their order.
            self.assign(&mut execution, &job.spec, node, false);
            (execution.course.absence, execution.not_before) = (Some(Absence::Late), turn.stamp);
            self.store_open(Arc::new(execution));
        } else if execution.course.absence == Some(Absence::Silent) {
            self.edit_lost(execution.id, |execution| {
                (execution.outcome, execution.course.awaits_slots) = (Outcome::Claimed, false);
                (execution.not_before, execution.course.has_lease_ended) = (turn.stamp, false);
            });
            self.runs.note_late_start(&execution);
        }
    }

    /// Notes the absent nodes of a run that has just got its nodes. `first` is its first execution,
    /// and those of the awaited nodes are the newest of this entry.
    pub(super) fn note_absent(&mut self, turn: &Turn, first: ExecutionId, absent: &AbsentNodes) {
        for slot in (0..turn.next_id().slot).rev().take(absent.awaited.len()) {
            let Some(execution) = self.open_execution(ExecutionId { claim: turn.index, slot })
            else {
                continue;
            };
            let mut execution = Execution::clone(execution);
            (execution.course.absence, execution.course.awaits_slots) =
                (Some(Absence::Awaited), true);
            self.store_open(Arc::new(execution));
        }
        if !absent.left_out.is_empty() {
            self.runs.edit(first, |execution| execution.leave_out(&absent.left_out));
        }
    }

    /// Lets the run of a workflow name the nodes that one of its steps has left out.
    pub(super) fn note_left_out(&mut self, ended: &Execution) {
        let nodes: Vec<_> = ended.left_out().cloned().collect();
        if ended.course.step.is_some() && !nodes.is_empty() {
            self.runs.edit(ended.run(), |run| run.leave_out(&nodes));
        }
    }
}
