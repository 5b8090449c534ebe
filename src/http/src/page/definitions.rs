//! Calls for the scripts that edit jobs and settings. They change nothing.

use axum::body::Body;
use axum::http::StatusCode;
use axum::response::Response;
use cronclave_formats::job_definition::bare;
use cronclave_formats::{job_merge, job_source};
use cronclave_jobs::model::job::Job;
use cronclave_schedule::id::JobName;
use cronclave_scheduler::view::JobView;
use serde::Deserialize;
use serde_json::{Value, json};

use super::aside;
use crate::ApiCall;
use crate::api::access::selection;
use crate::api::access::tokens::{all_checked, read};
use crate::api::jobs::matching::Selector;
use crate::error::ApiError;

/// Maximum number of jobs in one bulk edit, so that they fit into the body of one call.
const JOBS_MAX: usize = 1_000;

/// Returns the definition of a job with its revision.
pub(super) fn of(job: &Job) -> Value {
    let shown = serde_json::to_value(JobView::from(job)).unwrap_or_default();
    json!({ "job": bare(shown), "revision": job.revision })
}

/// `POST /editor/jobs`: returns the definitions of those jobs in a list of names that exist.
pub(super) async fn list(asked: ApiCall, body: Body) -> Result<Response, ApiError> {
    let names: Vec<String> = read(&asked, body).await?;
    if names.len() > JOBS_MAX {
        let count = names.len();
        let text = format!("{count} jobs are selected: edit at most {JOBS_MAX} at a time");
        return Err(ApiError::BadRequest(text));
    }
    let view = asked.view(ApiCall::deadline()).await?;
    let jobs = names.iter().filter_map(|name| view.state.job(&JobName::new(name).ok()?));
    Ok(asked.answer(StatusCode::OK, &jobs.map(|job| of(job)).collect::<Vec<_>>()))
}

/// `POST /editor/convert`: returns a definition, which may be incomplete, as JSON and as YAML.
pub(super) async fn convert(asked: ApiCall, body: Body) -> Result<Response, ApiError> {
    let (body, warnings) = asked.payload_and_warnings(body).await?;
    let job: Value = selection::parse(&body)?;
    if !job.is_object() {
        let text = "expected one job, with lines such as name: backup";
        return Err(ApiError::BadRequest(text.to_owned()));
    }
    let (text, job) = (job_source::generated(&job), job_source::without_defaults(&job));
    Ok(asked.answer(StatusCode::OK, &json!({ "yaml": text, "job": job, "warnings": warnings })))
}

/// The text of a job when the editor was opened, and with the changes of the user.
#[derive(Deserialize)]
struct Edited {
    name: String,
    base: String,
    yaml: String,
}

/// `POST /editor/merge`: merges an edit with the job as it is saved now, which is under `saved`.
/// The answer is `null` if the job does not exist.
pub(super) async fn merge(asked: ApiCall, body: Body) -> Result<Response, ApiError> {
    let Edited { name, base, yaml } = read(&asked, body).await?;
    let lengths = job_source::check_len(&yaml).and_then(|()| job_source::check_len(&base));
    lengths.map_err(ApiError::BadRequest)?;
    let view = asked.view(ApiCall::deadline()).await?;
    let Some(job) = JobName::new(&name).ok().and_then(|name| view.state.job(&name)) else {
        return Ok(asked.answer(StatusCode::OK, &Value::Null));
    };
    let (mut saved, source) = (of(job), asked.source_of(&view.state, &job.spec).await);
    let answer = aside(move || {
        let theirs = source.clone().unwrap_or_else(|| job_source::generated(&saved["job"]));
        let merged = job_merge::merge(&base, &theirs, &yaml);
        saved["source"] = source.into();
        json!({ "saved": saved, "has_conflict": job_merge::has_conflict(&merged), "yaml": merged })
    });
    Ok(asked.answer(StatusCode::OK, &answer.await))
}

/// A definition, and the text of an earlier one.
#[derive(Deserialize)]
struct Changed {
    job: Value,
    #[serde(default)]
    yaml: String,
}

/// `POST /editor/rewrite`: returns a definition as YAML, with the comments of an earlier text.
pub(super) async fn rewrite(asked: ApiCall, body: Body) -> Result<Response, ApiError> {
    let Changed { job, yaml } = read(&asked, body).await?;
    let text = aside(move || job_source::rewritten(&yaml, &job)).await;
    Ok(asked.answer(StatusCode::OK, &json!({ "yaml": text })))
}

/// The fields of a form that select jobs.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Typed {
    name: String,
    jobs: Vec<String>,
    labels: Vec<String>,
}

/// `POST /editor/matches`: counts the jobs that a setting would select, and suggests labels. The
/// answer is `null` if the state cannot be read.
pub(super) async fn matches(asked: ApiCall, body: Body) -> Result<Response, ApiError> {
    let Typed { name, jobs, labels } = read(&asked, body).await?;
    let (jobs, labels) = (all_checked("jobs", jobs)?, all_checked("labels", labels)?);
    let matches = asked.matches(Selector { name, jobs, labels, has_steps: false }).await;
    Ok(asked.answer(StatusCode::OK, &matches))
}
