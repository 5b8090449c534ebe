//! Takes "can lose N more servers" at its word: when a server has said so for a while, a plan may
//! kill any N, and expect the other healthy ones to work.

use std::collections::BTreeMap;
use std::time::Duration;

use cronclave_core::node::problems::Voters;
use cronclave_core::node::request::NodeStatus;
use cronclave_core::time::Mono;

use super::Sim;
use crate::plan::{Action, Target};

/// How long a status has to say the same before it is relied on.
const SAID_FOR: Duration = Duration::from_secs(12);

/// What servers say about the failure tolerance.
#[derive(Debug, Default)]
pub(super) struct Tolerance {
    /// The claim of each server that names a leader, and since when it makes it.
    claims: BTreeMap<usize, (Claim, Mono)>,
    /// The healthy servers that were left by the last `lose-spare`.
    pub(super) survivors: Vec<Target>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Claim {
    spare: usize,
    healthy: Vec<usize>,
}

impl Sim {
    /// Returns the machines of the voters that a status counts as healthy.
    pub(super) fn counted_by(&self, status: &NodeStatus) -> Vec<usize> {
        let (silent, unable) = (&status.observed.silent, &status.observed.unable);
        let healthy =
            status.voters.iter().filter(|it| !silent.contains(it) && !unable.contains(it));
        healthy
            .filter_map(|name| self.machines.iter().position(|it| it.config.name == *name))
            .collect()
    }

    /// Records the statuses that the operator has read in one round.
    pub(super) fn note_claims<'a>(
        &mut self,
        statuses: impl Iterator<Item = (usize, &'a NodeStatus)>,
    ) {
        let before = std::mem::take(&mut self.tolerance.claims);
        for (host, status) in statuses.filter(|(_, status)| status.leader.is_some()) {
            let Some(spare) = Voters::of(status).spare() else { continue };
            let claim = Claim { spare, healthy: self.counted_by(status) };
            let since = before.get(&host).filter(|it| it.0 == claim).map_or(self.now, |it| it.1);
            self.tolerance.claims.insert(host, (claim, since));
        }
    }

    /// Kills as many healthy servers as the highest lasting claim allows.
    pub(super) fn lose_spare(&mut self) {
        let lasts = |since: Mono| since.max(self.failover.changed) + SAID_FOR <= self.now;
        let lasting = self.tolerance.claims.values().filter(|(_, since)| lasts(*since));
        let highest = lasting.map(|(claim, _)| claim.clone()).max();
        self.tolerance.survivors.clear();
        let Some(Claim { spare, mut healthy }) = highest else { return };
        for _ in 0..spare {
            let host = healthy.remove(self.draws.crash.index(healthy.len()));
            let kill = Action::Kill(Target::Host(host));
            self.note_step(&kill);
            self.act(&kill);
        }
        self.tolerance.survivors = healthy.into_iter().map(Target::Host).collect();
    }
}
