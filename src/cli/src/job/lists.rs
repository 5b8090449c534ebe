//! `cronclave job list` and `history`.

use cronclave_process::exit::ExitError;
use serde_json::Value;

use super::executions;
use crate::cluster_client::{ClusterClient, rows, table, text, with_steps};

/// Prints the jobs that match the filters.
pub(super) fn list(
    asking: &ClusterClient,
    query: &Option<String>,
    labels: &[String],
    status: &Option<String>,
) -> Result<(), ExitError> {
    let mut filters: Vec<(String, &str)> = Vec::new();
    for label in labels {
        let wrong =
            || ExitError::Usage(format!("--label {label:?} is not valid: expected KEY=VALUE"));
        let (key, value) = label.split_once('=').ok_or_else(wrong)?;
        filters.push((format!("metadata[{key}]"), value));
    }
    filters.extend(query.as_deref().map(|query| ("q".to_owned(), query)));
    filters.extend(status.as_deref().map(|status| ("status".to_owned(), status)));
    let filters: Vec<(&str, &str)> =
        filters.iter().map(|(key, value)| (key.as_str(), *value)).collect();
    let jobs = asking.get(&["v1", "jobs"], &filters)?;
    asking.show(&jobs, || {
        let rows = jobs.as_array().into_iter().flatten().map(|job| {
            let state = match (&job["disabled"], &job["paused"]) {
                (Value::Bool(true), _) => "disabled".to_owned(),
                (_, Value::Bool(true)) => "paused".to_owned(),
                _ if job["missed"] == true => "missed".to_owned(),
                _ if job["waiting"].is_string() => "late".to_owned(),
                _ => text(job, "status"),
            };
            let after = job["parent_job"].as_str().filter(|parent| !parent.is_empty());
            let when =
                after.map_or_else(|| text(job, "schedule"), |parent| format!("after {parent}"));
            vec![text(job, "name"), when, text(job, "next"), state]
        });
        table(&["NAME", "SCHEDULE", "NEXT", "STATUS"], rows)
    });
    Ok(())
}

/// Prints the newest executions of a job, or those that `id` stands for.
pub(super) fn history(
    asking: &ClusterClient,
    job: &str,
    id: Option<&str>,
    count: u32,
    has_steps: bool,
) -> Result<(), ExitError> {
    let list = Value::Array(match id {
        Some(id) => executions::named(asking, job, id)?.into_iter().rev().collect(),
        None => executions::page(asking, job, (0, count as usize), has_steps)?,
    });
    let rows = rows(&list, &["id", "due", "node_name", "outcome", "exit_code", "reason"]);
    let headings = ["ID", "DUE", "NODE", "OUTCOME", "EXIT", "REASON"];
    asking.show(&list, || with_steps(&headings, rows, &list));
    Ok(())
}
