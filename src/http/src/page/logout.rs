//! Signing out of the web UI.

use axum::extract::State;
use axum::http::{HeaderMap, header};
use axum::response::{IntoResponse, Redirect, Response};

use super::login::cookie;
use super::oidc_login;
use crate::Api;
use crate::api::access::authorization::token;

/// `POST /logout`: signs out.
pub(super) async fn sign_out(State(api): State<Api>, headers: HeaderMap) -> Response {
    if let Some(token) = token(&headers) {
        oidc_login::end_session(&api, token).await;
    }
    let cookie = cookie("", 0, &headers, false);
    ([(header::SET_COOKIE, cookie)], Redirect::to("./")).into_response()
}
