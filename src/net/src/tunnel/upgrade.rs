//! The HTTP requests before a tunnel: `CONNECT` to a proxy, and the upgrade to a WebSocket.

use std::error::Error;
use std::future::poll_fn;
use std::pin::Pin;

use hyper::body::{Body, Incoming};
use hyper::header::{self, HeaderMap};
use hyper::http::request::Builder;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::task::JoinSet;
use tokio_tungstenite::tungstenite::handshake::client::generate_key;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;

use super::dial_error::DialError;
use super::proxy::Proxy;
use super::server_url::{PATH, ServerUrl};
use crate::outbound::{USER_AGENT, is_unasked_answer};
use crate::tls::Connection;

/// Subprotocol of the WebSocket.
pub const PROTOCOL: &str = "cronclave.v1";

/// The advice of a server to which a proxy has not passed the request for a WebSocket. That answer
/// has no code of its own, so agents look for this text. It is part of the protocol.
pub const PASS_UPGRADE: &str = "pass the headers Upgrade";

/// Returns whether the error of a server has the advice [`PASS_UPGRADE`].
fn lacks_upgrade(error: &str) -> bool {
    error.contains(PASS_UPGRADE)
}

/// Number of bytes that are read of a refusal.
const BODY_LEN_MAX: usize = 4 << 10;

/// Number of characters of a foreign text that are shown.
const SHOWN_LEN_MAX: usize = 300;

type Stream = Box<dyn Connection>;

/// Returns the value of `Sec-WebSocket-Accept` for a request with these headers, if it asks for a
/// tunnel.
pub fn accept_key(headers: &HeaderMap) -> Option<String> {
    let has = |name, word: &str| {
        let values = headers.get_all(name).into_iter().filter_map(|value| value.to_str().ok());
        values.flat_map(|value| value.split(',')).any(|it| it.trim().eq_ignore_ascii_case(word))
    };
    let asks = has(header::CONNECTION, "upgrade")
        && has(header::UPGRADE, "websocket")
        && has(header::SEC_WEBSOCKET_VERSION, "13")
        && has(header::SEC_WEBSOCKET_PROTOCOL, PROTOCOL);
    let key = headers.get(header::SEC_WEBSOCKET_KEY).filter(|_| asks)?;
    Some(derive_accept_key(key.as_bytes()))
}

/// Asks a proxy to connect `stream` to a server.
pub(super) async fn pass(
    stream: Stream,
    proxy: &Proxy,
    to: &ServerUrl,
) -> Result<Stream, DialError> {
    let mut request = Request::connect(to.addr()).header(header::HOST, to.addr());
    if let Some(login) = &proxy.login {
        request = request.header(header::PROXY_AUTHORIZATION, login);
    }
    let (answer, _connection) = send(stream, request).await?;
    let (status, variable) = (answer.status(), &proxy.variable);
    let advice = match status {
        _ if status.is_success() => return take_over(answer).await,
        StatusCode::PROXY_AUTHENTICATION_REQUIRED | StatusCode::UNAUTHORIZED => {
            format!("it needs a valid user and password in {variable}")
        }
        _ if status.is_server_error() => "it cannot reach that address".to_owned(),
        _ => "allow that host and port in the proxy, or add the host to NO_PROXY".to_owned(),
    };
    let text = format!("the proxy has refused CONNECT {} with {status}: {advice}", to.addr());
    Err(DialError { text, is_permanent: status == StatusCode::PROXY_AUTHENTICATION_REQUIRED })
}

/// Asks a server to turn `stream` into a WebSocket.
pub(super) async fn switch(stream: Stream, server: &ServerUrl) -> Result<Stream, DialError> {
    let key = generate_key();
    let request = Request::get(format!("{}{PATH}", server.prefix))
        .header(header::HOST, server.authority())
        .header(header::CONNECTION, "Upgrade")
        .header(header::UPGRADE, "websocket")
        .header(header::SEC_WEBSOCKET_VERSION, "13")
        .header(header::SEC_WEBSOCKET_PROTOCOL, PROTOCOL)
        .header(header::SEC_WEBSOCKET_KEY, &key);
    let (answer, _connection) = send(stream, request).await?;
    if answer.status() != StatusCode::SWITCHING_PROTOCOLS {
        return Err(refusal(answer).await);
    }
    let accepted = answer.headers().get(header::SEC_WEBSOCKET_ACCEPT);
    if accepted.is_none_or(|accepted| *accepted != derive_accept_key(key.as_bytes())) {
        let text = "the answer has no valid Sec-WebSocket-Accept: check the proxy";
        return Err(text.to_owned().into());
    }
    take_over(answer).await
}

/// Sends a request. Returns the answer, and the task that reads the connection until it is dropped.
async fn send(
    stream: Stream,
    request: Builder,
) -> Result<(Response<Incoming>, JoinSet<hyper::Result<()>>), String> {
    let request = request.header(header::USER_AGENT, USER_AGENT).body(String::new());
    let request = request.map_err(|error| error.to_string())?;
    let failure = |error: hyper::Error| {
        // The port for peers can send its greeting unasked.
        let is_other = error.is_parse() || is_unasked_answer(&error);
        let what = if is_other { "the answer is not HTTP" } else { "no answer" };
        format!(
            "{what} ({}): check http:// or https://, and that the port is that of http-addr or of \
             a proxy",
            innermost(&error)
        )
    };
    let started = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await;
    let (mut sender, connection) = started.map_err(failure)?;
    let mut task = JoinSet::new();
    task.spawn(connection.with_upgrades());
    Ok((sender.send_request(request).await.map_err(failure)?, task))
}

async fn take_over(answer: Response<Incoming>) -> Result<Stream, DialError> {
    let upgraded = hyper::upgrade::on(answer).await.map_err(|error| innermost(&error))?;
    Ok(Box::new(TokioIo::new(upgraded)))
}

/// Describes an answer other than the upgrade.
async fn refusal(answer: Response<Incoming>) -> DialError {
    let (head, mut body) = answer.into_parts();
    let status = head.status;
    if status.is_redirection() {
        let place = head.headers.get(header::LOCATION).map(|it| printable(it.as_bytes()));
        let place = place.unwrap_or_else(|| "no address".to_owned());
        return DialError::from(format!(
            "it redirects to {place} ({status}): set connect to the final address, and let {PATH} \
             pass without a sign-in"
        ));
    }
    let mut bytes = Vec::new();
    while bytes.len() < BODY_LEN_MAX
        && let Some(Ok(frame)) = poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await
    {
        bytes.extend(frame.into_data().unwrap_or_default());
    }
    let json = serde_json::from_slice::<serde_json::Value>(&bytes).unwrap_or_default();
    let said = json["error"].as_str().filter(|_| json["code"].is_string());
    let advice = match (status.as_u16(), said) {
        (404, Some(_)) => {
            "the server is older than version 0.5, or the path in connect is wrong".to_owned()
        }
        (_, Some(said)) => printable(said.as_bytes()),
        (404, None) => format!("check the path in connect, and that the proxy passes {PATH} on"),
        (401 | 403, None) => format!("the proxy has to let {PATH} pass without a sign-in"),
        (500.., None) => "the proxy reaches no server".to_owned(),
        (_, None) => "this is no server of Cronclave, or a proxy allows no WebSockets".to_owned(),
    };
    let is_permanent = said.is_some_and(lacks_upgrade);
    DialError { text: format!("it answers {status}: {advice}"), is_permanent }
}

/// Returns a text from the other side as one short line.
pub(super) fn printable(text: &[u8]) -> String {
    let text = String::from_utf8_lossy(text);
    text.chars().take(SHOWN_LEN_MAX).map(|it| if it.is_control() { '?' } else { it }).collect()
}

/// Returns the deepest cause of an error.
pub(super) fn innermost(mut error: &dyn Error) -> String {
    while let Some(deeper) = error.source() {
        error = deeper;
    }
    error.to_string()
}
