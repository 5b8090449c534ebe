//! A consensus engine without I/O: Raft, membership, bootstrap and the log.
//!
//! Each part is a state machine that takes inputs and the time, and returns effects. The same seed
//! and inputs give the same effects. The caller, called the driver, owns sockets, files and clocks.
//! `examples/kv` is a complete driver for a key-value store.
//!
//! | module | contents |
//! |---|---|
//! | [`raft`] | the [`Engine`](raft::Engine), which replicates a state machine by Raft |
//! | [`membership`] | gossip, the bootstrap of a cluster, and safe steps between sets of voters |
//! | [`leader`] | the health of voters, requests to remove one, and the choice of the next leader |
//! | [`codec`] | the formats of the log, snapshots and frames, and disks in memory |
//! | [`quorum`] | the size of a majority |
//! | `simulator` | with the feature `sim`: clusters of your state machine under seeded faults |
//!
//! A cluster with fixed members needs neither `membership` nor `leader`.
//!
//! # Driving an engine
//!
//! Implement [`Machine`](raft::Machine), [boot](raft::Engine::boot) each server from its
//! log, and [initialize](raft::Engine::initialize) one of them once. Then repeat: pass in what
//! has arrived, [run](raft::Engine::run) the engine, carry out its
//! [effects](raft::Effect), and wait for an input or its
//! [timeout](raft::Engine::poll_timeout). The driver has to:
//!
//! - [confirm a write](raft::Engine::on_persisted) only after it is synced;
//! - authenticate peers, and report the start and end of each session;
//! - deliver the messages of a [lane](raft::Lane) in order, and only in their session;
//! - send the [state of the log](raft::Engine::standing) to new peers, and when it changes;
//! - use a clock that never goes back, and [set](raft::Engine::set_now) it before it reports
//!   the end of a session;
//! - give a server that has lost its disk a new id, because it has forgotten its vote.
#![cfg_attr(not(test), warn(clippy::unwrap_used))]
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

pub mod codec;
pub mod leader;
pub mod membership;
pub mod quorum;
pub mod raft;
#[cfg(any(test, feature = "sim"))]
pub mod simulator;

/// The type of commands and snapshots. With this export, a user needs no dependency on `bytes`.
pub use bytes::Bytes;
use cronclave_base::planted;
pub use cronclave_base::{id, time};

/// The released name of [`raft`].
#[doc(hidden)]
pub use self::raft as consensus;
