//! The large bounds of the voting rules, which `make test-model` searches.

use super::bounds::{Bounds, NONE};
use super::pairs::{DIMENSIONS, search_chosen, search_pairs};
use super::properties as is;
use super::samples::replay_random_traces;
use super::state::Budget;
use super::tests::check;

const PLAIN: Bounds = Bounds::PLAIN;
const CHANGE_AND_TWO_CUTS: Budget = Budget { changes: 1, cuts: 2, ..NONE };
const CHANGE_AND_CUT: Budget = Budget { changes: 1, cuts: 1, ..NONE };
const ONE_OF_EACH: Budget =
    Budget { commands: 1, changes: 1, cuts: 1, lost_disks: 1, copies: 1, delays: 1 };

#[test]
#[ignore = "longer: make soak"]
fn all_faults_of_two() {
    let bounds = Bounds { voters: 2, loses_replies: true, budget: ONE_OF_EACH, ..PLAIN };
    check("all faults, two voters", bounds, &[is::SETTLED_BY_LEADER, is::COPY_RECOGNIZED]);
}

#[test]
#[ignore = "longer: make soak"]
fn all_faults_of_three() {
    let budget = Budget { commands: 0, ..ONE_OF_EACH };
    let bounds = Bounds { terms: 1, loses_replies: true, budget, ..PLAIN };
    check("all faults, three voters", bounds, &[is::SETTLED_BY_LEADER, is::COPY_RECOGNIZED]);
}

#[test]
#[ignore = "longer: make soak"]
fn late_reports() {
    let bounds = Bounds { budget: Budget { commands: 1, cuts: 2, delays: 1, ..NONE }, ..PLAIN };
    check("late reports", bounds, &[is::SETTLED_WITHOUT_QUORUM, is::VOTED_IN_DOUBT]);
}

#[test]
#[ignore = "longer: make soak"]
fn promotion_with_two_cuts() {
    let bounds = Bounds { learners: 1, budget: CHANGE_AND_TWO_CUTS, ..PLAIN };
    check("promotion, two cuts", bounds, &[is::VOTED_IN_DOUBT]);
}

#[test]
#[ignore = "longer: make soak"]
fn two_changes() {
    let budget = Budget { changes: 2, ..CHANGE_AND_TWO_CUTS };
    let faults = Bounds { lost_entries: 2, budget, ..PLAIN };
    let bounds = Bounds { voters: 2, learners: 1, moved_voters: 3, ..faults };
    check("two changes", bounds, &[is::VOTED_IN_DOUBT]);
}

#[test]
#[ignore = "longer: make soak"]
fn four_voters() {
    let bounds = Bounds { voters: 4, budget: CHANGE_AND_CUT, ..PLAIN };
    check("four voters", bounds, &[is::SETTLED_BY_LEADER]);
}

/// The leader's own log is no part of the quorum that commits its removal, and with four voters,
/// two of the three others are no majority of the old voters.
#[test]
#[ignore = "longer: make soak"]
fn acknowledgement_taken_back() {
    let four = Bounds { voters: 4, syncs_late: true, budget: CHANGE_AND_CUT, ..PLAIN };
    let bounds = Bounds { lost_entries: 2, loses_replies: true, ..four };
    check("acknowledgement taken back", bounds, &[is::TAKEN_BACK]);
    let bounds = Bounds { budget: CHANGE_AND_TWO_CUTS, ..four };
    check("acknowledgement taken back, two cuts", bounds, &[is::TAKEN_BACK]);
}

/// With `DIMENSIONS=cut,command,late-messages`, this searches only that one combination.
#[test]
#[ignore = "longer: make soak"]
fn all_pairs() {
    match std::env::var("DIMENSIONS") {
        Ok(names) if !names.trim().is_empty() => search_chosen(&names),
        Ok(_) | Err(_) => search_pairs(&Vec::from_iter(DIMENSIONS)),
    }
}

#[test]
#[ignore = "longer: make soak"]
fn replacement() {
    let bounds = Bounds { learners: 1, moved_voters: 2, budget: CHANGE_AND_CUT, ..PLAIN };
    check("replacement", bounds, &[is::SETTLED_BY_LEADER]);
}

#[test]
#[ignore = "longer: make soak"]
fn many_random_traces() {
    replay_random_traces(0..1_000);
}
