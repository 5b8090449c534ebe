//! Bugs that tests plant in the store, and that the simulator has to find and to shrink.

use std::cell::Cell;

use cronclave_consensus::simulator::{self, Failure, ReadMode};

use crate::workload::Clients;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Bug {
    /// A leader answers reads without asking a quorum.
    StaleRead,
    /// The store does not recognize the last request of a client.
    RetryAppliedTwice,
}

thread_local! {
    /// A cluster runs in the thread of its test. Another type of machine for each bug would compile
    /// the engine once more.
    static PLANTED: Cell<Option<Bug>> = const { Cell::new(None) };
}

pub(crate) fn is_on(bug: Bug) -> bool {
    PLANTED.get() == Some(bug)
}

pub(crate) fn read_mode() -> ReadMode {
    if is_on(Bug::StaleRead) { ReadMode::Leader } else { ReadMode::ReadIndex }
}

/// Returns clients that repeat a request only after they have learned that it has failed.
fn clients() -> Clients {
    let mut clients = Clients::default();
    clients.has_duplicates = false;
    clients
}

/// Returns the shrunk failure of the first seed that finds the bug on five servers. Its plan has to
/// fail with the bug, and to pass without it.
fn find_and_shrink(bug: Bug) -> Failure {
    PLANTED.set(Some(bug));
    let found = (0..200).find_map(|seed| simulator::run(clients(), 5, seed).err());
    let found = found.expect("no seed finds the bug");
    let shrunk = simulator::shrink(clients, found.clone());
    println!("{found}\n{}\n{shrunk}", shrunk.trace.join("\n"));
    let plan = shrunk.plan.clone().unwrap();
    assert!(shrunk.servers < 5 && plan.steps() <= 8 && shrunk.trace.len() < found.trace.len());
    assert_eq!(simulator::replay(clients(), &plan).as_ref(), Err(&shrunk));
    PLANTED.set(None);
    simulator::replay(clients(), &plan).unwrap();
    shrunk
}

#[test]
fn a_stale_read_is_found_and_shrunk() {
    assert!(find_and_shrink(Bug::StaleRead).reason.starts_with("stale read: "));
}

#[test]
fn a_retry_that_is_applied_twice_is_found_and_shrunk() {
    let Failure { reason, trace, .. } = find_and_shrink(Bug::RetryAppliedTwice);
    assert!(reason.starts_with("invariant: "));
    let last_entry = trace.last().unwrap().split_once(": ").unwrap().1;
    let request = last_entry.split_once(" -> ").unwrap().0;
    let count = |text: String| trace.iter().filter(|line| line.contains(&text)).count();
    assert!(count(format!(": {request} -> ")) >= 2);
    assert!(count(format!("unknown outcome of {request}")) >= 1);
}

#[test]
fn the_printed_command_replays_the_shrunk_failure() {
    PLANTED.set(Some(Bug::RetryAppliedTwice));
    let printed = crate::run(&["verify", "5"]).unwrap_err().to_string();
    println!("{printed}");
    let plan = printed.rsplit_once("make engine-replay PLAN=").unwrap().1;
    let replayed = crate::run(&["replay", plan]).unwrap_err().to_string();
    assert!(replayed.starts_with("a plan of ") && printed.contains(&replayed), "{replayed}");
    PLANTED.set(None);
    crate::run(&["replay", plan]).unwrap();
}
