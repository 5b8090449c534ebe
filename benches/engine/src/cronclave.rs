//! Three of Cronclave's engines. Unlike the peers, they also check each message and encode each
//! entry for the log.

use std::time::{Duration, Instant};

use bytes::Bytes;
use cronclave_consensus::codec::record::Recovered;
use cronclave_consensus::codec::{DecodeError, decode, encode};
use cronclave_consensus::id::{CommandId, LogIndex, NodeId, Term};
use cronclave_consensus::raft::{Effect, Engine, EngineConfig, Machine, Peer};
use cronclave_consensus::time::Mono;

use crate::{ELECTION, HEARTBEAT, PAYLOAD, SERVERS, WRITES, processor_time};

/// The number of applied commands.
#[derive(Clone, Default)]
struct Count(u64);

impl Machine for Count {
    type Reply = ();

    fn apply(&mut self, _: LogIndex, _: Term, _: &[u8]) {
        self.0 += 1;
    }

    fn snapshot(&self) -> Bytes {
        encode(&self.0)
    }

    fn restore(data: &[u8]) -> Result<Self, DecodeError> {
        decode("count", data).map(Self)
    }
}

struct Cluster {
    engines: [Engine<Count>; 3],
    /// Whether an engine has had an input since it ran.
    has_input: [bool; 3],
    begun: Instant,
    /// Number of writes that have their result.
    done: u64,
}

impl Cluster {
    fn start() -> Self {
        let ids = SERVERS.map(NodeId);
        let mut engines = ids.map(|id| {
            let mut config = EngineConfig::new(id);
            (config.heartbeat, config.election_min) = (HEARTBEAT, ELECTION);
            config.election_max = 2 * ELECTION;
            config.log.snapshot_after_bytes = config.log.bytes_max;
            let mut engine = Engine::boot(config, id.0, &Recovered::default(), Mono::ZERO)
                .expect("it has no data");
            ids.iter().filter(|peer| **peer != id).for_each(|peer| engine.on_connected(*peer));
            engine
        });
        engines[0].initialize(ids.iter().map(|id| (*id, Peer::default())).collect());
        let mut cluster = Self { engines, has_input: [true; 3], begun: Instant::now(), done: 0 };
        cluster.run_until(|it| it.engines.iter().all(|it| it.status().leader == Some(ids[0])));
        cluster
    }

    fn run_until(&mut self, is_reached: impl Fn(&Self) -> bool) {
        let since = Instant::now();
        while !is_reached(self) {
            assert!(since.elapsed() < ELECTION, "the cluster makes no progress");
            self.turn();
        }
    }

    /// Runs each engine that has work, and carries out its effects.
    fn turn(&mut self) {
        let now = Mono::ZERO + self.begun.elapsed();
        for (at, id) in SERVERS.into_iter().enumerate() {
            let is_due = |engine: &Engine<Count>| engine.poll_timeout().is_some_and(|it| it <= now);
            if !std::mem::take(&mut self.has_input[at]) && !is_due(&self.engines[at]) {
                continue;
            }
            self.engines[at].run(now);
            while let Some(effect) = self.engines[at].poll_effect() {
                match effect {
                    Effect::Send { peer, message } => {
                        let to = peer.0 as usize - 1;
                        self.engines[to].on_message(now, NodeId(id), message);
                        self.has_input[to] = true;
                    }
                    Effect::Persist { write, .. } => {
                        self.engines[at].on_persisted(write);
                        self.has_input[at] = true;
                    }
                    Effect::Proposed { result, .. } => {
                        result.expect("the leader stays");
                        self.done += 1;
                    }
                    Effect::Halt { reason } => panic!("server {id} halts: {reason}"),
                    _ => {}
                }
            }
        }
    }
}

pub(crate) fn measure(in_flight: u64) -> Duration {
    let (mut cluster, mut sent) = (Cluster::start(), 0);
    let before = processor_time();
    while cluster.done < WRITES {
        while sent < WRITES.min(cluster.done + in_flight) {
            sent += 1;
            let id = CommandId { node: NodeId(SERVERS[0]), seq: sent, ..CommandId::default() };
            cluster.engines[0].propose(id, PAYLOAD);
            cluster.has_input[0] = true;
        }
        cluster.turn();
    }
    let used = processor_time() - before;
    cluster.run_until(|it| it.engines.iter().all(|it| it.machine().0 == WRITES));
    used
}
