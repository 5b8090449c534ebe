//! Calls for single jobs: save, read, enable, disable and delete.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Instant;

use axum::body::Body;
use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use cronclave_core::node::request::{Consistency, MemberStatus, RequestError, RunOptions, Write};
use cronclave_formats::job_warnings;
use cronclave_handle::dkron_metrics::DKRON;
use cronclave_jobs::executors::plugins::Plugins;
use cronclave_jobs::executors::{Executor, Named};
use cronclave_jobs::model::access::Rank;
use cronclave_jobs::model::job::{Job, JobSpec};
use cronclave_jobs::model::json::{SpecError, WrittenJob};
use cronclave_jobs::model::placement::Demand;
use cronclave_jobs::model::{json, valid};
use cronclave_net::url::escape;
use cronclave_schedule::Schedule;
use cronclave_schedule::id::JobName;
use cronclave_scheduler::state::State;
use cronclave_scheduler::state::command_result::{Applied, Reject};
use cronclave_scheduler::state::workflows::ParentError;
use cronclave_scheduler::view::JobView;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;

use super::job_in_path::{find, named};
use super::older_nodes;
use crate::api::access::teams;
use crate::api::cluster::audit::written;
use crate::api::cluster::failure_pauses;
use crate::api::cluster::members::{check_zones, fetch_members, fetch_plugins};
use crate::api::runs::manual_runs;
use crate::error::{ApiError, refused, rejected};
use crate::{ApiCall, X_WARNING};

/// `POST` and `PATCH /v1/jobs`: creates or replaces the job in the body.
pub(crate) async fn create(
    method: Method,
    asked: ApiCall,
    body: Body,
) -> Result<Response, ApiError> {
    save(&method, asked, body, None).await
}

/// `PUT` and `PATCH /v1/jobs/:job`: creates or replaces the job of this name.
pub(crate) async fn replace(
    path: Result<Path<String>, PathRejection>,
    method: Method,
    asked: ApiCall,
    body: Body,
) -> Result<Response, ApiError> {
    let Path(text) = path.map_err(|error| ApiError::BadRequest(error.body_text()))?;
    let name = JobName::new(&text).map_err(|error| ApiError::Job(error.to_string()))?;
    save(&method, asked, body, Some(&name)).await
}

/// Saves the job in `body`. `named` is the name in the path.
async fn save(
    method: &Method,
    asked: ApiCall,
    body: Body,
    named: Option<&JobName>,
) -> Result<Response, ApiError> {
    let (body, of_text) = asked.payload_and_warnings(body).await?;
    let until = ApiCall::deadline();
    let (spec, as_written, mut warnings) = parse(&body, named)?;
    warnings.extend(of_text);
    warnings.extend(about_short_form(&asked, &spec, &as_written).await.unwrap_or_default());
    if method == Method::PATCH
        && let Some(stored) = asked.view(until).await?.state.job(&spec.name)
    {
        let body = serde_json::from_slice(&body).unwrap_or_default();
        warnings.extend(job_warnings::of_patch(&written(&stored.spec), &body));
    }
    put(asked, until, spec, warnings).await
}

/// `GET /v1/jobs/:job`: a single job.
pub(crate) async fn one(
    path: Result<Path<String>, PathRejection>,
    mut asked: ApiCall,
) -> Result<Response, ApiError> {
    let name = named(path)?;
    asked.change(Some(&name)).await?;
    let begun = Instant::now();
    let view = asked.view(ApiCall::deadline()).await?;
    DKRON.time("get_job", begun.elapsed());
    let job = find(&view.state, &name)?;
    Ok(asked.answer_read(&JobView::at(job, &view.state, asked.begun)))
}

/// `DELETE /v1/jobs/:job`: deletes a job and returns it.
pub(crate) async fn delete(
    path: Result<Path<String>, PathRejection>,
    asked: ApiCall,
) -> Result<Response, ApiError> {
    let name = named(path)?;
    let until = ApiCall::deadline();
    let write = match asked.params.flag("cascade") {
        true => Write::DeleteTree(name.clone()),
        false => Write::DeleteJob(name.clone()),
    };
    let applied = asked.write(until, write).await?;
    if let Applied::Rejected(Reject::HasChildren) = applied {
        let view = asked.view(until).await?;
        // The children of others do not keep the job from being deleted.
        let rank = |child: &JobName| asked.caller.role.rank_for(&view.state.job(child)?.spec);
        let children = view.state.children_of(&name).filter(|it| rank(it) >= Some(Rank::Editor));
        let children: Vec<&str> = children.map(JobName::as_str).collect();
        let text = format!(
            "other jobs run after this one: {}; to delete them as well, add ?cascade",
            children.join(", ")
        );
        return Err(ApiError::Conflict(text));
    }
    if let Applied::Repeated = applied {
        let gone = Gone { id: name.as_str(), name: name.as_str() };
        return Ok(asked.answer(StatusCode::OK, &gone));
    }
    let Applied::Deleted(job) = applied else { return Err(refused(&name, &applied)) };
    Ok(asked.answer(StatusCode::OK, &JobView::from(&*job)))
}

/// `POST /v1/jobs/:job/toggle`: disables or enables a job and returns it.
pub(crate) async fn toggle(
    path: Result<Path<String>, PathRejection>,
    asked: ApiCall,
) -> Result<Response, ApiError> {
    let name = named(path)?;
    let until = ApiCall::deadline();
    let applied = asked.write(until, Write::ToggleJob(name.clone())).await?;
    let Applied::Toggled(job) = applied else { return Err(refused(&name, &applied)) };
    Ok(asked.answer(StatusCode::OK, &after_write(&asked, &job).await))
}

/// Returns a job that a call has changed, with its pause. The job is saved, so this cannot fail.
pub(crate) async fn after_write<'a>(asked: &ApiCall, job: &'a Job) -> JobView<'a> {
    let (state, mut view) = (asked.api.local_state().await, JobView::from(job));
    view.next = JobView::next_of(job, &state, asked.begun);
    view.paused = state.pauses().of(&job.spec).is_some();
    view
}

/// The answer to a repeated deletion, when the job is no longer known.
#[derive(Serialize)]
struct Gone<'a> {
    id: &'a str,
    name: &'a str,
}

/// Parses the job in `body`. Returns it also as it is written, with warnings for the client. If the
/// path has a name, the body must have the same name or none.
pub(crate) fn parse(
    body: &[u8],
    named: Option<&JobName>,
) -> Result<(JobSpec, WrittenJob, Vec<String>), ApiError> {
    let check = |spec: &JobSpec| check(spec, named);
    let read = match named {
        Some(name) => json::parse_written_job(&with_name(body, name), &Plugins::Any, &check),
        None => json::parse_written_job(body, &Plugins::Any, &check),
    };
    let (spec, as_written) = read.map_err(|error| match error {
        SpecError::Payload(text) => ApiError::Payload(text),
        SpecError::Invalid(text) => ApiError::Job(text),
    })?;
    let mut warnings = job_warnings::of_parsed(&spec, &as_written);
    if spec.starts_at.or(spec.expires_at).is_some() {
        warnings.extend(json::time_warnings(&serde_json::from_slice(body).unwrap_or_default()));
    }
    Ok((spec, as_written, warnings))
}

/// Keeps a job confined unless its entry says otherwise. The cluster sets that option, so the
/// files of a restricted role lack it, also when somebody else applies them.
pub(crate) fn keep_confined(state: &State, spec: &mut JobSpec, entry: &Value) {
    let was_confined = state.job(&spec.name).is_some_and(|job| job.spec.rules().confined);
    if was_confined && !sets_confined(entry) {
        *spec = spec.confined();
    }
}

/// Returns whether the entry of a job has a value for `confined`.
pub(crate) fn sets_confined(entry: &Value) -> bool {
    let mut fields = entry.as_object().into_iter().flatten();
    fields.any(|(key, it)| key.eq_ignore_ascii_case("confined") && !it.is_null())
}

/// Adds the name to a `body` without one. A body that is not an object is returned unchanged.
fn with_name<'a>(body: &'a [u8], name: &JobName) -> Cow<'a, [u8]> {
    let first = serde_json::Deserializer::from_slice(body).into_iter::<Value>().next();
    let Some(Ok(Value::Object(mut fields))) = first else { return Cow::Borrowed(body) };
    let has_name = |(key, value): (&String, &Value)| {
        key.to_lowercase() == "name" && !value.is_null() && value != ""
    };
    if fields.iter().any(has_name) {
        return Cow::Borrowed(body);
    }
    fields.insert("name".to_owned(), Value::from(name.as_str()));
    Cow::Owned(Value::Object(fields).to_string().into_bytes())
}

/// Checks what the parser cannot check, so that no invalid job reaches the leader's log.
fn check(spec: &JobSpec, named: Option<&JobName>) -> Result<(), String> {
    if let Some(name) = named.filter(|name| **name != spec.name) {
        let (path, body) = (name.as_str(), spec.name.as_str());
        return Err(format!("the path has the job {path:?}, but the body has {body:?}"));
    }
    match valid::check_new(spec) {
        // The cluster may know a time zone that this program does not: `put` asks it.
        Err(_) if valid::check_new_without_zones(spec).is_ok() => Ok(()),
        result => result,
    }
}

/// The saved job, with warnings.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "StoredJob")]
pub(crate) struct Stored<'a> {
    #[serde(flatten)]
    job: JobView<'a>,
    /// Problems that did not keep the job from being saved, such as unknown fields.
    #[serde(skip_serializing_if = "<[String]>::is_empty")]
    warnings: &'a [String],
}

/// Saves `spec`, runs the job if the call asks for it, and returns the saved job.
pub(crate) async fn put(
    asked: ApiCall,
    until: tokio::time::Instant,
    spec: JobSpec,
    mut warnings: Vec<String>,
) -> Result<Response, ApiError> {
    let has_plugin = Executor::of(&spec.executor) == Executor::Plugin
        || spec.rules().processors.iter().any(Named::is_plugin);
    if has_plugin {
        valid::check_with_plugins(&spec, &fetch_plugins(&asked).await?).map_err(ApiError::Job)?;
    }
    if !spec.timezone.is_empty() || spec.schedule.contains("TZ=") {
        let known = check_zones(&asked, |zones| valid::check_schedule_in(&spec, zones)).await;
        known.map_err(ApiError::Job)?;
    }
    if spec.kill_grace().is_some() {
        let members = fetch_members(&asked, until).await?;
        let present = members.iter().filter(|member| member.status != MemberStatus::Left);
        let present = present.filter(|member| member.audience.takes(&spec.name));
        warnings.extend(older_nodes::warning(&spec, present.map(|it| (&it.name, &it.tags))));
    }
    let name = spec.name.clone();
    let spec = Arc::new(spec);
    let applied = asked.write(until, Write::PutJob(Arc::clone(&spec))).await?;
    if let Applied::Rejected(reject) = applied {
        let state = match asked.caller.role.is_of_teams() {
            true => asked.own_state(Consistency::Linearizable).await?,
            false => asked.view(until).await?.state.clone(),
        };
        if reject == Reject::Circle
            && let Some(way) = state.seen_by(&asked.caller.role).call_cycle(&spec)
        {
            return Err(ApiError::Conflict(way));
        }
        return Err(unrelated(&state, &spec, reject));
    }
    let job = if let Applied::Put { job, .. } = &applied {
        warnings.extend(never_due(job));
        warnings.extend(about_teams(&asked, &spec).await.unwrap_or_default());
        warnings.extend(about_placement(&asked, &spec).await.unwrap_or_default());
        // The job is saved, so a failed read must not fail the call.
        if spec.rules().parents.len() > 1
            && let Ok(view) = asked.view(until).await
        {
            warnings.extend(view.state.too_many_first_jobs(&spec));
        }
        // Saves are frequent, so only a next time that looks outdated is worth a read.
        match job.next.is_some_and(|next| next <= asked.begun) {
            true => after_write(&asked, job).await,
            false => JobView::from(&**job),
        }
    } else if applied == Applied::Repeated {
        warnings.push("the job was saved, and another call has changed or deleted it since".into());
        JobView::of_spec(&spec)
    } else {
        return Err(refused(&name, &applied));
    };
    if asked.params.flag("runoncreate") {
        match manual_runs::claim(&asked, until, &name, RunOptions::default()).await {
            Ok(_) => {}
            // The cluster works, but the job cannot run. For example, no node matches its tags.
            Err(ApiError::Node(RequestError::Invalid(text))) => {
                warnings.push(format!("the job was saved, but did not run: {text}"));
            }
            Err(error) => return Err(ApiError::StoredNotRun(Box::new(error))),
        }
    }
    let stored = Stored { job, warnings: &warnings };
    let mut answer = asked.answer(StatusCode::CREATED, &stored);
    for warning in &warnings {
        tracing::warn!(job = name.as_str(), "{warning}");
        // A header can contain only ASCII characters.
        if let Ok(value) = HeaderValue::from_str(&warning.escape_default().to_string()) {
            answer.headers_mut().append(X_WARNING, value);
        }
    }
    let location = format!("/v1/jobs/{}", escape(name.as_str()));
    Ok(([(header::LOCATION, location)], answer).into_response())
}

/// Returns the warnings about the nodes of a job in the short form. Clients with Dkron's format
/// know that a job runs on all nodes, and are spared the read.
async fn about_short_form(
    asked: &ApiCall,
    spec: &JobSpec,
    job: &WrittenJob,
) -> Option<Vec<String>> {
    if !spec.is_workflow() && !job.is_short() {
        return None;
    }
    let state = asked.whole_state(Consistency::Stale).await.ok()?;
    let count = |task: &JobSpec| Some(state.nodes_for(task).count());
    Some(job_warnings::of_nodes(spec, job, count))
}

/// Returns the warnings about the teams and the nodes of a saved job. A cluster without teams is
/// spared the reads.
async fn about_teams(asked: &ApiCall, spec: &JobSpec) -> Result<Vec<String>, ApiError> {
    if spec.rules().shared_with.is_empty() && !asked.api.config.auth.knows_teams() {
        return Ok(Vec::new());
    }
    let state = asked.whole_state(Consistency::Stale).await?;
    let mut warnings = teams::unknown_teams(spec, state.teams(), &asked.caller.role);
    let members = teams::members(asked).await?;
    let nodes = members.iter().map(|member| &member.audience);
    warnings.extend(teams::without_node(&spec.name, state.teams(), nodes));
    Ok(warnings)
}

/// Returns the warnings about the slots, nodes, lease, pause and linked jobs of a saved job. A job
/// without these options is spared the read.
async fn about_placement(asked: &ApiCall, spec: &JobSpec) -> Result<Vec<String>, ApiError> {
    let rules = spec.rules();
    let has_numbers = rules.slots.or(rules.pause_after_failures).is_some();
    let has_links = rules.depends_on_past || rules.steps.links().next().is_some();
    // It may inherit one, which matters most if it changes its account.
    let has_lease = rules.lease.is_some()
        || spec.tasks().any(|(_, task)| Demand::of(&task).account_change().is_some());
    if !has_numbers && !has_links && !has_lease && !rules.sticky && rules.prefer.is_empty() {
        return Ok(Vec::new());
    }
    let state = asked.whole_state(Consistency::Stale).await?;
    let mut warnings = if spec.disabled { Vec::new() } else { state.placement_warnings(spec) };
    warnings.extend(failure_pauses::notice(&state, &spec.name));
    if has_links {
        warnings.extend(state.link_warnings(spec));
    }
    Ok(warnings)
}

/// Returns why a job was rejected: because of a missing parent job or calendar, or of a circular
/// dependency.
fn unrelated(state: &State, spec: &JobSpec, reject: Reject) -> ApiError {
    if matches!(reject, Reject::Denied(_) | Reject::QuotaOfJobs(_)) {
        return rejected(&spec.name, reject);
    }
    if let Err(error) = state.check_parents(spec) {
        return match error {
            ParentError::NotFound(_) => ApiError::NotFound(error.to_string()),
            ParentError::Circle(_) => ApiError::Conflict(error.to_string()),
        };
    }
    let missing = spec.rules().calendars.iter().find(|name| state.calendar(name).is_none());
    match missing {
        Some(name) => ApiError::NotFound(format!("calendar {name:?} does not exist")),
        None => rejected(&spec.name, reject),
    }
}

/// Returns a warning if an enabled job has a schedule without a future time.
pub(crate) fn never_due(job: &Job) -> Option<String> {
    let schedule = job.spec.schedule.trim();
    let is_meant =
        || Schedule::parse_form(schedule, &job.spec.name).is_ok_and(|it| !it.is_manual());
    let is_never = job.next.is_none() && !job.spec.disabled && !job.spec.is_child() && is_meant();
    is_never.then(|| format!("schedule {schedule:?} is never due: the job runs only manually"))
}
