//! `GET /health`: whether this node is alive and ready, and the problems of the cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::http::StatusCode;
use axum::response::Response;
use cronclave_base::id::NodeName;
use cronclave_core::node::ailment::Ailment;
use cronclave_core::node::problems::{Known, Problem, Severity, Voters, find};
use cronclave_core::node::request::{
    Consistency, Member, NodeStatus, Reply, Request, RequestError,
};
use cronclave_formats::wording::counted;
use cronclave_handle::client::Backend;
use cronclave_jobs::history::query::Select;
use cronclave_schedule::id::ExecutionId;
use schemars::JsonSchema;
use serde::Serialize;
use tokio::time::{Instant, timeout_at};

use super::members::{fetch_members, fetch_stale, no_leader, status};
use crate::error::ApiError;
use crate::public_url::PublicUrl;
use crate::{ApiCall, NO_ANSWER};

/// How long a check of liveness waits for the state of the node. Probes usually allow a second.
const LEADER_TIMEOUT: Duration = Duration::from_millis(250);

/// Health of a node.
#[derive(JsonSchema, Serialize)]
pub(crate) struct Health {
    /// `healthy`, or `degraded` if there is a problem.
    status: &'static str,
    /// Whether this server is the leader. Missing on agents, and while the server is too busy.
    #[serde(skip_serializing_if = "Option::is_none")]
    leader: Option<bool>,
    /// Warning if the servers have formed several clusters instead of one, with `?ready`.
    #[serde(skip_serializing_if = "Option::is_none")]
    warning: Option<String>,
    /// Health of each part of the node, with `?verbose`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    parts: BTreeMap<&'static str, Part>,
    /// Problems of the cluster, most severe first, with `?verbose`.
    #[serde(skip_serializing_if = "Option::is_none")]
    problems: Option<Vec<ProblemView>>,
}

/// A problem of the cluster.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "Problem")]
pub(crate) struct ProblemView {
    /// Name of the problem. It never changes.
    name: &'static str,
    /// Severity: `critical`, `warning` or `notice`.
    severity: &'static str,
    /// Description of the problem, for callers who are allowed to read the state of this server.
    #[serde(skip_serializing_if = "String::is_empty")]
    text: String,
    /// What to do about the problem, for the same callers.
    #[serde(skip_serializing_if = "String::is_empty")]
    remedy: String,
    /// URL of the runbook for the problem, on this server.
    runbook: String,
}

impl ProblemView {
    pub(crate) fn new(problem: Problem, url: &PublicUrl) -> Self {
        let runbook = url.of(&problem.runbook());
        let Problem { name, severity, text, remedy } = problem;
        Self { name, severity: severity.as_str(), text, remedy, runbook }
    }
}

/// Health of a part of the node.
#[derive(JsonSchema, Serialize)]
struct Part {
    /// Whether the part is healthy.
    ok: bool,
    /// Details, for callers who are allowed to read the state of this server.
    #[serde(skip_serializing_if = "String::is_empty")]
    about: String,
}

/// `GET /health`: returns 200 while the process is alive. With `?ready` it returns 503 if no leader
/// is known, if the server is not healthy, if a read fails, and while the node is stopping,
/// although it answers calls until its executions have ended.
/// `?verbose` adds the state of each part.
pub(crate) async fn show(asked: ApiCall, url: PublicUrl) -> Result<Response, ApiError> {
    let mut health = Health {
        status: "healthy",
        leader: None,
        warning: None,
        parts: BTreeMap::new(),
        problems: None,
    };
    let (asks_ready, asks_parts) = (asked.params.flag("ready"), asked.params.flag("verbose"));
    if asks_ready || asks_parts {
        let until = ApiCall::deadline();
        let status = status(&asked, until).await?;
        health.leader = status.server.then_some(status.is_leader);
        if asks_ready && status.is_stopping {
            return Err(RequestError::Stopping.into());
        }
        if asks_ready && status.leader.is_none() {
            return Err(no_leader(status));
        }
        if asks_ready && status.server {
            // A server with a full disk still answers reads, and says so itself when it cannot.
            if let Some((name, ailment)) = status.observed.ailments.iter().find(|it| {
                it.0 == status.name && !matches!(it.1, Ailment::DiskFull | Ailment::NoRoom)
            }) {
                return Err(ApiError::Unhealthy(format!("{name} {ailment}")));
            }
            try_reads(&asked, until, &status).await.map_err(ApiError::NotReady)?;
        }
        if asks_parts {
            let members = fetch_members(&asked, until).await?;
            health.parts = parts(&status);
            let found = problems(&asked, until, &status, &members).await?;
            let is_bad = |problem: &Problem| problem.severity < Severity::Notice;
            if health.parts.values().any(|part| !part.ok) || found.iter().any(is_bad) {
                health.status = "degraded";
            }
            let mut shown: Vec<_> =
                found.into_iter().map(|it| ProblemView::new(it, &url)).collect();
            if asked.is_unauthenticated() {
                health.parts.values_mut().for_each(|part| part.about.clear());
                for problem in &mut shown {
                    problem.text.clear();
                    problem.remedy.clear();
                }
            }
            health.problems = Some(shown);
        }
        health.warning = status.divided.filter(|_| asks_ready);
    } else if let Ok(status) = status(&asked, Instant::now() + LEADER_TIMEOUT).await {
        health.leader = status.server.then_some(status.is_leader);
    }
    Ok(asked.answer(StatusCode::OK, &health))
}

/// Reads as a client would. That fails, although a leader is known, while this server lacks log
/// entries or the leader does not answer it.
async fn try_reads(
    asked: &ApiCall,
    until: Instant,
    status: &NodeStatus,
) -> Result<(), RequestError> {
    let [linearizable, _] = &asked.api.reads;
    let late = |_| RequestError::NoLeader(NO_ANSWER.to_owned());
    let view = timeout_at(until, linearizable.read(&asked.api.backend)).await.map_err(late)??;
    // A healthy store is not asked: long queries of clients must not make all servers unready.
    let is_troubled = status.disk_full.is_some() || status.observed.history_behind;
    let job = view.and_then(|view| view.state.jobs().next().map(|job| job.spec.name.clone()));
    if let Some(job) = job.filter(|_| is_troubled) {
        let select = Select::One(ExecutionId::default());
        let request = Request::Executions { job, select, consistency: Consistency::Stale };
        let reply = timeout_at(until, asked.api.backend.request(request)).await.map_err(late)?;
        if let Reply::Failed(error @ RequestError::HistoryUnavailable(_)) = reply {
            return Err(error);
        }
    }
    Ok(())
}

/// Returns the problems that this server knows of.
pub(crate) async fn problems(
    asked: &ApiCall,
    until: Instant,
    status: &NodeStatus,
    members: &[Member],
) -> Result<Vec<Problem>, ApiError> {
    // A stale read, because problems are looked up mostly while there is no leader.
    let view = fetch_stale(asked, until, status).await?;
    let state = view.as_ref().map(|view| &view.state);
    let upkeep = &asked.api.config.resources.measure();
    Ok(find(&Known { status, members, state, upkeep, now: asked.api.now() }))
}

fn parts(status: &NodeStatus) -> BTreeMap<&'static str, Part> {
    let well = |about: String| Part { ok: true, about };
    let troubled = |about: String| Part { ok: false, about };
    let unless = |trouble: &Option<String>| match trouble {
        Some(trouble) => troubled(trouble.clone()),
        None => well(String::new()),
    };
    let leader = match &status.leader {
        Some(leader) => well(format!("{leader} is the leader")),
        None => troubled(status.waiting_for.clone().unwrap_or_else(|| "no leader".to_owned())),
    };
    let stopping = "the server stops when its runs have ended".to_owned();
    let process = if status.is_stopping { troubled(stopping) } else { well(String::new()) };
    let stalled = status
        .observed
        .stalled
        .contains(&status.name)
        .then(|| "the disk does not respond".to_owned());
    let mut parts = BTreeMap::from([
        ("leader", leader),
        ("process", process),
        ("disk", unless(&status.disk_full.clone().or(stalled))),
        ("log", unless(&status.in_doubt)),
        ("cluster", unless(&status.divided)),
    ]);
    let voters = Voters::of(status);
    if voters.all > 0 {
        let Voters { all, alive, quorum, .. } = voters;
        let more = match voters.spare() {
            Some(spare) => format!("can lose {spare} more"),
            None => format!("{} needed", counted(quorum, "is", "are")),
        };
        let missing: Vec<&str> = status.observed.silent.iter().map(NodeName::as_str).collect();
        let who = match missing.is_empty() {
            true => String::new(),
            false => format!(", missing: {}", missing.join(", ")),
        };
        let verb = if alive == 1 { "answers" } else { "answer" };
        let about = format!("{alive} of {all} {verb}{who}; {more}");
        parts.insert("servers", Part { ok: voters.able == all, about });
    }
    parts
}
