//! This process and its children: signals, limits, environment, standard error, exit codes.
//!
//! | module | contents |
//! |---|---|
//! | [`boot_clock`] | the monotonic clock of a node and its supervisors |
//! | [`child_environment`] | keeps the agent's settings from the programs that it starts |
//! | [`inherited_state`] | keeps signal settings, open files and the terminal from programs |
//! | [`huge_pages`] | turns transparent huge pages off, but not for programs |
//! | [`orphans`] | starts children, and reaps processes that nobody else waits for |
//! | [`unused_signals`] | keeps signals without a meaning from ending the process |
//! | [`machine_usage`] | load and memory of a node's machine |
//! | [`process_limits`] | resource limits and thread priority of this process |
//! | [`spare_thread`] | keeps a thread for blocking work, for times when none can be started |
//! | [`stderr`] | writes log lines without waiting for their reader |
//! | [`system`] | what the client commands need of Linux, macOS or Windows |
//! | [`exit`] | errors that end the process, with their exit codes |

#[cfg(target_os = "linux")]
pub mod boot_clock;
#[cfg(target_os = "linux")]
pub mod child_environment;
pub mod exit;
#[cfg(target_os = "linux")]
pub mod huge_pages;
#[cfg(target_os = "linux")]
pub mod inherited_state;
#[cfg(target_os = "linux")]
pub mod machine_usage;
#[cfg(target_os = "linux")]
pub mod orphans;
#[cfg(target_os = "linux")]
pub mod process_limits;
#[cfg(target_os = "linux")]
pub mod spare_thread;
pub mod stderr;
pub mod system;
#[cfg(target_os = "linux")]
pub mod unused_signals;
