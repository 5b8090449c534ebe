//! The scheduler: from a claim in the log to a process on a node, and back to the execution
//! history.
//!
//! [`leader`] derives from the replicated state which runs to claim, to assign and to give up.
//! [`agent`] runs each execution at most once and reports its result. [`explain`] and [`forecast`]
//! show to users what the leader did and will do, and [`plan`] what it would do after a change.
//! [`run_times`] finds the time that a run is for; [`repeats`] and [`backfills`] prepare commands.
//! [`report`] accounts for the scheduled times of a period, and [`reruns`] plans those that are
//! missing. [`lease`] keeps an execution from running beside its successor, and [`start_record`]
//! shows that one has never started. None of them does I/O or uses Raft.

pub mod agent;
mod awaited_runs;
pub mod backfills;
pub mod explain;
pub mod forecast;
pub mod launch;
pub mod leader;
#[doc(hidden)]
pub mod lease;
pub mod message;
#[doc(hidden)]
pub mod missing_work;
pub mod moved_runs;
mod outbox;
pub mod output;
pub mod plan;
pub mod repeats;
pub mod report;
pub mod reruns;
mod run_context;
pub mod run_times;
#[doc(hidden)]
pub mod start_record;
pub mod timing;
pub mod trace;
