//! Calls for the secrets of jobs. None of them returns the value of a secret.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use axum::http::StatusCode;
use axum::response::Response;
use cronclave_core::node::request::Consistency;
use cronclave_jobs::executors::secret_refs::{NAME_LEN_MAX, is_name};
use cronclave_jobs::model::access::{Denial, Role};
use cronclave_jobs::model::definitions::{Definition, DefinitionKind, Key};
use cronclave_jobs::model::secrets::{Secret, SecretUsers};
use cronclave_net::trust::Vault;
use cronclave_scheduler::state::State;
use cronclave_scheduler::state::command::ClusterRule;
use cronclave_scheduler::state::command_result::Reject;
use cronclave_scheduler::state::level::Level;
use cronclave_scheduler::state::secrets::SECRETS_MAX;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::selection;
use super::tokens::{Gone, all_checked};
use crate::ApiCall;
use crate::api::cluster::rules::set;
use crate::api::jobs::matching::Selector;
use crate::error::ApiError;
use crate::query::invalid;

/// Maximum length of a secret, in bytes. The longest keys and certificates are shorter.
const SECRET_LEN_MAX: usize = 64 << 10;

/// A secret without its value.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "Secret")]
pub(crate) struct SecretView<'a> {
    /// Name of the secret.
    pub(crate) name: &'a str,
    /// Names of the jobs that can use the secret, in which `*` matches any text; empty for all
    /// jobs.
    pub(crate) jobs: &'a [String],
    /// What can use the secret: `jobs`, notification `rules`, or `both`.
    #[serde(rename = "for")]
    users: &'static str,
    /// Time at which the secret was last set.
    #[schemars(with = "chrono::DateTime<chrono::Utc>")]
    pub(crate) set: String,
}

impl<'a> SecretView<'a> {
    pub(crate) fn new(name: &'a str, secret: &'a Secret) -> Self {
        Self { name, jobs: &secret.jobs, users: users(secret), set: secret.set.to_string() }
    }
}

/// Returns what can use a secret, as the field `for` has it.
pub(crate) fn users(secret: &Secret) -> &'static str {
    match (secret.is_for_jobs(), secret.is_for_rules()) {
        (true, true) => "both",
        (true, false) => "jobs",
        (false, _) => "rules",
    }
}

/// Parses the field `for`.
pub(crate) fn parse_users(text: &str) -> Result<SecretUsers, ApiError> {
    match text.trim().to_lowercase().as_str() {
        "jobs" => Ok(SecretUsers::Jobs),
        "rules" => Ok(SecretUsers::Rules),
        "both" => Ok(SecretUsers::Both),
        _ => Err(invalid("for", text, "jobs, rules or both")),
    }
}

/// A secret to create or change.
#[derive(Deserialize, JsonSchema)]
pub(crate) struct SecretBody {
    /// Value of the secret.
    value: String,
    /// Names of the jobs that can use the secret, in which `*` matches any text; empty for all
    /// jobs. Without this field, an existing secret keeps its jobs.
    jobs: Option<Vec<String>>,
    /// What can use the secret: `jobs`, notification `rules`, or `both`. Without this field, an
    /// existing secret keeps it. If it was never set, rules can use a secret that is for all jobs.
    #[serde(rename = "for")]
    users: Option<String>,
}

/// `GET /v1/secrets`: lists the secrets.
pub(crate) async fn list(asked: ApiCall) -> Result<Response, ApiError> {
    let view = asked.view(ApiCall::deadline()).await?;
    let secrets =
        view.state.secrets().filter(|(it, _)| is_shown(&view.state, &asked.caller.role, it));
    let secrets = secrets.map(|(name, secret)| SecretView::new(name, secret));
    Ok(asked.answer_read(&secrets.collect::<Vec<_>>()))
}

/// Whether a role may know if a secret exists.
pub(crate) fn is_shown(state: &State, role: &Role, name: &str) -> bool {
    state.shows_setting(role, &Key { kind: DefinitionKind::Secret, name: name.to_owned() })
}

/// `PUT /v1/secrets/:name`: creates or changes a secret.
pub(crate) async fn put(
    path: Result<Path<String>, PathRejection>,
    asked: ApiCall,
    body: Body,
) -> Result<Response, ApiError> {
    let name = name(path)?;
    let SecretBody { value, jobs, users } = selection::read(&asked, body, &["jobs"]).await?;
    // A file from a Windows editor begins with a byte-order mark.
    let value = value.trim_start_matches('\u{feff}');
    check_value(value).map_err(ApiError::BadRequest)?;
    let Some(vault) = &asked.api.config.vault else {
        let text = "the nodes have no encryption key, so the cluster cannot store secrets: set \
                    encrypt or use cronclave init, or use files in the secrets-dir of a node";
        return Err(ApiError::Conflict(text.to_owned()));
    };
    let jobs = jobs.map(|jobs| all_checked("jobs", jobs)).transpose()?;
    let users = users.as_deref().map(parse_users).transpose()?;
    let with_stored_jobs = |state: &State| {
        asked.may_save(state, Definition::Secret(name.clone(), None))?;
        let stored = state.secret(&name);
        let users = users.or_else(|| stored?.users);
        if users == Some(SecretUsers::Rules) && jobs.as_ref().is_some_and(|it| !it.is_empty()) {
            let text = "the secret is only for notification rules, so no job can use it: add \
                        --for-jobs, or name no jobs";
            return Err(ApiError::BadRequest(text.to_owned()));
        }
        let jobs = jobs.clone().or_else(|| Some(stored?.jobs.clone())).unwrap_or_default();
        let secret = Arc::new(Secret {
            sealed: vault.close(&name, value),
            jobs,
            set: asked.api.now(),
            users,
        });
        Ok((vec![Definition::Secret(name.clone(), Some(Arc::clone(&secret)))], secret))
    };
    let secret = asked.update(with_stored_jobs).await?;
    let selector = Selector::of(&Definition::Secret(name.clone(), Some(Arc::clone(&secret))));
    let answer = asked.matched(SecretView::new(&name, &secret), selector).await;
    Ok(asked.answer(StatusCode::OK, &answer))
}

/// `DELETE /v1/secrets/:name`: deletes a secret. Runs of jobs that use it fail from then on.
pub(crate) async fn delete(
    path: Result<Path<String>, PathRejection>,
    asked: ApiCall,
) -> Result<Response, ApiError> {
    let name = name(path)?;
    let deleted = set(&asked, ClusterRule::Secret { name: name.clone(), secret: None }).await;
    deleted.map_err(|error| error.about("secret", &name))?;
    Ok(asked.answer(StatusCode::OK, &Gone { name }))
}

/// Result of encrypting the secrets again.
#[derive(Default, JsonSchema, Serialize)]
pub(crate) struct Rekeyed {
    /// Number of secrets that had the key `encrypt-also`, and now have the key `encrypt`.
    changed: usize,
    /// Number of secrets that already had the key `encrypt`.
    unchanged: usize,
    /// Names of the secrets that no key of this server decrypts.
    unreadable: Vec<String>,
}

/// `POST /v1/rekey`: encrypts all secrets with the key `encrypt` of this server.
pub(crate) async fn rekey(asked: ApiCall) -> Result<Response, ApiError> {
    if asked.caller.role.is_narrow() {
        return Err(Reject::Denied(Denial::OnlySomeJobs).into());
    }
    let state = asked.whole_state(Consistency::Linearizable).await?;
    let names: Vec<&String> = state.secrets().map(|(name, _)| name).collect();
    // Below level 9 a write has no condition, so each secret is read just before it.
    let at_once = if state.level() >= Level::TRANSACTIONS { SECRETS_MAX } else { 1 };
    let (vault, mut all) = (asked.api.config.vault.as_ref(), Rekeyed::default());
    for names in names.chunks(at_once) {
        let some = asked.update(|state| Ok(rekeyed(state, vault, names))).await?;
        (all.changed, all.unchanged) = (all.changed + some.changed, all.unchanged + some.unchanged);
        all.unreadable.extend(some.unreadable);
    }
    Ok(asked.answer(StatusCode::OK, &all))
}

/// Returns those of the secrets `names` that have an old key, with the present one.
fn rekeyed(state: &State, vault: Option<&Vault>, names: &[&String]) -> (Vec<Definition>, Rekeyed) {
    let (mut secrets, mut result) = (Vec::new(), Rekeyed::default());
    for (name, old) in names.iter().filter_map(|name| Some((*name, state.secret(name)?))) {
        match vault.and_then(|vault| vault.rekeyed(name, old)) {
            None if vault.is_some_and(|it| it.open(name, &old.sealed).is_some()) => {
                result.unchanged += 1
            }
            None => result.unreadable.push(name.clone()),
            Some(secret) => {
                secrets.push(secret);
                result.changed += 1;
            }
        }
    }
    (secrets, result)
}

/// Checks the value of a secret.
pub(crate) fn check_value(value: &str) -> Result<(), String> {
    if value.is_empty() || value.len() > SECRET_LEN_MAX || value.contains('\0') {
        return Err(format!("invalid secret: expected 1 to {SECRET_LEN_MAX} bytes without NUL"));
    }
    Ok(())
}

fn name(path: Result<Path<String>, PathRejection>) -> Result<String, ApiError> {
    let Path(name) = path.map_err(|error| ApiError::BadRequest(error.body_text()))?;
    let name = name.trim();
    let wrong = || {
        ApiError::BadRequest(format!(
            "invalid name of a secret: expected 1 to {NAME_LEN_MAX} letters, digits, dots, dashes \
             and underscores, with a letter or an underscore at the start"
        ))
    };
    if is_name(name) { Ok(name.to_owned()) } else { Err(wrong()) }
}
