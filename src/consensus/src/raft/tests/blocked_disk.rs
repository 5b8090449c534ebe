//! Tests of a follower that has to drop requests, because its disk is full or hangs.

use super::admission::{ME, PEER, append, entry, heartbeat, leader, log_id, transfer};
use super::support::{Tally, id};
use crate::codec::memory_snapshots::MemorySnapshots;
use crate::codec::record::Recovered;
use crate::codec::snapshot::History;
use crate::id::{NodeId, WriteId};
use crate::raft::*;
use crate::time::Mono;

/// A server with an empty log. Its log is synced only on request, its snapshot files at once.
struct Follower {
    engine: Engine<Tally>,
    files: MemorySnapshots,
    unsynced: Vec<WriteId>,
    rejected: Vec<Inadmissible>,
    sent: Vec<Message>,
}

impl Follower {
    fn boot() -> Self {
        let config = EngineConfig::new(ME);
        let mut engine = Engine::boot(config, 1, &Recovered::default(), Mono::ZERO).unwrap();
        [PEER, id(3)].into_iter().for_each(|peer| engine.on_connected(peer));
        let files = MemorySnapshots::default();
        Self { engine, files, unsynced: Vec::new(), rejected: Vec::new(), sent: Vec::new() }
    }

    fn receive(&mut self, peer: NodeId, message: Message) {
        self.engine.on_message(Mono::ZERO, peer, message);
        (0..4).for_each(|_| self.turn());
    }

    fn sync(&mut self) {
        for _ in 0..4 {
            self.unsynced.drain(..).for_each(|write| self.engine.on_persisted(write));
            self.turn();
        }
    }

    fn turn(&mut self) {
        self.engine.run(Mono::ZERO);
        while let Some(effect) = self.engine.poll_effect() {
            if let Effect::Persist { write, .. } = effect {
                self.unsynced.push(write);
            } else if let Effect::Send { message, .. } = effect {
                self.sent.push(message);
            } else if let Effect::Rejected { reason, .. } = effect {
                self.rejected.push(reason);
            } else if let Effect::Snapshot { id, task } = effect
                && let Some(done) = task.perform(&mut self.files, &History::default())
            {
                self.engine.on_snapshot_done(id, done);
            }
        }
    }

    fn has_installed(&self) -> bool {
        self.sent.iter().any(|it| matches!(it, Message::SnapshotReply { installed: Some(_), .. }))
    }
}

#[test]
fn leader_is_not_blamed_for_the_gap_after_a_dropped_chunk() {
    let vote = leader(1, PEER);
    let [(_, begin), (_, whole)] = transfer(vote);
    let Message::SnapshotChunk { rpc, data, .. } = whole.clone() else { panic!("{whole:?}") };
    let mut follower = Follower::boot();
    follower.receive(PEER, begin.clone());
    // Requests wait until the vote of this heartbeat is synced.
    follower.receive(PEER, heartbeat(vote));
    follower.engine.on_disk_full();
    follower.receive(PEER, Message::SnapshotChunk { rpc, offset: 0, data: data.slice(..9) });
    follower.engine.on_disk_free();
    follower.sync();
    follower.receive(PEER, Message::SnapshotChunk { rpc, offset: 9, data: data.slice(9..) });
    assert_eq!(follower.rejected, []);

    follower.receive(PEER, begin);
    follower.receive(PEER, whole);
    follower.sync();
    assert!(follower.has_installed());
}

#[test]
fn each_sender_of_a_dropped_snapshot_is_answered_when_the_disk_has_room() {
    let mut follower = Follower::boot();
    follower.receive(PEER, heartbeat(leader(1, PEER)));
    follower.engine.on_disk_full();
    // The message of the deposed leader arrives last.
    for vote in [leader(2, id(3)), leader(1, PEER)] {
        let [(sender, begin), _] = transfer(vote);
        follower.receive(sender, begin);
    }
    follower.sent.clear();
    follower.engine.on_disk_free();
    follower.sync();
    let is_refusal = |it: &&Message| matches!(it, Message::SnapshotReply { installed: None, .. });
    assert_eq!(follower.sent.iter().filter(is_refusal).count(), 2);
}

#[test]
fn with_a_full_disk_only_a_leader_counts_as_heard() {
    let mut follower = Follower::boot();
    follower.receive(PEER, heartbeat(leader(1, PEER)));
    follower.sync();
    follower.engine.on_disk_full();
    follower.receive(id(3), heartbeat(leader(2, PEER)));
    assert_eq!(follower.rejected, [Inadmissible::NotItsVote]);
    assert_eq!(follower.engine.heard.map(|(peer, _)| peer), Some(PEER));

    // The vote of term 3 cannot be stored, so the request of term 4 is dropped.
    follower.receive(PEER, heartbeat(leader(3, PEER)));
    follower.receive(id(3), heartbeat(leader(4, id(3))));
    assert_eq!(follower.engine.heard.map(|(peer, _)| peer), Some(id(3)));
}

#[test]
fn decoded_snapshot_is_freed_if_too_many_requests_prevent_its_installation() {
    let vote = leader(1, PEER);
    let mut follower = Follower::boot();
    follower.receive(PEER, append(vote, None, vec![entry(0, 0), entry(1, 1)], None));
    follower.sync();
    for index in 2..300 {
        let prev = Some(log_id(1, index - 1));
        follower.receive(PEER, append(vote, prev, vec![entry(1, index)], None));
    }
    transfer(vote).into_iter().for_each(|(peer, message)| follower.receive(peer, message));
    follower.sync();
    assert_eq!((follower.has_installed(), &follower.rejected[..]), (false, &[][..]));
    assert!(!follower.engine.machine.has_decoded());
}
