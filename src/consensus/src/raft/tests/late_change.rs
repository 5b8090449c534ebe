//! Tests of a leader that applies a joint membership long after it was committed.

use std::collections::BTreeSet;
use std::time::Duration;

use super::support::World;
use crate::id::NodeId;
use crate::raft::*;
use crate::simulator::disk::TRANSFERS;

/// Commits an entry that the leader has to read from its disk to apply it, and holds that read.
fn stall_state_machine(world: &mut World, leader: NodeId) {
    let usual = std::mem::replace(&mut world.delays().latency, 30_000);
    (1..=2).for_each(|seq| _ = world.propose(leader, seq, &[7; 20_000]));
    world.run_for(Duration::from_millis(20));
    let slot = world.slot(leader);
    world.cluster.servers[slot].disk.held = TRANSFERS;
    world.run_for(Duration::from_millis(100));
    world.delays().latency = usual;
    assert!(world.status(leader).applied < world.status(leader).committed);
}

#[test]
fn the_late_end_of_a_change_of_voters_does_not_undo_the_next_change() {
    let (mut world, leader) =
        World::founded_with(4, 13, |config| config.log.snapshot_after_bytes = 128 << 10);
    let others = world.others(leader);
    world.run_for(Duration::from_millis(100));
    let new = world.add_server();
    world.engine(leader).add_learner(new, Peer::default());
    world.run_for(Duration::from_secs(1));
    stall_state_machine(&mut world, leader);

    let first = BTreeSet::from([leader, others[0], others[1]]);
    let second = BTreeSet::from([leader, others[0], others[1], new]);
    for voters in [&first, &second] {
        world.engine(leader).change_voters(voters.clone());
        world.run_for(Duration::from_millis(1_500));
        assert_eq!(*world.status(leader).voters, *voters);
    }
    world.hold_disk(leader, false);
    world.run_for(Duration::from_secs(3));
    assert_eq!(*world.status(leader).voters, second);
    world.assert_no_trouble();
}
