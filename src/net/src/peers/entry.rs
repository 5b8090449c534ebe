//! The server's end of the tunnels of agents that only dial out: [`Entry`].
//!
//! **Invariants**
//! - Nothing is relayed before the first stream has proved a certificate that is not revoked.
//! - Streams are relayed only to the peer addresses of the servers, and only if they begin TLS.
//! - A tunnel ends with the session on its first stream. So it ends when the agent is silent,
//!   refused or expelled, and when this server stops.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::session::{CLOSE_TIMEOUT, Greeted, greet};
use super::{Shared, lock, socket, within};
use crate::addresses::{cause, look_up};
use crate::tls::Connection;
use crate::trust::{Caller, HANDSHAKE};
use crate::tunnel::{Channel, Tunnel, read_text, write_text};

/// Time for a new tunnel to prove a certificate, or to ask for one.
const PROOF_TIMEOUT: Duration = Duration::from_secs(5);

/// Number of tunnels that have proved nothing yet. A further one ends the oldest, so that those
/// which only wait cannot keep agents out.
const UNPROVEN_MAX: usize = 256;

/// Number of tunnels with revoked certificates. Each lasts until its agent has heard the reason.
const REVOKED_MAX: usize = 32;

/// Size of the buffer for each direction of a relayed stream.
const RELAY_LEN: usize = 8 << 10;

/// Accepts tunnels on a server. Clones share their limits.
#[derive(Clone, Debug)]
pub struct Entry {
    shared: Arc<Shared>,
    /// The tunnels that have proved nothing yet, the oldest first. Dropping an entry ends one.
    unproven: Arc<Mutex<VecDeque<oneshot::Sender<()>>>>,
    revoked: Arc<Semaphore>,
}

impl Entry {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        Self { shared, unproven: Arc::default(), revoked: Arc::new(Semaphore::new(REVOKED_MAX)) }
    }

    /// Checks that this server accepts tunnels.
    ///
    /// # Errors
    /// If it does not require certificates from other nodes.
    pub fn check(&self) -> Result<(), &'static str> {
        self.shared.trust.check_tunnels()
    }

    /// Serves a connection that was upgraded to a WebSocket, until it ends.
    pub async fn serve(&self, connection: Box<dyn Connection>, remote: SocketAddr) {
        let (tunnel, mut streams) = Tunnel::of_server(connection).await;
        let proved = tokio::select! {
            proved = within(PROOF_TIMEOUT, self.prove(&tunnel, &mut streams, remote)) => proved,
            _ = self.line_up() => Err("too many connections have shown no certificate".to_owned()),
        };
        match proved {
            Ok(Some(greeted)) => self.attend(&tunnel, streams, greeted, remote).await,
            Ok(None) => {}
            Err(reason) => self.shared.refuse(remote, &tunnel.explain(reason)),
        }
    }

    /// Counts a tunnel as unproven while the result lives. That resolves if the tunnel has to end.
    fn line_up(&self) -> oneshot::Receiver<()> {
        let (place, dismissed) = oneshot::channel();
        let mut unproven = lock(&self.unproven);
        unproven.retain(|place| !place.is_closed());
        if unproven.len() >= UNPROVEN_MAX {
            unproven.pop_front();
        }
        unproven.push_back(place);
        dismissed
    }

    /// Accepts the first stream. Returns `None` if it was a request for a certificate.
    async fn prove(
        &self,
        tunnel: &Tunnel,
        streams: &mut mpsc::Receiver<Channel>,
        remote: SocketAddr,
    ) -> Result<Option<Greeted>, String> {
        let first = streams.recv().await.ok_or("it closed the connection before its greeting")?;
        let trust = &self.shared.trust;
        let accepted = match trust.accept_tunneled(first).await {
            Ok(Caller::Peer(wire, identity)) => return greet(wire, identity).await.map(Some),
            Ok(Caller::Applicant(applicant)) => Box::pin(trust.enrol(applicant, remote)).await,
            Err(reason) => Err(reason),
        };
        // The answer, or the alert of TLS, is still on its way.
        let reason = accepted.err().map(|reason| tunnel.explain(reason));
        let _ = timeout(CLOSE_TIMEOUT, tunnel.ended()).await;
        reason.map_or(Ok(None), Err)
    }

    /// Runs the session on the first stream, and relays the other streams meanwhile.
    async fn attend(
        &self,
        tunnel: &Tunnel,
        mut streams: mpsc::Receiver<Channel>,
        greeted: Greeted,
        remote: SocketAddr,
    ) {
        let shared = &self.shared;
        let is_believed = greeted.identity.as_ref().is_none_or(|it| shared.trust.believes(it));
        let slots = if is_believed { &shared.slots } else { &self.revoked };
        let Ok(_slot) = slots.try_acquire() else {
            return shared.refuse(remote, "too many sessions");
        };
        if is_believed {
            tunnel.admit();
        }
        let mut session = std::pin::pin!(shared.serve(remote, None, greeted));
        let mut relays = JoinSet::new();
        loop {
            tokio::select! {
                _ = &mut session => break,
                Some(stream) = streams.recv(), if is_believed => {
                    relays.spawn(relay(Arc::clone(shared), stream));
                }
                Some(_) = relays.join_next() => {}
            }
        }
        // An agent that stops closes all its sessions at once, and the others have last frames too.
        let _ = timeout(CLOSE_TIMEOUT, tunnel.ended()).await;
        let _ = timeout(CLOSE_TIMEOUT, async { while relays.join_next().await.is_some() {} }).await;
    }
}

/// Connects a stream to the server that it names, and passes the bytes on until one side ends.
async fn relay(shared: Arc<Shared>, mut stream: Channel) -> Option<()> {
    let address = timeout(PROOF_TIMEOUT, read_text(&mut stream)).await.ok()?.ok()?;
    let server = connect(&shared, &address).await;
    write_text(&mut stream, server.as_ref().err().map_or("", String::as_str)).await.ok()?;
    let mut server = server.ok()?;
    // The other server may accept plain peers, and would take the agent for any node.
    let first = timeout(PROOF_TIMEOUT, stream.read_u8()).await.ok()?.ok()?;
    server.write_u8((first == HANDSHAKE).then_some(first)?).await.ok()?;
    let (from_agent, to_agent) = tokio::io::split(stream);
    let (from_server, to_server) = server.split();
    // Both ends give up sooner. This is for one that is gone without a word.
    let patience = 2 * shared.limits.silence_max;
    let mut up = std::pin::pin!(pass(from_agent, to_server, patience));
    let mut down = std::pin::pin!(pass(from_server, to_agent, patience));
    let rest = tokio::select! {
        _ = &mut up => timeout(CLOSE_TIMEOUT, down).await,
        _ = &mut down => timeout(CLOSE_TIMEOUT, up).await,
    };
    rest.ok()?
}

async fn connect(shared: &Shared, address: &str) -> Result<TcpStream, String> {
    if !shared.trust.is_server_addr(address) {
        return Err("no server of the cluster has this address".to_owned());
    }
    let patience = shared.limits.connect_timeout;
    let mut reason = String::new();
    for remote in look_up(address).await? {
        let stream = async {
            let stream = socket(remote)?.connect(remote).await?;
            stream.set_nodelay(true).map(|()| stream)
        };
        reason = match timeout(patience, stream).await {
            Ok(Ok(stream)) => return Ok(stream),
            Ok(Err(error)) => cause(&error),
            Err(_) => format!("no answer within {patience:?}"),
        };
    }
    Err(reason)
}

/// Copies bytes until `from` ends. Returns `None` if a side fails, or is idle for `patience`.
async fn pass(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    patience: Duration,
) -> Option<()> {
    let mut buffer = vec![0; RELAY_LEN];
    loop {
        let len = timeout(patience, from.read(&mut buffer)).await.ok()?.ok()?;
        if len == 0 {
            return timeout(patience, to.shutdown()).await.ok()?.ok();
        }
        timeout(patience, to.write_all(&buffer[..len])).await.ok()?.ok()?;
    }
}

#[cfg(test)]
mod tests;
