//! Steps that run another job or wait for one.
//!
//! Such a step is an execution that waits until its end, and is in no queue. The leader decides
//! what needs references, schedules or the history. A called run is a manual run for the time of
//! its caller, without child jobs.
//!
//! **Invariants**
//! - A step calls at most one run, and ends in the same log entry as that run. So the cleanup of a
//!   cancelled caller runs after the called run has stopped.

use std::sync::Arc;

use super::turn::{Cause, Turn};
use crate::id::{ExecutionId, NodeName};
use crate::model::execution::{Execution, Outcome, RunResult, Trigger};
use crate::model::job::Job;
use crate::model::options::steps::{CALL_DEPTH_MAX, StepRunOn};
use crate::model::run_details::{CalledFor, Caller, LinkProgress, RunRequest};
use crate::model::run_values::Values;
use crate::model::workflow_run::Part;
use crate::state::State;
use crate::state::command::{LinkDecision, Placement};
use crate::state::command_result::Fate;
use crate::state::level::Level;

/// Returns why a called run is cancelled, if `run` has called it and was stopped for `reason`.
fn stopped_caller(run: ExecutionId, reason: &str) -> String {
    format!("run {run}, which called it, was stopped: {reason}")
}

impl State {
    /// Carries out the leader's decision about `step`.
    pub(super) fn decide_link(&mut self, turn: &mut Turn, step: &Execution, placement: &Placement) {
        let reason = &placement.reason;
        if let Some(called) = step.link().and_then(|it| it.called) {
            if placement.link.is_none() && step.course.cancelled.is_none() {
                self.edit_link(step.id, reason, |it| it.is_timed_out = true);
                self.cancel_called(turn, called, false, "the step that called it has timed out");
            }
            return;
        }
        let done = match placement.link.as_deref() {
            None => Err(reason.clone()),
            Some(LinkDecision::Wait) => {
                let is_blocked = self.level >= Level::MISSING_WORK;
                if is_blocked {
                    // Its rerun and its limits may have to make room for the other job.
                    turn.reruns.extend(self.rerun_around(step));
                    turn.runs.insert(step.run());
                }
                return self.edit_link(step.id, reason, |it| it.is_blocked = is_blocked);
            }
            Some(LinkDecision::Call(params)) => self.call(turn, step, params, &[]),
            Some(LinkDecision::CallOn(params, nodes)) => self.call(turn, step, params, nodes),
            Some(LinkDecision::Continue(repeat)) => self.callee_of(step).map(|(job, caller)| {
                // The leader prepares an outdated round again.
                if self.open_round(turn, repeat, Some(caller), true).is_ok() {
                    self.note_call(turn, step, &job, repeat.record.id);
                }
            }),
            Some(LinkDecision::Succeed(results)) => self.linked_job(step).map(drop).map(|()| {
                let result = RunResult::new(Outcome::Succeeded, reason.clone());
                self.end_link(turn, step, &RunResult { results: results.clone(), ..result });
            }),
        };
        if let Err(reason) = done {
            self.end_waiting_step(turn, step, Outcome::Failed, &reason);
        }
    }

    /// Returns the job that a step may start now, and what that run has to know of the step.
    fn callee_of(&mut self, step: &Execution) -> Result<(Arc<Job>, Arc<Caller>), String> {
        let name = self.linked_job(step)?.spec.name.clone();
        self.update_times(&name);
        let job = self.linked_job(step)?;
        if job.spec.disabled {
            return Err(format!("job {name} is disabled"));
        }
        let depth = step.caller().map_or(0, |it| it.depth).saturating_add(1);
        if depth > CALL_DEPTH_MAX {
            return Err(format!("jobs can run each other at most {CALL_DEPTH_MAX} levels deep"));
        }
        // Active runs keep their steps, so they can form a cycle that the saved jobs lack.
        let above = |it: &&Execution| self.open_execution(it.caller()?.step).map(|it| &**it);
        if std::iter::successors(Some(step), above).take(depth).any(|it| it.job == name) {
            return Err(format!("job {name} would run itself"));
        }
        // A limit that is set later will count the caller too.
        let own = self.job(&step.job).into_iter().flat_map(|it| it.spec.labels());
        let mut labels = Vec::from_iter(own.filter(|it| self.limits().max_of(it).is_none()));
        labels.extend(self.limits().held().get(&step.run()).into_iter().flat_map(|it| it.to_vec()));
        labels.extend(self.limits().yielded().get(&step.run()).into_iter().flatten().cloned());
        labels.extend_from_slice(step.lent_labels());
        let mut caller = Caller::new(step.id, step.run(), depth, labels);
        if self.level >= Level::REPLACED_LOSSES {
            let is_work = !self.is_cleanup_step(step);
            let above = step.caller().into_iter().flat_map(|it| &it.chain);
            caller.chain.push((step.run(), is_work));
            caller.chain.extend(above.map(|(run, is_reached)| (*run, is_work && *is_reached)));
        }
        Ok((Arc::clone(job), Arc::new(caller)))
    }

    /// Returns whether an open execution is of a step with `run_on: always`.
    pub(super) fn is_cleanup_step(&self, execution: &Execution) -> bool {
        let own = execution.course.step.as_ref();
        let step = own.and_then(|own| self.workflow_run(own.run)?.step(own.position));
        step.is_some_and(|(step, _)| step.run_on == StepRunOn::Always)
    }

    /// Creates the run that a step calls. It waits for pauses, limits and other runs of its job.
    fn call(
        &mut self,
        turn: &mut Turn,
        step: &Execution,
        params: &Values,
        nodes: &[NodeName],
    ) -> Result<(), String> {
        let (job, caller) = self.callee_of(step)?;
        let name = &job.spec.name;
        let params = job.spec.rules().params.of_run(params);
        let params = params.map_err(|why| format!("job {name}: {why}"))?;
        let mut request = RunRequest::new(params, Values::new());
        (request.time, request.caller) = (Some(step.time()), Some(caller));
        (request.is_without_children, request.nodes) = (true, nodes.to_vec());
        request.called_for = self.called_for(step).filter(|_| self.level >= Level::RECORDED_WORK);
        let cause = Cause { request: Some(Arc::new(request)), ..Cause::default() };
        let rows = self.open_waiting(turn, &job, Trigger::Manual, turn.stamp, cause);
        if rows.fate == Fate::Ends {
            return Err(format!("run {} of job {name} was skipped: too many are open", rows.first));
        }
        self.note_call(turn, step, &job, rows.first);
        Ok(())
    }

    /// Returns the piece of work for which the open execution of a step calls a job.
    pub(crate) fn called_for(&self, execution: &Execution) -> Option<CalledFor> {
        let own = execution.course.step.as_ref()?;
        let run = self.open_execution(own.run)?;
        let (step, progress) = run.course.workflow.as_ref()?.step(own.position)?;
        let item = Part::key_of(&progress.parts, own.part);
        Some(CalledFor::new(run.called_for(), run.job_created, &step.name, item))
    }

    fn note_call(&mut self, turn: &mut Turn, step: &Execution, job: &Job, run: ExecutionId) {
        let reason = format!("run {run} of job {}", job.spec.name);
        self.edit_link(step.id, &reason, |it| it.called = Some(run));
        if let Some(place) = &step.course.step {
            self.edit_run(turn, place.run, |it| it.on_called((place.position, place.part), run));
        }
    }

    fn edit_link(&mut self, id: ExecutionId, reason: &str, edit: impl FnOnce(&mut LinkProgress)) {
        self.runs.edit(id, |execution| {
            reason.clone_into(&mut execution.reason);
            execution.course.step.as_mut().and_then(|it| Arc::make_mut(it).link.as_mut()).map(edit)
        });
    }

    /// Cancels a step that has `called` a run. Only a second cancel ends the cleanup of that run.
    pub(super) fn cancel_call(
        &mut self,
        turn: &mut Turn,
        step: &Execution,
        called: ExecutionId,
        reason: &str,
    ) {
        self.runs.edit(step.id, |it| {
            it.course.cancelled.get_or_insert_with(|| reason.to_owned());
        });
        let is_second = self.workflow_run(step.run()).is_some_and(|it| it.cancels > 1);
        self.cancel_called(turn, called, is_second, &stopped_caller(step.run(), reason));
    }

    /// Cancels the lost executions of the runs that a stopped run has called. The steps that made
    /// these calls may have ended long ago.
    pub(super) fn cancel_lost_calls(&mut self, run: ExecutionId, is_second: bool, reason: &str) {
        if self.level < Level::REPLACED_LOSSES {
            return;
        }
        let is_cleanup = |it: &Execution| it.course.step.iter().any(|it| it.is_lost_cleanup);
        let called = self.unreported_below(run).filter(|it| it.run() != run);
        let ids: Vec<_> =
            called.filter(|it| is_second || !is_cleanup(it)).map(|it| it.id).collect();
        ids.into_iter().for_each(|id| self.mark_cancelled(id, &stopped_caller(run, reason)));
    }

    fn cancel_called(&mut self, turn: &mut Turn, run: ExecutionId, is_second: bool, reason: &str) {
        let rows = self.runs.open().range(run..).map(|(_, it)| it).filter(|it| it.group == run);
        let count = self.runs.groups().get(&run).map_or(0, |it| it.open as usize);
        let rows = rows.take(count).filter(|it| is_second || it.course.cancelled.is_none());
        let rows: Vec<_> = rows.cloned().collect();
        if let Some(job) = rows.first().and_then(|it| self.job_of(it)) {
            self.cancel_lost_of(&job, |it| it.group == run, reason);
        }
        rows.iter().for_each(|execution| self.cancel_row(turn, execution, reason));
    }

    /// Ends the steps whose called runs have ended in this entry.
    pub(super) fn end_calls(&mut self, turn: &mut Turn) {
        while let Some(id) = turn.calls.pop_first() {
            if let Some(step) = self.open_execution(id).cloned()
                && let Some(called) = step.link().and_then(|it| it.called)
                && !self.runs.groups().contains_key(&called)
            {
                let result = match turn.called_ends.remove(&called) {
                    Some(end) => {
                        self.leave_missed_to_caller(turn, &end);
                        self.result_of_call(&step, &end)
                    }
                    None => RunResult::new(
                        Outcome::Failed,
                        format!("{}: the job was deleted", step.reason),
                    ),
                };
                self.end_link(turn, &step, &result);
            }
        }
    }

    fn end_link(&mut self, turn: &mut Turn, step: &Execution, result: &RunResult) {
        self.end_without_node(turn, step, &self.with_kept_results(step, result));
    }
}
