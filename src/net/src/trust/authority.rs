//! The certificate authority (CA) of a cluster, which is derived from one secret: [`Authority`].

use std::fmt;
use std::time::UNIX_EPOCH;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use cronclave_core::id::NodeName;
use cronclave_core::time::Wall;
use cronclave_scheduler::state::key_ring::KeyId;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PKCS_ED25519, PublicKeyData,
};
use ring::digest::{SHA256, digest};
use ring::{hkdf, hmac};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};

use super::{Seal, TrustError, private, unusable};

/// Certificates that nodes issue for themselves expire after this time, and no others do.
pub(super) const NEVER: Wall = Wall::from_secs(2_000 * 365 * 86_400);

/// Prefix of the 32 bytes of an Ed25519 key in PKCS #8.
const PKCS8_PREFIX: [u8; 16] = [
    0x30, 0x2e, 0x02, 0x01, 0x00, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x04, 0x22, 0x04, 0x20,
];

/// Role of a node in its certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum Role {
    /// A server, which votes and can admit other nodes.
    Server,
    /// An agent, which runs jobs.
    Agent,
}

impl Role {
    /// Returns the name of the role in a certificate.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Server => "server",
            Self::Agent => "agent",
        }
    }
}

/// The CA of a cluster. Issues certificates, and derives the other keys.
pub struct Authority {
    secret: [u8; 32],
    issuer: Issuer<'static, KeyPair>,
    certificate: CertificateDer<'static>,
    fingerprint: [u8; 32],
}

impl fmt::Debug for Authority {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut shown = f.debug_struct("Authority");
        shown.field("fingerprint", &self.fingerprint).finish_non_exhaustive()
    }
}

impl Authority {
    /// Returns the CA that is derived from a key of any length.
    ///
    /// # Errors
    /// If its certificate cannot be created.
    pub fn of_key(key: &[u8]) -> Result<Self, TrustError> {
        Self::of_secret(derive(key, "secret"))
    }

    pub(super) fn of_text(text: impl AsRef<str>) -> Result<Self, TrustError> {
        let bytes = STANDARD.decode(text.as_ref().trim()).ok();
        let secret = bytes.and_then(|bytes| <[u8; 32]>::try_from(bytes).ok());
        Self::of_secret(secret.ok_or_else(|| {
            TrustError::Unusable(
                "the secret of the cluster is not valid: expected 32 bytes in base64".to_owned(),
            )
        })?)
    }

    pub(super) fn of_secret(secret: [u8; 32]) -> Result<Self, TrustError> {
        let fail = unusable("certificate authority of the cluster");
        let der = [&PKCS8_PREFIX[..], &derive(&secret, "authority")].concat();
        let key = KeyPair::from_pkcs8_der_and_sign_algo(
            &PrivatePkcs8KeyDer::from(der.as_slice()),
            &PKCS_ED25519,
        );
        let key = key.map_err(|error| fail(&error))?;
        let mut params = params("cronclave", "authority");
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        let certificate = params.self_signed(&key).map_err(|error| fail(&error))?.der().clone();
        let fingerprint = sha256(key.der_bytes());
        Ok(Self { secret, issuer: Issuer::new(params, key), certificate, fingerprint })
    }

    pub(super) fn secret_text(&self) -> String {
        STANDARD.encode(self.secret)
    }

    /// Returns the CA certificate. Each server creates its own, all with the same key.
    pub fn certificate(&self) -> &CertificateDer<'static> {
        &self.certificate
    }

    /// Returns the SHA-256 hash of the public key, which identifies this CA.
    pub fn fingerprint(&self) -> [u8; 32] {
        self.fingerprint
    }

    /// Returns the id by which the cluster knows this key.
    #[doc(hidden)]
    pub fn id(&self) -> KeyId {
        id_of(self.fingerprint)
    }

    /// Returns the encryption of the cluster's gossip.
    pub fn seal(&self) -> Seal {
        Seal::of(derive(&self.secret, "gossip"))
    }

    pub(super) fn gossip_key(&self) -> [u8; 32] {
        derive(&self.secret, "gossip")
    }

    pub(super) fn secret(&self) -> [u8; 32] {
        self.secret
    }

    /// Signs the content of a join token.
    pub(super) fn sign(&self, bytes: &[u8]) -> [u8; 32] {
        let mut tag = [0; 32];
        tag.copy_from_slice(hmac::sign(&self.join_key(), bytes).as_ref());
        tag
    }

    pub(super) fn has_signed(&self, bytes: &[u8], tag: &[u8]) -> bool {
        hmac::verify(&self.join_key(), bytes, tag).is_ok()
    }

    fn join_key(&self) -> hmac::Key {
        hmac::Key::new(hmac::HMAC_SHA256, &derive(&self.secret, "join"))
    }

    /// Issues a certificate for the node with this public key.
    ///
    /// # Errors
    /// If it cannot be created.
    pub(super) fn issue(
        &self,
        key: &impl PublicKeyData,
        name: &NodeName,
        role: Role,
        team: Option<&str>,
        expires: Option<Wall>,
    ) -> Result<CertificateDer<'static>, TrustError> {
        let mut params = params(name.as_str(), role.as_str());
        if let Some(team) = team {
            params.distinguished_name.push(DnType::OrganizationName, team);
        }
        if let Some(expires) = expires {
            params.not_after =
                (UNIX_EPOCH + expires.min(NEVER).saturating_since(Wall::EPOCH)).into();
        }
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let cert = params.signed_by(key, &self.issuer);
        Ok(cert.map_err(|error| unusable("certificate")(&error))?.der().clone())
    }

    /// Creates a key that lasts as long as this process, and its certificate.
    pub(super) fn issue_own(
        &self,
        name: &NodeName,
        role: Role,
    ) -> Result<(CertificateDer<'static>, PrivateKeyDer<'static>), TrustError> {
        let key = KeyPair::generate_for(&PKCS_ED25519);
        let key = key.map_err(|error| unusable("new key")(&error))?;
        Ok((self.issue(&key, name, role, None, None)?, private(&key)))
    }
}

pub(super) fn sha256(bytes: &[u8]) -> [u8; 32] {
    let hash = digest(&SHA256, bytes);
    std::array::from_fn(|at| hash.as_ref()[at])
}

/// Returns the [fingerprint](Authority::fingerprint) of a CA certificate.
pub(super) fn fingerprint_of(cert: &CertificateDer<'_>) -> Option<[u8; 32]> {
    let (_, cert) = x509_parser::parse_x509_certificate(cert).ok()?;
    Some(sha256(&cert.public_key().subject_public_key.data))
}

pub(super) fn id_of(fingerprint: [u8; 32]) -> KeyId {
    KeyId(u64::from_be_bytes(std::array::from_fn(|at| fingerprint[at])))
}

fn params(name: &str, role: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    let mut subject = DistinguishedName::new();
    subject.push(DnType::CommonName, name);
    subject.push(DnType::OrganizationalUnitName, role);
    params.distinguished_name = subject;
    params
}

/// Derives a key for one purpose. It reveals nothing about the keys for other purposes.
pub(super) fn derive(secret: &[u8], purpose: &str) -> [u8; 32] {
    let mut key = [0; 32];
    let all = hkdf::Salt::new(hkdf::HKDF_SHA256, b"cronclave").extract(secret);
    all.expand(&[purpose.as_bytes()], hkdf::HKDF_SHA256)
        .and_then(|part| part.fill(&mut key))
        .expect("32 bytes are not too many");
    key
}
