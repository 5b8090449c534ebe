//! Cluster membership: live nodes, the founding of a cluster, and changes of the Raft voters.
//!
//! Three parts that do not know each other; the node connects them:
//!
//! - [`Roster`]: the list of live nodes, kept by SWIM gossip over datagrams (`foca`), and the
//!   search for other nodes at the `retry-join` names.
//! - [`Formation`]: turns N fresh servers into one cluster, by durable pledges.
//! - [`Autopilot`]: the changes that the leader makes to the Raft configuration, one step at a
//!   time.
//!
//! The roster knows which nodes are alive; the Raft configuration says which ones vote.
//!
//! **Invariants**
//! - No bytes or messages from outside can make this module panic.
//! - The same calls in the same order give the same effects: both generators (ChaCha12, `StdRng`)
//!   are seeded at construction.
//! - A cluster is initialized only by the server that proposed it, and only after each member has
//!   synced a pledge to this proposal. A pledge ends only after its proposer has durably withdrawn.
//!
//! **Left out on purpose**
//! - Names and tags are not gossiped: without them a datagram holds more members, and the handshake
//!   of a session carries them.
//! - Link-local IPv6 addresses with a scope cannot be advertised.
//! - Datagrams are neither encrypted nor signed here.

pub mod autopilot;
pub mod formation;
pub mod gossip;
pub mod roster;

mod join;

pub use autopilot::{Autopilot, Step};
pub use formation::{Candidate, Formation, FormationEffect, Message, Pledge, Proposal};
pub use gossip::{Gossiper, Profile};
pub use roster::{Config, Roster, RosterEffect, Stranger};
