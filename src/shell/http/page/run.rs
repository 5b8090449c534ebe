//! The page of an execution: its live output, and the other attempts and nodes of the same run.

use askama::Template;
use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use axum::response::Response;

use super::formatting::{Moment, Run, link, now};
use super::{Frame, Look, newest, page};
use crate::history::query::Select;
use crate::id::{ExecutionId, JobName};
use crate::jobs::exit_status;
use crate::node::request::{Consistency, Reply, Request};
use crate::shell::http::error::ApiError;
use crate::shell::http::{Asked, Backend, mismatch};

/// Number of executions of the job that are searched for others of the same run.
const LOOK_MAX: u64 = 1_000;

#[derive(Template)]
#[template(path = "run.html")]
struct Shown {
    frame: Frame,
    run: Run,
    started: Option<Moment>,
    ended: Option<Moment>,
    output: String,
    is_cut: bool,
    others: Vec<Run>,
}

pub(super) async fn show<B: Backend>(
    path: Result<Path<(String, String)>, PathRejection>,
    asked: Asked<B>,
) -> Result<Response, ApiError> {
    let Path((job, execution)) = path.map_err(|error| ApiError::BadRequest(error.body_text()))?;
    let name = JobName::new(&job).map_err(|_| ApiError::NoJob(job.clone()))?;
    let id: ExecutionId = execution.parse().unwrap_or_default();
    let look = Look::at(&asked).await?;
    let row = match look.view.state.open_execution(id).filter(|row| row.job == name) {
        Some(row) => row.clone(),
        None => {
            let (job, consistency) = (name.clone(), Consistency::Stale);
            let request = Request::Executions { job, select: Select::One(id), consistency };
            let reply = asked.ask(Asked::<B>::deadline(), request).await?;
            let Reply::Executions(page) = reply else { return Err(mismatch(&reply)) };
            let missing = || ApiError::NoExecution { job: name.to_string(), execution };
            page.rows.first().cloned().ok_or_else(missing)?
        }
    };
    let now = now();
    let all = newest(&asked, &name, LOOK_MAX).await;
    let mut others: Vec<Run> = all
        .iter()
        .filter(|other| other.group == row.group)
        .map(|other| Run::new(other, now))
        .collect();
    others.reverse();
    page(&Shown {
        frame: look.frame(
            "jobs",
            &format!("{name}, run {id}"),
            format!("{}/runs/{id}", link(&name)),
        ),
        run: Run::new(&row, now),
        started: row.started_at.map(Moment),
        ended: row.finished_at.map(Moment),
        output: exit_status::strip(&row.output, row.exit_code).to_owned(),
        is_cut: row.output_truncated,
        others,
    })
}
