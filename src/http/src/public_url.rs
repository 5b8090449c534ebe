//! The URL at which a caller reaches this server, for links to the manual: [`PublicUrl`].

use std::convert::Infallible;

use axum::extract::FromRequestParts;
use axum::http::header;
use axum::http::request::Parts;
use axum::http::uri::Authority;

use super::Api;
use crate::api::access::local_callers::is_forwarded;

/// Marks a call that has come over TLS. The listener adds it.
#[derive(Clone, Copy)]
pub(super) struct OverTls;

/// The root of the web UI without its last slash, or an empty text if it is unknown.
///
/// `page-url` counts only for calls through a proxy. A load balancer takes out all servers while
/// there is no leader, and a caller that has reached this server has a better way then.
pub(super) struct PublicUrl(String);

impl PublicUrl {
    /// Returns the URL of a path that begins with a slash.
    pub(super) fn of(&self, path: &str) -> String {
        format!("{}{path}", self.0)
    }
}

impl FromRequestParts<Api> for PublicUrl {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, api: &Api) -> Result<Self, Infallible> {
        if let Some(url) = api.config.page_url.as_deref().filter(|_| is_forwarded(parts)) {
            return Ok(Self(url.trim_end_matches('/').to_owned()));
        }
        let is_https = parts.extensions.get::<OverTls>().is_some()
            || parts.headers.get("x-forwarded-proto").is_some_and(|scheme| scheme == "https");
        let scheme = if is_https { "https" } else { "http" };
        let host = parts.headers.get(header::HOST);
        let host = host.and_then(|host| Authority::try_from(host.as_bytes()).ok());
        Ok(Self(host.map(|host| format!("{scheme}://{host}")).unwrap_or_default()))
    }
}
