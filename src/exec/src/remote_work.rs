//! Common parts of the ends of containers, pods and tasks, which another system runs.

use std::future::{Future, pending};
use std::pin::pin;
use std::time::Duration;

use cronclave_process::boot_clock;
use cronclave_schedule::format_go_duration;
use cronclave_scheduler::dispatch::lease::Lease;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::ending::{Ended, Ending};
use super::grace::Grace;

/// Longest sleep before a lease is read again. A sleep does not count a suspension of the machine.
const LEASE_CHECK_EVERY: Duration = Duration::from_secs(1);

impl Ending {
    fn lease(&self) -> Option<Lease> {
        self.grace.lease.as_ref().map(|lease| lease.get())
    }

    /// Returns the most whole seconds that work with a lease may need to end: half of the lease.
    pub(super) fn stop_secs_max(&self) -> Option<u64> {
        self.lease().map(|lease| lease.length().as_secs() / 2)
    }

    /// Fails with the reason if the lease allows no start any more.
    pub(super) fn check_lease(&self) -> Result<(), String> {
        self.grace.lease.as_ref().map_or(Ok(()), |lease| lease.check())
    }

    /// Waits until work that needs `stop_time` to end has to be asked, so that it is gone with its
    /// lease. Returns the reason.
    pub(super) async fn lease_runs_out(&self, stop_time: Duration) -> String {
        loop {
            let Some(lease) = self.lease() else { return pending().await };
            let early = Lease::new(lease.length(), Some(stop_time), lease.granted());
            if early.stop_at() >= lease.stop_at() {
                // The timer of the leases comes in time.
                return pending().await;
            }
            let left = early.stop_at().saturating_since(boot_clock::now());
            if left.is_zero() {
                let [length, lasts] = [early.length(), early.lasts()].map(format_go_duration);
                return format!("no leader has renewed its lease of {length} for {lasts}");
            }
            sleep(left.min(LEASE_CHECK_EVERY)).await;
        }
    }

    /// Returns the terms for work that the other system kills by itself, `stop_time` after it was
    /// asked. Nothing on this node can shorten that time.
    pub(super) fn killed_after(&self, stop_time: Duration) -> Self {
        Self { grace: Grace::new(Some(stop_time), watch::channel(false).1, None), ..self.clone() }
    }
}

/// Runs `end`, while `reading` copies what the work writes until it ends. If it has ended,
/// `reading` gets the time `limit` for the rest.
pub(super) async fn end_reading(
    end: impl Future<Output = Ended>,
    reading: impl Future,
    limit: Duration,
) -> Ended {
    let (mut end, mut reading) = (pin!(end), pin!(reading));
    let ended = tokio::select! {
        biased;
        ended = &mut end => Some(ended),
        _ = &mut reading => None,
    };
    let Some(ended) = ended else { return end.await };
    if ended.is_gone() && timeout(limit, reading).await.is_err() {
        tracing::warn!("the end of the output of a run may be missing");
    }
    ended
}
