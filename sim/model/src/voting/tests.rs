use std::hash::{BuildHasher, RandomState};

use stateright::Model;

use super::bounds::{Bounds, NONE};
use super::log::Set;
use super::properties::{self as is, NOTHING_LOST, ONE_LEADER, PROGRESS};
use super::replay::{Replay, Stop};
use super::rules::{REAL, RuleTable, View};
use super::samples::replay_random_traces;
use super::state::Budget;
use super::steps::{Fate, Step};
use super::{Voting, weakened};
use crate::search::{STEPS_MAX, Trace, search, search_up_to};

const PLAIN: Bounds = Bounds::PLAIN;

/// Searches with the real rules, and replays what it finds: a counterexample, or the examples of
/// the `sometimes` properties.
pub(super) fn check(name: &str, bounds: Bounds, sometimes: &[&str]) {
    check_up_to(STEPS_MAX, name, bounds, sometimes);
}

/// Like [`check`], but fails after `steps_max` steps. Returns the number of states.
pub(super) fn check_up_to(
    steps_max: usize,
    name: &str,
    bounds: Bounds,
    sometimes: &[&str],
) -> usize {
    let outcome = search_up_to(steps_max, name, || Voting::new(bounds, REAL));
    let model = Voting::new(bounds, REAL);
    if let Some(trace) = &outcome.counterexample {
        panic!("{}", confirm(&model, trace).1);
    }
    outcome.assert_holds(sometimes);
    for trace in outcome.examples.values() {
        if let Err(Stop::Differs(what)) = Replay::new(&model).take_all(&trace.steps) {
            panic!("{what}\nin the example of {}", trace.describe());
        }
    }
    outcome.states
}

/// Replays a counterexample. Returns whether real engines do better, and a description.
pub(super) fn confirm(model: &Voting, trace: &Trace<Voting>) -> (bool, String) {
    let mut replay = Replay::new(model);
    let (differ, result) = match (replay.take_all(&trace.steps), model.stuck_quorum(&trace.end)) {
        (Err(Stop::Differs(what)), _) => (true, format!("differ: {what}")),
        (Err(Stop::OutsideModel(why)), _) => (false, format!("cannot follow: {why}")),
        (Ok(()), Some(servers)) if trace.property == PROGRESS => match replay.elects(servers) {
            true => (true, format!("differ: {servers:?} elect a leader")),
            false => (false, format!("fail too: {servers:?} elect no leader")),
        },
        (Ok(()), _) => (false, "fail too: they end in the same state".to_owned()),
    };
    (differ, format!("violated: {}\nReal engines {result}", trace.describe()))
}

/// Checks that the search finds the bug of `rules`, and that real engines do not have it.
fn assert_found(rules: RuleTable, bounds: Bounds, property: &str) {
    let trace = search("a weakened rule", || Voting::new(bounds, rules)).expect_violation(property);
    let (differ, description) = confirm(&Voting::new(bounds, rules), &trace);
    assert!(differ, "{description}");
}

#[test]
fn cut_logs() {
    let budget = Budget { commands: 1, cuts: 2, ..NONE };
    let bounds = Bounds { lost_entries: 2, loses_replies: true, budget, ..PLAIN };
    let sometimes =
        [is::SETTLED_BY_LEADER, is::SETTLED_WITHOUT_QUORUM, is::VOTED_IN_DOUBT, is::BEYOND_REPAIR];
    check("cut logs", bounds, &sometimes);
}

#[test]
fn two_elections() {
    let bounds = Bounds { terms: 3, budget: Budget { commands: 1, cuts: 1, ..NONE }, ..PLAIN };
    check("two elections", bounds, &[is::SETTLED_BY_LEADER]);
}

const TWO_ELECTIONS_AND_CUTS: Bounds =
    Bounds { terms: 3, budget: Budget { commands: 1, cuts: 2, ..NONE }, ..PLAIN };

#[test]
fn two_elections_and_two_cuts() {
    let bounds = Bounds { seals_terms: true, ..TWO_ELECTIONS_AND_CUTS };
    check("two elections and two cuts", bounds, &[is::SETTLED_WITHOUT_QUORUM]);
}

#[test]
fn first_election() {
    let bounds = Bounds { begins_empty: true, budget: Budget { cuts: 2, ..NONE }, ..PLAIN };
    check("first election", bounds, &[is::FRESH_LOG_TRUSTED]);
}

#[test]
fn small_cluster() {
    let budget = Budget { changes: 1, cuts: 2, ..NONE };
    let bounds = Bounds { voters: 2, learners: 1, moved_voters: 3, budget, ..PLAIN };
    check("small cluster", bounds, &[is::SETTLED_WITHOUT_QUORUM, is::VOTED_IN_DOUBT]);
}

#[test]
fn promotion() {
    let bounds = Bounds { learners: 1, budget: Budget { changes: 1, cuts: 1, ..NONE }, ..PLAIN };
    check("promotion", bounds, &[is::VOTED_IN_DOUBT]);
}

#[test]
fn interrupted_promotion() {
    let bounds = Bounds { learners: 1, terms: 3, budget: Budget { changes: 1, ..NONE }, ..PLAIN };
    check("interrupted promotion", bounds, &[is::LEARNER_VOTED]);
}

#[test]
fn removal() {
    let bounds = Bounds { budget: Budget { changes: 1, cuts: 2, ..NONE }, ..PLAIN };
    check("removal", bounds, &[is::VOTED_IN_DOUBT]);
}

#[test]
fn lost_disk() {
    let budget = Budget { changes: 2, lost_disks: 1, ..NONE };
    let bounds = Bounds { spares: 1, terms: 1, moved_voters: 2, budget, ..PLAIN };
    check("lost disk", bounds, &[is::REPLACED]);
}

#[test]
fn older_copy() {
    let bounds = Bounds { budget: Budget { commands: 1, cuts: 1, copies: 1, ..NONE }, ..PLAIN };
    check("older copy", bounds, &[is::COPY_RECOGNIZED, is::COPY_ACCEPTED]);
}

#[test]
fn late_messages() {
    let bounds = Bounds { budget: Budget { cuts: 1, delays: 1, ..NONE }, ..PLAIN };
    check("late messages", bounds, &[is::SETTLED_BY_LEADER]);
}

#[test]
fn random_traces_are_those_of_real_engines() {
    replay_random_traces(0..60);
}

#[test]
fn states_are_the_same_if_only_the_numbers_of_the_servers_differ() {
    let model = Voting::new(PLAIN, REAL);
    let (first, hasher) = (model.init_states()[0], RandomState::new());
    let hash = |id| hasher.hash_one(model.after(&first, Step::Campaign(id)));
    assert_eq!(hash(1), hash(2));
    assert_ne!(hash(1), hasher.hash_one(first));
}

/// This is a limit that `identity.md` names, and for which the search expects no leader.
#[test]
fn a_removed_server_has_to_restart_if_all_remaining_voters_lose_its_removal() {
    let budget = Budget { changes: 1, cuts: 1, ..NONE };
    let model = Voting::new(Bounds { voters: 2, budget, ..PLAIN }, REAL);
    let append = Step::Append { from: 0, to: 1, fate: Fate::Answered };
    let removal = Step::ChangeVoters { leader: 0, voters: Set(0).with(1) };
    for restarts in [false, true] {
        let mut replay = Replay::new(&model);
        replay.take_all(&[removal, append, append, Step::Cut { id: 1, len: 3 }]).unwrap();
        if restarts {
            replay.kill(0);
        }
        assert_eq!(replay.elects(Set::first(2)), restarts);
    }
}

/// Only server 2 keeps the committed removal of server 0, so no leader may be elected without it.
#[test]
fn a_removal_survives_if_a_cut_takes_back_an_acknowledgement_and_the_leader_has_not_synced() {
    let budget = Budget { changes: 1, cuts: 1, ..NONE };
    let model = Voting::new(Bounds { voters: 4, syncs_late: true, budget, ..PLAIN }, REAL);
    let append = |to| Step::Append { from: 0, to, fate: Fate::Answered };
    let removal = Step::ChangeVoters { leader: 0, voters: Set::first(4).without(0) };
    let (cut, crash) = (Step::Cut { id: 1, len: 3 }, Step::Crash { id: 0, len: 3 });
    for (absent, elects) in [(2, false), (0, true)] {
        let mut replay = Replay::new(&model);
        replay.take_all(&[removal, append(1), append(2), append(1), cut, append(2)]).unwrap();
        assert_eq!(replay.state.committed.len(), 4);
        assert!(model.next_steps(&replay.state).iter().any(|(step, _)| *step == crash));
        replay.take(crash).unwrap();
        assert_eq!(replay.elects(Set::first(4).without(absent)), elects);
    }
}

/// Two torn writes lead here. The others accept only the log of server 3, which is being removed.
#[test]
fn a_server_in_doubt_that_is_being_removed_can_be_elected() {
    let budget = Budget { changes: 1, cuts: 2, ..NONE };
    let model = Voting::new(Bounds { voters: 4, budget, ..PLAIN }, REAL);
    let (fate, view) = (Fate::Answered, View { peers: Set(0).with(3), is_stale: false });
    let append = |to| Step::Append { from: 0, to, fate };
    let vote = |to| Step::Vote { from: 3, to, view, fate };
    let removal = Step::ChangeVoters { leader: 0, voters: Set::first(3) };
    let cut = |id| Step::Cut { id, len: 4 };
    let mut replay = Replay::new(&model);
    replay.take_all(&[removal, append(1), append(3), cut(0)]).unwrap();
    replay.take_all(&[Step::Campaign(3), vote(1), vote(2), cut(3)]).unwrap();
    assert_eq!(model.stuck_quorum(&replay.state), None);
    assert!(replay.elects(Set::first(4)));
}

/// Server 0 commits its removal by servers 1 and 2, and then takes `steps`. After two cuts, only
/// server 1 of the remaining voters has that entry, and the others accept only the log of server 0.
fn replay_lost_removal<'a>(model: &'a Voting, steps: &[Step]) -> Replay<'a> {
    let append = |to| Step::Append { from: 0, to, fate: Fate::Answered };
    let removal = Step::ChangeVoters { leader: 0, voters: Set::first(4).without(0) };
    let mut replay = Replay::new(model);
    replay.take_all(&[removal, append(1), append(2), append(1), append(2)]).unwrap();
    replay.take_all(steps).unwrap();
    replay.take_all(&[Step::Cut { id: 2, len: 3 }, Step::Cut { id: 3, len: 2 }]).unwrap();
    replay
}

const LOST_REMOVAL: Bounds =
    Bounds { voters: 4, budget: Budget { changes: 1, cuts: 2, ..NONE }, ..PLAIN };

#[test]
fn a_removed_server_that_was_elected_again_campaigns_until_it_commits() {
    let model = Voting::new(LOST_REMOVAL, REAL);
    let (fate, view) = (Fate::Answered, View { peers: Set(0).with(0), is_stale: false });
    let vote = |to| Step::Vote { from: 0, to, view, fate };
    let election = [Step::Crash { id: 0, len: 4 }, Step::Campaign(0), vote(1), vote(3)];
    for restarts in [false, true] {
        let mut replay = replay_lost_removal(&model, &election);
        assert!(model.quorums(&replay.state).any(|it| it == Set::first(4)));
        assert_eq!(model.stuck_quorum(&replay.state), None);
        if restarts {
            replay.kill(0);
        }
        assert!(replay.elects(Set::first(4)));
    }
}

#[test]
fn a_search_that_reaches_its_limit_fails() {
    let bounds = Bounds { seals_terms: true, ..TWO_ELECTIONS_AND_CUTS };
    let search = || check_up_to(100, "a limit", bounds, &[]);
    let panic = std::panic::catch_unwind(search).unwrap_err();
    assert!(panic.downcast_ref::<String>().unwrap().starts_with("the search is incomplete"));
}

mod finds {
    use super::*;

    const CUT: Budget = Budget { cuts: 1, ..NONE };
    const CHANGE: Budget = Budget { changes: 1, ..NONE };
    const CHANGE_AND_CUT: Budget = Budget { changes: 1, ..CUT };

    #[test]
    fn a_cut_log_that_is_ignored_although_it_is_the_longest() {
        let bounds = Bounds { budget: Budget { cuts: 2, ..NONE }, ..PLAIN };
        assert_found(weakened::CUT_LOGS_IGNORED, bounds, NOTHING_LOST);
    }

    #[test]
    fn a_learner_that_blocks_its_promotion() {
        let bounds = Bounds { learners: 1, budget: CHANGE, ..PLAIN };
        assert_found(weakened::NO_LEARNER_VOTE, bounds, PROGRESS);
    }

    #[test]
    fn a_server_in_doubt_that_blocks_its_removal() {
        let bounds = Bounds { voters: 2, terms: 1, budget: CHANGE_AND_CUT, ..PLAIN };
        assert_found(weakened::UNHEARD_REMOVAL_COUNTS, bounds, PROGRESS);
    }

    #[test]
    fn a_wait_for_an_election_that_nobody_can_win() {
        let bounds = Bounds { voters: 2, learners: 1, terms: 1, budget: CHANGE_AND_CUT, ..PLAIN };
        assert_found(weakened::ANY_ELECTION_AWAITED, bounds, PROGRESS);
    }

    #[test]
    fn a_doubt_about_a_fresh_log() {
        let bounds = Bounds { begins_empty: true, terms: 1, budget: CUT, ..PLAIN };
        assert_found(weakened::FRESH_LOG_DOUBTED, bounds, PROGRESS);
    }

    #[test]
    fn a_wait_for_a_log_that_only_a_learner_has() {
        let bounds = Bounds { learners: 1, budget: Budget { cuts: 2, ..CHANGE }, ..PLAIN };
        assert_found(weakened::LEARNERS_LOG_COUNTS, bounds, PROGRESS);
    }

    #[test]
    fn a_leader_that_removes_itself_and_is_ignored_too_early() {
        let bounds = Bounds { budget: Budget { cuts: 2, ..CHANGE }, ..PLAIN };
        assert_found(weakened::OLD_VOTERS_IGNORED, bounds, NOTHING_LOST);
    }

    #[test]
    fn a_doubt_that_ends_without_an_acknowledged_entry() {
        let bounds = Bounds { learners: 1, loses_replies: true, budget: CHANGE_AND_CUT, ..PLAIN };
        assert_found(weakened::ACKNOWLEDGEMENTS_IGNORED, bounds, NOTHING_LOST);
    }

    #[test]
    fn a_doubt_that_ends_before_the_first_commit_of_the_leader() {
        let bounds = Bounds { terms: 3, budget: CUT, ..PLAIN };
        assert_found(weakened::EARLIER_COMMIT_SUFFICES, bounds, NOTHING_LOST);
    }

    #[test]
    fn a_vote_in_doubt_before_all_voters_have_answered() {
        let bounds = Bounds { budget: CUT, ..PLAIN };
        assert_found(weakened::SILENT_VOTERS_IGNORED, bounds, NOTHING_LOST);
    }

    #[test]
    fn a_voter_that_votes_like_a_learner() {
        let bounds = Bounds { terms: 3, budget: CHANGE, ..PLAIN };
        assert_found(weakened::ANY_SERVER_IGNORES_ITS_LOG, bounds, NOTHING_LOST);
    }

    /// The engines leave the seal to the writer of their log, so they fail like the model.
    #[test]
    fn a_cut_that_removes_the_first_entry_of_a_term() {
        let model = || Voting::new(TWO_ELECTIONS_AND_CUTS, REAL);
        let steps = search("a missing seal", model).expect_violation(NOTHING_LOST).steps;
        Replay::new(&model()).take_all(&steps).unwrap();
    }

    /// The engines leave it to their driver to recognize a copy, so they fail like the model.
    #[test]
    fn an_older_copy_that_keeps_its_id() {
        for (rules, commands, property) in [
            (weakened::ONLY_TERMS_COMPARED, 1, NOTHING_LOST),
            (weakened::ONLY_LOGS_COMPARED, 0, ONE_LEADER),
        ] {
            let bounds = Bounds { budget: Budget { commands, copies: 1, ..NONE }, ..PLAIN };
            let outcome = search("a weakened rule", || Voting::new(bounds, rules));
            let steps = outcome.expect_violation(property).steps;
            Replay::new(&Voting::new(bounds, rules)).take_all(&steps).unwrap();
        }
    }
}
