//! The end of a process's output: [`Tail`].

use std::collections::VecDeque;

use bytes::Bytes;
use cronclave_jobs::model::execution::OUTPUT_LEN_MAX;
use cronclave_scheduler::dispatch::output::Stage;

/// The last [`OUTPUT_LEN_MAX`] bytes of a stream.
#[derive(Clone, Debug)]
pub(super) struct Tail {
    ring: VecDeque<u8>,
    lost: Lost,
    stage: Stage,
    /// Number of bytes in the whole output so far.
    written: u64,
}

impl Default for Tail {
    fn default() -> Self {
        let (ring, lost) = (VecDeque::new(), Lost::Nothing);
        Self { ring, lost, stage: Stage::Open, written: 0 }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Lost {
    #[default]
    Nothing,
    Beginning,
}

/// The content of a [`Tail`] as text.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Text {
    /// At most [`OUTPUT_LEN_MAX`] bytes. Bytes that are not UTF-8 are replaced.
    pub(super) text: String,
    /// Whether the beginning is missing.
    pub(super) truncated: bool,
}

impl Tail {
    /// Appends bytes, and drops the oldest. Ignores them after the end.
    pub(super) fn push(&mut self, bytes: &[u8]) {
        if self.stage == Stage::Ended {
            return;
        }
        self.written += bytes.len() as u64;
        let kept = &bytes[bytes.len().saturating_sub(OUTPUT_LEN_MAX)..];
        let excess = (self.ring.len() + kept.len()).saturating_sub(OUTPUT_LEN_MAX);
        if excess > 0 || kept.len() < bytes.len() {
            self.lost = Lost::Beginning;
        }
        self.ring.drain(..excess);
        self.ring.extend(kept);
    }

    /// Returns the content as text. It can still be read, but nothing more is appended.
    pub(super) fn close(&mut self) -> Text {
        self.stage = Stage::Ended;
        self.clone().finish()
    }

    /// Returns the position of the first byte that is still available.
    pub(super) fn begin(&self) -> u64 {
        self.written - self.ring.len() as u64
    }

    /// Returns the number of bytes in the whole output so far.
    pub(super) fn written(&self) -> u64 {
        self.written
    }

    /// Returns whether more can follow.
    pub(super) fn stage(&self) -> Stage {
        self.stage
    }

    /// Returns up to `len_max` bytes from the position `from`, which must still be available.
    pub(super) fn part(&self, from: u64, len_max: usize) -> Bytes {
        let skipped = usize::try_from(from - self.begin()).expect("it is within the ring");
        let end = self.ring.len().min(skipped + len_max);
        let (first, second) = self.ring.as_slices();
        let split = first.len();
        let head = &first[skipped.min(split)..end.min(split)];
        let rest = &second[skipped.max(split) - split..end.max(split) - split];
        [head, rest].concat().into()
    }

    /// Returns the content as text and frees it. Nothing more is appended.
    pub(super) fn finish(&mut self) -> Text {
        let finished = Self { stage: Stage::Ended, written: self.written, ..Self::default() };
        let Self { ring, lost, .. } = std::mem::replace(self, finished);
        let bytes = Vec::from(ring);
        let start = match lost {
            Lost::Nothing => 0,
            // The cut may be within a character, of which at most 3 bytes are left.
            Lost::Beginning => bytes.iter().take(3).take_while(|&b| b & 0xc0 == 0x80).count(),
        };
        let mut text = String::from_utf8_lossy(&bytes[start..]).into_owned();
        // A replaced byte takes three bytes, so the text may be longer than the input.
        let mut excess = text.len().saturating_sub(OUTPUT_LEN_MAX);
        while !text.is_char_boundary(excess) {
            excess += 1;
        }
        text.drain(..excess);
        Text { text, truncated: lost == Lost::Beginning || excess > 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_output_is_kept_whole() {
        let mut tail = Tail::default();
        tail.push(b"one ");
        tail.push(b"two \xff");
        assert_eq!(tail.finish(), Text { text: "one two \u{fffd}".to_owned(), truncated: false });
        tail.push(b"late");
        assert_eq!(tail.finish(), Text { text: String::new(), truncated: false });
    }

    #[test]
    fn long_output_loses_its_beginning() {
        let mut tail = Tail::default();
        tail.push(&vec![b'a'; OUTPUT_LEN_MAX]);
        tail.push(b"end");
        let text = tail.finish();
        assert_eq!(text.text.len(), OUTPUT_LEN_MAX);
        assert!(text.text.ends_with("aend"));
        assert!(text.truncated);
    }

    #[test]
    fn one_piece_longer_than_the_ring_keeps_its_end() {
        let mut tail = Tail::default();
        tail.push(b"gone");
        let mut long = vec![b'x'; OUTPUT_LEN_MAX + 7];
        long.extend_from_slice(b"last");
        tail.push(&long);
        let text = tail.finish();
        assert_eq!(text.text.len(), OUTPUT_LEN_MAX);
        assert!(text.text.starts_with('x'));
        assert!(text.text.ends_with("xlast"));
        assert!(text.truncated);
    }

    #[test]
    fn parts_are_read_by_their_place_in_all_that_was_written() {
        let mut tail = Tail::default();
        let all: Vec<u8> = (0..OUTPUT_LEN_MAX + 1_000).map(|at| (at % 251) as u8).collect();
        all.chunks(777).for_each(|piece| tail.push(piece));
        assert_eq!((tail.begin(), tail.written()), (1_000, all.len() as u64));
        let mut read = Vec::new();
        while read.len() < OUTPUT_LEN_MAX {
            read.extend(tail.part(1_000 + read.len() as u64, 10_000));
        }
        assert!(read == all[1_000..], "a part is not what was written there");
        let text = tail.close();
        assert!(text.truncated);
        tail.push(b"late");
        assert_eq!((tail.stage(), tail.written()), (Stage::Ended, all.len() as u64));
        assert_eq!(tail.part(tail.written() - 2, 10), all[all.len() - 2..]);
    }

    #[test]
    fn a_character_cut_in_half_is_left_out() {
        let mut tail = Tail::default();
        // Each character has four bytes, and three bytes of the first one are dropped.
        tail.push("\u{1f600}".repeat(OUTPUT_LEN_MAX / 4).as_bytes());
        tail.push(b"abc");
        let text = tail.finish();
        assert!(text.text.starts_with('\u{1f600}'));
        assert_eq!(text.text.len(), OUTPUT_LEN_MAX - 4 + 3);
    }

    #[test]
    fn replaced_bytes_do_not_make_the_text_longer_than_allowed() {
        let mut tail = Tail::default();
        tail.push(&vec![0xff; OUTPUT_LEN_MAX]);
        let text = tail.finish();
        assert!(text.text.len() <= OUTPUT_LEN_MAX);
        assert!(text.text.chars().all(|c| c == '\u{fffd}'));
        assert!(text.truncated);
    }
}
