//! A node's side of a request for a certificate: it joins with a token, or renews.
//!
//! It tries one server after the other, until one decides. It tells each which key it knows, and
//! says nothing more unless that has signed the server's certificate.

use std::io;
use std::sync::{Arc, PoisonError};

use cronclave_core::node::io::CONNECT_TIMEOUT;
use cronclave_scheduler::state::key_ring::KeyId;
use rcgen::PublicKeyData;
use rustls::{ClientConfig, Error, RootCertStore};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::authority::{Authority, Role, fingerprint_of, id_of};
use super::join_messages::{Ask, JoinGrant, PATIENCE, hear, is_key_retired, is_undecided, say};
use super::join_token::JoinToken;
use super::key_files::HeldKeys;
use super::node_keys::NodeKeys;
use super::peer_tls::{JOIN, check_issuer, client, connect_to, host_of};
use super::{Local, Names, Trust, TrustError, identity_of, now};
use crate::addresses::{cause, look_up};
use crate::tls::Connection;
use crate::tunnel::DialError;

/// A request, and the TLS with which it is sent.
pub(super) struct Application {
    pub(super) config: Arc<ClientConfig>,
    /// The key that the node knows.
    pub(super) key: KeyId,
    pub(super) ask: Ask,
}

#[doc(hidden)]
impl Trust {
    /// Stores peer addresses of servers, if this agent renews its certificate at them.
    pub fn remember_servers(&self, servers: &[String]) -> Result<(), TrustError> {
        if self.keys().held.is_some() { Ok(()) } else { self.local()?.dir.keep_servers(servers) }
    }

    /// Gets a certificate and the present keys: from `servers`, from the stored ones, or from
    /// further `hosts`. If the old certificate no longer counts, the join token may.
    pub async fn renew_at(&self, servers: &[String], hosts: &[String]) -> Result<(), TrustError> {
        let (local, keys) = (self.local()?, self.keys());
        let (Some(tls), Some(set)) = (&keys.tls, keys.set) else { return Ok(()) };
        let all = local.dir.servers(servers);
        let application =
            Application { config: tls.joining(), key: set.in_use, ask: local.ask(None)? };
        let expired = tls.end.filter(|end| *end <= now());
        let mut answer = match expired {
            None => local.apply(&application, &all, hosts).await,
            Some(end) => Err(TrustError::Refused(format!(
                "its certificate has expired on {end}: start it with a new join token"
            ))),
        };
        if let (Err(TrustError::Refused(reason)), Some(token)) = (&answer, &local.token)
            && (expired.is_some() || is_key_retired(reason))
        {
            answer = local.apply_with(token, &all, hosts).await;
        }
        let given = answer?;
        let _alone = self.changing.lock().unwrap_or_else(PoisonError::into_inner);
        // A server before 0.6.0 always renews, even if it does not know the expulsions yet.
        if given.set.is_none() && !keys.is_due() {
            return Ok(());
        }
        local.dir.keep_servers(servers)?;
        local.dir.keep_given(&given, local.encrypt)?;
        let fresh =
            NodeKeys { is_confirmed: !given.is_unrecorded, ..NodeKeys::of_given(&local.dir)? };
        if !given.is_unrecorded && fresh.credentials().expires != tls.end {
            tracing::info!("renewed the certificate of this node");
        }
        self.set_keys(fresh);
        Ok(())
    }
}

impl Local {
    /// Asks the servers to admit this node, and stores the answer.
    pub(super) async fn join(&self, token: &JoinToken, hosts: &[String]) -> Result<(), TrustError> {
        let given = self.apply_with(token, &[], hosts).await?;
        // Otherwise a later start without `connect` would open ports unasked.
        self.dir.keep_gossip_addr(if self.dialer.is_some() { "" } else { &token.gossip })?;
        let (Some(secret), Role::Server) = (given.secret, self.role) else {
            self.dir.keep_servers(&Vec::from_iter(token.servers().map(|it| it.peers)))?;
            return self.dir.keep_given(&given, None);
        };
        let Some(set) = given.set.filter(|it| it.also.is_some()) else {
            return self.dir.keep_secret(&Authority::of_secret(secret)?);
        };
        let secrets = [secret].into_iter().chain(given.also.first().and_then(|it| it.secret));
        let all =
            secrets.map(|it| Authority::of_secret(it).map(Arc::new)).collect::<Result<_, _>>()?;
        self.dir.keep_keys(&HeldKeys { set, all })
    }

    fn ask(&self, token: Option<&JoinToken>) -> Result<Ask, TrustError> {
        Ok(Ask::new(token, self.name.as_str(), self.dir.node_key()?.subject_public_key_info()))
    }

    async fn apply_with(
        &self,
        token: &JoinToken,
        servers: &[String],
        hosts: &[String],
    ) -> Result<JoinGrant, TrustError> {
        if self.role != token.role() {
            return Err(TrustError::Refused(String::from(match self.role {
                Role::Server => {
                    "the join token is for an agent, but this node is a server: use cronclave \
                     join-token create --for server"
                }
                Role::Agent => {
                    "the join token is for a server, but --server is missing: add it, or use a \
                     token for agents"
                }
            })));
        }
        let (config, key) = (pinned(token.fingerprint), id_of(token.fingerprint));
        let servers = Vec::from_iter(token.servers().map(|it| it.peers).chain(servers.to_vec()));
        self.apply(&Application { config, key, ask: self.ask(Some(token))? }, &servers, hosts).await
    }

    /// Returns the answer of the first server that decides. `hosts` are tried with the port of the
    /// first server. An agent that dials out asks at its URLs instead.
    pub(super) async fn apply(
        &self,
        application: &Application,
        servers: &[String],
        hosts: &[String],
    ) -> Result<JoinGrant, TrustError> {
        let refused = |place: &str, reason| TrustError::Refused(format!("{place}: {reason}"));
        if let Some(dialer) = &self.dialer {
            let reached =
                dialer.reach(|stream| application.send(stream)).await.map_err(undecided)?;
            return reached.answer.map_err(|reason| refused(&reached.way, reason));
        }
        let port = servers.first().and_then(|it| it.rsplit_once(':')).map_or("", |it| it.1);
        let (mut tried, mut reasons) = (Vec::new(), Vec::new());
        for name in servers.iter().cloned().chain(hosts.iter().map(|host| format!("{host}:{port}")))
        {
            let mut addrs = look_up(&name)
                .await
                .map_err(|it| reasons.push(DialError::from(it)))
                .unwrap_or_default();
            addrs.retain(|it| !tried.contains(it));
            tried.extend(&addrs);
            for addr in addrs {
                let answer = match timeout(CONNECT_TIMEOUT, TcpStream::connect(addr)).await {
                    Ok(Ok(stream)) => application.send(stream).await,
                    Ok(Err(error)) => Err(cause(&error).into()),
                    Err(_) => Err(format!("no answer within {CONNECT_TIMEOUT:?}").into()),
                };
                match answer {
                    Ok(answer) => return answer.map_err(|reason| refused(&name, reason)),
                    Err(error) => reasons.push(error.at(&addr.to_string())),
                }
            }
        }
        Err(undecided(reasons))
    }
}

impl Application {
    /// Returns the decision of the server at the other end of `stream`, if it makes one.
    async fn send(&self, stream: impl Connection) -> Result<Result<JoinGrant, String>, DialError> {
        let talk = async {
            let stream = connect_to(host_of(self.key), Arc::clone(&self.config), stream).await;
            let mut stream = stream.map_err(|error| DialError {
                text: error.to_string(),
                is_permanent: is_foreign(&error),
            })?;
            // An agent that got a token could join as a server with it, or under any name.
            let cert = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
            if !cert.and_then(|it| identity_of(it, Names::Given)).is_some_and(|it| it.is_server) {
                let text = "an agent has answered in the place of a server";
                return Err(DialError::from(text.to_owned()));
            }
            say(&mut stream, &self.ask).await?;
            match hear::<Result<JoinGrant, String>>(&mut stream).await? {
                Err(reason) if is_undecided(&reason) => Err(DialError::from(reason)),
                decision => Ok(decision),
            }
        };
        timeout(PATIENCE, talk)
            .await
            .unwrap_or_else(|_| Err(format!("no answer within {PATIENCE:?}").into()))
    }
}

const FOREIGN: &str = "the server belongs to another cluster than the join token";

/// Returns whether [`pinned`] has rejected the server. rustls passes on the error of the verifier,
/// which is compared as a whole.
fn is_foreign(error: &io::Error) -> bool {
    let cause = error.get_ref().and_then(|cause| cause.downcast_ref::<Error>());
    cause == Some(&Error::General(FOREIGN.to_owned()))
}

/// Returns the error if no server has decided. The node waits unless all errors are permanent.
fn undecided(errors: Vec<DialError>) -> TrustError {
    match errors.iter().all(|error| error.is_permanent) {
        true => TrustError::Refused(DialError::join(&errors)),
        false => TrustError::Unavailable(DialError::join(&errors)),
    }
}

/// Returns TLS settings that trust only the CA with this fingerprint, which a server sends along.
fn pinned(fingerprint: [u8; 32]) -> Arc<ClientConfig> {
    let client = client(move |cert, between, now| {
        let authority = between.iter().find(|it| fingerprint_of(it) == Some(fingerprint));
        let mut roots = RootCertStore::empty();
        roots.add(authority.ok_or_else(|| Error::General(FOREIGN.to_owned()))?.clone())?;
        check_issuer(&roots, cert, between, now)
    });
    let mut config = client.with_no_client_auth();
    config.alpn_protocols = vec![JOIN.to_vec()];
    Arc::new(config)
}
