//! The replicated state, changed by log entries alone: [`State`].
//!
//! The state consists of seven parts. Each has private fields, keeps its own indexes right, and can
//! check them. No part knows [`State`].
//!
//! | part | owns |
//! |---|---|
//! | `catalog` | jobs, the timetable, calendars, time zones, passes |
//! | `runs` | open and lost executions, and their groups |
//! | `capacity` | [`limits`], quotas, [`pauses`], known nodes and their slots, queues |
//! | `flows` | the graph of the jobs, joins, backfills |
//! | `security` | tokens, roles, teams, secrets, the [`Registry`] of the credentials of nodes |
//! | `alerts` | queues of notifications, problems, counts |
//! | `writes` | results of past writes, ids of requests, staged parts, owners |
//!
//! | module | contents |
//! |---|---|
//! | [`command`], [`claim`], [`run_command`], [`parts`] | the commands in the log |
//! | [`command_result`], [`delivery`], [`moved_runs`] | their results, and what they report |
//! | [`trust`], [`key_ring`] | join tokens, certificates and keys, and their commands |
//! | `command_properties` | what each command changes, and the level that introduced it |
//! | [`level`] | the format version that all servers of a cluster can read |
//! | `apply` | the application of one log entry: all changes that combine parts |
//! | [`admission`], `reasons`, `node_turns` | whether a run may start, and why it waits |
//! | [`cluster_state`], `queries` | the state, and all other questions that it answers |
//! | `incidents`, `old_leases` | recoveries and their leases, lost servers, jumps of the clock |
//! | `past_times` | the times that have run under the name of a deleted or changed job |
//! | `cleared_histories` | when the history under the name of a job was last deleted |
//! | `image`, [`saved_rules`] | the state in a snapshot; settings in a backup |
//! | `check`, `invariants` | the invariants between the parts; the error of all checks |
//! | `collections` | what the parts have in common |
//!
//! **Invariants**
//! - The state depends on the log only. Code that changes it reads no clock, computes no scheduled
//!   time and asks nothing of the machine. Of a schedule it reads only the kind and the zones.

pub mod admission;
mod alerts;
mod apply;
mod capacity;
mod catalog;
mod check;
pub mod claim;
mod cleared_histories;
pub mod cluster_state;
mod collections;
pub mod command;
pub mod command_properties;
pub mod command_result;
pub mod delivery;
mod flows;
mod image;
pub(crate) mod incidents;
mod invariants;
pub mod key_ring;
pub mod level;
pub mod moved_runs;
mod node_turns;
mod old_leases;
pub mod parts;
pub(crate) mod past_times;
mod queries;
mod reasons;
pub mod run_command;
mod runs;
pub mod saved_rules;
mod security;
#[cfg(test)]
pub(crate) mod tests;
pub mod trust;
mod writes;

pub use self::alerts::{notification_queue, run_counts, run_problems};
pub use self::apply::step_runs;
pub use self::capacity::node_table::NODE_COUNT_MAX;
pub(crate) use self::capacity::run_queues::Place;
pub use self::capacity::{limits, node_table, pauses};
pub use self::cluster_state::{LOST_COUNT_MAX, NodeRecord, State};
pub(crate) use self::flows::joins;
pub use self::invariants::BrokenInvariant;
pub use self::queries::role_jobs::RoleJobs;
pub(crate) use self::queries::teams::returns_child;
pub use self::queries::{
    acknowledgements, notifications, permissions, placement_order, quotas, secrets, transactions,
    workflows,
};
pub use self::security::registry::Registry;
pub use self::writes::request_ids;
