//! The sessions with the peers, as Raft sees them: sends requests, and passes each reply to the
//! task that waits for it.
//!
//! **Left out on purpose**: retries and backoff, which openraft does itself.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use openraft::errors::{NetworkError, RPCError, Timeout, Unreachable};
use openraft::network::RPCTypes;
use openraft::raft::VoteResponse;
use openraft::rt::{AsyncRuntime as _, OneshotSender as _};

use super::channels::{lock, mpsc, oneshot};
use super::durable_position::Promise;
use super::message::{Appended, Message, RpcId, TransferRefused};
use super::peer_log_state::Trust;
use super::peers::Inadmissible;
use super::runtime::{Host, Instant};
use super::snapshots::{SnapshotTask, TaskId, TaskIds};
use super::store::LogStore;
use super::types::{LogId, TypeConfig, Vote};
use crate::codec::snapshot::SnapshotFile;
use crate::id::NodeId;

type C = TypeConfig;

/// How long after its last write a server counts as having clients.
const CLIENTS_FOR: Duration = Duration::from_secs(1);
/// The most that counts of an earlier time of a follower, so that one long hang is soon forgotten.
const APPEND_TIME_KEPT: Duration = Duration::from_secs(4);

/// The network of one engine. Clones share the same state.
#[derive(Clone)]
pub(crate) struct Net {
    inner: Arc<Mutex<Inner>>,
    me: NodeId,
    /// Longest silence of the other server during a snapshot transfer.
    pub(super) snapshot_timeout: Duration,
    ids: TaskIds,
    /// The log that is replicated.
    pub(super) log: LogStore,
}

/// How urgently the engine wants to purge its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purge {
    /// The purge can wait for followers that make progress.
    Wanted,
    /// The log has grown far beyond its bounds.
    Overdue,
}

struct Inner {
    /// Number of the session with each connected peer. Every session gets a new number.
    sessions: BTreeMap<NodeId, u64>,
    next_session: u64,
    next_rpc: u64,
    waiting: BTreeMap<(NodeId, RpcId), oneshot::Sender<Reply>>,
    /// The snapshots that are being sent.
    snapshots: BTreeMap<(NodeId, RpcId), Transfer>,
    /// The chunks that are being read, with their transfers.
    reads: BTreeMap<TaskId, (NodeId, RpcId)>,
    /// Tasks with snapshot files that have not been given out yet.
    tasks: VecDeque<(TaskId, SnapshotTask)>,
    /// A snapshot that a follower could not use, or whose file could not be read.
    suspect: Option<SnapshotFile>,
    /// The last snapshot without the history.
    withheld: Option<SnapshotFile>,
    /// The only followers that may get a snapshot, if not all may.
    receivers: Option<BTreeSet<NodeId>>,
    /// Whether a connected follower needs a snapshot.
    is_snapshot_wanted: bool,
    /// The last entry for which a purge was requested, and how urgent that is.
    purge: Option<(u64, Purge)>,
    /// The last entry that each follower has confirmed to this node, and the vote under which it
    /// did.
    matched: BTreeMap<NodeId, (Vote, LogId)>,
    /// The longest time that each follower has recently needed to confirm entries.
    append_times: BTreeMap<NodeId, Duration>,
    /// Followers in doubt about their logs, which may have lost entries that they confirmed.
    reverting: BTreeSet<NodeId>,
    /// When a server that goes first in an election last asked for a pre-vote.
    last_rival: Option<Instant>,
    /// When a write of each connected peer was last proposed.
    last_writes: BTreeMap<NodeId, Instant>,
    outbox: VecDeque<(NodeId, Message)>,
    rejected: Vec<(NodeId, Inadmissible)>,
}

/// The reply to a request, as the task that waits for it gets it.
pub(super) enum Reply {
    Vote(VoteResponse<C>),
    Transfer(Option<TransferRefused>),
    /// The result of an append or a heartbeat, and after a conflict samples of the follower's log.
    Appended(Appended, Option<Vec<LogId>>),
}

struct Transfer {
    file: SnapshotFile,
    progress: mpsc::Sender<Progress>,
}

/// News for the transfer of a snapshot to a follower.
pub(crate) enum Progress {
    /// The follower has written this many bytes, and accepts so many more, if it says so.
    Received(u64, Option<u64>),
    /// A chunk was read from the local file; `None` if the file is gone.
    Read(Option<Bytes>),
    /// The follower's vote once the snapshot is installed; `None` if the snapshot was not usable.
    Done(Option<Vote>),
}

impl Net {
    /// Returns a network without sessions. `first_rpc` is random, so that request ids differ after
    /// a restart.
    pub(crate) fn new(
        me: NodeId,
        first_rpc: u64,
        snapshot_timeout: Duration,
        ids: TaskIds,
        log: LogStore,
    ) -> Self {
        let inner = Inner {
            sessions: BTreeMap::new(),
            next_session: 1,
            // Leave room to count up.
            next_rpc: first_rpc >> 8,
            waiting: BTreeMap::new(),
            snapshots: BTreeMap::new(),
            reads: BTreeMap::new(),
            tasks: VecDeque::new(),
            suspect: None,
            withheld: None,
            receivers: None,
            is_snapshot_wanted: false,
            purge: None,
            matched: BTreeMap::new(),
            append_times: BTreeMap::new(),
            reverting: BTreeSet::new(),
            last_rival: None,
            last_writes: BTreeMap::new(),
            outbox: VecDeque::new(),
            rejected: Vec::new(),
        };
        Self { inner: Arc::new(Mutex::new(inner)), me, snapshot_timeout, ids, log }
    }

    /// Starts a new session with `peer`.
    pub(crate) fn connect(&self, peer: NodeId) {
        self.disconnect(peer);
        let mut inner = lock(&self.inner);
        let session = inner.next_session;
        inner.next_session += 1;
        inner.sessions.insert(peer, session);
    }

    /// Ends the session with `peer`. Requests that wait for an answer from it fail.
    pub(crate) fn disconnect(&self, peer: NodeId) {
        let (waiting, snapshots) = {
            let mut inner = lock(&self.inner);
            inner.sessions.remove(&peer);
            inner.reverting.remove(&peer);
            inner.last_writes.remove(&peer);
            inner.append_times.remove(&peer);
            inner.outbox.retain(|(to, _)| *to != peer);
            (take_of(&mut inner.waiting, peer), take_of(&mut inner.snapshots, peer))
        };
        drop((waiting, snapshots));
    }

    /// Returns the number of the session with `peer`, if there is one.
    pub(crate) fn session(&self, peer: NodeId) -> Option<u64> {
        lock(&self.inner).sessions.get(&peer).copied()
    }

    /// Returns whether there is a session with `peer`.
    pub(crate) fn is_connected(&self, peer: NodeId) -> bool {
        self.session(peer).is_some()
    }

    /// Sends a message, unless the session has ended meanwhile.
    pub(crate) fn send_in(&self, session: u64, peer: NodeId, message: Message) {
        let mut inner = lock(&self.inner);
        if inner.sessions.get(&peer) == Some(&session) {
            inner.outbox.push_back((peer, message));
        }
    }

    /// Returns the next message to send.
    pub(crate) fn poll_send(&self) -> Option<(NodeId, Message)> {
        lock(&self.inner).outbox.pop_front()
    }

    /// Returns replies that were found to be invalid when they were matched to their requests.
    pub(crate) fn take_rejected(&self) -> Vec<(NodeId, Inadmissible)> {
        std::mem::take(&mut lock(&self.inner).rejected)
    }

    /// Passes a reply to the task that waits for it. A late reply, for which no task waits any
    /// more, is dropped.
    pub(super) fn on_reply(&self, peer: NodeId, rpc: RpcId, reply: Reply) {
        let waiting = lock(&self.inner).waiting.remove(&(peer, rpc));
        let Some(waiting) = waiting else { return };
        // The waiting task may have given up in this very turn.
        drop(waiting.send(reply));
    }

    /// Reports to a snapshot's sender how many bytes the receiver has written.
    pub(crate) fn on_snapshot_ack(
        &self,
        peer: NodeId,
        rpc: RpcId,
        received: u64,
        window: Option<u64>,
    ) {
        self.on_snapshot(peer, rpc, Progress::Received(received, window));
    }

    /// Reports to a snapshot's sender how the transfer ended.
    pub(crate) fn on_snapshot_reply(&self, peer: NodeId, rpc: RpcId, installed: Option<Vote>) {
        self.on_snapshot(peer, rpc, Progress::Done(installed));
    }

    fn on_snapshot(&self, peer: NodeId, rpc: RpcId, progress: Progress) {
        let inner = lock(&self.inner);
        let sender = inner.snapshots.get(&(peer, rpc)).map(|transfer| transfer.progress.clone());
        drop(inner);
        if let Some(sender) = sender {
            // If a peer sends more acknowledgements than the channel holds, the surplus is dropped.
            drop(sender.try_send(progress));
        }
    }

    /// Passes on a chunk of a snapshot that was read. Returns whether a transfer had asked for it.
    pub(crate) fn on_snapshot_read(&self, task: TaskId, data: Option<Bytes>) -> bool {
        let reader = lock(&self.inner).reads.remove(&task);
        if let Some((peer, rpc)) = reader {
            self.on_snapshot(peer, rpc, Progress::Read(data));
        }
        reader.is_some()
    }

    /// Returns the next task with snapshot files.
    pub(crate) fn poll_task(&self) -> Option<(TaskId, SnapshotTask)> {
        lock(&self.inner).tasks.pop_front()
    }

    /// Takes the snapshot file that may be damaged, if there is one.
    pub(crate) fn take_suspect(&self) -> Option<SnapshotFile> {
        lock(&self.inner).suspect.take()
    }

    /// Records that `file` may be damaged on disk.
    pub(crate) fn suspect(&self, file: SnapshotFile) {
        lock(&self.inner).suspect = Some(file);
    }

    /// Records that `file` lacks the history, and must not be sent.
    pub(crate) fn withhold(&self, file: SnapshotFile) {
        lock(&self.inner).withheld = Some(file);
    }

    /// Returns whether `file` lacks the history, or was replaced by one that does.
    pub(crate) fn is_withheld(&self, file: SnapshotFile) -> bool {
        lock(&self.inner).withheld.is_some_and(|last| file == last || file.index < last.index)
    }

    /// Returns whether a connected follower has needed a snapshot since the last call.
    pub(crate) fn take_snapshot_wanted(&self) -> bool {
        std::mem::take(&mut lock(&self.inner).is_snapshot_wanted)
    }

    pub(crate) fn restrict_snapshots(&self, receivers: Option<BTreeSet<NodeId>>) {
        lock(&self.inner).receivers = receivers;
    }

    /// Starts a snapshot transfer by sending the message that `make` returns. News of the transfer
    /// goes to `progress`.
    pub(crate) fn begin_transfer(
        &self,
        peer: NodeId,
        file: SnapshotFile,
        progress: mpsc::Sender<Progress>,
        make: impl FnOnce(RpcId) -> Message,
    ) -> Result<(u64, RpcId), Unreachable<C>> {
        let is_withheld = self.is_withheld(file);
        let mut inner = lock(&self.inner);
        let Some(&session) = inner.sessions.get(&peer) else {
            return Err(no_session());
        };
        if inner.receivers.as_ref().is_some_and(|it| !it.contains(&peer)) {
            return Err(Unreachable::from_string("the snapshot would replace a better history"));
        }
        inner.is_snapshot_wanted = true;
        if is_withheld {
            // openraft waits a little after this error, and then sends the newest snapshot.
            return Err(Unreachable::from_string("a snapshot with the history is being written"));
        }
        let rpc = RpcId(inner.next_rpc);
        inner.next_rpc += 1;
        inner.snapshots.insert((peer, rpc), Transfer { file, progress });
        inner.outbox.push_back((peer, make(rpc)));
        Ok((session, rpc))
    }

    /// Requests a chunk for a transfer from the disk.
    pub(crate) fn read_for(&self, transfer: (NodeId, RpcId), task: SnapshotTask) {
        let id = self.ids.draw();
        let mut inner = lock(&self.inner);
        inner.reads.insert(id, transfer);
        inner.tasks.push_back((id, task));
    }

    /// Ends the transfer of `file`, and closes the file if no other transfer reads it.
    pub(crate) fn end_transfer(&self, transfer: (NodeId, RpcId), file: SnapshotFile) {
        let id = self.ids.draw();
        let mut inner = lock(&self.inner);
        let ended = inner.snapshots.remove(&transfer);
        inner.reads.retain(|_, reader| *reader != transfer);
        if inner.snapshots.values().all(|other| other.file != file) {
            inner.tasks.push_back((id, SnapshotTask::Close { file }));
        }
        drop(inner);
        drop(ended);
    }

    pub(crate) fn me(&self) -> NodeId {
        self.me
    }

    /// Records that the engine has asked for a purge up to and including the entry `upto`.
    pub(super) fn want_purge(&self, upto: u64, urgency: Purge) {
        lock(&self.inner).purge = Some((upto, urgency));
    }

    /// Returns the urgency of a purge that includes the entry after `prev`, if one is wanted and
    /// has not happened yet.
    pub(super) fn purge_beyond(&self, prev: Option<LogId>) -> Option<Purge> {
        let (upto, urgency) = lock(&self.inner).purge?;
        let is_held_up = prev.is_none_or(|prev| prev.index < upto) && !self.log.is_purged(upto);
        is_held_up.then_some(urgency)
    }

    /// Records that `peer` has confirmed all entries up to `last` to the leader of `vote`.
    pub(super) fn note_matched(&self, peer: NodeId, vote: Vote, last: Option<LogId>) {
        let Some(last) = last else { return };
        let mut inner = lock(&self.inner);
        let known = inner.matched.entry(peer).or_insert((vote, last));
        if known.0 != vote || known.1 < last {
            *known = (vote, last);
        }
    }

    /// Records how long `peer` has needed to confirm entries, on the host's clock. A slow disk has
    /// a fast sync now and then, so a long time is forgotten only after many shorter ones.
    pub(super) fn note_append_time(&self, peer: NodeId, time: Duration) {
        let mut inner = lock(&self.inner);
        let longest = inner.append_times.entry(peer).or_default();
        *longest = time.max(APPEND_TIME_KEPT.min(*longest) * 15 / 16);
    }

    /// Returns the longest time that `peer` has recently needed to confirm entries in this session.
    pub(super) fn append_time(&self, peer: NodeId) -> Duration {
        lock(&self.inner).append_times.get(&peer).copied().unwrap_or_default()
    }

    /// Returns the log position that `peer` has confirmed to this node, and behind which it must
    /// not fall back.
    pub(crate) fn promise_of(&self, peer: NodeId) -> Option<Promise> {
        let known = lock(&self.inner).matched.get(&peer).copied();
        known.map(|(vote, upto)| Promise::confirmed(vote, upto))
    }

    /// Returns whether `peer` has confirmed `entry` to this node as the leader of `vote`.
    pub(super) fn has_confirmed(&self, peer: NodeId, vote: Vote, entry: LogId) -> bool {
        let known = lock(&self.inner).matched.get(&peer).copied();
        known.is_some_and(|(under, upto)| under == vote && entry <= upto)
    }

    /// Records a pre-vote of a server that goes first in an election. The host must be entered.
    pub(super) fn note_rival(&self) {
        lock(&self.inner).last_rival = Some(openraft::rt::Instant::now());
    }

    /// Returns whether a server that goes first has asked for a pre-vote at this time or later.
    pub(super) fn has_rival_since(&self, at: Instant) -> bool {
        lock(&self.inner).last_rival >= Some(at)
    }

    /// Records that a write of `node` is proposed. The host must be entered.
    pub(super) fn note_write(&self, node: NodeId) {
        if node != self.me && self.is_connected(node) {
            lock(&self.inner).last_writes.insert(node, openraft::rt::Instant::now());
        }
    }

    /// Returns whether `peer` has clients that write, and may read there what they have written.
    pub(super) fn has_clients(&self, peer: NodeId) -> bool {
        let last = lock(&self.inner).last_writes.get(&peer).copied();
        last.is_some_and(|at| at + CLIENTS_FOR > openraft::rt::Instant::now())
    }

    /// Returns whether `peer` may have lost entries that it confirmed.
    pub(super) fn may_have_lost(&self, peer: NodeId) -> bool {
        lock(&self.inner).reverting.contains(&peer)
    }

    /// Sets whether `peer` may have lost entries that it confirmed: this is so while it is in
    /// doubt.
    pub(crate) fn allow_reversion(&self, peer: NodeId, trust: Trust) {
        let mut inner = lock(&self.inner);
        match trust {
            Trust::InDoubt => {
                inner.matched.remove(&peer);
                inner.reverting.insert(peer);
            }
            Trust::Sure => drop(inner.reverting.remove(&peer)),
        }
    }

    /// Reports an invalid reply of `peer`.
    pub(super) fn reject(&self, peer: NodeId, reason: Inadmissible) {
        lock(&self.inner).rejected.push((peer, reason));
    }

    /// Sends a request. Returns the channel that receives the reply.
    pub(super) fn request(
        &self,
        peer: NodeId,
        make: impl FnOnce(RpcId) -> Message,
    ) -> Result<(RpcId, oneshot::Receiver<Reply>), Unreachable<C>> {
        let (tx, rx) = oneshot::channel();
        let mut inner = lock(&self.inner);
        if !inner.sessions.contains_key(&peer) {
            return Err(no_session());
        }
        let rpc = RpcId(inner.next_rpc);
        inner.next_rpc += 1;
        inner.waiting.insert((peer, rpc), tx);
        inner.outbox.push_back((peer, make(rpc)));
        Ok((rpc, rx))
    }

    /// Gives up a request. A reply that arrives later is dropped.
    pub(super) fn forget(&self, peer: NodeId, rpc: RpcId) {
        let waiting = lock(&self.inner).waiting.remove(&(peer, rpc));
        drop(waiting);
    }

    /// Sends a request, and waits for its reply for at most `limit`.
    pub(super) async fn call(
        &self,
        peer: NodeId,
        limit: Duration,
        action: RPCTypes,
        make: impl FnOnce(RpcId) -> Message,
    ) -> Result<Reply, RPCError<C>> {
        let (rpc, reply) = self.request(peer, make)?;
        match Host::timeout(limit, reply).await {
            Ok(Ok(reply)) => Ok(reply),
            Ok(Err(_)) => Err(no_session().into()),
            Err(_) => {
                self.forget(peer, rpc);
                Err(Timeout { action, id: self.me, target: peer, timeout: limit }.into())
            }
        }
    }
}

fn take_of<V>(map: &mut BTreeMap<(NodeId, RpcId), V>, peer: NodeId) -> Vec<V> {
    let keys: Vec<_> =
        map.range((peer, RpcId(0))..=(peer, RpcId(u64::MAX))).map(|(key, _)| *key).collect();
    keys.iter().filter_map(|key| map.remove(key)).collect()
}

pub(crate) fn no_session() -> Unreachable<C> {
    Unreachable::from_string("not connected to the other server")
}

pub(super) fn wrong_reply() -> RPCError<C> {
    NetworkError::from_string("the reply does not match the request").into()
}
