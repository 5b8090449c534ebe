//! The pure half of Cronclave: everything that a node decides, as functions of its inputs.
//!
//! [`node::Node`] is the state machine that a driver runs. It opens no socket and no file, starts
//! no thread and reads no clock. The crate `cronclave` has the map of all modules, the rules for a
//! driver and an example; it re-exports every module of this crate.
#![cfg_attr(not(test), warn(clippy::unwrap_used))]

pub mod codec;
pub mod collections;
pub mod consensus;
pub mod dispatch;
pub mod driver;
pub mod executors;
#[doc(hidden)]
pub mod fuzzing;
pub mod history;
pub mod id;
pub mod jobs;
pub mod membership;
pub mod node;
#[doc(hidden)]
pub mod planted;
pub mod quorum;
pub mod schedule;
pub mod state;
pub mod time;
pub mod values;
