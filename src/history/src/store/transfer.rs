//! Exports a history for another store, which [merges](super::merge) it: [`View`].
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
//! | 4, differences | instead of 1 and 3, for a receiver with an [inventory](super::inventory) |
//! | 2, end | number and size of the records, a CRC-32C, number of audit log entries |
//!
//! The CRC-32C in the end block is that of the checksums of all blocks between head and end.

use std::io;

use bytes::{Bytes, BytesMut};
use redb::{ReadTransaction, ReadableDatabase};
use serde::{Deserialize, Serialize};

use super::error::HistoryError;
use super::gap::Gap;
use super::page::read_output;
use super::records::Records;
use super::tables::{BareRow, JOBS, JobRecord, Meta, RowKey};
use super::{Store, audit_log, tables};
use crate::codec;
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

pub(super) const HEAD: u8 = 0;
pub(super) const ROWS_BLOCK: u8 = 1;
pub(super) const END: u8 = 2;
pub(super) const AUDIT_BLOCK: u8 = 3;
pub(super) const DIFFERENCES: u8 = 4;

/// The bytes of a block before and after its content.
const PREFIX_LEN: usize = 2;
const CRC_LEN: usize = 4;

/// A hash to compare two histories: equal records have equal hashes. It does not protect against
/// forgery.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Digest(pub u64);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Head {
    pub(super) upto: Option<LogIndex>,
    pub(super) newest: Wall,
    #[serde(default, rename = "gap@2")]
    pub(super) gap: Gap,
}

/// A part of a history. The parts are sent in this order.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Section {
    Job(JobName),
    AuditLog,
}

/// The position of a record or an audit entry in a transfer.
pub(super) type Key = (Section, ExecutionId);

/// A [`Head`] without a gap, which has the same bytes as in earlier versions.
#[derive(Serialize)]
struct WholeHead {
    upto: Option<LogIndex>,
    newest: Wall,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct End {
    rows: u64,
    bytes: u64,
    /// CRC-32C of the checksums of the blocks between head and end.
    crc: u32,
    #[serde(default, rename = "deeds@2")]
    pub(super) audit_entries: u64,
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
        let Export { kind, last, end } = export;
        if *kind == HEAD {
            let Meta { upto, newest, gap, .. } = self.meta.clone();
            *kind = ROWS_BLOCK;
            let head = match gap.is_empty() {
                true => codec::encode(&WholeHead { upto, newest }),
                false => codec::encode(&Head { upto, newest, gap }),
            };
            return Ok(block(HEAD, &head));
        }
        let mut open = OpenBlock::new(*kind);
        if *kind == ROWS_BLOCK {
            self.rows_after(last.clone().as_ref(), &mut |execution| {
                let fits = open.push(&codec::encode(execution));
                if fits {
                    end.add_row(execution);
                    *last = Some((Section::Job(execution.job.clone()), execution.id));
                }
                Ok(fits)
            })?;
        } else {
            audit_log::each_encoded(
                &self.txn,
                last_audit_entry(last.as_ref()),
                &mut |id, encoded| {
                    let fits = open.push(encoded);
                    if fits {
                        end.audit_entries += 1;
                        *last = Some((Section::AuditLog, id));
                    }
                    Ok(fits)
                },
            )?;
        }
        match open.finish(end) {
            Some(block) => Ok(block),
            None if *kind == ROWS_BLOCK => {
                *kind = AUDIT_BLOCK;
                self.next_block(export)
            }
            None => Ok(export.finish()),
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
    fn rows_after(
        &self,
        after: Option<&Key>,
        take: &mut dyn FnMut(&Execution) -> Result<bool, HistoryError>,
    ) -> Result<(), HistoryError> {
        let read =
            &mut |rows: &Records, key, bare| take(&read_output(rows, key, bare, usize::MAX)?);
        self.bare_rows_after(after, read).map(drop)
    }

    /// Does the same without reading outputs. Returns whether `take` has accepted all records.
    pub(super) fn bare_rows_after(
        &self,
        after: Option<&Key>,
        take: &mut TakeRow<'_>,
    ) -> Result<bool, HistoryError> {
        let after = match after {
            Some((Section::AuditLog, _)) => return Ok(true),
            Some((Section::Job(job), id)) => Some((job.as_str(), *id)),
            None => None,
        };
        let (jobs, rows) = (self.txn.open_table(JOBS)?, Records::read(&self.txn)?);
        for job in jobs.range(after.map_or("", |it| it.0)..)? {
            let (name, job) = job?;
            let after = after.filter(|it| it.0 == name.value()).map(|it| it.1);
            for item in rows.of_job(JobRecord::from(job.value()).number, after) {
                let (key, value) = item?;
                if !take(&rows, key, BareRow::decode(key, value.value())?)? {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }
}

/// Receives a record without its output. Returns whether it wants the next one.
type TakeRow<'a> = dyn FnMut(&Records, RowKey, BareRow) -> Result<bool, HistoryError> + 'a;

/// Returns the id of the audit entry at `key`, if that is in the audit log.
pub(super) fn last_audit_entry(key: Option<&Key>) -> Option<ExecutionId> {
    key.filter(|it| it.0 == Section::AuditLog).map(|it| it.1)
}

impl End {
    pub(super) fn add_row(&mut self, execution: &Execution) {
        self.rows += 1;
        self.bytes += tables::weight(execution, execution.output.len());
    }

    pub(super) fn add_crc(&mut self, block: &[u8]) {
        self.crc = crc32c::crc32c_append(self.crc, &block[block.len() - CRC_LEN..]);
    }
}

/// How far a history has been exported.
#[derive(Debug, Default)]
pub struct Export {
    /// The kind of the next block; that of the end when there is none.
    pub(super) kind: u8,
    pub(super) last: Option<Key>,
    pub(super) end: End,
}

impl Export {
    /// Returns whether the last block has been given out.
    pub fn is_done(&self) -> bool {
        self.kind == END
    }

    /// Returns the last block.
    pub(super) fn finish(&mut self) -> Bytes {
        self.kind = END;
        block(END, &codec::encode(&self.end))
    }
}

/// A block of records, without its checksum.
pub(super) struct OpenBlock(Vec<u8>);

impl OpenBlock {
    pub(super) fn new(kind: u8) -> Self {
        Self(vec![BLOCK_FORMAT, kind])
    }

    /// Adds a few bytes, even to a full block.
    pub(super) fn extend(&mut self, bytes: &[u8]) {
        self.0.extend_from_slice(bytes);
    }

    /// Adds a record, unless the block is full.
    pub(super) fn push(&mut self, record: &[u8]) -> bool {
        let len = self.0.len() - PREFIX_LEN;
        let fits = len == 0 || len + record.len() <= limit(Limit::BlockBytes, BLOCK_LEN);
        if fits {
            self.0.extend_from_slice(record);
        }
        fits
    }

    /// Returns the block if it has a record, and adds its checksum to `end`.
    pub(super) fn finish(self, end: &mut End) -> Option<Bytes> {
        let mut block = Some(self.0).filter(|open| open.len() > PREFIX_LEN)?;
        let crc = crc32c::crc32c(&block);
        block.extend_from_slice(&crc.to_le_bytes());
        end.add_crc(&block);
        Some(Bytes::from(block))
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
pub(super) fn open_block(block: &[u8]) -> Result<(u8, &[u8]), HistoryError> {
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

pub(super) fn decode<T: serde::de::DeserializeOwned>(
    what: &'static str,
    bytes: &[u8],
) -> Result<T, HistoryError> {
    codec::decode(what, bytes).map_err(|error| bad(&error.to_string()))
}

pub(super) fn bad(reason: &str) -> HistoryError {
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
