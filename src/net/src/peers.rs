//! Moves bytes between nodes: ordered sessions over TCP, datagrams over UDP. It does not interpret
//! them.
//!
//! Each session is one task, which reports each frame that it reads as an event and writes the
//! queued ones, those of a higher [`Lane`] first. The owner learns of a session
//! ([`NetEvent::Connected`]) after the other side's preface was read, so a connection that is no
//! peer is rejected before that.
//!
//! **Invariants**
//! - The events of a session are one `Connected`, its frames in order, and one `Disconnected`.
//! - A frame is delivered whole and once, or the session ends.
//! - Only reading waits for the owner: when the event channel is full, the other side has to wait,
//!   and sending goes on.
//! - An idle session sends keep-alives, and one that receives nothing for
//!   [`NetLimits::silence_max`] ends, so a peer that vanished is noticed.
//!
//! **Left out on purpose**
//! - Reconnecting, and the choice of peers: the node decides.
//! - A bound on connection attempts and look-ups in progress: each ends by itself, and the node
//!   starts few.

mod dial_out;
mod entry;
mod queue;
mod session;

use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use cronclave_core::codec::frame::Lane;
use cronclave_core::id::SessionId;
use cronclave_core::jobs::access::Access;
pub use cronclave_core::node::io::DialId;
use cronclave_core::node::io::{CONNECT_TIMEOUT, Identity, KEEP_ALIVE, SILENCE_MAX};
use cronclave_handle::counters::REFUSALS;
use tokio::net::{TcpListener, TcpSocket, TcpStream, UdpSocket};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use self::dial_out::DialOut;
#[doc(hidden)]
pub use self::entry::Entry;
use self::session::{CLOSE_TIMEOUT, Greeted, Session};
use crate::addresses::cause;
pub use crate::addresses::look_up;
use crate::trust::{Caller, Trust};
use crate::tunnel::Dialer;

/// Port of a gossip address without a port.
pub const GOSSIP_PORT_DEFAULT: u16 = 8946;

/// Number of datagrams that can wait to be sent. Further ones are dropped, as the network would.
const DATAGRAMS_MAX: usize = 1_024;

/// Size of the receive buffer, above the longest datagram that UDP can carry.
const DATAGRAM_LEN_MAX: usize = 64 * 1024;

/// Bytes of a session that may wait in the kernel without having been sent. A frame of a higher
/// lane cannot pass them, and by default the kernel takes megabytes, which on a slow link last
/// longer than an election. A small send buffer would also limit what is sent in one round trip.
#[cfg(target_os = "linux")]
const UNSENT_LEN_MAX: u32 = 32 * 1024;

/// Number of connections that can wait to be accepted.
const BACKLOG: u32 = 1_024;

/// Pause after an error of accepting or receiving, so that a lasting error causes little load.
const FAILURE_PAUSE: Duration = Duration::from_millis(100);

/// An event of the network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NetEvent {
    /// A session began.
    Connected {
        /// The session, with an id that was never used before.
        session: SessionId,
        /// Address of the other side.
        remote: SocketAddr,
        /// The attempt that opened it; `None` if the other side opened it.
        dialed: Option<DialId>,
        /// Identity that the other side has proved, if a proof is required.
        identity: Option<Identity>,
    },
    /// An attempt to connect failed.
    ConnectFailed {
        /// The attempt.
        dial: DialId,
        /// Reason of the failure.
        reason: String,
    },
    /// A frame arrived.
    Frame {
        /// Session of the frame.
        session: SessionId,
        /// Its payload.
        bytes: Bytes,
    },
    /// A session ended.
    Disconnected {
        /// The session. No more events follow for it.
        session: SessionId,
        /// Reason of the end.
        reason: String,
    },
    /// A datagram arrived.
    Datagram {
        /// Address of the sender. It is not proved.
        from: SocketAddr,
        /// Content.
        bytes: Bytes,
    },
    /// A name was looked up.
    Resolved {
        /// The name, as it was given.
        name: String,
        /// Its addresses, at least one, or the reason why there are none.
        result: Result<Vec<SocketAddr>, String>,
    },
}

/// Limits of a [`Net`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NetLimits {
    /// Number of sessions that other nodes can have open here. Further ones are closed at once.
    pub sessions_max: usize,
    /// Number of bytes that can wait to be sent on one session. More of them end the session.
    pub queue_len_max: usize,
    /// Timeout for connecting to one address, and for a new connection to send its preface.
    pub connect_timeout: Duration,
    /// Time without a frame after which a session sends a keep-alive. Well below `silence_max`.
    pub keep_alive: Duration,
    /// Time after which a session ends if no byte arrived, or if the other side took none.
    pub silence_max: Duration,
}

impl Default for NetLimits {
    fn default() -> Self {
        Self {
            sessions_max: 16_384,
            queue_len_max: 64 * 1024 * 1024,
            connect_timeout: CONNECT_TIMEOUT,
            keep_alive: KEEP_ALIVE,
            silence_max: SILENCE_MAX,
        }
    }
}

/// Listens for peers at `address`, with the socket options that sessions need.
///
/// # Errors
/// If the system refuses, for example because the port is taken.
pub fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = socket(address)?;
    // Otherwise a restarted server could not bind until the kernel has forgotten its last sessions.
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

/// Creates a socket for `address` or its peers. Connections inherit the options of their listener.
fn socket(address: SocketAddr) -> io::Result<TcpSocket> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    #[cfg(target_os = "linux")]
    socket2::SockRef::from(&socket).set_tcp_notsent_lowat(UNSENT_LEN_MAX)?;
    Ok(socket)
}

/// A handle to the network. Clones share the same network.
#[derive(Clone, Debug)]
pub struct Net {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    events: mpsc::Sender<NetEvent>,
    limits: NetLimits,
    sessions: Mutex<Sessions>,
    sessions_drawn: AtomicU64,
    /// One permit for each session that another node can still open.
    slots: Arc<Semaphore>,
    /// The connection of an agent that only dials out.
    dial_out: Option<DialOut>,
    /// Notifies that a session was removed.
    removed: Notify,
    trust: Arc<Trust>,
    /// `None` follows the last datagram to send.
    datagrams: mpsc::Sender<Option<(SocketAddr, Bytes)>>,
    datagrams_dropped: AtomicU64,
    refused: AtomicU64,
    tasks: Mutex<Option<Tasks>>,
}

type Datagrams = mpsc::Receiver<Option<(SocketAddr, Bytes)>>;

#[derive(Debug, Default)]
struct Sessions {
    open: BTreeMap<SessionId, Arc<Session>>,
    phase: Phase,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Running,
    Stopped,
}

#[derive(Debug)]
struct Tasks {
    listeners: Vec<JoinHandle<()>>,
    send: JoinHandle<()>,
}

impl Net {
    /// Accepts from `peers` (made by [`listen`]), receives `gossip`, and reports to `events`.
    ///
    /// # Panics
    /// Outside a tokio runtime.
    pub fn start(
        peers: TcpListener,
        gossip: UdpSocket,
        events: mpsc::Sender<NetEvent>,
        limits: NetLimits,
    ) -> Self {
        Self::start_with(peers, gossip, events, limits, Arc::default())
    }

    /// Takes over the tokens and roles of the cluster, which also say whose certificates are valid.
    pub fn learn(&self, access: &Arc<Access>) {
        self.shared.trust.learn(access);
    }

    /// Like [`start`](Self::start), with `trust` to encrypt and to check the identity of peers.
    ///
    /// # Panics
    /// Outside a tokio runtime.
    pub fn start_with(
        peers: TcpListener,
        gossip: UdpSocket,
        events: mpsc::Sender<NetEvent>,
        limits: NetLimits,
        trust: Arc<Trust>,
    ) -> Self {
        let (shared, outgoing) = Shared::new(events, limits, trust, None);
        let gossip = Arc::new(gossip);
        let listeners = vec![
            tokio::spawn(accept(Arc::clone(&shared), peers)),
            tokio::spawn(receive(Arc::clone(&shared), Arc::clone(&gossip))),
        ];
        let send = tokio::spawn(send_datagrams(Arc::clone(&shared), gossip, outgoing));
        *lock(&shared.tasks) = Some(Tasks { listeners, send });
        Self { shared }
    }

    /// Starts a network that listens on no port, and reaches all servers through one connection
    /// of `dialer`. It drops all datagrams.
    ///
    /// # Panics
    /// Outside a tokio runtime.
    #[doc(hidden)]
    pub fn start_dialing_out(
        dialer: Arc<Dialer>,
        events: mpsc::Sender<NetEvent>,
        limits: NetLimits,
        trust: Arc<Trust>,
    ) -> Self {
        let (shared, mut outgoing) = Shared::new(events, limits, trust, Some(DialOut::new(dialer)));
        let send = tokio::spawn(async move { while let Some(Some(_)) = outgoing.recv().await {} });
        *lock(&shared.tasks) = Some(Tasks { listeners: Vec::new(), send });
        Self { shared }
    }

    /// Returns the way into this network for agents that only dial out.
    #[doc(hidden)]
    pub fn entry(&self) -> Entry {
        Entry::new(Arc::clone(&self.shared))
    }

    /// Connects to `address` (`host:port`, resolved each time), and reports a
    /// [`NetEvent::Connected`] or a [`NetEvent::ConnectFailed`].
    pub fn dial(&self, dial: DialId, address: String) {
        let shared = Arc::clone(&self.shared);
        tokio::spawn(async move {
            if let Some(dial_out) = &shared.dial_out {
                return dial_out.dial(&shared, dial, &address).await;
            }
            match connect(&address, &shared).await {
                Ok((remote, greeted)) => drop(shared.serve(remote, Some(dial), greeted).await),
                Err(reason) => shared.report(NetEvent::ConnectFailed { dial, reason }).await,
            }
        });
    }

    /// Queues a frame. The frame is lost if the session has ended. If too much is queued already,
    /// the session ends.
    pub fn send(&self, session: SessionId, lane: Lane, frame: Bytes) {
        if let Some(session) = self.session(session) {
            session.send(lane, frame);
        }
    }

    /// Ends a session after its queued frames were written, or after a second. Frames may arrive
    /// until its [`NetEvent::Disconnected`].
    pub fn close(&self, session: SessionId) {
        if let Some(session) = self.session(session) {
            session.close();
        }
    }

    /// Sends a datagram, or drops it if too many are queued.
    pub fn datagram(&self, to: SocketAddr, bytes: Bytes) {
        if self.shared.datagrams.try_send(Some((to, bytes))).is_err() {
            self.shared.datagrams_dropped.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Resolves `name` (`host`, or `host:port`; the default port is [`GOSSIP_PORT_DEFAULT`]), and
    /// reports a [`NetEvent::Resolved`].
    pub fn resolve(&self, name: String) {
        let address = with_port(&name, GOSSIP_PORT_DEFAULT);
        self.resolve_by(name, async move { look_up(&address).await });
    }

    /// Like [`resolve`](Self::resolve), with `search` in the place of DNS.
    pub fn resolve_by(
        &self,
        name: String,
        search: impl Future<Output = Result<Vec<SocketAddr>, String>> + Send + 'static,
    ) {
        let shared = Arc::clone(&self.shared);
        tokio::spawn(async move {
            // The node waits for an answer before it asks again, so even a panic has to give one.
            let result = tokio::spawn(search).await.unwrap_or_else(|error| Err(error.to_string()));
            shared.report(NetEvent::Resolved { name, result }).await;
        });
    }

    /// Returns the number of datagrams that could not be sent.
    pub fn datagrams_dropped(&self) -> u64 {
        self.shared.datagrams_dropped.load(Ordering::Relaxed)
    }

    /// Returns the number of rejected connections: too many at once, or not from a peer.
    pub fn connections_refused(&self) -> u64 {
        self.shared.refused.load(Ordering::Relaxed)
    }

    /// Accepts nothing new, writes what is queued for about a second at most, and ends every
    /// session. Both ports are free afterwards.
    pub async fn shutdown(self) {
        let Some(tasks) = lock(&self.shared.tasks).take() else {
            return;
        };
        for task in tasks.listeners {
            task.abort();
            // The task holds its socket until it has ended.
            let _ = task.await;
        }
        {
            let mut sessions = lock(&self.shared.sessions);
            sessions.phase = Phase::Stopped;
            sessions.open.values().for_each(|session| session.close());
        }
        let mut send = tasks.send;
        let flushed = async {
            // Sending fails only if the task has ended.
            let _ = self.shared.datagrams.send(None).await;
            let _ = (&mut send).await;
            self.shared.until_empty().await;
        };
        if timeout(CLOSE_TIMEOUT + FAILURE_PAUSE, flushed).await.is_err() {
            send.abort();
        }
        self.shared.dial_out.iter().for_each(DialOut::hang_up);
    }

    fn session(&self, session: SessionId) -> Option<Arc<Session>> {
        lock(&self.shared.sessions).open.get(&session).cloned()
    }
}

impl Shared {
    /// Returns the state of a network, and the queue of its datagrams.
    fn new(
        events: mpsc::Sender<NetEvent>,
        limits: NetLimits,
        trust: Arc<Trust>,
        dial_out: Option<DialOut>,
    ) -> (Arc<Self>, Datagrams) {
        let (datagrams, outgoing) = mpsc::channel(DATAGRAMS_MAX);
        let shared = Self {
            events,
            slots: Arc::new(Semaphore::new(limits.sessions_max.min(Semaphore::MAX_PERMITS))),
            limits,
            sessions: Mutex::default(),
            sessions_drawn: AtomicU64::new(0),
            dial_out,
            removed: Notify::new(),
            trust,
            datagrams,
            datagrams_dropped: AtomicU64::new(0),
            refused: AtomicU64::new(0),
            tasks: Mutex::default(),
        };
        (Arc::new(shared), outgoing)
    }

    async fn report(&self, event: NetEvent) {
        // Sending fails only if the receiver is gone.
        let _ = self.events.send(event).await;
    }

    /// Runs a session, and returns why it has ended. `None` if the network has stopped.
    async fn serve(
        &self,
        remote: SocketAddr,
        dialed: Option<DialId>,
        greeted: Greeted,
    ) -> Option<String> {
        let (id, session) = self.open()?;
        let identity = greeted.identity.clone();
        self.report(NetEvent::Connected { session: id, remote, dialed, identity }).await;
        let reason = session::serve(id, &session, greeted, &self.events, &self.limits).await;
        lock(&self.sessions).open.remove(&id);
        self.removed.notify_waiters();
        self.report(NetEvent::Disconnected { session: id, reason: reason.clone() }).await;
        Some(reason)
    }

    fn has_stopped(&self) -> bool {
        lock(&self.sessions).phase == Phase::Stopped
    }

    fn open(&self) -> Option<(SessionId, Arc<Session>)> {
        let mut sessions = lock(&self.sessions);
        if sessions.phase == Phase::Stopped {
            return None;
        }
        let id = SessionId(1 + self.sessions_drawn.fetch_add(1, Ordering::Relaxed));
        let session = Arc::new(Session::new(&self.limits));
        sessions.open.insert(id, Arc::clone(&session));
        Some((id, session))
    }

    async fn until_empty(&self) {
        loop {
            let removed = self.removed.notified();
            tokio::pin!(removed);
            removed.as_mut().enable();
            if lock(&self.sessions).open.is_empty() {
                return;
            }
            removed.await;
        }
    }

    /// Counts a datagram that cannot be decrypted, and returns the answer for its sender.
    fn reject_datagram(&self, from: SocketAddr, bytes: &[u8]) -> Option<&'static [u8]> {
        let reason = match self.trust.seals() {
            true => "a gossip packet that is not encrypted with the key of this cluster",
            false => "an encrypted gossip packet, but this node has no key",
        };
        self.refuse(from, reason);
        self.trust.explain_drop(from, bytes)
    }

    fn refuse(&self, remote: SocketAddr, reason: &str) {
        let count = 1 + self.refused.fetch_add(1, Ordering::Relaxed);
        REFUSALS.peers.add(1);
        // A client that reconnects in a loop must not fill the log.
        if count.is_power_of_two() {
            tracing::info!(%remote, reason, count, "rejected a connection");
        } else {
            tracing::debug!(%remote, reason, count, "rejected a connection");
        }
    }
}

async fn accept(shared: Arc<Shared>, listener: TcpListener) {
    loop {
        match listener.accept().await {
            Ok((stream, remote)) => match Arc::clone(&shared.slots).try_acquire_owned() {
                Ok(slot) => {
                    tokio::spawn(serve_accepted(Arc::clone(&shared), stream, remote, slot));
                }
                Err(_) => shared.refuse(remote, "too many sessions"),
            },
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection");
                sleep(FAILURE_PAUSE).await;
            }
        }
    }
}

async fn serve_accepted(
    shared: Arc<Shared>,
    stream: TcpStream,
    remote: SocketAddr,
    slot: OwnedSemaphorePermit,
) {
    let patience = shared.limits.connect_timeout;
    let served = match within(patience, shared.trust.accept(stream)).await {
        Ok(Caller::Peer(wire, identity)) => {
            match within(patience, session::greet(wire, identity)).await {
                Ok(greeted) => return drop(shared.serve(remote, None, greeted).await),
                Err(reason) => Err(reason),
            }
        }
        Ok(Caller::Applicant(applicant)) => Box::pin(shared.trust.enrol(applicant, remote)).await,
        Err(reason) => Err(reason),
    };
    served.unwrap_or_else(|reason| shared.refuse(remote, &reason));
    drop(slot);
}

async fn within<T>(
    patience: Duration,
    greeted: impl Future<Output = Result<T, String>>,
) -> Result<T, String> {
    match timeout(patience, greeted).await {
        Ok(greeted) => greeted,
        Err(_) => Err(format!("no greeting within {patience:?}")),
    }
}

async fn connect(address: &str, shared: &Shared) -> Result<(SocketAddr, Greeted), String> {
    let limits = &shared.limits;
    let mut reasons = Vec::new();
    for remote in look_up(address).await? {
        let stream = async { socket(remote)?.connect(remote).await };
        let greeted = match timeout(limits.connect_timeout, stream).await {
            Ok(Ok(stream)) => {
                let greeted = async {
                    let (wire, identity) = shared.trust.dial(stream).await?;
                    session::greet(wire, identity).await
                };
                within(limits.connect_timeout, greeted).await
            }
            Ok(Err(error)) => Err(cause(&error)),
            Err(_) => Err(format!("no answer within {:?}", limits.connect_timeout)),
        };
        match greeted {
            Ok(greeted) => return Ok((remote, greeted)),
            Err(reason) => reasons.push(format!("{remote}: {reason}")),
        }
    }
    Err(reasons.join("; "))
}

/// Returns `name` with `port`, unless it has one. A bare IPv6 address is put in brackets.
pub fn with_port(name: &str, port: u16) -> String {
    match name.matches(':').count() {
        _ if name.ends_with(']') => format!("{name}:{port}"),
        0 => format!("{name}:{port}"),
        1 => name.to_owned(),
        _ if name.starts_with('[') => name.to_owned(),
        _ => format!("[{name}]:{port}"),
    }
}

async fn receive(shared: Arc<Shared>, gossip: Arc<UdpSocket>) {
    let mut buffer = vec![0; DATAGRAM_LEN_MAX];
    loop {
        match gossip.recv_from(&mut buffer).await {
            Ok((len, from)) => {
                let bytes = Bytes::copy_from_slice(&buffer[..len]);
                if let Some(bytes) = shared.trust.open_seal(bytes) {
                    shared.trust.understood(from);
                    shared.trust.note_replaced_node(from, &buffer[..len], &bytes);
                    shared.report(NetEvent::Datagram { from, bytes }).await;
                } else if let Some(notice) = shared.reject_datagram(from, &buffer[..len]) {
                    // A lost notice is sent again for the next datagram.
                    let _ = gossip.try_send_to(notice, from);
                }
            }
            Err(error) => {
                tracing::debug!(%error, "cannot receive gossip");
                sleep(FAILURE_PAUSE).await;
            }
        }
    }
}

async fn send_datagrams(shared: Arc<Shared>, gossip: Arc<UdpSocket>, mut outgoing: Datagrams) {
    while let Some(Some((to, bytes))) = outgoing.recv().await {
        // The copy goes first, so that its receiver still reports the different keys.
        if let Some(copy) = shared.trust.seal_for_replaced_node(to, &bytes) {
            let _ = gossip.send_to(&copy, to).await;
        }
        if gossip.send_to(&shared.trust.seal(bytes), to).await.is_err() {
            shared.datagrams_dropped.fetch_add(1, Ordering::Relaxed);
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no holder of this lock panics")
}

#[cfg(test)]
mod tests;
