//! What the manual rules out for calls, backfills and steps, whose runs the model does not predict.
//! Each rule stands here in the words of the manual.

use cronclave_core::jobs::execution::{Execution, Outcome, Trigger};

use super::StepRuns;
use crate::check::model::actual::Actual;
use crate::check::violations::Judge;

impl StepRuns {
    /// Judges the executions that an entry has opened.
    pub(super) fn check_prohibitions(&mut self, judge: &mut Judge, actual: &Actual) {
        let is_new =
            |it: &Execution| it.outcome.is_open() && Some(it.id.claim) == actual.after.applied();
        for execution in actual.records.values().filter(|it| is_new(it)) {
            let broken = self.broken_sentence(actual, execution);
            self.report(judge, execution, broken.map(|it| format!("is created, but {it}")));
        }
    }

    fn broken_sentence(
        &self,
        Actual { before, after, .. }: &Actual,
        execution: &Execution,
    ) -> Option<&'static str> {
        let (spec, cause) = (
            &after.job(&execution.job)?.spec,
            execution.course.after.and_then(|it| self.records.get(&it)),
        );
        let begins = execution.begins_run() && execution.id == execution.group;
        let is_child = begins && execution.trigger == Trigger::Parent;
        let parent = cause.filter(|it| is_child && spec.rules().parents == [it.job.clone()]);
        let backfill_of = |it: &Execution| {
            before
                .backfill_of(&it.job)
                .filter(|own| Some(own.id) == it.backfill() && own.rerun_id().is_none())
        };
        let is_out_of_order = backfill_of(execution).filter(|_| begins).is_some_and(|own| {
            let mut earlier =
                self.records.range(own.id..execution.id).map(|it| it.1).filter(|it| {
                    it.job == execution.job
                        && it.backfill() == Some(own.id)
                        && it.earlier_rounds().is_empty()
                });
            !own.plan.options.is_newest_first && earlier.any(|it| it.time() > execution.time())
        });
        let retried = cause.filter(|_| execution.is_retry());
        let spares_lost =
            after.job_of(execution).is_some_and(|it| it.spec.rules().retry.never_lost);
        let rules = [
            (
                parent.is_some_and(|it| it.caller().is_some()),
                "child jobs do not follow a called run",
            ),
            (
                parent
                    .and_then(|it| backfill_of(it))
                    .is_some_and(|it| !it.plan.options.has_children),
                "child jobs run only with --children",
            ),
            (
                is_child && spec.disabled && before.job(&execution.job)?.spec.disabled,
                "a disabled job runs only manually",
            ),
            (is_out_of_order, "the runs of a backfill start oldest first"),
            (retried.is_some_and(|it| it.is_approval()), "an approval fails without retries"),
            (
                spares_lost && retried.is_some_and(|it| it.outcome == Outcome::Lost),
                "retry_lost: false allows no retry if the node died",
            ),
        ];
        rules.into_iter().find(|it| it.0).map(|it| it.1)
    }
}
