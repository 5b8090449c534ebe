//! Removes secrets from outputs: [`Mask`].
//!
//! **Left out on purpose**
//! - Secrets in another form, such as base64.

use std::borrow::Cow;

/// Replacement for a secret.
const STARS: &[u8] = b"***";

/// Shorter secrets are not masked: they would match too much other text.
const LEN_MIN: usize = 4;

/// Replaces secrets in a stream that comes in pieces.
#[derive(Debug, Default)]
pub(super) struct Mask {
    secrets: Vec<Vec<u8>>,
    /// The end of the stream so far, if it may be the beginning of a secret.
    held: Vec<u8>,
}

impl Mask {
    /// Returns a filter for these secrets.
    pub(super) fn new<'a>(secrets: impl Iterator<Item = &'a str>) -> Self {
        let secrets = secrets.filter(|secret| secret.len() >= LEN_MIN);
        let mut secrets: Vec<Vec<u8>> = secrets.map(|secret| secret.as_bytes().to_vec()).collect();
        secrets.sort_by_key(|secret| std::cmp::Reverse(secret.len()));
        Self { secrets, held: Vec::new() }
    }

    /// Returns whether `text` contains a secret, as it is or with the escapes of JSON.
    pub(super) fn is_in(&self, text: &str) -> bool {
        self.secrets.iter().map(|secret| String::from_utf8_lossy(secret)).any(|secret| {
            let json = serde_json::Value::from(&*secret).to_string();
            text.contains(&*secret) || text.contains(&json[1..json.len() - 1])
        })
    }

    /// Takes the next bytes, and returns the output that can be shown now.
    pub(super) fn pass<'a>(&mut self, bytes: &'a [u8]) -> Cow<'a, [u8]> {
        if self.secrets.is_empty() {
            return Cow::Borrowed(bytes);
        }
        self.held.extend_from_slice(bytes);
        Cow::Owned(self.shown(false))
    }

    /// Returns the rest at the end of the stream.
    pub(super) fn rest(&mut self) -> Vec<u8> {
        self.shown(true)
    }

    fn shown(&mut self, is_end: bool) -> Vec<u8> {
        let (mut shown, mut at) = (Vec::with_capacity(self.held.len()), 0);
        while at < self.held.len() {
            let rest = &self.held[at..];
            let is_part = |secret: &&Vec<u8>| secret.len() > rest.len() && secret.starts_with(rest);
            if !is_end && self.secrets.iter().any(|secret| is_part(&secret)) {
                break;
            }
            if let Some(secret) = self.secrets.iter().find(|secret| rest.starts_with(secret)) {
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
    fn without_secrets_nothing_is_held() {
        let mut mask = Mask::default();
        assert!(matches!(mask.pass(b"hunt"), Cow::Borrowed(b"hunt")));
        assert!(mask.rest().is_empty());
    }
}
