//! The superblock: a small file beside the log that records how far the log is synced.
//!
//! A log cannot show that its own end is missing: without its last segment, or as an older copy, it
//! is still a valid log. So its position is also stored elsewhere, and [compared](super::startup)
//! at each start. The bytes are described in `docs/internals/log-format.md`.
//!
//! **Invariants**
//! - The superblock is never ahead of the log: it is written after the log's sync.
//! - It is written before a write is acknowledged. If that write began a segment, it is also
//!   synced. Otherwise its sync may come [`SYNC_EVERY`] later, so that a write costs one sync.
//! - The file has two slots, and the one that was synced last is never written. So a crash leaves
//!   a valid one.

use std::time::Duration;

use super::log::{LogWriter, SegmentNumber};
use crate::id::{Boot, ClusterId, NodeId};

/// Interval at which a superblock that has changed is synced.
pub const SYNC_EVERY: Duration = Duration::from_secs(1);

const MAGIC: u64 = u64::from_le_bytes(*b"CRONSUP1");

/// Distance of the two slots: a page, so that the system writes them separately.
const SLOT_LEN: usize = 4_096;

/// Number of 64-bit words in a slot, before its checksum.
const WORDS: usize = 9;

/// Content of a superblock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Superblock {
    pub(super) node: NodeId,
    pub(super) cluster: Option<ClusterId>,
    pub(super) boot: Boot,
    /// The last segment; number 0 while there is none.
    pub(super) segment: SegmentNumber,
    /// Offset in that segment below which a mark names the log as synced.
    pub(super) marked: u64,
    /// Offset in that segment below which the log is synced.
    pub(super) synced: u64,
    /// Length of the segment's file, which is allocated in advance and never shrinks.
    pub(super) file_len: u64,
}

impl Superblock {
    fn of(log: &LogWriter, boot: Boot, file_len: u64) -> Self {
        let (owner, (segment, marked, synced)) = (log.owner(), log.synced_position());
        Self { node: owner.node, cluster: owner.cluster, boot, segment, marked, synced, file_len }
    }

    /// Reads the newest valid slot. A file that lacks one of its slots is not valid.
    pub(super) fn read(file: &[u8]) -> Option<Self> {
        let slots = file.get(..2 * SLOT_LEN)?.chunks(SLOT_LEN).filter_map(Self::decode);
        slots.max_by_key(|(sequence, _)| *sequence).map(|(_, superblock)| superblock)
    }

    fn decode(slot: &[u8]) -> Option<(u64, Self)> {
        let (body, rest) = slot.split_at_checked(WORDS * 8)?;
        let words: &[[u8; 8]; WORDS] = body.as_chunks().0.try_into().ok()?;
        let [magic, sequence, node, cluster, boot, segment, marked, synced, file_len] =
            words.map(u64::from_le_bytes);
        if magic != MAGIC || !rest.starts_with(&crc32c::crc32c(body).to_le_bytes()) {
            return None;
        }
        let (node, boot, segment) = (NodeId(node), Boot(boot), SegmentNumber(segment));
        let cluster = (cluster != 0).then_some(ClusterId(cluster));
        Some((sequence, Self { node, cluster, boot, segment, marked, synced, file_len }))
    }

    fn encode(&self, sequence: u64) -> Vec<u8> {
        let Self { node, cluster, boot, segment, marked, synced, file_len } = *self;
        let cluster = cluster.unwrap_or_default();
        let words: [u64; WORDS] =
            [MAGIC, sequence, node.0, cluster.0, boot.0, segment.0, marked, synced, file_len];
        let mut bytes = words.map(u64::to_le_bytes).concat();
        bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
        bytes
    }
}

/// Keeps a superblock up to date. It touches no file, but returns what to write.
#[derive(Clone, Debug)]
pub struct SuperblockWriter {
    written: Superblock,
    /// Rises with each sync. Its lowest bit selects the slot to write.
    sequence: u64,
    is_synced: bool,
}

/// A write to the superblock.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct SuperblockWrite {
    /// Offset in the file.
    pub at: usize,
    /// The bytes to write.
    pub bytes: Vec<u8>,
    /// Whether the file has to be synced before the write of the log is acknowledged.
    pub needs_sync: bool,
}

impl SuperblockWriter {
    /// Returns the writer for a start, and a file that has to replace the old one atomically. All
    /// steps of `log` are done, and the file of its last segment has `file_len` bytes.
    pub fn new(log: &LogWriter, boot: Boot, file_len: u64) -> (Self, Vec<u8>) {
        let written = Superblock::of(log, boot, file_len);
        let mut file = written.encode(0);
        file.resize(2 * SLOT_LEN, 0);
        (Self { written, sequence: 1, is_synced: true }, file)
    }

    /// Returns what to write when all steps of `log` are done; `None` if they have synced nothing.
    pub fn follow(&mut self, log: &LogWriter, file_len: u64) -> Option<SuperblockWrite> {
        let (old, new) = (self.written, Superblock::of(log, self.written.boot, file_len));
        if (new.segment, new.synced) == (old.segment, old.synced) {
            return None;
        }
        self.written = new;
        let needs_sync = (new.segment, new.file_len) != (old.segment, old.file_len);
        Some(SuperblockWrite { needs_sync, ..self.repeat() })
    }

    /// Returns a write that changes nothing, and only shows whether the disk works.
    pub fn repeat(&mut self) -> SuperblockWrite {
        self.is_synced = false;
        let at = if self.sequence.is_multiple_of(2) { 0 } else { SLOT_LEN };
        SuperblockWrite { at, bytes: self.written.encode(self.sequence), needs_sync: true }
    }

    /// Returns whether all writes are synced.
    pub fn is_synced(&self) -> bool {
        self.is_synced
    }

    /// Records that the file was synced.
    pub fn on_synced(&mut self) {
        self.sequence += u64::from(!self.is_synced);
        self.is_synced = true;
    }
}
