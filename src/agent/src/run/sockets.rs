//! Binds the ports of a node, and serves HTTP on them: [`Sockets`], [`HttpServers`].

use std::io::{self, Write as _};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener as StdListener};
use std::path::PathBuf;
use std::sync::Arc;

use cronclave_config::{AgentConfig, Mode};
use cronclave_handle::client::Client;
use cronclave_handle::http_auth;
use cronclave_http as http;
use cronclave_http::HttpConfig;
use cronclave_net::peers::{self as net, Entry, Net, NetEvent, NetLimits};
use cronclave_net::trust::Trust;
use cronclave_net::tunnel::Dialer;
use cronclave_process::exit::ExitError;
use tokio::net::{TcpListener, UdpSocket};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio_rustls::TlsAcceptor;

use super::https;

/// The environment variable with the certificate authorities that commands trust.
const CA_VARIABLE: &str = "CRONCLAVE_CA_FILE";

/// Listeners of the node. They are bound before any data is touched, so a port that is in use harms
/// nothing.
pub(super) struct Sockets {
    pub(super) peers: PeerSockets,
    pub(super) http: HttpSockets,
}

/// The way of the node to other nodes.
pub(super) enum PeerSockets {
    /// It listens for sessions and for gossip.
    Listening(TcpListener, UdpSocket),
    /// It listens on no port.
    DialingOut(Arc<Dialer>),
}

/// Listeners for HTTP. They are standard ones, since the worker threads serve them.
pub(super) struct HttpSockets {
    /// Listener for the API and the web UI of a server.
    api: Option<StdListener>,
    /// Listener for `/metrics` alone, for agents too.
    metrics: Option<StdListener>,
    /// Whether the API is served without TLS, and so needs no certificate.
    is_api_plain: bool,
}

impl Sockets {
    pub(super) async fn bind(config: &AgentConfig) -> Result<Self, ExitError> {
        let peers = PeerSockets::open(config).await?;
        let listen = |what: &'static str, addr: SocketAddr| {
            let bound = net::listen(addr).and_then(TcpListener::into_std);
            bound.map_err(|error| taken(what, addr, error))
        };
        let api = config.server.then(|| listen("HTTP (tcp)", config.http_addr)).transpose()?;
        let metrics =
            config.services.telemetry.addr.map(|addr| listen("metrics (tcp)", addr)).transpose()?;
        if let Some(addr) = metrics.as_ref().and_then(|listener| listener.local_addr().ok()) {
            tracing::info!("metrics on http://{addr}/metrics");
        }
        if let Some(addr) = api.as_ref().and_then(|listener| listener.local_addr().ok()) {
            let scheme = https::scheme(config);
            tracing::info!("HTTP on {scheme}://{addr}");
            if config.mode == Mode::Dev {
                introduce(addr);
            }
        }
        let is_api_plain = https::scheme(config) == "http";
        Ok(Self { peers, http: HttpSockets { api, metrics, is_api_plain } })
    }
}

fn taken(what: &str, addr: SocketAddr, error: io::Error) -> ExitError {
    ExitError::Environment(format!("cannot listen for {what} on {addr}: {error}"))
}

/// Returns whether the node is an agent that only dials out.
pub(super) fn dials_out(config: &AgentConfig) -> bool {
    config.settings().connect.get().is_ok_and(|servers| !servers.is_empty())
}

impl PeerSockets {
    async fn open(config: &AgentConfig) -> Result<Self, ExitError> {
        if dials_out(config) {
            let settings = config.settings();
            let of_commands = std::env::var_os(CA_VARIABLE).filter(|path| !path.is_empty());
            let ca_file = settings.connect_ca_file.path().or(of_commands.map(PathBuf::from));
            let dialer = Dialer::new(settings.connect.get()?, ca_file.as_deref());
            let dialer =
                dialer.map_err(|cause| ExitError::Environment(format!("connect: {cause}")));
            return Ok(Self::DialingOut(Arc::new(dialer?)));
        }
        let peer_addr = SocketAddr::new(config.bind.ip(), config.rpc_port);
        let peers = net::listen(peer_addr).map_err(|e| taken("peers (tcp)", peer_addr, e))?;
        let gossip = UdpSocket::bind(config.bind).await;
        Ok(Self::Listening(peers, gossip.map_err(|e| taken("gossip (udp)", config.bind, e))?))
    }

    pub(super) fn dialer(&self) -> Option<Arc<Dialer>> {
        match self {
            Self::Listening(..) => None,
            Self::DialingOut(dialer) => Some(Arc::clone(dialer)),
        }
    }

    /// Starts the network. Returns it, and its entry for the HTTP API.
    pub(super) fn start(self, events: mpsc::Sender<NetEvent>, trust: &Arc<Trust>) -> (Net, Entry) {
        let (limits, trust) = (NetLimits::default(), Arc::clone(trust));
        let net = match self {
            Self::Listening(peers, gossip) => Net::start_with(peers, gossip, events, limits, trust),
            Self::DialingOut(dialer) => Net::start_dialing_out(dialer, events, limits, trust),
        };
        let entry = net.entry();
        (net, entry)
    }
}

impl HttpSockets {
    /// Writes the URL of the API to the data directory, where commands look for it.
    pub(super) fn publish(&self, config: &AgentConfig) {
        let Some(mut addr) = self.api.as_ref().and_then(|api| api.local_addr().ok()) else {
            return;
        };
        if addr.ip().is_unspecified() {
            let is_v4 = addr.is_ipv4();
            addr.set_ip(if is_v4 {
                Ipv4Addr::LOCALHOST.into()
            } else {
                Ipv6Addr::LOCALHOST.into()
            });
        }
        let scheme = https::scheme(config);
        let path = config.data_dir.join(http_auth::URL_FILE);
        if let Err(error) = http_auth::write(&path, format!("{scheme}://{addr}\n").as_bytes()) {
            tracing::warn!(%error, "cannot write {}: commands may need --addr", path.display());
        }
    }
}

/// Prints the address of a `--dev` server and example commands.
fn introduce(addr: SocketAddr) {
    let job = concat!(
        r#"{"name":"hello","schedule":"@every 5s","executor":"shell","#,
        r#""executor_config":{"command":"echo hello"}}"#,
    );
    let text = format!(
        "cronclave --dev on http://{addr}\n  curl -X POST http://{addr}/v1/jobs -d '{job}'\n  \
         curl http://{addr}/v1/jobs/hello/executions?pretty\n"
    );
    // Writing fails only if standard output is closed, and then nobody reads it.
    let _ = io::stdout().write_all(text.as_bytes());
}

/// The HTTP listeners of a node, while they answer.
pub(super) struct HttpServers {
    stop: watch::Sender<bool>,
    tasks: Vec<JoinHandle<io::Result<()>>>,
}

impl HttpServers {
    /// Starts the listeners on the worker threads. The API is encrypted with `tls`, if there is
    /// one.
    pub(super) fn start(
        sockets: HttpSockets,
        tls: Option<TlsAcceptor>,
        entry: Entry,
        node: Client,
        config: HttpConfig,
        workers: &Handle,
    ) -> Self {
        let (stop, stopped) = watch::channel(false);
        let metrics = sockets.metrics.map(|listener| {
            let router = http::gauges(node.clone(), config.clone());
            workers.spawn(serve(listener, router, stopped.clone(), None))
        });
        let api = sockets.api.map(|listener| {
            let router = http::router(node, config).layer(axum::Extension(entry));
            workers.spawn(serve(listener, router, stopped, tls))
        });
        Self { stop, tasks: [api, metrics].into_iter().flatten().collect() }
    }

    /// Serves `router` on the listeners without TLS, until the result is dropped.
    pub(super) fn stand_in(sockets: &HttpSockets, router: &axum::Router, workers: &Handle) -> Self {
        let (stop, stopped) = watch::channel(false);
        let api = if sockets.is_api_plain { sockets.api.as_ref() } else { None };
        let copies = sockets.metrics.iter().chain(api).flat_map(StdListener::try_clone);
        let tasks =
            copies.map(|it| workers.spawn(serve(it, router.clone(), stopped.clone(), None)));
        Self { stop, tasks: tasks.collect() }
    }

    /// Accepts no more connections, and waits until the listeners have ended.
    pub(super) async fn end(self) {
        self.stop.send_replace(true);
        for task in self.tasks {
            if let Ok(Err(error)) = task.await {
                tracing::warn!(%error, "the HTTP server has failed");
            }
        }
    }
}

/// Answers clients until `stopped` says so. Runs on the worker threads, since a listener is
/// registered with the runtime that creates it.
async fn serve(
    listener: StdListener,
    router: axum::Router,
    mut stopped: watch::Receiver<bool>,
    tls: Option<TlsAcceptor>,
) -> io::Result<()> {
    let listener = TcpListener::from_std(listener)?;
    let stop = async move {
        // An error means that the sender is gone, which stops the listener too.
        let _ = stopped.wait_for(|stopped| *stopped).await;
    };
    http::serve_with(listener, router, stop, tls).await
}
