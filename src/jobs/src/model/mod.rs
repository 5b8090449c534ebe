//! Definitions: what a job is, and everything that belongs to one.
//!
//! | module | contents |
//! |---|---|
//! | [`job`], [`options`] | jobs as clients define them, and as the cluster stores them |
//! | [`execution`], [`run_status`] | one attempt on one node; the result of a run |
//! | [`run_details`], [`run_values`] | the time, parameters and results of a run |
//! | [`trusted_values`] | the parameters and results that a command may run as code |
//! | [`exact_numbers`] | keeps all digits of the numbers in results |
//! | [`workflow_run`], [`backfill`] | the progress of a run with steps; runs for a past period |
//! | [`rerun`] | the planned runs of a rerun |
//! | [`workflow_walk`] | tries the rules for steps with invented outcomes |
//! | [`lineage`] | what the run of a child job inherits from its parents |
//! | [`exit_status`] | the line with the exit code in a failed command's stored output |
//! | [`late_times`], [`served_times`], [`execution_totals`] | what a job remembers of its runs |
//! | [`calendars`], [`secrets`], [`notifications`] | settings of the cluster that jobs use |
//! | [`access`], [`pause_scope`], [`wildcard`] | tokens and roles; patterns for the names of jobs |
//! | [`recent`] | the node of a sticky job, failures in a row, acknowledged problems |
//! | [`nodes`], [`node_tags`] | what the cluster remembers of a node; how tags select nodes |
//! | [`predecessors`] | the clusters that a recovery or a restore has replaced |
//! | [`placement`], [`restrictions`] | where and as whom a job may run; what a node refuses |
//! | [`absence`] | what the absence of a node means for an execution |
//! | [`lease_time`] | when a lease has certainly expired |
//! | [`survivor`] | what still runs of an execution that had to end |
//! | [`teams`] | the names, nodes and quotas of a team |
//! | [`definitions`] | a job or a setting in one type, with its owner |
//! | [`json`], [`valid`] | reads jobs from JSON, and checks them |
//! | [`field_advice`] | the right form for fields that people know from other schedulers |
//! | `json_fields` | typed values from a JSON object, for [`json`] and [`options`] |
//!
//! Nothing here changes by itself: the replicated state holds these values, and
//! commands change them.

pub mod absence;
pub mod access;
pub mod backfill;
pub mod calendars;
pub mod definitions;
pub mod exact_numbers;
pub mod execution;
pub mod execution_totals;
pub mod exit_status;
pub mod field_advice;
mod former_schedules;
pub mod job;
pub mod json;
mod json_fields;
pub mod late_times;
pub mod lease_time;
pub mod lineage;
pub mod node_tags;
pub mod nodes;
pub mod notifications;
pub mod options;
mod outcome;
pub mod pause_scope;
pub mod placement;
pub mod predecessors;
pub mod recent;
pub mod rerun;
pub mod restrictions;
pub mod run_details;
mod run_purpose;
pub mod run_status;
pub mod run_values;
pub mod secrets;
pub mod served_times;
#[doc(hidden)]
pub mod survivor;
pub mod teams;
pub mod text_ends;
pub mod trusted_values;
pub mod valid;
pub mod wildcard;
pub mod workflow_run;
pub mod workflow_walk;
