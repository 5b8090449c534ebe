//! The large bounds of leases, which `make test-model` searches.

use super::tests::{ELECTION, check};
use super::{Bounds, RETRIED, STARTS_LATE, SURVIVES};

#[test]
#[ignore = "longer: make soak"]
fn an_election() {
    check(ELECTION, &[RETRIED, SURVIVES]);
}

#[test]
#[ignore = "longer: make soak"]
fn reordered_messages_and_a_crash() {
    check(Bounds { ticks: 3, leaders: 1, crashes: 1, messages: 2 }, &[RETRIED, STARTS_LATE]);
}
