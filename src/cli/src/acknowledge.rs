//! `cronclave acknowledge`: saves or deletes the note for a problem.

use clap::Args;
use cronclave_formats::wording::counted;
use cronclave_process::exit::ExitError;
use cronclave_scheduler::state::State;
use reqwest::Method;
use serde_json::json;

use crate::cluster_client::{ClusterClient, list};

/// The arguments of `cronclave acknowledge`.
#[derive(Clone, Debug, Args)]
pub(crate) struct AcknowledgeArgs {
    /// With --job: failed, lost, missed, late, overdue, waiting or node_silent. Without: the name
    /// of a problem of the cluster, such as server_missing
    problem: String,
    /// A job that has the problem; repeatable
    #[arg(long, value_name = "NAME")]
    job: Vec<String>,
    /// Also the jobs that `cronclave status` lists in one group with these
    #[arg(long, requires = "job")]
    alike: bool,
    /// A note of one line, shown with the problem
    #[arg(long, value_name = "TEXT")]
    note: Option<String>,
    /// Delete the acknowledgement
    #[arg(long, conflicts_with = "note")]
    delete: bool,
    #[command(flatten)]
    client: ClusterClient,
}

/// Acknowledges a problem, or deletes its acknowledgement.
pub(crate) fn run(args: &AcknowledgeArgs) -> Result<(), ExitError> {
    let AcknowledgeArgs { problem, job, alike, note, delete, client } = args;
    let note = note.as_deref().unwrap_or_default();
    let body = json!({ "problem": problem, "jobs": job, "alike": alike, "note": note });
    let path = ["v1", "problems", if *delete { "unacknowledge" } else { "acknowledge" }];
    let answer = client.change(&Method::POST, &path, Some(&body))?;
    client.show(&answer, || {
        let (owner, end) = match list(&answer["jobs"]).len() {
            0 => ("the cluster".to_owned(), ""),
            count => (counted(count, "job", "jobs"), ", or until a recovery"),
        };
        match delete {
            true => format!("problem {problem} of {owner} is no longer acknowledged\n"),
            false if problem == State::TIMES_UNKNOWN => {
                format!("problem {problem} of {owner} is acknowledged, and has ended\n")
            }
            false => format!("problem {problem} of {owner} is acknowledged for a day{end}\n"),
        }
    });
    Ok(())
}
