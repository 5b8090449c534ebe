//! The positions of a log's entries in its segments: [`EntryIndex`].

use std::collections::VecDeque;
use std::ops::Range;

use super::SegmentNumber;

/// Maximum length of an extent with several entries. An extent is read as a whole.
const EXTENT_LEN: u64 = 16 << 10;

/// The position of consecutive frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Frames {
    pub(super) segment: SegmentNumber,
    pub(super) start: u64,
    pub(super) end: u64,
    /// The checksum that the first frame continues.
    pub(super) chain: u32,
}

/// Frames that begin with `entries`. Records of other kinds may be between them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Extent {
    pub(super) entries: Range<u64>,
    pub(super) frames: Frames,
}

/// A sparse index: one extent for every few kilobytes of entries, in the order of the log.
#[derive(Clone, Debug, Default)]
pub(super) struct EntryIndex {
    extents: VecDeque<Extent>,
    /// Whether void entries follow the last extent, so that it must not grow.
    is_cut: bool,
}

impl EntryIndex {
    /// Adds the next entry.
    pub(super) fn push(&mut self, index: u64, frame: Frames) {
        let is_cut = std::mem::take(&mut self.is_cut);
        match self.extents.back_mut() {
            Some(Extent { entries, frames })
                if !is_cut
                    && frames.segment == frame.segment
                    && frame.end - frames.start <= EXTENT_LEN =>
            {
                (entries.end, frames.end) = (index + 1, frame.end);
            }
            _ => self.extents.push_back(Extent { entries: index..index + 1, frames: frame }),
        }
    }

    /// Forgets the extents that have none of the entries `kept`.
    pub(super) fn retain(&mut self, kept: Range<u64>) {
        self.is_cut |= self.end() > Some(kept.end);
        while self.extents.pop_back_if(|last| last.entries.start >= kept.end).is_some() {}
        if let Some(last) = self.extents.back_mut() {
            last.entries.end = last.entries.end.min(kept.end);
        }
        while self.extents.pop_front_if(|first| first.entries.end <= kept.start).is_some() {}
    }

    /// Gets the extents of a later state of the same log, at the cost of the difference.
    pub(super) fn follow(&mut self, later: &Self) {
        let begin = |it: &Extent| (it.frames.segment, it.frames.start);
        let first = later.extents.front().map(begin);
        while self.extents.pop_front_if(|it| Some(begin(it)) != first).is_some() {}
        let mut pairs =
            (0..self.extents.len()).map(|at| (self.extents.get(at), later.extents.get(at)));
        let same = pairs.rposition(|(old, new)| old == new).map_or(0, |last| last + 1);
        self.extents.truncate(same);
        self.extents.extend(later.extents.range(same..).cloned());
    }

    /// Returns the extent that has the entry `index`.
    pub(super) fn find(&self, index: u64) -> Option<&Extent> {
        let at = self.extents.partition_point(|it| it.entries.end <= index);
        self.extents.get(at).filter(|it| it.entries.contains(&index))
    }

    /// Returns the first entry that can be found. It may be purged already.
    pub(super) fn start(&self) -> Option<u64> {
        self.extents.front().map(|first| first.entries.start)
    }

    /// Returns the index after the last entry; `None` if there are no entries.
    pub(super) fn end(&self) -> Option<u64> {
        self.extents.back().map(|last| last.entries.end)
    }

    /// Returns the last entry in the segments up to `segment`.
    pub(super) fn last_in(&self, segment: SegmentNumber) -> Option<u64> {
        let count = self.extents.partition_point(|it| it.frames.segment <= segment);
        Some(self.extents.get(count.checked_sub(1)?)?.entries.end - 1)
    }

    /// Returns the lowest segment with an entry that is still needed.
    pub(super) fn oldest_segment(&self) -> Option<SegmentNumber> {
        self.extents.front().map(|first| first.frames.segment)
    }
}
