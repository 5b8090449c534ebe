//! Reports a node to other systems: metrics for Prometheus and StatsD ([`Metrics`]), traces of runs
//! for OpenTelemetry (`traces`), and its state for systemd ([`systemd`]).

pub mod limited_resources;
mod metrics;
#[cfg(feature = "grpc")]
mod otlp;
pub mod statsd;
pub mod systemd;
#[cfg(feature = "grpc")]
pub mod traces;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use chrono::Utc;
use cronclave_base::time::Wall;
use cronclave_core::node::problems::{Known, Problem, find};
use cronclave_core::node::request::{Consistency, Member, NodeStatus, Reply, Request};
use cronclave_handle::client::{Backend, Client};
use cronclave_handle::counters::Counters;
use cronclave_handle::event_feed::Feed;
use tokio::time::timeout;

#[doc(hidden)]
pub use self::metrics::Metrics as Figures;
pub use self::metrics::{Kind, Metrics, Scope, Sources, Value};
use crate::limited_resources::LimitedResources;

/// Timeout for an answer of the node.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

/// Receivers of metrics and traces.
#[derive(Clone, Debug, Default)]
pub struct TelemetryConfig {
    /// Address that serves only `GET /metrics` and `GET /health`, without a token.
    pub addr: Option<SocketAddr>,
    /// Whether metrics are also reported under Dkron's names.
    pub has_dkron_names: bool,
    /// Servers that receive the metrics by StatsD.
    pub statsd: Vec<statsd::Target>,
    /// Address that receives the traces.
    pub traces: Option<String>,
}

/// A node with its counters and resources, as other systems learn about it.
#[derive(Clone, Debug)]
pub struct Observed {
    /// Answers questions about its state.
    pub node: Client,
    /// Its events.
    pub feed: Feed,
    /// Its counters.
    pub counters: Arc<Counters>,
    /// Its certificates and disk space, which can run out.
    pub resources: Arc<LimitedResources>,
}

impl Observed {
    /// Returns a node whose events and resources are unknown.
    fn bare(node: Client, counters: Arc<Counters>) -> Self {
        Self { node, feed: Feed::default(), counters, resources: Arc::default() }
    }
}

/// The name that [`systemd`] had in version 0.3.0.
#[doc(hidden)]
pub mod service {
    use super::{Arc, Client, Observed, systemd};

    /// Like [`systemd::report`], without the problems of certificates and of the history.
    pub async fn report(node: Client) {
        systemd::report(Observed::bare(node, Arc::default())).await;
    }
}

/// Returns the status of the node, or `None` if it does not answer.
async fn status(node: &Client) -> Option<NodeStatus> {
    match timeout(ANSWER_TIMEOUT, node.request(Request::Status)).await {
        Ok(Reply::Status(status)) => Some(*status),
        Ok(_) | Err(_) => None,
    }
}

/// Returns the problems that the node knows about.
async fn problems(
    node: &Client,
    status: &NodeStatus,
    members: &[Member],
    resources: &LimitedResources,
) -> Vec<Problem> {
    let read = node.request(Request::Read(Consistency::Stale));
    // An agent has no replicated state.
    let view = match timeout(ANSWER_TIMEOUT, read).await {
        Ok(Reply::View(view)) => Some(view),
        Ok(_) | Err(_) => None,
    };
    let state = view.as_ref().map(|view| &view.state);
    let now = Wall::from_micros(Utc::now().timestamp_micros());
    find(&Known { status, members, state, upkeep: &resources.measure(), now })
}

/// Returns the members of the cluster that the node knows.
async fn members(node: &Client) -> Option<Vec<Member>> {
    match timeout(ANSWER_TIMEOUT, node.request(Request::Members)).await {
        Ok(Reply::Members(members)) => Some(members),
        Ok(_) | Err(_) => None,
    }
}
