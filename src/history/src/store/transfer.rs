//! Transfer of the whole history from one store to another: [`View`], [`Store::replace`].
//!
//! The history is sent as blocks of at most [`BLOCK_LEN_MAX`] bytes: a head, then records, then an
//! end. A block has a byte for the format version, a byte for its kind, the content, and a CRC-32C
//! of all of that. Equal histories give equal blocks, whatever happened in their stores before:
//! records are sorted by job and id, and the blocks hold nothing of the database.
//!
//! | kind | content, as [`codec::value`] writes it |
//! |---|---|
//! | 0, head | the last applied entry, the latest end of any execution ever stored |
//! | 1, records | records with their output, one after the other |
//! | 3, audit log | its entries, one after the other; left out if there are none |
//! | 2, end | number and size of the records, a CRC-32C, number of audit log entries |
//!
//! The CRC-32C in the end block is that of the checksums of all blocks between head and end.

use std::io;

use bytes::{Bytes, BytesMut};
use redb::{ReadTransaction, ReadableDatabase, ReadableTable};
use serde::{Deserialize, Serialize};

use super::audit_log::AuditTables;
use super::error::HistoryError;
use super::page::read_output;
use super::records::{Layout, PERIODS, Records};
use super::rerun_index::{RERUN_COUNTS, RERUNS};
use super::step_index::{STEP_COUNTS, STEPS};
use super::tables::{BareRow, ENDS, JOBS, JobRecord, Meta, OUTPUTS, ROWS};
use super::writer::Writer;
use super::{Store, audit_log, tables};
use crate::codec;
use crate::history::audit_entry::AuditEntry;
use crate::id::{ExecutionId, JobName, LogIndex};
use crate::jobs::execution::Execution;
use crate::planted::stress::{Limit, limit};
use crate::time::Wall;

/// The most bytes of a block. Most blocks have a quarter of it. A record is much smaller, and is
/// never split.
pub const BLOCK_LEN_MAX: usize = 1 << 20;

/// A block of records is finished when the next record would make it longer than this.
const BLOCK_LEN: usize = BLOCK_LEN_MAX / 4;

/// A history up to this size is copied into every snapshot. That costs little, and its server can
/// repair it alone.
const COPIED_LEN_MAX: u64 = 4 << 20;

/// The format version of the blocks that are written. Any change of their format raises it.
const BLOCK_FORMAT: u8 = 2;

/// The oldest format version of blocks that can be read. Blocks of this version hold values in
/// format 1.
const BLOCK_FORMAT_MIN: u8 = 1;

const HEAD: u8 = 0;
const ROWS_BLOCK: u8 = 1;
const END: u8 = 2;
const DEEDS_BLOCK: u8 = 3;

/// The bytes of a block before and after its content.
const PREFIX_LEN: usize = 2;
const CRC_LEN: usize = 4;

/// A hash to compare two histories: equal records have equal hashes. It does not protect against
/// forgery.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Digest(pub u64);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Head {
    upto: Option<LogIndex>,
    newest: Wall,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct End {
    rows: u64,
    bytes: u64,
    /// CRC-32C of the checksums of the blocks between head and end.
    crc: u32,
    #[serde(default, rename = "deeds@2")]
    deeds: u64,
}

/// The history as it was at one moment. Later changes do not affect it, and another thread can read
/// it. The store cannot free deleted records while a view exists, so it should not be held for
/// long.
#[derive(Debug)]
pub struct View {
    pub(super) txn: ReadTransaction,
    meta: Meta,
}

impl Store {
    /// Returns a view of the current history.
    ///
    /// # Errors
    /// If the backend fails or the store is damaged.
    pub fn view(&self) -> Result<View, HistoryError> {
        Ok(View { txn: self.db.begin_read()?, meta: self.meta.clone() })
    }

    /// Replaces this history by that of another server, completely or not at all. The new history
    /// is durable when this returns. `upto` is the value of [`View::upto`] when the blocks were
    /// created.
    ///
    /// # Errors
    /// [`HistoryError::Block`] if the blocks are not a complete history up to `upto`, and
    /// [`HistoryError::NewerFormat`] if a newer version created them; nothing is changed then.
    /// Other errors if reading a block, the backend or the store fails; the store must be opened
    /// again.
    pub fn replace(
        &mut self,
        upto: LogIndex,
        blocks: impl IntoIterator<Item = io::Result<Bytes>>,
    ) -> Result<(), HistoryError> {
        let txn = self.db.begin_write()?;
        let layout = self.layout.map(Layout::migrated);
        if let Some(layout) = layout {
            layout.write(&txn)?;
            txn.delete_table(PERIODS)?;
        }
        txn.delete_table(JOBS)?;
        txn.delete_table(ROWS)?;
        txn.delete_table(OUTPUTS)?;
        txn.delete_table(ENDS)?;
        txn.delete_table(STEPS)?;
        txn.delete_table(STEP_COUNTS)?;
        txn.delete_table(RERUNS)?;
        txn.delete_table(RERUN_COUNTS)?;
        AuditTables::clear(&txn)?;
        let meta = Meta { job_next: self.meta.job_next, ..Meta::default() };
        let writer = Writer::open(&txn, self.limits, layout, meta)?;
        let read = End::default();
        let mut reader = Reader { writer, head: None, last: None, last_deed: None, read };
        let mut blocks = blocks.into_iter();
        let end = loop {
            let block = blocks.next().ok_or_else(|| bad("the last blocks are missing"))??;
            if let Some(end) = reader.take(&block)? {
                break end;
            }
        };
        if blocks.next().is_some() {
            return Err(bad("there are blocks after the last one"));
        }
        let meta = reader.finish(upto, end)?;
        self.sync(txn, meta)?;
        self.layout = layout;
        self.check_size(0);
        Ok(())
    }
}

impl View {
    /// Returns the last applied entry, or `None` before the first.
    pub fn upto(&self) -> Option<LogIndex> {
        self.meta.upto
    }

    /// Returns the number of records.
    pub fn rows(&self) -> u64 {
        self.meta.rows
    }

    /// Returns whether the history is too large to be copied into a snapshot without need.
    #[doc(hidden)]
    pub fn is_large(&self) -> bool {
        self.meta.bytes + self.meta.deeds_len > limit(Limit::CopiedBytes, COPIED_LEN_MAX)
    }

    /// Passes the whole history to `put` as blocks, in order. The module describes their format.
    ///
    /// # Errors
    /// The first error of `put`; or if the backend fails or the store is damaged.
    pub fn export(&self, put: &mut dyn FnMut(Bytes) -> io::Result<()>) -> Result<(), HistoryError> {
        let head = Head { upto: self.meta.upto, newest: self.meta.newest };
        put(block(HEAD, &codec::encode(&head)))?;
        let mut end = End::default();
        let mut rows = Blocks::new(ROWS_BLOCK);
        self.each_row(&mut |row| {
            end.add_row(row);
            rows.push(&codec::encode(row), &mut end).map_or(Ok(()), &mut *put)
        })?;
        rows.finish(&mut end).map_or(Ok(()), &mut *put)?;
        let mut deeds = Blocks::new(DEEDS_BLOCK);
        audit_log::each_encoded(&self.txn, &mut |encoded| {
            end.deeds += 1;
            Ok(deeds.push(encoded, &mut end).map_or(Ok(()), &mut *put)?)
        })?;
        deeds.finish(&mut end).map_or(Ok(()), &mut *put)?;
        Ok(put(block(END, &codec::encode(&end)))?)
    }

    /// Returns a hash of all records with their output, of the audit log, and of the latest end of
    /// any execution ever stored.
    ///
    /// # Errors
    /// If the backend fails or the store is damaged.
    pub fn digest(&self) -> Result<Digest, HistoryError> {
        let mut hash = Fnv::default();
        hash.add(&self.meta.newest.as_micros().to_le_bytes());
        self.each_row(&mut |row| {
            hash.add(&codec::encode(row));
            Ok(())
        })?;
        audit_log::each(&self.txn, &mut |entry| {
            hash.add(&codec::encode(entry));
            Ok(())
        })?;
        Ok(Digest(hash.0))
    }

    /// Passes all records with their output to `take`, sorted by job and id.
    pub(super) fn each_row(
        &self,
        take: &mut dyn FnMut(&Execution) -> io::Result<()>,
    ) -> Result<(), HistoryError> {
        let (jobs, rows) = (self.txn.open_table(JOBS)?, Records::read(&self.txn)?);
        for job in jobs.iter()? {
            let job = JobRecord::from(job?.1.value());
            for item in rows.of_job(job.number, None) {
                let (key, value) = item?;
                let bare = BareRow::decode(key, value.value())?;
                take(&read_output(&rows, key, bare, usize::MAX)?)?;
            }
        }
        Ok(())
    }
}

impl End {
    fn add_row(&mut self, row: &Execution) {
        self.rows += 1;
        self.bytes += tables::weight(row, row.output.len());
    }

    fn add_crc(&mut self, block: &[u8]) {
        self.crc = crc32c::crc32c_append(self.crc, &block[block.len() - CRC_LEN..]);
    }
}

/// Writes records into blocks of one kind. Each byte is copied once.
struct Blocks {
    kind: u8,
    /// The current block without its checksum; empty before its first record.
    open: Vec<u8>,
}

impl Blocks {
    fn new(kind: u8) -> Self {
        Self { kind, open: Vec::new() }
    }

    /// Adds a record. Returns the previous block if the record does not fit into it.
    fn push(&mut self, record: &[u8], end: &mut End) -> Option<Bytes> {
        let fits =
            self.open.len() + record.len() <= PREFIX_LEN + limit(Limit::BlockBytes, BLOCK_LEN);
        let full = if fits { None } else { self.finish(end) };
        if self.open.is_empty() {
            self.open.reserve_exact(PREFIX_LEN + BLOCK_LEN.max(record.len()) + CRC_LEN);
            self.open.extend_from_slice(&[BLOCK_FORMAT, self.kind]);
        }
        self.open.extend_from_slice(record);
        full
    }

    /// Returns the current block if it has a record, and adds its checksum to `end`.
    fn finish(&mut self, end: &mut End) -> Option<Bytes> {
        let mut block = Some(std::mem::take(&mut self.open)).filter(|open| !open.is_empty())?;
        let crc = crc32c::crc32c(&block);
        block.extend_from_slice(&crc.to_le_bytes());
        end.add_crc(&block);
        Some(Bytes::from(block))
    }
}

/// Reads the blocks of a history, one after the other.
struct Reader<'t> {
    writer: Writer<'t>,
    head: Option<Head>,
    /// The previous record. The next one must follow it in the sort order.
    last: Option<(JobName, ExecutionId)>,
    /// The previous entry of the audit log.
    last_deed: Option<ExecutionId>,
    read: End,
}

impl Reader<'_> {
    /// Reads the next block. Returns the content of the end block when it is reached.
    fn take(&mut self, block: &[u8]) -> Result<Option<End>, HistoryError> {
        let (kind, content) = open_block(block)?;
        match (kind, self.head) {
            (HEAD, None) => {
                self.head = Some(decode("start of the execution history", content)?);
                Ok(None)
            }
            (ROWS_BLOCK, Some(_)) => {
                self.read.add_crc(block);
                self.take_rows(content)?;
                Ok(None)
            }
            (DEEDS_BLOCK, Some(_)) => {
                self.read.add_crc(block);
                self.take_deeds(content)?;
                Ok(None)
            }
            (END, Some(_)) => decode("end of the execution history", content).map(Some),
            _ => Err(bad("the blocks are out of order")),
        }
    }

    fn take_rows(&mut self, mut content: &[u8]) -> Result<(), HistoryError> {
        while !content.is_empty() {
            let (row, rest): (Execution, &[u8]) =
                codec::value::read(content).map_err(|error| bad(&error.to_string()))?;
            content = rest;
            let place = Some((row.job.clone(), row.id));
            if place <= self.last {
                return Err(bad("the records are out of order"));
            }
            if row.outcome.is_open() {
                return Err(bad("an execution has not ended"));
            }
            self.last = place;
            self.read.add_row(&row);
            self.writer.put(&row)?;
        }
        Ok(())
    }

    fn take_deeds(&mut self, mut content: &[u8]) -> Result<(), HistoryError> {
        while !content.is_empty() {
            let (entry, rest): (AuditEntry, &[u8]) =
                codec::value::read(content).map_err(|error| bad(&error.to_string()))?;
            content = rest;
            if Some(entry.id) <= self.last_deed {
                return Err(bad("the audit log is out of order"));
            }
            self.last_deed = Some(entry.id);
            self.read.deeds += 1;
            self.writer.put_deed(&entry)?;
        }
        Ok(())
    }

    fn finish(self, upto: LogIndex, end: End) -> Result<Meta, HistoryError> {
        let head = self.head.ok_or_else(|| bad("the first block is missing"))?;
        if head.upto != Some(upto) {
            return Err(bad("it belongs to another log entry"));
        }
        if self.read != end {
            return Err(bad("records are missing"));
        }
        let meta = self.writer.finish()?;
        if head.newest < meta.newest {
            return Err(bad("a record is newer than its summary says"));
        }
        Ok(Meta { upto: Some(upto), newest: head.newest, ..meta })
    }
}

fn block(kind: u8, content: &[u8]) -> Bytes {
    let mut block = BytesMut::with_capacity(PREFIX_LEN + content.len() + CRC_LEN);
    block.extend_from_slice(&[BLOCK_FORMAT, kind]);
    block.extend_from_slice(content);
    let crc = crc32c::crc32c(&block);
    block.extend_from_slice(&crc.to_le_bytes());
    block.freeze()
}

/// Checks a block, and returns its kind and its content.
fn open_block(block: &[u8]) -> Result<(u8, &[u8]), HistoryError> {
    if block.len() > BLOCK_LEN_MAX {
        return Err(bad("a block is too long"));
    }
    let (inner, crc) = block.split_last_chunk().ok_or_else(|| bad("a block is too short"))?;
    if crc32c::crc32c(inner) != u32::from_le_bytes(*crc) {
        return Err(bad("a block has a wrong checksum"));
    }
    let (prefix, content) =
        inner.split_first_chunk::<PREFIX_LEN>().ok_or_else(|| bad("a block is too short"))?;
    match *prefix {
        [BLOCK_FORMAT_MIN..=BLOCK_FORMAT, kind] => Ok((kind, content)),
        [found, _] => {
            Err(HistoryError::NewerFormat { found: found.into(), known: BLOCK_FORMAT.into() })
        }
    }
}

fn decode<T: serde::de::DeserializeOwned>(
    what: &'static str,
    bytes: &[u8],
) -> Result<T, HistoryError> {
    codec::decode(what, bytes).map_err(|error| bad(&error.to_string()))
}

fn bad(reason: &str) -> HistoryError {
    HistoryError::Block(reason.to_owned())
}

/// An FNV-1a hash.
struct Fnv(u64);

impl Default for Fnv {
    fn default() -> Self {
        Self(0xcbf2_9ce4_8422_2325)
    }
}

impl Fnv {
    fn add(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.0 = (self.0 ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3);
        }
    }
}
