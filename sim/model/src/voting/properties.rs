//! What has to hold in every state, and what has to occur in some.

use stateright::Property;

use super::Voting;
use super::bounds::NONE;
use super::log::{Entry, Id, Log, Set};
use super::rules::View;
use super::state::{Decision, Role, State};
use super::steps::Step;

pub(super) const ONE_LEADER: &str = "a term has one leader";
pub(super) const NOTHING_LOST: &str = "no committed entry is lost";
pub(super) const PROGRESS: &str = "a connected quorum with its data can elect a leader";

pub(super) const FRESH_LOG_TRUSTED: &str = "a cut of a fresh log causes no doubt";
pub(super) const SETTLED_BY_LEADER: &str = "a leader ends a doubt";
pub(super) const SETTLED_WITHOUT_QUORUM: &str = "the answers of all voters end a doubt";
pub(super) const VOTED_IN_DOUBT: &str = "a server in doubt votes";
pub(super) const LEARNER_VOTED: &str = "a learner votes in spite of its newer log";
pub(super) const COPY_RECOGNIZED: &str = "an older copy is recognized";
pub(super) const COPY_ACCEPTED: &str = "an older copy with another log keeps its id";
pub(super) const BEYOND_REPAIR: &str = "all voters lose a committed entry";
pub(super) const REPLACED: &str = "a new id replaces a voter that has lost its disk";
pub(super) const BOUNDS_REACHED: &str = "one trace has all events and a leader in the last term";
pub(super) const TAKEN_BACK: &str =
    "a leader has left four voters by an acknowledgement that a cut has taken back";

pub(super) fn all() -> Vec<Property<Voting>> {
    fn decided(state: &State, decision: Decision) -> bool {
        state.decision == Some(decision)
    }
    vec![
        Property::always(ONE_LEADER, |_, state: &State| !state.has_second_leader),
        Property::always(NOTHING_LOST, |_, state| has_lost_nothing(state)),
        Property::always(PROGRESS, |model: &Voting, state| model.stuck_quorum(state).is_none()),
        Property::sometimes(FRESH_LOG_TRUSTED, |_, it| decided(it, Decision::FreshLogTrusted)),
        Property::sometimes(SETTLED_BY_LEADER, |_, it| decided(it, Decision::SettledByLeader)),
        Property::sometimes(SETTLED_WITHOUT_QUORUM, |_, it| {
            decided(it, Decision::SettledWithoutQuorum)
        }),
        Property::sometimes(VOTED_IN_DOUBT, |_, it| decided(it, Decision::VotedInDoubt)),
        Property::sometimes(LEARNER_VOTED, |_, it| decided(it, Decision::LearnerVoted)),
        Property::sometimes(COPY_RECOGNIZED, |_, it| decided(it, Decision::CopyRecognized)),
        Property::sometimes(COPY_ACCEPTED, |_, it| decided(it, Decision::CopyAccepted)),
        Property::sometimes(BEYOND_REPAIR, |_, state: &State| state.is_beyond_repair),
        Property::sometimes(REPLACED, is_replaced),
        Property::sometimes(BOUNDS_REACHED, has_reached_bounds),
        Property::sometimes(TAKEN_BACK, is_taken_back),
    ]
}

/// Returns whether each leader has all committed entries, unless a later one has committed them.
fn has_lost_nothing(state: &State) -> bool {
    let (term, _) = state.committed.end();
    let mut leaders = state.servers.iter().filter(|it| it.is_leader() && it.term >= term);
    !state.has_diverged && leaders.all(|it| it.log.starts_with(&state.committed))
}

fn is_replaced(model: &Voting, state: &State) -> bool {
    let (first, now) = (model.first_membership().voters(), state.committed.membership().voters());
    !first.includes(now)
        && first.ids().any(|id| !now.has(id) && state.server(id).role == Role::Gone)
}

fn has_reached_bounds(model: &Voting, state: &State) -> bool {
    state.budget == NONE && state.copy.is_none() && state.elected >> model.bounds.terms != 0
}

/// Returns whether a leader has committed its own removal, which no quorum of the others has.
fn is_taken_back(model: &Voting, state: &State) -> bool {
    let has_left = |id: Id| {
        let server = state.server(id);
        let Role::Leader { commit, .. } = server.role else { return false };
        let Some((index, membership)) = server.log.memberships().next() else { return false };
        let has_it = |it: Id| state.server(it).log.common(&server.log) > index;
        commit > index
            && !membership.voters().has(id)
            && !membership.is_quorum(membership.voters().filter(has_it))
    };
    model.bounds.voters == 4 && model.bounds.servers().ids().any(has_left)
}

impl Voting {
    /// Returns servers that should elect a leader while all others are down, but cannot.
    pub(super) fn stuck_quorum(&self, state: &State) -> Option<Set> {
        self.quorums(state).find(|servers| !self.can_elect(state, *servers))
    }

    /// Returns the sets of servers to which `identity.md` promises a leader.
    ///
    /// A set has to be a quorum of the committed membership, and of each later one that its
    /// servers may act on. If the log of one of them was cut, it has to include all those voters.
    /// If a quorum of the remaining voters lacks the committed membership, the earlier voters that
    /// they know are needed too. If all lack it, and it has ended a change, nothing is promised.
    pub(super) fn quorums(&self, state: &State) -> impl Iterator<Item = Set> {
        let up = self.bounds.servers().filter(|id| state.server(id).role != Role::Gone);
        let whole = up.filter(|id| !state.server(id).is_in_doubt || state.server(id).is_fresh());
        // Only the founder and those with its first entry know of a new cluster.
        let informed = up.filter(|id| state.server(id).log.len() > 0 || state.founder == Some(id));
        let last = |log: &Log| log.memberships().next().and_then(|(at, _)| log.position(at + 1));
        let later = up.filter(|id| last(&state.server(id).log) > last(&state.committed));
        let viable = later.filter(|id| state.server(id).log.starts_with(&state.committed));
        let committed = match state.committed.len() {
            0 => self.first_membership(),
            _ => state.committed.membership(),
        };
        let index = state.committed.memberships().next().map(|(index, _)| index);
        let has_it = |id| index.is_none_or(|it| state.server(id).log.common(&state.committed) > it);
        let keepers = committed.new.filter(has_it);
        let is_behind = committed.is_quorum(committed.voters().filter(|id| !has_it(id)));
        up.subsets().filter(move |servers| {
            let known = |by: Set| {
                let ids = Set(by.0 & servers.0).ids();
                [committed].into_iter().chain(ids.map(|id| state.server(id).log.membership()))
            };
            let is_enough = if whole.includes(*servers) {
                known(viable).all(|it| it.is_quorum(*servers))
            } else if servers.0 & keepers.0 != 0 {
                let earlier = if is_behind { informed } else { Set(0) };
                known(later).chain(known(earlier)).all(|it| servers.includes(it.voters()))
            } else {
                committed.is_joint() && known(informed).all(|it| servers.includes(it.voters()))
            };
            is_enough && servers.0 & informed.0 != 0
        })
    }

    /// Returns whether one of `servers` wins an election once they have each other's reports. Terms
    /// do not matter, since a candidate tries again with a higher one.
    pub(super) fn can_elect(&self, state: &State, servers: Set) -> bool {
        let mut state = *state;
        let view = |id| View { peers: servers.without(id), is_stale: false };
        if let Some(id) = state.founder.filter(|id| state.server(*id).is_fresh()) {
            state.server_mut(id).log.push(Entry::new(0, Some(self.first_membership())));
        }
        while let Some(id) = servers.ids().find(|id| self.settles(&state, *id, view(*id))) {
            state = self.after(&state, Step::Settle(id, view(id)));
        }
        servers.ids().filter(|id| campaigns(&state, *id)).any(|candidate| {
            let log = &state.server(candidate).log;
            let grants = |id| {
                id == candidate
                    || self.rules.accepts_log(&state, id, view(id), candidate, log.end())
            };
            log.membership().is_quorum(servers.filter(grants))
        })
    }
}

/// Returns whether a server is sure to campaign.
fn campaigns(state: &State, id: Id) -> bool {
    let server = state.server(id);
    let was_voter = server.log.memberships().take(2).any(|(_, it)| it.voters().has(id));
    was_voter && !server.is_in_doubt && !may_know_of_removal(state, id)
}

/// Returns whether the last membership of a server has removed it, and it may know that this is
/// committed. One that was elected since did not know, and learns it only by a commit in that term.
fn may_know_of_removal(state: &State, id: Id) -> bool {
    let log = &state.server(id).log;
    let mut memberships = log.memberships();
    let Some((index, last)) = memberships.next() else { return false };
    let ((term, _), (committed_term, _)) = (log.end(), state.committed.end());
    !last.voters().has(id)
        && memberships.next().is_some_and(|(_, it)| it.voters().has(id))
        && log.common(&state.committed) > index
        && term <= committed_term
}
