//! `cronclave rehearse`: starts `cronclave-rehearse`. That is a program of its own, so that servers
//! and agents contain no simulator.

use std::ffi::OsString;
use std::io::ErrorKind;
use std::process::Command;

use clap::Args;
use cronclave_process::exit::ExitError;
use cronclave_process::system::replace_process;

const PROGRAM: &str = "cronclave-rehearse";

/// The arguments of `cronclave rehearse`.
#[derive(Debug, Args)]
pub(crate) struct RehearseArgs {
    /// The backup and the options, which cronclave rehearse --help lists
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<OsString>,
}

/// Replaces this process by the program beside it, or else by the one in `PATH`. Returns only if
/// that fails, with exit code 2, because 1 is a verdict of the rehearsal.
pub(crate) fn start(args: &RehearseArgs) -> ExitError {
    let beside = std::env::current_exe().ok().map(|own| own.with_file_name(PROGRAM));
    let program = beside.filter(|path| path.is_file()).unwrap_or_else(|| PROGRAM.into());
    let error = replace_process(Command::new(&program).args(&args.arguments));
    ExitError::Usage(match error.kind() == ErrorKind::NotFound {
        true => format!(
            "{PROGRAM} is neither beside this program nor in PATH: take it from a package or the \
             archive of a release, or in a checkout run cargo install --locked --path src/rehearse"
        ),
        false => format!("cannot start {}: {error}", program.display()),
    })
}
