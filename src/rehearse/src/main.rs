//! The rehearsal as a program of its own, which ships beside `cronclave`.

use std::process::ExitCode;

use clap::Parser as _;
use cronclave_rehearse::command::Arguments;

/// With the default allocator, a simulation takes twice as long.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    ExitCode::from(Arguments::parse().run())
}
