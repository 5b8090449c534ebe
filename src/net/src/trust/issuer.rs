//! The server's side of a request for a certificate: it verifies what the node shows, lets the
//! replicated state decide, and signs.

pub(super) mod fuzzing;

use std::net::SocketAddr;
use std::sync::Arc;

use cronclave_core::history::audit_entry::Author;
use cronclave_core::id::NodeName;
use cronclave_core::jobs::access::Access;
use cronclave_core::node::request::{Consistency, Reply, Request, Write};
use cronclave_core::state::State;
use cronclave_core::state::command_result::{Applied, Reject};
use cronclave_core::state::level::Level;
use cronclave_core::time::Wall;
use cronclave_handle::client::{Backend, Client};
use cronclave_scheduler::state::Registry;
use cronclave_scheduler::state::trust::{
    CERTIFICATE_LIFETIME, Certificate, Enrolment, Proof, TrustChange,
};
use rcgen::SubjectPublicKeyInfo;
use rustls::RootCertStore;
use rustls::pki_types::{CertificateDer, UnixTime};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::time::timeout;

use super::authority::{Authority, Role, sha256};
use super::join_messages::{Ask, JoinGrant, NOT_NOW, OtherKey, PATIENCE, hear, is_undecided, say};
use super::node_keys::{NodeKeys, issue_tls};
use super::peer_tls::{Tls, check_issuer, key_in_host};
use super::{Names, Trust, early_key, identity_of, now};
use crate::tls::Connection;

/// A node that has connected to ask for a certificate.
pub(crate) struct Applicant<S = Box<dyn Connection>> {
    pub(super) stream: S,
    /// The certificate whose private key it has proved.
    pub(super) shown: Option<CertificateDer<'static>>,
}

impl Trust {
    /// Returns the TLS settings for an applicant that has called this server `host`, and so has
    /// named the key that it knows. That may be a retired one.
    pub(super) fn tls_for_applicant(&self, host: Option<&str>) -> Result<Tls, String> {
        let all = self.keys().authorities();
        let asked = host.and_then(key_in_host);
        let named = all.iter().find(|it| asked == Some(it.id()));
        if let (Some(key), None) = (asked, named) {
            self.mismatches.record_asked_key(key);
        }
        let server = self.local.as_ref().filter(|it| it.role == Role::Server);
        let (signer, local) = named
            .or(all.first())
            .zip(server)
            .ok_or("it asks to join, but this node is not a server")?;
        issue_tls(signer, &all, (&local.name, local.role)).map_err(text)
    }

    /// Answers an applicant.
    pub(crate) async fn enrol(
        &self,
        Applicant { mut stream, shown }: Applicant<impl AsyncRead + AsyncWrite + Unpin>,
        remote: SocketAddr,
    ) -> Result<(), String> {
        let talk = async {
            let ask: Ask = hear(&mut stream).await?;
            let given = self.answer(&ask, shown.as_ref(), remote).await;
            match (&given, ask.name) {
                (Ok(_), name) if ask.grant.is_some() => {
                    tracing::info!(name, "issued a certificate to a node")
                }
                (Err(reason), name) if !is_undecided(reason) => {
                    tracing::warn!(name, %remote, reason, "a node was not allowed to join");
                }
                (Ok(_) | Err(_), _) => {}
            }
            say(&mut stream, &given).await?;
            stream.shutdown().await.map_err(text)
        };
        timeout(PATIENCE, talk)
            .await
            .unwrap_or_else(|_| Err("the request took too long".to_owned()))
    }

    pub(super) async fn answer(
        &self,
        ask: &Ask,
        shown: Option<&CertificateDer<'_>>,
        remote: SocketAddr,
    ) -> Result<JoinGrant, String> {
        let name = NodeName::new(&ask.name).map_err(text)?;
        if ask.is_for_old_key() {
            let keys = self.keys();
            return early_key::answer(&keys, &verify(&keys, ask, shown, false)?);
        }
        let key = SubjectPublicKeyInfo::from_der(&ask.key).map_err(text)?;
        let cluster = match self.node.get() {
            Some(node) if !waits_for_bootstrap(node, ask).await => {
                Some((node, self.read(node).await?))
            }
            Some(_) | None => None,
        };
        let is_member = cluster
            .as_ref()
            .is_none_or(|(_, it)| it.node(&name).is_some() || it.is_full_of_nodes());
        let request = Enrolment {
            proof: verify(&self.keys(), ask, shown, is_member)?,
            node: name,
            public_key: sha256(&ask.key),
            signer: self.authority().map_err(text)?.id(),
            lifetime: CERTIFICATE_LIFETIME,
        };
        let is_recorded = cluster.as_ref().is_some_and(|(_, state)| state.level() >= Level::TRUST);
        let certificate = match &cluster {
            Some((node, state)) if is_recorded => {
                self.record(node, state, &request, remote).await?
            }
            Some((_, state)) => self.decide(state.registry(), state.access(), &request, now())?,
            None => self.decide(&Registry::default(), &self.access(), &request, now())?,
        };
        let given = sign(&self.keys(), &request.node, &key, &certificate)?;
        Ok(JoinGrant { is_unrecorded: !is_recorded, ..given })
    }

    /// Returns the state with all acknowledged revocations, and brings the keys up to it.
    async fn read(&self, node: &Client) -> Result<State, String> {
        let reply = node.request(Request::Read(Consistency::Linearizable)).await;
        let Reply::View(view) = reply else { return Err(not_now(&reply)) };
        self.follow(view.state.registry().ring()).map_err(|error| format!("{NOT_NOW}{error}"))?;
        Ok(view.state)
    }

    fn decide(
        &self,
        registry: &Registry,
        access: &Access,
        request: &Enrolment,
        now: Wall,
    ) -> Result<Certificate, String> {
        let certificate = registry.decide(access, request, now).map_err(text)?;
        if let Some(team) = &certificate.team {
            self.names.check_new(&access.teams, team, &request.node)?;
        }
        Ok(certificate)
    }

    /// Returns the certificate for a request, once it is in the state. A request that is refused,
    /// or that changes nothing, does not reach the log.
    async fn record(
        &self,
        node: &Client,
        state: &State,
        request: &Enrolment,
        remote: SocketAddr,
    ) -> Result<Certificate, String> {
        let recorded = |state: &State, now| {
            let due = self.decide(state.registry(), state.access(), request, now)?;
            let is_recorded = state.registry().certificates().get(&request.node) == Some(&due);
            Ok::<_, String>(is_recorded.then_some(due))
        };
        if let Some(certificate) = recorded(state, now())? {
            return Ok(certificate);
        }
        let write = Write::Trust(Box::new(TrustChange::Enrol(request.clone())));
        let by = Arc::new(Author::trusted(String::new(), remote.ip().to_string()));
        let reply = node.request(Request::WriteBy(by, write)).await;
        let Reply::Written(applied) = reply else { return Err(not_now(&reply)) };
        if let Applied::Rejected(Reject::Trust(refusal)) = *applied {
            return Err(text(refusal));
        }
        let state = self.read(node).await?;
        recorded(&state, state.last_stamp())?
            .ok_or(format!("{NOT_NOW}another node asks for this name"))
    }
}

/// Returns whether a server asks for which this one waits to bootstrap. There is no log without it.
async fn waits_for_bootstrap(node: &Client, ask: &Ask) -> bool {
    let waits = |reply| matches!(reply, Reply::Status(it) if it.observed.founders > 1);
    ask.grant.is_some_and(|(grant, _)| grant.role == Role::Server && !grant.is_stored())
        && waits(node.request(Request::Status).await)
}

/// Checks the signatures of what a node shows.
fn verify(
    keys: &NodeKeys,
    ask: &Ask,
    shown: Option<&CertificateDer<'_>>,
    is_member: bool,
) -> Result<Proof, &'static str> {
    if let Some((grant, tag)) = &ask.grant {
        let bytes = grant.signed(ask.team.as_deref());
        let signer = keys.accepted.iter().find(|it| it.has_signed(&bytes, tag));
        let signed = signer.map(|it| grant.terms(ask.team.clone(), it.id()));
        return Ok(Proof::Token { hash: sha256(tag), signed });
    }
    let proof = shown.and_then(|cert| {
        let identity = identity_of(cert, Names::Given)?;
        let has_signed = |key: &&Arc<Authority>| {
            let mut roots = RootCertStore::empty();
            let added = roots.add(key.certificate().clone());
            added.and_then(|()| check_issuer(&roots, cert, &[], UnixTime::now())).is_ok()
        };
        let (_, parsed) = x509_parser::parse_x509_certificate(cert).ok()?;
        let may_ask = !identity.is_server || ask.is_for_old_key();
        (identity.name.as_str() == ask.name && may_ask).then(|| Proof::Certificate {
            public_key: sha256(parsed.public_key().raw),
            signer: keys.accepted.iter().find(has_signed).map(|it| it.id()),
            issued: identity.issued,
            team: identity.team,
            is_member,
        })
    });
    proof.ok_or("the node has neither a join token nor an old certificate")
}

fn sign(
    keys: &NodeKeys,
    name: &NodeName,
    key: &SubjectPublicKeyInfo,
    Certificate { is_server, team, signer, expires, .. }: &Certificate,
) -> Result<JoinGrant, String> {
    let accepted = keys.accepted.split_first().filter(|(first, _)| first.id() == *signer);
    let (signer, others) = accepted.ok_or(format!("{NOT_NOW}the key has just changed"))?;
    let role = if *is_server { Role::Server } else { Role::Agent };
    let other = |it: &Arc<Authority>| OtherKey {
        authority: it.certificate().to_vec(),
        gossip: it.gossip_key(),
        secret: is_server.then(|| it.secret()),
    };
    let OtherKey { authority, gossip, secret } = other(signer);
    let cert =
        signer.issue(key, name, role, team.as_deref(), Some(*expires)).map_err(text)?.to_vec();
    let also = others.iter().map(other).collect();
    Ok(JoinGrant { cert, authority, gossip, secret, set: keys.set, also, is_unrecorded: false })
}

fn not_now(reply: &Reply) -> String {
    let Reply::Failed(error) = reply else { return format!("{NOT_NOW}unexpected answer") };
    format!("{NOT_NOW}{error}")
}

fn text(error: impl ToString) -> String {
    error.to_string()
}
