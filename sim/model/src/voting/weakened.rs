//! The real rules with one bug each. The search has to find every one of them.

use std::collections::BTreeSet;

use cronclave_consensus::id::NodeId;
use cronclave_consensus::quorum;
use cronclave_consensus::raft::{PeerLogState, Promise, Reach, Trust, Waiting, rules};

use super::rules::{Outlook, Peers, REAL, RuleTable};

/// The longest log is chosen among the servers that are not in doubt.
pub(super) const CUT_LOGS_IGNORED: RuleTable = RuleTable {
    outlook: |me, own, peers| {
        let mut peers = peers.clone();
        let in_doubt = peers.values_mut().filter(|it| it.trust == Trust::InDoubt);
        in_doubt.for_each(|it| it.reach = Reach::Empty);
        rules::outlook(me, own, &peers)
    },
    ..REAL
};

/// A learner compares logs as every other server does.
pub(super) const NO_LEARNER_VOTE: RuleTable =
    RuleTable { is_promoted_by: |_, _, _, _| false, ..REAL };

/// A server in doubt counts as removed even if no remaining voter has that entry.
pub(super) const UNHEARD_REMOVAL_COUNTS: RuleTable = RuleTable {
    outlook: |me, own, peers| {
        let latest = peers.values().chain([own]).filter_map(|it| it.membership.as_ref()).max();
        match latest.is_some_and(|it| it.halves.iter().any(|half| half.contains(&me))) {
            true => rules::outlook(me, own, peers),
            false => Err(Waiting::Leader),
        }
    },
    ..REAL
};

/// A server in doubt waits for an election if the others are a quorum of the latest membership,
/// even if their candidates count by another one.
pub(super) const ANY_ELECTION_AWAITED: RuleTable =
    RuleTable { outlook: await_any_election, ..REAL };

fn await_any_election(me: NodeId, own: &PeerLogState, peers: &Peers) -> Outlook {
    let least = rules::outlook(me, own, peers)?;
    let halves = &rules::latest_voters(own, peers).ok_or(Waiting::Leader)?.halves;
    let is_sure = |id: &&NodeId| peers.get(id).is_some_and(|it| it.trust == Trust::Sure);
    let is_quorum = |half: &BTreeSet<NodeId>| {
        quorum::is_reached(half.iter().filter(is_sure).count(), half.len())
    };
    let campaigns = |id: &NodeId| {
        peers[id].membership.iter().flat_map(|it| &it.halves).any(|half| half.contains(id))
    };
    match halves.iter().all(is_quorum) && halves.iter().flatten().filter(is_sure).any(campaigns) {
        true => Err(Waiting::Election),
        false => Ok(least),
    }
}

/// The log of a learner that is being promoted counts like that of a voter.
pub(super) const LEARNERS_LOG_COUNTS: RuleTable = RuleTable {
    outlook: |me, own, peers| {
        let least = rules::outlook(me, own, peers)?;
        let halves = &rules::latest_voters(own, peers).ok_or(Waiting::Leader)?.halves;
        let voters = halves.iter().flatten().filter_map(|id| peers.get(id));
        Ok(voters.map(|it| it.reach).fold(least, Reach::max))
    },
    ..REAL
};

/// Only the latest voters count, even if none of them has the entry that makes them voters.
pub(super) const OLD_VOTERS_IGNORED: RuleTable = RuleTable {
    outlook: |me, own, peers| {
        let membership = rules::latest_voters(own, peers).cloned();
        rules::outlook(me, &PeerLogState { membership, ..own.clone() }, peers)
    },
    ..REAL
};

/// Every cut causes a doubt, also that of a server that has never stored anything.
pub(super) const FRESH_LOG_DOUBTED: RuleTable =
    RuleTable { is_doubted_after_cut: |_| true, ..REAL };

/// A doubt ends although the leader counts on an entry that the server has lost.
pub(super) const ACKNOWLEDGEMENTS_IGNORED: RuleTable = RuleTable {
    is_caught_up: |term, _, commit, holds| rules::is_caught_up(term, None, commit, holds),
    ..REAL
};

/// A doubt ends before the leader has committed an entry of its own term.
pub(super) const EARLIER_COMMIT_SUFFICES: RuleTable = RuleTable {
    is_caught_up: |_, prev, commit, holds| rules::is_caught_up(commit.0, prev, commit, holds),
    ..REAL
};

/// A server in doubt does not wait for voters that do not answer.
pub(super) const SILENT_VOTERS_IGNORED: RuleTable = RuleTable {
    outlook: |me, own, peers| match rules::outlook(me, own, peers) {
        Err(Waiting::Voters(_)) => Ok(peers.values().map(|it| it.reach).max().unwrap_or_default()),
        outlook @ (Ok(_) | Err(Waiting::Leader | Waiting::Election)) => outlook,
    },
    ..REAL
};

/// A voter takes itself for a learner, and so votes for a shorter log.
pub(super) const ANY_SERVER_IGNORES_ITS_LOG: RuleTable = RuleTable {
    is_promoted_by: |_, own, candidate, last| {
        rules::is_promoted_by(NodeId(0), own, candidate, last)
    },
    ..REAL
};

/// An older copy is recognized only by its term.
pub(super) const ONLY_TERMS_COMPARED: RuleTable = RuleTable {
    breaks: |position, promise| position.breaks(&Promise { upto: None, ..*promise }),
    ..REAL
};

/// An older copy is recognized only by its log.
pub(super) const ONLY_LOGS_COMPARED: RuleTable = RuleTable {
    breaks: |position, promise| position.breaks(&Promise { term: position.term, ..*promise }),
    ..REAL
};
