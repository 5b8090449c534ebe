//! Simulated clusters of one to seven servers of this crate.
//!
//! An input is a list of [`steps`]. Each is a fault or a request, and says how far the cluster runs
//! afterwards: not at all, some rounds, some time, or up to an event. A violation is a panic.
//!
//! | module | simulates | checks |
//! |---|---|---|
//! | [`cluster`] | processes and time | no server halts, or rejects a correct peer |
//! | [`network`] | sessions and their lanes | |
//! | [`disk`] | the log and snapshot files | a start finds all that was synced, or refuses |
//! | [`safety`] | | the safety properties of Raft |
//! | [`members`] | bootstrap and autopilot | one cluster; no voter is removed early or unsafely |
//! | [`gossip`] | datagrams, strangers, copies | all nodes find each other, and only each other |
//! | [`ending`] | the end of all faults | progress, fast failover, a stable leader, rescue |

mod cluster;
pub(crate) mod delays;
pub(crate) mod disk;
mod ending;
pub(crate) mod fixtures;
pub(crate) mod forge;
#[doc(hidden)]
pub mod fuzzing;
mod gossip;
#[doc(hidden)]
pub mod manual;
mod members;
mod network;
mod replicas;
mod safety;
mod setup;
mod steps;
mod trace;
mod workload;

pub use workload::Workload;
