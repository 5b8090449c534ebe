//! The single scheduled times of a report, for those who act on them: [`ScheduledTime`].

use std::sync::Arc;

use super::ReportError;
use super::job_period::JobPeriod;
use crate::id::{JobName, LogIndex};
use crate::model::execution::Execution;
use crate::model::run_values::Values;
use crate::time::{TICK, Wall};
use crate::verdict::{Account, Verdict};

/// One scheduled time of a job that exists.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ScheduledTime {
    /// The job's name.
    pub job: JobName,
    /// The time, its verdict, and the work that is missing.
    pub account: Account,
    /// The reason for the verdict, as a report gives it.
    pub reason: String,
    /// The records of all its runs, sorted by id, without those of steps.
    pub records: Vec<Arc<Execution>>,
    /// The manual runs for it that a recovery has skipped.
    pub(crate) doubted: Vec<Arc<Execution>>,
    /// The end of the gap that damage has left in the history.
    pub(crate) gap: Option<(LogIndex, Wall)>,
}

impl ScheduledTime {
    /// Returns whether only the replicated state still knows its runs.
    pub(crate) fn lacks_records(&self) -> bool {
        self.records.is_empty() && self.account.has_regular_run()
    }
}

/// Adds the times of a job whose verdicts the report lists to `times`, oldest first.
///
/// # Errors
/// If `times` would have more than `most`.
pub(super) fn collect(
    job: &mut JobPeriod<'_>,
    times: &mut Vec<ScheduledTime>,
    most: usize,
) -> Result<(), ReportError> {
    let listed = job.options.details.as_deref().unwrap_or_default();
    let has_unknown = job.options.has_recorded_unknown;
    let is_listed = |verdict: Verdict, count: Option<u64>| {
        listed.contains(&verdict)
            || (has_unknown && verdict == Verdict::Unknown && count == Some(1))
    };
    for (first, piece) in
        job.findings.pieces.iter().filter(|it| is_listed(it.1.finding.verdict, it.1.count))
    {
        let mut next =
            piece.count.map(|_| *first).or_else(|| job.timetable.first(*first, piece.last));
        while let Some(time) = next {
            if times.len() >= most {
                return Err(ReportError::TooManyLines);
            }
            let recorded = job.accounts.with_records(time, &Values::new());
            times.push(ScheduledTime {
                job: job.life.spec.name.clone(),
                account: job.account(time, piece.finding.verdict),
                reason: piece.finding.reason.clone(),
                records: recorded.records,
                doubted: recorded.doubted,
                gap: recorded.gap,
            });
            next = job.timetable.first(time + TICK, piece.last);
        }
    }
    Ok(())
}
