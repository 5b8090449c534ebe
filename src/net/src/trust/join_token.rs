//! The text with which a new node is admitted: [`JoinToken`].
//!
//! A token has addresses of servers, the fingerprint of the cluster's CA, and a secret. That is
//! random if the cluster has created the token and stored its hash. `cronclave init` needs no
//! running cluster: its secret is the CA's signature of role, team and expiry.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use cronclave_core::codec;
use cronclave_core::time::Wall;
use cronclave_scheduler::state::key_ring::KeyId;
use cronclave_scheduler::state::trust::{SIGNED_TOKEN_LIFETIME, TokenId, TokenTerms};
use serde::{Deserialize, Serialize};

use super::authority::{Authority, Role, sha256};
use super::now;

/// Prefix of every token.
const PREFIX: &str = "cronclave_join_";

/// Role that the holder of a token may have, and its expiry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Grant {
    pub(super) role: Role,
    /// Seconds since 1970.
    expires: i64,
    /// Microseconds since 1970 at its creation. Versions before 0.6.0 have a random number.
    number: u64,
}

impl Grant {
    /// Returns the bytes that are signed. Without a team they are those of older versions, which
    /// therefore reject a token with one.
    pub(super) fn signed(&self, team: Option<&str>) -> bytes::Bytes {
        team.map_or_else(|| codec::encode(self), |team| codec::encode(&(self, team)))
    }

    /// Returns whether only the state of the cluster can verify the token.
    pub(super) fn is_stored(&self) -> bool {
        self.expires == 0
    }

    /// Returns what a token allows that `signer` has signed.
    pub(super) fn terms(&self, team: Option<String>, signer: KeyId) -> TokenTerms {
        let expires = Wall::from_secs(self.expires);
        let created = i64::try_from(self.number).ok().map(Wall::from_micros);
        TokenTerms {
            is_for_servers: self.role == Role::Server,
            team,
            created: created.filter(|it| (expires - SIGNED_TOKEN_LIFETIME..=expires).contains(it)),
            expires: Some(expires),
            uses_max: None,
            signer: Some(signer),
        }
    }
}

/// Token with which a new node is admitted.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinToken {
    /// Address where the server accepts peers, `host:port`.
    pub server: String,
    /// Address of its gossip, `host:port`.
    pub gossip: String,
    pub(super) fingerprint: [u8; 32],
    pub(super) grant: Grant,
    pub(super) tag: [u8; 32],
    #[serde(default, rename = "team@2")]
    team: Option<String>,
    /// The other servers.
    #[serde(default, rename = "others@2")]
    others: Vec<ServerAddrs>,
}

/// Addresses of a server for new nodes, `host:port` each.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerAddrs {
    /// Where it accepts peers.
    pub peers: String,
    /// Where it receives gossip.
    pub gossip: String,
}

/// Error for a text that is not a join token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the output of cronclave join-token create or cronclave init, which begins with {PREFIX}")]
pub struct TokenError;

impl JoinToken {
    /// Creates a token for nodes with this role, valid for this time.
    pub fn issue(
        authority: &Authority,
        addrs: ServerAddrs,
        role: Role,
        valid_for: Duration,
    ) -> Self {
        let secs = i64::try_from(valid_for.as_secs()).unwrap_or(i64::MAX);
        let created = now();
        let expires = created.as_secs().saturating_add(secs);
        let grant = Grant { role, expires, number: created.as_micros().unsigned_abs() };
        let tag = authority.sign(&grant.signed(None));
        let ServerAddrs { peers: server, gossip } = addrs;
        Self {
            server,
            gossip,
            fingerprint: authority.fingerprint(),
            grant,
            tag,
            team: None,
            others: Vec::new(),
        }
    }

    /// Creates a token for agents of a team, valid for this time.
    pub fn issue_for_team(
        authority: &Authority,
        addrs: ServerAddrs,
        team: &str,
        valid_for: Duration,
    ) -> Self {
        let token = Self::issue(authority, addrs, Role::Agent, valid_for);
        let tag = authority.sign(&token.grant.signed(Some(team)));
        Self { tag, team: Some(team.to_owned()), ..token }
    }

    /// Creates a token that is valid once the cluster has stored its [hash](Self::hash). `None`
    /// without servers.
    #[doc(hidden)]
    pub fn draw(
        authority: &Authority,
        servers: &[ServerAddrs],
        terms: &TokenTerms,
    ) -> Option<Self> {
        let (first, others) = servers.split_first()?;
        let role = if terms.is_for_servers { Role::Server } else { Role::Agent };
        let token = Self::issue(authority, first.clone(), role, Duration::ZERO);
        let grant = Grant { role, expires: 0, number: 0 };
        Some(Self {
            grant,
            tag: rand::random(),
            team: terms.team.clone(),
            others: others.to_vec(),
            ..token
        })
    }

    /// Returns the hash of its secret.
    #[doc(hidden)]
    pub fn hash(&self) -> [u8; 32] {
        sha256(&self.tag)
    }

    /// Returns the id by which the cluster lists it.
    #[doc(hidden)]
    pub fn id(&self) -> TokenId {
        TokenId::of(&self.hash())
    }

    /// Returns the servers that it names.
    #[doc(hidden)]
    pub fn servers(&self) -> impl Iterator<Item = ServerAddrs> {
        let first = ServerAddrs { peers: self.server.clone(), gossip: self.gossip.clone() };
        [first].into_iter().chain(self.others.iter().cloned())
    }

    pub(super) fn team(&self) -> Option<&str> {
        self.team.as_deref()
    }

    /// Returns the role that its holder may have.
    pub fn role(&self) -> Role {
        self.grant.role
    }
}

impl fmt::Debug for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut shown = f.debug_struct("JoinToken");
        shown.field("server", &self.server).field("role", &self.role()).finish_non_exhaustive()
    }
}

impl fmt::Display for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}{}", URL_SAFE_NO_PAD.encode(codec::encode(self)))
    }
}

impl FromStr for JoinToken {
    type Err = TokenError;

    fn from_str(text: &str) -> Result<Self, TokenError> {
        let text =
            text.trim_start_matches('\u{feff}').trim().strip_prefix(PREFIX).ok_or(TokenError)?;
        let bytes = URL_SAFE_NO_PAD.decode(text).map_err(|_| TokenError)?;
        codec::decode("join token", &bytes).map_err(|_| TokenError)
    }
}
