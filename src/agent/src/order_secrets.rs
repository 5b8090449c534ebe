//! Encrypts the secrets in orders with the key that agents have.
//!
//! The state has secrets with a key that agents who joined by token do not get: that for stored
//! secrets, or until `cronclave secret rekey` the old one of the cluster. An order travels in the
//! TLS session with its node, so no other node can read it, although all have the key for orders.

use cronclave_core::codec::encode;
use cronclave_core::codec::frame::Lane;
use cronclave_core::decoding::decode_envelope;
use cronclave_core::dispatch::message::Message as Dispatch;
use cronclave_core::node::io::Output;
use cronclave_core::node::message::Message;
use cronclave_net::trust::Vault;

/// Gives the secrets in the orders of a frame the key for orders.
pub(super) fn use_order_key(vault: &Vault, output: &mut Output) {
    let Output::Send { lane: Lane::Control, payload, .. } = output else { return };
    if !vault.may_need_order_key(payload) {
        return;
    }
    let Ok(mut envelope) = decode_envelope(payload) else { return };
    let mut has_changed = false;
    for message in &mut envelope.messages {
        let Message::Dispatch(Dispatch::Order(order)) = message else { continue };
        for (name, sealed) in &mut order.spec.secrets {
            if let Some(for_order) = vault.for_order(name, sealed) {
                *sealed = for_order;
                has_changed = true;
            }
        }
    }
    if has_changed {
        *payload = encode(&envelope);
    }
}
