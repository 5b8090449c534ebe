//! Chooses the connection for each request, and follows redirects: [`Client`].
//!
//! A server may close an idle connection while a request is on its way, and the client cannot tell
//! whether that request was carried out. So:
//!
//! - A read (`GET`, `HEAD`, `OPTIONS`, `TRACE`) reuses connections. If a reused one breaks before
//!   the answer, the request is sent once more, on a new one.
//! - Any other request is never sent again, and therefore gets a new connection. Only if a host
//!   gets so many that local ports could run out, they share connections that were just in use.

use std::cell::Cell;
use std::collections::HashMap;
use std::fmt;
use std::ops::Deref;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures_util::future::BoxFuture;
use reqwest::header::LOCATION;
use reqwest::{ClientBuilder, Request, RequestBuilder, Response};
use rustls::ClientConfig;
use tokio::time::Instant;
use tower::util::MapRequestLayer;

use super::redirects::{REDIRECTS_MAX, Redirects, Route};
use super::{AGE_MAX, IDLE_MAX, builder, describe_error};

/// Number of writes to one host within a second that get a connection of their own.
pub(super) const OWN_CONNECTIONS_MAX: usize = 20;

/// How long an unused connection is kept for further writes: longer than the shortest period of a
/// job, and shorter than the keep-alive timeout of common servers, which is 2 s for gunicorn.
const WRITE_IDLE_MAX: Duration = Duration::from_millis(1_500);

/// Number of unused connections that are kept for one host: as many as jobs can have open there.
const IDLE_PER_HOST_MAX: usize = 1_024;

tokio::task_local! {
    /// Whether the current request found no idle connection.
    static HAS_CONNECTED: Cell<bool>;
}

/// An HTTP client. Requests are built with the methods of [`reqwest::Client`], and then passed to
/// [`send`](Self::send). One that is sent directly gets a new connection and follows no redirect.
#[derive(Clone)]
pub struct Client(Arc<Parts>);

struct Parts {
    builder: Box<dyn Fn() -> ClientBuilder + Send + Sync>,
    /// Opens a connection for each request.
    unpooled: reqwest::Client,
    pools: Mutex<Pools>,
}

struct Pools {
    /// The connections for reads and for writes. All are given up [`AGE_MAX`] after `opened`.
    reads: Option<reqwest::Client>,
    writes: Option<reqwest::Client>,
    opened: Instant,
    /// Number of writes to each host in the second since `counted_since`.
    counts: HashMap<String, usize>,
    counted_since: Instant,
}

/// Reason why a request has no answer. It lacks the address, which may contain a secret.
#[derive(Debug, thiserror::Error)]
#[error("{reason}")]
#[non_exhaustive]
pub struct SendError {
    reason: String,
    /// Whether the request itself is not valid, so that another attempt is of no use.
    pub is_invalid: bool,
}

impl From<reqwest::Error> for SendError {
    fn from(error: reqwest::Error) -> Self {
        Self { is_invalid: error.is_builder(), reason: describe_error(error) }
    }
}

impl From<SendError> for String {
    fn from(error: SendError) -> Self {
        error.reason
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Client")
    }
}

impl Deref for Client {
    type Target = reqwest::Client;

    fn deref(&self) -> &reqwest::Client {
        &self.0.unpooled
    }
}

impl Client {
    /// Returns a client. `adjust` adds settings of the caller, such as a timeout.
    ///
    /// # Errors
    /// If the settings cannot be used.
    pub fn new(
        tls: ClientConfig,
        adjust: impl Fn(ClientBuilder) -> ClientBuilder + Send + Sync + 'static,
    ) -> Result<Self, String> {
        let builder = Box::new(move || adjust(builder(tls.clone())));
        let (unpooled, now) = (builder().build().map_err(describe_error)?, Instant::now());
        let counts = HashMap::new();
        let pools = Pools { reads: None, writes: None, opened: now, counts, counted_since: now };
        Ok(Self(Arc::new(Parts { builder, unpooled, pools: Mutex::new(pools) })))
    }

    /// Sends a request with the default [`Redirects`].
    ///
    /// # Errors
    /// If there is no answer.
    pub async fn send(&self, request: RequestBuilder) -> Result<Response, SendError> {
        Ok(self.follow(request.build()?, Redirects::default()).await?.0)
    }

    /// Sends a request, and returns the last answer. That is a redirect if `rules` do not allow it.
    ///
    /// # Errors
    /// If there is no answer.
    pub fn follow(
        &self,
        mut request: Request,
        rules: Redirects,
    ) -> BoxFuture<'_, Result<(Response, Route), SendError>> {
        Box::pin(async move {
            let mut route = Route::default();
            for _ in 0..=REDIRECTS_MAX {
                let answer = self.exchange(&request).await?;
                let location = answer.headers().get(LOCATION);
                if !route.advance(&mut request, answer.status(), location, rules) {
                    return Ok((answer, route));
                }
            }
            let reason = format!("too many redirects: more than {REDIRECTS_MAX}");
            Err(SendError { reason, is_invalid: false })
        })
    }

    async fn exchange(&self, request: &Request) -> Result<Response, reqwest::Error> {
        let copy = || request.try_clone().expect("bodies are in memory");
        let pool = self.pool_for(request)?;
        let first = async { (pool.execute(copy()).await, HAS_CONNECTED.with(Cell::get)) };
        match HAS_CONNECTED.scope(Cell::new(false), first).await {
            (Err(error), false)
                if request.method().is_safe() && error.is_request() && !error.is_timeout() =>
            {
                self.0.unpooled.execute(copy()).await
            }
            (answer, _) => answer,
        }
    }

    fn pool_for(&self, request: &Request) -> Result<reqwest::Client, reqwest::Error> {
        let mut pools = self.0.pools.lock().unwrap_or_else(PoisonError::into_inner);
        let now = Instant::now();
        if now - pools.opened >= AGE_MAX {
            (pools.reads, pools.writes, pools.opened) = (None, None, now);
        }
        let (pool, idle) = if request.method().is_safe() {
            (&mut pools.reads, IDLE_MAX)
        } else if pools.count_write(request.url().authority(), now) > OWN_CONNECTIONS_MAX {
            (&mut pools.writes, WRITE_IDLE_MAX)
        } else {
            return Ok(self.0.unpooled.clone());
        };
        if let Some(pool) = pool {
            return Ok(pool.clone());
        }
        let new = (self.0.builder)()
            .pool_idle_timeout(idle)
            .pool_max_idle_per_host(IDLE_PER_HOST_MAX)
            .connector_layer(MapRequestLayer::new(note_connection));
        Ok(pool.insert(new.build()?).clone())
    }
}

impl Pools {
    /// Counts a write, and returns the number of those to its host in this second.
    fn count_write(&mut self, host: &str, now: Instant) -> usize {
        if now - self.counted_since >= Duration::from_secs(1) {
            (self.counts, self.counted_since) = (HashMap::new(), now);
        }
        *self.counts.entry(host.to_owned()).and_modify(|count| *count += 1).or_insert(1)
    }
}

fn note_connection<T>(destination: T) -> T {
    // It fails only outside of a request.
    let _ = HAS_CONNECTED.try_with(|it| it.set(true));
    destination
}
