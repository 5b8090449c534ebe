//! Calls for the tokens with which nodes join.

use std::num::NonZeroU32;

use axum::body::Body;
use axum::extract::Path;
use axum::http::StatusCode;
use axum::response::Response;
use cronclave_base::time::Wall;
use cronclave_core::node::request::{MemberStatus, RaftRole, RequestError};
use cronclave_net::trust::{JoinToken, ServerAddrs};
use cronclave_scheduler::state::Registry;
use cronclave_scheduler::state::command_result::Reject;
use cronclave_scheduler::state::trust::{
    TokenId, TokenRecord, TokenTerms, TrustChange, TrustRefusal,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::keys::{change, conflict};
use super::tokens::{read, valid_for};
use crate::ApiCall;
use crate::api::cluster::members::{Done, fetch_members};
use crate::error::ApiError;
use crate::query::invalid;

/// A join token without its secret.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "JoinToken")]
pub(crate) struct JoinTokenView {
    /// Id of the token.
    id: String,
    /// Role of the nodes that it admits: `agent` or `server`.
    #[serde(rename = "for")]
    role: &'static str,
    /// Team of the agents that it admits.
    team: Option<String>,
    /// `valid`, `expired`, `used up`, `revoked` or `key retired`.
    status: &'static str,
    /// Number of nodes that it has admitted.
    used: u32,
    /// Maximum number of nodes; `null` for any.
    uses: Option<u32>,
    /// Time at which it was created, if that is known.
    #[schemars(with = "Option<chrono::DateTime<chrono::Utc>>")]
    created: Option<String>,
    /// Time at which it expires; `null` for never.
    #[schemars(with = "Option<chrono::DateTime<chrono::Utc>>")]
    expires: Option<String>,
}

impl JoinTokenView {
    fn new(registry: &Registry, id: TokenId, token: &TokenRecord, now: Wall) -> Self {
        let terms = &token.terms;
        Self {
            id: id.to_string(),
            role: if terms.is_for_servers { "server" } else { "agent" },
            team: terms.team.clone(),
            status: match registry.check_token(token, now) {
                Ok(()) => "valid",
                Err(TrustRefusal::TokenExpired) => "expired",
                Err(TrustRefusal::TokenUsedUp) => "used up",
                Err(TrustRefusal::TokenRevoked) => "revoked",
                Err(_) => "key retired",
            },
            used: token.uses,
            uses: terms.uses_max,
            created: terms.created.map(|it| it.to_string()),
            expires: terms.expires.map(|it| it.to_string()),
        }
    }
}

/// A join token to create.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewJoinToken {
    /// Role of the nodes that it admits: `agent`, which is the default, or `server`.
    #[serde(rename = "for")]
    role: Option<String>,
    /// Team of the agents that it admits.
    team: Option<String>,
    /// Maximum number of nodes; any by default.
    uses: Option<NonZeroU32>,
    /// How long it is valid, such as `30m`, or `never`; `24h` by default.
    expires_in: Option<String>,
}

/// A new join token.
#[derive(JsonSchema, Serialize)]
pub(crate) struct MadeJoinToken {
    /// Value for the setting `join-token`. It is not stored and never shown again.
    token: String,
    #[serde(flatten)]
    view: JoinTokenView,
}

/// `GET /v1/join-tokens`: lists the join tokens, oldest first.
pub(crate) async fn list(asked: ApiCall) -> Result<Response, ApiError> {
    let view = asked.view(ApiCall::deadline()).await?;
    let (registry, now) = (view.state.registry(), asked.api.now());
    let mut tokens = Vec::from_iter(registry.tokens());
    tokens.sort_by_key(|(_, it)| it.terms.created);
    let tokens = tokens.into_iter().map(|(id, it)| JoinTokenView::new(registry, *id, it, now));
    Ok(asked.answer_read(&Vec::from_iter(tokens)))
}

/// `POST /v1/join-tokens`: creates a join token.
pub(crate) async fn create(asked: ApiCall, body: Body) -> Result<Response, ApiError> {
    let now = asked.api.now();
    let terms = terms(read(&asked, body).await?, now)?;
    let authority = asked.api.config.resources.peers.authority().map_err(conflict)?;
    let mut servers = fetch_members(&asked, ApiCall::deadline()).await?;
    // Of a server that has never answered, only the peer address is known.
    servers.retain(|it| it.raft != RaftRole::None && !it.gossip_addr.ends_with(":0"));
    servers.sort_by_key(|it| it.status != MemberStatus::Alive);
    let servers =
        servers.into_iter().map(|it| ServerAddrs { peers: it.peer_addr, gossip: it.gossip_addr });
    let token = JoinToken::draw(&authority, &Vec::from_iter(servers), &terms);
    let token =
        token.ok_or_else(|| RequestError::NoLeader("this server has no cluster yet".to_owned()))?;
    change(&asked, TrustChange::CreateToken(token.hash(), terms.clone())).await??;
    let record = TokenRecord { terms, ..TokenRecord::default() };
    let view = JoinTokenView::new(&Registry::default(), token.id(), &record, now);
    Ok(asked.answer(StatusCode::CREATED, &MadeJoinToken { token: token.to_string(), view }))
}

fn terms(new: NewJoinToken, now: Wall) -> Result<TokenTerms, ApiError> {
    let [role, team, expires_in] =
        [new.role, new.team, new.expires_in].map(|it| it.map(|it| it.trim().to_lowercase()));
    let is_for_servers = match role.as_deref() {
        None | Some("agent") => false,
        Some("server") if team.is_none() => true,
        Some(role @ "server") => {
            return Err(invalid(
                "for",
                role,
                "agent with a team: a server has the data of all teams",
            ));
        }
        Some(role) => return Err(invalid("for", role, "agent or server")),
    };
    let expires = match expires_in.as_deref().unwrap_or("24h") {
        "never" => None,
        text => Some(now + valid_for(text)?),
    };
    let uses_max = new.uses.map(NonZeroU32::get);
    Ok(TokenTerms { is_for_servers, team, created: Some(now), expires, uses_max, signer: None })
}

/// `DELETE /v1/join-tokens/:id`: revokes a join token.
pub(crate) async fn revoke(Path(text): Path<String>, asked: ApiCall) -> Result<Response, ApiError> {
    // The text may be a damaged token, so no answer repeats it.
    let unknown = || {
        ApiError::NotFound("no join token has this id: see cronclave join-token list".to_owned())
    };
    let id = u64::from_str_radix(text.trim(), 16).map(TokenId).map_err(|_| unknown())?;
    let is_forced = asked.params.flag("force");
    let revoked = change(&asked, TrustChange::RevokeToken { id, is_forced }).await?;
    revoked.map_err(|it| if it == Reject::RuleNotFound { unknown() } else { it.into() })?;
    Ok(asked.answer(StatusCode::OK, &Done { status: "revoked" }))
}
