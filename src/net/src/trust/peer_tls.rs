//! TLS settings for connections between nodes: [`Tls`].

use std::io;
use std::sync::Arc;

use cronclave_core::node::io::Identity;
use cronclave_core::time::Wall;
use cronclave_scheduler::state::key_ring::KeyId;
use rustls::client::{Resumption, WantsClientCert, verify_server_cert_signed_by_trust_anchor};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::version::TLS13;
use rustls::{ClientConfig, ConfigBuilder, Error, RootCertStore, ServerConfig};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::{Names, TrustError, identity_of, unusable};
use crate::tls::{Connection, Trusted, client_verifier, first_end, provider, server_verifier};

/// ALPN protocol of peers.
const PEERS: &[u8] = b"cronclave";

/// ALPN protocol of a node that asks for a certificate.
pub(super) const JOIN: &[u8] = b"cronclave-join";

/// Placeholder for the host name. Certificates are not bound to hosts: only their issuer counts.
const HOST: &str = "cronclave.invalid";

/// TLS settings of this node: its certificate, and the CAs that it trusts.
#[derive(Debug)]
pub(super) struct Tls {
    pub(super) server: Arc<ServerConfig>,
    pub(super) client: Arc<ClientConfig>,
    names: Names,
    own: CertificateDer<'static>,
    /// When the first of its certificates and CAs expires.
    pub(super) end: Option<Wall>,
}

impl Tls {
    pub(super) fn new(
        certs: Vec<CertificateDer<'static>>,
        key: PrivateKeyDer<'static>,
        authorities: Vec<CertificateDer<'static>>,
        names: Names,
    ) -> Result<Self, TrustError> {
        let fail = unusable("certificate of this node");
        let own = certs.first().cloned().ok_or_else(|| fail(&"it is missing"))?;
        let end = first_end(&certs).into_iter().chain(first_end(&authorities)).min();
        let mut roots = Trusted::empty();
        for authority in authorities {
            roots.add(authority).map_err(|error| unusable("certificate authority")(&error))?;
        }
        let roots = Arc::new(roots);
        // A node that is not yet admitted has no certificate.
        let clients = client_verifier(Arc::clone(&roots)).map_err(|error| fail(&error))?;
        let server = ServerConfig::builder_with_provider(provider());
        let server = server.with_protocol_versions(&[&TLS13]).map_err(|error| fail(&error))?;
        let server = server.with_client_cert_verifier(clients);
        let server = server.with_single_cert(certs.clone(), key.clone_key());
        let mut server = server.map_err(|error| fail(&error))?;
        server.alpn_protocols = vec![PEERS.to_vec(), JOIN.to_vec()];
        // Each session has to prove its identity anew.
        server.send_tls13_tickets = 0;
        let client = client(move |cert, between, now| roots.check_server(cert, between, now));
        let client = client.with_client_auth_cert(certs, key);
        let mut client = client.map_err(|error| fail(&error))?;
        client.alpn_protocols = vec![PEERS.to_vec()];
        client.resumption = Resumption::disabled();
        let (server, client) = (Arc::new(server), Arc::new(client));
        Ok(Self { server, client, names, own, end })
    }

    /// Returns the settings for requesting a new certificate with the current one.
    pub(super) fn joining(&self) -> Arc<ClientConfig> {
        let mut config = ClientConfig::clone(&self.client);
        config.alpn_protocols = vec![JOIN.to_vec()];
        Arc::new(config)
    }

    /// Returns the identity in this node's own certificate, if names are checked.
    pub(super) fn own(&self) -> Result<Option<Identity>, &'static str> {
        self.identity(Some(std::slice::from_ref(&self.own)))
    }

    /// Returns the identity in the certificates of a peer. `None` if names are not checked, or
    /// there are no certificates.
    pub(super) fn identity(
        &self,
        certs: Option<&[CertificateDer<'_>]>,
    ) -> Result<Option<Identity>, &'static str> {
        let cert = certs.and_then(<[_]>::first).filter(|_| self.names != Names::None);
        let Some(cert) = cert else { return Ok(None) };
        let wrong = "the common name of its certificate is not a valid node name";
        identity_of(cert, self.names).map(Some).ok_or(wrong)
    }
}

/// Returns the settings of a client that accepts a server if `accept` does, see
/// [`server_verifier`].
pub(super) fn client(
    accept: impl Fn(&CertificateDer<'_>, &[CertificateDer<'_>], UnixTime) -> Result<(), Error>
    + Send
    + Sync
    + 'static,
) -> ConfigBuilder<ClientConfig, WantsClientCert> {
    let client = ClientConfig::builder_with_provider(provider());
    let client = client.with_protocol_versions(&[&TLS13]).expect("the provider knows TLS 1.3");
    client.dangerous().with_custom_certificate_verifier(server_verifier(accept))
}

/// Accepts a certificate from one of these CAs, whatever host it is for.
pub(super) fn check_issuer(
    roots: &RootCertStore,
    cert: &CertificateDer<'_>,
    between: &[CertificateDer<'_>],
    now: UnixTime,
) -> Result<(), Error> {
    let cert = ParsedCertificate::try_from(cert)?;
    let all = provider().signature_verification_algorithms.all;
    verify_server_cert_signed_by_trust_anchor(&cert, roots, between, now, all)
}

pub(super) async fn connect<S: Connection>(
    config: Arc<ClientConfig>,
    stream: S,
) -> io::Result<TlsStream<S>> {
    connect_to(HOST.to_owned(), config, stream).await
}

/// Returns the host name by which a node asks a server to prove itself with this key.
pub(super) fn host_of(key: KeyId) -> String {
    format!("{key}.{HOST}")
}

/// Returns the key in a result of [`host_of`].
pub(super) fn key_in_host(host: &str) -> Option<KeyId> {
    u64::from_str_radix(host.strip_suffix(HOST)?.strip_suffix('.')?, 16).ok().map(KeyId)
}

pub(super) async fn connect_to<S: Connection>(
    host: String,
    config: Arc<ClientConfig>,
    stream: S,
) -> io::Result<TlsStream<S>> {
    let host = ServerName::try_from(host).expect("it can be the name of a host");
    TlsConnector::from(config).connect(host, stream).await
}
