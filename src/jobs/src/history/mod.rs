//! The execution history: ended executions, which are stored outside the replicated state.
//!
//! Each log entry that is applied returns its [changes](change) of the history. A store on disk
//! carries them out in the order of the log.

pub mod audit_entry;
pub mod change;
pub mod query;
pub mod retention;
