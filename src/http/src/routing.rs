//! Makes routes of handlers, all with the same type: [`on`], [`get`], [`post`].
//!
//! axum wraps a handler in a dozen generic types, and the compiler proves for each of them that the
//! handler's future is `Send`. These proofs are slow, so axum gets one type for all handlers.

use std::sync::Arc;

use axum::extract::Request;
use axum::handler::Handler;
use axum::response::Response;
use axum::routing::{MethodFilter, MethodRouter};
use futures_util::future::BoxFuture;

use super::Api;

/// The future of a handler. axum boxes that of each `async fn`.
pub(crate) type Answering = BoxFuture<'static, Response>;

/// A handler whose type is hidden.
#[derive(Clone)]
struct AnyHandler(Arc<dyn Fn(Request, Api) -> Answering + Send + Sync>);

impl Handler<(), Api> for AnyHandler {
    type Future = Answering;

    fn call(self, request: Request, api: Api) -> Answering {
        (self.0)(request, api)
    }
}

/// Returns a route that passes calls with this method to `handler`.
pub(crate) fn on<T>(
    method: MethodFilter,
    handler: impl Handler<T, Api, Future = Answering>,
) -> MethodRouter<Api> {
    let call = move |request, api| handler.clone().call(request, api);
    axum::routing::on(method, AnyHandler(Arc::new(call)))
}

/// Returns a route for `GET` and `HEAD`.
pub(crate) fn get<T>(handler: impl Handler<T, Api, Future = Answering>) -> MethodRouter<Api> {
    on(MethodFilter::GET, handler)
}

/// Returns a route for `POST`.
pub(crate) fn post<T>(handler: impl Handler<T, Api, Future = Answering>) -> MethodRouter<Api> {
    on(MethodFilter::POST, handler)
}
