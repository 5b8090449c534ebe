//! `?team=` on reading calls and pages: [`TeamFilter`].
//!
//! The caller gets its role in that one team, so it sees what a member sees. Pages also take the
//! team from a cookie, so that the choice stays from page to page.

use std::sync::Arc;

use axum::http::Method;
use axum::http::request::Parts;
use cronclave_handle::http_auth::Caller;
use cronclave_jobs::model::access::Role;

use super::authorization::cookie;
use crate::Api;
use crate::error::ApiError;
use crate::query::Params;

/// The cookie with the team that a user has selected in the web UI.
const COOKIE: &str = "cronclave-team";

/// The team that a call has selected.
pub(crate) struct TeamFilter {
    /// The name of the team.
    pub(crate) team: String,
    /// The caller's role in that team.
    pub(crate) role: Arc<Role>,
}

impl TeamFilter {
    /// Reads the filter of a call. `job` is the one in its path. The cookie does not apply to the
    /// page of a job of another team, so links to it work.
    ///
    /// # Errors
    /// If `?team=` names no team of the caller.
    pub(crate) async fn read(
        api: &Api,
        (parts, params): (&Parts, &Params),
        caller: &Caller,
        job: Option<&str>,
    ) -> Result<Option<Self>, ApiError> {
        let path = parts.uri.path();
        if !matches!(parts.method, Method::GET | Method::HEAD) {
            return Ok(None);
        }
        if let Some(team) = params.value("team") {
            return Self::new(api, &caller.role, team).await.map(Some);
        }
        let is_page = !["/v1", "/health", "/metrics"].iter().any(|it| path.starts_with(it));
        let Some(team) = cookie(&parts.headers, COOKIE).filter(|it| is_page && !it.is_empty())
        else {
            return Ok(None);
        };
        let has_job = |it: &Self| job.is_none_or(|job| it.role.rank_for_name(job).is_some());
        Ok(Self::new(api, &caller.role, team).await.ok().filter(has_job))
    }

    async fn new(api: &Api, role: &Role, team: &str) -> Result<Self, ApiError> {
        if role.is_narrow() && !role.is_of_teams() {
            return Err(ApiError::BadRequest(format!(
                "the role of the caller is {role}, which has no teams: remove the filter {team:?}"
            )));
        }
        let rank = if role.is_of_teams() { role.rank_in(team) } else { Some(role.rank) };
        let state = api.local_state().await;
        let known = rank.filter(|_| state.teams().get(team).is_some());
        let role = known.and_then(|rank| state.access().role(&format!("{team}:{}", rank.as_str())));
        let role = role.ok_or_else(|| ApiError::NotFound(format!("team {team:?} not found")))?;
        Ok(Self { team: team.to_owned(), role: Arc::new(role) })
    }
}
