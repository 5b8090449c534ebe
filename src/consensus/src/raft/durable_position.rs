//! Durable position of a server's vote and log, and how its peers notice that it has lost data.
//!
//! The term of a vote never decreases, and under one vote a log loses nothing that its leader
//! relies on: neither entries that it confirmed to this leader, nor any entry of the leader's term.
//! A server that returns with less than it reported before has another disk, or an old copy of its
//! disk.
//!
//! **Left out on purpose**: the end of a log that was cut after a crash. Its content is unknown,
//! and [`uncertain_tail`](super::uncertain_tail) has the rules for that case.

use serde::{Deserialize, Serialize};

use super::types::{LogId, Vote, index_of, term_of};
use crate::id::{LogIndex, Term};

/// Durable position of a server's vote and log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DurablePosition {
    /// The term of the vote.
    pub term: Term,
    /// The last log entry.
    pub last: Option<(Term, LogIndex)>,
    /// Whether the server found the end of its log damaged at its start and cut it.
    pub was_cut: bool,
}

/// Position behind which a server never falls back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Promise {
    /// The term of the vote.
    pub term: Term,
    /// The last entry that the server keeps until it has a vote of a later term.
    pub upto: Option<(Term, LogIndex)>,
}

impl DurablePosition {
    /// Returns the position for this vote and this last entry.
    pub(crate) fn new(vote: Option<Vote>, last: Option<LogId>, was_cut: bool) -> Self {
        let term = vote.map_or(Term(0), |vote| Term(vote.leader_id.term));
        Self { term, last: last.map(|id| (term_of(&id), index_of(&id))), was_cut }
    }

    /// Returns the position behind which a server with this vote and log never falls back. Entries
    /// of earlier terms are not part of it, since a later leader of the same term may still cut
    /// them.
    pub fn promise(&self) -> Promise {
        Promise { term: self.term, upto: self.last.filter(|(term, _)| *term == self.term) }
    }

    /// Returns whether this position contradicts the promise.
    pub fn breaks(&self, promise: &Promise) -> bool {
        let is_short = promise.upto.is_some() && self.last < promise.upto && !self.was_cut;
        self.term < promise.term || (self.term == promise.term && is_short)
    }
}

impl Promise {
    /// Returns the promise of a server that has confirmed all entries up to `upto` to the leader of
    /// `vote`.
    pub(crate) fn confirmed(vote: Vote, upto: LogId) -> Self {
        let upto = Some((term_of(&upto), index_of(&upto)));
        Self { term: Term(vote.leader_id.term), upto }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(term: u64, last: (u64, u64)) -> DurablePosition {
        let last = Some((Term(last.0), LogIndex(last.1)));
        DurablePosition { term: Term(term), last, was_cut: false }
    }

    #[test]
    fn a_vote_never_goes_back() {
        let promise = at(3, (2, 9)).promise();
        assert!(at(2, (2, 90)).breaks(&promise));
        assert!(DurablePosition { was_cut: true, ..at(2, (2, 90)) }.breaks(&promise));
        assert!(!at(3, (2, 9)).breaks(&promise) && !at(4, (1, 1)).breaks(&promise));
    }

    #[test]
    fn an_entry_of_the_votes_own_term_stays_until_a_later_vote() {
        let promise = at(3, (3, 9)).promise();
        assert!(at(3, (3, 8)).breaks(&promise) && at(3, (2, 90)).breaks(&promise));
        assert!(DurablePosition { last: None, ..at(3, (3, 8)) }.breaks(&promise));
        assert!(!at(3, (3, 9)).breaks(&promise) && !at(4, (2, 3)).breaks(&promise));
        assert!(!DurablePosition { was_cut: true, ..at(3, (3, 8)) }.breaks(&promise));
    }

    #[test]
    fn an_entry_of_an_earlier_term_may_be_cut_unless_the_leader_has_heard_of_it() {
        assert!(!at(3, (2, 4)).breaks(&at(3, (2, 9)).promise()));
        let heard = Promise { term: Term(3), upto: Some((Term(2), LogIndex(9))) };
        assert!(at(3, (2, 4)).breaks(&heard) && !at(3, (3, 5)).breaks(&heard));
    }
}
