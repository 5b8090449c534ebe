//! Join tokens, certificates, and the commands that change them: [`TrustChange`].
//!
//! These are facts about credentials, never the credentials themselves. The shell verifies
//! signatures and describes what it has found as a [`Proof`]. The state decides whether that is
//! enough, and the shell signs the resulting [`Certificate`].

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::key_ring::{KeyId, KeyStep};
use crate::id::NodeName;
use crate::time::Wall;

/// How long the certificate of an agent is valid.
pub const CERTIFICATE_LIFETIME: Duration = Duration::from_secs(365 * 86_400);

/// The longest lifetime of a signed join token.
pub const SIGNED_TOKEN_LIFETIME: Duration = Duration::from_secs(366 * 86_400);

/// The most join tokens that have not expired.
pub const JOIN_TOKENS_MAX: usize = 10_000;

/// Returns when a certificate is renewed: after a third of its lifetime.
pub fn renewal_time(issued: Wall, expires: Wall) -> Wall {
    issued + expires.saturating_since(issued) / 3
}

/// Identifies a join token: the first bytes of its hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TokenId(pub u64);

impl TokenId {
    /// Returns the id of the token with this hash.
    pub fn of(hash: &[u8; 32]) -> Self {
        Self(u64::from_be_bytes(std::array::from_fn(|at| hash[at])))
    }
}

impl fmt::Display for TokenId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// What a join token allows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenTerms {
    /// Whether it admits servers instead of agents.
    pub is_for_servers: bool,
    /// The team of its agents.
    pub team: Option<String>,
    /// The creation time of the token. Tokens from before 0.6.0 do not say.
    pub created: Option<Wall>,
    /// The expiry of the token.
    pub expires: Option<Wall>,
    /// The most nodes that it admits.
    pub uses_max: Option<u32>,
    /// The key with which `cronclave init` has signed it. The cluster learns of such a token at its
    /// first use, and it ends with that key.
    pub signer: Option<KeyId>,
}

/// A join token, as the cluster stores it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenRecord {
    /// SHA-256 hash of its secret.
    pub hash: [u8; 32],
    /// The joins that the token allows.
    pub terms: TokenTerms,
    /// The number of nodes that it has admitted.
    pub uses: u32,
    /// Whether it was revoked.
    pub is_revoked: bool,
}

/// The newest certificate that a server has issued for a node name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Certificate {
    /// SHA-256 hash of the node's public key.
    pub public_key: [u8; 32],
    /// Whether the node is a server, which also gets the key of the cluster.
    pub is_server: bool,
    /// The team of the node.
    pub team: Option<String>,
    /// The token with which the node has joined, if the cluster knows it.
    pub token: Option<TokenId>,
    /// The key that signs it.
    pub signer: KeyId,
    /// The time of issue, in whole seconds. That is after any expulsion of the name.
    pub issued: Wall,
    /// The expiry of the certificate.
    pub expires: Wall,
}

/// The request of a node for a certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Enrolment {
    /// The name of the node.
    pub node: NodeName,
    /// SHA-256 hash of the public key for the certificate.
    pub public_key: [u8; 32],
    /// The token or certificate that the node has shown.
    pub proof: Proof,
    /// The key with which the server is going to sign.
    pub signer: KeyId,
    /// The lifetime of a new certificate.
    pub lifetime: Duration,
}

/// What a node has shown to a server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Proof {
    /// A join token.
    Token {
        /// SHA-256 hash of its secret.
        hash: [u8; 32],
        /// Its terms, if a key that the server accepts has signed them.
        signed: Option<TokenTerms>,
    },
    /// An agent's certificate for this name that has not expired, and the private key for it.
    Certificate {
        /// SHA-256 hash of its public key.
        public_key: [u8; 32],
        /// The key that has signed it; `None` if the server no longer accepts that.
        signer: Option<KeyId>,
        /// When it was issued; `None` if the agent has signed it with `encrypt`.
        issued: Option<Wall>,
        /// The team that it names.
        team: Option<String>,
        /// Whether the agent has ever started in this cluster. Otherwise its certificate keeps its
        /// dates, because the restore of a backup may yet bring its expulsion.
        is_member: bool,
    },
}

/// A change of join tokens, certificates or keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TrustChange {
    /// Creates the join token with this hash.
    CreateToken([u8; 32], TokenTerms),
    /// Revokes a join token. The nodes that it has admitted stay.
    RevokeToken {
        /// The token.
        id: TokenId,
        /// Also if the cluster does not know it: it may be signed, and still unused.
        is_forced: bool,
    },
    /// Records a new certificate.
    Enrol(Enrolment),
    /// Revokes all certificates of an agent, and the token with which it has joined. The time is
    /// that of the request, for certificates that the cluster has not recorded.
    Expel(NodeName, Wall),
    /// Takes a step of a rotation.
    Key(KeyStep),
}

impl fmt::Display for TrustChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::CreateToken(hash, terms) => {
                let role = if terms.is_for_servers { "servers" } else { "agents" };
                write!(f, "join token {} for {role}", TokenId::of(hash))?;
                terms.team.iter().try_for_each(|team| write!(f, " of team {team}"))
            }
            Self::RevokeToken { id, .. } => write!(f, "join token {id} revoked"),
            Self::Enrol(Enrolment { node, proof: Proof::Token { hash, .. }, .. }) => {
                write!(f, "node {node} joined with join token {}", TokenId::of(hash))
            }
            Self::Enrol(Enrolment { node, .. }) => write!(f, "certificate of {node} renewed"),
            Self::Expel(node, _) => write!(f, "node {node} expelled"),
            Self::Key(step) => step.fmt(f),
        }
    }
}

/// The reason why a [`TrustChange`] is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[non_exhaustive]
pub enum TrustRefusal {
    /// The token is neither recorded nor signed with an accepted key.
    #[error("the join token belongs to another cluster, or to a retired key: {NEW_TOKEN}")]
    UnknownToken,
    /// The token was revoked.
    #[error("the join token was revoked: {NEW_TOKEN}")]
    TokenRevoked,
    /// The token has expired.
    #[error("the join token has expired: {NEW_TOKEN}")]
    TokenExpired,
    /// The token has admitted as many nodes as it may.
    #[error("the join token is used up: {NEW_TOKEN}")]
    TokenUsedUp,
    /// The token or the certificate is from before the expulsion of the node.
    #[error("the node was expelled: delete trust in its data-dir, and give it a new join token")]
    Expelled,
    /// The certificate has a retired key, and is not the recorded one.
    #[error("the node has missed a rotation of the key: start it with a new join token")]
    KeyRetired,
    /// The team of a token does not exist.
    #[error("the team does not exist: create it with cronclave team set")]
    NoTeam,
    /// The cluster has as many tokens as it can.
    #[error("the cluster has {JOIN_TOKENS_MAX} join tokens, which is the maximum: revoke some")]
    TooManyTokens,
    /// The step is not the next one.
    #[error(
        "another rotation has begun, or the cluster has had this key: see cronclave key status"
    )]
    OutOfStep,
}

const NEW_TOKEN: &str = "run cronclave join-token create for a new one";
