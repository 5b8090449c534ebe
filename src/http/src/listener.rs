//! Accepts connections of HTTP clients, and limits their number and duration.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::{Future, pending};
use std::io;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes, HttpBody};
use axum::http::{HeaderValue, Version, header};
use axum::serve::Listener;
use cronclave_process::process_limits::connections_max;
use futures_util::future::BoxFuture;
use hyper::body::{Frame, Incoming, SizeHint};
use hyper::server::conn::{http1, http2};
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio::time::{Instant, Sleep, sleep, timeout};
use tokio_rustls::TlsAcceptor;

use super::Remote;
use super::public_url::OverTls;
use crate::api::access::local_callers::Peer;

/// If all connections are in use, a new client waits this long before idle connections are closed.
const ROOM_INTERVAL: Duration = Duration::from_millis(10);
/// An idle connection can be closed if nothing was sent on it for this long.
const IDLE_MIN: Duration = Duration::from_millis(500);
/// Maximum number of idle connections that are closed at a time.
const ROOM: usize = 32;
/// How long a connection stays open after an answer. A load balancer answers 502 if a server closes
/// one that it is about to use. Those of AWS and nginx keep theirs for 60 s, Google's for 600 s.
const IDLE_TIMEOUT: Duration = Duration::from_secs(650);
/// Time limit for a complete request header, from its first byte or the start of the connection.
const HEADER_TIMEOUT: Duration = Duration::from_secs(30);
/// Time limit for a client that does not read its answer, or that does not confirm any data, such
/// as a machine that has lost its network.
const STUCK_TIMEOUT: Duration = Duration::from_secs(60);
/// Interval of the HTTP/2 pings that check whether a client is still there.
const PING_INTERVAL: Duration = Duration::from_secs(30);
/// Time limit for calls in progress after a shutdown has begun.
pub(super) const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(3);

/// Answers calls on `listener` until `shutdown`. Then it waits up to [`SHUTDOWN_TIMEOUT`] for calls
/// in progress.
///
/// # Errors
/// None at present: after an error the listener tries again.
pub async fn serve(
    listener: TcpListener,
    router: Router,
    shutdown: impl Future<Output = ()> + Send + 'static,
) -> io::Result<()> {
    serve_with(listener, router, shutdown, None).await
}

/// Like [`serve`], with TLS if `tls` is given. Over TLS, HTTP/2 is supported too.
///
/// # Errors
/// As [`serve`].
pub async fn serve_with(
    listener: TcpListener,
    router: Router,
    shutdown: impl Future<Output = ()> + Send + 'static,
    tls: Option<TlsAcceptor>,
) -> io::Result<()> {
    serve_boxed(listener, router, Box::pin(shutdown), tls).await;
    Ok(())
}

/// Takes and returns boxes, so that the server is compiled in this crate and not in the caller's.
fn serve_boxed(
    listener: TcpListener,
    router: Router,
    shutdown: BoxFuture<'static, ()>,
    tls: Option<TlsAcceptor>,
) -> BoxFuture<'static, ()> {
    Box::pin(serve_at_most(connections_max(), listener, router, shutdown, tls))
}

/// Like [`serve_with`], with at most `max` connections at a time.
pub(super) async fn serve_at_most(
    max: usize,
    listener: TcpListener,
    router: Router,
    shutdown: impl Future<Output = ()> + Send + 'static,
    tls: Option<TlsAcceptor>,
) {
    let mut listener = Bounded::new(listener, max);
    // Each connection has a clone of `alive`. The channel closes when the last one ends.
    let (alive, mut all_ended) = mpsc::channel::<()>(1);
    let stopping = watch::Sender::new(false);
    let mut shutdown = pin!(shutdown);
    loop {
        let (connection, slot) = tokio::select! {
            biased;
            () = &mut shutdown => break,
            connection = listener.accept() => connection,
        };
        let (router, tls, alive) = (router.clone(), tls.clone(), alive.clone());
        let stopping = stopping.subscribe();
        tokio::spawn(async move {
            tokio::select! {
                () = attend(connection, router, tls, stopping) => {}
                () = slot.usage.dismissed.notified() => {
                    tracing::trace!("closed an idle connection");
                }
            }
            // A connection that was upgraded lives on, and no longer counts here.
            drop((slot, alive));
        });
    }
    drop((listener, alive));
    stopping.send_replace(true);
    tokio::select! {
        _ = all_ended.recv() => {}
        () = sleep(SHUTDOWN_TIMEOUT) => {}
    }
}

/// Answers the calls of one connection until it ends.
async fn attend(
    connection: Connection,
    router: Router,
    tls: Option<TlsAcceptor>,
    stopping: watch::Receiver<bool>,
) {
    let (remote, usage) = (connection.remote, Arc::clone(&connection.usage));
    let (peer, is_tls) = (connection.peer.clone(), tls.is_some());
    let slow_header = slow_header(Arc::clone(&usage));
    let service = service_fn(move |mut call: hyper::Request<Incoming>| {
        call.extensions_mut().insert(peer.clone());
        if is_tls {
            call.extensions_mut().insert(OverTls);
        }
        let (router, busy) = (router.clone(), Busy::begin(&usage));
        async move {
            let answer = TowerToHyperService::new(router).call(with_origin(call, remote)).await?;
            Ok::<_, Infallible>(answer.map(|body| Answer { body, _busy: busy }))
        }
    });
    let mut http1 = http1::Builder::new();
    // This timeout of the library includes the wait for the next request.
    http1.timer(TokioTimer::new()).header_read_timeout(IDLE_TIMEOUT);
    let Some(tls) = tls else {
        let served = http1.serve_connection(TokioIo::new(connection), service).with_upgrades();
        return finish(served, |served| served.graceful_shutdown(), slow_header, stopping).await;
    };
    let mut first = [0];
    if timeout(HEADER_TIMEOUT, connection.stream.peek(&mut first)).await.is_err() {
        return tracing::debug!("a client sent nothing");
    }
    // A request begins with its method, and TLS with a control character.
    if first[0].is_ascii_uppercase() {
        return drop(timeout(SHUTDOWN_TIMEOUT, reject_plain(connection)).await);
    }
    let stream = match timeout(HEADER_TIMEOUT, tls.accept(connection)).await {
        Ok(Ok(stream)) => stream,
        Ok(Err(error)) => return tracing::debug!(%error, "a client does not use TLS"),
        Err(_) => return tracing::debug!("a client sent nothing"),
    };
    if stream.get_ref().1.alpn_protocol() != Some(b"h2") {
        let served = http1.serve_connection(TokioIo::new(stream), service).with_upgrades();
        return finish(served, |served| served.graceful_shutdown(), slow_header, stopping).await;
    }
    let mut http2 = http2::Builder::new(TokioExecutor::new());
    http2.timer(TokioTimer::new()).keep_alive_interval(PING_INTERVAL);
    let served = http2.serve_connection(TokioIo::new(stream), service);
    finish(served, |served| served.graceful_shutdown(), pending(), stopping).await;
}

/// Waits until the header of a request in HTTP/1 has taken too long.
async fn slow_header(usage: Arc<Usage>) {
    loop {
        let waited = lock(&usage.header_since).map(|since| since.elapsed()).unwrap_or_default();
        if waited >= HEADER_TIMEOUT {
            return;
        }
        sleep(HEADER_TIMEOUT - waited).await;
    }
}

/// Answers a request without TLS on a port for HTTPS.
async fn reject_plain(mut connection: Connection) -> io::Result<()> {
    let error = "this port uses HTTPS: begin the address with https://";
    let body = serde_json::json!({ "error": error, "code": "invalid_request" }).to_string();
    let head = "HTTP/1.1 400 Bad Request\r\ncontent-type: application/json\r\nconnection: close";
    let answer = format!("{head}\r\ncontent-length: {}\r\n\r\n{body}", body.len());
    connection.write_all(answer.as_bytes()).await?;
    connection.shutdown().await?;
    // With unread data, closing would reset the connection and could destroy the answer.
    tokio::io::copy(&mut connection, &mut tokio::io::sink()).await.map(drop)
}

/// Serves a connection until it ends, or until `timed_out`. When the server stops, `end_gently`
/// makes the connection finish the calls in progress and accept no new ones.
async fn finish<C: Future<Output = Result<(), hyper::Error>>>(
    served: C,
    end_gently: impl FnOnce(Pin<&mut C>),
    timed_out: impl Future<Output = ()>,
    mut stopping: watch::Receiver<bool>,
) {
    let mut served = pin!(served);
    let stop = async { drop(stopping.wait_for(|stopping| *stopping).await) };
    let ended = tokio::select! {
        ended = served.as_mut() => Some(ended),
        () = stop => None,
        () = timed_out => return tracing::debug!("a client sent no complete header"),
    };
    let ended = match ended {
        Some(ended) => ended,
        None => {
            end_gently(served.as_mut());
            served.await
        }
    };
    if let Err(error) = ended {
        tracing::trace!(%error, "a connection has ended");
    }
}

/// Adds the origin of the connection to a `call`. Converts headers of HTTP/2 to those of HTTP/1.1:
/// HTTP/2 has the host outside of the headers, and can send each cookie separately.
fn with_origin<T>(mut call: hyper::Request<T>, remote: Remote) -> hyper::Request<T> {
    call.extensions_mut().insert(remote);
    if call.version() != Version::HTTP_2 {
        return call;
    }
    let host = call.uri().authority().and_then(|host| HeaderValue::from_str(host.as_str()).ok());
    let headers = call.headers_mut();
    if let Some(host) = host {
        headers.entry(header::HOST).or_insert(host);
    }
    let cookies: Vec<&[u8]> =
        headers.get_all(header::COOKIE).iter().map(HeaderValue::as_bytes).collect();
    if cookies.len() > 1
        && let Ok(cookies) = HeaderValue::from_bytes(&cookies.join(&b"; "[..]))
    {
        headers.insert(header::COOKIE, cookies);
    }
    call
}

/// The activity of a connection.
#[derive(Debug)]
struct Usage {
    calls: AtomicUsize,
    /// The time at which data was last sent, or at which the connection was opened.
    moved: Mutex<Instant>,
    /// The time since which the rest of a request header is awaited.
    header_since: Mutex<Option<Instant>>,
    dismissed: Notify,
}

/// Counts a call as in progress until it is dropped.
struct Busy(Arc<Usage>);

impl Busy {
    fn begin(usage: &Arc<Usage>) -> Self {
        usage.calls.fetch_add(1, Ordering::Relaxed);
        *lock(&usage.header_since) = None;
        Self(Arc::clone(usage))
    }
}

impl Drop for Busy {
    fn drop(&mut self) {
        self.0.calls.fetch_sub(1, Ordering::Relaxed);
    }
}

/// The body of an answer. The call is in progress until the client has received all of it.
struct Answer {
    body: Body,
    _busy: Busy,
}

impl HttpBody for Answer {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        Pin::new(&mut self.body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

type Open = Arc<Mutex<BTreeMap<u64, Arc<Usage>>>>;

/// The entry of a connection in the list of open connections.
struct Slot {
    number: u64,
    usage: Arc<Usage>,
    open: Open,
    _permit: OwnedSemaphorePermit,
}

impl Drop for Slot {
    fn drop(&mut self) {
        lock(&self.open).remove(&self.number);
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A listener with a maximum number of connections. If all are in use, idle ones are closed for new
/// clients. Further clients wait in the kernel.
struct Bounded {
    listener: TcpListener,
    permits: Arc<Semaphore>,
    open: Open,
    next: u64,
}

impl Bounded {
    fn new(listener: TcpListener, max: usize) -> Self {
        let (permits, open) = (Arc::new(Semaphore::new(max)), Open::default());
        Self { listener, permits, open, next: 0 }
    }

    async fn accept(&mut self) -> (Connection, Slot) {
        let permit = loop {
            match timeout(ROOM_INTERVAL, Arc::clone(&self.permits).acquire_owned()).await {
                Ok(permit) => break permit.expect("the semaphore is never closed"),
                Err(_) => self.make_room(),
            }
        };
        let (stream, addr) = Listener::accept(&mut self.listener).await;
        let socket = SockRef::from(&stream);
        let set = stream.set_nodelay(true).and(socket.set_tcp_user_timeout(Some(STUCK_TIMEOUT)));
        if let Err(error) = set {
            tracing::debug!(%addr, %error, "cannot set an option of a connection");
        }
        let stuck = Box::pin(sleep(STUCK_TIMEOUT));
        let own = stream.local_addr().ok();
        let peer = Peer::new(addr, own.unwrap_or(addr));
        let addr = addr.ip().to_canonical();
        let is_here = addr.is_loopback() || own.map(|own| own.ip().to_canonical()) == Some(addr);
        let remote = Remote { addr, is_here };
        let (calls, moved) = (AtomicUsize::new(0), Mutex::new(Instant::now()));
        let header_since = Mutex::new(Some(Instant::now()));
        let usage = Arc::new(Usage { calls, moved, header_since, dismissed: Notify::new() });
        let number = self.next;
        self.next += 1;
        lock(&self.open).insert(number, Arc::clone(&usage));
        let connection = Connection { stream, stuck, remote, peer, usage: Arc::clone(&usage) };
        (connection, Slot { number, usage, open: Arc::clone(&self.open), _permit: permit })
    }

    /// Closes the connections that have been idle for longest.
    fn make_room(&self) {
        let open = lock(&self.open);
        let idle = open.values().filter(|usage| usage.calls.load(Ordering::Relaxed) == 0);
        let mut idle: Vec<_> = idle.map(|usage| (*lock(&usage.moved), usage)).collect();
        idle.retain(|(moved, _)| moved.elapsed() >= IDLE_MIN);
        idle.sort_by_key(|(moved, _)| *moved);
        idle.iter().take(ROOM).for_each(|(_, usage)| usage.dismissed.notify_one());
    }
}

/// A connection that is closed if its client stops reading.
struct Connection {
    stream: TcpStream,
    /// The timer is reset only when it fires, because every call sends data and few clients ever
    /// stop reading.
    stuck: Pin<Box<Sleep>>,
    remote: Remote,
    peer: Peer,
    usage: Arc<Usage>,
}

impl Connection {
    /// Notes the time if data was sent. Returns an error if none was sent for too long.
    fn watch<T>(
        &mut self,
        context: &mut Context<'_>,
        done: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if done.is_ready() {
            *lock(&self.usage.moved) = Instant::now();
            return done;
        }
        while self.stuck.as_mut().poll(context).is_ready() {
            let deadline = *lock(&self.usage.moved) + STUCK_TIMEOUT;
            if deadline <= Instant::now() {
                return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
            }
            self.stuck.as_mut().reset(deadline);
        }
        Poll::Pending
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let done = Pin::new(&mut self.stream).poll_read(context, buffer);
        if done.is_ready() && self.usage.calls.load(Ordering::Relaxed) == 0 {
            lock(&self.usage.header_since).get_or_insert_with(Instant::now);
        }
        done
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let done = Pin::new(&mut self.stream).poll_write(context, bytes);
        self.watch(context, done)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let done = Pin::new(&mut self.stream).poll_write_vectored(context, parts);
        self.watch(context, done)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt as _;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_idle_connection_outlasts_load_balancers_but_a_slow_header_does_not() {
        // The paused clock jumps to the next timer, even while data is on its way.
        tokio::spawn(async {
            loop {
                sleep(Duration::from_millis(100)).await;
            }
        });
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(serve(listener, Router::new(), pending()));
        let whole = "GET / HTTP/1.1\r\nhost: a\r\n\r\n";
        for (first, then, secs) in
            [("", "", 30..300), (whole, "GET", 30..300), (whole, "", 601..900)]
        {
            let (begin, mut stream) = (Instant::now(), TcpStream::connect(address).await.unwrap());
            if !first.is_empty() {
                stream.write_all(first.as_bytes()).await.unwrap();
                stream.read_u8().await.unwrap();
                stream.write_all(then.as_bytes()).await.unwrap();
            }
            stream.read_to_end(&mut Vec::new()).await.unwrap();
            assert!(secs.contains(&begin.elapsed().as_secs()), "{then:?} {:?}", begin.elapsed());
        }
    }

    #[test]
    fn a_call_of_http_2_has_the_headers_of_one_of_http_1() {
        let remote = Remote { addr: [127, 0, 0, 1].into(), is_here: true };
        let call = hyper::Request::get("https://cron.example:8443/jobs").version(Version::HTTP_2);
        let call = call.header("cookie", "a=1").header("cookie", "cronclave=secret").body(());
        let call = with_origin(call.unwrap(), remote);
        assert_eq!(call.headers()["host"], "cron.example:8443");
        assert_eq!(call.headers()["cookie"], "a=1; cronclave=secret");
        assert_eq!(call.headers().get_all("cookie").iter().count(), 1);
    }
}
