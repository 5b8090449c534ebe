//! `cronclave raft show` and `recover`, which work on the data directory of a stopped server.

use std::fmt::Write as _;
use std::path::PathBuf;

use clap::Args;
use cronclave_base::id::{ClusterId, LogIndex, NodeId, NodeName};
use cronclave_core::node::rescue::{NodeSurvey, Position};
use cronclave_disk as disk;
use cronclave_disk::{Offline, RecoverPlan, ToolError};
use cronclave_process::exit::ExitError;
use serde_json::json;

use crate::data_owner::AsOwner;
use crate::{confirm, say};

/// The arguments of `cronclave raft show`.
#[derive(Clone, Debug, Args)]
pub(crate) struct ShowArgs {
    /// The data directory of the stopped server
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// The arguments of `cronclave raft recover`.
#[derive(Clone, Debug, Args)]
pub(crate) struct RecoverArgs {
    /// The data directory of the only server that continues
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    /// Confirm that acknowledged writes may be lost
    #[arg(long = "unsafe")]
    is_unsafe: bool,
    /// Start no job before `cronclave resume`
    #[arg(long)]
    paused: bool,
    /// DIR was put back from a copy, so even a single server needs a recovery
    #[arg(long)]
    older_copy: bool,
    /// Confirm with the name of the node instead of being asked
    #[arg(long, value_name = "NAME")]
    yes: Option<String>,
}

pub(super) fn show(args: &ShowArgs) -> Result<(), ExitError> {
    let _owner = AsOwner::of(&args.dir)?;
    let dir = Offline::open(&args.dir).map_err(ToolError::from)?;
    let (name, id, cluster, survey) = disk::show(&dir)?;
    say(&match args.json {
        true => format!("{}\n", json_of(&name, id, cluster, &survey)),
        false => text_of(&name, id, cluster, &survey),
    });
    if args.json { Ok(()) } else { warn_of_loss(&dir) }
}

fn json_of(
    name: &NodeName,
    id: NodeId,
    cluster: Option<ClusterId>,
    survey: &NodeSurvey,
) -> serde_json::Value {
    let at = |at: Option<Position>| at.map(|at| json!({"term": at.term.0, "index": at.index.0}));
    let raft = &survey.raft;
    let voter = |id: &NodeId| {
        let name = raft.members.get(id).map(|peer| peer.name.clone());
        json!({"id": id.to_string(), "name": name})
    };
    json!({
        "name": name.as_str(),
        "id": id.to_string(),
        "cluster": cluster.map(|cluster| cluster.to_string()),
        "term": raft.term.map(|term| term.0),
        "voted_for": raft.voted_for.map(|id| id.to_string()),
        "last": at(raft.last),
        "committed": at(raft.committed),
        "snapshot": at(raft.snapshot),
        "purged": at(raft.purged),
        "voters": raft.voters.iter().map(voter).collect::<Vec<_>>(),
    })
}

fn text_of(name: &NodeName, id: NodeId, cluster: Option<ClusterId>, survey: &NodeSurvey) -> String {
    let raft = &survey.raft;
    let none = || "none".to_owned();
    let at = |at: Option<Position>| {
        at.map_or_else(none, |at| format!("term {}, index {}", at.term, at.index))
    };
    let term = raft.term.map_or_else(none, |term| match raft.voted_for {
        Some(candidate) => format!("{term}, voted for {}", name_in(raft, candidate)),
        None => term.to_string(),
    });
    let voters: Vec<String> = raft.voters.iter().map(|&id| name_in(raft, id)).collect();
    let rows = [
        ("node", format!("{name} ({id})")),
        ("cluster", cluster.map_or_else(none, |cluster| cluster.to_string())),
        ("term", term),
        ("last entry", at(raft.last)),
        ("committed", format!("{} at least", at(raft.committed))),
        ("snapshot", at(raft.snapshot)),
        ("voters", if voters.is_empty() { none() } else { voters.join(", ") }),
    ];
    let mut text = String::new();
    for (what, value) in rows {
        writeln!(text, "{what:<12}{value}").expect("a String takes all");
    }
    text
}

fn name_in(raft: &cronclave_core::node::rescue::Survey, id: NodeId) -> String {
    let known = raft.members.get(&id).map(|peer| peer.name.clone());
    known.filter(|name| !name.is_empty()).unwrap_or_else(|| id.to_string())
}

pub(super) fn recover(args: &RecoverArgs) -> Result<(), ExitError> {
    if !args.is_unsafe {
        return Err(ExitError::Usage(
            "a recovery without a quorum can lose acknowledged writes: if the other servers are \
             lost for good, confirm this with --unsafe"
                .to_owned(),
        ));
    }
    let _owner = AsOwner::of(&args.dir)?;
    let mut dir = Offline::open(&args.dir).map_err(ToolError::from)?;
    if let Some(set) = dir.only_copy()? {
        say(&format!(
            "This server has only the data that it has set aside in {set}. It is put back first.\n"
        ));
        confirm::name_of_node(dir.name(), args.yes.as_deref())?;
        dir.restore(&set)?;
    }
    let mut plan =
        if args.older_copy { RecoverPlan::of_copy(&dir) } else { RecoverPlan::new(&dir) }?;
    let (name, id) = (plan.name.clone(), plan.id);
    say(&text_of(&name, id, plan.old_cluster, &plan.survey));
    warn_of_loss(&dir)?;
    say(&warning(&plan));
    say("Work that was due after the end of this data may be done, and needs `cronclave rerun`.\n");
    if plan.notes_doubt_in_part() {
        say(
            "This data has the feature level of version 0.7.0. The remaining times of reruns and\n\
             backfills, and the retries of active runs, may be done too, but commands start them\n\
             WITHOUT --lost. Check that work before you run it again.\n",
        );
    }
    if plan.pause_if(args.paused) {
        say("The cluster starts PAUSED. `cronclave resume` ends that.\n");
    }
    confirm::name_of_node(Some(&name), args.yes.as_deref())?;
    let cluster = plan.cluster;
    let aside = plan.perform(dir)?;
    say(&format!(
        "\nDone. The old log is in {}.\n\
         1. Start this server. It is the only server of cluster {cluster}.\n\
         2. On every other remaining server, run\n\
         \x20     cronclave log repair DIR --cluster {cluster}\n\
         \x20  and start it. Servers fetch all data from this one, and vote again.\n\
         3. New servers join this one: by retry-join and the same encrypt, or by a join token.\n\
         4. Agents with a join token or encrypt follow by themselves. On any that\n\
         \x20  `cronclave members` does not show as alive after two minutes, delete all\n\
         \x20  but `trust` in the data-dir, and restart it.\n",
        aside.display()
    ));
    Ok(())
}

/// Says so if the log has less than its server had acknowledged.
fn warn_of_loss(dir: &Offline) -> Result<(), ExitError> {
    if let Some(set) = dir.only_copy()? {
        say(&format!("\nIts data is in {set}: `cronclave log restore DIR` puts it back.\n"));
    }
    if let Some(loss) = dir.start_error()? {
        say(&format!("\nThis server may have LOST acknowledged writes: {loss}.\n"));
    }
    Ok(())
}

/// Returns a text that says which entries are kept for certain, which may be wrong, and which may
/// be lost.
fn warning(plan: &RecoverPlan) -> String {
    let (certain, last) = (plan.certain(), plan.last());
    let index = |at: Option<LogIndex>| at.map_or(0, |at| at.0);
    let (sure, end) = (index(certain), index(last));
    let mut text = String::from("\nThis server continues with:\n");
    match certain {
        Some(_) => {
            let _ = writeln!(text, "  entries up to {sure}: committed by a quorum");
        }
        None => text.push_str("  no entry that is known to be committed\n"),
    }
    if sure < end {
        let _ = writeln!(
            text,
            "  entries {} to {end}: kept, but uncertain. They may never have been committed,\n  \
             and the lost servers may have committed other entries in their place",
            sure + 1
        );
    }
    let _ = writeln!(
        text,
        "  entries from {} on: LOST, if the other servers had any. Compare the remaining \
         servers\n  \
         with `cronclave raft show DIR`: the highest last term wins, then the highest index",
        end + 1
    );
    if plan.survey.raft.voters.contains(&plan.id) {
        let _ = writeln!(text, "\n{} becomes the only voter of a new cluster,", plan.name);
    } else {
        let _ = writeln!(
            text,
            "\n{} had no vote, so it may lack entries that the voters had committed.\n\
             It becomes the only voter of a new cluster,",
            plan.name
        );
    }
    let _ = writeln!(
        text,
        "{}. That cluster rejects the servers of the old one.\n\
         Jobs and the execution history are kept. Do this on ONE server only.",
        plan.cluster
    );
    text
}
