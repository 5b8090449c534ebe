//! Checkers of single nodes, and which nodes are available.
//!
//! | module | contents |
//! |---|---|
//! | `availability` | which nodes run, and which are affected by faults |
//! | `resource_limits` | limits for memory, disks and queues |
//! | `halts` | nodes that halt, and invalid messages |
//! | `event_streams` | the starts and ends that a server reports |
//! | `busy_loops` | nodes that use a core without any work |

pub(crate) mod availability;
pub(crate) mod busy_loops;
pub(crate) mod event_streams;
pub(crate) mod halts;
pub(crate) mod resource_limits;
