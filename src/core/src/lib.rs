//! The pure half of Cronclave: everything that a node decides, as functions of its inputs.
//!
//! [`node::Node`] is the state machine that a driver runs. It opens no socket and no file, starts
//! no thread and reads no clock. The crate `cronclave` has the map of all modules, the rules for a
//! driver and an example; it re-exports every module of this crate.
#![cfg_attr(not(test), warn(clippy::unwrap_used))]
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

#[doc(hidden)]
pub mod decoding;
pub mod driver;
#[doc(hidden)]
pub mod fuzzing;
pub mod node;
mod released;

#[doc(hidden)]
pub use cronclave_base::{faults, planted};

pub use self::released::*;
