//! Checkers of single nodes, and which nodes are available.
//!
//! | module | contents |
//! |---|---|
//! | `availability` | which nodes run, and which are affected by faults |
//! | `resource_limits` | limits for memory, disks and queues |
//! | `halts` | nodes that halt, and invalid messages |
//! | `busy_loops` | nodes that use a core without any work |

pub(crate) mod availability;
pub(crate) mod busy_loops;
pub(crate) mod halts;
pub(crate) mod resource_limits;
