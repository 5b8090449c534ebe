//! Encoding of this crate's values, such that their types can grow: [`write()`], [`read()`].
//!
//! A value begins with a mark that identifies its format:
//!
//! | first bytes | format |
//! |---|---|
//! | `0x82 0x00` | 2 |
//! | anything else | 1, which has no mark |
//!
//! The mark is a number with one byte more than it needs, which format 1 never wrote.
//!
//! Both formats write numbers of more than one byte as varints (seven bits a byte, lowest first;
//! signed ones with their sign in the lowest bit). Texts, bytes, lists and maps come after their
//! length, an option after a 0 or 1, and a variant of an enum after its index. Tuples are written
//! as their parts. The formats differ in structs with named fields: format 1, which was postcard,
//! wrote only the fields. Format 2 writes the length of all fields before them. So a reader knows
//! which fields an older writer did not have yet, and can skip fields that only a newer writer
//! knows.
//!
//! Fields are written without names or numbers, because every server reads and writes each log
//! entry: the length costs one byte per struct, and a number per field would cost ten bytes for a
//! job.
//!
//! # How a type grows
//!
//! - A new field is the last one in its struct, and has a default and the format in its name:
//!   `#[serde(default, rename = "labels@2")]`. [`SINCE`] in the name tells the reader of format 1
//!   that the field did not exist. In format 2 and later, the length shows that.
//! - A new variant is the last one in its enum. Versions that cannot read it must not receive it:
//!   the feature level of the cluster ensures that.
//! - Nothing else in a type changes: no field is removed, moved or given another type.

pub mod pieces;
mod read;
mod write;

use std::fmt;

use serde::Serialize;
use serde::de::DeserializeOwned;

use self::read::Reader;
use self::write::Writer;

/// Separator in the serde name of a field that was added after format 1. The format that added it
/// follows.
pub const SINCE: char = '@';

/// The format in which values are written.
const WRITTEN: u8 = 2;

/// The two bytes before a value in that format.
const MARK: [u8; 2] = [MARK_BIT | WRITTEN, 0];

const MARK_BIT: u8 = 0x80;

/// Initial size of the buffer for a value. It is enough for most log entries.
const ROOM_AT_FIRST: usize = 512;

/// A format that can be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Format {
    One,
    Two,
}

/// Reason why bytes are not the expected value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ValueError {
    /// The value has a newer format, which this version does not know.
    #[error("it has format {0}, but this version supports only format {WRITTEN}")]
    NewerFormat(u8),
    /// An enum has a variant that this version does not know.
    #[error("{name} has the variant {index}, which this version does not support")]
    UnknownVariant {
        /// The enum's name.
        name: &'static str,
        /// Index of the variant.
        index: u32,
    },
    /// The bytes end within the value.
    #[error("it ends too early")]
    End,
    /// A number does not fit its type.
    #[error("a number is too large")]
    Number,
    /// A flag is neither 0 nor 1.
    #[error("a flag is neither 0 nor 1")]
    Flag,
    /// A text is not UTF-8.
    #[error("a text is not UTF-8")]
    Text,
    /// The length of a list is not known before it is written.
    #[error("the length of a list is unknown")]
    UnknownLength,
    /// A type asks for the kind of the next value, which this format does not store.
    #[error("the format has no type information")]
    NotDescribed,
    /// A type rejects its input.
    #[error("{0}")]
    Refused(String),
}

impl ValueError {
    /// Returns whether the value is complete and a newer version can read it.
    pub fn is_newer(&self) -> bool {
        matches!(self, Self::NewerFormat(_) | Self::UnknownVariant { .. })
    }
}

impl serde::ser::Error for ValueError {
    fn custom<T: fmt::Display>(text: T) -> Self {
        Self::Refused(text.to_string())
    }
}

impl serde::de::Error for ValueError {
    fn custom<T: fmt::Display>(text: T) -> Self {
        Self::Refused(text.to_string())
    }
}

/// Encodes `value` in the newest format.
///
/// # Errors
/// If the value contains a list of unknown length, or its type returns an error.
pub fn write<T: Serialize + ?Sized>(value: &T) -> Result<Vec<u8>, ValueError> {
    write_to(Vec::new(), value)
}

/// As [`write()`], with the memory of `out`, whose content is replaced.
pub(super) fn write_to<T: Serialize + ?Sized>(
    mut out: Vec<u8>,
    value: &T,
) -> Result<Vec<u8>, ValueError> {
    out.clear();
    out.reserve(ROOM_AT_FIRST);
    out.extend(MARK);
    let mut writer = Writer { out };
    value.serialize(&mut writer)?;
    Ok(writer.out)
}

/// Decodes the value at the start of `bytes`, in any known format. Returns it and the remaining
/// bytes.
///
/// # Errors
/// If the bytes do not contain a `T`, or only a newer version can read it.
pub fn read<T: DeserializeOwned>(bytes: &[u8]) -> Result<(T, &[u8]), ValueError> {
    let (format, bytes) = match *bytes {
        [first, 0, ..] if first & MARK_BIT != 0 => match first & !MARK_BIT {
            WRITTEN => (Format::Two, &bytes[MARK.len()..]),
            other => return Err(ValueError::NewerFormat(other)),
        },
        _ => (Format::One, bytes),
    };
    let mut reader = Reader::new(format, bytes);
    let value = T::deserialize(&mut reader)?;
    Ok((value, reader.input))
}

#[cfg(test)]
mod tests;
