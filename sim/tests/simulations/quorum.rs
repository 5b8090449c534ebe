//! Clusters of 1 to 7 servers. With as many servers lost as tolerated, the cluster works. With one
//! more lost, it stops. When they return, nothing is lost, invented or repeated.
//!
//! A cluster of n servers tolerates the loss of T = n - (n / 2 + 1). Each plan in
//! `sim/scenarios/quorum/` cuts the power of T servers at once and restarts them. Then it cuts the
//! power of T + 1 servers, restarts one, which is enough, and then the rest. There is a plan with
//! the leader among them, and one without.

use std::collections::BTreeSet;

use cronclave_sim::stored;
use cronclave_sim_engine::plan::{Action, Expect};
use cronclave_sim_engine::run::World;

const DIRECTORY: &str = "scenarios/quorum";

fn size(size: usize) {
    for name in plans(size) {
        assert_eq!(stored::replay(DIRECTORY, &name, World::Madsim), Ok(()));
    }
}

/// With a single server, the leader is always among them.
fn plans(size: usize) -> impl Iterator<Item = String> {
    let places = if size == 1 { &["lost"][..] } else { &["lost", "spared"] };
    places.iter().map(move |place| format!("{size}_leader_{place}"))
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
    let listed: BTreeSet<String> = (1..=7).flat_map(plans).collect();
    assert_eq!(stored::names(DIRECTORY).expect("it is there"), listed);
    for size in 1..=7 {
        let tolerated = size - (size / 2 + 1);
        for name in plans(size) {
            let plan = stored::read(DIRECTORY, &name).expect("it is a plan");
            assert_eq!(plan.options.servers, size, "{name}");
            let crashes = plan.steps.iter().filter(|step| matches!(step.action, Action::Crash(..)));
            assert_eq!(crashes.count(), tolerated + tolerated + 1, "{name}");
            let is_still = |action: &Action| matches!(action, Action::Expect(Expect::Still(_)));
            assert_eq!(plan.steps.iter().filter(|step| is_still(&step.action)).count(), 1);
        }
    }
}
