//! A consensus engine without I/O: Raft, membership, bootstrap and the log.
#![cfg_attr(not(test), warn(clippy::unwrap_used))]
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

pub mod codec;
pub mod consensus;
pub mod leader;
pub mod membership;
pub mod quorum;

use cronclave_base::planted;
pub use cronclave_base::{id, time};
