//! The cryptography of a [`KeyRing`]: encrypts keys with each other, and decrypts them on servers.

use std::cmp::Reverse;
use std::sync::{Arc, PoisonError};

use cronclave_scheduler::state::key_ring::{KeyRing, KeyStep};

use super::authority::{Authority, derive};
use super::gossip_encryption::Seal;
use super::key_files::HeldKeys;
use super::node_keys::NodeKeys;
use super::{Stance, Trust, TrustError};

#[doc(hidden)]
impl Trust {
    /// Returns the first step of a rotation: to `key`, a value for `encrypt`, or to a random key.
    pub fn begin_rotation(&self, key: Option<&[u8]>) -> Result<KeyStep, TrustError> {
        let refuse = |text: &str| Err(TrustError::Unusable(text.to_owned()));
        let old = self.authority()?;
        if self.stance != Stance::Require {
            return refuse("this server accepts plain traffic: set encrypt-mode require first");
        }
        if key.is_none() && self.local()?.encrypt.is_some() {
            return refuse(
                "this server has the setting encrypt, and needs the new key there if it loses its \
                 disk: save the output of cronclave keygen in a file, and give that as --key-file",
            );
        }
        let new = Authority::of_key(key.unwrap_or(&rand::random::<[u8; 32]>()))?;
        let wrap = |with, key: &Authority| wrapper(with).close(&key.secret()).to_vec();
        let (forward, backward) = (wrap(&old, &new), wrap(&new, &old));
        Ok(KeyStep::Add { old: old.id(), new: new.id(), forward, backward })
    }

    /// Stores the keys of the ring, and works with those that it names.
    pub fn follow(&self, ring: &KeyRing) -> Result<(), TrustError> {
        let local = self.local()?;
        let _alone = self.changing.lock().unwrap_or_else(PoisonError::into_inner);
        let keys = self.keys();
        let Some(held) = &keys.held else { return Ok(()) };
        let Some(set) = ring.keys_for(held.set) else { return Ok(()) };
        let mut next = HeldKeys { set, all: held.all.clone() };
        if let ([.., old, new], Some(rotation)) = (ring.keys(), ring.rotation())
            && let (Ok(old), Err(_)) = (next.get(old.id), next.get(new.id))
        {
            next.all.extend(decrypt(old, &rotation.forward));
        }
        for [old, new] in ring.keys().array_windows().rev() {
            if let (Err(_), Ok(key)) = (next.get(old.id), next.get(new.id)) {
                next.all.extend(decrypt(key, &new.backward));
            }
        }
        // An accepted key that the ring lacks is newer than the log of this server.
        let position = |key| ring.keys().iter().position(|it| it.id == key);
        let rank = |key| position(key).or(set.accepts(key).then_some(usize::MAX));
        next.all.sort_by_key(|key| Reverse(rank(key.id())));
        // A server that has joined during a rotation learns the order of its keys only here.
        if set != held.set
            || next.all.iter().map(|it| it.id()).ne(held.all.iter().map(|it| it.id()))
        {
            let fresh =
                NodeKeys::of_holder(next.clone(), &local.others, (&local.name, local.role))?;
            local.dir.keep_keys(&next)?;
            self.set_keys(fresh);
            if set.also.is_none() {
                self.names.forget_key_holders();
            }
        }
        Ok(())
    }
}

fn wrapper(key: &Authority) -> Seal {
    Seal::of(derive(&key.secret(), "key ring"))
}

fn decrypt(with: &Authority, wrapped: &[u8]) -> Option<Arc<Authority>> {
    let secret = wrapper(with).open(wrapped)?;
    Authority::of_secret(secret[..].try_into().ok()?).ok().map(Arc::new)
}
