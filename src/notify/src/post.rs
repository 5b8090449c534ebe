//! Sends notifications that are HTTP requests: [`send`].

use std::sync::Arc;
use std::time::Duration;

use cronclave_formats::secret_mask::Mask;
use cronclave_net::outbound::{
    Client, Redirects, describe_error, is_script_result, is_web_page, with_body,
};
use cronclave_net::tls;
use reqwest::{Method, Response, StatusCode, Url};
use tokio::time::timeout;

use super::TIMEOUT;
use super::channel::{Call, refusal};
use super::remote_only::Resolver;

/// Number of bytes of an answer that are shown as the reason for a rejection.
const SHOWN_LEN_MAX: usize = 200;

/// Number of bytes of an answer that are read.
const ANSWER_LEN_MAX: usize = 64 << 10;

/// Timeout for the text of an answer after its status has arrived.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// Minimum length from which a part of an address or header counts as a token.
const TOKEN_LEN_MIN: usize = 12;

/// The HTTP client of notification rules.
#[derive(Debug)]
pub(super) struct Http {
    client: Client,
    /// Whether no redirect to another host is followed, which could lead to any address.
    stays_on_host: bool,
}

/// Returns the HTTP client for the rules that belong to no team.
///
/// # Errors
/// If TLS cannot be set up on this machine.
pub(super) fn client() -> Result<Http, String> {
    let client = Client::new(tls::client(None)?, |it| it.timeout(TIMEOUT))?;
    Ok(Http { client, stays_on_host: false })
}

/// Returns the HTTP client for the rules of teams.
///
/// # Errors
/// If TLS cannot be set up on this machine.
pub(super) fn client_for_teams() -> Result<Http, String> {
    let client =
        Client::new(tls::client(None)?, |it| it.timeout(TIMEOUT).dns_resolver(Arc::new(Resolver)))?;
    Ok(Http { client, stays_on_host: true })
}

/// Sends a notification.
///
/// # Errors
/// If the receiver does not accept it. The reason contains neither `secrets` nor the address.
pub(super) async fn send(
    Http { client, stays_on_host }: &Http,
    call: &Call,
    id: &str,
    secrets: &[String],
) -> Result<(), String> {
    let method = Method::from_bytes(call.method.as_bytes()).map_err(|error| error.to_string())?;
    let url = Url::parse(&call.url).map_err(|error| format!("url: {error}"))?;
    let mut request = client.request(method.clone(), url);
    for (name, value) in &call.headers {
        request = request.header(name, value);
    }
    let request = with_body(request.header("x-cronclave-id", id), &method, &call.body);
    let mut request = request.build().map_err(describe_error)?;
    let mask = Mask::new(secrets.iter().map(String::as_str));
    for value in request.headers_mut().values_mut() {
        if mask.may_be_in(&String::from_utf8_lossy(value.as_bytes())) {
            value.set_sensitive(true);
        }
    }
    let may_leave_host = !stays_on_host && !mask.may_be_in(&call.body);
    let (answer, route) = client.follow(request, Redirects::Message { may_leave_host }).await?;
    let status = answer.status();
    if let Some((to, why)) = &route.refused {
        return redirect(status, answer.url(), to, why);
    }
    let text = text(answer).await;
    let reason = if !status.is_success() {
        Some(text.trim().to_owned())
    } else if is_web_page(text.as_bytes()) && (route.has_moved() || !call.may_get_page) {
        Some("the answer is a web page, not that of a webhook; check the address".to_owned())
    } else {
        refusal(&text)
    };
    let Some(reason) = reason else { return Ok(()) };
    let reason = masked(&reason, call, secrets);
    Err(format!("status {status}: {}", &reason[..reason.floor_char_boundary(SHOWN_LEN_MAX)]))
}

/// Judges a redirect that was not followed for the reason `why`.
///
/// # Errors
/// Unless it confirms the delivery.
pub(super) fn redirect(status: StatusCode, from: &Url, to: &Url, why: &str) -> Result<(), String> {
    if is_script_result(from, to) {
        return Ok(());
    }
    let host = to.host_str().unwrap_or("no address");
    Err(format!(
        "status {status}: the receiver redirects to {host} instead of accepting the message, and \
         {why}; check the address"
    ))
}

/// Returns the beginning of an answer. If its text does not arrive in time, the answer still
/// counts.
async fn text(mut answer: Response) -> String {
    let mut bytes = Vec::new();
    let read = async {
        while bytes.len() < ANSWER_LEN_MAX
            && let Ok(Some(chunk)) = answer.chunk().await
        {
            bytes.extend_from_slice(&chunk);
        }
    };
    let _ = timeout(ANSWER_TIMEOUT, read).await;
    String::from_utf8_lossy(&bytes).into_owned()
}

/// Removes secrets and tokens from `text`. Some servers quote an address that they do not know.
fn masked(text: &str, call: &Call, secrets: &[String]) -> String {
    let address = call.url.split_once("://").map_or("", |(_, address)| address);
    let tokens = address.split(['/', '?', '&', '=', ':', '@']).skip(1);
    let headers = call.headers.iter().flat_map(|(_, value)| value.split_whitespace());
    let tokens = tokens.chain(headers).filter(|token| token.len() >= TOKEN_LEN_MIN);
    Mask::new(secrets.iter().map(String::as_str).chain(tokens)).masked(text)
}
