//! openraft's log store: the entries since the last purge, and the records to be written to disk.
//!
//! A write changes memory at once and adds a record to the open group. [`LogStore::flush`] hands
//! out the group when no other one is being written; [`LogStore::on_persisted`] then calls the
//! completions that waited for it. Messages that Raft may send only after a sync wait for these
//! completions, so nothing else has to hold messages back.
//!
//! With a [`LogReader`], only the latest entries are in memory. Of the others, the store keeps the
//! id and the size, and [`log_reads`](super::log_reads) fetches them.
//!
//! **Invariants**
//! - Entries are consecutive, and the first one follows the last purged one.
//! - An entry leaves memory only when it is durable.
//! - At most one group is being written, and groups complete in the order of their ids.
//! - The record of the last committed entry is only a hint. It never causes a write, but is added
//!   to the next one.

mod reader;

use std::collections::VecDeque;
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::sync::{Arc, Mutex};

use bytes::{Bytes, BytesMut};
use cronclave_base::codec::with_encoded;
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::{OptionalSend, rt};

use self::reader::EntryReader;
use super::channels::{lock, oneshot};
use super::doubt_rules::is_doubted_after_cut;
use super::durable_position::DurablePosition;
use super::log_reads::{Missing, READ_BYTES};
use super::runtime::Instant;
use super::types::{Entry, EntryPayload, LogId, TypeConfig, Vote, index_of, term_of};
use super::work::WorkQueue;
use crate::codec::log::LogReader;
use crate::codec::record::{Doubt, Record, Recovered};
use crate::codec::{DecodeError, decode, encode};
use crate::id::{LogIndex, NodeId, Term, WriteId};
use crate::planted::stress::{Limit, limit};
use crate::planted::{Fault, is_planted};

/// Size of the buffer that the records of short entries share until they are written.
const BODIES_LEN: usize = 16 << 10;

/// The log store of one engine. Clones share the same store.
#[derive(Clone)]
pub(crate) struct LogStore {
    inner: Arc<Mutex<Inner>>,
    pub(super) work: WorkQueue,
}

struct Inner {
    vote: Option<Vote>,
    committed: Option<LogId>,
    committed_is_new: bool,
    /// The last committed entry that could not be read from the disk.
    unreadable: Option<u64>,
    purged: Option<LogId>,
    entries: VecDeque<Stored>,
    /// The payloads of the last ones of `entries`.
    cached: VecDeque<EntryPayload>,
    reader: Option<LogReader>,
    /// The entries below this index are on the disk.
    durable_below: u64,
    /// The `end` of the last entry before the first one kept.
    begin: u64,
    /// Bytes that others have written to the log since the last entry.
    others: u64,
    /// The unused end of the buffer for the records of short entries.
    bodies: BytesMut,
    limits: StoreLimits,
    open: Group,
    under_way: Option<(WriteId, Group)>,
    next_write: u64,
    sync: Sync,
    doubt: Option<Doubt>,
    /// Term of the vote and last entry that are durable.
    durable_position: DurablePosition,
}

/// Limits of a log store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StoreLimits {
    /// Maximum number of bytes of entries in one message to a follower.
    pub(crate) batch_bytes: u64,
    /// Number of bytes at the end of the log that stay in memory.
    pub(crate) cached_bytes: u64,
}

struct Stored {
    log_id: LogId,
    /// Bytes of all entries up to and including this one, and of what others wrote between them,
    /// counted from an arbitrary start.
    end: u64,
}

/// When a write counts as durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sync {
    /// When the disk has confirmed it.
    OnCompletion,
    /// At once: for openraft's own test suite, which has no disk.
    #[cfg(test)]
    Immediate,
}

#[derive(Default)]
struct Group {
    records: Vec<Record>,
    waiting: Vec<IOFlushed<TypeConfig>>,
    since: Instant,
    has_vote: bool,
    /// The entries below this index are on the disk once this group is.
    durable_below: u64,
    ends_doubt: bool,
    /// Term of the vote and last entry once this group is durable.
    durable_position: DurablePosition,
}

/// Reason why the records on disk are not a valid log.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum LogError {
    /// A record cannot be decoded.
    #[error(transparent)]
    Decode(#[from] DecodeError),
    /// An entry is missing between two others.
    #[error("found log entry {found}, but expected {expected}")]
    Hole {
        /// The index that should follow.
        expected: u64,
        /// The index that was found.
        found: u64,
    },
    /// The index or term in an entry's frame differs from that in its body.
    #[error("the content of log entry {0} has another index or term")]
    Mislabelled(u64),
    /// A segment cannot be read.
    #[error("{0}")]
    Read(String),
}

/// Decodes an entry, and checks it against the index and the term in its frame.
fn decode_entry((index, term, body): &(LogIndex, Term, Bytes)) -> Result<Entry, LogError> {
    let entry: Entry = decode("log entry", body)?;
    if index_of(&entry.log_id) != *index || term_of(&entry.log_id) != *term {
        return Err(LogError::Mislabelled(index.0));
    }
    Ok(entry)
}

impl LogStore {
    /// Restores the store from the records on disk. A `reader` supplies the entries.
    pub(crate) fn recover(
        recovered: &Recovered,
        reader: Option<LogReader>,
        limits: StoreLimits,
        sync: Sync,
    ) -> Result<Self, LogError> {
        let vote = recovered.vote.as_deref();
        let committed = recovered.committed.as_deref();
        let purged = recovered.purged.as_deref();
        let purged: Option<LogId> = purged.map(|bytes| decode("purged id", bytes)).transpose()?;
        let mut inner = Inner {
            vote: vote.map(|bytes| decode("vote", bytes)).transpose()?,
            committed: committed.map(|bytes| decode("committed id", bytes)).transpose()?,
            committed_is_new: false,
            unreadable: None,
            purged,
            entries: VecDeque::with_capacity(recovered.entries.len()),
            cached: VecDeque::new(),
            reader: reader.clone(),
            durable_below: 0,
            begin: 0,
            others: 0,
            bodies: BytesMut::with_capacity(BODIES_LEN),
            limits,
            open: Group::default(),
            under_way: None,
            next_write: 1,
            sync,
            doubt: recovered.doubt,
            durable_position: DurablePosition {
                was_cut: recovered.doubt.is_some(),
                ..DurablePosition::default()
            },
        };
        match reader {
            None => inner.restore(&recovered.entries)?,
            Some(reader) => {
                while Some(inner.next_index()) < reader.end() {
                    let read = reader.read(inner.next_index());
                    inner.restore(&read.map_err(|error| LogError::Read(error.to_string()))?)?;
                }
            }
        }
        inner.durable_position = inner.current_position();
        Ok(Self { inner: Arc::new(Mutex::new(inner)), work: WorkQueue::default() })
    }

    /// Drops the whole log if it does not contain `last`, the last entry of the snapshot.
    ///
    /// A leader's snapshot and the records that cut the log for it are written independently. After
    /// a crash between them, the log ends before the snapshot or contradicts it.
    pub(crate) fn reconcile_with_snapshot(&self, last: LogId) {
        let mut inner = lock(&self.inner);
        let is_purged = inner.is_purged(last.index);
        if !is_purged && inner.get(last.index).is_none_or(|stored| stored.log_id != last) {
            inner.truncate(last.index);
            inner.purge(last);
            // The snapshot is durable, and its entries may have been confirmed.
            inner.durable_position = inner.current_position();
        }
    }

    /// Raises the vote to the term of `last`, which can be higher if the snapshot was fetched
    /// outside of Raft. The new vote is for `me`: that term has had its leader, so it elects
    /// nobody.
    pub(crate) fn raise_term_to(&self, last: LogId, me: NodeId) {
        let (mut inner, Term(term)) = (lock(&self.inner), term_of(&last));
        if inner.vote.is_some_and(|vote| vote.leader_id.term < term) {
            let vote = *inner.vote.insert(Vote::new(term, me));
            inner.record(Record::Vote(encode(&vote)));
        }
    }

    /// Publishes to other readers how far the entries on the disk are committed. While a write is
    /// under way, the disk can still hold entries that a new leader has replaced in memory.
    pub(crate) fn share_committed(&self) {
        let inner = lock(&self.inner);
        if let (Some(reader), Some(committed), Some((term, index))) =
            (&inner.reader, inner.committed, inner.durable_position.last)
            && inner.get(index.0).is_some_and(|stored| term_of(&stored.log_id) == term)
        {
            reader.set_committed(index.min(index_of(&committed)));
        }
    }

    /// Notes that an entry cannot be read. Returns whether a snapshot can replace it.
    fn note_unreadable(&self, index: u64) -> bool {
        let mut inner = lock(&self.inner);
        let is_committed = inner.committed.is_some_and(|it| index <= it.index);
        if is_committed {
            inner.unreadable = inner.unreadable.max(Some(index));
        }
        is_committed
    }

    /// Returns the last committed entry that could not be read, until it is purged.
    pub(crate) fn unreadable(&self) -> Option<LogIndex> {
        let inner = lock(&self.inner);
        inner.unreadable.filter(|index| !inner.is_purged(*index)).map(LogIndex)
    }

    /// Returns the term of the entry at `index`, if it is in the log.
    pub(crate) fn term_at(&self, index: LogIndex) -> Option<Term> {
        lock(&self.inner).get(index.0).map(|stored| term_of(&stored.log_id))
    }

    /// Hands out the open group, unless it is empty or another group is being written.
    pub(crate) fn flush(&self) -> Option<(WriteId, Vec<Record>)> {
        let mut inner = lock(&self.inner);
        assert!(
            !inner.open.records.is_empty()
                || (inner.open.waiting.is_empty() && !inner.open.has_vote),
            "nothing waits for an empty group, which is never written"
        );
        if inner.under_way.is_some() || inner.open.records.is_empty() {
            return None;
        }
        if std::mem::take(&mut inner.committed_is_new)
            && let Some(committed) = inner.committed
        {
            // Last in the group, so that a torn write cannot keep the commit but lose its entries.
            inner.open.records.push(Record::Committed(encode(&committed)));
        }
        let mut group = std::mem::take(&mut inner.open);
        let records = std::mem::take(&mut group.records);
        // The log can change while the group is written, so what it makes durable is noted now.
        group.durable_position = inner.current_position();
        group.durable_below = inner.next_index();
        let write = inner.next_write_id();
        inner.under_way = Some((write, group));
        Some((write, records))
    }

    /// Completes the group `write`. Returns whether it was the one being written.
    pub(crate) fn on_persisted(&self, write: WriteId) -> bool {
        let waiting = {
            let mut inner = lock(&self.inner);
            match inner.under_way.take() {
                Some((id, group)) if id == write => {
                    inner.durable_position = group.durable_position;
                    inner.durable_below = group.durable_below;
                    // Only now can a reader find the entries of this group on the disk.
                    inner.evict();
                    if group.ends_doubt {
                        inner.doubt = None;
                    }
                    group.waiting
                }
                other => {
                    inner.under_way = other;
                    return false;
                }
            }
        };
        for done in waiting {
            done.io_completed(Ok(()));
        }
        true
    }

    /// Returns the cut that may have removed acknowledged entries, until the end of this doubt is
    /// durable.
    pub(crate) fn doubt(&self) -> Option<Doubt> {
        lock(&self.inner).doubt
    }

    /// Writes the record that ends the doubt.
    pub(crate) fn end_doubt(&self) {
        let mut inner = lock(&self.inner);
        assert!(!inner.open.ends_doubt, "a doubt ends once");
        inner.record(Record::Settled);
        inner.open.ends_doubt = true;
    }

    /// Ends a doubt about a log without a vote, which cannot have acknowledged anything. The
    /// record of that comes before any vote, so nothing has to wait for it.
    pub(crate) fn end_doubt_if_fresh(&self) {
        if !is_doubted_after_cut(self.is_fresh()) && lock(&self.inner).doubt.take().is_some() {
            self.end_doubt();
        }
    }

    /// Returns the time of the oldest write that is not durable yet.
    pub(crate) fn oldest_unsynced(&self) -> Option<Instant> {
        let inner = lock(&self.inner);
        let under_way = inner.under_way.as_ref().map(|(_, group)| group.since);
        let open = (!inner.open.records.is_empty()).then_some(inner.open.since);
        under_way.or(open)
    }

    /// Returns whether a vote is not durable yet. openraft's core task waits for that, and
    /// processes nothing meanwhile.
    pub(crate) fn is_vote_pending(&self) -> bool {
        let inner = lock(&self.inner);
        inner.open.has_vote || inner.under_way.as_ref().is_some_and(|(_, group)| group.has_vote)
    }

    /// Returns whether nothing was ever written.
    pub(crate) fn is_fresh(&self) -> bool {
        let inner = lock(&self.inner);
        inner.vote.is_none() && inner.purged.is_none() && inner.entries.is_empty()
    }

    /// Returns whether entries were purged, so that a snapshot must exist in their place.
    pub(crate) fn has_purged(&self) -> bool {
        lock(&self.inner).purged.is_some()
    }

    /// Returns whether the entry at `index` has been purged.
    pub(crate) fn is_purged(&self, index: u64) -> bool {
        lock(&self.inner).is_purged(index)
    }

    /// Returns the vote that Raft has accepted, whether it is durable or not.
    pub(crate) fn vote(&self) -> Option<Vote> {
        lock(&self.inner).vote
    }

    /// Returns the last entry, even if it has been purged.
    pub(crate) fn last(&self) -> Option<LogId> {
        lock(&self.inner).last()
    }

    /// Returns the term of the vote and the last entry that are durable.
    pub(crate) fn durable_position(&self) -> DurablePosition {
        lock(&self.inner).durable_position
    }

    /// Counts bytes that others have written to the log. They count until the entry after them is
    /// purged.
    pub(crate) fn count_others(&self, bytes: u64) {
        lock(&self.inner).others += bytes;
    }

    /// Returns the bytes of the entries that are kept, and of what others wrote between them.
    pub(crate) fn bytes(&self) -> u64 {
        lock(&self.inner).bytes()
    }

    /// Returns the number of entries that are kept.
    pub(crate) fn len(&self) -> u64 {
        lock(&self.inner).entries.len() as u64
    }

    /// Returns the bytes of the entries above `index`, or of all entries for `None`.
    pub(crate) fn bytes_above(&self, index: Option<LogIndex>) -> u64 {
        let inner = lock(&self.inner);
        let Some(LogIndex(index)) = index else { return inner.bytes() };
        match inner.get(index) {
            Some(stored) => inner.end() - stored.end,
            None if index < inner.first_index() => inner.bytes(),
            None => 0,
        }
    }

    /// Returns what the log knows about position `index`.
    pub(crate) fn at(&self, index: u64) -> Known {
        let inner = lock(&self.inner);
        if let Some(purged) = inner.purged
            && index <= purged.index
        {
            return if index == purged.index { Known::Is(purged) } else { Known::Purged };
        }
        match inner.get(index) {
            Some(stored) => Known::Is(stored.log_id),
            None => Known::Absent,
        }
    }

    /// Returns the id of the entry at `index`, if the log has it but not in memory.
    fn only_on_disk(&self, index: u64) -> Option<LogId> {
        let inner = lock(&self.inner);
        let is_evicted = index < inner.first_index() + inner.evicted() as u64;
        inner.get(index).map(|stored| stored.log_id).filter(|_| is_evicted)
    }

    /// Returns the part of `range` that the log has.
    fn kept(&self, range: &impl RangeBounds<u64>) -> Range<u64> {
        let inner = lock(&self.inner);
        let ((start, end), first) = (inner.slice(range), inner.first_index());
        first + start as u64..first + end as u64
    }

    /// Returns the index after the first entries of `range` that fit into one message.
    fn batch_end(&self, range: Range<u64>) -> u64 {
        let inner = lock(&self.inner);
        inner.fitting(range, limit(Limit::AppendBytes, inner.limits.batch_bytes)).end
    }

    /// Adds the entries of `wanted` to `out`, from memory or from those that were read `ahead`, and
    /// stops at the first one that the log lacks. If it stops at one that is only on the disk, it
    /// returns what to read next, up to the index `until`.
    fn collect(
        &self,
        wanted: Range<u64>,
        until: u64,
        ahead: &mut VecDeque<Entry>,
        out: &mut Vec<Entry>,
    ) -> Option<Missing> {
        let inner = lock(&self.inner);
        let first_cached = inner.first_index() + inner.evicted() as u64;
        for index in wanted {
            let log_id = inner.get(index)?.log_id;
            if let Some(at) = index.checked_sub(first_cached) {
                ahead.clear();
                out.push(Entry { log_id, payload: inner.cached[at as usize].clone() });
            } else if let Some(entry) = ahead.pop_front_if(|entry| entry.log_id == log_id) {
                out.push(entry);
            } else {
                assert!(index < inner.durable_below, "only durable entries leave memory");
                debug_assert!(
                    inner.reader.is_some(),
                    "entries leave memory only if they can be read"
                );
                let entries = inner.fitting(index..until.min(first_cached), READ_BYTES);
                let (start, end) = inner.slice(&entries);
                let bytes = inner.end_before(end) - inner.end_before(start);
                return Some(Missing { reader: inner.reader.clone()?, entries, bytes });
            }
        }
        None
    }

    /// Returns the last entry to purge so that at most `bytes` bytes and at most `entries` entries
    /// are kept. Entries above `upto` are never purged.
    pub(crate) fn purgeable(&self, upto: LogIndex, bytes: u64, entries: u64) -> Option<u64> {
        let inner = lock(&self.inner);
        let mut kept_bytes = inner.bytes();
        let mut kept = inner.entries.len() as u64;
        let mut last = None;
        for stored in &inner.entries {
            if stored.log_id.index > upto.0 || (kept_bytes <= bytes && kept <= entries) {
                break;
            }
            kept_bytes = inner.end() - stored.end;
            kept -= 1;
            last = Some(stored.log_id.index);
        }
        last
    }
}

/// What a log knows about a position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Known {
    /// The log has this entry, or it is the last one purged.
    Is(LogId),
    /// A committed entry was here, and has been purged.
    Purged,
    /// There is no entry yet.
    Absent,
}

impl Inner {
    /// Returns the index of the first entry kept, or of the next one to come if none is kept.
    fn first_index(&self) -> u64 {
        match self.entries.front() {
            Some(first) => first.log_id.index,
            None => self.purged.map_or(0, |purged| purged.index + 1),
        }
    }

    fn is_purged(&self, index: u64) -> bool {
        self.purged.is_some_and(|purged| index <= purged.index)
    }

    fn next_index(&self) -> u64 {
        self.first_index() + self.entries.len() as u64
    }

    fn get(&self, index: u64) -> Option<&Stored> {
        let offset = index.checked_sub(self.first_index())?;
        self.entries.get(usize::try_from(offset).ok()?)
    }

    fn push(&mut self, entry: Entry, bytes: u64) {
        let end = self.end() + bytes + std::mem::take(&mut self.others);
        let Entry { log_id, payload } = entry;
        debug_assert!(
            self.entries.is_empty() || log_id.index == self.next_index(),
            "entries are consecutive"
        );
        self.entries.push_back(Stored { log_id, end });
        self.cached.push_back(payload);
    }

    /// Adds entries that a start has found on the disk.
    fn restore(&mut self, found: &[(LogIndex, Term, Bytes)]) -> Result<(), LogError> {
        let first = self.first_index();
        for stored @ (index, _, body) in found.iter().filter(|it| it.0.0 >= first) {
            let expected = self.next_index();
            if index.0 != expected {
                return Err(LogError::Hole { expected, found: index.0 });
            }
            self.push(decode_entry(stored)?, body.len() as u64);
        }
        self.durable_below = self.next_index();
        self.evict();
        Ok(())
    }

    /// Returns the `end` of the entry before the one at this position.
    fn end_before(&self, position: usize) -> u64 {
        let before = position.checked_sub(1).and_then(|before| self.entries.get(before));
        before.map_or(self.begin, |before| before.end)
    }

    fn end(&self) -> u64 {
        self.end_before(self.entries.len())
    }

    /// Returns the bytes of all entries that are kept.
    fn bytes(&self) -> u64 {
        self.end() - self.begin
    }

    /// Returns the number of entries that are only on the disk, which are the first ones.
    fn evicted(&self) -> usize {
        debug_assert!(self.cached.len() <= self.entries.len(), "every payload has its entry");
        self.entries.len() - self.cached.len()
    }

    /// Drops the payloads of durable entries that are followed by `cached_bytes` or more.
    fn evict(&mut self) {
        while self.reader.is_some()
            && let Some(oldest) = self.entries.get(self.evicted())
            && oldest.log_id.index < self.durable_below
            && self.end() - oldest.end >= self.limits.cached_bytes
        {
            self.cached.pop_front();
        }
    }

    /// Returns the indexes of the first entries of `range` that have at most `bytes` together. The
    /// very first one is included whatever its size.
    fn fitting(&self, range: Range<u64>, bytes: u64) -> Range<u64> {
        let (start, end) = self.slice(&range);
        let begin = self.end_before(start);
        let count = self.entries.range(start..end).take_while(|it| it.end - begin <= bytes).count();
        range.start..range.start + count.max(1).min(end - start) as u64
    }

    /// Removes the entries from the index `from` on.
    fn truncate(&mut self, from: u64) {
        if from >= self.next_index() {
            return;
        }
        let keep = self.slice(&(0..from)).1;
        self.cached.truncate(keep.saturating_sub(self.evicted()));
        self.entries.truncate(keep);
        debug_assert!(
            self.entries.back().is_none_or(|last| last.log_id.index < from),
            "a truncation leaves no entry from its index on"
        );
        self.durable_below = self.durable_below.min(from);
        if let Some((_, group)) = &mut self.under_way {
            // That write has the old entries. It does not make their replacements durable.
            group.durable_below = group.durable_below.min(from);
        }
        self.record(Record::Truncate { from: LogIndex(from) });
    }

    /// Removes the entries up to and including `log_id`, which a snapshot covers.
    fn purge(&mut self, log_id: LogId) {
        if self.purged.is_some_and(|purged| log_id <= purged) {
            return;
        }
        let next = self.next_index();
        let gone = self.slice(&(0..=log_id.index)).1;
        self.begin = self.end_before(gone);
        self.cached.drain(..gone.saturating_sub(self.evicted()));
        self.entries.drain(..gone);
        debug_assert!(
            self.entries.front().is_none_or(|first| first.log_id.index > log_id.index),
            "a purge leaves no entry up to its index"
        );
        self.purged = Some(log_id);
        self.record(Record::Purge { upto: index_of(&log_id), body: encode(&log_id) });
        if log_id.index >= next {
            // A leader's snapshot reaches beyond the log, which continues after the snapshot.
            self.record(Record::Reset { next: LogIndex(log_id.index + 1) });
        }
    }

    fn last(&self) -> Option<LogId> {
        self.entries.back().map(|stored| stored.log_id).or(self.purged)
    }

    /// Returns the term of the vote and the last entry, including those that are not durable yet.
    fn current_position(&self) -> DurablePosition {
        DurablePosition::new(self.vote, self.last(), self.durable_position.was_cut)
    }

    fn next_write_id(&mut self) -> WriteId {
        let id = WriteId(self.next_write);
        self.next_write += 1;
        id
    }

    fn copy_body(&mut self, bytes: &[u8]) -> Bytes {
        if bytes.len() > BODIES_LEN {
            return Bytes::copy_from_slice(bytes);
        }
        self.bodies.extend_from_slice(bytes);
        self.bodies.split().freeze()
    }

    fn record(&mut self, record: Record) {
        if self.open.records.is_empty() {
            self.open.since = <Instant as rt::Instant>::now();
        }
        match self.sync {
            Sync::OnCompletion => self.open.records.push(record),
            #[cfg(test)]
            Sync::Immediate => {}
        }
    }

    /// Keeps `done` until the open group is durable. Returns it if there is nothing to wait for.
    fn defer(&mut self, done: IOFlushed<TypeConfig>) -> Option<IOFlushed<TypeConfig>> {
        match self.sync {
            Sync::OnCompletion if !self.open.records.is_empty() => {
                self.open.waiting.push(done);
                None
            }
            Sync::OnCompletion => Some(done),
            #[cfg(test)]
            Sync::Immediate => Some(done),
        }
    }

    /// Returns the positions in `entries` that an index range covers.
    fn slice<R: RangeBounds<u64>>(&self, range: &R) -> (usize, usize) {
        let start = match range.start_bound() {
            Bound::Included(&start) => start,
            Bound::Excluded(&start) => start.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(&end) => end.saturating_add(1),
            Bound::Excluded(&end) => end,
            Bound::Unbounded => u64::MAX,
        };
        let first = self.first_index();
        let len = self.entries.len() as u64;
        let start = start.saturating_sub(first).min(len);
        let end = end.saturating_sub(first).clamp(start, len);
        // Both are at most the length of a deque in memory.
        (usize::try_from(start).unwrap_or(0), usize::try_from(end).unwrap_or(0))
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = EntryReader;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let inner = lock(&self.inner);
        let last = inner.entries.back().map(|stored| stored.log_id);
        Ok(LogState { last_purged_log_id: inner.purged, last_log_id: last.or(inner.purged) })
    }

    async fn get_log_reader(&mut self) -> EntryReader {
        EntryReader::new(self.clone())
    }

    /// Saves the vote. Completes when it is durable.
    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        let (tx, rx) = oneshot::channel();
        let now = {
            let mut inner = lock(&self.inner);
            inner.vote = Some(*vote);
            inner.record(Record::Vote(encode(vote)));
            inner.open.has_vote = inner.sync == Sync::OnCompletion;
            match is_planted(Fault::VoteNotAwaited) {
                true => Some(IOFlushed::<TypeConfig>::signal(tx)),
                false => inner.defer(IOFlushed::signal(tx)),
            }
        };
        if let Some(now) = now {
            now.io_completed(Ok(()));
        }
        // This blocks openraft's core, so no reply leaves before the vote is durable. Otherwise a
        // server could restart and vote a second time in the same term.
        rx.await.unwrap_or_else(|dropped| Err(io::Error::other(dropped)))
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        let mut inner = lock(&self.inner);
        // Not worth a sync: after a restart, the leader sends the commit index again.
        inner.committed_is_new |= inner.committed != committed && committed.is_some();
        inner.committed = committed;
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        Ok(lock(&self.inner).committed)
    }

    /// Adds the entries, which can be read at once. Calls `callback` when they are durable.
    async fn append<I>(
        &mut self,
        entries: I,
        callback: IOFlushed<TypeConfig>,
    ) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let now = {
            let mut inner = lock(&self.inner);
            for entry in entries {
                let expected = inner.next_index();
                if entry.log_id.index != expected && !inner.entries.is_empty() {
                    let found = entry.log_id.index;
                    return Err(io::Error::other(LogError::Hole { expected, found }));
                }
                let body = with_encoded(&entry, |bytes| inner.copy_body(bytes));
                let bytes = body.len() as u64;
                let (index, term) = (index_of(&entry.log_id), term_of(&entry.log_id));
                inner.record(Record::Entry { index, term, body });
                inner.push(entry, bytes);
            }
            inner.defer(callback)
        };
        if let Some(now) = now {
            now.io_completed(Ok(()));
        }
        Ok(())
    }

    async fn truncate_after(&mut self, last_log_id: Option<LogId>) -> Result<(), io::Error> {
        lock(&self.inner).truncate(last_log_id.map_or(0, |last| last.index + 1));
        Ok(())
    }

    async fn purge(&mut self, log_id: LogId) -> Result<(), io::Error> {
        lock(&self.inner).purge(log_id);
        Ok(())
    }
}
