//! Lets a simulation skip time in which only heartbeats and gossip would be exchanged.
//!
//! The skipped time passes for the cluster's clock and for all deadlines of runs. It does not pass
//! for Raft, gossip and sessions, because the node's monotonic clock stands still.

use std::time::Duration;

use super::{Fresh, Lead};
use crate::time::Mono;

impl Lead {
    /// Returns when the leader has to decide about a run next.
    pub(in crate::node) fn next_dispatch(&self) -> Option<Mono> {
        self.leading.as_ref()?.dispatch_at
    }

    /// Lets time pass for jobs and runs alone.
    pub(in crate::node) fn skip(&mut self, by: Duration) {
        self.skipped = self.skipped.saturating_add(by);
        self.clock.skip(by);
        if let Some(leading) = &mut self.leading {
            leading.dispatch_at = leading.dispatch_at.map(|at| at - by);
            leading.wake = leading.wake.into_iter().chain(leading.dispatch_at).min();
            if let Fresh::Yes(leader) = &mut leading.stage {
                leader.skip_renewals(by);
            }
        }
    }
}
