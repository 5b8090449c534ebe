//! Tests of replication over slow links and to slow disks.

use std::time::Duration;

use super::support::{Note, World};
use crate::id::NodeId;
use crate::raft::*;

/// Returns a cluster that has settled, its leader and its followers.
fn cluster(seed: u64, tweak: fn(&mut EngineConfig)) -> (World, NodeId, [NodeId; 2]) {
    let (mut world, leader) = World::founded_with(3, seed, tweak);
    world.run_for(Duration::from_secs(1));
    world.cluster.counts.entries_sent.clear();
    let others = world.others(leader);
    (world, leader, [others[0], others[1]])
}

fn await_applied(world: &mut World, leader: NodeId, follower: NodeId) {
    let last = world.status(leader).last;
    world.until("it has caught up", |w| (w.status(follower).applied >= last).then_some(()));
}

#[test]
fn followers_with_slow_syncs_commit_and_get_each_entry_once() {
    let (mut world, leader, followers) = cluster(1, |_| ());
    world.delays().slow_syncs.extend(followers.map(|it| (it, 3_000_000)));
    let mut commands = Vec::new();
    for seq in 0..80 {
        commands.push(world.propose(leader, seq, b"x"));
        world.run_for(Duration::from_millis(250));
    }
    let committed = commands.iter().filter(|it| matches!(world.fate(**it), Some(Ok(_)))).count();
    assert!(committed >= 40, "{committed} of the writes of the first ten seconds");
    for follower in followers {
        await_applied(&mut world, leader, follower);
        assert_eq!(world.counts().entries_sent[&follower], 80);
    }
    world.assert_no_trouble();
}

#[test]
fn a_leader_stays_if_all_disks_are_slow_and_is_replaced_if_it_dies() {
    for seed in 0..4 {
        let (mut world, leader, _) = cluster(seed, |_| ());
        world.delays().slow_syncs = world.ids().into_iter().map(|it| (it, 3_000_000)).collect();
        let term = world.status(leader).term;
        (0..3).for_each(|seq| _ = world.commit(leader, seq, b"x"));
        assert_eq!(world.status(leader).term, term);
        world.kill(leader);
        let next = world.await_leader();
        world.commit(next, 9, b"y");
        assert!(world.status(next).term.0 <= term.0 + 2, "{:?}", world.status(next));
    }
}

#[test]
fn a_leader_stays_if_a_slow_follower_has_a_few_fast_syncs() {
    let (mut world, leader, followers) = cluster(1, |_| ());
    world.delays().slow_syncs = world.ids().into_iter().map(|it| (it, 3_000_000)).collect();
    let term = world.status(leader).term;
    world.commit(leader, 0, b"x");
    world.delays().slow_syncs.insert(followers[0], 400_000);
    (1..4).for_each(|seq| _ = world.commit(leader, seq, b"x"));
    assert_eq!((world.await_leader(), world.status(leader).term), (leader, term));
}

#[test]
fn a_narrow_link_carries_each_entry_once() {
    let (mut world, leader, [near, _]) = cluster(2, |config| config.multiplier = 10);
    // The burst needs a little longer than an append could wait before a probe.
    world.delays().rate = 1;
    for seq in 0..60 {
        world.propose(leader, seq, &[7; 20_000]);
    }
    world.run_for(Duration::from_millis(10));
    await_applied(&mut world, leader, near);
    assert_eq!(world.counts().entries_sent[&near], 60);
    world.assert_no_trouble();
}

#[test]
fn an_append_that_a_follower_has_dropped_is_sent_again() {
    let (mut world, leader, [deaf, other]) = cluster(3, |_| ());
    // Without a commit, nothing follows the append.
    world.hold_disk(other, true);
    world.mute(leader, deaf);
    let command = world.propose(leader, 1, b"x");
    world.run_for(Duration::from_millis(20));
    world.heal();
    world.run_for(Duration::from_millis(1_100));
    assert!(matches!(world.fate(command), Some(Ok(_))));
    assert_eq!(world.counts().entries_sent[&deaf], 2);
    world.assert_no_trouble();
}

#[test]
fn a_follower_whose_disk_hangs_gets_a_limited_number_of_bytes() {
    let (mut world, leader, [stuck, _]) = cluster(4, |_| ());
    world.hold_disk(stuck, true);
    for seq in 0..12 {
        world.commit(leader, seq, &vec![7; 1 << 20]);
    }
    world.run_for(Duration::from_secs(5));
    assert!(world.counts().entries_sent[&stuck] <= 8, "{:?}", world.counts().entries_sent);
    world.hold_disk(stuck, false);
    await_applied(&mut world, leader, stuck);
    assert_eq!(world.counts().entries_sent[&stuck], 12);
}

#[test]
fn a_follower_whose_disk_hangs_does_not_keep_the_log_of_its_leader() {
    let (mut world, leader, [stuck, _]) = cluster(5, |config| {
        (config.log.snapshot_after_bytes, config.log.keep_bytes) = (20_000, 10_000);
    });
    world.hold_disk(stuck, true);
    for seq in 0..200 {
        world.commit(leader, seq, &[7; 1_000]);
    }
    world.run_for(Duration::from_secs(2));
    assert!(world.status(leader).purged > world.status(stuck).last);
    world.hold_disk(stuck, false);
    await_applied(&mut world, leader, stuck);
    world.assert_no_trouble();
}

#[test]
fn a_new_server_gets_little_more_than_the_log() {
    let (mut world, leader, _) = cluster(6, |_| ());
    for seq in 0..1_000 {
        world.propose(leader, seq, &[7; 1_000]);
    }
    world.run_for(Duration::from_secs(1));
    world.add_server();
    world.engine(leader).add_learner(NodeId(4), Peer::default());
    await_applied(&mut world, leader, NodeId(4));
    assert!(world.counts().entries_sent[&NodeId(4)] < 1_050, "{:?}", world.counts().entries_sent);
}

#[test]
fn a_read_and_a_change_get_results_when_a_transfer_fails() {
    let (mut world, leader, [heir, other]) = cluster(7, |_| ());
    world.mute(leader, heir);
    world.mute(leader, other);
    world.engine(leader).add_learner(NodeId(4), Peer::default());
    world.run_for(Duration::from_millis(5));
    world.engine(leader).transfer(heir).unwrap();
    world.read(leader, 1);
    world.mute(heir, leader);
    world.mute(other, leader);
    world.run_for(Duration::from_secs(2));
    world.heal();
    world.run_for(Duration::from_secs(3));
    let is_change = |note: &Note| matches!(note, Note::Change(Change::AddLearner(_), _));
    assert_eq!(
        world.notes().iter().filter(|it| is_change(&it.1)).count(),
        1,
        "{:?}",
        world.notes()
    );
    assert_eq!(world.notes().iter().filter(|it| matches!(it.1, Note::Read(1, _))).count(), 1);
}
