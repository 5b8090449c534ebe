//! Decodes the two largest types that other crates read: log entries and frames.
//!
//! Generic code is compiled in the crate that calls it, so each caller of [`decode`] would compile
//! the decoders of all commands and messages again.

use crate::codec::{DecodeError, decode};
use crate::node::message::Envelope;
use crate::state::command::Stamped;

/// Decodes the command of a log entry.
///
/// # Errors
/// If the bytes are damaged, or of a newer version.
#[inline(never)]
pub fn decode_entry(bytes: &[u8]) -> Result<Stamped, DecodeError> {
    decode("log entry", bytes)
}

/// Decodes the payload of a frame.
///
/// # Errors
/// If the bytes are damaged, or of a newer version.
#[inline(never)]
pub fn decode_envelope(bytes: &[u8]) -> Result<Envelope, DecodeError> {
    decode("envelope", bytes)
}
