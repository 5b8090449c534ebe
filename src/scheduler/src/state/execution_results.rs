//! What the end of an execution changes in its record, and in the counters of its job.

use std::sync::Arc;

use super::turn::REASON_LEN_MAX;
use crate::jobs::execution::{Execution, OUTPUT_LEN_MAX, Outcome, RunResult};
use crate::jobs::job::Job;
use crate::jobs::text_ends::{head, tail};
use crate::time::Wall;

/// Returns the execution with its result.
pub(super) fn book(record: Arc<Execution>, result: &RunResult, stamp: Wall) -> Execution {
    let output = tail(&result.output, OUTPUT_LEN_MAX);
    let mut record = Arc::unwrap_or_clone(record);
    // The node did not report a start before the end, so the execution had started by now at the
    // latest.
    if result.outcome == Outcome::Succeeded && record.started_at.is_none() {
        record.started_at = Some(stamp);
    }
    record.finished_at = Some(stamp);
    record.outcome = result.outcome;
    record.reason = head(&result.reason, REASON_LEN_MAX).to_owned();
    if let (Outcome::Failed, Some(reason)) = (record.outcome, &record.course.cancelled) {
        record.outcome = Outcome::Cancelled;
        record.reason = head(reason, REASON_LEN_MAX).to_owned();
    }
    record.course.marks = record.course.marks.and(record.course.expect.marks(&record, stamp));
    record.course.results = (!result.results.is_empty()).then(|| Arc::new(result.results.clone()));
    record.exit_code = result.exit_code;
    record.output = Arc::from(output);
    record.output_truncated = result.output_truncated || output.len() < result.output.len();
    record
}

pub(super) fn count(job: &mut Job, outcome: Outcome, stamp: Wall) {
    match outcome {
        Outcome::Succeeded => {
            job.success_count = job.success_count.saturating_add(1);
            job.last_success = Some(stamp);
        }
        Outcome::Failed | Outcome::Lost | Outcome::Cancelled => {
            job.error_count = job.error_count.saturating_add(1);
            job.last_error = Some(stamp);
        }
        Outcome::Claimed
        | Outcome::Running
        | Outcome::Skipped
        | Outcome::Missed
        | Outcome::Waiting => {}
    }
}
