//! The certificates that a client trusts, as authorities and by themselves: [`Trusted`].
//!
//! `openssl req -x509` marks its certificates as authorities (`CA:TRUE`), and rustls accepts no
//! authority as the certificate of a server. So a certificate that is itself among the trusted
//! ones needs no issuer. Its validity period, its purpose and its names are checked all the same.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use ring::digest::{SHA256, digest};
use rustls::client::danger::ServerCertVerifier;
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, Error, OtherError, RootCertStore};
use x509_parser::certificate::X509Certificate;
use x509_parser::time::ASN1Time;

use super::provider;
use super::server_verifier::host_verifier;

/// The error for an authority that is used as the certificate of a server or client.
const IS_AUTHORITY: &str = "the certificate is marked as an authority (CA:TRUE): issue it with \
                            basicConstraints=CA:FALSE, or add it to the trusted certificates";

/// The side of a connection that a certificate is used for.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Purpose {
    Server,
    Client,
}

/// A set of trusted certificates.
#[derive(Debug)]
pub(crate) struct Trusted {
    roots: RootCertStore,
    /// The SHA-256 of each certificate.
    hashes: BTreeSet<Vec<u8>>,
}

impl Trusted {
    pub(crate) fn empty() -> Self {
        Self { roots: RootCertStore::empty(), hashes: BTreeSet::new() }
    }

    /// Returns the root certificates of this machine.
    pub(super) fn of_machine() -> Self {
        let mut trusted = Self::empty();
        for cert in rustls_native_certs::load_native_certs().certs {
            // Systems have old certificates that cannot be parsed.
            let _ = trusted.add(cert);
        }
        trusted
    }

    pub(crate) fn add(&mut self, cert: CertificateDer<'_>) -> Result<(), Error> {
        let hash = hash(&cert);
        self.roots.add(cert)?;
        self.hashes.insert(hash);
        Ok(())
    }

    pub(crate) fn roots(&self) -> &RootCertStore {
        &self.roots
    }

    /// Returns a verifier that accepts a server with a trusted certificate for its host name.
    pub(super) fn verifier(self) -> Arc<dyn ServerCertVerifier> {
        host_verifier(move |cert, between, host, now| {
            self.check_server(cert, between, now)?;
            let named = verify_server_name(&ParsedCertificate::try_from(cert)?, host);
            if named.is_err() && self.contains(cert) && has_only_common_name(&parse(cert)?, host) {
                return Ok(());
            }
            named
        })
    }

    /// Checks the certificate of a server, whatever host it is for.
    pub(crate) fn check_server(
        &self,
        cert: &CertificateDer<'_>,
        between: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let parsed = ParsedCertificate::try_from(cert)?;
        let all = provider().signature_verification_algorithms.all;
        verify_server_cert_signed_by_trust_anchor(&parsed, &self.roots, between, now, all)
            .or_else(|error| self.check_itself(cert, Purpose::Server, now, error))
    }

    /// Checks a certificate that has no valid chain to an authority, because of `error`.
    pub(crate) fn check_itself(
        &self,
        cert: &CertificateDer<'_>,
        purpose: Purpose,
        now: UnixTime,
        error: Error,
    ) -> Result<(), Error> {
        let Ok(parsed) = parse(cert) else { return Err(error) };
        if self.contains(cert) {
            return check_use(&parsed, purpose, now).map_err(Error::from);
        }
        let is_unnamed = matches!(error, Error::InvalidCertificate(CertificateError::Other(_)));
        Err(if !(is_unnamed && parsed.is_ca()) {
            error
        } else if parsed.subject() == parsed.issuer() {
            CertificateError::UnknownIssuer.into()
        } else {
            Error::Other(OtherError(Arc::new(io::Error::other(IS_AUTHORITY))))
        })
    }

    fn contains(&self, cert: &CertificateDer<'_>) -> bool {
        self.hashes.contains(&hash(cert))
    }
}

fn hash(cert: &CertificateDer<'_>) -> Vec<u8> {
    digest(&SHA256, cert).as_ref().to_vec()
}

fn parse<'a>(cert: &'a CertificateDer<'_>) -> Result<X509Certificate<'a>, CertificateError> {
    let parsed = x509_parser::parse_x509_certificate(cert);
    parsed.map(|(_, cert)| cert).map_err(|_| CertificateError::BadEncoding)
}

/// Checks that a certificate is valid at `time`, and for this purpose.
fn check_use(
    cert: &X509Certificate<'_>,
    purpose: Purpose,
    time: UnixTime,
) -> Result<(), CertificateError> {
    let unix = |time: ASN1Time| {
        let secs = u64::try_from(time.timestamp()).unwrap_or(0);
        UnixTime::since_unix_epoch(Duration::from_secs(secs))
    };
    let (not_before, not_after) =
        (unix(cert.validity().not_before), unix(cert.validity().not_after));
    if time < not_before {
        return Err(CertificateError::NotValidYetContext { time, not_before });
    }
    if time > not_after {
        return Err(CertificateError::ExpiredContext { time, not_after });
    }
    let usage = cert.extended_key_usage().map_err(|_| CertificateError::BadEncoding)?;
    let is_allowed = usage.is_none_or(|usage| match purpose {
        Purpose::Server => usage.value.server_auth,
        Purpose::Client => usage.value.client_auth,
    });
    if is_allowed { Ok(()) } else { Err(CertificateError::InvalidPurpose) }
}

/// Whether a certificate has no alternative names, and `host` as its common name. That is what
/// `openssl req -x509 -subj /CN=HOST` creates, and curl accepts it.
fn has_only_common_name(cert: &X509Certificate<'_>, host: &ServerName<'_>) -> bool {
    let name = cert.subject().iter_common_name().last().and_then(|name| name.as_str().ok());
    matches!(cert.subject_alternative_name(), Ok(None))
        && name.is_some_and(|name| name.eq_ignore_ascii_case(&host.to_str()))
}

#[cfg(test)]
mod tests {
    use rcgen::{
        BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
        KeyPair, date_time_ymd,
    };

    use super::*;

    /// Returns the settings of a certificate as `openssl req -x509` creates it.
    fn of_openssl(common_name: &str, names: &[&str]) -> CertificateParams {
        let names: Vec<String> = names.iter().map(|&name| name.to_owned()).collect();
        let mut params = CertificateParams::new(names).unwrap();
        params.distinguished_name.push(DnType::CommonName, common_name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params
    }

    fn signed(params: &CertificateParams) -> CertificateDer<'static> {
        params.self_signed(&KeyPair::generate().unwrap()).unwrap().into()
    }

    /// Returns the error of a client that trusts `known`, and gets `shown` from `host`.
    fn error(known: &CertificateDer<'_>, shown: &CertificateDer<'_>, host: &str) -> String {
        let mut trusted = Trusted::empty();
        trusted.add(known.clone()).unwrap();
        let host = ServerName::try_from(host).unwrap();
        let checked =
            trusted.verifier().verify_server_cert(shown, &[], &host, &[], UnixTime::now());
        checked.err().map(|error| format!("{error:?}")).unwrap_or_default()
    }

    #[test]
    fn a_trusted_certificate_counts_for_its_own_names_only() {
        let cert = signed(&of_openssl("cron", &["a.example", "127.0.0.1"]));
        assert_eq!([error(&cert, &cert, "a.example"), error(&cert, &cert, "127.0.0.1")], ["", ""]);
        for host in ["b.example", "127.0.0.2", "cron"] {
            assert!(error(&cert, &cert, host).contains("NotValidForName"), "{host}");
        }
        let plain = signed(&of_openssl("Cron.example", &[]));
        assert_eq!(error(&plain, &plain, "cron.example"), "");
        assert!(error(&plain, &plain, "b.example").contains("NotValidForName"));
        let twin = signed(&of_openssl("cron", &["a.example", "127.0.0.1"]));
        assert!(error(&cert, &twin, "a.example").contains("UnknownIssuer"));
    }

    #[test]
    fn a_trusted_certificate_counts_for_its_own_period_and_purpose_only() {
        let mut all = [(); 3].map(|()| of_openssl("cron", &["a.example"]));
        all[0].not_after = date_time_ymd(2020, 1, 1);
        all[1].not_before = date_time_ymd(3000, 1, 1);
        all[2].extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        for (params, cause) in all.iter().zip(["Expired", "NotValidYet", "InvalidPurpose"]) {
            let cert = signed(params);
            assert!(error(&cert, &cert, "a.example").contains(cause), "{cause}");
        }
    }

    #[test]
    fn an_issued_certificate_needs_alternative_names_and_must_be_no_authority() {
        let (params, key) = (of_openssl("root", &[]), KeyPair::generate().unwrap());
        let root: CertificateDer<'_> = params.self_signed(&key).unwrap().into();
        let issuer = Issuer::new(params, key);
        let error_of = |names: &[&str], is_ca| {
            let mut params = of_openssl("a.example", names);
            params.is_ca = is_ca;
            let cert = params.signed_by(&KeyPair::generate().unwrap(), &issuer).unwrap();
            error(&root, cert.der(), "a.example")
        };
        assert_eq!(error_of(&["a.example"], IsCa::NoCa), "");
        assert!(error_of(&[], IsCa::NoCa).contains("NotValidForName"));
        let authority = IsCa::Ca(BasicConstraints::Unconstrained);
        assert!(error_of(&["a.example"], authority).contains("CA:FALSE"));
    }
}
