//! Frames on the byte stream between two peers.
//!
//! Each side first sends a [`preface`] with the protocol and its version, and then frames: a header
//! of [`HEADER_LEN`] bytes (length of the payload as `u32`, kind as `u8`, CRC-32C of both and of
//! the payload as `u32`, all little-endian), then the payload. The kind is the frame's [`Lane`], or
//! marks a frame that only keeps the connection alive.
//!
//! [`FrameReader`] accepts the received bytes in pieces of any size.
//!
//! **Invariants**
//! - Reading accepts any bytes: the result is frames, or a [`FrameError`], which is then returned
//!   by every further call.
//! - The reader holds no more bytes than were received, whatever length a header announces.
//!
//! **Left out on purpose**
//! - Compression and encryption: they are applied to the whole stream.

use bytes::{Buf, BufMut, Bytes, BytesMut};
pub use cronclave_base::codec::FRAME_LEN_MAX;

/// Priority of frames. Order is kept only within a lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Lane {
    /// Votes, heartbeats, orders and answers: small frames, whose delay could cause an election.
    Control,
    /// Log entries.
    Append,
    /// Snapshots and the output of runs.
    Bulk,
}

impl Lane {
    /// Number of lanes.
    pub const COUNT: usize = 3;

    /// All lanes, the one with the highest priority first.
    pub const ALL: [Self; Self::COUNT] = [Self::Control, Self::Append, Self::Bulk];

    /// Returns the position of the lane in [`Lane::ALL`].
    pub const fn index(self) -> usize {
        match self {
            Self::Control => 0,
            Self::Append => 1,
            Self::Bulk => 2,
        }
    }
}

/// Length of the header before each payload.
pub const HEADER_LEN: usize = 9;

/// Length of the preface before the first frame.
pub const PREFACE_LEN: usize = 8;

/// Protocol version of this build. Of two nodes, the newer one uses the version of the older one,
/// so later versions are accepted here. The version is raised only by a change that needs that, and
/// not when messages get more fields or variants, which [`value`](super::value) allows.
pub const VERSION: u16 = 2;

/// Oldest protocol version that this build accepts. Version 1 was that of commit `8cb54e6`.
const VERSION_MIN: u16 = 2;

const MAGIC: [u8; 6] = *b"CRNCLV";
const KIND_KEEP_ALIVE: u8 = 0xff;

/// Returns the first bytes that each side sends.
pub fn preface() -> [u8; PREFACE_LEN] {
    let mut bytes = [0; PREFACE_LEN];
    bytes[..MAGIC.len()].copy_from_slice(&MAGIC);
    bytes[MAGIC.len()..].copy_from_slice(&VERSION.to_le_bytes());
    bytes
}

/// Reason why a stream is not, or no longer, a valid sequence of frames.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    /// The other side uses another protocol.
    #[error("the other node does not use the protocol of Cronclave")]
    Magic,
    /// The protocol version of the other side is too old.
    #[error("the other node uses version {0} of the protocol, but this one uses version {VERSION}")]
    Version(u16),
    /// This version does not know the frame's kind.
    #[error("a frame of unknown kind {0}")]
    Kind(u8),
    /// The payload is too long.
    #[error("a frame of {0} bytes, but at most {FRAME_LEN_MAX} are allowed")]
    TooLong(usize),
    /// The checksum does not match.
    #[error("a frame with a wrong checksum")]
    Checksum,
}

/// Appends one frame to `out`.
///
/// # Errors
/// [`FrameError::TooLong`]. `out` is then unchanged.
pub fn write_frame(out: &mut BytesMut, lane: Lane, payload: &[u8]) -> Result<(), FrameError> {
    let kind = match lane {
        Lane::Control => 0,
        Lane::Append => 1,
        Lane::Bulk => 2,
    };
    write_kind(out, kind, payload)
}

/// Appends a frame that only shows that its sender is alive. Readers skip it.
pub fn write_keep_alive(out: &mut BytesMut) {
    write_kind(out, KIND_KEEP_ALIVE, &[]).expect("an empty payload is not too long");
}

fn write_kind(out: &mut BytesMut, kind: u8, payload: &[u8]) -> Result<(), FrameError> {
    let len = match u32::try_from(payload.len()) {
        Ok(len) if payload.len() <= FRAME_LEN_MAX => len,
        Ok(_) | Err(_) => return Err(FrameError::TooLong(payload.len())),
    };
    out.reserve(HEADER_LEN + payload.len());
    out.put_u32_le(len);
    out.put_u8(kind);
    out.put_u32_le(checksum(len, kind, payload));
    out.put_slice(payload);
    Ok(())
}

/// Splits a stream into frames.
#[derive(Debug, Default)]
pub struct FrameReader {
    buffer: BytesMut,
    preface_seen: PrefaceSeen,
    failed: Option<FrameError>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum PrefaceSeen {
    #[default]
    No,
    Yes,
}

impl FrameReader {
    /// Returns a reader at the start of a stream.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the buffer to which received bytes are appended.
    pub fn buffer(&mut self) -> &mut BytesMut {
        &mut self.buffer
    }

    /// Returns whether the other side's preface has arrived. A wrong one is reported before it is
    /// complete.
    ///
    /// # Errors
    /// [`FrameError::Magic`] or [`FrameError::Version`].
    pub fn read_preface(&mut self) -> Result<bool, FrameError> {
        if let Some(error) = &self.failed {
            return Err(error.clone());
        }
        if self.preface_seen == PrefaceSeen::Yes {
            return Ok(true);
        }
        let known = self.buffer.len().min(MAGIC.len());
        if self.buffer[..known] != MAGIC[..known] {
            return self.fail(FrameError::Magic);
        }
        if self.buffer.len() < PREFACE_LEN {
            return Ok(false);
        }
        self.buffer.advance(MAGIC.len());
        let version = self.buffer.get_u16_le();
        if version < VERSION_MIN {
            return self.fail(FrameError::Version(version));
        }
        self.preface_seen = PrefaceSeen::Yes;
        Ok(true)
    }

    /// Returns the next complete frame, or `None` until more bytes arrive.
    ///
    /// # Errors
    /// If the bytes are not a valid frame. Every further call then fails too.
    pub fn next_frame(&mut self) -> Result<Option<(Lane, Bytes)>, FrameError> {
        if !self.read_preface()? {
            return Ok(None);
        }
        // Each iteration removes a header from the buffer, so the loop is bounded by the buffer's
        // length.
        while let Some((kind, payload)) = self.take()? {
            match lane_of(kind) {
                Some(lane) => return Ok(Some((lane, payload))),
                None if kind == KIND_KEEP_ALIVE && payload.is_empty() => {}
                None => return self.fail(FrameError::Kind(kind)),
            }
        }
        Ok(None)
    }

    fn take(&mut self) -> Result<Option<(u8, Bytes)>, FrameError> {
        let Some(mut header) = self.buffer.get(..HEADER_LEN) else {
            return Ok(None);
        };
        let (len, kind, sum) = (header.get_u32_le(), header.get_u8(), header.get_u32_le());
        let payload_len = usize::try_from(len).unwrap_or(usize::MAX);
        if payload_len > FRAME_LEN_MAX {
            return self.fail(FrameError::TooLong(payload_len));
        }
        // The kind is checked before the payload arrives, so that a broken stream ends early.
        if lane_of(kind).is_none() && kind != KIND_KEEP_ALIVE {
            return self.fail(FrameError::Kind(kind));
        }
        if self.buffer.len() < HEADER_LEN + payload_len {
            return Ok(None);
        }
        self.buffer.advance(HEADER_LEN);
        let payload = self.buffer.split_to(payload_len).freeze();
        if checksum(len, kind, &payload) != sum {
            return self.fail(FrameError::Checksum);
        }
        Ok(Some((kind, payload)))
    }

    fn fail<T>(&mut self, error: FrameError) -> Result<T, FrameError> {
        self.buffer = BytesMut::new();
        self.failed = Some(error.clone());
        Err(error)
    }
}

fn lane_of(kind: u8) -> Option<Lane> {
    Lane::ALL.get(usize::from(kind)).copied()
}

fn checksum(len: u32, kind: u8, payload: &[u8]) -> u32 {
    let sum = crc32c::crc32c_append(crc32c::crc32c(&len.to_le_bytes()), &[kind]);
    crc32c::crc32c_append(sum, payload)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn frames_come_out_as_they_went_in_whatever_the_pieces() {
        let frames =
            [(Lane::Bulk, vec![7; 70_000]), (Lane::Control, vec![]), (Lane::Append, vec![1, 2, 3])];
        let stream = stream_of(&frames);
        for piece in [1, 8, 9, 10, 4_096, stream.len()] {
            let mut reader = FrameReader::new();
            let mut seen = Vec::new();
            for bytes in stream.chunks(piece) {
                reader.buffer().extend_from_slice(bytes);
                while let Some((lane, payload)) = reader.next_frame().unwrap() {
                    seen.push((lane, payload.to_vec()));
                }
            }
            assert_eq!(seen, frames, "in pieces of {piece}");
        }
    }

    #[test]
    fn other_protocol_is_recognized_by_its_first_byte() {
        let mut reader = FrameReader::new();
        reader.buffer().extend_from_slice(b"G");
        assert_eq!(reader.read_preface(), Err(FrameError::Magic));
        reader.buffer().extend_from_slice(&preface());
        assert_eq!(reader.next_frame(), Err(FrameError::Magic), "the error stays");
    }

    #[test]
    fn a_version_that_is_too_old_is_named_and_a_later_one_is_spoken_to() {
        let mut reader = FrameReader::new();
        reader.buffer().extend_from_slice(&MAGIC);
        assert_eq!(reader.next_frame(), Ok(None));
        reader.buffer().extend_from_slice(&1_u16.to_le_bytes());
        let error = reader.next_frame().unwrap_err();
        assert_eq!(
            error.to_string(),
            "the other node uses version 1 of the protocol, but this one uses version 2"
        );
        let mut reader = FrameReader::new();
        reader.buffer().extend_from_slice(&MAGIC);
        reader.buffer().extend_from_slice(&3_u16.to_le_bytes());
        assert_eq!(reader.read_preface(), Ok(true));
    }

    #[test]
    fn a_length_over_the_maximum_is_refused_from_the_header() {
        let mut reader = FrameReader::new();
        reader.buffer().extend_from_slice(&preface());
        reader.buffer().extend_from_slice(&[0xff, 0xff, 0xff, 0x7f, 0, 0, 0, 0, 0]);
        assert_eq!(reader.next_frame(), Err(FrameError::TooLong(0x7fff_ffff)));
        let mut out = BytesMut::new();
        let long = vec![0; FRAME_LEN_MAX + 1];
        let error = write_frame(&mut out, Lane::Bulk, &long).unwrap_err();
        assert_eq!(error, FrameError::TooLong(FRAME_LEN_MAX + 1));
        assert!(out.is_empty());
    }

    #[test]
    fn an_unknown_kind_is_refused_from_the_header() {
        let mut reader = FrameReader::new();
        reader.buffer().extend_from_slice(&preface());
        reader.buffer().extend_from_slice(&[1, 0, 0, 0, 3, 0, 0, 0, 0]);
        assert_eq!(reader.next_frame(), Err(FrameError::Kind(3)));
    }

    proptest! {
        #[test]
        fn a_flipped_bit_never_gives_another_frame(
            payload in proptest::collection::vec(any::<u8>(), 0..64),
            at in any::<prop::sample::Index>(),
            bit in 0..8_u8,
        ) {
            let mut stream = stream_of(&[(Lane::Append, payload)]);
            // A change of the version in the preface results in another version, not in damage.
            let at = at.index(stream.len() - 2);
            let at = if at < MAGIC.len() { at } else { at + 2 };
            stream[at] ^= 1 << bit;
            let mut reader = FrameReader::new();
            reader.buffer().extend_from_slice(&stream);
            // An error, or a longer length that waits for bytes that never come.
            prop_assert!(!matches!(reader.next_frame(), Ok(Some(_))));
        }
    }

    fn stream_of(frames: &[(Lane, Vec<u8>)]) -> Vec<u8> {
        let mut out = BytesMut::from(&preface()[..]);
        for (lane, payload) in frames {
            write_keep_alive(&mut out);
            write_frame(&mut out, *lane, payload).unwrap();
        }
        out.to_vec()
    }
}
