//! Detects situations around workflows, limits, pauses and cancelled runs: [`RuleSituations`].

use std::collections::BTreeMap;

use cronclave_core::id::{ExecutionId, Term};
use cronclave_core::jobs::execution::{Outcome, Trigger};
use cronclave_core::jobs::pause_scope::Scope;
use cronclave_core::jobs::workflow_run::StepStatus;

use super::{Coverage, Situation};
use crate::check::model::actual::Actual;
use crate::check::model::run_lifecycle::Blocker;
use crate::check::model::state::Model;
use crate::check::model::steps::{Placed, RuleEffect, Step};
use crate::check::nodes::availability::Availability;

/// A queue of this many waiting runs of one job is counted.
const QUEUE: usize = 3;

/// What has to be remembered to detect these situations.
#[derive(Debug, Default)]
pub(crate) struct RuleSituations {
    /// Runs of child jobs without a node, each with the term in which it was created.
    chained: BTreeMap<ExecutionId, Term>,
    /// Pauses, each with the term in which it began.
    paused: BTreeMap<Scope, Term>,
    /// Number of days on which executions have ended.
    days: usize,
}

/// Counts the situations of workflows, which only the product's records show.
fn note_workflows(coverage: &mut Coverage, actual: &Actual) {
    let (before, after) = (actual.before.limits().yielded(), actual.after.limits().yielded());
    coverage.note_if(Situation::PlaceYielded, after.keys().any(|run| !before.contains_key(run)));
    for (id, execution) in &actual.records {
        let Some(run) = &execution.course.workflow else { continue };
        let is_rerun = run.round > 1
            && execution.outcome.is_open()
            && actual.before.open_execution(*id).is_none();
        let has = |status| run.steps.iter().any(|it| it.status == status);
        let has_work = has(StepStatus::Pending) || has(StepStatus::Active);
        coverage
            .note_if(Situation::PartialRerun, is_rerun && has(StepStatus::Succeeded) && has_work);
    }
}

impl RuleSituations {
    /// An entry of `term` was applied to the reference model, with these effects.
    pub(crate) fn on_steps(
        &mut self,
        coverage: &mut Coverage,
        (model, availability): (&Model, &Availability),
        term: Term,
        steps: &[Step],
    ) {
        let is_correction = |step: &Step| matches!(step, Step::Closed { is_corrected: true, .. });
        let is_child = |step: &Step| {
            let Step::Opened(id) = step else { return false };
            model.executions.get(*id).is_some_and(|expected| expected.trigger == Trigger::Parent)
        };
        if steps.iter().any(is_correction) && steps.iter().any(is_child) {
            coverage.note(Situation::ChildAfterLateSuccess);
        }
        if std::mem::replace(&mut self.days, model.days.len()) == 1 && self.days > 1 {
            coverage.note(Situation::EndsOnTwoDays);
        }
        note_workflows(coverage, &model.actual);
        for step in steps {
            match step {
                Step::Opened(id) => self.on_opened(coverage, model, term, *id),
                Step::Closed { id, .. } => drop(self.chained.remove(id)),
                Step::RuleEffect(RuleEffect::Placed(placed)) => {
                    self.on_placed(coverage, model, term, placed)
                }
                Step::RuleEffect(RuleEffect::Cancelled(id)) => {
                    let node = model.executions.get(*id).and_then(|expected| expected.node);
                    if node.is_some_and(|node| availability.unwell_since(node).is_some()) {
                        coverage.note(Situation::CancelledWhileCutOff);
                    }
                }
                Step::RuleEffect(RuleEffect::Replaced) => coverage.note(Situation::RunReplaced),
                Step::RuleEffect(RuleEffect::Paused(scope)) => {
                    self.paused.entry(scope.clone()).or_insert(term);
                }
                Step::RuleEffect(RuleEffect::Resumed(scope)) => {
                    if self.paused.remove(scope).is_some_and(|since| since < term) {
                        coverage.note(Situation::PauseAcrossLeaders);
                    }
                }
                Step::Defined { job, revision: None } => {
                    self.paused.remove(&Scope::Job(job.clone()));
                }
                Step::RuleEffect(RuleEffect::GivenUp(given)) => {
                    coverage.note(match given.row.attempt {
                        0 | 1 => Situation::WaitGivenUp,
                        _ if given.reason.contains("gave way") => Situation::RetryGaveWay,
                        _ => Situation::RetryGivenUp,
                    })
                }
                Step::RuleEffect(RuleEffect::Secret(_) | RuleEffect::Renamed(..))
                | Step::Write { .. }
                | Step::Defined { .. }
                | Step::Timed { .. }
                | Step::Stopped { .. }
                | Step::Moved { .. }
                | Step::Decided(_)
                | Step::Instant { .. }
                | Step::Waits { .. } => {}
            }
        }
    }

    fn on_opened(&mut self, coverage: &mut Coverage, model: &Model, term: Term, id: ExecutionId) {
        let Some(expected) =
            model.executions.get(id).filter(|expected| expected.outcome == Outcome::Waiting)
        else {
            return;
        };
        if expected.trigger == Trigger::Parent {
            self.chained.insert(id, term);
        }
        if model.blocker_of(expected) == Some(Blocker::Limited) {
            coverage.note(Situation::LimitReached);
        }
        let of_job = model.executions.all_waiting().filter(|other| other.job == expected.job);
        if of_job.count() == QUEUE {
            coverage.note(Situation::QueueOfThree);
        }
    }

    fn on_placed(&mut self, coverage: &mut Coverage, model: &Model, term: Term, placed: &Placed) {
        if self.chained.remove(&placed.row.id).is_some_and(|since| since < term) {
            coverage.note(Situation::ChainAcrossLeaders);
        }
        let before = placed.row.cause.filter(|_| placed.row.attempt > 1);
        let failed_on = before.and_then(|before| model.executions.get(before)?.node);
        let is_there = |node| placed.targets.iter().any(|target| target.id == node);
        if failed_on.is_some_and(|node| !is_there(node)) {
            coverage.note(Situation::RetriedElsewhere);
        }
    }
}
