//! Tests of snapshot transfers that are interrupted, damaged, slow or late.

use std::time::Duration;

use super::support::{Note, World};
use crate::id::{LogIndex, NodeId};
use crate::raft::*;
use crate::simulator::disk::{BUILDS, TRANSFERS};
use crate::simulator::fixtures::Chance;

/// The window of a follower that names none. It is smaller than the snapshots of these tests.
const WINDOW: u64 = 1 << 20;

fn small(config: &mut EngineConfig) {
    config.log.snapshot_after_bytes = 20_000;
    config.log.keep_bytes = 10_000;
    config.log.keep_entries = 100;
}

/// Removes the fields that servers of version 0.6.0 do not send.
fn drop_new_fields(_: &mut Chance, mut message: Message) -> Vec<Message> {
    if let Message::SnapshotAck { window, .. } = &mut message {
        *window = None;
    } else if let Message::AppendReply { samples, .. } = &mut message {
        *samples = None;
    }
    vec![message]
}

/// Stops or resumes the tasks of a server with snapshot files. Its log writes continue.
fn hold_tasks(world: &mut World, node: NodeId, is_held: bool) {
    let slot = world.slot(node);
    world.cluster.servers[slot].disk.held = if is_held { BUILDS | TRANSFERS } else { 0 };
}

/// Returns a cluster whose leader has a snapshot of about 3 MB, and a disconnected follower that
/// needs it.
fn lagging(seed: u64) -> (World, NodeId, NodeId) {
    let (mut world, leader) = World::founded_with(3, seed, small);
    world.cluster.tamper = Some(drop_new_fields);
    let late = world.others(leader)[0];
    world.isolate(late);
    for seq in 1..=500 {
        world.commit(leader, seq, &[7; 6_000]);
    }
    world.run_for(Duration::from_secs(1));
    assert!(world.status(leader).purged > world.status(late).last);
    (world, leader, late)
}

fn await_equal(world: &mut World, leader: NodeId, late: NodeId, seq: u64) {
    let index = world.commit(leader, seq, b"after");
    world.until("it applies", |w| (w.status(late).applied >= Some(index)).then_some(()));
    assert_eq!(world.machine(late), world.machine(leader));
}

fn snapshot_len(world: &World, leader: NodeId) -> u64 {
    world.disk(leader).snapshot.as_ref().unwrap().file.len
}

#[test]
fn a_transfer_goes_on_where_it_was_when_its_session_was_lost() {
    let (mut world, leader, late) = lagging(31);
    let len = snapshot_len(&world, leader);
    assert!(len > WINDOW, "{len}");
    world.delays().task_micros = 5_000;
    let mut interruptions = 0;
    world.heal();
    while world.counts().snapshots_installed == 0 {
        let before = world.counts().chunk_bytes_written;
        world.until("a chunk comes in", |w| {
            (w.counts().chunk_bytes_written > before + 200_000
                || w.counts().snapshots_installed > 0)
                .then_some(())
        });
        if world.counts().snapshots_installed == 0 && world.counts().chunk_bytes_written < len {
            interruptions += 1;
            world.isolate(late);
            world.run_for(Duration::from_millis(300));
            world.heal();
        }
    }
    assert!(interruptions >= 3, "{interruptions}");
    // Only chunks that were on their way at the end of a session are sent again.
    assert!(
        world.counts().chunk_bytes_sent <= len + interruptions * WINDOW,
        "{}",
        world.counts().chunk_bytes_sent
    );
    assert_eq!(world.counts().chunk_bytes_written, len, "no chunk is written twice");
    await_equal(&mut world, leader, late, 1_000);
    world.assert_no_trouble();
}

#[test]
fn a_distant_follower_gets_megabytes_in_one_round_trip() {
    let (mut world, leader, late) = lagging(30);
    let len = snapshot_len(&world, leader);
    world.cluster.tamper = None;
    (world.delays().latency, world.delays().task_micros) = (30_000, 100);
    world.heal();
    world.until("a chunk comes in", |w| (w.counts().chunk_bytes_written > 0).then_some(()));
    assert_eq!(world.counts().chunk_bytes_sent, len);
    await_equal(&mut world, leader, late, 1_000);
}

#[test]
fn a_chunk_that_is_damaged_costs_one_more_transfer() {
    let (mut world, leader, late) = lagging(32);
    let len = snapshot_len(&world, leader);
    let slot = world.slot(late);
    world.cluster.servers[slot].disk.bad_chunk = Some(1);
    world.cluster.excused.push(Inadmissible::DamagedSnapshot);
    world.heal();
    await_equal(&mut world, leader, late, 1_000);
    let refused = (late, Note::Rejected(leader, Inadmissible::DamagedSnapshot));
    let count = world.notes().iter().filter(|note| **note == refused).count();
    assert_eq!(count, 1, "{:?}", world.notes());
    assert!(world.counts().chunk_bytes_written >= 2 * len);
    assert_eq!(world.counts().snapshots_installed, 1);
}

#[test]
fn another_leader_brings_the_snapshot_when_the_first_dies_in_the_middle() {
    let (mut world, leader, late) = lagging(33);
    world.delays().task_micros = 5_000;
    world.heal();
    world.until("chunks come in", |w| (w.counts().chunk_bytes_written > 500_000).then_some(()));
    assert_eq!(world.counts().snapshots_installed, 0);
    world.kill(leader);
    let next = world.await_leader();
    assert_ne!(next, late, "it has not got what is committed");
    await_equal(&mut world, next, late, 1_000);
    assert_eq!(world.counts().snapshots_installed, 1);
    world.start(leader);
    await_equal(&mut world, next, leader, 1_001);
    world.assert_no_trouble();
}

#[test]
fn a_receiver_that_dies_in_the_middle_begins_again() {
    let (mut world, leader, late) = lagging(34);
    world.delays().task_micros = 5_000;
    world.heal();
    world.until("chunks come in", |w| (w.counts().chunk_bytes_written > 500_000).then_some(()));
    world.kill(late);
    world.start(late);
    await_equal(&mut world, leader, late, 1_000);
    world.kill(late);
    world.start(late);
    assert!(world.status(late).snapshot.is_some(), "it starts from what it was sent");
    await_equal(&mut world, leader, late, 1_001);
    world.assert_no_trouble();
}

#[test]
fn a_follower_catches_up_while_snapshots_are_made_faster_than_they_are_sent() {
    let (mut world, leader, late) = lagging(35);
    world.delays().task_micros = 120_000;
    world.heal();
    let begun = world.status(leader).snapshot;
    let mut seq = 2_000;
    while world.counts().snapshots_installed == 0 {
        seq += 1;
        world.commit(leader, seq, &[8; 6_000]);
        assert!(seq < 4_000, "it never catches up");
    }
    assert!(world.status(leader).snapshot > begun, "newer ones were made meanwhile");
    world.delays().task_micros = 2_000;
    await_equal(&mut world, leader, late, 10_000);
    world.assert_no_trouble();
}

#[test]
fn a_sender_waits_for_a_receiver_whose_disk_is_slow() {
    let (mut world, leader, late) = lagging(36);
    world.heal();
    world.until("chunks come in", |w| (w.counts().chunk_bytes_written > 300_000).then_some(()));
    hold_tasks(&mut world, late, true);
    world.run_for(Duration::from_secs(8));
    let ahead = world.counts().chunk_bytes_sent - world.counts().chunk_bytes_written;
    assert!(ahead <= WINDOW, "{ahead} bytes are ahead of the disk");
    assert_eq!(world.counts().snapshots_sent, 1, "it waits, and does not begin again");
    // After the timeout the leader gives up. Later it continues from the same position.
    world.run_for(Duration::from_secs(30));
    assert!(world.counts().snapshots_sent > 1);
    hold_tasks(&mut world, late, false);
    await_equal(&mut world, leader, late, 1_000);
    let len = snapshot_len(&world, leader);
    assert!(
        world.counts().chunk_bytes_sent <= len + 10 * WINDOW,
        "{}",
        world.counts().chunk_bytes_sent
    );
    world.assert_no_trouble();
}

#[test]
fn a_snapshot_that_a_slow_disk_installs_does_not_time_out() {
    let (mut world, leader, late) = lagging(37);
    let len = snapshot_len(&world, leader);
    world.heal();
    world.until("all has come in", |w| (w.counts().chunk_bytes_written == len).then_some(()));
    hold_tasks(&mut world, late, true);
    world.run_for(Duration::from_secs(60));
    assert_eq!((world.counts().snapshots_sent, world.counts().snapshots_installed), (1, 0));
    hold_tasks(&mut world, late, false);
    await_equal(&mut world, leader, late, 1_000);
    assert_eq!((world.counts().snapshots_sent, world.counts().snapshots_installed), (1, 1));
    world.assert_no_trouble();
}

#[test]
fn a_snapshot_that_is_announced_while_another_is_checked_follows_at_once() {
    let (mut world, leader, late) = lagging(37);
    let (first, len) = (world.status(leader).snapshot, snapshot_len(&world, leader));
    world.heal();
    world.until("all has come in", |w| (w.counts().chunk_bytes_written == len).then_some(()));
    hold_tasks(&mut world, late, true);
    world.isolate(late);
    let mut seq = 1_000;
    while world.status(leader).snapshot == first {
        seq += 1;
        world.commit(leader, seq, &[8; 6_000]);
    }
    let sent = world.counts().snapshots_sent;
    world.heal();
    world.until("it is announced", |w| (w.counts().snapshots_sent > sent).then_some(()));
    world.run_for(Duration::from_secs(1));
    hold_tasks(&mut world, late, false);
    world.until("it is installed", |w| (w.status(late).snapshot > first).then_some(()));
    assert_eq!(world.counts().snapshots_sent, sent + 1, "the sender does not time out");
    await_equal(&mut world, leader, late, 10_000);
    world.assert_no_trouble();
}

#[test]
fn a_log_that_no_snapshot_bounds_takes_no_more_until_one_is_durable() {
    let (mut world, leader) = World::founded_with(3, 38, |config| {
        small(config);
        config.log.bytes_max = 60_000;
    });
    hold_tasks(&mut world, leader, true);
    let mut refused = 0;
    for seq in 1..=300 {
        let command = world.propose(leader, seq, &[7; 1_000]);
        let fate = world.until("its fate", |w| w.fate(command));
        refused += u64::from(fate == Err(ProposeError::LogFull));
    }
    assert!((200..280).contains(&refused), "{refused}");
    assert!(world.status(leader).log_bytes < 70_000);
    hold_tasks(&mut world, leader, false);
    world.until("a snapshot", |w| w.status(leader).snapshot);
    world.run_for(Duration::from_millis(100));
    for seq in 1_001..=1_200 {
        world.commit(leader, seq, &[7; 1_000]);
    }
    assert!(world.status(leader).log_bytes < 100_000);
    world.assert_no_trouble();
}

#[test]
fn a_snapshot_larger_than_the_bound_of_the_log_does_not_stop_it() {
    let (mut world, leader) = World::founded_with(1, 39, |config| {
        small(config);
        config.log.bytes_max = 60_000;
    });
    for seq in 1..=400 {
        world.commit(leader, seq, &[7; 1_000]);
    }
    assert!(snapshot_len(&world, leader) > 300_000);
    assert!(world.status(leader).snapshot > Some(LogIndex(350)));
    assert!(world.status(leader).log_bytes < 100_000);
    world.assert_no_trouble();
}

#[test]
fn a_confirmed_snapshot_counts_after_a_crash_before_the_log_has_followed_it() {
    let (mut world, leader, late) = lagging(31);
    world.heal();
    world.until("it is installed", |w| (w.counts().snapshots_installed > 0).then_some(()));
    world.hold_disk(late, true);
    world.run_for(Duration::from_millis(50));
    let promise = world.engine(leader).promise_of(late).unwrap();
    assert_eq!(promise.upto.map(|it| it.1), world.status(late).snapshot);
    world.kill(late);
    assert_eq!(world.disk(late).purged, None);
    world.start(late);
    assert!(!world.engine(late).footing().breaks(&promise));
}

#[test]
fn servers_take_snapshots_after_different_amounts_of_log() {
    let mib = |rank| upkeep::staggered(64 << 20, rank, 3) >> 20;
    assert_eq!([0, 1, 2].map(mib), [64, 59, 54]);
}

#[test]
fn a_transfer_begins_again_as_soon_as_the_disk_has_room() {
    let (mut world, leader, late) = lagging(31);
    hold_tasks(&mut world, late, true);
    world.heal();
    let write = world
        .until("a chunk comes in", |w| Some(w.cluster.servers[w.slot(late)].disk.tasks.front()?.1));
    world.engine(late).on_disk_full();
    world.engine(late).on_snapshot_done(write, SnapshotDone::Received(Err("full".to_owned())));
    hold_tasks(&mut world, late, false);
    world.run_for(Duration::from_secs(1));
    assert_eq!(world.counts().snapshots_installed, 0);
    world.engine(late).on_disk_free();
    world.run_for(Duration::from_secs(3));
    assert_eq!(world.counts().snapshots_installed, 1);
    await_equal(&mut world, leader, late, 1_000);
}
