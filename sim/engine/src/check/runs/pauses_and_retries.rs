//! The checkers `paused never runs` and `retry follows`. They compare the states before and after
//! an entry, as users can read them, and do not ask the reference model.
//!
//! - While a job is shown as paused, no run of it gets a node, unless it is forced or was due
//!   outside of the pause. One that has not got its slots yet is not retried either.
//! - An attempt that fails while its job has retries left is followed by the next one.

use cronclave_core::history::change::Change;
use cronclave_core::jobs::execution::{Execution, Outcome, Trigger};
use cronclave_core::jobs::pause_scope::Scope;
use cronclave_core::state::State;
use cronclave_core::state::pauses::Pause;

use crate::check::applied_entry::AppliedEntry;
use crate::check::exemptions::Exemption;
use crate::check::model::actual::waits_to_begin;
use crate::check::terms::{is_paused, pauses_of};
use crate::check::violations::{Count, Judge, Verdict};

#[derive(Debug)]
pub(crate) struct PausesAndRetries {
    pauses: Count,
    retries: Count,
}

impl PausesAndRetries {
    pub(crate) fn new() -> Self {
        Self { pauses: Count::new("paused never runs"), retries: Count::new("retry follows") }
    }

    /// An entry was applied to the state `before`.
    pub(crate) fn on_entry(
        &mut self,
        judge: &mut Judge,
        before: &State,
        applied: &AppliedEntry<'_>,
    ) {
        if !before.pauses().is_empty() {
            let had_node = |execution: &Execution| {
                before.open_execution(execution.id).is_some_and(|old| old.node.is_some())
            };
            for execution in applied.state.assigned().filter(|execution| !had_node(execution)) {
                let job = before.job(&execution.job);
                let pauses = job.into_iter().flat_map(|job| pauses_of(before, &job.spec));
                for pause in pauses.filter(|it| applied.state.pauses().get(&it.scope).is_some()) {
                    self.check_pause(judge, (before, applied), execution, pause);
                }
            }
        }
        for change in applied.changes {
            if let Change::Put(execution) = change {
                self.check_retry(judge, (before, applied), execution);
            }
        }
    }

    /// An execution has got its node during a pause of its job.
    fn check_pause(
        &mut self,
        judge: &mut Judge,
        (before, applied): (&State, &AppliedEntry<'_>),
        execution: &Execution,
        pause: &Pause,
    ) {
        let is_outside =
            execution.due < pause.from || pause.until.is_some_and(|until| until <= execution.due);
        let has_waited = execution.id.claim < applied.index;
        let is_on_time = execution.trigger == Trigger::Schedule && is_outside && !has_waited;
        let is_allowed = Exemption::Forced.allows(execution.course.is_forced)
            || Exemption::BegunBeforePause
                .allows(execution.attempt > 1 || execution.course.step.is_some())
            || Exemption::DueOutsidePause.allows(is_on_time)
            || Exemption::CalledInPause.allows(is_called(before, execution));
        self.pauses.check(judge, is_allowed, || {
            format!("entry {} starts {execution:?} during {pause:?}", applied.index)
        });
    }

    /// An execution has ended.
    fn check_retry(
        &mut self,
        judge: &mut Judge,
        (before, applied): (&State, &AppliedEntry<'_>),
        execution: &Execution,
    ) {
        let had_run = before.open_execution(execution.id).is_some() && execution.node.is_some();
        let job =
            before.job_of(execution).filter(|_| had_run && execution.outcome == Outcome::Failed);
        let Some(job) = job.filter(|_| !execution.is_spare()) else { return };
        // The checker `steps` judges what follows the timeout of a workflow.
        let timeout = before.open_execution(execution.run()).and_then(|it| it.times_out_at());
        if timeout.is_some_and(|at| at <= applied.state.last_stamp()) {
            return;
        }
        let is_next = |next: &Execution| {
            (next.course.after, next.group, next.attempt)
                == (Some(execution.id), execution.group, execution.attempt + 1)
        };
        let retries = applied.created().filter(|next| is_next(next)).count();
        let mut jobs = before.job(&execution.job).into_iter().chain([&job]);
        if waits_to_begin(before, execution.id) && jobs.any(|it| is_paused(before, &it.spec)) {
            // A later step goes on. `same job` compares a first one with a job without steps.
            let is_allowed = retries == 0
                || execution.course.step.is_some()
                || Exemption::CalledInPause.allows(is_called(before, execution));
            self.pauses.check(judge, is_allowed, || {
                format!("{execution:?} has not begun, and its retry passes the pause")
            });
            return;
        }
        self.retries.check(
            judge,
            retries == usize::from(execution.attempt <= job.spec.retries),
            || {
                format!(
                    "{retries} attempts follow {execution:?}, whose job has {} retries",
                    job.spec.retries
                )
            },
        );
    }

    pub(crate) fn verdicts(&self, judge: &Judge) -> [Verdict; 2] {
        [self.pauses.verdict(judge), self.retries.verdict(judge)]
    }
}

/// Returns whether a workflow has called an execution whose job has no pause of its own.
fn is_called(state: &State, execution: &Execution) -> bool {
    execution.caller().is_some() && state.pauses().get(&Scope::Job(execution.job.clone())).is_none()
}
