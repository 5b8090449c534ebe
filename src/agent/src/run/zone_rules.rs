//! Offers the time zone rules of this machine to the cluster: at the start, daily, and on SIGHUP.
//! The replicated state decides whether it takes them.

use std::sync::Arc;
use std::time::Duration;

use cronclave_core::history::audit_entry::Author;
use cronclave_core::id::NodeName;
use cronclave_core::node::request::{Consistency, Reply, Request, RequestError, Write};
use cronclave_core::schedule::{Replaces, ZoneUpdate};
use cronclave_core::state::command_result::Applied;
use cronclave_formats::zoneinfo;
use cronclave_handle::client::{Backend, Client};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::sleep;

/// Interval at which the machine's rules are read.
const READ_EVERY: Duration = Duration::from_secs(86_400);

/// Pause between two offers while the cluster cannot take any, as without a leader.
const RETRY_AFTER: Duration = Duration::from_secs(2);

/// Returns the newest rules of this machine, whose server is `node`.
pub(super) fn newest(node: &NodeName) -> Arc<ZoneUpdate> {
    let newest = zoneinfo::newest();
    for warning in &newest.warnings {
        tracing::warn!("{warning}");
    }
    let source = match &newest.folder {
        Some(folder) => format!("{} on {node}", folder.display()),
        None => format!("Cronclave {} on {node}", env!("CARGO_PKG_VERSION")),
    };
    Arc::new(ZoneUpdate::new(newest.rules, source, Replaces::Older))
}

/// Offers `first`, and from then on what the machine has.
pub(super) async fn keep_offering(client: Client, node: NodeName, first: Arc<ZoneUpdate>) {
    let Ok(mut hangup) = signal(SignalKind::hangup()) else { return };
    let mut update = first;
    loop {
        let offer_and_wait = async {
            while !offer(&client, &update).await {
                sleep(RETRY_AFTER).await;
            }
        };
        tokio::select! {
            () = async { offer_and_wait.await; std::future::pending().await } => {}
            () = sleep(READ_EVERY) => {}
            _ = hangup.recv() => {}
        }
        let node = node.clone();
        update = tokio::task::spawn_blocking(move || newest(&node)).await.unwrap_or(update);
    }
}

/// Returns whether the offer is settled: the cluster has these rules, or will never take them.
async fn offer(client: &Client, update: &Arc<ZoneUpdate>) -> bool {
    let Reply::View(view) = client.request(Request::Read(Consistency::Stale)).await else {
        return false;
    };
    if !view.state.wants_zone_rules(update) || view.state.cluster().is_none() {
        return !view.state.zones().accepts(update);
    }
    let write = Write::ZoneRules(Arc::clone(update));
    let reply = client.request(Request::WriteBy(Arc::new(Author::default()), write)).await;
    let version = update.rules.version();
    if let Reply::Failed(RequestError::Invalid(error)) = &reply {
        tracing::warn!(version, error, "the cluster rejects the time zone rules of this machine");
        return true;
    }
    let Reply::Written(applied) = reply else { return false };
    if *applied == Applied::SettingsChanged {
        tracing::info!(version, source = update.source, "the cluster has new time zone rules");
    }
    true
}
