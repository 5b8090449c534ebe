//! Incoming messages of peers: they are checked, then answered here or passed to openraft.

use std::future::Future;
use std::sync::Arc;

use futures_util::FutureExt;
use openraft::raft::{
    AppendEntriesRequest, AppendError, TransferLeaderError, TransferLeaderRequest, VoteRequest,
    VoteResponse,
};

use super::effect::Effect;
use super::engine::{Engine, Raft};
use super::incoming::Announced;
use super::learner_vote::is_promoted_by;
use super::machine::Machine;
use super::message::{Appended, Ballot, Message, RpcId, TransferRefused};
use super::network::Reply;
use super::peer_log_state::reach_of;
use super::peers::{Inadmissible, View};
use super::store::Known;
use super::types::{LogId, TypeConfig, Vote};
use crate::id::NodeId;
use crate::time::Mono;

/// Maximum number of requests of one peer that may be under way. This is more than the peer's own
/// windows allow.
const SERVING_MAX: usize = 256;

/// Maximum number of requests that may wait for a vote to become durable.
const HELD_MAX: usize = 4_096;

impl<M: Machine> Engine<M> {
    /// Handles a message from the session with `peer`. A message that no correct peer would send is
    /// dropped, with [`Effect::Rejected`].
    pub fn on_message(&mut self, now: Mono, peer: NodeId, message: Message) {
        self.idle_at = None;
        let host = self.host.clone();
        let _entered = host.enter();
        self.set_now(now);
        if let Message::Heartbeat { vote, .. } | Message::Append { vote, .. } = message
            && self.is_disk_full()
            && self.net.session(peer).is_some()
            && self.view().check_leader(peer, &vote).is_ok()
        {
            // The request may be dropped below, since openraft can be blocked until there is room
            // on the disk. It still shows that the leader is alive. Only its vote is checked here,
            // because its entries can be compared only with an up-to-date log.
            self.note_leader_alive(peer, vote);
        }
        let Some(raft) = self.raft() else { return };
        if let Err(reason) = self.receive(peer, message, raft) {
            self.effects.push(Effect::Rejected { peer, reason });
        }
    }

    fn receive(
        &mut self,
        peer: NodeId,
        message: Message,
        raft: Raft<M>,
    ) -> Result<(), Inadmissible> {
        let session = self.net.session(peer).ok_or(Inadmissible::NoSession)?;
        // Replies are never held: they go to the tasks that wait for them.
        if is_request(&message) {
            // First, because running openraft can begin the sync of a vote.
            self.run_pending_before(&message);
            // If a request overtook the held ones, pipelined appends would arrive out of order.
            if !self.held.is_empty() || self.store.is_vote_pending() {
                self.hold(peer, session, message);
                return Ok(());
            }
        }
        self.assert_ready_for(peer, session, &message);
        self.dispatch(peer, session, message, raft)
    }

    /// Keeps a request until openraft can process it, since only then can the next one be checked.
    /// If the disk is full, which may last for hours, requests are dropped without an answer, and
    /// their senders try again. The same happens to requests beyond [`HELD_MAX`].
    fn hold(&mut self, peer: NodeId, session: u64, message: Message) {
        debug_assert!(is_request(&message), "replies are never held");
        if self.is_disk_full() {
            let held = std::mem::take(&mut self.held);
            for (peer, session, message) in held.into_iter().chain([(peer, session, message)]) {
                self.on_dropped_request(peer, &message);
                // The sender of a snapshot would try again only after its long timeout.
                if let Message::SnapshotBegin { rpc, .. } | Message::SnapshotChunk { rpc, .. } =
                    message
                {
                    self.upkeep.unanswered_snapshots.insert(peer, (session, rpc));
                }
            }
        } else if self.held.len() < HELD_MAX {
            self.held.push_back((peer, session, message));
        } else {
            tracing::debug!(%peer, "too many requests are waiting: one is not answered");
            self.on_dropped_request(peer, &message);
        }
    }

    /// Processes the requests that were kept, as long as openraft can take them. The host must be
    /// entered.
    pub(crate) fn process_held_requests(&mut self) {
        while let Some((peer, session, message)) = self.held.pop_front() {
            // The request before this one may have changed the vote again, so each is tested.
            self.run_pending_before(&message);
            let raft = self.raft();
            let (Some(raft), false) = (raft, self.store.is_vote_pending()) else {
                self.held.push_front((peer, session, message));
                break;
            };
            // The request failed for its sender when the session ended, and no reply can be sent.
            if self.net.session(peer) != Some(session) {
                continue;
            }
            self.assert_ready_for(peer, session, &message);
            if let Err(reason) = self.dispatch(peer, session, message, raft) {
                self.effects.push(Effect::Rejected { peer, reason });
            }
        }
    }

    /// Checks a message, and then answers it or passes it to openraft.
    fn dispatch(
        &mut self,
        peer: NodeId,
        session: u64,
        message: Message,
        raft: Raft<M>,
    ) -> Result<(), Inadmissible> {
        // First of all, since openraft trusts its input: an impossible message can make it panic.
        let message = self.admitted(peer, message)?.filter(|it| !self.ignores_pre_vote(it));
        let Some(message) = message else { return Ok(()) };
        let refusal = self.refuse_pre_vote(peer, &message);
        if let Some(refusal) = refusal.or_else(|| self.refuse_in_doubt(&message)) {
            self.net.send_in(session, peer, refusal);
            return Ok(());
        }
        self.pending.is_dirty = true;
        match message {
            Message::Vote { rpc, ballot, vote, last, transfer } => {
                // Two servers whose pre-votes cross would split the vote. The lower id goes first,
                // unless its log is too old to get the vote of this server. See `Link::pre_vote`.
                if ballot == Ballot::Pre && peer < self.config.id && last >= self.store.last() {
                    self.net.note_rival();
                }
                // openraft refuses a candidate with an older log. Where `learner_vote` allows the
                // vote all the same, the request gets this server's last entry instead.
                let own = self.store.last().filter(|_| self.is_promoted_by(peer, last));
                let mut request = VoteRequest::new(vote, last.max(own));
                request.leadership_transfer_from = self.transferring_leader(vote, transfer);
                self.serve(peer, session, serve_vote(raft, rpc, ballot, request));
            }
            Message::Transfer { rpc, vote, to, last } => {
                let request = TransferLeaderRequest::new(vote, to, last);
                self.serve(peer, session, serve_transfer(raft, rpc, request));
            }
            Message::Heartbeat { rpc, vote, prev, commit } => {
                let commit = self.commit_if_current(vote, commit);
                self.on_heartbeat(peer, session, raft, (rpc, vote, prev, commit));
            }
            Message::Append { rpc, vote, prev, entries, commit } => {
                let commit = self.commit_if_current(vote, commit);
                let last = entries.last().map(|entry| entry.log_id).or(prev);
                self.note_leader_alive(peer, vote);
                // openraft processes the append later. Until then, further messages are checked
                // against these notes, because the log does not show it yet.
                self.note_agreed(vote, prev, last);
                self.pending.tail = Some((vote, last));
                self.note_commit(commit);
                let request = AppendEntriesRequest {
                    vote,
                    prev_log_id: prev,
                    entries,
                    leader_commit: commit,
                };
                let reply =
                    move |(outcome, samples)| Message::AppendReply { rpc, outcome, samples };
                self.serve(peer, session, serve_append(raft, request).map(move |it| it.map(reply)));
            }
            Message::SnapshotBegin { rpc, vote, meta, len, crc } => {
                let announced = Announced { rpc, vote, meta, len, crc };
                self.on_snapshot_begin(peer, session, announced, raft)?;
            }
            Message::SnapshotChunk { rpc, offset, data } => {
                self.on_snapshot_chunk(peer, rpc, offset, data)?;
            }
            Message::VoteReply { rpc, vote, granted, last } => {
                self.net.on_reply(peer, rpc, Reply::Vote(VoteResponse::new(vote, last, granted)));
            }
            Message::TransferReply { rpc, refused } => {
                self.net.on_reply(peer, rpc, Reply::Transfer(refused));
            }
            Message::HeartbeatReply { rpc, outcome } => {
                self.net.on_reply(peer, rpc, Reply::Appended(outcome, None));
            }
            Message::AppendReply { rpc, outcome, samples } => {
                self.net.on_reply(peer, rpc, Reply::Appended(outcome, samples));
            }
            Message::SnapshotAck { rpc, received, window } => {
                self.net.on_snapshot_ack(peer, rpc, received, window);
            }
            Message::SnapshotReply { rpc, installed } => {
                self.net.on_snapshot_reply(peer, rpc, installed);
            }
        }
        Ok(())
    }

    /// Asserts what [`Engine::dispatch`] relies on.
    fn assert_ready_for(&self, peer: NodeId, session: u64, message: &Message) {
        debug_assert!(self.net.session(peer) == Some(session), "the message's session is open");
        assert!(
            !is_request(message) || !self.store.is_vote_pending(),
            "no request is passed on while openraft waits for the sync of a vote"
        );
        assert!(
            !self.pending.is_dirty
                || !matches!(message, Message::Vote { .. } | Message::Transfer { .. }),
            "openraft runs before a request for a vote or a transfer is checked"
        );
        if let Message::Append { vote, prev, .. } = message {
            debug_assert!(
                self.pending.tail.is_none_or(|tail| tail == (*vote, *prev)),
                "an append continues those that are waiting"
            );
        }
    }

    /// Lets openraft process the waiting messages if `message` can only be checked after that.
    ///
    /// Pipelined appends continue each other, and can be checked without this. The exception is a
    /// message that names an index at which the log still has an entry that a waiting append
    /// replaces: compared with the old entry, a correct leader would seem to contradict itself.
    fn run_pending_before(&mut self, message: &Message) {
        debug_assert!(
            self.pending.is_dirty || (self.pending.tail.is_none() && self.pending.commit.is_none()),
            "notes about waiting requests end when openraft has run"
        );
        let conflicts =
            |id: LogId| matches!(self.store.at(id.index), Known::Is(known) if known != id);
        let must_run = match message {
            Message::Append { vote, prev, entries, commit, .. } => {
                let mut named = prev.iter().chain(commit).copied();
                let mut entries = entries.iter().map(|entry| entry.log_id);
                let is_next = self.pending.tail == Some((*vote, *prev));
                self.pending.is_dirty
                    && (!is_next || named.any(conflicts) || entries.any(conflicts))
            }
            Message::Heartbeat { prev, commit, .. } => {
                let is_known = prev.is_none_or(|prev| self.store.at(prev.index) == Known::Is(prev));
                self.pending.is_dirty && (!is_known || commit.is_some_and(conflicts))
            }
            Message::SnapshotBegin { .. } | Message::Transfer { .. } | Message::Vote { .. } => {
                self.pending.is_dirty
            }
            Message::SnapshotChunk { .. }
            | Message::VoteReply { .. }
            | Message::TransferReply { .. }
            | Message::HeartbeatReply { .. }
            | Message::AppendReply { .. }
            | Message::SnapshotAck { .. }
            | Message::SnapshotReply { .. } => false,
        };
        if must_run {
            self.run_until_idle();
        }
    }

    /// Checks a message. Returns `None` if the log is too far behind to judge it: it is dropped,
    /// and the next probe shows the leader what it has to send again.
    fn admitted(&self, peer: NodeId, message: Message) -> Result<Option<Message>, Inadmissible> {
        match self.admit(peer, &message) {
            Err(Inadmissible::ContradictsItself | Inadmissible::ContradictsCommitted)
                if self.is_log_held_up() =>
            {
                Ok(None)
            }
            verdict => verdict.map(|()| Some(message)),
        }
    }

    /// Returns whether openraft has run, and the log still lacks an entry that it has accepted. A
    /// former leader writes nothing until its reads of the log have ended, so its log can still
    /// show the entries that the new leader has replaced.
    fn is_log_held_up(&self) -> bool {
        let is_lacking = |id: LogId| match self.store.at(id.index) {
            Known::Is(known) => known != id,
            Known::Absent => true,
            Known::Purged => false,
        };
        let view = self.view();
        let agreed = self.agreed.filter(|(under, _)| !view.is_former(under));
        !self.pending.is_dirty && agreed.is_some_and(|(_, upto)| is_lacking(upto))
    }

    pub(crate) fn admit(&self, peer: NodeId, message: &Message) -> Result<(), Inadmissible> {
        self.view().admit(peer, message)
    }

    /// Returns what messages are checked against.
    fn view(&self) -> View<'_> {
        let committed = self.reading().and_then(|reading| reading.local_committed);
        // Commits in waiting requests count too, since openraft processes those first.
        let floor = committed.map(|committed| committed.index).max(self.pending.commit);
        View {
            me: self.config.id,
            vote: self.accepted_vote(),
            committed,
            floor,
            agreed: self.agreed,
            log: &self.store,
        }
    }

    /// Returns the vote with which openraft compares that of a request. During the installation of
    /// a snapshot it goes on accepting votes, but stores them only afterwards. Only their term is
    /// known, so an uncommitted vote of that term is returned in their place. It must not be sent.
    pub(super) fn accepted_vote(&self) -> Option<Vote> {
        let stored = self.store.vote();
        let term = self.reading().map_or(0, |reading| reading.current_term);
        let is_behind = stored.is_some_and(|stored| stored.leader_id.term < term);
        if is_behind { Some(Vote::new(term, self.config.id)) } else { stored }
    }

    /// Returns the commit position, or `None` if the vote is that of a former leader: openraft
    /// would accept the position even from a message that it rejects.
    fn commit_if_current(&self, vote: Vote, commit: Option<LogId>) -> Option<LogId> {
        commit.filter(|_| self.accepted_vote().is_none_or(|known| vote >= known))
    }

    /// Returns whether this server is a learner that votes for `candidate`, whose log ends with
    /// `last`, in spite of a newer log.
    fn is_promoted_by(&self, candidate: NodeId, last: Option<LogId>) -> bool {
        self.doubts.peers.get(&candidate).is_some_and(|theirs| {
            is_promoted_by(self.config.id, &self.standing(), theirs, reach_of(last))
        })
    }

    /// Returns the vote of the leader that has asked a candidate to run, if this server follows
    /// that leader. Such a candidate runs for the very next term, and a term has only one leader.
    fn transferring_leader(&self, candidate: Vote, is_transfer: bool) -> Option<Vote> {
        let known = self.store.vote()?;
        let is_next = known.committed && known.leader_id.term + 1 == candidate.leader_id.term;
        (is_transfer && is_next).then_some(known)
    }

    fn note_commit(&mut self, commit: Option<LogId>) {
        self.pending.commit = self.pending.commit.max(commit.map(|commit| commit.index));
    }

    /// Records the last entry that will match the leader's log once entries up to `last`, which
    /// follow `prev`, are processed.
    fn note_agreed(&mut self, vote: Vote, prev: Option<LogId>, last: Option<LogId>) {
        let agreed = self.agreed.filter(|(under, _)| *under == vote).map(|(_, upto)| upto);
        // `prev` may be the end of an append that is still waiting, and so not in the log yet. If
        // it is in neither place, openraft reports a conflict, and the entries prove nothing.
        let follows = prev.is_none_or(|prev| {
            let is_waiting = agreed.is_some_and(|upto| upto == prev);
            is_waiting || self.store.at(prev.index) == Known::Is(prev)
        });
        if let (true, Some(upto)) = (follows, last.max(agreed)) {
            self.agreed = Some((vote, upto));
        }
    }

    /// Records that the leader of `vote` is alive, unless a later leader is known.
    pub(crate) fn note_leader_alive(&mut self, peer: NodeId, vote: Vote) {
        if self.accepted_vote().is_none_or(|known| vote >= known) {
            self.heard = Some((peer, self.now));
        }
    }

    /// Runs `reply` and sends the resulting message, but only in this session. While a disk hangs,
    /// the requests of a correct leader pile up. Those beyond [`SERVING_MAX`] are not answered,
    /// which a later probe of the leader shows.
    pub(crate) fn serve(
        &mut self,
        peer: NodeId,
        session: u64,
        reply: impl Future<Output = Option<Message>> + Send + 'static,
    ) {
        let token = self.serving.entry(peer).or_default();
        if Arc::strong_count(token) > SERVING_MAX {
            tracing::debug!(%peer, "too many requests are in progress: one is not answered");
            return;
        }
        let token = Arc::clone(token);
        let net = self.net.clone();
        // An `async` block would store the future twice, which takes kilobytes.
        self.host.spawn(reply.map(move |message| {
            if let Some(message) = message {
                net.send_in(session, peer, message);
            }
            drop(token);
        }));
    }

    /// Handles a heartbeat. If it comes from the current leader, it is answered at once: openraft's
    /// answer can wait behind the installation of a snapshot, which would look like a dead
    /// follower.
    fn on_heartbeat(
        &mut self,
        peer: NodeId,
        session: u64,
        raft: Raft<M>,
        (rpc, vote, prev, commit): (RpcId, Vote, Option<LogId>, Option<LogId>),
    ) {
        self.note_leader_alive(peer, vote);
        self.doubts.note_heartbeat(vote, prev, commit);
        self.note_agreed(vote, prev, prev);
        self.note_commit(commit);
        let is_followed = self.store.vote() == Some(vote);
        let is_matched = prev.is_none_or(|prev| match self.store.at(prev.index) {
            Known::Is(known) => known == prev,
            // Only committed entries are purged, and the log of the leader has all of those.
            Known::Purged => true,
            Known::Absent => false,
        });
        let request = AppendEntriesRequest {
            vote,
            prev_log_id: prev,
            entries: Vec::new(),
            leader_commit: commit,
        };
        // Only then is there no vote to store and no conflict to report. Any other answer has to
        // come from openraft.
        if is_followed && is_matched {
            let reply = Message::HeartbeatReply { rpc, outcome: Appended::Success };
            self.net.send_in(session, peer, reply);
            // openraft receives the request with the first poll, and needs no caller that waits.
            drop(raft.append_entries(request).now_or_never());
            return;
        }
        let reply = move |(outcome, _)| Message::HeartbeatReply { rpc, outcome };
        self.serve(peer, session, serve_append(raft, request).map(move |it| it.map(reply)));
    }

    /// Returns whether a pre-vote request comes too soon after an election. A rejection would show
    /// a vote that may not be synced yet.
    fn ignores_pre_vote(&self, message: &Message) -> bool {
        matches!(message, Message::Vote { ballot: Ballot::Pre, .. }) && self.awaits_election()
    }

    /// Returns the rejection of a pre-vote request if this voter still hears a leader. openraft
    /// rejects it by itself, unless its lease was ended for a leader that then came back.
    fn refuse_pre_vote(&self, peer: NodeId, message: &Message) -> Option<Message> {
        let Message::Vote { rpc, ballot: Ballot::Pre, .. } = message else { return None };
        let (leader, _) = self.heard.filter(|(leader, _)| *leader != peer)?;
        if !self.hears(leader) {
            return None;
        }
        let vote = self.store.vote().unwrap_or_else(|| Vote::new(0, self.config.id));
        let last = self.store.last();
        Some(Message::VoteReply { rpc: *rpc, vote, granted: false, last })
    }
}

/// Returns whether openraft's core has to process `message`.
fn is_request(message: &Message) -> bool {
    match message {
        Message::Vote { .. }
        | Message::Transfer { .. }
        | Message::Heartbeat { .. }
        | Message::Append { .. }
        | Message::SnapshotBegin { .. }
        | Message::SnapshotChunk { .. } => true,
        Message::VoteReply { .. }
        | Message::TransferReply { .. }
        | Message::HeartbeatReply { .. }
        | Message::AppendReply { .. }
        | Message::SnapshotAck { .. }
        | Message::SnapshotReply { .. } => false,
    }
}

async fn serve_vote<M: Machine>(
    raft: Raft<M>,
    rpc: RpcId,
    ballot: Ballot,
    request: VoteRequest<TypeConfig>,
) -> Option<Message> {
    let response = match ballot {
        Ballot::Pre => raft.pre_vote(request).await,
        Ballot::Binding => raft.vote(request).await,
    };
    let VoteResponse { vote, vote_granted: granted, last_log_id: last } = response.ok()?;
    Some(Message::VoteReply { rpc, vote, granted, last })
}

async fn serve_transfer<M: Machine>(
    raft: Raft<M>,
    rpc: RpcId,
    request: TransferLeaderRequest<TypeConfig>,
) -> Option<Message> {
    let refused = match raft.handle_transfer_leader(request).await.ok()? {
        Ok(()) => None,
        Err(TransferLeaderError::VoteChanged { expected, actual }) => {
            Some(TransferRefused::VoteChanged { expected, actual })
        }
        Err(TransferLeaderError::LogNotFlushed { expected, actual }) => {
            Some(TransferRefused::LogNotFlushed { expected, actual })
        }
    };
    Some(Message::TransferReply { rpc, refused })
}

/// Returns the result of an append, and after a conflict samples of the log.
async fn serve_append<M: Machine>(
    raft: Raft<M>,
    request: AppendEntriesRequest<TypeConfig>,
) -> Option<(Appended, Option<Vec<LogId>>)> {
    Some(match raft.append_entries(request).await.ok()? {
        Ok(_) => (Appended::Success, None),
        Err(AppendError::Conflict { hint, .. }) => (Appended::Conflict, hint.map(|it| it.log_ids)),
        Err(AppendError::HigherVote(vote)) => (Appended::HigherVote(vote), None),
    })
}
