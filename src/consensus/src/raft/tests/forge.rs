//! Tests with a peer that lies: it may block a cluster, but no message of it makes a server panic.
//!
//! The peer does not lie about things that no check can verify: whether it granted a vote, whether
//! it has certain entries, and whether it was elected.

use std::time::Duration;

use super::support::{Note, World, id};
use crate::raft::*;
use crate::simulator::fixtures::Chance;
use crate::simulator::forge::forge;

fn small(config: &mut EngineConfig) {
    config.log.snapshot_after_bytes = 3_000;
    config.log.keep_bytes = 1_000;
    config.log.keep_entries = 20;
}

/// Sends a changed copy ahead of every fourth message.
fn add_forged_copy(chance: &mut Chance, message: Message) -> Vec<Message> {
    if chance.below(4) != 0 {
        return vec![message];
    }
    let mut copy = message.clone();
    forge(chance, &mut copy);
    vec![copy, message]
}

fn lie(seed: u64) {
    let (mut world, _) = World::founded_with(3, seed, small);
    world.stop_checks();
    world.cluster.tamper = Some(add_forged_copy);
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
    let halted = world.notes().iter().find(|(_, note)| matches!(note, Note::Halt(_)));
    assert_eq!(halted, None, "seed {seed}");
    let rejected = world.notes().iter().filter(|(_, note)| matches!(note, Note::Rejected(..)));
    assert!(rejected.count() > 10, "seed {seed}");
}

#[test]
fn no_forged_message_makes_a_server_panic() {
    (1..=4).for_each(lie);
}
