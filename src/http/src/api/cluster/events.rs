//! `GET /v1/events`: the events of this server, as server-sent events.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::http::HeaderMap;
use axum::response::sse::{Event as Sent, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use cronclave_core::node::io::Event;
use cronclave_core::node::request::{Consistency, Reply, Request};
use cronclave_handle::event_feed::{FeedEvent, Listener};
use cronclave_jobs::model::execution::Execution;
use cronclave_schedule::id::JobName;
use cronclave_scheduler::view::ExecutionView;
use futures_util::stream;
use serde_json::{Value, json};
use tokio::sync::broadcast::error::RecvError;

use super::members::fetch_members;
use crate::ApiCall;
use crate::api::access::visibility::is_own;
use crate::changes::{about, concerns};
use crate::error::ApiError;
use crate::open_calls::UNBUFFERED;
use crate::query::Params;

/// Interval of comments on a quiet stream, so that proxies keep it open.
const KEEP_ALIVE: Duration = Duration::from_secs(10);

/// `GET /v1/events`: streams events. With the header `Last-Event-ID` the stream begins after that
/// event, if this server still has the events since then. Otherwise an event `gap` comes first.
///
/// `?only=` selects events by name, and `?job=` by job.
pub(crate) async fn stream(headers: HeaderMap, asked: ApiCall) -> Result<Response, ApiError> {
    let wanted = Wanted::read(&asked.params)?;
    let open = asked.api.open.begin(true)?;
    let life = asked.api.config.life;
    let last = headers.get("last-event-id").and_then(|value| value.to_str().ok());
    let after = last.map(|id| match id.split_once('-') {
        Some((of, number)) if of == life.to_string() => number.parse().unwrap_or(u64::MAX),
        // The id is from another server, or from this one before its restart.
        Some(_) | None => u64::MAX,
    });
    let mut listener = asked.api.config.feed.listen(after);
    let gap = std::mem::take(&mut listener.has_gap).then(gap);
    let state = (listener, gap, wanted, asked);
    let events = stream::unfold(state, move |(mut listener, gap, wanted, asked)| async move {
        let sent = match gap {
            Some(gap) => gap,
            None => next(life, &mut listener, &wanted, &asked).await?,
        };
        Some((Ok::<_, Infallible>(sent), (listener, None, wanted, asked)))
    });
    let events = (UNBUFFERED, Sse::new(events).keep_alive(KeepAlive::new().interval(KEEP_ALIVE)));
    Ok(open.hold(events.into_response()))
}

/// The events that a client selects.
struct Wanted {
    names: Vec<String>,
    job: Option<JobName>,
}

impl Wanted {
    fn read(params: &Params) -> Result<Self, ApiError> {
        let names = params.value("only").unwrap_or_default().split(',').map(str::trim);
        let names = names.filter(|name| !name.is_empty()).map(str::to_owned).collect();
        let job = params.value("job").map(JobName::new).transpose();
        Ok(Self { names, job: job.map_err(|error| ApiError::BadRequest(error.to_string()))? })
    }

    fn admits(&self, name: &str, event: &Event) -> bool {
        (self.names.is_empty() || self.names.iter().any(|wanted| wanted == name))
            && self.job.as_ref().is_none_or(|job| concerns(event, Some(job)))
    }
}

/// Whether the caller is allowed to see an event. Events of a job require a role that includes the
/// job. Of the others, a team gets those about the servers and about its nodes.
async fn is_for(asked: &ApiCall, event: &Event) -> bool {
    let role = &asked.caller.role;
    if !role.is_narrow() {
        return true;
    }
    if let Some(job) = about(event) {
        if role.is_of_teams() {
            return is_own(role, job);
        }
        let reply = asked.ask(ApiCall::deadline(), Request::Read(Consistency::Stale)).await;
        return matches!(reply, Ok(Reply::View(view)) if view.state.job(job).is_some());
    }
    if !role.is_of_teams() {
        // Its text can name any job.
        return !matches!(event, Event::JobTrouble(_));
    }
    if let Event::MemberUp { name, .. } | Event::MemberDown { name } | Event::MemberLeft { name } =
        event
    {
        let members = fetch_members(asked, ApiCall::deadline()).await.unwrap_or_default();
        return members.iter().any(|member| member.name == *name);
    }
    matches!(
        event,
        Event::LeaderKnown { .. }
            | Event::LeadershipWon(_)
            | Event::LeadershipLost(_)
            | Event::NoLeader(_)
            | Event::VotersChanged { .. }
            | Event::LevelRaised { .. }
            | Event::ClockSet { .. }
    )
}

async fn next(
    life: u64,
    listener: &mut Listener,
    wanted: &Wanted,
    asked: &ApiCall,
) -> Option<Sent> {
    loop {
        let published = match listener.missed.pop_front() {
            Some(published) => published,
            None => match listener.next.recv().await {
                Ok(published) => published,
                Err(RecvError::Lagged(_)) => return Some(gap()),
                Err(RecvError::Closed) => return None,
            },
        };
        if let Some(sent) = sent(life, &published, wanted)
            && is_for(asked, &published.event).await
        {
            return Some(sent);
        }
    }
}

fn gap() -> Sent {
    Sent::default()
        .event("gap")
        .data("{\"text\":\"events are missing here: read the lists again\"}")
}

fn sent(life: u64, published: &Arc<FeedEvent>, wanted: &Wanted) -> Option<Sent> {
    let (name, mut data) =
        shown(&published.event).filter(|it| wanted.admits(it.0, &published.event))?;
    if let Value::Object(fields) = &mut data {
        fields.insert("text".to_owned(), Value::from(published.event.to_string()));
    }
    let id = format!("{life}-{}", published.number);
    Some(Sent::default().id(id).event(name).data(data.to_string()))
}

/// Returns the name and the fields of an event; `None` for events that are internal.
fn shown(event: &Event) -> Option<(&'static str, Value)> {
    Some(match event {
        Event::RunEnded(execution) => ("run", run(execution)),
        Event::RunStarted(execution) => ("started", run(execution)),
        Event::JobStored(job) => changed(&job.spec.name, "stored"),
        Event::JobDeleted(name) => changed(name, "deleted"),
        Event::RunMarked(execution) if execution.course.marks.is_overdue => {
            ("overdue", run(execution))
        }
        Event::RunMarked(execution) => ("late", run(execution)),
        Event::LeaderKnown { leader, term } => {
            ("leader", json!({ "leader": leader.as_str(), "term": term.0 }))
        }
        Event::LeadershipWon(term) | Event::LeadershipLost(term) => {
            ("leadership", json!({ "term": term.0 }))
        }
        Event::NoLeader(_) => ("no-leader", json!({})),
        Event::MemberUp { name, .. } => member(name.as_str(), "alive"),
        Event::MemberDown { name } => member(name.as_str(), "failed"),
        Event::MemberLeft { name } => member(name.as_str(), "left"),
        Event::VotersChanged { voters, learners } => {
            ("voters", json!({ "voters": voters, "learners": learners }))
        }
        Event::ClusterJoined(_)
        | Event::InDoubt(_)
        | Event::Settled { .. }
        | Event::Refused(_)
        | Event::ClockOff { .. }
        | Event::JobTrouble(_)
        | Event::DiskFull(_)
        | Event::DiskFree
        | Event::HistoryBehind { .. }
        | Event::HistoryCaughtUp
        | Event::TimeoutsChanged { .. }
        | Event::LevelRaised { .. }
        | Event::SettingNotice(_)
        | Event::ClockSet { .. } => ("notice", json!({})),
        Event::Rejected { .. } | Event::Launching(_) | Event::AccessKnown(_) => return None,
    })
}

fn changed(job: &JobName, change: &str) -> (&'static str, Value) {
    ("job", json!({ "job": job.as_str(), "change": change }))
}

fn member(name: &str, status: &str) -> (&'static str, Value) {
    ("member", json!({ "member": name, "status": status }))
}

/// Returns an execution without its output, which may be long. Clients can request the execution
/// for it.
fn run(execution: &Execution) -> Value {
    let silent = Execution { output: Arc::from(""), output_truncated: true, ..execution.clone() };
    let mut view = serde_json::to_value(ExecutionView::from(&silent)).unwrap_or_default();
    if let Value::Object(fields) = &mut view {
        fields.remove("output");
        fields.remove("output_truncated");
    }
    view
}
