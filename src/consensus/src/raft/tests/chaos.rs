//! Tests with random faults: acknowledged entries are kept, and all servers agree.

use std::collections::BTreeMap;
use std::time::Duration;

use super::support::{Note, World, id};
use crate::raft::*;

fn small(config: &mut EngineConfig) {
    config.log.snapshot_after_bytes = 3_000;
    config.log.keep_bytes = 1_000;
    config.log.keep_entries = 20;
    config.batch_bytes = 300;
}

fn end_faults(world: &mut World) {
    world.ids().into_iter().for_each(|node| world.hold_disk(node, false));
    world.heal();
    world.start_all();
}

/// Servers crash, restart, lose their connections and hang under load. Afterwards all faults end.
fn survive(seed: u64) {
    let (mut world, _) = World::founded_with(3 + (seed % 2) * 2, seed, small);
    let count = world.ids().len() as u64;
    let mut sent = BTreeMap::new();
    for seq in 1..=200 {
        let (node, other) = (id(world.draw(count) + 1), id(world.draw(count) + 1));
        match world.draw(20) {
            0 => world.kill(node),
            1 => world.isolate(node),
            2 => world.hold_disk(node, true),
            3 => world.mute(node, other),
            4..=6 => end_faults(&mut world),
            _ => {}
        }
        for n in 1..=count {
            if world.is_up(id(n)) {
                let payload = format!("{seq}/{n}");
                let command = world.propose(id(n), seq * 10 + n, payload.as_bytes());
                sent.insert(command, payload);
            }
        }
        let pause = 1_000 + world.draw(150_000);
        world.run_for(Duration::from_micros(pause));
    }
    end_faults(&mut world);
    // A leader that heard nobody until now has no lease yet, and rightly refuses writes.
    world.run_for(Duration::from_secs(2));
    let leader = world.await_leader();
    world.commit(leader, 100_000, b"last");
    world.run_for(Duration::from_secs(10));
    let leader = world.await_leader();
    let tally = world.machine(leader);
    for n in 1..=count {
        assert_eq!(world.machine(id(n)), tally, "server {n} differs, seed {seed}");
    }
    let kept: std::collections::BTreeSet<_> = tally.0.iter().map(|b| b.to_vec()).collect();
    let mut acknowledged = 0;
    for (_, note) in world.notes() {
        match note {
            Note::Proposed(command, Ok(_)) => {
                acknowledged += 1;
                let payload = sent.get(command).map_or("last", String::as_str);
                assert!(kept.contains(payload.as_bytes()), "{payload} is lost, seed {seed}");
            }
            Note::Halt(reason) => panic!("seed {seed}: {reason}"),
            Note::Rejected(peer, reason) => panic!("seed {seed}: {peer}: {reason}"),
            Note::Proposed(..) | Note::Read(..) | Note::Change(..) | Note::Settled(_) => {}
        }
    }
    assert!(acknowledged > 20, "only {acknowledged} were acknowledged, seed {seed}");
}

#[test]
fn what_was_acknowledged_survives_random_faults() {
    (1..=4).for_each(survive);
}
