//! The store of the execution history: [`Store`]. The audit log is kept in the same database, in
//! [tables of its own](audit_log).
//!
//! The store is an embedded database (redb) over any [`StorageBackend`]: a file of the data
//! directory, or a [`MemoryBackend`](crate::memory_backend::MemoryBackend) in tests. It gets
//! the changes of the history in the order of the log, and saves the index of the last applied
//! entry in the same transaction. [`Store::apply`] does not sync. What a crash loses is applied
//! again from the log, which is kept until [`Store::commit`] has made the changes durable. Changes
//! at or before [`Store::upto`] are skipped, so a replay adds nothing twice.
//!
//! **Retention** is part of applying a change, so the same changes leave the same records on every
//! server with the same [`Limits`]. Over `rows_per_job`, the records of the job that were created
//! first are deleted. Over `bytes`, or when a record is older than `age` compared with the end of
//! the newest one, the records that ended first are deleted, of any job. One change deletes as many
//! records as make up for what it added, and at most [`DROPS_MAX`] more. So a lowered limit is
//! reached over many changes, and none of them takes long. While no execution ends, nothing is
//! deleted. Of records that ended at the same time, the one that was created first goes first. Only
//! a lowered `bytes` is also reached without changes, by [maintenance].
//!
//! **Invariants**
//! - Records and the index of the last applied entry change in one transaction. After a crash the
//!   store is in the state after some call of [`Store::apply`], and has everything up to the last
//!   [`Store::commit`].
//! - Each job has a number, which separates its records from those of other jobs that have or had
//!   the same name.
//! - Each record and each output has its own checksum, so damage leads to an error and never to a
//!   wrong record.
//!
//! **Left out on purpose**
//! - The exact size on disk. `bytes` counts by a fixed formula over the texts of a record, because
//!   the pages of the database differ between servers.

mod audit_log;
mod by_time;
mod error;
mod gap;
mod inventory;
mod maintenance;
mod merge;
mod number_tuple;
mod page;
mod records;
mod repair;
mod rerun_index;
mod salvage;
mod scheduled;
mod step_index;
mod strays;
mod tables;
#[cfg(test)]
mod tests;
mod transfer;
mod writer;

use redb::{Database, Durability, ReadableDatabase, StorageBackend, TableHandle, WriteTransaction};

pub use self::error::HistoryError;
pub use self::page::{PAGE_OUTPUT_LEN_MAX, PAGE_ROWS_MAX};
pub use self::tables::ROW_OVERHEAD;
pub use self::transfer::{BLOCK_LEN_MAX, Digest, View};
pub use self::writer::DROPS_MAX;
#[doc(hidden)]
pub use self::{
    gap::Gap,
    inventory::Inventory,
    merge::Import,
    repair::{Summary, verify},
    transfer::Export,
};
pub use crate::history::retention::{DEEDS_LEN_MAX, DEEDS_MAX, DEEDS_PAGE_MAX};

use self::records::Layout;
use self::tables::{META, Meta};
use self::writer::Writer;
use crate::history::change::Change;
use crate::history::retention::Limits;
use crate::id::LogIndex;

/// Format version of the store. Any change of its tables or records raises it.
const FORMAT: u32 = 2;

/// Format of a new store, which older versions can open until it [migrates](records).
const FIRST_FORMAT: u32 = 1;

/// Length of the signature at the beginning of a redb file. It is written last when a file is
/// created, and is zero before.
const MAGIC_LEN: usize = 9;

/// Cache size of the database in bytes, for pages that are read often and for pages that are not
/// written yet.
pub const CACHE_LEN: usize = 32 << 20;

/// The store of the execution history. See the [module](self).
#[derive(Debug)]
pub struct Store {
    db: Database,
    limits: Limits,
    meta: Meta,
    durable: Option<LogIndex>,
    layout: Option<Layout>,
    /// The length of a period, once a store in format 1 may migrate.
    new_period_len: Option<u64>,
    /// Whether the file has to shrink.
    is_oversized: bool,
    /// Whether a repair has changed records since the last sync.
    is_edited: bool,
}

impl Store {
    /// Opens the store in `backend`, or creates one if the backend is empty. Changes that were not
    /// durable before a crash are lost, and [`Store::upto`] shows from where to apply them again.
    ///
    /// # Errors
    /// If the backend fails, if its content is damaged or not a store, or if a newer version wrote
    /// it. In the last case no record is changed.
    pub fn open(backend: impl StorageBackend, limits: Limits) -> Result<Self, HistoryError> {
        clear_unfinished(&backend)?;
        let file_len = backend.len()?;
        let db = Database::builder().set_cache_size(CACHE_LEN).create_with_backend(backend)?;
        let meta = match read_meta(&db)? {
            Some(meta) => meta,
            None => create_tables(&db)?,
        };
        let durable = meta.upto;
        let layout = Layout::read(&db.begin_read()?.open_table(META)?)?;
        let mut store = Self {
            db,
            limits,
            durable,
            meta,
            layout,
            new_period_len: None,
            is_oversized: false,
            is_edited: false,
        };
        store.check_size(file_len);
        Ok(store)
    }

    /// Returns the last applied entry, or `None` before the first. Recent changes may not be
    /// durable.
    pub fn upto(&self) -> Option<LogIndex> {
        self.meta.upto
    }

    /// Returns the last entry whose changes are durable, or `None` before the first.
    pub fn durable(&self) -> Option<LogIndex> {
        self.durable
    }

    /// Returns the number of records.
    pub fn rows(&self) -> u64 {
        self.meta.rows
    }

    /// Returns the size of all records in bytes, as [`Limits::bytes`] counts it.
    pub fn bytes(&self) -> u64 {
        self.meta.bytes
    }

    /// Returns the number of entries in the [audit log](crate::history::audit_entry::AuditEntry).
    pub fn deeds(&self) -> u64 {
        self.meta.audit_entries
    }

    /// Applies the changes of the entries up to and including `upto`, all or none. Each change
    /// comes with the index of its entry, in the order of the log. Changes at or before
    /// [`Store::upto`] are skipped. They become durable with the next [`Store::commit`].
    ///
    /// # Errors
    /// If the backend fails or the store is damaged. Nothing is applied then, and the store must be
    /// opened again.
    pub fn apply(
        &mut self,
        upto: LogIndex,
        changes: &[(LogIndex, Change)],
    ) -> Result<(), HistoryError> {
        let known = self.meta.upto;
        if known.is_some_and(|known| upto <= known) {
            return Ok(());
        }
        let new = |index: &LogIndex| known.is_none_or(|known| *index > known);
        let mut changes = changes.iter().filter(|(index, _)| new(index)).peekable();
        if changes.peek().is_none() {
            // For entries without changes, the index is saved with the next change or commit.
            self.meta.upto = Some(upto);
            return Ok(());
        }
        let mut txn = self.db.begin_write()?;
        txn.set_durability(Durability::None)?;
        let mut meta = self.meta.clone();
        meta.upto = Some(upto);
        let mut writer = Writer::open(&txn, self.limits, self.layout, meta)?;
        for (_, change) in changes {
            writer.carry_out(change)?;
        }
        let meta = writer.finish()?;
        txn.commit()?;
        self.meta = meta;
        Ok(())
    }

    /// Makes all applied changes durable, and returns the index of their last entry. It returns
    /// after the sync, and does nothing if everything is durable already.
    ///
    /// # Errors
    /// If the backend fails or the store is damaged. The store must be opened again.
    pub fn commit(&mut self) -> Result<Option<LogIndex>, HistoryError> {
        if self.durable == self.meta.upto && !self.is_edited {
            return Ok(self.durable);
        }
        self.sync(self.db.begin_write()?, self.meta.clone())?;
        Ok(self.durable)
    }

    /// Lets `work` change the tables in one transaction, which is not synced.
    fn edit(
        &mut self,
        work: &mut dyn FnMut(&mut Writer<'_>) -> Result<(), HistoryError>,
    ) -> Result<(), HistoryError> {
        let mut txn = self.db.begin_write()?;
        txn.set_durability(Durability::None)?;
        let mut writer = Writer::open(&txn, self.limits, self.layout, self.meta.clone())?;
        work(&mut writer)?;
        let meta = writer.finish()?;
        txn.commit()?;
        (self.meta, self.is_edited) = (meta, true);
        Ok(())
    }

    /// Commits `txn` with the counters `meta`, and makes it and all earlier ones durable.
    fn sync(&mut self, mut txn: WriteTransaction, meta: Meta) -> Result<(), HistoryError> {
        // With quick repair the file can be opened at once after a crash, however large it is.
        txn.set_quick_repair(true);
        tables::write_meta(&txn, &meta)?;
        txn.commit()?;
        (self.durable, self.meta, self.is_edited) = (meta.upto, meta, false);
        Ok(())
    }
}

/// Empties a file if a crash interrupted its creation. It never had a record.
fn clear_unfinished(backend: &impl StorageBackend) -> Result<(), HistoryError> {
    let len = backend.len()?;
    let mut magic = [0; MAGIC_LEN];
    if len >= MAGIC_LEN as u64 {
        backend.read(0, &mut magic)?;
    }
    if len > 0 && magic == [0; MAGIC_LEN] {
        backend.set_len(0)?;
    }
    Ok(())
}

/// Reads the counters. Returns `None` if the database is new.
fn read_meta(db: &Database) -> Result<Option<Meta>, HistoryError> {
    let txn = db.begin_read()?;
    let tables: Vec<_> = txn.list_tables()?.collect();
    if tables.is_empty() {
        return Ok(None);
    }
    if tables.iter().all(|table| table.name() != META.name()) {
        return Err(HistoryError::Damaged("it is not an execution history".into()));
    }
    let table = txn.open_table(META)?;
    let format = table.get(tables::META_FORMAT)?;
    let format = format.and_then(|bytes| <[u8; 4]>::try_from(bytes.value()).ok());
    match format.map(u32::from_le_bytes) {
        Some(FIRST_FORMAT..=FORMAT) => {}
        Some(found) => return Err(HistoryError::NewerFormat { found, known: FORMAT }),
        None => return Err(HistoryError::Damaged("its format is unknown".into())),
    }
    let state = table.get(tables::META_STATE)?;
    let state = state.ok_or_else(|| HistoryError::Damaged("its counters are missing".into()))?;
    tables::decode_meta(state.value()).map(Some)
}

fn create_tables(db: &Database) -> Result<Meta, HistoryError> {
    let meta = Meta::default();
    let txn = db.begin_write()?;
    txn.open_table(META)?.insert(tables::META_FORMAT, FIRST_FORMAT.to_le_bytes().as_slice())?;
    let writer = Writer::open(&txn, Limits::default(), None, meta)?;
    let meta = writer.finish()?;
    txn.commit()?;
    Ok(meta)
}
