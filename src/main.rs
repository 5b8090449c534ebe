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
        .unwrap_or_else(|| cronclave_cli::run(std::env::args_os(), cronclave_agent::run))
}

/// Runs a client command. No node runs on this system.
#[cfg(not(target_os = "linux"))]
fn main() -> ExitCode {
    cronclave_cli::run(std::env::args_os(), |config| match config {})
}
