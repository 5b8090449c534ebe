//! The large bounds of the voting rules, which `make test-model` searches.

use super::bounds::{Bounds, NONE};
use super::properties as is;
use super::samples::replay_random_traces;
use super::state::Budget;
use super::tests::check;

const PLAIN: Bounds = Bounds::PLAIN;
const CHANGE_AND_TWO_CUTS: Budget = Budget { changes: 1, cuts: 2, ..NONE };

#[test]
#[ignore = "longer: make soak"]
fn all_faults() {
    let budget = Budget { commands: 0, changes: 1, cuts: 1, lost_disks: 1, copies: 1, delays: 1 };
    let bounds = Bounds { loses_replies: true, budget, ..PLAIN };
    check("all faults", bounds, &[is::SETTLED_BY_LEADER, is::COPY_RECOGNIZED, is::COPY_ACCEPTED]);
}

#[test]
#[ignore = "longer: make soak"]
fn late_reports() {
    let bounds = Bounds { budget: Budget { commands: 1, cuts: 2, delays: 1, ..NONE }, ..PLAIN };
    check("late reports", bounds, &[is::SETTLED_WITHOUT_QUORUM, is::VOTED_IN_DOUBT]);
}

#[test]
#[ignore = "longer: make soak"]
fn replacement() {
    let bounds = Bounds { learners: 1, moved_voters: 2, budget: CHANGE_AND_TWO_CUTS, ..PLAIN };
    check("replacement", bounds, &[is::VOTED_IN_DOUBT]);
}

#[test]
#[ignore = "longer: make soak"]
fn interrupted_promotion_in_doubt() {
    let budget = Budget { changes: 1, cuts: 1, ..NONE };
    let bounds = Bounds { learners: 1, terms: 3, budget, ..PLAIN };
    check("interrupted promotion in doubt", bounds, &[is::LEARNER_VOTED]);
}

#[test]
#[ignore = "longer: make soak"]
fn interrupted_removal() {
    let faults = Bounds { lost_entries: 2, budget: CHANGE_AND_TWO_CUTS, ..PLAIN };
    check("interrupted removal", Bounds { terms: 3, moved_voters: 2, ..faults }, &[]);
}

#[test]
#[ignore = "longer: make soak"]
fn two_changes() {
    let budget = Budget { changes: 2, ..CHANGE_AND_TWO_CUTS };
    let faults = Bounds { lost_entries: 2, budget, ..PLAIN };
    check("two changes", Bounds { voters: 2, learners: 1, moved_voters: 3, ..faults }, &[]);
}

#[test]
#[ignore = "longer: make soak"]
fn four_voters() {
    check("four voters", Bounds { voters: 4, budget: CHANGE_AND_TWO_CUTS, ..PLAIN }, &[]);
}

#[test]
#[ignore = "longer: make soak"]
fn many_random_traces() {
    replay_random_traces(0..1_000);
}
