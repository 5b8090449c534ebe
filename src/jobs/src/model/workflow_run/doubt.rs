//! A run was active at the end of the data from which its cluster has continued.
//!
//! The lost cluster knew the results that are lost here, and may have gone on with the next steps.

use std::sync::Arc;

use super::failures::Failure;
use super::{Part, StepProgress, StepStatus, WorkflowRun};
use crate::model::options::steps::StepRunOn;

impl WorkflowRun {
    /// Turns the steps that have not run because of a lost one into lost steps, with this reason.
    /// So too the steps and items that a cancel or the timeout has left out: the lost cluster may
    /// not have stopped the run.
    #[doc(hidden)]
    pub fn lose_later_steps(&mut self, reason: &str) {
        self.lose_stopped_work(reason);
        let is_later = |at: &usize| {
            let (step, it) = (&self.definition.all()[*at], &self.steps[*at]);
            let has_not_run = match it.status {
                StepStatus::Blocked => it.blocked_by.is_some(),
                StepStatus::LeftOut => step.run_on != StepRunOn::Failure,
                StepStatus::Failed => it.parts.iter().all(|it| it.execution.is_none()),
                StepStatus::Pending | StepStatus::Active | StepStatus::Succeeded => false,
            };
            // A late result has turned the loss that blocked it into a success.
            let blocker = it.blocked_by.and_then(|by| self.steps.get(by));
            let is_freed = blocker.is_some_and(|it| it.status == StepStatus::Succeeded);
            let follows_loss =
                || self.definition.before(*at).iter().any(|it| self.steps[*it].is_lost());
            has_not_run && it.round == self.round && !it.is_lost() && (is_freed || follows_loss())
        };
        let count = self.steps.len().min(self.definition.all().len());
        for at in Vec::from_iter((0..count).filter(is_later)) {
            Arc::make_mut(&mut self.steps[at]).lose(reason);
        }
    }

    fn lose_stopped_work(&mut self, reason: &str) {
        let Some(stop_reason) = self.is_stopped().then(|| self.stop_reason()) else { return };
        let is_left_out = |it: &Part| it.execution.is_none() && it.reason == stop_reason;
        for step in self.steps.iter_mut().filter(|it| it.round == self.round) {
            if step.status == StepStatus::Blocked && step.blocked_by.is_none() {
                Arc::make_mut(step).lose(reason);
            } else if step.parts.iter().any(is_left_out) {
                let parts = Arc::make_mut(step).parts.iter_mut();
                parts.filter(|it| is_left_out(it)).for_each(|it| it.lose(reason));
            }
        }
    }

    /// Turns the steps of a round that has not begun into lost steps, except its handlers.
    #[doc(hidden)]
    pub fn lose_pending_steps(&mut self, reason: &str) {
        for (step, progress) in self.definition.all().iter().zip(self.steps.iter_mut()) {
            if progress.status == StepStatus::Pending && step.run_on != StepRunOn::Failure {
                let progress = Arc::make_mut(progress);
                progress.round = self.round;
                progress.lose(reason);
            }
        }
    }
}

impl StepProgress {
    /// Its items may be unknown, so one part without an item can stand for all of them.
    fn lose(&mut self, reason: &str) {
        if self.parts.iter().all(|it| it.status == StepStatus::Succeeded) {
            self.parts.push(Part::default());
        }
        for part in self.parts.iter_mut().filter(|it| it.status != StepStatus::Succeeded) {
            part.lose(reason);
        }
        (self.status, self.reason, self.blocked_by) = (StepStatus::Failed, reason.to_owned(), None);
    }
}

impl Part {
    fn lose(&mut self, reason: &str) {
        (self.status, self.reason) = (StepStatus::Failed, reason.to_owned());
        self.failures.push(Failure::without_record());
    }
}
