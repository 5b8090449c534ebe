//! Converts text files to plain UTF-8, however an editor saved them: [`plain`].

use std::borrow::Cow;

const UTF8_MARK: &[u8] = b"\xef\xbb\xbf";

/// Returns `bytes` without a byte-order mark, and converts them to UTF-8 if they are UTF-16, which
/// is recognized by its mark or by the zero byte beside its first character. Other bytes are
/// returned unchanged.
pub fn plain(bytes: &[u8]) -> Cow<'_, [u8]> {
    let (is_little, from) = match bytes {
        [0xff, 0xfe, ..] => (true, 2),
        [0xfe, 0xff, ..] => (false, 2),
        [first, 0, second, 0, ..] if *first > 0 && *second > 0 => (true, 0),
        [0, first, 0, second, ..] if *first > 0 && *second > 0 => (false, 0),
        _ => return Cow::Borrowed(bytes.strip_prefix(UTF8_MARK).unwrap_or(bytes)),
    };
    let unit = |pair: &[u8]| match is_little {
        true => u16::from_le_bytes([pair[0], pair[1]]),
        false => u16::from_be_bytes([pair[0], pair[1]]),
    };
    let units = bytes[from..].chunks_exact(2).map(unit);
    let text: Result<String, _> = char::decode_utf16(units).collect();
    text.map_or(Cow::Borrowed(bytes), |text| Cow::Owned(text.into_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_is_the_same_however_it_was_saved() {
        let text = "{\"name\": \"\u{e9}t\u{e9}\"}";
        let little: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big: Vec<u8> = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
        for saved in [
            text.as_bytes().to_vec(),
            [UTF8_MARK, text.as_bytes()].concat(),
            little.clone(),
            big.clone(),
            [b"\xff\xfe", little.as_slice()].concat(),
            [b"\xfe\xff", big.as_slice()].concat(),
        ] {
            assert_eq!(plain(&saved), text.as_bytes(), "{saved:?}");
        }
        assert_eq!(plain(b""), b"".as_slice());
        assert_eq!(plain(b"\xff"), b"\xff".as_slice());
    }
}
