//! The query for the executions of one job that are for the scheduled times of a period.

use std::sync::Arc;

use redb::{ReadTransaction, ReadableTable};

use super::error::HistoryError;
use super::records::Records;
use super::tables::{BareRow, ENDS, JobRecord, end_of, id_of, read_sort_value};
use super::{Store, rerun_index, step_index};
use crate::history::query::{Page, Sort};
use crate::id::{ExecutionId, LogIndex};
use crate::model::execution::{Execution, OUTPUT_LEN_MAX, Outcome, Trigger};
use crate::time::{TICK, Wall};

/// The most records that one query reads, whether they match or not. Writes wait meanwhile.
const EXAMINED_MAX: usize = 2_000;

/// A store with less room than this counts as full: it is more than the largest record.
const ROOM_LEN: u64 = 2 * OUTPUT_LEN_MAX as u64;

impl Store {
    /// Returns a page of [`Select::Scheduled`](crate::history::query::Select::Scheduled). The last
    /// page ends with those of `unwritten` that match.
    pub(super) fn scheduled(
        &self,
        txn: &ReadTransaction,
        job: Option<JobRecord>,
        unwritten: &[Arc<Execution>],
        (from, to): (Wall, Wall),
        after: Option<ExecutionId>,
    ) -> Result<Page, HistoryError> {
        let matches = |execution: &Execution| {
            execution.course.step.is_none()
                && execution
                    .times()
                    .any(|time| time <= to && execution.span.map_or(time, |span| span.last) >= from)
        };
        let mut page = Page::default();
        page.scan.complete_from = self.complete_from(txn, job)?;
        page.scan.gap = self.gap_end(txn, job)?;
        let next = txn.open_table(ENDS)?.first()?.map(|(key, _)| key.value().2);
        let edge = self.complete_from(txn, None)?.zip(next);
        if let Some(job) = job {
            page.scan.reruns_from =
                rerun_index::complete_from(txn, job.number, self.limits.rows_per_job)?;
            let table = Records::read(txn)?;
            for (count, item) in (1..).zip(table.of_job(job.number, after)) {
                let (key, value) = item?;
                let value = value.value();
                // No scheduled time of a record is later than both of these.
                let due = read_sort_value(value, Sort::Due)?;
                if due.max(read_sort_value(value, Sort::FinishedAt)?) >= Some(from.as_micros()) {
                    let execution = BareRow::decode(key, value)?.execution;
                    if matches(&execution) {
                        let outlived = edge.and_then(|it| outlived_reruns(&execution, it));
                        page.scan.reruns_from = page.scan.reruns_from.max(outlived);
                        page.rows.push(Arc::new(execution));
                    }
                }
                if count == EXAMINED_MAX {
                    page.scan.next = Some(id_of(key));
                    return Ok(page);
                }
            }
        }
        page.rows.extend(unwritten.iter().filter(|execution| matches(execution)).cloned());
        Ok(page)
    }

    /// Returns the last entry of the gap, and when the job's first record after it was created.
    /// Without such a record, the gap may reach up to any time.
    fn gap_end(
        &self,
        txn: &ReadTransaction,
        job: Option<JobRecord>,
    ) -> Result<Option<(LogIndex, Wall)>, HistoryError> {
        let Some(claim) = self.meta.gap.last() else { return Ok(None) };
        let (after, mut until) =
            (ExecutionId { claim, slot: u32::MAX }, Wall::from_micros(i64::MAX));
        if let Some(job) = job
            && let Some((key, value)) =
                Records::read(txn)?.of_job(job.number, Some(after)).next().transpose()?
        {
            until = created_by(&BareRow::decode(key, value.value())?.execution);
        }
        Ok(Some((claim, until)))
    }

    /// Returns the time before which the present limits may have deleted records of new runs of a
    /// job.
    fn complete_from(
        &self,
        txn: &ReadTransaction,
        job: Option<JobRecord>,
    ) -> Result<Option<Wall>, HistoryError> {
        let ends = txn.open_table(ENDS)?;
        let Some(oldest) = ends.first()?.map(|(key, _)| Wall::from_micros(key.value().0)) else {
            return Ok(None);
        };
        let mut from = oldest + TICK;
        if self.meta.bytes.saturating_add(ROOM_LEN) <= self.limits.bytes {
            let aged = self.meta.newest - self.limits.age;
            from = from.min(match self.meta.dropped_until {
                // The oldest record has outlived its age, as it does after a date far ahead.
                Some(dropped) if oldest < aged => dropped + TICK,
                Some(_) | None => aged,
            });
        }
        if let Some(job) = job
            && job.rows.saturating_sub(
                step_index::count(txn, job.number)? + rerun_index::count(txn, job.number)?,
            ) >= self.limits.rows_per_job
            && let Some((key, value)) =
                Records::read(txn)?.of_job(job.number, None).next().transpose()?
        {
            from = from.max(created_by(&BareRow::decode(key, value.value())?.execution));
        }
        Ok(Some(from))
    }
}

/// Returns a time at which a record existed. Later executions of a run have its time stamp, and not
/// that of their own creation.
fn created_by(execution: &Execution) -> Wall {
    if execution.id == execution.group { execution.claimed_at } else { end_of(execution) }
}

/// Returns the scheduled time before which reruns for a record may be deleted, although the record
/// is not: after the clock was set back, they can have an earlier end. All that ended before `cut`
/// may be deleted, and the log entry `next` has created the record that goes next.
fn outlived_reruns(execution: &Execution, (cut, next): (Wall, u64)) -> Option<Wall> {
    // The end of a process under a fast clock looks like that of a long one.
    let may_be_ahead = execution.node.is_some() || execution.id.claim.0 < next;
    let is_undone =
        execution.trigger == Trigger::Schedule && execution.outcome != Outcome::Succeeded;
    let last = execution.span.map_or(execution.time(), |span| span.last);
    (may_be_ahead && is_undone && execution.time() < cut).then(|| cut.min(last + TICK))
}
