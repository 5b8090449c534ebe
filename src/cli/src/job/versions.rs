//! `cronclave job versions` and `diff`: earlier definitions of a job.

use std::collections::BTreeSet;

use cronclave_formats::job_definition::yaml;
use cronclave_process::exit::ExitError;
use cronclave_schedule::id::ExecutionId;
use serde_json::{Value, json};
use similar::TextDiff;

use crate::cluster_client::{ClusterClient, list, plain, table, text};
use crate::terminal::{Tone, paint};

/// Returns the changes of a job, newest first. There is at least one.
fn fetch(
    client: &ClusterClient,
    job: &str,
    query: &[(&str, &str)],
) -> Result<Vec<Value>, ExitError> {
    let versions = client.get(&["v1", "jobs", job, "versions"], query)?;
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
    let query = id.map(|_| ("sources", "true"));
    let versions = fetch(client, job, query.as_slice())?;
    if let Some(id) = id {
        let deleted = || ExitError::Environment(format!("{id} is the deletion of job {job}"));
        let version = find(&versions, job, id)?;
        client.show(version.get("after").ok_or_else(deleted)?, || text_of(version));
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

/// Returns a version as its author wrote it, or its definition if the server has no such text.
fn text_of(version: &Value) -> String {
    match version["source"].as_str() {
        Some(text) => text.trim_start_matches('\u{feff}').replace("\r\n", "\n"),
        None => yaml(&version["after"]),
    }
}

fn changed_fields(version: &Value) -> Option<String> {
    let (before, after) = (version["before"].as_object()?, version["after"].as_object()?);
    let fields: BTreeSet<&str> = before.keys().chain(after.keys()).map(String::as_str).collect();
    let changed = fields.into_iter().filter(|field| before.get(*field) != after.get(*field));
    let comments = (version["comments_before"] != version["comments_after"]).then_some("comments");
    Some(changed.chain(comments).collect::<Vec<_>>().join(", "))
}

/// Prints the differences between two versions: by default the newest one and the one before.
pub(super) fn diff(
    client: &ClusterClient,
    job: &str,
    from: Option<&str>,
    to: Option<&str>,
) -> Result<(), ExitError> {
    let versions = fetch(client, job, &[])?;
    let new = to.map_or(Ok(&versions[0]), |id| find(&versions, job, id))?;
    let to = text(new, "id");
    let (from, old, [definition, comments]) = match from {
        Some(id) => (id.to_owned(), find(&versions, job, id)?, ["after", "comments_after"]),
        None => (format!("before {to}"), new, ["before", "comments_before"]),
    };
    let (before, after) = (&old[definition], &new["after"]);
    let (comments_before, comments_after) = (&old[comments], &new["comments_after"]);
    let both = json!({ "before": before, "after": after,
        "comments_before": list(comments_before), "comments_after": list(comments_after) });
    client.show(&both, || {
        let texts = [commented(before, comments_before), commented(after, comments_after)];
        match texts[0] == texts[1] {
            true => "no differences\n".to_owned(),
            false => unified(texts, [&from, &to]),
        }
    });
    Ok(())
}

/// Returns the differences between the definition that a job had at `revision` and its present one,
/// if the audit log still has both.
pub(crate) fn changes_since(client: &ClusterClient, job: &str, revision: u64) -> Option<String> {
    let versions = fetch(client, job, &[]).ok()?;
    let entry = |it: &Value| text(it, "id").parse().map_or(0, |id: ExecutionId| id.claim.0);
    let first = versions.iter().rfind(|it| entry(it) > revision && it["before"].is_object())?;
    let last = versions.iter().find(|it| it["after"].is_object())?;
    let texts = [&first["before"], &last["after"]].map(|it| commented(it, &Value::Null));
    Some(unified(texts, ["original", "current"]))
}

/// Returns a definition as YAML below its comments; nothing for a job that does not exist.
fn commented(definition: &Value, comments: &Value) -> String {
    let lines = list(comments).iter().filter_map(Value::as_str).map(|it| format!("{it}\n"));
    lines.chain((!definition.is_null()).then(|| yaml(definition))).collect()
}

fn unified([old, new]: [String; 2], [from, to]: [&str; 2]) -> String {
    let diff = TextDiff::from_lines(&old, &new).unified_diff().header(from, to).to_string();
    let lines = diff.lines().map(plain).map(|line| match line.chars().next() {
        Some('-') => paint(Tone::Bad, &line),
        Some('+') => paint(Tone::Good, &line),
        Some(_) | None => line,
    });
    lines.map(|line| line + "\n").collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn change_of_comments_alone_is_shown() {
        let (job, comments) = (json!({ "name": "a" }), json!(["# New"]));
        let version = json!({ "before": job, "after": job, "comments_after": comments });
        assert_eq!(changed_fields(&version).unwrap(), "comments");
        let texts = [&Value::Null, &comments].map(|it| commented(&job, it));
        assert!(unified(texts, ["old", "new"]).contains("+# New"));
    }

    #[test]
    fn version_is_printed_as_it_was_written() {
        let mut version = json!({ "after": { "name": "a" } });
        assert_eq!(text_of(&version), "name: a\n");
        version["source"] = json!("\u{feff}# Why\r\nname: a # How\r\n");
        assert_eq!(text_of(&version), "# Why\nname: a # How\n");
    }
}
