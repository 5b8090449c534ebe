//! Tests of a single server that continues after a permanent loss of the others.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use openraft::EntryPayload;

use super::support::{Note, World, id};
use crate::codec::encode;
use crate::codec::record::Recovered;
use crate::id::{LogIndex, NodeId, Term};
use crate::raft::*;
use crate::simulator::fixtures::keep;

/// Returns the data on a server's disk after its log was replaced by the rescued one.
fn rescued(disk: &Recovered, me: NodeId, commands: &[&'static [u8]]) -> Recovered {
    let commands: Vec<Bytes> = commands.iter().map(|text| Bytes::from_static(text)).collect();
    let records = rescue(disk, me, None, &commands).unwrap();
    let mut new = Recovered { snapshot: disk.snapshot.clone(), ..Recovered::default() };
    records.into_iter().for_each(|record| keep(&mut new, record));
    new
}

/// Stops all servers of `world` except one, gives this one a rescued log, and runs it until it is
/// the leader.
fn go_on_alone(world: &mut World, left: NodeId) {
    world.ids().into_iter().for_each(|node| world.kill(node));
    // A rescue makes a leader and commits entries without a quorum.
    world.stop_checks();
    world.edit_disk(left, |log| *log = rescued(log, left, &[b"refound"]));
    world.start(left);
    assert_eq!(world.await_leader(), left);
}

fn texts(world: &World, node: NodeId) -> Vec<Bytes> {
    world.machine(node).0
}

#[test]
fn a_survivor_leads_alone_with_all_that_its_log_held_and_others_join_it() {
    for left in [1, 2, 3].map(id) {
        let (mut world, leader) = World::founded(3, 40 + left.0);
        for n in 0..10_u64 {
            world.commit(leader, n, &[b'a' + u8::try_from(n).unwrap()]);
        }
        world.run_for(Duration::from_secs(1));
        let before = survey(world.disk(left)).unwrap();
        assert_eq!(before.voters, BTreeSet::from([1, 2, 3].map(id)));
        go_on_alone(&mut world, left);

        let mut wanted: Vec<Bytes> = (b'a'..b'k').map(|c| Bytes::from(vec![c])).collect();
        wanted.push(Bytes::from_static(b"refound"));
        world.until("all to be applied", |w| (texts(w, left).len() == 11).then_some(()));
        assert_eq!(texts(&world, left), wanted);
        assert_eq!(*world.status(left).voters, BTreeSet::from([left]));
        assert!(world.status(left).term > before.term.unwrap());

        // A leader changes its members only after it has committed an entry.
        world.run_for(Duration::from_secs(1));
        for _ in 0..2 {
            let fresh = world.add_server();
            world.engine(left).add_learner(fresh, Peer::default());
            let done = Note::Change(Change::AddLearner(fresh), Ok(()));
            world.until("the learner", |w| w.notes().contains(&(left, done.clone())).then_some(()));
        }
        let voters = BTreeSet::from([left, id(4), id(5)]);
        world.engine(left).change_voters(voters.clone());
        world.until("three voters", |w| {
            let status = w.status(left);
            (*status.voters == voters && status.is_settled && !status.is_joint).then_some(())
        });
        world.kill(left);
        let next = world.await_leader();
        world.commit(next, 99, b"after");
        wanted.push(Bytes::from_static(b"after"));
        assert_eq!(texts(&world, next), wanted);
        world.assert_no_trouble();
    }
}

#[test]
fn what_was_never_committed_counts_as_committed() {
    let (mut world, leader) = World::founded(3, 5);
    world.commit(leader, 1, b"sure");
    world.isolate(leader);
    world.propose(leader, 2, b"unsure");
    world.run_for(Duration::from_millis(50));
    let disk = world.disk(leader);
    let found = survey(disk).unwrap();
    assert!(found.committed < found.last, "{found:?}");
    go_on_alone(&mut world, leader);
    let wanted: [&[u8]; 3] = [b"sure", b"unsure", b"refound"];
    assert_eq!(texts(&world, leader), wanted.map(Bytes::from_static));
}

/// Returns a cluster whose leader has purged its log behind a snapshot, and that leader.
fn with_a_snapshot() -> (World, NodeId) {
    let tweak = |config: &mut EngineConfig| {
        config.log.snapshot_after_bytes = 2_000;
        (config.log.keep_bytes, config.log.keep_entries) = (0, 0);
    };
    let (mut world, leader) = World::founded_with(3, 9, tweak);
    let mut seq = 0;
    while world.disk(leader).purged.is_none() {
        seq += 1;
        world.commit(leader, seq, &[b'x'; 100]);
    }
    world.run_for(Duration::from_secs(1));
    (world, leader)
}

#[test]
fn log_that_contradicts_its_snapshot_is_dropped_at_a_start_and_by_a_rescue() {
    for (term, beyond, is_rescued) in [(0, 5, false), (99, 5, false), (99, 0, false), (99, 5, true)]
    {
        let (mut world, server) = with_a_snapshot();
        world.kill(server);
        // The same state as after a crash between the snapshot of a leader and the cut of the log.
        let last = survey(world.disk(server)).unwrap().snapshot.unwrap();
        let stale = |index| {
            let log_id = LogId::new_term_index(term, index);
            let body = encode(&Entry { log_id, payload: EntryPayload::Blank });
            (LogIndex(index), Term(term), body)
        };
        // No leader has written the stale entries.
        world.stop_checks();
        world.edit_disk(server, |disk| {
            disk.entries = (0..last.index.0 + beyond).map(stale).collect();
            (disk.purged, disk.committed) = (None, None);
        });
        assert_eq!(survey(world.disk(server)).unwrap().last, Some(last));
        if is_rescued {
            go_on_alone(&mut world, server);
        } else {
            world.start(server);
        }
        let leader = world.await_leader();
        world.commit(leader, 1_000, b"after");
        world.until("equal states", |w| (texts(w, server) == texts(w, leader)).then_some(()));
        assert!(world.disk(server).entries.iter().all(|entry| entry.1 != Term(term)));
    }
}

#[test]
fn a_log_behind_its_snapshot_goes_on_behind_it() {
    let (mut world, leader) = with_a_snapshot();
    let count = world.machine(leader).0.len();
    // The same state as after a crash between the snapshot of a leader and the purge of the covered
    // entries.
    world.edit_disk(leader, |disk| (disk.entries, disk.purged) = (Vec::new(), None));
    let disk = world.disk(leader);
    let covered = disk.snapshot.as_ref().map(|snapshot| snapshot.index());
    assert_eq!(survey(disk).unwrap().last.map(|last| last.index), covered);
    go_on_alone(&mut world, leader);
    let tally = texts(&world, leader);
    assert!(tally.len() > 1 && tally.len() <= count + 1, "{} of {count}", tally.len());
    assert_eq!(tally.last(), Some(&Bytes::from_static(b"refound")));
}

#[test]
fn a_log_can_be_rescued_again() {
    let (mut world, leader) = World::founded(3, 6);
    world.commit(leader, 1, b"one");
    go_on_alone(&mut world, leader);
    world.commit(leader, 2, b"two");
    go_on_alone(&mut world, leader);
    let wanted: [&[u8]; 4] = [b"one", b"refound", b"two", b"refound"];
    world.until("all to be applied", |w| (texts(w, leader).len() == 4).then_some(()));
    assert_eq!(texts(&world, leader), wanted.map(Bytes::from_static));
}

#[test]
fn who_is_no_member_is_refused() {
    let (mut world, leader) = World::founded(3, 7);
    world.run_for(Duration::from_secs(1));
    let disk = world.disk(leader);
    assert_eq!(rescue(disk, id(9), None, &[]), Err(RescueError::NotAMember(id(9))));
    let fresh = Recovered::default();
    assert_eq!(rescue(&fresh, id(1), None, &[]), Err(RescueError::NoMembership));
    assert_eq!(survey(&fresh), Ok(Survey::default()));
}

#[test]
fn logs_compare_by_their_last_term_before_their_length() {
    let at = |term, index| Position { term: Term(term), index: LogIndex(index) };
    assert!(at(3, 10) > at(2, 99));
    assert!(at(3, 11) > at(3, 10));
}
