//! Opens tunnels to the servers in the setting `connect`: [`Dialer`].

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use rustls::pki_types::ServerName;
use rustls::{CertificateError, ClientConfig};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use super::dial_error::DialError;
use super::proxy::{Proxy, Variables};
use super::server_url::ServerUrl;
use super::{Channel, Tunnel, upgrade};
use crate::addresses::{cause, look_up};
use crate::tls::{self, Connection};

/// Timeout for a TCP connection to one address.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);

/// Timeout for all that follows until the WebSocket is open. A load balancer may try a dead server
/// first.
const UPGRADE_TIMEOUT: Duration = Duration::from_secs(10);

/// The ways of an agent to its servers.
#[derive(Debug)]
pub struct Dialer {
    routes: Vec<Route>,
    server_tls: Arc<ClientConfig>,
    proxy_tls: Arc<ClientConfig>,
    /// Index of the route that is tried first. It begins at random, so that agents spread.
    next: AtomicUsize,
}

#[derive(Debug)]
struct Route {
    server: ServerUrl,
    proxy: Option<Proxy>,
    /// Index of the address of the name that is tried first.
    next: AtomicUsize,
}

/// A server that has answered.
#[derive(Debug)]
pub(crate) struct Reached<T> {
    pub(crate) tunnel: Tunnel,
    /// The result of the talk on the first stream.
    pub(crate) answer: T,
    /// The address to which the connection was opened.
    pub(crate) remote: SocketAddr,
    /// The URL, with that address or the proxy, for messages.
    pub(crate) way: String,
}

impl Dialer {
    /// Returns a dialer that uses the proxies in the environment. For HTTPS it trusts the root
    /// certificates of this machine, and those in `ca_file`.
    ///
    /// # Errors
    /// If that file or the variable with a proxy cannot be used.
    pub fn new(servers: Vec<ServerUrl>, ca_file: Option<&Path>) -> Result<Self, String> {
        Self::with_variables(servers, ca_file, &|name| std::env::var(name).ok())
    }

    pub(crate) fn with_variables(
        servers: Vec<ServerUrl>,
        ca_file: Option<&Path>,
        variables: Variables<'_>,
    ) -> Result<Self, String> {
        let any = || AtomicUsize::new(rand::random::<u16>().into());
        let route =
            |server| Ok(Route { proxy: Proxy::of(&server, variables)?, server, next: any() });
        let routes = servers.into_iter().map(route).collect::<Result<_, String>>()?;
        let mut tls = tls::client(ca_file)?;
        // HTTP/2 has no upgrades.
        tls.alpn_protocols = vec![b"http/1.1".to_vec()];
        let proxy_tls = Arc::new(tls.clone());
        if ca_file.is_none() {
            // The tunnel carries only mutual TLS, with the authority in the agent's join token.
            tls::pinned::accept_any_cluster(&mut tls);
        }
        Ok(Self { routes, server_tls: Arc::new(tls), proxy_tls, next: any() })
    }

    /// Tries each URL and each of its addresses once, until `talk` succeeds on the first stream of
    /// a tunnel. The next call begins after that URL and address.
    ///
    /// # Errors
    /// The reason for each attempt, if all have failed.
    pub(crate) async fn reach<T, F: Future<Output = Result<T, DialError>>>(
        &self,
        talk: impl Fn(Channel) -> F,
    ) -> Result<Reached<T>, Vec<DialError>> {
        let mut reasons = Vec::new();
        for index in in_turn(&self.next, self.routes.len()) {
            let route = &self.routes[index];
            let first_hop = route.proxy.as_ref().map_or(&route.server, |proxy| &proxy.url);
            let mut addrs = look_up(&first_hop.addr()).await.unwrap_or_else(|reason| {
                reasons.push(DialError::from(reason).at(&route.describe(None)));
                Vec::new()
            });
            // Name servers change the order.
            addrs.sort();
            for index in in_turn(&route.next, addrs.len()) {
                let (remote, way) = (addrs[index], route.describe(Some(addrs[index])));
                let attempt = async {
                    let tunnel = self.open(route, remote).await?;
                    let answer = talk(tunnel.open().await?).await;
                    // If the connection has ended, that is why the talk has failed.
                    let explain =
                        |error: DialError| tunnel.end.get().cloned().map_or(error, DialError::from);
                    let answer = answer.map_err(explain)?;
                    Ok::<_, DialError>((tunnel, answer))
                };
                match attempt.await {
                    Ok((tunnel, answer)) => return Ok(Reached { tunnel, answer, remote, way }),
                    Err(error) => reasons.push(error.at(&way)),
                }
            }
        }
        Err(reasons)
    }

    async fn open(&self, route: &Route, remote: SocketAddr) -> Result<Tunnel, DialError> {
        let stream = timeout(CONNECT_TIMEOUT, TcpStream::connect(remote)).await;
        let stream = stream.map_err(|_| format!("no answer within {CONNECT_TIMEOUT:?}"))?;
        let stream = stream.map_err(|error| cause(&error))?;
        stream.set_nodelay(true).map_err(|error| error.to_string())?;
        let upgraded = timeout(UPGRADE_TIMEOUT, async {
            let mut stream: Box<dyn Connection> = Box::new(stream);
            if let Some(proxy) = &route.proxy {
                stream = Self::encrypt(&self.proxy_tls, stream, &proxy.url).await?;
                stream = upgrade::pass(stream, proxy, &route.server).await?;
            }
            let stream = Self::encrypt(&self.server_tls, stream, &route.server).await?;
            upgrade::switch(stream, &route.server).await
        });
        let late = |_| format!("connected, but no answer within {UPGRADE_TIMEOUT:?}");
        Ok(Tunnel::of_agent(upgraded.await.map_err(late)??).await)
    }

    /// Starts TLS, if `url` asks for it.
    async fn encrypt(
        tls: &Arc<ClientConfig>,
        stream: Box<dyn Connection>,
        url: &ServerUrl,
    ) -> Result<Box<dyn Connection>, DialError> {
        if !url.has_tls {
            return Ok(stream);
        }
        let host = url.host.trim_matches(['[', ']']);
        let name = ServerName::try_from(host.to_owned());
        let name = name.map_err(|_| {
            DialError::permanent(format!("{host} is not a valid name for a certificate"))
        })?;
        let stream = TlsConnector::from(Arc::clone(tls)).connect(name, stream).await;
        Ok(Box::new(stream.map_err(|error| tls_failure(host, &error))?))
    }
}

impl Route {
    fn describe(&self, remote: Option<SocketAddr>) -> String {
        let server = &self.server;
        match (&self.proxy, remote.filter(|remote| remote.to_string() != server.addr())) {
            (Some(proxy), _) => format!("{server} through the proxy {}", proxy.url.addr()),
            (None, Some(remote)) => format!("{server} at {remote}"),
            (None, None) => server.to_string(),
        }
    }
}

/// Returns each index below `len` once, beginning at `next`, and moves `next` past each one that is
/// taken.
fn in_turn(next: &AtomicUsize, len: usize) -> impl Iterator<Item = usize> {
    let first = next.load(Ordering::Relaxed);
    (first..first + len).map(move |turn| {
        next.store(turn % len + 1, Ordering::Relaxed);
        turn % len
    })
}

fn tls_failure(host: &str, error: &io::Error) -> DialError {
    let text = match error.get_ref().and_then(|error| error.downcast_ref()) {
        Some(rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer)) => format!(
            "the certificate of {host} is not trusted: set connect-ca-file to the PEM file of the \
             authority that has issued it, or to the certificate itself"
        ),
        Some(rustls::Error::InvalidCertificate(why)) => {
            format!("the certificate of {host} is not accepted: {why}")
        }
        Some(rustls::Error::InvalidMessage(_)) => {
            format!("{host} does not use HTTPS on this port: begin the address with http://")
        }
        Some(_) | None => return format!("no TLS with {host}: {error}").into(),
    };
    DialError::permanent(text)
}
