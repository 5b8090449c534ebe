//! openraft's connections to the peers.

use std::future::Future;
use std::time::Duration;

use futures_util::{Stream, StreamExt};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError};
use openraft::network::{Backoff, RPCOption, RPCTypes, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderError,
    TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::rt::{AsyncRuntime, Instant as _, Select2};
use openraft::{Config, OptionalSend, base};

use super::appends::{Appends, interpret_reply};
use super::message::{Ballot, Message, TransferRefused};
use super::network::{Net, Reply, no_session, wrong_reply};
use super::runtime::{Host, Instant};
use super::sending::Sending;
use super::types::{Peer, Snapshot, TypeConfig, Vote};
use crate::codec::snapshot::SnapshotFile;
use crate::id::NodeId;

/// Timeout for the answer to a binding vote. The voter has to sync it first, which may take longer
/// than an election timeout. The answer counts for as long as the candidate is in that term.
const VOTE_TIMEOUT: Duration = Duration::from_secs(15);

type C = TypeConfig;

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
    /// Sends a heartbeat. openraft sends no other one until this one is answered or has timed out.
    async fn heartbeat(
        &self,
        request: AppendEntriesRequest<C>,
        limit: Duration,
    ) -> Result<AppendResult<C>, RPCError<C>> {
        let AppendEntriesRequest { vote, prev_log_id: prev, leader_commit: commit, .. } = request;
        let make = |rpc| Message::Heartbeat { rpc, vote, prev, commit };
        let reply = self.net.call(self.peer, limit, RPCTypes::AppendEntries, make).await?;
        // A heartbeat refers only to an entry that the follower has confirmed, so a conflict means
        // that entries were lost.
        let may_lack = if self.net.may_have_lost(self.peer) { prev } else { None };
        interpret_reply(&self.net, self.peer, vote, may_lack, prev, reply)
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
        let limit = match ballot {
            Ballot::Pre => option.hard_ttl(),
            Ballot::Binding => Host::unslowed(VOTE_TIMEOUT),
        };
        match self.net.call(self.peer, limit, RPCTypes::Vote, make).await? {
            Reply::Vote(response) => Ok(response),
            Reply::Transfer(_) | Reply::Appended(..) => Err(wrong_reply()),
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
        let (link, limit) = (&*self, option.hard_ttl());
        let stream: base::BoxStream<'s, _> = match link.kind {
            Kind::Log => Box::pin(Appends::new(&link.net, link.peer, input)),
            Kind::Heartbeat => Box::pin(input.then(move |request| link.heartbeat(request, limit))),
        };
        Box::pin(std::future::ready(Ok(stream)))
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
            Reply::Vote(_) | Reply::Appended(..) => Err(wrong_reply()),
        }
    }
}
