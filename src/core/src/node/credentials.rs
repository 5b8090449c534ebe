//! The keys and the certificate of a node, as its driver and its peers know them: [`Credentials`].
//!
//! The driver holds the keys, and reports what it has stored. The node passes that on in its Hello,
//! and asks the driver for changes with a [`KeyTask`].

use std::fmt;
use std::sync::Arc;

use cronclave_scheduler::state::key_ring::{KeyRing, KeySet, KeyStep};
use serde::{Deserialize, Serialize};

use crate::time::Wall;

/// What a node has on its disk to prove its identity.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Credentials {
    /// Its keys; `None` without encryption, and with certificates of the operator.
    pub keys: Option<KeySet>,
    /// The time of issue of the node's certificate, if a server has issued it.
    pub issued: Option<Wall>,
    /// The earliest expiry of the node's certificates and authorities.
    pub expires: Option<Wall>,
    /// Whether a server has confirmed the certificate since this node started.
    pub is_confirmed: bool,
    /// Whether it has the setting `encrypt`. Versions before 0.7.0 do not say.
    #[serde(default)]
    pub has_encrypt: bool,
}

/// Work on keys for the driver. It needs no answer: the node asks again until it sees the effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub enum KeyTask {
    /// On an agent: store these peer addresses of servers. An agent that has missed a rotation
    /// cannot read the gossip.
    Remember(Vec<String>),
    /// On an agent: ask any server for a certificate and the present keys, these first.
    Renew(Vec<String>),
    /// On a server: decrypt and store the keys of this ring, and work with
    /// [those that it names](KeyRing::keys_for).
    Follow(Arc<KeyRing>),
    /// On the leader: write this step. Before a key is retired, give the secrets the new one.
    Take(KeyStep),
}

/// The reason why a rotation waits for a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyWait {
    /// The node is connected, and has not stored the last step yet.
    Storing,
    /// The node cannot change its keys while it runs.
    Unable,
    /// The node is a server that does not answer.
    ServerAway,
    /// The node is an agent that does not answer, and that only the old key identifies.
    AgentAway,
}

impl fmt::Display for KeyWait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Storing => "has not stored the keys yet",
            Self::Unable => "cannot change its key: upgrade it to 0.6.0 or later",
            Self::ServerAway => "does not answer: start it, or run cronclave raft remove-peer",
            Self::AgentAway => "does not answer: start it, or run cronclave node forget",
        })
    }
}

/// The end of a member's certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CertificateEnd {
    /// The expiry of the certificate or its authority.
    pub at: Wall,
    /// Whether the cluster renews it, and not the operator.
    pub is_automatic: bool,
}
