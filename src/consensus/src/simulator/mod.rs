//! A deterministic simulator for clusters of 1 to 7 engines with your own state machine.
//!
//! It needs the feature `sim`. Implement [`Workload`], and call [`run`] with many seeds. A cluster
//! runs on the calling thread, in simulated time, and with the real formats of the log and the
//! snapshots. So a [`Failure`] repeats exactly from its seed. [`shrink`] turns it into a small
//! [`Plan`], which [`replay`] runs again. [`tolerated_losses`] measures the size of the quorum.
//! `examples/kv` uses all of them.
//!
//! # Faults
//!
//! | part | faults |
//! |---|---|
//! | network | partitions, also one-sided; delayed, lost and repeated messages; damaged snapshots |
//! | processes | crashes, pauses, late timers |
//! | disks | slow and full disks, torn writes, failed syncs, damaged and lost files, lost disks |
//! | operators | leadership transfers; new learners; changes of the voters, also unwise ones |
//!
//! # Checks
//!
//! | source | checks |
//! |---|---|
//! | `replicas.rs` | the invariant; equal replies and states on all servers, also after snapshots |
//! | `clients.rs` | the reads of the workload are linearizable |
//! | `safety.rs` | the safety properties of Raft; durable commits; no stale read index |
//! | `cluster.rs` | no server halts, or rejects a correct peer |
//! | `disk.rs` | a start finds all that was synced, or refuses |
//! | `members.rs` | one cluster is bootstrapped; the autopilot removes no voter early or unsafely |
//! | `gossip.rs` | all nodes find each other, and only each other |
//! | `ending.rs` | after the last fault: progress, fast failover, a stable leader, rescue |
//!
//! # Limits
//!
//! - The simulator drives the engines itself, so it tests your machine, but not your driver.
//! - A failure begins as a panic, which the panic hook prints. With `panic = "abort"` it ends the
//!   process.
//! - Another version of this crate may choose other faults for the same seed or plan.

mod clients;
mod cluster;
#[cfg(feature = "model-checker")]
#[doc(hidden)]
pub mod compiled;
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
mod plan;
mod replicas;
mod runs;
mod safety;
mod setup;
mod shrinking;
mod steps;
mod tolerance;
mod trace;
mod workload;

pub use plan::{InvalidPlan, Plan};
pub use runs::{Failure, Report, replay, run};
pub use shrinking::shrink;
pub use tolerance::tolerated_losses;
pub use workload::{Outcome, ReadMode, Workload};
