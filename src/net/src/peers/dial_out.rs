//! The sessions of an agent that only dials out, all in one tunnel: [`DialOut`].

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use cronclave_core::node::io::{ANY_SERVER, DialId};

use super::session::{Greeted, greet};
use super::{NetEvent, Shared, lock, within};
use crate::tunnel::{Channel, DialError, Dialer, Tunnel, read_text, write_text};

/// Timeout for a session to begin in an open tunnel. The way may be long.
const GREETING_TIMEOUT: Duration = Duration::from_secs(6);

/// The same warning is logged once in this time.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// Number of different warnings in that time.
const WARNINGS_MAX: usize = 16;

/// A session that ends sooner was probably refused.
const BRIEF: Duration = Duration::from_secs(3);

/// Number of brief sessions in a row whose beginning is logged.
const BRIEF_LOGGED: u32 = 3;

#[derive(Debug)]
pub(super) struct DialOut {
    dialer: Arc<Dialer>,
    /// The tunnel, and the address to which it was opened.
    current: Mutex<Option<(Arc<Tunnel>, SocketAddr)>>,
    /// Recent warnings, and when they were logged.
    warned: Mutex<BTreeMap<String, Instant>>,
    brief_sessions: AtomicU32,
}

impl DialOut {
    pub(super) fn new(dialer: Arc<Dialer>) -> Self {
        let (current, warned) = Default::default();
        Self { dialer, current, warned, brief_sessions: AtomicU32::new(0) }
    }

    /// Opens a session and runs it, or reports why that has failed.
    pub(super) async fn dial(&self, shared: &Shared, dial: DialId, address: &str) {
        let ended = match address {
            ANY_SERVER => self.enter(shared, dial).await,
            _ => self.relay(shared, dial, address).await,
        };
        if let Err(reason) = ended {
            shared.report(NetEvent::ConnectFailed { dial, reason }).await;
        }
    }

    /// Ends the tunnel.
    pub(super) fn hang_up(&self) {
        if let Some((tunnel, _)) = lock(&self.current).take() {
            tunnel.close();
        }
    }

    /// Opens a new tunnel, and runs the session with the server that answers.
    async fn enter(&self, shared: &Shared, dial: DialId) -> Result<(), String> {
        self.hang_up();
        let talk = |stream| async move {
            within(GREETING_TIMEOUT, begin(shared, stream)).await.map_err(DialError::from)
        };
        let reached = self.dialer.reach(talk).await.map_err(|reasons| {
            reasons.iter().for_each(|reason| self.warn(format!("cannot connect to {reason}")));
            DialError::join(&reasons)
        })?;
        if shared.has_stopped() {
            return Ok(());
        }
        let (tunnel, greeted, way) = (Arc::new(reached.tunnel), reached.answer, reached.way);
        *lock(&self.current) = Some((Arc::clone(&tunnel), reached.remote));
        if self.brief_sessions.fetch_add(1, Ordering::Relaxed) < BRIEF_LOGGED {
            let server = greeted.identity.as_ref().map(|it| tracing::field::display(&it.name));
            tracing::info!(server, "connected to {way}");
        }
        let begun = Instant::now();
        let reason = shared.serve(reached.remote, Some(dial), greeted).await;
        if begun.elapsed() >= BRIEF {
            self.brief_sessions.store(0, Ordering::Relaxed);
        }
        if let Some(reason) = reason.filter(|_| !shared.has_stopped()) {
            self.warn(format!("the connection to {way} has ended: {}", tunnel.explain(reason)));
        }
        Ok(())
    }

    /// Runs a session with the server at `address`, through the open tunnel.
    async fn relay(&self, shared: &Shared, dial: DialId, address: &str) -> Result<(), String> {
        let (tunnel, remote) = lock(&self.current).clone().ok_or("there is no connection")?;
        let mut stream = tunnel.open().await?;
        let greeted = within(GREETING_TIMEOUT, async {
            write_text(&mut stream, address).await.map_err(|error| error.to_string())?;
            let refusal = read_text(&mut stream).await.map_err(|error| error.to_string())?;
            if refusal.is_empty() { begin(shared, stream).await } else { Err(refusal) }
        });
        let greeted = greeted.await.inspect_err(|reason| {
            // The end of the tunnel has a warning of its own.
            if tunnel.explain(String::new()).is_empty() && !shared.has_stopped() {
                self.warn(format!(
                    "cannot reach the server at {address} through another: {reason}"
                ));
            }
        })?;
        shared.serve(address.parse().unwrap_or(remote), Some(dial), greeted).await;
        Ok(())
    }

    fn warn(&self, text: String) {
        let mut warned = lock(&self.warned);
        warned.retain(|_, at| at.elapsed() < WARNING_INTERVAL);
        if warned.contains_key(&text) || warned.len() >= WARNINGS_MAX {
            return tracing::debug!("{text}");
        }
        tracing::warn!("{text}");
        warned.insert(text, Instant::now());
    }
}

async fn begin(shared: &Shared, stream: Channel) -> Result<Greeted, String> {
    let (wire, identity) = shared.trust.dial_tunneled(stream).await?;
    greet(wire, identity).await
}
