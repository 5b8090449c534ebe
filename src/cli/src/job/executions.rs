//! Finds executions by the ids that users give: `12-0` for one, `run-12-0` for all of its run.

use cronclave_process::exit::ExitError;
use cronclave_schedule::id::ExecutionId;
use serde_json::Value;

use crate::cluster_client::{ClusterClient, text};

/// Prefix that makes the id of an execution the id of its run.
pub(super) const RUN: &str = "run-";

/// Number of executions in one request: the most that a server returns.
pub(super) const PAGE_LEN: usize = 1_000;

/// Returns executions of a job without their output, newest first.
pub(super) fn page(
    client: &ClusterClient,
    job: &str,
    (skip, count): (usize, usize),
    has_steps: bool,
) -> Result<Vec<Value>, ExitError> {
    let (start, end) = (skip.to_string(), (skip + count).to_string());
    let mut query = vec![("_start", start.as_str()), ("_end", &end), ("output_size_limit", "0")];
    query.extend((!has_steps).then_some(("steps", "false")));
    let mut rows = client.get(&["v1", "jobs", job, "executions"], &query)?;
    Ok(rows.as_array_mut().map(std::mem::take).unwrap_or_default())
}

/// Returns an execution with its output. For the id of a run that is the one in the id.
pub(super) fn one(client: &ClusterClient, job: &str, id: &str) -> Result<Value, ExitError> {
    client.get(&["v1", "jobs", job, "executions", id.strip_prefix(RUN).unwrap_or(id)], &[])
}

/// Returns the executions that an id stands for, oldest first.
pub(super) fn named(client: &ClusterClient, job: &str, id: &str) -> Result<Vec<Value>, ExitError> {
    let named = one(client, job, id)?;
    if !id.starts_with(RUN) {
        return Ok(vec![named]);
    }
    let order = |row: &Value| text(row, "id").parse::<ExecutionId>().ok();
    let is_of_run = |row: &Value| row["group"] == named["group"];
    let mut found = Vec::new();
    for skip in (0..).step_by(PAGE_LEN) {
        let rows = page(client, job, (skip, PAGE_LEN), true)?;
        let is_last =
            rows.get(PAGE_LEN - 1).is_none_or(|it| order(it) < order(&named) && !is_of_run(it));
        found.extend(rows.into_iter().filter(is_of_run));
        if is_last {
            break;
        }
    }
    found.sort_by_key(order);
    // New executions shift the pages.
    found.dedup_by_key(|row| order(row));
    Ok(found)
}

/// Returns the executions of a run that belong to no step. Unlike the history, this also has those
/// that are still active after their job was deleted.
pub(super) fn of_run(client: &ClusterClient, job: &str, id: &str) -> Option<Vec<Value>> {
    let mut run = client.get(&["v1", "jobs", job, "runs", id], &[]).ok()?;
    run.get_mut("executions")?.as_array_mut().map(std::mem::take)
}

/// Returns whether an execution has not ended.
pub(super) fn is_active(row: &Value) -> bool {
    matches!(row["outcome"].as_str(), Some("waiting" | "claimed" | "running"))
}
