//! Encoding and decoding of values and texts. Every length is bounded.
//!
//! [`value`] defines how a value is encoded, and how its type may change between versions. The
//! containers around the values (frames, log segments, snapshot files) have versions of their own.
//!
//! **Invariants**
//! - Decoding accepts any bytes: the result is a value or a [`DecodeError`], never a panic, and the
//!   memory used is at most a small multiple of the input.
//! - Decoding consumes all of its input; trailing bytes are an error.

pub mod flipped_bit;
pub mod text_encoding;
pub mod value;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Maximum length of a frame's payload, in bytes.
pub const FRAME_LEN_MAX: usize = 8 * 1024 * 1024;

/// Up to this length, encoded bytes are copied into a buffer of exactly their size. The buffer they
/// were written to has room for more, and log entries stay in memory for a long time.
const COPIED_LEN_MAX: usize = 64 * 1024;

/// Error when bytes cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot decode {what}: {reason}")]
pub struct DecodeError {
    /// Name of the expected value, for example `peer message`.
    pub what: &'static str,
    /// Description of the error.
    pub reason: String,
}

/// Encodes `value`.
///
/// # Panics
/// Never for the types of this crate: they have no maps of unknown length and no failing
/// serializers.
pub fn encode<T: Serialize + ?Sized>(value: &T) -> Bytes {
    let bytes = value::write(value).expect("our own types always serialize");
    match bytes.len() {
        0..=COPIED_LEN_MAX => Bytes::copy_from_slice(&bytes),
        _ => Bytes::from(bytes),
    }
}

/// Decodes `bytes`, which must contain exactly one value. `what` names the value in the error.
///
/// # Errors
/// If the bytes are not an encoded `T`, or have trailing bytes.
pub fn decode<T: DeserializeOwned>(what: &'static str, bytes: &[u8]) -> Result<T, DecodeError> {
    match value::read(bytes) {
        Ok((value, [])) => Ok(value),
        Ok((_, rest)) => {
            Err(DecodeError { what, reason: format!("{} bytes too many", rest.len()) })
        }
        Err(error) => Err(DecodeError { what, reason: error.to_string() }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trailing_bytes_are_refused() {
        let mut bytes = encode(&7_u32).to_vec();
        assert_eq!(decode::<u32>("number", &bytes), Ok(7));
        bytes.push(0);
        let error = decode::<u32>("number", &bytes).unwrap_err();
        assert_eq!(error.to_string(), "cannot decode number: 1 bytes too many");
    }
}
