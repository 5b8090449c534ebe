//! Sends requests to the node, from any task: [`Client`].

use std::future::Future;

use chrono::Utc;
use cronclave_base::time::Wall;
use cronclave_core::node::request::{Reply, Request, RequestError};
use tokio::sync::{mpsc, oneshot};

/// Capacity of each channel to the node. When it is full, its senders wait.
pub const QUEUE_LEN_MAX: usize = 4_096;

/// A client's request, and the channel for its answer.
pub type Call = (Request, oneshot::Sender<Reply>);

/// Access to the node. In production this is a [`Client`], in tests a stand-in for the node.
pub trait Backend: Clone + Send + Sync + 'static {
    /// Sends a request to the node. If the queue is full, the reply is [`RequestError::Busy`].
    ///
    /// The future may be dropped before it is ready, if the client disconnects or the node is late.
    /// The request may still be carried out.
    fn request(&self, request: Request) -> impl Future<Output = Reply> + Send;

    /// Returns the time by the node's wall clock. A simulated node has its own.
    fn now(&self) -> Wall {
        Wall::from_micros(Utc::now().timestamp_micros())
    }
}

/// Sends requests to the node, from any task.
#[derive(Clone, Debug)]
pub struct Client {
    calls: mpsc::Sender<Call>,
}

impl Client {
    /// Returns a client that sends its requests to `calls`.
    pub fn new(calls: mpsc::Sender<Call>) -> Self {
        Self { calls }
    }
}

impl Backend for Client {
    async fn request(&self, request: Request) -> Reply {
        let (reply, answer) = oneshot::channel();
        // If the node dies after it took a write, the write may still be committed.
        let unanswered = match request.changes_cluster() {
            true => RequestError::Unknown,
            false => RequestError::Stopping,
        };
        match self.calls.try_send((request, reply)) {
            Ok(()) => answer.await.unwrap_or(Reply::Failed(unanswered)),
            Err(mpsc::error::TrySendError::Full(_)) => {
                Reply::Failed(RequestError::Busy(QUEUE_LEN_MAX))
            }
            Err(mpsc::error::TrySendError::Closed(_)) => Reply::Failed(RequestError::Stopping),
        }
    }
}
