//! This process and its children: signals, limits, environment, standard error, exit codes.
//!
//! | module | contents |
//! |---|---|
//! | [`child_environment`] | keeps the agent's settings from the programs that it starts |
//! | [`inherited_state`] | keeps signal settings, open files and the terminal from programs |
//! | [`orphans`] | starts children, and reaps processes that nobody else waits for |
//! | [`unused_signals`] | keeps signals without a meaning from ending the process |
//! | [`machine_usage`] | load and memory of a node's machine |
//! | [`process_limits`] | resource limits and thread priority of this process |
//! | [`stderr`] | writes log lines without waiting for their reader |
//! | [`exit`] | errors that end the process, with their exit codes |

pub mod child_environment;
pub mod exit;
pub mod inherited_state;
pub mod machine_usage;
pub mod orphans;
pub mod process_limits;
pub mod stderr;
pub mod unused_signals;
