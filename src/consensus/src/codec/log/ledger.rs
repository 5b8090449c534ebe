//! Summary of a log without its entries: the last record of each kind, and the range of its
//! entries.
//!
//! Writer and reader both keep a [`Ledger`]. So the writer can repeat at the start of a segment
//! what a reader would have found in the earlier segments.

use bytes::Bytes;

use super::format::{self, PREFIX_LEN, SPAN_LEN};
use super::index::{EntryIndex, Frames};
use crate::codec::record::{Doubt, Record};
use crate::id::LogIndex;

/// Range of the entries in a log: from `start` up to, but not including, `next`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Span {
    /// The first entry that is kept.
    pub(super) start: u64,
    /// The index of the next entry.
    pub(super) next: u64,
    /// Entries below this one were removed because a snapshot covers them.
    pub(super) covered: u64,
}

/// Error: the index of an entry does not follow that of the entry before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct OutOfOrder {
    pub(super) expected: u64,
    pub(super) found: u64,
}

/// Returns the range of entries after `record`, given the range before it.
pub(super) fn advance(span: Option<Span>, record: &Record) -> Result<Option<Span>, OutOfOrder> {
    let after = |index: LogIndex| {
        let expected = span.map_or(0, |span| span.next);
        index.0.checked_add(1).ok_or(OutOfOrder { expected, found: index.0 })
    };
    let new = match record {
        Record::Entry { index, .. } => {
            let span = span.unwrap_or(Span { start: index.0, next: index.0, covered: 0 });
            if span.next != index.0 {
                return Err(OutOfOrder { expected: span.next, found: index.0 });
            }
            Some(Span { next: after(*index)?, ..span })
        }
        Record::Truncate { from } => {
            span.map(|span| Span { next: from.0.clamp(span.start, span.next), ..span })
        }
        Record::Purge { upto, .. } => {
            let after = after(*upto)?;
            let span = span.unwrap_or(Span { start: after, next: after, covered: after });
            let start = span.start.max(after);
            let covered = span.covered.max(after);
            Some(Span { start, next: span.next.max(start), covered })
        }
        Record::Reset { next } => Some(Span { start: next.0, next: next.0, covered: next.0 }),
        Record::Vote(_)
        | Record::Committed(_)
        | Record::Local(_)
        | Record::Checkpoint(_)
        | Record::Doubt(_)
        | Record::Settled => span,
    };
    Ok(new)
}

/// The last record of each kind, and the positions of the entries.
#[derive(Clone, Debug, Default)]
pub(super) struct Ledger {
    pub(super) vote: Option<Bytes>,
    pub(super) committed: Option<Bytes>,
    pub(super) purge: Option<(LogIndex, Bytes)>,
    pub(super) checkpoint: Option<Bytes>,
    pub(super) locals: Vec<Bytes>,
    /// Length of the frames of `locals`, in bytes.
    locals_len: u64,
    pub(super) doubt: Option<Doubt>,
    pub(super) span: Option<Span>,
    pub(super) index: EntryIndex,
}

impl Ledger {
    /// Adds `record`, which is stored in `frame`.
    pub(super) fn apply(&mut self, record: &Record, frame: Frames) -> Result<(), OutOfOrder> {
        self.span = advance(self.span, record)?;
        match record {
            Record::Vote(body) => self.vote = Some(body.clone()),
            Record::Committed(body) => self.committed = Some(body.clone()),
            Record::Purge { upto, body } => self.purge = Some((*upto, body.clone())),
            Record::Local(body) => {
                self.locals_len += (PREFIX_LEN + format::body_len(record)) as u64;
                self.locals.push(body.clone());
            }
            Record::Checkpoint(body) => {
                self.checkpoint = Some(body.clone());
                self.locals.clear();
                self.locals_len = 0;
            }
            Record::Entry { index, .. } => self.index.push(index.0, frame),
            Record::Doubt(doubt) => self.doubt = Some(*doubt),
            Record::Settled => self.doubt = None,
            Record::Reset { .. } => self.index = EntryIndex::default(),
            Record::Truncate { .. } => {}
        }
        if let Some(span) = self.span {
            self.index.retain(span.start..span.next);
        }
        Ok(())
    }

    /// Returns records with everything in this summary except the range of entries.
    /// [`Ledger::span`] has to follow them.
    pub(super) fn records(&self) -> impl Iterator<Item = Record> {
        self.facts().chain(self.locals.iter().cloned().map(Record::Local))
    }

    fn facts(&self) -> impl Iterator<Item = Record> {
        let purge = self.purge.clone().map(|(upto, body)| Record::Purge { upto, body });
        let vote = self.vote.clone().map(Record::Vote);
        let committed = self.committed.clone().map(Record::Committed);
        let checkpoint = self.checkpoint.clone().map(Record::Checkpoint);
        let doubt = self.doubt.map(Record::Doubt);
        [purge, vote, committed, doubt, checkpoint].into_iter().flatten()
    }

    /// Returns the length of this summary at the start of a segment, in bytes.
    pub(super) fn head_len(&self) -> u64 {
        let frame_len = |record: Record| (PREFIX_LEN + format::body_len(&record)) as u64;
        let span = if self.span.is_some() { SPAN_LEN as u64 } else { 0 };
        self.facts().map(frame_len).sum::<u64>() + self.locals_len + span
    }
}
