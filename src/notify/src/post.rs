//! Sends notifications that are HTTP requests: [`send`].

use std::sync::Arc;
use std::time::Duration;

use cronclave_net::outbound::{USER_AGENT, is_web_page, same_request_only, with_body};
use cronclave_net::tls;
use reqwest::redirect::Policy;
use reqwest::{Client, ClientBuilder, Method, Response, StatusCode, Url};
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

/// Number of redirects that are followed.
const MOVES_MAX: u32 = 5;

/// Shorter secrets are not masked: they would match too much other text.
const SECRET_LEN_MIN: usize = 4;

/// Minimum length from which a part of an address or header counts as a token.
const TOKEN_LEN_MIN: usize = 12;

/// Returns the HTTP client for the rules that belong to no team.
///
/// # Errors
/// If TLS cannot be set up on this machine.
pub(super) fn client() -> Result<Client, String> {
    builder()?.redirect(same_request_only()).build().map_err(|error| error.to_string())
}

/// Returns the HTTP client for the rules of teams. It follows no redirect by itself, which could
/// lead to any address.
///
/// # Errors
/// If TLS cannot be set up on this machine.
pub(super) fn client_for_teams() -> Result<Client, String> {
    let client = builder()?.redirect(Policy::none()).dns_resolver(Arc::new(Resolver));
    client.build().map_err(|error| error.to_string())
}

fn builder() -> Result<ClientBuilder, String> {
    let client = Client::builder().tls_backend_preconfigured(tls::client(None)?);
    Ok(client.timeout(TIMEOUT).user_agent(USER_AGENT))
}

/// Sends a notification.
///
/// # Errors
/// If the receiver does not accept it. The reason contains neither `secrets` nor the address.
pub(super) async fn send(
    client: &Client,
    call: &Call,
    id: &str,
    secrets: &[String],
) -> Result<(), String> {
    let method = Method::from_bytes(call.method.as_bytes()).map_err(|error| error.to_string())?;
    let first = Url::parse(&call.url).map_err(|error| format!("url: {error}"))?;
    let mut url = first.clone();
    for moves in 0..MOVES_MAX {
        let mut request = client.request(method.clone(), url.clone());
        for (name, value) in &call.headers {
            request = request.header(name, value);
        }
        let request = with_body(request.header("x-cronclave-id", id), &method, &call.body);
        let answer = request.send().await.map_err(|error| tell(&error))?;
        let status = answer.status();
        let place = answer.headers().get("location").and_then(|place| place.to_str().ok());
        let place = place.and_then(|place| answer.url().join(place).ok());
        if status.is_redirection() {
            match redirect(status, &url, place)? {
                Some(next) => url = next,
                None => return Ok(()),
            }
            continue;
        }
        let has_moved = moves > 0 || without_login(answer.url()) != without_login(&first);
        let text = text(answer).await;
        let reason = if !status.is_success() {
            Some(text.trim().to_owned())
        } else if is_web_page(text.as_bytes()) && (has_moved || !call.may_get_page) {
            Some("the answer is a web page, not that of a webhook; check the address".to_owned())
        } else {
            refusal(&text)
        };
        return match reason {
            Some(reason) => {
                let reason = masked(reason, call, secrets);
                let shown = &reason[..reason.floor_char_boundary(SHOWN_LEN_MAX)];
                Err(format!("status {status}: {shown}"))
            }
            None => Ok(()),
        };
    }
    Err("too many redirects".to_owned())
}

/// Returns the address to which a message is sent again after a redirect to `place`, or `None` if
/// the redirect confirms the delivery.
///
/// # Errors
/// If the message was not delivered.
pub(super) fn redirect(
    status: StatusCode,
    from: &Url,
    place: Option<Url>,
) -> Result<Option<Url>, String> {
    let host = place.as_ref().and_then(Url::host_str).unwrap_or("no address").to_owned();
    // Google Apps Script runs the script, and then redirects to its result.
    if from.host_str() == Some("script.google.com") && host == "script.googleusercontent.com" {
        return Ok(None);
    }
    if status != StatusCode::MOVED_PERMANENTLY {
        return Err(format!(
            "status {status}: the receiver redirects to {host} instead of accepting the message; \
             check the address"
        ));
    }
    place.and_then(|to| moved(from, to)).map(Some).ok_or_else(|| {
        format!("status {status}: the address has moved to another host; set the new address")
    })
}

/// Returns the parts of an address that the library keeps in that of the answer.
fn without_login(url: &Url) -> (Option<&str>, Option<u16>, &str, Option<&str>) {
    (url.host_str(), url.port_or_known_default(), url.path(), url.query())
}

/// Returns the address of a redirect, if the message may be sent there with its tokens: only to the
/// same host, and not from TLS to an unencrypted connection.
fn moved(from: &Url, mut to: Url) -> Option<Url> {
    let is_safe = to.scheme() == "https" || to.scheme() == from.scheme();
    to.set_username(from.username()).ok()?;
    to.set_password(from.password()).ok()?;
    (to.host_str() == from.host_str() && is_safe).then_some(to)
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
fn masked(mut text: String, call: &Call, secrets: &[String]) -> String {
    let address = call.url.split_once("://").map_or("", |(_, address)| address);
    let tokens = address.split(['/', '?', '&', '=', ':', '@']).skip(1);
    let headers = call.headers.iter().flat_map(|(_, value)| value.split_whitespace());
    let tokens = tokens.chain(headers).filter(|token| token.len() >= TOKEN_LEN_MIN);
    let secrets = secrets.iter().map(String::as_str).filter(|it| it.len() >= SECRET_LEN_MIN);
    for secret in secrets.chain(tokens) {
        text = text.replace(secret, "***");
    }
    text
}

/// Describes why there is no answer, without the address, which may contain a token.
fn tell(error: &reqwest::Error) -> String {
    let mut cause: &dyn std::error::Error = error;
    while let Some(deeper) = cause.source() {
        cause = deeper;
    }
    let is_address = std::ptr::addr_eq(cause, std::ptr::from_ref(error));
    if is_address { "cannot send the request".to_owned() } else { cause.to_string() }
}
