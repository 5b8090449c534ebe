//! Answers for a node that waits for a server or for disk space before it starts: [`Waiting`].
//!
//! Without that, systemd and Kubernetes would restart it again and again.

use std::time::Duration;

use axum::http::{StatusCode, Uri, header};
use cronclave_telemetry::systemd;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::timeout;

use super::signals::Signals;
use super::sockets::{HttpServers, HttpSockets};

/// The start of a node. It answers only from the first pause on, and until it is dropped.
pub(super) struct Waiting<'a> {
    signals: &'a mut Signals,
    sockets: &'a HttpSockets,
    workers: &'a Handle,
    /// The reason of the wait for systemd, and the listeners.
    answering: Option<(watch::Sender<String>, HttpServers)>,
}

impl<'a> Waiting<'a> {
    pub(super) fn new(
        signals: &'a mut Signals,
        sockets: &'a HttpSockets,
        workers: &'a Handle,
    ) -> Self {
        Self { signals, sockets, workers, answering: None }
    }

    /// Pauses before the next attempt. Returns whether the node was told to stop.
    pub(super) async fn pause(&mut self, time: Duration, reason: String) -> bool {
        let (status, _) = self.answering.get_or_insert_with(|| {
            let (status, changes) = watch::channel(reason.clone());
            self.workers.spawn(systemd::report_waiting(changes));
            let router = axum::Router::new().fallback(answer);
            (status, HttpServers::stand_in(self.sockets, &router, self.workers))
        });
        status.send_replace(reason);
        timeout(time, self.signals.stop()).await.is_ok()
    }
}

/// The node is alive, but not ready. Callers have no token here, so only the log has the reason.
async fn answer(uri: Uri) -> impl axum::response::IntoResponse {
    let asks_more = |query: &str| query.contains("ready") || query.contains("verbose");
    let (status, body) = match uri.path() == "/health" && !uri.query().is_some_and(asks_more) {
        true => (StatusCode::OK, r#"{"status":"degraded"}"#),
        false => (
            StatusCode::SERVICE_UNAVAILABLE,
            r#"{"error":"this node waits to start: see its log","code":"no_leader"}"#,
        ),
    };
    (status, [(header::CONTENT_TYPE, "application/json"), (header::CONNECTION, "close")], body)
}
