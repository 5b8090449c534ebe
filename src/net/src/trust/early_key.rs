//! Lets a node join that has the new key of a rotation before the cluster uses it.
//!
//! In the first step all nodes still use the old key, and the rotation may wait for this very node.
//! So it asks a server for the old key. Both prove the new one, with which the log reveals the old
//! one anyway. The old key alone can neither ask nor answer. No leader is needed, because the node
//! may be missing from the quorum.

use std::sync::{Arc, PoisonError};

use cronclave_scheduler::state::key_ring::KeySet;
use cronclave_scheduler::state::trust::Proof;

use super::applicant::Application;
use super::authority::{Authority, Role};
use super::join_messages::{Ask, JoinGrant, NOT_NOW};
use super::key_files::HeldKeys;
use super::node_keys::NodeKeys;
use super::{Trust, TrustError};

#[doc(hidden)]
impl Trust {
    /// Returns whether this node has only the key in `encrypt`, and knows of no rotation.
    pub fn has_only_configured_key(&self) -> bool {
        let keys = self.keys().authorities();
        matches!((&keys[..], &self.local), ([key], Some(local)) if local.encrypt == Some(key.id()))
    }

    /// Takes the keys of a rotation that leads to this node's key: from the servers in its log, or
    /// from those at the peer addresses `more`.
    pub async fn join_rotation(&self, more: Vec<String>) -> Result<(), TrustError> {
        let (local, keys) = (self.local()?, self.keys());
        let (Some(tls), Some(new)) = (&keys.tls, keys.accepted.first()) else { return Ok(()) };
        let ask = Ask::for_old_key(local.name.as_str());
        let application = Application { config: tls.joining(), key: new.id(), ask };
        let servers = [self.names.server_addrs(), more].concat();
        let mut answer = local.apply(&application, &servers, &[]).await;
        // A server before 0.7.0 refuses, which does not speak for the others.
        for skipped in 1..servers.len() {
            if matches!(answer, Err(TrustError::Refused(_))) {
                answer = local.apply(&application, &servers[skipped..], &[]).await;
            }
        }
        let given = answer?;
        let _alone = self.changing.lock().unwrap_or_else(PoisonError::into_inner);
        // The node may have learned meanwhile that the old key is retired.
        let (Some(secret), true) = (given.secret, self.has_only_configured_key()) else {
            return Ok(());
        };
        let old = Arc::new(Authority::of_secret(secret)?);
        let set = KeySet { in_use: old.id(), also: Some(new.id()) };
        let held = HeldKeys { set, all: vec![Arc::clone(new), old] };
        if local.role == Role::Server {
            local.dir.keep_keys(&held)?;
        }
        self.set_keys(NodeKeys::of_holder(held, &local.others, (&local.name, local.role))?);
        Ok(())
    }
}

/// Returns the key in use for a node that has signed its own certificate with the next key.
pub(super) fn answer(keys: &NodeKeys, proof: &Proof) -> Result<JoinGrant, String> {
    let has_next = matches!(proof, Proof::Certificate { signer: Some(key), issued: None, .. }
        if keys.next() == Some(*key));
    match keys.accepted.first() {
        Some(old) if has_next => {
            Ok(JoinGrant { secret: Some(old.secret()), ..JoinGrant::default() })
        }
        Some(_) | None => Err(format!("{NOT_NOW}no rotation leads to the key of this node")),
    }
}
