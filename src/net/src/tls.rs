//! TLS settings for all parts of the program, and HTTPS certificates.

mod client_verifier;
#[doc(hidden)]
pub mod pinned;
mod server_verifier;
mod trusted;

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError, RwLock};

use cronclave_core::codec::text_encoding::plain;
use cronclave_core::time::Wall;
use rustls::client::WantsClientCert;
use rustls::client::danger::ServerCertVerifier;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::{ClientConfig, ConfigBuilder, ServerConfig};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::task::spawn_blocking;
use tokio_rustls::client::TlsStream;
use tokio_rustls::{TlsAcceptor, TlsConnector};

pub(crate) use self::client_verifier::client_verifier;
pub(crate) use self::server_verifier::server_verifier;
pub(crate) use self::trusted::Trusted;

/// Length of the longest `-----END ...-----` line in a PEM file that names a kind of content.
const MARKER_LEN_MAX: usize = 64;

/// Returns the cryptography of all connections: `ring`.
#[expect(
    deprecated,
    reason = "the provider with post-quantum algorithms takes a C compiler and cmake to build"
)]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// Makes [`provider`] the default of the whole process. Has to be called before an HTTP client
/// without its own settings is created. Further calls do nothing.
pub fn install() {
    // It fails only if there is a default already.
    let _ = CryptoProvider::clone(&provider()).install_default();
}

/// Reads the certificates in a PEM file.
///
/// # Errors
/// If the file cannot be read, or has none. The text names the file.
pub fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let fail = |error: &dyn std::fmt::Display| format!("{}: {error}", path.display());
    let pem = read_pem(path).map_err(|error| fail(&error))?;
    let certs = CertificateDer::pem_slice_iter(&pem).collect::<Result<Vec<_>, _>>();
    let certs = certs.map_err(|error| fail(&pem_fault(&error)))?;
    if certs.is_empty() { Err(fail(&"the file contains no certificate")) } else { Ok(certs) }
}

/// Returns when the first of these certificates expires.
pub fn first_end(certs: &[CertificateDer<'_>]) -> Option<Wall> {
    let end = |cert: &CertificateDer<'_>| {
        let (_, cert) = x509_parser::parse_x509_certificate(cert).ok()?;
        Some(Wall::from_secs(cert.validity().not_after.timestamp()))
    };
    certs.iter().filter_map(end).min()
}

/// Reads the private key in a PEM file.
///
/// # Errors
/// If the file cannot be read, or has none. The text names the file.
pub fn private_key(path: &Path) -> Result<PrivateKeyDer<'static>, String> {
    let fail = |error: &dyn std::fmt::Display| format!("{}: {error}", path.display());
    let pem = read_pem(path).map_err(|error| fail(&error))?;
    PrivateKeyDer::from_pem_slice(&pem).map_err(|error| {
        let text = String::from_utf8_lossy(&pem);
        // The label of PKCS #8, and the header of OpenSSL's older format.
        match text.contains("BEGIN ENCRYPTED PRIVATE KEY") || text.contains("4,ENCRYPTED") {
            true => fail(
                &"the key is encrypted with a passphrase: write a copy without one with openssl \
                  pkey -in FILE -out COPY",
            ),
            false => fail(&pem_fault(&error)),
        }
    })
}

/// Reads a PEM file, however an editor has saved it. Files that were joined can have a byte-order
/// mark in the middle, and text from a YAML file is indented.
fn read_pem(path: &Path) -> Result<Vec<u8>, String> {
    let bytes = fs::read(path).map_err(|error| error.to_string())?;
    let bytes = plain(&bytes);
    let text = String::from_utf8_lossy(&bytes).replace('\u{feff}', "");
    // DER begins with the tag of a sequence.
    if bytes.first() == Some(&0x30) && !text.contains("-----BEGIN") {
        return Err("the file is DER or PKCS #12, not PEM: convert it with openssl".to_owned());
    }
    Ok(text.lines().flat_map(|line| [line.trim(), "\n"]).collect::<String>().into_bytes())
}

/// Describes why a PEM text cannot be used. The library's own texts and its `Debug` quote lines of
/// the file, and a private key that has lost its line ends is one line.
pub fn pem_fault(error: &pem::Error) -> &'static str {
    let no_lines =
        "-----BEGIN ...----- is not on a line of its own: the file has lost its line breaks";
    match error {
        pem::Error::IllegalSectionStart { .. } => no_lines,
        pem::Error::MissingSectionEnd { end_marker } if end_marker.len() > MARKER_LEN_MAX => {
            no_lines
        }
        pem::Error::MissingSectionEnd { .. } => "the line -----END ...----- is missing",
        pem::Error::Base64Decode(_) => "the text between BEGIN and END is not base64",
        pem::Error::NoItemsFound => {
            "the file contains no private key in PEM without a passphrase (-----BEGIN PRIVATE \
             KEY-----)"
        }
        pem::Error::SectionTooLarge => "the file is too long",
        pem::Error::Io(_) => "the file cannot be read",
        _ => "the file is not PEM",
    }
}

/// Returns the settings of an HTTPS client that trusts the root certificates of this machine and
/// those in the file `more`. A machine without root certificates can still use HTTP.
///
/// # Errors
/// If the file `more` cannot be used.
pub fn client(more: Option<&Path>) -> Result<ClientConfig, String> {
    let mut roots = Trusted::of_machine();
    for cert in more.map(certificates).transpose()?.into_iter().flatten() {
        roots.add(cert).map_err(|error| error.to_string())?;
    }
    Ok(client_with(roots)?.with_no_client_auth())
}

/// Returns the check of servers by the root certificates of this machine, for libraries that take
/// no whole [`ClientConfig`].
pub fn machine_verifier() -> Arc<dyn ServerCertVerifier> {
    Trusted::of_machine().verifier()
}

fn client_with(roots: Trusted) -> Result<ConfigBuilder<ClientConfig, WantsClientCert>, String> {
    let client = ClientConfig::builder_with_provider(provider());
    let client = client.with_safe_default_protocol_versions().map_err(|error| error.to_string())?;
    Ok(client.dangerous().with_custom_certificate_verifier(roots.verifier()))
}

/// PEM files of an HTTPS client: its own certificate, and the authorities that it trusts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientFiles {
    /// Client certificate and key, if it has them.
    pub own: Option<(PathBuf, PathBuf)>,
    /// The only authorities that it trusts; `None` for the root certificates of this machine.
    pub authorities: Option<PathBuf>,
    /// Whether it accepts any server certificate.
    pub believes_anybody: bool,
}

/// Returns the settings of an HTTPS client with these files.
///
/// # Errors
/// If one of the files cannot be used.
pub fn client_of(files: &ClientFiles) -> Result<ClientConfig, String> {
    let roots = match &files.authorities {
        Some(path) => {
            let mut roots = Trusted::empty();
            for cert in certificates(path)? {
                roots.add(cert).map_err(|error| format!("{}: {error}", path.display()))?;
            }
            roots
        }
        None => Trusted::of_machine(),
    };
    let client = client_with(roots)?;
    let mut client = match &files.own {
        Some((cert, key)) => {
            let made = client.with_client_auth_cert(certificates(cert)?, private_key(key)?);
            made.map_err(|error| format!("{}: {error}", cert.display()))?
        }
        None => client.with_no_client_auth(),
    };
    if files.believes_anybody {
        client.dangerous().set_certificate_verifier(Arc::new(server_verifier::AnyServer));
    }
    Ok(client)
}

/// A connection to a server, encrypted or not.
pub trait Connection: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Connection for T {}

/// Starts TLS on `stream` with a server that has to prove that it is `host`. Trusts the root
/// certificates of this machine.
///
/// # Errors
/// If the server does not support TLS, or does not prove its name. Nothing else was sent to it
/// then.
pub async fn encrypt(stream: TcpStream, host: &str) -> Result<TlsStream<TcpStream>, String> {
    let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned());
    let name = name.map_err(|_| format!("{host:?} is not a valid name for a certificate"))?;
    let config = spawn_blocking(|| client_of(&ClientFiles::default())).await;
    let config = config.map_err(|error| error.to_string())??;
    let encrypted = TlsConnector::from(Arc::new(config)).connect(name, stream).await;
    encrypted.map_err(|error| format!("no TLS with {host}: {error}"))
}

/// Certificate of a server for HTTPS. It can be read again.
#[derive(Debug)]
pub struct HttpCert {
    cert: PathBuf,
    key: PathBuf,
    current: RwLock<Arc<CertifiedKey>>,
}

impl HttpCert {
    /// Reads the certificate and key from these PEM files.
    ///
    /// # Errors
    /// If the files cannot be used.
    pub fn open(cert: &Path, key: &Path) -> Result<Self, String> {
        let current = RwLock::new(read(cert, key)?);
        Ok(Self { cert: cert.to_owned(), key: key.to_owned(), current })
    }

    /// Returns the path of the certificate, and when the first certificate of its chain expires.
    pub fn end(&self) -> Option<(String, Wall)> {
        let current = self.current.read().unwrap_or_else(PoisonError::into_inner);
        Some((self.cert.display().to_string(), first_end(&current.cert)?))
    }

    /// Reads the files again.
    ///
    /// # Errors
    /// If they cannot be used. The old certificate stays in use then.
    pub fn reload(&self) -> Result<(), String> {
        let fresh = read(&self.cert, &self.key)?;
        *self.current.write().unwrap_or_else(PoisonError::into_inner) = fresh;
        Ok(())
    }
}

fn read(cert: &Path, key: &Path) -> Result<Arc<CertifiedKey>, String> {
    let pair = CertifiedKey::from_der(certificates(cert)?, private_key(key)?, &provider());
    pair.map(Arc::new).map_err(|error| match matches!(error, rustls::Error::InconsistentKeys(_)) {
        true => format!("{} is not the key of {}", key.display(), cert.display()),
        false => format!("{}: {error}", cert.display()),
    })
}

impl ResolvesServerCert for HttpCert {
    fn resolve(&self, _hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(Arc::clone(&self.current.read().unwrap_or_else(PoisonError::into_inner)))
    }
}

/// Returns the TLS settings for HTTP clients.
pub fn acceptor(cert: Arc<HttpCert>) -> TlsAcceptor {
    acceptor_of(cert)
}

/// Like [`acceptor`], for any source of certificates.
#[doc(hidden)]
pub fn acceptor_of(cert: Arc<dyn ResolvesServerCert>) -> TlsAcceptor {
    let server = ServerConfig::builder_with_provider(provider());
    let server = server.with_safe_default_protocol_versions().expect("the provider knows them");
    let mut server = server.with_no_client_auth().with_cert_resolver(cert);
    server.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    TlsAcceptor::from(Arc::new(server))
}

#[cfg(feature = "testing")]
pub mod recorder;
#[cfg(test)]
mod tests;
