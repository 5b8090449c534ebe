//! The keys that a cluster has had, and the steps from one to the next: [`KeyRing`].
//!
//! | after the step | nodes use | and also accept |
//! |---|---|---|
//! | [`Add`](KeyStep::Add) | the old key | the new key |
//! | [`Use`](KeyStep::Use) | the new key | the old key |
//! | [`Retire`](KeyStep::Retire) | the new key | |
//!
//! Nodes that are one step apart understand each other. So the leader takes a step when the nodes
//! have stored the one before. The state has no key in plain text: a server that has one key of the
//! ring decrypts its neighbours.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::time::Wall;

/// The most keys in a ring. TLS tries each as an issuer, and gives up after 100 signatures.
pub const KEYS_MAX: usize = 32;

/// Identifies a key: the first bytes of the fingerprint of its certificate authority.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct KeyId(pub u64);

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// The keys with which a node works.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeySet {
    /// The key with which it signs and encrypts.
    pub in_use: KeyId,
    /// The other key that it accepts during a rotation.
    pub also: Option<KeyId>,
}

impl KeySet {
    /// Returns whether a node with these keys accepts `key`.
    pub fn accepts(self, key: KeyId) -> bool {
        self.in_use == key || self.also == Some(key)
    }
}

/// A step of a rotation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyStep {
    /// Begins a rotation.
    Add {
        /// The key in use.
        old: KeyId,
        /// Its successor.
        new: KeyId,
        /// The new key, encrypted with the old one.
        forward: Vec<u8>,
        /// The old key, encrypted with the new one.
        backward: Vec<u8>,
    },
    /// Lets nodes use this new key.
    Use(KeyId),
    /// Ends the rotation, after which nodes reject this old key.
    Retire(KeyId),
}

impl fmt::Display for KeyStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Add { old, new, .. } => write!(f, "rotation from key {old} to key {new} begun"),
            Self::Use(key) => write!(f, "key {key} in use"),
            Self::Retire(key) => write!(f, "key {key} retired"),
        }
    }
}

/// A key of a [`KeyRing`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyRecord {
    /// Its id.
    pub id: KeyId,
    /// The time at which a rotation put the key into use.
    pub used_from: Option<Wall>,
    /// The time at which the key was retired.
    pub retired: Option<Wall>,
    /// The previous key, encrypted with this one.
    pub backward: Vec<u8>,
}

/// A rotation in progress, which leads to the last key of the ring.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rotation {
    /// The start of the rotation.
    pub begun: Wall,
    /// The new key, encrypted with the old one.
    pub forward: Vec<u8>,
}

/// The keys of a cluster. It is empty until the first rotation. See the [module](self).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyRing {
    keys: Vec<KeyRecord>,
    rotation: Option<Rotation>,
}

impl KeyRing {
    /// Returns the keys, oldest first.
    pub fn keys(&self) -> &[KeyRecord] {
        &self.keys
    }

    /// Returns the rotation in progress.
    pub fn rotation(&self) -> Option<&Rotation> {
        self.rotation.as_ref()
    }

    /// Returns whether a rotation has retired this key.
    pub fn is_retired(&self, key: KeyId) -> bool {
        self.keys.iter().any(|it| it.id == key && it.retired.is_some())
    }

    /// Returns the step that follows when the nodes have taken the last one.
    pub fn next_step(&self) -> Option<KeyStep> {
        let ([.., old, new], Some(_)) = (&self.keys[..], &self.rotation) else { return None };
        Some(if new.used_from.is_some() { KeyStep::Retire(old.id) } else { KeyStep::Use(new.id) })
    }

    /// Returns the keys that nodes should have after the last step.
    fn wanted(&self) -> Option<KeySet> {
        let [.., old, new] = &self.keys[..] else { return None };
        let (in_use, other) = if new.used_from.is_some() { (new, old) } else { (old, new) };
        Some(KeySet { in_use: in_use.id, also: self.rotation.is_some().then_some(other.id) })
    }

    /// Returns the keys that a server with `held` has to change to, or to keep. It never goes back,
    /// because its keys can be newer than its log. `None` if its key is not in the ring.
    pub fn keys_for(&self, held: KeySet) -> Option<KeySet> {
        let wanted = self.wanted()?;
        Some(if self.progress(held)? > self.progress(wanted)? { held } else { wanted })
    }

    /// Returns whether a node with these keys has taken the last step.
    pub fn is_followed_by(&self, held: KeySet) -> bool {
        self.keys_for(held) == Some(held)
    }

    /// Returns a value that grows with each step.
    fn progress(&self, keys: KeySet) -> Option<(usize, i8)> {
        let at = self.position(keys.in_use)?;
        let is_older = |key| self.position(key).is_some_and(|other| other < at);
        Some((at, keys.also.map_or(0, |key| if is_older(key) { -1 } else { 1 })))
    }

    fn position(&self, key: KeyId) -> Option<usize> {
        self.keys.iter().position(|it| it.id == key)
    }

    /// Returns the ring after a step; `None` if that cannot be the next one.
    pub(super) fn after(&self, step: &KeyStep, now: Wall) -> Option<Self> {
        let Self { mut keys, mut rotation } = self.clone();
        let record = |id, backward| KeyRecord { id, used_from: None, retired: None, backward };
        match step {
            KeyStep::Add { old, new, forward, backward } => {
                if old == new || self.position(*new).is_some() {
                    return None;
                }
                // This is the first rotation, or the operator has changed `encrypt` since the last.
                if self.position(*old).is_none() {
                    keys.iter_mut().for_each(|it| it.retired = it.retired.or(Some(now)));
                    keys.push(record(*old, Vec::new()));
                } else if rotation.is_some() || self.is_retired(*old) {
                    return None;
                }
                keys.push(record(*new, backward.clone()));
                keys.drain(..keys.len().saturating_sub(KEYS_MAX));
                rotation = Some(Rotation { begun: now, forward: forward.clone() });
            }
            _ if self.next_step().as_ref() != Some(step) => return None,
            KeyStep::Use(key) => keys[self.position(*key)?].used_from = Some(now),
            KeyStep::Retire(key) => {
                (keys[self.position(*key)?].retired, rotation) = (Some(now), None);
            }
        }
        Some(Self { keys, rotation })
    }
}
