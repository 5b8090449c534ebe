//! Removes secrets from outputs: [`Mask`].
//!
//! **Left out on purpose**
//! - Secrets in another form, such as base64.

use std::borrow::Cow;
use std::collections::BTreeMap;

/// Replacement for a secret.
const STARS: &[u8] = b"***";

/// Shorter secrets are not masked: they would match too much other text.
const LEN_MIN: usize = 4;

/// Shorter lines of a secret are not masked by themselves: most are syntax, such as `users:`.
const LINE_LEN_MIN: usize = 8;

/// Replaces secrets in a stream that comes in pieces.
#[derive(Debug, Default)]
pub struct Mask {
    secrets: Vec<String>,
    /// The secrets and their single lines by their first byte, longest first.
    patterns: BTreeMap<u8, Vec<Vec<u8>>>,
    /// The end of the stream so far, if it may be the beginning of a secret.
    held: Vec<u8>,
}

impl Mask {
    /// Returns a filter for these secrets.
    pub fn new<'a>(secrets: impl Iterator<Item = &'a str>) -> Self {
        let secrets = secrets.filter(|secret| secret.len() >= LEN_MIN);
        let secrets: Vec<String> = secrets.map(str::to_owned).collect();
        let lines = secrets.iter().flat_map(|secret| secret.lines()).map(str::trim);
        let mut all: Vec<&str> = lines.filter(|line| line.len() >= LINE_LEN_MIN).collect();
        all.extend(secrets.iter().map(String::as_str));
        all.sort_by_key(|text| (std::cmp::Reverse(text.len()), *text));
        all.dedup();
        let mut patterns = BTreeMap::<u8, Vec<Vec<u8>>>::new();
        for bytes in all.into_iter().map(str::as_bytes) {
            patterns.entry(bytes[0]).or_default().push(bytes.to_vec());
        }
        Self { secrets, patterns, held: Vec::new() }
    }

    /// Returns whether `text` contains a secret, as it is or with the escapes of JSON.
    pub fn is_in(&self, text: &str) -> bool {
        self.secrets.iter().any(|secret| {
            let json = serde_json::Value::from(secret.as_str()).to_string();
            text.contains(secret.as_str()) || text.contains(&json[1..json.len() - 1])
        })
    }

    /// Takes the next bytes, and returns the output that can be shown now.
    pub fn pass<'a>(&mut self, bytes: &'a [u8]) -> Cow<'a, [u8]> {
        if self.secrets.is_empty() {
            return Cow::Borrowed(bytes);
        }
        self.held.extend_from_slice(bytes);
        Cow::Owned(self.shown(false))
    }

    /// Returns the rest at the end of the stream.
    pub fn rest(&mut self) -> Vec<u8> {
        self.shown(true)
    }

    fn shown(&mut self, is_end: bool) -> Vec<u8> {
        let (mut shown, mut at) = (Vec::with_capacity(self.held.len()), 0);
        while at < self.held.len() {
            let rest = &self.held[at..];
            let patterns = self.patterns.get(&rest[0]).map(Vec::as_slice).unwrap_or_default();
            let is_part = |secret: &&Vec<u8>| secret.len() > rest.len() && secret.starts_with(rest);
            if !is_end && patterns.iter().any(|secret| is_part(&secret)) {
                break;
            }
            if let Some(secret) = patterns.iter().find(|secret| rest.starts_with(secret)) {
                shown.extend_from_slice(STARS);
                at += secret.len();
            } else {
                shown.push(self.held[at]);
                at += 1;
            }
        }
        self.held.drain(..at);
        shown
    }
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
    fn without_secrets_nothing_is_held() {
        let mut mask = Mask::default();
        assert!(matches!(mask.pass(b"hunt"), Cow::Borrowed(b"hunt")));
        assert!(mask.rest().is_empty());
    }
}
