//! Admits new nodes with join tokens: [`JoinToken`].
//!
//! A token contains the address of a server, the fingerprint of the cluster's CA, and the role that
//! its holder may have, with an expiry date; the CA has signed role and date. So any server can
//! check a token, and none has to store it. The new node connects to that server over TLS, and
//! trusts it only if its certificate comes from that CA. An agent receives its own certificate, and
//! a server the secret of the cluster.
//!
//! A token for agents can name a team, which is signed as well. Their certificates name it, and so
//! does each renewed one.

pub(super) mod fuzzing;

use std::fmt;
use std::fs::{self, File};
use std::io::Write as _;
use std::path::Path;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use chrono::Utc;
use cronclave_core::codec;
use cronclave_core::id::NodeName;
use cronclave_core::node::io::Identity;
use cronclave_process::system;
use rcgen::{KeyPair, PKCS_ED25519, PublicKeyData, SubjectPublicKeyInfo};
use ring::digest::{SHA256, digest};
use rustls::pki_types::CertificateDer;
use rustls::{Error, RootCertStore};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::authority::{Authority, Role, VALID_FOR};
use super::peer_tls::{JOIN, check_issuer, client, connect};
use super::{
    CA_FILE, CERT_FILE, GOSSIP_FILE, KEY_FILE, Names, SECRET_FILE, TRUST_DIR, TrustError,
    TrustFiles, at, identity_of, of_files, unusable,
};
use crate::tunnel::{Channel, Dialer};

/// Prefix of every token.
const PREFIX: &str = "cronclave_join_";

/// File with the address of the server that has admitted the node.
const SERVER_FILE: &str = "server";

/// File with the gossip address of that server. It is empty on an agent that has dialed out.
const JOIN_FILE: &str = "join";

/// Timeout for admitting a node, on both sides.
const PATIENCE: Duration = Duration::from_secs(10);

/// Largest message of either side, in bytes.
const LEN_MAX: usize = 16 << 10;

/// Role that the holder of a token may have, and its expiry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Grant {
    role: Role,
    /// Seconds since 1970.
    expires: i64,
    /// Random number that makes each token unique.
    number: u64,
}

impl Grant {
    /// Returns the bytes that are signed. Without a team they are those of older versions, which
    /// therefore reject a token with one.
    fn signed(&self, team: Option<&str>) -> bytes::Bytes {
        team.map_or_else(|| codec::encode(self), |team| codec::encode(&(self, team)))
    }
}

/// Checks whether a node of a team can have a name.
pub(super) type NameCheck<'a> = &'a (dyn Fn(&str, &NodeName) -> Result<(), String> + Sync);

/// Token with which a new node is admitted.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinToken {
    /// Address where the server accepts peers, `host:port`.
    pub server: String,
    /// Address of its gossip, `host:port`.
    pub gossip: String,
    fingerprint: [u8; 32],
    grant: Grant,
    tag: [u8; 32],
    #[serde(default, rename = "team@2")]
    team: Option<String>,
}

/// Addresses of a server for new nodes, `host:port` each.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerAddrs {
    /// Where it accepts peers.
    pub peers: String,
    /// Where it receives gossip.
    pub gossip: String,
}

/// Error for a text that is not a join token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the text that cronclave init has printed, which begins with {PREFIX}")]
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
        let expires = Utc::now().timestamp().saturating_add(secs);
        let grant = Grant { role, expires, number: rand::random() };
        let tag = authority.sign(&grant.signed(None));
        let ServerAddrs { peers: server, gossip } = addrs;
        Self { server, gossip, fingerprint: authority.fingerprint(), grant, tag, team: None }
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
        let text = text.trim().strip_prefix(PREFIX).ok_or(TokenError)?;
        let bytes = URL_SAFE_NO_PAD.decode(text).map_err(|_| TokenError)?;
        codec::decode("join token", &bytes).map_err(|_| TokenError)
    }
}

/// Request of a node for a certificate.
#[derive(Serialize, Deserialize)]
pub(super) struct Ask {
    /// Content of a join token and its signature. Without them, the node has shown its old
    /// certificate.
    grant: Option<(Grant, [u8; 32])>,
    name: String,
    /// Its public key in the format of certificates (`SubjectPublicKeyInfo`).
    key: Vec<u8>,
    /// The team in the join token.
    #[serde(default, rename = "team@2")]
    team: Option<String>,
}

#[cfg(test)]
impl Ask {
    /// Returns the request of a node with this token and name.
    pub(super) fn of(token: &JoinToken, name: &str) -> Self {
        let key = KeyPair::generate_for(&PKCS_ED25519).expect("new key");
        let grant = Some((token.grant, token.tag));
        let team = token.team.clone();
        Self { grant, name: name.to_owned(), key: key.subject_public_key_info(), team }
    }
}

/// Answer to an admitted node.
#[derive(Serialize, Deserialize)]
pub(super) struct Given {
    cert: Vec<u8>,
    authority: Vec<u8>,
    gossip: [u8; 32],
    /// Secret of the cluster, for servers only.
    secret: Option<[u8; 32]>,
}

/// Answers a node that asks for a certificate. `identity` comes from the certificate that it has
/// shown.
pub(super) async fn serve(
    authority: &Authority,
    identity: Option<Identity>,
    check: NameCheck<'_>,
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
) -> Result<(), String> {
    let talk = async {
        let ask: Ask = hear(&mut stream).await?;
        let name = ask.name.clone();
        let given = give(authority, identity, check, ask);
        match &given {
            Ok(_) => tracing::info!(name, "issued a certificate to a node"),
            Err(reason) => tracing::warn!(name, reason, "a node was not allowed to join"),
        }
        say(&mut stream, &given).await?;
        stream.shutdown().await.map_err(|error| error.to_string())
    };
    timeout(PATIENCE, talk).await.unwrap_or_else(|_| Err("the request took too long".to_owned()))
}

pub(super) fn give(
    authority: &Authority,
    identity: Option<Identity>,
    check: NameCheck<'_>,
    ask: Ask,
) -> Result<Given, String> {
    let name = NodeName::new(&ask.name).map_err(|error| error.to_string())?;
    let (role, team) = match (ask.grant, identity) {
        (Some((grant, tag)), _) => {
            if !authority.has_signed(&grant.signed(ask.team.as_deref()), &tag) {
                return Err("the join token belongs to another cluster".to_owned());
            }
            if grant.expires <= Utc::now().timestamp() {
                return Err(
                    "the join token has expired: run cronclave init for a new one".to_owned()
                );
            }
            (grant.role, ask.team)
        }
        (None, Some(known)) if known.name == name && !known.is_server => (Role::Agent, known.team),
        (None, _) => {
            return Err("the node has neither a join token nor an old certificate".to_owned());
        }
    };
    team.iter().try_for_each(|team| check(team, &name))?;
    let key = SubjectPublicKeyInfo::from_der(&ask.key).map_err(|error| error.to_string())?;
    let cert = authority.issue(&key, &name, role, team.as_deref(), Some(VALID_FOR));
    Ok(Given {
        cert: cert.map_err(|error| error.to_string())?.to_vec(),
        authority: authority.certificate().to_vec(),
        gossip: authority.gossip_key(),
        secret: (role == Role::Server).then(|| authority.secret()),
    })
}

/// Asks a server to admit this node, and stores the answer in `dir`.
pub(super) async fn let_in(
    token: &JoinToken,
    dialer: Option<&Dialer>,
    dir: &Path,
    name: &NodeName,
    role: Role,
) -> Result<(), TrustError> {
    if role == Role::Server && token.role() == Role::Agent {
        let text = "the join token is for an agent, but this node is a server: use cronclave init \
                    --for server";
        return Err(TrustError::Refused(text.to_owned()));
    }
    if role == Role::Agent && token.role() == Role::Server {
        let text = "the join token is for a server, but --server is missing: add it, or use a \
                    token from cronclave init --for agent";
        return Err(TrustError::Refused(text.to_owned()));
    }
    let fingerprint = token.fingerprint;
    let client = client(move |cert, between, now| {
        let text = "the server belongs to another cluster than the join token";
        let authority = pinned(fingerprint, between);
        let authority = authority.ok_or_else(|| Error::General(text.to_owned()))?;
        check_issuer(&authority, cert, between, now)
    });
    let mut config = client.with_no_client_auth();
    config.alpn_protocols = vec![JOIN.to_vec()];
    let (given, key) = ask(&token.server, dialer, Arc::new(config), Some(token), name).await?;
    // Otherwise a later start without `connect` would open ports unasked.
    let gossip = if dialer.is_some() { "" } else { &token.gossip };
    keep(dir, &[(JOIN_FILE, gossip.as_bytes())])?;
    let secret = given.secret.filter(|_| role == Role::Server);
    if let Some(secret) = secret {
        return keep(dir, &[(SECRET_FILE, STANDARD.encode(secret).as_bytes())]);
    }
    keep_given(dir, &given, &key, &token.server)
}

/// Returns the server through which a node has joined with a token for this role: its gossip
/// address, or only its host if an older version has stored no more.
pub fn joined_at(data_dir: &Path, role: Role) -> Option<String> {
    let read = |name| fs::read_to_string(data_dir.join(TRUST_DIR).join(name)).ok();
    read(if role == Role::Server { SECRET_FILE } else { CERT_FILE })?;
    let host = || Some(read(SERVER_FILE)?.rsplit_once(':')?.0.to_owned());
    read(JOIN_FILE).or_else(host).filter(|addr| !addr.is_empty())
}

/// Renews the certificate in `dir` after a third of its lifetime. Returns whether there is a new
/// one.
pub(super) async fn renew(
    dialer: Option<&Dialer>,
    dir: &Path,
    name: &NodeName,
) -> Result<bool, TrustError> {
    let files = TrustFiles::given(dir);
    let made = fs::metadata(&files.cert).and_then(|file| file.modified()).map_err(at(dir))?;
    if made.elapsed().unwrap_or_default() < VALID_FOR / 3 {
        return Ok(false);
    }
    let server = fs::read_to_string(dir.join(SERVER_FILE)).map_err(at(dir))?;
    let config = of_files(&files)?.joining();
    let (given, key) = ask(server.trim(), dialer, config, None, name).await?;
    keep_given(dir, &given, &key, server.trim())?;
    Ok(true)
}

fn keep_given(dir: &Path, given: &Given, key: &KeyPair, server: &str) -> Result<(), TrustError> {
    let pem = |der: &[u8]| {
        let lines = STANDARD.encode(der);
        let lines = lines.as_bytes().chunks(64).map(String::from_utf8_lossy).collect::<Vec<_>>();
        format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n", lines.join("\n"))
    };
    // The certificate is written last: if it is there, the node has been admitted.
    keep(
        dir,
        &[
            (SERVER_FILE, server.as_bytes()),
            (GOSSIP_FILE, STANDARD.encode(given.gossip).as_bytes()),
            (CA_FILE, pem(&given.authority).as_bytes()),
            (KEY_FILE, key.serialize_pem().as_bytes()),
            (CERT_FILE, pem(&given.cert).as_bytes()),
        ],
    )
}

/// Asks for a certificate: any server that `dialer` reaches, or without one `server`.
async fn ask(
    server: &str,
    dialer: Option<&Dialer>,
    config: Arc<rustls::ClientConfig>,
    token: Option<&JoinToken>,
    name: &NodeName,
) -> Result<(Given, KeyPair), TrustError> {
    let key = KeyPair::generate_for(&PKCS_ED25519);
    let key = key.map_err(|error| unusable("new key")(&error))?;
    let grant = token.map(|token| (token.grant, token.tag));
    let team = token.and_then(|token| token.team.clone());
    let ask = Ask { grant, name: name.to_string(), key: key.subject_public_key_info(), team };
    let given = match dialer {
        Some(dialer) => ask_any(dialer, &config, &ask).await,
        None => {
            let given = patiently(async {
                let stream = TcpStream::connect(server).await.map_err(|error| error.to_string())?;
                let mut stream =
                    connect(config, stream).await.map_err(|error| error.to_string())?;
                say(&mut stream, &ask).await?;
                hear::<Result<Given, String>>(&mut stream).await?
            });
            given.await.map_err(|reason| format!("{server}: {reason}"))
        }
    };
    Ok((given.map_err(TrustError::Refused)?, key))
}

/// Asks the first server that answers through `dialer`.
async fn ask_any(
    dialer: &Dialer,
    config: &Arc<rustls::ClientConfig>,
    ask: &Ask,
) -> Result<Given, String> {
    let talk = |stream: Channel| {
        patiently(async move {
            let stream = connect(Arc::clone(config), stream).await;
            let mut stream = stream.map_err(|error| error.to_string())?;
            // Proxies are on the way, and one with the certificate of an agent must get no token.
            let cert = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
            if !cert.and_then(|it| identity_of(it, Names::Given)).is_some_and(|it| it.is_server) {
                return Err("an agent has answered in the place of a server".to_owned());
            }
            say(&mut stream, ask).await?;
            hear::<Result<Given, String>>(&mut stream).await
        })
    };
    let reached = dialer.reach(talk).await.map_err(|reasons| reasons.join("; "))?;
    reached.answer.map_err(|reason| format!("{}: {reason}", reached.way))
}

async fn patiently<T>(talk: impl Future<Output = Result<T, String>>) -> Result<T, String> {
    let answer = timeout(PATIENCE, talk).await;
    answer.unwrap_or_else(|_| Err(format!("no answer within {PATIENCE:?}")))
}

async fn say(stream: &mut (impl AsyncWrite + Unpin), value: &impl Serialize) -> Result<(), String> {
    let bytes = codec::encode(value);
    let len = u32::try_from(bytes.len()).map_err(|error| error.to_string())?;
    let all = [&len.to_le_bytes()[..], &bytes].concat();
    stream.write_all(&all).await.map_err(|error| error.to_string())?;
    stream.flush().await.map_err(|error| error.to_string())
}

async fn hear<T: DeserializeOwned>(stream: &mut (impl AsyncRead + Unpin)) -> Result<T, String> {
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

/// Writes files that only their owner may read, one after the other, and syncs them.
pub(super) fn keep(dir: &Path, files: &[(&str, &[u8])]) -> Result<(), TrustError> {
    system::create_private_dir(dir).map_err(at(dir))?;
    for (name, bytes) in files {
        let (path, new) = (dir.join(name), dir.join(format!("{name}.new")));
        let mut file = system::create_private_file(&new).map_err(at(&new))?;
        file.write_all(bytes).and_then(|()| file.sync_all()).map_err(at(&new))?;
        fs::rename(&new, &path).map_err(at(&path))?;
    }
    File::open(dir).and_then(|dir| dir.sync_all()).map_err(at(dir))
}

/// Returns the CA certificate with this fingerprint, if a server has sent it.
fn pinned(fingerprint: [u8; 32], between: &[CertificateDer<'_>]) -> Option<RootCertStore> {
    let is_it = |cert: &&CertificateDer<'_>| {
        let parsed = x509_parser::parse_x509_certificate(cert).ok();
        parsed.is_some_and(|(_, cert)| {
            let key = &cert.public_key().subject_public_key.data;
            digest(&SHA256, key).as_ref() == fingerprint
        })
    };
    let mut roots = RootCertStore::empty();
    roots.add(between.iter().find(is_it)?.clone().into_owned()).ok()?;
    Some(roots)
}
