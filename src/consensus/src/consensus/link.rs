//! openraft's connections to the peers.
//!
//! Appends to one follower are pipelined: up to [`APPEND_WINDOW`] requests are under way, and their
//! replies are passed on in the order of the requests. A stream fails when its oldest request has
//! been unanswered for too long. openraft sets no such limit.

use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::{FutureExt, Stream, StreamExt};
use openraft::errors::{
    NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable,
};
use openraft::network::{Backoff, RPCOption, RPCTypes, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderError,
    TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::rt::{AsyncRuntime, Instant as _, Select2};
use openraft::{Config, OptionalSend, base};

use super::channels::oneshot;
use super::commit_notice::CommitNotices;
use super::message::{Appended, Ballot, Message, RpcId, TransferRefused};
use super::network::{Net, Reply, no_session};
use super::peers::Inadmissible;
use super::runtime::{Host, Instant};
use super::sending::Sending;
use super::types::{LogId, Peer, Snapshot, TypeConfig, Vote};
use crate::codec::snapshot::SnapshotFile;
use crate::id::NodeId;
use crate::planted::stress::{Limit, limit};

/// Maximum number of appends to one follower that may be unanswered.
const APPEND_WINDOW: usize = 16;

type C = TypeConfig;

fn wrong_reply() -> RPCError<C> {
    NetworkError::from_string("the reply does not match the request").into()
}

impl RaftNetworkFactory<C> for Net {
    type Network = Link;

    async fn new_client(&mut self, target: NodeId, _node: &Peer) -> Link {
        Link { net: self.clone(), peer: target, kind: Kind::Log }
    }

    async fn new_heartbeat_client(&mut self, target: NodeId, _node: &Peer) -> Link {
        Link { net: self.clone(), peer: target, kind: Kind::Heartbeat }
    }
}

/// A connection to a peer for one kind of message.
pub(crate) struct Link {
    net: Net,
    peer: NodeId,
    kind: Kind,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Log,
    Heartbeat,
}

impl Link {
    fn send_append(
        &self,
        request: AppendEntriesRequest<C>,
    ) -> Result<(RpcId, oneshot::Receiver<Reply>), Unreachable<C>> {
        let AppendEntriesRequest { vote, prev_log_id: prev, entries, leader_commit: commit } =
            request;
        self.net.request(self.peer, |rpc| match self.kind {
            Kind::Heartbeat => Message::Heartbeat { rpc, vote, prev, commit },
            Kind::Log => Message::Append { rpc, vote, prev, entries, commit },
        })
    }

    async fn ask_vote(
        &self,
        ballot: Ballot,
        rpc: VoteRequest<C>,
        option: RPCOption,
    ) -> Result<VoteResponse<C>, RPCError<C>> {
        let VoteRequest { vote, last_log_id: last, leadership_transfer_from } = rpc;
        let transfer = leadership_transfer_from.is_some();
        let make = |rpc| Message::Vote { rpc, ballot, vote, last, transfer };
        match self.net.call(self.peer, option.hard_ttl(), RPCTypes::Vote, make).await? {
            Reply::Vote(response) => Ok(response),
            Reply::Transfer(_) | Reply::Appended(_) => Err(wrong_reply()),
        }
    }
}

impl RaftNetworkV2<C> for Link {
    type SnapshotData = SnapshotFile;

    /// openraft's own pauses after failures, 0.2 to 1 s, however slow its clock runs.
    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(Config::default().build_backoff().map(Host::unslowed)))
    }

    /// Sends a single request. openraft uses `stream_append` instead.
    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<C>,
        option: RPCOption,
    ) -> Result<AppendResult<C>, RPCError<C>> {
        let requests = futures_util::stream::iter([rpc]);
        let mut replies = self.stream_append(requests, option).await?;
        replies.next().await.unwrap_or_else(|| Err(no_session().into()))
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> base::BoxFuture<
        's,
        Result<base::BoxStream<'s, Result<AppendResult<C>, RPCError<C>>>, RPCError<C>>,
    >
    where
        S: Stream<Item = AppendEntriesRequest<C>> + OptionalSend + Unpin + 'static,
    {
        // Without a session the stream fails at its first request and not earlier, since that is
        // the failure after which openraft waits before it tries again.
        let (window, notices) = (VecDeque::new(), CommitNotices::default());
        // openraft sends no heartbeat while the last one is unanswered.
        let limit = match self.kind {
            Kind::Heartbeat => option.hard_ttl(),
            Kind::Log => self.net.limits().append,
        };
        let appends =
            Appends { link: self, input: Some(input), window, notices, limit, alarm: None };
        let stream = Ok(Box::pin(appends) as base::BoxStream<'s, _>);
        Box::pin(std::future::ready(stream))
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<C>,
        option: RPCOption,
    ) -> Result<VoteResponse<C>, RPCError<C>> {
        self.ask_vote(Ballot::Binding, rpc, option).await
    }

    /// Two servers whose pre-votes cross would both become candidates and split the vote, which is
    /// likely if they are far apart. So the one with the higher id waits for another round trip.
    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<C>,
        option: RPCOption,
    ) -> Result<VoteResponse<C>, RPCError<C>> {
        let sent = Instant::now();
        let response = self.ask_vote(Ballot::Pre, rpc, option).await?;
        if response.vote_granted && self.net.has_rival_since(sent) {
            Host::sleep_until(Instant::now() + sent.elapsed()).await;
        }
        Ok(response)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<C>, StreamingError<C>> {
        let last = snapshot.meta.last_log_id;
        let sending = Sending::begin(&self.net, self.peer, vote, snapshot)?;
        let result = match Host::select2(Box::pin(cancel), Box::pin(sending.run())).await {
            Select2::First(closed) => return Err(closed.into()),
            Select2::Second(result) => result,
        };
        if result.as_ref().is_ok_and(|response| response.vote == vote) {
            self.net.note_matched(self.peer, vote, last);
        }
        result
    }

    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<C>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<C>, RPCError<C>> {
        let (vote, to) = (*req.from_leader(), *req.to_node_id());
        let last = req.last_log_id().copied();
        let make = |rpc| Message::Transfer { rpc, vote, to, last };
        let ttl = option.hard_ttl();
        match self.net.call(self.peer, ttl, RPCTypes::TransferLeader, make).await? {
            Reply::Transfer(None) => Ok(Ok(())),
            Reply::Transfer(Some(TransferRefused::VoteChanged { expected, actual })) => {
                Ok(Err(TransferLeaderError::VoteChanged { expected, actual }))
            }
            Reply::Transfer(Some(TransferRefused::LogNotFlushed { expected, actual })) => {
                Ok(Err(TransferLeaderError::LogNotFlushed { expected, actual }))
            }
            Reply::Vote(_) | Reply::Appended(_) => Err(wrong_reply()),
        }
    }
}

/// Unanswered requests to one follower. As a stream, it returns their replies in order.
struct Appends<'s, S> {
    link: &'s Link,
    /// `None` once the input has ended.
    input: Option<S>,
    window: VecDeque<UnderWay>,
    notices: CommitNotices,
    limit: Duration,
    /// Timeout of the oldest unanswered request.
    alarm: Option<(RpcId, Pin<Box<<Host as AsyncRuntime>::Sleep>>)>,
}

struct UnderWay {
    rpc: RpcId,
    vote: Vote,
    prev: Option<LogId>,
    last: Option<LogId>,
    sent: Instant,
    reply: oneshot::Receiver<Reply>,
}

fn last_of(request: &AppendEntriesRequest<C>) -> Option<LogId> {
    request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id)
}

type AppendItem = Result<AppendResult<C>, RPCError<C>>;

impl<S> Appends<'_, S>
where
    S: Stream<Item = AppendEntriesRequest<C>> + Unpin,
{
    /// Sends the requests that are ready, as long as the window has room.
    fn fill(&mut self, cx: &mut Context<'_>) -> Result<(), RPCError<C>> {
        while self.window.len() < limit(Limit::Appends, APPEND_WINDOW)
            && let Some(input) = &mut self.input
        {
            match input.poll_next_unpin(cx) {
                Poll::Pending => break,
                Poll::Ready(None) => self.input = None,
                Poll::Ready(Some(request)) => {
                    let is_awaited = self.link.net.has_clients(self.link.peer);
                    if let Some(request) = self.notices.pass(request, is_awaited) {
                        self.send(request)?;
                    }
                }
            }
        }
        self.notices.take_due(cx, self.input.is_none()).map_or(Ok(()), |notice| self.send(notice))
    }

    fn send(&mut self, request: AppendEntriesRequest<C>) -> Result<(), RPCError<C>> {
        let (vote, prev, last) = (request.vote, request.prev_log_id, last_of(&request));
        let sent = Instant::now();
        let (rpc, reply) = self.link.send_append(request)?;
        self.window.push_back(UnderWay { rpc, vote, prev, last, sent, reply });
        Ok(())
    }

    /// Interprets the answer to the oldest request.
    fn judge(&self, request: &UnderWay, reply: Result<Reply, oneshot::Dropped>) -> AppendItem {
        let Ok(reply) = reply else {
            return Err(no_session().into());
        };
        let Reply::Appended(outcome) = reply else {
            return Err(wrong_reply());
        };
        let (net, peer) = (&self.link.net, self.link.peer);
        match outcome {
            Appended::Success => {
                net.note_matched(peer, request.vote, request.last);
                Ok(Ok(request.last))
            }
            Appended::Conflict => {
                // A heartbeat refers only to an entry that the follower has confirmed, so a
                // conflict means that entries were lost.
                let may_conflict = self.link.kind == Kind::Log || net.may_have_lost(peer);
                match request.prev {
                    Some(prev) if may_conflict && !net.has_confirmed(peer, request.vote, prev) => {
                        Ok(Err(AppendError::Conflict { log_id: prev, hint: None }))
                    }
                    Some(_) | None => {
                        net.reject(peer, Inadmissible::LostEntries);
                        Err(NetworkError::from_string("the other server has lost entries").into())
                    }
                }
            }
            Appended::HigherVote(vote) => Ok(Err(AppendError::HigherVote(vote))),
        }
    }

    fn poll_alarm(&mut self, cx: &mut Context<'_>) -> Poll<RPCError<C>> {
        let Some(oldest) = self.window.front() else { return Poll::Pending };
        let limit = self.limit;
        let alarm = match &mut self.alarm {
            Some((rpc, alarm)) if *rpc == oldest.rpc => alarm,
            Some(_) | None => {
                let alarm = Box::pin(Host::sleep_until(oldest.sent + limit));
                &mut self.alarm.insert((oldest.rpc, alarm)).1
            }
        };
        alarm.poll_unpin(cx).map(|()| {
            let action = RPCTypes::AppendEntries;
            let (id, target) = (self.link.net.me(), self.link.peer);
            Timeout { action, id, target, timeout: limit }.into()
        })
    }

    /// Ends the stream, with `item` as its last element.
    fn fail(&mut self, item: AppendItem) -> Poll<Option<AppendItem>> {
        (self.input, self.notices) = (None, CommitNotices::default());
        self.abandon();
        Poll::Ready(Some(item))
    }
}

impl<S> Appends<'_, S> {
    fn abandon(&mut self) {
        self.alarm = None;
        for request in self.window.drain(..) {
            self.link.net.forget(self.link.peer, request.rpc);
        }
    }
}

impl<S> Stream for Appends<'_, S>
where
    S: Stream<Item = AppendEntriesRequest<C>> + Unpin,
{
    type Item = AppendItem;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<AppendItem>> {
        let this = &mut *self;
        if let Err(error) = this.fill(cx) {
            return this.fail(Err(error));
        }
        let Some(oldest) = this.window.front_mut() else {
            this.alarm = None;
            return if this.input.is_none() { Poll::Ready(None) } else { Poll::Pending };
        };
        if let Poll::Ready(reply) = oldest.reply.poll_unpin(cx) {
            let request = this.window.pop_front().expect("it was just polled");
            let item = this.judge(&request, reply);
            return match item {
                Ok(Ok(_)) => Poll::Ready(Some(item)),
                Ok(Err(_)) | Err(_) => this.fail(item),
            };
        }
        match this.poll_alarm(cx) {
            Poll::Ready(error) => this.fail(Err(error)),
            Poll::Pending => Poll::Pending,
        }
    }
}

impl<S> Drop for Appends<'_, S> {
    fn drop(&mut self) {
        self.abandon();
    }
}
