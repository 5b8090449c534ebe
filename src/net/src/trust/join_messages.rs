//! The request for a certificate, and its answer: [`Ask`], [`JoinGrant`].

use std::time::Duration;

use cronclave_core::codec;
use cronclave_scheduler::state::key_ring::KeySet;
use cronclave_scheduler::state::trust::TrustRefusal;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use super::join_token::{Grant, JoinToken};

/// Timeout for admitting a node, on both sides.
pub(super) const PATIENCE: Duration = Duration::from_secs(10);

/// Begins the answer of a server that has not decided.
pub(super) const NOT_NOW: &str = "try again: ";

/// Returns whether the error of a server begins with [`NOT_NOW`]. Released versions send errors as
/// texts, so this text is part of the protocol.
pub(super) fn is_undecided(error: &str) -> bool {
    error.starts_with(NOT_NOW)
}

/// Returns whether the error of a server is [`TrustRefusal::KeyRetired`], whose text is part of the
/// protocol for the same reason as in [`is_undecided`].
pub(super) fn is_key_retired(error: &str) -> bool {
    error.ends_with(&TrustRefusal::KeyRetired.to_string())
}

/// Largest message of either side, in bytes.
const LEN_MAX: usize = 16 << 10;

/// Request of a node for a certificate.
#[derive(Serialize, Deserialize)]
pub(super) struct Ask {
    /// Content of a join token and its secret. Without them, the node has shown its old
    /// certificate.
    pub(super) grant: Option<(Grant, [u8; 32])>,
    pub(super) name: String,
    /// Its public key in the format of certificates (`SubjectPublicKeyInfo`).
    pub(super) key: Vec<u8>,
    /// The team in the join token.
    #[serde(default, rename = "team@2")]
    pub(super) team: Option<String>,
}

impl Ask {
    pub(super) fn new(token: Option<&JoinToken>, name: &str, key: Vec<u8>) -> Self {
        let team = token.and_then(JoinToken::team).map(str::to_owned);
        Self { grant: token.map(|it| (it.grant, it.tag)), name: name.to_owned(), key, team }
    }

    /// Returns a request for the old key of a rotation. It has no public key, so versions before
    /// 0.7.0 reject it.
    pub(super) fn for_old_key(name: &str) -> Self {
        Self::new(None, name, Vec::new())
    }

    pub(super) fn is_for_old_key(&self) -> bool {
        self.grant.is_none() && self.key.is_empty()
    }
}

/// Answer to an admitted node.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct JoinGrant {
    pub(super) cert: Vec<u8>,
    pub(super) authority: Vec<u8>,
    pub(super) gossip: [u8; 32],
    /// Secret of the cluster, for servers only.
    pub(super) secret: Option<[u8; 32]>,
    #[serde(default, rename = "set@2")]
    pub(super) set: Option<KeySet>,
    /// The other keys that the server accepts: that of a rotation, then those of `encrypt-also`.
    #[serde(default, rename = "also@2")]
    pub(super) also: Vec<OtherKey>,
    /// Whether the node should ask again, because the cluster's level has no certificates yet.
    #[serde(default, rename = "is_unrecorded@2")]
    pub(super) is_unrecorded: bool,
}

/// The same fields as in [`JoinGrant`], for another key.
#[derive(Serialize, Deserialize)]
pub(super) struct OtherKey {
    pub(super) authority: Vec<u8>,
    pub(super) gossip: [u8; 32],
    pub(super) secret: Option<[u8; 32]>,
}

pub(super) async fn say(
    stream: &mut (impl AsyncWrite + Unpin),
    value: &impl Serialize,
) -> Result<(), String> {
    let bytes = codec::encode(value);
    let len = u32::try_from(bytes.len()).map_err(|error| error.to_string())?;
    let all = [&len.to_le_bytes()[..], &bytes].concat();
    stream.write_all(&all).await.map_err(|error| error.to_string())?;
    stream.flush().await.map_err(|error| error.to_string())
}

pub(super) async fn hear<T: DeserializeOwned>(
    stream: &mut (impl AsyncRead + Unpin),
) -> Result<T, String> {
    let len = stream.read_u32_le().await.map_err(|error| error.to_string())?;
    let len = usize::try_from(len).unwrap_or(usize::MAX);
    if len > LEN_MAX {
        return Err(format!(
            "the other node announces {len} bytes, but at most {LEN_MAX} are allowed"
        ));
    }
    let mut bytes = vec![0; len];
    stream.read_exact(&mut bytes).await.map_err(|error| error.to_string())?;
    codec::decode("answer of the other node", &bytes).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tunnel::PASS_UPGRADE;

    #[test]
    fn texts_that_other_versions_read_are_unchanged() {
        assert_eq!(NOT_NOW, "try again: ");
        assert_eq!(PASS_UPGRADE, "pass the headers Upgrade");
        let retired = "the node has missed a rotation of the key: start it with a new join token";
        assert_eq!(TrustRefusal::KeyRetired.to_string(), retired);
        assert!(is_key_retired(&format!("s1:6868: {retired}")) && !is_undecided(retired));
    }
}
