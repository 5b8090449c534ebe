//! Calls for schedules: why a job ran or did not run, and which runs are next.

use std::time::Duration;

use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use axum::response::Response;
use cronclave_base::time::Wall;
use cronclave_core::node::request::MemberStatus;
use cronclave_jobs::history::query::{Order, Select, Sort};
use cronclave_schedule::id::JobName;
use cronclave_schedule::{Schedule, Upcoming, Zone};
use cronclave_scheduler::planning::{explain, forecast};
use cronclave_scheduler::view::{ExecutionView, JobView};
use schemars::JsonSchema;
use serde::Serialize;

use super::job_in_path::{find, named};
use crate::ApiCall;
use crate::api::cluster::members::fetch_members;
use crate::computing::compute;
use crate::error::ApiError;

/// Maximum number of scheduled times in a forecast.
const DUE_MAX: usize = 10_000;

/// Default number of scheduled times in a forecast.
const DUE_DEFAULT: usize = 1_000;

/// Default length of a forecast.
const FORECAST: Duration = Duration::from_secs(86_400);

/// Maximum number of executions of a job that are searched for a scheduled time.
const ROWS_MAX: u64 = 100_000;

/// Number of future times that are returned for a schedule.
const NEXT_COUNT: usize = 10;

/// Parses a time parameter. Without an offset it is in UTC.
fn time(asked: &ApiCall, key: &str) -> Result<Option<Wall>, ApiError> {
    asked.params.time(key, asked.begun, &Zone::UTC)
}

/// Why a job ran or did not run at a certain time.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "Explanation")]
pub(crate) struct ExplainView<'a> {
    /// Name of the job.
    job: &'a str,
    /// The explained time.
    at: String,
    /// Whether the job was or is scheduled for this time.
    due: bool,
    /// The explanation.
    answer: String,
    /// The next scheduled time after this and after now.
    next: Option<String>,
    /// Executions for this scheduled time.
    executions: Vec<ExecutionView<'a>>,
    /// Sentences about the active executions of the job, and about the last one that has ended.
    activity: Vec<String>,
    /// Other jobs with steps that run this one or wait for it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    used_by: Vec<&'a str>,
}

/// `GET /v1/jobs/:job/explain?at=`: explains why the job ran or did not run at a time. The default
/// is the scheduled time for which the job is waiting, or else the next one.
pub(crate) async fn explain(
    path: Result<Path<String>, PathRejection>,
    asked: ApiCall,
) -> Result<Response, ApiError> {
    let asked = asked.by_cluster_clock().await;
    let name = named(path)?;
    let at = time(&asked, "at")?;
    let until = ApiCall::deadline();
    let select = Select::Part {
        sort: Sort::Due,
        order: Order::Descending,
        skip: 0,
        limit: ROWS_MAX,
        output_len_max: 0,
    };
    let mut page = asked.executions(until, &name, select).await?;
    // The record of a run has the outcome of a workflow, and its steps have the same time.
    if page.rows.iter().any(|execution| execution.course.step.is_some()) {
        let select = Select::WithoutSteps { skip: 0, limit: ROWS_MAX };
        page = asked.executions(until, &name, select).await?;
    }
    let view = asked.view(until).await?;
    let now = asked.begun;
    let job = find(&view.state, &name)?;
    let waits = job.late.spans.last().map(|span| span.last);
    let at = at.or(waits).or_else(|| JobView::next_of(job, &view.state, now)).unwrap_or(now);
    let mut explained = explain::explain(&view.state, job, &page.rows, at, now);
    crate::api::runs::waits::add_reasons(&view.state, &mut explained.rows, now);
    let next = explain::next_after(&view.state, job, now.max(at)).filter(|_| !job.spec.disabled);
    let members = fetch_members(&asked, until).await?.into_iter();
    let silent = members.filter(|member| member.status == MemberStatus::Failed);
    let silent: Vec<_> = silent.map(|member| member.name).collect();
    let users = view.state.jobs_linking(&name).filter(|it| it.name != name);
    Ok(asked.answer_read(&ExplainView {
        used_by: users.map(|it| it.name.as_str()).collect(),
        activity: explain::activity(&view.state, job, &page.rows, &silent, now),
        job: name.as_str(),
        at: at.to_string(),
        due: explained.is_due,
        answer: explained.answer,
        next: next.map(|next| next.to_string()),
        executions: explained
            .rows
            .iter()
            .map(|execution| ExecutionView::from(&**execution))
            .collect(),
    }))
}

/// A scheduled time of a job.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "Due")]
pub(crate) struct DueView {
    /// Name of the job.
    job: String,
    /// The scheduled time.
    due: String,
    /// Whether the job is paused.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    paused: bool,
    /// A remark if a change of the clock (daylight saving time) affects this time.
    #[serde(skip_serializing_if = "Option::is_none")]
    note: Option<String>,
}

/// Scheduled times of the whole cluster.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "Forecast")]
pub(crate) struct ForecastView {
    /// Start of the forecast.
    from: String,
    /// End of the forecast. Earlier than requested if there are more scheduled times than `limit`.
    to: String,
    /// The scheduled times in this period.
    due: Vec<DueView>,
}

/// `GET /v1/forecast`: returns up to `?limit=` scheduled times from `?from=` (default: now) to
/// `?to=` (default: one day later).
pub(crate) async fn forecast(asked: ApiCall) -> Result<Response, ApiError> {
    let asked = asked.by_cluster_clock().await;
    let from = time(&asked, "from")?.unwrap_or(asked.begun);
    let to = time(&asked, "to")?.unwrap_or(from + FORECAST);
    if to < from {
        return Err(ApiError::BadRequest(format!("to {to} is before from {from}")));
    }
    let limit = asked.params.number("limit")?.unwrap_or(DUE_DEFAULT).min(DUE_MAX);
    let view = asked.view(ApiCall::deadline()).await?;
    // Many schedules may have to be evaluated, so this does not run on a thread that handles the
    // node's messages.
    let work = compute(move || {
        let (due, to) = forecast::forecast(&view.state, from, to, limit);
        let shown = |due: forecast::Due| DueView {
            job: due.job.to_string(),
            due: due.at.to_string(),
            paused: due.is_paused,
            note: due.change.map(|change| change.to_string()),
        };
        let due = due.into_iter().map(shown).collect();
        asked.answer_read(&ForecastView { from: from.to_string(), to: to.to_string(), due })
    });
    Ok(work.await.expect("a forecast is only ever read"))
}

/// The meaning of a schedule.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "Schedule")]
pub(crate) struct ScheduleView {
    /// The schedule in full, with its time zone, and with fixed values for `~` and `H`.
    schedule: String,
    /// Description of the schedule in words.
    description: String,
    /// The time zone of the schedule, if it depends on one.
    #[serde(skip_serializing_if = "Option::is_none")]
    timezone: Option<String>,
    /// The next scheduled times.
    next: Vec<DueView>,
    /// How the schedule may differ from what is meant.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
}

/// `GET /v1/schedule?schedule=&timezone=&job=`: explains a schedule without saving a job. The
/// values for `~` and `H` depend on the name `job`.
pub(crate) async fn schedule(asked: ApiCall) -> Result<Response, ApiError> {
    let asked = asked.by_cluster_clock().await;
    let params = &asked.params;
    let job = params.value("job").unwrap_or("job");
    let job = JobName::new(job).map_err(|error| ApiError::BadRequest(error.to_string()))?;
    let (text, zone) = (params.value("schedule"), params.value("timezone").unwrap_or_default());
    let text =
        text.ok_or_else(|| ApiError::BadRequest("the parameter schedule is missing".to_owned()))?;
    let view = asked.view(ApiCall::deadline()).await?;
    let schedule =
        Schedule::parse_in(text, zone, (view.state.zones(), view.state.timezone()), &job)
            .map_err(|error| ApiError::BadRequest(format!("can't parse job schedule: {error}")))?;
    if let Some(text) = Schedule::ambiguity(text, &job) {
        return Err(ApiError::BadRequest(text));
    }
    let from = asked.begun;
    let upcoming = schedule.upcoming(from, from, Wall::from_micros(i64::MAX), NEXT_COUNT);
    let shown = |Upcoming { at, change }| DueView {
        job: job.to_string(),
        due: at.to_string(),
        paused: false,
        note: change.map(|change| change.to_string()),
    };
    Ok(asked.answer_read(&ScheduleView {
        schedule: schedule.to_string(),
        description: schedule.describe(),
        timezone: schedule.time_zone().map(ToString::to_string),
        next: upcoming.into_iter().map(shown).collect(),
        warnings: Schedule::warnings(text, &job),
    }))
}
