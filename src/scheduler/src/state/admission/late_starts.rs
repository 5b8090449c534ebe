//! Admission beside nodes that were away.
//!
//! Two kinds of executions start late on the node that they have: one that has waited for the
//! return of its node, and a lost one that its node has never started.

use std::sync::Arc;
use std::time::Duration;

use super::{AdmissionView, Deadline, Hold, Reason};
use crate::id::NodeName;
use crate::model::absence::{Absence, NOT_EXPECTED};
use crate::model::execution::{Execution, Outcome, RunResult, Target, Trigger};
use crate::model::job::{Concurrency, Job};
use crate::model::options::{CatchUp, Misfire};
use crate::time::Wall;

impl AdmissionView<'_> {
    /// Returns the job of an execution that has not started on `node`,
    /// or its result if it is not wanted any more.
    pub(crate) fn job_to_start_late(
        &self,
        execution: &Execution,
        node: &NodeName,
    ) -> Result<Arc<Job>, RunResult> {
        let state = self.state;
        let is_open = state.runs.groups().contains_key(&execution.group);
        let (outcome, reason) = match state.job_of(execution) {
            _ if execution.course.cancelled.is_some() => (Outcome::Failed, "it was cancelled"),
            _ if execution.course.absence == Some(Absence::Replaced) || execution.is_spare() => {
                (Outcome::Failed, "another attempt has taken its place")
            }
            // Its clean-up may have run.
            _ if execution.course.step.is_some() && !is_open => {
                (Outcome::Missed, "its workflow has gone on without it")
            }
            _ if execution.backfill().is_some() && !is_open => {
                (Outcome::Missed, "its backfill has gone on without it")
            }
            Some(_) if !execution.awaits_node() && state.is_time_taken_over(execution) => {
                (Outcome::Missed, "a rerun may have taken its place")
            }
            Some(job) if execution.awaits_node() || execution.finished_at.is_some() => {
                if state.known_node(node).is_some_and(|it| state.expects(it, &job.spec)) {
                    return Ok(job);
                }
                (Outcome::Missed, NOT_EXPECTED)
            }
            Some(_) | None => (Outcome::Missed, "its job or its history was deleted"),
        };
        Err(RunResult::new(outcome, reason.to_owned()))
    }

    /// Returns until when an execution of `job` may start late, or its result if the misfire policy
    /// does not allow that. `newer` others of its job wait for the same node.
    pub(crate) fn late_deadline(
        &self,
        (job, execution): (&Job, &Execution),
        newer: usize,
        default: Duration,
    ) -> Result<Wall, RunResult> {
        let (placed_at, in_turn) = (execution.not_before, execution.course.in_turn);
        let (job, execution) = self.begun_by(execution).unwrap_or((job, execution));
        let missed = |reason: Reason<'_>| RunResult::new(Outcome::Missed, reason.to_string());
        let is_first_round = round_of(execution) == 1;
        // A workflow that has begun has no deadline of its own any more.
        let mut plain = execution.clone();
        plain.course.workflow.take_if(|_| is_first_round);
        plain.not_before = plain.not_before.max(placed_at);
        plain.course.in_turn = in_turn;
        let deadline = Deadline::of(self.state, job, &plain, default);
        if self.now > deadline.at() {
            let (after, why) = (deadline.grace, &"its node was away");
            return Err(missed(Reason::Expired { after, option: "misfire grace", why }));
        }
        if execution.trigger != Trigger::Schedule || !is_first_round {
            return Ok(deadline.at());
        }
        let Misfire { policy, max, .. } = self.state.misfire_of(&job.spec);
        let (policy, is_due_again) = (policy.unwrap_or_default(), job.cursor > execution.due);
        match (job.spec.concurrency, max) {
            _ if job.spec.disabled => {
                Err(RunResult::new(Outcome::Missed, "the job was disabled".to_owned()))
            }
            // While its run is open, no later one has begun.
            (how @ (Concurrency::Forbid | Concurrency::Replace), _)
                if is_due_again
                    && !self.state.keeps_order(job)
                    && !self.state.runs.groups().contains_key(&execution.group) =>
            {
                let reason = Reason::DueAgain("concurrency", how.as_str());
                Err(RunResult::new(Outcome::Skipped, reason.to_string()))
            }
            _ if is_due_again && policy != CatchUp::All => {
                Err(missed(Reason::DueAgain("misfire", policy.as_str())))
            }
            (_, Some(max)) if newer >= max as usize => Err(missed(Reason::TooManyLate(max))),
            _ => Ok(deadline.at()),
        }
    }

    /// Returns why an execution of `job` cannot start late on `node` yet.
    pub(crate) fn late_hold(
        &self,
        job: &Job,
        execution: &Execution,
        node: &Target,
    ) -> Option<Hold> {
        let state = self.state;

        let begun = self.begun_by(execution).filter(|(_, execution)| !execution.course.is_forced);
        let hold = begun.and_then(|(job, execution)| self.run_pause(job, execution));
        let hold = hold.or_else(|| self.found_beside(execution));
        if hold.is_some() || execution.awaits_node() {
            return hold;
        }
        // A lost execution has given back its slots, and its run may have ended.
        let mut others = state.live_of(job).filter(|it| it.outcome != Outcome::Waiting);
        let policy = job.spec.concurrency;
        if execution.course.in_turn.is_some()
            && state.live_of(job).any(|it| it.group == execution.group)
        {
            Some(Hold::NodeTurn)
        } else if !state.has_room(node, execution.slots()) {
            Some(Hold::Slots { node: Some(node.name.clone()) })
        } else if execution.course.is_forced {
            None
        } else if state.runs.groups().contains_key(&execution.group) {
            // A run without a place takes one now, if its job has got a label since it began.
            let shares = state.uncounted_shares(execution);
            shares.iter().find_map(|(id, spec)| self.limit(spec, *id, execution.lent_labels()))
        } else if policy != Concurrency::Allow
            && let Some(other) = others.find(|it| it.group != execution.group)
        {
            Some(Hold::EarlierRun { policy, execution: other.id })
        } else {
            self.limit(&job.spec, execution.group, execution.lent_labels())
                .or_else(|| self.quota(&job.spec))
        }
    }

    /// Returns the hold by a [found](crate::state::State::found) execution of another run, if the
    /// job allows one at a time. In the middle of a workflow, only the same step waits for it.
    pub(super) fn found_beside(&self, execution: &Execution) -> Option<Hold> {
        if let Some(found) = self.state.found_earlier_call(execution) {
            let node = found.node.as_ref().map(|node| node.name.clone());
            return Some(Hold::LostAttempt { execution: found.id, node });
        }
        let job = self
            .state
            .job(&execution.job)
            .filter(|it| it.spec.concurrency != Concurrency::Allow)?;
        let found = self.state.found_of(job).find(|found| {
            let steps = execution.course.step.as_ref().zip(found.course.step.as_ref());
            (found.run(), round_of(found)) != (execution.run(), round_of(execution))
                && (self.begun_by(execution).is_some()
                    || steps.is_none_or(|(a, b)| a.name == b.name))
        })?;
        let whole = self.state.open_execution(execution.run()).map_or(execution, |it| it);
        let waits = !whole.course.is_forced && !execution.is_nodeless_step();
        waits.then_some(Hold::EarlierRun { policy: job.spec.concurrency, execution: found.id })
    }

    /// Returns the job and the run that begin on a node with this execution: it is the first
    /// attempt of a plain job, or of a step without parents.
    fn begun_by<'r>(&'r self, execution: &'r Execution) -> Option<(&'r Job, &'r Execution)> {
        let job = self.state.job(&execution.job)?;
        match &execution.course.step {
            _ if execution.is_retry() => None,
            None => Some((job, execution)),
            Some(own) => {
                let whole = self.state.open_execution(own.run)?;
                let (step, _) = whole.course.workflow.as_ref()?.step(own.position)?;
                step.parents.is_empty().then_some((job, whole))
            }
        }
    }
}

fn round_of(execution: &Execution) -> u32 {
    let of_step = execution.course.step.as_ref().map(|step| step.round);
    of_step.or(execution.course.workflow.as_ref().map(|it| it.round)).unwrap_or(1)
}
