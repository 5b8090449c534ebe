//! The settings of a node at boot: [`NodeConfig`].

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use crate::consensus::LogBounds;
use crate::dispatch::leader::Patience;
use crate::id::{Boot, ClusterId, Incarnation, NodeId, NodeName};
use crate::membership::Profile;

/// Tags that the node sets itself. An operator cannot set them.
pub const NODE_TAGS: [&str; 5] = ["version", "rpc_addr", "port", "server", "expect"];

/// Settings of a node. Only the tags and the IP address can change while it runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeConfig {
    /// Name of the node, unique in the cluster.
    pub name: NodeName,
    /// Incarnation of its data directory. A node that loses its data directory gets another one.
    pub incarnation: Incarnation,
    /// Number of this start: greater than any before, and synced before the node boots.
    pub boot: Boot,
    /// Whether the node is a server or an agent.
    pub role: NodeRole,
    /// Address for gossip.
    pub gossip_addr: SocketAddr,
    /// Address for connections of its peers.
    pub peer_addr: SocketAddr,
    /// Tags, without the reserved ones, which are added.
    pub tags: BTreeMap<String, String>,
    /// The only cluster that the node may belong to, known from an earlier incarnation of its data
    /// directory.
    pub joins: Option<ClusterId>,
    /// Addresses of nodes through which it finds the cluster, `host[:port]`. It asks them again and
    /// again.
    pub join: Vec<String>,
    /// Longest pause between two attempts to join.
    pub retry_interval: Duration,
    /// How long gossip remembers a dead node.
    pub reconnect_timeout: Duration,
    /// How long a dead server keeps its vote.
    pub dead_server_grace: Duration,
    /// Timing of the gossip.
    pub profile: Profile,
    /// Factor for all timeouts of Raft, from 1 to 10.
    pub raft_multiplier: u8,
    /// Size limits of the log.
    pub log: LogBounds,
    /// Time limits of the leader for late runs, missing nodes and lost executions.
    pub patience: Patience,
    /// The cluster's time zone if this node founds the cluster: an IANA name. It applies to jobs
    /// without a time zone of their own.
    pub timezone: String,
    /// Version of the program, for display.
    pub version: String,
}

/// Role of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeRole {
    /// Votes, schedules, answers clients and runs jobs.
    Server {
        /// Number of servers with which it founds a cluster; 0 if it only joins one.
        bootstrap_expect: u32,
    },
    /// Only runs jobs.
    Agent,
}

impl NodeConfig {
    /// Returns whether only other servers can keep this one from founding a cluster. A server that
    /// would found one alone, although it has nodes to join, listens to agents as well.
    pub(super) fn may_bootstrap(&self) -> bool {
        self.expect() > 1 || self.expect() == 1 && self.join.is_empty()
    }

    /// Returns the id of the node.
    pub fn id(&self) -> NodeId {
        NodeId::derive(&self.name, self.incarnation)
    }

    /// Returns whether the node is a server.
    pub fn is_server(&self) -> bool {
        matches!(self.role, NodeRole::Server { .. })
    }

    /// Returns the number of servers with which it founds a cluster; 0 for none.
    pub fn expect(&self) -> u32 {
        match self.role {
            NodeRole::Server { bootstrap_expect } => bootstrap_expect,
            NodeRole::Agent => 0,
        }
    }

    /// Returns whether the node is set up to find other servers, and not to be a cluster alone.
    #[doc(hidden)]
    pub fn expects_peers(role: NodeRole, join: &[String]) -> bool {
        match role {
            NodeRole::Server { bootstrap_expect: 0 } => !join.is_empty(),
            NodeRole::Server { bootstrap_expect } => bootstrap_expect > 1,
            NodeRole::Agent => true,
        }
    }

    /// Returns the tags `own` and those that each node has (with Dkron's names, see its `tags.go`).
    /// `dc`, `region` and `role` can be set in `own`. The tags in [`NODE_TAGS`] always describe the
    /// node, whatever `own` says.
    pub fn all_tags(&self, own: &BTreeMap<String, String>) -> BTreeMap<String, String> {
        let mut tags = own.clone();
        tags.entry("dc".into()).or_insert_with(|| "dc1".into());
        tags.entry("region".into()).or_insert_with(|| "global".into());
        tags.entry("role".into()).or_insert_with(|| "cronclave".into());
        tags.insert("version".into(), self.version.clone());
        tags.insert("rpc_addr".into(), self.peer_addr.to_string());
        tags.insert("port".into(), self.peer_addr.port().to_string());
        if self.is_server() {
            tags.insert("server".into(), "true".into());
        }
        if self.expect() > 0 {
            tags.insert("expect".into(), self.expect().to_string());
        }
        tags
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::tests::config;

    #[test]
    fn an_own_role_holds_and_what_a_node_is_cannot_be_set() {
        let own = [("role", "web"), ("server", "no"), ("rack", "7")];
        let own = own.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        let tags = config(1).all_tags(&own);
        assert_eq!((&*tags["role"], &*tags["server"], &*tags["rack"]), ("web", "true", "7"));
        let tags = config(1).all_tags(&BTreeMap::new());
        assert_eq!(
            (&*tags["role"], &*tags["dc"], &*tags["region"]),
            ("cronclave", "dc1", "global")
        );
        assert!(NODE_TAGS.iter().all(|key| tags.contains_key(*key)), "{tags:?}");
    }
}
