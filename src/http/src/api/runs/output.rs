//! `GET /v1/jobs/:job/executions/:execution/output`: the output of an execution, as text or as
//! server-sent events.
//!
//! An incomplete answer ends with the reason in brackets, and the connection breaks off, so that
//! programs notice it too.

mod reader;
mod text;

use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use axum::http::{HeaderMap, HeaderValue, header};
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use cronclave_jobs::history::query::Select;
use cronclave_jobs::model::execution::Execution;
use cronclave_schedule::id::{ExecutionId, JobName};
use cronclave_scheduler::dispatch::output::Position;
use futures_util::stream;
use serde_json::json;
use tokio::time::{Instant, sleep};

use self::reader::{Piece, Reader, Scope};
use self::text::Decoder;
use crate::error::ApiError;
use crate::open_calls::{LAST_WORDS, UNBUFFERED};
use crate::query::{Params, invalid};
use crate::{ApiCall, X_WARNING};

/// Interval of comments on a quiet event stream, so that proxies keep it open.
const KEEP_ALIVE: Duration = Duration::from_secs(10);

/// Returns the output of an execution. `?follow` continues until the execution has ended. `?from=`
/// is `start`, `end` or a position in bytes.
pub(crate) async fn output(
    path: Result<Path<(String, String)>, PathRejection>,
    headers: HeaderMap,
    asked: ApiCall,
) -> Result<Response, ApiError> {
    let Path((job, execution)) = path.map_err(|error| ApiError::BadRequest(error.body_text()))?;
    let name = JobName::new(&job).map_err(|_| ApiError::NoJob(job))?;
    let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
    let wants_events =
        text(header::ACCEPT.as_str()).is_some_and(|accept| accept.contains("text/event-stream"));
    let resumed = text("last-event-id").filter(|_| wants_events).and_then(|id| id.parse().ok());
    let from = match resumed {
        Some(at) => Position::Byte(at),
        None => position(&asked.params)?,
    };
    let scope = if asked.params.flag("follow") { Scope::Follow } else { Scope::Now };
    let execution = find(&asked, &name, &execution).await?;
    // A client that reads events knows its position, and can resume there.
    let open = (scope == Scope::Follow).then(|| asked.api.open.begin(wants_events)).transpose()?;
    let reader = Reader::open(asked, execution, from, scope).await?;
    let warning = reader.warning.as_deref().and_then(|text| HeaderValue::from_str(text).ok());
    let mut response = match wants_events {
        true => events(reader),
        false => plain(reader),
    };
    response.headers_mut().extend(warning.map(|text| (X_WARNING, text)));
    Ok(match open {
        Some(open) => open.hold(response),
        None => response,
    })
}

fn position(params: &Params) -> Result<Position, ApiError> {
    match params.value("from") {
        None | Some("start") => Ok(Position::Byte(0)),
        Some("end") => Ok(Position::End),
        Some(text) => {
            let bytes = text.parse().map(Position::Byte);
            bytes.map_err(|_| invalid("from", text, "start, end or an offset in bytes"))
        }
    }
}

/// Returns the execution. A running one is found even if its job has been deleted.
async fn find(asked: &ApiCall, job: &JobName, execution: &str) -> Result<Arc<Execution>, ApiError> {
    let until: Instant = ApiCall::deadline();
    // An invalid id becomes the default id, which no execution has.
    let id: ExecutionId = execution.parse().unwrap_or_default();
    let view = asked.view(until).await?;
    if let Some(execution) = view.state.live_execution(id).filter(|execution| execution.job == *job)
    {
        return Ok(Arc::clone(execution));
    }
    let page = asked.executions(until, job, Select::One(id)).await?;
    let (job, execution) = (job.to_string(), execution.to_owned());
    page.rows.first().cloned().ok_or(ApiError::NoExecution { job, execution })
}

/// The output as plain text.
struct Plain {
    reader: Reader,
    decoder: Decoder,
    /// The reason why the answer is aborted.
    broken: Option<String>,
}

fn plain(reader: Reader) -> Response {
    let plain = Plain { reader, decoder: Decoder::default(), broken: None };
    let texts = stream::unfold(plain, |mut plain| async move {
        let text = plain.next().await?;
        Some((text, plain))
    });
    let content_type = [(header::CONTENT_TYPE, "text/plain; charset=utf-8")];
    (UNBUFFERED, content_type, Body::from_stream(texts)).into_response()
}

impl Plain {
    async fn next(&mut self) -> Option<Result<String, io::Error>> {
        if let Some(reason) = self.broken.take() {
            sleep(LAST_WORDS).await;
            return Some(Err(io::Error::other(reason)));
        }
        Some(Ok(match self.reader.next().await? {
            Piece::Bytes { missing: 0, bytes, .. } => self.decoder.push(&bytes),
            Piece::Bytes { missing, bytes, .. } => {
                let before = self.decoder.finish();
                let after = self.decoder.push(&bytes);
                format!("{before}\n[{missing} bytes are missing here]\n{after}")
            }
            Piece::End(_) => self.decoder.finish(),
            Piece::Broken(reason) => {
                let text = format!("{}\n[the output ends here: {reason}]\n", self.decoder.finish());
                self.broken = Some(reason);
                text
            }
        }))
    }
}

/// Returns the output as events: `output` with the `text`, `gap` with the number of missing
/// `bytes`, and at the end either `end` with the `outcome`, or `broken` with the reason as `text`.
/// The id of an event is the position at which the next one begins.
fn events(reader: Reader) -> Response {
    let state = (reader, Decoder::default(), None);
    let events = stream::unfold(state, |(mut reader, mut decoder, waiting)| async move {
        let piece = match waiting {
            Some(piece) => piece,
            None => reader.next().await?,
        };
        let (event, waiting) = event(&mut decoder, piece);
        Some((Ok::<_, Infallible>(event), (reader, decoder, waiting)))
    });
    (UNBUFFERED, Sse::new(events).keep_alive(KeepAlive::new().interval(KEEP_ALIVE))).into_response()
}

/// Returns the next event for a piece, and the rest of the piece if it needs another event.
fn event(decoder: &mut Decoder, piece: Piece) -> (Event, Option<Piece>) {
    let made =
        |name: &str, data: serde_json::Value| Event::default().event(name).data(data.to_string());
    match piece {
        Piece::Bytes { missing: 0, bytes, end } => {
            let text = decoder.push(&bytes);
            let event = made("output", json!({ "text": text }));
            let next = end.map(|end| (end - decoder.waiting()).to_string());
            (next.into_iter().fold(event, Event::id), None)
        }
        Piece::Bytes { missing, bytes, end } => {
            decoder.finish();
            let text = format!("{missing} bytes are missing here");
            let event = made("gap", json!({ "text": text, "bytes": missing }));
            (event, Some(Piece::Bytes { missing: 0, bytes, end }))
        }
        Piece::End(_) if decoder.waiting() > 0 => {
            (made("output", json!({ "text": decoder.finish() })), Some(piece))
        }
        Piece::End(execution) => (
            made("end", json!({ "outcome": execution.outcome.as_str(), "text": execution.reason })),
            None,
        ),
        Piece::Broken(reason) => (made("broken", json!({ "text": reason })), None),
    }
}
