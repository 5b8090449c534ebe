//! The runs that the schedules and the committed log ask for, for the score of the lab.

use cronclave_core::id::{ExecutionId, JobName, LogIndex};
use cronclave_core::jobs::execution::{Outcome, Trigger};
use cronclave_core::jobs::late_times::Span;
use cronclave_core::time::Wall;

use super::Checkers;
use crate::check::model::executions::ExpectedExecution;
use crate::check::observations::Start;

/// Identifies a run: all attempts on all nodes for one scheduled time, request or parent run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RunKey<'a> {
    pub(crate) due: Wall,
    job: &'a JobName,
    /// The entry that created the job, if it is known.
    created: Option<LogIndex>,
    /// The id of a run that no schedule has caused. Two claims of one scheduled time have one key.
    pub(crate) unscheduled: Option<ExecutionId>,
}

impl Checkers {
    /// Returns the runs that are due by `until`, once for each execution, with its outcome. A
    /// scheduled time that no leader has claimed yet is [`Outcome::Waiting`].
    pub(crate) fn runs_due(&self, until: Wall) -> Vec<(RunKey<'_>, Outcome)> {
        let mut all = Vec::new();
        for expected in self.model.executions.all() {
            let span =
                expected.span.unwrap_or(Span { first: expected.due, last: expected.due, count: 1 });
            let key = self.key_of(expected);
            all.extend(times(span, until).map(|due| (RunKey { due, ..key }, expected.outcome)));
        }
        for (job, plan) in self.ledger.plans() {
            let Some(known) = self.model.jobs.get(job) else { continue };
            let late = known.late.iter().flat_map(|span| times(*span, until));
            let unclaimed = plan.upcoming(Wall::EPOCH, until).unwrap_or_default();
            let key = |due| RunKey { due, job, created: Some(known.created), unscheduled: None };
            all.extend(late.chain(unclaimed).map(|due| (key(due), Outcome::Waiting)));
        }
        all
    }

    /// Returns the key of a process whose node was told the id `run`. The reference model knows no
    /// entries after the loss of too many disks.
    pub(crate) fn run_of<'a>(&'a self, start: &'a Start, run: ExecutionId) -> RunKey<'a> {
        let expected =
            self.model.executions.get(start.execution).filter(|expected| expected.due == start.due);
        expected.map(|expected| self.key_of(expected)).unwrap_or_else(|| {
            let job = self.model.jobs.get(&start.job);
            let is_scheduled = job.is_some_and(|job| job.spec.rules().parents.is_empty());
            let (created, unscheduled) = (job.map(|it| it.created), (!is_scheduled).then_some(run));
            RunKey { due: start.due, job: &start.job, created, unscheduled }
        })
    }

    /// Returns whether the process of an execution has ended with its machine.
    pub(crate) fn has_died(&self, execution: ExecutionId) -> bool {
        self.ledger.ends.get(&execution).is_some_and(|end| end.outcome == Outcome::Lost)
    }

    fn key_of<'a>(&'a self, expected: &'a ExpectedExecution) -> RunKey<'a> {
        let first = self.model.executions.get(expected.group).unwrap_or(expected);
        let unscheduled = (first.trigger != Trigger::Schedule).then_some(expected.group);
        RunKey {
            due: expected.due,
            job: &expected.job,
            created: Some(expected.job_created),
            unscheduled,
        }
    }
}

/// Returns the times of a span up to `until`. It only has its ends, so they are spread evenly.
fn times(span: Span, until: Wall) -> impl Iterator<Item = Wall> {
    let count = u32::try_from(span.count).unwrap_or(u32::MAX);
    let step = span.last.saturating_since(span.first) / count.saturating_sub(1).max(1);
    (0..count).map(move |at| span.first + step * at).take_while(move |due| *due <= until)
}
