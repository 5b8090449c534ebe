//! Calls for notification rules.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use axum::http::StatusCode;
use axum::response::Response;
use cronclave_base::id::LogIndex;
use cronclave_jobs::model::definitions::{Definition, DefinitionKind, Key};
use cronclave_jobs::model::notifications::{Notice, Notify, Occasion};
use cronclave_notify as notify;
use cronclave_schedule::id::{ExecutionId, JobName};
use cronclave_schedule::{format_go_duration, values};
use cronclave_scheduler::dispatch::leader::OutgoingMessage;
use cronclave_scheduler::state::State;
use cronclave_scheduler::state::command::ClusterRule;
use cronclave_scheduler::state::level::Level;
use cronclave_scheduler::state::notification_queue::NotificationQueue;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::members::Done;
use super::rules::set;
use crate::ApiCall;
use crate::api::access::selection;
use crate::api::access::tokens::{Gone, all_checked, checked, read};
use crate::api::jobs::matching::Selector;
use crate::error::ApiError;

/// The default events of a rule.
const USUAL: &[Occasion] =
    &[Occasion::Failure, Occasion::Recovery, Occasion::Missed, Occasion::Lost, Occasion::Paused];

/// The default events before version 0.5.
const USUAL_BEFORE: &[Occasion] = USUAL.split_at(4).0;

/// The default time between two messages.
const GAP: Duration = Duration::from_secs(60);

/// Maximum time between two messages.
const GAP_MAX: Duration = Duration::from_secs(24 * 3_600);

/// The highest `after_failures`. A rule with more would hardly ever send a failure.
const FAILURES_MAX: u32 = 1_000;

/// A notification rule to create or change.
#[derive(Deserialize, JsonSchema)]
pub(crate) struct NotifyBody {
    /// Channel: `webhook`, `mail`, `slack`, `mattermost`, `discord`, `teams`, `pagerduty`,
    /// `opsgenie`, `healthchecks` or `cronitor`.
    channel: String,
    /// Address or key for the channel. It can be in `settings` instead.
    #[serde(default)]
    to: String,
    /// Other settings of the channel.
    #[serde(default)]
    settings: BTreeMap<String, String>,
    /// When to notify: `start`, `success`, `failure`, `recovery`, `missed`, `late`, `overdue`,
    /// `lost`, `approval`, `paused`. The default is `failure`, `recovery`, `missed`, `lost` and
    /// `paused`.
    #[serde(default)]
    on: Vec<String>,
    /// Only for jobs with one of these names, in which `*` matches any text.
    #[serde(default)]
    jobs: Vec<String>,
    /// Only for jobs with one of these labels, as `key` or `key=value`.
    #[serde(default)]
    labels: Vec<String>,
    /// Minimum time between two messages, such as `5m`; the default is `1m`. With `0s` each
    /// notification is sent in a message of its own.
    #[serde(default)]
    gap: Option<String>,
    /// Failed and lost runs are sent only once this many runs of a job have failed in a row.
    #[serde(default)]
    #[schemars(with = "Option<u32>")]
    after_failures: Option<Value>,
}

/// A notification rule, and the state of its deliveries.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "Notification")]
pub(crate) struct NotifyView<'a> {
    /// Name of the rule.
    pub(crate) name: &'a str,
    /// Channel, such as `mail` or `slack`.
    pub(crate) channel: &'a str,
    /// Settings of the channel.
    pub(crate) settings: BTreeMap<&'a str, &'a str>,
    /// Events that cause a notification.
    pub(crate) on: Vec<&'static str>,
    /// Names of jobs, in which `*` matches any text; empty for all jobs.
    pub(crate) jobs: &'a [String],
    /// Labels of jobs, as `key` or `key=value`; empty for all jobs.
    pub(crate) labels: &'a [String],
    /// Minimum time between two messages.
    pub(crate) gap: String,
    /// Failed and lost runs are sent only once this many runs of a job have failed in a row.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) after_failures: Option<u32>,
    /// Number of notifications that are waiting to be sent, also to a deferred recipient.
    pub(crate) waiting: usize,
    /// Number of notifications that were delivered.
    pub(crate) told: u64,
    /// Number of notifications that were dropped: after a day, because too many were waiting, or
    /// for a rejected recipient.
    pub(crate) dropped: u64,
    /// Time of the last successful delivery.
    #[schemars(with = "Option<chrono::DateTime<chrono::Utc>>")]
    pub(crate) last: Option<String>,
    /// Last delivery error, if the channel or a recipient does not accept messages now.
    pub(crate) trouble: Option<String>,
}

impl<'a> NotifyView<'a> {
    pub(crate) fn new(name: &'a str, queue: &'a NotificationQueue) -> Self {
        let rule = &queue.rule;
        let deferred = queue.deferred.values().map(|mail| &mail.trouble);
        let trouble = queue.trouble.as_ref().or_else(|| deferred.min_by_key(|it| it.since));
        Self {
            name,
            channel: &rule.channel,
            settings: rule.settings.iter().collect(),
            on: rule.on.iter().map(|occasion| occasion.as_str()).collect(),
            jobs: &rule.jobs,
            labels: &rule.labels,
            gap: format_go_duration(rule.gap),
            after_failures: rule.after_failures,
            waiting: queue.waiting.len() + queue.deferred_count(),
            told: queue.told,
            dropped: queue.dropped,
            last: queue.last.map(|last| last.to_string()),
            trouble: trouble.map(|it| format!("since {}: {}", it.since, it.reason)),
        }
    }
}

/// `GET /v1/notifications`: lists the rules.
pub(crate) async fn list(asked: ApiCall) -> Result<Response, ApiError> {
    let view = asked.view(ApiCall::deadline()).await?;
    let rules = view.state.outlets().filter(|(name, _)| is_shown(&asked, &view.state, name));
    let rules = rules.map(|(name, queue)| NotifyView::new(name, queue));
    Ok(asked.answer_read(&rules.collect::<Vec<_>>()))
}

fn is_shown(asked: &ApiCall, state: &State, name: &str) -> bool {
    let key = Key { kind: DefinitionKind::Notification, name: name.to_owned() };
    state.shows_setting(&asked.caller.role, &key)
}

/// `PUT /v1/notifications/:name`: creates or changes a rule.
pub(crate) async fn put(
    path: Result<Path<String>, PathRejection>,
    asked: ApiCall,
    body: Body,
) -> Result<Response, ApiError> {
    let name = name(path)?;
    let body: NotifyBody = selection::read(&asked, body, &selection::LISTS).await?;
    let given @ [has_events, ..] =
        [!body.on.is_empty(), body.gap.is_some(), body.after_failures.is_some()];
    let mut rule = rule(body)?;
    let view = asked.view(ApiCall::deadline()).await?;
    if !has_events {
        rule.on = usual_events(&view.state, &name);
    }
    let rule = Arc::new(rule);
    let warning = view.state.outlet(&name).and_then(|it| loss(&it.rule, &rule, given));
    let selector = Selector::of(&Definition::Notification(name.clone(), Some(Arc::clone(&rule))));
    set(&asked, ClusterRule::Notify { name: name.clone(), rule: Some(rule) }).await?;
    let answer = asked.matched(Saved { name, warning }, selector).await;
    Ok(asked.answer(StatusCode::OK, &answer))
}

/// A saved notification rule.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "SavedNotification")]
pub(crate) struct Saved {
    /// Name of the rule.
    name: String,
    /// The parts of the replaced rule that are lost, because the body has left them out.
    #[serde(skip_serializing_if = "Option::is_none")]
    warning: Option<String>,
}

/// Returns the warning for parts of a rule that are lost because its successor does not name them.
fn loss(old: &Notify, new: &Notify, [has_events, has_gap, has_count]: [bool; 3]) -> Option<String> {
    let parts = [
        ("on", !has_events && old.on != new.on),
        ("jobs", new.jobs.is_empty() && !old.jobs.is_empty()),
        ("labels", new.labels.is_empty() && !old.labels.is_empty()),
        ("gap", !has_gap && old.gap != new.gap),
        ("after_failures", !has_count && old.after_failures.is_some()),
    ];
    let settings = old.settings.iter().filter(|_| old.channel == new.channel);
    let settings = settings.map(|(key, _)| (key, !new.settings.contains_key(key)));
    let lost: Vec<&str> =
        parts.into_iter().chain(settings).filter(|it| it.1).map(|it| it.0).collect();
    let text = "the whole rule was replaced, and these have their defaults again";
    (!lost.is_empty()).then(|| format!("{text}: {}", lost.join(", ")))
}

/// `DELETE /v1/notifications/:name`: deletes a rule and its waiting notifications.
pub(crate) async fn delete(
    path: Result<Path<String>, PathRejection>,
    asked: ApiCall,
) -> Result<Response, ApiError> {
    let name = name(path)?;
    let deleted = set(&asked, ClusterRule::Notify { name: name.clone(), rule: None }).await;
    deleted.map_err(|error| error.about("notification rule", &name))?;
    Ok(asked.answer(StatusCode::OK, &Gone { name }))
}

/// `POST /v1/notifications/:name/test`: sends a message about an invented run, at once and from
/// this server. With `?unsaved` it uses the rule in the body.
pub(crate) async fn test(
    path: Result<Path<String>, PathRejection>,
    asked: ApiCall,
    body: Body,
) -> Result<Response, ApiError> {
    let name = name(path)?;
    let view = asked.view(ApiCall::deadline()).await?;
    let rule = if !asked.params.flag("unsaved") {
        let missing = || ApiError::NotFound(format!("notification rule {name:?} does not exist"));
        let stored = view.state.outlet(&name).filter(|_| is_shown(&asked, &view.state, &name));
        Arc::clone(&stored.ok_or_else(missing)?.rule)
    } else {
        // A rule can send secrets, so testing it needs the same role as saving it.
        let rule = Arc::new(rule(read(&asked, body).await?)?);
        asked.may_save(&view.state, Definition::Notification(name.clone(), Some(rule.clone())))?;
        rule
    };
    let Some(notifier) = &asked.api.config.notifier else {
        return Err(ApiError::Conflict("this server cannot send notifications".to_owned()));
    };
    let notice = Notice {
        occasion: rule.on.first().copied().unwrap_or(Occasion::Failure),
        job: JobName::new("test").map_err(|error| ApiError::BadRequest(error.to_string()))?,
        execution: ExecutionId { claim: LogIndex(0), slot: 0 },
        at: asked.api.now(),
        due: asked.api.now(),
        started: None,
        node: String::new(),
        reason: "this is a test, no job has failed".to_owned(),
        owner_email: String::new(),
        event: None,
    };
    let outgoing = OutgoingMessage::new(&view.state, &name, &rule, vec![Arc::new(notice)]);
    notifier.send(&outgoing).await.map_err(ApiError::Conflict)?;
    Ok(asked.answer(StatusCode::OK, &Done { status: "sent" }))
}

fn name(path: Result<Path<String>, PathRejection>) -> Result<String, ApiError> {
    let Path(name) = path.map_err(|error| ApiError::BadRequest(error.body_text()))?;
    checked("name", &name)
}

/// Returns the events of a rule that names none. Older servers do not know `paused`. A rule with
/// their default keeps it, so an upgrade makes no file differ from the cluster.
pub(crate) fn usual_events(state: &State, name: &str) -> Vec<Occasion> {
    let is_older = state.outlet(name).is_some_and(|it| it.rule.on == USUAL_BEFORE);
    if is_older || state.level() < Level::FLEET { USUAL_BEFORE } else { USUAL }.to_vec()
}

pub(crate) fn rule(body: NotifyBody) -> Result<Notify, ApiError> {
    let NotifyBody { channel, to, mut settings, on, jobs, labels, gap, after_failures } = body;
    let channel = channel.trim().to_ascii_lowercase();
    if let (Some(main), false) = (notify::main_setting(&channel), to.trim().is_empty()) {
        settings.insert(main.to_owned(), to.trim().to_owned());
    }
    settings.retain(|_, text| !text.trim().is_empty());
    notify::check(&channel, &settings).map_err(ApiError::BadRequest)?;
    let occasion = |text: &String| {
        let known =
            Occasion::ALL.into_iter().find(|it| it.as_str().eq_ignore_ascii_case(text.trim()));
        let names = Occasion::ALL.map(Occasion::as_str).join(", ");
        known.ok_or_else(|| {
            ApiError::BadRequest(format!("on {text:?} is not valid: expected one of {names}"))
        })
    };
    let on = on.iter().filter(|text| !text.trim().is_empty());
    let mut on = on.map(occasion).collect::<Result<Vec<_>, _>>()?;
    on.dedup();
    if on.is_empty() {
        on = USUAL.to_vec();
    }
    let gap = gap.filter(|gap| !gap.trim().is_empty());
    let gap = gap.map_or(Ok(GAP), |text| {
        let gap = values::duration(&text).ok().filter(|gap| *gap <= GAP_MAX);
        let wrong = || {
            ApiError::BadRequest(format!(
                "gap {text:?} is not valid: expected a duration up to 24h"
            ))
        };
        gap.ok_or_else(wrong)
    })?;
    let after_failures = after_failures.map(|it| failure_count(&it, &on)).transpose()?.flatten();
    Ok(Notify {
        on,
        jobs: all_checked("jobs", jobs)?,
        labels: all_checked("labels", labels)?,
        channel,
        settings: settings.into(),
        gap,
        after_failures,
    })
}

/// Reads the field `after_failures` of a rule for these events.
fn failure_count(value: &Value, on: &[Occasion]) -> Result<Option<u32>, ApiError> {
    let wrong = |why: &str| Err(ApiError::BadRequest(format!("after_failures {value} {why}")));
    let has_failures = on.contains(&Occasion::Failure) || on.contains(&Occasion::Lost);
    match values::text_of(value).and_then(|text| text.trim().parse().ok()) {
        Some(1) => Ok(None),
        Some(count @ 2..=FAILURES_MAX) if has_failures => Ok(Some(count)),
        Some(2..=FAILURES_MAX) => wrong("has no effect: add failure or lost to the events"),
        Some(_) | None => wrong(&format!("is not valid: expected 1 to {FAILURES_MAX}")),
    }
}
