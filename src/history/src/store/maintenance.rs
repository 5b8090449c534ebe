//! Work of the history store that no log entry asks for: [`Store::maintain`].
//!
//! A store shrinks to a lowered size limit, and migrates to [format 2](super::records). Each step
//! is a synced transaction, between which the store is read and written as usual.

use redb::CompactionError;

use super::error::HistoryError;
use super::records::{Layout, RecordsMut};
use super::tables::{META, META_FORMAT, Meta};
use super::writer::Writer;
use super::{FORMAT, Store};
use crate::id::LogIndex;
use crate::planted::stress::{Limit, limit};

/// The number of log entries in a period. The records that they create fit into the cache.
const PERIOD_LEN: u64 = 8_192;

/// Bytes that one step migrates for each entry of a period: 1 MiB in all.
const MOVED_PER_ENTRY: u64 = 128;

/// Bytes of records that one step deletes.
const TRIMMED_LEN: u64 = 2 << 20;

/// A file is not compacted for a smaller gain than this.
const GAIN_MIN: u64 = 1 << 20;

/// A healthy file is at most this many times as long as its content, plus these bytes. Its pages
/// may be half empty, it grows by doubling, and it has copies of pages that are not synced.
const FILE_LEN_MAX: (u64, u64) = (5, 128 << 20);

impl Store {
    /// Lets the store migrate to a format that versions before 0.6.0 cannot read.
    #[doc(hidden)]
    pub fn allow_migration(&mut self) {
        self.new_period_len = Some(limit(Limit::PeriodEntries, PERIOD_LEN));
    }

    /// Returns whether [`Store::maintain`] has work.
    #[doc(hidden)]
    pub fn needs_maintenance(&self) -> bool {
        self.is_oversized || self.migration().is_some()
    }

    /// Does one step of the work. All steps are short, except the compaction after a shrink.
    ///
    /// # Errors
    /// If the backend fails or the store is damaged. The store must be opened again.
    #[doc(hidden)]
    pub fn maintain(&mut self) -> Result<(), HistoryError> {
        match self.migration() {
            _ if self.is_oversized && self.meta.bytes > self.limits.bytes => self.trim(),
            Some(layout) => self.migrate(layout),
            None if self.is_oversized => self.compact(),
            None => Ok(()),
        }
    }

    /// Makes `upto` the last applied entry, durably, after an operator has accepted a loss of data.
    /// What later entries have created is deleted, since their ids are given out again.
    ///
    /// # Errors
    /// If the backend fails or the store is damaged.
    #[doc(hidden)]
    pub fn continue_after(&mut self, upto: LogIndex) -> Result<(), HistoryError> {
        let txn = self.db.begin_write()?;
        let mut writer = Writer::open(&txn, self.limits, self.layout, self.meta.clone())?;
        writer.drop_after(upto)?;
        let meta = Meta { upto: Some(upto), ..writer.finish()? };
        self.sync(txn, meta)
    }

    /// Notes whether the records are far above their limit, or fill little of the file.
    pub(super) fn check_size(&mut self, file_len: u64) {
        let (content, (times, slack)) = (self.meta.bytes + self.meta.audit_len, FILE_LEN_MAX);
        self.is_oversized |= self.meta.bytes.saturating_sub(self.limits.bytes) > GAIN_MIN
            || file_len > content * times + slack;
    }

    /// Returns the layout from which the migration continues, if it is due.
    fn migration(&self) -> Option<Layout> {
        // Within the first period both formats have the same order.
        let period_len = self.new_period_len.filter(|len| self.meta.upto >= Some(LogIndex(*len)));
        let boundary = (self.meta.job_next + 1, 0, 0);
        let layout = self.layout.or(period_len.map(|period_len| Layout { period_len, boundary }));
        layout.filter(|layout| *layout != layout.migrated())
    }

    fn migrate(&mut self, from: Layout) -> Result<(), HistoryError> {
        let txn = self.db.begin_write()?;
        let layout =
            RecordsMut::open(&txn, Some(from))?.migrate(from.period_len * MOVED_PER_ENTRY)?;
        layout.map_or(Ok(()), |layout| layout.write(&txn))?;
        txn.open_table(META)?.insert(META_FORMAT, FORMAT.to_le_bytes().as_slice())?;
        self.sync(txn, self.meta.clone())?;
        self.layout = layout;
        Ok(())
    }

    fn trim(&mut self) -> Result<(), HistoryError> {
        let txn = self.db.begin_write()?;
        let mut writer = Writer::open(&txn, self.limits, self.layout, self.meta.clone())?;
        writer.trim(self.meta.bytes.saturating_sub(TRIMMED_LEN).max(self.limits.bytes))?;
        let meta = writer.finish()?;
        self.sync(txn, meta)
    }

    fn compact(&mut self) -> Result<(), HistoryError> {
        match self.db.compact() {
            // A snapshot reads a view. A later step tries again.
            Err(CompactionError::TransactionInProgress) => return Ok(()),
            done => done.map_err(redb::Error::from)?,
        };
        self.is_oversized = false;
        self.sync(self.db.begin_write()?, self.meta.clone())
    }
}
