//! The time that an execution gets between SIGTERM and SIGKILL: [`Grace`].

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use cronclave_jobs::executors::{Executor, kill_grace};
use cronclave_process::boot_clock;
use cronclave_scheduler::dispatch::launch::LaunchSpec;
use tokio::sync::watch;
use tokio::time::sleep;

use super::leases::HeldLease;

/// How long a process may take to end after it was asked to, before it is killed, unless its job
/// sets `kill_grace`. No process gets longer once its node can wait no more for its stop.
pub const KILL_GRACE: Duration = kill_grace::DEFAULT;

/// The grace period of an execution.
#[derive(Clone, Debug)]
pub(super) struct Grace {
    /// The setting `kill_grace`.
    own: Option<Duration>,
    /// Whether the node can wait no more for its stop.
    must_stop: watch::Receiver<bool>,
    /// The lease of the execution, with which each grace period ends.
    pub(super) lease: Option<Arc<HeldLease>>,
}

impl Grace {
    pub(super) fn new(
        own: Option<Duration>,
        must_stop: watch::Receiver<bool>,
        lease: Option<Arc<HeldLease>>,
    ) -> Self {
        Self { own, must_stop, lease }
    }

    /// Returns the grace period of an execution whose job sets none.
    pub(super) fn standard(&self) -> Self {
        Self { own: None, ..self.clone() }
    }

    /// Whether the job sets a grace period.
    pub(super) fn is_set(&self) -> bool {
        self.own.is_some()
    }

    pub(super) fn duration(&self) -> Duration {
        self.own.unwrap_or(KILL_GRACE)
    }

    /// Returns the length of a grace period that begins now. It ends with the lease at the latest.
    pub(super) fn left(&self) -> Duration {
        let of_lease = |it: &Arc<HeldLease>| it.get().kill_at().saturating_since(boot_clock::now());
        self.duration().min(self.lease.as_ref().map_or(Duration::MAX, of_lease))
    }

    /// Waits for the end of a grace period that begins now. The stop of the node and the end of
    /// the lease cut it short.
    pub(super) async fn pass(&self) {
        let mut must_stop = self.must_stop.clone();
        let cut_short = async {
            if must_stop.wait_for(|must_stop| *must_stop).await.is_err() {
                pending::<()>().await;
            }
            sleep(KILL_GRACE).await;
        };
        let lease_ended = async {
            match &self.lease {
                Some(lease) => lease.ended().await,
                None => pending().await,
            }
        };
        tokio::select! {
            biased;
            () = lease_ended => {}
            () = sleep(self.duration()) => {}
            () = cut_short => {}
        }
    }
}

/// Returns the setting `kill_grace` of an execution.
pub(super) fn of_job(spec: &LaunchSpec) -> Option<Duration> {
    Executor::of(&spec.executor).kill_grace(spec.config.get(kill_grace::KEY)?)
}

/// Returns after which time an execution has to be asked to end, so that it gets its `grace` on a
/// node that ends all executions after `drain`. At least half of that time is left for ending by
/// itself. `None` if the [`KILL_GRACE`] after `drain` is enough.
pub(super) fn ask_after(drain: Duration, grace: Duration) -> Option<Duration> {
    let more = grace.checked_sub(KILL_GRACE).filter(|_| drain != Duration::MAX)?;
    Some(drain - more.min(drain / 2))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stop_leaves_room_for_the_grace_period_in_its_second_half() {
        let secs = Duration::from_secs;
        assert_eq!(ask_after(secs(297), secs(90)), Some(secs(209)));
        assert_eq!(ask_after(secs(20), secs(90)), Some(secs(10)));
        assert_eq!(ask_after(secs(20), secs(1)), None);
        assert_eq!(ask_after(Duration::MAX, secs(90)), None);
    }
}
