//! The tables of the history store, and the format of a record.
//!
//! | table | key | value |
//! |---|---|---|
//! | `meta` | a name | the format version; the counters of the whole store ([`Meta`]) |
//! | `jobs` | a job's name | its number, the number of its records, their size |
//! | `rows` | a period, the job's number, the execution's id | the record without its output |
//! | `outputs` | the same | the output, if it is not empty |
//! | `ends` | the end of the execution, the job's number, the execution's id | nothing |
//! | `periods` | see `records` | |
//! | `steps`, `step_counts` | see `step_index` | |
//! | `reruns`, `rerun_counts` | see `rerun_index` | |
//!
//! A value in `rows` begins with a checksum of the rest. The sort keys follow, then the length and
//! the checksum of the output, and then the record as [`codec::value`] writes it. So records can be
//! sorted and counted without decoding their texts, and only outputs that are returned are read.

use std::sync::Arc;

use redb::{TableDefinition, WriteTransaction};
use serde::{Deserialize, Serialize};

use super::error::HistoryError;
use super::gap::Gap;
use super::number_tuple::Numbers;
use crate::codec;
use crate::history::query::Sort;
use crate::id::{ExecutionId, LogIndex, NodeId};
use crate::model::execution::Execution;
use crate::time::Wall;

/// Size of a record besides its texts, in bytes: its fields and its entries in the tables, rounded
/// up.
pub const ROW_OVERHEAD: u64 = 512;

pub(super) const META_FORMAT: &str = "format";
pub(super) const META_STATE: &str = "state";

/// The number of a job, and the id of one of its executions.
pub(super) type RowKey = (u64, u64, u32);

/// The end of an execution in microseconds since 1970, and its key in `rows`.
pub(super) type EndKey = (i64, u64, u64, u32);

pub(super) const META: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("meta");
pub(super) const JOBS: TableDefinition<'_, &str, Numbers<(u64, u64, u64)>> =
    TableDefinition::new("jobs");
pub(super) const ROWS: TableDefinition<'_, Numbers<RowKey>, &[u8]> = TableDefinition::new("rows");
pub(super) const OUTPUTS: TableDefinition<'_, Numbers<RowKey>, &[u8]> =
    TableDefinition::new("outputs");
pub(super) const ENDS: TableDefinition<'_, Numbers<EndKey>, ()> = TableDefinition::new("ends");

/// The counters of the whole store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Meta {
    /// The last applied entry.
    pub(super) upto: Option<LogIndex>,
    /// The number of the last job. Each new job gets the next one.
    pub(super) job_next: u64,
    pub(super) rows: u64,
    /// The size of all records.
    pub(super) bytes: u64,
    /// The latest end of any execution that was ever stored.
    pub(super) newest: Wall,
    /// The number of entries in the audit log.
    #[serde(default, rename = "deeds@2")]
    pub(super) audit_entries: u64,
    /// Their size in bytes.
    #[serde(default, rename = "deeds_len@2")]
    pub(super) audit_len: u64,
    /// The oldest change in the audit log, as it was when it was last measured.
    #[serde(default, rename = "oldest_change@2")]
    pub(super) oldest_change: OldestChange,
    /// The records that may be missing after damage.
    #[serde(default, rename = "gap@2")]
    pub(super) gap: Gap,
    /// The latest end of an execution when no copy of the gap was found.
    #[serde(default, rename = "gap_at@2")]
    pub(super) gap_at: Option<Wall>,
    /// The server whose history this is.
    #[serde(default, rename = "owner@2")]
    pub(super) owner: Option<NodeId>,
    /// A hash of the limits, and the entry after which only they have deleted records.
    #[serde(default, rename = "limited@2")]
    pub(super) limited: Option<(u32, LogIndex)>,
    /// Servers that once had different records may have deleted different ones of those that
    /// entries up to this one have created.
    #[serde(default, rename = "unsettled@2")]
    pub(super) unsettled: LogIndex,
    /// No record that ended after this time was deleted for its age or for the size of the store.
    /// `None` if that is not known, because another store or version may have deleted some, or
    /// damage has destroyed some. It then begins again at `newest`.
    #[serde(default, rename = "dropped_until@2")]
    pub(super) dropped_until: Option<Wall>,
}

/// The entries of the audit log that one log entry has made.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct OldestChange {
    /// The index of the log entry.
    pub(super) index: u64,
    /// The number of its entries that are left.
    pub(super) count: u64,
    /// Their size in bytes.
    pub(super) len: u64,
}

impl Default for Meta {
    fn default() -> Self {
        let newest = Wall::from_micros(i64::MIN);
        let (audit_entries, audit_len, oldest_change) = (0, 0, OldestChange::default());
        let (gap, gap_at, owner, limited) = Default::default();
        Self {
            gap,
            gap_at,
            owner,
            limited,
            unsettled: LogIndex::default(),
            dropped_until: None,
            upto: None,
            job_next: 0,
            rows: 0,
            bytes: 0,
            newest,
            audit_entries,
            audit_len,
            oldest_change,
        }
    }
}

pub(super) fn decode_meta(bytes: &[u8]) -> Result<Meta, HistoryError> {
    codec::decode("counters of the execution history", bytes)
        .map_err(|error| HistoryError::Damaged(error.to_string()))
}

pub(super) fn write_meta(txn: &WriteTransaction, meta: &Meta) -> Result<(), HistoryError> {
    txn.open_table(META)?.insert(META_STATE, &*codec::encode(meta))?;
    Ok(())
}

/// The entry of a job in the table `jobs`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct JobRecord {
    /// Distinguishes the job from others that have or had the same name.
    pub(super) number: u64,
    pub(super) rows: u64,
    pub(super) bytes: u64,
}

impl From<(u64, u64, u64)> for JobRecord {
    fn from((number, rows, bytes): (u64, u64, u64)) -> Self {
        Self { number, rows, bytes }
    }
}

impl From<JobRecord> for (u64, u64, u64) {
    fn from(job: JobRecord) -> Self {
        (job.number, job.rows, job.bytes)
    }
}

pub(super) fn key_of(job: JobRecord, id: ExecutionId) -> RowKey {
    (job.number, id.claim.0, id.slot)
}

pub(super) fn id_of(key: RowKey) -> ExecutionId {
    ExecutionId { claim: LogIndex(key.1), slot: key.2 }
}

/// Returns when an execution ended. All stored executions have ended, so the fallback is never
/// needed.
pub(super) fn end_of(execution: &Execution) -> Wall {
    execution.finished_at.unwrap_or(execution.claimed_at)
}

pub(super) fn end_key(execution: &Execution, key: RowKey) -> EndKey {
    (end_of(execution).as_micros(), key.0, key.1, key.2)
}

/// Returns the size of a record in bytes, by the formula that the limits use.
pub(super) fn weight(execution: &Execution, output_len: usize) -> u64 {
    let node = execution.node.as_ref().map_or(0, |target| target.name.as_str().len());
    let texts = output_len + execution.reason.len() + execution.job.as_str().len() + node;
    ROW_OVERHEAD + (texts + execution.values_len()) as u64
}

/// Returns the sort key of a record. Records with the same key are sorted by id.
pub(super) fn sort_value(execution: &Execution, sort: Sort) -> Option<i64> {
    match sort {
        Sort::Id => None,
        Sort::Due => Some(execution.due.as_micros()),
        Sort::StartedAt => execution.started_at.map(Wall::as_micros),
        Sort::FinishedAt => execution.finished_at.map(Wall::as_micros),
        Sort::Attempt => Some(i64::from(execution.attempt)),
    }
}

/// Offsets of the parts of a value in `rows`.
const DUE_AT: usize = 4;
const STARTED_AT: usize = 12;
const FINISHED_AT: usize = 21;
const ATTEMPT_AT: usize = 30;
const OUTPUT_LEN_AT: usize = 34;
const OUTPUT_CRC_AT: usize = 38;
const EXECUTION_AT: usize = 42;

/// Initial size of the buffer for a value in `rows`. It is enough for most.
const ROW_ROOM: usize = 256;

/// Encodes a record without its output.
pub(super) fn encode_row(execution: &Execution) -> Vec<u8> {
    BareRow {
        execution: Execution { output: Arc::default(), ..execution.clone() },
        output_len: execution.output.len(),
        output_crc: crc32c::crc32c(execution.output.as_bytes()),
    }
    .encode()
}

/// Reads the sort key of a value in `rows`, without decoding the rest.
pub(super) fn read_sort_value(bytes: &[u8], sort: Sort) -> Result<Option<i64>, HistoryError> {
    if bytes.len() < EXECUTION_AT {
        return Err(damaged_row("it is too short"));
    }
    let micros = |at| i64::from_le_bytes(array(bytes, at));
    let optional = |at: usize| (bytes[at] != 0).then(|| micros(at + 1));
    Ok(match sort {
        Sort::Id => None,
        Sort::Due => Some(micros(DUE_AT)),
        Sort::StartedAt => optional(STARTED_AT),
        Sort::FinishedAt => optional(FINISHED_AT),
        Sort::Attempt => Some(i64::from(u32::from_le_bytes(array(bytes, ATTEMPT_AT)))),
    })
}

/// A record whose output was not read.
#[derive(Debug)]
pub(super) struct BareRow {
    pub(super) execution: Execution,
    pub(super) output_len: usize,
    output_crc: u32,
}

impl BareRow {
    /// Returns the value for `rows`.
    pub(super) fn encode(&self) -> Vec<u8> {
        let Self { execution, output_len, output_crc } = self;
        let mut bytes = Vec::with_capacity(ROW_ROOM);
        bytes.extend_from_slice(&[0; DUE_AT]);
        bytes.extend_from_slice(&execution.due.as_micros().to_le_bytes());
        for time in [execution.started_at, execution.finished_at] {
            bytes.push(u8::from(time.is_some()));
            bytes.extend_from_slice(&time.map_or(0, Wall::as_micros).to_le_bytes());
        }
        bytes.extend_from_slice(&execution.attempt.to_le_bytes());
        bytes.extend_from_slice(&u32::try_from(*output_len).unwrap_or(u32::MAX).to_le_bytes());
        bytes.extend_from_slice(&output_crc.to_le_bytes());
        codec::with_encoded(execution, |encoded| bytes.extend_from_slice(encoded));
        let crc = crc32c::crc32c(&bytes[DUE_AT..]);
        bytes[..DUE_AT].copy_from_slice(&crc.to_le_bytes());
        bytes
    }

    /// Decodes a value in `rows`. The record must have the id in `key`.
    pub(super) fn decode(key: RowKey, bytes: &[u8]) -> Result<Self, HistoryError> {
        if bytes.len() < EXECUTION_AT {
            return Err(damaged_row("it is too short"));
        }
        if crc32c::crc32c(&bytes[DUE_AT..]) != u32::from_le_bytes(array(bytes, 0)) {
            return Err(damaged_row("it has a wrong checksum"));
        }
        let execution: Execution =
            codec::decode("record of the execution history", &bytes[EXECUTION_AT..])
                .map_err(|error| damaged_row(&error.to_string()))?;
        if execution.id != id_of(key) {
            return Err(damaged_row("it belongs to another execution"));
        }
        let output_len = u32::from_le_bytes(array(bytes, OUTPUT_LEN_AT)) as usize;
        let output_crc = u32::from_le_bytes(array(bytes, OUTPUT_CRC_AT));
        Ok(Self { execution, output_len, output_crc })
    }

    /// Returns a checksum of the record and its output.
    pub(super) fn checksum(&self) -> u32 {
        u32::from_le_bytes(array(&self.encode(), 0))
    }

    pub(super) fn weight(&self) -> u64 {
        weight(&self.execution, self.output_len)
    }

    /// Checks the bytes of the output, and returns them as text.
    pub(super) fn check_output<'a>(&self, bytes: &'a [u8]) -> Result<&'a str, HistoryError> {
        if bytes.len() != self.output_len || crc32c::crc32c(bytes) != self.output_crc {
            return Err(damaged_row("its output has a wrong checksum"));
        }
        std::str::from_utf8(bytes).map_err(|_| damaged_row("its output is not text"))
    }
}

fn damaged_row(reason: &str) -> HistoryError {
    HistoryError::Damaged(format!("cannot read a record: {reason}"))
}

/// Returns the `N` bytes at `at`, which must exist.
fn array<const N: usize>(bytes: &[u8], at: usize) -> [u8; N] {
    bytes[at..at + N].try_into().expect("the slice has the length of the array")
}
