//! Transfer of the whole history from one store to another: [`View`], [`Store::replace`].
//!
//! The history is sent as blocks of at most [`BLOCK_LEN_MAX`] bytes: a head, then records, then an
//! end. A block has a byte for the format version, a byte for its kind, the content, and a CRC-32C
//! of all of that. Equal histories give equal blocks, whatever happened in their stores before:
//! records are sorted by job and id, and the blocks hold nothing of the database.
//!
//! | kind | content, as [`codec::value`] writes it |
//! |---|---|
//! | 0, head | the last applied entry, the latest end of any execution ever stored, a gap if any |
//! | 1, records | records with their output, one after the other |
//! | 3, audit log | its entries, one after the other; left out if there are none |
//! | 2, end | number and size of the records, a CRC-32C, number of audit log entries |
//!
//! The CRC-32C in the end block is that of the checksums of all blocks between head and end.

use std::io;

use bytes::{Bytes, BytesMut};
use redb::{ReadTransaction, ReadableDatabase};
use serde::{Deserialize, Serialize};

use super::audit_log::AuditTables;
use super::error::HistoryError;
use super::gap::Gap;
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
use crate::model::execution::Execution;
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
const AUDIT_BLOCK: u8 = 3;

/// The bytes of a block before and after its content.
const PREFIX_LEN: usize = 2;
const CRC_LEN: usize = 4;

/// A hash to compare two histories: equal records have equal hashes. It does not protect against
/// forgery.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Digest(pub u64);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Head {
    upto: Option<LogIndex>,
    newest: Wall,
    #[serde(default, rename = "gap@2")]
    gap: Gap,
}

/// A [`Head`] without a gap, which has the same bytes as in earlier versions.
#[derive(Serialize)]
struct WholeHead {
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
    audit_entries: u64,
}

/// The history as it was at one moment. Later changes do not affect it, and another thread can read
/// it. The store cannot free deleted records while a view exists, so it should not be held for
/// long.
#[derive(Debug)]
pub struct View {
    pub(super) txn: ReadTransaction,
    pub(super) meta: Meta,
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
        let Meta { job_next, owner, limited, .. } = self.meta;
        let meta = Meta { job_next, owner, limited, ..Meta::default() };
        let (mut writer, mut reader) =
            (Writer::open(&txn, self.limits, layout, meta)?, Import::default());
        let mut blocks = blocks.into_iter();
        let end = loop {
            let block = blocks.next().ok_or_else(|| bad("the last blocks are missing"))??;
            if let Some(end) = reader.take(&mut writer, &block)? {
                break end;
            }
        };
        if blocks.next().is_some() {
            return Err(bad("there are blocks after the last one"));
        }
        let meta = reader.finish(writer.finish()?, upto, end)?;
        self.sync(txn, meta)?;
        self.layout = layout;
        self.check_size(0);
        Ok(())
    }

    /// Adds the next block of a history up to `upto` to a new store. Returns whether it was the
    /// last one. The errors are those of [`Store::replace`].
    #[doc(hidden)]
    pub fn import(
        &mut self,
        import: &mut Import,
        upto: LogIndex,
        block: &[u8],
    ) -> Result<bool, HistoryError> {
        let mut end = None;
        self.edit(&mut |writer| import.take(writer, block).map(|found| end = found))?;
        if let Some(end) = end {
            self.meta = import.finish(self.meta.clone(), upto, end)?;
        }
        Ok(end.is_some())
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
        self.meta.bytes + self.meta.audit_len > limit(Limit::CopiedBytes, COPIED_LEN_MAX)
    }

    /// Passes the whole history to `put` as blocks, in order. The module describes their format.
    ///
    /// # Errors
    /// The first error of `put`; or if the backend fails or the store is damaged.
    pub fn export(&self, put: &mut dyn FnMut(Bytes) -> io::Result<()>) -> Result<(), HistoryError> {
        let mut export = Export::default();
        while !export.is_done() {
            put(self.next_block(&mut export)?)?;
        }
        Ok(())
    }

    /// Returns the next block of an export that is not done.
    #[doc(hidden)]
    pub fn next_block(&self, export: &mut Export) -> Result<Bytes, HistoryError> {
        let Export { kind, last, last_audit_entry, end, .. } = export;
        if *kind == HEAD {
            let Meta { upto, newest, gap, .. } = self.meta.clone();
            *kind = ROWS_BLOCK;
            let head = match gap.is_empty() {
                true => codec::encode(&WholeHead { upto, newest }),
                false => codec::encode(&Head { upto, newest, gap }),
            };
            return Ok(block(HEAD, &head));
        }
        let mut open = OpenBlock(vec![BLOCK_FORMAT, *kind]);
        if *kind == ROWS_BLOCK {
            self.rows_after(last.clone().as_ref(), &mut |execution| {
                let fits = open.push(&codec::encode(execution));
                if fits {
                    end.add_row(execution);
                    *last = Some((execution.job.clone(), execution.id));
                }
                Ok(fits)
            })?;
        } else {
            audit_log::each_encoded(&self.txn, *last_audit_entry, &mut |id, encoded| {
                let fits = open.push(encoded);
                if fits {
                    (end.audit_entries, *last_audit_entry) = (end.audit_entries + 1, Some(id));
                }
                Ok(fits)
            })?;
        }
        match open.finish(end) {
            Some(block) => Ok(block),
            None if *kind == ROWS_BLOCK => {
                *kind = AUDIT_BLOCK;
                self.next_block(export)
            }
            None => {
                *kind = END;
                Ok(block(END, &codec::encode(end)))
            }
        }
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
        self.rows_after(None, &mut |row| Ok(take(row).map(|()| true)?))
    }

    /// Does the same from the record after `after` on, until `take` returns false.
    pub(super) fn rows_after(
        &self,
        after: Option<&(JobName, ExecutionId)>,
        take: &mut dyn FnMut(&Execution) -> Result<bool, HistoryError>,
    ) -> Result<(), HistoryError> {
        let (jobs, rows) = (self.txn.open_table(JOBS)?, Records::read(&self.txn)?);
        for job in jobs.range(after.map_or("", |it| it.0.as_str())..)? {
            let (name, job) = job?;
            let after = after.filter(|it| it.0.as_str() == name.value()).map(|it| it.1);
            for item in rows.of_job(JobRecord::from(job.value()).number, after) {
                let (key, value) = item?;
                let bare = BareRow::decode(key, value.value())?;
                if !take(&read_output(&rows, key, bare, usize::MAX)?)? {
                    return Ok(());
                }
            }
        }
        Ok(())
    }
}

impl End {
    fn add_row(&mut self, execution: &Execution) {
        self.rows += 1;
        self.bytes += tables::weight(execution, execution.output.len());
    }

    fn add_crc(&mut self, block: &[u8]) {
        self.crc = crc32c::crc32c_append(self.crc, &block[block.len() - CRC_LEN..]);
    }
}

/// How far a history has been exported.
#[derive(Debug, Default)]
pub struct Export {
    /// The kind of the next block; that of the end when there is none.
    kind: u8,
    last: Option<(JobName, ExecutionId)>,
    last_audit_entry: Option<ExecutionId>,
    end: End,
}

impl Export {
    /// Returns whether the last block has been given out.
    pub fn is_done(&self) -> bool {
        self.kind == END
    }
}

/// A block of records, without its checksum.
struct OpenBlock(Vec<u8>);

impl OpenBlock {
    /// Adds a record, unless the block is full.
    fn push(&mut self, record: &[u8]) -> bool {
        let len = self.0.len() - PREFIX_LEN;
        let fits = len == 0 || len + record.len() <= limit(Limit::BlockBytes, BLOCK_LEN);
        if fits {
            self.0.extend_from_slice(record);
        }
        fits
    }

    /// Returns the block if it has a record, and adds its checksum to `end`.
    fn finish(self, end: &mut End) -> Option<Bytes> {
        let mut block = Some(self.0).filter(|open| open.len() > PREFIX_LEN)?;
        let crc = crc32c::crc32c(&block);
        block.extend_from_slice(&crc.to_le_bytes());
        end.add_crc(&block);
        Some(Bytes::from(block))
    }
}

/// Reads the blocks of a history, one after the other.
#[derive(Debug, Default)]
pub struct Import {
    head: Option<Head>,
    /// The previous record. The next one must follow it in the sort order.
    last: Option<(JobName, ExecutionId)>,
    /// The previous entry of the audit log.
    last_audit_entry: Option<ExecutionId>,
    read: End,
}

impl Import {
    /// Returns whether the first block has said that the history has no gap.
    pub fn is_whole(&self) -> bool {
        self.head.as_ref().is_some_and(|head| head.gap.is_empty())
    }

    /// Reads the next block. Returns the content of the end block when it is reached.
    fn take(&mut self, writer: &mut Writer<'_>, block: &[u8]) -> Result<Option<End>, HistoryError> {
        let (kind, content) = open_block(block)?;
        match (kind, &self.head) {
            (HEAD, None) => {
                self.head = Some(decode("start of the execution history", content)?);
                Ok(None)
            }
            (ROWS_BLOCK, Some(_)) => {
                self.read.add_crc(block);
                self.take_rows(writer, content)?;
                Ok(None)
            }
            (AUDIT_BLOCK, Some(_)) => {
                self.read.add_crc(block);
                self.take_audit_entries(writer, content)?;
                Ok(None)
            }
            (END, Some(_)) => decode("end of the execution history", content).map(Some),
            _ => Err(bad("the blocks are out of order")),
        }
    }

    fn take_rows(
        &mut self,
        writer: &mut Writer<'_>,
        mut content: &[u8],
    ) -> Result<(), HistoryError> {
        while !content.is_empty() {
            let (execution, rest): (Execution, &[u8]) =
                codec::value::read(content).map_err(|error| bad(&error.to_string()))?;
            content = rest;
            let place = Some((execution.job.clone(), execution.id));
            if place <= self.last {
                return Err(bad("the records are out of order"));
            }
            if execution.outcome.is_open() {
                return Err(bad("an execution has not ended"));
            }
            self.last = place;
            self.read.add_row(&execution);
            writer.put(&execution)?;
        }
        Ok(())
    }

    fn take_audit_entries(
        &mut self,
        writer: &mut Writer<'_>,
        mut content: &[u8],
    ) -> Result<(), HistoryError> {
        while !content.is_empty() {
            let (entry, rest): (AuditEntry, &[u8]) =
                codec::value::read(content).map_err(|error| bad(&error.to_string()))?;
            content = rest;
            if Some(entry.id) <= self.last_audit_entry {
                return Err(bad("the audit log is out of order"));
            }
            self.last_audit_entry = Some(entry.id);
            self.read.audit_entries += 1;
            writer.put_audit_entry(&entry)?;
        }
        Ok(())
    }

    fn finish(&mut self, meta: Meta, upto: LogIndex, end: End) -> Result<Meta, HistoryError> {
        let head = self.head.take().ok_or_else(|| bad("the first block is missing"))?;
        if head.upto != Some(upto) {
            return Err(bad("it belongs to another log entry"));
        }
        if self.read != end {
            return Err(bad("records are missing"));
        }

        if head.newest < meta.newest {
            return Err(bad("a record is newer than its summary says"));
        }
        // The sender may have other limits.
        let limited = meta.limited.map(|(limits, _)| (limits, upto));
        Ok(Meta { upto: Some(upto), newest: head.newest, gap: head.gap, limited, ..meta })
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
