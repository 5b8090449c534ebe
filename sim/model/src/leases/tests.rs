use super::*;
use crate::search::search;

/// Enough time for a renewal, and for the end of the lease after it.
const RENEWAL: Bounds = Bounds { ticks: 5, leaders: 1, crashes: 0, messages: 1 };
pub(super) const ELECTION: Bounds = Bounds { ticks: 3, leaders: 2, crashes: 0, messages: 1 };
const CRASH: Bounds = Bounds { ticks: 3, leaders: 1, crashes: 1, messages: 1 };

pub(super) fn check(bounds: Bounds, sometimes: &[&str]) {
    search(&format!("leases within {bounds:?}"), || Leases::new(bounds, None))
        .assert_holds(sometimes);
}

#[test]
fn a_process_ends_before_its_retry_starts() {
    check(RENEWAL, &[RETRIED]);

    check(CRASH, &[RETRIED, STARTS_LATE]);
}

#[test]
fn finds_each_rule_that_is_left_out() {
    for (bug, bounds, property) in [
        (Bug::NoMargin, RENEWAL, NO_OVERLAP),
        (Bug::CountedFromGrant, RENEWAL, NO_OVERLAP),
        (Bug::NoQuorum, ELECTION, NO_OVERLAP),
        (Bug::NewLeaderDoesNotWait, ELECTION, NO_OVERLAP),
        (Bug::ProofSurvivesPowerFailure, CRASH, ONCE),
    ] {
        search(&format!("{bug:?}"), || Leases::new(bounds, Some(bug))).expect_violation(property);
    }
}
