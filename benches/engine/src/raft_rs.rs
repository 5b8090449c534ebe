//! Three nodes of TiKV's `raft-rs`, with its storage in memory.

use std::time::Duration;

use raft::eraftpb::{Entry, Message};
use raft::storage::MemStorage;
use raft::{Config, RawNode, StateRole};

use crate::{PAYLOAD, SERVERS, WRITES, processor_time};

struct Cluster {
    nodes: [RawNode<MemStorage>; 3],
    /// Number of commands that each server has applied.
    applied: [u64; 3],
}

impl Cluster {
    fn start() -> Self {
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let nodes = SERVERS.map(|id| {
            // By default each entry has its own message.
            let config =
                Config { batch_append: true, max_size_per_msg: 1 << 20, ..Config::new(id) };
            let storage = MemStorage::new_with_conf_state((SERVERS, []));
            RawNode::new(&config, storage, &logger).expect("the settings are valid")
        });
        let mut cluster = Self { nodes, applied: [0; 3] };
        cluster.nodes[0].campaign().expect("it is a voter");
        while cluster.turn() {}
        assert_eq!(cluster.nodes[0].raft.state, StateRole::Leader);
        cluster
    }

    /// Handles what each node has ready. Returns whether there was anything.
    fn turn(&mut self) -> bool {
        let mut has_acted = false;
        for at in 0..SERVERS.len() {
            if !self.nodes[at].has_ready() {
                continue;
            }
            has_acted = true;
            let mut ready = self.nodes[at].ready();
            self.deliver(ready.take_messages());
            self.apply(at, &ready.take_committed_entries());
            {
                let mut log = self.nodes[at].mut_store().wl();
                log.append(ready.entries()).expect("they continue the log");
                ready.hs().into_iter().for_each(|state| log.set_hardstate(state.clone()));
            }
            self.deliver(ready.take_persisted_messages());
            let mut rest = self.nodes[at].advance(ready);
            self.deliver(rest.take_messages());
            self.apply(at, &rest.take_committed_entries());
            self.nodes[at].advance_apply();
        }
        has_acted
    }

    fn deliver(&mut self, messages: Vec<Message>) {
        for message in messages {
            self.nodes[message.to as usize - 1].step(message).expect("it is from a member");
        }
    }

    fn apply(&mut self, at: usize, entries: &[Entry]) {
        self.applied[at] += entries.iter().filter(|entry| !entry.data.is_empty()).count() as u64;
    }
}

pub(crate) fn measure(in_flight: u64) -> Duration {
    let (mut cluster, mut sent) = (Cluster::start(), 0);
    let before = processor_time();
    while cluster.applied[0] < WRITES {
        while sent < WRITES.min(cluster.applied[0] + in_flight) {
            sent += 1;
            cluster.nodes[0].propose(Vec::new(), PAYLOAD.to_vec()).expect("the leader stays");
        }
        assert!(cluster.turn(), "the cluster makes no progress");
    }
    let used = processor_time() - before;
    while cluster.turn() {}
    assert_eq!(cluster.applied, [WRITES; 3]);
    used
}
