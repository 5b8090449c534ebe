//! `cronclave completions` and `cronclave man`: shell completions and manual pages.

use std::path::PathBuf;

use clap::{Args, CommandFactory};
use clap_complete::Shell;
use cronclave_process::exit::ExitError;

use crate::{Cli, say};

/// The arguments of `cronclave completions`.
#[derive(Clone, Debug, Args)]
pub(crate) struct CompletionsArgs {
    /// The shell
    shell: Shell,
}

/// Prints the completion script for a shell.
pub(crate) fn completions(args: &CompletionsArgs) {
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut Cli::command(), "cronclave", &mut script);
    say(&String::from_utf8_lossy(&script));
}

/// The arguments of `cronclave man`.
#[derive(Clone, Debug, Args)]
pub(crate) struct ManArgs {
    /// The directory for the pages, one for each command
    directory: PathBuf,
}

/// Writes the manual pages.
pub(crate) fn man(args: &ManArgs) -> Result<(), ExitError> {
    let directory = args.directory.display();
    let written = std::fs::create_dir_all(&args.directory)
        .and_then(|()| clap_mangen::generate_to(Cli::command(), &args.directory));
    written.map_err(|cause| ExitError::Environment(format!("cannot write to {directory}: {cause}")))
}
