//! Calls for backfills: plan and create one, list them, pause, resume and cancel one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use axum::body::Body;
use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use cronclave_base::time::Wall;
use cronclave_core::node::request::{RequestError, View, Write};
use cronclave_jobs::model::backfill::{Backfill, BackfillOptions, BackfillTimes, Redo};
use cronclave_jobs::model::job::Job;
use cronclave_jobs::model::run_values::as_json;
use cronclave_schedule::{Zone, values};
use cronclave_scheduler::dispatch::run_times::period;
use cronclave_scheduler::dispatch::timing::time_zone_of;
use cronclave_scheduler::planning::backfills::{BackfillPlan, Earlier};
use cronclave_scheduler::planning::reruns::result::{LeftOut, RerunPlan};
use cronclave_scheduler::state::State;
use cronclave_scheduler::state::command_result::Reject;
use cronclave_scheduler::state::level::Level;
use cronclave_scheduler::state::run_command::{BackfillChange, RunCommand};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::run_calls::{ATTEMPTS_MAX, read, refusal};
use super::run_view::local_text;
use super::{missing_work, run_options};
use crate::ApiCall;
use crate::api::jobs::job_in_path::{find, named};
use crate::computing::compute;
use crate::error::{ApiError, rejected};
use crate::query::invalid;

/// Maximum number of scheduled times that a plan lists. It counts all.
const LISTED_MAX: usize = 1_000;

/// The id of a backfill, or the name of a job.
type OnePath = Result<Path<String>, PathRejection>;

/// A backfill to create.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct BackfillBody {
    /// First day or time of the period, in the job's time zone.
    from: String,
    /// Last day or time of the period, which is included.
    to: String,
    /// Maximum number of runs at the same time. By default 1; more needs `concurrency: allow`.
    #[schemars(with = "Option<u32>")]
    at_once: Option<Value>,
    /// Which times run although they have run before: `failed` (default), `none` or `all`.
    redo: Option<String>,
    /// Whether the newest time runs first.
    newest_first: Option<bool>,
    /// Whether child jobs follow the runs.
    children: Option<bool>,
    /// Whether work runs that was lost, and may have had its effect.
    lost: Option<bool>,
    /// Whether finished work runs again whose input changes, or of which the record cannot tell.
    allow_repeats: Option<bool>,
    /// Whether failed times run as a whole, with the steps and nodes that have succeeded.
    whole: Option<bool>,
    /// Values of the job's parameters.
    #[schemars(with = "Option<BTreeMap<String, Value>>")]
    params: Option<Value>,
    /// The `revision` of a plan. The call is rejected if the job has changed since.
    revision: Option<u64>,
}

/// A backfill and its progress.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "Backfill")]
pub(crate) struct BackfillView {
    /// The id of the backfill.
    id: String,
    /// The rerun of which it is a part.
    #[serde(skip_serializing_if = "Option::is_none")]
    rerun: Option<String>,
    /// At its creation: the rerun of its child jobs, for the times that it leaves out.
    #[serde(skip_serializing_if = "Option::is_none")]
    children_rerun: Option<String>,
    #[serde(flatten)]
    options: OptionsView,
    /// `running`, `paused`, `done` or `cancelled`.
    status: &'static str,
    /// Why the backfill is paused or cancelled.
    reason: String,
    /// Number of all its times.
    total: u64,
    /// Number of its runs that have succeeded.
    succeeded: u64,
    /// Number of its runs that have not succeeded.
    failed: u64,
    /// Number of runs of child jobs that have succeeded.
    children_succeeded: u64,
    /// Number of runs of child jobs that have not succeeded. Their times count as failed.
    children_failed: u64,
    /// Number of times that it left out, because another run for them came first.
    left_out: u64,
    /// Number of times for which it still creates a run.
    remaining: usize,
    /// The ids of its runs that have not ended, and of those of its child jobs.
    active: Vec<String>,
    /// The last time for which it has created a run.
    reached: Option<String>,
    /// The times of the first 100 runs that have not succeeded.
    failed_times: Vec<String>,
    /// When the backfill was created.
    created_at: String,
    /// When the backfill ended.
    finished_at: Option<String>,
}

/// What a client has asked of a backfill.
#[derive(JsonSchema, Serialize)]
struct OptionsView {
    /// The name of the job.
    job: String,
    /// The revision of the job by which the times were calculated.
    revision: u64,
    /// Start of the period.
    from: String,
    /// End of the period, which is included.
    to: String,
    /// Maximum number of runs at the same time.
    at_once: u32,
    /// Which times run although they have run before.
    redo: &'static str,
    /// Whether the newest time runs first.
    newest_first: bool,
    /// Whether child jobs follow the runs.
    children: bool,
    /// The values of the job's parameters.
    params: Value,
}

/// The scheduled times that a backfill would run.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "BackfillPlan")]
pub(crate) struct PlanView {
    #[serde(flatten)]
    options: OptionsView,
    /// Number of times that would run.
    total: usize,
    /// Number of all scheduled times of the period.
    scheduled: usize,
    /// That number for each value of `earlier`.
    counts: BTreeMap<&'static str, usize>,
    /// The first 1,000 scheduled times of the period, oldest first.
    times: Vec<TimeView>,
    /// With `children`: the missing work of child jobs at the times that do not run.
    #[serde(skip_serializing_if = "Option::is_none")]
    children_rerun: Option<RerunPlan>,
}

/// A scheduled time in the plan of a backfill.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "BackfillTime")]
struct TimeView {
    /// The scheduled time.
    time: String,
    /// The same in the job's time zone, for people.
    local_time: String,
    /// What the history has for it: `not_run`, `failed`, `succeeded`, `active`, or `unknown` if
    /// it has no record.
    earlier: &'static str,
    /// Whether it would run.
    runs: bool,
    /// The work that runs for a time that has run before, or why it is left out.
    #[serde(skip_serializing_if = "Option::is_none")]
    note: Option<String>,
}

/// The answer to a call that resumes a backfill.
#[derive(JsonSchema, Serialize)]
#[serde(untagged)]
pub(crate) enum Resumed {
    /// The backfill.
    Backfill(BackfillView),
    /// With `dry_run`, the plan for its remaining times.
    Plan(PlanView),
}

/// Why work of a child is left out, as far as the plan of a backfill shows it without any run.
const CAUSES: [LeftOut; 2] = [LeftOut::Lost, LeftOut::Blocked];

/// `POST /v1/jobs/:job/backfills`: creates a backfill, or with `?dry_run` returns its plan.
pub(crate) async fn create(
    path: OnePath,
    asked: ApiCall,
    body: Body,
) -> Result<Response, ApiError> {
    let asked = asked.by_cluster_clock().await;
    let name = named(path)?;
    let body: BackfillBody = read(&asked, body).await?;
    let mut begun = None;
    for _ in 0..ATTEMPTS_MAX {
        let view = asked.view(ApiCall::deadline()).await?;
        let job = find(&view.state, &name)?;
        if view.state.level() < Level::STEPS {
            return Err(run_options::needs_upgrade("a backfill"));
        }
        if body.revision.is_some_and(|revision| revision != job.revision.0) {
            return Err(ApiError::Changed("the job was changed since the plan: plan again".into()));
        }
        let zone = time_zone_of(&view.state, &job.spec);
        let plan = plan(&asked, &view, job, body.options(&zone, asked.begun)?, None).await?;
        let children = plan.children(&view.state, &asked.caller.role);
        let children_rerun = match children {
            Some(it) => Some(missing_work::plan_for(&asked, &view.state, it).await?).filter(|it| {
                it.total > 0 || CAUSES.iter().any(|why| it.left_out.contains_key(why))
            }),
            None => None,
        };
        if asked.params.flag("dry_run") {
            return Ok(asked.answer(
                StatusCode::OK,
                &PlanView { children_rerun, ..PlanView::new(&plan, &zone) },
            ));
        }
        if let Some(obstacle) = view.state.backfill_obstacle(job) {
            return Err(ApiError::Conflict(obstacle));
        }
        // These go first, because the runs of the backfill would outdate their plan.
        if let Some(mut rerun) = children_rerun.filter(|it| it.total > 0 && begun.is_none()) {
            let Some(id) = missing_work::start(&asked, &mut rerun).await? else { continue };
            begun = Some(id.to_string());
        }
        if let Some(mut created) = send(&asked, RunCommand::Backfill(plan.runs)).await? {
            created.children_rerun = begun;
            let location = [(header::LOCATION, format!("/v1/backfills/{}", created.id))];
            return Ok((location, asked.answer(StatusCode::CREATED, &created)).into_response());
        }
    }
    Err(keeps_changing())
}

/// `GET /v1/backfills`: the last backfill of each job, newest first.
pub(crate) async fn list(asked: ApiCall) -> Result<Response, ApiError> {
    let view = asked.view(ApiCall::deadline()).await?;
    let job = asked.params.value("job");
    let all = view.state.backfills().filter(|it| job.is_none_or(|job| it.plan.job.as_str() == job));
    let mut all: Vec<_> = all.collect();
    all.sort_by_key(|it| it.id);
    let views: Vec<_> = all.into_iter().rev().map(|it| BackfillView::new(it)).collect();
    Ok(asked.answer_read(&views))
}

/// `GET /v1/backfills/:backfill`: a backfill with its progress.
pub(crate) async fn one(path: OnePath, asked: ApiCall) -> Result<Response, ApiError> {
    let view = asked.view(ApiCall::deadline()).await?;
    Ok(asked.answer_read(&BackfillView::new(by_id(&view.state, &path)?)))
}

/// `POST /v1/backfills/:backfill/pause`: keeps a backfill from creating runs.
pub(crate) async fn pause(path: OnePath, asked: ApiCall) -> Result<Response, ApiError> {
    change(&path, &asked, BackfillChange::Pause).await
}

/// `POST /v1/backfills/:backfill/cancel`: ends a backfill, and cancels its active runs.
pub(crate) async fn cancel(path: OnePath, asked: ApiCall) -> Result<Response, ApiError> {
    change(&path, &asked, BackfillChange::Cancel).await
}

/// `POST /v1/backfills/:backfill/resume`: continues a backfill with the present definition of its
/// job, or with `?dry_run` returns the plan for that.
pub(crate) async fn resume(path: OnePath, asked: ApiCall) -> Result<Response, ApiError> {
    let asked = asked.by_cluster_clock().await;
    for _ in 0..ATTEMPTS_MAX {
        let view = asked.view(ApiCall::deadline()).await?;
        let backfill = by_id(&view.state, &path)?;
        let (name, mut options) = (backfill.plan.job.clone(), backfill.plan.options.clone());
        options.includes_lost |= asked.params.flag("lost");
        options.allows_repeats |= asked.params.flag("allow_repeats");
        if backfill.status.has_ended() {
            return Err(rejected(&name, Reject::BackfillHasEnded));
        }
        if backfill.rerun.is_some() {
            return Err(rejected(&name, Reject::PartOfRerun));
        }
        let job = find(&view.state, &name)?;
        let plan = plan(&asked, &view, job, options, Some(Arc::clone(backfill))).await?;
        if asked.params.flag("dry_run") {
            let plan = PlanView::new(&plan, &time_zone_of(&view.state, &job.spec));
            return Ok(asked.answer(StatusCode::OK, &Resumed::Plan(plan)));
        }
        let change = BackfillChange::Resume(backfill.position, plan.runs);
        let command = RunCommand::ChangeBackfill(name, backfill.id, change);
        if let Some(resumed) = send(&asked, command).await? {
            return Ok(asked.answer(StatusCode::OK, &Resumed::Backfill(resumed)));
        }
    }
    Err(keeps_changing())
}

async fn change(
    path: &OnePath,
    asked: &ApiCall,
    change: BackfillChange,
) -> Result<Response, ApiError> {
    let view = asked.view(ApiCall::deadline()).await?;
    let backfill = by_id(&view.state, path)?;
    let command = RunCommand::ChangeBackfill(backfill.plan.job.clone(), backfill.id, change);
    Ok(asked.answer(StatusCode::OK, &send(asked, command).await?.ok_or_else(keeps_changing)?))
}

/// Sends a command, and returns the backfill after it. `None` if it has to be prepared again.
async fn send(asked: &ApiCall, command: RunCommand) -> Result<Option<BackfillView>, ApiError> {
    let job = command.job().clone();
    match refusal(&asked.write(ApiCall::deadline(), Write::Run(Box::new(command))).await?) {
        None => {}
        Some(Reject::Changed | Reject::StaleRevision(_)) => return Ok(None),
        Some(Reject::RuleNotFound) => {
            return Err(ApiError::NotFound("the job has another backfill now".to_owned()));
        }
        Some(reject) => return Err(rejected(&job, reject)),
    }
    // The write was carried out, so no error may say that it was not.
    let view = asked.view(ApiCall::deadline()).await.ok();
    let backfill = view.as_ref().and_then(|view| view.state.backfill_of(&job));
    Ok(Some(BackfillView::new(backfill.ok_or(RequestError::Unknown)?)))
}

/// Returns the plan for a new backfill, or for the rest of one that has `begun`.
async fn plan(
    asked: &ApiCall,
    view: &Arc<View>,
    job: &Arc<Job>,
    options: BackfillOptions,
    begun: Option<Arc<Backfill>>,
) -> Result<BackfillPlan, ApiError> {
    let (past, now) =
        (missing_work::read_period(asked, &view.state, job, &options).await?, asked.begun);
    // This can take long, so it does not run on a thread that handles the node's messages.
    let work = compute(move || past.backfill(options, begun.as_deref(), now));
    work.await.expect("a plan only reads").map_err(ApiError::BadRequest)
}

fn by_id<'a>(state: &'a State, path: &OnePath) -> Result<&'a Arc<Backfill>, ApiError> {
    let Path(text) = path.as_ref().map_err(|error| ApiError::BadRequest(error.body_text()))?;
    let found = state.backfills().find(|it| text.parse() == Ok(it.id));
    found.ok_or_else(|| {
        ApiError::NotFound(format!("backfill {text:?} not found; a job keeps only its last one"))
    })
}

fn keeps_changing() -> ApiError {
    ApiError::Conflict("the job or its backfill has changed meanwhile: try again".to_owned())
}

impl BackfillBody {
    fn options(&self, zone: &Zone, now: Wall) -> Result<BackfillOptions, ApiError> {
        let read = |field: &str, text: &str| {
            period(text, zone, now).map_err(|why| ApiError::BadRequest(format!("{field} {why}")))
        };
        let mut options = BackfillOptions::default();
        (options.from, options.to) = (read("from", &self.from)?.0, read("to", &self.to)?.1);
        if let Some(given) = self.at_once.as_ref().filter(|it| *it != "") {
            let text = values::text_of(given).unwrap_or_else(|| given.to_string());
            let count = text.trim().parse().ok().filter(|count| *count > 0);
            options.at_once = count.ok_or_else(|| invalid("at_once", &text, "a number from 1"))?;
        }
        if let Some(text) = self.redo.as_deref().map(str::trim).filter(|it| !it.is_empty()) {
            let redo = Redo::ALL.into_iter().find(|it| it.as_str().eq_ignore_ascii_case(text));
            options.redo = redo.ok_or_else(|| invalid("redo", text, "failed, none or all"))?;
        }
        options.is_newest_first = self.newest_first == Some(true);
        options.has_children = self.children == Some(true);
        (options.includes_lost, options.is_whole) =
            (self.lost == Some(true), self.whole == Some(true));
        options.allows_repeats = self.allow_repeats == Some(true);
        options.params = run_options::params(self.params.clone())?;
        Ok(options)
    }
}

impl OptionsView {
    fn new(plan: &BackfillTimes) -> Self {
        let options = &plan.options;
        Self {
            job: plan.job.to_string(),
            revision: plan.revision.0,
            from: options.from.to_string(),
            to: options.to.to_string(),
            at_once: options.at_once,
            redo: options.redo.as_str(),
            newest_first: options.is_newest_first,
            children: options.has_children,
            params: as_json(&options.params),
        }
    }
}

impl BackfillView {
    pub(crate) fn new(backfill: &Backfill) -> Self {
        Self {
            id: backfill.id.to_string(),
            children_rerun: None,
            rerun: backfill.rerun_id().map(|id| id.to_string()),
            options: OptionsView::new(&backfill.plan),
            status: backfill.status.as_str(),
            reason: backfill.reason.clone(),
            total: backfill.total,
            succeeded: backfill.succeeded,
            failed: backfill.failed,
            children_succeeded: backfill.children_succeeded,
            children_failed: backfill.children_failed,
            left_out: backfill.left_out,
            remaining: backfill.remaining().len(),
            active: backfill
                .active
                .iter()
                .copied()
                .chain(backfill.child_runs())
                .map(|id| id.to_string())
                .collect(),
            reached: backfill.reached.map(|time| time.to_string()),
            failed_times: backfill.failed_times.iter().map(ToString::to_string).collect(),
            created_at: backfill.created_at.to_string(),
            finished_at: backfill.ended_at.map(|time| time.to_string()),
        }
    }
}

impl PlanView {
    fn new(plan: &BackfillPlan, zone: &Zone) -> Self {
        let mut counts = BTreeMap::new();
        plan.all.iter().for_each(|(_, earlier)| *counts.entry(earlier.as_str()).or_default() += 1);
        let planned = BTreeSet::from_iter(plan.runs.times.iter());
        let view = |(time, earlier): &(Wall, Earlier)| TimeView {
            time: time.to_string(),
            local_time: local_text(*time, zone),
            earlier: earlier.as_str(),
            runs: planned.contains(time),
            note: plan.notes.get(time).cloned(),
        };
        Self {
            options: OptionsView::new(&plan.runs),
            total: plan.runs.times.len(),
            scheduled: plan.all.len(),
            children_rerun: None,
            counts,
            times: plan.all.iter().take(LISTED_MAX).map(view).collect(),
        }
    }
}
