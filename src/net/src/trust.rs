//! Keys and certificates with which nodes prove their identity to each other: [`Trust`].
//!
//! Peers use TLS 1.3, and each side shows a certificate of the cluster's own certificate authority
//! (CA). The key of the CA is derived from one secret that every server has, so any server can
//! admit a new node without asking another one. Gossip is encrypted with another key derived from
//! the same secret.
//!
//! | a node with | can |
//! |---|---|
//! | the secret (`encrypt`, or a server that was admitted) | issue certificates: act as any node |
//! | a certificate from a server (an agent that was admitted) | act as the agent that it names |
//! | your certificate (`tls-cert-file`) | act as any node; with `tls-names` only as the named one |
//!
//! A cluster without encryption can switch to it without downtime: see [`Stance`]. While it
//! changes its key, the nodes accept a second one.

mod authority;
mod fuzzing;
mod gossip_encryption;
mod https;
mod join;
mod key_mismatch;
mod node_names;
mod peer_stream;
mod peer_tls;
mod secret_encryption;

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::{Arc, PoisonError, RwLock};
use std::{fmt, fs};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use cronclave_core::consensus::Peer;
use cronclave_core::executors::redact::Redacted;
use cronclave_core::id::{NodeId, NodeName};
use cronclave_core::jobs::access::Access;
use cronclave_core::jobs::teams::Teams;
use cronclave_core::node::io::Identity;
use cronclave_core::state::level::Level;
use cronclave_core::time::Wall;
use cronclave_formats::setting_values::UnknownValue;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};

use self::authority::VALID_FOR;
pub use self::authority::{Authority, Role};
#[doc(hidden)]
pub use self::fuzzing::fuzz_stranger;
pub use self::gossip_encryption::{SEAL_LEN, Seal};
#[doc(hidden)]
pub use self::https::ClusterCert;
pub use self::join::fuzzing::fuzz_join;
pub use self::join::joined_at;
pub use self::join::{JoinToken, ServerAddrs, TokenError};
use self::key_mismatch::Mismatches;
use self::node_names::NodeNames;
pub(crate) use self::peer_stream::{HANDSHAKE, Wire};
use self::peer_tls::Tls;
pub use self::secret_encryption::Vault;
use crate::tls::{certificates, private_key};
use crate::tunnel::Dialer;

/// Directory in the data directory with the files that a node received when it was admitted.
pub const TRUST_DIR: &str = "trust";

const SECRET_FILE: &str = "secret";
const GOSSIP_FILE: &str = "gossip";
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
    fn authorities(&self) -> Result<Vec<Authority>, TrustError> {
        let stored = <[u8; 32]>::try_from(self.0.as_slice()).ok().map(Authority::of_secret);
        std::iter::once(Authority::of_key(&self.0)).chain(stored).collect()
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
    /// Can be read again when the operator asks for it.
    tls: RwLock<Option<Arc<Tls>>>,
    seal: Option<Seal>,
    /// Keys that only decrypt gossip, while the cluster changes its key.
    other_seals: Vec<Seal>,
    mismatches: Mismatches,
    vault: Option<Vault>,
    authority: Option<Arc<Authority>>,
    files: Option<TrustFiles>,
    /// Tokens and roles of the cluster, which also say whose certificates are no longer accepted.
    access: RwLock<Arc<Access>>,
    names: NodeNames,
    /// The way to the servers, on an agent that only dials out.
    dialer: Option<Arc<Dialer>>,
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
        let others = second.map(SecondKey::authorities).transpose()?.unwrap_or_default();
        let mut trust =
            Self::load(config, &others, dialer.as_deref(), data_dir, name, role).await?;
        if dialer.is_some() && !trust.is_there() {
            let text = "connect is set, but this agent has no key with which it can prove its \
                        name: set join-token to a token that cronclave init prints on a server";
            return Err(TrustError::Unusable(text.to_owned()));
        }
        trust.dialer = dialer;
        if second.is_some() && config.key.is_none() && trust.authority.is_none() {
            let text = "encrypt-also is set, but encrypt is not: set it to the key in use";
            return Err(TrustError::Unusable(text.to_owned()));
        }
        trust.check_team(config)?;
        trust.other_seals = others.iter().map(Authority::seal).collect();
        if let Some(vault) = &mut trust.vault {
            others.iter().for_each(|other| vault.accept(other));
        }
        Ok(trust)
    }

    async fn load(
        config: &TrustConfig,
        others: &[Authority],
        dialer: Option<&Dialer>,
        data_dir: &Path,
        name: &NodeName,
        role: Role,
    ) -> Result<Self, TrustError> {
        let stance = config.stance;
        let dir = data_dir.join(TRUST_DIR);
        let by_key = config.key.as_deref().map(Authority::of_key).transpose()?;
        if let Some(files) = &config.files {
            let tls = of_files(files)?;
            let own = tls.own().map_err(|wrong| unusable("tls-cert-file")(&wrong))?;
            if let Some(own) =
                own.filter(|own| own.name != *name || own.is_server != (role == Role::Server))
            {
                return Err(TrustError::Unusable(misnamed(&own, name, role)));
            }
            let tls = RwLock::new(Some(Arc::new(tls)));
            let vault = by_key.as_ref().map(Vault::of_authority);
            let seal = by_key.map(|authority| authority.seal());
            let files = Some(files.clone());
            return Ok(Self { stance, tls, seal, vault, files, ..Self::default() });
        }
        let stored = match by_key {
            Some(authority) => Some(authority),
            None => read_optional(&dir.join(SECRET_FILE))?.map(Authority::of_text).transpose()?,
        };
        if let Some(authority) = stored {
            return Self::of_authority(authority, others, stance, name, role);
        }
        if !dir.join(CERT_FILE).exists() {
            let Some(token) = &config.join_token else { return Ok(Self::default()) };
            join::let_in(token, dialer, &dir, name, role).await?;
            if let Some(secret) = read_optional(&dir.join(SECRET_FILE))? {
                return Self::of_authority(Authority::of_text(secret)?, others, stance, name, role);
            }
        }
        let files = TrustFiles::given(&dir);
        let gossip = fs::read_to_string(dir.join(GOSSIP_FILE)).map_err(at(&dir))?;
        let key = STANDARD.decode(gossip.trim());
        let key = key.map_err(|_| unusable("gossip key")(&"it is not base64"))?;
        let tls = RwLock::new(Some(Arc::new(of_files(&files)?)));
        let (seal, vault) = (Some(Seal::new(&key)?), Some(Vault::of(&key)));
        Ok(Self { stance, tls, seal, vault, files: Some(files), ..Self::default() })
    }

    fn of_authority(
        authority: Authority,
        others: &[Authority],
        stance: Stance,
        name: &NodeName,
        role: Role,
    ) -> Result<Self, TrustError> {
        let (cert, key) = authority.issue_own(name, role)?;
        // The CA certificate is sent as well: a node that is being admitted knows only its
        // fingerprint.
        let certs = vec![cert, authority.certificate().clone()];
        let trusted = std::iter::once(&authority).chain(others).map(|it| it.certificate().clone());
        let tls = Tls::new(certs, key, trusted.collect(), Names::Given)?;
        Ok(Self {
            stance,
            tls: RwLock::new(Some(Arc::new(tls))),
            seal: Some(authority.seal()),
            vault: Some(Vault::of_authority(&authority)),
            authority: Some(Arc::new(authority)),
            ..Self::default()
        })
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
        let is_unchecked = self.files.as_ref().is_some_and(|files| files.names == Names::None);
        !self.is_there() || is_unchecked || self.stance != Stance::Require
    }

    /// Returns agents that have connected with a certificate that they have issued themselves.
    pub fn key_holders(&self) -> Vec<NodeName> {
        self.names.key_holders()
    }

    /// Returns whether an agent has connected with a certificate that it has got for a join token.
    pub fn has_token_agents(&self) -> bool {
        self.authority.is_some() && self.names.has_token_agents()
    }

    fn teams(&self) -> Teams {
        self.access.read().unwrap_or_else(PoisonError::into_inner).teams.clone()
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
        self.seal.is_some()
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
            Stance::Require if self.other_seals.is_empty() => None,
            Stance::Require => Some((
                "accepts a second key, because encrypt-also is set",
                "when encrypt is the new key on all nodes, run cronclave secret rekey, and restart \
                 each without encrypt-also",
            )),
        }
    }

    /// Describes a node that recently could not talk to this one because of their keys.
    pub fn mismatch(&self) -> Option<String> {
        self.mismatches.latest()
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
        let Some(files) = &self.files else { return Ok(()) };
        let fresh = of_files(files)?;
        let who = |tls: &Tls| tls.own().ok().flatten().map(|own| (own.name, own.is_server));
        if self.tls().is_some_and(|before| who(&before) != who(&fresh)) {
            let text = format!("{} is for another node", files.cert.display());
            return Err(TrustError::Unusable(text));
        }
        *self.tls.write().unwrap_or_else(PoisonError::into_inner) = Some(Arc::new(fresh));
        Ok(())
    }

    /// Returns the path of this node's certificate, and when the first of that and its CAs expires.
    /// `None` if the node issues its own certificate, which does not expire.
    pub fn end(&self) -> Option<(String, Wall)> {
        let file = self.files.as_ref()?.cert.display().to_string();
        Some((file, self.tls()?.end?))
    }

    /// Renews the certificate that a server has issued for this node, if it is due.
    ///
    /// # Errors
    /// If that server does not answer. The old certificate stays valid for long.
    pub async fn renew(&self, data_dir: &Path, name: &NodeName) -> Result<(), TrustError> {
        let dir = data_dir.join(TRUST_DIR);
        let is_given = self.files.as_ref().is_some_and(|files| files.cert.starts_with(&dir));
        if is_given && join::renew(self.dialer.as_deref(), &dir, name).await? {
            self.reload()?;
            tracing::info!("renewed the certificate of this node");
        }
        Ok(())
    }

    fn tls(&self) -> Option<Arc<Tls>> {
        self.tls.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Encrypts a datagram before it is sent, if this node sends encrypted.
    pub(crate) fn seal(&self, bytes: bytes::Bytes) -> bytes::Bytes {
        match &self.seal {
            Some(seal) if self.stance != Stance::Accept => seal.close(&bytes),
            Some(_) | None => bytes,
        }
    }

    /// Decrypts a received datagram; `None` if it has to be dropped.
    pub(crate) fn open_seal(&self, bytes: bytes::Bytes) -> Option<bytes::Bytes> {
        if Seal::is_closed(&bytes) {
            return self.seal.iter().chain(&self.other_seals).find_map(|seal| seal.open(&bytes));
        }
        (self.seal.is_none() || self.stance != Stance::Require).then_some(bytes)
    }
}

/// Returns the time of the system clock.
fn now() -> Wall {
    Wall::from_micros(chrono::Utc::now().timestamp_micros())
}

fn of_files(files: &TrustFiles) -> Result<Tls, TrustError> {
    let certs = |path: &Path| certificates(path).map_err(TrustError::Unusable);
    let key = private_key(&files.key).map_err(TrustError::Unusable)?;
    Tls::new(certs(&files.cert)?, key, certs(&files.ca)?, files.names)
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

fn read_optional(path: &Path) -> Result<Option<String>, TrustError> {
    match fs::read_to_string(path) {
        Ok(text) => Ok(Some(text)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(at(path)(error)),
    }
}

/// Creates the secret of a new cluster in the data directory, unless there is one.
///
/// # Errors
/// If the directory cannot be written, or the secret in it cannot be read.
pub fn init(data_dir: &Path) -> Result<Authority, TrustError> {
    let dir = data_dir.join(TRUST_DIR);
    let path = dir.join(SECRET_FILE);
    if let Some(secret) = read_optional(&path)? {
        return Authority::of_text(secret);
    }
    let authority = Authority::of_key(&rand::random::<[u8; 32]>())?;
    join::keep(&dir, &[(SECRET_FILE, authority.secret_text().as_bytes())])?;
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
        // A certificate that a server has issued is valid for [`VALID_FOR`], and one that a server
        // issues for itself never expires.
        Names::Given => {
            let issued = Wall::from_secs(cert.validity().not_after.timestamp()) - VALID_FOR;
            (issued <= now() + VALID_FOR).then_some(issued)
        }
    };
    let team = subject.iter_organization().next().filter(|_| names == Names::Given);
    let team = team.map(|team| team.as_str().map(str::to_owned)).transpose().ok()?;
    Some(Identity { name, is_server, issued, team })
}

#[cfg(test)]
mod tests;
