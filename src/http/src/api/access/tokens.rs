//! Calls for tokens and roles.

use std::collections::BTreeSet;
use std::time::Duration;

use axum::body::Body;
use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use axum::http::StatusCode;
use axum::response::Response;
use cronclave_base::time::Wall;
use cronclave_core::node::request::{Consistency, Reply, Request, Write};
use cronclave_handle::http_auth::{Origin, draw_token, hash_of};
use cronclave_jobs::model::access::{Access, AccessChange, Rank, Role, Token};
use cronclave_jobs::model::definitions::Definition;
use cronclave_schedule::values;
use cronclave_scheduler::state::State;
use cronclave_scheduler::state::command_result::{Applied, Reject};
use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::{selection, token_names};
use crate::api::jobs::matching::Selector;
use crate::error::ApiError;
use crate::{ApiCall, HttpConfig};

/// Maximum length of the name of a token or role, and of a pattern or label of a role, in bytes.
const NAME_LEN_MAX: usize = 128;

/// Maximum number of patterns, and of labels, of a role.
const PARTS_MAX: usize = 256;

/// Maximum lifetime of a token that expires.
const VALID_MAX: Duration = Duration::from_secs(10 * 366 * 86_400);

/// Time limit for this server to accept a new token before the answer is sent.
const KNOWN_WITHIN: Duration = Duration::from_secs(1);

/// The warning if no caller over HTTP has the role admin any more.
const NO_ADMIN: &str = "no valid token has the role admin: from now on, tokens, members and \
                        settings can only be changed with commands on the machine of a server, \
                        such as cronclave token create NAME --role admin";

/// The caller.
#[derive(JsonSchema, Serialize)]
pub(crate) struct Who {
    /// Name of the caller's token; empty without a token.
    name: String,
    /// Description of the caller's role.
    role: String,
    /// Whether anybody can have the role admin: with a valid token, by signing in through the
    /// OpenID Connect provider, or because this server requires no token.
    has_admin: bool,
}

/// Returns the names of the valid tokens with full access.
pub(crate) fn admins(access: &Access, now: Wall) -> BTreeSet<&str> {
    let tokens = access.tokens.iter();
    let valid = tokens.filter(|(_, token)| token.expires.is_none_or(|end| end > now));
    let admins = valid.filter(|(_, token)| is_admin(access, &token.role));
    admins.map(|(name, _)| name.as_str()).collect()
}

fn is_admin(access: &Access, role: &str) -> bool {
    access.role(role).is_some_and(|role| role.rank == Rank::Admin && !role.is_narrow())
}

/// Whether users can be admins without a token that was created for them.
pub(crate) fn lets_admins_in(config: &HttpConfig, access: &Access) -> bool {
    let by_provider = |role| is_admin(access, role);
    !config.auth.is_guarded()
        || config.provider.as_ref().is_some_and(|provider| provider.roles().any(by_provider))
}

/// A token without its secret.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "Token")]
pub(crate) struct TokenView {
    /// Name of the token.
    pub(crate) name: String,
    /// Name of the token's role.
    pub(crate) role: String,
    /// Time at which the token was created.
    #[schemars(with = "chrono::DateTime<chrono::Utc>")]
    pub(crate) created: String,
    /// Time at which the token expires; `null` for never.
    #[schemars(with = "Option<chrono::DateTime<chrono::Utc>>")]
    pub(crate) expires: Option<String>,
    /// Time at which the token was last used, to the hour; `null` for never.
    #[schemars(with = "Option<chrono::DateTime<chrono::Utc>>")]
    pub(crate) used: Option<String>,
}

impl TokenView {
    pub(crate) fn new(name: &str, token: &Token) -> Self {
        let text = |time: Option<Wall>| time.map(|time| time.to_string());
        Self {
            name: name.to_owned(),
            role: token.role.clone(),
            created: token.created.to_string(),
            expires: text(token.expires),
            used: text(token.used),
        }
    }
}

/// A token to create.
#[derive(Deserialize, JsonSchema)]
pub(crate) struct NewToken {
    /// Name of the token. An existing token of this name is replaced.
    name: String,
    /// Name of the token's role, or its roles in teams, such as `web:editor,data:viewer`.
    role: String,
    /// The team whose admins manage the token. It is then named `TEAM/NAME`, and has its role in
    /// this team only. An admin of one team can leave it out.
    #[serde(default)]
    team: Option<String>,
    /// How long the token is valid, such as `90d` or `12h`; for ever by default.
    #[serde(default)]
    expires_in: Option<String>,
}

/// A new token.
#[derive(JsonSchema, Serialize)]
pub(crate) struct MadeToken {
    /// Secret with which clients authenticate. It is not stored and never shown again.
    token: String,
    #[serde(flatten)]
    view: TokenView,
    /// A side effect of the change, if there is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    warning: Option<&'static str>,
}

/// The permissions of a role.
#[derive(Deserialize, JsonSchema)]
pub(crate) struct RoleBody {
    /// Permissions: `viewer`, `operator`, `editor` or `admin`.
    rank: String,
    /// Names of jobs, in which `*` matches any text; empty for all jobs. Without this field, an
    /// existing role keeps its names.
    jobs: Option<Vec<String>>,
    /// Labels of jobs, as `key` or `key=value`; empty for all jobs. Without this field, an existing
    /// role keeps its labels.
    labels: Option<Vec<String>>,
}

/// A role.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "Role")]
pub(crate) struct RoleView {
    /// Name of the role.
    pub(crate) name: String,
    /// Permissions: `viewer`, `operator`, `editor` or `admin`.
    pub(crate) rank: &'static str,
    /// Names of jobs, in which `*` matches any text; empty for all jobs.
    pub(crate) jobs: Vec<String>,
    /// Labels of jobs, as `key` or `key=value`; empty for all jobs.
    pub(crate) labels: Vec<String>,
    /// A side effect of the change, if the role was just changed and there is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    warning: Option<&'static str>,
}

impl RoleView {
    pub(crate) fn new(name: &str, role: Role) -> Self {
        let Role { rank, jobs, labels, .. } = role;
        let (name, rank) = (name.to_owned(), rank.as_str());
        Self { name, rank, jobs, labels, warning: None }
    }
}

/// A deleted or changed object.
#[derive(JsonSchema, Serialize)]
pub(crate) struct Gone {
    /// Name of the object.
    pub(crate) name: String,
}

/// A revoked token.
#[derive(JsonSchema, Serialize)]
pub(crate) struct Revoked {
    /// Name of the token.
    name: String,
    /// A side effect of the change, if there is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    warning: Option<&'static str>,
}

/// `GET /v1/whoami`: returns the name and the role of the caller.
pub(crate) async fn whoami(asked: ApiCall) -> Response {
    let (name, role) = (asked.caller.name.clone(), asked.caller.role.to_string());
    let has_admin = has_admin(&asked).await.unwrap_or(true);
    asked.answer(StatusCode::OK, &Who { name, role, has_admin })
}

/// Whether anybody can administer the cluster over HTTP; `None` if this server cannot tell, or if
/// the caller must not know.
async fn has_admin(asked: &ApiCall) -> Option<bool> {
    if asked.caller.role.is_of_teams() {
        return None;
    }
    let read = Request::Read(Consistency::Stale);
    let Ok(Reply::View(view)) = asked.ask(ApiCall::deadline(), read).await else { return None };
    let access = view.state.access();
    Some(!admins(access, asked.api.now()).is_empty() || lets_admins_in(&asked.api.config, access))
}

/// Returns the warning for a caller who has just changed a token or a role, if there is one.
async fn warning(asked: &ApiCall) -> Option<&'static str> {
    if asked.caller.role.is_of_teams() {
        return None;
    }
    // A linearizable read, because this server may not have applied the change yet.
    let view = asked.view(ApiCall::deadline()).await.ok()?;
    let access = view.state.access();
    let has_admin =
        !admins(access, asked.api.now()).is_empty() || lets_admins_in(&asked.api.config, access);
    (!has_admin).then_some(NO_ADMIN)
}

/// `GET /v1/tokens`: lists the tokens.
pub(crate) async fn list(asked: ApiCall) -> Result<Response, ApiError> {
    let view = asked.view(ApiCall::deadline()).await?;
    let tokens = view.state.access().tokens.iter();
    let tokens: Vec<TokenView> = tokens.map(|(name, token)| TokenView::new(name, token)).collect();
    Ok(asked.answer_read(&tokens))
}

/// `POST /v1/tokens`: creates a token. Only this answer contains its secret.
pub(crate) async fn create(asked: ApiCall, body: Body) -> Result<Response, ApiError> {
    let NewToken { name, role, team, expires_in } = read(&asked, body).await?;
    let mut token = (checked("name", &name)?, role);
    if team.is_some()
        || name.contains('/')
        || token.1.contains(':')
        || asked.caller.role.is_of_teams()
    {
        let state = asked.own_state(Consistency::Linearizable).await?;
        token = token_names::resolve(state.access(), &asked.caller.role, token, team.as_deref())?;
    }
    let (name, role) = (checked("name", &token.0)?, token.1);
    let secret = draw_token();
    let created = asked.api.now();
    let expires = expires_in.as_deref().map(str::trim).filter(|text| !text.is_empty());
    let expires = expires.map(valid_for).transpose()?.map(|valid| created + valid);
    let token = Token { hash: hash_of(&secret), role, created, expires, used: None };
    let view = TokenView::new(&name, &token);
    change(&asked, AccessChange::Grant { name, token }).await?;
    // Waits until this server accepts the token, so that the caller can use it at once.
    let until = Instant::now() + KNOWN_WITHIN;
    let auth = &asked.api.config.auth;
    let is_known =
        || auth.check(Some(&secret), Origin::default(), asked.api.now(), Rank::Viewer).is_ok();
    while !is_known() && Instant::now() < until {
        sleep(Duration::from_millis(5)).await;
    }
    let warning = warning(&asked).await;
    Ok(asked.answer(StatusCode::CREATED, &MadeToken { token: secret, view, warning }))
}

/// `DELETE /v1/tokens/:name`: revokes a token.
pub(crate) async fn revoke(
    path: Result<Path<String>, PathRejection>,
    asked: ApiCall,
) -> Result<Response, ApiError> {
    let Path(name) = path.map_err(|error| ApiError::BadRequest(error.body_text()))?;
    let name = token_names::full_name(&asked.caller.role, name)?;
    change(&asked, AccessChange::Revoke { name: name.clone() }).await?;
    let warning = warning(&asked).await;
    Ok(asked.answer(StatusCode::OK, &Revoked { name, warning }))
}

/// `GET /v1/roles`: lists the built-in roles and those of the cluster.
pub(crate) async fn roles(asked: ApiCall) -> Result<Response, ApiError> {
    let view = asked.view(ApiCall::deadline()).await?;
    let common = Rank::ALL.map(|rank| RoleView::new(rank.as_str(), Role::whole(rank)));
    let own = view.state.access().roles.iter();
    let own = own.map(|(name, role)| RoleView::new(name, role.clone()));
    let all: Vec<RoleView> = common.into_iter().chain(own).collect();
    Ok(asked.answer_read(&all))
}

/// `PUT /v1/roles/:name`: creates or changes a role.
pub(crate) async fn set_role(
    path: Result<Path<String>, PathRejection>,
    asked: ApiCall,
    body: Body,
) -> Result<Response, ApiError> {
    let Path(name) = path.map_err(|error| ApiError::BadRequest(error.body_text()))?;
    let name = role_name(&name)?;
    let RoleBody { rank, jobs, labels } = selection::read(&asked, body, &selection::LISTS).await?;
    let with_stored_lists = |state: &State| {
        let stored = state.access().role(&name).unwrap_or_else(|| Role::whole(Rank::Viewer));
        let (jobs, labels) = (jobs.clone(), labels.clone());
        let role = role(&rank, jobs.unwrap_or(stored.jobs), labels.unwrap_or(stored.labels))?;
        Ok((vec![Definition::Role(name.clone(), Some(role.clone()))], role))
    };
    let role = asked.update(with_stored_lists).await?;
    let warning = warning(&asked).await;
    let selector = Selector::of(&Definition::Role(name.clone(), Some(role.clone())));
    let answer = asked.matched(RoleView { warning, ..RoleView::new(&name, role) }, selector).await;
    Ok(asked.answer(StatusCode::OK, &answer))
}

/// Checks the name of a role that is saved.
pub(crate) fn role_name(name: &str) -> Result<String, ApiError> {
    let name = checked("name", name)?;
    if Rank::of(&name).is_some() {
        let text = format!("the role {name} is built in and cannot be changed");
        return Err(ApiError::Conflict(text));
    }
    Ok(name)
}

/// Checks the permissions of a role.
pub(crate) fn role(rank: &str, jobs: Vec<String>, labels: Vec<String>) -> Result<Role, ApiError> {
    let rank = Rank::of(&rank.trim().to_ascii_lowercase()).ok_or_else(|| {
        ApiError::BadRequest(format!(
            "rank {rank:?} is not valid: expected viewer, operator, editor or admin"
        ))
    })?;
    Ok(Role {
        rank,
        jobs: all_checked("jobs", jobs)?,
        labels: all_checked("labels", labels)?,
        teams: Vec::new(),
    })
}

/// `DELETE /v1/roles/:name`: deletes a role.
pub(crate) async fn drop_role(
    path: Result<Path<String>, PathRejection>,
    asked: ApiCall,
) -> Result<Response, ApiError> {
    let Path(name) = path.map_err(|error| ApiError::BadRequest(error.body_text()))?;
    change(&asked, AccessChange::DropRole { name: name.clone() }).await?;
    Ok(asked.answer(StatusCode::OK, &Gone { name }))
}

async fn change(asked: &ApiCall, change: AccessChange) -> Result<(), ApiError> {
    let missing = match &change {
        AccessChange::Grant { token, .. } => format!("role {:?} does not exist", token.role),
        AccessChange::Revoke { name } | AccessChange::Used { name, .. } => {
            format!("token {name:?} does not exist")
        }
        AccessChange::Succeed(cluster) => format!("cluster {cluster} does not exist"),
        AccessChange::SetRole { name, .. } | AccessChange::DropRole { name } => {
            format!("role {name:?} does not exist")
        }
        AccessChange::SetTeam { name, .. } => format!("team {name:?} does not exist"),
        AccessChange::Expel { node, .. } => format!("node {node} does not exist"),
    };
    let applied = asked.write(ApiCall::deadline(), Write::Access(change)).await?;
    let Applied::Rejected(reject) = applied else { return Ok(()) };
    Err(if reject == Reject::RuleNotFound { ApiError::NotFound(missing) } else { reject.into() })
}

pub(crate) async fn read<T: DeserializeOwned>(asked: &ApiCall, body: Body) -> Result<T, ApiError> {
    selection::parse(&asked.payload(body).await?)
}

pub(crate) fn valid_for(text: &str) -> Result<Duration, ApiError> {
    let valid = values::duration_with_unit(text).ok();
    valid.filter(|valid| !valid.is_zero() && *valid <= VALID_MAX).ok_or_else(|| {
        ApiError::BadRequest(format!(
            "expires_in {text:?} is not valid: expected a duration such as 90d, 12h or 30m, up to \
             3660d"
        ))
    })
}

/// Checks a name, pattern or label, and returns it without surrounding white space.
pub(crate) fn checked(what: &str, text: &str) -> Result<String, ApiError> {
    let text = text.trim();
    let is_good =
        !text.is_empty() && text.len() <= NAME_LEN_MAX && !text.chars().any(char::is_control);
    let wrong = || {
        let right = format!("expected 1 to {NAME_LEN_MAX} bytes without control characters");
        ApiError::BadRequest(format!("{what} {text:?} is not valid: {right}"))
    };
    is_good.then(|| text.to_owned()).ok_or_else(wrong)
}

/// Checks the list `jobs` or `labels`, and returns it without empty entries.
pub(crate) fn all_checked(what: &str, texts: Vec<String>) -> Result<Vec<String>, ApiError> {
    // No name of a job has a comma, so a pattern with one would match nothing.
    let parts = texts.iter().flat_map(|text| text.split(|c| c == ',' && what == "jobs"));
    let parts: Vec<&str> = parts.filter(|text| !text.trim().is_empty()).collect();
    if parts.len() > PARTS_MAX {
        return Err(ApiError::BadRequest(format!("{what}: at most {PARTS_MAX} are allowed")));
    }
    if parts.is_empty() && !texts.is_empty() {
        let text = format!("{what} has only empty entries, which would select all jobs: name one");
        return Err(ApiError::BadRequest(text));
    }
    parts.into_iter().map(|text| checked(what, text)).collect()
}
