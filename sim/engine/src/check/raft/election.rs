//! Election safety (Raft thesis, figure 3.2): each term has at most one leader, and each node votes
//! at most once in a term, even if it restarts.
//!
//! Votes are read from the records on disks. A node reports a vote only when it is synced, so a
//! vote that a crash takes back was never given. Across restarts, only durable votes count. A node
//! that has lost its disk has forgotten its votes, and continues as a new node.

use std::collections::{BTreeMap, BTreeSet};

use cronclave_core::consensus::Role;
use cronclave_core::id::{NodeId, Term};

use super::disks::{Ballot, Image, Machine};
use super::log_entries::Config;
use crate::check::exemptions::Exemption;
use crate::check::violations::{Count, Judge, Verdict};

#[derive(Debug)]
pub(crate) struct Election {
    count: Count,
    leaders: BTreeMap<Term, NodeId>,
    /// The durable votes of each node, for the latest terms.
    given: BTreeMap<NodeId, BTreeMap<Term, NodeId>>,
    /// The nodes that durably voted for a candidate in a term, also if their disks are lost now.
    voters: BTreeMap<(Term, NodeId), BTreeSet<NodeId>>,
}

/// Number of terms for which votes are remembered.
const TERMS_MAX: usize = 64;

impl Election {
    pub(crate) fn new() -> Self {
        let count = Count::new("election");
        let (leaders, given, voters) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        Self { count, leaders, given, voters }
    }

    /// A server claims to be the leader, or a committed vote says so.
    fn on_leader(&mut self, judge: &mut Judge, term: Term, id: NodeId) {
        let first = *self.leaders.entry(term).or_insert(id);
        self.count
            .check(judge, first == id, || format!("{first} and {id} both lead in term {term}"));
    }

    /// A server reports a new role.
    pub(crate) fn on_role(&mut self, judge: &mut Judge, id: NodeId, role: Role, term: Term) {
        match role {
            Role::Leader => self.on_leader(judge, term, id),
            Role::Candidate | Role::Follower | Role::Learner => {}
        }
    }

    /// A server has become the leader in `term`. A quorum must have voted for it, and these votes
    /// were durable before it could count them.
    pub(crate) fn on_elected(&mut self, judge: &mut Judge, id: NodeId, term: Term, all: &Config) {
        let voters = self.voters.get(&(term, id));
        for half in &all.halves {
            let count = voters.map_or(0, |voters| half.intersection(voters).count());
            self.count.check(judge, count > half.len() / 2, || {
                format!(
                    "{id} leads in term {term}, but has the durable votes of only {count} of \
                         {half:?}"
                )
            });
        }
    }

    /// A vote is being written to the disk of `machine`, whose image does not have it yet.
    pub(crate) fn on_written(&mut self, judge: &mut Judge, machine: &Machine, ballot: Ballot) {
        let Some(id) = machine.id else { return };
        if let Some(before) = machine.written.vote {
            self.count.check(judge, ballot.may_follow(before), || {
                format!("{id} votes {ballot:?} after {before:?}")
            });
        }
        if ballot.is_leader {
            self.on_leader(judge, ballot.term, ballot.to);
        }
    }

    /// A vote is durable.
    pub(crate) fn on_durable(&mut self, judge: &mut Judge, id: NodeId, ballot: Ballot) {
        if ballot.is_leader {
            return self.on_leader(judge, ballot.term, ballot.to);
        }
        self.voters.entry((ballot.term, ballot.to)).or_default().insert(id);
        if self.voters.len() > TERMS_MAX {
            self.voters.pop_first();
        }
        let given = self.given.entry(id).or_default();
        let first = *given.entry(ballot.term).or_insert(ballot.to);
        if given.len() > TERMS_MAX {
            given.pop_first();
        }
        self.count.check(judge, first == ballot.to, || {
            let Ballot { term, to, .. } = ballot;
            format!("{id} votes for {to} in term {term}, but has already voted for {first}")
        });
    }

    /// A disk that was not lost is read again. `is_excused` says that a fault explains a missing
    /// vote.
    pub(crate) fn on_reread(
        &mut self,
        judge: &mut Judge,
        machine: &Machine,
        image: &Image,
        is_excused: bool,
    ) {
        let (Some(id), Some(before)) = (machine.id, machine.durable.vote) else { return };
        let kept = image.vote.is_some_and(|vote| vote == before || vote.may_follow(before));
        self.count.check(judge, kept || Exemption::RejoinAfterLoss.allows(is_excused), || {
            format!("{id} had durably voted {before:?}, but its disk now has {:?}", image.vote)
        });
    }

    /// The node has lost its disk.
    pub(crate) fn on_lost(&mut self, id: NodeId) {
        self.given.remove(&id);
    }

    /// Returns the number of terms with a leader.
    pub(crate) fn terms_led(&self) -> usize {
        self.leaders.len()
    }

    pub(crate) fn verdict(&self, judge: &Judge) -> Verdict {
        self.count.verdict(judge)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: NodeId = NodeId(0xa);
    const B: NodeId = NodeId(0xb);

    fn vote(term: u64, to: NodeId) -> Ballot {
        Ballot { term: Term(term), to, is_leader: false }
    }

    fn accept(term: u64, to: NodeId) -> Ballot {
        Ballot { is_leader: true, ..vote(term, to) }
    }

    /// Writes every vote to the disk of `A` and syncs it.
    fn cast(ballots: &[Ballot]) -> Vec<String> {
        let (mut judge, mut election) = (Judge::default(), Election::new());
        let mut machine = Machine::of(A);
        for ballot in ballots {
            election.on_written(&mut judge, &machine, *ballot);
            machine.written.vote = Some(*ballot);
            election.on_durable(&mut judge, A, *ballot);
        }
        election.verdict(&judge).violations
    }

    #[test]
    fn votes_of_rising_terms_and_the_leader_that_was_not_voted_for_are_well() {
        let healthy = [vote(1, A), accept(1, A), vote(2, A), accept(2, B), vote(4, B)];
        assert_eq!(cast(&healthy), Vec::<String>::new());
    }

    #[test]
    fn a_second_vote_in_a_term_is_found() {
        let found = cast(&[vote(3, A), vote(3, B)]);
        assert_eq!(found.len(), 2, "{found:?}");
        assert!(found[1].ends_with(
            "000000000000000a votes for 000000000000000b in term 3, but has already voted for \
             000000000000000a"
        ));
        assert_eq!(cast(&[accept(3, A), vote(3, A)]).len(), 1, "a leader is not unlearnt");
        assert_eq!(cast(&[vote(3, A), vote(2, A)]).len(), 1, "terms do not go back");
        assert_eq!(cast(&[accept(3, A), accept(3, B)]).len(), 3, "two leaders by votes");
    }

    #[test]
    fn a_second_vote_after_a_restart_is_found_if_the_first_was_durable() {
        let (mut judge, mut election) = (Judge::default(), Election::new());
        election.on_durable(&mut judge, A, vote(3, A));
        election.on_durable(&mut judge, A, vote(3, A));
        assert!(election.verdict(&judge).is_green());
        election.on_durable(&mut judge, A, vote(3, B));
        assert_eq!(election.verdict(&judge).violations.len(), 1);
        election.on_lost(A);
        election.on_durable(&mut judge, A, vote(3, B));
        assert_eq!(election.verdict(&judge).violations.len(), 1, "a lost disk knows no votes");
    }

    #[test]
    fn two_leaders_of_a_term_are_found() {
        let (mut judge, mut election) = (Judge::default(), Election::new());
        election.on_role(&mut judge, A, Role::Leader, Term(2));
        election.on_role(&mut judge, B, Role::Follower, Term(2));
        election.on_role(&mut judge, B, Role::Leader, Term(3));
        assert!(election.verdict(&judge).is_green());
        election.on_role(&mut judge, B, Role::Leader, Term(2));
        assert_eq!(election.verdict(&judge).violations.len(), 1);
    }

    #[test]
    fn a_leader_by_votes_that_are_not_durable_on_a_quorum_of_each_half_is_found() {
        let (mut judge, mut election) = (Judge::default(), Election::new());
        let half = |ids: &[NodeId]| ids.iter().copied().collect::<BTreeSet<_>>();
        let c = NodeId(0xc);
        let all = Config { halves: vec![half(&[A, B, c])], ..Config::default() };
        let joint = Config { halves: vec![half(&[A, B, c]), half(&[c])], ..Config::default() };
        election.on_durable(&mut judge, A, vote(3, A));
        election.on_durable(&mut judge, B, vote(3, A));
        election.on_durable(&mut judge, c, accept(3, A));
        election.on_lost(B);
        election.on_elected(&mut judge, A, Term(3), &all);
        assert!(election.verdict(&judge).is_green(), "a vote that is lost later was given");
        election.on_elected(&mut judge, A, Term(3), &joint);
        assert_eq!(election.verdict(&judge).violations.len(), 1);
        election.on_durable(&mut judge, A, vote(4, A));
        election.on_elected(&mut judge, A, Term(4), &all);
        assert_eq!(election.verdict(&judge).violations.len(), 2);
    }

    #[test]
    fn a_disk_that_forgets_its_vote_is_found() {
        let (mut judge, mut election) = (Judge::default(), Election::new());
        let mut machine = Machine::of(A);
        machine.durable.vote = Some(vote(3, A));
        let image = |vote| Image::bare(None, vote);
        election.on_reread(&mut judge, &machine, &image(Some(vote(3, A))), false);
        election.on_reread(&mut judge, &machine, &image(Some(vote(4, B))), false);
        election.on_reread(&mut judge, &machine, &image(None), true);
        assert!(election.verdict(&judge).is_green());
        election.on_reread(&mut judge, &machine, &image(None), false);
        election.on_reread(&mut judge, &machine, &image(Some(vote(2, A))), false);
        assert_eq!(election.verdict(&judge).violations.len(), 2);
    }
}
