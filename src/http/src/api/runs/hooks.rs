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
use cronclave_base::codec::text_encoding;
use cronclave_core::node::request::{RunOptions, Write};
use cronclave_handle::counters::REFUSALS;
use cronclave_handle::http_auth::Caller;
use cronclave_jobs::model::job::Job;
use cronclave_jobs::model::options::hook::{Hook, Proof};
use cronclave_schedule::id::JobName;
use cronclave_scheduler::state::State;
use cronclave_scheduler::state::command_result::{Applied, Fate, Rows};
use percent_encoding::percent_decode;
use ring::hmac;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;
use tokio::time::{Instant, timeout};

use super::run_options::checked;
use crate::api::access::authorization::Remote;
use crate::error::{ApiError, refused, rejected};
use crate::{ApiCall, BODY_TIMEOUT, read_body};

/// The answer to a delivery.
#[derive(JsonSchema, Serialize)]
#[serde(untagged)]
pub(crate) enum Delivered {
    /// The delivery has a run.
    Run {
        /// The id of the run.
        run: String,
    },
    /// The delivery is from GitLab, and was refused.
    Refused {
        /// Description of the error, for users.
        error: String,
        /// Code of the error, for programs.
        code: &'static str,
    },
}

/// Starts the run for a delivery. The status is 202 for a new run, 200 if an earlier delivery with
/// the same id has one, and 204 if the hook excludes the delivery.
pub(crate) async fn deliver(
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
    let job = view.state.job(&name).ok_or_else(unknown)?;
    let hook = job.spec.rules().hook.as_ref().ok_or_else(unknown)?;
    let secret = secret_of(&asked, &view.state, &name, hook).ok_or_else(unknown)?;
    let proves = |text| is_proven(hook.proof, &secret, text, &body);
    if !hook.proof_headers().filter_map(|name| header(&headers, name)).any(proves) {
        return Err(unknown());
    }
    (asked.caller.name, asked.caller.credential) = ("(hook)".to_owned(), None);
    asked.caller.from = remote.map(|remote| remote.addr);
    match start(&asked, until, (job, hook), &headers, &body).await {
        // GitLab disables a hook after four failures in a row, such as four pushes during a pause.
        Err(error)
            if headers.contains_key("X-Gitlab-Event") && error.class().0.is_client_error() =>
        {
            let (code, error) = (error.class().1, error.to_string());
            REFUSALS.count_call(code);
            tracing::warn!(job = %name, error, "a delivery from GitLab has started no run");
            Ok(asked.answer(StatusCode::OK, &Delivered::Refused { error, code }))
        }
        answer => answer,
    }
}

fn header<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    Some(headers.get(name)?.to_str().ok()?.trim()).filter(|text| !text.is_empty())
}

/// Starts the run for a delivery whose sender knows the secret.
async fn start(
    asked: &ApiCall,
    until: Instant,
    (job, hook): (&Arc<Job>, &Hook),
    headers: &HeaderMap,
    body: &[u8],
) -> Result<Response, ApiError> {
    let Some(params) = hook.params_of_delivery(|name| header(headers, name), &content(body)?)
    else {
        return Ok(StatusCode::NO_CONTENT.into_response());
    };
    let (name, mut options) = (&job.spec.name, RunOptions::default());
    (options.params, options.is_hook) = (params, true);
    options.id.extend(hook.delivery_headers().find_map(|name| header(headers, name)));
    let options = checked(options, job).await?;
    let applied = asked.write(until, Write::RunAs(name.clone(), Arc::new(options))).await?;
    let Applied::Claimed(claims) = &applied else { return Err(refused(name, &applied)) };
    let rows = claims.first().ok_or(ApiError::Mismatch)?;
    let Rows { first, fate, .. } = rows.map_err(|reject| rejected(name, reject))?;
    let status = match fate {
        Fate::Starts | Fate::Waits => StatusCode::ACCEPTED,
        Fate::Known => StatusCode::OK,
        Fate::Ends => return Err(ApiError::Skipped(format!("see the execution {first}"))),
    };
    Ok(asked.answer(status, &Delivered::Run { run: first.to_string() }))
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

/// Reads a body as JSON, or as a form with JSON in `payload`, which is GitHub's default. An empty
/// one has no fields.
fn content(body: &[u8]) -> Result<Value, ApiError> {
    let of_form = body.strip_prefix(b"payload=").map(|rest| {
        let field = rest.iter().take_while(|byte| **byte != b'&');
        let field: Vec<u8> = field.map(|byte| if *byte == b'+' { b' ' } else { *byte }).collect();
        percent_decode(&field).collect::<Vec<u8>>()
    });
    let text = text_encoding::plain(of_form.as_deref().unwrap_or(body));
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
