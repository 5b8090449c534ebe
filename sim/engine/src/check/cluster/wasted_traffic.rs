//! The checker `wasted traffic`: a node sends nothing again that still waits for a narrow link.
//!
//! A session delivers each frame or ends. So within one session and term, a second copy of an
//! entry, a part of a snapshot, an order, a result or a forwarded write only makes the queue
//! longer. A node may repeat what has left its machine, and all that follows something which the
//! receiver has rejected.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;

use bytes::Bytes;
use cronclave_core::codec::frame::Lane;
use cronclave_core::consensus::{Appended, Message as Raft};
use cronclave_core::decoding::decode_envelope;
use cronclave_core::dispatch::message::{Message as Dispatch, Progress, Report};
use cronclave_core::id::{CommandId, ExecutionId, LogIndex};
use cronclave_core::node::io::Input;
use cronclave_core::node::message::Message;
use cronclave_core::planted::stress::Rare;

use super::sink::Sink;
use super::view::{ConnId, View};
use crate::check::coverage::Situation;
use crate::check::exemptions::Exemption;
use crate::words::host_name;

const CHECKER: &str = "wasted traffic";

/// One direction of a session: its sender and its connection.
type FlowId = (usize, ConnId);

/// Something that a session has to carry only once in a term.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Item {
    /// The log entry with this index.
    Entry(u64),
    /// The announcement of the snapshot with this checksum, or its chunk at an offset.
    Snapshot(u32, Option<u64>),
    /// The order of an execution, with whether its lease was granted.
    Order(ExecutionId, bool),
    /// The result of an execution, with its outcome, and whether it is short.
    Result(ExecutionId, &'static str, bool),
    Write(CommandId),
}

impl Item {
    /// Returns the rare branch in which a node repeats it on purpose.
    fn provoked_by(self) -> Option<Rare> {
        match self {
            Self::Entry(_) | Self::Snapshot(..) => None,
            Self::Order(..) => Some(Rare::RepeatedOrder),
            Self::Result(..) => Some(Rare::RepeatedReports),
            Self::Write(_) => Some(Rare::RepeatedWrite),
        }
    }
}

impl fmt::Display for Item {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Entry(index) => write!(f, "entry {index}"),
            Self::Snapshot(_, None) => f.write_str("its snapshot"),
            Self::Snapshot(_, Some(offset)) => write!(f, "its snapshot from byte {offset}"),
            Self::Order(execution, _) => write!(f, "the order for {execution}"),
            Self::Result(execution, ..) => write!(f, "the result of {execution}"),
            Self::Write(_) => f.write_str("a forwarded write"),
        }
    }
}

/// An item, with the term in which it was sent.
type Sent = (u64, Item);

/// The items in the queue of one session.
#[derive(Debug, Default)]
struct Queued {
    /// The items of each frame, by lane.
    frames: [VecDeque<Vec<Sent>>; Lane::COUNT],
    /// The items that must not be sent again.
    items: BTreeSet<Sent>,
    /// The term and the checksum of the last snapshot that was announced.
    snapshot: Option<(u64, u32)>,
    /// The receiver's address in the sender's Raft configuration, when the last frame was queued.
    address: Option<String>,
    /// The end of the sender's log when that address last changed.
    readdressed_at: Option<LogIndex>,
    /// The entries up to there that have been repeated since.
    resent: BTreeSet<u64>,
}

impl Queued {
    /// Returns the items of a message. `term` stands for the terms that its sender knows.
    #[expect(clippy::wildcard_enum_match_arm, reason = "most messages are none of these")]
    fn items_of(&mut self, term: u64, message: &Message) -> Vec<Sent> {
        match message {
            Message::Raft(Raft::Append { vote, entries, .. }) => {
                let term = vote.leader_id.term;
                entries.iter().map(|it| (term, Item::Entry(it.log_id.index))).collect()
            }
            Message::Raft(Raft::SnapshotBegin { vote, crc, .. }) => {
                self.snapshot = Some((vote.leader_id.term, *crc));
                vec![(vote.leader_id.term, Item::Snapshot(*crc, None))]
            }
            Message::Raft(Raft::SnapshotChunk { offset, .. }) => {
                let chunk = |(term, crc)| (term, Item::Snapshot(crc, Some(*offset)));
                Vec::from_iter(self.snapshot.map(chunk))
            }
            Message::Dispatch(Dispatch::Order(order)) => {
                let is_granted = order.spec.run.lease.is_some_and(|it| it.granted().is_some());
                vec![(order.term.0, Item::Order(order.spec.execution, is_granted))]
            }
            Message::Dispatch(Dispatch::Report(Report {
                execution,
                progress: Progress::Finished(result),
            })) => {
                let is_short = result.output.len() + result.reason.len() < 1_024;
                vec![(term, Item::Result(*execution, result.outcome.as_str(), is_short))]
            }
            Message::Forward { id, .. } => vec![(term, Item::Write(*id))],
            _ => Vec::new(),
        }
    }

    /// Queues a frame, and returns those of its items that were queued already.
    fn push(&mut self, lane: Lane, items: Vec<Sent>) -> Vec<Item> {
        let mut repeated = Vec::new();
        for &(term, item) in &items {
            // A transfer starts again with its announcement.
            let last = match item {
                Item::Snapshot(crc, None) => Item::Snapshot(crc, Some(u64::MAX)),
                Item::Snapshot(_, Some(_))
                | Item::Entry(_)
                | Item::Order(..)
                | Item::Result(..)
                | Item::Write(_) => item,
            };
            repeated.extend(self.items.range((term, item)..=(term, last)).next().map(|_| item));
            self.items.insert((term, item));
        }
        self.frames[lane.index()].push_back(items);
        repeated
    }

    /// Removes the oldest frame of a lane.
    fn pop(&mut self, lane: Lane) {
        for item in self.frames[lane.index()].pop_front().unwrap_or_default() {
            self.items.remove(&item);
        }
    }

    /// Notes the receiver's address. openraft begins a new stream of appends for a new one.
    fn note_address(&mut self, address: &str, last: Option<LogIndex>) {
        if self.address.replace(address.to_owned()).is_some_and(|old| old != address) {
            self.readdressed_at = last;
            self.resent.clear();
        }
    }

    /// Counts a repeat, and returns whether it is the first of an entry of the old stream.
    fn is_for_new_address(&mut self, item: Item) -> bool {
        let Item::Entry(index) = item else { return false };
        Some(LogIndex(index)) <= self.readdressed_at && self.resent.insert(index)
    }

    fn has_entries(&self) -> bool {
        self.items.iter().any(|(_, item)| matches!(item, Item::Entry(_)))
    }
}

/// The messages that wait for narrow links. See the [module](self).
#[derive(Debug, Default)]
pub(crate) struct WastedTraffic {
    sessions: BTreeMap<FlowId, Queued>,
    /// The latest term that another node has announced to each machine.
    terms: BTreeMap<usize, u64>,
}

impl WastedTraffic {
    /// Notes that a frame has left its machine.
    pub(crate) fn on_departure(&mut self, id: FlowId, lane: Lane) {
        if let Some(queued) = self.sessions.get_mut(&id) {
            queued.pop(lane);
        }
    }

    /// Forgets a session that has ended with frames in its queue.
    pub(crate) fn on_end(&mut self, id: FlowId) {
        self.sessions.remove(&id);
    }
}

fn messages(payload: &Bytes) -> Vec<Message> {
    decode_envelope(payload).map(|it| it.messages).unwrap_or_default()
}

impl WastedTraffic {
    /// Checks a frame that is queued for a narrow link.
    pub(crate) fn check_repeats(
        &mut self,
        view: &View<'_>,
        sink: &mut Sink,
        id: FlowId,
        peer: usize,
        frame: &(Lane, Bytes),
    ) {
        let ((host, _), (lane, payload)) = (id, frame);
        if !view.is_watched {
            return;
        }
        let own = view.status_of(host).map(|status| status.term.0);
        // A server that lags hears of a term before it enters it. The sum changes with either.
        let term = own.iter().chain(self.terms.get(&host)).sum();
        let queued = self.sessions.entry(id).or_default();
        if let Some(status) = view.status_of(host)
            && let Some((_, member)) =
                status.members.iter().find(|it| view.host_with_id(*it.0) == Some(peer))
        {
            queued.note_address(&member.addr, status.last);
        }
        let items: Vec<Sent> =
            messages(payload).iter().flat_map(|it| queued.items_of(term, it)).collect();
        match items.first() {
            Some((_, Item::Entry(_))) if queued.has_entries() => {
                sink.note(Situation::EntriesQueued);
            }
            Some((_, Item::Snapshot(_, Some(_)))) => sink.note(Situation::SnapshotQueued),
            Some(_) | None => {}
        }
        sink.compared(CHECKER, 1);
        let provoked = &view.options.stress.rare;
        let repeated = queued.push(*lane, items);
        let is_waste = |item: &Item| {
            item.provoked_by().is_none_or(|it| !provoked.contains(&it))
                && !Exemption::EntriesForNewAddress.allows(queued.is_for_new_address(*item))
                && !Exemption::ShortResultRepeated.allows(matches!(item, Item::Result(_, _, true)))
        };
        if let Some(item) = repeated.into_iter().find(is_waste) {
            let (from, to) = (host_name(host), host_name(peer));
            let text = format!("{from} sends {item} to {to} again, though it is still on its way");
            sink.violated(CHECKER, &text);
        }
    }

    /// Notes the reasons to repeat something among the inputs that a node gets from a connection.
    #[expect(clippy::wildcard_enum_match_arm, reason = "most messages are none of these")]
    pub(crate) fn note_rejections(
        &mut self,
        view: &View<'_>,
        host: usize,
        conn: Option<ConnId>,
        inputs: &[Input],
    ) {
        let Some(conn) = conn.filter(|_| view.has_bottleneck() && view.is_watched) else {
            return;
        };
        let Self { sessions, terms } = self;
        for input in inputs {
            let Input::Frame { payload, .. } = input else { continue };
            for message in messages(payload) {
                match message {
                    Message::Leads { term, .. } => {
                        let known = terms.entry(host).or_default();
                        *known = term.0.max(*known);
                    }
                    Message::Raft(
                        Raft::AppendReply { outcome: Appended::Conflict, .. }
                        | Raft::HeartbeatReply { outcome: Appended::Conflict, .. }
                        | Raft::SnapshotReply { installed: None, .. },
                    ) => sessions.entry((host, conn)).or_default().items.clear(),
                    _ => {}
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entries(term: u64, indexes: std::ops::Range<u64>) -> Vec<Sent> {
        indexes.map(|index| (term, Item::Entry(index))).collect()
    }

    #[test]
    fn entry_is_repeated_only_while_its_frame_is_queued_in_the_same_term() {
        let mut queued = Queued::default();
        assert_eq!(queued.push(Lane::Append, entries(1, 1..3)), []);
        assert_eq!(queued.push(Lane::Append, entries(1, 3..5)), []);
        assert_eq!(queued.push(Lane::Append, entries(2, 1..5)), []);
        queued.pop(Lane::Control);
        queued.pop(Lane::Append);
        assert_eq!(queued.push(Lane::Append, entries(1, 2..4)), [Item::Entry(3)]);
    }

    #[test]
    fn new_address_allows_one_repeat_of_each_earlier_entry() {
        let mut queued = Queued::default();
        queued.note_address("old", Some(LogIndex(2)));
        assert!(!queued.is_for_new_address(Item::Entry(1)));
        queued.note_address("new", Some(LogIndex(2)));
        let allowed = [1, 2, 3, 1].map(|it| queued.is_for_new_address(Item::Entry(it)));
        assert_eq!(allowed, [true, true, false, false]);
    }

    #[test]
    fn snapshot_must_not_start_again_while_a_chunk_is_queued() {
        let mut queued = Queued::default();
        let mut push = |item| queued.push(Lane::Bulk, vec![(1, item)]).len();
        assert_eq!(push(Item::Snapshot(7, Some(0))), 0);
        assert_eq!(push(Item::Snapshot(7, Some(1_000))), 0);
        assert_eq!(push(Item::Snapshot(8, None)), 0);
        assert_eq!(push(Item::Snapshot(7, Some(1_000))), 1);
        assert_eq!(push(Item::Snapshot(7, None)), 1);
    }
}
