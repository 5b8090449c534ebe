//! Calls for reruns: plan and start one, list them, follow and cancel one.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use cronclave_base::id::NodeName;
use cronclave_base::time::Wall;
use cronclave_core::node::request::{RequestError, Write};
use cronclave_jobs::model::access::Rank;
use cronclave_jobs::model::backfill::{AT_ONCE_MAX, Backfill, BackfillStatus};
use cronclave_schedule::id::ExecutionId;
use cronclave_schedule::values;
use cronclave_scheduler::planning::reruns::Selection;
use cronclave_scheduler::planning::reruns::result::RerunPlan;
use cronclave_scheduler::state::State;
use cronclave_scheduler::state::command_result::Reject;
use cronclave_scheduler::state::run_command::RunCommand;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::backfills::BackfillView;
use super::missing_work::{plan_for, start};
use super::run_calls::{ATTEMPTS_MAX, read, refusal};
use crate::ApiCall;
use crate::error::ApiError;
use crate::query::invalid;

/// Maximum number of entries in each list of a selection.
pub(crate) const NAMES_MAX: usize = 1_000;

/// The id of a rerun.
type OnePath = Result<Path<String>, PathRejection>;

/// The missing work that a rerun runs.
#[derive(Clone, Default, Deserialize, JsonSchema, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct RerunBody {
    /// Start of the period: a duration such as `12h`, a day or a time.
    pub(crate) since: String,
    /// End of the period, which is included. By default now.
    pub(crate) until: Option<String>,
    /// Only jobs with one of these names or patterns, and the children that they have blocked.
    #[serde(default)]
    pub(crate) jobs: Vec<String>,
    /// Only jobs with all of these labels, and the children that they have blocked.
    #[serde(default)]
    pub(crate) labels: Vec<String>,
    /// Only the jobs of this team.
    pub(crate) team: Option<String>,
    /// Only work that has failed on one of these nodes.
    #[serde(default)]
    pub(crate) nodes: Vec<String>,
    /// Also lost work, which may have had its effect.
    #[serde(default)]
    pub(crate) lost: bool,
    /// Also finished work whose input changes, or of which the record cannot tell.
    #[serde(default)]
    pub(crate) allow_repeats: bool,
    /// Also runs that were cancelled, or skipped by a pause or a policy.
    #[serde(default)]
    pub(crate) skipped: bool,
    /// Also the times that the misfire policy has dropped. `skipped` includes them.
    #[serde(default)]
    pub(crate) dropped: bool,
    /// Maximum number of runs at the same time. By default 10.
    pub(crate) at_once: Option<u32>,
    /// The `digest` of a plan. The call is rejected if the plan is another one now.
    pub(crate) digest: Option<String>,
}

/// A rerun and its progress, as far as the caller can see its jobs.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "Rerun")]
pub(crate) struct RerunView {
    /// The id of the rerun.
    pub(crate) id: String,
    /// `running`, `done` or `cancelled`.
    pub(crate) status: &'static str,
    /// Number of its runs.
    pub(crate) total: u64,
    /// Number of runs that have succeeded.
    pub(crate) succeeded: u64,
    /// Number of runs that have not succeeded.
    pub(crate) failed: u64,
    /// Number of runs that it did not start, for example because a parent has failed again.
    pub(crate) left_out: u64,
    /// The backfill that it has for each job, parents first.
    jobs: Vec<BackfillView>,
}

/// `POST /v1/reruns`: starts the missing work of a period, or with `?dry_run` only plans it.
pub(crate) async fn create(asked: ApiCall, body: Body) -> Result<Response, ApiError> {
    let asked = asked.by_cluster_clock().await;
    let body: RerunBody = read(&asked, body).await?;
    let rank = body.team.as_ref().and_then(|team| asked.caller.role.rank_in(team));
    if rank.is_some_and(|rank| rank < Rank::Operator) {
        return Err(ApiError::Forbidden("a rerun needs the role operator in the team".to_owned()));
    }
    for _ in 0..ATTEMPTS_MAX {
        let view = asked.view(ApiCall::deadline()).await?;
        let mut plan = plan(&asked, &view.state, &body).await?;
        if body.digest.as_ref().is_some_and(|digest| *digest != plan.digest) {
            let text =
                "nothing was started: the missing work has changed since the plan; plan again";
            return Err(ApiError::Changed(text.to_owned()));
        }
        if asked.params.flag("dry_run") || plan.total == 0 {
            return Ok(asked.answer(StatusCode::OK, &plan));
        }
        if let Some(id) = start(&asked, &mut plan).await? {
            plan.id = Some(id.to_string());
            let location = [(header::LOCATION, format!("/v1/reruns/{id}"))];
            return Ok((location, asked.answer(StatusCode::CREATED, &plan)).into_response());
        }
    }
    Err(ApiError::Conflict(
        "nothing was started: the jobs or their runs keep changing; try again".to_owned(),
    ))
}

/// `GET /v1/reruns`: the reruns of which a job still has its part, newest first.
pub(crate) async fn list(asked: ApiCall) -> Result<Response, ApiError> {
    Ok(asked.answer_read(&all(&asked.view(ApiCall::deadline()).await?.state, |_| true)))
}

/// `GET /v1/reruns/:rerun`: a rerun with its progress.
pub(crate) async fn one(path: OnePath, asked: ApiCall) -> Result<Response, ApiError> {
    let view = asked.view(ApiCall::deadline()).await?;
    let (id, parts) = by_id(&view.state, &path)?;
    Ok(asked.answer_read(&RerunView::new(id, &parts)))
}

/// `POST /v1/reruns/:rerun/cancel`: ends a rerun for the caller's jobs, and cancels their runs.
pub(crate) async fn cancel(path: OnePath, asked: ApiCall) -> Result<Response, ApiError> {
    let view = asked.view(ApiCall::deadline()).await?;
    let (id, parts) = by_id(&view.state, &path)?;
    let jobs = parts.iter().filter_map(|it| view.state.job(&it.plan.job));
    let jobs = jobs.filter(|job| asked.caller.role.rank_for(&job.spec) >= Some(Rank::Operator));
    let jobs: Vec<_> = jobs.map(|job| job.spec.name.clone()).collect();
    if jobs.is_empty() {
        return Err(ApiError::Forbidden(
            "a cancel needs the role operator for the jobs".to_owned(),
        ));
    }
    let write = Write::Run(Box::new(RunCommand::CancelRerun(id, jobs)));
    match refusal(&asked.write(ApiCall::deadline(), write).await?) {
        None => {}
        Some(Reject::BackfillHasEnded) => {
            return Err(ApiError::Conflict(format!("rerun {id} has already ended")));
        }
        Some(reject) => return Err(reject.into()),
    }
    // The write was carried out, so no error may say that it was not.
    let view = asked.view(ApiCall::deadline()).await.map_err(|_| RequestError::Unknown)?;
    Ok(asked.answer(StatusCode::OK, &RerunView::new(id, &view.state.rerun_parts(id))))
}

/// Returns the plan for a request.
pub(crate) async fn plan(
    asked: &ApiCall,
    state: &State,
    body: &RerunBody,
) -> Result<RerunPlan, ApiError> {
    plan_for(asked, state, body.selection(state, asked.begun)?).await
}

/// Returns the reruns that have a wanted part, newest first.
pub(crate) fn all(state: &State, is_wanted: fn(&Backfill) -> bool) -> Vec<RerunView> {
    let mut reruns: BTreeMap<ExecutionId, Vec<&Arc<Backfill>>> = BTreeMap::new();
    for (id, part) in state.backfills().filter_map(|it| Some((it.rerun_id()?, it))) {
        reruns.entry(id).or_default().push(part);
    }
    reruns.retain(|_, parts| parts.iter().any(|it| is_wanted(it)));
    reruns.values_mut().for_each(|parts| parts.sort_unstable_by_key(|it| it.id));
    reruns.iter().rev().map(|(id, parts)| RerunView::new(*id, parts)).collect()
}

/// Returns the id in a path, and the parts of that rerun.
pub(crate) fn by_id<'a>(
    state: &'a State,
    path: &OnePath,
) -> Result<(ExecutionId, Vec<&'a Arc<Backfill>>), ApiError> {
    let Path(text) = path.as_ref().map_err(|error| ApiError::BadRequest(error.body_text()))?;
    let found = text.parse().ok().map(|id| (id, state.rerun_parts(id)));
    found.filter(|(_, parts)| !parts.is_empty()).ok_or_else(|| {
        ApiError::NotFound(format!("rerun {text:?} not found; a job keeps only its last one"))
    })
}

impl RerunBody {
    fn selection(&self, state: &State, now: Wall) -> Result<Selection, ApiError> {
        let zone = state.default_zone();
        let time = |field, text: &str, is_end| {
            let read = if is_end { values::end_from_in } else { values::time_from_in };
            let ago = values::duration_with_unit(text).ok().map(|ago| now - ago);
            let time = ago.or_else(|| read(text, now, &zone).ok());
            time.ok_or_else(|| invalid(field, text, "a duration such as 12h, a day, or a time"))
        };
        let until = self.until.as_deref().map_or(Ok(now), |text| time("until", text, true))?;
        let mut it = Selection::new(time("since", &self.since, false)?, until);
        if [&self.jobs, &self.labels, &self.nodes].iter().any(|names| names.len() > NAMES_MAX) {
            let text = format!("jobs, labels and nodes can have at most {NAMES_MAX} entries each");
            return Err(ApiError::BadRequest(text));
        }
        if let Some(team) = self.team.as_ref().filter(|it| state.teams().get(it).is_none()) {
            return Err(ApiError::NotFound(format!("team {team:?} not found")));
        }
        it.at_once = self.at_once.unwrap_or(it.at_once);
        if !(1..=AT_ONCE_MAX).contains(&it.at_once) {
            let right = format!("a number from 1 to {AT_ONCE_MAX}");
            return Err(invalid("at_once", &it.at_once.to_string(), &right));
        }
        let node = |name: &String| {
            NodeName::new(name).map_err(|_| invalid("nodes", name, "names of nodes"))
        };
        it.nodes = self.nodes.iter().map(node).collect::<Result<_, _>>()?;
        (it.jobs, it.labels, it.team) = (self.jobs.clone(), self.labels.clone(), self.team.clone());
        (it.includes_lost, it.includes_skipped) = (self.lost, self.skipped);
        it.includes_dropped = self.dropped;
        it.allows_repeats = self.allow_repeats;
        Ok(it)
    }
}

impl RerunView {
    pub(crate) fn new(id: ExecutionId, parts: &[&Arc<Backfill>]) -> Self {
        let sum = |count: fn(&Backfill) -> u64| parts.iter().map(|it| count(it)).sum();
        let has = |status: &BackfillStatus| parts.iter().any(|it| it.status == *status);
        let status = [BackfillStatus::Running, BackfillStatus::Cancelled].into_iter().find(has);
        Self {
            id: id.to_string(),
            status: status.unwrap_or(BackfillStatus::Done).as_str(),
            total: sum(|it| it.total),
            succeeded: sum(|it| it.succeeded),
            failed: sum(|it| it.failed),
            left_out: sum(|it| it.left_out),
            jobs: parts.iter().map(|it| BackfillView::new(it)).collect(),
        }
    }
}
