//! Three servers lose their leader, catch up from a snapshot, and replace one of them.

use std::collections::BTreeSet;
use std::time::Duration;

use cronclave_consensus::id::NodeId;

use crate::Result;
use crate::cluster::Cluster;
use crate::server::Call;
use crate::store::{Operation, Request, RequestId};

const FIRST_VOTERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
const NEWCOMER: NodeId = NodeId(4);

pub(crate) fn run() -> Result {
    let mut cluster = Cluster::default();
    cluster.start(FIRST_VOTERS[0])?.initialize(&FIRST_VOTERS);
    cluster.start(FIRST_VOTERS[1])?;
    cluster.start(FIRST_VOTERS[2])?;

    cluster.call(&write(1, "greeting", Operation::Put("hello".to_owned())))?;
    let append = write(2, "greeting", Operation::Append(", world".to_owned()));
    let (first, _) = cluster.call(&append)?;
    print(&cluster, first, "puts \"hello\", and appends \", world\"");
    cluster.crash(first);
    print(&cluster, first, "crashes, and its last reply is lost");
    let (second, _) = cluster.call(&append)?;
    print(&cluster, second, "commits the retry of the append");
    read_greeting(&mut cluster)?;

    for seq in 3..43 {
        cluster.call(&write(seq, &format!("key {seq}"), Operation::Put("x".repeat(40))))?;
    }
    print(&cluster, second, "commits 40 more writes");
    join(&mut cluster, first, second)?;

    cluster.call(&Call::AddLearner(NEWCOMER))?;
    join(&mut cluster, NEWCOMER, second)?;
    let voters = BTreeSet::from_iter(cluster.running.keys().copied().filter(|id| *id != first));
    cluster.call(&Call::ChangeVoters(voters))?;
    print(&cluster, NEWCOMER, &format!("replaces server {} as a voter", first.0));

    // The remaining two are a quorum only if the new voter counts.
    for id in [first, second] {
        cluster.crash(id);
        print(&cluster, id, "crashes");
    }
    read_greeting(&mut cluster)
}

fn write(seq: u64, key: &str, operation: Operation) -> Call {
    Call::Write(Request { id: RequestId { client: 1, seq }, key: key.to_owned(), operation })
}

fn read_greeting(cluster: &mut Cluster) -> Result {
    let (leader, value) = cluster.call(&Call::Read("greeting".to_owned()))?;
    print(cluster, leader, &format!("reads {value:?}"));
    match value.as_deref() {
        Some("hello, world") => Ok(()),
        Some(_) | None => Err("a write was lost or repeated".into()),
    }
}

/// Starts a server that needs entries which the leader has purged, and waits until it is current.
fn join(cluster: &mut Cluster, id: NodeId, leader: NodeId) -> Result {
    cluster.start(id)?;
    let is_current = |it: &Cluster| it.running[&id].store() == it.running[&leader].store();
    let has_caught_up = cluster.run_until(Duration::from_secs(10), is_current)?;
    let (true, Some(snapshot)) = (has_caught_up, cluster.running[&id].status().snapshot) else {
        return Err(format!("server {} has not caught up from a snapshot", id.0).into());
    };
    print(cluster, id, &format!("starts, and catches up from a snapshot of entry {snapshot}"));
    Ok(())
}

fn print(cluster: &Cluster, id: NodeId, event: &str) {
    println!("{:>4} ms  server {} {event}", cluster.now.as_micros() / 1_000, id.0);
}
