//! Calls for the rules of the cluster: pauses, limits, calendars, and the handling of late runs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use axum::http::StatusCode;
use axum::response::Response;
use cronclave_base::time::Wall;
use cronclave_core::node::request::Write;
use cronclave_jobs::model::calendars::{Calendar, DAYS_MAX, Days};
use cronclave_jobs::model::definitions::Definition;
use cronclave_jobs::model::execution::{Execution, Outcome};
use cronclave_jobs::model::json::parse_misfire;
use cronclave_jobs::model::options::Misfire;
use cronclave_jobs::model::options::table::MisfireView;
use cronclave_jobs::model::pause_scope::{PauseEnd, Scope};
use cronclave_schedule::values;
use cronclave_scheduler::state::State;
use cronclave_scheduler::state::command::ClusterRule;
use cronclave_scheduler::state::command_result::{Applied, Reject};
use cronclave_scheduler::state::level::Level;
use cronclave_scheduler::state::limits::LABEL_LEN_MAX;
use cronclave_scheduler::state::pauses::Pause;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::ApiCall;
use crate::api::access::teams;
use crate::api::jobs::job_in_path::named;
use crate::api::jobs::matching::{Selector, question, similar};
use crate::computing::compute;
use crate::error::ApiError;
use crate::query::{Params, invalid};

/// Maximum length of the reason for a pause, in bytes.
pub(crate) const REASON_LEN_MAX: usize = 1_024;

/// Maximum length of a pause with an end. A longer one is more likely a typing error.
const PAUSE_MAX: Duration = Duration::from_secs(366 * 86_400);

/// Maximum number of jobs or other pauses that an answer about a pause names.
const NOT_STOPPED_MAX: usize = 20;

/// Changes a rule.
pub(crate) async fn set(asked: &ApiCall, rule: ClusterRule) -> Result<(), ApiError> {
    let applied = asked.write(ApiCall::deadline(), Write::Rule(rule)).await?;
    let Applied::Rejected(reject) = applied else { return Ok(()) };
    Err(match matches!(reject, Reject::RuleNotFound | Reject::JobNotFound) {
        true => ApiError::NotFound(reject.to_string()),
        false => reject.into(),
    })
}

/// Returns the scope that `?job=` or `?label=` selects, or the whole cluster.
fn scope(params: &Params) -> Result<Scope, ApiError> {
    let is_scope = |key: &str| matches!(key, "job" | "jobs" | "label" | "labels" | "name");
    let is_repeated = |name: &str| params.keys().filter(|key| *key == name).count() > 1;
    // An empty or misspelt parameter must not stand for the whole cluster.
    let is_cluster = params.value("job").or(params.value("label")).is_none();
    if (is_cluster && params.keys().any(is_scope)) || is_repeated("job") || is_repeated("label") {
        let text = "expected one job or one label with a value, or neither for the whole cluster";
        return Err(ApiError::BadRequest(text.to_owned()));
    }
    match (params.value("job"), params.value("label")) {
        (None, None) => Ok(Scope::Cluster),
        (Some(job), None) => Ok(Scope::Job(named(Ok(Path(job.to_owned())))?)),
        (None, Some(text)) => Ok(Scope::Label(label(text)?)),
        (Some(_), Some(_)) => {
            Err(ApiError::BadRequest("set either job or label, not both".to_owned()))
        }
    }
}

/// Returns the scope of a pause that begins or ends. Here `?team=` selects one, and is no filter.
async fn changed_scope(asked: &ApiCall) -> Result<Scope, ApiError> {
    let (params, scope) = (&asked.params, scope(&asked.params)?);
    let team = match (
        params.keys().filter(|it| matches!(*it, "team" | "teams")).count(),
        params.value("team"),
    ) {
        (0, _) => return Ok(scope),
        // The name of a job already says whose it is.
        _ if matches!(scope, Scope::Job(_)) => return Ok(scope),
        (1, Some(team)) if scope == Scope::Cluster => team,
        _ => {
            return Err(ApiError::BadRequest(
                "expected one team with a value, and no label".to_owned(),
            ));
        }
    };
    let (scope, view) = (team_scope(team)?, asked.view(ApiCall::deadline()).await?);
    // A leader of an older version could not even read the request.
    if view.state.level() < Level::TEAM_PAUSES {
        let text = "nothing was changed: a team can be paused once all servers run version 0.6 or \
                    later, and none has upgrade-hold set";
        return Err(ApiError::BadRequest(text.to_owned()));
    }
    asked.may_save(&view.state, Definition::Pause(scope.clone(), None))?;
    let name = teams::stored_name(team);
    let is_known =
        view.state.teams().get(&name).is_some() || view.state.pauses().get(&scope).is_some();
    if is_known { Ok(scope) } else { Err(teams::missing(&name)) }
}

pub(crate) fn team_scope(text: &str) -> Result<Scope, ApiError> {
    let name = Some(teams::stored_name(text)).filter(|it| (1..=LABEL_LEN_MAX).contains(&it.len()));
    name.map(Scope::Team).ok_or_else(|| invalid("team", text, "the name of a team"))
}

pub(crate) fn label(text: &str) -> Result<String, ApiError> {
    let text = text.trim();
    if text.is_empty() || text.len() > LABEL_LEN_MAX || text.starts_with('=') {
        return Err(ApiError::BadRequest(format!(
            "invalid label: expected a key of the metadata of jobs, or key=value, with at most \
             {LABEL_LEN_MAX} bytes"
        )));
    }
    Ok(text.to_owned())
}

/// Whether a pause is in effect.
#[derive(JsonSchema, Serialize)]
pub(crate) struct Paused {
    /// Whether the selected job, label or cluster is paused.
    paused: bool,
    /// End of the pause, if it ends by itself.
    #[serde(skip_serializing_if = "Option::is_none")]
    until: Option<String>,
    /// With `?report`: what goes on in spite of a pause that was just set, if anything does.
    #[serde(skip_serializing_if = "Option::is_none")]
    not_stopped: Option<NotStopped>,
}

/// The runs of paused jobs that have begun. They go on with their retries and remaining steps.
#[derive(JsonSchema, Serialize)]
struct NotStopped {
    /// Number of these runs.
    runs: usize,
    /// The first 20 of their jobs.
    jobs: Vec<String>,
}

impl NotStopped {
    fn by(scope: &Scope, state: &State) -> Option<Self> {
        let goes_on = |it: &&Arc<Execution>| {
            let waits = it.outcome == Outcome::Waiting || it.course.awaits_slots;
            (!waits || it.attempt > 1 || it.course.is_forced)
                && state.job_of(it).is_some_and(|job| scope.covers_in(state.teams(), &job.spec))
        };
        let (runs, jobs): (BTreeSet<_>, BTreeSet<_>) =
            state.open().filter(goes_on).map(|it| (it.run(), &it.job)).unzip();
        let jobs = jobs.into_iter().take(NOT_STOPPED_MAX).map(ToString::to_string).collect();
        (!runs.is_empty()).then_some(Self { runs: runs.len(), jobs })
    }
}

/// The current value of a limit.
#[derive(JsonSchema, Serialize)]
pub(crate) struct LimitSet {
    /// Label of the limited jobs, as `key` or `key=value`.
    label: String,
    /// Maximum number of concurrent runs; `null` if the limit was removed.
    max: Option<u32>,
}

/// The current days of a calendar.
#[derive(JsonSchema, Serialize)]
pub(crate) struct CalendarSet {
    /// Name of the calendar.
    name: String,
    /// Days without runs; `null` if the calendar was deleted.
    days: Option<Vec<String>>,
}

/// `GET /v1/pause`: whether the cluster is paused, or the job or label that the query selects.
pub(crate) async fn paused(asked: ApiCall) -> Result<Response, ApiError> {
    let scope = scope(&asked.params)?;
    let view = asked.view(ApiCall::deadline()).await?;
    let pauses = view.state.pauses();
    let pause = match (pauses.get(&scope), &asked.team) {
        (None, Some(team)) if scope == Scope::Cluster => pauses.get(&Scope::Team(team.clone())),
        (pause, _) => pause,
    };
    let until = pause.and_then(|pause| pause.until).map(|end| end.to_string());
    Ok(asked.answer_read(&Paused { paused: pause.is_some(), until, not_stopped: None }))
}

/// `POST /v1/pause`: starts a pause. No new runs start, and while the whole cluster is paused, jobs
/// cannot be changed without `?edits`. `?reason=` is saved with the skipped runs. With `?for=` or
/// `?until=` the pause ends by itself.
pub(crate) async fn pause(asked: ApiCall) -> Result<Response, ApiError> {
    let scope = changed_scope(&asked).await?;
    let reason = asked.params.value("reason").unwrap_or_default();
    let reason = reason[..reason.floor_char_boundary(REASON_LEN_MAX)].to_owned();
    let allows_edits = asked.params.flag("edits");
    let selector = if let Scope::Label(it) = &scope { Some(Selector::of_label(it)) } else { None };
    let end = pause_end(&asked).await?;
    let rule = match end {
        Some(end) => ClusterRule::PauseUntil { scope: scope.clone(), reason, allows_edits, end },
        None => ClusterRule::Pause { scope: scope.clone(), reason, allows_edits },
    };
    set(&asked, rule).await?;
    // The pause has begun, so a read that fails is no error, and a short one may be over by now.
    // Then the start of this call gives the end, which is never later than the real one.
    let view = asked.view(ApiCall::deadline()).await.ok();
    let stored = view.as_ref().and_then(|view| view.state.pauses().get(&scope)?.until);
    let until = end.map(|end| stored.unwrap_or_else(|| end.time(asked.begun)).to_string());
    // Clients of Dkron expect no further field.
    let not_stopped = match view {
        Some(view) if asked.params.flag("report") => {
            compute(move || NotStopped::by(&scope, &view.state)).await.ok().flatten()
        }
        _ => None,
    };
    let answer = asked.matched(Paused { paused: true, until, not_stopped }, selector).await;
    Ok(asked.answer(StatusCode::OK, &answer))
}

/// Returns the end of a pause from `?for=` or `?until=`, which is in the cluster's time zone.
async fn pause_end(asked: &ApiCall) -> Result<Option<PauseEnd>, ApiError> {
    let (key, text) = match (asked.params.value("for"), asked.params.value("until")) {
        (None, None) => return Ok(None),
        (Some(text), None) => ("for", text),
        (None, Some(text)) => ("until", text),
        (Some(_), Some(_)) => {
            return Err(ApiError::BadRequest("set either for or until, not both".to_owned()));
        }
    };
    let view = asked.view(ApiCall::deadline()).await?;
    // A leader of an older version could not even read the request.
    if view.state.level() < Level::TIMED_PAUSES {
        let text = "nothing was paused: a pause can have an end once all servers run version 0.4 \
                    or later, and none has upgrade-hold set";
        return Err(ApiError::BadRequest(text.to_owned()));
    }
    let (now, zone) = (asked.api.now(), view.state.default_zone());
    let end = match asked.params.time("until", now, &zone)? {
        Some(time) => PauseEnd::At(time),
        None => PauseEnd::After(
            values::duration_with_unit(text)
                .map_err(|error| invalid(key, text, error.expected()))?,
        ),
    };
    let time = end.time(now);
    if time <= now || time > now + PAUSE_MAX {
        let right = format!("an end within the next 366 days, but this is {time}");
        return Err(invalid(key, text, &right));
    }
    Ok(Some(end))
}

/// The end of a pause.
#[derive(JsonSchema, Serialize)]
pub(crate) struct Resumed<'a> {
    #[serde(flatten)]
    state: Paused,
    /// Says that a label had no pause, and which similar ones have one. With `?report` it says so
    /// of a job, a team and the cluster too.
    #[serde(skip_serializing_if = "Option::is_none")]
    warning: Option<String>,
    /// With `?report`: the first 20 pauses that still apply to some of the selected jobs.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    remaining: Vec<PauseView<'a>>,
}

/// `POST /v1/unpause`: ends a pause. Without a pause nothing changes.
pub(crate) async fn resume(asked: ApiCall) -> Result<Response, ApiError> {
    let (scope, reports) = (changed_scope(&asked).await?, asked.params.flag("report"));
    let has_ended = match set(&asked, ClusterRule::Resume { scope: scope.clone() }).await {
        Err(ApiError::NotFound(_)) => false,
        result => result.map(|()| true)?,
    };
    // The write is done, so a failed read must not fail the call.
    let view =
        if reports || !has_ended { asked.view(ApiCall::deadline()).await.ok() } else { None };
    let warning = match &scope {
        _ if has_ended => None,
        Scope::Label(label) => {
            let pauses = view.iter().flat_map(|view| view.state.pauses().open());
            let paused = pauses.filter_map(|it| PauseView::from(it).label.map(str::to_owned));
            Some(format!("the label {label} had no pause{}", question(&similar(label, paused))))
        }
        _ if !reports => None,
        Scope::Cluster => Some("the cluster as a whole had no pause".to_owned()),
        Scope::Job(job) => Some(format!("the job {job} had no pause of its own")),
        Scope::Team(team) => Some(format!("the team {team} had no pause")),
    };
    let remaining = match view {
        Some(view) if reports => compute(move || pauses_within(&scope, &view.state)).await,
        Some(_) | None => Ok(Vec::new()),
    };
    let remaining = remaining.iter().flatten().map(PauseView::from).collect();
    let state = Paused { paused: false, until: None, not_stopped: None };
    Ok(asked.answer(StatusCode::OK, &Resumed { state, warning, remaining }))
}

/// Returns the first pauses that apply to a job in `scope`.
fn pauses_within(scope: &Scope, state: &State) -> Vec<Pause> {
    let (teams, pauses) = (state.teams(), state.pauses());
    let mut found = BTreeSet::from([&Scope::Cluster]);
    if let Scope::Label(_) | Scope::Team(_) = scope {
        let jobs = state.jobs().filter(|job| scope.covers_in(teams, &job.spec));
        found.extend(jobs.filter_map(|job| Some(&pauses.of_job(&job.spec)?.scope)));
    }
    let applies = |pause: &&Pause| match scope {
        Scope::Cluster => true,
        Scope::Job(job) => state.job(job).is_some_and(|it| pause.scope.covers_in(teams, &it.spec)),
        Scope::Label(_) | Scope::Team(_) => found.contains(&pause.scope),
    };
    pauses.open().filter(applies).take(NOT_STOPPED_MAX).cloned().collect()
}

/// A pause of a job, of the jobs with a label, of a team, or without these of the whole cluster.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "Pause")]
pub(crate) struct PauseView<'a> {
    /// The paused job.
    #[serde(skip_serializing_if = "Option::is_none")]
    job: Option<&'a str>,
    /// The label of the paused jobs, as `key` or `key=value`.
    #[serde(skip_serializing_if = "Option::is_none")]
    label: Option<&'a str>,
    /// The team of the paused jobs.
    #[serde(skip_serializing_if = "Option::is_none")]
    team: Option<&'a str>,
    /// Start of the pause.
    since: String,
    /// End of the pause, if it ends by itself.
    #[serde(skip_serializing_if = "Option::is_none")]
    until: Option<String>,
    /// Reason for the pause.
    reason: &'a str,
}

impl<'a> From<&'a Pause> for PauseView<'a> {
    fn from(pause: &'a Pause) -> Self {
        let (job, label) = match &pause.scope {
            Scope::Cluster | Scope::Team(_) => (None, None),
            Scope::Label(label) => (None, Some(label.as_str())),
            Scope::Job(job) => (Some(job.as_str()), None),
        };
        let team = if let Scope::Team(it) = &pause.scope { Some(it.as_str()) } else { None };
        let since: Wall = pause.from;
        let until = pause.until.map(|end| end.to_string());
        Self { job, label, team, since: since.to_string(), until, reason: &pause.reason }
    }
}

/// `GET /v1/pauses`: lists all pauses. One without a job, label or team is for the whole cluster.
pub(crate) async fn pauses(asked: ApiCall) -> Result<Response, ApiError> {
    let view = asked.view(ApiCall::deadline()).await?;
    let pauses: Vec<_> = view.state.pauses().open().map(PauseView::from).collect();
    Ok(asked.answer_read(&pauses))
}

/// A limit for concurrent runs of the jobs with a label.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "Limit")]
pub(crate) struct LimitView<'a> {
    /// Label of the jobs, as `key` or `key=value`.
    label: &'a str,
    /// Maximum number of concurrent runs.
    max: u32,
    /// Number of current runs.
    running: u32,
}

/// `GET /v1/limits`: lists the limits for concurrent runs by label, and the number of current runs.
pub(crate) async fn limits(asked: ApiCall) -> Result<Response, ApiError> {
    let view = asked.view(ApiCall::deadline()).await?;
    let limits = view.state.limits().iter();
    let limits: Vec<_> =
        limits.map(|(label, max, running)| LimitView { label, max, running }).collect();
    Ok(asked.answer_read(&limits))
}

/// The new value of a limit.
#[derive(Deserialize, JsonSchema)]
pub(crate) struct LimitBody {
    /// Maximum number of concurrent runs.
    max: u32,
}

/// `PUT /v1/limits/:label`: sets a limit, with a body such as `{"max": 2}`.
pub(crate) async fn set_limit(
    path: Result<Path<String>, PathRejection>,
    asked: ApiCall,
    body: Body,
) -> Result<Response, ApiError> {
    let label = label(&segment(path)?)?;
    let LimitBody { max } = read(&asked.payload(body).await?)?;
    set(&asked, ClusterRule::Limit { label: label.clone(), max: Some(max) }).await?;
    let selector = Selector::of(&Definition::Limit(label.clone(), Some(max)));
    let answer = asked.matched(LimitSet { label, max: Some(max) }, selector).await;
    Ok(asked.answer(StatusCode::OK, &answer))
}

/// `DELETE /v1/limits/:label`: removes a limit.
pub(crate) async fn drop_limit(
    path: Result<Path<String>, PathRejection>,
    asked: ApiCall,
) -> Result<Response, ApiError> {
    let label = label(&segment(path)?)?;
    let deleted = set(&asked, ClusterRule::Limit { label: label.clone(), max: None }).await;
    deleted.map_err(|error| error.about("limit for the label", &label))?;
    Ok(asked.answer(StatusCode::OK, &LimitSet { label, max: None }))
}

pub(crate) fn days(calendar: &Calendar) -> Vec<String> {
    calendar.days.iter().map(Days::to_string).collect()
}

/// `GET /v1/calendars`: returns the days of each calendar by name.
pub(crate) async fn calendars(asked: ApiCall) -> Result<Response, ApiError> {
    let view = asked.view(ApiCall::deadline()).await?;
    let all = view.state.calendars().map(|(name, calendar)| (name.as_str(), days(calendar)));
    Ok(asked.answer_read(&all.collect::<BTreeMap<_, _>>()))
}

/// The new days of a calendar.
#[derive(Deserialize, JsonSchema)]
pub(crate) struct CalendarBody {
    days: Vec<String>,
}

/// `PUT /v1/calendars/:name`: sets the days on which the jobs with this calendar do not run.
pub(crate) async fn set_calendar(
    path: Result<Path<String>, PathRejection>,
    asked: ApiCall,
    body: Body,
) -> Result<Response, ApiError> {
    let name = calendar_name(&segment(path)?)?;
    let body: CalendarBody = read(&asked.payload(body).await?)?;
    let calendar = calendar(&body.days)?;
    let rule = ClusterRule::Calendar { name: name.clone(), days: Some(Arc::clone(&calendar)) };
    set(&asked, rule).await?;
    Ok(asked.answer(StatusCode::OK, &CalendarSet { name, days: Some(days(&calendar)) }))
}

/// `DELETE /v1/calendars/:name`: deletes a calendar, unless a job uses it.
pub(crate) async fn drop_calendar(
    path: Result<Path<String>, PathRejection>,
    asked: ApiCall,
) -> Result<Response, ApiError> {
    let name = calendar_name(&segment(path)?)?;
    let deleted = set(&asked, ClusterRule::Calendar { name: name.clone(), days: None }).await;
    deleted.map_err(|error| error.about("calendar", &name))?;
    Ok(asked.answer(StatusCode::OK, &CalendarSet { name, days: None }))
}

/// Parses the entries of a calendar.
pub(crate) fn calendar(days: &[String]) -> Result<Arc<Calendar>, ApiError> {
    let entries = days.iter().map(|text| text.trim()).filter(|text| !text.is_empty());
    let entries: Result<Vec<Days>, _> = entries.map(str::parse).collect();
    let entries = entries.map_err(|error| ApiError::BadRequest(error.to_string()))?;
    if entries.len() > DAYS_MAX {
        let text = format!("a calendar can have at most {DAYS_MAX} entries, not {}", entries.len());
        return Err(ApiError::BadRequest(text));
    }
    Ok(Arc::new(Calendar { days: entries }))
}

pub(crate) fn calendar_name(text: &str) -> Result<String, ApiError> {
    let text = text.trim();
    let is_name = !text.is_empty() && text.len() <= 128 && !text.chars().any(char::is_control);
    let error =
        || ApiError::BadRequest("invalid name of a calendar: expected 1 to 128 bytes".to_owned());
    if is_name { Ok(text.to_owned()) } else { Err(error()) }
}

/// `GET /v1/misfire`: returns the default handling of late runs, for jobs without their own.
pub(crate) async fn misfire(asked: ApiCall) -> Result<Response, ApiError> {
    let view = asked.view(ApiCall::deadline()).await?;
    Ok(asked.answer_read(&MisfireView::from(view.state.misfire())))
}

/// `PUT /v1/misfire`: changes the default handling of late runs. For fields that the body leaves
/// out, the leader's configuration applies.
pub(crate) async fn set_misfire(asked: ApiCall, body: Body) -> Result<Response, ApiError> {
    let body = asked.payload(body).await?;
    let misfire = parse_misfire(&body).map_err(|error| ApiError::BadRequest(error.to_string()))?;
    check_misfire_keys(&read(&body)?)?;
    set(&asked, ClusterRule::Misfire(misfire)).await?;
    Ok(asked.answer(StatusCode::OK, &MisfireView::from(misfire)))
}

/// Rejects a default for late runs with an unknown key, which would reset the value that is meant.
pub(crate) fn check_misfire_keys(misfire: &Value) -> Result<(), ApiError> {
    let is_known = |key: &String| Misfire::NAMES.contains(&key.to_lowercase().as_str());
    match misfire.as_object().is_some_and(|fields| fields.keys().all(is_known)) {
        true => Ok(()),
        false => Err(ApiError::BadRequest(format!(
            "expected only the keys {}",
            Misfire::NAMES.join(", ")
        ))),
    }
}

fn segment(path: Result<Path<String>, PathRejection>) -> Result<String, ApiError> {
    path.map(|Path(text)| text).map_err(|error| ApiError::BadRequest(error.body_text()))
}

fn read<T: serde::de::DeserializeOwned>(body: &[u8]) -> Result<T, ApiError> {
    serde_json::from_slice(body).map_err(|error| ApiError::Payload(error.to_string()))
}
