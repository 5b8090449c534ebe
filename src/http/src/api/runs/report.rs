//! `GET /v1/report`: a verdict for each scheduled time of a period.

use std::time::Duration;

use axum::http::{HeaderValue, header};
use axum::response::{IntoResponse, Response};
use cronclave_core::node::request::{Consistency, Reply, Request};
use cronclave_formats::report_csv;
use cronclave_jobs::history::query::{Page, Select};
use cronclave_schedule::id::JobName;
use cronclave_schedule::values;
use cronclave_scheduler::planning::report::result::{Report, Verdict};
use cronclave_scheduler::planning::report::{Options, ReportError, Reporter};
use cronclave_scheduler::state::State;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::error::ApiError;
use crate::query::invalid;
use crate::{ApiCall, X_WARNING, mismatch};

/// Maximum number of reports in progress, which bounds their memory. Others wait.
pub(crate) const REPORTS_MAX: usize = 2;

/// Time limit for a report, including its wait for others.
const REPORT_TIMEOUT: Duration = Duration::from_secs(60);

/// Maximum value of `late_after`.
const LATE_AFTER_MAX: Duration = Duration::from_secs(366 * 86_400);

/// The values of `format`.
pub(crate) const FORMATS: &[&str] = &["json", "csv"];

/// `GET /v1/report`: returns the report as JSON, or with `?format=csv` as CSV.
pub(crate) async fn show(asked: ApiCall) -> Result<Response, ApiError> {
    let asked = asked.by_cluster_clock().await;
    let is_csv = match asked.params.value("format") {
        None | Some("json") => false,
        Some("csv") => true,
        Some(other) => return Err(invalid("format", other, "json or csv")),
    };
    let view = asked.view(ApiCall::deadline()).await?;
    let options = options(&asked, &view.state)?;
    let has_details = options.details.is_some();
    let reporter = Reporter::new(&view.state, options, asked.begun).map_err(refusal)?;
    let reporter = read(&asked, reporter, Reporter::next_query, Reporter::read).await?;
    let work = spawn_blocking(move || match reporter.finish() {
        report if is_csv => asked.as_read(csv(&report, has_details)),
        report => asked.answer_read(&report),
    });
    Ok(work.await.expect("a report is only ever read"))
}

/// Passes pages of the history to `reader` until it has all that it needs.
pub(crate) async fn read<R: Send + 'static>(
    asked: &ApiCall,
    mut reader: R,
    next_query: fn(&R) -> Option<(JobName, Select)>,
    take: fn(&mut R, Page) -> Result<(), ReportError>,
) -> Result<R, ApiError> {
    let all = async move {
        // The semaphore is never closed, so this cannot fail.
        let _place = asked.api.reports.acquire().await;
        while let Some((job, select)) = next_query(&reader) {
            // The history of this server is at least as new as the state that it has returned.
            let request = Request::Executions { job, select, consistency: Consistency::Stale };
            let reply = asked.ask(ApiCall::deadline(), request).await?;
            let Reply::Executions(page) = reply else { return Err(mismatch(&reply)) };
            // This can take long, so it does not run on a thread that handles the node's messages.
            let work = spawn_blocking(move || take(&mut reader, *page).map(|()| reader));
            reader = work.await.expect("a report is only ever read").map_err(refusal)?;
        }
        Ok(reader)
    };
    timeout(REPORT_TIMEOUT, all).await.map_err(|_| {
        let secs = REPORT_TIMEOUT.as_secs();
        let text = format!("the report takes over {secs} s: choose a shorter period or fewer jobs");
        ApiError::BadRequest(text)
    })?
}

fn options(asked: &ApiCall, state: &State) -> Result<Options, ApiError> {
    let (params, now) = (&asked.params, asked.begun);
    let zone = match params.value("timezone") {
        Some(name) => state.zones().get(name).map_err(|it| ApiError::BadRequest(it.to_string()))?,
        None => state.default_zone(),
    };
    let yesterday = values::time_from_in("yesterday", now, &zone).unwrap_or(now);
    let from = params.time("from", now, &zone)?.unwrap_or(yesterday);
    let end = params.value("to").and_then(|text| values::end_from_in(text, now, &zone).ok());
    let to = end.or(params.time("to", now, &zone)?).unwrap_or(now);
    let mut options = Options::new(from, to, zone, (*asked.caller.role).clone());
    let list = |key| params.values(key).flat_map(|list| list.split(',')).map(str::trim);
    options.jobs = list("job").map(str::to_owned).collect();
    // `metadata` is the filter for labels in the list of jobs.
    let metadata = params.metadata()?.into_iter().map(|(key, value)| format!("{key}={value}"));
    options.labels = params.values("label").map(str::to_owned).chain(metadata).collect();
    options.late_after = params.duration("late_after", LATE_AFTER_MAX)?;
    let verdict = |name: &str| name.parse().map_err(|right: String| invalid("only", name, &right));
    let only: Vec<Verdict> = list("only").map(verdict).collect::<Result<_, _>>()?;
    let all = || params.flag("details").then(|| Verdict::ALL.to_vec());
    options.details = Some(only).filter(|only| !only.is_empty()).or_else(all);
    Ok(options)
}

/// Returns the report as CSV, with its general notes as warnings.
fn csv(report: &Report, has_details: bool) -> Response {
    let kind = [(header::CONTENT_TYPE, "text/csv; charset=utf-8")];
    let mut response = (kind, report_csv::write(report, has_details)).into_response();
    for note in report.notes.iter().filter_map(|note| HeaderValue::from_str(note).ok()) {
        response.headers_mut().append(X_WARNING, note);
    }
    response
}

pub(crate) fn refusal(error: ReportError) -> ApiError {
    match matches!(error, ReportError::NoJob(_)) {
        true => ApiError::NotFound(error.to_string()),
        false => ApiError::BadRequest(error.to_string()),
    }
}
