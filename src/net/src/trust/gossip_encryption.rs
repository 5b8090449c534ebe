//! Encrypts datagrams of gossip: [`Seal`].
//!
//! An encrypted datagram is a marker byte, a random nonce of 12 bytes, and the datagram encrypted
//! with AES-256-GCM, with a tag of 16 bytes. Replaying it has no effect: gossip uses only the
//! latest start and generation of a node, whenever a message arrives.

use bytes::Bytes;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};

use super::TrustError;

/// First byte of an encrypted datagram. Unencrypted ones begin with another byte.
pub(super) const MARK: u8 = 0xc2;

const TAG_LEN: usize = 16;

/// Number of bytes that encryption adds to a datagram.
pub const SEAL_LEN: usize = 1 + NONCE_LEN + TAG_LEN;

/// Encrypts and decrypts datagrams.
#[derive(Debug)]
pub struct Seal(LessSafeKey);

impl Seal {
    pub(super) fn of(key: [u8; 32]) -> Self {
        let key = UnboundKey::new(&AES_256_GCM, &key).expect("the key has the right length");
        Self(LessSafeKey::new(key))
    }

    pub(super) fn new(key: &[u8]) -> Result<Self, TrustError> {
        let wrong = |_| TrustError::Unusable("the gossip key has the wrong length".to_owned());
        <[u8; 32]>::try_from(key).map(Self::of).map_err(wrong)
    }

    pub(super) fn is_closed(bytes: &[u8]) -> bool {
        bytes.first() == Some(&MARK)
    }

    pub(super) fn close(&self, bytes: &[u8]) -> Bytes {
        let nonce: [u8; NONCE_LEN] = rand::random();
        let mut text = bytes.to_vec();
        let tag = self.0.seal_in_place_separate_tag(
            Nonce::assume_unique_for_key(nonce),
            Aad::empty(),
            &mut text,
        );
        let tag = tag.expect("a datagram is not too long");
        let mut sealed = Vec::with_capacity(SEAL_LEN + text.len());
        sealed.push(MARK);
        sealed.extend_from_slice(&nonce);
        sealed.extend_from_slice(&text);
        sealed.extend_from_slice(tag.as_ref());
        sealed.into()
    }

    /// Decrypts a datagram. Returns `None` if it was not encrypted with this key.
    pub(super) fn open(&self, bytes: &[u8]) -> Option<Bytes> {
        let (nonce, text) = bytes.strip_prefix(&[MARK])?.split_first_chunk::<NONCE_LEN>()?;
        let mut text = text.to_vec();
        let nonce = Nonce::assume_unique_for_key(*nonce);
        let len = self.0.open_in_place(nonce, Aad::empty(), &mut text).ok()?.len();
        text.truncate(len);
        Some(text.into())
    }
}
