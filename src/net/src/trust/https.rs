//! Certificates for HTTPS from the cluster's own authority: [`ClusterCert`].
//!
//! Browsers accept no Ed25519, so this authority has a P-256 key of its own, which is derived from
//! the key of the cluster. It signs nothing that is valid between nodes. After a change of the key,
//! the older authorities certify the new one, so clients that know only one of them keep working.

use std::iter;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use cronclave_handle::http_auth;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, Error, ExtendedKeyUsagePurpose,
    IsCa, Issuer, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PublicKeyData,
};
use ring::signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair};
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;

use super::authority::derive;
use super::{Trust, private};
use crate::tls::pinned::{Pin, UNIT, fingerprint};
use crate::tls::provider;

/// How long the certificate of a server is valid. It is replaced after a third of that.
const VALID_FOR: Duration = Duration::from_secs(90 * 86_400);

/// How far the clock of a client may be behind.
const CLOCK_SLACK: Duration = Duration::from_secs(86_400);

/// The most older authorities in a chain. rustls follows six intermediate certificates.
const OLDER_MAX: usize = 5;

/// The most older authorities that also certify the one in use directly. Java accepts a chain of
/// ten certificates.
const DIRECT_MAX: usize = 3;

/// The keys of a cluster, the one in use first.
type Secrets = Vec<[u8; 32]>;

/// The HTTPS certificate of a server. A handshake renews it if it is old, or the key has changed.
pub struct ClusterCert {
    trust: Arc<Trust>,
    hosts: Vec<String>,
    /// The file that gets the certificate of the authority, for commands on this machine.
    authority_file: PathBuf,
    current: Mutex<Option<Issued>>,
}

struct Issued {
    at: SystemTime,
    secrets: Secrets,
    chain: Arc<CertifiedKey>,
}

impl std::fmt::Debug for ClusterCert {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ClusterCert").field("hosts", &self.hosts).finish_non_exhaustive()
    }
}

impl ClusterCert {
    /// Issues the first certificate for these host names and IP addresses.
    ///
    /// # Errors
    /// If the node does not have the key of the cluster.
    pub fn new(
        trust: Arc<Trust>,
        hosts: Vec<String>,
        authority_file: PathBuf,
    ) -> Result<Self, String> {
        let cert = Self { trust, hosts, authority_file, current: Mutex::default() };
        cert.chain(cert.secrets(), SystemTime::now())?;
        Ok(cert)
    }

    /// Returns a task that updates the file of the authority when the key changes. A server that
    /// no client calls would otherwise keep one that its chain no longer reaches.
    pub fn keep_published(self: &Arc<Self>) -> impl Future<Output = ()> + use<> {
        let (cert, mut keys) = (Arc::downgrade(self), self.trust.credentials.subscribe());
        async move {
            while keys.changed().await.is_ok()
                && let Some(cert) = cert.upgrade()
            {
                // The next handshake tries again, and logs the error.
                drop(cert.chain(cert.secrets(), SystemTime::now()));
            }
        }
    }

    fn secrets(&self) -> Secrets {
        let keys = self.trust.keys();
        // If the next key certified the one in use, that would stay trusted after its retirement.
        let certifying = keys.authorities().into_iter().filter(|it| Some(it.id()) != keys.next());
        certifying.take(1 + OLDER_MAX).map(|it| it.secret()).collect()
    }

    fn chain(&self, secrets: Secrets, now: SystemTime) -> Result<Arc<CertifiedKey>, String> {
        let mut current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(issued) = &*current
            && issued.secrets == secrets
            && now.duration_since(issued.at).is_ok_and(|age| age < VALID_FOR / 3)
        {
            return Ok(Arc::clone(&issued.chain));
        }
        let (secret, older) = secrets.split_first().ok_or(
            "this server has no certificate authority: set encrypt to the key of the cluster, or \
             with tls-cert-file use http-cert-file instead",
        )?;
        let (certs, key) = issue(secret, older, &self.hosts, now).map_err(|it| it.to_string())?;
        if current.as_ref().is_none_or(|issued| issued.secrets.first() != Some(secret)) {
            Pin::in_chain(&certs).inspect(|pin| self.publish(pin));
        }
        let chain = CertifiedKey::from_der(certs, private(&key), &provider());
        let chain = Arc::new(chain.map_err(|error| error.to_string())?);
        *current = Some(Issued { at: now, secrets, chain: Arc::clone(&chain) });
        Ok(chain)
    }

    fn publish(&self, pin: &Pin) {
        tracing::info!(fingerprint = pin.fingerprint(), "HTTPS uses the authority of the cluster");
        if let Err(error) = http_auth::write(&self.authority_file, pin.pem().as_bytes()) {
            let path = self.authority_file.display();
            tracing::warn!(%error, "cannot write {path}: commands may need cronclave login");
        }
    }
}

impl ResolvesServerCert for ClusterCert {
    fn resolve(&self, _hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let chain = self.chain(self.secrets(), SystemTime::now());
        chain.inspect_err(|error| tracing::error!(error, "no certificate for HTTPS")).ok()
    }
}

/// Returns a new key with its chain: its certificate, each authority as certified by the next older
/// one, and last the authority in use by itself. OpenSSL tries only the first issuer that it finds.
fn issue(
    secret: &[u8; 32],
    older: &[[u8; 32]],
    hosts: &[String],
    now: SystemTime,
) -> Result<(Vec<CertificateDer<'static>>, KeyPair), Error> {
    let keys = iter::once(secret).chain(older).map(authority_key).collect::<Result<Vec<_>, _>>()?;
    let issuer = |key| Issuer::new(authority_params(key), key);
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
    let mut params = CertificateParams::new(hosts)?;
    params.distinguished_name.push(DnType::CommonName, "Cronclave server");
    (params.not_before, params.not_after) = ((now - CLOCK_SLACK).into(), (now + VALID_FOR).into());
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    params.use_authority_key_identifier_extension = true;
    let mut certs = vec![params.signed_by(&key, &issuer(&keys[0]))?];
    // `encrypt-also` may be the next key, which must not certify the retired one for ever.
    let limited = |key| {
        let mut params = authority_params(key);
        params.not_after = (now + VALID_FOR).into();
        params
    };
    for pair in keys.windows(2) {
        certs.push(limited(&pair[0]).signed_by(&pair[0], &issuer(&pair[1]))?);
    }
    // GnuTLS looks for a trusted authority only where a path ends, which so far is at the oldest.
    for older in keys[..older.len()].iter().skip(1).take(DIRECT_MAX) {
        certs.push(limited(&keys[0]).signed_by(&keys[0], &issuer(older))?);
    }
    certs.push(authority_params(&keys[0]).self_signed(&keys[0])?);
    Ok((certs.into_iter().map(Into::into).collect(), key))
}

fn authority_params(key: &KeyPair) -> CertificateParams {
    let mut params = CertificateParams::default();
    let name = format!("Cronclave {:.23}", fingerprint(&key.subject_public_key_info()));
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    params.distinguished_name.push(DnType::OrganizationalUnitName, UNIT);
    // Each signature differs, and Firefox rejects two certificates with one issuer and number.
    params.serial_number = Some(rand::random::<u64>().into());
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    params.use_authority_key_identifier_extension = true;
    params
}

/// Derives the key of the authority: its private scalar is the derived 32 bytes.
#[expect(deprecated, reason = "ring has no other way from a private scalar to its public key")]
fn authority_key(secret: &[u8; 32]) -> Result<KeyPair, Error> {
    let scalar = ring::test::rand::FixedSliceRandom { bytes: &derive(secret, "https") };
    let der = EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_ASN1_SIGNING, &scalar);
    let der = der.map_err(|_| Error::RingUnspecified)?;
    let der = PrivatePkcs8KeyDer::from(der.as_ref());
    KeyPair::from_pkcs8_der_and_sign_algo(&der, &PKCS_ECDSA_P256_SHA256)
}

#[cfg(test)]
mod tests {
    use rustls::pki_types::UnixTime;

    use super::*;

    const DAY: Duration = Duration::from_secs(86_400);

    fn server(dir: &tempfile::TempDir) -> ClusterCert {
        let (hosts, authority_file) = (vec!["s1".to_owned()], dir.path().join("ca.pem"));
        ClusterCert { trust: Arc::default(), hosts, authority_file, current: Mutex::default() }
    }

    fn accepts(pin: &Pin, chain: &CertifiedKey, at: SystemTime) -> bool {
        let at = UnixTime::since_unix_epoch(at.duration_since(SystemTime::UNIX_EPOCH).unwrap());
        pin.check(&chain.cert[0], &chain.cert[1..], at).is_ok()
    }

    /// Users have pinned it. OpenSSL has calculated the expected value.
    #[test]
    fn authority_of_a_key_never_changes() {
        let key = authority_key(&[1; 32]).unwrap().subject_public_key_info();
        let expected = "sha256:fa03497852aaf7d375aedf5a2410a62180067d01711cc04e945bf5365b595b2a";
        assert_eq!(fingerprint(&key), expected);
    }

    #[test]
    fn certificate_stays_valid_for_years_and_after_the_clock_is_set_back() {
        let (dir, start) = (tempfile::tempdir().unwrap(), SystemTime::now());
        let server = server(&dir);
        let on_day = |day: u32| server.chain(vec![[1; 32]], start + DAY * day).unwrap();
        let first = on_day(0);
        let pin = Pin::read(&server.authority_file).unwrap();
        assert!(Arc::ptr_eq(&first, &on_day(29)));
        assert!(!accepts(&pin, &first, start + DAY * 91));
        for day in [59, 91, 1_100, 3] {
            let is_valid = |at: u32| accepts(&pin, &on_day(day), start + DAY * at);
            assert!(is_valid(day) && is_valid(day + 59), "day {day}");
        }
    }

    #[test]
    fn pin_survives_changes_of_the_key_and_fits_no_other_cluster() {
        let (dir, now) = (tempfile::tempdir().unwrap(), SystemTime::now());
        let (server, mut secrets, mut pins) = (server(&dir), Vec::new(), Vec::new());
        for key in (0..).take(1 + OLDER_MAX) {
            secrets.insert(0, [key; 32]);
            let chain = server.chain(secrets.clone(), now).unwrap();
            assert!(chain.cert.len() <= 10, "the limit of Java");
            pins.push(Pin::read(&server.authority_file).unwrap());
            assert!(pins.iter().all(|pin| accepts(pin, &chain, now)), "key {key}");
        }
        let of_first_key = server.chain(vec![[0; 32]], now).unwrap();
        assert!(!pins[1..].iter().any(|pin| accepts(pin, &of_first_key, now)));
    }

    #[test]
    fn certificate_from_another_authority_expires() {
        let (hosts, now) = (["s1".to_owned()], SystemTime::now());
        let issued = |key, older: &[_], at| issue(&[key; 32], older, &hosts, at).unwrap().0;
        let (pin, saved) =
            (Pin::in_chain(&issued(2, &[], now)).unwrap(), issued(1, &[[2; 32]], now));
        let accepted = [now, now + VALID_FOR + DAY].map(|at| {
            let since = at.duration_since(SystemTime::UNIX_EPOCH).unwrap();
            pin.check(&issued(1, &[], at)[0], &saved[1..], UnixTime::since_unix_epoch(since))
                .is_ok()
        });
        assert_eq!(accepted, [true, false]);
    }
}
