//! Tests with a peer that lies: it may block a cluster, but no message of it makes a server panic.
//!
//! The peer does not lie about things that no check can verify: whether it granted a vote, whether
//! it has certain entries, and whether it was elected.

use std::time::Duration;

use super::world::{Note, World, id};
use crate::consensus::*;
use crate::simulator::forge::forge;

fn small(config: &mut EngineConfig) {
    config.log.snapshot_after_bytes = 3_000;
    config.log.keep_bytes = 1_000;
    config.log.keep_entries = 20;
}

fn lie(seed: u64) {
    let mut world = World::with(3, seed, small);
    world.found();
    world.await_leader();
    world.forge = Some(forge);
    for seq in 1..=100 {
        for n in 1..=3 {
            world.propose(id(n), seq * 10 + n, &[n as u8; 40]);
        }
        if seq % 20 == 0 {
            let node = id(world.draw(3) + 1);
            world.isolate(node);
        }
        if seq % 20 == 10 {
            world.heal();
        }
        world.run_for(Duration::from_millis(50));
    }
    let halted = world.log.iter().find(|(_, note)| matches!(note, Note::Halt(_)));
    assert_eq!(halted, None, "seed {seed}");
    let rejected = world.log.iter().filter(|(_, note)| matches!(note, Note::Rejected(..)));
    assert!(rejected.count() > 10, "seed {seed}");
}

#[test]
fn no_forged_message_makes_a_server_panic() {
    (1..=4).for_each(lie);
}
