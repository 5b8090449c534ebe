//! The decisions of a server whose log was cut, as pure functions, each with its argument.
//!
//! [`uncertain_tail`](super::uncertain_tail) applies them in the engine. The model in `sim/model`
//! calls the same functions.

use std::collections::{BTreeMap, BTreeSet};

use super::learner_vote::is_promoted_by;
use super::peer_log_state::{PeerLogState, Reach, Settled, Trust, Voters, Waiting};
use crate::id::{LogIndex, NodeId, Term};
use crate::quorum;

/// Returns whether a cut puts a server in doubt. A log `is_fresh` if it has no vote and no entry.
///
/// A server stores the vote of a leader before it acknowledges an entry, and a cut never removes a
/// vote. So a server with a fresh log has acknowledged nothing.
pub fn is_doubted_after_cut(is_fresh: bool) -> bool {
    !is_fresh
}

/// Returns whether a log holds everything that the leader of `term` has committed, and everything
/// that this leader believes it to hold. `prev` and `commit` are those of its last heartbeat.
///
/// Entries of earlier leaders that matter lie before the first entry that this leader committed in
/// its own term. For entries of its own term, the leader may have counted an acknowledgement that
/// the server gave before the cut. Its heartbeat shows this, since `prev` is the last entry that
/// the leader believes the server to hold.
pub fn is_caught_up(
    term: Term,
    prev: Option<(Term, LogIndex)>,
    commit: (Term, LogIndex),
    holds: &dyn Fn((Term, LogIndex)) -> bool,
) -> bool {
    commit.0 == term && holds(commit) && prev.is_none_or(holds)
}

/// Returns whether a server in doubt with this [`outlook`] may vote for a candidate whose log ends
/// at `candidate`.
///
/// If any voter still has a committed entry that the server has lost, the longest log has it too,
/// and so has every log that is at least as long.
pub fn may_vote(outlook: &Result<Reach, Waiting>, candidate: Reach) -> bool {
    outlook.as_ref().is_ok_and(|least| candidate >= *least)
}

/// Returns how the doubt of a server ends now, if it does. Its log ends at `own`.
///
/// A server that [may vote](may_vote) for its own log has all that can still be known, and from
/// then on Raft's comparison of logs is at least as strict as the doubt. A server that `has_voted`
/// in doubt may have elected a leader without the lost entries, so that leader proves nothing.
pub fn settlement(
    is_caught_up: bool,
    has_voted: bool,
    outlook: &Result<Reach, Waiting>,
    own: Reach,
) -> Option<Settled> {
    if is_caught_up && !has_voted {
        Some(Settled::ByLeader)
    } else if is_caught_up || may_vote(outlook, own) {
        Some(Settled::WithoutQuorum)
    } else {
        None
    }
}

/// Returns the shortest log that a new leader may have, if no leader can be elected without servers
/// in doubt, of which `me` is one.
///
/// A committed entry was on a majority of the voters, and any one of them may be the last that has
/// it. So every voter has to answer, and the longest of their logs counts, also if it was cut.
/// As long as a quorum of the latest voters lacks the entry that makes them voters, the change is
/// not over for them: they may have followed any voter that they know, so those count too.
/// Such a voter decides like the others, because its log may be the only one that they accept.
///
/// The exception is a learner that has not heard of its [promotion](is_promoted_by). No commit has
/// needed the end of its log. It never campaigns, so if that log counted, nobody might be elected.
///
/// # Errors
/// What `me` has to wait for, if it must not vote yet.
pub fn outlook(
    me: NodeId,
    own: &PeerLogState,
    peers: &BTreeMap<NodeId, PeerLogState>,
) -> Result<Reach, Waiting> {
    let Some(latest @ Voters { halves, .. }) = latest_voters(own, peers) else {
        return Err(Waiting::Leader);
    };
    let mut voters: BTreeSet<NodeId> = halves.iter().flatten().copied().collect();
    let report = |id: &NodeId| if *id == me { Some(own) } else { peers.get(id) };
    let has_latest = |it: &PeerLogState| it.membership.as_ref() == Some(latest);
    // Several entries can name the same voters, as when a new leader ends a change again.
    let is_behind =
        |it: &&PeerLogState| it.membership.as_ref().is_none_or(|it| it.halves != *halves);
    let is_over = halves.iter().any(|half| {
        let behind = half.iter().filter_map(report).filter(is_behind);
        !quorum::is_reached(behind.count(), half.len())
    });
    let reports = voters.iter().filter_map(report).filter(|it| is_over || is_behind(it));
    let known = reports.filter_map(|it| it.membership.as_ref()).max();
    // If they have lost their whole logs, only the other peers show who was a voter.
    let earlier = peers.values().filter_map(|it| it.membership.as_ref()).filter(|it| *it < latest);
    match known.or_else(|| earlier.max()) {
        Some(known) => voters.extend(known.halves.iter().flatten()),
        None => {
            // Each log with that entry has all before it. A longer one may be that of a learner.
            let holders = peers.iter().filter(|(_, it)| has_latest(it));
            voters.extend(holders.min_by_key(|(_, it)| it.reach).map(|(id, _)| id));
        }
    }
    if !voters.contains(&me) {
        return Err(Waiting::Leader);
    }
    let is_silent = |id: &NodeId| *id != me && !peers.contains_key(id);
    let silent: BTreeSet<NodeId> = voters.iter().copied().filter(is_silent).collect();
    if !silent.is_empty() {
        return Err(Waiting::Voters(silent));
    }
    let is_sure = |id: &&NodeId| {
        **id != me && peers.get(id).is_some_and(|log_state| log_state.trust == Trust::Sure)
    };
    let is_quorum = |half: &BTreeSet<NodeId>| {
        quorum::is_reached(half.iter().filter(is_sure).count(), half.len())
    };
    let someone_wins = voters.iter().filter(is_sure).any(|id| can_win(*id, peers));
    let is_learner = |id: NodeId, peer: &PeerLogState| {
        let mut promoters = peers.values().chain([own]).filter(|it| has_latest(it));
        peer.reach != Reach::Growing && promoters.any(|it| is_promoted_by(id, peer, it, it.reach))
    };
    let others = peers.iter().filter(|(id, _)| **id != me && voters.contains(id));
    let reaches = others.filter(|(id, peer)| !is_learner(**id, peer)).map(|(_, it)| it.reach);
    match reaches.max().unwrap_or_default() {
        Reach::Growing => Err(Waiting::Leader),
        Reach::Empty | Reach::Upto(..) if halves.iter().all(is_quorum) && someone_wins => {
            Err(Waiting::Election)
        }
        least @ (Reach::Empty | Reach::Upto(..)) => Ok(least),
    }
}

/// Returns the latest membership that a server or its peers know.
///
/// The entries that the server has lost may include the last change of the voters, so those of the
/// peers count too. A membership that none of its own voters has does not count: a leader that
/// removes itself can crash before they have that entry, and they still need its vote then.
pub fn latest_voters<'a>(
    own: &'a PeerLogState,
    peers: &'a BTreeMap<NodeId, PeerLogState>,
) -> Option<&'a Voters> {
    let known = peers.values().chain([own]).filter_map(|log_state| log_state.membership.as_ref());
    let is_unheard_of = |it: &Voters| {
        let lacks_it = |peer: &PeerLogState| peer.membership.as_ref() < Some(it);
        it.halves.iter().flatten().all(|id| peers.get(id).is_some_and(lacks_it))
    };
    let known = known.filter(|it| !is_unheard_of(it));
    known.filter(|known| known.halves.iter().all(|half| !half.is_empty())).max()
}

/// Returns whether the peers that are not in doubt can elect `candidate`. It counts votes by the
/// membership in its own log, which may be an older one, and does not campaign without being in it.
fn can_win(candidate: NodeId, peers: &BTreeMap<NodeId, PeerLogState>) -> bool {
    let Some(PeerLogState { membership: Some(known), reach, .. }) = peers.get(&candidate) else {
        return false;
    };
    let grants = |id: &&NodeId| {
        peers.get(id).is_some_and(|it| it.trust == Trust::Sure && it.reach <= *reach)
    };
    let agrees = |half: &BTreeSet<NodeId>| {
        quorum::is_reached(half.iter().filter(grants).count(), half.len())
    };
    known.halves.iter().any(|half| half.contains(&candidate)) && known.halves.iter().all(agrees)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log_state(trust: Trust, voters: &[&[u64]]) -> PeerLogState {
        let half = |ids: &&[u64]| ids.iter().map(|id| NodeId(*id)).collect();
        let halves: Vec<BTreeSet<NodeId>> = voters.iter().map(half).collect();
        let index = LogIndex(halves.iter().map(|half| half.len() as u64).sum());
        let membership = (!halves.is_empty()).then_some(Voters { term: Term(1), index, halves });
        PeerLogState { trust, membership, reach: Reach::Empty }
    }

    fn look(own: &[&[u64]], peers: &[(u64, Trust, &[&[u64]])]) -> Result<Reach, Waiting> {
        let peers =
            peers.iter().map(|(id, trust, voters)| (NodeId(*id), log_state(*trust, voters)));
        outlook(NodeId(1), &log_state(InDoubt, own), &peers.collect())
    }

    use Trust::{InDoubt, Sure};

    const ANY: Result<Reach, Waiting> = Ok(Reach::Empty);

    const ABC: &[&[u64]] = &[&[1, 2, 3]];

    #[test]
    fn a_single_voter_waits_for_nobody() {
        assert_eq!(look(&[&[1]], &[]), ANY);
    }

    #[test]
    fn every_voter_has_to_answer() {
        let silent = Waiting::Voters(BTreeSet::from([NodeId(3)]));
        assert_eq!(look(ABC, &[(2, InDoubt, ABC)]), Err(silent));
    }

    #[test]
    fn a_quorum_without_doubt_elects_first() {
        assert_eq!(look(ABC, &[(2, Sure, ABC), (3, Sure, ABC)]), Err(Waiting::Election));
        assert_eq!(look(ABC, &[(2, Sure, ABC), (3, InDoubt, ABC)]), ANY);
    }

    #[test]
    fn both_halves_of_a_joint_membership_need_their_quorum() {
        let joint: &[&[u64]] = &[&[1, 2, 3], &[1, 4, 5]];
        let (b, c) = ((2, Sure, joint), (3, Sure, joint));
        assert_eq!(
            look(joint, &[b, c, (4, Sure, joint), (5, Sure, joint)]),
            Err(Waiting::Election)
        );
        assert_eq!(look(joint, &[b, c, (4, Sure, joint), (5, InDoubt, joint)]), ANY);
    }

    #[test]
    fn a_later_membership_of_a_peer_counts() {
        let later: &[&[u64]] = &[&[1, 2, 3, 4, 5]];
        let silent = Waiting::Voters(BTreeSet::from([NodeId(4), NodeId(5)]));
        assert_eq!(look(ABC, &[(2, InDoubt, ABC), (3, Sure, later)]), Err(silent));
        assert_eq!(look(ABC, &[(2, Sure, &[&[2, 3, 4, 5]])]), Err(Waiting::Leader));
    }

    #[test]
    fn a_removal_counts_only_if_a_remaining_voter_may_have_it() {
        let mut removed = log_state(InDoubt, &[&[2]]);
        removed.membership.as_mut().unwrap().index = LogIndex(9);
        let look = |other| outlook(NodeId(1), &removed, &BTreeMap::from([(NodeId(2), other)]));
        assert_eq!(look(log_state(Sure, &[&[1, 2], &[2]])), ANY);
        assert_eq!(look(PeerLogState { trust: Sure, ..removed.clone() }), Err(Waiting::Leader));
        assert_eq!(outlook(NodeId(1), &removed, &BTreeMap::new()), Err(Waiting::Leader));
    }

    #[test]
    fn the_old_voters_count_until_a_remaining_one_has_the_end_of_the_change() {
        let end = Reach::Upto(Term(1), LogIndex(9));
        let mut removed = PeerLogState { reach: end, ..log_state(Sure, &[&[1, 2]]) };
        removed.membership.as_mut().unwrap().index = LogIndex(9);
        let look = |before, other| {
            let peers = [(NodeId(2), other), (NodeId(3), removed.clone())];
            outlook(NodeId(1), &log_state(InDoubt, before), &peers.into())
        };
        assert_eq!(look(ABC, log_state(InDoubt, ABC)), Ok(end));
        assert_eq!(look(&[], log_state(InDoubt, &[])), Ok(end));
        // Server 3 was a learner by the earlier membership, which only server 4 still has.
        let before = log_state(Sure, &[&[1, 2, 4]]);
        let peers = [(2, log_state(InDoubt, &[])), (3, removed.clone()), (4, before)];
        let peers = peers.map(|(id, it)| (NodeId(id), it)).into();
        assert_eq!(outlook(NodeId(1), &log_state(InDoubt, &[]), &peers), ANY);
        let four: &[&[u64]] = &[&[1, 2, 3, 4]];
        let silent = Waiting::Voters(BTreeSet::from([NodeId(4)]));
        assert_eq!(look(four, log_state(InDoubt, four)), Err(silent));
        assert_eq!(look(four, removed.clone()), Ok(end), "server 4 is no longer awaited");
    }

    #[test]
    fn the_old_voters_count_while_a_quorum_of_the_remaining_ones_lacks_the_end_of_the_change() {
        let joint = log_state(InDoubt, &[&[1, 2, 3, 4], &[1, 2, 3]]);
        let mut ended = log_state(InDoubt, ABC);
        ended.membership.as_mut().unwrap().index = LogIndex(9);
        let look = |third: &PeerLogState| {
            let peers = [(NodeId(2), ended.clone()), (NodeId(3), third.clone())];
            outlook(NodeId(1), &joint, &peers.into())
        };
        assert_eq!(look(&joint), Err(Waiting::Voters(BTreeSet::from([NodeId(4)]))));
        assert_eq!(look(&ended), ANY);
    }

    #[test]
    fn an_old_voter_decides_as_long_as_its_log_counts() {
        let joint: &[&[u64]] = &[&[1, 2, 3, 4], &[2, 3, 4]];
        let mut ended = log_state(InDoubt, &[&[2, 3, 4]]);
        ended.membership.as_mut().unwrap().index = LogIndex(9);
        let look = |third: PeerLogState| {
            let peers = [(2, ended.clone()), (3, third), (4, log_state(Sure, joint))];
            let peers = peers.map(|(id, it)| (NodeId(id), it)).into();
            outlook(NodeId(1), &log_state(InDoubt, joint), &peers)
        };
        assert_eq!(look(log_state(Sure, joint)), ANY);
        assert_eq!(look(ended.clone()), Err(Waiting::Leader));
    }

    #[test]
    fn those_who_never_had_an_entry_elect_nobody() {
        assert_eq!(look(ABC, &[(2, Sure, &[]), (3, Sure, &[])]), ANY);
        assert_eq!(look(ABC, &[(2, Sure, &[]), (3, Sure, ABC)]), Err(Waiting::Election));
        assert_eq!(look(&[], &[(2, Sure, &[])]), Err(Waiting::Leader));
    }

    #[test]
    fn a_candidate_needs_the_voters_that_it_knows_and_a_log_that_they_accept() {
        let at = |index, trust, voters| {
            let mut it = log_state(trust, voters);
            it.membership.as_mut().unwrap().index = LogIndex(index);
            PeerLogState { reach: Reach::Upto(Term(1), LogIndex(index)), ..it }
        };
        let look = |own, b, c| {
            let peers = [(NodeId(2), at(2, Sure, b)), (NodeId(3), at(1, Sure, c))];
            outlook(NodeId(1), &at(3, InDoubt, own), &peers.into())
        };
        let joint: &[&[u64]] = &[&[1, 2], &[1, 2, 3]];
        let least = Ok(Reach::Upto(Term(1), LogIndex(2)));
        assert_eq!(look(ABC, joint, &[&[1, 2]]), least);
        assert_eq!(look(ABC, joint, ABC), least);
        assert_eq!(look(ABC, ABC, joint), Err(Waiting::Election));
    }

    #[test]
    fn the_log_of_a_learner_that_is_being_promoted_does_not_count() {
        let end = |term| Reach::Upto(Term(term), LogIndex(7));
        let promoter =
            PeerLogState { reach: end(1), ..log_state(Sure, &[&[1, 2, 3], &[1, 2, 3, 4]]) };
        let look = |trust, reach| {
            let learner = PeerLogState { reach, ..log_state(trust, ABC) };
            let peers = [(2, log_state(InDoubt, ABC)), (3, promoter.clone()), (4, learner)];
            outlook(
                NodeId(1),
                &log_state(InDoubt, ABC),
                &peers.map(|it| (NodeId(it.0), it.1)).into(),
            )
        };
        assert_eq!(look(Sure, end(2)), Ok(end(1)));
        assert_eq!(look(InDoubt, end(2)), Ok(end(2)), "it may have lost its promotion");
        assert_eq!(look(Sure, Reach::Growing), Err(Waiting::Leader));
    }

    #[test]
    fn the_longest_log_is_the_least_that_a_leader_has_to_hold() {
        let with = |trust, reach| PeerLogState { reach, ..log_state(trust, ABC) };
        let look = |b, c| {
            let peers = BTreeMap::from([(NodeId(2), b), (NodeId(3), c)]);
            outlook(NodeId(1), &log_state(InDoubt, ABC), &peers)
        };
        let (short, long) = (Reach::Upto(Term(2), LogIndex(9)), Reach::Upto(Term(3), LogIndex(4)));
        assert_eq!(look(with(Sure, short), with(InDoubt, long)), Ok(long));
        assert_eq!(look(with(Sure, long), with(InDoubt, short)), Ok(long));
        assert_eq!(look(with(Sure, short), with(Sure, long)), Err(Waiting::Election));
        assert_eq!(look(with(Sure, Reach::Growing), with(InDoubt, long)), Err(Waiting::Leader));
        assert!(Reach::Empty < short && short < long && long < Reach::Growing);
    }
}
