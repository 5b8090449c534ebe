//! Queries for the executions of all jobs, in the order of their ends and without their output.

use std::collections::BTreeSet;
use std::sync::Arc;

use redb::{ReadTransaction, ReadableTable};

use super::error::HistoryError;
use super::records::Records;
use super::tables::{BareRow, ENDS, JOBS, JobRecord, read_sort_value};
use crate::history::query::{COUNTED_MAX, Page, Period, Sort};
use crate::id::{JobName, NodeId};
use crate::model::execution::Outcome;
use crate::time::Wall;

/// The most records that a query reads to find out whether they match. Writes wait meanwhile.
const EXAMINED_MAX: usize = 20_000;

/// The number of executions from which on a page of the latest ones is full.
const LATEST_MAX: usize = 5_000;

/// The most keys that a query looks at, including those of jobs without its prefix.
const KEYS_MAX: usize = 2_000_000;

/// Returns whether the job with a number has a name that begins with `prefix`. Without a prefix,
/// all jobs do.
fn has_prefix(
    txn: &ReadTransaction,
    prefix: Option<&JobName>,
) -> Result<impl Fn(u64) -> bool + use<>, HistoryError> {
    let (is_any, mut numbers) = (prefix.is_none(), BTreeSet::new());
    if let Some(prefix) = prefix.map(JobName::as_str) {
        let jobs = txn.open_table(JOBS)?;
        for item in jobs.range(prefix..)? {
            let (name, job) = item?;
            if !name.value().starts_with(prefix) {
                break;
            }
            numbers.insert(JobRecord::from(job.value()).number);
        }
    }
    Ok(move |number| is_any || numbers.contains(&number))
}

/// Returns the first `limit` executions of a period, and the number of all.
pub(super) fn during(
    txn: &ReadTransaction,
    prefix: Option<&JobName>,
    period: Period,
    limit: u64,
) -> Result<Page, HistoryError> {
    let is_wanted = has_prefix(txn, prefix)?;
    let (ends, rows) = (txn.open_table(ENDS)?, Records::read(txn)?);
    let (mut page, to) = (Page::default(), period.to.as_micros());
    let mut examined = 0;
    for item in ends.range((period.from.as_micros(), 0, 0, 0)..)?.take(KEYS_MAX) {
        let (end, job, claim, slot) = item?.0.value();
        let key = (job, claim, slot);
        let ends_later = end >= to;
        let is_over = ends_later && (!period.has_later_ends || examined >= EXAMINED_MAX);
        if is_over || page.total >= COUNTED_MAX {
            break;
        }
        if !is_wanted(job) {
            continue;
        }
        if ends_later {
            examined += 1;
            let Some(value) = rows.get(key)? else { continue };
            let start = read_sort_value(value.value(), Sort::StartedAt)?;
            if start.or(read_sort_value(value.value(), Sort::Due)?) >= Some(to) {
                continue;
            }
        }
        page.total += 1;
        if page.total <= limit
            && let Some(value) = rows.get(key)?
        {
            page.rows.push(Arc::new(BareRow::decode(key, value.value())?.execution));
        }
    }
    Ok(page)
}

/// Returns the executions that ended last in a period. A page ends only between two different
/// times, so that the next one can begin by a time.
pub(super) fn latest(
    txn: &ReadTransaction,
    prefix: Option<&JobName>,
    (from, to): (Wall, Wall),
    skips_successes: bool,
) -> Result<Page, HistoryError> {
    let is_wanted = has_prefix(txn, prefix)?;
    let (ends, rows) = (txn.open_table(ENDS)?, Records::read(txn)?);
    let (mut page, mut examined, mut last) = (Page::default(), 0, None);
    let period = (from.min(to).as_micros(), 0, 0, 0)..(to.as_micros(), 0, 0, 0);
    for (keys, item) in ends.range(period)?.rev().enumerate() {
        let (end, job, claim, slot) = item?.0.value();
        let is_full = page.rows.len() >= LATEST_MAX || examined >= EXAMINED_MAX || keys >= KEYS_MAX;
        if is_full && last != Some(end) {
            page.scan.next_to = last.map(Wall::from_micros);
            break;
        }
        last = Some(end);
        if !is_wanted(job) {
            continue;
        }
        examined += 1;
        let Some(value) = rows.get((job, claim, slot))? else { continue };
        let execution = BareRow::decode((job, claim, slot), value.value())?.execution;
        if execution.course.step.is_none()
            && !(skips_successes && execution.outcome == Outcome::Succeeded)
        {
            page.rows.push(Arc::new(execution));
        }
    }
    page.total = page.rows.len() as u64;
    Ok(page)
}

/// Returns the last `limit` executions of a node, the newest first.
pub(super) fn on_node(
    txn: &ReadTransaction,
    prefix: Option<&JobName>,
    node: NodeId,
    limit: u64,
) -> Result<Page, HistoryError> {
    let is_wanted = has_prefix(txn, prefix)?;
    let (ends, rows) = (txn.open_table(ENDS)?, Records::read(txn)?);
    let (mut page, mut examined) = (Page::default(), 0);
    for item in ends.iter()?.rev().take(KEYS_MAX) {
        if page.rows.len() as u64 >= limit || examined >= EXAMINED_MAX {
            break;
        }
        let (_, job, claim, slot) = item?.0.value();
        if !is_wanted(job) {
            continue;
        }
        examined += 1;
        let Some(value) = rows.get((job, claim, slot))? else { continue };
        let row = BareRow::decode((job, claim, slot), value.value())?.execution;
        if row.node.as_ref().is_some_and(|target| target.id == node) {
            page.rows.push(Arc::new(row));
        }
    }
    Ok(page)
}
