//! The tables of the audit log.
//!
//! | table | key | value |
//! |---|---|---|
//! | `deeds` | the entry's id | a CRC-32C, then the [`AuditEntry`] as [`codec::value`] writes it |
//! | `deeds_by_job` | a job's name, the entry's id | nothing |
//!
//! The newest [`DEEDS_MAX`] entries are kept, but at most [`DEEDS_LEN_MAX`] bytes of them. The
//! oldest change counts as one entry, so one of any size stays whole, and can be undone, until the
//! later ones alone fill the log. Entries are kept when their jobs are deleted.

use std::ops::Bound;
use std::sync::Arc;

use redb::{
    ReadOnlyTable, ReadTransaction, ReadableTable, Table, TableDefinition, TableError,
    WriteTransaction,
};

use super::error::HistoryError;
use super::number_tuple::Numbers;
use super::tables::{Meta, OldestChange};
use crate::codec;
use crate::history::audit_entry::AuditEntry;
use crate::history::retention::{DEEDS_LEN_MAX, DEEDS_MAX, DEEDS_PAGE_MAX};
use crate::id::{ExecutionId, JobName, LogIndex};

/// The most entries that are deleted when one is added.
const DROPS_MAX: u64 = 64;

type AuditKey = (u64, u32);

pub(super) const AUDIT_ENTRIES: TableDefinition<'_, Numbers<AuditKey>, &[u8]> =
    TableDefinition::new("deeds");
const BY_JOB: TableDefinition<'_, (&str, u64, u32), ()> = TableDefinition::new("deeds_by_job");

/// The tables of the audit log in a write transaction.
pub(super) struct AuditTables<'t> {
    entries: Table<'t, Numbers<AuditKey>, &'static [u8]>,
    by_job: Table<'t, (&'static str, u64, u32), ()>,
}

impl<'t> AuditTables<'t> {
    pub(super) fn has(&self, id: ExecutionId) -> Result<bool, HistoryError> {
        Ok(self.entries.get(key_of(id))?.is_some())
    }

    /// Opens the tables, and creates them if they do not exist.
    pub(super) fn open(txn: &'t WriteTransaction) -> Result<Self, HistoryError> {
        Ok(Self { entries: txn.open_table(AUDIT_ENTRIES)?, by_job: txn.open_table(BY_JOB)? })
    }

    pub(super) fn clear(txn: &WriteTransaction) -> Result<(), HistoryError> {
        txn.delete_table(AUDIT_ENTRIES)?;
        txn.delete_table(BY_JOB)?;
        Ok(())
    }

    /// Adds an entry, and deletes the oldest ones if there are too many.
    pub(super) fn put(&mut self, entry: &AuditEntry, meta: &mut Meta) -> Result<(), HistoryError> {
        let bytes = codec::with_encoded(entry, |encoded| {
            [&crc32c::crc32c(encoded).to_le_bytes()[..], encoded].concat()
        });
        let (claim, slot) = key_of(entry.id);
        self.entries.insert((claim, slot), &*bytes)?;
        if let Some(job) = &entry.job {
            self.by_job.insert((job.as_str(), claim, slot), ())?;
        }
        meta.audit_entries += 1;
        meta.audit_len += bytes.len() as u64;
        for _ in 0..DROPS_MAX {
            if (meta.audit_entries <= DEEDS_MAX && meta.audit_len <= DEEDS_LEN_MAX)
                || !self.drop_oldest(claim, meta)?
            {
                break;
            }
        }
        Ok(())
    }

    /// Deletes the oldest entry, unless the log is within its limits without the other entries of
    /// the same change. `newest` is the change that is being added. Returns whether it has.
    fn drop_oldest(&mut self, newest: u64, meta: &mut Meta) -> Result<bool, HistoryError> {
        let first = self.entries.first()?.map(|(key, value)| (key.value(), value.value().len()));
        let Some((key, len)) = first.filter(|(key, _)| key.0 != newest) else { return Ok(false) };
        let (oldest, len) = (&mut meta.oldest_change, len as u64);
        if oldest.index != key.0 || oldest.count == 0 {
            *oldest = OldestChange { index: key.0, count: 0, len: 0 };
            for item in self.entries.range(key..=(key.0, u32::MAX))? {
                oldest.count += 1;
                oldest.len += item?.1.value().len() as u64;
            }
        }
        (oldest.count, oldest.len) =
            (oldest.count.saturating_sub(1), oldest.len.saturating_sub(len));
        if meta.audit_entries <= DEEDS_MAX + oldest.count
            && meta.audit_len <= DEEDS_LEN_MAX + oldest.len
        {
            (oldest.count, oldest.len) = (oldest.count + 1, oldest.len + len);
            return Ok(false);
        }
        self.remove(key, len, meta)?;
        Ok(true)
    }

    /// Deletes the entries that log entries after `last` have made.
    pub(super) fn drop_after(
        &mut self,
        last: LogIndex,
        meta: &mut Meta,
    ) -> Result<(), HistoryError> {
        meta.oldest_change = OldestChange::default();
        loop {
            let newest =
                self.entries.last()?.map(|(key, value)| (key.value(), value.value().len()));
            let Some((key, len)) = newest.filter(|(key, _)| key.0 > last.0) else { return Ok(()) };
            self.remove(key, len as u64, meta)?;
        }
    }

    /// Deletes the entry with this id, if there is one. The oldest change is measured anew.
    pub(super) fn delete(&mut self, id: ExecutionId, meta: &mut Meta) -> Result<(), HistoryError> {
        meta.oldest_change = OldestChange::default();
        let len = self.entries.get(key_of(id))?.map(|value| value.value().len() as u64);
        len.map_or(Ok(()), |len| self.remove(key_of(id), len, meta))
    }

    /// Deletes an entry that has `len` bytes.
    fn remove(&mut self, key: AuditKey, len: u64, meta: &mut Meta) -> Result<(), HistoryError> {
        let entry = self.entries.remove(key)?.map(|value| decode(value.value())).transpose()?;
        if let Some(job) = entry.and_then(|entry| entry.job) {
            self.by_job.remove((job.as_str(), key.0, key.1))?;
        }
        meta.audit_entries = meta.audit_entries.saturating_sub(1);
        meta.audit_len = meta.audit_len.saturating_sub(len);
        Ok(())
    }
}

/// Returns a table if it exists. Stores of earlier versions do not have it before the first write.
fn there<T>(table: Result<T, TableError>) -> Result<Option<T>, HistoryError> {
    match table {
        Ok(table) => Ok(Some(table)),
        Err(TableError::TableDoesNotExist(_)) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Returns the newest entries before `before`: those of `job`, or all.
pub(super) fn recent(
    txn: &ReadTransaction,
    job: Option<&JobName>,
    before: Option<ExecutionId>,
    limit: u64,
) -> Result<Vec<Arc<AuditEntry>>, HistoryError> {
    let Some(entries) = there(txn.open_table(AUDIT_ENTRIES))? else { return Ok(Vec::new()) };
    let end = before.map_or((u64::MAX, u32::MAX), key_of);
    let limit = usize::try_from(limit.min(DEEDS_PAGE_MAX)).unwrap_or(usize::MAX);
    match job {
        None => {
            let newest = entries.range((0, 0)..end)?.rev().take(limit);
            newest.map(|item| decode(item?.1.value()).map(Arc::new)).collect()
        }
        Some(job) => {
            let Some(by_job) = there(txn.open_table(BY_JOB))? else { return Ok(Vec::new()) };
            let name = job.as_str();
            let newest = by_job.range((name, 0, 0)..(name, end.0, end.1))?.rev().take(limit);
            let newest = newest.map(|item| {
                let (_, claim, slot) = item?.0.value();
                read(&entries, (claim, slot)).map(Arc::new)
            });
            newest.collect()
        }
    }
}

/// Passes the encoded entries after `after` to `take`, in order, until it returns false.
pub(super) fn each_encoded(
    txn: &ReadTransaction,
    after: Option<ExecutionId>,
    take: &mut impl FnMut(ExecutionId, &[u8]) -> Result<bool, HistoryError>,
) -> Result<(), HistoryError> {
    let Some(entries) = there(txn.open_table(AUDIT_ENTRIES))? else { return Ok(()) };
    let start = after.map_or(Bound::Unbounded, |id| Bound::Excluded(key_of(id)));
    for item in entries.range((start, Bound::Unbounded))? {
        let (key, value) = item?;
        let (claim, slot) = key.value();
        if !take(ExecutionId { claim: LogIndex(claim), slot }, checked(value.value())?)? {
            break;
        }
    }
    Ok(())
}

/// Passes all entries to `take`, in order.
pub(super) fn each(
    txn: &ReadTransaction,
    take: &mut dyn FnMut(&AuditEntry) -> Result<(), HistoryError>,
) -> Result<(), HistoryError> {
    each_encoded(txn, None, &mut |_, bytes| take(&decode_checked(bytes)?).map(|()| true))
}

fn read(
    entries: &ReadOnlyTable<Numbers<AuditKey>, &'static [u8]>,
    key: AuditKey,
) -> Result<AuditEntry, HistoryError> {
    let value = entries.get(key)?;
    decode(value.ok_or_else(|| damaged("an entry is missing"))?.value())
}

pub(super) fn decode(bytes: &[u8]) -> Result<AuditEntry, HistoryError> {
    decode_checked(checked(bytes)?)
}

/// Checks the checksum of a stored value, and returns the encoded entry behind it.
fn checked(bytes: &[u8]) -> Result<&[u8], HistoryError> {
    let (crc, bytes) = bytes.split_first_chunk().ok_or_else(|| damaged("an entry is too short"))?;
    if crc32c::crc32c(bytes) != u32::from_le_bytes(*crc) {
        return Err(damaged("an entry has a wrong checksum"));
    }
    Ok(bytes)
}

pub(super) fn decode_checked(bytes: &[u8]) -> Result<AuditEntry, HistoryError> {
    codec::decode("deed", bytes).map_err(|error| damaged(&error.to_string()))
}

fn damaged(reason: &str) -> HistoryError {
    HistoryError::Damaged(format!("audit log: {reason}"))
}

fn key_of(ExecutionId { claim: LogIndex(claim), slot }: ExecutionId) -> AuditKey {
    (claim, slot)
}
