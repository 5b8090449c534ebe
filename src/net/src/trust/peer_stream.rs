//! Streams between peers, with or without TLS: [`Wire`].

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use cronclave_core::node::io::Identity;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsStream};

use super::peer_tls::{JOIN, connect};
use super::{Stance, Trust, join};

/// First byte of a TLS connection. Without TLS, peers begin with a letter.
const HANDSHAKE: u8 = 0x16;

/// A stream to a peer.
#[derive(Debug)]
pub(crate) enum Wire {
    Plain(TcpStream),
    Tls(Box<TlsStream<TcpStream>>),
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
        }
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_flush(context),
            Self::Tls(stream) => Pin::new(stream).poll_flush(context),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_shutdown(context),
            Self::Tls(stream) => Pin::new(stream).poll_shutdown(context),
        }
    }
}

impl Trust {
    /// Turns an accepted connection into one to a peer, encrypted if both sides want it. Returns
    /// `None` if it was a request for a certificate, which is answered by then.
    pub(crate) async fn accept(
        &self,
        stream: TcpStream,
    ) -> Result<Option<(Wire, Option<Identity>)>, String> {
        stream.set_nodelay(true).map_err(|error| error.to_string())?;
        let Some(tls) = self.tls() else { return Ok(Some((Wire::Plain(stream), None))) };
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
                Stance::Accept | Stance::Send => Ok(Some((Wire::Plain(stream), None))),
            };
        }
        let stream = TlsAcceptor::from(Arc::clone(&tls.server)).accept(stream).await;
        let stream = stream.map_err(|error| format!("TLS: {error}"))?;
        let (_, session) = stream.get_ref();
        let identity = tls.identity(session.peer_certificates())?;
        if session.alpn_protocol() == Some(JOIN) {
            let authority = self.authority.clone();
            let authority = authority.ok_or("it asks to join, but this node is not a server")?;
            let identity = identity.filter(|identity| self.believes(identity));
            let check = |team: &str, name: &_| self.names.check_new(&self.teams(), team, name);
            join::serve(&authority, identity, &check, stream).await?;
            return Ok(None);
        }
        if session.peer_certificates().is_none() {
            return Err("it has no certificate".to_owned());
        }
        if let Some(identity) = &identity {
            self.names.check(&self.teams(), identity)?;
            self.names.note(identity);
        }
        Ok(Some((Wire::Tls(Box::new(stream.into())), identity)))
    }

    /// Like [`accept`](Self::accept), for a connection that this side has opened.
    pub(crate) async fn dial(&self, stream: TcpStream) -> Result<(Wire, Option<Identity>), String> {
        stream.set_nodelay(true).map_err(|error| error.to_string())?;
        let tls = self.tls().filter(|_| self.stance != Stance::Accept);
        let Some(tls) = tls else { return Ok((Wire::Plain(stream), None)) };
        let stream = connect(Arc::clone(&tls.client), stream).await;
        let stream = stream.map_err(|error| format!("TLS: {error}"))?;
        let identity = tls.identity(stream.get_ref().1.peer_certificates())?;
        identity.iter().try_for_each(|identity| self.names.check(&self.teams(), identity))?;
        Ok((Wire::Tls(Box::new(stream.into())), identity))
    }
}
