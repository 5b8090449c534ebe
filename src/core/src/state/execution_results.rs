//! What the end of an execution changes in its record, and in the counters of its job.

use std::sync::Arc;

use super::turn::REASON_LEN_MAX;
use crate::jobs::execution::{Execution, OUTPUT_LEN_MAX, Outcome, RunResult};
use crate::jobs::job::Job;
use crate::jobs::text_ends::{head, tail};
use crate::time::Wall;

/// Returns the execution with its result.
pub(super) fn book(row: Arc<Execution>, result: &RunResult, stamp: Wall) -> Execution {
    let output = tail(&result.output, OUTPUT_LEN_MAX);
    let mut row = Arc::unwrap_or_clone(row);
    // The node did not report a start before the end, so the execution had started by now at the
    // latest.
    if result.outcome == Outcome::Succeeded && row.started_at.is_none() {
        row.started_at = Some(stamp);
    }
    row.finished_at = Some(stamp);
    row.outcome = result.outcome;
    row.reason = head(&result.reason, REASON_LEN_MAX).to_owned();
    if let (Outcome::Failed, Some(reason)) = (row.outcome, &row.course.cancelled) {
        row.outcome = Outcome::Cancelled;
        row.reason = head(reason, REASON_LEN_MAX).to_owned();
    }
    row.course.marks = row.course.marks.and(row.course.expect.marks(&row, stamp));
    row.exit_code = result.exit_code;
    row.output = Arc::from(output);
    row.output_truncated = result.output_truncated || output.len() < result.output.len();
    row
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
