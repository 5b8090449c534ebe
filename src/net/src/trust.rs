//! Keys and certificates with which nodes prove their identity to each other: [`Trust`].
//!
//! Peers use TLS 1.3, and each side shows a certificate of the cluster's own certificate authority
//! (CA). The key of the CA is derived from one secret that every server has, so any server can
//! sign. Gossip is encrypted with another key derived from the same secret. Who gets a certificate,
//! and when keys change, is decided by the replicated state and the node.
//!
//! | a node with | can |
//! |---|---|
//! | the secret (`encrypt`, or a server that was admitted) | issue certificates: act as any node |
//! | a certificate from a server (an agent that was admitted) | act as the agent that it names |
//! | your certificate (`tls-cert-file`) | act as any node; with `tls-names` only as the named one |
//!
//! A cluster without encryption can switch to it without downtime: see [`Stance`].
//!
//! | module | contents |
//! |---|---|
//! | `authority`, `node_keys`, `key_files` | keys: how they are derived, held and stored |
//! | `join_token`, `join_messages`, `applicant`, `issuer` | how a node gets its certificate |
//! | `rotation`, `early_key` | how a node gets the other key of a rotation |
//! | `replaced_nodes` | how a replaced cluster with an older key finds its successor |
//! | the others | what keys protect: sessions, gossip, secrets, names |

mod applicant;
mod authority;
mod early_key;
mod fuzzing;
mod gossip_encryption;
mod https;
mod issuer;
mod join_messages;
mod join_token;
mod key_files;
mod key_mismatch;
mod node_keys;
mod node_names;
mod peer_stream;
mod peer_tls;
mod replaced_nodes;
mod rotation;
mod secret_encryption;

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::{Arc, Mutex, OnceLock, PoisonError, RwLock};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use cronclave_core::consensus::Peer;
use cronclave_core::executors::redact::Redacted;
use cronclave_core::id::{NodeId, NodeName};
use cronclave_core::jobs::access::Access;
use cronclave_core::node::credentials::Credentials;
use cronclave_core::node::io::Identity;
use cronclave_core::state::level::Level;
use cronclave_core::time::Wall;
use cronclave_formats::setting_values::UnknownValue;
use cronclave_handle::client::Client;
use cronclave_scheduler::state::key_ring::KeyId;
use cronclave_scheduler::state::trust::CERTIFICATE_LIFETIME;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use tokio::sync::watch;

use self::authority::NEVER;
pub use self::authority::{Authority, Role};
#[doc(hidden)]
pub use self::fuzzing::fuzz_stranger;
pub use self::gossip_encryption::{SEAL_LEN, Seal};
#[doc(hidden)]
pub use self::https::ClusterCert;
pub use self::issuer::fuzzing::fuzz_join;
pub use self::join_token::{JoinToken, ServerAddrs, TokenError};
use self::key_files::KeyFiles;
pub use self::key_files::{joined_at, key_in_use};
use self::key_mismatch::Mismatches;
use self::node_keys::{NodeKeys, read_tls};
use self::node_names::NodeNames;
pub(crate) use self::peer_stream::{Caller, HANDSHAKE, Wire};
use self::peer_tls::Tls;
use self::replaced_nodes::ReplacedNodes;
pub use self::secret_encryption::Vault;
use crate::tunnel::Dialer;

/// Directory in the data directory with the files that a node received when it was admitted.
pub const TRUST_DIR: &str = "trust";

const SECRET_FILE: &str = "secret";
const CERT_FILE: &str = "node.pem";
const KEY_FILE: &str = "node.key";
const CA_FILE: &str = "ca.pem";

/// Stages in which a cluster switches to encryption: first all nodes accept, then all send, then
/// all require it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Stance {
    /// Sends unencrypted, and accepts both.
    Accept,
    /// Sends encrypted, and accepts both.
    Send,
    /// Sends encrypted, and accepts nothing else.
    #[default]
    Require,
}

impl FromStr for Stance {
    type Err = UnknownValue;

    fn from_str(text: &str) -> Result<Self, UnknownValue> {
        match text {
            "accept" => Ok(Self::Accept),
            "send" => Ok(Self::Send),
            "require" => Ok(Self::Require),
            _ => Err(UnknownValue("accept, send, require")),
        }
    }
}

/// Sources of a node's keys and certificates, as its operator has set them.
#[derive(Clone, Default)]
pub struct TrustConfig {
    /// The key that all nodes share (`encrypt`).
    pub key: Option<Vec<u8>>,
    /// The operator's own certificate, its key, and the CA of all nodes: PEM files.
    pub files: Option<TrustFiles>,
    /// Token with which a new node is admitted.
    pub join_token: Option<JoinToken>,
    /// Stage of the switch to encryption.
    pub stance: Stance,
}

impl fmt::Debug for TrustConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut shown = f.debug_struct("TrustConfig");
        shown.field("key", &self.key.as_ref().map(|_| Redacted)).field("files", &self.files);
        shown.field("join_token", &self.join_token).field("stance", &self.stance).finish()
    }
}

/// A key that a node accepts but does not use itself (`encrypt-also`).
#[derive(Clone)]
pub struct SecondKey(pub Vec<u8>);

impl SecondKey {
    /// Returns the CAs that the key can stand for: it is a value of `encrypt`, or the secret that
    /// `cronclave init` has stored.
    fn authorities(&self) -> Result<Vec<Arc<Authority>>, TrustError> {
        let stored = <[u8; 32]>::try_from(self.0.as_slice()).ok().map(Authority::of_secret);
        std::iter::once(Authority::of_key(&self.0))
            .chain(stored)
            .map(|it| it.map(Arc::new))
            .collect()
    }
}

impl fmt::Debug for SecondKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("SecondKey").field(&Redacted).finish()
    }
}

/// See [`TrustConfig::files`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TrustFiles {
    /// The certificate, with the intermediate ones between it and the CA.
    pub cert: PathBuf,
    /// Its key.
    pub key: PathBuf,
    /// Certificates of the trusted CAs.
    pub ca: PathBuf,
    /// Whether the names in these certificates are checked.
    pub names: Names,
}

impl TrustFiles {
    /// Returns the files in this directory, which a server has issued for this node.
    fn given(dir: &Path) -> Self {
        let [cert, key, ca] = [CERT_FILE, KEY_FILE, CA_FILE].map(|name| dir.join(name));
        Self { cert, key, ca, names: Names::Given }
    }
}

/// Whether a certificate is valid only for the node that it names.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Names {
    /// No: a node with any valid certificate may act as any node.
    #[default]
    None,
    /// Yes, and the CA is the cluster's own.
    Given,
    /// Yes, and the CA is the operator's.
    Own,
}

/// Reason why a node cannot prove its identity.
#[derive(Debug, thiserror::Error)]
pub enum TrustError {
    /// A file cannot be read or written.
    #[error("{}: {error}", path.display())]
    File {
        /// Path of the file.
        path: PathBuf,
        /// Cause.
        error: io::Error,
    },
    /// Keys or certificates cannot be used.
    #[error("{0}")]
    Unusable(String),
    /// No server has admitted the node.
    #[error("the node was not allowed to join: {0}")]
    Refused(String),
    /// No server has decided about the node. A later attempt may succeed.
    #[error("no server can issue a certificate now: {0}")]
    Unavailable(String),
}

fn unusable(what: &str) -> impl Fn(&dyn fmt::Display) -> TrustError + '_ {
    move |error| TrustError::Unusable(format!("{what}: {error}"))
}

fn at(path: &Path) -> impl Fn(io::Error) -> TrustError + '_ {
    move |error| TrustError::File { path: path.to_owned(), error }
}

/// What a node proves to its peers, and demands from them. By default nothing.
#[derive(Debug, Default)]
pub struct Trust {
    stance: Stance,
    local: Option<Local>,
    keys: RwLock<Arc<NodeKeys>>,
    /// Held while new keys are made from the present ones, and stored.
    changing: Mutex<()>,
    credentials: watch::Sender<Credentials>,
    /// The node whose state decides about applicants. Without one, their signatures decide.
    node: OnceLock<Client>,
    mismatches: Mismatches,
    replaced_nodes: ReplacedNodes,
    vault: Option<Vault>,
    /// Tokens and roles of the cluster, which also say whose certificates are no longer accepted.
    access: RwLock<Arc<Access>>,
    names: NodeNames,
}

/// This node, and its settings.
#[derive(Debug)]
struct Local {
    name: NodeName,
    role: Role,
    dir: KeyFiles,
    /// The key in `encrypt`, and those that `encrypt-also` can stand for.
    encrypt: Option<KeyId>,
    others: Vec<Arc<Authority>>,
    token: Option<JoinToken>,
    /// The way to the servers, on an agent that only dials out.
    dialer: Option<Arc<Dialer>>,
}

impl Local {
    /// Returns the keys in the settings and on the disk. `key` is that of `encrypt`.
    fn load(
        &self,
        files: Option<&TrustFiles>,
        key: Option<Authority>,
    ) -> Result<NodeKeys, TrustError> {
        let Self { name, role, dir, others, .. } = self;
        if let Some(files) = files {
            let keys = Vec::from_iter(key.map(Arc::new).into_iter().chain(others.clone()));
            let keys = NodeKeys::of_operator(files, &keys)?;
            let own = keys.tls.as_ref().map_or(Ok(None), |tls| tls.own());
            let own = own.map_err(|wrong| unusable("tls-cert-file")(&wrong))?;
            let other =
                own.filter(|own| own.name != *name || own.is_server != (*role == Role::Server));
            return other
                .map_or(Ok(keys), |own| Err(TrustError::Unusable(misnamed(&own, name, *role))));
        }
        // Before 0.6.0, `cronclave init` on the machine of an agent has left a secret there.
        let joins = *role == Role::Agent && (self.token.is_some() || dir.has_certificate());
        let key = if key.is_some() || joins { key } else { dir.secret()? };
        match key {
            Some(key) if *role == Role::Server || dir.given()?.replaces != Some(key.id()) => {
                NodeKeys::of_holder(dir.successors(key)?, others, (name, *role))
            }
            _ if dir.has_certificate() => NodeKeys::of_given(dir),
            _ => Ok(NodeKeys::default()),
        }
    }
}

impl Trust {
    /// Loads the keys and certificates from `config` and the data directory. A node that has only a
    /// join token asks a server to admit it.
    ///
    /// # Errors
    /// If a file or a key cannot be used, or no server admits the node.
    pub async fn open(
        config: &TrustConfig,
        data_dir: &Path,
        (name, role): (&NodeName, Role),
    ) -> Result<Self, TrustError> {
        Self::open_with(config, None, data_dir, name, role).await
    }

    /// Like [`Trust::open`], for a node that also accepts a `second` key.
    pub async fn open_with(
        config: &TrustConfig,
        second: Option<&SecondKey>,
        data_dir: &Path,
        name: &NodeName,
        role: Role,
    ) -> Result<Self, TrustError> {
        Self::open_through(None, config, second, data_dir, name, role).await
    }

    /// Like [`Trust::open_with`]. With a `dialer`, the node asks for certificates through it, and
    /// has to have one.
    #[doc(hidden)]
    pub async fn open_through(
        dialer: Option<Arc<Dialer>>,
        config: &TrustConfig,
        second: Option<&SecondKey>,
        data_dir: &Path,
        name: &NodeName,
        role: Role,
    ) -> Result<Self, TrustError> {
        Self::open_near(&[], dialer, (config, second), data_dir, (name, role)).await
    }

    /// Like [`Trust::open_through`]. A new node asks at `hosts` if its token's servers are gone.
    #[doc(hidden)]
    pub async fn open_near(
        hosts: &[String],
        dialer: Option<Arc<Dialer>>,
        (config, second): (&TrustConfig, Option<&SecondKey>),
        data_dir: &Path,
        (name, role): (&NodeName, Role),
    ) -> Result<Self, TrustError> {
        let key = config.key.as_deref().map(Authority::of_key).transpose()?;
        let local = Local {
            name: name.clone(),
            role,
            dir: KeyFiles::of(data_dir),
            encrypt: key.as_ref().map(Authority::id),
            others: second.map(SecondKey::authorities).transpose()?.unwrap_or_default(),
            token: config.join_token.clone(),
            dialer,
        };
        local.dir.repair();
        let mut keys = local.load(config.files.as_ref(), key)?;
        if let (None, Some(token)) = (&keys.tls, &local.token) {
            local.join(token, hosts).await?;
            keys = local.load(None, None)?;
        }
        if local.dialer.is_some() && keys.tls.is_none() {
            let text = "connect is set, but this agent has no key with which it can prove its \
                        name: set join-token to a token from cronclave join-token create";
            return Err(TrustError::Unusable(text.to_owned()));
        }
        if second.is_some() && config.key.is_none() && keys.held.is_none() {
            let text = "encrypt-also is set, but encrypt is not: set it to the key in use";
            return Err(TrustError::Unusable(text.to_owned()));
        }
        if keys.set.zip(local.encrypt).is_some_and(|(set, key)| !set.accepts(key)) {
            tracing::warn!(
                "encrypt is a retired key: update it, or this node cannot start on an empty disk"
            );
        }
        let (stance, vault) = (config.stance, keys.vault.clone());
        let trust = Self { stance, vault, local: Some(local), ..Self::default() };
        trust.set_keys(keys);
        trust.check_team(config).map(|()| trust)
    }

    fn local(&self) -> Result<&Local, TrustError> {
        self.local.as_ref().ok_or_else(|| TrustError::Unusable("this node has no keys".to_owned()))
    }

    fn keys(&self) -> Arc<NodeKeys> {
        Arc::clone(&self.keys.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Works with other keys from now on. Open sessions stay.
    fn set_keys(&self, keys: NodeKeys) {
        if let Some((_, set)) = self.keys().set.zip(keys.set).filter(|(old, new)| old != new) {
            let also = set.also.map(tracing::field::display);
            tracing::info!(in_use = %set.in_use, also, "the keys of this node have changed");
        }
        self.vault.iter().zip(&keys.vault).for_each(|(vault, new)| vault.change_to(new));
        let has_encrypt = self.local.as_ref().is_some_and(|it| it.encrypt.is_some());
        let credentials = Credentials { has_encrypt, ..keys.credentials() };
        *self.keys.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(keys);
        self.credentials.send_replace(credentials);
    }

    /// Lets the state of `node` decide about applicants. Returns what that node has to know of its
    /// credentials, now and after each change.
    #[doc(hidden)]
    pub fn attach(&self, node: Client) -> watch::Receiver<Credentials> {
        self.node.get_or_init(|| node);
        self.credentials.subscribe()
    }

    /// Returns the key with which this node issues certificates.
    #[doc(hidden)]
    pub fn authority(&self) -> Result<Arc<Authority>, TrustError> {
        let text = match self.is_there() {
            true => {
                "the nodes have certificates of your own authority (tls-cert-file): see keys.md"
            }
            false => "the nodes of this cluster have no key: set encrypt first, see security.md",
        };
        self.keys().accepted.first().cloned().ok_or_else(|| TrustError::Unusable(text.to_owned()))
    }

    /// Checks that a join token for a team was not passed over, because the node had other keys.
    fn check_team(&self, config: &TrustConfig) -> Result<(), TrustError> {
        let Some(team) = config.join_token.as_ref().and_then(JoinToken::team) else {
            return Ok(());
        };
        let own = self.tls().and_then(|tls| tls.own().ok().flatten());
        if own.is_some_and(|own| own.team.as_deref() == Some(team)) {
            return Ok(());
        }
        Err(TrustError::Unusable(format!(
            "the join token is for the team {team}, but this node has other keys: remove encrypt \
             and tls-cert-file from its settings, and trust from its data-dir"
        )))
    }

    /// Takes over the level and the servers of the cluster.
    pub fn learn_cluster(&self, level: Option<Level>, servers: &Arc<BTreeMap<NodeId, Peer>>) {
        self.names.learn_servers(servers);
        if let Some(vault) = self.vault.as_ref().filter(|_| level >= Some(Level::TEAMS)) {
            vault.use_stored_key();
        }
    }

    /// Returns whether other nodes can connect without a proof of their names.
    pub fn accepts_any_name(&self) -> bool {
        let is_unchecked =
            self.keys().files.as_ref().is_some_and(|files| files.names == Names::None);
        !self.is_there() || is_unchecked || self.stance != Stance::Require
    }

    /// Returns agents that have connected with a certificate that they have issued themselves.
    pub fn key_holders(&self) -> Vec<NodeName> {
        self.names.key_holders()
    }

    /// Returns whether an agent has connected with a certificate that it has got for a join token.
    pub fn has_token_agents(&self) -> bool {
        self.keys().held.is_some() && self.names.has_token_agents()
    }

    fn access(&self) -> Arc<Access> {
        Arc::clone(&self.access.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Whether this node uses certificates at all.
    pub fn is_there(&self) -> bool {
        self.tls().is_some()
    }

    /// Takes over the tokens and roles of the cluster.
    pub fn learn(&self, access: &Arc<Access>) {
        *self.access.write().unwrap_or_else(PoisonError::into_inner) = Arc::clone(access);
    }

    /// Whether the certificate of a node is still accepted.
    pub(crate) fn believes(&self, identity: &Identity) -> bool {
        let access = self.access.read().unwrap_or_else(PoisonError::into_inner);
        !identity.issued.is_some_and(|issued| access.refuses(&identity.name, issued))
    }

    /// Whether a server of the cluster accepts peers at this address.
    pub(crate) fn is_server_addr(&self, addr: &str) -> bool {
        self.names.is_server_addr(addr)
    }

    /// Returns the key that encrypts the secrets of jobs, if the nodes share one.
    pub fn vault(&self) -> Option<&Vault> {
        self.vault.as_ref()
    }

    /// Whether gossip is encrypted.
    pub fn seals(&self) -> bool {
        !self.keys().seals.is_empty()
    }

    /// Returns the effect of a setting that is meant only for a change of the encryption, and the
    /// next step of that change.
    pub fn unfinished_step(&self) -> Option<(&'static str, &'static str)> {
        match self.stance {
            _ if !self.is_there() => None,
            Stance::Accept => Some((
                "sends and accepts plain traffic, because encrypt-mode is accept",
                "when all nodes have the key, restart each with encrypt-mode send, then require",
            )),
            Stance::Send => Some((
                "accepts plain traffic from anybody, because encrypt-mode is send",
                "when no node has accept any more, restart each with encrypt-mode require",
            )),
            Stance::Require if self.local.as_ref().is_none_or(|it| it.others.is_empty()) => None,
            Stance::Require => Some((
                "accepts a second key, because encrypt-also is set",
                "when encrypt is the new key on all nodes, run cronclave secret rekey, and restart \
                 each without encrypt-also",
            )),
        }
    }

    /// Describes a node that recently could not talk to this one because of their keys.
    pub fn mismatch(&self) -> Option<String> {
        self.mismatches.latest().or_else(|| {
            let key = self.mismatches.asked_key().filter(|it| !self.keys().accepts(*it))?;
            Some(format!("a node that asks to join has another encryption key, with the id {key}"))
        })
    }

    /// Describes each such node, by its gossip address.
    #[doc(hidden)]
    pub fn mismatches(&self) -> BTreeMap<String, String> {
        self.mismatches.all()
    }

    /// Records that a datagram was accepted, which ends a mismatch with its sender.
    pub(crate) fn understood(&self, from: SocketAddr) {
        self.mismatches.resolve(from);
    }

    /// Records a datagram that was dropped, and returns the answer that tells its sender why.
    pub(crate) fn explain_drop(&self, from: SocketAddr, bytes: &[u8]) -> Option<&'static [u8]> {
        self.mismatches.record(from, bytes, self.seals(), self.stance != Stance::Accept)
    }

    /// Reads certificate files again. Open sessions keep the old certificates.
    ///
    /// # Errors
    /// If they cannot be used. The old ones stay in use then.
    pub fn reload(&self) -> Result<(), TrustError> {
        let _alone = self.changing.lock().unwrap_or_else(PoisonError::into_inner);
        let keys = self.keys();
        let Some(files) = &keys.files else { return Ok(()) };
        let fresh = read_tls(files)?;
        let who = |tls: &Tls| tls.own().ok().flatten().map(|own| (own.name, own.is_server));
        if self.tls().is_some_and(|before| who(&before) != who(&fresh)) {
            let text = format!("{} is for another node", files.cert.display());
            return Err(TrustError::Unusable(text));
        }
        self.set_keys(NodeKeys { tls: Some(fresh), vault: None, ..NodeKeys::clone(&keys) });
        Ok(())
    }

    /// Returns the path of this node's certificate, and when the first of that and its CAs expires.
    /// `None` if the node issues its own certificate, which does not expire.
    pub fn end(&self) -> Option<(String, Wall)> {
        let file = self.keys().files.as_ref()?.cert.display().to_string();
        Some((file, self.tls()?.end?))
    }

    /// Renews the certificate that a server has issued for this node, if it is due.
    ///
    /// # Errors
    /// If no server answers. The old certificate stays valid for long.
    pub async fn renew(&self, _data_dir: &Path, _name: &NodeName) -> Result<(), TrustError> {
        if self.keys().is_due() { self.renew_at(&[], &[]).await } else { Ok(()) }
    }

    fn tls(&self) -> Option<Arc<Tls>> {
        self.keys().tls.clone()
    }

    /// Encrypts a datagram before it is sent, if this node sends encrypted.
    pub(crate) fn seal(&self, bytes: bytes::Bytes) -> bytes::Bytes {
        match self.keys().seals.first() {
            Some(seal) if self.stance != Stance::Accept => seal.close(&bytes),
            Some(_) | None => bytes,
        }
    }

    /// Decrypts a received datagram; `None` if it has to be dropped.
    pub(crate) fn open_seal(&self, bytes: bytes::Bytes) -> Option<bytes::Bytes> {
        if Seal::is_closed(&bytes) {
            return self.keys().seals.iter().find_map(|seal| seal.open(&bytes));
        }
        (!self.seals() || self.stance != Stance::Require).then_some(bytes)
    }
}

/// Returns the time of the system clock.
fn now() -> Wall {
    Wall::from_micros(chrono::Utc::now().timestamp_micros())
}

/// Describes a certificate that is for another node.
fn misnamed(own: &Identity, name: &NodeName, role: Role) -> String {
    let is = if own.is_server { Role::Server } else { Role::Agent };
    format!(
        "tls-cert-file is for the {} {}, but this node is the {} {name}: with tls-names, the \
         common name has to be the node-name, and servers need the organizational unit server",
        is.as_str(),
        own.name,
        role.as_str(),
    )
}

/// Creates the secret of a new cluster in the data directory, unless there is one.
///
/// # Errors
/// If the directory cannot be written, or the secret in it cannot be read.
pub fn init(data_dir: &Path) -> Result<Authority, TrustError> {
    let dir = KeyFiles::of(data_dir);
    if let Some(stored) = dir.secret()? {
        return Ok(stored);
    }
    let authority = Authority::of_key(&rand::random::<[u8; 32]>())?;
    dir.keep_secret(&authority)?;
    Ok(authority)
}

/// Parses the key in the setting `encrypt`, in Dkron's format.
///
/// # Errors
/// If it is not base64 of 16, 24 or 32 bytes.
pub fn parse_key(text: &str) -> Result<Vec<u8>, &'static str> {
    let key = STANDARD.decode(text.trim()).unwrap_or_default();
    if matches!(key.len(), 16 | 24 | 32) {
        Ok(key)
    } else {
        Err("16, 24 or 32 bytes in base64, as cronclave keygen prints them")
    }
}

/// Returns a new key for the setting `encrypt`.
pub fn draw_key() -> String {
    STANDARD.encode(rand::random::<[u8; 32]>())
}

/// Converts a key into the type of the TLS library.
fn private(key: &rcgen::KeyPair) -> PrivateKeyDer<'static> {
    PrivatePkcs8KeyDer::from(key.serialize_der()).into()
}

/// Returns the identity in a certificate: the common name is the node name, and the organizational
/// unit says whether the node is a server. In those of the cluster's own CA, the organization is
/// the team.
fn identity_of(cert: &CertificateDer<'_>, names: Names) -> Option<Identity> {
    let (_, cert) = x509_parser::parse_x509_certificate(cert).ok()?;
    let subject = cert.subject();
    let name = NodeName::new(subject.iter_common_name().next()?.as_str().ok()?).ok()?;
    let mut units = subject.iter_organizational_unit().filter_map(|unit| unit.as_str().ok());
    let is_server = units.any(|unit| unit == Role::Server.as_str());
    let issued = match names {
        Names::None => return None,
        Names::Own => Some(Wall::from_secs(cert.validity().not_before.timestamp())),
        Names::Given => {
            let expires = Wall::from_secs(cert.validity().not_after.timestamp());
            (expires <= NEVER).then(|| expires - CERTIFICATE_LIFETIME)
        }
    };
    let team = subject.iter_organization().next().filter(|_| names == Names::Given);
    let team = team.map(|team| team.as_str().map(str::to_owned)).transpose().ok()?;
    Some(Identity { name, is_server, issued, team })
}

#[cfg(test)]
mod tests;
