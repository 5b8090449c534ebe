//! Repair of a data directory without its node: what the records contain ([`survey`]), and new logs
//! with which the node can continue after an operator's repair ([`refound`], [`rehome`]).
//!
//! These functions calculate the records of a whole new log from the records that were read; the
//! caller writes the files. They do not decide *whether* to repair: the operator does.
//!
//! **Invariants**
//! - A log that is founded again belongs to a cluster with another id, both in the replicated state
//!   and in the node's local facts. So the servers that were given up can never connect to it
//!   again.

use bytes::Bytes;
use cronclave_jobs::model::predecessors::Fork;

use super::facts::{Fact, Facts};
use crate::codec::record::{Record, Recovered};
use crate::codec::{DecodeError, decode, encode};
use crate::consensus::{self, Described};
use crate::id::{ClusterId, NodeId};
use crate::state::command::{Command, Stamped};
use crate::time::Wall;

#[doc(hidden)]
pub use super::open_work::{level as level_of_log, stop as stop_open_work};
pub use crate::consensus::{Position, RescueError, Survey};

/// Summary of the records of a data directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeSurvey {
    /// Summary of Raft's records.
    pub raft: Survey,
    /// The cluster that the node belongs to.
    pub cluster: Option<ClusterId>,
    /// Whether the node has pledged itself to a set of founders.
    pub is_pledged: bool,
}

impl NodeSurvey {
    /// Returns whether Raft has never written anything, as on an agent.
    pub fn has_no_raft(&self) -> bool {
        self.raft.term.is_none() && self.raft.last.is_none()
    }
}

/// Summarizes the records.
///
/// # Errors If a record cannot be read.
pub fn survey(recovered: &Recovered) -> Result<NodeSurvey, DecodeError> {
    let (facts, _) = Facts::recover(recovered)?;
    let raft = consensus::survey(recovered)?;
    Ok(NodeSurvey { raft, cluster: facts.cluster, is_pledged: facts.pledge.is_some() })
}

/// Returns a log in which server `me` is the only voter of the new cluster `cluster`, with all
/// contents of its old log. `addr` replaces its peer address.
///
/// # Errors If the log cannot be read, or the server is not a member of its cluster according to
/// the log.
pub fn refound(
    recovered: &Recovered,
    me: NodeId,
    addr: Option<&str>,
    cluster: ClusterId,
) -> Result<Vec<Record>, RescueError> {
    refound_with(recovered, (me, addr), cluster, Vec::new())
}

/// As [`refound`], with further commands that are applied before those of any leader.
///
/// # Errors See [`refound`].
#[doc(hidden)]
pub fn refound_with(
    recovered: &Recovered,
    (me, addr): (NodeId, Option<&str>),
    cluster: ClusterId,
    more: Vec<Command>,
) -> Result<Vec<Record>, RescueError> {
    // The state uses the stamp of the entry before if that is later.
    let stamp = Wall::default();
    let Survey { last, committed, .. } = consensus::survey(recovered)?;
    let committed = committed.map(|at| at.index).unwrap_or_default();
    let fork = last.map(|Position { term, index }| Fork { term, index, committed });
    let commands = std::iter::once(Command::Refound { cluster, fork }).chain(more);
    let entries = commands.map(|command| encode(&Stamped { stamp, id: None, command, by: None }));
    let raft = consensus::rescue(recovered, me, addr, &Vec::from_iter(entries))?;
    let mut records = rehome(recovered, cluster);
    records.extend(raft);
    Ok(records)
}

/// Returns a log with which a node belongs to `cluster` instead of its old cluster. It keeps the
/// node's local facts (on an agent: the executions that it has started or still has to report), and
/// contains nothing of Raft.
pub fn rehome(recovered: &Recovered, cluster: ClusterId) -> Vec<Record> {
    let checkpoint = recovered.checkpoint.clone().map(Record::Checkpoint);
    let locals = recovered.locals.iter().cloned().map(Record::Local);
    let facts = checkpoint.into_iter().chain(locals);
    facts.chain([belongs_to(cluster)]).collect()
}

/// Returns a short text that describes a log entry.
pub fn describe(body: &[u8]) -> String {
    let payload = match consensus::describe(body) {
        Ok(Described::Command(payload)) => payload,
        Ok(Described::Other(text)) => return text,
        Err(error) => return error.to_string(),
    };
    match decode::<Stamped>("log entry", &payload.0) {
        Ok(entry) => entry.command.to_string(),
        Err(error) => error.to_string(),
    }
}

fn belongs_to(cluster: ClusterId) -> Record {
    let fact: Bytes = encode(&Fact::Cluster(cluster));
    Record::Local(fact)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::time::Duration;

    use super::*;
    use crate::consensus::LogBounds;
    use crate::dispatch::leader::Patience;
    use crate::id::{Boot, Incarnation, NodeName, RequestId, WriteId};
    use crate::membership::Profile;
    use crate::node::config::{NodeConfig, NodeRole};
    use crate::node::io::{Input, Output};
    use crate::node::request::{Consistency, Reply, Request, View, Write};
    use crate::node::{BootError, Node};
    use crate::time::{Mono, Now};

    /// A node with a disk in memory, and without other nodes.
    struct Bench {
        node: Node,
        disk: Recovered,
        now: Now,
        replies: Vec<Reply>,
    }

    fn config(expect: u32, boot: u64) -> NodeConfig {
        let addr = "127.0.0.1:6868".parse().unwrap();
        NodeConfig {
            name: NodeName::new("alpha").unwrap(),
            incarnation: Incarnation(7),
            boot: Boot(boot),
            role: NodeRole::Server { bootstrap_expect: expect },
            gossip_addr: addr,
            peer_addr: addr,
            tags: BTreeMap::new(),
            joins: None,
            join: Vec::new(),
            retry_interval: Duration::from_secs(1),
            reconnect_timeout: Duration::from_secs(3_600),
            dead_server_grace: Duration::from_secs(60),
            profile: Profile::Local,
            raft_multiplier: 1,
            log: LogBounds::default(),
            patience: Patience::default(),
            timezone: String::new(),
            version: String::new(),
        }
    }

    impl Bench {
        fn boot(expect: u32, boot: u64, disk: Recovered) -> Result<Self, BootError> {
            let wall = Wall::from_micros(1_700_000_000_000_000);
            let now = Now { mono: Mono::from_micros(1), wall };
            let node = Node::boot(config(expect, boot), boot, &disk, now)?;
            Ok(Self { node, disk, now, replies: Vec::new() })
        }

        /// Runs the node for this many seconds of its clock.
        fn run_for(&mut self, seconds: u64) {
            let end = self.now.mono + Duration::from_secs(seconds);
            while self.now.mono < end {
                self.node.run(self.now);
                let mut written = Vec::new();
                while let Some(output) = self.node.poll_output() {
                    if let Output::Persist { write, records, .. } = output {
                        written.push((write, records));
                    } else if let Output::Reply { reply, .. } = output {
                        self.replies.push(reply);
                    } else if let Output::Halt { reason } = output {
                        panic!("{reason}");
                    }
                }
                for (write, records) in written {
                    records.into_iter().for_each(|record| keep(&mut self.disk, record));
                    self.persisted(write);
                }
                self.now.mono = self.now.mono + Duration::from_millis(5);
            }
        }

        fn persisted(&mut self, write: WriteId) {
            self.node.push(self.now, Input::Persisted { write });
        }

        fn ask(&mut self, request: Request) -> Reply {
            self.node.push(self.now, Input::Request { id: RequestId(9), request });
            self.run_for(2);
            self.replies.pop().expect("the node answers")
        }

        fn view(&mut self) -> View {
            let request = Request::Read(Consistency::Linearizable);
            let Reply::View(view) = self.ask(request) else { panic!("no view") };
            *view
        }

        fn me(&self) -> NodeId {
            self.node.id()
        }
    }

    /// Adds a record to the disk. These tests never truncate, purge or take snapshots.
    fn keep(disk: &mut Recovered, record: Record) {
        match record {
            Record::Vote(vote) => disk.vote = Some(vote),
            Record::Entry { index, term, body } => disk.entries.push((index, term, body)),
            Record::Committed(id) => disk.committed = Some(id),
            Record::Local(fact) => disk.locals.push(fact),
            Record::Truncate { .. }
            | Record::Purge { .. }
            | Record::Reset { .. }
            | Record::Doubt(_)
            | Record::Settled
            | Record::Checkpoint(_) => panic!("{record:?}"),
        }
    }

    fn disk_of(records: Vec<Record>) -> Recovered {
        let mut disk = Recovered::default();
        records.into_iter().for_each(|record| keep(&mut disk, record));
        disk
    }

    fn zone(name: &str) -> Request {
        Request::Write(Write::SetTimezone(name.to_owned()))
    }

    #[test]
    fn recovered_server_leads_another_cluster_with_the_same_state() {
        let mut bench = Bench::boot(1, 1, Recovered::default()).unwrap();
        bench.run_for(3);
        let written = bench.ask(zone("Europe/Oslo"));
        assert!(matches!(written, Reply::Written(_)), "{written:?}");
        let before = bench.view();
        let old = before.state.cluster().unwrap();
        let found = survey(&bench.disk).unwrap();
        assert_eq!(found.cluster, Some(old));
        assert!(!found.has_no_raft());

        let new = ClusterId(old.0 ^ 1);
        let records = refound(&bench.disk, bench.me(), None, new).unwrap();
        let mut again = Bench::boot(3, 2, disk_of(records)).unwrap();
        assert_eq!(again.node.cluster(), Some(new));
        again.run_for(3);
        let after = again.view();
        assert_eq!(after.state.cluster(), Some(new));
        assert_eq!(after.state.timezone(), "Europe/Oslo");
        assert!(after.applied > before.applied);
        let written = again.ask(zone("Europe/Rome"));
        assert!(matches!(written, Reply::Written(_)), "{written:?}");
        assert_eq!(survey(&again.disk).unwrap().cluster, Some(new));
    }

    #[test]
    fn a_node_that_moves_to_another_cluster_keeps_its_own_facts() {
        let checkpoint = Bytes::from_static(b"checkpoint");
        let locals = vec![Bytes::from_static(b"started"), Bytes::from_static(b"finished")];
        let disk = Recovered {
            checkpoint: Some(checkpoint.clone()),
            locals: locals.clone(),
            ..Recovered::default()
        };
        let mut wanted = vec![Record::Checkpoint(checkpoint)];
        wanted.extend(locals.into_iter().map(Record::Local));
        wanted.push(belongs_to(ClusterId(6)));
        assert_eq!(rehome(&disk, ClusterId(6)), wanted);
    }
}
