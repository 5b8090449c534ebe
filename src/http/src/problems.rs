//! `GET /v1/problems`: everything that is wrong with the cluster and its jobs.

use axum::http::StatusCode;
use axum::response::Response;
use cronclave_core::node::job_problems;
use cronclave_core::node::job_problems::JobProblem;
use cronclave_core::node::problems::{Known, Problem, find};
use cronclave_core::node::request::{Member, NodeStatus};
use cronclave_core::state::State;
use schemars::JsonSchema;
use serde::Serialize;

use super::ApiCall;
use super::cluster::{fetch_members, fetch_stale, status};
use super::error::ApiError;
use super::failure_pauses;
use super::health::ProblemView;
use super::public_url::PublicUrl;

/// Default number of problems of jobs in an answer.
const LISTED_DEFAULT: usize = 100;

/// Maximum number of problems of jobs in an answer, which then has some megabytes.
const LISTED_MAX: usize = 10_000;

/// Problems of the cluster that only sum up problems of jobs.
const SUMMARIES: [&str; 2] = ["runs_late", "runs_missed"];

/// The problems of the cluster and of its jobs.
pub(super) struct Problems {
    /// Problems of the cluster, most severe first.
    pub(super) cluster: Vec<Problem>,
    /// The most urgent problems of jobs.
    pub(super) jobs: Vec<JobProblem>,
    /// Number of all problems of jobs.
    pub(super) jobs_total: usize,
    /// Number of all problems, without those from which a job has recovered.
    pub(super) count: usize,
}

/// Returns the problems of the cluster, and at most `max` of the jobs in `state`.
pub(super) fn list(
    asked: &ApiCall,
    status: &NodeStatus,
    members: &[Member],
    state: Option<&State>,
    max: usize,
) -> Problems {
    let upkeep = &asked.api.config.resources.measure();
    let known = Known { status, members, state, upkeep, now: asked.api.now() };
    let mut cluster = find(&known);
    cluster.retain(|problem| !SUMMARIES.contains(&problem.name));
    let of_jobs = |state| job_problems::find(state, members, known.right_time());
    let mut jobs = state.map(of_jobs).unwrap_or_default();
    let count = cluster.len() + jobs.iter().filter(|it| it.recovered_at.is_none()).count();
    let jobs_total = jobs.len();
    jobs.truncate(max);
    Problems { cluster, jobs, jobs_total, count }
}

/// The problems of the cluster and of its jobs.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "Problems")]
pub(super) struct ProblemsView {
    /// Number of all problems, without those from which a job has recovered.
    count: usize,
    /// Problems of the cluster, most severe first.
    cluster: Vec<ProblemView>,
    /// Problems of jobs: first those without a recovery, and the newest first.
    jobs: Vec<JobProblemView>,
    /// Number of problems of jobs, including those beyond `limit`.
    jobs_total: usize,
}

/// All occurrences of one kind of problem of a job, with the details of the last.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "JobProblem")]
struct JobProblemView {
    /// Name of the job.
    job: String,
    /// `failed`, `lost`, `missed`, `late`, `overdue`, `waiting` or `node_silent`.
    kind: &'static str,
    /// Description of the problem.
    text: String,
    /// The remedy for the problem.
    remedy: String,
    /// The time at which the problem first occurred.
    since: String,
    /// When the problem last occurred.
    last_at: String,
    /// Number of executions or scheduled times with the problem.
    count: u64,
    /// The time at which a run went well again; `null` if none has.
    recovered_at: Option<String>,
    /// The last execution with the problem.
    execution: Option<String>,
    /// The node of that execution.
    node: Option<String>,
    /// The exit code of that execution.
    exit_code: Option<i32>,
    /// The cause of the problem; may be empty.
    reason: String,
    /// The last line of the execution's output; may be empty.
    last_line: String,
    /// The reason and the remedy, if `pause_after_failures` has paused the job.
    #[serde(skip_serializing_if = "Option::is_none")]
    pause: Option<String>,
}

impl From<JobProblem> for JobProblemView {
    fn from(problem: JobProblem) -> Self {
        Self {
            job: problem.job.to_string(),
            kind: problem.kind.as_str(),
            text: problem.text(),
            remedy: problem.remedy(),
            since: problem.since.to_string(),
            last_at: problem.last_at.to_string(),
            count: problem.count,
            recovered_at: problem.recovered_at.map(|at| at.to_string()),
            execution: problem.execution.map(|id| id.to_string()),
            node: problem.node.map(|name| name.to_string()),
            exit_code: problem.exit_code,
            reason: problem.reason,
            last_line: problem.last_line,
            pause: None,
        }
    }
}

/// `GET /v1/problems`: lists the problems. It reads this server's state, so it needs no leader.
pub(super) async fn show(asked: ApiCall, url: PublicUrl) -> Result<Response, ApiError> {
    let max = asked.params.number("limit")?.unwrap_or(LISTED_DEFAULT).min(LISTED_MAX);
    let until = ApiCall::deadline();
    let status = status(&asked, until).await?;
    let members = fetch_members(&asked, until).await?;
    let view = fetch_stale(&asked, until, &status).await?;
    let Problems { cluster, jobs, jobs_total, count } =
        list(&asked, &status, &members, view.as_ref().map(|view| &view.state), max);
    let cluster = cluster.into_iter().map(|it| ProblemView::new(it, &url)).collect();
    let with_pause = |problem: JobProblem| JobProblemView {
        pause: view.as_ref().and_then(|view| failure_pauses::notice(&view.state, &problem.job)),
        ..problem.into()
    };
    let jobs = jobs.into_iter().map(with_pause).collect();
    Ok(asked.answer(StatusCode::OK, &ProblemsView { count, cluster, jobs, jobs_total }))
}
