//! Checkers of Raft's rules.
//!
//! | module | contents |
//! |---|---|
//! | `log_entries`, `disks` | copies of all written entries, and of each log on disk |
//! | `committed_log` | the committed entries |
//! | `election`, `log_matching`, `leader_completeness` | Raft's rules of the same names |
//! | `committed_on_quorum`, `committed_entries` | committed entries are on a quorum, for ever |
//! | `equal_states` | state machine safety: equal states after equal entries |
//! | `membership` | changes of the voters |

pub(crate) mod committed_entries;
pub(crate) mod committed_log;
pub(crate) mod committed_on_quorum;
pub(crate) mod disks;
pub(crate) mod election;
pub(crate) mod equal_states;
pub(crate) mod leader_completeness;
pub(crate) mod log_entries;
pub(crate) mod log_matching;
pub(crate) mod membership;
#[cfg(test)]
mod tests;
