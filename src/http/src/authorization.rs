//! Authentication and authorization of calls to the API.
//!
//! Each call in `calls` declares the role that it requires. A role for some jobs only is enforced
//! where the API sends requests to the node, so handlers need not check it: such a caller gets a
//! state without the other jobs, and a write that affects one of them is rejected.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use axum::extract::MatchedPath;
use axum::http::request::Parts;
use axum::http::{HeaderMap, Method, header};
use chrono::Utc;
use cronclave_core::history::audit_entry::Author;
use cronclave_core::id::JobName;
use cronclave_core::jobs::access::{AccessChange, Rank, Role};
use cronclave_core::jobs::pause_scope::Scope;
use cronclave_core::node::request::{Consistency, Reply, Request, RequestError, Write};
use cronclave_core::state::State;
use cronclave_core::state::command::ClusterRule;
use cronclave_core::time::Wall;
use cronclave_handle::http_auth::{Caller, Origin};

use super::error::ApiError;
use super::local_callers::{Peer, is_forwarded};
use super::{Api, Backend};

/// The cookie with the token of a user who has signed in to the web UI.
pub(super) const COOKIE: &str = "cronclave";

/// The origin of a connection. The listener adds it to each call.
#[derive(Clone, Copy, Debug)]
pub struct Remote {
    /// The IP address of the client.
    pub addr: IpAddr,
    /// Whether the address belongs to this machine.
    pub is_here: bool,
}

/// The minimum role for each call, by path and method. `None` means that no authentication is
/// needed.
pub(super) type Needs = BTreeMap<(&'static str, Method), Option<Rank>>;

/// Returns the wall clock time.
pub(super) fn now() -> Wall {
    Wall::from_micros(Utc::now().timestamp_micros())
}

/// Returns the token of a call: a bearer token, or from the header of Dkron Pro, or from the cookie
/// of the web UI.
pub(super) fn token(headers: &HeaderMap) -> Option<&str> {
    let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    let bearer = text(header::AUTHORIZATION.as_str()).and_then(|value| {
        let (scheme, token) = value.split_once(' ')?;
        scheme.eq_ignore_ascii_case("bearer").then_some(token)
    });
    let cookies = text(header::COOKIE.as_str()).unwrap_or_default().split(';');
    let mut cookies = cookies.filter_map(|cookie| cookie.trim().split_once('='));
    let in_cookie = || cookies.find(|(name, _)| *name == COOKIE).map(|(_, token)| token);
    let found = bearer.or_else(|| text("x-dkron-token")).or_else(in_cookie)?;
    Some(found.trim()).filter(|token| !token.is_empty())
}

/// Returns the origin of a call. A request that shows a proxy never counts as local.
fn origin(parts: &Parts) -> Origin {
    let remote = parts.extensions.get::<Remote>();
    Origin {
        addr: remote.map(|remote| remote.addr),
        is_here: remote.is_some_and(|remote| remote.is_here) && !is_forwarded(parts),
    }
}

impl Api {
    /// Authenticates the caller, and checks that they are allowed to make this call.
    pub(super) async fn admit(&self, parts: &Parts) -> Result<Caller, ApiError> {
        let path = parts.extensions.get::<MatchedPath>().map_or("", MatchedPath::as_str);
        let is_read = matches!(parts.method, Method::GET | Method::HEAD);
        let method = if is_read { Method::GET } else { parts.method.clone() };
        let by_default = if is_read { Rank::Viewer } else { Rank::Admin };
        let known = self.needs.iter().find(|((of, by), _)| *of == path && *by == method);
        let needs = known.map_or(Some(by_default), |(_, needs)| *needs);
        let (token, origin) = (token(&parts.headers), origin(parts));
        let auth = &self.config.auth;
        let mut admitted = auth.check(token, origin, now(), needs.unwrap_or_default());
        // The search for a proxy's process is slow, so it is done only where it decides.
        if token.is_none()
            && admitted.is_ok()
            && auth.asks()
            && let Some(peer) = parts.extensions.get::<Peer>()
            && peer.is_proxy().await
        {
            let origin = Origin { is_here: false, ..origin };
            admitted = auth.check(token, origin, now(), needs.unwrap_or_default());
        }
        let Some(needs) = needs else {
            return Ok(admitted.unwrap_or_else(|_| Caller::nobody()));
        };
        let caller = admitted?;
        if caller.role.rank < needs {
            return Err(ApiError::Forbidden(format!(
                "this call needs the role {}, but the role of the caller is {}",
                needs.as_str(),
                caller.role
            )));
        }
        if caller.is_news {
            let change = AccessChange::Used { name: caller.name.clone(), at: now() };
            let (backend, write) = (self.backend.clone(), Write::Access(change));
            // If this fails, it is tried again after an hour.
            tokio::spawn(async move { backend.request(Request::Write(write)).await });
        }
        Ok(caller)
    }

    /// Sends a request to the node for `caller`, restricted to the jobs of their role.
    pub(super) async fn request_for(&self, caller: &Caller, request: Request) -> Reply {
        let is_narrow = caller.role.is_narrow();
        if is_narrow && let Err(error) = self.check(&caller.role, &request).await {
            return Reply::Failed(error);
        }
        let is_somebody = caller.from.is_some() || !caller.name.is_empty();
        let request = if is_somebody && let Request::Write(write) = request {
            let from = caller.from.map(|addr| addr.to_canonical().to_string());
            let (name, from) = (caller.name.clone(), from.unwrap_or_default());
            Request::WriteBy(Arc::new(Author { name, from }), write)
        } else {
            request
        };
        let reply = self.backend.request(request).await;
        if is_narrow && let Reply::View(mut view) = reply {
            view.state = view.state.seen_by(&caller.role);
            Reply::View(view)
        } else {
            reply
        }
    }

    /// Rejects a request that affects jobs outside of the role.
    async fn check(&self, role: &Role, request: &Request) -> Result<(), RequestError> {
        let (jobs, spec) = match request {
            Request::Executions { job, .. } => (vec![job], None),
            Request::Write(write) => concerned(write)?,
            Request::Read(_)
            | Request::Members
            | Request::Status
            | Request::Output { .. }
            | Request::WriteBy(..)
            | Request::Leave
            | Request::Remove { .. }
            | Request::HandOver { .. } => return Ok(()),
        };
        if let Some(spec) = spec.filter(|spec| !role.covers(spec)) {
            let job = &spec.name;
            let text = format!("the role {role} of the caller does not cover the job {job}");
            return Err(RequestError::NotAllowed(text));
        }
        let reply = self.backend.request(Request::Read(Consistency::Stale)).await;
        let Reply::View(view) = reply else {
            return Err(RequestError::NoLeader("the node did not answer".to_owned()));
        };
        let hidden = jobs.into_iter().find(|job| is_hidden(&view.state, role, job));
        hidden.map_or(Ok(()), |job| Err(RequestError::JobNotFound(job.clone())))
    }
}

/// Whether a job exists and is outside of the role.
fn is_hidden(state: &State, role: &Role, job: &JobName) -> bool {
    state.job(job).is_some_and(|job| !role.covers(&job.spec))
}

/// Returns the jobs that a write affects, and the definition that it saves.
fn concerned(
    write: &Write,
) -> Result<(Vec<&JobName>, Option<&cronclave_core::jobs::job::JobSpec>), RequestError> {
    let others = || {
        let text = "the role of the caller covers only some jobs, but this call affects others too";
        Err(RequestError::NotAllowed(text.to_owned()))
    };
    match write {
        Write::PutJob(spec) => Ok((vec![&spec.name], Some(spec))),
        Write::DeleteJob(name)
        | Write::ToggleJob(name)
        | Write::RunJob(name)
        | Write::ForceJob(name)
        | Write::ForgetRuns(name)
        | Write::Count(name, _)
        | Write::RunWith { name, .. } => Ok((vec![name], None)),
        Write::Rule(
            ClusterRule::Pause { scope: Scope::Job(name), .. }
            | ClusterRule::PauseUntil { scope: Scope::Job(name), .. }
            | ClusterRule::Resume { scope: Scope::Job(name) },
        ) => Ok((vec![name], None)),
        // The handler has already found the execution among those of a visible job.
        Write::Cancel { .. } => Ok((Vec::new(), None)),
        // The handler has checked each edit, and the state rejects one whose job has changed.
        Write::Batch(_) => Ok((Vec::new(), None)),
        Write::DeleteTree(_)
        | Write::SetTimezone(_)
        | Write::ZoneRules(_)
        | Write::Rule(_)
        | Write::Access(_) => others(),
    }
}
