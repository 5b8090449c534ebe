//! The log on disk: converts [`Record`]s to segments and back, as steps for the owner of the files.
//!
//! A log is a sequence of numbered segments. [`LogWriter`] turns each batch of records into
//! [`Step`]s: what to write and where, what to sync, and which segments to begin or remove. A batch
//! is durable when all its steps are done. [`recover()`] reads the segments back, omits what a
//! crash left half written, and returns the writer that continues the log. Neither touches a file:
//! the shell carries the steps out on real files, and
//! [`MemoryDisk`](super::memory_disk::MemoryDisk) does so in memory.
//!
//! The format is described in `docs/internals/log-format.md`. Each segment begins by repeating all
//! data that is still valid and is not an entry (the vote, the node's own data, the range of
//! entries), so an old segment can be removed as soon as its entries are purged. Each batch is
//! written as a group: a mark that says how much of the segment was known to be synced at that
//! time, then the records, then an end marker, which the next group overwrites. A file may contain
//! anything after that end, because it was created at its full length, or was another segment
//! before.
//!
//! **Invariants**
//! - Recovery returns the records of a prefix of the log, and this prefix contains everything that
//!   was synced. If that is impossible, the result is [`LogDamage`].
//! - Damage below an offset that some later mark names as synced is never taken for an unfinished
//!   write. Damage above it, in the last segment, is cut.
//!   [`Recovered::doubt`](super::record::Recovered::doubt) reports this until the node writes
//!   [`Record::Settled`].
//! - A vote is sealed before it counts as durable: a mark after it names it as synced. If a vote
//!   were cut, the server could vote twice in one term, and two leaders could be elected. An entry
//!   that is cut is fetched again.
//! - The first entry of each term is sealed too, so a cut never lowers the last term of a log. That
//!   entry commits those of earlier terms. Without it, the log of a deposed leader could count as
//!   the longest, and replace committed entries that a majority still has.
//! - After a failure, the steps can be repeated from any earlier one on: doing a step twice gives
//!   the same file.
//! - A segment is removed only after a newer one with the same data is synced, both its name and
//!   its content.
//! - A batch that is rejected changes nothing.
//!
//! **Left out on purpose**
//! - Extending files ahead of time and reusing removed ones: the owner of the files may do so.
//! - The rules for votes after a cut.

mod check;
mod format;
mod index;
mod ledger;
mod reader;
mod recover;
mod survey;

use std::fmt;

use bytes::Bytes;

#[doc(hidden)]
pub use self::check::SegmentCheck;
pub use self::reader::{LogReader, SegmentFiles};
pub use self::recover::{
    Cut, DamageReason, LogDamage, RecoverError, Recovery, recover, recover_loaded,
};
pub(super) use self::recover::{continues_after, recover_with_end};
pub use self::survey::{
    LOG_FORMAT, Seen, SegmentEnd, SegmentHeader, SegmentSurvey, newer_format, survey_segment,
};

use self::format::{
    BODY_LEN_MAX, HEAD_LEN_MAX, HEADER_LEN, Header, Life, MARK_LEN, MarkPlace, PREFIX_LEN,
};
use self::index::Frames;
use self::ledger::{Ledger, OutOfOrder};
use super::record::{Doubt, Record};
use crate::id::{ClusterId, LogIndex, NodeId, Term};

/// Size limits of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogLimits {
    /// Length in bytes at which a segment ends and the next one begins, without the repeated data.
    /// Longer segments are removed later, and shorter ones repeat the data more often. A segment
    /// holds at least one record, however long, and at least as many bytes as it repeats.
    pub segment_len: u64,
    /// Maximum length of a record's body, with its index and term, in bytes. It is at most
    /// [`RECORD_LEN_MAX`], which always applies to a [`Record::Checkpoint`]. Longer records that
    /// are already in the log can still be read.
    pub record_len_max: usize,
    /// Number of removed segments that are kept for reuse.
    pub spare_segments: usize,
}

/// Upper limit for the length of a record's body, with its index and term, in bytes.
pub const RECORD_LEN_MAX: usize = BODY_LEN_MAX;

/// Default of [`LogLimits::segment_len`]: about one second of full load.
pub const SEGMENT_LEN: u64 = 64 << 20;

impl Default for LogLimits {
    fn default() -> Self {
        Self { segment_len: SEGMENT_LEN, record_len_max: 16 << 20, spare_segments: 2 }
    }
}

/// Owner of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Owner {
    /// The node that writes the log.
    pub node: NodeId,
    /// The cluster of that node, once it is known. It never changes after that.
    pub cluster: Option<ClusterId>,
}

/// Number of a segment: 1 for the first one that a data directory ever had.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SegmentNumber(pub u64);

impl SegmentNumber {
    /// Returns the next number.
    pub fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }
}

impl fmt::Display for SegmentNumber {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// One operation on the files of a log. Steps are done in order, one after the other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Write `header` at the start of the segment. If the segment does not exist, create it from a
    /// new file or from a former segment. The bytes after the header may be anything.
    Create {
        /// The segment to write.
        segment: SegmentNumber,
        /// Expected length of the segment, in bytes.
        len: u64,
        /// First bytes of the segment: the header and the repeated data.
        header: Bytes,
    },
    /// Write `bytes` into the segment, over the existing bytes.
    Write {
        /// The segment to write.
        segment: SegmentNumber,
        /// Offset in bytes from the start of the segment.
        at: u64,
        /// The bytes to write.
        bytes: Bytes,
    },
    /// Wait until the content of the segment is on the disk.
    Sync {
        /// The segment to sync.
        segment: SegmentNumber,
    },
    /// Wait until the names of the segments are on the disk.
    SyncDir,
    /// Remove the segment. It is no error if it does not exist, or if it comes back after a crash.
    Remove {
        /// The segment to remove.
        segment: SegmentNumber,
    },
}

/// Reason why a batch is rejected. The log is unchanged, and the caller is at fault.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EncodeError {
    /// A record is too long.
    #[error("a record of {len} bytes is too long for the log: at most {max} are allowed")]
    TooLong {
        /// Length of the record, in bytes.
        len: usize,
        /// Maximum length, in bytes.
        max: usize,
    },
    /// The data that is not entries is too long to be repeated at the start of a segment.
    #[error("facts of {len} bytes are too long for the log: at most {HEAD_LEN_MAX} are allowed")]
    TooManyFacts {
        /// Length of this data, in bytes.
        len: u64,
    },
    /// The index of an entry does not follow that of the entry before it.
    #[error("entry {found} does not follow the log, which continues at {expected}")]
    OutOfOrder {
        /// The expected index.
        expected: u64,
        /// The index that was given.
        found: u64,
    },
}

/// Turns batches of records into steps. Clones may be discarded, but only one of them may continue
/// the log.
#[derive(Clone, Debug)]
pub struct LogWriter {
    owner: Owner,
    limits: LogLimits,
    life: Life,
    ledger: Ledger,
    /// The lowest segment that has not been removed.
    oldest: SegmentNumber,
    current: Option<Current>,
    /// The term of the entry that was written last.
    last_term: Option<Term>,
}

/// The segment at the end of the log.
#[derive(Clone, Copy, Debug)]
struct Current {
    number: SegmentNumber,
    /// End of the log, where the next group begins.
    len: u64,
    /// End of the repeated data.
    head_end: u64,
    /// Number of bytes that are on the disk for certain when all steps so far are done.
    synced: u64,
    /// Everything below this offset is then named as synced by a mark that is itself on the disk.
    /// That mark is included.
    sealed: u64,
    /// Everything below this offset is named as synced by the last mark.
    marked: u64,
    /// The checksum of the last frame.
    chain: u32,
}

/// The steps of one batch while they are collected.
#[derive(Debug, Default)]
struct Plan {
    steps: Vec<Step>,
    /// Bytes to be written to the current segment.
    bytes: Vec<u8>,
    rolled: Rolled,
}

/// Whether a segment was begun whose name is not synced yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Rolled {
    #[default]
    No,
    Yes,
}

impl LogWriter {
    /// Returns the writer of an empty log.
    pub fn new(owner: Owner, limits: LogLimits) -> Self {
        Self {
            owner,
            limits,
            life: Life(1),
            ledger: Ledger::default(),
            oldest: SegmentNumber(1),
            current: None,
            last_term: None,
        }
    }

    /// Sets the node's cluster, which is written into the segments that begin after this.
    pub fn set_cluster(&mut self, cluster: ClusterId) {
        self.owner.cluster = Some(cluster);
    }

    /// Returns the size limits of the log.
    pub fn limits(&self) -> LogLimits {
        self.limits
    }

    /// Returns the index that the next entry must have; `None` if it may have any.
    pub fn next_index(&self) -> Option<LogIndex> {
        self.ledger.span.map(|span| LogIndex(span.next))
    }

    /// Returns the segment that is being written, and the offset at which the next group begins
    /// when all steps so far are done; `None` while there is no segment.
    pub fn end(&self) -> Option<(SegmentNumber, u64)> {
        self.current.map(|current| (current.number, current.len))
    }

    /// Returns whether the log has entries that are not purged.
    pub(super) fn has_entries(&self) -> bool {
        self.ledger.index.end().is_some()
    }

    /// Returns the node and the cluster to which the log belongs.
    pub(super) fn owner(&self) -> Owner {
        self.owner
    }

    /// Returns the last segment, how much of it a mark names as synced, and how much is synced when
    /// all steps so far are done. All are 0 while there is no segment.
    pub(super) fn synced_position(&self) -> (SegmentNumber, u64, u64) {
        self.current.map_or((SegmentNumber(0), 0, 0), |it| (it.number, it.marked, it.synced))
    }

    /// Returns whether damage to any written data would be detected when all steps so far are done.
    /// If not, [`LogWriter::seal`] makes it so.
    pub fn is_sealed(&self) -> bool {
        self.current.is_none_or(|current| current.sealed == current.len)
    }

    /// Returns the steps that make `batch` durable. They sync nothing if the batch contains only
    /// [`Record::Committed`], which is a hint. For an empty batch they are those of
    /// [`LogWriter::seal`].
    ///
    /// # Errors
    /// If a record is too long or an entry is out of order. Nothing is changed then.
    pub fn encode(&mut self, batch: &[Record]) -> Result<Vec<Step>, EncodeError> {
        // The whole batch first, since the writer cannot undo what it has taken.
        self.check(batch)?;
        let Some(first) = batch.first() else { return Ok(self.seal()) };
        let begins_term = self.note_terms(batch);
        let mut plan = Plan::default();
        // With a mark before the records, and the end marker after them.
        plan.bytes.reserve(batch.iter().map(frame_len).sum::<u64>() as usize + 2 * MARK_LEN);
        let mut number = self.begin_group(&mut plan, MARK_LEN as u64 + frame_len(first));
        for record in batch {
            if self.is_full(frame_len(record)) {
                self.sync(&mut plan);
                number = self.begin_group(&mut plan, frame_len(record));
            }
            self.put_record(&mut plan, record);
        }
        // A hint may be lost, so it needs no sync. The name and the head of a new segment do.
        if plan.rolled == Rolled::No && batch.iter().all(Record::is_hint) {
            self.flush(&mut plan);
            return Ok(plan.steps);
        }
        self.sync(&mut plan);
        self.sync_names(&mut plan);
        // Recovery cuts damage that no later mark names as synced. An entry that is cut is fetched
        // again, but without its vote, its doubt or its last term a server could vote wrongly. So
        // these get a mark of their own, at the price of a second sync.
        let is_sealed = |record: &Record| matches!(record, Record::Vote(_) | Record::Doubt(_));
        if begins_term || batch.iter().any(is_sealed) {
            self.put_seal(&mut plan);
        }
        // Last, so that a crash cannot keep the removal and lose the purge that allows it.
        self.remove_unneeded(&mut plan, number);
        Ok(plan.steps)
    }

    /// Returns whether `batch` has an entry whose term differs from that of the entry before it.
    fn note_terms(&mut self, batch: &[Record]) -> bool {
        // A log that continues a snapshot does not know the term at which that ends.
        let mut is_continued = self.ledger.span.is_some();
        let mut begins_term = false;
        for record in batch {
            is_continued |= matches!(record, Record::Reset { .. } | Record::Purge { .. });
            if let Record::Entry { term, .. } = record {
                begins_term |= self.last_term.replace(*term).map_or(is_continued, |it| it != *term);
            }
        }
        begins_term
    }

    /// Returns the steps after which the log needs the segments up to `damaged` only for their
    /// entries. The head of a new segment repeats everything else from memory.
    #[doc(hidden)]
    pub fn leave(&mut self, damaged: SegmentNumber) -> Vec<Step> {
        let mut plan = Plan::default();
        if self.current.is_some_and(|current| current.number <= damaged) {
            self.roll(&mut plan);
            self.put_mark(&mut plan);
            self.sync(&mut plan);
            self.sync_names(&mut plan);
            self.put_seal(&mut plan);
            self.remove_unneeded(&mut plan, damaged.next());
        }
        plan.steps
    }

    /// Removes the segments before the current one, `number`, that have no needed entries.
    fn remove_unneeded(&mut self, plan: &mut Plan, number: SegmentNumber) {
        assert!(self.is_durable_after(plan), "segments are removed only after a sync");
        let needed = self.ledger.index.oldest_segment().unwrap_or(number);
        while self.oldest < needed {
            plan.steps.push(Step::Remove { segment: self.oldest });
            self.oldest = self.oldest.next();
        }
    }

    /// Returns the steps that mark everything written so far as synced, so that damage to it is
    /// never taken for an unfinished write. This is for a log that has been idle for a moment.
    /// There are no steps if the log is already sealed.
    pub fn seal(&mut self) -> Vec<Step> {
        let Some(current) = self.current else { return Vec::new() };
        let mut plan = Plan::default();
        // Two syncs: the mark must not reach the disk before the bytes that it names as synced.
        if current.synced < current.len {
            self.sync(&mut plan);
        }
        if !self.is_sealed() {
            self.put_seal(&mut plan);
        }
        plan.steps
    }

    /// Returns the steps with which a log continues after recovery has read it to its end. Each
    /// recovery begins a new *life*, a number that all marks contain. The steps write a mark of
    /// this life, so that nothing that an earlier life left after the end can be taken for its
    /// continuation. If the end was cut, they also write `doubt`. With `anew`, the segment of that
    /// number has no complete head (header and repeated data) and is begun again.
    ///
    /// `unsynced` is the end of the last segment that no mark names as synced. It is written again:
    /// after a failed sync the system may still return data that it has dropped, and another sync
    /// alone would succeed without writing this data.
    fn begin_life(
        &mut self,
        doubt: Option<Doubt>,
        anew: Option<SegmentNumber>,
        unsynced: Bytes,
    ) -> Vec<Step> {
        self.life = Life(self.life.0.saturating_add(1));
        let mut plan = Plan::default();
        match (anew, self.current) {
            (Some(number), _) => {
                self.roll(&mut plan);
                let begun = self.current.map(|current| current.number);
                assert_eq!(begun, Some(number), "the last segment follows on the one before");
            }
            // No end marker is written after it: the bytes that follow may have to be cut once
            // more.
            (None, Some(Current { number: segment, len, .. })) => {
                let at = len - unsynced.len() as u64;
                plan.steps.push(Step::Write { segment, at, bytes: unsynced });
                self.sync(&mut plan);
            }
            (None, None) => {}
        }
        if doubt.is_some() || anew.is_some() {
            self.put_mark(&mut plan);
        }
        // The doubt is not part of the head of a segment that is begun again, because a reader that
        // has read the earlier segments ignores the head.
        if let Some(doubt) = doubt.map(Record::Doubt) {
            self.put_record(&mut plan, &doubt);
        }
        if doubt.is_some() || anew.is_some() {
            self.sync(&mut plan);
        }
        // Always: the last process may have died before it synced the name of its last segment.
        plan.steps.push(Step::SyncDir);
        plan.rolled = Rolled::No;
        self.put_seal(&mut plan);
        plan.steps
    }

    fn check(&self, batch: &[Record]) -> Result<(), EncodeError> {
        let mut span = self.ledger.span;
        let mut facts = self.ledger.head_len();
        for record in batch {
            let len = format::body_len(record);
            // A checkpoint contains all of the node's own data in one record.
            let max = match matches!(record, Record::Checkpoint(_)) {
                true => RECORD_LEN_MAX,
                false => self.limits.record_len_max.min(RECORD_LEN_MAX),
            };
            if len > max {
                return Err(EncodeError::TooLong { len, max });
            }
            if !matches!(record, Record::Entry { .. }) {
                facts += frame_len(record);
            }
            span = ledger::advance(span, record).map_err(|error| {
                let OutOfOrder { expected, found } = error;
                EncodeError::OutOfOrder { expected, found }
            })?;
        }
        match facts > HEAD_LEN_MAX - format::SPAN_LEN as u64 {
            true => Err(EncodeError::TooManyFacts { len: facts }),
            false => Ok(()),
        }
    }

    /// Returns whether all bytes and all names of segments are on the disk after `plan`.
    fn is_durable_after(&self, plan: &Plan) -> bool {
        plan.rolled == Rolled::No && self.current.is_none_or(|it| it.synced == it.len)
    }

    fn put_record(&mut self, plan: &mut Plan, record: &Record) {
        let Current { number: segment, len: start, chain, .. } =
            self.current.expect("a group begins before its records");
        self.append(plan, |bytes, chain| format::put_record(bytes, chain, record));
        let frame = Frames { segment, start, end: start + frame_len(record), chain };
        assert!(
            self.current.is_some_and(|current| current.len == frame.end),
            "the index has the position at which the record was written"
        );
        let taken = self.ledger.apply(record, frame);
        taken.expect("the batch was checked before it was taken");
    }

    /// Begins a group with its mark, in a new segment if the current one has no room for `len`
    /// bytes.
    fn begin_group(&mut self, plan: &mut Plan, len: u64) -> SegmentNumber {
        if self.current.is_none() || self.is_full(len) {
            self.roll(plan);
        }
        self.put_mark(plan);
        self.current.expect("a segment was begun if there was none").number
    }

    /// Returns whether `len` more bytes are too many for the current segment. A segment holds at
    /// least something, and no less than it repeats: otherwise a log with short segments would
    /// consist mostly of repetitions.
    fn is_full(&self, len: u64) -> bool {
        self.current.is_some_and(|current| {
            let used = current.len - current.head_end;
            let most = self.limits.segment_len.max(current.head_end);
            used > MARK_LEN as u64 && used.saturating_add(len) > most
        })
    }

    /// Begins the next segment. The one before it must be synced, since only the last one may be
    /// incomplete.
    fn roll(&mut self, plan: &mut Plan) {
        let before = self.current.map(|current| (current.number, current.chain));
        if self.current.is_some_and(|current| current.synced < current.len) {
            self.sync(plan);
        }
        // Otherwise a crash might keep the name of the new segment but not that of the one before
        // it.
        self.sync_names(plan);
        assert!(plan.bytes.is_empty(), "no bytes of a segment are written into the next");
        assert!(self.is_durable_after(plan), "only the last segment can be incomplete");
        let (number, chain) = match before {
            Some((number, chain)) => (number.next(), chain),
            None => (SegmentNumber(1), 0),
        };
        let (owner, life) = (self.owner, self.life);
        let first = self.ledger.span.map_or(0, |span| span.next);
        let head_len = self.ledger.head_len();
        let header = Header { owner, number, chain, first, life, head_len }.encode();
        // Heads can be long, so the buffer gets no more room than this one needs.
        let whole = HEADER_LEN + usize::try_from(head_len).unwrap_or(0);
        let mut bytes = Vec::with_capacity(whole);
        bytes.extend_from_slice(&header);
        // The checksums in the head continue that of the header, which includes the length of the
        // head.
        let mut chain = format::header_chain(&header);
        for record in self.ledger.records() {
            chain = format::put_record(&mut bytes, chain, &record);
        }
        if let Some(span) = self.ledger.span {
            chain = format::put_span(&mut bytes, chain, span);
        }
        let len = bytes.len() as u64;
        assert_eq!(len, HEADER_LEN as u64 + head_len, "the head is as long as its header says");
        self.current =
            Some(Current { number, len, head_end: len, synced: 0, sealed: 0, marked: 0, chain });
        let whole_len = len.saturating_add(self.limits.segment_len.max(len)).saturating_add(SLACK);
        plan.steps.push(Step::Create {
            segment: number,
            len: whole_len / SLACK * SLACK,
            header: Bytes::from(bytes),
        });
        plan.rolled = Rolled::Yes;
    }

    fn put_mark(&mut self, plan: &mut Plan) {
        let Some(current) = &mut self.current else { return };
        assert!(current.synced <= current.len, "a mark names only bytes before it as synced");
        current.marked = current.synced;
        let current = *current;
        let (node, number, at) = (self.owner.node, current.number, current.len);
        let (place, life) = (MarkPlace { node, number, at }, self.life);
        self.append(plan, |bytes, chain| {
            format::put_mark(bytes, chain, place, current.synced, life)
        });
    }

    /// Durably marks everything before as synced.
    fn put_seal(&mut self, plan: &mut Plan) {
        assert!(self.is_durable_after(plan), "a seal follows a sync of all that it covers");
        self.put_mark(plan);
        self.sync(plan);
        if let Some(current) = &mut self.current {
            current.sealed = current.len;
        }
    }

    /// Adds one frame, written by `put`, to the bytes for the current segment.
    fn append(&mut self, plan: &mut Plan, put: impl FnOnce(&mut Vec<u8>, u32) -> u32) {
        let current = self.current.as_mut().expect("a group begins before its records");
        let before = plan.bytes.len();
        current.chain = put(&mut plan.bytes, current.chain);
        current.len += (plan.bytes.len() - before) as u64;
    }

    fn flush(&self, plan: &mut Plan) {
        if let Some(current) = self.current
            && !plan.bytes.is_empty()
        {
            let mut bytes = std::mem::take(&mut plan.bytes);
            let at = current.len - bytes.len() as u64;
            format::put_end(&mut bytes, current.chain);
            let bytes = Bytes::from(bytes);
            plan.steps.push(Step::Write { segment: current.number, at, bytes });
        }
    }

    fn sync(&mut self, plan: &mut Plan) {
        self.flush(plan);
        if let Some(current) = &mut self.current {
            plan.steps.push(Step::Sync { segment: current.number });
            current.synced = current.len;
        }
    }

    fn sync_names(&self, plan: &mut Plan) {
        if plan.rolled == Rolled::Yes {
            plan.steps.push(Step::SyncDir);
            plan.rolled = Rolled::No;
        }
    }
}

/// Room after the end of a full segment for the marks and the end marker that follow. The length of
/// a file is a multiple of this.
const SLACK: u64 = 4_096;

fn frame_len(record: &Record) -> u64 {
    (PREFIX_LEN + format::body_len(record)) as u64
}

#[cfg(test)]
mod tests;
