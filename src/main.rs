//! The `cronclave` command.

use std::process::ExitCode;

use mimalloc::MiMalloc;

/// What one thread allocates for a call, another one frees: the system's allocator took a fifth of
/// a write's time.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

fn main() -> ExitCode {
    cronclave_exec::start_confined_if_asked()
        .unwrap_or_else(|| cronclave_cli::run(std::env::args_os(), cronclave_agent::run))
}
