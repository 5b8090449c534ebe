//! Encrypts the secrets of jobs for the log and for orders: [`Vault`].
//!
//! | key | derived from | known to |
//! |---|---|---|
//! | for stored secrets | the secret of the cluster | servers, and agents with `encrypt` |
//! | for orders | the key of the gossip | all nodes |
//!
//! Versions before 0.5.0 have only the second one. So secrets are stored with it until all servers
//! know the first.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use cronclave_core::codec;
use cronclave_core::jobs::secrets::SERVER_KEY_MARK;

use super::Seal;
use super::authority::{Authority, derive};

/// Encrypts and decrypts the secrets of jobs.
#[derive(Clone, Debug)]
pub struct Vault {
    current: Arc<Keys>,
    /// Keys that only decrypt, while the cluster changes its key.
    others: Vec<Arc<Keys>>,
    /// Whether all servers know the key for stored secrets.
    is_supported: Arc<AtomicBool>,
}

#[derive(Debug)]
struct Keys {
    orders: Seal,
    stored: Option<Seal>,
}

impl Keys {
    fn of(authority: &Authority) -> Self {
        let stored = Seal::of(derive(&authority.secret(), "stored secrets"));
        Self { stored: Some(stored), ..Self::for_orders(&authority.gossip_key()) }
    }

    fn for_orders(key: &[u8]) -> Self {
        Self { orders: Seal::of(derive(key, "secrets")), stored: None }
    }

    fn open(&self, sealed: &[u8]) -> Option<bytes::Bytes> {
        match sealed.strip_prefix(SERVER_KEY_MARK) {
            Some(sealed) => self.stored.as_ref()?.open(sealed),
            None => self.orders.open(sealed),
        }
    }
}

impl Vault {
    /// Returns the vault of an agent that has only the key of the gossip.
    pub(super) fn of(key: &[u8]) -> Self {
        Self::with(Keys::for_orders(key))
    }

    /// Returns the vault of a node that has the secret of the cluster.
    pub(super) fn of_authority(authority: &Authority) -> Self {
        Self::with(Keys::of(authority))
    }

    fn with(keys: Keys) -> Self {
        Self { current: Arc::new(keys), others: Vec::new(), is_supported: Arc::default() }
    }

    /// Also decrypts secrets with the keys of `other` from now on.
    pub(super) fn accept(&mut self, other: &Authority) {
        self.others.push(Arc::new(Keys::of(other)));
    }

    /// Lets this vault and its clones encrypt with the key for stored secrets.
    pub(super) fn use_stored_key(&self) {
        self.is_supported.store(true, Ordering::Relaxed);
    }

    fn stored_key(&self) -> Option<&Seal> {
        self.current.stored.as_ref().filter(|_| self.is_supported.load(Ordering::Relaxed))
    }

    /// Returns whether secrets with another key are decrypted too.
    pub fn has_second_key(&self) -> bool {
        !self.others.is_empty()
    }

    /// Returns whether a secret is encrypted with the key that [`Vault::close`] uses, or a better
    /// one.
    pub fn is_current(&self, sealed: &[u8]) -> bool {
        (sealed.starts_with(SERVER_KEY_MARK) || self.stored_key().is_none())
            && self.current.open(sealed).is_some()
    }

    /// Returns a vault with a random key, which no other process can open.
    pub fn draw() -> Self {
        Self::of(&rand::random::<[u8; 32]>())
    }

    /// Encrypts the secret `name`.
    pub fn close(&self, name: &str, secret: &str) -> Vec<u8> {
        let plain = codec::encode(&(name, secret));
        match self.stored_key() {
            Some(key) => [SERVER_KEY_MARK, &key.close(&plain)[..]].concat(),
            None => self.current.orders.close(&plain).to_vec(),
        }
    }

    /// Decrypts the secret `name`. Returns `None` if it was encrypted with another key or for
    /// another name.
    pub fn open(&self, name: &str, sealed: &[u8]) -> Option<String> {
        let mut keys = std::iter::once(&self.current).chain(&self.others);
        let opened = keys.find_map(|key| key.open(sealed))?;
        let (own, secret) = codec::decode::<(String, String)>("secret", &opened).ok()?;
        (own == name).then_some(secret)
    }

    /// Returns whether a message may contain a secret that needs [`Vault::for_order`].
    pub fn may_need_order_key(&self, message: &[u8]) -> bool {
        self.has_second_key()
            || message.windows(SERVER_KEY_MARK.len()).any(|part| part == SERVER_KEY_MARK)
    }

    /// Returns a stored secret with the key for orders. `None` if it has that key, or cannot be
    /// decrypted.
    pub fn for_order(&self, name: &str, sealed: &[u8]) -> Option<Vec<u8>> {
        let orders = &self.current.orders;
        let secret = orders.open(sealed).is_none().then(|| self.open(name, sealed))??;
        Some(orders.close(&codec::encode(&(name, secret))).to_vec())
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
