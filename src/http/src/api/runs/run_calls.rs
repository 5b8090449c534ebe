//! Calls for runs that exist: list, show, cancel and repeat them, and decide their approvals.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use cronclave_core::node::request::Write;
use cronclave_jobs::model::access::{Credential, Rank};
use cronclave_jobs::model::execution::Execution;
use cronclave_jobs::model::job::Job;
use cronclave_jobs::model::workflow_run::{RepeatFrom, StepStatus};
use cronclave_schedule::Zone;
use cronclave_schedule::id::JobName;
use cronclave_scheduler::dispatch::missing_work::{Repetition, Terms, Work};
use cronclave_scheduler::dispatch::repeats::Version;
use cronclave_scheduler::dispatch::timing::time_zone_of;
use cronclave_scheduler::state::State;
use cronclave_scheduler::state::command_result::{Applied, Fate, Reject};
use cronclave_scheduler::state::run_command::RunCommand;
use cronclave_scheduler::verdict::MissingPiece;
use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::run_options::for_rest;
use super::run_records::{self, Run};
use super::run_view::RunView;
use super::{former_teams, missing_work, survivors, waits};
use crate::api::access::selection;
use crate::api::jobs::job_in_path::{find, named};
use crate::computing::compute;
use crate::error::{ApiError, rejected};
use crate::query::invalid;
use crate::{ApiCall, X_WARNING};

/// Number of runs in a list by default.
const RUNS_USUAL: usize = 20;

/// Maximum number of runs in a list. Each can have a MiB of results.
const RUNS_MAX: usize = 100;

/// Maximum length of a reason, in bytes. It is stored with each execution that it ends.
const REASON_LEN_MAX: usize = 1_000;

/// How often a command is prepared if the state changes before it is applied.
pub(crate) const ATTEMPTS_MAX: usize = 4;

/// The name of a job and the id of a run.
type RunPath = Result<Path<(String, String)>, PathRejection>;

/// The reason for a cancel.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct CancelBody {
    /// Reason, which is stored with the run.
    reason: Option<String>,
    /// Also stop waiting for processes that their nodes have failed to end.
    give_up: Option<bool>,
}

/// The steps that run again. By default those that have failed or were blocked.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct RepeatBody {
    /// This step and all after it.
    from: Option<String>,
    /// All steps.
    all: Option<bool>,
    /// `current` or `original`: the definition to use if the job has changed since the run.
    version: Option<String>,
    /// Also work that was lost, and may have had its effect.
    lost: Option<bool>,
    /// Also finished work whose input changes, or of which the record cannot tell.
    allow_repeats: Option<bool>,
}

/// The decision about an approval.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct ApprovalBody {
    /// Whether the step succeeds.
    approved: bool,
    /// Reason, which is stored with the step.
    reason: Option<String>,
}

/// The next round of a run.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "Repeat")]
pub(crate) struct RepeatView {
    /// The id of the run. A job without steps gets a new one.
    id: String,
    /// The name of the job.
    job: String,
    /// The number of the round.
    round: u32,
    /// The revision of the job whose steps it has.
    revision: u64,
    /// The steps that are decided again.
    steps: Vec<String>,
    /// Those of them that are approvals, and wait for a new decision.
    approvals: Vec<String>,
    /// The steps that keep their outcomes and results.
    kept: Vec<String>,
    /// The first 20 pieces of work that run.
    missing: Vec<MissingPiece>,
    /// The same in words.
    work: String,
    /// The first 20 pieces that have succeeded before and run again, each with the reason.
    repeats: Vec<Repetition>,
    /// The same in words.
    repeated_work: String,
    /// Whether nothing was changed.
    dry_run: bool,
}

/// `GET /v1/jobs/:job/runs`: the runs of a job, newest first.
pub(crate) async fn list(
    path: Result<Path<String>, PathRejection>,
    mut asked: ApiCall,
) -> Result<Response, ApiError> {
    let name = named(path)?;
    let most = if asked.params.value("_end").is_some() { RUNS_MAX } else { RUNS_USUAL };
    let (skip, count) = asked.params.page()?.window(most);
    asked.change(Some(&name)).await?;
    let view = asked.view(ApiCall::deadline()).await?;
    let zone = zone_of(&view.state, &name)?;
    let mut runs = run_records::newest(&asked, &name, skip.saturating_add(count)).await?;
    let work = compute(move || {
        waits::add_reasons(&view.state, runs.iter_mut().flat_map(Run::all_mut), asked.api.now());
        let views = runs.iter().skip(skip).map(|run| RunView::new(run, &view.state, &zone));
        asked.answer_read(&views.collect::<Vec<_>>())
    });
    Ok(work.await.expect("a list is only ever read"))
}

/// `GET /v1/jobs/:job/runs/:run`: a run with its steps and executions.
pub(crate) async fn one(path: RunPath, mut asked: ApiCall) -> Result<Response, ApiError> {
    let (name, id) = job_and_run(path)?;
    asked.change(Some(&name)).await?;
    let view = asked.view(ApiCall::deadline()).await?;
    show_run(asked, &view.state, &name, &id).await
}

async fn show_run(
    asked: ApiCall,
    state: &State,
    job: &JobName,
    id: &str,
) -> Result<Response, ApiError> {
    let read = run_records::load(&asked, job, id).await;
    let mut run = run_records::or_of_deleted_job(read, state, job, id)?;
    waits::add_reasons(state, run.all_mut(), asked.api.now());
    Ok(show(asked, StatusCode::OK, run, state).await)
}

/// `GET /v1/runs/:run`: a run of any job.
pub(crate) async fn of_any_job(
    path: Result<Path<String>, PathRejection>,
    asked: ApiCall,
) -> Result<Response, ApiError> {
    let Path(id) = path.map_err(|error| ApiError::BadRequest(error.body_text()))?;
    let view = asked.view(ApiCall::deadline()).await?;
    let name = run_records::job_of(&asked, &view.state, &id).await?;
    show_run(asked, &view.state, &name, &id).await
}

/// `POST /v1/jobs/:job/runs/:run/cancel`: cancels a run. The answer does not wait for its end.
pub(crate) async fn cancel(
    path: RunPath,
    asked: ApiCall,
    body: Body,
) -> Result<Response, ApiError> {
    let (name, id) = job_and_run(path)?;
    let CancelBody { reason, give_up } = read(&asked, body).await?;
    let (note, gives_up) = (checked_reason(reason)?, give_up == Some(true));
    let reason = match note.as_str() {
        "" => "cancelled by a client".to_owned(),
        reason => format!("cancelled by a client: {reason}"),
    };
    let first = asked.view(ApiCall::deadline()).await?;
    let read = run_records::record(&asked, &name, &id).await;
    let read = read.map(|record| Run { record, others: Vec::new() });
    let before = run_records::or_of_deleted_job(read, &first.state, &name, &id)?;
    let execution = &before.record;
    let surviving = first.state.survivors().filter(|it| gives_up && it.run() == execution.run());
    let surviving: Vec<_> = surviving.collect();
    if gives_up && surviving.is_empty() {
        return Err(survivors::none_of(&format!("run {}", execution.run())));
    }
    let (mut tried, mut has_cancelled) = (BTreeSet::new(), false);
    // An execution that has just ended may have left a retry, so the open ones are listed again.
    for _ in 0..ATTEMPTS_MAX {
        let view = asked.view(ApiCall::deadline()).await?;
        // Steps have their own groups. The record of their run cancels them.
        let open = view.state.open().filter(|row| row.job == name);
        let rank = |job| asked.caller.role.rank_for(&view.state.job(job)?.spec);
        let lost = view.state.unreported_below(execution.run());
        let lost = lost.filter(|row| row.job == name || rank(&row.job) >= Some(Rank::Operator));
        let open = open
            .filter(|row| row.group == execution.group)
            .chain(lost)
            // A second cancel would also end the steps that clean up.
            .filter(|row| !gives_up || row.course.cancelled.is_none())
            .chain(surviving.iter().copied())
            .map(|execution| execution.id);
        let (open, mut has_changed) = (open.collect::<Vec<_>>(), false);
        for execution in open.into_iter().filter(|id| tried.insert(*id)) {
            let write = Write::Cancel { execution, reason: reason.clone() };
            match refusal(&asked.write(ApiCall::deadline(), write).await?) {
                None => has_cancelled = true,
                Some(Reject::Ended) => has_changed = true,
                Some(reject) => return Err(rejected(&name, reject)),
            }
        }
        if !has_changed {
            break;
        }
    }
    if !has_cancelled {
        return Err(ApiError::Conflict(format!("run {} has already ended", execution.run())));
    }
    for execution in surviving {
        survivors::give_up(&asked, execution, &note).await?;
    }
    let run = after_write(&asked, &name, before).await;
    Ok(show(asked, StatusCode::ACCEPTED, run, &first.state).await)
}

/// `POST /v1/jobs/:job/runs/:run/repeat`: begins another round of a run that has ended.
pub(crate) async fn repeat(
    path: RunPath,
    asked: ApiCall,
    body: Body,
) -> Result<Response, ApiError> {
    let (name, id) = job_and_run(path)?;
    let terms = read::<RepeatBody>(&asked, body).await?.checked()?;
    begin_round(&asked, (&name, &id), &terms).await
}

/// Begins the next round of the run `id`, or with `?dry_run` only returns it.
pub(crate) async fn begin_round(
    asked: &ApiCall,
    (name, id): (&JobName, &str),
    terms: &Terms,
) -> Result<Response, ApiError> {
    let dry_run = asked.params.flag("dry_run");
    for _ in 0..ATTEMPTS_MAX {
        // The state is read first, so that it is not newer than the record.
        let view = asked.view(ApiCall::deadline()).await?;
        let job = find(&view.state, name)?;
        let steps = &job.spec.rules().steps;
        let execution = run_records::record(asked, name, id).await?;
        if let (RepeatFrom::Step(step), Some(run)) = (&terms.from, &execution.course.workflow) {
            run.definition
                .find(step)
                .or_else(|_| steps.find(step))
                .map_err(ApiError::BadRequest)?;
        }
        former_teams::check_settings(asked, job, &execution).await?;
        let mut work = missing_work::of_run(asked, (&view.state, job), &execution, terms).await?;
        if let Some(next) = &work.rest.round {
            former_teams::check_steps(asked, job, (&execution, &next.round)).await?;
        }
        let mut answer = RepeatView::new(job, &execution, &work, dry_run);
        let warning = work.warning.as_deref().map(|it| [(X_WARNING, missing_work::for_header(it))]);
        let write = match work.rest.round.take() {
            _ if dry_run => {
                return Ok((warning, asked.answer(StatusCode::OK, &answer)).into_response());
            }
            Some(repeat) => Write::Run(Box::new(RunCommand::Repeat(repeat))),
            None => Write::RunAs(
                name.clone(),
                Arc::new(for_rest(asked, (&view.state, job), &execution, work)),
            ),
        };
        let applied = asked.write(ApiCall::deadline(), write).await?;
        let claim = if let Applied::Claimed(all) = &applied { all.first().copied() } else { None };
        if let Some(Ok(rows)) = claim {
            answer.id = rows.first.to_string();
            if rows.fate == Fate::Ends {
                return Err(ApiError::Skipped(format!("see cronclave run show {}", rows.first)));
            }
        }
        match claim.and_then(Result::err).or(refusal(&applied)) {
            None => return Ok((warning, asked.answer(StatusCode::OK, &answer)).into_response()),
            Some(Reject::Changed | Reject::StaleRevision(_)) => {}
            Some(reject) => return Err(rejected(name, reject)),
        }
    }
    Err(ApiError::Conflict("the job or its runs have changed meanwhile: try again".to_owned()))
}

/// `POST /v1/jobs/:job/runs/:run/steps/:step/approval`: approves or rejects a step.
pub(crate) async fn approve(
    path: Result<Path<(String, String, String)>, PathRejection>,
    asked: ApiCall,
    body: Body,
) -> Result<Response, ApiError> {
    let Path((job, id, step)) = path.map_err(|error| ApiError::BadRequest(error.body_text()))?;
    let name = JobName::new(&job).map_err(|_| ApiError::NoJob(job))?;
    let ApprovalBody { approved, reason } = read(&asked, body).await?;
    let reason = checked_reason(reason)?;
    let record = run_records::record(&asked, &name, &id).await?;
    let view = asked.view(ApiCall::deadline()).await?;
    let (state, caller) = (&view.state, &asked.caller);
    let is_it = |execution: &Execution| {
        let its = execution.course.step.as_ref().filter(|it| it.is_approval && it.run == record.id);
        its.is_some_and(|it| it.name.eq_ignore_ascii_case(step.trim()))
    };
    let waiting = state
        .open_of(find(state, &name)?)
        .find(|execution| is_it(execution))
        .map(|execution| execution.id);
    let Some(execution) = waiting else {
        return Err(not_waiting(state.open_execution(record.id).unwrap_or(&record), &step));
    };
    let role = role_name(&asked, state);
    let allowed = state.check_approver(&caller.role, role.as_slice(), execution);
    allowed.map_err(|denial| ApiError::Forbidden(denial.to_string()))?;
    find(state, &name)?;
    let job = name.clone();
    let command = RunCommand::Approve { job, execution, is_approved: approved, reason };
    match refusal(&asked.write(ApiCall::deadline(), Write::Run(Box::new(command))).await?) {
        None => {}
        Some(Reject::Ended) => {
            return Err(ApiError::Conflict(format!("step {step} is already decided")));
        }
        Some(reject) => return Err(rejected(&name, reject)),
    }
    let run = after_write(&asked, &name, Run { record, others: Vec::new() }).await;
    Ok(show(asked, StatusCode::OK, run, state).await)
}

/// Returns the name of the role of the caller's token, if it has one.
pub(super) fn role_name<'a>(asked: &ApiCall, state: &'a State) -> Option<&'a str> {
    let has_token = matches!(asked.caller.credential, Some(Credential::Token(_)));
    let token = state.access().tokens.get(&asked.caller.name).filter(|_| has_token);
    token.map(|token| token.role.as_str())
}

/// Returns the error for a decision about a step that does not wait for one.
fn not_waiting(execution: &Execution, name: &str) -> ApiError {
    let Some(run) = &execution.course.workflow else {
        return ApiError::Conflict(format!("no step of run {} has begun", execution.run()));
    };
    let found = run.definition.find(name).map(|at| run.step(at));
    let Ok(Some((step, progress))) = found else {
        return ApiError::NotFound(found.err().unwrap_or_default());
    };
    let (name, status) = (&step.name, progress.status);
    if step.approval().is_none() {
        ApiError::BadRequest(format!("step {name} is not an approval"))
    } else if status.has_ended() {
        let why = if progress.reason.is_empty() { status.as_str() } else { &progress.reason };
        ApiError::Conflict(format!("step {name} is already decided: {why}"))
    } else {
        ApiError::Conflict(format!("step {name} does not wait yet: its parents have not ended"))
    }
}

impl RepeatBody {
    fn checked(self) -> Result<Terms, ApiError> {
        let from = match (self.from.filter(|it| !it.trim().is_empty()), self.all == Some(true)) {
            (None, false) => RepeatFrom::Failures,
            (None, true) => RepeatFrom::Start,
            (Some(step), false) => RepeatFrom::Step(step),
            (Some(_), true) => return Err(ApiError::BadRequest("give either from or all".into())),
        };
        let version = match self.version.unwrap_or_default().trim().to_ascii_lowercase().as_str() {
            "" => None,
            "current" => Some(Version::Current),
            "original" => Some(Version::Original),
            other => return Err(invalid("version", other, "current or original")),
        };
        let mut terms =
            Terms::new(self.lost == Some(true)).with_repeats(self.allow_repeats == Some(true));
        (terms.from, terms.version) = (from, version);
        Ok(terms)
    }
}

impl RepeatView {
    fn new(job: &Job, execution: &Execution, work: &Work, dry_run: bool) -> Self {
        let round = work.rest.round.as_ref().map(|it| &it.round);
        let names = |is_pending: bool| {
            let steps = round
                .iter()
                .flat_map(|it| it.iter())
                .filter(|it| (it.1.status == StepStatus::Pending) == is_pending);
            steps.map(|(step, _)| step.name.clone()).collect()
        };
        let approvals = round.iter().flat_map(|it| it.iter());
        let approvals =
            approvals.filter(|it| it.1.status == StepStatus::Pending && it.0.approval().is_some());
        Self {
            id: execution.id.to_string(),
            job: execution.job.to_string(),
            round: round.map_or(1, |it| it.round),
            revision: round.map_or(job.revision, |it| it.revision).0,
            missing: MissingPiece::listed(work.pieces.clone()),
            work: MissingPiece::describe(&work.pieces),
            repeats: Repetition::listed(work.repeats.clone()),
            repeated_work: Repetition::describe(&work.repeats),
            steps: names(true),
            approvals: approvals.map(|(step, _)| step.name.clone()).collect(),
            kept: names(false),
            dry_run,
        }
    }
}

/// Reads a body. An empty one counts as an object without fields.
pub(crate) async fn read<T: DeserializeOwned>(asked: &ApiCall, body: Body) -> Result<T, ApiError> {
    match asked.payload(body).await?.trim_ascii() {
        b"" | b"null" => selection::parse(b"{}"),
        body => selection::parse(body),
    }
}

/// Returns why a write was not carried out, if it was not.
pub(crate) fn refusal(applied: &Applied) -> Option<Reject> {
    if let Applied::Rejected(reject) = applied { Some(*reject) } else { None }
}

/// Returns a run after a write. The write was carried out, so a failed read must not fail the call.
async fn after_write(asked: &ApiCall, job: &JobName, before: Run) -> Run {
    let id = before.record.id.to_string();
    run_records::load(asked, job, &id).await.unwrap_or(before)
}

/// Returns a run as the answer. Thousands of executions take time to write, so this does not run on
/// a thread that handles the node's messages.
async fn show(asked: ApiCall, status: StatusCode, run: Run, state: &State) -> Response {
    let (zone, state) = (zone_or_default(state, &run.record.job), state.clone());
    let work =
        compute(move || asked.as_read(asked.answer(status, &RunView::new(&run, &state, &zone))));
    work.await.expect("a run is only ever read")
}

fn job_and_run(path: RunPath) -> Result<(JobName, String), ApiError> {
    let Path((job, run)) = path.map_err(|error| ApiError::BadRequest(error.body_text()))?;
    Ok((JobName::new(&job).map_err(|_| ApiError::NoJob(job))?, run))
}

fn zone_of(state: &State, job: &JobName) -> Result<Zone, ApiError> {
    Ok(time_zone_of(state, &find(state, job)?.spec))
}

/// Returns the time zone of a job, or that of the cluster if the job was deleted.
fn zone_or_default(state: &State, job: &JobName) -> Zone {
    zone_of(state, job).unwrap_or_else(|_| state.default_zone())
}

fn checked_reason(reason: Option<String>) -> Result<String, ApiError> {
    match reason.unwrap_or_default().trim() {
        reason if reason.len() <= REASON_LEN_MAX => Ok(reason.to_owned()),
        _ => Err(ApiError::BadRequest(format!("the reason has over {REASON_LEN_MAX} bytes"))),
    }
}
