//! What sessions pass on when a cluster has replaced another: [`Invitation`], [`Successor`].

use std::net::SocketAddr;

use cronclave_jobs::model::predecessors::Fork;
use serde::{Deserialize, Serialize};

use crate::dispatch::agent::Agent;
use crate::id::{ClusterId, ExecutionId, NodeId, NodeName, SessionId, Term};
use crate::state::level::Level;

/// A server's offer to an agent of a cluster that its own has replaced.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Invitation {
    /// The cluster of the agent.
    pub(super) from: ClusterId,
    /// The cluster of the server.
    pub(in crate::node) to: ClusterId,
    /// Gossip address of the server.
    pub(in crate::node) gossip_addr: String,
    /// The end of what both logs have in common; `None` after a restore.
    pub(in crate::node) fork: Option<Fork>,
    /// The present term of the new cluster.
    pub(super) term: Term,
    /// The executions whose results the new cluster expects from the agent.
    pub(super) open: Vec<ExecutionId>,
    /// Whether the new cluster holds back what could collide with the runs that it does not know.
    #[serde(default, rename = "takes_old_runs@2")]
    pub(in crate::node) takes_old_runs: bool,
}

impl Invitation {
    /// Returns whether the agent can keep its identity, with its runs and their results.
    pub(in crate::node) fn fits(&self, agent: &Agent) -> bool {
        self.fork.is_some_and(|fork| agent.continues_at(fork, self.term, &self.open))
    }
}

/// An agent of another cluster, which has shown a valid certificate and was refused.
#[derive(Clone, Debug)]
pub(super) struct ForeignAgent {
    pub(super) session: SessionId,
    pub(super) id: NodeId,
    pub(super) name: NodeName,
    pub(super) cluster: ClusterId,
    /// The newest level that it supports.
    pub(super) level: Level,
}

/// A server that this one has connected to, and whose Hello says that it has replaced this cluster.
#[derive(Clone, Debug)]
pub(super) struct Successor {
    /// The address to which this server has connected.
    pub(super) addr: SocketAddr,
    pub(super) id: NodeId,
    pub(super) name: NodeName,
    pub(super) cluster: ClusterId,
}
