//! The messages that wait to be sent in one session, and its flow control: [`Outgoing`].
//!
//! Short messages, such as heartbeats, votes and answers, leave at the end of their turn. Those
//! that can be long or many wait for room in the session's [`Window`]. Each [`Traffic`] has a queue
//! of its own, and the queues take turns, so an order does not wait until a snapshot has been sent.
//!
//! After some kilobytes a frame gets a mark, which the receiver returns as soon as it has the
//! frame. So the sender knows what is still on its way.
//!
//! **Invariants**
//! - The messages of one kind of traffic stay in order.
//! - An order, a result or a forwarded write is dropped if an earlier copy is known to be on its
//!   way. Its sender repeats it for as long as that is needed.
//! - An older version returns no marks, so nothing waits for them.

use std::collections::{BTreeSet, VecDeque};

use cronclave_base::codec::with_encoded;

use super::message::{Flow, Message};
use super::window::{Flight, Window};
use crate::codec::frame::Lane;
use crate::consensus;
use crate::dispatch::message::{Message as Dispatch, Progress, Report};
use crate::id::{CommandId, ExecutionId, Term};
use crate::planted::stress::{Limit, Rare, is_provoked, limit, note_full_window};
use crate::time::Mono;

/// A frame takes no further message once it has this many bytes. A heartbeat has to wait for a
/// frame that has begun to leave: 12 ms at 20 Mbit/s.
const FRAME_BYTES: usize = 30 << 10;

/// A frame gets a mark when its lane has sent this part of a full frame since the last one. So a
/// single short write causes no further frame.
const MARKS_PER_FRAME: usize = 4;

/// With this many bytes of forwarded writes in the queue, further ones wait in their requests. One
/// that expires there has certainly not been carried out, and costs nothing.
const WRITES_BYTES_MAX: usize = 256 << 10;

/// With this many bytes of orders in the queue, further ones are dropped. The leader repeats them.
const ORDERS_BYTES_MAX: usize = 8 << 20;

/// With this many bytes in all queues, the session has to end. Each sender has a smaller limit.
const QUEUED_BYTES_MAX: usize = 64 << 20;

/// Estimated size of a vote, a heartbeat or an answer of Raft, which are not worth measuring.
const SHORT_BYTES: usize = 48;

/// The kinds of messages that share a window.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Traffic {
    /// All that a leader says about executions. A cancellation must not overtake its order.
    Orders,
    /// Forwarded writes and their results.
    Writes,
    Entries,
    Reports,
    /// Snapshots and the output of runs.
    Bulk,
}

const TRAFFIC_COUNT: usize = Traffic::Bulk as usize + 1;

impl Traffic {
    /// Returns the queue of a message; `None` if it does not wait.
    fn of(message: &Message) -> Option<Self> {
        if let Message::Dispatch(message) = message {
            let is_report = matches!(message, Dispatch::Report(_));
            let traffic = if is_report { Self::Reports } else { Self::Orders };
            return Some(traffic).filter(|_| !message.is_about_lease());
        }
        if matches!(message, Message::Forward { .. } | Message::Forwarded { .. }) {
            return Some(Self::Writes);
        }
        match message.lane() {
            Lane::Control => None,
            Lane::Append => Some(Self::Entries),
            Lane::Bulk => Some(Self::Bulk),
        }
    }
}

/// Identifies a message that its sender repeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Repeated {
    /// With whether it has a lease that was granted, which makes it another order.
    Order(Term, ExecutionId, bool),
    Result(ExecutionId),
    Write(CommandId),
}

impl Repeated {
    fn of(message: &Message) -> Option<Self> {
        if let Message::Forward { id, .. } = message {
            return Some(Self::Write(*id));
        }
        let Message::Dispatch(message) = message else { return None };
        if let Dispatch::Report(Report { execution, progress: Progress::Finished(_) }) = message {
            return Some(Self::Result(*execution));
        }
        let Dispatch::Order(order) = message else { return None };
        let is_granted = order.spec.run.lease.is_some_and(|it| it.granted().is_some());
        Some(Self::Order(order.term, order.spec.execution, is_granted))
    }

    /// Returns whether a simulation wants the receiver to get a second copy.
    fn is_provoked(self) -> bool {
        is_provoked(match self {
            Self::Order(..) => Rare::RepeatedOrder,
            Self::Result(_) => Rare::RepeatedReports,
            Self::Write(_) => Rare::RepeatedWrite,
        })
    }
}

/// Messages with their encoded sizes.
#[derive(Debug, Default)]
struct Queue {
    messages: VecDeque<(Message, usize)>,
    bytes: usize,
}

/// The content of one frame.
#[derive(Debug)]
pub(super) struct Frame {
    pub(super) lane: Lane,
    pub(super) messages: Vec<Message>,
    pub(super) flow: Option<Flow>,
    bytes: usize,
}

/// A marked frame that has not arrived yet.
#[derive(Debug)]
struct Mark {
    id: u64,
    flight: Flight,
    repeated: Vec<Repeated>,
}

/// See the [module](self).
#[derive(Debug, Default)]
pub(super) struct Outgoing {
    short: Queue,
    queues: [Queue; TRAFFIC_COUNT],
    /// The queue whose turn is next.
    next: usize,
    /// The orders, results and writes in the queues and in marked frames.
    on_the_way: BTreeSet<Repeated>,
    /// `None` unless the other side returns marks.
    window: Option<Window>,
    marks: [VecDeque<Mark>; Lane::COUNT],
    last_mark: u64,
    /// Bytes that each lane has sent since its last mark.
    unmarked: [usize; Lane::COUNT],
    /// Marks of the other side that have to be returned.
    arrived: Vec<u64>,
    /// Whether the other side has been told that this one returns marks.
    has_offered: bool,
}

impl Outgoing {
    /// Queues a message.
    pub(super) fn push(&mut self, message: Message) {
        if let Some(repeated) = Repeated::of(&message) {
            let has_no_room = matches!(repeated, Repeated::Order(..))
                && self.queues[Traffic::Orders as usize].bytes >= ORDERS_BYTES_MAX;
            if has_no_room || (!self.on_the_way.insert(repeated) && !repeated.is_provoked()) {
                return;
            }
        }
        let is_short =
            matches!(&message, Message::Raft(it) if it.lane() == consensus::Lane::Control);
        let bytes = if is_short { SHORT_BYTES } else { with_encoded(&message, <[u8]>::len) };
        let queue =
            Traffic::of(&message).map_or(&mut self.short, |it| &mut self.queues[it as usize]);
        queue.bytes += bytes;
        queue.messages.push_back((message, bytes));
    }

    /// Returns whether another write may be forwarded.
    pub(super) fn takes_writes(&self) -> bool {
        self.window.is_none() || self.queues[Traffic::Writes as usize].bytes < WRITES_BYTES_MAX
    }

    /// Returns whether so much waits that the session has to end.
    pub(super) fn is_overfull(&self) -> bool {
        self.queued_bytes() > QUEUED_BYTES_MAX
    }

    fn queued_bytes(&self) -> usize {
        self.queues.iter().map(|queue| queue.bytes).sum()
    }

    /// Handles the marks in a frame of the other side.
    pub(super) fn on_flow(&mut self, now: Mono, flow: Flow) {
        let is_waiting = self.queued_bytes() > 0;
        let window = self.window.get_or_insert_default();
        self.arrived.extend(flow.mark);
        for id in flow.arrived {
            let has_mark = |marks: &&mut VecDeque<Mark>| marks.iter().any(|mark| mark.id == id);
            let Some(marks) = self.marks.iter_mut().find(has_mark) else { continue };
            while let Some(mark) = marks.pop_front_if(|mark| mark.id <= id) {
                window.on_arrived(now, mark.flight, is_waiting);
                mark.repeated.iter().for_each(|it| _ = self.on_the_way.remove(it));
            }
        }
    }

    /// Returns the frames that leave now: usually one for each lane.
    pub(super) fn take_frames(&mut self, now: Mono) -> Vec<Frame> {
        let mut frames = Vec::new();
        let mut open = Lane::ALL.map(Frame::new);
        if !self.arrived.is_empty() || !std::mem::replace(&mut self.has_offered, true) {
            let arrived = std::mem::take(&mut self.arrived);
            open[Lane::Control.index()].flow = Some(Flow { mark: None, arrived });
        }
        self.short.bytes = 0;
        while let Some(short) = self.short.messages.pop_front() {
            frames.extend(self.add(now, &mut open, short));
        }
        while self.queued_bytes() > 0 && self.window.as_ref().is_none_or(|it| it.has_room(now)) {
            let queue = &mut self.queues[self.next];
            let message = queue.messages.pop_front();
            queue.bytes -= message.as_ref().map_or(0, |(_, bytes)| *bytes);
            let is_empty = queue.messages.is_empty();
            let full = message.and_then(|message| self.add(now, &mut open, message));
            // A queue keeps its turn for one frame.
            if is_empty || full.is_some() {
                self.next = (self.next + 1) % TRAFFIC_COUNT;
            }
            frames.extend(full);
        }
        if self.queued_bytes() > 0 {
            note_full_window();
        }
        for frame in open {
            if !frame.messages.is_empty() || frame.flow.is_some() {
                frames.push(self.finish(now, frame));
            }
        }
        // Short messages must not wait behind the long ones of the same turn.
        frames.sort_by_key(|frame| frame.lane);
        frames
    }

    /// Adds a message to the open frame of its lane. Returns that frame if it is full.
    fn add(
        &mut self,
        now: Mono,
        open: &mut [Frame; Lane::COUNT],
        (message, bytes): (Message, usize),
    ) -> Option<Frame> {
        let lane = message.lane();
        let frame = &mut open[lane.index()];
        frame.messages.push(message);
        frame.bytes += bytes;
        let is_full = frame.bytes >= limit(Limit::FrameBytes, FRAME_BYTES);
        is_full.then(|| self.finish(now, std::mem::replace(frame, Frame::new(lane))))
    }

    /// Counts a frame as sent, and marks it if its lane has sent enough.
    fn finish(&mut self, now: Mono, mut frame: Frame) -> Frame {
        let repeated = frame.messages.iter().filter_map(Repeated::of);
        let unmarked = &mut self.unmarked[frame.lane.index()];
        *unmarked = unmarked.saturating_add(frame.bytes);
        // Behind long frames, even a short one may be on its way for long enough to be repeated.
        let is_delayed = self.marks.iter().any(|marks| !marks.is_empty());
        let is_due = *unmarked >= limit(Limit::FrameBytes, FRAME_BYTES) / MARKS_PER_FRAME
            || (is_delayed && repeated.clone().next().is_some());
        // A frame that only returns marks gets none, or the two sides would never stop.
        let Some(window) = self.window.as_mut().filter(|_| is_due && frame.bytes > 0) else {
            repeated.for_each(|it| _ = self.on_the_way.remove(&it));
            *unmarked = if self.window.is_some() { *unmarked } else { 0 };
            return frame;
        };
        self.last_mark += 1;
        let flight = window.on_sent(now, std::mem::take(unmarked) as u64);
        let mark = Mark { id: self.last_mark, flight, repeated: repeated.collect() };
        self.marks[frame.lane.index()].push_back(mark);
        frame.flow.get_or_insert_default().mark = Some(self.last_mark);
        frame
    }
}

impl Frame {
    fn new(lane: Lane) -> Self {
        Self { lane, messages: Vec::new(), flow: None, bytes: 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::consensus::RpcId;
    use crate::dispatch::agent::lost;
    use crate::id::LogIndex;
    use crate::jobs::execution::RunResult;

    const NOW: Mono = Mono::ZERO;

    fn execution(claim: u64) -> ExecutionId {
        ExecutionId { claim: LogIndex(claim), slot: 0 }
    }

    fn result(claim: u64) -> Message {
        let progress = Progress::Finished(RunResult { output: "x".repeat(40_000), ..lost("") });
        Message::Dispatch(Dispatch::Report(Report { execution: execution(claim), progress }))
    }

    fn chunk() -> Message {
        let data = vec![0; 32 << 10].into();
        Message::Raft(consensus::Message::SnapshotChunk { rpc: RpcId(1), offset: 0, data })
    }

    /// Returns a session whose other side returns marks.
    fn session() -> Outgoing {
        let mut outgoing = Outgoing::default();
        outgoing.on_flow(NOW, Flow::default());
        outgoing.take_frames(NOW);
        outgoing
    }

    fn arrive(outgoing: &mut Outgoing, frames: &[Frame]) {
        let arrived = frames.iter().filter_map(|it| it.flow.as_ref()?.mark).collect();
        outgoing.on_flow(NOW, Flow { mark: None, arrived });
    }

    #[test]
    fn a_result_is_repeated_only_after_its_first_copy_has_arrived() {
        let mut outgoing = session();
        (0..3).chain(0..3).for_each(|claim| outgoing.push(result(claim)));
        let first = outgoing.take_frames(NOW);
        assert_eq!(first.len(), 2, "the third one waits for room");
        (0..3).for_each(|claim| outgoing.push(result(claim)));
        arrive(&mut outgoing, &first);
        assert_eq!(outgoing.take_frames(NOW).len(), 1);
        outgoing.push(result(0));
        assert_eq!(outgoing.take_frames(NOW).len(), 1);
    }

    #[test]
    fn a_snapshot_delays_no_short_message_and_an_order_for_one_round_trip() {
        let mut outgoing = session();
        (0..100).for_each(|_| outgoing.push(chunk()));
        let chunks = outgoing.take_frames(NOW);
        outgoing.push(Message::Dispatch(Dispatch::Ack(execution(1))));
        outgoing.push(Message::Leave);
        let short = outgoing.take_frames(NOW);
        assert!(matches!(&short[..], [it] if matches!(it.messages[..], [Message::Leave])));
        arrive(&mut outgoing, &chunks[..1]);
        assert!(matches!(outgoing.take_frames(NOW)[0].messages[..], [Message::Dispatch(_)]));
    }

    #[test]
    fn nothing_waits_for_a_version_that_returns_no_marks() {
        let mut outgoing = Outgoing::default();
        (0..100).for_each(|_| outgoing.push(chunk()));
        let frames = outgoing.take_frames(NOW);
        assert_eq!(frames.iter().map(|it| it.messages.len()).sum::<usize>(), 100);
        assert!(frames.iter().all(|it| it.flow.as_ref().is_none_or(|flow| flow.mark.is_none())));
    }

    #[test]
    fn a_mark_is_returned_once_in_a_frame_without_a_mark() {
        let mut outgoing = session();
        outgoing.on_flow(NOW, Flow { mark: Some(7), arrived: vec![99] });
        let frames = outgoing.take_frames(NOW);
        assert_eq!(frames[0].flow, Some(Flow { mark: None, arrived: vec![7] }));
        assert!(outgoing.take_frames(NOW).is_empty());
    }
}
