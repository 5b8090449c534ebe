//! Counters and status of a job: how many executions succeeded and failed, when that last happened,
//! and how the last run ended. They are computed from the results in the log, and compared with the
//! product's after every entry that affects the job. So are the recorded problems of the job.

use cronclave_core::id::{ExecutionId, JobName};
use cronclave_core::jobs::execution::Outcome;
use cronclave_core::jobs::run_status::JobStatus;
use cronclave_core::state::State;
use cronclave_core::state::level::Level;
use cronclave_core::state::run_problems::Kind;

use crate::check::model::job::Job;
use crate::check::model::run_counts::{Ends, RunCounts};
use crate::check::model::state::Model;
use crate::check::model::steps::Step;
use crate::check::violations::{Count, Judge, Verdict};

/// Returns the status of a job: the result of its last run over all nodes, by the last attempt on
/// each.
fn status_of(job: &Job) -> JobStatus {
    let Some((_, group)) = job.last_group else { return JobStatus::Untriggered };
    match (group.succeeded > 0, group.failed > 0) {
        (true, false) => JobStatus::Success,
        (true, true) => JobStatus::PartiallyFailed,
        (false, _) => JobStatus::Failed,
    }
}

#[derive(Debug)]
pub(crate) struct JobCounters {
    count: Count,
}

impl JobCounters {
    pub(crate) fn new() -> Self {
        Self { count: Count::new("job counters") }
    }

    /// A log entry was applied. `state` is the product's state after it.
    pub(crate) fn on_steps(
        &mut self,
        judge: &mut Judge,
        state: &State,
        model: &Model,
        steps: &[Step],
    ) {
        for step in steps {
            if let Step::Closed { id, .. } = step {
                self.compare_problems(judge, state, model, steps, *id);
            }
            let touched = match step {
                Step::Closed { id, .. } => model.executions.get(*id).map(|expected| &expected.job),
                Step::Defined { job, .. } => Some(job),
                Step::Write { .. }
                | Step::Timed { .. }
                | Step::Stopped { .. }
                | Step::Moved { .. }
                | Step::Decided(_)
                | Step::Instant { .. }
                | Step::Waits { .. }
                | Step::RuleEffect(_)
                | Step::Opened(_) => None,
            };
            if let Some(name) = touched {
                self.compare(judge, state, model, name);
            }
        }
    }

    /// A job has a problem after a run that failed or was lost, and has recovered after a run that
    /// succeeded on all nodes.
    fn compare_problems(
        &mut self,
        judge: &mut Judge,
        state: &State,
        model: &Model,
        steps: &[Step],
        id: ExecutionId,
    ) {
        let expected = model
            .executions
            .get(id)
            .filter(|expected| expected.is_of(&model.jobs) && !expected.is_step());
        let Some(execution) = expected.filter(|_| state.level() >= Level::PROBLEMS) else { return };
        let is_last =
            |job: &&Job| job.last_group.is_some_and(|(group, _)| group == execution.group);
        let Some(job) = model.jobs.get(&execution.job).filter(is_last) else { return };
        let problems = state.problems_of(&execution.job);
        // One entry can end several executions of a job, and the problem names one of them.
        let ended_alike = |named: ExecutionId| {
            let other = model.executions.get(named);
            other.is_some_and(|other| {
                other.job == execution.job && other.outcome == execution.outcome
            }) && steps.iter().any(|step| matches!(step, Step::Closed { id, .. } if *id == named))
        };
        // A rerun of an older time leaves the status alone, even if it fails later in this entry.
        let end_of = |wanted: ExecutionId| {
            steps.iter().position(|step| matches!(step, Step::Closed { id, .. } if *id == wanted))
        };
        let ended_later = |named| end_of(id).is_some() && end_of(named) > end_of(id);
        for (kind, outcome) in [(Kind::Failed, Outcome::Failed), (Kind::Lost, Outcome::Lost)] {
            let open = problems.iter().find(|it| it.kind == kind && it.recovered_at.is_none());
            let holds = match status_of(job) {
                JobStatus::Success => open.is_none_or(|it| it.execution.is_some_and(ended_later)),
                JobStatus::Failed if execution.outcome == outcome => open.is_some_and(|it| {
                    it.execution.is_some_and(ended_alike) && it.last_at == model.last_stamp
                }),
                JobStatus::Failed | JobStatus::PartiallyFailed | JobStatus::Untriggered => continue,
            };
            self.count
                .check(judge, holds, || format!("after {execution:?}, its job has {problems:?}"));
        }
    }

    fn compare(&mut self, judge: &mut Judge, state: &State, model: &Model, name: &JobName) {
        let (theirs, ours) = (Ends::of(state.totals()), model.ends);
        self.count.check(judge, theirs == ours, || {
            format!("the cluster counts {theirs:?}, but the log has {ours:?}")
        });
        self.count.check(judge, state.tally().days().copied().eq(model.days.iter()), || {
            let theirs: Vec<_> = state.tally().days().collect();
            let ours: Vec<_> = model.days.iter().collect();
            format!("the numbers per day are {theirs:?}, but the log has {ours:?}")
        });
        let (Some(shown), Some(job)) = (state.job(name), model.jobs.get(name)) else { return };
        let (theirs, ours) = ((RunCounts::of(shown), shown.status), (job.counts, status_of(job)));
        self.count.check(judge, theirs == ours, || {
            format!("{name} shows {theirs:?}, but its executions add up to {ours:?}")
        });
    }

    pub(crate) fn verdict(&self, judge: &Judge) -> Verdict {
        self.count.verdict(judge)
    }
}
