//! The part of Go's format gob that processors use: [`Encoder`] and [`Decoder`]. Rust has no
//! maintained library for it.
//!
//! A stream consists of messages, each with its length and the number of a type. A negative number
//! defines that type, and a positive one is followed by a value. A struct lists its fields, each
//! after the distance from the one before, and ends with 0. Go leaves out fields that are zero.

use std::collections::BTreeMap;
use std::io;

const BOOL: i64 = 1;
const INT: i64 = 2;
const UINT: i64 = 3;
const BYTES: i64 = 5;
const STRING: i64 = 6;

/// Numbers up to this one belong to predefined types.
const PREDEFINED_MAX: i64 = 64;

/// The fields of a type's definition that describe a struct and a map, counted from 1.
const STRUCT_TYPE: u8 = 3;
const MAP_TYPE: u8 = 4;

/// The deepest nesting of structs that is read. An execution has two levels.
const DEPTH_MAX: usize = 4;

/// The most fields of a struct that is read. An execution has eight.
const FIELDS_MAX: u64 = 32;

/// A value of Go.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Value {
    Bool(bool),
    Int(i64),
    Uint(u64),
    /// A `[]byte`. Strings are read as bytes too, since they need not be UTF-8.
    Bytes(Vec<u8>),
    Text(String),
    /// A `map[string]string`. Maps are only written.
    Map(BTreeMap<String, String>),
    Struct(Vec<(String, Self)>),
}

impl Value {
    /// Returns a struct with these fields.
    pub(super) fn of<const N: usize>(fields: [(&str, Self); N]) -> Self {
        Self::Struct(fields.map(|(name, value)| (name.to_owned(), value)).into())
    }

    /// Returns a field of a struct, unless it was left out.
    pub(super) fn field(&self, name: &str) -> Option<&Self> {
        let Self::Struct(fields) = self else { return None };
        fields.iter().find(|(own, _)| own == name).map(|(_, value)| value)
    }

    /// Returns the bytes in a field of a struct that was read.
    pub(super) fn bytes(&self, name: &str) -> &[u8] {
        if let Some(Self::Bytes(bytes)) = self.field(name) { bytes } else { &[] }
    }

    fn write(&self, to: &mut Vec<u8>) {
        match self {
            Self::Bool(value) => write_uint(u64::from(*value), to),
            Self::Int(value) => write_uint(((value << 1) ^ (value >> 63)).cast_unsigned(), to),
            Self::Uint(value) => write_uint(*value, to),
            Self::Bytes(bytes) => write_bytes(bytes, to),
            Self::Text(text) => write_bytes(text.as_bytes(), to),
            Self::Map(map) => {
                write_uint(map.len() as u64, to);
                for (key, value) in map {
                    write_bytes(key.as_bytes(), to);
                    write_bytes(value.as_bytes(), to);
                }
            }
            Self::Struct(fields) => {
                for (_, value) in fields {
                    to.push(1);
                    value.write(to);
                }
                to.push(0);
            }
        }
    }
}

/// Writes a number: one byte below 128, else its negated length and its bytes, highest first.
fn write_uint(value: u64, to: &mut Vec<u8>) {
    let bytes = &value.to_be_bytes()[(value | 1).leading_zeros() as usize / 8..];
    if value >= 128 {
        to.push((bytes.len() as u8).wrapping_neg());
    }
    to.extend(bytes);
}

fn write_bytes(bytes: &[u8], to: &mut Vec<u8>) {
    write_uint(bytes.len() as u64, to);
    to.extend(bytes);
}

/// Writes the values of one stream.
#[derive(Default)]
pub(super) struct Encoder {
    /// Number of types that were defined.
    types: i64,
}

impl Encoder {
    /// Returns the messages for a value and its types.
    pub(super) fn encode(&mut self, value: &Value) -> Vec<u8> {
        let (mut stream, mut message) = (Vec::new(), Vec::new());
        Value::Int(self.define(value, &mut stream)).write(&mut message);
        if !matches!(value, Value::Struct(_)) {
            message.push(0);
        }
        value.write(&mut message);
        write_bytes(&message, &mut stream);
        stream
    }

    /// Returns the type of a value, and writes its definition if it needs one.
    fn define(&mut self, value: &Value, stream: &mut Vec<u8>) -> i64 {
        let named = |name: &str, id| {
            Value::of([("Name", Value::Text(name.to_owned())), ("Id", Value::Int(id))])
        };
        // The fields of the description that follow the name of the type.
        let mut details = Vec::new();
        let kind = match value {
            Value::Bool(_) => return BOOL,
            Value::Int(_) => return INT,
            Value::Uint(_) => return UINT,
            Value::Bytes(_) => return BYTES,
            Value::Text(_) => return STRING,
            Value::Map(_) => {
                Value::of([("Key", Value::Int(STRING)), ("Elem", Value::Int(STRING))])
                    .write(&mut details);
                MAP_TYPE
            }
            Value::Struct(fields) => {
                details.push(1);
                write_uint(fields.len() as u64, &mut details);
                for (name, value) in fields {
                    named(name, self.define(value, stream)).write(&mut details);
                }
                details.push(0);
                STRUCT_TYPE
            }
        };
        self.types += 1;
        let (id, mut message) = (PREDEFINED_MAX + self.types, Vec::new());
        Value::Int(-id).write(&mut message);
        message.extend([kind, 1]);
        named("T", id).write(&mut message);
        message.extend(details);
        message.push(0);
        write_bytes(&message, stream);
        id
    }
}

/// Reads the values of one stream.
pub(super) struct Decoder {
    /// Name and type of the fields of each struct.
    structs: BTreeMap<i64, Vec<(String, i64)>>,
    unread: Vec<u8>,
    len: usize,
    len_max: usize,
}

impl Decoder {
    /// Returns a decoder for a stream of at most `len_max` bytes.
    pub(super) fn new(len_max: usize) -> Self {
        Self { structs: BTreeMap::new(), unread: Vec::new(), len: 0, len_max }
    }

    /// Adds the next bytes of the stream.
    pub(super) fn push(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.len += bytes.len();
        if self.len > self.len_max {
            return Err(io::Error::other(format!("the answer exceeds {} bytes", self.len_max)));
        }
        self.unread.extend(bytes);
        Ok(())
    }

    /// Returns the next value, or `None` if it has not arrived completely.
    pub(super) fn decode(&mut self) -> io::Result<Option<Value>> {
        let invalid = || io::Error::other("the answer is not the gob data of a processor");
        loop {
            let mut stream = Input(&self.unread);
            let Some(mut message) = stream.bytes().map(Input) else { return Ok(None) };
            let len = self.unread.len() - stream.0.len();
            let (id, mut value) = (message.int().ok_or_else(invalid)?, None);
            if id >= 0 {
                if !self.structs.contains_key(&id) && message.uint() != Some(0) {
                    return Err(invalid());
                }
                value = Some(self.value(id, &mut message, DEPTH_MAX).ok_or_else(invalid)?);
            } else if message.uint() == Some(STRUCT_TYPE.into()) {
                self.structs.insert(id.wrapping_neg(), message.fields().ok_or_else(invalid)?);
            }
            self.unread.drain(..len);
            if value.is_some() {
                return Ok(value);
            }
        }
    }

    fn value(&self, id: i64, input: &mut Input<'_>, depth: usize) -> Option<Value> {
        Some(match id {
            BOOL => Value::Bool(input.uint()? != 0),
            INT => Value::Int(input.int()?),
            UINT => Value::Uint(input.uint()?),
            BYTES | STRING => Value::Bytes(input.bytes()?.to_vec()),
            _ => {
                let (mut known, mut fields) = (self.structs.get(&id)?.iter(), Vec::new());
                while let Some(skipped) = input.uint()?.checked_sub(1) {
                    let (name, id) = known.nth(usize::try_from(skipped).ok()?)?;
                    fields.push((name.clone(), self.value(*id, input, depth.checked_sub(1)?)?));
                }
                Value::Struct(fields)
            }
        })
    }
}

/// Bytes that are not read yet.
struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    fn uint(&mut self) -> Option<u64> {
        let first = *self.0.split_off_first()?;
        if first < 128 {
            return Some(first.into());
        }
        let bytes = self.0.split_off(..usize::from(first.wrapping_neg()))?;
        Some(bytes.iter().fold(0, |value, byte| (value << 8) | u64::from(*byte)))
    }

    fn int(&mut self) -> Option<i64> {
        let value = self.uint()?;
        Some((value >> 1).cast_signed() ^ -(value & 1).cast_signed())
    }

    fn bytes(&mut self) -> Option<&'a [u8]> {
        let len = usize::try_from(self.uint()?).ok()?;
        self.0.split_off(..len)
    }

    /// Reads the description of a struct, and returns its fields.
    fn fields(&mut self) -> Option<Vec<(String, i64)>> {
        self.uint().filter(|distance| *distance == 1)?;
        self.named()?;
        let count = if self.uint()? == 0 { 0 } else { self.uint()? };
        (count <= FIELDS_MAX).then(|| (0..count).map(|_| self.named()).collect())?
    }

    /// Reads a name, which may be left out, and the number of a type.
    fn named(&mut self) -> Option<(String, i64)> {
        let mut name = String::new();
        if self.uint()? == 1 {
            name = String::from_utf8_lossy(self.bytes()?).into_owned();
            self.uint()?;
        }
        let id = self.int()?;
        (self.uint()? == 0).then_some((name, id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The bytes that Go writes for `T{X: 22, Y: -129}`.
    const FROM_GO: &[u8] = b"\x1b\xff\x81\x03\x01\x01\x01T\x01\xff\x82\x00\x01\x02\
        \x01\x01X\x01\x04\x00\x01\x01Y\x01\x04\x00\x00\x00\x09\xff\x82\x01\x2c\x01\xfe\x01\x01\x00";

    fn decode(bytes: &[u8]) -> io::Result<Option<Value>> {
        let mut decoder = Decoder::new(1_000);
        decoder.push(bytes)?;
        decoder.decode()
    }

    #[test]
    fn values_have_the_bytes_that_go_gives_them() {
        let value = Value::of([("X", Value::Int(22)), ("Y", Value::Int(-129))]);
        assert_eq!(Encoder::default().encode(&value), FROM_GO);
        assert_eq!(decode(FROM_GO).unwrap(), Some(value));
        for len in 0..FROM_GO.len() {
            assert_eq!(decode(&FROM_GO[..len]).unwrap(), None);
        }
    }

    #[test]
    fn damaged_deep_and_long_values_are_errors() {
        let mut errors = 0;
        for (at, byte) in (0..FROM_GO.len()).flat_map(|at| (0..=255).map(move |it| (at, it))) {
            let mut bytes = FROM_GO.to_vec();
            bytes[at] = byte;
            errors += usize::from(decode(&bytes).is_err());
        }
        assert!(errors > 1_000);
        let deep = (0..=DEPTH_MAX).fold(Value::Int(1), |inner, _| Value::of([("A", inner)]));
        for value in [deep, Value::Bytes(vec![0; 1_000])] {
            decode(&Encoder::default().encode(&value)).unwrap_err();
        }
    }
}
