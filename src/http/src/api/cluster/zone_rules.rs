//! Calls for the time zone rules of the cluster.

use std::sync::Arc;

use axum::body::Body;
use axum::http::StatusCode;
use axum::response::Response;
use chrono::Datelike;
use cronclave_base::codec::text_encoding;
use cronclave_base::time::Wall;
use cronclave_core::node::request::{RequestError, Write};
use cronclave_schedule::{
    Replaces, ZONE_RULES_LEN_MAX, Zone, ZoneRules, ZoneRulesJson, ZoneUpdate,
};
use cronclave_scheduler::planning::moved_runs::moved_runs;
use cronclave_scheduler::state::command_result::{Applied, Reject};
use cronclave_scheduler::state::level::Level;
use cronclave_scheduler::state::moved_runs::{MovedRun, MovedRuns};
use schemars::JsonSchema;
use serde::Serialize;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::error::ApiError;
use crate::{ApiCall, BODY_TIMEOUT, read_body};

/// Maximum size of a body: the files in Base64, and their names.
const BODY_LEN_MAX: usize = 2 * ZONE_RULES_LEN_MAX;

/// The time zone rules that are in effect.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "TimezoneRules")]
pub(crate) struct RulesView<'a> {
    /// The release of the IANA database, such as `2026f`.
    version: &'a str,
    /// The origin of the rules; `null` until all servers run version 0.5.0.
    source: Option<&'a str>,
    /// When this release came into effect; `null` as for `source`.
    since: Option<String>,
}

/// The effect of new time zone rules.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "TimezoneUpdate")]
pub(crate) struct UpdateView {
    /// The release that was in effect before.
    before: String,
    /// The new release.
    version: String,
    /// Whether the rules were saved: not in a dry run, and not if the cluster has exactly these.
    saved: bool,
    /// The effect on runs, in words.
    summary: String,
    /// Number of enabled jobs whose schedules depend on a time zone that changes.
    jobs: u64,
    /// The first run that moves, for each of at most 1,000 jobs.
    moved: Vec<MovedView>,
    /// Number of jobs in changed time zones that were not examined for `moved`.
    unlisted: u64,
}

/// The first run of a job that new time zone rules move.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "MovedRun")]
struct MovedView {
    /// Name of the job.
    job: String,
    /// The scheduled time by the old rules; `null` if they have no more.
    from: Option<String>,
    /// The scheduled time by the new rules; `null` if they have no more.
    to: Option<String>,
}

impl From<&MovedRun> for MovedView {
    fn from(run: &MovedRun) -> Self {
        let [from, to] = [run.from, run.to].map(|at| at.map(|at| at.to_string()));
        Self { job: run.job.to_string(), from, to }
    }
}

/// `GET /v1/timezone/rules`: the release that is in effect, and its origin.
pub(crate) async fn show(asked: ApiCall) -> Result<Response, ApiError> {
    let view = asked.view(ApiCall::deadline()).await?;
    let zones = view.state.zones();
    let (source, since) = zones.origin().map(|(source, at)| (source, at.to_string())).unzip();
    Ok(asked.answer_read(&RulesView { version: zones.version(), source, since }))
}

/// `PUT /v1/timezone/rules`: replaces the rules, or with `?dry_run` only lists the runs that would
/// move. An older release needs `?force`.
pub(crate) async fn update(asked: ApiCall, body: Body) -> Result<Response, ApiError> {
    let body = timeout(BODY_TIMEOUT, read_body(body, BODY_LEN_MAX)).await;
    let body = body.map_err(|_| ApiError::BodyTimeout(BODY_TIMEOUT))??;
    let now = asked.begun;
    let rules =
        spawn_blocking(move || read(&body, now)).await.expect("rules are only ever read")?;
    let replaces = if asked.params.flag("force") { Replaces::Any } else { Replaces::NotNewer };
    let source = "an update by a client".to_owned();
    let update = Arc::new(ZoneUpdate::new(Arc::new(rules), source, replaces));
    let view = asked.view(ApiCall::deadline()).await?;
    let (before, version) = (view.state.zones().version().to_owned(), update.rules.version());
    if view.state.level() < Level::ZONE_RULES {
        let text = "the time zone rules can be replaced once all servers run version 0.5 or later";
        return Err(ApiError::Conflict(text.to_owned()));
    }
    if !view.state.zones().accepts(&update) {
        return Err(ApiError::Conflict(format!(
            "the cluster has the time zone rules {before}, and {version} is older: use force to go \
             back to it"
        )));
    }
    let is_new = view.state.zones().rules() != Some(&update.rules);
    let mut preview = (*update).clone();
    if let Some(present) = view.state.zones().rules() {
        preview.rules = preview.rules.completed_by(present).map_err(ApiError::BadRequest)?;
    }
    let moved = spawn_blocking(move || moved_runs(&view.state, &preview, now));
    let moved = moved.await.expect("the state is only ever read");
    let saved = is_new && !asked.params.flag("dry_run");
    if saved {
        save(&asked, &update).await?;
    }
    let (summary, MovedRuns { jobs, runs, unlisted, .. }) = (moved.to_string(), moved);
    let (version, moved) = (version.to_owned(), runs.iter().map(Into::into).collect());
    let view = UpdateView { before, version, saved, summary, jobs, moved, unlisted };
    Ok(asked.answer(StatusCode::OK, &view))
}

fn read(body: &[u8], now: Wall) -> Result<ZoneRules, ApiError> {
    let json = serde_json::from_slice::<ZoneRulesJson>(&text_encoding::plain(body));
    let json = json.map_err(|error| ApiError::Payload(error.to_string()))?;
    let rules = ZoneRules::try_from(json).map_err(ApiError::BadRequest)?;
    rules.check_year(Zone::UTC.local(now).year()).map_err(ApiError::BadRequest)?;
    Ok(rules)
}

async fn save(asked: &ApiCall, update: &Arc<ZoneUpdate>) -> Result<(), ApiError> {
    let applied = asked.write(ApiCall::deadline(), Write::ZoneRules(Arc::clone(update))).await?;
    let Applied::Rejected(reject) = applied else { return Ok(()) };
    if reject == Reject::Forgotten {
        return Err(RequestError::Unknown.into());
    }
    Err(ApiError::Conflict(reject.to_string()))
}
