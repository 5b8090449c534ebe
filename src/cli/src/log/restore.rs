//! `cronclave log restore`: puts the data back that a node has set aside.

use std::path::PathBuf;

use clap::Args;
use cronclave_disk::Offline;
use cronclave_process::exit::ExitError;

use crate::data_owner::AsOwner;
use crate::{confirm, say};

/// The arguments of `cronclave log restore`.
#[derive(Clone, Debug, Args)]
pub(crate) struct RestoreArgs {
    /// The data directory of the stopped node
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    /// The directory replaced-* in it. By default the newest, if the node has fetched nothing since
    #[arg(long, value_name = "NAME")]
    from: Option<PathBuf>,
    /// Confirm with the name of the node instead of being asked
    #[arg(long, value_name = "NAME")]
    yes: Option<String>,
}

/// Says what is replaced, asks for confirmation, and does it.
pub(crate) fn run(args: &RestoreArgs) -> Result<(), ExitError> {
    let _owner = AsOwner::of(&args.dir)?;
    let (mut dir, path) = (Offline::open(&args.dir)?, args.dir.display());
    let named = args
        .from
        .as_ref()
        .map(|it| it.file_name().unwrap_or_default().to_string_lossy().into_owned());
    let set = named.or(dir.only_copy()?).ok_or_else(|| {
        ExitError::Environment(format!(
            "{path} has set nothing aside, or has newer data: to replace that, name a directory \
             replaced-* with --from"
        ))
    })?;
    say(&format!("The data in {set} replaces the present data of {path}, which is kept.\n"));
    confirm::name_of_node(dir.name(), args.yes.as_deref())?;
    let aside = dir.restore(&set)?;
    say(&format!("\nDone. The replaced files are in {}.\n", aside.display()));
    if let Some(loss) = dir.start_error()? {
        say(&format!(
            "A start would set this data aside again: {loss}.\n\
             Put the missing files back, or continue alone: \
             cronclave raft recover {path} --unsafe\n"
        ));
    }
    Ok(())
}
