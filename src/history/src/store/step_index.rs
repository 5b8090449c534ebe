//! The index of the executions of steps by their runs: [`StepIndex`].
//!
//! With it the run of a workflow counts as one record of its job, and is deleted as a whole. A
//! store that has never had a step lacks its tables.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use redb::{ReadTransaction, ReadableTable, Table, TableDefinition, TableError, WriteTransaction};

use super::error::HistoryError;
use super::tables::{RowKey, id_of};
use crate::id::ExecutionId;

/// The key of a run's record in `rows`, and the id of an execution of one of its steps.
type StepKey = (u64, u64, u32, u64, u32);

pub(super) const STEPS: TableDefinition<'_, StepKey, ()> = TableDefinition::new("steps");

/// The number of entries in `steps` by the number of a job.
pub(super) const STEP_COUNTS: TableDefinition<'_, u64, u64> = TableDefinition::new("step_counts");

/// The tables in a write transaction.
pub(super) struct StepIndex<'t> {
    steps: Table<'t, StepKey, ()>,
    counts: Table<'t, u64, u64>,
}

impl<'t> StepIndex<'t> {
    pub(super) fn open(txn: &'t WriteTransaction) -> Result<Self, HistoryError> {
        Ok(Self { steps: txn.open_table(STEPS)?, counts: txn.open_table(STEP_COUNTS)? })
    }

    /// Returns the number of executions of steps that the job with this number has.
    pub(super) fn count(&self, job: u64) -> Result<u64, HistoryError> {
        Ok(self.counts.get(job)?.map_or(0, |count| count.value()))
    }

    /// Adds or removes the record `key`, which belongs to a step of `run`.
    pub(super) fn set(
        &mut self,
        run: ExecutionId,
        key: RowKey,
        is_there: bool,
    ) -> Result<(), HistoryError> {
        let (job, entry) = (key.0, (key.0, run.claim.0, run.slot, key.1, key.2));
        let was_there = match is_there {
            true => self.steps.insert(entry, ())?.is_some(),
            false => self.steps.remove(entry)?.is_some(),
        };
        match (self.count(job)? + u64::from(is_there)).saturating_sub(u64::from(was_there)) {
            0 => drop(self.counts.remove(job)?),
            count => drop(self.counts.insert(job, count)?),
        }
        Ok(())
    }

    /// Returns the records of the steps of a run.
    pub(super) fn of_run(&self, job: u64, run: ExecutionId) -> Result<Vec<RowKey>, HistoryError> {
        keys(&self.steps, range(job, Some(run)))
    }

    pub(super) fn forget(&mut self, job: u64) -> Result<(), HistoryError> {
        self.steps.retain_in(range(job, None), |_, _| false)?;
        self.counts.remove(job)?;
        Ok(())
    }
}

/// Returns the ids of the executions of steps: those of one run of a job, or of all its runs.
pub(super) fn ids(
    txn: &ReadTransaction,
    job: u64,
    run: Option<ExecutionId>,
) -> Result<BTreeSet<ExecutionId>, HistoryError> {
    match txn.open_table(STEPS) {
        Err(TableError::TableDoesNotExist(_)) => Ok(BTreeSet::new()),
        table => Ok(keys(&table?, range(job, run))?.into_iter().map(id_of).collect()),
    }
}

/// As [`StepIndex::count`], for a reader.
pub(super) fn count(txn: &ReadTransaction, job: u64) -> Result<u64, HistoryError> {
    match txn.open_table(STEP_COUNTS) {
        Err(TableError::TableDoesNotExist(_)) => Ok(0),
        table => Ok(table?.get(job)?.map_or(0, |count| count.value())),
    }
}

fn range(job: u64, run: Option<ExecutionId>) -> RangeInclusive<StepKey> {
    let (first, last) = run.map_or(((0, 0), (u64::MAX, u32::MAX)), |run| {
        ((run.claim.0, run.slot), (run.claim.0, run.slot))
    });
    (job, first.0, first.1, 0, 0)..=(job, last.0, last.1, u64::MAX, u32::MAX)
}

fn keys(
    table: &impl ReadableTable<StepKey, ()>,
    range: RangeInclusive<StepKey>,
) -> Result<Vec<RowKey>, HistoryError> {
    let key = |(job, _, _, claim, slot): StepKey| (job, claim, slot);
    table.range(range)?.map(|item| Ok(key(item?.0.value()))).collect()
}
