//! The checker `halts`: a node halts or panics only because of a fault of its machine, and no peer
//! sends invalid messages.

use std::collections::BTreeSet;

use cronclave_core::consensus::Inadmissible;
use cronclave_core::id::NodeId;
use cronclave_core::node::io::Event;

use crate::check::exemptions::Exemption;
use crate::check::setup::Setup;
use crate::check::violations::{Count, Judge, Verdict};

#[derive(Debug)]
pub(crate) struct Halts {
    count: Count,
    /// Number of rejected messages of peers.
    pub(crate) rejected: usize,
    /// Machines that have lost synced data. On an older copy, a server may not know its own vote.
    pub(crate) set_back: BTreeSet<usize>,
    /// Servers whose disks have damaged a snapshot on its way to a follower.
    pub(crate) damaged_senders: BTreeSet<NodeId>,
}

impl Halts {
    pub(crate) fn new() -> Self {
        let (set_back, damaged_senders) = Default::default();
        Self { count: Count::new("halts"), rejected: 0, set_back, damaged_senders }
    }

    pub(crate) fn on_boot(&mut self, judge: &mut Judge) {
        // A node that runs has not halted so far.
        self.count.check(judge, true, String::new);
    }

    pub(crate) fn on_halt(
        &mut self,
        judge: &mut Judge,
        host: usize,
        reason: &str,
        is_excused: bool,
    ) {
        self.count.check(judge, is_excused, || format!("n{} halts: {reason}", host + 1));
    }

    pub(crate) fn on_event(
        &mut self,
        judge: &mut Judge,
        setup: &Setup,
        host: usize,
        event: &Event,
    ) {
        if let Event::Rejected { peer, reason } = event {
            self.rejected += 1;
            let is_forgotten =
                self.set_back.contains(&host) && *reason == Inadmissible::ForgedOwnVote.to_string();
            let is_damaged = peer.is_some_and(|it| self.damaged_senders.contains(&it))
                && *reason == Inadmissible::DamagedSnapshot.to_string();
            self.count.check(
                judge,
                !setup.forbids_rejections
                    || Exemption::OwnVoteForgotten.allows(is_forgotten)
                    || Exemption::SnapshotDamaged.allows(is_damaged),
                || format!("n{} rejects a message of {peer:?}: {reason}", host + 1),
            );
        }
    }

    pub(crate) fn verdict(&self, judge: &Judge) -> Verdict {
        self.count.verdict(judge)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_halt_without_an_excuse_is_found() {
        let (mut judge, mut halts) = (Judge::default(), Halts::new());
        halts.on_boot(&mut judge);
        halts.on_halt(&mut judge, 1, "a sync failed", true);
        assert!(halts.verdict(&judge).is_green());
        halts.on_halt(&mut judge, 1, "a bug", false);
        assert_eq!(halts.verdict(&judge).violations, ["at 0.000000: n2 halts: a bug"]);
    }

    #[test]
    fn a_rejection_counts_as_the_run_says() {
        let rejected = Event::Rejected { peer: None, reason: "odd".to_owned() };
        let (mut judge, mut halts) = (Judge::default(), Halts::new());
        halts.on_event(&mut judge, &Setup::default(), 0, &rejected);
        assert!(halts.verdict(&judge).is_green());
        let strict = Setup { forbids_rejections: true, ..Setup::default() };
        halts.on_event(&mut judge, &strict, 0, &rejected);
        assert_eq!(halts.verdict(&judge).violations.len(), 1);
        assert_eq!(halts.rejected, 2);
    }
}
