//! Three nodes of openraft as its users run them: on tokio, here with one thread.

mod network;
mod storage;

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use openraft::{Config, ServerState, SnapshotPolicy};
use tokio::task::JoinSet;

use self::network::Network;
use self::storage::{Count, Log};
use crate::{ELECTION, HEARTBEAT, PAYLOAD, SERVERS, WRITES, processor_time};

openraft::declare_raft_types!(pub Types: D = Command, R = (), Node = ());

type Raft = openraft::Raft<Types, Count>;

#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
pub struct Command(Bytes);

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

pub(crate) fn measure(in_flight: u64) -> Duration {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
    runtime.expect("the system gives a runtime").block_on(run(in_flight))
}

async fn run(in_flight: u64) -> Duration {
    let millis = |time: Duration| time.as_millis() as u64;
    let config = Arc::new(Config {
        heartbeat_interval: millis(HEARTBEAT),
        election_timeout_min: millis(ELECTION),
        election_timeout_max: millis(2 * ELECTION),
        snapshot_policy: SnapshotPolicy::Never,
        max_payload_entries: 4_096,
        ..Config::default()
    });
    let (network, counts) = (Network::default(), SERVERS.map(|_| Count::default()));
    for (id, count) in SERVERS.into_iter().zip(counts.clone()) {
        let raft = Raft::new(id, Arc::clone(&config), network.clone(), Log::default(), count);
        network.add(id, raft.await.expect("the settings are valid"));
    }
    let leader = network.get(SERVERS[0]);
    leader.initialize(BTreeSet::from(SERVERS)).await.expect("the cluster is new");
    leader.wait(Some(ELECTION)).state(ServerState::Leader, "").await.expect("it is elected");
    leader.write_blank().await.expect("it leads");

    let before = processor_time();
    let (mut clients, sent) = (JoinSet::new(), Arc::new(AtomicU64::new(0)));
    for _ in 0..in_flight {
        let (leader, sent) = (leader.clone(), Arc::clone(&sent));
        clients.spawn(async move {
            while sent.fetch_add(1, Ordering::Relaxed) < WRITES {
                leader.client_write(Command(PAYLOAD)).await.expect("the leader stays");
            }
        });
    }
    clients.join_all().await;
    let used = processor_time() - before;

    let applied = async {
        while counts.iter().any(|count| count.commands() != WRITES) {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::time::timeout(ELECTION, applied).await.expect("all servers apply all writes");
    for raft in network.take_all() {
        raft.shutdown().await.expect("it has not failed");
    }
    used
}
