//! `GET /v1/problems`: everything that is wrong with the cluster and its jobs.

use axum::http::StatusCode;
use axum::response::Response;
use cronclave_core::node::job_problems;
use cronclave_core::node::job_problems::{JobProblem, Kind};
use cronclave_core::node::problems::{Known, Problem, find};
use cronclave_core::node::request::{Member, NodeStatus};
use cronclave_jobs::model::recent::Acknowledgement;
use cronclave_scheduler::state::State;
use schemars::JsonSchema;
use serde::Serialize;

use super::backup_age::NewestBackup;
use super::failure_pauses;
use super::health::ProblemView;
use super::members::{fetch_members, fetch_stale, status};
use super::problem_groups::{self, Group};
use crate::ApiCall;
use crate::api::runs::waits::{self, WaitGroup};
use crate::computing::compute;
use crate::error::ApiError;
use crate::public_url::PublicUrl;

/// Default number of problems of jobs in an answer.
const LISTED_DEFAULT: usize = 100;

/// Maximum number of problems of jobs in an answer, which then has some megabytes.
const LISTED_MAX: usize = 10_000;

/// Maximum number of jobs, and of nodes, that a group names.
const NAMES_MAX: usize = 100;

/// Problems of the cluster that only sum up problems of jobs.
const SUMMARIES: [&str; 2] = ["runs_late", "runs_missed"];

/// The problems of the cluster and of its jobs.
pub(crate) struct Problems {
    /// Problems of the cluster, most severe first.
    pub(crate) cluster: Vec<Problem>,
    /// Problems of jobs: first those without a recovery, and the newest first.
    pub(crate) jobs: Vec<JobProblem>,
    /// Number of all problems, without those from which a job has recovered.
    pub(crate) count: usize,
}

/// Returns the problems of the cluster, and of the jobs in `state`.
pub(crate) fn list(
    asked: &ApiCall,
    status: &NodeStatus,
    members: &[Member],
    state: Option<&State>,
) -> Problems {
    let upkeep = &asked.api.config.resources.measure();
    let known = Known { status, members, state, upkeep, now: asked.api.now() };
    let mut cluster = find(&known);
    cluster.retain(|problem| !SUMMARIES.contains(&problem.name));
    let of_jobs = |state| job_problems::find(state, members, known.right_time());
    let jobs = state.map(of_jobs).unwrap_or_default();
    let count = cluster.len() + jobs.iter().filter(|it| it.recovered_at.is_none()).count();
    Problems { cluster, jobs, count }
}

/// The problems of the cluster and of its jobs.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "Problems")]
pub(crate) struct ProblemsView {
    /// Number of all problems, without those from which a job has recovered.
    count: usize,
    /// Problems of the cluster, most severe first.
    cluster: Vec<ClusterProblemView>,
    /// Problems of jobs: first those without a recovery, and the newest first.
    jobs: Vec<JobProblemView>,
    /// Number of problems of jobs, including those beyond `limit`.
    jobs_total: usize,
    /// Problems of jobs, with those that are alike in one group, most urgent first.
    groups: Vec<GroupView>,
    /// Number of groups, including those beyond `limit`.
    groups_total: usize,
    /// The executions that wait, by the kind of their reason. They do not count as problems.
    waiting: Vec<WaitGroup>,
    /// The newest backup, if one is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    backup: Option<NewestBackup>,
}

/// A problem of the cluster, with its acknowledgement.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "ClusterProblem")]
struct ClusterProblemView {
    #[serde(flatten)]
    problem: ProblemView,
    /// The acknowledgement of the problem; `null` if there is none.
    acknowledgement: Option<NoteView>,
}

/// The note of a user who has seen a problem.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "Acknowledgement")]
struct NoteView {
    /// Name of the client's token, or else its address.
    by: String,
    /// Time of the acknowledgement.
    at: String,
    /// The note; may be empty.
    note: String,
}

impl From<&Acknowledgement> for NoteView {
    fn from(it: &Acknowledgement) -> Self {
        Self { by: it.by.clone(), at: it.at.to_string(), note: it.note.clone() }
    }
}

/// Problems of jobs that are alike, or one that is unlike all others.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "ProblemGroup")]
struct GroupView {
    /// Description of the group.
    text: String,
    /// The time at which the first of the problems began.
    since: String,
    /// Names of the first 100 jobs.
    jobs: Vec<String>,
    /// Number of all jobs of the group.
    jobs_total: usize,
    /// Names of the first 100 nodes on which the problems last occurred.
    nodes: Vec<String>,
    /// Whether the scheduled times of all its jobs are made up, in words.
    scheduled_times: Option<String>,
    /// The problem of the first job. The others have the same kind and acknowledgement. If its
    /// remedy is a rerun, that covers them too.
    example: JobProblemView,
}

impl GroupView {
    fn new(state: &State, group: &Group<'_>) -> Self {
        let (problem, count, nodes) =
            (group.example().problem, group.members().len(), group.nodes());
        let what = match problem.kind {
            Kind::Failed => "failed alike",
            Kind::Lost => "lost runs",
            Kind::Missed if problem.is_stop() => "stopped running",
            Kind::Missed => "missed runs",
            Kind::Late => "did not start in time",
            Kind::Overdue => "did not end in time",
            Kind::Waiting if problem.is_held_by_past() => "wait for an earlier run",
            Kind::Waiting => "wait for a node",
            Kind::NodeSilent => "got no answer while they ran",
        };
        let text = match group.place() {
            _ if count == 1 => problem.text(),
            None => format!("{count} jobs {what}"),
            Some(place) => format!("{count} jobs {what} on {place}"),
        };
        let example = JobProblemView::new(state, group.example());
        Self {
            text,
            since: group.period().0.to_string(),
            jobs: group.jobs().take(NAMES_MAX).map(ToString::to_string).collect(),
            jobs_total: count,
            nodes: nodes.iter().take(NAMES_MAX).map(ToString::to_string).collect(),
            scheduled_times: group.arrears().text(),
            example: JobProblemView { remedy: group.remedy(), ..example },
        }
    }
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
    /// Number of scheduled times of the last 7 days with this problem that are not made up.
    not_made_up: u64,
    /// None of those is before this time; `null` if there is none.
    not_made_up_since: Option<String>,
    /// Whether the scheduled times are made up, in words; `null` if none had the problem.
    scheduled_times: Option<String>,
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
    /// The line of that output that names an error; empty if none does.
    error_line: String,
    /// The acknowledgement of the problem; `null` if there is none.
    acknowledgement: Option<NoteView>,
    /// The reason and the remedy, if `pause_after_failures` has paused the job.
    #[serde(skip_serializing_if = "Option::is_none")]
    pause: Option<String>,
}

impl JobProblemView {
    fn new(state: &State, member: &problem_groups::Member<'_>) -> Self {
        let problem = member.problem;
        Self {
            job: problem.job.to_string(),
            kind: problem.kind.as_str(),
            text: problem.text(),
            remedy: problem.remedy(),
            since: problem.since.to_string(),
            last_at: problem.last_at.to_string(),
            count: problem.count,
            recovered_at: problem.recovered_at.map(|at| at.to_string()),
            not_made_up: problem.arrears.count,
            not_made_up_since: problem.arrears.since.map(|at| at.to_string()),
            scheduled_times: problem.arrears.text(),
            execution: problem.execution.map(|id| id.to_string()),
            node: problem.node.as_ref().map(ToString::to_string),
            exit_code: problem.exit_code,
            reason: problem.reason.clone(),
            last_line: problem.last_line.clone(),
            error_line: problem.error_line.clone(),
            acknowledgement: member.note.map(Into::into),
            pause: failure_pauses::notice(state, &problem.job),
        }
    }
}

/// `GET /v1/problems`: lists the problems. It reads this server's state, so it needs no leader.
pub(crate) async fn show(asked: ApiCall, url: PublicUrl) -> Result<Response, ApiError> {
    let max = asked.params.number("limit")?.unwrap_or(LISTED_DEFAULT).min(LISTED_MAX);
    let until = ApiCall::deadline();
    let status = status(&asked, until).await?;
    let members = fetch_members(&asked, until).await?;
    let view = fetch_stale(&asked, until, &status).await?;
    let state = view.as_ref().map(|view| &view.state);
    let Problems { cluster, jobs, count } = list(&asked, &status, &members, state);
    let (empty, now) = (State::default(), asked.time_by(&status));
    let state = state.unwrap_or(&empty);
    let with_note = |problem: Problem| ClusterProblemView {
        acknowledgement: state.acknowledgement(None, problem.name, now).map(|it| (&**it).into()),
        problem: ProblemView::new(problem, &url),
    };
    let listed = jobs.iter().take(max).map(|it| problem_groups::Member::new(state, it, now));
    let groups = problem_groups::of_jobs(state, &jobs, now);
    let copy = state.clone();
    let waiting = compute(move || waits::groups(&copy, now));
    let view = ProblemsView {
        count,
        cluster: cluster.into_iter().map(with_note).collect(),
        jobs: listed.map(|it| JobProblemView::new(state, &it)).collect(),
        jobs_total: jobs.len(),
        groups: groups.iter().take(max).map(|it| GroupView::new(state, it)).collect(),
        groups_total: groups.len(),
        backup: NewestBackup::of(state, now),
        waiting: waiting.await.expect("the state is only ever read"),
    };
    Ok(asked.answer(StatusCode::OK, &view))
}
