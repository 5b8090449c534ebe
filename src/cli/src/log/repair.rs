//! `cronclave log repair`: gives up the data of a server, which then joins again as a new one.

use std::fmt::Write as _;
use std::path::PathBuf;

use clap::Args;
use cronclave_base::id::ClusterId;
use cronclave_disk::{Offline, RepairPlan, ToolError, parse_cluster};
use cronclave_process::exit::ExitError;

use crate::data_owner::AsOwner;
use crate::{confirm, say};

/// The arguments of `cronclave log repair`.
#[derive(Clone, Debug, Args)]
pub(crate) struct RepairArgs {
    /// The data directory of the stopped node
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    /// Id of the cluster to join, if it is not the cluster that the node belonged to: the id
    /// printed by `cronclave raft recover`
    #[arg(long, value_name = "ID", value_parser = parse_cluster)]
    cluster: Option<ClusterId>,
    /// Confirm with the name of the node instead of being asked
    #[arg(long, value_name = "NAME")]
    yes: Option<String>,
}

/// Shows the planned changes, asks for confirmation, and carries them out.
pub(crate) fn run(args: &RepairArgs) -> Result<(), ExitError> {
    let _owner = AsOwner::of(&args.dir)?;
    let dir = Offline::open(&args.dir).map_err(ToolError::from)?;
    let plan = RepairPlan::new(&dir, args.cluster)?;
    say(&warning(&plan));
    let name = confirm::name_of_node(plan.name.as_ref(), args.yes.as_deref())?;
    let (cluster, keeps) = (plan.cluster, plan.keeps_identity());
    let aside = plan.perform(dir, &name).map_err(ToolError::from)?;
    let mut text = format!("\nDone. The old files are in {}.\n", aside.display());
    match (cluster, keeps) {
        (Some(cluster), true) => {
            let _ = writeln!(text, "Start {name}: it continues in cluster {cluster}.");
        }
        (Some(cluster), false) => {
            let _ = writeln!(
                text,
                "Set retry-join to a live server, and start {name}. It joins cluster {cluster} as \
                 a\n\
                 new server, fetches all data, and votes when it has caught up. It cannot join or\n\
                 found another cluster."
            );
        }
        (None, _) => {
            let _ = writeln!(text, "Set retry-join to a live server, and start {name}.");
        }
    }
    say(&text);
    Ok(())
}

fn warning(plan: &RepairPlan) -> String {
    let mut text = String::new();
    let name = plan.name.as_ref().map_or("(name unknown)", |name| name.as_str());
    let _ = writeln!(text, "Node {name}");
    for damage in &plan.damage {
        let _ = writeln!(text, "  {damage}");
    }
    if let (Some(old), Some(new)) = (plan.old_cluster, plan.cluster)
        && old != new
    {
        let _ = writeln!(text, "  moves from cluster {old} to cluster {new}");
    }
    if plan.keeps_identity() {
        text.push_str(
            "\nIt keeps its identity, its journal, and the results that it has not reported yet.\n",
        );
        return text;
    }
    text.push_str(&loss(plan));
    text.push_str(
        "\nIt joins again as a new server, and fetches all data from the other servers. So:\n  \
         - Do NOT do this on a single server: there is no other one to fetch the data from.\n  \
         - Do NOT do this on half of the servers or more at once: what only they have is \
         lost.\n    \
         Repair one server, wait until it votes again, then repair the next.\n  \
         - Results of its own runs that it has not reported yet are lost.\n",
    );
    if plan.cluster.is_none() {
        text.push_str(
            "  - Its cluster is unknown, so it could found a new one: set retry-join to a live \
             server\n    \
             before you start it, or add --cluster ID.\n",
        );
    }
    text
}

/// Returns a text that says which entries are given up.
fn loss(plan: &RepairPlan) -> String {
    let last = plan.survey.as_ref().and_then(|survey| survey.raft.last);
    if let Some(last) = last {
        return format!(
            "\nThis server discards its copy of the entries up to {} (term {}).\n",
            last.index, last.term
        );
    }
    let Some(held) = plan.held else {
        return "\nThis server discards its copy of all entries.\n".to_owned();
    };
    let mut text = String::from("\n");
    match held.unreadable {
        Some((from, Some(to))) => {
            let _ = writeln!(text, "Some of the entries {from} to {to} cannot be read.");
        }
        Some((from, None)) => {
            let _ = writeln!(text, "Entries from {from} on cannot be read.");
        }
        None => {}
    }
    let _ = writeln!(
        text,
        "This server discards its copy of all entries, from {} to at least {}.",
        held.first, held.last
    );
    text
}
