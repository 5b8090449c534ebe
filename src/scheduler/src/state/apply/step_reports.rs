//! What the start, the end and the late result of an execution of a step mean for its run.
//!
//! **Invariants**
//! - The record of an ended run is remembered among the lost executions only if one of its steps
//!   or called runs is, and never beside another round of it.

use std::sync::Arc;

use super::execution_reports::book;
use super::retries::without_history;
use super::step_runs::result_of;
use super::turn::Turn;
use crate::id::{ExecutionId, NodeName};
use crate::model::execution::{Absence, Execution, ExecutionKind, Outcome, RunResult};
use crate::model::run_status::{Group, JobStatus};
use crate::model::run_values::{self, Values};
use crate::model::workflow_run::{Attempt, Edition, FailureKind, Part, Start, WorkflowRun};
use crate::state::State;
use crate::state::level::Level;
use crate::time::Wall;

/// The most bytes of all ended runs that wait for the result of a lost step. Beyond it the oldest
/// are forgotten: a late result then corrects only the record of its own execution.
const AWAITING_LEN_MAX: usize = 32 << 20;

/// Starts.
impl State {
    /// Notes that an execution has started at `at`. Returns `None` unless that counts for a run.
    pub(super) fn start_in_step(
        &mut self,
        now: Wall,
        execution: &Execution,
        at: Wall,
    ) -> Option<()> {
        let id = execution.course.step.as_ref()?.run;
        let run = self.open_execution(id)?;
        let start = run.work_start().filter(|start| start.depends_on(execution.id))?;
        let (mut start, before, is_first) =
            (start.clone(), run.course.marks, start.latest.is_none());
        if is_first {
            let others =
                self.open_of(self.job(&execution.job)?).filter(|it| it.group == execution.group);
            start.awaited = others.map(|it| it.id).collect();
        }
        start.awaited.remove(&execution.id);
        start.latest = start.latest.max(Some(at));
        self.runs.edit(id, |execution| {
            replace_start(execution, start);
            execution.course.marks = before.and(execution.course.expect.marks(execution, now));
        });
        if is_first {
            self.notice_start(now, before, id);
        } else {
            self.notice_marks(now, before, &Arc::clone(self.open_execution(id)?));
        }
        Some(())
    }

    /// Lets the start of a run wait for the retry of an execution that has ended without a start.
    fn end_unstarted(&mut self, now: Wall, execution: &Execution, retry: Option<ExecutionId>) {
        let start = self.open_execution(execution.run()).and_then(|run| run.work_start());
        if let Some(mut start) = start.filter(|it| it.awaited.contains(&execution.id)).cloned() {
            start.awaited.remove(&execution.id);
            start.awaited.extend(retry);
            let before = self.runs.edit(execution.run(), |execution| {
                let before = execution.course.marks;
                execution.course.marks = before.and(execution.course.expect.marks(execution, now));
                replace_start(execution, start);
                before
            });
            if let Some((before, execution)) =
                before.zip(self.open_execution(execution.run()).cloned())
            {
                self.notice_marks(now, before, &execution);
            }
        }
    }
}

fn replace_start(execution: &mut Execution, start: Start) {
    if let Some(run) = &mut execution.course.workflow {
        Arc::make_mut(run).start = Some(start);
    }
}

/// Ends.
impl State {
    /// Returns the result of an execution with the results that are kept of it. A success without
    /// the results that its step has declared is a failure.
    pub(super) fn with_kept_results(&self, execution: &Execution, result: &RunResult) -> RunResult {
        let reader = match &execution.course.step {
            Some(step) if self.awaits_part(execution) => {
                self.workflow_run(step.run).map(|run| (&**run, step.position))
            }
            Some(_) | None => self.part_of_lost(execution).map(|(run, (at, _))| (run, at)),
        };
        let kept = match reader {
            _ if result.outcome != Outcome::Succeeded => Ok(Values::new()),
            Some((run, at)) => run.declared(at, &result.results).map_err(String::from),
            None => run_values::check_results(&result.results).map(|()| result.results.clone()),
        };
        match kept {
            Ok(results) => RunResult { results, ..result.clone() },
            Err(reason) => RunResult {
                outcome: Outcome::Failed,
                reason,
                results: Values::new(),
                ..result.clone()
            },
        }
    }

    /// Returns whether the part of a step to which an execution belongs is still active.
    fn awaits_part(&self, execution: &Execution) -> bool {
        self.runs.groups().contains_key(&execution.group)
    }

    /// Saves the end of an execution of a step. `ended` is its part if that has ended with it.
    pub(super) fn end_in_step(
        &mut self,
        turn: &mut Turn,
        execution: Execution,
        retry: Option<ExecutionId>,
        ended: Option<Group>,
    ) {
        match execution.started_at {
            // Its node may have reported only the end.
            Some(at) => drop(self.start_in_step(turn.stamp, &execution, at)),
            None => self.end_unstarted(turn.stamp, &execution, retry),
        }
        if let Some(step) = execution.course.step.clone() {
            let (part, attempt, now) =
                ((step.position, step.part), attempt_of(&execution), turn.stamp);
            // A node that is left out has no say in the result.
            let attempt = if execution.is_left_out() {
                Attempt { failure: None, ..attempt }
            } else {
                attempt
            };
            self.edit_run(turn, step.run, |run| {
                run.on_attempt(part, &attempt);
                note_results(run, part, &execution);
                if attempt.failure.is_some() && retry.is_none() {
                    run.on_failure(part, &execution.reason);
                    run.on_output(part, execution.exit_code, &execution.output);
                }
                if let Some(group) = ended {
                    run.on_ended(part, group.status() == JobStatus::Success);
                    let had_nodes = execution.node.is_some()
                        || execution.is_retry()
                        || execution.link().is_some();
                    if had_nodes && run.edition == Edition::Level10 {
                        run.progressed_at = Some(now);
                    }
                }
            });
        }
        turn.put_row(execution);
    }

    /// Ends an execution of a step that never had a node.
    pub(super) fn end_waiting_step(
        &mut self,
        turn: &mut Turn,
        execution: &Execution,
        outcome: Outcome,
        reason: &str,
    ) {
        self.end_without_node(turn, execution, &RunResult::new(outcome, reason.to_owned()));
    }

    /// As [`Self::end_waiting_step`], with a whole result.
    pub(super) fn end_without_node(
        &mut self,
        turn: &mut Turn,
        execution: &Execution,
        result: &RunResult,
    ) {
        self.remove_open(turn, execution.id);
        let mut execution = book(Arc::new(execution.clone()), result, turn.stamp, self.level);
        if execution.is_nodeless_step() {
            execution.started_at = Some(execution.due.min(turn.stamp));
        }
        let ended = self.leave_group(&execution);
        self.end_in_step(turn, execution, None, ended);
    }
}

/// Late results.
impl State {
    /// Remembers the record of a run that has ended, if the result of a lost step can change it,
    /// or a cancel has to find a lost run that it has called.
    pub(super) fn await_lost_steps(&mut self, execution: &Execution) {
        let Some(run) = &execution.course.workflow else { return };
        let lost =
            self.runs.lost_by_job().of(&execution.job).filter_map(|id| self.runs.lost().get(&id));
        let has_lost_step =
            lost.filter(|it| it.run() == execution.id).any(|it| lacking_part(run, it).is_some());
        let is_lost_call = |it: &Part| it.called.is_some() && it.is_lost();
        if !(has_lost_step || self.has_lost_call(execution.id)) {
            return;
        }
        let (outcome, reason, output) = (Outcome::Lost, String::new(), Arc::from(""));
        let record = Execution { outcome, reason, output, ..execution.clone() };
        let is_lost = has_lost_step || run.iter().any(|(_, it)| it.parts.iter().any(is_lost_call));
        self.store_lost(Arc::new(if is_lost { record } else { without_history(&record) }));
        let mut len = 0;
        let runs =
            self.runs.lost().values().rev().filter(|it| it.kind() == ExecutionKind::Workflow);
        let beyond = runs.skip_while(|it| {
            len += it.values_len();
            len <= AWAITING_LEN_MAX
        });
        for id in beyond.map(|it| it.id).collect::<Vec<_>>() {
            self.remove_lost(id);
        }
    }

    /// Returns the run of a lost execution, open or ended, and its part that still lacks that work.
    fn part_of_lost(&self, execution: &Execution) -> Option<(&WorkflowRun, (usize, usize))> {
        let run =
            self.open_execution(execution.run()).or_else(|| self.runs.lost().get(&execution.run()));
        let run = run?.course.workflow.as_deref()?;
        Some((run, lacking_part(run, execution)?))
    }

    /// Replaces the record of a lost execution of a step by its real result.
    pub(super) fn correct_step(
        &mut self,
        turn: &mut Turn,
        execution: Arc<Execution>,
        result: &RunResult,
    ) {
        let execution = book(execution, result, turn.stamp, self.level);
        let (id, now, is_active) = (execution.run(), turn.stamp, self.awaits_part(&execution));
        let is_success = execution.outcome == Outcome::Succeeded && !execution.is_spare();
        let part = self.part_of_lost(&execution).map(|(_, part)| part);
        let job = self.job(&execution.job).cloned();
        let Some(job) = job.filter(|_| part.is_some() || (is_success && is_active)) else {
            return turn.put_row(execution);
        };
        if is_success {
            self.runs.spare_others(&job, execution.first_lost());
        }
        let attempt = attempt_of(&execution);
        let amend = |run: &mut WorkflowRun| {
            let Some(part) = part else { return };
            if !is_active {
                note_results(run, part, &execution);
            }
            if attempt.failure.is_some() {
                run.on_output(part, execution.exit_code, &execution.output);
            }
            let is_of_round =
                execution.course.step.as_ref().is_some_and(|it| it.round == run.round);
            if !is_active
                && is_of_round
                && let Some(start) = &mut run.start
            {
                start.latest = start.latest.or(execution.started_at);
            }
            run.on_late_result(part, (&attempt, &execution.reason), now);
        };
        if let Some(ended) = self.remove_lost(id) {
            turn.put_row(execution.clone());
            return self.amend_ended_run(turn, ended, amend);
        }
        let unstarted = self.open_execution(id).filter(|run| run.lateness().is_none());
        let marks = unstarted.map(|execution| execution.course.marks);
        self.edit_run(turn, id, amend);
        // The steps that follow are not the first to start, so they would send nothing.
        let has_started = self.open_execution(id).is_some_and(|run| run.lateness().is_some());
        if let Some(marks) = marks.filter(|_| has_started) {
            self.notice_start(now, marks, id);
        }
        if !(is_success && is_active) {
            return turn.put_row(execution);
        }
        let later =
            self.open_of(&job).find(|it| it.first_lost() == execution.first_lost()).cloned();
        let ended = match later {
            Some(later) if later.outcome == Outcome::Waiting => {
                let reason = format!("attempt {} has succeeded after all", execution.id);
                self.end_unstarted(now, &later, None);
                self.end_waiting(turn, &later, Outcome::Cancelled, &reason)
            }
            Some(_) => None,
            None => {
                self.runs.correct_group(execution.group);
                None
            }
        };
        self.end_in_step(turn, execution, None, ended);
    }

    /// Changes the progress of a run that has ended. If it was lost and no longer is, it is
    /// corrected like a job without steps. Otherwise only its record changes.
    fn amend_ended_run(
        &mut self,
        turn: &mut Turn,
        execution: Arc<Execution>,
        amend: impl FnOnce(&mut WorkflowRun),
    ) {
        let mut execution = Arc::unwrap_or_clone(execution);
        let before = result_of(&execution).outcome;
        if let Some(run) = &mut execution.course.workflow {
            amend(Arc::make_mut(run));
        }
        let result = result_of(&execution);
        self.flows.note_changed_run(turn.index);
        if result.outcome != before {
            self.await_lost_steps(&Execution {
                finished_at: Some(turn.stamp),
                ..execution.clone()
            });
            // As with a job without steps, the record shows that its result has come late.
            execution.course.absence = (self.level >= Level::ABSENCES).then_some(Absence::Silent);
            return self.correct(turn, Arc::new(execution), &result);
        }
        self.await_lost_steps(&execution);
        let end = execution.finished_at.unwrap_or(turn.stamp);
        turn.amended.push(turn.for_history(book(Arc::new(execution), &result, end, self.level)));
    }
}

fn lacking_part(run: &WorkflowRun, lost: &Execution) -> Option<(usize, usize)> {
    let step = lost.course.step.as_ref()?;
    run.part_that_lacks((&step.name, step.part), lost.first_lost())
}

/// Stores the results of a success. Of linked attempts, the first that succeeds gives them.
fn note_results(run: &mut WorkflowRun, part: (usize, usize), execution: &Execution) {
    let is_first = !execution.is_spare();
    // Results are stored by node, and a step that has called a job has none.
    let node = execution.node.as_ref().map(|it| it.name.clone());
    let node = node.or_else(|| execution.link().and_then(|_| NodeName::new("-").ok()));
    if let (Some(node), Outcome::Succeeded, true) = (node, execution.outcome, is_first) {
        let results = execution.course.results.as_deref().cloned().unwrap_or_default();
        run.on_success(part, &node, &results);
    }
}

fn attempt_of(execution: &Execution) -> Attempt {
    let failure = match execution.outcome {
        _ if execution.is_spare() => None,
        Outcome::Succeeded => None,
        Outcome::Lost => Some(FailureKind::Lost),
        Outcome::Cancelled => Some(FailureKind::Cancelled),
        Outcome::Failed
        | Outcome::Missed
        | Outcome::Skipped
        | Outcome::Claimed
        | Outcome::Running
        | Outcome::Waiting => Some(FailureKind::Failed),
    };
    let (id, after, first_lost) = (execution.id, execution.course.after, execution.first_lost());
    Attempt {
        id,
        after,
        first_lost,
        node: execution.node.as_ref().map(|it| it.name.clone()),
        failure,
    }
}
