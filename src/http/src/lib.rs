//! The REST API: Dkron's `/v1` and more, answered by this node.
//!
//! A handler reads the call, sends a request to the node through [`Backend`], and writes the reply
//! as JSON. It makes no decisions about the cluster. A read returns a cheap handle of the whole
//! replicated state, which is filtered, sorted and paged here, outside of the node's own task.
//!
//! All calls are listed in `calls`. The routes and `GET /v1/openapi.json` are both generated from
//! this list.
//!
//! All calls accept `?pretty`, have the header `X-Whom` in their answers, and return errors as JSON
//! (`error`, `code`). Reads see every write that was acknowledged before them. `?stale` reads the
//! state of this server, which may be old, and sets `X-Cronclave-Stale`. Each read returns an
//! `X-Cronclave-Index`, with which a client can [wait](changes) for the next change, and accepts
//! [`?team=`](api::access::team_filter).
//!
//! **Invariants**
//! - A call is answered within [`ANSWER_TIMEOUT`] after its body has arrived, with or without a
//!   leader, unless it asks to wait, plans or saves many jobs, or reads many pages of the history.
//! - A call that is answered with 4xx has changed nothing, except that a skipped run is recorded.
//! - No input from a client causes a 500.
//!
//! **Left out on purpose**
//! - Cross-origin access (CORS) to calls that change the cluster. Dkron allows it to every web
//!   page, and bodies are read whatever their Content-Type, so any page that an operator opens
//!   could save a job that runs a command. Reads keep Dkron's `*`, and the setting `http-origins`
//!   lists pages with full access.
//! - A check of the header `Host`, which would stop a page whose own host name resolves to this
//!   machine (DNS rebinding): it would need a list of all names of the server.
//! - Times in the job's time zone, which Dkron returns in one list only: all times are in UTC,
//!   except in a report, which names its time zone.

mod any_backend;
mod api;
mod calls;
mod changes;
mod computing;
mod error;
mod listener;
mod open_calls;
mod openapi;
mod page;
mod public_url;
mod query;
mod routing;
mod shared_reads;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::ops::Deref;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes, HttpBody};
use axum::extract::{FromRequestParts, RawPathParams, Request as HttpCall, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Uri, header};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use cronclave_base::codec::text_encoding;
use cronclave_base::id::NodeName;
use cronclave_base::time::Wall;
use cronclave_core::node::request::{
    Consistency, NodeStatus, Reply, Request, RequestError, View, Write,
};
use cronclave_formats::job_warnings;
pub use cronclave_handle::client::Backend;
use cronclave_handle::counters::Counters;
use cronclave_handle::dkron_metrics::{DKRON, timer_of};
use cronclave_handle::event_feed::Feed;
use cronclave_handle::http_auth::{Caller, HttpAuth};
use cronclave_jobs::history::query::{Page as Rows, Select};
use cronclave_net::trust::Vault;
use cronclave_notify::Notifier;
use cronclave_process::process_limits::connections_max;
use cronclave_providers::oidc::Provider;
use cronclave_schedule::id::JobName;
use cronclave_scheduler::state::command_result::Applied;
use cronclave_telemetry::limited_resources::LimitedResources;
use futures_util::StreamExt;
use serde::Serialize;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout, timeout_at};

use self::any_backend::AnyBackend;
use self::api::access::authorization::Needs;
pub use self::api::access::authorization::Remote;
use self::api::access::role_views;
use self::api::access::team_filter::TeamFilter;
use self::api::cluster::{health, metrics};
use self::api::runs::report;
use self::error::ApiError;
pub use self::listener::{serve, serve_with};
use self::open_calls::{OpenCalls, end_in_time};
use self::openapi::Call;
use self::query::{Layout, Params};
use self::routing::get;
use self::shared_reads::Reads;

/// Time limit for an answer after the body has arrived. The node answers within
/// [`REQUEST_TIMEOUT`](cronclave_core::node::request::REQUEST_TIMEOUT); this limit holds even if it
/// does not.
pub const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
/// Initial capacity for an answer about one job, so that the buffer need not grow.
const ANSWER_LEN: usize = 1_024;
/// Time limit for the arrival of a body.
const BODY_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of bytes that are read and dropped of a body that is too large, so that the
/// client can read its answer instead of a connection reset.
const DRAIN_LEN_MAX: usize = 8 << 20;
/// Maximum number of concurrent writes. Further ones are rejected, so that a flood of writes does
/// not keep the leader from starting jobs on time.
const WRITES_MAX: usize = 512;
/// The share of all connections that streams and waiting reads can hold: one in this many. Callers
/// that wait for the end of a run can hold the same number.
const OPEN_PART: usize = 4;

/// Warnings about a successful call, one header for each.
const X_WARNING: HeaderName = HeaderName::from_static("x-cronclave-warning");
const X_WHOM: HeaderName = HeaderName::from_static("x-whom");
const X_TOTAL_COUNT: HeaderName = HeaderName::from_static("x-total-count");
const X_STALE: HeaderName = HeaderName::from_static("x-cronclave-stale");
/// The index of the last log entry that an answer includes.
const X_INDEX: HeaderName = HeaderName::from_static("x-cronclave-index");
/// The start of the next page.
const X_NEXT: HeaderName = HeaderName::from_static("x-cronclave-next");

/// The configuration of the API.
#[derive(Clone, Debug)]
pub struct HttpConfig {
    /// The name of this node, in the header `X-Whom` of every answer.
    pub node_name: NodeName,
    /// The version of the program.
    pub version: &'static str,
    /// Maximum length of a body, in bytes. Larger ones are rejected with 413.
    pub body_len_max: usize,
    /// The counters that `GET /debug/vars` shows.
    pub counters: Arc<Counters>,
    /// Certificates and disk space, which can run out.
    pub resources: Arc<LimitedResources>,
    /// The origins whose pages have full access, in addition to this server's own.
    pub origins: Vec<String>,
    /// The source of the events in `GET /v1/events`.
    pub feed: Feed,
    /// A random number that identifies this process in the ids of events.
    pub life: u64,
    /// Authentication of the callers.
    pub auth: Arc<HttpAuth>,
    /// Encrypts the secrets of jobs. `None` if the nodes have no common key.
    pub vault: Option<Vault>,
    /// Sends notifications about runs.
    pub notifier: Option<Notifier>,
    /// The OpenID Connect provider for signing in to the web UI.
    pub provider: Option<Arc<Provider>>,
    /// Whether `/metrics` also contains Dkron's names.
    pub has_dkron_names: bool,
    /// The URL of the web UI behind a proxy, for links to the manual.
    pub page_url: Option<String>,
}

impl HttpConfig {
    /// Returns the configuration for the node `node_name`, with the limits of production and
    /// without authentication.
    pub fn new(node_name: NodeName) -> Self {
        Self {
            node_name,
            version: env!("CARGO_PKG_VERSION"),
            body_len_max: 1 << 20,
            counters: Arc::default(),
            resources: Arc::default(),
            origins: Vec::new(),
            feed: Feed::default(),
            life: rand::random(),
            auth: Arc::default(),
            vault: None,
            notifier: None,
            provider: None,
            has_dkron_names: false,
            page_url: None,
        }
    }
}

/// Returns the routes of the API and of the web UI.
pub fn router<B: Backend>(backend: B, config: HttpConfig) -> Router {
    all_routes(AnyBackend::new(backend), config)
}

fn all_routes(backend: AnyBackend, config: HttpConfig) -> Router {
    let writes = Arc::new(Semaphore::new(WRITES_MAX));
    let calls = calls::all();
    let places = calls.iter().flat_map(|call| {
        let paths = [Some(call.path), call.alias].into_iter().flatten();
        paths.map(|path| ((path, call.method.clone()), call.needs))
    });
    let needs = Arc::new(places.chain(page::needs()).collect());
    let provider = config.provider.as_ref().map(|provider| provider.name());
    let config = Arc::new(config);
    let reads = reads();
    let [open, runs] = [(); 2].map(|()| Arc::new(OpenCalls::new(connections_max() / OPEN_PART)));
    let api = Api(Arc::new(Common {
        backend,
        calls: calls::all,
        config,
        writes,
        needs,
        reads,
        role_views: role_views::RoleViews::default(),
        open,
        runs,
        reports: Semaphore::new(report::REPORTS_MAX),
    }));
    let mut router = Router::new();
    for call in calls {
        if let Some(alias) = call.alias {
            router = router.route(alias, call.route.clone());
        }
        router = router.route(call.path, call.route);
    }
    router
        .merge(page::routes(provider))
        .fallback(no_route_or_page)
        .method_not_allowed_fallback(no_method)
        .layer(from_fn_with_state(Arc::clone(&api.config), around))
        .with_state(api)
}

/// Returns a router with `/metrics`, `/health` and the manual only, without authentication.
pub fn gauges<B: Backend>(backend: B, config: HttpConfig) -> Router {
    gauge_routes(AnyBackend::new(backend), config)
}

fn gauge_routes(backend: AnyBackend, config: HttpConfig) -> Router {
    let config = Arc::new(HttpConfig { auth: Arc::default(), ..config });
    let api = Api(Arc::new(Common {
        backend,
        calls: Vec::new,
        config: Arc::clone(&config),
        writes: Arc::new(Semaphore::new(0)),
        needs: Arc::default(),
        reads: reads(),
        role_views: role_views::RoleViews::default(),
        open: Arc::new(OpenCalls::new(0)),
        runs: Arc::new(OpenCalls::new(0)),
        reports: Semaphore::new(0),
    }));
    Router::new()
        .route("/metrics", get(metrics::show))
        .route("/health", get(health::show))
        .merge(page::manual_routes())
        .fallback(no_route)
        .method_not_allowed_fallback(no_method)
        .layer(from_fn_with_state(config, around))
        .with_state(api)
}

/// The error text for a node that does not answer in time.
const NO_ANSWER: &str = "the node did not answer in time";

/// The data that all handlers share. It is cloned several times for each call.
#[derive(Clone)]
struct Api(Arc<Common>);

impl Deref for Api {
    type Target = Common;

    fn deref(&self) -> &Common {
        &self.0
    }
}

impl Api {
    /// Returns the time by the node's wall clock.
    fn now(&self) -> Wall {
        self.backend.now()
    }
}

/// The content of [`Api`].
struct Common {
    backend: AnyBackend,
    /// Returns the descriptions of all calls, for `GET /v1/openapi.json`.
    calls: fn() -> Vec<Call>,
    config: Arc<HttpConfig>,
    writes: Arc<Semaphore>,
    needs: Arc<Needs>,
    /// Shared reads: linearizable ones, and stale ones.
    reads: [Arc<Reads>; 2],
    role_views: role_views::RoleViews,
    /// The open event streams, followed outputs, and reads that wait for a change.
    open: Arc<OpenCalls>,
    /// The callers that wait for the end of a run.
    runs: Arc<OpenCalls>,
    /// The places for reports in progress.
    reports: Semaphore,
}

/// The caller, passed on to the code that runs after the handler.
#[derive(Clone, Default)]
struct Admitted(Arc<OnceLock<(Api, Caller)>>);

fn reads() -> [Arc<Reads>; 2] {
    let kinds = [Consistency::Linearizable, Consistency::Stale];
    kinds.map(|consistency| Arc::new(Reads::new(consistency)))
}

/// A call without its path and body: its parameters, its caller, and access to the node.
struct ApiCall {
    api: Api,
    params: Params,
    /// Whether the body is YAML. Any other body is read as JSON, whatever its Content-Type.
    is_yaml: bool,
    /// The index of the last log entry that was read, or 0.
    seen: AtomicU64,
    /// The caller. With a `team`, its role is the one in that team.
    caller: Caller,
    /// The caller as it was authenticated.
    admitted: Caller,
    /// The team that the call has selected.
    team: Option<String>,
    /// The time at which the call arrived: see also [`Self::by_cluster_clock`].
    begun: Wall,
    /// The `traceparent` header of the caller (W3C Trace Context).
    parent: Option<String>,
}

impl FromRequestParts<Api> for ApiCall {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, api: &Api) -> Result<Self, ApiError> {
        let in_path = RawPathParams::from_request_parts(parts, api).await.ok();
        let job = in_path.iter().flatten().find(|(key, _)| *key == "job").map(|(_, job)| job);
        let mut caller = api.admit(parts, job).await?;
        if let Some(Admitted(admitted)) = parts.extensions.get() {
            // Fails only if another extractor of this call has already set it.
            let _ = admitted.set((api.clone(), caller.clone()));
        }
        let params = Params::from_request_parts(parts, api).await?;
        let (admitted, mut team) = (caller.clone(), None);
        // A caller without a token must not learn which teams exist.
        let is_known = !(api.config.auth.asks() && caller.from.is_none() && caller.name.is_empty());
        if is_known
            && let Some(it) = TeamFilter::read(api, (&*parts, &params), &caller, job).await?
        {
            (caller.role, team) = (it.role, Some(it.team));
        }
        let kind = parts.headers.get(header::CONTENT_TYPE).and_then(|kind| kind.to_str().ok());
        let is_yaml = kind.is_some_and(|kind| kind.contains("yaml"));
        let parent = parts.headers.get("traceparent").and_then(|parent| parent.to_str().ok());
        let (begun, parent) = (api.now(), parent.map(str::to_owned));
        let (api, seen) = (api.clone(), AtomicU64::new(0));
        Ok(Self { api, params, is_yaml, seen, caller, admitted, team, begun, parent })
    }
}

impl ApiCall {
    /// Whether the caller is unknown although this server requires authentication.
    fn is_unauthenticated(&self) -> bool {
        self.api.config.auth.asks() && self.caller.from.is_none()
    }

    /// Returns the call as it would be without its team filter.
    fn unfiltered(&self) -> Self {
        let (caller, admitted) = (self.admitted.clone(), self.admitted.clone());
        let (api, params, seen) = (self.api.clone(), self.params.clone(), AtomicU64::new(0));
        Self { api, params, seen, caller, admitted, team: None, parent: None, ..*self }
    }

    /// Returns the call with `begun` by [`Self::cluster_time`]. For calls that tell past scheduled
    /// times from future ones. `begun` then no longer shows how long the call has taken.
    async fn by_cluster_clock(mut self) -> Self {
        self.begun = self.cluster_time().await;
        self
    }

    /// Returns the time to compare with those in the history: see [`Self::time_by`].
    async fn cluster_time(&self) -> Wall {
        let status = timeout(Duration::from_secs(1), self.api.backend.request(Request::Status));
        let Ok(Reply::Status(status)) = status.await else { return self.api.now() };
        self.time_by(&status)
    }

    /// Returns the time of this server, or that of the others if `status` says that it is wrong.
    fn time_by(&self, status: &NodeStatus) -> Wall {
        let own = status.observed.clocks.iter().find(|it| it.0 == status.name);
        let ahead = own.map_or(0, |it| it.1.saturating_mul(1_000_000));
        Wall::from_micros(self.api.now().as_micros().saturating_sub(ahead))
    }

    /// Returns the deadline for a call whose body has just arrived.
    fn deadline() -> Instant {
        Instant::now() + ANSWER_TIMEOUT
    }

    /// Sends a request to the node and returns its reply, or the error in it.
    async fn ask(&self, until: Instant, request: Request) -> Result<Reply, RequestError> {
        let late = match request.changes_cluster() {
            true => RequestError::Unknown,
            false => RequestError::NoLeader(NO_ANSWER.to_owned()),
        };
        match timeout_at(until, self.api.request_for(&self.caller, request)).await {
            Ok(Reply::Failed(error)) => Err(error),
            Ok(reply) => Ok(reply),
            Err(_) => Err(late),
        }
    }

    /// Returns the replicated state, linearizable or stale as the call requests.
    async fn view(&self, until: Instant) -> Result<Arc<View>, ApiError> {
        let consistency = self.params.consistency();
        let view = if self.caller.role.is_narrow() {
            // A role for some jobs only gets a filtered state, which cannot be shared with other
            // callers.
            let reply = self.ask(until, Request::Read(consistency)).await?;
            let Reply::View(view) = reply else { return Err(mismatch(&reply)) };
            Arc::from(view)
        } else {
            let [linearizable, stale] = &self.api.reads;
            let reads = match consistency {
                Consistency::Linearizable => linearizable,
                Consistency::Stale => stale,
            };
            let late = |_| RequestError::NoLeader(NO_ANSWER.to_owned());
            let answer = timeout_at(until, reads.read(&self.api.backend)).await.map_err(late)?;
            answer?.ok_or(ApiError::Mismatch)?
        };
        self.see(&view);
        Ok(view)
    }

    fn see(&self, view: &View) {
        self.seen.store(view.applied.map_or(0, |index| index.0), Ordering::Relaxed);
    }

    /// Returns executions of a job, linearizable or stale as the call requests.
    async fn executions(
        &self,
        until: Instant,
        job: &JobName,
        select: Select,
    ) -> Result<Rows, ApiError> {
        let (job, consistency) = (job.clone(), self.params.consistency());
        let name = job.to_string();
        match self.ask(until, Request::Executions { job, select, consistency }).await {
            Ok(Reply::Executions(page)) => Ok(*page),
            Ok(reply) => Err(mismatch(&reply)),
            Err(RequestError::JobNotFound(_)) => Err(ApiError::NoJob(name)),
            Err(error) => Err(error.into()),
        }
    }

    /// Sends a write to the node and returns its result.
    async fn write(&self, until: Instant, write: Write) -> Result<Applied, ApiError> {
        let _slot = self.api.writes.try_acquire().map_err(|_| ApiError::TooMany(WRITES_MAX))?;
        let (begun, timer) = (Instant::now(), timer_of(&write));
        let reply = self.ask(until, Request::Write(write)).await?;
        let Reply::Written(applied) = reply else { return Err(mismatch(&reply)) };
        let took = u64::try_from(begun.elapsed().as_micros()).unwrap_or(u64::MAX);
        self.api.config.counters.node.writes.add(1);
        self.api.config.counters.node.write_micros.add(took);
        if let Some(timer) = timer {
            DKRON.time(timer, begun.elapsed());
        }
        Ok(*applied)
    }

    /// Reads the whole body and returns it as JSON.
    async fn payload(&self, body: Body) -> Result<Bytes, ApiError> {
        self.as_json(self.text(body).await?)
    }

    /// As [`Self::payload`], with warnings about parts of the body that are lost when it is read.
    async fn payload_and_warnings(&self, body: Body) -> Result<(Bytes, Vec<String>), ApiError> {
        let text = self.text(body).await?;
        let json = self.as_json(text.clone())?;
        let mut warnings = Vec::from_iter(job_warnings::repeated_key(&json));
        if self.is_yaml {
            warnings.extend(job_warnings::of_yaml(&text));
        }
        Ok((json, warnings))
    }

    fn as_json(&self, text: Bytes) -> Result<Bytes, ApiError> {
        if !self.is_yaml {
            return Ok(text);
        }
        let text = str::from_utf8(&text).map_err(|error| ApiError::Payload(error.to_string()))?;
        let value = cronclave_formats::yaml::parse(text)
            .map_err(|fault| ApiError::Payload(format!("line {fault}")))?;
        Ok(Bytes::from(value.to_string()))
    }

    async fn text(&self, body: Body) -> Result<Bytes, ApiError> {
        match timeout(BODY_TIMEOUT, read_body(body, self.api.config.body_len_max)).await {
            Ok(Ok(bytes)) => Ok(match text_encoding::plain(&bytes) {
                Cow::Borrowed(text) if text.len() == bytes.len() => bytes,
                Cow::Borrowed(text) => Bytes::copy_from_slice(text),
                Cow::Owned(text) => Bytes::from(text),
            }),
            Ok(Err(error)) => Err(error),
            Err(_) => Err(ApiError::BodyTimeout(BODY_TIMEOUT)),
        }
    }

    /// Returns `value` as a JSON answer.
    fn answer<T: Serialize>(&self, status: StatusCode, value: &T) -> Response {
        json(self.params.layout(), status, value)
    }

    /// Returns `value` as the answer to a read, with the headers for its index and for stale data.
    fn answer_read<T: Serialize>(&self, value: &T) -> Response {
        self.as_read(self.answer(StatusCode::OK, value))
    }

    /// Adds the headers for the index of a read and for stale data.
    fn as_read(&self, mut response: Response) -> Response {
        let seen = Some(self.seen.load(Ordering::Relaxed)).filter(|index| *index > 0);
        response.headers_mut().extend(seen.map(|index| (X_INDEX, HeaderValue::from(index))));
        match self.params.consistency() {
            Consistency::Linearizable => {}
            Consistency::Stale => {
                response.headers_mut().insert(X_STALE, HeaderValue::from_static("true"));
            }
        }
        response
    }
}

/// Adds the length of the whole list to a `response` with a part of it.
fn with_total(mut response: Response, total: usize) -> Response {
    response.headers_mut().insert(X_TOTAL_COUNT, HeaderValue::from(total));
    response
}

/// Returns the error for a reply of the node that does not match the request.
fn mismatch(reply: &Reply) -> ApiError {
    tracing::error!(?reply, "the result of the node does not match the request");
    ApiError::Mismatch
}

fn json<T: Serialize>(layout: Layout, status: StatusCode, value: &T) -> Response {
    let mut bytes = Vec::with_capacity(ANSWER_LEN);
    let written = match layout {
        Layout::Compact => serde_json::to_writer(&mut bytes, value),
        Layout::Pretty => {
            let formatter = serde_json::ser::PrettyFormatter::with_indent(b"    ");
            let mut writer = serde_json::Serializer::with_formatter(&mut bytes, formatter);
            value.serialize(&mut writer)
        }
    };
    written.expect("views have text keys and no failing serializers");
    let content_type = HeaderValue::from_static("application/json; charset=utf-8");
    (status, [(header::CONTENT_TYPE, content_type)], Body::from(bytes)).into_response()
}

async fn read_body(body: Body, len_max: usize) -> Result<Bytes, ApiError> {
    let announced = usize::try_from(body.size_hint().lower()).unwrap_or(usize::MAX);
    if announced > len_max.saturating_add(DRAIN_LEN_MAX) {
        return Err(ApiError::TooLarge(len_max));
    }
    let mut stream = body.into_data_stream();
    let (mut kept, mut len) = (Vec::new(), 0_usize);
    while let Some(chunk) = stream.next().await {
        let chunk = chunk.map_err(|error| ApiError::Payload(error.to_string()))?;
        len = len.saturating_add(chunk.len());
        if len <= len_max {
            kept.extend_from_slice(&chunk);
        } else if len > len_max.saturating_add(DRAIN_LEN_MAX) {
            break;
        }
    }
    if len > len_max { Err(ApiError::TooLarge(len_max)) } else { Ok(Bytes::from(kept)) }
}

/// Middleware for all calls: adds the common headers, and restricts pages of other origins.
async fn around(State(config): State<Arc<HttpConfig>>, mut call: HttpCall, next: Next) -> Response {
    let admitted = Admitted::default();
    call.extensions_mut().insert(admitted.clone());
    let reads = matches!(*call.method(), Method::GET | Method::HEAD);
    let is_health = call.uri().path() == "/health";
    // With this header a browser asks what a page of another origin is allowed to do.
    let is_preflight = call.headers().contains_key(header::ACCESS_CONTROL_REQUEST_METHOD);
    let is_listed = is_listed(call.headers(), &config.origins);
    let foreign = || foreign_origin(call.headers()).filter(|_| !is_listed);
    let mut response = if *call.method() == Method::OPTIONS {
        match is_health && !is_preflight {
            true => next.run(call).await,
            false => StatusCode::NO_CONTENT.into_response(),
        }
    } else if let Some(origin) = (!reads).then(foreign).flatten() {
        ApiError::CrossOrigin(origin).into_response()
    } else {
        next.run(call).await
    };
    if let Some((api, caller)) = admitted.0.get() {
        response = end_in_time(response, api, caller);
    }
    let headers = response.headers_mut();
    if let Ok(name) = HeaderValue::from_bytes(config.node_name.as_str().as_bytes()) {
        headers.insert(X_WHOM, name);
    }
    // If callers need a token, only listed origins get CORS headers, so no other page can read
    // answers.
    if config.auth.asks() && !is_listed {
        return response;
    }
    let all = HeaderValue::from_static("*");
    headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, all.clone());
    headers.insert(header::ACCESS_CONTROL_ALLOW_HEADERS, all.clone());
    headers.insert(header::ACCESS_CONTROL_EXPOSE_HEADERS, all);
    let methods = HeaderValue::from_static(match is_listed {
        true => "GET, HEAD, POST, PUT, PATCH, DELETE",
        false => "GET, HEAD",
    });
    headers.insert(header::ACCESS_CONTROL_ALLOW_METHODS, methods);
    response
}

/// Whether the call comes from a web page of an origin with full access.
fn is_listed(headers: &HeaderMap, origins: &[String]) -> bool {
    let origin = headers.get(header::ORIGIN).and_then(|value| value.to_str().ok());
    origin.is_some_and(|origin| origins.iter().any(|listed| listed == origin))
}

/// Returns the origin of the web page that made the call, if it is not this server. Only browsers
/// send an origin.
fn foreign_origin(headers: &HeaderMap) -> Option<String> {
    let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    let shown = |origin: Option<&str>| origin.unwrap_or("unnamed").to_owned();
    let origin = text("origin");
    match text("sec-fetch-site") {
        Some("same-origin" | "none") => return None,
        Some(_) => return Some(shown(origin)),
        None => {}
    }
    // Browsers send `null` if they hide the origin. It has no host, so it equals none.
    let authority = origin?.split_once("://").map(|(_, authority)| authority);
    if authority.is_some() && authority == text("host") { None } else { Some(shown(origin)) }
}

/// Answers a path that does not exist: with a page for a browser, unless it is one of the API.
async fn no_route_or_page(method: Method, uri: Uri, headers: HeaderMap) -> Response {
    let accepted = headers.get(header::ACCEPT).and_then(|value| value.to_str().ok());
    match accepted.is_some_and(|it| it.contains("text/html")) && !uri.path().starts_with("/v1/") {
        true => page::not_found(uri.path()),
        false => no_route(method, uri).await,
    }
}

async fn no_route(method: Method, uri: Uri) -> Response {
    let path = uri.path();
    match path.strip_suffix('/') {
        // Redirects as Dkron's router does. Only below /v1/, so that no path can name another host.
        Some(trimmed) if path.starts_with("/v1/") => {
            let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();
            let location = format!("{trimmed}{query}");
            let status = match method {
                Method::GET | Method::HEAD => StatusCode::MOVED_PERMANENTLY,
                _ => StatusCode::TEMPORARY_REDIRECT,
            };
            (status, [(header::LOCATION, location)]).into_response()
        }
        _ => ApiError::NoRoute(path.to_owned()).into_response(),
    }
}

async fn no_method(method: Method, uri: Uri) -> ApiError {
    ApiError::Method(method.to_string(), uri.path().to_owned())
}
