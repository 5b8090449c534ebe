//! The steps of the model, and which of them are possible in a state.
//!
//! The state holds no messages. A step delivers one that its sender could send in its present
//! state, so each request may be lost, repeated, or overtaken by any other. A request of a sender
//! that has moved on since is [late](Fate::Late). A late reply needs no step: its receiver could
//! have had it at once and have been slow to act.

use super::Voting;
use super::log::{Id, Set};
use super::rules::View;
use super::state::{Role, State};

/// What happens to a request that arrives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    Answered,
    ReplyLost,
    /// It was sent at the last [`Step::Delay`], and its reply is lost.
    Late,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// The founder writes the first entry, and campaigns.
    Initialize(Id),
    /// The server campaigns in the next term. It needs no pre-vote, as in a leadership transfer.
    Campaign(Id),
    /// A request for a vote arrives at a server that has these reports.
    Vote {
        from: Id,
        to: Id,
        view: View,
        fate: Fate,
    },
    /// The first entry that the follower lacks arrives.
    Append {
        from: Id,
        to: Id,
        fate: Fate,
    },
    Heartbeat {
        from: Id,
        to: Id,
        fate: Fate,
    },
    /// A server in doubt has reports that end the doubt.
    Settle(Id, View),
    Propose(Id),
    AddLearner {
        leader: Id,
        learner: Id,
    },
    ChangeVoters {
        leader: Id,
        voters: Set,
    },
    /// A leader restarts with its first `len` entries: it had sent the others before their sync.
    /// The restart of another server would only keep it from steps that it need not take.
    Crash {
        id: Id,
        len: u8,
    },
    /// A server restarts with its first `len` entries, and a damaged record after them.
    Cut {
        id: Id,
        len: u8,
    },
    LoseDisk(Id),
    Copy(Id),
    /// The copy replaces the disk.
    Restore(Id),
    /// What the server sends now can arrive at any later time.
    Delay(Id),
}

impl Voting {
    /// Adds the steps that are possible in `state`.
    pub(super) fn steps(&self, state: &State, steps: &mut Vec<Step>) {
        let up = self.bounds.servers().filter(|id| state.server(id).role != Role::Gone);
        for id in up.ids() {
            self.requests(state, id, up, Fate::Answered, steps);
            if self.bounds.loses_replies {
                self.requests(state, id, up, Fate::ReplyLost, steps);
            }
            self.own_steps(state, id, up, steps);
            self.faults(state, id, steps);
        }
        if let Some(late) = state.late {
            self.requests(state, late.id, Set(up.0 & state.late_for.0), Fate::Late, steps);
        }
    }

    fn requests(&self, state: &State, from: Id, up: Set, fate: Fate, steps: &mut Vec<Step>) {
        let sender = state.sender(from, fate == Fate::Late);
        let (membership, others) = (sender.log.membership(), up.without(from));
        match sender.role {
            Role::Candidate { asked, .. } => {
                for to in Set(asked.0 & others.0).ids() {
                    // All reports that lead to the vote have the same result, so one is enough.
                    let grants = |view: &View| {
                        view.peers.has(from)
                            && self.rules.accepts_log(state, to, *view, from, sender.log.end())
                            && !self.settles(state, to, *view)
                    };
                    let is_outdated = state.server(to).term > sender.term;
                    let view = if is_outdated {
                        Some(View::default())
                    } else {
                        self.views(state, to).find(grants)
                    };
                    steps.extend(view.map(|view| Step::Vote { from, to, view, fate }));
                }
            }
            Role::Leader { matched, .. } => {
                for to in Set(membership.all.0 & others.0).ids() {
                    let receiver = state.server(to);
                    let has_less = receiver.log.len() < matched[to as usize];
                    if !has_less && receiver.term <= sender.term {
                        steps.push(Step::Append { from, to, fate });
                    }
                    // A heartbeat shows the loss, which the leader excuses only after a cut.
                    let is_heard = !has_less || receiver.is_in_doubt || receiver.term > sender.term;
                    // A leader sends no heartbeats if the cluster has a single member.
                    if is_heard && membership.all.ids().count() > 1 {
                        steps.push(Step::Heartbeat { from, to, fate });
                    }
                }
            }
            Role::Follower | Role::Gone => {}
        }
    }

    /// Returns each combination of reports that `me` can have.
    fn views(&self, state: &State, me: Id) -> impl Iterator<Item = View> {
        let up = self.bounds.servers().filter(|id| id != me && state.server(id).role != Role::Gone);
        let late = state.late.filter(|_| state.late_for.has(me)).map(|it| it.id);
        let stale = late.into_iter().flat_map(move |id| {
            up.without(id).subsets().map(move |it| View { peers: it.with(id), is_stale: true })
        });
        up.subsets().map(|peers| View { peers, is_stale: false }).chain(stale)
    }

    pub(super) fn settles(&self, state: &State, id: Id, view: View) -> bool {
        state.server(id).is_in_doubt && self.rules.settlement(state, id, view).is_some()
    }

    fn own_steps(&self, state: &State, id: Id, up: Set, steps: &mut Vec<Step>) {
        let server = state.server(id);
        if state.founder == Some(id) && server.is_fresh() {
            steps.push(Step::Initialize(id));
        } else if server.is_in_doubt {
            let view = self.views(state, id).find(|view| self.settles(state, id, *view));
            steps.extend(view.map(|view| Step::Settle(id, view)));
        } else if let Role::Leader { commit, .. } = server.role {
            self.proposals(state, id, commit, up, steps);
        } else if server.term < self.bounds.terms
            // A voter campaigns until it learns that its removal is committed.
            && server.log.memberships().take(2).any(|(_, it)| it.voters().has(id))
        {
            steps.push(Step::Campaign(id));
        }
    }

    fn proposals(&self, state: &State, leader: Id, commit: u8, up: Set, steps: &mut Vec<Step>) {
        let Some((index, membership)) = state.server(leader).log.memberships().next() else {
            return;
        };
        if !membership.new.has(leader) {
            return;
        }
        if state.budget.commands > 0 {
            steps.push(Step::Propose(leader));
        }
        if state.budget.changes == 0 || commit <= index {
            return;
        }
        for learner in up.filter(|id| !membership.all.has(id)).ids() {
            steps.push(Step::AddLearner { leader, learner });
        }
        for voters in membership.all.subsets().filter(|it| !it.is_empty()) {
            let moved = (voters.0 ^ membership.new.0).count_ones();
            if (1..=self.bounds.moved_voters).contains(&moved) {
                steps.push(Step::ChangeVoters { leader, voters });
            }
        }
    }

    fn faults(&self, state: &State, id: Id, steps: &mut Vec<Step>) {
        let (server, budget) = (state.server(id), state.budget);
        let len = server.log.len();
        // The founder stores its vote after the first entry, and a cut never reaches a vote. So one
        // of the first voters always keeps that entry.
        let others = server.log.prefix(1).membership().voters().without(id);
        let is_last = others.ids().all(|it| state.server(it).log.len() == 0);
        let kept = u8::from(state.founder == Some(id) || is_last).min(len);
        let least = len.saturating_sub(self.bounds.lost_entries).max(kept);
        if let Role::Leader { matched, commit } = server.role {
            let is_unsynced = |index: &u8| {
                // A committed entry is unsynced only if a quorum has it without the leader.
                let syncs_late = self.bounds.syncs_late;
                // After two cuts, an entry that the leader has not synced may have been on no disk.
                let trusts_acks = syncs_late && self.bounds.budget.cuts <= budget.cuts + 1;
                let holds = |it: Id| state.server(it).log.common(&server.log) > *index;
                let counts = |it: Id| matched[it as usize] > *index && (trusts_acks || holds(it));
                let holders = self.bounds.servers().filter(counts);
                // An entry before the last membership may have been committed under the one before.
                let is_last = server.log.memberships().next().is_some_and(|(at, _)| at <= *index);
                let count = if syncs_late && is_last { 1 } else { 2 };
                let mut memberships = server.log.memberships().take(count);
                server.log.entries()[*index as usize].term() == server.term
                    && (*index >= commit || memberships.all(|(_, it)| it.is_quorum(holders)))
            };
            let lens = (least..len).rev().take_while(is_unsynced).chain([len]);
            steps.extend(lens.map(|len| Step::Crash { id, len }));
        }
        if budget.cuts > 0 {
            let sealed = if self.bounds.seals_terms { server.log.begin_of_term() } else { 0 };
            steps.extend((least.max(sealed)..=len).map(|len| Step::Cut { id, len }));
        }
        if budget.lost_disks > 0 {
            steps.push(Step::LoseDisk(id));
        }
        if budget.copies > 0 && state.copy.is_none() {
            steps.push(Step::Copy(id));
        }
        if state.copy.is_some_and(|copy| copy.id == id) {
            steps.push(Step::Restore(id));
        }
        // A follower sends only reports, and these matter only in a doubt or a change of voters.
        let is_read = || {
            server.role != Role::Follower
                || server.log.membership().is_joint()
                || self.bounds.servers().without(id).ids().any(|it| state.server(it).is_in_doubt)
        };
        if budget.delays > 0 && is_read() {
            steps.push(Step::Delay(id));
        }
    }
}
