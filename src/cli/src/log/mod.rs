//! `cronclave log`: inspects, verifies and repairs the data directory of a node.

mod inspect;
mod repair;
mod restore;

use clap::Subcommand;
use cronclave_process::exit::ExitError;

/// The subcommands of `cronclave log`.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum LogCommand {
    /// Show the contents of a data directory and any damage; changes nothing
    Inspect(inspect::InspectArgs),
    /// Check all files of a data directory: exit code 0 if they are intact, 3 if one is damaged
    Verify(inspect::VerifyArgs),
    /// Set damaged data aside, so that the server joins as a new one and fetches everything again
    Repair(repair::RepairArgs),
    /// Put the data back that a node has set aside in replaced-*
    Restore(restore::RestoreArgs),
}

/// Runs a subcommand of `cronclave log`.
pub(crate) fn run(command: &LogCommand) -> Result<(), ExitError> {
    match command {
        LogCommand::Inspect(args) => inspect::inspect(args),
        LogCommand::Verify(args) => inspect::verify(args),
        LogCommand::Repair(args) => repair::run(args),
        LogCommand::Restore(args) => restore::run(args),
    }
}
