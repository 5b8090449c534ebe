//! Checks the segments of a log that is in use, a part at a time: [`SegmentCheck`].

use bytes::Bytes;

use super::SegmentNumber;
use super::format::{self, HEADER_LEN, Header, Next};
use super::recover::{DamageReason, LogDamage};

/// The position up to which a log has the right checksums.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct SegmentCheck {
    /// The segment that is being checked.
    pub segment: SegmentNumber,
    /// The offset in it.
    pub at: u64,
    chain: Option<u32>,
}

impl SegmentCheck {
    /// Begins at the start of `segment`.
    pub fn new(segment: SegmentNumber) -> Self {
        Self { segment, at: 0, chain: None }
    }

    /// Checks the complete records in `bytes`, which begin at the position. At the end marker, the
    /// position moves to the next segment. `is_rest` says that the segment has no more bytes.
    ///
    /// # Errors
    /// If the segment is damaged.
    pub fn advance(&mut self, bytes: &Bytes, is_rest: bool) -> Result<(), LogDamage> {
        let (segment, start) = (self.segment, self.at);
        let damage = |offset, reason| LogDamage { segment, offset, reason };
        let (mut at, mut chain) = (0, self.chain.unwrap_or(0));
        if start == 0 {
            let (header, first) =
                Header::decode(bytes).map_err(|_| damage(0, DamageReason::Header))?;
            if header.number != segment || self.chain.is_some_and(|it| it != header.chain) {
                return Err(damage(0, DamageReason::Unchained));
            }
            (at, chain) = (HEADER_LEN, first);
        }
        loop {
            (self.at, self.chain) = (start + at as u64, Some(chain));
            match format::next_frame(bytes, at, chain) {
                Next::Frame { chain: new, next, .. } => (at, chain) = (next, new),
                Next::End => break,
                Next::Torn if is_rest => return Err(damage(self.at, DamageReason::Checksum)),
                Next::Torn => return Ok(()),
            }
        }
        (self.segment, self.at) = (segment.next(), 0);
        Ok(())
    }
}
