//! The HTTPS authority of a cluster, as its clients know it: [`Pin`].

use std::fmt::Write as _;
use std::io;
use std::path::Path;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ring::digest::{SHA256, digest};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, Error};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::server_verifier::{host_verifier, server_verifier};
use super::{Trusted, client_with};

/// File in the data directory of a server with the certificate of the authority.
pub const AUTHORITY_FILE: &str = "https-ca.pem";

/// The organizational unit by which such an authority is told from others.
pub(crate) const UNIT: &str = "cronclave-https";

/// The certificate of a cluster's HTTPS authority.
#[derive(Clone, Debug)]
pub struct Pin {
    cert: CertificateDer<'static>,
    fingerprint: String,
}

impl Pin {
    fn of(cert: &CertificateDer<'_>) -> Option<Self> {
        let (_, parsed) = x509_parser::parse_x509_certificate(cert).ok()?;
        parsed.subject().iter_organizational_unit().find(|it| it.as_str() == Ok(UNIT))?;
        let fingerprint = fingerprint(parsed.public_key().raw);
        Some(Self { cert: cert.clone().into_owned(), fingerprint })
    }

    /// Returns the authority that a server names at the end of its chain, without checking it.
    pub(crate) fn in_chain(chain: &[CertificateDer<'_>]) -> Option<Self> {
        Self::of(chain.last()?)
    }

    /// Parses the result of [`Pin::pem`].
    pub fn parse(pem: &str) -> Option<Self> {
        Self::of(&CertificateDer::from_pem_slice(pem.as_bytes()).ok()?)
    }

    /// Reads a file with the result of [`Pin::pem`].
    pub fn read(path: &Path) -> Option<Self> {
        Self::parse(&std::fs::read_to_string(path).ok()?)
    }

    /// Connects to a server, and returns its authority; `None` if it has another certificate.
    ///
    /// # Errors
    /// If the server does not answer, or `config` does not accept it.
    pub async fn fetch(config: ClientConfig, host: &str, port: u16) -> io::Result<Option<Self>> {
        let host = host.trim_matches(['[', ']']);
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let stream = TcpStream::connect((host, port)).await?;
        let stream = TlsConnector::from(Arc::new(config)).connect(name, stream).await?;
        Ok(stream.get_ref().1.peer_certificates().and_then(Self::in_chain))
    }

    /// Returns the certificate as PEM.
    pub fn pem(&self) -> String {
        let lines: Vec<String> = self.cert.chunks(48).map(|line| STANDARD.encode(line)).collect();
        format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n", lines.join("\n"))
    }

    /// Returns the hash of the public key, which is the same on all servers.
    pub fn fingerprint(&self) -> &str {
        &self.fingerprint
    }

    pub(crate) fn check(
        &self,
        cert: &CertificateDer<'_>,
        between: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let mut roots = Trusted::empty();
        roots.add(self.cert.clone())?;
        roots.check_server(cert, between, now)
    }

    /// Returns the settings of a client that trusts only this authority. It certifies nothing but
    /// the servers of one cluster, so the host name does not matter, as behind a tunnel.
    ///
    /// # Errors
    /// If the TLS library cannot be set up.
    pub fn client(self) -> Result<ClientConfig, String> {
        self.watching_client(|| ())
    }

    /// Like [`Pin::client`]. It calls `on_successor` if an accepted chain names another authority.
    /// The server has not proved its key by then, so only [`Pin::fetch`] can say which one.
    ///
    /// # Errors
    /// If the TLS library cannot be set up.
    pub fn watching_client(self, on_successor: fn()) -> Result<ClientConfig, String> {
        let mut client = client_with(Trusted::empty())?.with_no_client_auth();
        let verifier = server_verifier(move |cert, between, now| {
            self.check(cert, between, now)?;
            if Self::in_chain(between).is_some_and(|it| it.fingerprint != self.fingerprint) {
                on_successor();
            }
            Ok(())
        });
        client.dangerous().set_certificate_verifier(verifier);
        Ok(client)
    }
}

/// Lets `client` accept the authority of **any** cluster beside those of the machine. That proves
/// nothing, so it is only for a connection in which the server proves its identity again.
pub(crate) fn accept_any_cluster(client: &mut ClientConfig) {
    let machine = Trusted::of_machine().verifier();
    let verifier = host_verifier(move |cert, between, host, now| match Pin::in_chain(between) {
        Some(pin) => pin.check(cert, between, now),
        None => machine.verify_server_cert(cert, between, host, &[], now).map(drop),
    });
    client.dangerous().set_certificate_verifier(verifier);
    // A session with such a server must not be resumed by a client that checks more.
    client.resumption = rustls::client::Resumption::disabled();
}

/// Returns the SHA-256 of a `SubjectPublicKeyInfo`, as kubeadm writes it.
pub(crate) fn fingerprint(public_key: &[u8]) -> String {
    digest(&SHA256, public_key).as_ref().iter().fold("sha256:".to_owned(), |mut text, byte| {
        let _ = write!(text, "{byte:02x}");
        text
    })
}
