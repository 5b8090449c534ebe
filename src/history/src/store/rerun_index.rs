//! The index of the records of reruns by their scheduled times: [`RerunIndex`].
//!
//! With it a job has the limit of records twice, so that a backfill cannot displace its regular
//! runs. A store of an older version lacks the tables, and has no such records.

use std::ops::RangeInclusive;

use redb::{ReadTransaction, ReadableTable, Table, TableDefinition, TableError, WriteTransaction};

use super::error::HistoryError;
use super::records::Records;
use super::tables::{RowKey, read_sort_value};
use crate::history::query::Sort;
use crate::model::execution::Execution;
use crate::time::{TICK, Wall};

/// The number of the job, the scheduled time in microseconds, and the id of the record.
type RerunKey = (u64, i64, u64, u32);

pub(super) const RERUNS: TableDefinition<'_, RerunKey, ()> = TableDefinition::new("reruns");

/// The number of entries in `reruns` by the number of a job.
pub(super) const RERUN_COUNTS: TableDefinition<'_, u64, u64> = TableDefinition::new("rerun_counts");

/// The tables in a write transaction.
pub(super) struct RerunIndex<'t> {
    reruns: Table<'t, RerunKey, ()>,
    counts: Table<'t, u64, u64>,
}

impl<'t> RerunIndex<'t> {
    pub(super) fn open(txn: &'t WriteTransaction) -> Result<Self, HistoryError> {
        Ok(Self { reruns: txn.open_table(RERUNS)?, counts: txn.open_table(RERUN_COUNTS)? })
    }

    /// Returns the number of records of reruns that the job with this number has.
    pub(super) fn count(&self, job: u64) -> Result<u64, HistoryError> {
        Ok(self.counts.get(job)?.map_or(0, |count| count.value()))
    }

    /// Adds or removes the record `key`, if it is that of a rerun.
    pub(super) fn set(
        &mut self,
        execution: &Execution,
        key: RowKey,
        is_there: bool,
    ) -> Result<(), HistoryError> {
        if !execution.course.is_kept_as_rerun {
            return Ok(());
        }
        let entry = (key.0, execution.time().as_micros(), key.1, key.2);
        let was_there = match is_there {
            true => self.reruns.insert(entry, ())?.is_some(),
            false => self.reruns.remove(entry)?.is_some(),
        };
        match (self.count(key.0)? + u64::from(is_there)).saturating_sub(u64::from(was_there)) {
            0 => drop(self.counts.remove(key.0)?),
            count => drop(self.counts.insert(key.0, count)?),
        }
        Ok(())
    }

    /// Returns the record for the earliest time, except `added`, whose client may wait for it.
    pub(super) fn earliest(&self, added: RowKey) -> Result<Option<RowKey>, HistoryError> {
        for item in self.reruns.range(keys(added.0))? {
            let (job, _, claim, slot) = item?.0.value();
            if (job, claim, slot) != added {
                return Ok(Some((job, claim, slot)));
            }
        }
        Ok(None)
    }

    pub(super) fn forget(&mut self, job: u64) -> Result<(), HistoryError> {
        self.reruns.retain_in(keys(job), |_, _| false)?;
        self.counts.remove(job)?;
        Ok(())
    }
}

/// As [`RerunIndex::count`], for a reader.
pub(super) fn count(txn: &ReadTransaction, job: u64) -> Result<u64, HistoryError> {
    match txn.open_table(RERUN_COUNTS) {
        Err(TableError::TableDoesNotExist(_)) => Ok(0),
        table => Ok(table?.get(job)?.map_or(0, |count| count.value())),
    }
}

/// Returns the scheduled time before which the limit `most` may have deleted reruns of a job.
pub(super) fn complete_from(
    txn: &ReadTransaction,
    job: u64,
    most: u64,
) -> Result<Option<Wall>, HistoryError> {
    if count(txn, job)? < most.max(1) {
        return Ok(None);
    }
    // The first one may be there only because it was added last.
    let table = txn.open_table(RERUNS)?;
    let Some((second, _)) = table.range(keys(job))?.take(2).last().transpose()? else {
        return Ok(None);
    };
    let (_, mut micros, claim, slot) = second.value();
    if most <= 1 {
        // The only one may have displaced the rerun of any time that had come by its end.
        let records = Records::read(txn)?;
        if let Some(record) = records.get((job, claim, slot))? {
            micros =
                micros.max(read_sort_value(record.value(), Sort::FinishedAt)?.unwrap_or(micros));
        }
    }
    Ok(Some(Wall::from_micros(micros) + TICK))
}

fn keys(job: u64) -> RangeInclusive<RerunKey> {
    (job, i64::MIN, 0, 0)..=(job, i64::MAX, u64::MAX, u32::MAX)
}
