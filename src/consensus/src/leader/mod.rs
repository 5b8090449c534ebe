//! The rules by which a leader looks after its cluster.
//!
//! | part | decides |
//! |---|---|
//! | [`voter_changes`] | the next change of the Raft configuration, and which servers may leave |
//! | `voter_health` | which voters are behind, or cut off from each other |
//! | [`transfer`] | which server takes over leadership |
//!
//! They read a [`LeaderView`] and return decisions. The caller sends the messages and calls the
//! [engine](crate::raft::Engine).

pub mod ailment;
#[cfg(test)]
mod tests;
pub mod transfer;
pub mod voter_changes;
mod voter_health;

use self::ailment::Ailment;
use crate::id::{Boot, NodeId, NodeName};
use crate::raft::Status;
use crate::time::Mono;

/// What a leader knows from Raft, gossip and its sessions at one moment.
pub trait LeaderView {
    /// Returns the present time.
    fn now(&self) -> Mono;
    /// Returns the id of the leader.
    fn id(&self) -> NodeId;
    /// Returns the status of the leader's engine.
    fn raft(&self) -> &Status;
    /// Returns the name of any node.
    fn name_of(&self, id: NodeId) -> NodeName;
    /// Returns what is known about any node, including the leader.
    fn peer(&self, id: NodeId) -> PeerStatus<'_>;
    /// Returns the connected servers of this cluster and the leader, with their peer addresses.
    fn connected_servers(&self) -> Vec<(NodeId, String)>;
}

/// What a leader knows about a node, apart from its log. The default is an unknown node.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct PeerStatus<'a> {
    /// Whether the node has a session with the leader.
    pub is_connected: bool,
    /// When the last message of any kind has come from the node.
    pub heard_at: Option<Mono>,
    /// Whether gossip considers the node alive.
    pub is_alive: bool,
    /// Since when gossip has known that the node is dead.
    pub dead_since: Option<Mono>,
    /// When the last session with the node has ended, also before the leader was elected.
    pub disconnected_at: Option<Mono>,
    /// Whether a newer incarnation is connected instead of the node, with its name and address.
    pub is_superseded: bool,
    /// The boot in which the node last connected.
    pub boot: Option<Boot>,
    /// Whether the node is shutting down.
    pub is_stopping: bool,
    /// Whether the node has left the cluster.
    pub has_left: bool,
    /// Whether the node has last reported a full disk to the leader.
    pub disk_full: bool,
    /// The ailment that the node has found in itself.
    pub reported: Option<Ailment>,
    /// The reported ailment, or else that of the last [`Review`](voter_changes::Review).
    pub ailment: Option<Ailment>,
    /// The voters with which the node has no working session.
    pub unreached: &'a [NodeId],
}

/// Returns whether `text` is the name or the id of a server.
fn is_named(cluster: &dyn LeaderView, id: NodeId, text: &str) -> bool {
    cluster.name_of(id).as_str() == text || id.to_string() == text
}
