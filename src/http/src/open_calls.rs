//! Long-running calls: event streams, followed outputs, and reads that wait for a change.
//!
//! [`OpenCalls`] limits their number, so that connections are left for all other calls.
//! [`end_in_time`] ends a streamed answer when its caller loses access to it.

use std::collections::BTreeMap;
use std::future::{Future, pending};
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use axum::body::{Body, BodyDataStream, Bytes, HttpBody};
use axum::http::header;
use axum::response::Response;
use cronclave_handle::http_auth::{AuthError, Caller, includes};
use futures_util::future::{BoxFuture, FutureExt as _};
use futures_util::{StreamExt as _, stream};
use serde_json::json;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use super::error::ApiError;
use super::{Api, ApiCall};

/// A stream that has sent no data for this long can be ended in favour of a new one.
const QUIET_MIN: Duration = Duration::from_secs(60);

/// Interval of checks whether a token has expired. The clock may have been set.
const LOOK_EVERY: Duration = Duration::from_secs(10);

/// Time between the last line of an aborted answer and the end of its connection, so that the line
/// is sent.
pub(super) const LAST_WORDS: Duration = Duration::from_millis(100);

/// The long-running calls of this server.
#[derive(Debug)]
pub(super) struct OpenCalls {
    max: usize,
    begun: Instant,
    calls: Mutex<BTreeMap<u64, Arc<OpenCall>>>,
    next: AtomicU64,
}

#[derive(Debug)]
struct OpenCall {
    /// Whether the client reconnects by itself and then misses no data.
    can_resume: bool,
    /// Time of the last data sent to the client, in milliseconds since the start of the server.
    last_sent: AtomicU64,
    ends: Notify,
}

impl OpenCalls {
    /// Returns an empty list with room for `max` calls.
    pub(super) fn new(max: usize) -> Self {
        let (calls, next) = (Mutex::default(), AtomicU64::default());
        Self { max, begun: Instant::now(), calls, next }
    }

    /// Adds a call. If there are too many, the one that has been quiet for longest is ended,
    /// provided that its client can resume.
    ///
    /// # Errors
    /// If no call can be ended.
    pub(super) fn begin(self: &Arc<Self>, can_resume: bool) -> Result<Counted, ApiError> {
        let now = self.now();
        let mut calls = self.calls();
        if calls.len() >= self.max {
            let last_sent = |call: &OpenCall| call.last_sent.load(Ordering::Relaxed);
            let quiet = calls.iter().filter(|(_, call)| call.can_resume);
            let quiet = quiet.min_by_key(|(_, call)| last_sent(call));
            let is_quiet = |call: &OpenCall| {
                u128::from(now.saturating_sub(last_sent(call))) >= QUIET_MIN.as_millis()
            };
            let number = quiet.filter(|(_, call)| is_quiet(call)).map(|(number, _)| *number);
            let ended = number.and_then(|number| calls.remove(&number));
            ended.ok_or(ApiError::TooManyOpen(self.max))?.ends.notify_one();
        }
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let last_sent = AtomicU64::new(now);
        let call = Arc::new(OpenCall { can_resume, last_sent, ends: Notify::new() });
        calls.insert(number, Arc::clone(&call));
        Ok(Counted { all: Arc::clone(self), number, call })
    }

    fn now(&self) -> u64 {
        u64::try_from(self.begun.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    fn calls(&self) -> MutexGuard<'_, BTreeMap<u64, Arc<OpenCall>>> {
        self.calls.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Keeps a call in the list of open calls until it is dropped.
#[derive(Clone, Debug)]
pub(super) struct Open(Arc<Counted>);

/// An entry in the list of open calls. See [`Open`].
#[derive(Debug)]
pub(super) struct Counted {
    all: Arc<OpenCalls>,
    number: u64,
    call: Arc<OpenCall>,
}

impl Counted {
    /// Keeps the call open until the `response` has ended.
    pub(super) fn hold(self, mut response: Response) -> Response {
        response.extensions_mut().insert(Open(Arc::new(self)));
        response
    }

    /// Waits until the call has to end in favour of another one.
    pub(super) async fn ended(&self) {
        self.call.ends.notified().await;
    }

    fn note_sent(&self) {
        self.call.last_sent.store(self.all.now(), Ordering::Relaxed);
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.all.calls().remove(&self.number);
    }
}

/// Waits until the caller loses access to the answer of their call, and returns the reason.
pub(super) async fn lost_access(api: &Api, caller: &Caller) -> AuthError {
    let auth = &api.config.auth;
    let Some(mut changes) = auth.changes() else { return pending().await };
    loop {
        changes.mark_unchanged();
        let now = api.now();
        match auth.check_again(caller, now) {
            Ok(again) if includes(&again.role, &caller.role) => {}
            Ok(_) => return AuthError::OtherRole,
            Err(error) => return error,
        }
        let expires = auth.expires(caller).map(|end| end.saturating_since(now));
        let expiry = async {
            match expires {
                Some(left) => sleep(left.clamp(Duration::from_millis(1), LOOK_EVERY)).await,
                None => pending().await,
            }
        };
        tokio::select! {
            changed = changes.changed() => if changed.is_err() { return pending().await },
            () = expiry => {}
        }
    }
}

impl ApiCall {
    /// Waits for `change`, but not longer than `patience`. Then it authenticates the caller again,
    /// because their role may have changed.
    ///
    /// # Errors
    /// If the caller has lost access, or too many calls are open.
    pub(super) async fn wait_for(
        &mut self,
        change: impl Future<Output = ()>,
        patience: Duration,
    ) -> Result<(), ApiError> {
        let open = self.api.open.begin(true)?;
        tokio::select! {
            () = change => {}
            () = sleep(patience) => {}
            () = open.ended() => {}
            _ = lost_access(&self.api, &self.admitted) => {}
        }
        let again = self.api.config.auth.check_again(&self.admitted, self.api.now())?;
        if self.team.is_none() {
            self.caller = again.clone();
        } else if !includes(&again.role, &self.admitted.role) {
            return Err(AuthError::OtherRole.into());
        }
        self.admitted = again;
        Ok(())
    }
}

/// Why an answer is aborted: a code for programs, and a text for users.
type Reason = (&'static str, String);

/// An answer that is sent in pieces.
struct Streamed {
    body: BodyDataStream,
    end: BoxFuture<'static, Reason>,
    open: Option<Open>,
    is_events: bool,
    is_text: bool,
    /// The last pieces of an aborted answer, in reverse order.
    rest: Option<Vec<Result<Bytes, io::Error>>>,
}

/// Headers of live output and events, with which proxies such as nginx pass on each piece at once.
pub(super) const UNBUFFERED: [(&str, &str); 2] =
    [("x-accel-buffering", "no"), ("cache-control", "no-cache")];

/// Aborts a streamed answer when the `caller` loses access to it, or when it has to make room for
/// another call.
pub(super) fn end_in_time(response: Response, api: &Api, caller: &Caller) -> Response {
    let (mut parts, body) = response.into_parts();
    let open = parts.extensions.remove::<Open>();
    if body.size_hint().exact().is_some() {
        return Response::from_parts(parts, body);
    }
    let kind = parts.headers.get(header::CONTENT_TYPE).and_then(|kind| kind.to_str().ok());
    let is_kind = |wanted| kind.is_some_and(|kind| kind.starts_with(wanted));
    let (is_events, is_text) = (is_kind("text/event-stream"), is_kind("text/plain"));
    let (api, caller, held) = (api.clone(), caller.clone(), open.clone());
    let end = async move {
        let room = async {
            match &held {
                Some(open) => open.0.ended().await,
                None => pending().await,
            }
        };
        tokio::select! {
            error = lost_access(&api, &caller) => {
                let error = ApiError::from(error);
                (error.class().1, error.to_string())
            }
            () = room => ("busy", "this server needs the connection for another client".to_owned()),
        }
    };
    let body = body.into_data_stream();
    let streamed = Streamed { body, end: end.boxed(), open, is_events, is_text, rest: None };
    let pieces = stream::unfold(streamed, |mut streamed| async move {
        let piece = streamed.next().await?;
        Some((piece, streamed))
    });
    Response::from_parts(parts, Body::from_stream(pieces))
}

impl Streamed {
    async fn next(&mut self) -> Option<Result<Bytes, io::Error>> {
        if self.rest.is_none() {
            tokio::select! {
                biased;
                reason = &mut self.end => self.rest = Some(self.last_words(&reason)),
                piece = self.body.next() => {
                    let piece = piece?.map_err(io::Error::other);
                    // Comments only keep the connection open, so they do not count as data.
                    let is_news = piece.as_ref().is_ok_and(|piece| !piece.starts_with(b":"));
                    if let Some(open) = self.open.as_ref().filter(|_| is_news) {
                        open.0.note_sent();
                    }
                    return Some(piece);
                }
            }
        }
        let piece = self.rest.as_mut()?.pop()?;
        if piece.is_err() {
            sleep(LAST_WORDS).await;
        }
        Some(piece)
    }

    /// Returns the pieces that are sent instead of the rest, in reverse order. The connection then
    /// breaks off, so a client that expects a whole answer notices that it is incomplete.
    fn last_words(&self, (code, text): &Reason) -> Vec<Result<Bytes, io::Error>> {
        if self.is_events {
            let event =
                format!("event: closed\ndata: {}\n\n", json!({ "code": code, "text": text }));
            return vec![Ok(Bytes::from(event))];
        }
        let mut words = vec![Err(io::Error::other(text.clone()))];
        if self.is_text {
            words.push(Ok(Bytes::from(format!("\n[the output ends here: {text}]\n"))));
        }
        words
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_quietest_call_that_can_resume_makes_room() {
        let all = Arc::new(OpenCalls::new(3));
        let begin = |can_resume| all.begin(can_resume);
        let stays = begin(false).unwrap();
        let busy = begin(true).unwrap();
        let quiet = begin(true).unwrap();
        let refused = begin(true).map(drop).unwrap_err();
        assert_eq!(refused, ApiError::TooManyOpen(3), "all of them are new");
        sleep(QUIET_MIN).await;
        busy.note_sent();
        let new = begin(true).unwrap();
        quiet.ended().await;
        drop(quiet);
        assert!(begin(true).is_err(), "the others are not quiet, or cannot resume");
        drop(stays);
        assert!(begin(true).is_ok());
        drop((busy, new));
        assert_eq!(all.calls().len(), 0);
    }
}
