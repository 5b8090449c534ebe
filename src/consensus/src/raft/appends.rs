//! The stream of appends to one follower: [`Appends`].
//!
//! Appends are pipelined, and their replies are passed on in the order of the requests. As with
//! `Inflights` in etcd's Raft, the unanswered ones are limited in number and in bytes.
//!
//! No append is sent again because its answer is late. The link or the follower's disk may be slow,
//! and a second copy would only queue behind the first. A session loses nothing, but a follower can
//! drop an append, for example while its disk is full. So a stream that makes no progress sends a
//! probe: an empty append that continues the last one. The follower gets it after all others, and
//! reports a conflict if it lacks any of them. Only then does openraft send them again.

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::{FutureExt, Stream, StreamExt};
use openraft::EntryPayload;
use openraft::errors::{NetworkError, RPCError};
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult, ConflictHint};
use openraft::rt::{AsyncRuntime, Instant as _};

use super::channels::oneshot;
use super::commit_notice::CommitNotices;
use super::message::{Appended, Message, RpcId};
use super::network::{Net, Purge, Reply, no_session, wrong_reply};
use super::peers::Inadmissible;
use super::runtime::{Host, Instant, Sleep};
use super::types::{Entry, LogId, TypeConfig, Vote};
use crate::id::NodeId;
use crate::planted::stress::{Limit, limit};

/// Maximum number of unanswered bytes. It fills a link of 100 Mbit/s with a round trip of 600 ms.
pub(super) const WINDOW_BYTES: usize = 8 << 20;

/// Maximum number of unanswered appends if they are small. Further entries wait, and then travel
/// together.
const SMALL_APPENDS_MAX: usize = 16;

/// Average size from which on appends are not small: waiting would not make them larger.
const LARGE_BYTES: usize = 8 << 10;

/// Maximum number of unanswered appends. With the probes, it is less than the 256 requests that a
/// follower serves at a time.
const APPENDS_MAX: usize = 192;

/// Estimated size of an entry without its command.
const ENTRY_OVERHEAD: usize = 16;

/// Time without an answer after which a probe is sent.
const PROBE_AFTER: Duration = Duration::from_secs(1);

/// Number of probes whose answers are awaited. An older one is forgotten.
const PROBES_MAX: usize = 16;

type C = TypeConfig;
type Item = Result<AppendResult<C>, RPCError<C>>;

/// Unanswered appends to one follower. As a stream, it returns their replies in order.
pub(super) struct Appends<'s, S> {
    net: &'s Net,
    peer: NodeId,
    /// `None` once the input has ended.
    input: Option<S>,
    window: VecDeque<UnderWay>,
    /// Sum of the bytes in `window`.
    bytes: usize,
    probes: VecDeque<UnderWay>,
    notices: CommitNotices,
    /// Ends when the oldest append has waited for [`PROBE_AFTER`] since the last progress or probe.
    alarm: Option<Sleep>,
}

struct UnderWay {
    rpc: RpcId,
    vote: Vote,
    prev: Option<LogId>,
    last: Option<LogId>,
    bytes: usize,
    sent: Instant,
    reply: oneshot::Receiver<Reply>,
}

fn size_of(entry: &Entry) -> usize {
    match &entry.payload {
        EntryPayload::Normal(command) => ENTRY_OVERHEAD + command.0.len(),
        EntryPayload::Blank | EntryPayload::Membership(_) => ENTRY_OVERHEAD,
    }
}

/// Interprets the answer of `peer` to an append or a heartbeat that ends with `last`. `may_lack` is
/// the entry before the request, unless the follower must have it.
pub(super) fn interpret_reply(
    net: &Net,
    peer: NodeId,
    vote: Vote,
    may_lack: Option<LogId>,
    last: Option<LogId>,
    reply: Reply,
) -> Item {
    let Reply::Appended(outcome, hint) = reply else {
        return Err(wrong_reply());
    };
    match (outcome, may_lack) {
        (Appended::Success, _) => {
            net.note_matched(peer, vote, last);
            Ok(Ok(last))
        }
        (Appended::Conflict, Some(log_id)) if !net.has_confirmed(peer, vote, log_id) => {
            Ok(Err(AppendError::Conflict { log_id, hint: hint.map(ConflictHint::new) }))
        }
        // The follower denies an entry that it must have. openraft takes for granted that confirmed
        // entries stay, so it gets a network error instead of the conflict.
        (Appended::Conflict, Some(_) | None) => {
            net.reject(peer, Inadmissible::LostEntries);
            Err(NetworkError::from_string("the other server has lost entries").into())
        }
        (Appended::HigherVote(vote), _) => Ok(Err(AppendError::HigherVote(vote))),
    }
}

impl<'s, S> Appends<'s, S>
where
    S: Stream<Item = AppendEntriesRequest<C>> + Unpin,
{
    pub(super) fn new(net: &'s Net, peer: NodeId, input: S) -> Self {
        let (window, probes, notices) = Default::default();
        Self { net, peer, input: Some(input), window, bytes: 0, probes, notices, alarm: None }
    }

    fn has_room(&self) -> bool {
        let count = self.window.len();
        let is_large = self.bytes >= count * LARGE_BYTES;
        let most = if is_large { APPENDS_MAX } else { SMALL_APPENDS_MAX };
        count < limit(Limit::Appends, most) && self.bytes < WINDOW_BYTES
    }

    /// Sends the requests that are ready, as long as the window has room.
    fn fill(&mut self, cx: &mut Context<'_>) -> Result<(), RPCError<C>> {
        while self.has_room()
            && let Some(input) = &mut self.input
        {
            match input.poll_next_unpin(cx) {
                Poll::Pending => break,
                Poll::Ready(None) => self.input = None,
                Poll::Ready(Some(request)) => {
                    let is_awaited = self.net.has_clients(self.peer);
                    if let Some(request) = self.notices.pass(request, is_awaited) {
                        self.append(request)?;
                    }
                }
            }
        }
        let notice = self.notices.take_due(cx, self.input.is_none());
        notice.map_or(Ok(()), |notice| self.append(notice))
    }

    fn append(&mut self, request: AppendEntriesRequest<C>) -> Result<(), RPCError<C>> {
        let sent = self.send(request)?;
        debug_assert!(
            self.window.back().is_none_or(|last| last.rpc < sent.rpc),
            "request ids grow, so that a reply confirms all appends with lower ones"
        );
        self.bytes += sent.bytes;
        self.window.push_back(sent);
        Ok(())
    }

    fn send(&self, request: AppendEntriesRequest<C>) -> Result<UnderWay, RPCError<C>> {
        let AppendEntriesRequest { vote, prev_log_id: prev, entries, leader_commit: commit } =
            request;
        let last = entries.last().map(|entry| entry.log_id).or(prev);
        let bytes = entries.iter().map(size_of).sum();
        let make = |rpc| Message::Append { rpc, vote, prev, entries, commit };
        let (rpc, reply) = self.net.request(self.peer, make)?;
        Ok(UnderWay { rpc, vote, prev, last, bytes, sent: Instant::now(), reply })
    }

    /// Returns the answer to the oldest append, or else to a probe, and the request that it
    /// answers.
    fn poll_reply(&mut self, cx: &mut Context<'_>) -> Option<(RpcId, Item)> {
        // openraft expects the replies in order, so later appends are not looked at. The answer to
        // a probe counts for every append before it.
        let mut awaited = self.window.front_mut().into_iter().chain(&mut self.probes);
        awaited.find_map(|UnderWay { rpc, vote, prev, last, reply, .. }| {
            let Poll::Ready(reply) = reply.poll_unpin(cx) else { return None };
            let reply = reply.map_err(|_| no_session().into());
            let item =
                reply.and_then(|it| interpret_reply(self.net, self.peer, *vote, *prev, *last, it));
            Some((*rpc, item))
        })
    }

    /// Forgets the requests up to and including `rpc`, whose success covers the earlier ones.
    fn confirm(&mut self, rpc: RpcId) {
        for requests in [&mut self.window, &mut self.probes] {
            while let Some(done) = requests.pop_front_if(|it| it.rpc <= rpc) {
                self.bytes -= done.bytes;
                self.net.forget(self.peer, done.rpc);
            }
        }
        debug_assert!(!self.window.is_empty() || self.bytes == 0, "an empty window has no bytes");
        self.alarm = None;
    }

    /// Sends a probe each time that the follower has answered nothing for a while.
    fn probe_if_stalled(&mut self, cx: &mut Context<'_>) -> Result<(), RPCError<C>> {
        while let (Some(oldest), Some(newest)) = (self.window.front(), self.window.back()) {
            let alarm = self.alarm.get_or_insert_with(|| Host::sleep(Host::unslowed(PROBE_AFTER)));
            if alarm.poll_unpin(cx).is_pending() {
                break;
            }
            self.alarm = None;
            // openraft waits for the end of a stream even if it has no use for the answers.
            if self.net.log.vote() != Some(newest.vote) {
                return Err(NetworkError::from_string("this server is no longer the leader").into());
            }
            // A stalled follower may not delay any purge. One that makes progress may, until the
            // purge is overdue.
            if self.net.purge_beyond(oldest.prev).is_some() {
                return Err(holds_up_purge());
            }
            let (vote, prev_log_id, entries) = (newest.vote, newest.last, Vec::new());
            let empty = AppendEntriesRequest { vote, prev_log_id, entries, leader_commit: None };
            let mut probe = self.send(empty)?;
            debug_assert!(probe.bytes == 0, "probes take no room in the window");
            // Nothing can have answered yet. The poll lets the answer wake this task.
            let _pending = probe.reply.poll_unpin(cx);
            self.probes.push_back(probe);
            if self.probes.len() > PROBES_MAX
                && let Some(old) = self.probes.pop_front()
            {
                self.net.forget(self.peer, old.rpc);
            }
        }
        Ok(())
    }

    fn advance(&mut self, cx: &mut Context<'_>) -> Poll<Option<Item>> {
        self.fill(cx)?;
        let Some(oldest) = self.window.front() else {
            return if self.input.is_none() { Poll::Ready(None) } else { Poll::Pending };
        };
        if self.net.purge_beyond(oldest.prev) == Some(Purge::Overdue) {
            return Poll::Ready(Some(Err(holds_up_purge())));
        }
        let Some((rpc, item)) = self.poll_reply(cx) else {
            self.probe_if_stalled(cx)?;
            return Poll::Pending;
        };
        // An empty append writes nothing, so its time says nothing about the follower's disk.
        if let (Ok(Ok(_)), Some(oldest)) = (&item, self.window.front())
            && oldest.bytes > 0
        {
            self.net.note_append_time(self.peer, oldest.sent.elapsed());
        }
        self.confirm(rpc);
        Poll::Ready(Some(item))
    }
}

/// Returns the error that ends a stream so that its entries can be purged. openraft purges nothing
/// that a stream may still send, so the leader's log would grow for as long as this follower is
/// behind. The follower gets a snapshot instead.
fn holds_up_purge() -> RPCError<C> {
    NetworkError::from_string("the other server is too far behind for the log").into()
}

impl<S> Appends<'_, S> {
    fn abandon(&mut self) {
        (self.input, self.notices, self.alarm) = (None, CommitNotices::default(), None);
        self.bytes = 0;
        for request in self.window.drain(..).chain(self.probes.drain(..)) {
            self.net.forget(self.peer, request.rpc);
        }
    }
}

impl<S> Stream for Appends<'_, S>
where
    S: Stream<Item = AppendEntriesRequest<C>> + Unpin,
{
    type Item = Item;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Item>> {
        let polled = self.advance(cx);
        // An error or a rejection is the last item: the appends after it continue entries that the
        // follower may not have.
        if matches!(polled, Poll::Ready(Some(Err(_) | Ok(Err(_))))) {
            self.abandon();
        }
        polled
    }
}

impl<S> Drop for Appends<'_, S> {
    fn drop(&mut self) {
        self.abandon();
    }
}
