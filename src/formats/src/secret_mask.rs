//! Finds and hides the values of secrets in outputs and other texts: [`Mask`].
//!
//! This module alone decides what counts as the text of a secret: its value, also without the white
//! space around it, and each of its longer lines, all as they are or with the escapes of JSON.
//! Of a secret that is JSON, each confidential member counts as a secret too.
//!
//! **Left out on purpose**
//! - Secrets in another form, such as base64.

mod escapes;
mod members;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use escapes::Start;
use members::Member;
use serde_json::Value;

/// Replacement for a secret.
const STARS: &[u8] = b"***";

/// Shorter secrets are not masked: they would match too much other text.
const LEN_MIN: usize = 4;

/// Shorter lines of a secret are not masked by themselves: most are syntax, such as `users:`.
const LINE_LEN_MIN: usize = 8;

/// How often a text is decoded in a search: JSON can have a text that is JSON itself.
const DECODINGS_MAX: usize = 3;

/// Replaces secrets in a stream that comes in pieces.
#[derive(Default)]
pub struct Mask {
    /// The texts of all secrets, even of those that are too short to be masked.
    texts: Vec<String>,
    /// The texts that are masked by their first byte.
    patterns: BTreeMap<u8, Vec<Vec<u8>>>,
    /// The members of each secret that is JSON.
    records: Vec<BTreeSet<Member>>,
    /// The end of the stream so far, if it may be the beginning of a secret.
    held: Vec<u8>,
}

impl fmt::Debug for Mask {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Mask")
    }
}

impl Mask {
    /// Returns a filter for these secrets.
    pub fn new<'a>(secrets: impl Iterator<Item = &'a str>) -> Self {
        let (mut texts, mut records) = (Vec::<String>::new(), Vec::<BTreeSet<Member>>::new());
        for secret in secrets {
            texts.extend(texts_of(secret));
            records.extend(members::of_secret(secret));
        }
        let confidential = records.iter().flatten().filter(|member| member.is_confidential());
        texts.extend(confidential.flat_map(|member| texts_of(&member.text)));
        texts.sort_unstable();
        texts.dedup();
        let mut patterns = BTreeMap::<u8, Vec<Vec<u8>>>::new();
        for bytes in texts.iter().map(String::as_bytes).filter(|it| it.len() >= LEN_MIN) {
            patterns.entry(bytes[0]).or_default().push(bytes.to_vec());
        }
        Self { texts, patterns, records, held: Vec::new() }
    }

    /// Returns whether `text` contains anything that would be masked.
    pub fn is_in(&self, text: &str) -> bool {
        self.finds(text, LEN_MIN)
    }

    /// Like [`is_in`](Self::is_in), but also finds secrets that are too short to be masked.
    pub fn may_be_in(&self, text: &str) -> bool {
        self.finds(text, 0)
    }

    /// Returns whether `json` has all members of a secret that is JSON, in any order and depth.
    pub fn has_members_in(&self, json: &Value) -> bool {
        if self.records.is_empty() {
            return false;
        }
        let found = members::of_searched(json);
        self.records.iter().any(|record| record.is_subset(&found))
    }

    fn finds(&self, text: &str, len_min: usize) -> bool {
        let decoded = |text: &Cow<'_, str>| escapes::decoded(text).map(Cow::Owned);
        let forms = std::iter::successors(Some(Cow::Borrowed(text)), decoded);
        forms.take(1 + DECODINGS_MAX).any(|form| {
            self.texts.iter().any(|it| it.len() >= len_min && form.contains(it.as_str()))
        })
    }

    /// Takes the next bytes, and returns the output that can be shown now.
    pub fn pass<'a>(&mut self, bytes: &'a [u8]) -> Cow<'a, [u8]> {
        if self.patterns.is_empty() {
            return Cow::Borrowed(bytes);
        }
        self.held.extend_from_slice(bytes);
        Cow::Owned(self.shown(false))
    }

    /// Returns the rest at the end of the stream.
    pub fn rest(&mut self) -> Vec<u8> {
        self.shown(true)
    }

    /// Returns a whole text without the secrets.
    pub fn masked(mut self, text: &str) -> String {
        self.held.extend_from_slice(text.as_bytes());
        String::from_utf8_lossy(&self.rest()).into_owned()
    }

    fn shown(&mut self, is_end: bool) -> Vec<u8> {
        let (mut shown, mut at) = (Vec::with_capacity(self.held.len()), 0);
        while at < self.held.len() {
            match self.start(&self.held[at..], is_end) {
                Start::Open => break,
                Start::Len(len) => {
                    shown.extend_from_slice(STARS);
                    at += len;
                }
                Start::No => {
                    shown.push(self.held[at]);
                    at += 1;
                }
            }
        }
        self.held.drain(..at);
        shown
    }

    /// Returns the longest secret with which `rest` begins, unless more bytes could change that.
    fn start(&self, rest: &[u8], is_end: bool) -> Start {
        if !is_end && escapes::is_cut(rest) {
            return Start::Open;
        }
        let mut found = Start::No;
        for byte in [Some(rest[0]), escapes::first_byte(rest)].into_iter().flatten() {
            for secret in self.patterns.get(&byte).into_iter().flatten() {
                let plain = match rest.starts_with(secret) {
                    true => Start::Len(secret.len()),
                    false if secret.starts_with(rest) => Start::Open,
                    false => Start::No,
                };
                for start in [plain, escapes::start(rest, secret)] {
                    if !is_end || start != Start::Open {
                        found = found.max(start);
                    }
                }
            }
        }
        found
    }
}

/// Returns the texts that reveal a secret.
fn texts_of(secret: &str) -> impl Iterator<Item = String> {
    let lines = secret.lines().map(str::trim).filter(|line| line.len() >= LINE_LEN_MIN);
    [secret, secret.trim()].into_iter().chain(lines).filter(|it| !it.is_empty()).flat_map(|text| {
        let json = Value::from(text).to_string();
        [text.to_owned(), json[1..json.len() - 1].to_owned()]
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_found_in_whatever_pieces_they_come() {
        let secrets = ["hunter2", "hunter2more", "no"];
        let text = b"a hunter hunter2, hunter2more and hunter2mor, no hunt";
        let right = b"a hunter ***, *** and ***mor, no hunt";
        for piece in 1..=text.len() {
            let mut mask = Mask::new(secrets.into_iter());
            let mut shown: Vec<u8> =
                text.chunks(piece).flat_map(|part| mask.pass(part).into_owned()).collect();
            shown.extend(mask.rest());
            assert_eq!(shown, right, "in pieces of {piece}");
        }
    }

    #[test]
    fn lines_of_a_secret_are_masked_by_themselves() {
        let secret = "key:\r\n  first-line\r\n  second-line";
        let mut mask = Mask::new([secret].into_iter());
        let text = format!("> key:\n> first-line\n> second-line\n{secret}\n");
        assert_eq!(&*mask.pass(text.as_bytes()), b"> key:\n> ***\n> ***\n***\n");
    }

    #[test]
    fn text_that_is_masked_is_also_found() {
        let mask =
            || Mask::new(["key:\n  first-line\n  \"second\"", "hunter2\n", "no"].into_iter());
        for text in ["first-line", "\"second\"", r#"\"second\""#, "hunter2"] {
            assert!(mask().is_in(text), "{text}");
            assert_eq!(mask().masked(&format!("<{text}>")), "<***>");
        }
        for (text, may_be_in) in [("key:", false), ("no", true)] {
            assert_eq!((mask().is_in(text), mask().may_be_in(text)), (false, may_be_in));
            assert_eq!(mask().masked(text), text);
        }
    }

    #[test]
    fn escapes_of_every_encoder_are_read() {
        let mask = || Mask::new(["\u{df}&/\"\\n\u{1f511}"].into_iter());
        for escaped in [
            "\u{df}&/\"\\n\u{1f511}",
            r#"\u00df&/\"\\n\ud83d\udd11"#,
            "\u{df}\\u0026/\\\"\\\\n\u{1f511}",
            r#"\u00df&\/\"\\n\ud83d\udd11"#,
            r"\u00DF\u0026/\u0022\\n\uD83D\uDD11",
        ] {
            let text = format!(r"\u00df \ud83d \x {escaped} \u00");
            assert!(mask().is_in(&text), "{text}");
            assert!(mask().is_in(&Value::from(&*text).to_string()), "{text}");
            for piece in 1..=text.len() {
                let (mut mask, mut shown) = (mask(), Vec::new());
                for part in text.as_bytes().chunks(piece) {
                    shown.extend_from_slice(&mask.pass(part));
                }
                shown.extend(mask.rest());
                assert_eq!(shown, br"\u00df \ud83d \x *** \u00", "{text} in pieces of {piece}");
            }
        }
        assert!(!mask().is_in(r#"\u00de&/\"\\n\ud83d\udd11"#));
    }

    #[test]
    fn only_confidential_members_of_a_secret_are_masked() {
        let secret = r#"{"type": "service_account", "user": "app", "auth": "basic", "port": 5432,
            "token_uri": "https://example.com/token", "use_password": true, "PIN": 9876,
            "db": {"Password": "hunter2", "url": "pg://a:b@c"}, "api-keys": ["abcdefgh"],
            "private_key": "first-line\nsecond-line\n", "x": "Zm9vYmFyMTIzNDU2Nzg5"}"#;
        let masked = |text: &str| Mask::new([secret].into_iter()).masked(text);
        let harmless = "service_account app basic 5432 https://example.com/token true";
        assert_eq!(masked(harmless), harmless);
        let confidential = "9876 hunter2 pg://a:b@c abcdefgh second-line Zm9vYmFyMTIzNDU2Nzg5";
        assert_eq!(masked(confidential), "*** *** *** *** *** ***");
    }

    #[test]
    fn without_secrets_nothing_is_held() {
        let mut mask = Mask::default();
        assert!(matches!(mask.pass(b"hunt"), Cow::Borrowed(b"hunt")));
        assert!(mask.rest().is_empty());
    }
}
