//! The execution history: ended executions, which are stored outside the replicated state.
//!
//! Each log entry that is applied returns its [changes](change) of the history. A store on disk
//! carries them out in the order of the log.
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

pub mod audit_entry;
pub mod change;
pub mod query;
pub mod retention;
