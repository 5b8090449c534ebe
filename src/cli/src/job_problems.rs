//! The problems of jobs, as `cronclave status` prints them: [`JobProblems`].

use std::fmt;

use cronclave_core::node::problems::runbook;
use cronclave_formats::failure_cause::Cause;
use cronclave_process::exit::ExitError;
use reqwest::Method;
use serde_json::{Value, json};

use crate::cluster_client::{ANSWER_TIMEOUT, ClusterClient, list, plain, text};
use crate::terminal::{Tone, paint};

/// Maximum number of groups of problems in the text for people.
const SHOWN_MAX: usize = 10;

/// Maximum number of jobs that the text names for a group.
const NAMES_MAX: usize = 5;

/// The problems of jobs that a server lists.
#[derive(Debug, Default)]
pub(super) struct JobProblems {
    /// The newest problems.
    pub(super) listed: Vec<Value>,
    /// Number of all problems.
    pub(super) total: u64,
    /// URL of the runbook for problems of jobs.
    runbook: String,
    /// The most urgent groups of problems that are alike.
    pub(super) groups: Vec<Value>,
    groups_total: u64,
    /// The problems of the cluster, with their acknowledgements.
    of_cluster: Vec<Value>,
    /// The executions that wait, by the kind of their reason.
    pub(super) waiting: Vec<Value>,
    /// The newest backup; `null` if none is known.
    pub(super) backup: Value,
}

impl JobProblems {
    /// Asks a server. One of an older version, or one that has not joined yet, lists none.
    pub(super) fn fetch(client: &ClusterClient) -> Result<Self, ExitError> {
        let answer = client.call(&Method::GET, &["v1", "problems"], &[], None, ANSWER_TIMEOUT)?;
        if answer.status.as_u16() == 404 || answer.body["code"] == "starting" {
            return Ok(Self::default());
        }
        let runbook = format!("{}{}", answer.origin, runbook("job-problems"));
        let body = answer.good()?.body;
        let (listed, total) = (list(&body["jobs"]), body["jobs_total"].as_u64().unwrap_or(0));
        // Servers before 0.5.0 have no groups.
        let alone = |it: &Value| {
            json!({ "text": it["text"], "since": it["since"], "jobs": [it["job"]],
                    "jobs_total": 1, "example": it })
        };
        let groups = body["groups"].as_array().cloned();
        Ok(Self {
            groups: groups.unwrap_or_else(|| listed.iter().map(alone).collect()),
            groups_total: body["groups_total"].as_u64().unwrap_or(total),
            of_cluster: list(&body["cluster"]).to_vec(),
            waiting: list(&body["waiting"]).to_vec(),
            backup: body["backup"].clone(),
            listed: listed.to_vec(),
            total,
            runbook,
        })
    }

    /// Adds its acknowledgement to a problem of the cluster, if it has one.
    pub(super) fn add_note(&self, problem: &mut Value) {
        let same = self.of_cluster.iter().find(|it| it["name"] == problem["name"]);
        if let Some(note) = same.map(|it| &it["acknowledgement"]).filter(|it| it.is_object()) {
            problem["acknowledgement"] = note.clone();
        }
    }
}

impl fmt::Display for JobProblems {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for group in self.groups.iter().take(SHOWN_MAX) {
            let (problem, count) = (&group["example"], group["jobs_total"].as_u64().unwrap_or(1));
            let field = |name: &str| plain(&text(problem, name));
            let is_recovered = problem["recovered_at"].is_string();
            let is_undone = problem["not_made_up_since"].is_string();
            let label = match problem["acknowledgement"].is_object() {
                _ if is_recovered && is_undone => paint(Tone::Warning, "RECOVERED, NEEDS A RERUN"),
                _ if is_recovered => paint(Tone::Good, "RECOVERED"),
                true => paint(Tone::Strong, "ACKNOWLEDGED"),
                false => paint(Tone::Warning, if count > 1 { "JOBS" } else { "JOB" }),
            };
            let since = in_seconds(&text(group, "since"));
            writeln!(f, "\n{label}: {} (since {since})", plain(&text(group, "text")))?;
            if count > 1 {
                let names = list(&group["jobs"]).iter().take(NAMES_MAX).filter_map(Value::as_str);
                let more = count.checked_sub(NAMES_MAX as u64).filter(|more| *more > 0);
                let more = more.map(|more| format!(" and {more} more")).unwrap_or_default();
                writeln!(f, "  jobs: {}{more}", plain(&Vec::from_iter(names).join(", ")))?;
            }
            let line = if field("error_line").is_empty() { "last_line" } else { "error_line" };
            for (label, name) in [("reason", "reason"), ("output", line), ("pause", "pause")] {
                if !field(name).is_empty() {
                    let (text, is_reason) = (field(name), name == "reason");
                    let text = if is_reason { Cause::of(&text).to_string() } else { text };
                    writeln!(f, "  {label}: {text}")?;
                }
            }
            if let (true, Some(times)) = (is_recovered, group["scheduled_times"].as_str()) {
                writeln!(f, "  {}", plain(times))?;
            }
            f.write_str(&note(problem))?;
            if !is_recovered || is_undone {
                writeln!(f, "  -> {}", field("remedy"))?;
            }
        }
        if self.listed.iter().any(|problem| !problem["recovered_at"].is_string()) {
            writeln!(f, "\nrunbook for jobs: {}", self.runbook)?;
        }
        match self.groups_total.saturating_sub(SHOWN_MAX as u64) {
            0 => Ok(()),
            more => writeln!(f, "\nand {more} more: see cronclave status -o json"),
        }
    }
}

/// Returns a line with the acknowledgement of a problem; empty if it has none.
pub(super) fn note(problem: &Value) -> String {
    let [by, at, note] =
        ["by", "at", "note"].map(|it| plain(&text(&problem["acknowledgement"], it)));
    if at.is_empty() {
        return at;
    }
    let by = if by.is_empty() { by } else { format!(" by {by}") };
    let colon = if note.is_empty() { "" } else { ": " };
    format!("  acknowledged{by} at {}{colon}{note}\n", in_seconds(&at))
}

/// Returns a time in UTC without its fraction of a second.
pub(super) fn in_seconds(time: &str) -> String {
    plain(&time.split_once('.').map_or_else(|| time.to_owned(), |(whole, _)| format!("{whole}Z")))
}
