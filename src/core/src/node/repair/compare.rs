//! Compares the digests of this server with those of the other voters: [`Comparison`].

use std::collections::{BTreeMap, BTreeSet};

use crate::id::{LogIndex, NodeId};
use crate::node::repair_io::Digests;
use crate::quorum;

/// The verdict of the voters on one kind of data of this server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// No voter has other data, or a majority has the same.
    Right,
    /// Some voter has other data, and no majority agrees on any.
    Disputed,
    /// A majority agrees on other data.
    Wrong,
}

/// The latest digests of this server and of the others.
#[derive(Debug, Default)]
pub(super) struct Comparison {
    own: Option<Digests>,
    /// The digests of each other server, and whether they were counted.
    others: BTreeMap<NodeId, (Digests, bool)>,
    /// The voters that had another state, and another history, without a majority for either side.
    disputed: [BTreeSet<NodeId>; 2],
    pub(super) comparisons: u64,
    pub(super) differences: u64,
}

impl Comparison {
    pub(super) fn on_own(&mut self, digests: Digests) {
        self.own = Some(digests);
    }

    pub(super) fn on_other(&mut self, from: NodeId, digests: Digests) {
        self.others.insert(from, (digests, false));
    }

    /// Returns the entry after which the histories of all servers can be compared.
    pub(super) fn history_after(&self) -> LogIndex {
        self.others.values().filter_map(|it| Some(it.0.history?.after)).max().unwrap_or_default()
    }

    /// Returns whether the last comparison has left a dispute that still stands. One ends when the
    /// other server is no voter any more. One about the history also ends when either side
    /// `is_repaired`. An idle or single server makes no further comparison that could end it.
    pub(super) fn is_disputed(
        &mut self,
        me: NodeId,
        voters: &BTreeSet<NodeId>,
        is_repaired: &dyn Fn(NodeId) -> bool,
    ) -> bool {
        let [states, histories] = &mut self.disputed;
        states.retain(|id| voters.contains(id));
        histories.retain(|id| voters.contains(id) && !is_repaired(*id) && !is_repaired(me));
        !states.is_empty() || !histories.is_empty()
    }

    /// Returns the verdicts on the state and on the history; `None` with nothing to compare.
    pub(super) fn judge(&mut self, me: NodeId, voters: &BTreeSet<NodeId>) -> Option<[Verdict; 2]> {
        self.others.retain(|id, _| voters.contains(id));
        let own = self.own?;
        let (mut states, mut histories) = (Vec::new(), Vec::new());
        let scope = |it: &Digests| it.history.map(|it| (it.limits, it.after));
        let mut differing = [BTreeSet::new(), BTreeSet::new()];
        for (id, (other, is_counted)) in
            self.others.iter_mut().filter(|it| it.1.0.index == own.index)
        {
            let is_comparable = scope(other) == scope(&own);
            let differs = [other.state != own.state, is_comparable && other.history != own.history];
            differing.iter_mut().zip(differs).for_each(|(ids, it)| ids.extend(it.then_some(*id)));
            states.push(other.state);
            if is_comparable {
                histories.extend(other.history.map(|it| it.digest));
            }
            if !std::mem::replace(is_counted, true) {
                self.comparisons += 1;
                self.differences += u64::from(differs.contains(&true));
            }
        }
        let verdict = |own: u32, others: &[u32]| {
            let has_majority = |digest: &u32| {
                let count = others.iter().filter(|it| *it == digest).count();
                quorum::is_reached(
                    count + usize::from(*digest == own && voters.contains(&me)),
                    voters.len(),
                )
            };
            if has_majority(&own) || others.iter().all(|it| *it == own) {
                Verdict::Right
            } else if others.iter().any(has_majority) {
                Verdict::Wrong
            } else {
                Verdict::Disputed
            }
        };
        let verdicts = [
            verdict(own.state, &states),
            verdict(own.history.map_or(0, |it| it.digest), &histories),
        ];
        if verdicts.contains(&Verdict::Wrong) {
            // A late digest must not condemn the data that replaces this.
            self.own = None;
        }
        if states.is_empty() {
            return None;
        }
        for (ids, verdict) in differing.iter_mut().zip(verdicts) {
            ids.retain(|_| verdict == Verdict::Disputed);
        }
        self.disputed = differing;
        Some(verdicts)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_majority_of_the_voters_condemns_a_state() {
        for (voters, others, verdict) in [
            (3, &[(2, 9, 7)][..], Some(Verdict::Right)),
            (3, &[(2, 9, 7), (3, 9, 8)], Some(Verdict::Right)),
            (3, &[(2, 9, 8), (3, 9, 8)], Some(Verdict::Wrong)),
            (3, &[(2, 9, 8), (3, 9, 6)], Some(Verdict::Disputed)),
            (3, &[(2, 9, 8), (4, 9, 8)], Some(Verdict::Disputed)),
            (2, &[(2, 9, 8)], Some(Verdict::Disputed)),
            (4, &[(2, 9, 8), (3, 9, 8)], Some(Verdict::Disputed)),
            (3, &[(2, 5, 8), (3, 5, 8)], None),
        ] {
            let digests = |index, state| Digests { index: LogIndex(index), state, history: None };
            let mut comparison = Comparison::default();
            comparison.on_own(digests(9, 7));
            others.iter().for_each(|it| comparison.on_other(NodeId(it.0), digests(it.1, it.2)));
            let found = comparison.judge(NodeId(1), &(1..=voters).map(NodeId).collect());
            assert_eq!(found.map(|it| it[0]), verdict, "{voters} {others:?}");
        }
    }

    #[test]
    fn a_dispute_ends_without_another_comparison() {
        let (me, voters) = (NodeId(1), |ids: [u64; 2]| ids.map(NodeId).into());
        let mut comparison = Comparison::default();
        comparison.on_own(Digests { index: LogIndex(9), state: 7, history: None });
        comparison.on_other(NodeId(2), Digests { index: LogIndex(9), state: 8, history: None });
        comparison.judge(me, &voters([1, 2]));
        assert!(comparison.is_disputed(me, &voters([1, 2]), &|_| false));
        assert!(comparison.is_disputed(me, &voters([1, 2]), &|_| true), "no gap repairs a state");
        assert!(!comparison.is_disputed(me, &voters([1, 3]), &|_| false), "it is replaced");
    }
}
