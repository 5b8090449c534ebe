//! Reading a log for display: [`survey_segment`] summarizes one segment, even in a log that
//! [`recover()`](super::recover()) rejects.
//!
//! Every segment begins with its own header, so those after a damaged one can be read as well. The
//! summary decides nothing: only [`recover()`](super::recover()) determines whether a log is
//! damaged.

use bytes::Bytes;

use super::format::{self, Frame, HEADER_LEN, Header, HeaderFault, MarkPlace, Next};
use super::{DamageReason, SegmentNumber};
use crate::codec::record::Record;
use crate::id::{ClusterId, LogIndex, NodeId, Term};

/// Version of the log format that this program writes.
pub const LOG_FORMAT: u32 = format::FORMAT;

/// Returns the format version of a segment that begins with `start`, if this program does not know
/// it.
pub fn newer_format(start: &[u8]) -> Option<u32> {
    match Header::decode(start) {
        Err(HeaderFault::Newer(version)) => Some(version),
        Err(HeaderFault::Blank | HeaderFault::Torn) | Ok(_) => None,
    }
}

/// Summary of one segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SegmentSurvey {
    /// Segment number according to the file name.
    pub number: SegmentNumber,
    /// Length of the file, in bytes.
    pub len: u64,
    /// Header of the segment; `None` if it cannot be read.
    pub header: Option<SegmentHeader>,
    /// End of the last complete group, in bytes from the start.
    pub used: u64,
    /// How the segment ends.
    pub end: SegmentEnd,
    /// The first entry in the segment.
    pub first: Option<LogIndex>,
    /// The last entry in the segment. Later records may have deleted it.
    pub last: Option<LogIndex>,
    /// The terms of the first and of the last of its entries.
    pub terms: Option<(Term, Term)>,
    /// Number of entries in the segment.
    pub entries: u64,
    /// Number of votes in the segment, including the repeated one at its start.
    pub votes: u64,
    /// Everything below this offset was on the disk for certain, according to a mark in the
    /// segment.
    pub sealed: u64,
    /// The last life of the log that wrote to the segment; 0 if there is none. A log begins with
    /// life 1, and each recovery begins the next one.
    pub life: u32,
    /// Index of the next entry when the segment began; `None` if there was none yet.
    pub begins: Option<LogIndex>,
    /// Whether the segment continues the one before it; `None` if there is none to compare with.
    pub is_chained: Option<bool>,
    /// The checksum from which the next segment has to continue.
    pub chain: u32,
}

/// Header of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentHeader {
    /// The node that wrote the segment.
    pub node: NodeId,
    /// The cluster of that node, if it was known at that time.
    pub cluster: Option<ClusterId>,
    /// Segment number. If the file name has another one, the file was not begun again, or is in the
    /// wrong place.
    pub number: SegmentNumber,
    /// The life of the log in which the segment began.
    pub life: u32,
}

/// End of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SegmentEnd {
    /// The end of the log is included.
    Clean,
    /// The segment has a name but was never written, or is an earlier segment that was not begun
    /// again.
    NeverBegun,
    /// The bytes after the last frame are not valid. After a crash, the last segment may end like
    /// this.
    Broken {
        /// Position of these bytes, from the start of the segment.
        offset: u64,
        /// The error at this position.
        reason: DamageReason,
    },
}

/// One item in a segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Seen {
    /// A record. Those at the start of a segment repeat data that is still valid.
    Record(Record),
    /// Range of the entries when the segment began: from `start` up to, but not including, `next`.
    Span {
        /// The first entry.
        start: LogIndex,
        /// The index of the next entry.
        next: LogIndex,
    },
    /// The start of a group.
    Mark {
        /// Everything below this offset was on the disk when the mark was written.
        synced: u64,
        /// The life of the log that wrote the mark.
        life: u32,
    },
}

/// Reads one segment. `before` is the [`SegmentSurvey::chain`] of the segment before it, if there
/// is one. `visit` is called for every item in the segment, with its offset and its length in
/// bytes.
pub fn survey_segment(
    number: SegmentNumber,
    bytes: &Bytes,
    before: Option<u32>,
    mut visit: impl FnMut(u64, u64, &Seen),
) -> SegmentSurvey {
    let mut survey = SegmentSurvey {
        number,
        len: offset_of(bytes.len()),
        header: None,
        used: 0,
        end: SegmentEnd::Clean,
        first: None,
        last: None,
        terms: None,
        entries: 0,
        votes: 0,
        sealed: 0,
        life: 0,
        begins: None,
        is_chained: None,
        chain: 0,
    };
    let broken = |offset, reason| SegmentEnd::Broken { offset, reason };
    let (header, mut chain) = match Header::decode(bytes) {
        Ok(read) => read,
        Err(fault) => {
            survey.end = match fault {
                HeaderFault::Blank => SegmentEnd::NeverBegun,
                HeaderFault::Torn => broken(0, DamageReason::Header),
                HeaderFault::Newer(version) => broken(8, DamageReason::NewerFormat(version)),
            };
            return survey;
        }
    };
    survey.header = Some(SegmentHeader {
        node: header.owner.node,
        cluster: header.owner.cluster,
        number: header.number,
        life: header.life.0,
    });
    if header.number != number {
        survey.end = match header.number < number {
            true => SegmentEnd::NeverBegun,
            false => broken(24, DamageReason::WrongNumber(header.number)),
        };
        return survey;
    }
    survey.is_chained = before.map(|before| before == header.chain);
    let mut offset = HEADER_LEN;
    loop {
        (survey.used, survey.chain) = (offset_of(offset), chain);
        let (body, next) = match format::next_frame(bytes, offset, chain) {
            Next::Frame { body, chain: new, next } => {
                chain = new;
                (body, next)
            }
            Next::End => return survey,
            Next::Torn => {
                survey.end = broken(offset_of(offset), DamageReason::Checksum);
                return survey;
            }
        };
        let place = MarkPlace { node: header.owner.node, number, at: offset_of(offset) };
        let seen = format::decode_body(&body).and_then(|frame| seen(frame, place));
        let Some(seen) = seen else {
            survey.end = broken(offset_of(offset), DamageReason::Unreadable);
            return survey;
        };
        survey.count(&seen);
        visit(offset_of(offset), offset_of(next - offset), &seen);
        offset = next;
    }
}

impl SegmentSurvey {
    /// Returns whether the segment ends with invalid bytes. After a crash, that is normal for the
    /// last segment only.
    pub fn is_broken(&self) -> bool {
        matches!(self.end, SegmentEnd::Broken { .. })
    }

    fn count(&mut self, seen: &Seen) {
        match seen {
            Seen::Record(Record::Entry { index, term, .. }) => {
                self.entries += 1;
                self.first = self.first.or(Some(*index));
                self.last = Some(*index);
                let first = self.terms.map_or(*term, |terms| terms.0);
                self.terms = Some((first, *term));
            }
            Seen::Record(Record::Vote(_)) => self.votes += 1,
            Seen::Record(
                Record::Truncate { .. }
                | Record::Purge { .. }
                | Record::Reset { .. }
                | Record::Committed(_)
                | Record::Local(_)
                | Record::Checkpoint(_)
                | Record::Doubt(_)
                | Record::Settled,
            ) => {}
            Seen::Span { next, .. } => self.begins = Some(*next),
            Seen::Mark { synced, life } => {
                self.sealed = self.sealed.max(*synced);
                self.life = self.life.max(*life);
            }
        }
    }
}

/// Returns the content of a frame; `None` for a mark that was written for another place.
fn seen(frame: Frame, place: MarkPlace) -> Option<Seen> {
    match frame {
        Frame::Record(record) => Some(Seen::Record(record)),
        Frame::Span(span) => {
            Some(Seen::Span { start: LogIndex(span.start), next: LogIndex(span.next) })
        }
        Frame::Mark(mark) => {
            let (synced, life) = (mark.synced, mark.life.0);
            place.has(&mark).then_some(Seen::Mark { synced, life })
        }
    }
}

/// Converts an offset, which is a length of bytes in memory.
fn offset_of(offset: usize) -> u64 {
    u64::try_from(offset).unwrap_or(u64::MAX)
}
