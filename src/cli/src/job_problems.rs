//! The problems of jobs, as `cronclave status` prints them: [`JobProblems`].

use std::fmt;

use cronclave_core::node::problems::runbook;
use cronclave_process::exit::ExitError;
use reqwest::Method;
use serde_json::Value;

use crate::cluster_client::{ANSWER_TIMEOUT, ClusterClient, plain, text};
use crate::terminal::{Tone, paint};

/// Maximum number of problems in the text for people.
const SHOWN_MAX: usize = 10;

/// The problems of jobs that a server lists.
#[derive(Debug, Default)]
pub(super) struct JobProblems {
    /// The most urgent problems.
    pub(super) listed: Vec<Value>,
    /// Number of all problems.
    pub(super) total: u64,
    /// URL of the runbook for problems of jobs.
    runbook: String,
}

impl JobProblems {
    /// Asks a server. One of an older version, or one that has not joined yet, lists none.
    pub(super) fn fetch(asking: &ClusterClient) -> Result<Self, ExitError> {
        let answer = asking.call(&Method::GET, &["v1", "problems"], &[], None, ANSWER_TIMEOUT)?;
        if answer.status.as_u16() == 404 || answer.body["code"] == "starting" {
            return Ok(Self::default());
        }
        let runbook = format!("{}{}", answer.origin, runbook("job-problems"));
        let body = answer.good()?.body;
        let listed = body["jobs"].as_array().cloned().unwrap_or_default();
        Ok(Self { listed, total: body["jobs_total"].as_u64().unwrap_or_default(), runbook })
    }
}

impl fmt::Display for JobProblems {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for problem in self.listed.iter().take(SHOWN_MAX) {
            let field = |name: &str| plain(problem[name].as_str().unwrap_or_default());
            let is_recovered = problem["recovered_at"].is_string();
            let label = if is_recovered {
                paint(Tone::Good, "RECOVERED")
            } else {
                paint(Tone::Warning, "JOB")
            };
            let since = in_seconds(&text(problem, "since"));
            writeln!(f, "\n{label}: {} (since {since})", field("text"))?;
            for (label, name) in [("reason", "reason"), ("output", "last_line"), ("pause", "pause")]
            {
                if !field(name).is_empty() {
                    writeln!(f, "  {label}: {}", field(name))?;
                }
            }
            if !is_recovered {
                writeln!(f, "  -> {}", field("remedy"))?;
            }
        }
        if self.listed.iter().any(|problem| !problem["recovered_at"].is_string()) {
            writeln!(f, "\nrunbook for jobs: {}", self.runbook)?;
        }
        match self.total.saturating_sub(SHOWN_MAX as u64) {
            0 => Ok(()),
            more => writeln!(f, "\nand {more} more: see cronclave status -o json"),
        }
    }
}

/// Returns a time in UTC without its fraction of a second.
pub(super) fn in_seconds(time: &str) -> String {
    plain(&time.split_once('.').map_or_else(|| time.to_owned(), |(whole, _)| format!("{whole}Z")))
}
