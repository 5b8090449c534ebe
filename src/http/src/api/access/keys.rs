//! Calls for the key of the cluster. None of them returns a key.

use axum::body::Body;
use axum::http::StatusCode;
use axum::response::Response;
use cronclave_base::time::Wall;
use cronclave_core::node::credentials::KeyWait;
use cronclave_core::node::request::{Consistency, Write};
use cronclave_net::trust::parse_key;
use cronclave_scheduler::state::State;
use cronclave_scheduler::state::command_result::{Applied, Reject};
use cronclave_scheduler::state::key_ring::{KeyId, KeyStep};
use cronclave_scheduler::state::level::Level;
use cronclave_scheduler::state::trust::TrustChange;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::tokens::read;
use crate::ApiCall;
use crate::api::cluster::members::{fetch_members, status};
use crate::error::ApiError;

/// The keys of the cluster, and the certificates that they have signed.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "Keys")]
pub(crate) struct KeysView {
    /// The keys, oldest first.
    keys: Vec<KeyView>,
    /// What nodes do with the new key in the present step of a rotation: `accept` or `use`.
    rotation: Option<&'static str>,
    /// The nodes for which the rotation waits.
    waiting_for: Vec<AwaitedNode>,
    /// The newest certificate of each agent that the cluster remembers.
    certificates: Vec<CertificateView>,
}

/// A key of the cluster.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "ClusterKey")]
struct KeyView {
    /// Id of the key.
    id: String,
    /// `in use`, `accepted` or `retired`.
    status: &'static str,
    /// Time from which backups need this key; `null` if no rotation has put it into use.
    #[schemars(with = "Option<chrono::DateTime<chrono::Utc>>")]
    used_from: Option<String>,
    /// Time until which backups need this key.
    #[schemars(with = "Option<chrono::DateTime<chrono::Utc>>")]
    retired: Option<String>,
    /// File with the key, in the data directory of each server; `null` before the first rotation.
    file: Option<String>,
}

/// A node for which a rotation waits.
#[derive(JsonSchema, Serialize)]
struct AwaitedNode {
    /// Name of the node.
    node: String,
    /// The reason, and what to do.
    reason: String,
}

/// The certificate of an agent.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "Certificate")]
struct CertificateView {
    /// Name of the agent.
    node: String,
    /// Its team.
    team: Option<String>,
    /// Id of the join token with which it has joined, if that is known.
    join_token: Option<String>,
    /// Id of the key that has signed the certificate.
    key: String,
    /// Time at which the certificate expires.
    #[schemars(with = "chrono::DateTime<chrono::Utc>")]
    expires: String,
}

/// A rotation to begin.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewKey {
    /// The new key, as `cronclave keygen` prints it. Random by default, unless a server has the
    /// setting `encrypt`.
    key: Option<String>,
}

/// `GET /v1/keys`: returns the keys, and the progress of a rotation.
pub(crate) async fn show(asked: ApiCall) -> Result<Response, ApiError> {
    let state = asked.whole_state(Consistency::Linearizable).await?;
    Ok(asked.answer(StatusCode::OK, &view(&asked, &state).await?))
}

/// `POST /v1/keys/rotate`: begins a rotation, unless it is in progress or has led to this key.
pub(crate) async fn rotate(asked: ApiCall, body: Body) -> Result<Response, ApiError> {
    let NewKey { key } = read(&asked, body).await?;
    let key = key.as_deref().map(parse_key).transpose();
    let key =
        key.map_err(|right| ApiError::BadRequest(format!("invalid key: expected {right}")))?;
    let trust = &asked.api.config.resources.peers;
    let mut state = asked.whole_state(Consistency::Linearizable).await?;
    let ring = state.registry().ring();
    if key.is_some() || ring.rotation().is_none() {
        let step = trust.begin_rotation(key.as_deref()).map_err(conflict)?;
        if key.is_none() {
            check_random_key(&asked).await?;
        }
        let newest = ring.keys().last().map(|it| it.id);
        if !matches!(step, KeyStep::Add { new, .. } if Some(new) == newest) {
            change(&asked, TrustChange::Key(step)).await??;
            state = asked.whole_state(Consistency::Linearizable).await?;
        }
    }
    Ok(asked.answer(StatusCode::ACCEPTED, &view(&asked, &state).await?))
}

/// Checks that no server needs the new key as `encrypt`. A random key has no such value.
async fn check_random_key(asked: &ApiCall) -> Result<(), ApiError> {
    let servers = status(asked, ApiCall::deadline()).await?.observed.servers_with_encrypt;
    let Some(server) = servers.iter().min() else { return Ok(()) };
    Err(conflict(format!(
        "the server {server} has the setting encrypt, and needs the new key there if it loses its \
         disk: save the output of cronclave keygen in a file, and give that as --key-file"
    )))
}

async fn awaited_nodes(asked: &ApiCall) -> Result<Vec<AwaitedNode>, ApiError> {
    let waits = status(asked, ApiCall::deadline()).await?.observed.key_waits;
    let members = fetch_members(asked, ApiCall::deadline()).await?;
    let mismatches = asked.api.config.resources.peers.mismatches();
    let awaited = waits.iter().map(|(node, why)| {
        let has_wrong_key = matches!(why, KeyWait::ServerAway | KeyWait::AgentAway)
            && members
                .iter()
                .any(|it| it.name == *node && mismatches.contains_key(&it.gossip_addr));
        let reason = match has_wrong_key {
            true => "runs with another key: restart it with the key in use as encrypt".to_owned(),
            false => why.to_string(),
        };
        AwaitedNode { node: node.to_string(), reason }
    });
    Ok(awaited.collect())
}

async fn view(asked: &ApiCall, state: &State) -> Result<KeysView, ApiError> {
    let (registry, trust) = (state.registry(), &asked.api.config.resources.peers);
    let waiting_for = awaited_nodes(asked).await?;
    let (ring, own) = (registry.ring(), trust.authority().ok().map(|it| it.id()));
    let key = |id: KeyId, [from, until]: [Option<Wall>; 2], file| KeyView {
        id: id.to_string(),
        status: match ring.rotation() {
            _ if Some(id) == own => "in use",
            Some(_) if until.is_none() => "accepted",
            Some(_) | None => "retired",
        },
        used_from: from.map(|it| it.to_string()),
        retired: until.map(|it| it.to_string()),
        file,
    };
    let rotated = ring
        .keys()
        .iter()
        .map(|it| key(it.id, [it.used_from, it.retired], Some(format!("trust/keys/{}", it.id))));
    let configured = own.filter(|own| ring.keys().iter().all(|it| it.id != *own));
    let certificates = state.known_nodes().filter_map(|node| {
        let it = registry.certificates().get(&node.profile.name).filter(|it| !it.is_server)?;
        Some(CertificateView {
            node: node.profile.name.to_string(),
            team: it.team.clone(),
            join_token: it.token.map(|id| id.to_string()),
            key: it.signer.to_string(),
            expires: it.expires.to_string(),
        })
    });
    Ok(KeysView {
        keys: rotated.chain(configured.map(|id| key(id, [None; 2], None))).collect(),
        rotation: ring
            .next_step()
            .map(|it| if matches!(it, KeyStep::Use(_)) { "accept" } else { "use" }),
        waiting_for,
        certificates: certificates.collect(),
    })
}

/// Writes a change, and returns whether the state has accepted it.
pub(crate) async fn change(
    asked: &ApiCall,
    change: TrustChange,
) -> Result<Result<(), Reject>, ApiError> {
    // An older leader could not read the write.
    if asked.whole_state(Consistency::Linearizable).await?.level() < Level::TRUST {
        return Err(conflict(
            "this needs version 0.6.0 or later on all servers, without upgrade-hold; until then, \
             cronclave init prints join tokens",
        ));
    }
    let applied = asked.write(ApiCall::deadline(), Write::Trust(Box::new(change))).await?;
    Ok(if let Applied::Rejected(reject) = applied { Err(reject) } else { Ok(()) })
}

pub(crate) fn conflict(reason: impl ToString) -> ApiError {
    ApiError::Conflict(reason.to_string())
}
