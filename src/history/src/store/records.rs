//! The order of records and outputs in their tables: [`Records`].
//!
//! They are sorted by *period*, then by job and id. A period is a fixed number of log entries, and
//! a record belongs to that of the entry that created it. So new records change only the pages of
//! the newest period, which fit into the cache however large the history is, and old ones free
//! whole pages. The table `periods` says in which periods a job has records.
//!
//! Format 1 sorts by job and id alone, so each run rewrites a page of its job. A store
//! [migrates](Records::migrate) in place and in small transactions, from its last key downwards.
//!
//! **Invariants**
//! - A key below [`Layout::boundary`] is stored as it is, and any other in its period.
//! - The boundary moves in the same transaction as the records.

use std::ops::{Bound, RangeInclusive};

use redb::{
    AccessGuard, ReadOnlyTable, ReadTransaction, ReadableTable, Table, TableDefinition,
    WriteTransaction,
};
use serde::{Deserialize, Serialize};

use super::error::HistoryError;
use super::number_tuple::Numbers;
use super::tables::{META, OUTPUTS, ROWS, RowKey};
use crate::codec;
use crate::id::ExecutionId;

/// The key is the number of a job and that of a group of 64 periods. The value has a bit for each
/// of these in which the job has records.
pub(super) const PERIODS: TableDefinition<'_, Numbers<(u64, u64)>, u64> =
    TableDefinition::new("periods");

const META_LAYOUT: &str = "layout";

/// Marks a stored key that begins with a period. No job has so high a number.
const IN_PERIOD: u64 = 1 << 63;

/// One pass over a period is cheaper than single searches, if it removes a record for so many of
/// the period's log entries.
const SWEPT_PART: u64 = 32;

/// Where the records of a store in format 2 are.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Layout {
    /// The number of log entries in a period.
    pub(super) period_len: u64,
    /// Records with lower keys are still in the order of format 1.
    pub(super) boundary: RowKey,
}

impl Layout {
    /// Reads the layout from the table `meta`. A store in format 1 has none.
    pub(super) fn read(
        meta: &impl ReadableTable<&'static str, &'static [u8]>,
    ) -> Result<Option<Self>, HistoryError> {
        let Some(stored) = meta.get(META_LAYOUT)? else { return Ok(None) };
        let parts = stored.value().split_last_chunk();
        let checked = parts.filter(|(bytes, crc)| crc32c::crc32c(bytes).to_le_bytes() == **crc);
        let layout = checked.and_then(|(bytes, _)| codec::decode("layout", bytes).ok());
        layout.map(Some).ok_or_else(|| HistoryError::Damaged("its layout is unknown".into()))
    }

    pub(super) fn write(self, txn: &WriteTransaction) -> Result<(), HistoryError> {
        let mut bytes = codec::encode(&self).to_vec();
        bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
        txn.open_table(META)?.insert(META_LAYOUT, &*bytes)?;
        Ok(())
    }

    /// Returns this layout with all records in their periods.
    pub(super) fn migrated(self) -> Self {
        Self { boundary: (0, 0, 0), ..self }
    }

    /// Returns the stored key of a record in its period. It has the type of format 1, so that both
    /// share the tables.
    fn place(self, (job, claim, slot): RowKey) -> RowKey {
        let len = self.period_len;
        (IN_PERIOD | (claim / len), job * len + claim % len, slot)
    }

    /// Returns the key of the record that is stored at `place`.
    fn key(self, place @ (period, rest, slot): RowKey) -> RowKey {
        let len = self.period_len;
        period
            .checked_sub(IN_PERIOD)
            .map_or(place, |period| (rest / len, period * len + rest % len, slot))
    }

    /// Returns the stored keys that a job can have in a period.
    fn places(self, job: u64, period: u64) -> RangeInclusive<RowKey> {
        let (period, first) = (IN_PERIOD | period, job * self.period_len);
        (period, first, 0)..=(period, first + self.period_len - 1, u32::MAX)
    }
}

/// The tables `rows` and `outputs`, by the number of a job and the id of an execution.
pub(super) struct Records<
    T = ReadOnlyTable<Numbers<RowKey>, &'static [u8]>,
    P = ReadOnlyTable<Numbers<(u64, u64)>, u64>,
> {
    rows: T,
    outputs: T,
    periods: Option<(Layout, P)>,
}

/// The same in a write transaction.
pub(super) type RecordsMut<'t> =
    Records<Table<'t, Numbers<RowKey>, &'static [u8]>, Table<'t, Numbers<(u64, u64)>, u64>>;

type Value<'a> = AccessGuard<'a, &'static [u8]>;

/// Returns the items of a range, or the error of opening it.
fn items<T, E>(
    range: Result<impl Iterator<Item = Result<T, E>>, E>,
) -> impl Iterator<Item = Result<T, E>> {
    let (range, error) = range.map_or_else(|error| (None, Some(Err(error))), |it| (Some(it), None));
    error.into_iter().chain(range.into_iter().flatten())
}

impl<T: ReadableTable<Numbers<RowKey>, &'static [u8]>, P: ReadableTable<Numbers<(u64, u64)>, u64>>
    Records<T, P>
{
    fn place(&self, key: RowKey) -> RowKey {
        match &self.periods {
            Some((layout, _)) if key >= layout.boundary => layout.place(key),
            Some(_) | None => key,
        }
    }

    /// Returns a record without its output.
    pub(super) fn get(&self, key: RowKey) -> Result<Option<Value<'_>>, HistoryError> {
        Ok(self.rows.get(self.place(key))?)
    }

    pub(super) fn output(&self, key: RowKey) -> Result<Option<Value<'_>>, HistoryError> {
        Ok(self.outputs.get(self.place(key))?)
    }

    /// Returns the records of the job with this number that follow `after`, sorted by id.
    pub(super) fn of_job(
        &self,
        job: u64,
        after: Option<ExecutionId>,
    ) -> impl Iterator<Item = Result<(RowKey, Value<'_>), HistoryError>> {
        let after = after.map(|id| self.place((job, id.claim.0, id.slot)));
        let ranges =
            self.places_of(job).filter(move |it| !matches!(it, Ok(it) if Some(*it.end()) <= after));
        let found = ranges.flat_map(move |places| {
            items(places.and_then(|places| {
                let (first, last) = places.into_inner();
                let start =
                    after.filter(|it| *it >= first).map_or(Bound::Included(first), Bound::Excluded);
                self.rows.range((start, Bound::Included(last)))
            }))
        });
        let key = |place| self.periods.as_ref().map_or(place, |(layout, _)| layout.key(place));
        found.map(move |item| Ok(item.map(|(place, value)| (key(place.value()), value))?))
    }

    /// Returns the ranges of stored keys in which a job has records, in their order.
    fn places_of(&self, job: u64) -> impl Iterator<Item = redb::Result<RangeInclusive<RowKey>>> {
        let first = (job, 0, 0);
        let unmigrated =
            (self.place(first) == first).then_some(Ok(first..=(job, u64::MAX, u32::MAX)));
        unmigrated.into_iter().chain(self.periods.iter().flat_map(move |(layout, periods)| {
            items(periods.range((job, 0)..=(job, u64::MAX))).flat_map(move |group| {
                items(group.map(|(key, bits)| {
                    let (group, bits) = (key.value().1, bits.value());
                    let used = (0..64).filter(move |bit| bits & (1 << bit) != 0);
                    used.map(move |bit| Ok(layout.places(job, group * 64 + bit)))
                }))
            })
        }))
    }
}

impl Records {
    /// Returns the keys of all records, without the help of another table.
    pub(super) fn keys(
        &self,
    ) -> Result<impl DoubleEndedIterator<Item = Result<RowKey, HistoryError>>, HistoryError> {
        let layout = self.periods.as_ref().map(|it| it.0);
        let key = move |place| layout.map_or(place, |layout| layout.key(place));
        Ok(self.rows.iter()?.map(move |item| Ok(key(item?.0.value()))))
    }

    pub(super) fn read(txn: &ReadTransaction) -> Result<Self, HistoryError> {
        let layout = Layout::read(&txn.open_table(META)?)?;
        let periods = layout.zip(layout.map(|_| txn.open_table(PERIODS)).transpose()?);
        Ok(Self { rows: txn.open_table(ROWS)?, outputs: txn.open_table(OUTPUTS)?, periods })
    }
}

impl<'t> RecordsMut<'t> {
    pub(super) fn open(
        txn: &'t WriteTransaction,
        layout: Option<Layout>,
    ) -> Result<Self, HistoryError> {
        let periods = layout.zip(layout.map(|_| txn.open_table(PERIODS)).transpose()?);
        Ok(Self { rows: txn.open_table(ROWS)?, outputs: txn.open_table(OUTPUTS)?, periods })
    }

    /// Stores a record without its output, and returns the one that it replaces.
    pub(super) fn insert(
        &mut self,
        key: RowKey,
        row: &[u8],
    ) -> Result<Option<Value<'_>>, HistoryError> {
        self.mark_period(key, true)?;
        Ok(self.rows.insert(self.place(key), row)?)
    }

    /// Removes a record without its output, and returns it.
    pub(super) fn remove(&mut self, key: RowKey) -> Result<Option<Vec<u8>>, HistoryError> {
        let row = self.rows.remove(self.place(key))?.map(|it| it.value().to_vec());
        if let Some((layout, _)) = &self.periods {
            let places = layout.places(key.0, key.1 / layout.period_len);
            if self.rows.range(places)?.next().transpose()?.is_none() {
                self.mark_period(key, false)?;
            }
        }
        Ok(row)
    }

    /// Removes records, each with its output if it has one.
    pub(super) fn remove_all(
        &mut self,
        keys: impl Iterator<Item = (RowKey, bool)>,
    ) -> Result<(), HistoryError> {
        let mut all: Vec<_> = keys.map(|(key, output)| (self.place(key), key, output)).collect();
        all.sort_unstable();
        let layout = self.periods.as_ref().map(|it| it.0);
        for part in all.chunk_by(|a, b| a.0.0 == b.0.0) {
            match layout {
                Some(layout)
                    if part[0].0.0 >= IN_PERIOD
                        && part.len() as u64 >= layout.period_len / SWEPT_PART =>
                {
                    self.sweep(layout, part)?;
                }
                Some(_) | None => {
                    for &(_, key, has_output) in part {
                        self.remove(key)?;
                        if has_output {
                            self.remove_output(key)?;
                        }
                    }
                }
            }
        }
        Ok(())
    }

    /// Removes records of one period in one pass over it. Each comes with its stored key first, by
    /// which they are sorted.
    fn sweep(
        &mut self,
        layout: Layout,
        all: &[(RowKey, RowKey, bool)],
    ) -> Result<(), HistoryError> {
        let (Some(first), Some(last)) = (all.first(), all.last()) else { return Ok(()) };
        let period = first.1.1 / layout.period_len;
        let range =
            *layout.places(first.1.0, period).start()..=*layout.places(last.1.0, period).end();
        let stays = |place: RowKey| all.binary_search_by_key(&place, |it| it.0).is_err();
        let mut jobs_left = Vec::new();
        self.rows.retain_in(range.clone(), |place, _| {
            let stays = stays(place);
            jobs_left.extend(stays.then(|| layout.key(place).0));
            stays
        })?;
        if all.iter().any(|it| it.2) {
            self.outputs.retain_in(range, |place, _| stays(place))?;
        }
        for of_job in all.chunk_by(|a, b| a.1.0 == b.1.0) {
            if jobs_left.binary_search(&of_job[0].1.0).is_err() {
                self.mark_period(of_job[0].1, false)?;
            }
        }
        Ok(())
    }

    pub(super) fn insert_output(&mut self, key: RowKey, output: &[u8]) -> Result<(), HistoryError> {
        Ok(self.outputs.insert(self.place(key), output).map(drop)?)
    }

    pub(super) fn remove_output(&mut self, key: RowKey) -> Result<(), HistoryError> {
        Ok(self.outputs.remove(self.place(key)).map(drop)?)
    }

    /// Removes all records and outputs of the job with this number.
    pub(super) fn forget(&mut self, job: u64) -> Result<(), HistoryError> {
        for places in self.places_of(job).collect::<Result<Vec<_>, _>>()? {
            self.rows.retain_in(places.clone(), |_, _| false)?;
            self.outputs.retain_in(places, |_, _| false)?;
        }
        if let Some((_, periods)) = &mut self.periods {
            periods.retain_in((job, 0)..=(job, u64::MAX), |_, _| false)?;
        }
        Ok(())
    }

    /// Moves records of about `len` bytes into their periods. Returns the layout, which the caller
    /// has to write in the same transaction.
    pub(super) fn migrate(mut self, mut len: u64) -> Result<Option<Layout>, HistoryError> {
        while len > 0
            && let Some((layout, _)) = &mut self.periods
        {
            let last = self.rows.range(..layout.boundary)?.next_back().transpose()?;
            let Some((key, row)) = last.map(|(key, row)| (key.value(), row.value().to_vec()))
            else {
                return Ok(Some(layout.migrated()));
            };
            self.rows.remove(key)?;
            let output = self.outputs.remove(key)?.map(|it| it.value().to_vec());
            layout.boundary = key;
            self.insert(key, &row)?;
            if let Some(output) = &output {
                self.insert_output(key, output)?;
            }
            len = len.saturating_sub((row.len() + output.map_or(0, |it| it.len())) as u64);
        }
        Ok(self.periods.map(|(layout, _)| layout))
    }

    /// Notes whether the job of `key` has records in the period of `key`.
    fn mark_period(&mut self, key: RowKey, is_used: bool) -> Result<(), HistoryError> {
        let periods = self.periods.as_mut().filter(|(layout, _)| key >= layout.boundary);
        let Some((layout, periods)) = periods else { return Ok(()) };
        let period = key.1 / layout.period_len;
        let (group, bit) = ((key.0, period / 64), 1 << (period % 64));
        let changed = |old: u64| if is_used { old | bit } else { old & !bit };
        let bits = match periods.get_mut(group)? {
            Some(mut stored) => {
                let bits = changed(stored.value());
                stored.insert(bits)?;
                Some(bits)
            }
            None => None,
        };
        match bits {
            None if is_used => drop(periods.insert(group, bit)?),
            Some(0) => drop(periods.remove(group)?),
            Some(_) | None => {}
        }
        Ok(())
    }
}
