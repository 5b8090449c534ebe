//! Calls that run jobs.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use cronclave_core::node::io::Event;
use cronclave_core::node::request::{Consistency, Reply, Request, RunOptions, View, Write};
use cronclave_handle::event_feed::{Listener, RunCall};
use cronclave_jobs::history::query::{Order, Select, Sort};
use cronclave_jobs::model::execution::{Execution, Outcome};
use cronclave_jobs::model::job::JobSpec;
use cronclave_jobs::model::run_status::JobStatus;
use cronclave_net::url::escape;
use cronclave_schedule::id::{ExecutionId, JobName};
use cronclave_scheduler::admission::AdmissionView;
use cronclave_scheduler::state::State;
use cronclave_scheduler::state::command_result::{Applied, Fate, Reject, Rows};
use cronclave_scheduler::state::level::Level;
use cronclave_scheduler::view::{ExecutionView, JobView};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;
use tokio::sync::broadcast::error::RecvError;
use tokio::time::{Instant, timeout};

use super::run_options::Given;
use super::run_records;
use crate::api::jobs::job_in_path::{find, named};
use crate::changes::WAIT_MAX;
use crate::error::{ApiError, refused, rejected};
use crate::open_calls::lost_access;
use crate::{ApiCall, X_WARNING, mismatch};

/// Maximum number of executions of a job that are searched for those of a run.
const ROWS_MAX: u64 = 1_000;

/// The header with the id of the first execution of a new run.
const X_RUN: &str = "x-cronclave-run";

/// The header that says that an earlier request with the same key has created the run.
const X_REPLAYED: &str = "x-cronclave-replayed";

/// How often the missing work of a time is planned if other runs end meanwhile.
const PLANS_MAX: usize = 4;

/// The header that says that a new run cannot start yet.
const X_WAITS: &str = "x-cronclave-waits";

/// `POST /v1/jobs/:job` and `/v1/jobs/:job/run`: runs the job now. `Location` is the URL of the
/// execution, or of the list if there are several. The body can contain `params`, `for` and an
/// `executor_config`. The answer does not wait for the end of the run, except with a parameter such
/// as `?wait=30s`: then it contains the executions, if they end in time, and has the status 202 if
/// they do not.
pub(crate) async fn run(
    path: Result<Path<String>, PathRejection>,
    asked: ApiCall,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, ApiError> {
    let name = named(path)?;
    let given = Given::read(&asked, &headers, body).await?;
    // The trace of the call goes by the clock of this server.
    let begun = asked.begun;
    let asked = if given.has_time() { asked.by_cluster_clock().await } else { asked };
    let patience = asked.params.duration("wait", WAIT_MAX)?;
    // Acquired before the run is claimed, so that a rejected call runs nothing.
    let _open = patience.map(|_| asked.api.runs.begin(false)).transpose()?;
    // Subscribed before the run is claimed, so that its end is not missed.
    let mut listener = asked.api.config.feed.listen(None);
    let (view, rows, warning) = plan_and_claim(&asked, &name, &given).await?;
    let (job, until) =
        (JobView::at(find(&view.state, &name)?, &view.state, asked.begun), ApiCall::deadline());
    let is_known = rows.is_some_and(|rows| rows.fate == Fate::Known);
    if let Some(Rows { first, .. }) = rows.filter(|_| !is_known) {
        let parent = asked.parent.clone();
        let called =
            RunCall { job: name.clone(), run: first, parent, begun, ended: asked.api.now() };
        asked.api.config.feed.publish_call(called);
    }
    let mut location = format!("/v1/jobs/{}/executions", escape(name.as_str()));
    if let Some(Rows { first, count: 1, .. }) = rows {
        location = format!("{location}/{first}");
    }
    let run = rows.as_ref().map(|rows| [(X_RUN, rows.first.to_string())]);
    let notes = (is_known.then_some([(X_REPLAYED, "true")]), warning.map(|it| [(X_WARNING, it)]));
    if let Some(Rows { first, fate: Fate::Ends, .. }) = rows {
        let reason = reason_of(&asked, until, &name, first).await;
        return Ok(([(header::LOCATION, location)], ApiError::Skipped(reason)).into_response());
    }
    if let (Some(patience), Some(rows)) = (patience, rows) {
        let end = wait_for_end(&asked, &find(&view.state, &name)?.spec, rows, &mut listener);
        let ended = tokio::select! {
            // An error would let the caller try again, although the run has started.
            ended = timeout(patience, end) => ended.ok().and_then(Result::ok),
            // The run continues, but a caller who has lost access sees no more of it.
            _ = lost_access(&asked.api, &asked.admitted) => None,
        };
        if let Some(ended) = ended {
            let answer = asked.answer(StatusCode::OK, &Answer::Ended(ended));
            return Ok(([(header::LOCATION, location)], run, notes, answer).into_response());
        }
    }
    // Clients of Dkron accept only 200.
    let status = if patience.is_some() { StatusCode::ACCEPTED } else { StatusCode::OK };
    let answer = asked.answer(status, &Answer::Started(Box::new(job)));
    let waits = match rows.filter(|_| patience.is_none()) {
        Some(rows) => waits(&asked, until, &view.state, rows).await.then_some([(X_WAITS, "true")]),
        None => None,
    };
    Ok(([(header::LOCATION, location)], run, notes, waits, answer).into_response())
}

/// Starts a run. Returns the state before it, because no read may fail afterwards, and a warning.
async fn plan_and_claim(
    asked: &ApiCall,
    name: &JobName,
    given: &Given,
) -> Result<(Arc<View>, Option<Rows>, Option<String>), ApiError> {
    let mut left = PLANS_MAX;
    loop {
        let until = ApiCall::deadline();
        let view = asked.view(until).await?;
        let (mut options, warning) =
            given.clone().options(asked, &view.state, find(&view.state, name)?).await?;
        left -= 1;
        // At older levels any other day outdates a plan, and scripts run many days at once.
        if left == 0
            && view.state.level() < Level::AMENDED_TIMES
            && let Some(rest) = &mut options.rest
        {
            Arc::make_mut(rest).read_at = None;
        }
        match claim(asked, until, name, options).await {
            Err(ApiError::Changed(_)) if left > 0 => {}
            rows => return Ok((view, rows?, warning)),
        }
    }
}

/// Returns whether all executions of a new run are known to be held back. `before` is the state
/// before it was claimed.
async fn waits(asked: &ApiCall, until: Instant, before: &State, rows: Rows) -> bool {
    let has_slots = || before.known_nodes().any(|node| node.profile.max_runs.is_some());
    if rows.fate != Fate::Waits && !has_slots() {
        return false;
    }
    let Ok(view) = asked.view(until).await else { return false };
    let mut admission = AdmissionView::new(&view.state, asked.api.now());
    let is_held = |id| view.state.open_execution(id).and_then(|it| admission.hold(it)).is_some();
    rows.count > 0 && rows.ids().all(is_held)
}

/// Starts a manual run. Returns its executions, or `None` if the result is no longer known.
pub(crate) async fn claim(
    asked: &ApiCall,
    until: Instant,
    name: &JobName,
    mut options: RunOptions,
) -> Result<Option<Rows>, ApiError> {
    let name_of = name.clone();
    options.is_forced = asked.params.flag("force");
    // Older leaders do not know `RunAs`.
    let is_plain = options.params.is_empty()
        && options.time.is_empty()
        && options.id.is_empty()
        && options.rest.is_none()
        && options.nodes.is_empty();
    let write = match (options.settings.clone(), options.is_forced) {
        _ if !is_plain || options.is_checked() => Write::RunAs(name_of, Arc::new(options)),
        (Some(settings), is_forced) => Write::RunWith { name: name_of, is_forced, settings },
        (None, true) => Write::ForceJob(name_of),
        (None, false) => Write::RunJob(name_of),
    };
    let applied = asked.write(until, write).await?;
    if let Applied::Repeated = applied {
        return Ok(None);
    }
    let Applied::Claimed(claims) = applied else { return Err(refused(name, &applied)) };
    claims.into_iter().next().transpose().map_err(|reject| {
        match matches!(reject, Reject::Changed | Reject::StaleRevision(_)) {
            true => ApiError::Changed(
                "the runs of the job have changed meanwhile: try again".to_owned(),
            ),
            false => rejected(name, reject),
        }
    })
}

/// Returns the reason why a run was skipped, which is saved with its execution.
async fn reason_of(
    asked: &ApiCall,
    until: Instant,
    job: &JobName,
    execution: ExecutionId,
) -> String {
    let page = asked.executions(until, job, Select::One(execution)).await;
    let row = page.ok().and_then(|page| page.rows.first().cloned());
    row.map_or_else(|| format!("see execution {execution}"), |execution| execution.reason.clone())
}

/// Waits until all executions of the `claimed` run have ended. A run that is known from an earlier
/// request may have ended already.
async fn wait_for_end(
    asked: &ApiCall,
    spec: &JobSpec,
    claimed: Rows,
    listener: &mut Listener,
) -> Result<Ended, ApiError> {
    let (job, first, mut is_known) = (&spec.name, claimed.first, claimed.fate == Fate::Known);
    let mut heard = Vec::new();
    loop {
        let consistency = if std::mem::take(&mut is_known) {
            Consistency::Linearizable
        } else {
            let ended = next_end(first, listener).await;
            heard.extend(ended.filter(|_| spec.ephemeral));
            // This server has reported the end, so its own state includes it.
            Consistency::Stale
        };
        let reply = asked.ask(ApiCall::deadline(), Request::Read(consistency)).await?;
        let Reply::View(view) = reply else { return Err(mismatch(&reply)) };
        if view.state.open().any(|execution| execution.group == first) {
            continue;
        }
        // Its success deletes an ephemeral job with its history, so only events have the result.
        if spec.ephemeral && view.state.job(job).is_none() {
            heard.sort_by_key(|execution| execution.id);
            let ended = Ended::new(first, &heard, None);
            let is_heard = |id| heard.binary_search_by_key(&id, |it| it.id).is_ok();
            if ended.success && claimed.ids().all(is_heard) {
                return Ok(ended);
            }
            continue;
        }
        let (sort, order) = (Sort::Id, Order::Descending);
        let select =
            Select::Part { sort, order, skip: 0, limit: ROWS_MAX, output_len_max: u64::MAX };
        let page = asked.executions(ApiCall::deadline(), job, select).await?;
        let mut rows = Vec::from_iter(
            page.rows.into_iter().rev().filter(|execution| execution.run() == first),
        );
        // An earlier run is beyond the page, and so is the record of a run with many steps.
        if rows.iter().all(|execution| execution.course.step.is_some())
            && let Ok(run) = run_records::load(asked, job, &first.to_string()).await
        {
            let own = run.all().filter(|execution| execution.course.step.is_none());
            rows.splice(..0, own.cloned());
        }
        let group = view.state.job(job).and_then(|job| job.last_group).filter(|it| it.id == first);
        return Ok(Ended::new(first, &rows, group.map(|group| group.status())));
    }
}

/// Returns the next execution of the group `first` that ends; `None` if one may have ended.
async fn next_end(first: ExecutionId, listener: &mut Listener) -> Option<Arc<Execution>> {
    loop {
        match listener.next.recv().await {
            Ok(next) => {
                if let Event::RunEnded(execution) = &next.event
                    && execution.group == first
                {
                    return Some(Arc::clone(execution));
                }
            }
            // The end of the run may be among the missed events.
            Err(RecvError::Lagged(_)) => return None,
            Err(RecvError::Closed) => std::future::pending().await,
        }
    }
}

/// The answer to a call that runs a job.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "RunAnswer")]
#[serde(untagged)]
pub(crate) enum Answer<'a> {
    /// The job, if the call has not waited for the end of the run.
    Started(Box<JobView<'a>>),
    /// The result, if the call has waited for it.
    Ended(Ended),
}

/// The result of a run.
#[derive(JsonSchema, Serialize)]
pub(crate) struct Ended {
    /// Whether the last attempt on each node succeeded, or the run of a workflow as a whole.
    success: bool,
    /// All executions of the run, as far as they are among the job's newest 1,000.
    #[schemars(with = "Vec<ExecutionView<'static>>")]
    executions: Vec<Value>,
}

impl Ended {
    /// Returns the result of the run that begins with `first`. `rows` can lack executions, so the
    /// `status` of the whole run counts too. It is known until a later run ends.
    fn new(first: ExecutionId, rows: &[Arc<Execution>], status: Option<JobStatus>) -> Self {
        // A step can fail in a run that succeeds.
        let own = || rows.iter().filter(|execution| execution.course.step.is_none());
        let is_last =
            |execution: &&Arc<Execution>| !own().any(|it| it.course.after == Some(execution.id));
        let is_whole =
            (own().count() as u64) < ROWS_MAX && own().any(|execution| execution.id == first);
        let success = status.map_or(is_whole, |status| status == JobStatus::Success)
            && own().filter(is_last).all(|execution| {
                execution.outcome == Outcome::Succeeded || execution.is_left_out()
            });
        let views =
            rows.iter().map(|execution| serde_json::to_value(ExecutionView::from(&**execution)));
        Self { success, executions: views.filter_map(Result::ok).collect() }
    }
}

#[cfg(test)]
mod tests {
    use cronclave_base::id::LogIndex;
    use cronclave_base::time::Wall;
    use cronclave_jobs::model::execution::{ExecutionDetails, Trigger};
    use cronclave_schedule::id::Revision;

    use super::*;

    fn succeeded(slot: u32) -> Arc<Execution> {
        let id = |slot| ExecutionId { claim: LogIndex(7), slot };
        Arc::new(Execution {
            id: id(slot),
            group: id(0),
            job: JobName::new("a").unwrap(),
            job_created: LogIndex(1),
            revision: Revision(1),
            due: Wall::EPOCH,
            claimed_at: Wall::EPOCH,
            trigger: Trigger::Manual,
            node: None,
            attempt: 1,
            not_before: Wall::EPOCH,
            started_at: None,
            finished_at: None,
            outcome: Outcome::Succeeded,
            reason: String::new(),
            exit_code: Some(0),
            output: Arc::from(""),
            output_truncated: false,
            span: None,
            course: ExecutionDetails::default(),
        })
    }

    #[test]
    fn run_is_no_success_just_because_its_failure_is_beyond_the_page() {
        let first = succeeded(0).id;
        let success = |slots: std::ops::Range<u32>, status| {
            Ended::new(first, &Vec::from_iter(slots.map(succeeded)), status).success
        };
        assert!(success(0..3, None) && success(1..1_001, Some(JobStatus::Success)));
        assert!(!success(1..1_001, Some(JobStatus::PartiallyFailed)));
        assert!(!success(1..3, None) && !success(0..1_000, None));
    }
}
