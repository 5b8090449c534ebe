//! Three servers replicate a counter, lose their leader, and count on. Then the old leader returns
//! and catches up. Run it with `cargo run -p cronclave-consensus --example counter`.
//!
//! An engine does no I/O, so this file provides its network, disk and clock, all in memory.
#![expect(clippy::print_stdout, reason = "the example shows what happens")]

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use cronclave_consensus::codec::memory_disk::MemoryDisk;
use cronclave_consensus::codec::{DecodeError, decode, encode};
use cronclave_consensus::consensus::{Effect, Engine, EngineConfig, Machine, Peer};
use cronclave_consensus::id::{CommandId, LogIndex, NodeId, Term};
use cronclave_consensus::time::Mono;

const SERVERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

/// The replicated state. Each log entry is a number to add.
#[derive(Clone, Debug, Default)]
struct Counter(u64);

impl Machine for Counter {
    type Reply = ();

    fn apply(&mut self, _: LogIndex, _: Term, payload: &[u8]) {
        self.0 = self.0.saturating_add(decode("amount", payload).unwrap_or(0));
    }

    fn snapshot(&self) -> Bytes {
        encode(&self.0)
    }

    fn restore(data: &[u8]) -> Result<Self, DecodeError> {
        decode("counter", data).map(Self)
    }
}

#[cfg_attr(test, test)]
fn main() {
    let mut cluster = Cluster::default();
    SERVERS.into_iter().for_each(|id| cluster.start(id));
    cluster.engine(SERVERS[0]).initialize(SERVERS.map(|id| (id, Peer::default())).into());

    let first = cluster.await_leader();
    cluster.add(first, 40);
    cluster.crash(first);

    let second = cluster.await_leader();
    cluster.add(second, 2);
    cluster.start(first);

    let committed = cluster.engine(second).status().committed;
    cluster.run_until(|it| it.engines.values().all(|it| it.status().applied >= committed));
    let counters = SERVERS.map(|id| cluster.engine(id).machine().0);
    println!("the counters are {counters:?}");
    assert_eq!(counters, [42, 42, 42]);
}

#[derive(Default)]
struct Cluster {
    now: Mono,
    /// The servers that are running.
    engines: BTreeMap<NodeId, Engine<Counter>>,
    disks: BTreeMap<NodeId, MemoryDisk>,
    /// Number of proposals that are committed.
    acknowledged: u64,
}

impl Cluster {
    /// Starts a server from its disk, and connects it to the others.
    fn start(&mut self, id: NodeId) {
        let disk = self.disks.entry(id).or_insert_with(|| MemoryDisk::new(id));
        let (log, seed) = (disk.recover().expect("the log is intact"), id.0);
        let mut engine = Engine::boot(EngineConfig::new(id), seed, &log, self.now).expect("boots");
        for (&peer, other) in &mut self.engines {
            engine.on_connected(peer);
            other.on_connected(id);
        }
        self.engines.insert(id, engine);
        self.print(id, &format!("starts with {} log entries", log.entries.len()));
    }

    /// Cuts the power of a server. Its disk keeps only what was synced.
    fn crash(&mut self, id: NodeId) {
        self.engines.remove(&id);
        self.disk(id).crash(|_| 0..0);
        self.engines.values_mut().for_each(|other| other.on_disconnected(id));
        self.print(id, "crashes");
    }

    fn await_leader(&mut self) -> NodeId {
        self.run_until(|it| it.leader().is_some());
        let leader = self.leader().expect("there is a leader");
        self.print(leader, "is the leader");
        leader
    }

    /// Proposes an entry, and waits until it is committed.
    fn add(&mut self, leader: NodeId, amount: u64) {
        let seq = self.acknowledged + 1;
        self.engine(leader).propose(CommandId { seq, ..CommandId::default() }, encode(&amount));
        self.run_until(|it| it.acknowledged == seq);
        self.print(leader, &format!("has committed +{amount}"));
    }

    /// Advances by milliseconds. A real driver sleeps until an input or `Engine::poll_timeout`.
    fn run_until(&mut self, is_done: impl Fn(&Self) -> bool) {
        let deadline = self.now + Duration::from_secs(10);
        while !is_done(self) {
            assert!(self.now < deadline, "the cluster makes no progress");
            self.now = self.now + Duration::from_millis(1);
            SERVERS.into_iter().for_each(|id| self.turn(id));
        }
    }

    /// Runs one engine, and carries out its effects.
    fn turn(&mut self, id: NodeId) {
        let Some(mut engine) = self.engines.remove(&id) else { return };
        engine.run(self.now);
        while let Some(effect) = engine.poll_effect() {
            match effect {
                Effect::Send { peer, message } => {
                    if let Some(receiver) = self.engines.get_mut(&peer) {
                        receiver.on_message(self.now, id, message);
                    }
                }
                Effect::Persist { write, records } => {
                    self.disk(id).write(&records, None).expect("the records are in order");
                    self.disk(id).finish();
                    engine.on_persisted(write);
                }
                Effect::Proposed { result, .. } => {
                    result.expect("the leader stays until the entry is committed");
                    self.acknowledged += 1;
                }
                Effect::MembershipDone { result, .. } => result.expect("the cluster is new"),
                Effect::Applied { .. } | Effect::StatusChanged | Effect::Settled { .. } => {}
                // This example asks for no reads, and its log is too short for a snapshot.
                Effect::ReadIndex { .. } | Effect::Snapshot { .. } | Effect::ReadLog(_) => {
                    unreachable!()
                }
                Effect::Rejected { .. } | Effect::Halt { .. } => panic!("{effect:?}"),
            }
        }
        self.engines.values_mut().for_each(|other| other.on_standing(id, engine.standing()));
        self.engines.insert(id, engine);
    }

    fn leader(&self) -> Option<NodeId> {
        self.engines.keys().copied().find(|id| self.engines[id].status().leader == Some(*id))
    }

    fn engine(&mut self, id: NodeId) -> &mut Engine<Counter> {
        self.engines.get_mut(&id).expect("the server is running")
    }

    fn disk(&mut self, id: NodeId) -> &mut MemoryDisk {
        self.disks.get_mut(&id).expect("the server was started")
    }

    fn print(&self, id: NodeId, event: &str) {
        println!("{:>4} ms  server {} {event}", self.now.as_micros() / 1_000, id.0);
    }
}
