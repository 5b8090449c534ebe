//! `GET /v1/executions`: the executions of all jobs that ended in a period.

use std::collections::BTreeMap;

use axum::response::Response;
use cronclave_core::node::job_problems;
use cronclave_scheduler::state::State;
use schemars::JsonSchema;
use serde::Serialize;

use super::executions::zone_name;
use super::run_filter::RunFilter;
use super::run_search::{Found, error_lines, search};
use super::run_tally::{Entry, NEWEST_MAX, Tally, end_of};
use crate::ApiCall;
use crate::api::cluster::members::fetch_members;
use crate::error::ApiError;
use crate::openapi::Param;

/// Default number of entries in an answer.
const LISTED_DEFAULT: usize = 100;

/// The parameters of the call, apart from `stale`.
pub(crate) const PARAMS: [Param; 8] = [
    Param::text("since", "Start: a time, or a duration before now. By default 12h before the end."),
    Param::text("until", "End, in the same form. By default now."),
    Param::text("outcome", "Only these outcomes, separated by commas."),
    Param::text("job", "Only these jobs: names or patterns with *, separated by commas."),
    Param::text("label", "Only jobs with this label: key, or key=value. Repeatable."),
    Param::text("node", "Only executions on the node with this name."),
    Param::flag("by_job", "List one execution for each job, with the counts of all."),
    Param::number("limit", "Maximum number of entries. By default 100, at most 1,000."),
];

/// The executions that ended in a period, without those of steps.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "ExecutionSearch")]
pub(crate) struct SearchView {
    /// Start of the period, which is included.
    since: String,
    /// End of the period, which is not included.
    until: String,
    /// Whether the whole period was searched. If not, ask again with `searched_since` as `until`.
    complete: bool,
    /// Start of the part of the period that the counts and the list cover.
    searched_since: String,
    /// Other reasons for which executions may be missing.
    warnings: Vec<String>,
    /// Number of executions for each outcome that occurs.
    outcomes: BTreeMap<&'static str, u64>,
    /// Number of jobs with executions.
    jobs_total: usize,
    /// The newest executions. With `by_job`: jobs with failures first, and rare jobs first.
    executions: Vec<EntryView>,
    /// Number of entries, including those beyond `limit`.
    executions_total: usize,
}

/// An ended execution. With `by_job` it is the job's newest failure, or else its newest execution.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "EndedExecution")]
struct EntryView {
    /// Name of the job.
    job: String,
    /// Id of the execution.
    id: String,
    /// `succeeded`, `failed`, `lost`, `missed`, `cancelled` or `skipped`.
    outcome: &'static str,
    /// Number of the attempt, from 1.
    attempt: u32,
    /// Name of its node; `null` if it had none.
    node: Option<String>,
    /// The scheduled time.
    due: String,
    /// The scheduled time that the run is for. It is earlier than `due` in a backfill.
    time: String,
    /// Time zone of the job, or else of the cluster.
    timezone: String,
    /// Its start; `null` if it has not started.
    started_at: Option<String>,
    /// Its end.
    finished_at: String,
    /// The exit code of its process, if that ended by itself.
    exit_code: Option<i32>,
    /// Why it did not succeed; may be empty.
    reason: String,
    /// The line of the output that says why it failed; `null` if the output was not read.
    error_line: Option<String>,
    /// Number of executions, or of missed or skipped times, for which the entry stands.
    count: u64,
    /// Number of those that failed, were lost or were missed.
    failures: u64,
}

impl EntryView {
    fn new(state: &State, Entry { row, counts, .. }: &Entry, error_line: Option<String>) -> Self {
        Self {
            job: row.job.to_string(),
            id: row.id.to_string(),
            outcome: row.outcome.as_str(),
            attempt: row.attempt,
            node: row.node.as_ref().map(|node| node.name.to_string()),
            due: row.due.to_string(),
            time: row.time().to_string(),
            timezone: zone_name(state, &row.job),
            started_at: row.started_at.map(|at| at.to_string()),
            finished_at: end_of(row).to_string(),
            exit_code: row.exit_code,
            reason: row.reason.clone(),
            error_line,
            count: counts.all,
            failures: counts.failures,
        }
    }
}

/// `GET /v1/executions`: counts and lists the executions that match the filters.
pub(crate) async fn list(asked: ApiCall) -> Result<Response, ApiError> {
    let limit = asked.params.number("limit")?.unwrap_or(LISTED_DEFAULT).min(NEWEST_MAX);
    let (until, is_by_job) = (ApiCall::deadline(), asked.params.flag("by_job"));
    let now = asked.cluster_time().await;
    let (view, members) = (asked.view(until).await?, fetch_members(&asked, until).await?);
    let state = &view.state;
    let filter = RunFilter::read(&asked.params, now, &state.default_zone())?;
    let found = search(&asked, (state, &members), &filter, Tally::default()).await?;
    let problems = job_problems::find(state, &members, now);
    let mut entries = found.entries(is_by_job, (state, &problems), now);
    entries.truncate(limit);
    let lines = error_lines(&asked, state, &entries).await;
    let Found { tally, searched_since, warnings } = &found;
    Ok(asked.answer_read(&SearchView {
        since: filter.since.to_string(),
        until: filter.until.to_string(),
        complete: *searched_since <= filter.since,
        searched_since: searched_since.to_string(),
        warnings: warnings.clone(),
        outcomes: tally.outcomes.clone(),
        jobs_total: tally.jobs.len(),
        executions: entries
            .iter()
            .zip(lines)
            .map(|(it, line)| EntryView::new(state, it, line))
            .collect(),
        executions_total: if is_by_job { tally.jobs.len() } else { tally.records },
    }))
}
