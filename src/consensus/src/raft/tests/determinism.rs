//! Test that the same seed leads to the same run.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use super::support::World;

/// Runs five servers that elect a leader, write, lose the leader and continue. Returns all their
/// effects, and hashes over the random numbers that they drew.
fn story(seed: u64) -> (Vec<String>, Vec<u64>) {
    let mut world = World::with_delays(5, seed, |_| ());
    let effects = Rc::new(RefCell::new(Vec::new()));
    let sink = Rc::clone(&effects);
    world.trace(move |line| sink.borrow_mut().push(line.to_string()));
    let leader = world.await_leader();
    for seq in 1..=50 {
        world.propose(leader, seq, &seq.to_le_bytes());
        world.run_for(Duration::from_micros(700));
    }
    let mut draws = vec![world.engine(leader).draws()];
    world.kill(leader);
    let next = world.await_leader();
    world.commit(next, 100, b"after");
    world.start(leader);
    world.run_for(Duration::from_secs(2));
    world.assert_no_trouble();
    draws.extend(world.ids().into_iter().map(|node| world.engine(node).draws()));
    (effects.take(), draws)
}

#[test]
fn the_same_seed_gives_the_same_run_and_another_another() {
    let first = story(7);
    assert_eq!(first, story(7));
    let other = story(8);
    assert!(first.0 != other.0 && first.1 != other.1);
}

#[test]
fn an_engine_can_move_to_another_thread() {
    fn check<T: Send>() {}
    check::<crate::raft::Engine<super::support::Tally>>();
}
