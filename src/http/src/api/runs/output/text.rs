//! [`Decoder`]: converts bytes that arrive in pieces to text.

/// Decodes UTF-8 across the limits of pieces. Invalid bytes are replaced, as in the stored output.
#[derive(Debug, Default)]
pub(super) struct Decoder {
    /// The start of a character whose other bytes have not arrived yet: at most 3 bytes.
    rest: Vec<u8>,
}

impl Decoder {
    /// Adds bytes and returns the text of all complete characters.
    pub(super) fn push(&mut self, bytes: &[u8]) -> String {
        let mut all = std::mem::take(&mut self.rest);
        all.extend_from_slice(bytes);
        self.rest = all.split_off(all.len() - unfinished(&all));
        String::from_utf8_lossy(&all).into_owned()
    }

    /// Returns the text of the remaining bytes, when no more will arrive.
    pub(super) fn finish(&mut self) -> String {
        String::from_utf8_lossy(&std::mem::take(&mut self.rest)).into_owned()
    }

    /// Returns the number of bytes that are not decoded yet.
    pub(super) fn waiting(&self) -> u64 {
        self.rest.len() as u64
    }
}

/// Returns the number of bytes at the end that belong to an incomplete character.
fn unfinished(bytes: &[u8]) -> usize {
    for (count, byte) in (1..=3).zip(bytes.iter().rev()) {
        let len = match byte {
            0x80..=0xbf => continue,
            0xc2..=0xdf => 2,
            0xe0..=0xef => 3,
            0xf0..=0xf4 => 4,
            _ => 1,
        };
        return if len > count { count } else { 0 };
    }
    0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_the_same_wherever_it_is_cut() {
        let valid = "a\u{e9}\u{20ac}\u{1f600}z".as_bytes();
        let broken = b"\xff\xe2\x82z\xf0\x9f\x98\x80\x80\x80\x80\x80\xe0\x9f\xc3";
        for bytes in [valid, broken.as_slice(), b"", b"\xf0\x9f"] {
            let whole = String::from_utf8_lossy(bytes);
            for first in 0..=bytes.len() {
                for second in first..=bytes.len() {
                    let mut decoder = Decoder::default();
                    let mut text = decoder.push(&bytes[..first]);
                    text += &decoder.push(&bytes[first..second]);
                    text += &decoder.push(&bytes[second..]);
                    text += &decoder.finish();
                    assert_eq!(text, whole, "cut at {first} and {second}");
                }
            }
        }
    }
}
