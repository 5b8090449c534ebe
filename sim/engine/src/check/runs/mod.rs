//! Checkers of runs.
//!
//! | module | contents |
//! |---|---|
//! | `ledger`, `ledger_end` | every scheduled time runs once, and no result is lost |
//! | `duties` | the claims, starts and results that users wait for |
//! | `targets` | the nodes of a run |
//! | `reasons` | why runs are late, missed or skipped |
//! | `deadlines` | a scheduled run that has waited starts within its misfire grace |
//! | `job_rules` | workflows, queues, limits, pauses, cancelled and lost runs |
//! | `lent_places` | a called run waits for the place of its caller in a limit |
//! | `previous_times` | with `depends_on_past`, a rerun waits for an active earlier time |
//! | `workflow_runs` | a job reads one run of its workflow, and has a record of each |
//! | `next_run_times` | the next scheduled time that a job shows |
//! | `planned_runs` | batches, and the runs that their plans promise |
//! | `started_commands` | the command and the secrets of a process |
//! | `saved_options` | the lease and the inherited options of a process |
//! | `job_counters` | counters and status of a job |
//! | `pauses_and_retries` | what is paused never runs, and a failed attempt is retried |
//! | `notifications`, `happenings` | notifications about the events of runs |
//! | `stopped_jobs` | a job that has stopped running is reported |
//! | `retention` | the limits of the execution history |
//! | `clock_changes` | pauses and retries when the clock is set |
//! | `decision_context` | which nodes a leader knew when it decided about a run |

pub(crate) mod clock_changes;
pub(crate) mod deadlines;
pub(crate) mod decision_context;
pub(crate) mod duties;
mod failures_in_row;
pub(crate) mod happenings;
pub(crate) mod job_counters;
pub(crate) mod job_rules;
pub(crate) mod ledger;
pub(crate) mod ledger_end;
mod lent_places;
pub(crate) mod next_run_times;
pub(crate) mod notifications;
mod open_alerts;
pub(crate) mod pauses_and_retries;
pub(crate) mod planned_runs;
mod previous_times;
pub(crate) mod reasons;
pub(crate) mod retention;
mod saved_options;
pub(crate) mod started_commands;
mod stopped_jobs;
pub(crate) mod targets;
#[cfg(test)]
mod tests;
pub(crate) mod workflow_runs;
