//! Reports to systemd that the node has started, its status, and that it still answers: [`report`].
//!
//! A unit with `Type=notify` counts as started as soon as the node answers. With `WatchdogSec`,
//! systemd restarts the node if it no longer answers.

use std::time::Duration;

use cronclave_core::node::problems::{Problem, Voters};
use cronclave_core::node::request::NodeStatus;
use cronclave_formats::wording::{counted, servers_answer};
use sd_notify::NotifyState;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::{Observed, members, problems, status};

/// Time between two reports, unless the watchdog needs shorter ones.
const INTERVAL: Duration = Duration::from_secs(10);

/// Reports the status of `node` to systemd for ever. Returns at once if there is no systemd.
pub async fn report(Observed { node, resources, .. }: Observed) {
    if std::env::var_os("NOTIFY_SOCKET").is_none() {
        return;
    }
    loop {
        if let (Some(status), Some(members)) = (status(&node).await, members(&node).await) {
            let found = problems(&node, &status, &members, &resources).await;
            let text = status_text(&status, &found);
            let stage = if status.is_stopping { NotifyState::Stopping } else { NotifyState::Ready };
            notify(stage, &text);
        }
        sleep(interval()).await;
    }
}

/// Reports a node that waits before it can start, with the reason, until the sender is dropped.
pub async fn report_waiting(mut reason: watch::Receiver<String>) {
    loop {
        // A line break would begin another variable.
        notify(NotifyState::Ready, &reason.borrow_and_update().replace('\n', " "));
        if let Ok(Err(_)) = timeout(interval(), reason.changed()).await {
            return;
        }
    }
}

fn notify(stage: NotifyState<'_>, status: &str) {
    if let Err(error) =
        sd_notify::notify(&[stage, NotifyState::Status(status), NotifyState::Watchdog])
    {
        tracing::debug!(%error, "cannot notify systemd");
    }
}

fn interval() -> Duration {
    // A third of the limit, so that a late report does not get a working node restarted.
    let watch = sd_notify::watchdog_enabled().map(|limit| limit / 3);
    watch.map_or(INTERVAL, |watch| watch.min(INTERVAL))
}

/// Describes the status of the node briefly.
fn status_text(status: &NodeStatus, problems: &[Problem]) -> String {
    if status.is_stopping {
        return format!("stops when {} ended", counted(status.running, "run has", "runs have"));
    }
    let leader = match (&status.leader, &status.waiting_for) {
        (Some(_), _) if status.is_leader => "leader".to_owned(),
        (Some(leader), _) => format!("leader: {leader}"),
        (None, Some(missing)) => format!("no leader: {missing}"),
        (None, None) => "no leader".to_owned(),
    };
    let servers = match Voters::of(status) {
        Voters { all: 0, .. } => String::new(),
        Voters { all, alive, .. } => format!("; {}", servers_answer(alive, all)),
    };
    // The line has space for the most severe problem. A missing leader is already in it.
    let worst = problems.first().filter(|_| status.leader.is_some());
    let worst = worst.map(|problem| format!("; {}", problem.text)).unwrap_or_default();
    format!("{leader}{servers}; {}{worst}", counted(status.running, "active run", "active runs"))
}
