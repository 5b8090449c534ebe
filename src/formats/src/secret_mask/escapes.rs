//! Reads the escapes of JSON in any text. Each encoder escapes other characters, so the text is
//! decoded instead of being compared with a list of spellings.

/// The longest escape, a pair of surrogates. `X` stands for a hexadecimal digit.
const LONGEST: &[u8] = br"\uXXXX\uXXXX";

/// Whether a text begins with a secret.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Start {
    /// The text does not begin with a secret.
    No,
    /// The text begins with a secret, which takes this many of its bytes.
    Len(usize),
    /// The text may begin with a secret, depending on the bytes that follow.
    Open,
}

/// Returns whether `text` begins with `secret`, of which any characters may be escaped.
pub(super) fn start(text: &[u8], mut secret: &[u8]) -> Start {
    let (mut at, mut buffer) = (0, [0; 4]);
    while !secret.is_empty() {
        let rest = &text[at..];
        let (bytes, len) = match first(rest) {
            Some((escaped, len)) => (escaped.encode_utf8(&mut buffer).as_bytes(), len),
            None if is_cut(rest) => return Start::Open,
            None => (&rest[..1], 1),
        };
        let Some(left) = secret.strip_prefix(bytes) else { return Start::No };
        secret = left;
        at += len;
    }
    Start::Len(at)
}

/// Returns the first byte of the character that an escape at the start of `text` stands for.
pub(super) fn first_byte(text: &[u8]) -> Option<u8> {
    Some(first(text)?.0.encode_utf8(&mut [0; 4]).as_bytes()[0])
}

/// Returns whether all of `text` can be the beginning of an escape that is not complete.
pub(super) fn is_cut(text: &[u8]) -> bool {
    let fits = |(byte, form): (&u8, &u8)| match *form {
        b'X' => byte.is_ascii_hexdigit(),
        _ => byte == form,
    };
    text.len() < LONGEST.len() && text.iter().zip(LONGEST).all(fits) && first(text).is_none()
}

/// Returns `text` with characters in place of its escapes, or `None` if it has none.
pub(super) fn decoded(text: &str) -> Option<String> {
    let (mut done, mut rest) = (String::new(), text);
    while let Some(at) = rest.find('\\') {
        let (escaped, len) = first(&rest.as_bytes()[at..]).unwrap_or(('\\', 1));
        done.push_str(&rest[..at]);
        done.push(escaped);
        rest = &rest[at + len..];
    }
    (done.len() + rest.len() < text.len()).then(|| done + rest)
}

/// Returns the character and the length of the escape at the start of `text`.
fn first(text: &[u8]) -> Option<(char, usize)> {
    let escaped = match *text.strip_prefix(b"\\")?.first()? {
        same @ (b'"' | b'\\' | b'/') => char::from(same),
        b'b' => '\u{8}',
        b'f' => '\u{c}',
        b'n' => '\n',
        b'r' => '\r',
        b't' => '\t',
        _ => {
            let units = text.chunks(6).map_while(unit);
            let escaped = char::decode_utf16(units).next()?.ok()?;
            return Some((escaped, 6 * escaped.len_utf16()));
        }
    };
    Some((escaped, 2))
}

/// Returns the number in an escape such as `\u00df`.
fn unit(escape: &[u8]) -> Option<u16> {
    let digits = escape.strip_prefix(b"\\u")?;
    if digits.len() != 4 || !digits.iter().all(u8::is_ascii_hexdigit) {
        return None;
    }
    u16::from_str_radix(str::from_utf8(digits).ok()?, 16).ok()
}
