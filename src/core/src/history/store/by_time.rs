//! Queries for the executions of all jobs, in the order of their ends and without their output.

use std::sync::Arc;

use redb::{ReadTransaction, ReadableTable};

use super::error::HistoryError;
use super::tables::{BareRow, ENDS, ROWS, read_sort_value};
use crate::history::query::{COUNTED_MAX, Page, Period, Sort};
use crate::id::NodeId;
use crate::planted::{Fault, is_planted};

/// The most records that a query reads to find out whether they match. Writes wait meanwhile.
const EXAMINED_MAX: usize = 20_000;

/// Returns the first `limit` executions of a period, and the number of all.
pub(super) fn during(
    txn: &ReadTransaction,
    period: Period,
    limit: u64,
) -> Result<Page, HistoryError> {
    let (ends, rows) = (txn.open_table(ENDS)?, txn.open_table(ROWS)?);
    let (mut page, to) = (Page::default(), period.to.as_micros());
    let mut examined = 0;
    for item in ends.range((period.from.as_micros(), 0, 0, 0)..)? {
        let (end, job, claim, slot) = item?.0.value();
        let key = (job, claim, slot);
        let ends_later = if is_planted(Fault::PeriodIncludesItsEnd) { end > to } else { end >= to };
        let is_over = ends_later && (!period.has_later_ends || examined >= EXAMINED_MAX);
        if is_over || page.total >= COUNTED_MAX {
            break;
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

/// Returns the last `limit` executions of a node, the newest first.
pub(super) fn on_node(
    txn: &ReadTransaction,
    node: NodeId,
    limit: u64,
) -> Result<Page, HistoryError> {
    let (ends, rows) = (txn.open_table(ENDS)?, txn.open_table(ROWS)?);
    let mut page = Page::default();
    for item in ends.iter()?.rev().take(EXAMINED_MAX) {
        if page.rows.len() as u64 >= limit {
            break;
        }
        let (_, job, claim, slot) = item?.0.value();
        let Some(value) = rows.get((job, claim, slot))? else { continue };
        let row = BareRow::decode((job, claim, slot), value.value())?.execution;
        if row.node.as_ref().is_some_and(|target| target.id == node) {
            page.rows.push(Arc::new(row));
        }
    }
    Ok(page)
}
