use super::*;
use crate::search::search;

/// Searches with the real `Formation`.
pub(super) fn check(servers: u32, proposals: u8) {
    let name = format!("bootstrap of {servers} servers with {proposals} proposals");
    let outcome = search(&name, || Bootstrap::new(servers, proposals, Servers::default()));
    outcome.assert_holds(&[ALL_FOUND, FOUNDED_AFTER_RELEASE, SEPARATE_CLUSTERS]);
}

#[test]
fn three_servers_found_one_cluster() {
    check(3, 2);
}

#[test]
fn finds_a_pledge_that_a_restart_loses() {
    let outcome = search("lost pledges", || Bootstrap::new(2, 2, Servers::new(true)));
    outcome.expect_violation(ONE_CLUSTER);
}
