//! Calls an executor plugin by gRPC: [`execute`].
//!
//! The plugin sends status updates to a second socket, on which this process is the server. It
//! learns that address from a stream to its "broker". Field numbers are those of Dkron and
//! go-plugin.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::error::Error;
use std::future::pending;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, Stream, StreamExt};
use hyper::http::uri::PathAndQuery;
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message;
use tokio::net::UnixListener;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tonic::server::UnaryService;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Response, Status, Streaming};
use tonic_prost::ProstCodec;

use super::MESSAGE_LEN_MAX;
use super::host::Running;
use crate::grace::KILL_GRACE;

/// The method that runs a job, since Dkron 4.0.9.
const EXECUTE: &str = "/types.v1.ExecutorService/Execute";

/// The method that runs a job, in plugins for earlier versions of Dkron.
const OLD_EXECUTE: &str = "/types.Executor/Execute";

/// The number by which the broker knows the server for status updates.
const STATUS_SERVER: u32 = 1;

#[derive(Clone, PartialEq, Message)]
struct ExecuteRequest {
    #[prost(string, tag = "1")]
    job: String,
    #[prost(btree_map = "string, string", tag = "2")]
    config: BTreeMap<String, String>,
    #[prost(uint32, tag = "3")]
    status_server: u32,
}

#[derive(Clone, PartialEq, Message)]
struct ExecuteResponse {
    #[prost(bytes = "bytes", tag = "1")]
    output: Bytes,
    #[prost(string, tag = "2")]
    error: String,
}

/// The address of a server, for the broker.
#[derive(Clone, PartialEq, Message)]
struct ServerAddress {
    #[prost(uint32, tag = "1")]
    server: u32,
    #[prost(string, tag = "2")]
    network: String,
    #[prost(string, tag = "3")]
    address: String,
}

/// A status update, or a piece of the plugin's own output.
#[derive(Clone, PartialEq, Message)]
struct Piece {
    #[prost(bytes = "bytes", tag = "2")]
    bytes: Bytes,
}

/// Runs a job, and asks the plugin to exit. Returns the output, and the error that the plugin
/// reports, which is empty after a success.
pub(super) async fn execute(
    plugin: Running,
    job: String,
    config: BTreeMap<String, String>,
    updates: mpsc::Sender<Bytes>,
) -> Result<(Bytes, String), String> {
    let address = plugin.dir.join("status").to_string_lossy().into_owned();
    let listener = UnixListener::bind(&address);
    let listener = listener.map_err(|error| format!("cannot listen at {address}: {error}"))?;
    let no_connection = |error| format!("cannot connect to {}: {error}", plugin.url);
    let endpoint = Endpoint::from_shared(plugin.url.clone()).map_err(no_connection)?;
    let channel = endpoint.connect().await.map_err(no_connection)?;
    // These tasks end with this function. Plugins in other languages than Go may lack the two
    // streams, so their errors are ignored.
    let mut tasks = JoinSet::new();
    tasks.spawn(serve(listener, updates));
    tasks.spawn(announce(channel.clone(), address));
    tasks.spawn(log_output(channel.clone(), plugin.logger()));
    let request = ExecuteRequest { job, config, status_server: STATUS_SERVER };
    let is_unknown = |answer: &Result<ExecuteResponse, Status>| {
        answer.as_ref().is_err_and(|status| status.code() == Code::Unimplemented)
    };
    let mut answer = unary(&channel, EXECUTE, request.clone()).await;
    if is_unknown(&answer) {
        let old = unary(&channel, OLD_EXECUTE, request).await;
        if !is_unknown(&old) {
            answer = old;
        }
    }
    let answer = match answer {
        Ok(ExecuteResponse { output, error }) => (output, error),
        // The function of the plugin has returned an error.
        Err(status) if status.code() == Code::Unknown && status.source().is_none() => {
            (Bytes::new(), format!("rpc error: code = Unknown desc = {}", status.message()))
        }
        Err(status) => return Err(format!("{:?}: {}", status.code(), status.message())),
    };
    // A plugin exits before it answers this, and one that does not exit is ended.
    let shutdown = unary::<(), ()>(&channel, "/plugin.GRPCController/Shutdown", ());
    let _ = timeout(KILL_GRACE, shutdown).await;
    Ok(answer)
}

async fn call<Q: Message + 'static, A: Message + Default + 'static>(
    channel: &Channel,
    path: &'static str,
    requests: impl Stream<Item = Q> + Send + 'static,
) -> Result<Streaming<A>, Status> {
    let mut client =
        tonic::client::Grpc::new(channel.clone()).max_decoding_message_size(MESSAGE_LEN_MAX);
    client.ready().await.map_err(|error| Status::from_error(Box::new(error)))?;
    let (request, path) = (Request::new(requests), PathAndQuery::from_static(path));
    Ok(client.streaming(request, path, ProstCodec::default()).await?.into_inner())
}

async fn unary<Q: Message + 'static, A: Message + Default + 'static>(
    channel: &Channel,
    path: &'static str,
    request: Q,
) -> Result<A, Status> {
    let answer = call(channel, path, stream::iter([request])).await?.message().await?;
    answer.ok_or_else(|| Status::internal("the answer is empty"))
}

/// Sends the address for status updates to the broker, which works only while its stream is open.
async fn announce(channel: Channel, address: String) {
    let server = ServerAddress { server: STATUS_SERVER, network: "unix".to_owned(), address };
    let requests = stream::iter([server]).chain(stream::pending());
    let _open: Result<Streaming<()>, _> =
        call(&channel, "/plugin.GRPCBroker/StartStream", requests).await;
    pending().await
}

/// Logs what the plugin prints. It would block if nobody read that.
async fn log_output(channel: Channel, mut log: impl FnMut(&[u8])) {
    let path = "/plugin.GRPCStdio/StreamStdio";
    let Ok(mut pieces) = call(&channel, path, stream::iter([()])).await else { return };
    while let Ok(Some(Piece { bytes })) = pieces.message().await {
        log(&bytes);
    }
}

/// Receives status updates. Their service has one method, so the path of a call does not matter.
async fn serve(listener: UnixListener, updates: mpsc::Sender<Bytes>) {
    let mut connections = JoinSet::new();
    while let Ok((socket, _)) = listener.accept().await {
        let updates = Updates(updates.clone());
        let service = service_fn(move |request| {
            let server = tonic::server::Grpc::new(ProstCodec::<(), Piece>::default());
            let mut server = server.max_decoding_message_size(MESSAGE_LEN_MAX);
            let updates = updates.clone();
            async move { Ok::<_, Infallible>(server.unary(updates, request).await) }
        });
        let server = http2::Builder::new(TokioExecutor::new());
        while connections.try_join_next().is_some() {}
        connections.spawn(server.serve_connection(TokioIo::new(socket), service));
    }
}

#[derive(Clone)]
struct Updates(mpsc::Sender<Bytes>);

impl UnaryService<Piece> for Updates {
    type Response = ();
    type Future = BoxFuture<'static, Result<Response<()>, Status>>;

    fn call(&mut self, request: Request<Piece>) -> Self::Future {
        let updates = self.0.clone();
        Box::pin(async move {
            let sent = updates.send(request.into_inner().bytes).await;
            sent.map(Response::new).map_err(|_| Status::cancelled("the execution has ended"))
        })
    }
}
