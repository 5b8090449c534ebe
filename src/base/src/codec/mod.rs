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

use std::cell::Cell;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Maximum length of a frame's payload, in bytes.
pub const FRAME_LEN_MAX: usize = 8 * 1024 * 1024;

/// Up to this length, encoded bytes are copied into a buffer of exactly their size. The buffer they
/// were written to has room for more, and log entries stay in memory for a long time.
const COPIED_LEN_MAX: usize = 64 * 1024;

thread_local! {
    /// The buffer of the last short value that this thread has encoded. Only its memory is reused.
    static SPARE: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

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
    let bytes = write_to_spare(value);
    if bytes.len() > COPIED_LEN_MAX {
        return Bytes::from(bytes);
    }
    let copy = Bytes::copy_from_slice(&bytes);
    SPARE.set(bytes);
    copy
}

/// Passes the bytes that [`encode`] would return to `read`. A short value needs no allocation.
#[doc(hidden)]
pub fn with_encoded<T: Serialize + ?Sized, R>(value: &T, read: impl FnOnce(&[u8]) -> R) -> R {
    let bytes = write_to_spare(value);
    let result = read(&bytes);
    if bytes.len() <= COPIED_LEN_MAX {
        SPARE.set(bytes);
    }
    result
}

fn write_to_spare<T: Serialize + ?Sized>(value: &T) -> Vec<u8> {
    value::write_to(SPARE.take(), value).expect("our own types always serialize")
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
    fn a_reused_buffer_keeps_nothing_of_earlier_values() {
        for len in [300, 0, COPIED_LEN_MAX + 1, 5] {
            let text = "x".repeat(len);
            let expected = value::write(&text).unwrap();
            assert_eq!(encode(&text), expected);
            let (outer, inner) = with_encoded(&text, |bytes| (bytes.to_vec(), encode(&text)));
            assert_eq!(outer, expected);
            assert_eq!(inner, expected);
        }
    }

    #[test]
    fn trailing_bytes_are_refused() {
        let mut bytes = encode(&7_u32).to_vec();
        assert_eq!(decode::<u32>("number", &bytes), Ok(7));
        bytes.push(0);
        let error = decode::<u32>("number", &bytes).unwrap_err();
        assert_eq!(error.to_string(), "cannot decode number: 1 bytes too many");
    }
}
