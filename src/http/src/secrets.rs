//! Calls for the secrets of jobs. None of them returns the value of a secret.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use axum::http::StatusCode;
use axum::response::Response;
use cronclave_core::executors::secret_refs::{NAME_LEN_MAX, is_name};
use cronclave_core::jobs::secrets::Secret;
use cronclave_core::state::command::ClusterRule;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::authorization::now;
use super::error::ApiError;
use super::rules::set;
use super::tokens::{Gone, all_checked};
use super::{Asked, selection};

/// Maximum length of a secret, in bytes. The longest keys and certificates are shorter.
const SECRET_LEN_MAX: usize = 64 << 10;

/// A secret without its value.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "Secret")]
pub(super) struct SecretView<'a> {
    /// Name of the secret.
    pub(super) name: &'a str,
    /// Names of the jobs that can use the secret, in which `*` matches any text; empty for all
    /// jobs.
    pub(super) jobs: &'a [String],
    /// Time at which the secret was last set.
    #[schemars(with = "chrono::DateTime<chrono::Utc>")]
    pub(super) set: String,
}

impl<'a> SecretView<'a> {
    pub(super) fn new(name: &'a str, secret: &'a Secret) -> Self {
        Self { name, jobs: &secret.jobs, set: secret.set.to_string() }
    }
}

/// A secret to create or change.
#[derive(Deserialize, JsonSchema)]
pub(super) struct SecretBody {
    /// Value of the secret.
    value: String,
    /// Names of the jobs that can use the secret, in which `*` matches any text; empty for all
    /// jobs. Without this field, an existing secret keeps its jobs.
    jobs: Option<Vec<String>>,
}

/// `GET /v1/secrets`: lists the secrets.
pub(super) async fn list(asked: Asked) -> Result<Response, ApiError> {
    let view = asked.view(Asked::deadline()).await?;
    let secrets = view.state.secrets().map(|(name, secret)| SecretView::new(name, secret));
    Ok(asked.answer_read(&secrets.collect::<Vec<_>>()))
}

/// `PUT /v1/secrets/:name`: creates or changes a secret.
pub(super) async fn put(
    path: Result<Path<String>, PathRejection>,
    asked: Asked,
    body: Body,
) -> Result<Response, ApiError> {
    let name = name(path)?;
    let SecretBody { value, jobs } = selection::read(&asked, body, &["jobs"]).await?;
    // A file from a Windows editor begins with a byte-order mark.
    let value = value.trim_start_matches('\u{feff}');
    if value.is_empty() || value.len() > SECRET_LEN_MAX || value.contains('\0') {
        let text = format!("invalid secret: expected 1 to {SECRET_LEN_MAX} bytes without NUL");
        return Err(ApiError::BadRequest(text));
    }
    let Some(vault) = &asked.api.config.vault else {
        let text = "the nodes have no encryption key, so the cluster cannot store secrets: set \
                    encrypt or use cronclave init, or use files in the secrets-dir of a node";
        return Err(ApiError::Conflict(text.to_owned()));
    };
    let jobs = match jobs {
        Some(jobs) => all_checked("jobs", jobs)?,
        None => {
            let view = asked.view(Asked::deadline()).await?;
            view.state.secret(&name).map(|stored| stored.jobs.clone()).unwrap_or_default()
        }
    };
    let secret = Arc::new(Secret { sealed: vault.close(&name, value), jobs, set: now() });
    let rule = ClusterRule::Secret { name: name.clone(), secret: Some(Arc::clone(&secret)) };
    set(&asked, rule).await?;
    Ok(asked.answer(StatusCode::OK, &SecretView::new(&name, &secret)))
}

/// `DELETE /v1/secrets/:name`: deletes a secret. Runs of jobs that use it fail from then on.
pub(super) async fn delete(
    path: Result<Path<String>, PathRejection>,
    asked: Asked,
) -> Result<Response, ApiError> {
    let name = name(path)?;
    let deleted = set(&asked, ClusterRule::Secret { name: name.clone(), secret: None }).await;
    deleted.map_err(|error| error.about("secret", &name))?;
    Ok(asked.answer(StatusCode::OK, &Gone { name }))
}

/// Result of encrypting the secrets again.
#[derive(Default, JsonSchema, Serialize)]
pub(super) struct Rekeyed {
    /// Number of secrets that had the key `encrypt-also`, and now have the key `encrypt`.
    changed: usize,
    /// Number of secrets that already had the key `encrypt`.
    unchanged: usize,
    /// Names of the secrets that no key of this server decrypts.
    unreadable: Vec<String>,
}

/// `POST /v1/rekey`: encrypts all secrets with the key `encrypt` of this server.
pub(super) async fn rekey(asked: Asked) -> Result<Response, ApiError> {
    let view = asked.view(Asked::deadline()).await?;
    let names: Vec<String> = view.state.secrets().map(|(name, _)| name.clone()).collect();
    let mut result = Rekeyed::default();
    for name in names {
        // Each secret is read just before its write, because all of them can take a minute.
        let view = asked.view(Asked::deadline()).await?;
        let Some(old) = view.state.secret(&name) else { continue };
        let vault = asked.api.config.vault.as_ref();
        match vault.and_then(|vault| Some((vault, vault.open(&name, &old.sealed)?))) {
            None => result.unreadable.push(name),
            Some((vault, _)) if vault.is_current(&old.sealed) => result.unchanged += 1,
            Some((vault, value)) => {
                let secret = Secret { sealed: vault.close(&name, &value), ..Secret::clone(old) };
                set(&asked, ClusterRule::Secret { name, secret: Some(Arc::new(secret)) }).await?;
                result.changed += 1;
            }
        }
    }
    Ok(asked.answer(StatusCode::OK, &result))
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
