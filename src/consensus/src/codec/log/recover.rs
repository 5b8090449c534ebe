//! Recovery of a log at start: [`recover()`].

use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::fmt;

use bytes::Bytes;

use super::format::{
    self, ENTRY_BODY_AT, Frame, HEAD_LEN_MAX, HEADER_LEN, Header, HeaderFault, Life, MarkPlace,
    Next,
};
use super::index::Frames;
use super::ledger::{Ledger, Span};
use super::{Current, LogLimits, LogWriter, Owner, SegmentNumber, Step};
use crate::codec::record::{Doubt, Record, Recovered, Snapshot};
use crate::id::{ClusterId, LogIndex, NodeId, Term};

/// Result of [`recover()`].
#[derive(Clone, Debug)]
pub struct Recovery {
    /// Contents of the log and the snapshot.
    pub recovered: Recovered,
    /// The writer that continues the log.
    pub writer: LogWriter,
    /// Steps to carry out before the writer is used and before `recovered` is relied on. They sync
    /// data that may not be on the disk yet, and mark the end of the log, so that no half-written
    /// data after it is ever read.
    pub repairs: Vec<Step>,
    /// What was cut at this start, if anything.
    pub cut: Option<Cut>,
}

/// The end of a log that was half written when the node died, or was damaged later. It stays in its
/// file and is not read again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cut {
    /// The segment that was cut.
    pub segment: SegmentNumber,
    /// The offset of the first byte that was cut.
    pub offset: u64,
    /// Number of bytes that were cut: up to the last byte of the file that is not zero.
    pub len: u64,
}

/// Reason why a log could not be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecoverError<E> {
    /// A segment could not be loaded.
    #[error(transparent)]
    Load(E),
    /// The log is damaged.
    #[error(transparent)]
    Damage(#[from] LogDamage),
}

/// Damage that no crash can cause: the node must not continue with this log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub struct LogDamage {
    /// The damaged segment.
    pub segment: SegmentNumber,
    /// Position of the damage, in bytes from the start of the segment.
    pub offset: u64,
    /// The kind of damage.
    pub reason: DamageReason,
}

impl fmt::Display for LogDamage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { segment, offset, reason } = self;
        // Only the snapshot is missing, and the segment is intact.
        if matches!(reason, DamageReason::SnapshotMissing(_)) {
            return write!(f, "{reason}");
        }
        write!(f, "log segment {segment} is damaged at byte {offset}: {reason}")
    }
}

/// Kind of damage to a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DamageReason {
    /// A checksum is wrong or bytes are missing in a part that had been synced.
    #[error("a synced record has a wrong checksum")]
    Checksum,
    /// The header of a segment is not valid.
    #[error("the header has a wrong checksum")]
    Header,
    /// The segment was written by a newer version. It is complete, and nothing was changed.
    #[error("it has format {0}, but this version supports only {known}", known = format::FORMAT)]
    NewerFormat(u32),
    /// The segment belongs to another node.
    #[error("it was written by node {0}")]
    WrongNode(NodeId),
    /// The segment belongs to another cluster.
    #[error("it belongs to cluster {0}")]
    WrongCluster(ClusterId),
    /// The segment number in the header differs from that in the file name.
    #[error("its header has the number {0}")]
    WrongNumber(SegmentNumber),
    /// The segment does not continue the one before it, which ends too early or is another one.
    #[error("it does not continue the segment before it")]
    Unchained,
    /// A record is complete but not valid.
    #[error("a record is complete but not valid")]
    Unreadable,
    /// The index of an entry does not follow that of the entry before it.
    #[error("found entry {found}, but expected {expected}")]
    OutOfOrder {
        /// The expected index.
        expected: u64,
        /// The index that was found.
        found: u64,
    },
    /// Entries are missing at the start of the log.
    #[error("entries {from} to {upto} are missing")]
    EntriesMissing {
        /// The first missing entry.
        from: u64,
        /// The last missing entry.
        upto: u64,
    },
    /// The log begins after a snapshot that is missing or incomplete.
    #[error("the log begins at entry {0}, but no complete snapshot covers the entries before it")]
    SnapshotMissing(u64),
}

/// Maximum number of unused bytes of a segment that are kept in memory with its entries.
const IDLE_LEN_MAX: usize = 1 << 20;

/// Reads the log of `owner` from its segments, one at a time and in order. `snapshot` is the newest
/// complete one.
///
/// # Errors
/// If a segment cannot be loaded, or the log is damaged elsewhere than at its very end. See
/// [`DamageReason`].
pub fn recover<E>(
    owner: Owner,
    limits: LogLimits,
    segments: &[SegmentNumber],
    load: impl FnMut(SegmentNumber) -> Result<Bytes, E>,
    snapshot: Option<Snapshot>,
) -> Result<Recovery, RecoverError<E>> {
    recover_with_end(owner, limits, segments, load, snapshot, true, None)
        .map(|(recovery, _)| recovery)
}

/// Like [`recover()`], and also returns the segment and the offset at which the records end.
/// Without `keeps_entries`, only one segment is in memory at a time, and no entries are returned.
/// If entries up to `covered` are missing, all of those are purged with this record body.
pub(in crate::codec) fn recover_with_end<E>(
    owner: Owner,
    limits: LogLimits,
    segments: &[SegmentNumber],
    mut load: impl FnMut(SegmentNumber) -> Result<Bytes, E>,
    snapshot: Option<Snapshot>,
    keeps_entries: bool,
    covered: Option<&(LogIndex, Bytes)>,
) -> Result<(Recovery, (SegmentNumber, u64)), RecoverError<E>> {
    let mut segments = segments.to_vec();
    segments.sort_unstable();
    let consecutive = segments.split_off(start_of_consecutive_tail(&segments));
    let first = consecutive.first().copied();
    let mut reader = Reader::new(owner, keeps_entries);
    let (mut cut, mut anew, mut unsynced) = (None, None, Bytes::new());
    for &number in &consecutive {
        let bytes = load(number).map_err(RecoverError::Load)?;
        let read = reader.read_segment(number, &bytes);
        unsynced = reader.unsynced(&bytes);
        reader.release_unused(number, &bytes);
        let is_last = Some(&number) == consecutive.last();
        if let Some(end) = reader.classify_end(number, &bytes, read, is_last)? {
            assert!(is_last, "only the last segment is ever cut");
            cut = end.cut;
            anew = end.is_headless.then_some(number);
        }
    }
    let doubt = cut.map(|cut| reader.doubt_after(cut));
    let covered =
        covered.filter(|(upto, _)| reader.missing().is_some_and(|(_, last)| last <= upto.0));
    if let (Some((from, upto)), None) = (reader.missing(), covered) {
        let (segment, reason) =
            (first.unwrap_or(SegmentNumber(1)), DamageReason::EntriesMissing { from, upto });
        return Err(LogDamage { segment, offset: 0, reason }.into());
    }
    let (mut recovered, mut writer) = reader.finish(limits, first, snapshot)?;
    let end = writer.end().unwrap_or((SegmentNumber(0), 0));
    let mut repairs = match first {
        Some(_) => writer.begin_life(doubt, anew, unsynced),
        None => Vec::new(),
    };
    if let Some((upto, body)) = covered.cloned() {
        recovered.entries.retain(|entry| entry.0 > upto);
        recovered.purged = Some(body.clone());
        let damage = LogDamage { segment: end.0, offset: end.1, reason: DamageReason::Unreadable };
        repairs.extend(writer.encode(&[Record::Purge { upto, body }]).map_err(|_| damage)?);
    }
    repairs.extend(segments.into_iter().map(|segment| Step::Remove { segment }));
    recovered.doubt = writer.ledger.doubt;
    Ok((Recovery { recovered, writer, repairs, cut }, end))
}

/// Returns whether the damaged segment, which has these bytes, has a group after the damage.
pub(in crate::codec) fn continues_after(node: NodeId, damage: LogDamage, bytes: &[u8]) -> bool {
    let from = usize::try_from(damage.offset).unwrap_or(usize::MAX);
    format::synced_after(node, damage.segment, bytes, from).is_some()
}

/// Like [`recover()`], but for segments that are already in memory.
///
/// # Errors
/// If the log is damaged elsewhere than at its very end.
pub fn recover_loaded(
    owner: Owner,
    limits: LogLimits,
    segments: &BTreeMap<SegmentNumber, Bytes>,
    snapshot: Option<Snapshot>,
) -> Result<Recovery, LogDamage> {
    let numbers: Vec<SegmentNumber> = segments.keys().copied().collect();
    let load = |number| Ok::<_, Infallible>(segments[&number].clone());
    recover(owner, limits, &numbers, load, snapshot).map_err(|error| match error {
        RecoverError::Load(never) => match never {},
        RecoverError::Damage(damage) => damage,
    })
}

/// Returns the start of the last sequence without a gap in `segments`. Segments before a gap were
/// removed, but the disk has lost the removal.
fn start_of_consecutive_tail(segments: &[SegmentNumber]) -> usize {
    let follows = |pair: &[SegmentNumber]| pair[0].next() == pair[1];
    let gap = segments.windows(2).rposition(|pair| !follows(pair));
    gap.map_or(0, |gap| gap + 1)
}

/// State of the recovery.
struct Reader {
    owner: Owner,
    life: Life,
    ledger: Ledger,
    /// Entries from `base` on, consecutive.
    entries: VecDeque<Entry>,
    base: u64,
    keeps_entries: bool,
    first: Option<SegmentNumber>,
    current: Option<Current>,
    /// Everything below this offset in the current segment is named as synced by a mark.
    marked: u64,
}

/// An entry, and the position of its body.
struct Entry {
    index: LogIndex,
    term: Term,
    body: Bytes,
    home: SegmentNumber,
    at: usize,
}

/// A place at which the log is not valid.
#[derive(Clone, Copy, Debug)]
struct Fault {
    offset: usize,
    reason: DamageReason,
    kind: FaultKind,
}

/// Possible cause of a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FaultKind {
    /// The segment has a name, but its first write did not reach the disk.
    NeverBegun,
    /// An interrupted write.
    Torn,
    /// Something that a crash cannot cause.
    Wrong,
}

/// The end of the last segment, if it is not complete.
struct BadEnd {
    cut: Option<Cut>,
    is_headless: bool,
}

impl Fault {
    fn torn(offset: usize, reason: DamageReason) -> Self {
        Self { offset, reason, kind: FaultKind::Torn }
    }

    fn wrong(offset: usize, reason: DamageReason) -> Self {
        Self { offset, reason, kind: FaultKind::Wrong }
    }
}

/// Converts an offset, which is a length of bytes in memory.
fn offset_of(offset: usize) -> u64 {
    u64::try_from(offset).unwrap_or(u64::MAX)
}

impl Reader {
    fn new(owner: Owner, keeps_entries: bool) -> Self {
        Self {
            owner,
            life: Life(1),
            ledger: Ledger::default(),
            entries: VecDeque::new(),
            base: 0,
            keeps_entries,
            first: None,
            current: None,
            marked: 0,
        }
    }

    /// Reads a segment up to its end. After a fault, `current` is the valid part before it, or
    /// still the previous segment if not even the head was complete.
    fn read_segment(&mut self, number: SegmentNumber, bytes: &Bytes) -> Result<(), Fault> {
        let (header, mut chain) = self.read_header(number, bytes)?;
        let head_len = usize::try_from(header.head_len).unwrap_or(usize::MAX);
        let head_end = HEADER_LEN.saturating_add(head_len);
        let is_first = self.first.is_none();
        let mut offset = HEADER_LEN;
        let position = |start, end, chain| Frames {
            segment: number,
            start: offset_of(start),
            end: offset_of(end),
            chain,
        };
        // The head is applied only once it is complete, so that a torn one changes nothing.
        let mut head = Vec::new();
        while offset < head_end {
            let before = chain;
            let Some((frame, next)) = self.read_frame(bytes, offset, number, &mut chain)? else {
                return Err(Fault::wrong(offset, DamageReason::Unreadable));
            };
            if next > head_end {
                return Err(Fault::wrong(offset, DamageReason::Unreadable));
            }
            head.push((frame, position(offset, next, before)));
            offset = next;
        }
        // The data in the head is already known if the earlier segments were read.
        for (frame, position) in head.into_iter().filter(|_| is_first) {
            self.take_head(frame, position)?;
        }
        if header.first != self.ledger.span.map_or(0, |span| span.next) {
            return Err(Fault::wrong(40, DamageReason::Unreadable));
        }
        self.first = self.first.or(Some(number));
        self.marked = 0;
        self.owner.cluster = self.owner.cluster.or(header.owner.cluster);
        let head_end = offset_of(head_end);
        loop {
            let (len, before) = (offset_of(offset), chain);
            self.current =
                Some(Current { number, len, head_end, synced: len, sealed: 0, marked: 0, chain });
            let Some((frame, next)) = self.read_frame(bytes, offset, number, &mut chain)? else {
                return Ok(());
            };
            match frame {
                Frame::Record(record) => {
                    self.take(&record, position(offset, next, before), offset)?
                }
                Frame::Mark(mark) => {
                    self.life = self.life.max(mark.life);
                    self.marked = self.marked.max(mark.synced);
                }
                Frame::Span(_) => return Err(Fault::wrong(offset, DamageReason::Unreadable)),
            }
            offset = next;
        }
    }

    /// Returns the part of the last segment read, `bytes`, that was accepted but is not named as
    /// synced by a mark.
    fn unsynced(&self, bytes: &[u8]) -> Bytes {
        let len = self.current.map_or(0, |current| current.len);
        let place = |offset: u64| usize::try_from(offset).unwrap_or(usize::MAX).min(bytes.len());
        Bytes::copy_from_slice(&bytes[place(self.marked.min(len))..place(len)])
    }

    fn read_header(&mut self, number: SegmentNumber, bytes: &[u8]) -> Result<(Header, u32), Fault> {
        let (header, chain) = Header::decode(bytes).map_err(|fault| match fault {
            HeaderFault::Blank => {
                Fault { kind: FaultKind::NeverBegun, ..Fault::torn(0, DamageReason::Header) }
            }
            HeaderFault::Torn => Fault::torn(0, DamageReason::Header),
            HeaderFault::Newer(version) => Fault::wrong(8, DamageReason::NewerFormat(version)),
        })?;
        if header.number != number {
            // The file was an earlier segment, and was not begun again as this one.
            let kind = match header.number < number {
                true => FaultKind::NeverBegun,
                false => FaultKind::Wrong,
            };
            let reason = DamageReason::WrongNumber(header.number);
            return Err(Fault { offset: 24, reason, kind });
        }
        if header.owner.node != self.owner.node {
            return Err(Fault::wrong(16, DamageReason::WrongNode(header.owner.node)));
        }
        if let (Some(ours), Some(its)) = (self.owner.cluster, header.owner.cluster)
            && ours != its
        {
            return Err(Fault::wrong(32, DamageReason::WrongCluster(its)));
        }
        if self.current.is_some_and(|before| before.chain != header.chain) {
            // An earlier life began this segment in this file, but its name was lost.
            let kind = match header.life < self.life {
                true => FaultKind::NeverBegun,
                false => FaultKind::Wrong,
            };
            return Err(Fault { offset: 12, reason: DamageReason::Unchained, kind });
        }
        if header.head_len > HEAD_LEN_MAX {
            return Err(Fault::wrong(52, DamageReason::Unreadable));
        }
        self.life = self.life.max(header.life);
        Ok((header, chain))
    }

    /// Reads a frame. Returns it with the offset of the next one; `None` at the end of the log.
    fn read_frame(
        &self,
        bytes: &Bytes,
        offset: usize,
        number: SegmentNumber,
        chain: &mut u32,
    ) -> Result<Option<(Frame, usize)>, Fault> {
        let unreadable = || Fault::wrong(offset, DamageReason::Unreadable);
        match format::next_frame(bytes, offset, *chain) {
            Next::End => Ok(None),
            Next::Torn => Err(Fault::torn(offset, DamageReason::Checksum)),
            Next::Frame { body, chain: new, next } => {
                let frame = format::decode_body(&body).ok_or_else(unreadable)?;
                let place = MarkPlace { node: self.owner.node, number, at: offset_of(offset) };
                if matches!(&frame, Frame::Mark(mark) if !place.has(mark)) {
                    return Err(unreadable());
                }
                *chain = new;
                Ok(Some((frame, next)))
            }
        }
    }

    fn take_head(&mut self, frame: Frame, position: Frames) -> Result<(), Fault> {
        match frame {
            Frame::Record(record) => self.take(&record, position, HEADER_LEN),
            Frame::Span(span) if span.start <= span.next => {
                self.ledger.span = Some(span);
                self.base = span.next;
                Ok(())
            }
            Frame::Span(_) | Frame::Mark { .. } => {
                Err(Fault::wrong(HEADER_LEN, DamageReason::Unreadable))
            }
        }
    }

    fn take(&mut self, record: &Record, frame: Frames, offset: usize) -> Result<(), Fault> {
        self.ledger.apply(record, frame).map_err(|error| {
            let (expected, found) = (error.expected, error.found);
            Fault::wrong(offset, DamageReason::OutOfOrder { expected, found })
        })?;
        let Some(Span { start, next, .. }) = self.ledger.span else { return Ok(()) };
        if self.keeps_entries
            && let Record::Entry { index, term, body } = record
        {
            if self.entries.is_empty() {
                self.base = index.0;
            }
            let (index, term, body) = (*index, *term, body.clone());
            let (number, at) = (frame.segment, offset + ENTRY_BODY_AT);
            self.entries.push_back(Entry { index, term, body, home: number, at });
        }
        let kept = usize::try_from(next.saturating_sub(self.base)).unwrap_or(usize::MAX);
        self.entries.truncate(kept);
        let gone = usize::try_from(start.saturating_sub(self.base)).unwrap_or(usize::MAX);
        self.entries.drain(..gone.min(self.entries.len()));
        self.base = self.entries.front().map_or(next, |entry| entry.index.0);
        Ok(())
    }

    /// Frees the memory of a segment's unused part if that is large. Otherwise the entries would
    /// keep it, since they share the memory of their segment.
    fn release_unused(&mut self, number: SegmentNumber, bytes: &Bytes) {
        let current = self.current.filter(|current| current.number == number);
        let end = current.and_then(|current| usize::try_from(current.len).ok()).unwrap_or(0);
        if !self.keeps_entries || bytes.len().saturating_sub(end) < IDLE_LEN_MAX {
            return;
        }
        let used = Bytes::copy_from_slice(&bytes[..end]);
        let here = self.entries.iter_mut().rev().take_while(|entry| entry.home == number);
        for entry in here {
            entry.body = used.slice(entry.at..entry.at + entry.body.len());
        }
    }

    /// Distinguishes an unfinished write from damage. Returns what is wrong with the end of the
    /// last segment if a crash may have caused it, and `None` if nothing is wrong.
    fn classify_end(
        &self,
        number: SegmentNumber,
        bytes: &[u8],
        read: Result<(), Fault>,
        is_last: bool,
    ) -> Result<Option<BadEnd>, LogDamage> {
        let damage = |fault: Fault| {
            let (offset, reason) = (offset_of(fault.offset), fault.reason);
            Err(LogDamage { segment: number, offset, reason })
        };
        let end = self.current.filter(|current| current.number == number);
        let (fault, from) = match read {
            // If another segment follows, nothing can be missing after this end, since the chain of
            // the next segment continues from here.
            Ok(()) if !is_last => return Ok(None),
            Ok(()) => {
                let end = end.and_then(|end| usize::try_from(end.len).ok()).unwrap_or(0);
                (None, end)
            }
            Err(fault) => (Some(fault), fault.offset),
        };
        let lost = fault.unwrap_or(Fault::torn(from, DamageReason::Checksum));
        // The writer syncs a segment before it begins the next, so only the last can be torn.
        if lost.kind == FaultKind::Wrong || !is_last {
            return damage(lost);
        }
        // A later mark can prove that these bytes were synced. Then no crash explains them, and a
        // cut would drop acknowledged entries.
        let known = format::synced_after(self.owner.node, number, bytes, from);
        if known > Some(offset_of(from)) {
            return damage(lost);
        }
        let Some(fault) = fault else { return Ok(None) };
        // Without earlier segments, the data in the head exists nowhere else. Only the very first
        // segment has an empty head.
        let is_headless = end.is_none();
        if is_headless && self.current.is_none() && number != SegmentNumber(1) {
            return damage(fault);
        }
        // Nothing in a segment counts as durable before its header is synced.
        let is_cut = fault.kind == FaultKind::Torn;
        let offset = if is_headless { 0 } else { fault.offset };
        let rest = &bytes[offset.min(bytes.len())..];
        let len = rest.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
        let (offset, len) = (offset_of(offset), offset_of(len));
        let cut = is_cut.then_some(Cut { segment: number, offset, len });
        Ok(Some(BadEnd { cut, is_headless }))
    }

    /// Returns the record of what `cut` may have removed. It includes earlier cuts whose doubt has
    /// not ended.
    fn doubt_after(&self, cut: Cut) -> Doubt {
        let Cut { segment, offset, len } = cut;
        let next = LogIndex(self.ledger.span.map_or(0, |span| span.next));
        let next = self.ledger.doubt.map_or(next, |before| next.min(before.next));
        Doubt { next, segment: segment.0, offset, len }
    }

    /// Returns the first and the last entry that are missing at the start of the log.
    fn missing(&self) -> Option<(u64, u64)> {
        let span = self.ledger.span?;
        let found = self.ledger.index.start().unwrap_or(span.next);
        (found > span.start).then(|| (span.start, found - 1))
    }

    fn finish(
        self,
        limits: LogLimits,
        first: Option<SegmentNumber>,
        snapshot: Option<Snapshot>,
    ) -> Result<(Recovered, LogWriter), LogDamage> {
        let span = self.ledger.span.unwrap_or(Span { start: 0, next: 0, covered: 0 });
        let first = first.unwrap_or(SegmentNumber(1));
        let damage = |reason| LogDamage { segment: first, offset: 0, reason };
        let covered = snapshot.as_ref().map_or(0, |snapshot| snapshot.index().0.saturating_add(1));
        // Entries are purged only after their snapshot is durable, so that snapshot has been lost.
        if span.covered > covered {
            return Err(damage(DamageReason::SnapshotMissing(span.start)));
        }
        let recovered = Recovered {
            vote: self.ledger.vote.clone(),
            committed: self.ledger.committed.clone(),
            purged: self.ledger.purge.clone().map(|(_, body)| body),
            entries: self.entries.into_iter().map(|e| (e.index, e.term, e.body)).collect(),
            snapshot,
            checkpoint: self.ledger.checkpoint.clone(),
            locals: self.ledger.locals.clone(),
            doubt: self.ledger.doubt,
        };
        let writer = LogWriter {
            owner: self.owner,
            limits,
            life: self.life,
            ledger: self.ledger,
            oldest: first,
            current: self.current,
            last_term: recovered.entries.last().map(|entry| entry.1),
        };
        Ok((recovered, writer))
    }
}
