//! The facts that a node stores on its disk besides Raft: its cluster, its pledge, other nodes, and
//! its executions.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::codec::record::{Record, Recovered};
use crate::codec::{DecodeError, decode, encode};
use crate::dispatch::agent::{self, Agent};
use crate::id::{Boot, ClusterId, ExecutionId, LogIndex, NodeId, Term};
use crate::membership::formation::Pledge;

/// Maximum number of servers whose boots are remembered on disk: more than the present and former
/// servers of a cluster.
const MET_MAX: usize = 64;

/// A local fact: a record of the log that the node writes for itself, outside of Raft.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Fact {
    /// The node belongs to this cluster.
    Cluster(ClusterId),
    /// The node is pledged to this set of founders, or to none. Replaces an earlier pledge.
    Pledge(Option<Pledge>),
    /// A fact about an execution on this node.
    Agent(agent::Fact),
    /// This boot of another server was seen.
    Met(NodeId, Met),
    /// The agent is about to move to this cluster, which knows no execution after this entry.
    MovesTo(ClusterId, LogIndex),
}

/// Returns the execution that the node starts after this record, and the term of the leader that
/// ordered it; `None` for other records.
pub fn order_in(record: &Record) -> Option<(ExecutionId, Term)> {
    let Record::Local(bytes) = record else { return None };
    match decode("fact of the node", bytes).ok()? {
        Fact::Agent(agent::Fact::Starting { term, execution, .. }) => Some((execution, term)),
        Fact::Agent(agent::Fact::Ended { .. } | agent::Fact::Acknowledged(_))
        | Fact::Cluster(_)
        | Fact::Pledge(_)
        | Fact::MovesTo(..)
        | Fact::Met(..) => None,
    }
}

/// Returns the execution whose end this record contains; `None` for other records.
pub fn end_in(record: &Record) -> Option<ExecutionId> {
    let Record::Local(bytes) = record else { return None };
    match decode("fact of the node", bytes).ok()? {
        Fact::Agent(agent::Fact::Ended { execution, .. }) => Some(execution),
        Fact::Agent(agent::Fact::Starting { .. } | agent::Fact::Acknowledged(_))
        | Fact::Cluster(_)
        | Fact::Pledge(_)
        | Fact::MovesTo(..)
        | Fact::Met(..) => None,
    }
}

/// The last boot of a server that this node has seen.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Met {
    /// Number of the boot.
    pub(crate) boot: Boot,
    /// The random number of that start, as in [`Hello::nonce`](crate::node::message::Hello::nonce).
    pub(crate) nonce: u64,
    /// Its peer address.
    pub(crate) addr: String,
}

/// Records the last boot of a server, and forgets another server if there are too many.
pub(crate) fn remember(all: &mut BTreeMap<NodeId, Met>, id: NodeId, met: Met) {
    while all.len() >= MET_MAX && !all.contains_key(&id) {
        all.pop_first();
    }
    all.insert(id, met);
}

/// All local facts of the node.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Facts {
    /// The cluster that the node belongs to.
    pub(super) cluster: Option<ClusterId>,
    /// The set of founders to which it has pledged itself.
    pub(super) pledge: Option<Pledge>,
    agent: agent::Checkpoint,
    /// The last boot of each other server that was seen.
    pub(super) met: BTreeMap<NodeId, Met>,
    /// Gossip addresses of the servers that an agent has seen, `ip:port`, the latest at the end.
    /// Empty on a server, which has them in the Raft configuration.
    #[serde(default, rename = "servers@2")]
    pub(super) servers: Vec<String>,
    /// The last [`Fact::MovesTo`], until the agent has moved.
    #[serde(default, rename = "moves_to@2")]
    pub(super) moves_to: Option<(ClusterId, LogIndex)>,
    /// A cluster of this server, and the one that has replaced it.
    #[serde(default, rename = "replaced@2")]
    pub(super) replaced: Option<(ClusterId, ClusterId)>,
}

impl Facts {
    /// Reads the local facts from `recovered`, and restores the agent from them.
    ///
    /// # Errors If a record is no local fact: another version or another program wrote the log.
    pub(super) fn recover(recovered: &Recovered) -> Result<(Self, Agent), DecodeError> {
        let mut local = match &recovered.checkpoint {
            Some(bytes) => decode::<Self>("checkpoint of the node", bytes)?,
            None => Self::default(),
        };
        let mut facts = Vec::new();
        for bytes in &recovered.locals {
            match decode::<Fact>("fact of the node", bytes)? {
                Fact::Cluster(cluster) => {
                    local.cluster = Some(cluster);
                    if let Some((_, common)) = local.moves_to.take().filter(|it| it.0 == cluster) {
                        let before = std::mem::take(&mut local.agent);
                        let mut agent = Agent::recover(before, std::mem::take(&mut facts));
                        agent.leave_behind(common);
                        local.agent = agent.checkpoint();
                    }
                }
                Fact::MovesTo(cluster, common) => local.moves_to = Some((cluster, common)),
                Fact::Pledge(pledge) => local.pledge = pledge,
                Fact::Agent(fact) => facts.push(fact),
                Fact::Met(id, met) => remember(&mut local.met, id, met),
            }
        }
        let agent = Agent::recover(std::mem::take(&mut local.agent), facts);
        Ok((local, agent))
    }

    /// Returns all local facts as a checkpoint for the log.
    pub(super) fn checkpoint(&self, agent: &Agent) -> Bytes {
        encode(&Self { agent: agent.checkpoint(), ..self.clone() })
    }
}
