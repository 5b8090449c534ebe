//! Explains on both sides why two nodes cannot read each other's gossip: [`Mismatches`].
//!
//! A node that joins with a wrong key would otherwise get no answer at all. So a rejected datagram
//! is answered with a notice of two bytes. Notices prove nothing, and only lead to messages. They
//! are shorter than the datagrams that they answer, and are never answered themselves.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use cronclave_scheduler::state::key_ring::KeyId;

use super::gossip_encryption::{MARK, Seal};

/// Notices of a node with a key and of a node without one.
const HAS_KEY: &[u8] = &[MARK, 1];
const HAS_NO_KEY: &[u8] = &[MARK, 0];

/// Shorter datagrams are no gossip, whose header alone has this many bytes.
const GOSSIP_LEN_MIN: usize = 9;

/// How long a mismatch is remembered. It is logged once in this time.
const REMEMBERED: Duration = Duration::from_secs(60);

/// Number of senders that are remembered, so that forged ones cannot fill the log.
const SENDERS_MAX: usize = 16;

/// Recent mismatches by sender, each with the time at which it was logged, and with its
/// description until the sender is understood again.
#[derive(Debug, Default)]
pub(super) struct Mismatches {
    senders: Mutex<BTreeMap<SocketAddr, (Instant, Option<String>)>>,
    /// The last unknown key that an applicant has named. Agents that dial out send no gossip.
    asked_key: Mutex<Option<(Instant, KeyId)>>,
}

impl Mismatches {
    /// Records a rejected datagram, and returns the notice for its sender. `has_key` says whether
    /// this node has a key, and `encrypts` whether it sends with it.
    pub(super) fn record(
        &self,
        from: SocketAddr,
        bytes: &[u8],
        has_key: bool,
        encrypts: bool,
    ) -> Option<&'static [u8]> {
        let is_notice = bytes == HAS_KEY || bytes == HAS_NO_KEY;
        if !is_notice && bytes.len() < GOSSIP_LEN_MIN {
            return None;
        }
        let cause = if !has_key {
            "encrypts its traffic, but this node has no key: encrypt or join-token is missing here"
        } else if bytes == HAS_NO_KEY {
            "has no key, but this node encrypts its traffic: encrypt or join-token is missing there"
        } else if !Seal::is_closed(bytes) {
            "sends without encryption: it has no encrypt, or has encrypt-mode accept"
        } else if is_notice && !encrypts {
            "requires encryption, but this node has encrypt-mode accept"
        } else {
            "has another encryption key than this node"
        };
        let mut recent = self.senders.lock().unwrap_or_else(PoisonError::into_inner);
        recent.retain(|_, (at, _)| at.elapsed() < REMEMBERED);
        let text = format!("the node at {from} {cause}");
        if let Some((_, known)) = recent.get_mut(&from) {
            *known = Some(text);
        } else if recent.len() < SENDERS_MAX {
            tracing::warn!("{text}");
            recent.insert(from, (Instant::now(), Some(text)));
        }
        (!is_notice).then_some(if has_key { HAS_KEY } else { HAS_NO_KEY })
    }

    /// Records that a datagram of this sender was accepted.
    pub(super) fn resolve(&self, from: SocketAddr) {
        let mut recent = self.senders.lock().unwrap_or_else(PoisonError::into_inner);
        recent.entry(from).and_modify(|(_, text)| *text = None);
    }

    /// Records that a node has asked for a certificate with a key that this server lacks.
    pub(super) fn record_asked_key(&self, key: KeyId) {
        *self.asked_key.lock().unwrap_or_else(PoisonError::into_inner) =
            Some((Instant::now(), key));
    }

    /// Returns that key, if the request is recent.
    pub(super) fn asked_key(&self) -> Option<KeyId> {
        let (at, key) = (*self.asked_key.lock().unwrap_or_else(PoisonError::into_inner))?;
        (at.elapsed() < REMEMBERED).then_some(key)
    }

    /// Returns the description of each recent mismatch, by the address of the sender.
    pub(super) fn all(&self) -> BTreeMap<String, String> {
        let recent = self.senders.lock().unwrap_or_else(PoisonError::into_inner);
        let recent = recent.iter().filter(|(_, (at, _))| at.elapsed() < 2 * REMEMBERED);
        let addr = |it: &SocketAddr| SocketAddr::new(it.ip().to_canonical(), it.port()).to_string();
        recent.filter_map(|(from, (_, text))| Some((addr(from), text.clone()?))).collect()
    }

    /// Returns the description of the latest mismatch, if it is recent.
    pub(super) fn latest(&self) -> Option<String> {
        let recent = self.senders.lock().unwrap_or_else(PoisonError::into_inner);
        let (at, text) =
            recent.values().filter_map(|(at, text)| Some((at, text.as_ref()?))).max()?;
        // A lasting mismatch is recorded again with the first datagram after `REMEMBERED`.
        (at.elapsed() < 2 * REMEMBERED).then(|| text.clone())
    }
}
