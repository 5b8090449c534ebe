//! `cronclave job versions` and `diff`: earlier definitions of a job.

use std::collections::BTreeSet;

use cronclave_formats::job_definition::yaml;
use cronclave_process::exit::ExitError;
use cronclave_schedule::id::ExecutionId;
use serde_json::{Value, json};
use similar::TextDiff;

use crate::cluster_client::{ClusterClient, plain, table, text};
use crate::terminal::{Tone, paint};

/// Returns the changes of a job, newest first. There is at least one.
fn fetch(client: &ClusterClient, job: &str) -> Result<Vec<Value>, ExitError> {
    let versions = client.get(&["v1", "jobs", job, "versions"], &[])?;
    let none = || ExitError::Environment(format!("the audit log has no version of job {job:?}"));
    versions.as_array().filter(|list| !list.is_empty()).cloned().ok_or_else(none)
}

fn find<'a>(versions: &'a [Value], job: &str, id: &str) -> Result<&'a Value, ExitError> {
    versions.iter().find(|version| version["id"] == id).ok_or_else(|| {
        let text = format!("job {job} has no version {id:?}: see cronclave job versions {job}");
        ExitError::Environment(text)
    })
}

/// Lists the versions of a job, or prints the definition of the one with this `id`.
pub(super) fn show(client: &ClusterClient, job: &str, id: Option<&str>) -> Result<(), ExitError> {
    let versions = fetch(client, job)?;
    if let Some(id) = id {
        let deleted = || ExitError::Environment(format!("{id} is the deletion of job {job}"));
        let definition = find(&versions, job, id)?.get("after").ok_or_else(deleted)?;
        client.show(definition, || yaml(definition));
        return Ok(());
    }
    let rows = versions.iter().map(|version| {
        let mut row = ["id", "at", "by", "act"].map(|field| text(version, field)).to_vec();
        row.push(changed_fields(version).unwrap_or_default());
        row
    });
    client.show(&json!(versions), || table(&["VERSION", "TIME", "TOKEN", "ACT", "FIELDS"], rows));
    Ok(())
}

fn changed_fields(version: &Value) -> Option<String> {
    let (before, after) = (version["before"].as_object()?, version["after"].as_object()?);
    let fields: BTreeSet<&str> = before.keys().chain(after.keys()).map(String::as_str).collect();
    let changed = fields.into_iter().filter(|field| before.get(*field) != after.get(*field));
    Some(changed.collect::<Vec<_>>().join(", "))
}

/// Prints the differences between two versions: by default the newest one and the one before.
pub(super) fn diff(
    client: &ClusterClient,
    job: &str,
    from: Option<&str>,
    to: Option<&str>,
) -> Result<(), ExitError> {
    let versions = fetch(client, job)?;
    let new = to.map_or(Ok(&versions[0]), |id| find(&versions, job, id))?;
    let (to, after) = (text(new, "id"), &new["after"]);
    let (from, before) = match from {
        Some(id) => (id.to_owned(), &find(&versions, job, id)?["after"]),
        None => (format!("before {to}"), &new["before"]),
    };
    client.show(&json!({ "before": before, "after": after }), || match before == after {
        true => "no differences\n".to_owned(),
        false => unified([before, after], [&from, &to]),
    });
    Ok(())
}

/// Returns the differences between the definition that a job had at `revision` and its present one,
/// if the audit log still has both.
pub(crate) fn changes_since(client: &ClusterClient, job: &str, revision: u64) -> Option<String> {
    let versions = fetch(client, job).ok()?;
    let entry = |it: &Value| text(it, "id").parse().map_or(0, |id: ExecutionId| id.claim.0);
    let first = versions.iter().rfind(|it| entry(it) > revision && it["before"].is_object())?;
    let last = versions.iter().find(|it| it["after"].is_object())?;
    Some(unified([&first["before"], &last["after"]], ["original", "current"]))
}

fn unified(definitions: [&Value; 2], [from, to]: [&str; 2]) -> String {
    let [old, new] = definitions.map(|it| if it.is_null() { String::new() } else { yaml(it) });
    let diff = TextDiff::from_lines(&old, &new).unified_diff().header(from, to).to_string();
    let lines = diff.lines().map(plain).map(|line| match line.chars().next() {
        Some('-') => paint(Tone::Bad, &line),
        Some('+') => paint(Tone::Good, &line),
        Some(_) | None => line,
    });
    lines.map(|line| line + "\n").collect()
}
