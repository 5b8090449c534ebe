//! `cronclave job list` and `history`.

use cronclave_process::exit::ExitError;
use cronclave_schedule::id::JobName;
use cronclave_schedule::{Schedule, Zones, is_default_zone};
use serde_json::Value;

use super::executions;
use crate::cluster_client::{self, ClusterClient, table, text, with_steps};
use crate::local_time::{elapsed, in_zone, scheduled_for};

/// Prints the jobs that match the filters.
pub(super) fn list(
    client: &ClusterClient,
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
    let jobs = client.get(&["v1", "jobs"], &filters)?;
    client.show(&jobs, || {
        let default_zone = default_zone(client);
        let all = jobs.as_array().into_iter().flatten();
        let is_described = all.clone().any(|job| job["description"].is_string());
        let rows = all.map(|job| {
            let state = match (&job["disabled"], &job["paused"]) {
                (Value::Bool(true), _) => "disabled".to_owned(),
                (_, Value::Bool(true)) => "paused".to_owned(),
                _ if job["missed"] == true => "missed".to_owned(),
                _ if job["waiting"].is_string() => "late".to_owned(),
                _ if job["skipped"] == true => "skipped".to_owned(),
                _ => text(job, "status"),
            };
            let after = job["parent_job"].as_str().filter(|parent| !parent.is_empty());
            let when =
                after.map_or_else(|| text(job, "schedule"), |parent| format!("after {parent}"));
            let zone = zone_of(job, &default_zone);
            let next = in_zone(job, "next", &zone);
            let mut row = vec![text(job, "name"), when, zone, next, state];
            row.extend(is_described.then(|| summary(job["description"].as_str().unwrap_or(""))));
            row
        });
        let mut headings = vec!["NAME", "SCHEDULE", "TIMEZONE", "NEXT", "STATUS"];
        headings.extend(is_described.then_some("DESCRIPTION"));
        table(&headings, rows)
    });
    Ok(())
}

/// Returns the beginning of a description, for a table.
fn summary(description: &str) -> String {
    let start: String = description.chars().take_while(|c| *c != '\n').take(60).collect();
    if start == description { start } else { start + " ..." }
}

/// Prints the newest executions of a job, or those that `id` stands for.
pub(super) fn history(
    client: &ClusterClient,
    job: &str,
    id: Option<&str>,
    count: u32,
    has_steps: bool,
) -> Result<(), ExitError> {
    let list = Value::Array(match id {
        Some(id) => executions::named(client, job, id)?.into_iter().rev().collect(),
        None => executions::page(client, job, (0, count as usize), has_steps)?,
    });
    client.show(&list, || {
        // The job may have been deleted since. Each time has its offset, so any zone is correct.
        let job = client.get(&["v1", "jobs", job], &[]).unwrap_or_default();
        let zone = zone_of(&job, &default_zone(client));
        let rows = cluster_client::list(&list).iter().map(|row| {
            let [id, node, outcome, code, reason] =
                ["id", "node_name", "outcome", "exit_code", "reason"].map(|field| text(row, field));
            let (time, started) = (scheduled_for(row, &zone), in_zone(row, "started_at", &zone));
            vec![id, time, node, outcome, code, started, elapsed(row), reason]
        });
        let headings =
            ["ID", "SCHEDULED", "NODE", "OUTCOME", "EXIT", "STARTED", "DURATION", "REASON"];
        with_steps(&headings, rows.collect(), &list)
    });
    Ok(())
}

/// Returns the time zone of the cluster; empty if it cannot be read.
fn default_zone(client: &ClusterClient) -> String {
    text(&client.get(&["v1", "timezone"], &[]).unwrap_or_default(), "timezone")
}

/// Returns the name of the time zone in which the days of a job are counted.
fn zone_of(job: &Value, default_zone: &str) -> String {
    let [name, schedule, own] = ["name", "schedule", "timezone"].map(|field| text(job, field));
    let parsed = JobName::new(&name).ok().and_then(|name| {
        Schedule::parse_in(&schedule, &own, (Zones::built_in(), default_zone), &name).ok()
    });
    match parsed.as_ref().and_then(Schedule::time_zone) {
        Some(zone) if schedule.contains("TZ=") => zone.name().to_owned(),
        Some(_) | None if is_default_zone(&own) => default_zone.to_owned(),
        Some(_) | None => own,
    }
}
