//! The checker `clock changes`: when the cluster's clock is set, a retry waits for as long as it
//! still had to, and a pause in force includes the new time.

use cronclave_core::jobs::execution::Execution;
use cronclave_core::state::State;
use cronclave_core::time::Wall;

use crate::check::coverage::{Coverage, Situation};
use crate::check::violations::{Count, Judge, Verdict};

#[derive(Debug)]
pub(crate) struct ClockChanges {
    count: Count,
}

impl ClockChanges {
    pub(crate) fn new() -> Self {
        Self { count: Count::new("clock changes") }
    }

    /// An entry has set the clock from `from` to `to`. The states are those of the product.
    pub(crate) fn on_set(
        &mut self,
        judge: &mut Judge,
        coverage: &mut Coverage,
        (before, after): (&State, &State),
        (from, to): (Wall, Wall),
    ) {
        let left = |execution: &Execution, now: Wall| execution.not_before.saturating_since(now);
        for execution in before.open() {
            let (was, is) = (
                left(execution, from),
                after.open_execution(execution.id).map(|execution| left(execution, to)),
            );
            if to < from && execution.attempt > 1 && execution.started_at.is_none() {
                coverage.note(Situation::ClockBackBeforeRetry);
            }
            self.count.check(judge, is == Some(was), || {
                let (id, job) = (execution.id, &execution.job);
                format!("{id} of {job} had {was:?} to wait, and {is:?} after the clock was set")
            });
        }
        for pause in before.pauses().open() {
            if to < pause.from {
                coverage.note(Situation::ClockBackInPause);
            }
            let begin = after.pauses().open().find(|it| it.scope == pause.scope).map(|it| it.from);
            self.count.check(judge, begin == Some(pause.from.min(to)), || {
                format!("the clock was set to {to}, and {pause:?} now begins at {begin:?}")
            });
        }
    }

    pub(crate) fn verdict(&self, judge: &Judge) -> Verdict {
        self.count.verdict(judge)
    }
}
