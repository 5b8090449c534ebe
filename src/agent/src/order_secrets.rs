//! Encrypts the secrets in orders with the current key, while the cluster changes its key.
//!
//! Until `cronclave secret rekey`, the state has secrets with the old key. An agent that joins by
//! token gets only the current key of the server, and must not get the other: in the first step of
//! the change, that is the key which the holders of old tokens are to lose.

use cronclave_core::codec::frame::Lane;
use cronclave_core::codec::{decode, encode};
use cronclave_core::dispatch::message::Message as Dispatch;
use cronclave_core::node::io::Output;
use cronclave_core::node::message::{Envelope, Message};
use cronclave_net::trust::Vault;

/// Gives the secrets in the orders of a frame the current key of `vault`.
pub(super) fn use_current_key(vault: &Vault, output: &mut Output) {
    let Output::Send { lane: Lane::Control, payload, .. } = output else { return };
    let Ok(mut envelope) = decode::<Envelope>("envelope", payload) else { return };
    let mut has_changed = false;
    for message in &mut envelope.messages {
        let Message::Dispatch(Dispatch::Order(order)) = message else { continue };
        for (name, sealed) in &mut order.spec.secrets {
            if !vault.is_current(sealed)
                && let Some(secret) = vault.open(name, sealed)
            {
                *sealed = vault.close(name, &secret);
                has_changed = true;
            }
        }
    }
    if has_changed {
        *payload = encode(&envelope);
    }
}
