//! Writes and reads a struct in pieces, if one of its fields is a list that is too long to be in
//! memory twice. The bytes are those of [`write()`](super::write()).

use std::io::{self, ErrorKind, Read};

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::read::Reader;
use super::write::Writer;
use super::{Format, MARK, ValueError};
use crate::planted::stress::{Limit, limit};

/// The number of bytes from which on a piece is complete.
const PIECE_LEN: usize = 256 << 10;

/// Receives pieces, in order.
pub type Put<'a> = &'a mut dyn FnMut(&[u8]) -> io::Result<()>;

/// Writes the struct `whole` as if its empty list had the `items`. `head` is a tuple of the fields
/// before that list. The items are encoded twice, because their length comes first.
pub fn write_with_list<T: Serialize, I: Iterator<Item: Serialize>>(
    whole: &T,
    head: &impl Serialize,
    items: impl Fn() -> I,
    put: Put<'_>,
) -> io::Result<()> {
    let mut writer = Writer::default();
    let (mut count, mut items_len) = (0, 0);
    for item in items() {
        item.serialize(&mut writer).map_err(invalid)?;
        (count, items_len) = (count + 1, items_len + writer.out.len());
        writer.out.clear();
    }
    let (whole, head) = (bare(whole)?, bare(head)?);
    let (_, fields) = first::<u64>(&whole).map_err(invalid)?;
    let tail = fields.strip_prefix(&head[..]).and_then(|rest| rest.strip_prefix(&[0]));
    let tail = tail.ok_or_else(|| invalid("the list is not empty, or not after these fields"))?;
    let count = bare::<u64>(&count)?;
    writer.out.extend(MARK);
    writer.varint((head.len() + count.len() + items_len + tail.len()) as u64);
    writer.out.extend(head.into_iter().chain(count));
    for item in items() {
        if writer.out.len() >= limit(Limit::ChunkBytes, PIECE_LEN) {
            put(&writer.out)?;
            writer.out.clear();
        }
        item.serialize(&mut writer).map_err(invalid)?;
    }
    put(&writer.out)?;
    put(tail)
}

/// Reads a value from a source of bytes, of which it keeps only a piece.
pub struct PieceReader<'a> {
    source: &'a mut dyn Read,
    piece: Vec<u8>,
    /// The number of bytes of `piece` that are decoded.
    used: usize,
}

impl<'a> PieceReader<'a> {
    #[doc(hidden)]
    pub fn new(source: &'a mut dyn Read) -> Self {
        Self { source, piece: Vec::new(), used: 0 }
    }

    /// Reads a struct to the end of the source. `Head` is a tuple of the fields before its list.
    /// The items go to `each` instead of the list, except in format 1, which is read as a whole.
    #[doc(hidden)]
    pub fn read_with_list<T: DeserializeOwned, Head: DeserializeOwned, Item: DeserializeOwned>(
        mut self,
        mut each: impl FnMut(Item),
    ) -> io::Result<T> {
        self.fill()?;
        if !self.piece.starts_with(&MARK) {
            self.source.read_to_end(&mut self.piece)?;
            return whole(&self.piece);
        }
        self.used = MARK.len();
        let (len, _) = self.next::<u64>()?;
        let mut fields = self.next::<Head>()?.1.to_vec();
        let (count, mut list_len) = self.next::<u64>().map(|(it, bytes)| (it, bytes.len()))?;
        for _ in 0..count {
            let (item, bytes) = self.next()?;
            list_len += bytes.len();
            each(item);
        }
        fields.push(0);
        fields.extend(&self.piece[self.used..]);
        self.source.read_to_end(&mut fields)?;
        if len != (fields.len() - 1 + list_len) as u64 {
            return Err(invalid("it has a wrong length"));
        }
        whole(&[&MARK[..], &bare(&fields.len())?, &fields].concat())
    }

    /// Returns the next value, and its bytes.
    fn next<T: DeserializeOwned>(&mut self) -> io::Result<(T, &[u8])> {
        loop {
            let read = first(&self.piece[self.used..]).map(|(value, rest)| (value, rest.len()));
            match read {
                Ok((value, left)) => {
                    let from = std::mem::replace(&mut self.used, self.piece.len() - left);
                    return Ok((value, &self.piece[from..self.used]));
                }
                Err(ValueError::End) if self.fill()? => {}
                Err(error) => return Err(invalid(error)),
            }
        }
    }

    /// Drops what is decoded, and at least doubles the rest. Returns false at the source's end.
    fn fill(&mut self) -> io::Result<bool> {
        self.piece.drain(..std::mem::take(&mut self.used));
        let more = self.piece.len().max(limit(Limit::ChunkBytes, PIECE_LEN));
        Ok(self.source.take(more as u64).read_to_end(&mut self.piece)? > 0)
    }
}

/// Encodes a value without the mark of the format.
fn bare<T: Serialize>(value: &T) -> io::Result<Vec<u8>> {
    let mut writer = Writer::default();
    value.serialize(&mut writer).map_err(invalid)?;
    Ok(writer.out)
}

/// Decodes the value at the start of `bytes`, which has no mark. Returns it and the rest.
fn first<T: DeserializeOwned>(bytes: &[u8]) -> Result<(T, &[u8]), ValueError> {
    let mut reader = Reader::new(Format::Two, bytes);
    Ok((T::deserialize(&mut reader)?, reader.input))
}

fn whole<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
    match super::read(bytes).map_err(invalid)? {
        (value, []) => Ok(value),
        (_, rest) => Err(invalid(format!("{} bytes too many", rest.len()))),
    }
}

fn invalid(error: impl ToString) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, error.to_string())
}
