//! Clusters of 1 to 7 servers. With as many servers lost as tolerated, the cluster works. With one
//! more lost, it stops. When they return, nothing is lost, invented or repeated.
//!
//! A cluster of n servers tolerates the loss of T = n - (n / 2 + 1). Each plan in
//! `sim/scenarios/quorum/` cuts the power of T servers at once and restarts them. Then it cuts the
//! power of T + 1 servers, restarts one, which is enough, and then the rest. There is a plan with
//! the leader among them, and one without.

use std::collections::BTreeSet;

use cronclave_sim::stored::{self, QUORUM, quorum_plans};
use cronclave_sim_engine::plan::{Action, Expect};
use cronclave_sim_engine::run::World;

fn size(size: usize) {
    for name in quorum_plans(size) {
        assert_eq!(stored::replay(QUORUM, &name, World::Madsim), Ok(()));
    }
}

#[test]
fn one_server() {
    size(1);
}

#[test]
fn two_servers() {
    size(2);
}

#[test]
fn three_servers() {
    size(3);
}

#[test]
fn four_servers() {
    size(4);
}

#[test]
fn five_servers() {
    size(5);
}

#[test]
fn six_servers() {
    size(6);
}

#[test]
fn seven_servers() {
    size(7);
}

#[test]
fn every_plan_loses_as_many_as_the_table_says() {
    let listed: BTreeSet<String> = (1..=7).flat_map(quorum_plans).collect();
    assert_eq!(stored::names(QUORUM).expect("it is there"), listed);
    for size in 1..=7 {
        let tolerated = size - (size / 2 + 1);
        for name in quorum_plans(size) {
            let plan = stored::read(QUORUM, &name).expect("it is a plan");
            assert_eq!(plan.options.servers, size, "{name}");
            let crashes = plan.steps.iter().filter(|step| matches!(step.action, Action::Crash(..)));
            assert_eq!(crashes.count(), tolerated + tolerated + 1, "{name}");
            let is_still = |action: &Action| matches!(action, Action::Expect(Expect::Still(_)));
            assert_eq!(plan.steps.iter().filter(|step| is_still(&step.action)).count(), 1);
        }
    }
}
