//! Calls for runs and executions: start, list and cancel them, and run missed times again.

pub(crate) mod backfills;
pub(crate) mod done_marks;
pub(crate) mod executions;
mod former_teams;
pub(crate) mod hooks;
pub(crate) mod manual_runs;
pub(crate) mod missing_work;
pub(crate) mod old_leases;
pub(crate) mod output;
pub(crate) mod report;
pub(crate) mod reruns;
pub(crate) mod run_calls;
pub(crate) mod run_filter;
pub(crate) mod run_list;
pub(crate) mod run_options;
pub(crate) mod run_records;
pub(crate) mod run_search;
pub(crate) mod run_tally;
pub(crate) mod run_view;
mod survivors;
pub(crate) mod waits;
