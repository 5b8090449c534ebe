//! Remembers how many more servers the cluster says that it can lose. A plan takes that at its
//! word: `lose-spare` kills as many, and expects the other healthy ones to work.

use std::time::Duration;

use cronclave_core::node::problems::Voters;
use cronclave_core::node::request::NodeStatus;
use cronclave_core::time::Mono;

use super::stopwatches::Stopwatches;
use super::view::View;

/// How long a status has to say the same before it is relied on.
const SAID_FOR: Duration = Duration::from_secs(12);

/// The claims of servers about the failure tolerance.
#[derive(Debug, Default)]
pub(crate) struct Tolerance {
    /// The claim of each server that names a leader.
    claims: Stopwatches<(usize, Claim)>,
}

/// The number of servers that may be lost, and the machines of the healthy ones.
type Claim = (usize, Vec<usize>);

/// Returns the machines of the voters that a status counts as healthy.
pub(super) fn counted_by(view: &View<'_>, status: &NodeStatus) -> Vec<usize> {
    let (silent, unable) = (&status.observed.silent, &status.observed.unable);
    let healthy = status.voters.iter().filter(|it| !silent.contains(it) && !unable.contains(it));
    healthy.filter_map(|name| view.machines().position(|it| it.config.name == *name)).collect()
}

impl Tolerance {
    /// Records the statuses that the operator has read in one round.
    pub(super) fn note_claims<'a>(
        &mut self,
        view: &View<'_>,
        statuses: impl Iterator<Item = (usize, &'a NodeStatus)>,
    ) {
        let claims = statuses.filter(|it| it.1.leader.is_some()).filter_map(|(host, status)| {
            Some((host, (Voters::of(status).spare()?, counted_by(view, status))))
        });
        self.claims.run_only(view.now, claims.collect());
    }

    /// Returns the highest claim that has lasted long enough.
    pub(crate) fn highest_claim(&self, view: &View<'_>) -> Option<Claim> {
        let lasts = |since: Mono| since.max(view.facts.changed) + SAID_FOR <= view.now;
        let lasting = self.claims.running().filter(|(_, since)| lasts(*since));
        lasting.map(|((_, claim), _)| claim.clone()).max()
    }
}
