//! `POST /v1/problems/acknowledge` and `unacknowledge`: notes of users who have seen a problem.

use std::collections::BTreeSet;

use axum::body::Body;
use axum::http::StatusCode;
use axum::response::Response;
use cronclave_base::time::Wall;
use cronclave_core::node::job_problems::JobProblem;
use cronclave_core::node::problems::NAMES;
use cronclave_core::node::request::{RequestError, Write};
use cronclave_jobs::model::recent::Acknowledge;
use cronclave_schedule::id::JobName;
use cronclave_scheduler::state::State;
use cronclave_scheduler::state::command_result::Applied;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::members::{fetch_members, status};
use super::{problem_groups, problems};
use crate::ApiCall;
use crate::api::access::selection;
use crate::error::ApiError;
use crate::query::invalid;

/// The kinds of the problems of jobs.
const KINDS: [&str; 7] = ["failed", "lost", "missed", "late", "overdue", "waiting", "node_silent"];

/// A problem to acknowledge.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct AcknowledgeBody {
    /// The kind of the problem of the jobs, or the name of a problem of the cluster.
    problem: String,
    /// The jobs that have the problem; none for a problem of the cluster.
    #[serde(default)]
    jobs: Vec<String>,
    /// Also the other jobs of their groups.
    #[serde(default)]
    alike: bool,
    /// A note of one line, with at most 500 characters.
    #[serde(default)]
    note: String,
}

/// The problem whose acknowledgement has changed.
#[derive(JsonSchema, Serialize)]
pub(crate) struct Acknowledged {
    /// The kind of the problem of the jobs, or the name of the problem of the cluster.
    problem: String,
    /// The jobs whose problem it is.
    jobs: Vec<String>,
}

/// `POST /v1/problems/acknowledge`: saves a note for a problem that exists now.
pub(crate) async fn save(asked: ApiCall, body: Body) -> Result<Response, ApiError> {
    change(&asked, body, true).await.map_err(explained)
}

/// `POST /v1/problems/unacknowledge`: deletes the note of a problem.
pub(crate) async fn delete(asked: ApiCall, body: Body) -> Result<Response, ApiError> {
    change(&asked, body, false).await.map_err(explained)
}

/// Says that nothing was saved, if the leader is missing. Users meet that in an outage.
fn explained(error: ApiError) -> ApiError {
    let ApiError::Node(RequestError::NoLeader(why)) = error else { return error };
    let text = format!("{why}; nothing was saved, because an acknowledgement needs a quorum");
    RequestError::NoLeader(text).into()
}

async fn change(asked: &ApiCall, body: Body, is_saved: bool) -> Result<Response, ApiError> {
    let body: AcknowledgeBody = selection::parse(&asked.payload(body).await?)?;
    let (name, until) = (body.problem.as_str(), ApiCall::deadline());
    let is_known = if body.jobs.is_empty() { NAMES.contains(&name) } else { KINDS.contains(&name) };
    if !is_known {
        let kinds = KINDS.join(", ");
        let right = format!("one of {kinds} with jobs, or a problem of the cluster without jobs");
        return Err(invalid("problem", name, &right));
    }
    if body.jobs.is_empty() && asked.caller.role.is_narrow() {
        let text = "a problem of the cluster needs the role operator for the whole cluster";
        return Err(ApiError::Forbidden(text.to_owned()));
    }
    let view = asked.view(until).await?;
    let (status, members) = (status(asked, until).await?, fetch_members(asked, until).await?);
    let found = problems::list(asked, &status, &members, Some(&view.state));
    let mut command = Acknowledge::default();
    command.jobs = jobs(&body, &view.state, found.jobs, asked.time_by(&status))?;
    // A note for a problem that is over would hide the next one.
    let is_over = match body.jobs.is_empty() {
        true => is_saved && found.cluster.iter().all(|it| it.name != name),
        false => command.jobs.is_empty(),
    };
    if is_over {
        let owner = if body.jobs.is_empty() { "the cluster does" } else { "these jobs do" };
        return Err(ApiError::Conflict(format!("{owner} not have the problem {name} now")));
    }
    command.problem = name.to_owned();
    command.note = is_saved.then(|| body.note.trim().to_owned());
    let jobs = command.jobs.iter().map(ToString::to_string).collect();
    let write = Write::Acknowledge(Box::new(command));
    if let Applied::Rejected(reject) = asked.write(until, write).await? {
        return Err(reject.into());
    }
    Ok(asked.answer(StatusCode::OK, &Acknowledged { problem: body.problem, jobs }))
}

/// Returns those of the jobs that `body` selects which have its problem.
fn jobs(
    body: &AcknowledgeBody,
    state: &State,
    mut problems: Vec<JobProblem>,
    now: Wall,
) -> Result<Vec<JobName>, ApiError> {
    let known = |text: &String| {
        let name = JobName::new(text).ok().filter(|name| state.job(name).is_some());
        name.ok_or_else(|| ApiError::NoJob(text.clone()))
    };
    let named: BTreeSet<JobName> = body.jobs.iter().map(known).collect::<Result<_, _>>()?;
    problems.retain(|it| it.kind.as_str() == body.problem && it.recovered_at.is_none());
    let groups = problem_groups::of_jobs(state, &problems, now);
    let groups = groups.iter().filter(|group| group.jobs().any(|job| named.contains(job)));
    let jobs = groups.flat_map(|group| group.jobs());
    Ok(jobs.filter(|job| body.alike || named.contains(job)).cloned().collect())
}
