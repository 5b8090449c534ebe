//! The one connection of an agent that only dials out: streams (yamux) in a WebSocket.
//!
//! The first stream leads to the server that has answered. Each later one begins with the address
//! of another server, to which the first one relays it. Every stream carries the nodes' own TLS, so
//! nothing here has to be secret or proved.

mod dial_error;
mod dialer;
mod proxy;
mod server_url;
mod upgrade;
mod web_socket;

use std::future::poll_fn;
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::Poll;

use async_compat::Compat;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::{mpsc, oneshot};
use tokio::task::AbortHandle;
use tokio_tungstenite::tungstenite::protocol::Role;
use yamux::{Config, DEFAULT_CREDIT, Mode};

pub(crate) use self::dial_error::DialError;
#[doc(hidden)]
pub use self::dialer::Dialer;
#[doc(hidden)]
pub use self::server_url::{PATH, ServerUrl};
#[doc(hidden)]
pub use self::upgrade::{PASS_UPGRADE, PROTOCOL, accept_key};
use self::web_socket::WebSocket;
use crate::tls::Connection;

/// Number of streams of a tunnel: one for each server, and room for those that are closing. Each
/// holds at most 256 KiB that were not read yet.
const STREAMS_MAX: usize = 64;

/// Number of bytes that a server reads from a tunnel before the other side has proved its identity.
const UNPROVEN_LEN_MAX: usize = 64 << 10;

/// A stream of a tunnel.
pub(crate) type Channel = Compat<yamux::Stream>;

/// One end of a tunnel. Dropping it ends the connection and all its streams.
#[derive(Debug)]
pub(crate) struct Tunnel {
    requests: mpsc::Sender<oneshot::Sender<Channel>>,
    /// Number of bytes that can still be read; [`usize::MAX`] for any number.
    allowance: Arc<AtomicUsize>,
    end: Arc<OnceLock<String>>,
    task: AbortHandle,
}

impl Tunnel {
    /// Starts the agent's end, on a connection that was upgraded to a WebSocket.
    pub(crate) async fn of_agent(connection: Box<dyn Connection>) -> Self {
        Self::start(connection, Role::Client, usize::MAX).await.0
    }

    /// Starts the server's end, and returns the streams that the agent opens. Little is read until
    /// [`admit`](Self::admit) is called.
    pub(crate) async fn of_server(
        connection: Box<dyn Connection>,
    ) -> (Self, mpsc::Receiver<Channel>) {
        Self::start(connection, Role::Server, UNPROVEN_LEN_MAX).await
    }

    async fn start(
        connection: Box<dyn Connection>,
        role: Role,
        allowance: usize,
    ) -> (Self, mpsc::Receiver<Channel>) {
        let allowance = Arc::new(AtomicUsize::new(allowance));
        let socket = WebSocket::new(connection, role, Arc::clone(&allowance)).await;
        let mut config = Config::default();
        config.set_max_num_streams(STREAMS_MAX);
        config.set_max_connection_receive_window(Some(STREAMS_MAX * DEFAULT_CREDIT as usize));
        let mode = if role == Role::Client { Mode::Client } else { Mode::Server };
        let streams = yamux::Connection::new(socket, config, mode);
        let (requests, requested) = mpsc::channel(STREAMS_MAX);
        let (opened, incoming) = mpsc::channel(STREAMS_MAX);
        let end = Arc::new(OnceLock::new());
        let task = tokio::spawn(drive(streams, requested, opened, Arc::clone(&end))).abort_handle();
        (Self { requests, allowance, end, task }, incoming)
    }

    /// Lifts the limit on what is read, because the other side has proved its identity.
    pub(crate) fn admit(&self) {
        self.allowance.store(usize::MAX, Ordering::Relaxed);
    }

    /// Opens a stream. The other side learns of it with its first byte.
    pub(crate) async fn open(&self) -> Result<Channel, String> {
        let (request, answer) = oneshot::channel();
        // If it fails, the request is dropped, and so there is no answer.
        let _ = self.requests.send(request).await;
        answer.await.map_err(|_| self.explain("the connection has ended".to_owned()))
    }

    /// Waits until the connection has ended.
    pub(crate) async fn ended(&self) {
        self.requests.closed().await;
    }

    /// Returns why the connection has ended if it has, and otherwise `reason`.
    pub(crate) fn explain(&self, reason: String) -> String {
        self.end.get().cloned().unwrap_or(reason)
    }

    /// Ends the connection and all its streams.
    pub(crate) fn close(&self) {
        self.end.get_or_init(|| "closed by this node".to_owned());
        self.task.abort();
    }
}

impl Drop for Tunnel {
    fn drop(&mut self) {
        self.close();
    }
}

/// Moves the bytes of all streams until the connection ends, and stores the reason in `end`.
async fn drive(
    mut streams: yamux::Connection<WebSocket>,
    mut requested: mpsc::Receiver<oneshot::Sender<Channel>>,
    opened: mpsc::Sender<Channel>,
    end: Arc<OnceLock<String>>,
) {
    let reason = poll_fn(|context| {
        while let Poll::Ready(Some(request)) = requested.poll_recv(context) {
            match streams.poll_new_outbound(context) {
                Poll::Ready(Ok(stream)) => drop(request.send(Compat::new(stream))),
                Poll::Ready(Err(error)) => return Poll::Ready(error.to_string()),
                // The library waits only with far more streams than a tunnel can have.
                Poll::Pending => {}
            }
        }
        loop {
            match std::task::ready!(streams.poll_next_inbound(context)) {
                // A stream that nobody takes is dropped, which resets it.
                Some(Ok(stream)) => drop(opened.try_send(Compat::new(stream))),
                Some(Err(error)) => return Poll::Ready(upgrade::innermost(&error)),
                None => return Poll::Ready("the other side closed the connection".to_owned()),
            }
        }
    });
    let reason = reason.await;
    end.get_or_init(|| reason);
}

/// Writes a text of up to 255 bytes: the address for a relayed stream, or the answer to it.
pub(crate) async fn write_text(stream: &mut Channel, text: &str) -> io::Result<()> {
    let len = u8::try_from(text.len()).unwrap_or(u8::MAX);
    stream.write_all(&[&[len], &text.as_bytes()[..usize::from(len)]].concat()).await?;
    stream.flush().await
}

/// Reads what [`write_text`] has written.
pub(crate) async fn read_text(stream: &mut Channel) -> io::Result<String> {
    let mut text = vec![0; usize::from(stream.read_u8().await?)];
    stream.read_exact(&mut text).await?;
    Ok(upgrade::printable(&text))
}

#[cfg(test)]
mod tests;
