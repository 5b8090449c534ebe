//! A network that calls the other node directly, with pipelined appends.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use futures_util::{Stream, StreamExt as _};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, VoteRequest, VoteResponse,
};
use openraft::type_config::alias::{SnapshotOf, VoteOf};
use openraft::{RaftNetworkFactory, RaftNetworkV2};

use super::{Raft, Types};

type Answer<T> = Result<T, RPCError<Types>>;

#[derive(Clone, Default)]
pub(super) struct Network(Arc<Mutex<BTreeMap<u64, Raft>>>);

impl Network {
    pub(super) fn add(&self, id: u64, raft: Raft) {
        self.0.lock().expect("no holder panics").insert(id, raft);
    }

    pub(super) fn get(&self, id: u64) -> Raft {
        self.0.lock().expect("no holder panics")[&id].clone()
    }

    pub(super) fn take_all(&self) -> Vec<Raft> {
        std::mem::take(&mut *self.0.lock().expect("no holder panics")).into_values().collect()
    }
}

impl RaftNetworkFactory<Types> for Network {
    type Network = Link;

    async fn new_client(&mut self, target: u64, (): &()) -> Link {
        Link(self.get(target))
    }
}

pub(super) struct Link(Raft);

fn stopped(error: impl std::error::Error + 'static) -> RPCError<Types> {
    Unreachable::new(&error).into()
}

impl RaftNetworkV2<Types> for Link {
    type SnapshotData = ();

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Answer<AppendResult<Types>> {
        self.0.append_entries(request).await.map_err(stopped)
    }

    fn stream_append<'s, S>(
        &'s mut self,
        requests: S,
        _: RPCOption,
    ) -> BoxFuture<'s, Answer<BoxStream<'s, Answer<AppendResult<Types>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
    {
        let answers = self.0.stream_append(requests).map(|it| it.map_err(stopped)).boxed();
        Box::pin(async { Ok(answers) })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        _: RPCOption,
    ) -> Answer<VoteResponse<Types>> {
        self.0.vote(request).await.map_err(stopped)
    }

    async fn full_snapshot(
        &mut self,
        _: VoteOf<Types>,
        _: SnapshotOf<Types, ()>,
        _: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        unreachable!("no log is purged")
    }
}
