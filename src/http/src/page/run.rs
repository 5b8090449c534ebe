//! The page of an execution: its output, its duration against the usual one, and the other attempts
//! and nodes of the same run.

use std::sync::Arc;

use askama::Template;
use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use axum::response::{IntoResponse, Response};
use cronclave_core::node::request::{Consistency, Reply, Request};
use cronclave_jobs::history::query::Select;
use cronclave_jobs::model::execution::Execution;
use cronclave_jobs::model::exit_status;
use cronclave_jobs::model::run_values::Datum;
use cronclave_schedule::id::{ExecutionId, JobName};

use super::formatting::{Duration, Moment, Run, assignments, run_link};
use super::history::{self, Usual};
use super::reason::Caller;
use super::{Frame, Look, page, workflow_run};
use crate::error::ApiError;
use crate::{ApiCall, mismatch};

/// Number of executions of the job that are searched for others of the same run.
const LOOK_MAX: u64 = 1_000;

/// Number of bytes at the end of the output that are in the page. A script loads all of it.
const INLINE_LEN_MAX: usize = 12_000;

/// Maximum number of attempts that are listed.
const ATTEMPTS_MAX: usize = 100;

#[derive(Template)]
#[template(path = "run.html")]
struct Shown {
    frame: Frame,
    run: Run,
    ended: Option<Moment>,
    output: String,
    is_cut: bool,
    is_shortened: bool,
    others: Vec<Run>,
    before: Option<Run>,
    after: Option<Run>,
    gauge: Option<Gauge>,
    /// The executor settings that only this run had.
    settings: Vec<(String, String)>,
    caller: Option<Caller>,
    params: Vec<String>,
    results: Vec<String>,
    step: Option<OfStep>,
}

/// The place of an execution in a run with steps.
struct OfStep {
    name: String,
    run: ExecutionId,
    run_link: String,
    round: u32,
    /// The whole element of `for_each`.
    item: Option<String>,
}

/// A duration against the usual range. Positions are percentages of the width.
struct Gauge {
    usual: Usual,
    low: u128,
    width: u128,
    own: u128,
}

impl Gauge {
    fn new((usual, own): (Usual, Duration)) -> Self {
        let whole = Duration(usual.high.0.max(own.0).mul_f64(1.15));
        let (low, high) = (usual.low.percent_of(whole), usual.high.percent_of(whole));
        Self { usual, low, width: (high - low).max(1), own: own.percent_of(whole) }
    }
}

/// Returns output for readers without scripts: no escape codes, and the last state of each
/// line that was rewritten.
fn plain(output: &str) -> String {
    let text = anstream::adapter::strip_str(output).to_string();
    let lines = text.split('\n').map(|line| line.rsplit('\r').find(|state| !state.is_empty()));
    lines.map(Option::unwrap_or_default).collect::<Vec<_>>().join("\n")
}

/// Returns the state, and the execution that the path names. The state is read first.
pub(super) async fn find(
    path: Result<Path<(String, String)>, PathRejection>,
    asked: &ApiCall,
) -> Result<(Look, Arc<Execution>), ApiError> {
    let Path((job, execution)) = path.map_err(|error| ApiError::BadRequest(error.body_text()))?;
    let name = JobName::new(&job).map_err(|_| ApiError::NoJob(job.clone()))?;
    let id: ExecutionId = execution.parse().unwrap_or_default();
    let look = Look::at(asked).await?;
    let row = match look.view.state.live_execution(id).filter(|row| row.job == name) {
        Some(row) => row.clone(),
        None => {
            let (job, consistency) = (name.clone(), Consistency::Stale);
            let request = Request::Executions { job, select: Select::One(id), consistency };
            let reply = asked.ask(ApiCall::deadline(), request).await?;
            let Reply::Executions(page) = reply else { return Err(mismatch(&reply)) };
            let missing = || ApiError::NoExecution { job: name.to_string(), execution };
            page.rows.first().cloned().ok_or_else(missing)?
        }
    };
    Ok((look, row))
}

pub(super) async fn show(
    path: Result<Path<(String, String)>, PathRejection>,
    asked: ApiCall,
) -> Result<Response, ApiError> {
    let (look, execution) = find(path, &asked).await?;
    let (name, id) = (execution.job.clone(), execution.id);
    // A run that has not begun has no steps yet.
    let is_of_workflow = look.view.state.job(&name).is_some_and(|job| job.spec.is_workflow());
    let is_run = is_of_workflow && execution.node.is_none() && execution.course.step.is_none();
    if is_run || execution.course.workflow.is_some() {
        return workflow_run::show(asked, look, execution).await;
    }
    let output = exit_status::strip(&execution.output, execution.exit_code);
    if asked.params.flag("output") {
        let headers = [("x-cronclave-truncated", execution.output_truncated.to_string())];
        return Ok((headers, output.to_owned()).into_response());
    }
    let output = plain(output);
    let start = output.ceil_char_boundary(output.len().saturating_sub(INLINE_LEN_MAX));
    let all = match &execution.course.step {
        Some(step) => {
            let rows = history::steps(&asked, &name, step.run).await.rows.into_iter().rev();
            rows.filter(|other| other.group == execution.group).collect()
        }
        None => history::newest(&asked, &name, LOOK_MAX).await,
    };
    let others = all.iter().rev().filter(|other| other.group == execution.group).take(ATTEMPTS_MAX);
    let (runs, run) = (history::runs(&all), look.run(&execution));
    let usual =
        Usual::of(all.iter().filter(|other| other.id != id && execution.course.step.is_none()));
    let whole = |values| assignments(values, usize::MAX);
    let settings = execution.course.with.iter().flat_map(|with| with.iter());
    let caller = Caller::of(&asked, &look.view.state, &execution).await;
    page(&Shown {
        caller,
        frame: look.frame("jobs", &format!("{name}, run {id}"), run_link(&name, id)),
        gauge: usual.zip(run.lasted).map(Gauge::new),
        run,
        ended: execution.finished_at.map(Moment),
        output: output[start..].to_owned(),
        is_cut: execution.output_truncated,
        is_shortened: start > 0,
        others: others.map(|other| look.run(other)).collect(),
        before: runs.iter().rfind(|it| it.group < execution.group).map(|it| look.run(it)),
        after: runs.iter().find(|it| it.group > execution.group).map(|it| look.run(it)),
        settings: settings.map(|(key, value)| (key.to_owned(), value.to_owned())).collect(),
        params: execution.course.request.as_ref().map(|it| whole(&it.params)).unwrap_or_default(),
        results: execution.course.results.as_deref().map(whole).unwrap_or_default(),
        step: execution.course.step.as_ref().map(|step| OfStep {
            name: step.name.clone(),
            run: step.run,
            run_link: run_link(&name, step.run),
            round: step.round,
            item: step.item.as_ref().map(Datum::text),
        }),
    })
}
