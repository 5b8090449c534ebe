//! Counters and status of a job: how many executions succeeded and failed, when that last happened,
//! and how the last run ended. They are computed from the results in the log, and compared with the
//! product's after every entry that affects the job.

use cronclave::id::JobName;
use cronclave::jobs::execution_totals::Totals;
use cronclave::jobs::job::Job as Shown;
use cronclave::jobs::run_status::JobStatus;
use cronclave::state::State;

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

impl Ends {
    /// Returns the totals that the product shows.
    fn of(shown: &Totals) -> Self {
        let Totals { succeeded, failed, lost, cancelled, .. } = *shown;
        Self { succeeded, failed, lost, cancelled }
    }
}

impl RunCounts {
    /// Returns the counters that the product shows for a job.
    fn of(shown: &Shown) -> Self {
        Self {
            ends: Ends::of(&shown.totals),
            succeeded: shown.success_count,
            failed: shown.error_count,
            last_success: shown.last_success,
            last_error: shown.last_error,
        }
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
            let touched = match step {
                Step::Closed { id, .. } => model.executions.get(*id).map(|row| &row.job),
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
