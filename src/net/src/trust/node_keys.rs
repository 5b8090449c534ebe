//! Everything with which a node encrypts and verifies at one moment: [`NodeKeys`].

use std::sync::Arc;

use cronclave_core::id::NodeName;
use cronclave_core::node::credentials::Credentials;
use cronclave_scheduler::state::key_ring::{KeyId, KeySet};
use cronclave_scheduler::state::trust::renewal_time;

use super::authority::{Authority, Role, fingerprint_of, id_of};
use super::gossip_encryption::Seal;
use super::key_files::{HeldKeys, KeyFiles};
use super::peer_tls::Tls;
use super::secret_encryption::Vault;
use super::{Names, TrustError, TrustFiles, now};
use crate::tls::{certificates, private_key};

/// The keys of a node. A renewal, a reload or a step of a rotation replaces them as a whole.
#[derive(Clone, Debug, Default)]
pub(super) struct NodeKeys {
    pub(super) tls: Option<Arc<Tls>>,
    /// The files of the certificate, unless the node issues that itself.
    pub(super) files: Option<TrustFiles>,
    /// Keys that decrypt gossip. The first also encrypts it.
    pub(super) seals: Arc<[Seal]>,
    pub(super) vault: Option<Vault>,
    pub(super) set: Option<KeySet>,
    /// The keys of the cluster, if the node issues certificates.
    pub(super) held: Option<HeldKeys>,
    /// On such a node: the key in use, and the other keys that it accepts.
    pub(super) accepted: Vec<Arc<Authority>>,
    /// See [`Credentials::is_confirmed`].
    pub(super) is_confirmed: bool,
}

impl NodeKeys {
    /// Returns those of a node with certificates of its operator. `keys` are for all but TLS.
    pub(super) fn of_operator(
        files: &TrustFiles,
        keys: &[Arc<Authority>],
    ) -> Result<Self, TrustError> {
        Ok(Self {
            tls: Some(read_tls(files)?),
            files: Some(files.clone()),
            seals: keys.iter().map(|it| it.seal()).collect(),
            vault: keys.split_first().map(|(first, rest)| Vault::of_authorities(first, rest)),
            ..Self::default()
        })
    }

    /// Returns those of a node with the keys of the cluster. `others` are from `encrypt-also`.
    pub(super) fn of_holder(
        held: HeldKeys,
        others: &[Arc<Authority>],
        (name, role): (&NodeName, Role),
    ) -> Result<Self, TrustError> {
        let in_use = held.get(held.set.in_use)?;
        let also = held.set.also.map(|id| held.get(id)).transpose()?;
        let accepted: Vec<_> = [in_use].into_iter().chain(also).chain(others).cloned().collect();
        let older = held.all.iter().filter(|it| it.id() != in_use.id()).chain(others);
        Ok(Self {
            tls: Some(Arc::new(issue_tls(in_use, &accepted, (name, role))?)),
            seals: accepted.iter().map(|it| it.seal()).collect(),
            vault: Some(Vault::of_authorities(in_use, older)),
            set: Some(held.set),
            held: Some(held),
            accepted,
            ..Self::default()
        })
    }

    /// Returns those of an agent with a certificate from a server.
    pub(super) fn of_given(dir: &KeyFiles) -> Result<Self, TrustError> {
        let (files, gossip, stored) = (TrustFiles::given(&dir.0), dir.gossip_key()?, dir.given()?);
        let authorities = certificates(&files.ca).map_err(TrustError::Unusable)?;
        let in_use = authorities.first().and_then(fingerprint_of).map(id_of);
        let seals = [Seal::new(&gossip)?]
            .into_iter()
            .chain(stored.gossip_also.iter().copied().map(Seal::of));
        let set = stored.set.filter(|it| Some(it.in_use) == in_use);
        Ok(Self {
            tls: Some(read_tls(&files)?),
            files: Some(files),
            seals: seals.collect(),
            vault: Some(Vault::of_agent(&gossip, &stored.gossip_also)),
            set: set.or(in_use.map(|in_use| KeySet { in_use, also: None })),
            ..Self::default()
        })
    }

    pub(super) fn accepts(&self, key: KeyId) -> bool {
        self.accepted.iter().any(|it| it.id() == key)
    }

    /// Returns the new key of a rotation, while this node holds it and does not use it yet.
    pub(super) fn next(&self) -> Option<KeyId> {
        let held = self.held.as_ref()?;
        held.all.first().map(|it| it.id()).filter(|newest| held.set.also == Some(*newest))
    }

    /// Returns the key in use, the other accepted keys, and the retired ones.
    pub(super) fn authorities(&self) -> Vec<Arc<Authority>> {
        let retired = self.held.iter().flat_map(|it| &it.all).filter(|it| !self.accepts(it.id()));
        self.accepted.iter().chain(retired).cloned().collect()
    }

    /// Returns whether a certificate from a server is old enough for its renewal.
    pub(super) fn is_due(&self) -> bool {
        let Credentials { issued, expires, .. } = self.credentials();
        issued.zip(expires).is_some_and(|(from, to)| renewal_time(from, to) <= now())
    }

    pub(super) fn credentials(&self) -> Credentials {
        let of_files = self.files.as_ref().and(self.tls.as_ref());
        let issued = self.set.and(of_files).and_then(|tls| tls.own().ok()??.issued);
        let expires = of_files.and_then(|tls| tls.end);
        let is_confirmed = self.is_confirmed;
        Credentials { keys: self.set, issued, expires, is_confirmed, ..Credentials::default() }
    }
}

pub(super) fn read_tls(files: &TrustFiles) -> Result<Arc<Tls>, TrustError> {
    let certs = |path| certificates(path).map_err(TrustError::Unusable);
    let key = private_key(&files.key).map_err(TrustError::Unusable)?;
    Tls::new(certs(&files.cert)?, key, certs(&files.ca)?, files.names).map(Arc::new)
}

/// Returns TLS settings with a new certificate from `signer`.
pub(super) fn issue_tls(
    signer: &Authority,
    trusted: &[Arc<Authority>],
    (name, role): (&NodeName, Role),
) -> Result<Tls, TrustError> {
    let (cert, key) = signer.issue_own(name, role)?;
    // The CA certificate is sent as well: a node that is being admitted knows only its fingerprint.
    let certs = vec![cert, signer.certificate().clone()];
    Tls::new(certs, key, trusted.iter().map(|it| it.certificate().clone()).collect(), Names::Given)
}
