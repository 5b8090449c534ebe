//! The checkers of time bounds. Each rule reads "under this condition, that happens within this
//! time".
//!
//! `table` has all rules with their bounds and messages, and gives the verdict. The other modules
//! only decide whether the condition of their checker holds, and list what is awaited then. Each
//! entry of such a list has a [stopwatch](super::stopwatches), which runs until it leaves the list.

pub(crate) mod failover;
pub(crate) mod promptness;
pub(crate) mod resumption;
pub(crate) mod service;
pub(crate) mod slow_commits;
mod table;
