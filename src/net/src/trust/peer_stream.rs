//! Streams between peers, with or without TLS: [`Wire`].

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use cronclave_core::node::io::Identity;
use rustls::server::Acceptor;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::{LazyConfigAcceptor, TlsStream};

use super::issuer::Applicant;
use super::peer_tls::{JOIN, Tls, connect, connect_to, host_of};
use super::{Role, Stance, Trust};
use crate::tls::Connection;
use crate::tunnel::Channel;

/// First byte of a TLS connection. Without TLS, peers begin with a letter.
pub(crate) const HANDSHAKE: u8 = 0x16;

/// A stream to a peer.
pub(crate) enum Wire {
    Plain(TcpStream),
    Tls(Box<TlsStream<TcpStream>>),
    Tunneled(Box<TlsStream<Channel>>),
}

/// The other side of an accepted connection.
pub(crate) enum Caller {
    /// A peer, with the identity that it has proved.
    Peer(Wire, Option<Identity>),
    /// A node for [`Trust::enrol`].
    Applicant(Applicant),
}

impl AsyncRead for Wire {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_read(context, buffer),
            Self::Tls(stream) => Pin::new(stream).poll_read(context, buffer),
            Self::Tunneled(stream) => Pin::new(stream).poll_read(context, buffer),
        }
    }
}

impl AsyncWrite for Wire {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_write(context, bytes),
            Self::Tls(stream) => Pin::new(stream).poll_write(context, bytes),
            Self::Tunneled(stream) => Pin::new(stream).poll_write(context, bytes),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_flush(context),
            Self::Tls(stream) => Pin::new(stream).poll_flush(context),
            Self::Tunneled(stream) => Pin::new(stream).poll_flush(context),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_shutdown(context),
            Self::Tls(stream) => Pin::new(stream).poll_shutdown(context),
            Self::Tunneled(stream) => Pin::new(stream).poll_shutdown(context),
        }
    }
}

impl Trust {
    /// Finds out who has opened a connection, which is encrypted if both sides want it.
    pub(crate) async fn accept(&self, stream: TcpStream) -> Result<Caller, String> {
        stream.set_nodelay(true).map_err(|error| error.to_string())?;
        let Some(tls) = self.tls() else { return Ok(Caller::Peer(Wire::Plain(stream), None)) };
        let mut first = [0];
        let is_tls = match stream.peek(&mut first).await {
            Ok(1) => first[0] == HANDSHAKE,
            Ok(_) => {
                return Err("the other node closed the connection before its greeting".to_owned());
            }
            Err(error) => return Err(error.to_string()),
        };
        if !is_tls {
            return match self.stance {
                Stance::Require => Err("it does not use TLS, which this node requires".to_owned()),
                Stance::Accept | Stance::Send => Ok(Caller::Peer(Wire::Plain(stream), None)),
            };
        }
        self.accept_tls(&tls, stream, Wire::Tls).await
    }

    /// Like [`accept`](Self::accept), for a stream of a tunnel, which always needs TLS.
    pub(crate) async fn accept_tunneled(&self, stream: Channel) -> Result<Caller, String> {
        self.accept_tls(&*self.tls_of_tunnels()?, stream, Wire::Tunneled).await
    }

    /// Like [`dial`](Self::dial), for a stream of a tunnel, at whose end a server has to be.
    pub(crate) async fn dial_tunneled(
        &self,
        stream: Channel,
    ) -> Result<(Wire, Option<Identity>), String> {
        let tls = self.tls_of_tunnels()?;
        let stream = connect(Arc::clone(&tls.client), stream).await.map_err(|error| {
            let is_foreign = error.get_ref().and_then(|it| it.downcast_ref());
            match is_foreign {
                Some(rustls::Error::InvalidCertificate(why)) => format!(
                    "the server has no valid certificate of the cluster of this agent ({why}): \
                     check connect, and that the agent has the keys of that cluster"
                ),
                Some(_) | None => format!("TLS between the nodes: {error}"),
            }
        })?;
        let identity = tls.identity(stream.get_ref().1.peer_certificates())?;
        if let Some(agent) = identity.as_ref().filter(|identity| !identity.is_server) {
            return Err(format!("the agent {} has answered in the place of a server", agent.name));
        }
        Ok((Wire::Tunneled(Box::new(stream.into())), identity))
    }

    /// Checks that this node can use tunnels: only the TLS inside them proves who connects.
    pub(crate) fn check_tunnels(&self) -> Result<(), &'static str> {
        self.tls_of_tunnels().map(drop)
    }

    fn tls_of_tunnels(&self) -> Result<Arc<Tls>, &'static str> {
        let tls = self.tls().ok_or(
            "the nodes of this cluster have no keys, and agents that dial out need them: set \
             encrypt on all nodes, see security.md",
        )?;
        (self.stance == Stance::Require).then_some(tls).ok_or(
            "this server accepts nodes without encryption: agents that dial out need \
             encrypt-mode require",
        )
    }

    async fn accept_tls<S: Connection + 'static>(
        &self,
        tls: &Tls,
        stream: S,
        wire: fn(Box<TlsStream<S>>) -> Wire,
    ) -> Result<Caller, String> {
        let failed = |error| format!("TLS: {error}");
        let begun = LazyConfigAcceptor::new(Acceptor::default(), stream).await.map_err(failed)?;
        let hello = begun.client_hello();
        if hello.alpn().is_some_and(|mut all| all.any(|it| it == JOIN)) {
            let config = self.tls_for_applicant(hello.server_name())?.server;
            let stream = begun.into_stream(config).await.map_err(failed)?;
            let shown = stream.get_ref().1.peer_certificates().and_then(<[_]>::first).cloned();
            return Ok(Caller::Applicant(Applicant { stream: Box::new(stream), shown }));
        }
        let for_replaced = self.tls_for_replaced_server(hello.server_name());
        let config = for_replaced.map_or_else(|| Arc::clone(&tls.server), |it| it.server);
        let stream = begun.into_stream(config).await.map_err(failed)?;
        let (_, session) = stream.get_ref();
        let identity = tls.identity(session.peer_certificates())?;
        if session.peer_certificates().is_none() {
            return Err("it has no certificate".to_owned());
        }
        if let Some(identity) = &identity {
            self.names.check(&self.access().teams, identity)?;
            self.names.note(identity);
        }
        Ok(Caller::Peer(wire(Box::new(stream.into())), identity))
    }

    /// Like [`accept`](Self::accept), for a connection that this side has opened.
    pub(crate) async fn dial(&self, stream: TcpStream) -> Result<(Wire, Option<Identity>), String> {
        stream.set_nodelay(true).map_err(|error| error.to_string())?;
        let tls = self.tls().filter(|_| self.stance != Stance::Accept);
        let Some(tls) = tls else { return Ok((Wire::Plain(stream), None)) };
        // A server names its key, so that a successor with a newer one can prove itself.
        let is_server = self.local.as_ref().is_some_and(|it| it.role == Role::Server);
        let (config, set) = (Arc::clone(&tls.client), self.keys().set);
        let stream = match set {
            Some(set) if is_server => connect_to(host_of(set.in_use), config, stream).await,
            Some(_) | None => connect(config, stream).await,
        };
        let stream = stream.map_err(|error| format!("TLS: {error}"))?;
        let identity = tls.identity(stream.get_ref().1.peer_certificates())?;
        identity
            .iter()
            .try_for_each(|identity| self.names.check(&self.access().teams, identity))?;
        Ok((Wire::Tls(Box::new(stream.into())), identity))
    }
}
