//! The effect of each step: Raft as openraft runs it, with the real rules where they decide.

use cronclave_consensus::raft::Settled;

use super::Voting;
use super::log::{Entry, Id, Membership, SERVERS_MAX, Set};
use super::rules::View;
use super::state::{Decision, Earlier, Heartbeat, Role, Server, State};
use super::steps::{Fate, Step};

impl Voting {
    /// Returns the state after a step that is possible in `state`.
    pub(super) fn after(&self, state: &State, step: Step) -> State {
        let mut next = State { decision: None, ..*state };
        let state = &mut next;
        match step {
            Step::Initialize(id) => {
                state.server_mut(id).log.push(Entry::new(0, Some(self.first_membership())));
                state.campaign(id);
            }
            Step::Campaign(id) => state.campaign(id),
            Step::Vote { from, to, fate, .. } | Step::Heartbeat { from, to, fate }
                if state.server(to).term > state.sender(from, fate == Fate::Late).term =>
            {
                let Server { term, voted_for, .. } = *state.server(to);
                // A server keeps only the last heartbeat, and a deposed leader's ends no doubt.
                if matches!(step, Step::Heartbeat { .. }) {
                    state.server_mut(to).heartbeat = None;
                }
                if fate == Fate::Answered {
                    state.server_mut(from).follow(term, voted_for);
                }
            }
            Step::Vote { from, to, fate, .. } => state.vote(from, to, fate),
            Step::Append { from, to, fate } => {
                state.append(from, to, fate);
                self.resolve_doubt(state, to, View::default());
            }
            Step::Heartbeat { from, to, fate } => {
                state.heartbeat(from, to, fate);
                self.resolve_doubt(state, to, View::default());
            }
            Step::Settle(id, view) => self.resolve_doubt(state, id, view),
            Step::Propose(leader) => {
                state.budget.commands -= 1;
                state.propose(leader, None);
            }
            Step::AddLearner { leader, learner } => {
                state.change(leader, |it| Membership { all: it.all.with(learner), ..it });
            }
            Step::ChangeVoters { leader, voters } => {
                state.change(leader, |it| Membership { new: voters, ..it });
            }
            Step::Crash { id, len } => state.restart(id, shortened(state.server(id), len)),
            Step::Cut { id, len } => self.cut(state, id, len),
            Step::LoseDisk(id) => {
                state.budget.lost_disks -= 1;
                state.lose_id(id);
            }
            Step::Copy(id) => {
                state.budget.copies -= 1;
                let server = state.server(id);
                state.copy = Some(Earlier { id, server: shortened(server, server.log.len()) });
            }
            Step::Restore(id) => self.restore(state, id),
            Step::Delay(id) => {
                state.budget.delays -= 1;
                state.late = Some(Earlier { id, server: *state.server(id) });
                state.late_for = self.bounds.servers().without(id);
            }
        }
        next
    }

    pub(super) fn first_membership(&self) -> Membership {
        let voters = Set::first(self.bounds.voters);
        Membership { old: voters, new: voters, all: voters }
    }

    fn resolve_doubt(&self, state: &mut State, id: Id, view: View) {
        if state.server(id).is_in_doubt
            && let Some(how) = self.rules.settlement(state, id, view)
        {
            let server = state.server_mut(id);
            (server.is_in_doubt, server.heartbeat) = (false, None);
            state.decision = Some(match how {
                Settled::ByLeader => Decision::SettledByLeader,
                Settled::WithoutQuorum => Decision::SettledWithoutQuorum,
            });
        }
    }

    fn cut(&self, state: &mut State, id: Id, len: u8) {
        state.budget.cuts -= 1;
        let mut disk = shortened(state.server(id), len);
        disk.is_in_doubt = self.rules.is_doubted_after_cut(&disk);
        if !disk.is_in_doubt {
            state.decision = Some(Decision::FreshLogTrusted);
        }
        state.restart(id, disk);
        self.resolve_doubt(state, id, View::default());
    }

    /// Starts a server from the copy. Its peers know how far it had come: `identity.md` promises
    /// nothing otherwise.
    fn restore(&self, state: &mut State, id: Id) {
        let Some(copy) = state.copy.take() else { return };
        if self.rules.is_older_copy(state.server(id), &copy.server) {
            state.lose_id(id);
            state.decision = Some(Decision::CopyRecognized);
            return;
        }
        let has_less = copy.server.log != state.server(id).log;
        if copy.server.is_in_doubt {
            state.restart(id, copy.server);
        } else {
            // Without a doubt, no loss is excused.
            state.start(id, copy.server);
        }
        state.decision = has_less.then_some(Decision::CopyAccepted);
    }
}

/// Returns a server as it starts from the first `len` entries on its disk.
fn shortened(server: &Server, len: u8) -> Server {
    Server { role: Role::Follower, heartbeat: None, log: server.log.prefix(len), ..*server }
}

impl State {
    fn campaign(&mut self, id: Id) {
        let server = self.server_mut(id);
        server.follow(server.term + 1, id);
        server.role = Role::Candidate { granted: Set(0), asked: server.log.membership().voters() };
        self.count_vote(id, id);
    }

    /// Handles a request for a vote whose log the voter accepts.
    fn vote(&mut self, from: Id, to: Id, fate: Fate) {
        let (candidate, voter) = (*self.sender(from, fate == Fate::Late), *self.server(to));
        let is_sole_leader = voter.is_leader() && voter.log.membership().is_quorum(Set(0).with(to));
        if is_sole_leader || (voter.term == candidate.term && voter.voted_for != from) {
            return;
        }
        self.server_mut(to).follow(candidate.term, from);
        if voter.is_in_doubt {
            self.decision = Some(Decision::VotedInDoubt);
        } else if voter.log.end() > candidate.log.end() {
            self.decision = Some(Decision::LearnerVoted);
        }
        if fate == Fate::Answered {
            self.count_vote(from, to);
        }
    }

    fn count_vote(&mut self, id: Id, voter: Id) {
        let server = self.server_mut(id);
        let Role::Candidate { granted, asked } = &mut server.role else { return };
        (*granted, *asked) = (granted.with(voter), asked.without(voter));
        if server.log.membership().is_quorum(*granted) {
            server.role = Role::Leader { matched: [0; SERVERS_MAX], commit: 0 };
            let term = 1 << server.term;
            self.has_second_leader |= self.elected & term != 0;
            self.elected |= term;
            self.propose(id, None);
        }
    }

    fn append(&mut self, from: Id, to: Id, fate: Fate) {
        let Server { term, log, .. } = *self.sender(from, fate == Fate::Late);
        let follower = self.server_mut(to);
        follower.follow(term, from);
        let common = log.common(&follower.log);
        if common < log.len() {
            follower.log = log.prefix(common + 1);
        }
        if let (Fate::Answered, Role::Leader { matched, .. }) =
            (fate, &mut self.server_mut(from).role)
        {
            matched[to as usize] = log.len().min(common + 1);
            self.commit(from);
        }
    }

    fn heartbeat(&mut self, from: Id, to: Id, fate: Fate) {
        let Server { term, log, role, .. } = *self.sender(from, fate == Fate::Late);
        let Role::Leader { matched, commit } = role else { return };
        let (prev, follower) = (log.prefix(matched[to as usize]), self.server_mut(to));
        follower.follow(term, from);
        if follower.is_in_doubt {
            // A new leader may know of no later commit than that of the first entry.
            let commit = log.prefix(commit.max(1)).end();
            follower.heartbeat = Some(Heartbeat { prev: prev.end(), commit });
        }
        if fate == Fate::Answered
            && !follower.log.starts_with(&prev)
            && let Role::Leader { matched, .. } = &mut self.server_mut(from).role
        {
            matched[to as usize] = 0;
        }
    }

    fn change(&mut self, leader: Id, edit: impl FnOnce(Membership) -> Membership) {
        self.budget.changes -= 1;
        self.propose(leader, Some(edit(self.server(leader).log.membership())));
    }

    fn propose(&mut self, leader: Id, membership: Option<Membership>) {
        let server = self.server_mut(leader);
        server.log.push(Entry::new(server.term, membership));
        if let (Some(membership), Role::Leader { matched, .. }) = (membership, &mut server.role) {
            Set(!membership.all.0).ids().for_each(|id| matched[id as usize] = 0);
        }
        self.commit(leader);
    }

    /// Commits what a quorum has acknowledged, and completes a change once its start is committed.
    fn commit(&mut self, leader: Id) {
        let Server { term, log, role, .. } = self.server_mut(leader);
        let (Role::Leader { matched, commit }, Some((index, membership))) =
            (role, log.memberships().next())
        else {
            return;
        };
        let has_quorum = |len: &u8| {
            let holders = membership.all.filter(|id| id == leader || matched[id as usize] >= *len);
            log.entries()[*len as usize - 1].term() == *term && membership.is_quorum(holders)
        };
        let Some(len) = (*commit + 1..=log.len()).rev().find(has_quorum) else { return };
        *commit = len;
        let committed = log.prefix(len);
        if committed.starts_with(&self.committed) {
            (self.committed, self.founder) = (committed, None);
        } else {
            self.has_diverged |= !self.committed.starts_with(&committed);
        }
        if membership.is_joint() && index < len {
            let Membership { old, new, all } = membership;
            let all = all.filter(|id| new.has(id) || !old.has(id));
            self.propose(leader, Some(Membership { old: new, new, all }));
        }
    }

    /// Starts a server from `disk`. Its sessions end, and a copy from an earlier boot is always
    /// recognized by the number of that boot, which makes it a lost disk.
    fn start(&mut self, id: Id, disk: Server) {
        *self.server_mut(id) = disk;
        for server in &mut self.servers {
            if let Role::Candidate { asked, .. } = &mut server.role {
                *asked = asked.without(id);
            }
        }
        self.late_for = self.late_for.without(id);
        self.copy.take_if(|copy| copy.id == id);
    }

    /// Starts a server that may have lost entries, and notes if no voter has one of them any more.
    ///
    /// The voters of an entry are those before it: servers that have all lost the beginning of a
    /// change cannot know its new voters.
    fn restart(&mut self, id: Id, disk: Server) {
        self.start(id, disk);
        let is_lost = |index: &u8| {
            let voters = self.committed.prefix((*index).max(1)).membership().voters();
            voters.ids().all(|id| self.server(id).log.common(&self.committed) <= *index)
        };
        if let Some(index) = (disk.log.len()..self.committed.len()).find(is_lost) {
            (self.committed, self.is_beyond_repair) = (self.committed.prefix(index), true);
        }
    }

    fn lose_id(&mut self, id: Id) {
        let log = self.server(id).log;
        self.start(id, Server { role: Role::Gone, log, ..Server::default() });
    }
}
