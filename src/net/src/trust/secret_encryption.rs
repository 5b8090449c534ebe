//! Encrypts the secrets of jobs for the log: [`Vault`].

use std::sync::Arc;

use cronclave_core::codec;

use super::Seal;
use super::authority::derive;

/// Encrypts and decrypts secrets with a key that all nodes of a cluster share.
#[derive(Clone, Debug)]
pub struct Vault {
    current: Arc<Seal>,
    /// Keys that only decrypt, while the cluster changes its key.
    others: Vec<Arc<Seal>>,
}

impl Vault {
    /// Derives the key from `key`, which may also serve other purposes.
    pub(super) fn of(key: &[u8]) -> Self {
        Self { current: Arc::new(Seal::of(derive(key, "secrets"))), others: Vec::new() }
    }

    /// Also decrypts secrets with this key from now on.
    pub(super) fn accept(&mut self, key: &[u8]) {
        self.others.push(Self::of(key).current);
    }

    /// Returns whether secrets with another key are decrypted too.
    pub fn has_second_key(&self) -> bool {
        !self.others.is_empty()
    }

    /// Returns whether a secret is encrypted with the key that [`Vault::close`] uses.
    pub fn is_current(&self, sealed: &[u8]) -> bool {
        self.current.open(sealed).is_some()
    }

    /// Returns a vault with a random key, which no other process can open.
    pub fn draw() -> Self {
        Self::of(&rand::random::<[u8; 32]>())
    }

    /// Encrypts the secret `name`.
    pub fn close(&self, name: &str, secret: &str) -> Vec<u8> {
        self.current.close(&codec::encode(&(name, secret))).to_vec()
    }

    /// Decrypts the secret `name`. Returns `None` if it was encrypted with another key or for
    /// another name.
    pub fn open(&self, name: &str, sealed: &[u8]) -> Option<String> {
        let mut keys = std::iter::once(&self.current).chain(&self.others);
        let opened = keys.find_map(|key| key.open(sealed))?;
        let (own, secret) = codec::decode::<(String, String)>("secret", &opened).ok()?;
        (own == name).then_some(secret)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_opened_with_its_key_and_under_its_name() {
        let vault = Vault::of(b"key");
        let sealed = vault.close("db", "hunter2");
        assert_eq!(Vault::of(b"key").open("db", &sealed).as_deref(), Some("hunter2"));
        assert_eq!(vault.open("other", &sealed), None);
        assert_eq!(Vault::draw().open("db", &sealed), None);
        assert_eq!(vault.open("db", &sealed[1..]), None);
        assert!(!sealed.windows(7).any(|part| part == b"hunter2"));
    }
}
