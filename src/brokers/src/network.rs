//! TCP and TLS connections for the AMQP library: [`Network`].
//!
//! The library is built without TLS, and would connect to `amqps://` unencrypted too. So it gets
//! connections that are already encrypted.

use std::fmt;
use std::io::{Error, Read, Result, Write};
use std::net::SocketAddr;
use std::os::fd::{AsFd, AsRawFd};
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_compat::Compat;
use async_rs::Tokio;
use async_rs::traits::Reactor;
use cronclave_net::tls;
use futures_io::{AsyncRead, AsyncWrite};
use futures_util::Stream;
use tokio::net::TcpStream;

/// Opens connections to one server.
#[derive(Clone)]
pub(super) struct Network {
    tokio: Tokio,
    /// The name that the server has to prove; `None` for an unencrypted connection.
    host: Option<Arc<str>>,
}

impl Network {
    pub(super) fn new(tokio: Tokio, host: Option<&str>) -> Self {
        Self { tokio, host: host.map(Into::into) }
    }
}

impl fmt::Debug for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Network").field("host", &self.host).finish_non_exhaustive()
    }
}

impl Reactor for Network {
    type TcpStream = Compat<Box<dyn tls::Connection>>;
    type Sleep = <Tokio as Reactor>::Sleep;

    fn register<H: Read + Write + AsFd + AsRawFd + Send + 'static>(
        &self,
        socket: H,
    ) -> Result<impl AsyncRead + AsyncWrite + Send + Unpin + 'static> {
        self.tokio.register(socket)
    }

    fn sleep(&self, duration: Duration) -> Self::Sleep {
        self.tokio.sleep(duration)
    }

    fn interval(&self, duration: Duration) -> impl Stream<Item = Instant> + Send + 'static {
        self.tokio.interval(duration)
    }

    fn tcp_connect_addr(
        &self,
        address: SocketAddr,
    ) -> impl Future<Output = Result<Self::TcpStream>> + Send + 'static {
        let host = self.host.clone();
        async move {
            let stream = TcpStream::connect(address).await?;
            stream.set_nodelay(true)?;
            let stream: Box<dyn tls::Connection> = match host {
                Some(host) => Box::new(tls::encrypt(stream, &host).await.map_err(Error::other)?),
                None => Box::new(stream),
            };
            Ok(Compat::new(stream))
        }
    }
}
