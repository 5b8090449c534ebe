//! Encrypts the secrets of jobs for the log and for orders: [`Vault`].
//!
//! | key | derived from | known to |
//! |---|---|---|
//! | for stored secrets | the secret of the cluster | servers, and agents with `encrypt` |
//! | for orders | the key of the gossip | all nodes |
//!
//! Versions before 0.5.0 have only the second one. So secrets are stored with it until all servers
//! know the first.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError, RwLock};

use cronclave_core::codec;
use cronclave_core::jobs::definitions::Definition;
use cronclave_core::jobs::secrets::{SERVER_KEY_MARK, Secret};
use cronclave_scheduler::state::key_ring::KeyId;

use super::authority::{Authority, derive};
use super::{Seal, SecondKey, TrustError};

/// Encrypts and decrypts the secrets of jobs.
#[derive(Clone, Debug)]
pub struct Vault {
    /// The keys in use, followed by those that only decrypt. Clones share them.
    keys: Arc<RwLock<Arc<[Arc<Keys>]>>>,
    /// Whether all servers know the key for stored secrets.
    is_supported: Arc<AtomicBool>,
}

#[derive(Debug)]
struct Keys {
    id: [u8; 32],
    /// The key of the cluster from which these are derived, if the node has it.
    source: Option<KeyId>,
    orders: Seal,
    stored: Option<Seal>,
}

impl Keys {
    fn of(authority: &Authority) -> Self {
        let stored = Seal::of(derive(&authority.secret(), "stored secrets"));
        Self {
            stored: Some(stored),
            source: Some(authority.id()),
            ..Self::for_orders(&authority.gossip_key())
        }
    }

    fn for_orders(key: &[u8]) -> Self {
        Self {
            id: derive(key, "id"),
            orders: Seal::of(derive(key, "secrets")),
            stored: None,
            source: None,
        }
    }

    fn open(&self, sealed: &[u8]) -> Option<bytes::Bytes> {
        match sealed.strip_prefix(SERVER_KEY_MARK) {
            Some(sealed) => self.stored.as_ref()?.open(sealed),
            None => self.orders.open(sealed),
        }
    }
}

impl Vault {
    /// Returns the vault of an agent that has only keys of the gossip.
    pub(super) fn of_agent(key: &[u8], others: &[[u8; 32]]) -> Self {
        Self::with(Keys::for_orders(key), others.iter().map(|it| Keys::for_orders(it)))
    }

    /// Returns the vault of a node that has the secret of the cluster.
    pub(super) fn of_authorities<'a>(
        key: &Authority,
        others: impl IntoIterator<Item = &'a Arc<Authority>>,
    ) -> Self {
        Self::with(Keys::of(key), others.into_iter().map(|it| Keys::of(it)))
    }

    fn with(current: Keys, others: impl Iterator<Item = Keys>) -> Self {
        let keys = [current].into_iter().chain(others).map(Arc::new).collect();
        Self { keys: Arc::new(RwLock::new(keys)), is_supported: Arc::default() }
    }

    /// Gives this vault and its clones the keys of `new`. The present ones still decrypt, for the
    /// executions that wait to start.
    pub(super) fn change_to(&self, new: &Self) {
        let (new, old) = (new.keys(), self.keys());
        let old = old.iter().filter(|old| new.iter().all(|it| it.id != old.id));
        let all = new.iter().chain(old).cloned().collect();
        *self.keys.write().unwrap_or_else(PoisonError::into_inner) = all;
    }

    /// Returns a separate vault that also decrypts with `key`.
    #[doc(hidden)]
    pub fn with_key(&self, key: &SecondKey) -> Result<Self, TrustError> {
        let more = key.authorities()?.into_iter().map(|it| Arc::new(Keys::of(&it)));
        let keys = self.keys().iter().cloned().chain(more).collect();
        Ok(Self { keys: Arc::new(RwLock::new(keys)), ..self.clone() })
    }

    /// Returns the key of the cluster that decrypts a secret.
    #[doc(hidden)]
    pub fn key_of(&self, sealed: &[u8]) -> Option<KeyId> {
        self.keys().iter().find(|key| key.open(sealed).is_some())?.source
    }

    fn keys(&self) -> Arc<[Arc<Keys>]> {
        Arc::clone(&self.keys.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Lets this vault and its clones encrypt with the key for stored secrets.
    pub(super) fn use_stored_key(&self) {
        self.is_supported.store(true, Ordering::Relaxed);
    }

    fn stored_key<'a>(&self, current: &'a Keys) -> Option<&'a Seal> {
        current.stored.as_ref().filter(|_| self.is_supported.load(Ordering::Relaxed))
    }

    /// Returns whether secrets with another key are decrypted too.
    pub fn has_second_key(&self) -> bool {
        self.keys().len() > 1
    }

    /// Returns whether a secret is encrypted with the key that [`Vault::close`] uses, or a better
    /// one.
    pub fn is_current(&self, sealed: &[u8]) -> bool {
        let current = &self.keys()[0];
        (sealed.starts_with(SERVER_KEY_MARK) || self.stored_key(current).is_none())
            && current.open(sealed).is_some()
    }

    /// Returns a secret with the key in use. `None` if it has that key, or cannot be decrypted.
    #[doc(hidden)]
    pub fn rekeyed(&self, name: &str, old: &Secret) -> Option<Definition> {
        let value = (!self.is_current(&old.sealed)).then(|| self.open(name, &old.sealed))??;
        let secret = Secret { sealed: self.close(name, &value), ..old.clone() };
        Some(Definition::Secret(name.to_owned(), Some(Arc::new(secret))))
    }

    /// Returns a vault with a random key, which no other process can open.
    pub fn draw() -> Self {
        Self::of_agent(&rand::random::<[u8; 32]>(), &[])
    }

    /// Encrypts the secret `name`.
    pub fn close(&self, name: &str, secret: &str) -> Vec<u8> {
        let plain = codec::encode(&(name, secret));
        let current = &self.keys()[0];
        match self.stored_key(current) {
            Some(key) => [SERVER_KEY_MARK, &key.close(&plain)[..]].concat(),
            None => current.orders.close(&plain).to_vec(),
        }
    }

    /// Decrypts the secret `name`. Returns `None` if it was encrypted with another key or for
    /// another name.
    pub fn open(&self, name: &str, sealed: &[u8]) -> Option<String> {
        let opened = self.keys().iter().find_map(|key| key.open(sealed))?;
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
        let orders = &self.keys()[0].orders;
        let secret = orders.open(sealed).is_none().then(|| self.open(name, sealed))??;
        Some(orders.close(&codec::encode(&(name, secret))).to_vec())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_opened_with_its_key_and_under_its_name() {
        let vault = Vault::of_agent(b"key", &[]);
        let sealed = vault.close("db", "hunter2");
        assert_eq!(Vault::of_agent(b"key", &[]).open("db", &sealed).as_deref(), Some("hunter2"));
        assert_eq!(vault.open("other", &sealed), None);
        assert_eq!(Vault::draw().open("db", &sealed), None);
        assert_eq!(vault.open("db", &sealed[1..]), None);
        assert!(!sealed.windows(7).any(|part| part == b"hunter2"));
    }
}
