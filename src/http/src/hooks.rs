//! `POST /v1/hooks/:job`: another system starts a job, and can do nothing else.
//!
//! The sender has no token of the API. It proves that it knows the secret that the job's `hook`
//! names. Until then the answer does not show whether the job exists.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::rejection::PathRejection;
use axum::extract::{Extension, Path};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use cronclave_core::codec::text_encoding;
use cronclave_core::id::JobName;
use cronclave_core::jobs::options::hook::{Hook, Proof};
use cronclave_core::node::request::{RunOptions, Write};
use cronclave_core::state::State;
use cronclave_core::state::command_result::{Applied, Fate, Rows};
use cronclave_handle::http_auth::Caller;
use ring::hmac;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;
use tokio::time::timeout;

use super::authorization::Remote;
use super::error::{ApiError, refused, rejected};
use super::{ApiCall, BODY_TIMEOUT, read_body};

/// The answer to a delivery that has a run.
#[derive(JsonSchema, Serialize)]
pub(super) struct Delivered {
    /// The id of the run.
    run: String,
}

/// Starts the run for a delivery. The status is 202 for a new run, 200 if an earlier delivery with
/// the same id has one, and 204 if `only` excludes the delivery.
pub(super) async fn deliver(
    path: Result<Path<String>, PathRejection>,
    mut asked: ApiCall,
    (headers, remote): (HeaderMap, Option<Extension<Remote>>),
    body: Body,
) -> Result<Response, ApiError> {
    let unknown =
        || ApiError::NotFound("there is no such hook, or its signature or token is wrong".into());
    let name = path.ok().and_then(|Path(name)| JobName::new(&name).ok()).ok_or_else(unknown)?;
    // The signature is that of the bytes as they were sent.
    let body = timeout(BODY_TIMEOUT, read_body(body, asked.api.config.body_len_max)).await;
    let body = body.map_err(|_| ApiError::BodyTimeout(BODY_TIMEOUT))??;
    // A token of the API counts for nothing here, and must not hide the job.
    asked.caller = Caller::nobody();
    let until = ApiCall::deadline();
    let view = asked.view(until).await?;
    let hook =
        view.state.job(&name).and_then(|job| job.spec.rules().hook.clone()).ok_or_else(unknown)?;
    let header =
        |name: &str| headers.get(name).and_then(|it| it.to_str().ok()).unwrap_or_default().trim();
    let secret = secret_of(&asked, &view.state, &name, &hook).ok_or_else(unknown)?;
    if !is_proven(hook.proof, &secret, header(&hook.header), &body) {
        return Err(unknown());
    }
    let Some(params) = hook.params_of(&content(&body)?) else {
        return Ok(StatusCode::NO_CONTENT.into_response());
    };
    let mut options = RunOptions::default();
    (options.params, options.is_hook) = (params, true);
    header(&hook.delivery_header).clone_into(&mut options.id);
    (asked.caller.name, asked.caller.credential) = ("(hook)".to_owned(), None);
    asked.caller.from = remote.map(|remote| remote.addr);
    let applied = asked.write(until, Write::RunAs(name.clone(), Arc::new(options))).await?;
    let Applied::Claimed(claims) = &applied else { return Err(refused(&name, &applied)) };
    let rows = claims.first().ok_or(ApiError::Mismatch)?;
    let Rows { first, fate, .. } = rows.map_err(|reject| rejected(&name, reject))?;
    let status = match fate {
        Fate::Starts | Fate::Waits => StatusCode::ACCEPTED,
        Fate::Known => StatusCode::OK,
        Fate::Ends => return Err(ApiError::Skipped(format!("see the execution {first}"))),
    };
    Ok(asked.answer(status, &Delivered { run: first.to_string() }))
}

/// Returns the value of a hook's secret, if the cluster has it for this job.
fn secret_of(asked: &ApiCall, state: &State, job: &JobName, hook: &Hook) -> Option<String> {
    let name = &hook.secret;
    let sealed = state.secrets_for(job, [hook.secret_reference().as_str()].into_iter());
    let vault = asked.api.config.vault.as_ref();
    vault?.open(name, sealed.get(name)?).filter(|secret| !secret.trim().is_empty())
}

/// Returns whether a header proves that its sender knows `secret`. A signature is hexadecimal or
/// base64, and may begin with `sha256=`. A token may begin with `Bearer`.
fn is_proven(proof: Proof, secret: &str, header: &str, body: &[u8]) -> bool {
    let key = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
    let without = |prefix: &str| match header.split_at_checked(prefix.len()) {
        Some((start, rest)) if start.eq_ignore_ascii_case(prefix) => rest.trim(),
        Some(_) | None => header,
    };
    if proof == Proof::Token {
        // Their signatures are compared, so that the time does not depend on the secret.
        let right = hmac::sign(&key, secret.as_bytes());
        return hmac::verify(&key, without("bearer ").as_bytes(), right.as_ref()).is_ok();
    }
    let text = without("sha256=");
    let byte = |at: usize| u8::from_str_radix(text.get(at..at + 2)?, 16).ok();
    let bytes: Option<Vec<u8>> = (0..text.len()).step_by(2).map(byte).collect();
    let bytes = bytes.or_else(|| STANDARD.decode(text).ok()).unwrap_or_default();
    hmac::verify(&key, body, &bytes).is_ok()
}

/// Reads a body as JSON. An empty one has no fields.
fn content(body: &[u8]) -> Result<Value, ApiError> {
    let text = text_encoding::plain(body);
    if text.trim_ascii().is_empty() {
        return Ok(Value::Null);
    }
    serde_json::from_slice(&text).map_err(|error| {
        ApiError::Payload(format!("{error}: have the sender use the content type application/json"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_sender_that_knows_the_secret_is_accepted() {
        // The example in GitHub's manual on validating deliveries.
        let (secret, body) = ("It's a Secret to Everybody", b"Hello, World!");
        let hex = "757107ea0eb2509fc211221cce984b8a37570b6d7586c22c46f4379c8b043e17";
        let base64 = "dXEH6g6yUJ/CESIczphLijdXC211hsIsRvQ3nIsEPhc=";
        let is_signed =
            |header: &str, body: &[u8]| is_proven(Proof::Signature, secret, header, body);
        for header in [&format!("sha256={hex}"), &hex.to_uppercase(), base64] {
            assert!(is_signed(header, body) && !is_signed(header, b"Hello, World?"), "{header}");
        }
        assert!(
            ["", "sha256=", &hex[..62], secret, "\u{e4}\u{e4}"]
                .iter()
                .all(|it| !is_signed(it, body))
        );
        let has_token = |header: &str| is_proven(Proof::Token, "s3cret", header, body);
        assert!(has_token("s3cret") && has_token("Bearer s3cret"));
        assert!(["", "Bearer ", "s3cre", "s3cret2"].iter().all(|it| !has_token(it)));
    }
}
