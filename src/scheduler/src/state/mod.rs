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
#[path = "queries/acknowledgements.rs"]
pub mod acknowledgements;
pub mod admission;
mod apply;
#[path = "apply/audit.rs"]
mod audit;
#[path = "apply/backfills.rs"]
mod backfills;
mod calendars;
#[path = "apply/child_runs.rs"]
mod child_runs;
pub mod claim;
#[path = "apply/clock.rs"]
mod clock;
#[path = "apply/cluster_rules.rs"]
mod cluster_rules;
pub mod cluster_state;
pub mod command;
pub mod command_properties;
pub mod command_result;
pub mod delivery;
#[path = "queries/due_jobs.rs"]
mod due_jobs;
#[path = "queries/edits.rs"]
mod edits;
#[path = "apply/ended_pauses.rs"]
mod ended_pauses;
#[path = "apply/execution_reports.rs"]
mod execution_reports;
mod execution_results;
#[path = "runs/executions_by_job.rs"]
mod executions_by_job;
#[path = "apply/failing_jobs.rs"]
mod failing_jobs;
#[path = "flows/first_jobs.rs"]
mod first_jobs;
pub(crate) mod image;
#[path = "apply/job_changes.rs"]
mod job_changes;
mod job_pass;
#[path = "flows/joins.rs"]
pub(crate) mod joins;
#[path = "queries/known_nodes.rs"]
mod known_nodes;
#[path = "apply/late_runs.rs"]
mod late_runs;
pub mod level;
#[path = "capacity/limits.rs"]
pub mod limits;
pub mod moved_runs;
#[path = "apply/new_runs.rs"]
mod new_runs;
#[path = "queries/node_slots.rs"]
pub(crate) mod node_slots;
#[path = "capacity/node_table.rs"]
pub mod node_table;
mod node_turns;
#[path = "apply/notifications.rs"]
pub mod notifications;
#[path = "alerts/outlet.rs"]
pub mod outlet;
pub mod parts;
#[path = "catalog/pass_tasks.rs"]
mod pass_tasks;
#[path = "capacity/pauses.rs"]
pub mod pauses;
#[path = "queries/permissions.rs"]
pub mod permissions;
mod pieces;
#[path = "queries/placement_order.rs"]
pub mod placement_order;
#[path = "apply/problem_updates.rs"]
mod problem_updates;
#[path = "queries/quotas.rs"]
pub mod quotas;
mod reasons;
#[path = "apply/renames.rs"]
mod renames;
#[path = "writes/request_ids.rs"]
pub mod request_ids;
#[path = "queries/restricted_roles.rs"]
mod restricted_roles;
#[path = "apply/retries.rs"]
mod retries;
#[path = "queries/role_jobs.rs"]
mod role_jobs;
#[path = "queries/role_views.rs"]
mod role_views;
pub mod run_command;
#[path = "alerts/run_counts.rs"]
pub mod run_counts;
#[path = "alerts/run_problems.rs"]
pub mod run_problems;
#[path = "capacity/run_queues.rs"]
mod run_queues;
pub mod saved_rules;
#[path = "queries/schedule_lag.rs"]
mod schedule_lag;
#[path = "queries/secrets.rs"]
pub mod secrets;
#[path = "catalog/shared_values.rs"]
mod shared_values;
#[path = "writes/staged_parts.rs"]
mod staged_parts;
#[path = "apply/step_runs.rs"]
pub mod step_runs;
#[path = "capacity/team_accounts.rs"]
mod team_accounts;
#[path = "queries/teams.rs"]
mod teams;
#[cfg(test)]
mod tests;
#[path = "catalog/timetable.rs"]
mod timetable;
#[path = "apply/transactions.rs"]
pub mod transactions;
#[path = "apply/turn.rs"]
mod turn;
#[path = "apply/waiting_runs.rs"]
mod waiting_runs;
#[path = "queries/workflows.rs"]
pub mod workflows;
#[path = "writes/write_dedup.rs"]
mod write_dedup;
mod zone_rules;

pub use self::apply::NODE_COUNT_MAX;
pub use self::cluster_state::{LOST_COUNT_MAX, NodeRecord, State};
pub use self::role_jobs::RoleJobs;
