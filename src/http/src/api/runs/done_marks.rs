//! Calls that mark a scheduled time or a failed step as done.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use axum::http::StatusCode;
use axum::response::Response;
use cronclave_core::node::request::Write;
use cronclave_jobs::history::query::Select;
use cronclave_jobs::model::access::Role;
use cronclave_jobs::model::options::RunOn;
use cronclave_jobs::model::options::steps::Step;
use cronclave_schedule::id::JobName;
use cronclave_scheduler::dispatch::missing_work::Terms;
use cronclave_scheduler::dispatch::run_times::{meant_by, period};
use cronclave_scheduler::dispatch::timing::time_zone_of;
use cronclave_scheduler::planning::reruns::Selection;
use cronclave_scheduler::planning::reruns::marks::{Decision, NOTE_LEN_MAX};
use cronclave_scheduler::state::State;
use cronclave_scheduler::state::command_result::Reject;
use cronclave_scheduler::state::run_command::{MarkDone, RunCommand};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::missing_work;
use super::run_calls::{ATTEMPTS_MAX, begin_round, read, refusal, role_name};
use crate::ApiCall;
use crate::api::jobs::job_in_path::{find, named};
use crate::computing::compute;
use crate::error::{ApiError, rejected};

/// The executions among which a job's last success shows the names of its results.
const RECENT: Select = Select::WithoutSteps { skip: 0, limit: 100 };

/// A scheduled time whose work is done.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct TimeDoneBody {
    /// The scheduled time, or its day, in the job's time zone.
    #[serde(rename = "for")]
    time: String,
    /// Why it counts as done: one line of at most 500 bytes.
    note: String,
    /// The results that its child jobs get.
    #[serde(default)]
    results: BTreeMap<String, Value>,
}

/// A failed step whose work is done.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct StepDoneBody {
    /// Why it counts as done: one line of at most 500 bytes.
    note: String,
    /// The results that the step declares.
    #[serde(default)]
    results: BTreeMap<String, Value>,
    /// Lets the steps after it run even if they were lost, and may have had their effect.
    #[serde(default)]
    lost: bool,
    /// Lets finished work run again whose input changes, or of which the record cannot tell.
    #[serde(default)]
    allow_repeats: bool,
}

/// A scheduled time that was marked as done.
#[derive(JsonSchema, Serialize)]
pub(crate) struct MarkedTime {
    /// The name of the job.
    job: String,
    /// The scheduled time.
    time: String,
    /// The child jobs that do not follow although no record shows that they have run.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
}

/// `POST /v1/jobs/:job/done`: marks a scheduled time as done, or with `?dry_run` only finds it.
pub(crate) async fn time(
    path: Result<Path<String>, PathRejection>,
    asked: ApiCall,
    body: Body,
) -> Result<Response, ApiError> {
    let asked = asked.by_cluster_clock().await;
    let name = named(path)?;
    let body: TimeDoneBody = read(&asked, body).await?;
    for _ in 0..ATTEMPTS_MAX {
        let (view, decision) =
            (asked.view(ApiCall::deadline()).await?, decision(&asked, &body.note)?);
        let job = find(&view.state, &name)?;
        check_approvals(&asked, &name, job.spec.rules().steps.all()).await?;
        let period = period(&body.time, &time_zone_of(&view.state, &job.spec), asked.begun);
        let period = period.map_err(|why| ApiError::BadRequest(format!("for {why}")))?;
        // A night keeps its date after a change of the time zone, also one of a lost backfill.
        let meant = missing_work::read_meant(&asked, (&view.state, job), &body.time).await?;
        // If the schedule has one time on that day, only the history tells why it is not meant.
        let is_scheduled = meant_by(&view.state, job, &body.time, asked.begun).is_ok();
        let (obstacle, meant) =
            (meant.as_ref().err().filter(|_| is_scheduled).cloned(), meant.ok());
        let recorded = meant.as_ref().filter(|(past, time)| {
            past.has_record(*time) || !(job.spec.is_child() || (period.0..=period.1).contains(time))
        });
        let period = recorded.map_or(period, |(_, time)| (*time, *time));
        if period.0 > asked.begun.max(view.state.last_stamp()) {
            return Err(ApiError::BadRequest("this time has not come yet".to_owned()));
        }
        let planner =
            missing_work::read_history(&asked, &view.state, Selection::for_mark(&name, period))
                .await?;
        let (job, now) = (name.clone(), asked.begun);
        let recent = asked.executions(ApiCall::deadline(), &name, RECENT).await?;
        let results =
            body.results.iter().map(|(name, it)| (name.trim().to_ascii_lowercase(), it.into()));
        let decision = decision.with_results(results.collect(), &recent.rows);
        let mark = compute(move || {
            let unlisted = |why| {
                let by_records = meant.and_then(|(past, time)| {
                    let refusal = || past.why_no_mark(time, now).map(|why| Err(why.to_owned()));
                    decision.clone().about_doubt(&past, time).or_else(refusal)
                });
                by_records.unwrap_or(Err(obstacle.unwrap_or(why)))
            };
            planner.mark(&job, decision.clone()).or_else(unlisted)
        })
        .await;
        let mut mark = mark.expect("a plan only reads").map_err(ApiError::Conflict)?;
        let (time, job) = (mark.request.time.unwrap_or_default(), find(&view.state, &name)?);
        let past = missing_work::read_time(&asked, &view.state, job, time).await?;
        Arc::make_mut(&mut mark.request).spared = past.followers(time);
        let mut why = "no record shows that it was skipped for this time";
        if past.may_be_damaged(time) {
            mark.decided = view.state.children_of(&name).cloned().collect();
            why = "its success may lie in the gap that damage has left in the history";
        }
        let (time, warnings) =
            (time.to_string(), left_behind(&view.state, &asked.caller.role, &mark, why));
        let marked = MarkedTime { job: name.to_string(), time, warnings };
        let answer = asked.answer(StatusCode::OK, &marked);
        if asked.params.flag("dry_run") {
            return Ok(answer);
        }
        let write = Write::Run(Box::new(RunCommand::MarkDone(mark)));
        match refusal(&asked.write(ApiCall::deadline(), write).await?) {
            None => return Ok(answer),
            Some(Reject::Changed | Reject::StaleRevision(_)) => {}
            Some(reject) => return Err(rejected(&name, reject)),
        }
    }
    Err(ApiError::Conflict("the job or its runs have changed meanwhile: try again".to_owned()))
}

/// Returns a warning for each child that neither follows a mark nor is known to have run. The
/// history may have deleted its record, so it is not started.
fn left_behind(state: &State, role: &Role, mark: &MarkDone, why: &str) -> Vec<String> {
    let time = mark.request.time.unwrap_or_default();
    let children = mark.decided.iter().filter(|it| !mark.request.spared.contains(it));
    let children = children.filter_map(|it| state.job(it)).map(|it| &it.spec);
    let warning = |job: &JobName| {
        format!(
            "the child job {job} does not follow, because {why}: if it has not run, use \
             cronclave job run {job} --for {time} --allow-repeats"
        )
    };
    let children = children.filter(|it| role.covers(it) && it.rules().run_on == RunOn::Success);
    children.map(|it| warning(&it.name)).collect()
}

/// `POST /v1/jobs/:job/runs/:run/steps/:step/done`: marks a failed step as done, and runs the steps
/// that it has blocked, by the present definition of the job.
pub(crate) async fn step(
    path: Result<Path<(String, String, String)>, PathRejection>,
    asked: ApiCall,
    body: Body,
) -> Result<Response, ApiError> {
    let Path((job, id, step)) = path.map_err(|error| ApiError::BadRequest(error.body_text()))?;
    let name = JobName::new(&job).map_err(|_| ApiError::NoJob(job))?;
    let StepDoneBody { note, results, lost, allow_repeats } = read(&asked, body).await?;
    let results = results.iter().map(|(name, value)| (name.clone(), value.into())).collect();
    let mut terms = Terms::new(lost).with_repeats(allow_repeats);
    terms.from = decision(&asked, &note)?.about_step(step.clone(), results);
    let view = asked.view(ApiCall::deadline()).await?;
    missing_work::check_level(&view.state)?;
    let steps = &find(&view.state, &name)?.spec.rules().steps;
    // The round itself refuses an unknown step and an approval.
    if let Some(at) = steps.find(&step).ok().filter(|at| steps.all()[*at].link().is_some()) {
        check_approvals(&asked, &name, &steps.all()[at..=at]).await?;
    }
    begin_round(&asked, (&name, &id), &terms).await
}

/// Checks that a mark of these steps of a job passes no approval that the caller may not decide.
async fn check_approvals(asked: &ApiCall, job: &JobName, steps: &[Step]) -> Result<(), ApiError> {
    if steps.iter().all(Step::needs_node) {
        return Ok(());
    }
    // The approval can be in a job that the caller cannot see, so the error does not name it.
    let state = asked.whole_state(asked.params.consistency()).await?;
    let role = role_name(asked, &state);
    if state.may_pass_approvals(&asked.caller.role, role.as_slice(), job, steps) {
        return Ok(());
    }
    let text = "this work includes an approval that your role cannot decide: rerun it, or ask an \
                approver or an admin to mark it";
    Err(ApiError::Forbidden(text.to_owned()))
}

fn decision(asked: &ApiCall, note: &str) -> Result<Decision, ApiError> {
    let caller = &asked.caller;
    let address = caller.from.filter(|_| caller.name.is_empty());
    let by = address.map_or_else(|| caller.name.clone(), |it| it.to_canonical().to_string());
    Decision::new(by, note).ok_or_else(|| {
        ApiError::BadRequest(format!(
            "the note has to say why the work is done, in one line of at most {NOTE_LEN_MAX} bytes"
        ))
    })
}
