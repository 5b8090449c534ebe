//! The format of a snapshot file: [`Header`], a description of what it covers, the replicated state
//! and the history, which is opaque data that the application keeps outside that state. The file
//! can be read and written in pieces of any size.
//!
//! `docs/internals/snapshot-format.md` describes the bytes. A file is a header of [`HEADER_LEN`]
//! bytes, then the description of what the snapshot covers ([`Snapshot::meta`]), then the state
//! ([`Snapshot::data`]), then the history in blocks, each after its length. The header
//! contains one checksum over everything after it, so it is known last but stored first: an
//! [`Encoder`] processes the parts as they are written and returns the header at the end, and a
//! [`Decoder`] processes a file as it is read.
//!
//! **Invariants**
//! - Only the description has to be in memory as a whole. A block has at most [`BLOCK_LEN_MAX`]
//!   bytes.
//! - Decoding accepts any bytes: the result is a snapshot or a [`SnapshotDamage`].
//!
//! **Left out on purpose**
//! - The content of a block: the history store writes and reads it.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::record::Snapshot;
use crate::id::{ClusterId, LogIndex, NodeId};

/// Length of a snapshot file's header, in bytes.
pub const HEADER_LEN: usize = 80;

/// Maximum length of a history block, in bytes.
pub const BLOCK_LEN_MAX: usize = 4 << 20;

/// Length of the prefix of each block, which contains the length of the block.
pub const BLOCK_PREFIX_LEN: usize = 4;

/// Maximum length of the description of what a snapshot covers, in bytes. It needs a few hundred
/// for each member.
pub const META_LEN_MAX: u64 = 1 << 20;

const MAGIC: [u8; 8] = *b"CRONSNAP";
/// Version of the format. Every change of the format raises it, and the version in `node.json`.
pub const FORMAT: u32 = 1;
/// Offset of the header's own checksum.
const CHECK_AT: usize = HEADER_LEN - 4;

/// Identity of a snapshot file: two files with the same three values have the same bytes after
/// their headers.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
pub struct SnapshotFile {
    /// The last entry that the snapshot covers.
    pub index: LogIndex,
    /// The length of the file in bytes.
    pub len: u64,
    /// CRC-32C of everything after the header.
    pub crc: u32,
}

/// Origin of a snapshot, for information only. A cluster that was rebuilt from the remains of
/// another one continues with its snapshots, so another origin is no reason to reject a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Origin {
    /// The cluster, or 0 if it was not known.
    pub cluster: ClusterId,
    /// The node that wrote the snapshot.
    pub node: NodeId,
}

/// Reason why a file is not a valid snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotDamage {
    /// The file is too short or too long, or a checksum is wrong.
    #[error("the snapshot has a wrong checksum or length")]
    Checksum,
    /// Its checksum is right, but its parts do not fit together.
    #[error("the snapshot is complete but not valid")]
    Unreadable,
    /// A newer version wrote the file.
    #[error("the snapshot has format {0}, but this version supports only format {FORMAT}")]
    NewerFormat(u32),
}

/// Header of a snapshot file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    /// The last entry that the snapshot covers.
    pub index: LogIndex,
    /// CRC-32C of everything after the header.
    pub crc: u32,
    /// Length of the description of what the snapshot covers, in bytes.
    pub meta_len: u64,
    /// Length of the state, in bytes.
    pub state_len: u64,
    /// Length of the history in bytes, including the prefixes of the blocks.
    pub history_len: u64,
    /// Origin of the snapshot.
    pub origin: Origin,
    /// The last entry whose changes are in the history; `None` if the history is empty. It may be
    /// ahead of the state.
    pub history_upto: Option<LogIndex>,
}

impl Header {
    /// Returns the identity of the file with this header.
    pub fn file(&self) -> SnapshotFile {
        let len = HEADER_LEN as u64 + self.body_len();
        SnapshotFile { index: self.index, len, crc: self.crc }
    }

    /// Returns the offset of the history in the file.
    pub fn history_at(&self) -> u64 {
        HEADER_LEN as u64 + self.meta_len + self.state_len
    }

    /// Returns the encoded header.
    pub fn encode(&self) -> [u8; HEADER_LEN] {
        let mut bytes = [0; HEADER_LEN];
        bytes[0..8].copy_from_slice(&MAGIC);
        bytes[8..12].copy_from_slice(&FORMAT.to_le_bytes());
        bytes[12..16].copy_from_slice(&self.crc.to_le_bytes());
        let numbers = [
            self.index.0,
            self.meta_len,
            self.state_len,
            self.history_len,
            self.origin.cluster.0,
            self.origin.node.0,
            self.history_upto.map_or(0, |upto| upto.0.saturating_add(1)),
        ];
        for (place, number) in bytes[16..72].chunks_exact_mut(8).zip(numbers) {
            place.copy_from_slice(&number.to_le_bytes());
        }
        let check = crc32c::crc32c(&bytes[..CHECK_AT]);
        bytes[CHECK_AT..].copy_from_slice(&check.to_le_bytes());
        bytes
    }

    /// Decodes the header at the start of `file`, which may be longer or too short.
    ///
    /// # Errors
    /// If the header is incomplete, has a newer version, or contains impossible lengths.
    pub fn decode(file: &[u8]) -> Result<Self, SnapshotDamage> {
        let bytes = file.get(..HEADER_LEN).ok_or(SnapshotDamage::Checksum)?;
        if bytes[..8] != MAGIC || u32_at(bytes, CHECK_AT) != crc32c::crc32c(&bytes[..CHECK_AT]) {
            return Err(SnapshotDamage::Checksum);
        }
        if u32_at(bytes, 8) != FORMAT {
            return Err(SnapshotDamage::NewerFormat(u32_at(bytes, 8)));
        }
        let header = Self {
            index: LogIndex(u64_at(bytes, 16)),
            crc: u32_at(bytes, 12),
            meta_len: u64_at(bytes, 24),
            state_len: u64_at(bytes, 32),
            history_len: u64_at(bytes, 40),
            origin: Origin {
                cluster: ClusterId(u64_at(bytes, 48)),
                node: NodeId(u64_at(bytes, 56)),
            },
            history_upto: u64_at(bytes, 64).checked_sub(1).map(LogIndex),
        };
        // With this limit, no sum of the lengths overflows.
        let is_bounded = [header.meta_len, header.state_len, header.history_len]
            .iter()
            .all(|&len| len <= u64::MAX >> 8);
        if !is_bounded || header.meta_len > META_LEN_MAX {
            return Err(SnapshotDamage::Unreadable);
        }
        Ok(header)
    }

    fn body_len(&self) -> u64 {
        self.meta_len + self.state_len + self.history_len
    }
}

fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(bytes[at..at + 4].try_into().expect("four bytes of a header"))
}

fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(bytes[at..at + 8].try_into().expect("eight bytes of a header"))
}

/// Computes the header of a file while the file is written.
#[derive(Debug)]
pub struct Encoder {
    index: LogIndex,
    meta_len: u64,
    state_len: u64,
    history_len: u64,
    check: u32,
}

impl Encoder {
    /// Returns the encoder for a file whose header is followed by `meta` and `state`.
    pub fn new(index: LogIndex, meta: &[u8], state: &[u8]) -> Self {
        let check = crc32c::crc32c_append(crc32c::crc32c(meta), state);
        let (meta_len, state_len) = (meta.len() as u64, state.len() as u64);
        Self { index, meta_len, state_len, history_len: 0, check }
    }

    /// Adds the next piece of the state, before any block.
    pub fn state(&mut self, piece: &[u8]) {
        self.check = crc32c::crc32c_append(self.check, piece);
        self.state_len += piece.len() as u64;
    }

    /// Adds the next history block. Returns the prefix to write before it.
    ///
    /// # Panics
    /// If the block is longer than [`BLOCK_LEN_MAX`].
    pub fn block(&mut self, block: &[u8]) -> [u8; BLOCK_PREFIX_LEN] {
        assert!(block.len() <= BLOCK_LEN_MAX, "a block of history is bounded");
        let len = u32::try_from(block.len()).expect("a bounded length fits");
        let prefix = len.to_le_bytes();
        self.check = crc32c::crc32c_append(crc32c::crc32c_append(self.check, &prefix), block);
        self.history_len += (prefix.len() + block.len()) as u64;
        prefix
    }

    /// Returns the header, to be written at the start of the file.
    ///
    /// `history_upto` is the last entry whose changes are in the blocks.
    pub fn finish(self, origin: Origin, history_upto: Option<LogIndex>) -> Header {
        let Self { index, meta_len, state_len, history_len, check: crc } = self;
        Header { index, crc, meta_len, state_len, history_len, origin, history_upto }
    }
}

/// Checks a file while it is read, and keeps its state and the description of what it covers.
#[derive(Debug)]
pub struct Decoder {
    header: Header,
    check: u32,
    /// Number of bytes after the header that have been read.
    seen: u64,
    /// The description of what the snapshot covers, then the state.
    kept: Vec<u8>,
    /// The most bytes that `kept` gets.
    kept_len: u64,
    /// The part of a block's prefix that has been read.
    prefix: Vec<u8>,
    /// Number of bytes of the current block that are still missing.
    block_left: usize,
}

impl Decoder {
    /// Returns the decoder for the rest of a file with this header.
    pub fn new(header: Header) -> Self {
        let check = crc32c::crc32c(&[]);
        let (kept, kept_len) = (Vec::new(), header.meta_len + header.state_len);
        Self { header, check, seen: 0, kept, kept_len, prefix: Vec::new(), block_left: 0 }
    }

    /// Returns a decoder that checks the state too, but leaves [`Snapshot::data`] empty.
    pub fn without_state(header: Header) -> Self {
        Self { kept_len: header.meta_len, ..Self::new(header) }
    }

    /// Processes the next bytes.
    ///
    /// # Errors
    /// If there are more bytes than the header says, or the blocks are not valid.
    pub fn push(&mut self, bytes: &[u8]) -> Result<(), SnapshotDamage> {
        let left = self.header.body_len() - self.seen;
        if bytes.len() as u64 > left {
            return Err(SnapshotDamage::Checksum);
        }
        self.check = crc32c::crc32c_append(self.check, bytes);
        let seen = self.seen;
        self.seen += bytes.len() as u64;
        let before = |end: u64| {
            usize::try_from(end.saturating_sub(seen)).unwrap_or(usize::MAX).min(bytes.len())
        };
        self.kept.extend_from_slice(&bytes[..before(self.kept_len)]);
        self.follow_blocks(&bytes[before(self.header.meta_len + self.header.state_len)..])
    }

    /// Returns the snapshot after the whole file was read.
    ///
    /// # Errors
    /// If bytes are missing or the checksum is wrong.
    pub fn finish(self) -> Result<Snapshot, SnapshotDamage> {
        if self.seen != self.header.body_len() || self.check != self.header.crc {
            return Err(SnapshotDamage::Checksum);
        }
        if self.block_left > 0 || !self.prefix.is_empty() {
            return Err(SnapshotDamage::Unreadable);
        }
        let meta_len = usize::try_from(self.header.meta_len);
        let meta_len = meta_len.map_err(|_| SnapshotDamage::Unreadable)?;
        let kept = Bytes::from(self.kept);
        let (meta, data) = (kept.slice(..meta_len), kept.slice(meta_len..));
        Ok(Snapshot { file: self.header.file(), meta, data })
    }

    fn follow_blocks(&mut self, mut bytes: &[u8]) -> Result<(), SnapshotDamage> {
        while !bytes.is_empty() {
            if self.block_left == 0 {
                let missing = (BLOCK_PREFIX_LEN - self.prefix.len()).min(bytes.len());
                self.prefix.extend_from_slice(&bytes[..missing]);
                bytes = &bytes[missing..];
                if let Ok(prefix) = self.prefix.as_slice().try_into() {
                    self.block_left = block_len(prefix)?;
                    self.prefix.clear();
                }
                continue;
            }
            let here = self.block_left.min(bytes.len());
            self.block_left -= here;
            bytes = &bytes[here..];
        }
        Ok(())
    }
}

/// Returns the length of the block after `prefix`, in bytes.
///
/// # Errors
/// If the block is empty or too long.
pub fn block_len(prefix: [u8; BLOCK_PREFIX_LEN]) -> Result<usize, SnapshotDamage> {
    match usize::try_from(u32::from_le_bytes(prefix)) {
        Ok(len) if (1..=BLOCK_LEN_MAX).contains(&len) => Ok(len),
        Ok(_) | Err(_) => Err(SnapshotDamage::Unreadable),
    }
}

/// The history of a snapshot, in memory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct History {
    /// The last entry whose changes are in the history.
    pub upto: Option<LogIndex>,
    /// The encoded history.
    pub blocks: Vec<Bytes>,
}

/// Returns a whole snapshot file.
pub fn encode(
    index: LogIndex,
    meta: &[u8],
    state: &[u8],
    history: &History,
    origin: Origin,
) -> (SnapshotFile, Bytes) {
    let mut encoder = Encoder::new(index, meta, state);
    let blocks = history.blocks.iter().map(|block| BLOCK_PREFIX_LEN + block.len());
    let len = HEADER_LEN + meta.len() + state.len() + blocks.sum::<usize>();
    let mut file = Vec::with_capacity(len);
    file.extend_from_slice(&[0; HEADER_LEN]);
    file.extend_from_slice(meta);
    file.extend_from_slice(state);
    for block in &history.blocks {
        file.extend_from_slice(&encoder.block(block));
        file.extend_from_slice(block);
    }
    let header = encoder.finish(origin, history.upto);
    file[..HEADER_LEN].copy_from_slice(&header.encode());
    (header.file(), Bytes::from(file))
}

/// Decodes a whole snapshot file.
///
/// # Errors
/// If it is incomplete or has a newer version.
pub fn decode(file: &[u8]) -> Result<Snapshot, SnapshotDamage> {
    let header = Header::decode(file)?;
    let mut decoder = Decoder::new(header);
    decoder.push(&file[HEADER_LEN..])?;
    decoder.finish()
}

/// Returns the history in a whole snapshot file.
///
/// # Errors
/// If the lengths in the file are wrong.
pub fn history(file: &Bytes) -> Result<History, SnapshotDamage> {
    let header = Header::decode(file)?;
    let start = usize::try_from(header.history_at()).map_err(|_| SnapshotDamage::Checksum)?;
    if header.file().len != file.len() as u64 {
        return Err(SnapshotDamage::Checksum);
    }
    let mut rest = file.slice(start..);
    let mut blocks = Vec::new();
    while !rest.is_empty() {
        let prefix = rest.get(..BLOCK_PREFIX_LEN).ok_or(SnapshotDamage::Unreadable)?;
        let len = block_len(prefix.try_into().map_err(|_| SnapshotDamage::Unreadable)?)?;
        let end = BLOCK_PREFIX_LEN + len;
        if rest.len() < end {
            return Err(SnapshotDamage::Unreadable);
        }
        blocks.push(rest.slice(BLOCK_PREFIX_LEN..end));
        rest = rest.slice(end..);
    }
    Ok(History { upto: header.history_upto, blocks })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const ORIGIN: Origin = Origin { cluster: ClusterId(5), node: NodeId(9) };

    fn rows() -> History {
        let blocks = vec![Bytes::from_static(b"rows"), Bytes::from_static(b"x")];
        History { upto: Some(LogIndex(8)), blocks }
    }

    fn file() -> (SnapshotFile, Bytes) {
        encode(LogIndex(7), b"meta", b"state", &rows(), ORIGIN)
    }

    #[test]
    fn a_snapshot_reads_back_from_its_file() {
        let (name, bytes) = file();
        let (meta, data) = (Bytes::from_static(b"meta"), Bytes::from_static(b"state"));
        assert_eq!(decode(&bytes), Ok(Snapshot { file: name, meta, data }));
        assert_eq!(history(&bytes), Ok(rows()));
        assert_eq!((name.index, name.len), (LogIndex(7), bytes.len() as u64));
        assert_eq!(Header::decode(&bytes).unwrap().origin, ORIGIN);
    }

    /// Written by another program, according to the description of the format. It must never
    /// change.
    const GOLDEN: &[u8] =
        include_bytes!("../../../../tests/golden/v1/snapshots/00000000000000000007.snap");

    #[test]
    fn a_file_of_version_1_is_read_and_written() {
        let read = decode(GOLDEN).unwrap();
        assert_eq!(read.file, SnapshotFile { index: LogIndex(7), len: 139, crc: 0x91d8_cb1d });
        assert_eq!(
            (&read.meta[..], &read.data[..]),
            (&b"what it covers"[..], &b"the replicated state"[..])
        );
        let header = Header::decode(GOLDEN).unwrap();
        assert_eq!((header.origin, header.history_upto), (ORIGIN, Some(LogIndex(9))));
        let rows = history(&Bytes::from_static(GOLDEN)).unwrap();
        assert_eq!(rows.blocks, ["first block", "second"]);
        let (_, written) = encode(LogIndex(7), &read.meta, &read.data, &rows, ORIGIN);
        assert_eq!(written, GOLDEN);
    }

    #[test]
    fn no_flipped_bit_and_no_other_length_passes() {
        let (_, file) = file();
        for bit in 0..file.len() * 8 {
            let mut bytes = file.to_vec();
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert!(decode(&bytes).is_err(), "bit {bit}");
        }
        for len in 0..file.len() {
            assert!(decode(&file[..len]).is_err(), "length {len}");
        }
        assert!(decode(&[&file[..], &[0]].concat()).is_err());
    }

    #[test]
    fn a_newer_snapshot_is_named_as_such() {
        let (_, file) = file();
        let mut newer = file.to_vec();
        newer[8] = 2;
        let check = crc32c::crc32c(&newer[..CHECK_AT]).to_le_bytes();
        newer[CHECK_AT..HEADER_LEN].copy_from_slice(&check);
        assert_eq!(decode(&newer), Err(SnapshotDamage::NewerFormat(2)));
    }

    #[test]
    fn blocks_that_do_not_fit_are_refused_though_the_checksum_is_right() {
        for (body, is_whole) in [
            (&[1, 0, 0, 0, 7][..], true),
            (&[2, 0, 0, 0, 7], false),
            (&[1, 0, 0, 0, 7, 9], false),
            (&[0, 0, 0, 0], false),
            (&[0, 0, 0, 0xff, 7], false),
        ] {
            let header = Header {
                index: LogIndex(7),
                crc: crc32c::crc32c(body),
                meta_len: 0,
                state_len: 0,
                history_len: body.len() as u64,
                origin: ORIGIN,
                history_upto: None,
            };
            let file = Bytes::from([&header.encode()[..], body].concat());
            let refused = (!is_whole).then_some(SnapshotDamage::Unreadable);
            assert_eq!(decode(&file).err(), refused, "{body:?}");
            assert_eq!(history(&file).err(), refused, "{body:?}");
        }
    }

    proptest! {
        #[test]
        fn a_file_reads_back_in_pieces_of_any_size(
            meta in proptest::collection::vec(any::<u8>(), 0..20),
            state in proptest::collection::vec(any::<u8>(), 0..50),
            blocks in proptest::collection::vec(
                proptest::collection::vec(any::<u8>(), 1..30).prop_map(Bytes::from), 0..6,
            ),
            piece in 1..40_usize,
        ) {
            let rows = History { upto: None, blocks };
            let (_, file) = encode(LogIndex(3), &meta, &state, &rows, ORIGIN);
            let mut decoder = Decoder::new(Header::decode(&file).unwrap());
            for bytes in file[HEADER_LEN..].chunks(piece) {
                decoder.push(bytes).unwrap();
            }
            let read = decoder.finish().unwrap();
            prop_assert_eq!((&read.meta[..], &read.data[..]), (&meta[..], &state[..]));
            prop_assert_eq!(&history(&file).unwrap(), &rows);
            let mut decoder = Decoder::without_state(Header::decode(&file).unwrap());
            let mut encoder = Encoder::new(LogIndex(3), &meta, &[]);
            file[HEADER_LEN..].chunks(piece).for_each(|bytes| decoder.push(bytes).unwrap());
            state.chunks(piece).for_each(|bytes| encoder.state(bytes));
            rows.blocks.iter().for_each(|block| _ = encoder.block(block));
            prop_assert_eq!(encoder.finish(ORIGIN, None).file(), read.file);
            prop_assert_eq!(decoder.finish(), Ok(Snapshot { data: Bytes::new(), ..read }));
        }

        #[test]
        fn any_bytes_are_read_without_an_unwind(
            bytes in proptest::collection::vec(any::<u8>(), 0..200),
            lens in any::<[u64; 3]>(),
        ) {
            prop_assert!(decode(&bytes).is_err());
            let [meta_len, state_len, history_len] = lens;
            let header = Header {
                index: LogIndex(1), crc: 0, meta_len, state_len, history_len, origin: ORIGIN,
                history_upto: None,
            };
            let file = Bytes::from([&header.encode()[..], &bytes].concat());
            drop((decode(&file), history(&file)));
        }
    }
}
