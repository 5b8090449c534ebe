//! `GET /v1/connect`: the WebSocket of an agent that only dials out.
//!
//! The call needs no token, and what follows is no call of the API: the TLS of the nodes inside
//! the WebSocket proves who connects.

use std::net::{Ipv4Addr, SocketAddr};

use axum::extract::Request;
use axum::http::{Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use cronclave_net::peers::Entry;
use cronclave_net::tunnel::{PASS_UPGRADE, PROTOCOL, accept_key};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;

use crate::Remote;
use crate::error::ApiError;

/// Returns the error for a call that does not ask for a WebSocket.
fn no_upgrade() -> ApiError {
    ApiError::BadRequest(format!(
        "this call is for cronclave agent --connect, and has to ask for a WebSocket: a proxy has \
         to use HTTP/1.1, and to {PASS_UPGRADE} and Connection on, see dial-out.md"
    ))
}

/// Upgrades the connection, and hands it to the [`Entry`] that the driver adds to each call.
pub(crate) async fn upgrade(mut call: Request) -> Result<Response, ApiError> {
    let key = accept_key(call.headers()).filter(|_| call.method() == Method::GET);
    let asked = key.zip(call.extensions_mut().remove::<OnUpgrade>());
    let (key, upgraded) = asked.ok_or_else(no_upgrade)?;
    let entry = call.extensions_mut().remove::<Entry>().ok_or("this server accepts no agents here");
    let entry = entry.and_then(|entry| entry.check().map(|()| entry));
    let entry = entry.map_err(|reason| ApiError::Forbidden(reason.to_owned()))?;
    let remote = call.extensions().get::<Remote>().map(|remote| remote.addr);
    let remote = SocketAddr::new(remote.unwrap_or(Ipv4Addr::UNSPECIFIED.into()), 0);
    tokio::spawn(async move {
        // It fails only if the client has gone.
        if let Ok(connection) = upgraded.await {
            entry.serve(Box::new(TokioIo::new(connection)), remote).await;
        }
    });
    let headers = [
        (header::CONNECTION, "Upgrade"),
        (header::UPGRADE, "websocket"),
        (header::SEC_WEBSOCKET_ACCEPT, &key),
        (header::SEC_WEBSOCKET_PROTOCOL, PROTOCOL),
    ];
    Ok((StatusCode::SWITCHING_PROTOCOLS, headers).into_response())
}
