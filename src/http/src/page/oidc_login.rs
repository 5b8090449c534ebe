//! Signing in to the web UI through an OpenID Connect provider: the way there and back.
//!
//! A user who comes back gets a token for half a day, like the token of any other caller. A user
//! can have up to [`SIGNED_IN_MAX`] of them, one for each browser.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use askama::Template;
use axum::extract::{Query, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{Html, IntoResponse, Redirect, Response};
use cronclave_base::time::Wall;
use cronclave_core::node::request::{Consistency, Reply, Request, Write};
use cronclave_handle::http_auth::{Origin, draw_token, hash_of};
use cronclave_jobs::history::audit_entry::Author;
use cronclave_jobs::model::access::{AccessChange, Rank, Token};
use cronclave_providers::oidc::{NotSignedIn, Person, Provider, Trip};
use cronclave_scheduler::state::State as Jobs;
use cronclave_scheduler::state::command_result::Applied;
use tokio::time::{Instant, sleep};

use super::login::{Login, cookie_of, place};
use crate::api::access::authorization::COOKIE;
use crate::api::access::token_names::role_of_user;
use crate::error::ApiError;
use crate::{ANSWER_TIMEOUT, Api, Backend};

/// Time for which a user stays signed in.
const VALID_FOR: Duration = Duration::from_secs(12 * 3_600);

/// Maximum number of such tokens of one user. A further one replaces the oldest.
const SIGNED_IN_MAX: usize = 8;

/// The cookie that is kept while a browser is at the provider, and its lifetime in seconds.
const TRIP: &str = "cronclave-trip";
const TRIP_SECS: u32 = 900;

/// A page that forwards the browser to its destination. After a redirect the browser would still
/// treat the request as coming from the provider, and would not send the cookie with the token.
#[derive(Template)]
#[template(path = "signed_in.html")]
struct SignedIn {
    to: String,
}

/// `GET /login/provider`: sends the browser to the provider.
pub(super) async fn go(
    State(api): State<Api>,
    Query(query): Query<BTreeMap<String, String>>,
) -> Result<Response, ApiError> {
    let provider = provider(&api)?;
    let trip = Trip::begin();
    let way = match provider.way(&trip).await {
        Ok(way) => way,
        Err(error) => return Ok(refuse(provider, &error)),
    };
    let to = query.get("to").map_or("", String::as_str);
    let Trip { state, nonce, verifier } = trip;
    let kept = format!("{state}.{nonce}.{verifier}.{}", cronclave_net::url::escape(to));
    let cookie = header_of(&cookie_of(TRIP, &kept, TRIP_SECS, "Lax", provider.is_secure()));
    Ok(([(header::SET_COOKIE, cookie)], Redirect::to(&way)).into_response())
}

/// `GET /login/back`: signs in the user who comes back from the provider.
pub(super) async fn back(
    State(api): State<Api>,
    headers: HeaderMap,
    Query(query): Query<BTreeMap<String, String>>,
) -> Result<Response, ApiError> {
    let provider = provider(&api)?;
    let signed_in = sign_in(&api, provider, &headers, &query).await;
    let (token, to) = match signed_in {
        Ok(signed_in) => signed_in,
        Err(error) => return Ok(refuse(provider, &error)),
    };
    let secs = u32::try_from(VALID_FOR.as_secs()).unwrap_or(u32::MAX);
    let is_secure = provider.is_secure();
    let cookies = [
        (header::SET_COOKIE, cookie_of(COOKIE, &token, secs, "Strict", is_secure)),
        (header::SET_COOKIE, cookie_of(TRIP, "", 0, "Lax", is_secure)),
    ];
    // The URL of this answer is one level below the start page.
    let shown = SignedIn { to: format!(".{}", place(&to)) }.render().unwrap_or_default();
    let mut response = (StatusCode::OK, Html(shown)).into_response();
    for (name, text) in cookies {
        response.headers_mut().append(name, header_of(&text));
    }
    Ok(response)
}

fn provider(api: &Api) -> Result<&Provider, ApiError> {
    let missing = || ApiError::NotFound("this server has no OpenID Connect provider".to_owned());
    api.config.provider.as_deref().ok_or_else(missing)
}

fn refuse(provider: &Provider, error: &NotSignedIn) -> Response {
    let (base, text) = ("../".to_owned(), error.to_string());
    Login { base, text, to: String::new(), provider: Some(provider.name()) }.answer()
}

fn header_of(text: &str) -> HeaderValue {
    HeaderValue::from_str(text).unwrap_or(HeaderValue::from_static(""))
}

/// Checks the answer of the provider. Returns a new token for the user, and the page to open.
async fn sign_in(
    api: &Api,
    provider: &Provider,
    headers: &HeaderMap,
    query: &BTreeMap<String, String>,
) -> Result<(String, String), NotSignedIn> {
    let fail = |text: &str| NotSignedIn(text.to_owned());
    if let Some(error) = query.get("error_description").or_else(|| query.get("error")) {
        return Err(NotSignedIn(format!("{} says: {error}", provider.name())));
    }
    let cookies = headers.get_all(header::COOKIE).iter().filter_map(|value| value.to_str().ok());
    let mut cookies = cookies.flat_map(|text| text.split(';')).map(str::trim);
    let kept = cookies.find_map(|text| text.strip_prefix(TRIP)?.strip_prefix('='));
    let parts: Vec<&str> = kept.unwrap_or_default().splitn(4, '.').collect();
    let [state, nonce, verifier, to] = parts.as_slice() else {
        return Err(fail("sign-in timed out, or this browser blocks cookies: try again"));
    };
    if query.get("state").map(String::as_str) != Some(*state) {
        return Err(fail("this answer belongs to another sign-in: try again"));
    }
    let [state, nonce, verifier] = [state, nonce, verifier].map(|part| (*part).to_owned());
    let trip = Trip { state, nonce, verifier };
    let code = query.get("code").ok_or_else(|| fail("the provider sent no authorization code"))?;
    let person = provider.who(&trip, code).await?;
    let to = percent(to);
    Ok((grant(api, person).await?, to))
}

/// Reverses `escape`.
fn percent(text: &str) -> String {
    let url = reqwest::Url::parse(&format!("https://form.invalid/?to={text}")).ok();
    let pair = url.and_then(|url| url.query_pairs().next().map(|(_, to)| to.into_owned()));
    pair.unwrap_or_default()
}

/// Creates a token for a user, and waits until this server accepts it.
async fn grant(api: &Api, person: Person) -> Result<String, NotSignedIn> {
    let reply = api.backend.request(Request::Read(Consistency::Stale)).await;
    let Reply::View(view) = reply else {
        return Err(NotSignedIn("this server does not answer: try another one".to_owned()));
    };
    let (secret, created) = (draw_token(), api.now());
    let name = free_name(&view.state, &person.name, created);
    let author = Author::trusted(name.clone(), String::new());
    let expires = Some(created + VALID_FOR);
    let role = role_of_user(view.state.access(), person.role);
    let token = Token { hash: hash_of(&secret), role: role.clone(), created, expires, used: None };
    let write = Write::Access(AccessChange::Grant { name, token });
    let reply = api.backend.request(Request::WriteBy(Arc::new(author), write)).await;
    if let Reply::Failed(error) = &reply {
        return Err(NotSignedIn(error.to_string()));
    }
    if let Reply::Written(applied) = &reply
        && matches!(**applied, Applied::Rejected(_))
    {
        let text = format!("unknown role {role} in the setting oidc-role");
        return Err(NotSignedIn(text));
    }
    let until = Instant::now() + ANSWER_TIMEOUT;
    let auth = &api.config.auth;
    let is_known = || auth.check(Some(&secret), Origin::default(), api.now(), Rank::Viewer).is_ok();
    while !is_known() && Instant::now() < until {
        sleep(Duration::from_millis(10)).await;
    }
    Ok(secret)
}

/// Revokes the token of a user who signs out, if they got it through the provider. A token that was
/// created for them by name stays valid, because it may be in use elsewhere.
pub(super) async fn end_session(api: &Api, token: &str) {
    let caller = api.config.auth.check(Some(token), Origin::default(), api.now(), Rank::Viewer);
    let Ok(caller) = caller else { return };
    let reply = api.backend.request(Request::Read(Consistency::Stale)).await;
    let Reply::View(view) = reply else { return };
    let stored = view.state.access().tokens.get(&caller.name);
    if !stored.is_some_and(|token| is_session(&caller.name, token)) {
        return;
    }
    let author = Author::trusted(caller.name.clone(), String::new());
    let write = Write::Access(AccessChange::Revoke { name: caller.name });
    let reply = api.backend.request(Request::WriteBy(Arc::new(author), write)).await;
    if let Reply::Failed(error) = reply {
        tracing::warn!(%error, "cannot revoke the token of a user who has signed out");
    }
}

/// Whether a token was created by [`grant`].
fn is_session(name: &str, token: &Token) -> bool {
    let number = name.strip_suffix(')').and_then(|name| name.rsplit_once(" (")?.1.parse().ok());
    let is_numbered = number.is_some_and(|number| (1..=SIGNED_IN_MAX).contains(&number));
    is_numbered && token.expires == Some(token.created + VALID_FOR)
}

/// Returns the name for a new token of a user: one that is free or has expired, or else that of the
/// oldest token.
fn free_name(state: &Jobs, person: &str, now: Wall) -> String {
    let tokens = &state.access().tokens;
    let names = (1..=SIGNED_IN_MAX).map(|number| format!("{person} ({number})"));
    let age = |name: &String| {
        let token = tokens.get(name).filter(|token| token.expires.is_none_or(|end| end > now));
        token.map(|token| token.created)
    };
    names.min_by_key(age).unwrap_or_default()
}
