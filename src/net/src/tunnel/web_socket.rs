//! A WebSocket as a stream of bytes: [`WebSocket`].

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use futures_util::{AsyncRead, AsyncWrite, SinkExt, StreamExt};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::error::ProtocolError;
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};
use tokio_tungstenite::tungstenite::{Error, Message};

use crate::tls::Connection;

/// Size of the largest message, in both directions.
const MESSAGE_LEN_MAX: usize = 32 << 10;

/// Space for each read. Every idle tunnel uses that much memory.
const READ_LEN: usize = 4 << 10;

/// What a message counts for beside its content, so that empty ones use up an allowance too.
const MESSAGE_COST: usize = 64;

/// Sends what is written as binary messages, one for each flush.
pub(super) struct WebSocket {
    socket: WebSocketStream<Box<dyn Connection>>,
    unread: Bytes,
    unsent: Vec<u8>,
    allowance: Arc<AtomicUsize>,
}

impl WebSocket {
    /// Takes over a connection after its upgrade. Reading fails after `allowance` bytes, unless
    /// that is [`usize::MAX`].
    pub(super) async fn new(
        connection: Box<dyn Connection>,
        role: Role,
        allowance: Arc<AtomicUsize>,
    ) -> Self {
        let config = WebSocketConfig::default()
            .read_buffer_size(READ_LEN)
            .write_buffer_size(0)
            .max_write_buffer_size(4 * MESSAGE_LEN_MAX)
            .max_frame_size(Some(MESSAGE_LEN_MAX))
            .max_message_size(Some(MESSAGE_LEN_MAX));
        let socket = WebSocketStream::from_raw_socket(connection, role, Some(config)).await;
        Self { socket, unread: Bytes::new(), unsent: Vec::new(), allowance }
    }

    fn count(&self, len: usize) -> io::Result<()> {
        let spend = |left: usize| match left {
            usize::MAX => Some(left),
            _ => left.checked_sub(len + MESSAGE_COST),
        };
        let spent = self.allowance.fetch_update(Ordering::Relaxed, Ordering::Relaxed, spend);
        spent.map(drop).map_err(|_| io::Error::other("it sent too much before its certificate"))
    }

    fn poll_send(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !self.unsent.is_empty() {
            ready!(self.socket.poll_ready_unpin(context)).map_err(as_io)?;
            let message = Message::binary(std::mem::take(&mut self.unsent));
            self.socket.start_send_unpin(message).map_err(as_io)?;
        }
        Poll::Ready(Ok(()))
    }
}

fn as_io(error: Error) -> io::Error {
    if let Error::Io(error) = error { error } else { io::Error::other(error) }
}

/// Whether the other side has closed the connection without a last message, as both ends do.
fn is_end(error: &Error) -> bool {
    matches!(error, Error::Protocol(ProtocolError::ResetWithoutClosingHandshake))
        || matches!(error, Error::Io(error) if error.kind() == io::ErrorKind::UnexpectedEof)
}

impl AsyncRead for WebSocket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        while self.unread.is_empty() {
            let message = match ready!(self.socket.poll_next_unpin(context)) {
                Some(Ok(message)) => message,
                Some(Err(error)) if !is_end(&error) => return Poll::Ready(Err(as_io(error))),
                Some(Err(_)) | None => return Poll::Ready(Ok(0)),
            };
            self.count(message.len())?;
            match message {
                Message::Binary(bytes) => self.unread = bytes,
                Message::Close(_) => return Poll::Ready(Ok(0)),
                // The library answers pings.
                Message::Ping(_) | Message::Pong(_) => {}
                Message::Text(_) | Message::Frame(_) => {
                    return Poll::Ready(Err(io::Error::other("the other side sent text")));
                }
            }
        }
        let len = buffer.len().min(self.unread.len());
        self.unread.copy_to_slice(&mut buffer[..len]);
        Poll::Ready(Ok(len))
    }
}

impl AsyncWrite for WebSocket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if self.unsent.len() == MESSAGE_LEN_MAX {
            ready!(self.poll_send(context))?;
        }
        let len = bytes.len().min(MESSAGE_LEN_MAX - self.unsent.len());
        self.unsent.extend_from_slice(&bytes[..len]);
        Poll::Ready(Ok(len))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_send(context))?;
        self.socket.poll_flush_unpin(context).map_err(as_io)
    }

    fn poll_close(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_send(context))?;
        self.socket.poll_close_unpin(context).map_err(as_io)
    }
}
