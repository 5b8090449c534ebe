//! The scheduler: from a claim in the log to a process on a node, and back to the execution
//! history.
//!
//! [`leader`] derives from the replicated state which runs to claim, to assign and to give up.
//! [`agent`] runs each execution at most once and reports its result. [`run_times`] finds the time
//! that a run is for, and [`repeats`] prepares the command that runs it again. [`lease`] keeps an
//! execution from running beside its successor, and [`start_record`] shows that one has never
//! started. None of them does I/O or uses Raft.

pub mod agent;
mod awaited_runs;
pub mod launch;
pub mod leader;
#[doc(hidden)]
pub mod lease;
pub mod message;
#[doc(hidden)]
pub mod missing_work;
mod outbox;
pub mod output;
pub mod repeats;
mod run_context;
pub mod run_times;
#[doc(hidden)]
pub mod start_record;
pub mod timing;
pub mod trace;
