//! Signing in to the web UI with a token. The token of the user is kept in a cookie that scripts
//! cannot read and other sites cannot send. So all servers accept it, and none needs to store
//! sessions.

use askama::Template;
use axum::Form;
use axum::extract::State;
use axum::extract::rejection::FormRejection;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{Html, IntoResponse, Redirect, Response};
use cronclave_handle::http_auth::Origin;
use cronclave_jobs::model::access::Rank;
use cronclave_net::url::escape;
use serde::Deserialize;

use crate::Api;
use crate::api::access::authorization::COOKIE;
use crate::error::ApiError;
use crate::public_url::OverTls;

/// Maximum time for which a user stays signed in, in seconds. A token can expire earlier.
const STAY_SECS: u32 = 30 * 86_400;

/// The sign-in page.
#[derive(Template)]
#[template(path = "login.html")]
pub(super) struct Login {
    pub(super) base: String,
    pub(super) text: String,
    /// The page to open after signing in, relative to the start page.
    pub(super) to: String,
    /// Display name of the OpenID Connect provider, if there is one.
    pub(super) provider: Option<String>,
}

impl Login {
    fn escaped(&self) -> String {
        escape(&self.to)
    }

    pub(super) fn answer(&self) -> Response {
        (StatusCode::UNAUTHORIZED, Html(self.render().unwrap_or_default())).into_response()
    }
}

/// The fields of the sign-in form.
#[derive(Deserialize)]
pub(super) struct Entry {
    token: String,
    #[serde(default)]
    to: String,
}

/// Returns `to` as a relative URL if it is a page of this web UI, else the start page.
pub(super) fn place(to: &str) -> String {
    let is_ours = !to.starts_with(['/', '\\']) && !to.contains([':', '\\']) && !to.contains("//");
    format!("./{}", if is_ours { to } else { "" })
}

/// Returns the cookie with the token of a user, or without one to remove it.
pub(super) fn cookie(token: &str, secs: u32, headers: &HeaderMap, is_tls: bool) -> HeaderValue {
    // A proxy that terminates TLS sets this header.
    let is_secure =
        is_tls || headers.get("x-forwarded-proto").is_some_and(|scheme| scheme == "https");
    let text = cookie_of(COOKIE, token, secs, "Strict", is_secure);
    HeaderValue::from_str(&text).unwrap_or(HeaderValue::from_static(""))
}

/// Returns a cookie that scripts cannot read.
pub(super) fn cookie_of(
    name: &str,
    text: &str,
    secs: u32,
    same_site: &str,
    is_secure: bool,
) -> String {
    let secure = if is_secure { "; Secure" } else { "" };
    format!("{name}={text}; Path=/; HttpOnly; SameSite={same_site}; Max-Age={secs}{secure}")
}

/// `POST /login`: signs in with a token.
pub(super) async fn sign_in(
    State(api): State<Api>,
    headers: HeaderMap,
    tls: Option<axum::Extension<OverTls>>,
    form: Result<Form<Entry>, FormRejection>,
) -> Result<Response, ApiError> {
    let Form(entry) = form.map_err(|error| ApiError::BadRequest(error.body_text()))?;
    let token = entry.token.trim();
    let is_text = token.bytes().all(|byte| byte.is_ascii_graphic() && byte != b';');
    let admitted = api.config.auth.check(Some(token), Origin::default(), api.now(), Rank::Viewer);
    match admitted.map_err(|error| error.to_string()) {
        Ok(_) if is_text => {
            let cookie = cookie(token, STAY_SECS, &headers, tls.is_some());
            Ok(([(header::SET_COOKIE, cookie)], Redirect::to(&place(&entry.to))).into_response())
        }
        other => {
            let text = other.err().unwrap_or_else(|| "the token has invalid characters".to_owned());
            let provider = api.config.provider.as_ref().map(|provider| provider.name());
            Ok(Login { base: "./".to_owned(), text, to: entry.to, provider }.answer())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_is_sent_to_places_of_this_page_alone() {
        for (to, right) in
            [("jobs?q=a", "./jobs?q=a"), ("", "./"), ("jobs/a/runs/1-0", "./jobs/a/runs/1-0")]
        {
            assert_eq!(place(to), right);
        }
        for to in ["//evil", "/\\evil", "https://evil", "a//b", "javascript:x", "\\\\evil"] {
            assert_eq!(place(to), "./", "{to}");
        }
    }
}
