//! The times in which a cluster had no leader that could work: [`Outages`].

use std::collections::BTreeSet;
use std::sync::Arc;

use cronclave_core::id::NodeId;
use serde::Serialize;

use crate::cluster::Sim;

/// Measures outages after the first election, in microseconds. One begins with its fault, not when
/// the servers notice it.
#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Outages {
    /// The longest time for which there was a quorum, but no leader that had one.
    pub(super) failover: u64,
    /// The total time without a quorum.
    pub(super) no_quorum: u64,
    /// The voters of the last leader.
    #[serde(skip)]
    voters: Option<Arc<BTreeSet<NodeId>>>,
    #[serde(skip)]
    state: State,
    #[serde(skip)]
    until: u64,
}

#[derive(Clone, Copy, Debug, Default)]
enum State {
    #[default]
    Working,
    Electing {
        since: u64,
    },
    NoQuorum,
}

impl Outages {
    /// Adds the time up to `now`, and notes the state of the cluster of `machines` from then on.
    pub(super) fn note(&mut self, now: u64, sim: &Sim, machines: usize) {
        let passed = now - std::mem::replace(&mut self.until, now);
        let since = match self.state {
            State::Working => now,
            State::Electing { since } => since,
            State::NoQuorum => {
                self.no_quorum += passed;
                now
            }
        };
        self.failover = self.failover.max(now - since);
        let leader = sim.acting_leader().map(|(host, _)| host);
        if let Some(voters) = leader.and_then(|host| sim.known_voters(host)) {
            self.voters = Some(voters);
        }
        let Some(voters) = &self.voters else { return };
        self.state = if leader.is_some_and(|host| sim.reaches_quorum(host, voters)) {
            State::Working
        } else if (0..machines).any(|host| sim.reaches_quorum(host, voters)) {
            State::Electing { since }
        } else {
            State::NoQuorum
        };
    }
}
