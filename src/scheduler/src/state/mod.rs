//! The replicated state, changed by log entries alone: [`State`].
//!
//! | module | contents |
//! |---|---|
//! | [`command`], [`claim`], [`command_result`] | the commands in the log, and their results |
//! | `command_properties` | what each command changes, and the level that introduced it |
//! | [`level`] | the format version that all servers of a cluster can read |
//! | [`cluster_state`] | the state, its indexes and its queries |
//! | `timetable`, `due_jobs` | which job is due next |
//! | `job_pass`, `pass_tasks` | changes that reach any number of jobs |
//! | `image`, `shared_values` | the state in a snapshot; the memory that jobs share |
//! | `apply`, `turn` | the application of one log entry |
//! | [`transactions`], `edits`, `renames` | changes of many jobs and settings, all or none |
//! | [`parts`], `staged_parts` | how a large one goes through the log |
//! | [`permissions`], `role_views`, `role_jobs` | who may read and change what |
//! | [`admission`], `reasons` | whether a run may start, and why it waits |
//! | `new_runs`, `waiting_runs`, `node_turns`, [`placement_order`] | how a run gets its nodes |
//! | `known_nodes`, `node_slots` | the nodes that the cluster remembers, their drains and slots |
//! | `execution_reports`, `retries`, [`workflows`] | what follows the end of an execution |
//! | [`step_runs`], `backfills`, [`run_command`] | runs with steps, and runs for a past period |
//! | `child_runs`, `joins`, `first_jobs` | which runs of its parents a child job follows |
//! | `late_runs`, `schedule_lag`, `clock` | scheduled times that are late or change |
//! | `zone_rules`, [`moved_runs`] | the time zone rules, and what an update of them does |
//! | the others | one kind of setting or of stored data each |
//!
//! **Invariants**
//! - The state depends on the log only. Code that changes it reads no clock, computes no scheduled
//!   time and asks nothing of the machine. Of a schedule it reads only the kind and the zones.
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

mod access;
pub mod acknowledgements;
pub mod admission;
mod apply;
mod audit;
mod backfills;
mod calendars;
mod child_runs;
pub mod claim;
mod clock;
mod cluster_rules;
pub mod cluster_state;
pub mod command;
pub mod command_properties;
pub mod command_result;
pub mod delivery;
mod due_jobs;
mod edits;
mod ended_pauses;
mod execution_reports;
mod execution_results;
mod executions_by_job;
mod failing_jobs;
mod first_jobs;
pub(crate) mod image;
mod job_changes;
mod job_pass;
pub(crate) mod joins;
mod known_nodes;
mod late_runs;
pub mod level;
pub mod limits;
pub mod moved_runs;
mod new_runs;
pub(crate) mod node_slots;
pub mod node_table;
mod node_turns;
pub mod notifications;
pub mod outlet;
pub mod parts;
mod pass_tasks;
pub mod pauses;
pub mod permissions;
mod pieces;
pub mod placement_order;
mod problem_updates;
pub mod quotas;
mod reasons;
mod renames;
pub mod request_ids;
mod restricted_roles;
mod retries;
mod role_jobs;
mod role_views;
pub mod run_command;
pub mod run_counts;
pub mod run_problems;
mod run_queues;
pub mod saved_rules;
mod schedule_lag;
pub mod secrets;
mod shared_values;
mod staged_parts;
pub mod step_runs;
mod team_accounts;
mod teams;
#[cfg(test)]
mod tests;
mod timetable;
pub mod transactions;
mod turn;
mod waiting_runs;
pub mod workflows;
mod write_dedup;
mod zone_rules;

pub use self::apply::NODE_COUNT_MAX;
pub use self::cluster_state::{LOST_COUNT_MAX, NodeRecord, State};
pub use self::role_jobs::RoleJobs;
