//! Raft: openraft, hosted without a runtime, driven by inputs, with effects as its outputs.
//!
//! [`Engine`] replicates opaque commands and applies them to a [`Machine`]. Its inputs are messages
//! from peers, completed writes, proposals and the time; its outputs are [`Effect`]s. openraft is
//! written for an async runtime; here it runs on [`runtime`], which consists of a ready queue, a
//! heap of timers, a clock that the caller sets and a seeded random generator, and which is active
//! only during a call. So an engine is a pure function of its seed and its inputs, and many of them
//! run in one thread.
//!
//! One turn of the caller: pass in what has arrived (`on_...`, `propose`, `read_index`), call
//! [`Engine::run`], drain [`Engine::poll_effect`], and start the next turn at
//! [`Engine::poll_timeout`] at the latest.
//!
//! **Invariants**
//! - No message that claims durability leaves before [`Engine::on_persisted`] confirmed the write.
//! - Only messages that [`peers`] has checked reach openraft.
//! - A leader whose lease has expired accepts no proposals and answers no reads, and
//!   [`Status::leader`] is then empty.
//! - After the boot, no call waits for a disk.
//! - Every proposal, read and change of the membership gets a result, unless the engine halts.
//! - A snapshot is never held in memory: it is a file, and the engine keeps only its name.
//! - Heartbeats do not wait for writes: a follower answers its leader's heartbeats at once.
//! - A reply is sent in the session in which its request arrived, or not at all.
//! - A server that had to cut the end of its log neither votes nor campaigns until it is safe
//!   again, as `uncertain_tail` explains.
//!
//! **Left out on purpose**
//! - Reads by lease: openraft's lease has no margin for clocks that drift.
//! - Catching panics: a panic in a task unwinds out of the call, and the caller must never call the
//!   engine again.

mod appends;
mod boot;
mod changes;
pub(crate) mod channels;
mod commit_notice;
mod config;
mod content;
mod deprecated;
mod doubt_rules;
mod durable_position;
mod effect;
mod election_timer;
mod engine;
mod fast_election;
mod incoming;
mod learner_vote;
mod link;
mod log_reads;
mod machine;
mod message;
mod network;
mod peer_log_state;
mod peers;
mod reading;
mod receiving;
pub(crate) mod repair;
mod rescue;
mod runtime;
mod sending;
mod serve;
mod slow_clock;
mod snapshots;
mod state_machine;
mod status;
mod store;
#[doc(hidden)]
pub mod stored_log;
#[doc(hidden)]
pub mod types;
mod uncertain_tail;
mod upkeep;
mod work;

pub use boot::BootOptions;
pub use config::{BootError, EngineConfig, LogBounds, MULTIPLIER_MAX};
pub use content::Content;
pub use durable_position::{DurablePosition, Promise};
pub use effect::{Change, ChangeError, Effect, NotLeader, ProposeError, TransferError};
pub use engine::Engine;
pub use machine::Machine;
pub use message::{Appended, Ballot, Lane, Message, RpcId, TransferRefused};
pub use peer_log_state::{PeerLogState, Reach, Settled, Trust, Voters, Waiting};
pub use peers::Inadmissible;
pub use rescue::{Described, Position, RescueError, Survey, describe, rescue, survey};
pub use snapshots::{Restore, SnapshotDone, SnapshotSource, SnapshotTask, TaskId};
pub use status::{Follower, Role, Status};
pub use types::{Entry, LogId, Payload, Peer, SnapshotMeta, Vote};
pub use work::{Work, WorkDone, WorkKind};

/// The voting rules that this crate adds to Raft, for the model checker.
#[doc(hidden)]
pub mod rules {
    pub use super::doubt_rules::{
        is_caught_up, is_doubted_after_cut, latest_voters, may_vote, outlook, settlement,
    };
    pub use super::learner_vote::is_promoted_by;
}

#[cfg(test)]
mod tests;
