//! The `cronclave` command.

use std::process::ExitCode;

/// What one thread allocates for a call, another one frees: the system's allocator took a fifth of
/// a write's time.
#[cfg(target_os = "linux")]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[cfg(target_os = "linux")]
fn main() -> ExitCode {
    cronclave_exec::start_confined_if_asked()
        .or_else(|| cronclave_exec::supervise_if_asked(start_log))
        .unwrap_or_else(|| cronclave_cli::run(std::env::args_os(), cronclave_agent::run))
}

/// Starts the log of a supervisor, and returns the function that changes its level.
#[cfg(target_os = "linux")]
fn start_log(level: &str, format: &str) -> impl Fn(&str) + use<> {
    use cronclave_config::{LogFormat, LogLevel};

    let read = |level: &str| level.parse().unwrap_or(LogLevel::Info);
    let log = cronclave_cli::logging::init(read(level), format.parse().unwrap_or(LogFormat::Text));
    move |level| log.set_level(read(level))
}

/// Runs a client command. No node runs on this system.
#[cfg(not(target_os = "linux"))]
fn main() -> ExitCode {
    cronclave_cli::run(std::env::args_os(), |config| match config {})
}
