//! Queries of the history store: [`Store::page`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use redb::{ReadTransaction, ReadableDatabase};

use super::error::HistoryError;
use super::records::Records;
use super::tables::{BareRow, JOBS, JobRecord, RowKey, id_of, key_of, read_sort_value, sort_value};
use super::{Store, audit_log, by_time, step_index};
use crate::history::query::{Order, Page, Query, Select, Sort, Subject};
use crate::id::{ExecutionId, JobName};
use crate::model::execution::Execution;
use crate::model::text_ends::tail;

/// The most executions in one page.
pub const PAGE_ROWS_MAX: u64 = 1_000;

/// The most bytes of output in one page. If the executions have more, the beginning of each output
/// is cut off.
pub const PAGE_OUTPUT_LEN_MAX: usize = 32 << 20;

/// A page of [`Select::Ended`] ends when the outputs in it reach this many bytes.
const ENDED_OUTPUT_LEN: usize = 4 << 20;

/// An execution that may be part of the page, with its sort key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Candidate {
    value: Option<i64>,
    id: ExecutionId,
}

impl Store {
    /// Returns the result of a query, from the store and from `query.open`. An execution that is in
    /// both is returned as ended. A page has at most [`PAGE_ROWS_MAX`] executions with at most
    /// [`PAGE_OUTPUT_LEN_MAX`] bytes of output together. A single execution has its whole output.
    ///
    /// # Errors
    /// If the backend fails or the store is damaged.
    pub fn page(&self, query: &Query) -> Result<Page, HistoryError> {
        let txn = self.db.begin_read()?;
        let job = job_of(&txn, &query.job)?;
        match query.select {
            Select::One(id) => one(&txn, job, query, id),
            Select::Part { sort, order, skip, limit, output_len_max } => {
                let mut chosen = candidates(&txn, job, query, sort)?;
                let total = chosen.len() as u64;
                match order {
                    Order::Ascending => chosen.sort_unstable(),
                    Order::Descending => chosen.sort_unstable_by(|a, b| b.cmp(a)),
                }
                let skip = usize::try_from(skip).unwrap_or(usize::MAX);
                let limit = usize::try_from(limit.min(PAGE_ROWS_MAX)).unwrap_or(usize::MAX);
                let ids = chosen.into_iter().skip(skip).take(limit).map(|chosen| chosen.id);
                let ids: Vec<ExecutionId> = ids.collect();
                let len_max = usize::try_from(output_len_max).unwrap_or(usize::MAX);
                let rows = rows(&txn, job, query, &ids, len_max)?;
                Ok(Page { rows, total, ..Page::default() })
            }
            Select::WithoutSteps { skip, limit } => {
                let mut steps = step_ids(&txn, job, query, None)?;
                let mut all = candidates(&txn, job, query, Sort::Id)?;
                all.retain(|it| !steps.remove(&it.id));
                all.sort_unstable_by(|a, b| b.cmp(a));
                part(&txn, job, query, all.iter().map(|it| it.id), (skip, limit))
            }
            Select::StepsOf { run, skip, limit } => {
                let steps = step_ids(&txn, job, query, Some(run))?;
                part(&txn, job, query, steps.into_iter(), (skip, limit))
            }
            Select::Ended { after } => {
                Ok(Page { rows: ended(&txn, &query.job, after)?, ..Page::default() })
            }
            Select::During { period, limit } => {
                by_time::during(&txn, None, period, limit.min(PAGE_ROWS_MAX))
            }
            Select::DuringByPrefix { period, limit } => {
                by_time::during(&txn, Some(&query.job), period, limit.min(PAGE_ROWS_MAX))
            }
            Select::OnNode { node, limit } => {
                by_time::on_node(&txn, None, node, limit.min(PAGE_ROWS_MAX))
            }
            Select::OnNodeByPrefix { node, limit } => {
                by_time::on_node(&txn, Some(&query.job), node, limit.min(PAGE_ROWS_MAX))
            }
            Select::Latest { from, to, is_by_prefix, skips_successes } => {
                let prefix = Some(&query.job).filter(|_| is_by_prefix);
                by_time::latest(&txn, prefix, (from, to), skips_successes)
            }
            Select::Scheduled { from, to, after } => {
                self.scheduled(&txn, job, &query.open, (from, to), after)
            }
            Select::Deeds { of, before, limit } => {
                let job = Some(&query.job).filter(|_| of == Subject::Job);
                let entries = audit_log::recent(&txn, job, before, limit)?;
                Ok(Page { deeds: entries, ..Page::default() })
            }
        }
    }
}

/// Returns the executions of the job `first` that follow `after`, and then those of the jobs that
/// follow it by name.
fn ended(
    txn: &ReadTransaction,
    first: &JobName,
    after: Option<ExecutionId>,
) -> Result<Vec<Arc<Execution>>, HistoryError> {
    let (jobs, rows) = (txn.open_table(JOBS)?, Records::read(txn)?);
    let (mut found, mut len) = (Vec::new(), 0);
    for item in jobs.range(first.as_str()..)? {
        let (name, job) = item?;
        let job = JobRecord::from(job.value());
        let after = after.filter(|_| name.value() == first.as_str());
        for item in rows.of_job(job.number, after) {
            let (key, value) = item?;
            let row = BareRow::decode(key, value.value())?;
            len += row.output_len;
            let is_full = found.len() as u64 >= PAGE_ROWS_MAX || len > ENDED_OUTPUT_LEN;
            if is_full && !found.is_empty() {
                return Ok(found);
            }
            found.push(Arc::new(read_output(&rows, key, row, usize::MAX)?));
        }
    }
    Ok(found)
}

/// Returns the stored and open executions of steps: those of one run, or of all.
fn step_ids(
    txn: &ReadTransaction,
    job: Option<JobRecord>,
    query: &Query,
    run: Option<ExecutionId>,
) -> Result<BTreeSet<ExecutionId>, HistoryError> {
    let mut ids =
        job.map(|job| step_index::ids(txn, job.number, run)).transpose()?.unwrap_or_default();
    let is_one =
        |it: &&Arc<Execution>| it.course.step.is_some() && run.is_none_or(|run| run == it.run());
    ids.extend(query.open.iter().filter(is_one).map(|it| it.id));
    Ok(ids)
}

/// Returns a page of the executions `ids`, without output.
fn part(
    txn: &ReadTransaction,
    job: Option<JobRecord>,
    query: &Query,
    ids: impl ExactSizeIterator<Item = ExecutionId>,
    (skip, limit): (u64, u64),
) -> Result<Page, HistoryError> {
    let (total, number) = (ids.len() as u64, |it: u64| usize::try_from(it).unwrap_or(usize::MAX));
    let ids: Vec<ExecutionId> =
        ids.skip(number(skip)).take(number(limit.min(PAGE_ROWS_MAX))).collect();
    Ok(Page { rows: rows(txn, job, query, &ids, 0)?, total, ..Page::default() })
}

fn job_of(txn: &ReadTransaction, name: &JobName) -> Result<Option<JobRecord>, HistoryError> {
    Ok(txn.open_table(JOBS)?.get(name.as_str())?.map(|value| value.value().into()))
}

fn one(
    txn: &ReadTransaction,
    job: Option<JobRecord>,
    query: &Query,
    id: ExecutionId,
) -> Result<Page, HistoryError> {
    let mut total = query.open.len() as u64;
    if let Some(job) = job {
        let table = Records::read(txn)?;
        total += job.rows;
        for row in &query.open {
            total -= u64::from(table.get(key_of(job, row.id))?.is_some());
        }
    }
    Ok(Page { rows: rows(txn, job, query, &[id], usize::MAX)?, total, ..Page::default() })
}

/// Returns all executions of the job, each once.
fn candidates(
    txn: &ReadTransaction,
    job: Option<JobRecord>,
    query: &Query,
    sort: Sort,
) -> Result<Vec<Candidate>, HistoryError> {
    let open = query.open.iter();
    let mut open: BTreeMap<ExecutionId, Option<i64>> =
        open.map(|execution| (execution.id, sort_value(execution, sort))).collect();
    let mut found = Vec::new();
    if let Some(job) = job {
        for item in Records::read(txn)?.of_job(job.number, None) {
            let (key, value) = item?;
            let id = id_of(key);
            open.remove(&id);
            found.push(Candidate { id, value: read_sort_value(value.value(), sort)? });
        }
    }
    found.extend(open.into_iter().map(|(id, value)| Candidate { id, value }));
    Ok(found)
}

/// An execution of the page whose output was not read or cut yet.
enum Found<'q> {
    Stored(RowKey, Box<BareRow>),
    Open(&'q Arc<Execution>),
}

impl Found<'_> {
    fn output_len(&self) -> usize {
        match self {
            Self::Stored(_, row) => row.output_len,
            Self::Open(execution) => execution.output.len(),
        }
    }
}

/// Returns the executions `ids`, each with at most `len_max` bytes of output, and together with at
/// most [`PAGE_OUTPUT_LEN_MAX`]. Unknown ids are left out.
fn rows(
    txn: &ReadTransaction,
    job: Option<JobRecord>,
    query: &Query,
    ids: &[ExecutionId],
    len_max: usize,
) -> Result<Vec<Arc<Execution>>, HistoryError> {
    let table = Records::read(txn)?;
    let open: BTreeMap<ExecutionId, &Arc<Execution>> =
        query.open.iter().map(|row| (row.id, row)).collect();
    let mut found = Vec::with_capacity(ids.len());
    for id in ids {
        let key = job.map(|job| key_of(job, *id));
        let stored = key.map(|key| table.get(key)).transpose()?.flatten();
        let stored =
            key.zip(stored).map(|(key, it)| BareRow::decode(key, it.value()).map(|row| (key, row)));
        let round = |execution: &Execution| execution.course.workflow.as_ref().map(|run| run.round);
        // The store has the earlier round of a run that is being repeated.
        found.extend(match (stored.transpose()?, open.get(id)) {
            (Some((_, row)), Some(open)) if round(open) > round(&row.execution) => {
                Some(Found::Open(open))
            }
            (Some((key, row)), _) => Some(Found::Stored(key, Box::new(row))),
            (None, open) => open.map(|open| Found::Open(open)),
        });
    }
    let wanted: usize = found.iter().map(|row| row.output_len().min(len_max)).sum();
    let share = PAGE_OUTPUT_LEN_MAX / found.len().max(1);
    let len_max = if wanted > PAGE_OUTPUT_LEN_MAX { len_max.min(share) } else { len_max };
    found.into_iter().map(|row| show(&table, row, len_max)).collect()
}

/// Returns the execution with the last `len_max` bytes of its output.
fn show(records: &Records, row: Found<'_>, len_max: usize) -> Result<Arc<Execution>, HistoryError> {
    match row {
        Found::Stored(key, row) => read_output(records, key, *row, len_max).map(Arc::new),
        Found::Open(execution) if execution.output.len() <= len_max => Ok(Arc::clone(execution)),
        Found::Open(execution) => {
            let output = Arc::from(tail(&execution.output, len_max));
            Ok(Arc::new(Execution {
                output,
                output_truncated: true,
                ..Execution::clone(execution)
            }))
        }
    }
}

/// Reads the last `len_max` bytes of the output, and adds them to the record.
pub(super) fn read_output(
    records: &Records,
    key: RowKey,
    row: BareRow,
    len_max: usize,
) -> Result<Execution, HistoryError> {
    if row.output_len == 0 {
        return Ok(row.execution);
    }
    if len_max == 0 {
        return Ok(Execution { output_truncated: true, ..row.execution });
    }
    let value = records.output(key)?;
    let bytes = value.as_ref().map_or(&[][..], |value| value.value());
    let output = row.check_output(bytes)?;
    let kept = tail(output, len_max);
    let output_truncated = row.execution.output_truncated || kept.len() < output.len();
    Ok(Execution { output: Arc::from(kept), output_truncated, ..row.execution })
}
