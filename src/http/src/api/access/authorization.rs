//! Authentication of calls to the API.
//!
//! Each call in `calls` declares the least role that it requires, so that others are refused before
//! their bodies are read. A restricted role can make only the calls in `restricted_calls`. What a
//! role may do with which job is decided by the [core](cronclave_scheduler::state::permissions):
//! each request goes to the node with its caller.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use axum::extract::MatchedPath;
use axum::http::request::Parts;
use axum::http::{HeaderMap, Method, header};
use cronclave_core::node::request::{Reply, Request, Write};
use cronclave_handle::http_auth::{Caller, Origin};
use cronclave_jobs::history::audit_entry::Author;
use cronclave_jobs::model::access::{AccessChange, Rank};

use super::local_callers::{Peer, is_forwarded};
use super::restricted_calls::is_open_to;
use crate::error::ApiError;
use crate::{Api, Backend};

/// The cookie with the token of a user who has signed in to the web UI.
pub(crate) const COOKIE: &str = "cronclave";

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
pub(crate) type Needs = BTreeMap<(&'static str, Method), Option<Rank>>;

/// Returns the value of a cookie.
pub(crate) fn cookie<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    let cookies = headers.get(header::COOKIE)?.to_str().ok()?.split(';');
    let mut cookies = cookies.filter_map(|cookie| cookie.trim().split_once('='));
    cookies.find(|(key, _)| *key == name).map(|(_, value)| value)
}

/// Returns the token of a call: a bearer token, or from the header of Dkron Pro, or from the cookie
/// of the web UI.
pub(crate) fn token(headers: &HeaderMap) -> Option<&str> {
    let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    let bearer = text(header::AUTHORIZATION.as_str()).and_then(|value| {
        let (scheme, token) = value.split_once(' ')?;
        scheme.eq_ignore_ascii_case("bearer").then_some(token)
    });
    let found = bearer.or_else(|| text("x-dkron-token")).or_else(|| cookie(headers, COOKIE))?;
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
    /// Authenticates the caller, and checks that they are allowed to make this call. `job` is
    /// the one in its path.
    pub(crate) async fn admit(&self, parts: &Parts, job: Option<&str>) -> Result<Caller, ApiError> {
        let path = parts.extensions.get::<MatchedPath>().map_or("", MatchedPath::as_str);
        let is_read = matches!(parts.method, Method::GET | Method::HEAD);
        let method = if is_read { Method::GET } else { parts.method.clone() };
        let by_default = if is_read { Rank::Viewer } else { Rank::Admin };
        let known = self.needs.iter().find(|((of, by), _)| *of == path && *by == method);
        let needs = known.map_or(Some(by_default), |(_, needs)| *needs);
        let (token, origin) = (token(&parts.headers), origin(parts));
        let auth = &self.config.auth;
        let mut admitted = auth.check(token, origin, self.now(), needs.unwrap_or_default());
        // The search for a proxy's process is slow, so it is done only where it decides.
        if token.is_none()
            && admitted.is_ok()
            && auth.asks()
            && let Some(peer) = parts.extensions.get::<Peer>()
            && peer.is_proxy().await
        {
            let origin = Origin { is_here: false, ..origin };
            admitted = auth.check(token, origin, self.now(), needs.unwrap_or_default());
        }
        let Some(needs) = needs else {
            return Ok(admitted.unwrap_or_else(|_| Caller::nobody()));
        };
        let caller = admitted?;
        if !is_open_to(&caller.role, &method, path) {
            return Err(ApiError::Forbidden(format!(
                "this call needs the role {} for the whole cluster, but the role of the caller is \
                 {}",
                needs.as_str(),
                caller.role
            )));
        }
        if job.and_then(|job| caller.role.rank_for_name(job)).unwrap_or(caller.role.rank) < needs {
            return Err(ApiError::Forbidden(format!(
                "this call needs the role {}, but the role of the caller is {}",
                needs.as_str(),
                caller.role
            )));
        }
        if caller.is_news {
            let change = AccessChange::Used { name: caller.name.clone(), at: self.now() };
            let (backend, write) = (self.backend.clone(), Write::Access(change));
            // If this fails, it is tried again after an hour.
            tokio::spawn(async move { backend.request(Request::Write(write)).await });
        }
        Ok(caller)
    }

    /// Sends a request to the node on behalf of `caller`. A restricted role gets only what it
    /// may see.
    pub(crate) async fn request_for(&self, caller: &Caller, request: Request) -> Reply {
        if let Request::Write(write) = request {
            let request = match author(caller) {
                Some(by) => Request::WriteBy(by, write),
                None => Request::Write(write),
            };
            self.backend.request(request).await
        } else if caller.role.is_narrow() {
            // Boxed, so that the futures of all handlers do not grow by it.
            Box::pin(self.read_as(&caller.role, request)).await
        } else {
            self.backend.request(request).await
        }
    }
}

/// Returns a caller as writes and the audit log name it, if anything is known about it.
pub(crate) fn author(caller: &Caller) -> Option<Arc<Author>> {
    let Caller { name, from, credential, .. } = caller;
    (from.is_some() || !name.is_empty() || credential.is_some()).then(|| {
        let from = from.map(|addr| addr.to_canonical().to_string()).unwrap_or_default();
        Arc::new(Author { name: name.clone(), from, credential: *credential })
    })
}
