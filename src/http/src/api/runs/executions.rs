//! Calls for executions: those of a job, a single one, and those that run now.

use std::sync::Arc;
use std::time::Instant;

use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use axum::http::StatusCode;
use axum::response::Response;
use cronclave_core::node::request::Write;
use cronclave_handle::dkron_metrics::DKRON;
use cronclave_jobs::history::query::{Order, Select, Sort};
use cronclave_jobs::model::execution::{Execution, Outcome};
use cronclave_schedule::id::{ExecutionId, JobName};
use cronclave_scheduler::dispatch::timing::time_zone_of;
use cronclave_scheduler::state::State;
use cronclave_scheduler::state::command_result::{Applied, Reject};
use cronclave_scheduler::view::ExecutionView;
use schemars::JsonSchema;
use serde::Serialize;

use super::{survivors, waits};
use crate::api::cluster::nodes;
use crate::api::jobs::job_in_path::named;
use crate::api::jobs::single_job::after_write;
use crate::computing::compute;
use crate::error::{ApiError, refused, rejected};
use crate::query::{self, Params, invalid};
use crate::{ApiCall, with_total};

/// Maximum number of executions in one answer. `X-Total-Count` has the number of all.
const ROWS_MAX: usize = 1_000;

/// The fields by which executions can be sorted.
pub(crate) const SORTS: &[&str] = &["id", "due", "started_at", "finished_at", "attempt"];

/// `GET /v1/jobs/:job/executions`: the executions of a job, newest first by default.
pub(crate) async fn list(
    path: Result<Path<String>, PathRejection>,
    mut asked: ApiCall,
) -> Result<Response, ApiError> {
    let name = named(path)?;
    let select = part(&asked.params)?;
    asked.change(Some(&name)).await?;
    // Read first, so that the executions are at least as new as the reported index.
    let view = asked.look().await?;
    let mut page = asked.executions(ApiCall::deadline(), &name, select).await?;
    // Long outputs take time to write, so this does not run on a thread that handles the node's
    // messages.
    let work = compute(move || {
        waits::add_reasons(&view.state, &mut page.rows, asked.api.now());
        let views: Vec<_> =
            page.rows.iter().map(|execution| ExecutionView::from(&**execution)).collect();
        let total = usize::try_from(page.total).unwrap_or(usize::MAX);
        with_total(asked.answer_read(&views), total)
    });
    Ok(work.await.expect("a list is only ever read"))
}

/// `GET /v1/jobs/:job/executions/:execution`: an execution with its whole output.
pub(crate) async fn one(
    path: Result<Path<(String, String)>, PathRejection>,
    asked: ApiCall,
) -> Result<Response, ApiError> {
    let Path((job, execution)) = path.map_err(|error| ApiError::BadRequest(error.body_text()))?;
    let name = JobName::new(&job).map_err(|_| ApiError::NoJob(job))?;
    // An invalid id becomes the default id, which no execution has. So the answer is 404 as for any
    // unknown id.
    let id = execution.parse().unwrap_or_default();
    let page = asked.executions(ApiCall::deadline(), &name, Select::One(id)).await?;
    let missing = || ApiError::NoExecution { job: name.to_string(), execution: execution.clone() };
    let mut execution = page.rows.into_iter().next().ok_or_else(missing)?;
    if execution.outcome == Outcome::Lost
        || (execution.outcome.is_open() && execution.started_at.is_none())
    {
        waits::add_reasons(&asked.api.local_state().await, [&mut execution], asked.api.now());
    }
    Ok(asked.answer_read(&ExecutionView::from(&*execution)))
}

/// `DELETE /v1/jobs/:job/executions`: deletes the execution history of a job and resets its
/// counters. The status of the job stays, and running executions continue. Returns the job.
pub(crate) async fn forget(
    path: Result<Path<String>, PathRejection>,
    asked: ApiCall,
) -> Result<Response, ApiError> {
    let name = named(path)?;
    let until = ApiCall::deadline();
    let applied = asked.write(until, Write::ForgetRuns(name.clone())).await?;
    if applied == Applied::Repeated
        && let Ok(view) = asked.view(until).await
        && let Some(job) = view.state.job(&name)
    {
        return Ok(asked.answer(StatusCode::OK, &after_write(&asked, job).await));
    }
    let Applied::Put { job, .. } = applied else { return Err(refused(&name, &applied)) };
    Ok(asked.answer(StatusCode::OK, &after_write(&asked, &job).await))
}

/// `POST /v1/jobs/:job/executions/:execution/cancel`: stops an execution, or keeps it from
/// starting. The answer does not wait for its end.
pub(crate) async fn cancel(
    path: Result<Path<(String, String)>, PathRejection>,
    asked: ApiCall,
) -> Result<Response, ApiError> {
    let Path((job, execution)) = path.map_err(|error| ApiError::BadRequest(error.body_text()))?;
    let name = JobName::new(&job).map_err(|_| ApiError::NoJob(job))?;
    let id: ExecutionId = execution.parse().unwrap_or_default();
    let until = ApiCall::deadline();
    let view = asked.view(until).await?;
    let ended = || ApiError::Conflict(format!("execution {id} has already ended"));
    // The state also has the executions of deleted jobs and histories.
    let Some(execution) = view.state.cancellable(id).filter(|execution| execution.job == name)
    else {
        let page = asked.executions(until, &name, Select::One(id)).await?;
        return Err(match page.rows.is_empty() {
            true => ApiError::NoExecution { job: name.to_string(), execution },
            false => ended(),
        });
    };
    let (note, gives_up) = (asked.params.value("reason"), asked.params.flag("give_up"));
    if gives_up && view.state.survivors().all(|it| it.id != id) {
        return Err(survivors::none_of(&format!("execution {id}")));
    }
    let reason = match note {
        Some(reason) => format!("cancelled by a client: {reason}"),
        None => "cancelled by a client".to_owned(),
    };
    if let Applied::Rejected(reject) =
        asked.write(until, Write::Cancel { execution: id, reason }).await?
    {
        return Err(match reject == Reject::Ended {
            true => ended(),
            false => rejected(&name, reject),
        });
    }
    if gives_up {
        survivors::give_up(&asked, execution, note.unwrap_or_default()).await?;
    }
    let mut execution = Execution::clone(execution);
    execution.course.cancelled = Some(String::new());
    Ok(asked.answer(StatusCode::ACCEPTED, &ExecutionView::from(&execution)))
}

/// An execution that has not ended.
#[derive(JsonSchema, Serialize)]
pub(crate) struct ActiveExecution<'a> {
    #[serde(flatten)]
    execution: ExecutionView<'a>,
    /// Time zone of the job, or else of the cluster.
    timezone: String,
}

/// Returns the name of the time zone of a job; for a deleted job, that of the cluster.
pub(crate) fn zone_name(state: &State, job: &JobName) -> String {
    let zone = state.job(job).map(|job| time_zone_of(state, &job.spec));
    zone.unwrap_or_else(|| state.default_zone()).name().to_owned()
}

/// `GET /v1/busy`: the running executions of the whole cluster, longest first. `?waiting` adds
/// those that have not started, oldest first.
pub(crate) async fn busy(mut asked: ApiCall) -> Result<Response, ApiError> {
    asked.change(None).await?;
    let begun = Instant::now();
    let view = asked.view(ApiCall::deadline()).await?;
    // Dkron measures the list of running executions under this name.
    DKRON.time("agent_run", begun.elapsed());
    let (has_waiting, node) = (asked.params.flag("waiting"), asked.params.value("node"));
    let rows =
        view.state.live().filter(|execution| has_waiting || execution.outcome == Outcome::Running);
    let rows =
        rows.filter(|execution| node.is_none_or(|node| nodes::is_on(&view.state, execution, node)));
    let mut rows: Vec<Arc<Execution>> = rows.cloned().collect();
    let work = compute(move || {
        rows.sort_by_key(|execution| {
            (execution.outcome != Outcome::Running, execution.started_at, execution.id)
        });
        waits::add_reasons(&view.state, &mut rows, asked.api.now());
        let views = Vec::from_iter(rows.iter().map(|execution| ActiveExecution {
            execution: ExecutionView::from(&**execution),
            timezone: zone_name(&view.state, &execution.job),
        }));
        with_total(asked.answer_read(&views), views.len())
    });
    Ok(work.await.expect("a list is only ever read"))
}

/// Reads which executions `GET /v1/jobs/:job/executions` returns.
fn part(params: &Params) -> Result<Select, ApiError> {
    let (skip, limit) = params.page()?.window(ROWS_MAX);
    if params.choice("steps")? == Some(false) {
        if params.value("_sort").or(params.value("_order")).is_some() {
            let text = "a list with steps=false is sorted newest first: remove _sort and _order";
            return Err(ApiError::BadRequest(text.to_owned()));
        }
        return Ok(Select::WithoutSteps { skip: skip as u64, limit: limit as u64 });
    }
    let output_len_max = params.number("output_size_limit")?;
    Ok(Select::Part {
        sort: params.value("_sort").map_or(Ok(Sort::Id), sort)?,
        order: match params.order(query::Order::Descending)? {
            query::Order::Ascending => Order::Ascending,
            query::Order::Descending => Order::Descending,
        },
        skip: skip as u64,
        limit: limit as u64,
        output_len_max: output_len_max.map_or(u64::MAX, |len_max| len_max as u64),
    })
}

fn sort(text: &str) -> Result<Sort, ApiError> {
    match text {
        "id" => Ok(Sort::Id),
        "due" => Ok(Sort::Due),
        "started_at" => Ok(Sort::StartedAt),
        "finished_at" => Ok(Sort::FinishedAt),
        "attempt" => Ok(Sort::Attempt),
        _ => Err(invalid("_sort", text, "id, due, started_at, finished_at or attempt")),
    }
}
