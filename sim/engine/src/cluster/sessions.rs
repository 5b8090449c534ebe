//! Sessions between nodes, over packets that may be lost or reordered: [`Links`].
//!
//! Everything that a turn sends over a session is one packet with a number. The receiver waits a
//! moment for a missing packet. If it does not come, the session ends, like a broken stream. A side
//! that hears nothing for [`SILENCE_MAX`] ends the session, too. On a narrow link, frames wait
//! in a [queue](super::bandwidth) before they become packets.
//!
//! **Invariants**
//! - A session delivers frames in the order of their lanes, each once, without a gap.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use bytes::Bytes;
use cronclave_core::codec::frame::Lane;
use cronclave_core::consensus::Message as Raft;
use cronclave_core::decoding::decode_envelope;
use cronclave_core::id::SessionId;
use cronclave_core::node::io::{CONNECT_TIMEOUT, DialId, Input, KEEP_ALIVE, SILENCE_MAX};
use cronclave_core::node::message::Message;
use cronclave_core::time::Mono;

pub(super) use crate::check::cluster::view::ConnId;
use crate::plan::Traffic;

/// Port for gossip on every node.
pub(crate) const GOSSIP_PORT: u16 = 8946;

/// Port for sessions on every node. Packets of both kinds use it.
pub(crate) const PEER_PORT: u16 = 6868;

/// How long a missing packet is awaited.
const OVERTAKEN_MAX: Duration = Duration::from_millis(50);

/// Payloads of frames, each with its lane.
pub(crate) type Frames = Vec<(Lane, Bytes)>;

/// A packet.
#[derive(Clone, Debug)]
pub(crate) enum Packet {
    /// Gossip.
    Datagram { payload: Bytes },
    /// Opens a connection.
    Open { conn: ConnId },
    /// A numbered packet of one direction. Number 0 accepts the connection.
    Data { conn: ConnId, number: u64, frames: Vec<Bytes> },
    /// Ends a connection, or answers a packet of an unknown one.
    Reset { conn: ConnId },
    /// A packet between these two machines, on its way to or from the server that relays it.
    Relayed { origin: usize, target: usize, packet: Box<Self> },
}

impl Packet {
    /// Returns its kind as one word, for the log of the run.
    pub(crate) fn label(&self) -> &'static str {
        match self {
            Self::Datagram { .. } => "gossip",
            Self::Open { .. } => "open",
            Self::Data { number: 0, .. } => "opened",
            Self::Data { frames, .. } if frames.is_empty() => "alive",
            Self::Data { frames, .. } => label_of_frames(frames),
            Self::Reset { .. } => "reset",
            Self::Relayed { packet, .. } => packet.label(),
        }
    }

    /// Returns whether it is of this kind.
    pub(crate) fn is(&self, kind: Traffic) -> bool {
        let label = self.label();
        match self {
            Self::Data { frames, .. } if label == "vote" => {
                let grants = messages(frames)
                    .any(|it| matches!(it, Message::Raft(Raft::VoteReply { granted: true, .. })));
                kind == if grants { Traffic::Grant } else { Traffic::Vote }
            }
            Self::Data { .. }
            | Self::Datagram { .. }
            | Self::Open { .. }
            | Self::Reset { .. }
            | Self::Relayed { .. } => label == kind.to_string(),
        }
    }

    /// Returns the connection to which it belongs.
    pub(crate) fn conn(&self) -> Option<ConnId> {
        match self {
            Self::Datagram { .. } => None,
            Self::Open { conn } | Self::Data { conn, .. } | Self::Reset { conn } => Some(*conn),
            Self::Relayed { packet, .. } => packet.conn(),
        }
    }

    /// Returns the number of bytes that a node has put into it.
    pub(crate) fn payload_len(&self) -> usize {
        match self {
            Self::Datagram { payload } => payload.len(),
            Self::Data { frames, .. } => frames.iter().map(Bytes::len).sum(),
            Self::Open { .. } | Self::Reset { .. } => 0,
            Self::Relayed { packet, .. } => packet.payload_len(),
        }
    }
}

/// Returns the kind of the first message about Raft or a job, or `data` if there is none.
fn label_of_frames(frames: &[Bytes]) -> &'static str {
    let label = |message: Message| {
        let Message::Raft(raft) = message else {
            return matches!(message, Message::Dispatch(_)).then_some("job");
        };
        Some(match raft {
            Raft::Vote { .. } | Raft::VoteReply { .. } => "vote",
            Raft::Transfer { .. } | Raft::TransferReply { .. } => "transfer",
            Raft::Heartbeat { .. } | Raft::HeartbeatReply { .. } => "heartbeat",
            Raft::Append { .. } => "append",
            Raft::AppendReply { .. } => "appended",
            Raft::SnapshotBegin { .. }
            | Raft::SnapshotChunk { .. }
            | Raft::SnapshotAck { .. }
            | Raft::SnapshotReply { .. } => "snapshot",
        })
    };
    messages(frames).find_map(label).unwrap_or("data")
}

fn messages(frames: &[Bytes]) -> impl Iterator<Item = Message> {
    let envelopes = frames.iter().filter_map(|frame| decode_envelope(frame).ok());
    envelopes.flat_map(|envelope| envelope.messages)
}

/// Returns the machine with this address.
pub(crate) fn host_of(addr: SocketAddr) -> Option<usize> {
    match addr.ip() {
        IpAddr::V4(ip) => usize::try_from(ip.to_bits() & 0xffff).ok()?.checked_sub(1),
        IpAddr::V6(_) => None,
    }
}

/// Returns the address of a machine.
pub(crate) fn addr_of(host: usize, port: u16) -> SocketAddr {
    let [high, low] = u16::try_from(host + 1).expect("a plan limits its machines").to_be_bytes();
    SocketAddr::from((Ipv4Addr::new(10, 0, high, low), port))
}

#[derive(Debug)]
struct Conn {
    peer: usize,
    stage: Stage,
    /// Number of the next packet to send.
    send_next: u64,
    /// Number of the next packet to deliver.
    recv_next: u64,
    early: BTreeMap<u64, Vec<Bytes>>,
    gap_since: Option<Mono>,
    /// Frames that arrived while the session hung.
    held: Vec<Bytes>,
    heard: Mono,
    spoke: Mono,
    waiting: Frames,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Dialing(DialId),
    Open(SessionId),
}

/// All connections of one boot of a node.
#[derive(Debug, Default)]
pub(crate) struct Links {
    conns: BTreeMap<ConnId, Conn>,
    sessions: BTreeMap<SessionId, ConnId>,
    session_last: u64,
    outgoing: Vec<(usize, Packet)>,
    /// Machines whose packets arrive but are not delivered.
    hung: BTreeSet<usize>,
}

impl Links {
    /// Opens a connection with a new id.
    pub(crate) fn dial(&mut self, now: Mono, dial: DialId, peer: usize, conn: ConnId) {
        self.conns.insert(conn, new_conn(now, peer, Stage::Dialing(dial), 1, 0));
        self.outgoing.push((peer, Packet::Open { conn }));
    }

    /// Queues a frame for the next [`Links::flush`].
    pub(crate) fn send(&mut self, session: SessionId, lane: Lane, payload: Bytes) {
        let conn = self.sessions.get(&session).and_then(|conn| self.conns.get_mut(conn));
        if let Some(conn) = conn {
            conn.waiting.push((lane, payload));
        }
    }

    /// Closes a session.
    pub(crate) fn close(&mut self, session: SessionId) {
        if let Some(id) = self.sessions.remove(&session)
            && let Some(conn) = self.conns.remove(&id)
        {
            self.outgoing.push((conn.peer, Packet::Reset { conn: id }));
        }
    }

    /// Returns everything that has to be sent now: one packet for each session, higher lanes first.
    pub(crate) fn flush(&mut self, now: Mono) -> Vec<(usize, Packet)> {
        let mut packets = std::mem::take(&mut self.outgoing);
        for (&id, conn) in &mut self.conns {
            if !conn.waiting.is_empty() {
                packets.push(conn.pack(now, id));
            }
        }
        packets
    }

    /// Removes the frames that [`Links::flush`] would send over the selected connections. Returns
    /// them by connection, with its peer.
    pub(crate) fn take_waiting(
        &mut self,
        is_selected: impl Fn(ConnId, usize) -> bool,
    ) -> Vec<(ConnId, usize, Frames)> {
        let busy = self.conns.iter_mut().filter(|(_, conn)| !conn.waiting.is_empty());
        let selected = busy.filter(|(id, conn)| is_selected(**id, conn.peer));
        selected.map(|(&id, conn)| (id, conn.peer, std::mem::take(&mut conn.waiting))).collect()
    }

    /// Returns the next packet of a connection with these frames in this order, and its receiver.
    /// Returns `None` if there are no frames.
    pub(crate) fn packet_of(
        &mut self,
        now: Mono,
        id: ConnId,
        frames: Frames,
    ) -> Option<(usize, Packet)> {
        let conn = self.conns.get_mut(&id)?;
        (!frames.is_empty()).then(|| conn.packet_of(now, id, frames))
    }

    /// Ends a connection from this side. The other side notices it.
    pub(crate) fn abort(&mut self, id: ConnId, reason: &str) -> Vec<Input> {
        let peer = self.conns.get(&id).map(|conn| conn.peer);
        self.outgoing.extend(peer.map(|peer| (peer, Packet::Reset { conn: id })));
        self.end(id, reason)
    }

    /// A packet has arrived from another machine.
    pub(crate) fn on_packet(&mut self, now: Mono, from: usize, packet: Packet) -> Vec<Input> {
        match packet {
            Packet::Datagram { payload } => {
                vec![Input::Datagram { from: addr_of(from, GOSSIP_PORT), payload }]
            }
            Packet::Open { conn } => self.on_open(now, from, conn),
            Packet::Data { conn, number, frames } => self.on_data(now, from, conn, number, frames),
            Packet::Reset { conn } => self.end(conn, "the other side has closed it"),
            Packet::Relayed { origin, packet, .. } => self.on_packet(now, origin, *packet),
        }
    }

    fn on_open(&mut self, now: Mono, from: usize, id: ConnId) -> Vec<Input> {
        if self.conns.contains_key(&id) {
            // The packet arrived twice.
            return Vec::new();
        }
        let session = self.next_session();
        // The opening was packet 0 of the dialler. The answer is packet 0 of this side.
        let mut conn = new_conn(now, from, Stage::Open(session), 0, 1);
        self.outgoing.push(conn.pack(now, id));
        self.conns.insert(id, conn);
        self.sessions.insert(session, id);
        vec![Input::Connected {
            session,
            dial: None,
            remote: addr_of(from, PEER_PORT),
            identity: None,
        }]
    }

    fn on_data(
        &mut self,
        now: Mono,
        from: usize,
        id: ConnId,
        number: u64,
        frames: Vec<Bytes>,
    ) -> Vec<Input> {
        let Some(conn) = self.conns.get_mut(&id) else {
            self.outgoing.push((from, Packet::Reset { conn: id }));
            return Vec::new();
        };
        conn.heard = now;
        conn.early.insert(number, frames);
        let expected = conn.recv_next;
        let mut inputs = Vec::new();
        while let Some(frames) = self.conns.get_mut(&id).and_then(Conn::next_in_order) {
            let stage = self.conns.get(&id).map(|conn| conn.stage);
            let session = match stage {
                Some(Stage::Open(session)) => session,
                Some(Stage::Dialing(dial)) => {
                    let session = self.next_session();
                    self.sessions.insert(session, id);
                    if let Some(conn) = self.conns.get_mut(&id) {
                        conn.stage = Stage::Open(session);
                    }
                    let remote = addr_of(from, PEER_PORT);
                    inputs.push(Input::Connected {
                        session,
                        dial: Some(dial),
                        remote,
                        identity: None,
                    });
                    session
                }
                None => break,
            };
            let hangs = self.hung.contains(&from);
            match self.conns.get_mut(&id).filter(|_| hangs) {
                Some(conn) => conn.held.extend(frames),
                None => {
                    let inputs_of = |payload| Input::Frame { session, payload };
                    inputs.extend(frames.into_iter().map(inputs_of));
                }
            }
        }
        if let Some(conn) = self.conns.get_mut(&id) {
            let waits = !conn.early.is_empty();
            // If a packet is still missing, it is another one.
            let since = conn.gap_since.filter(|_| conn.recv_next == expected);
            conn.gap_since = waits.then(|| since.unwrap_or(now));
        }
        inputs
    }

    /// Stops delivering what comes from a machine.
    pub(crate) fn hang(&mut self, from: usize) {
        self.hung.insert(from);
    }

    /// Ends [`Links::hang`], and returns everything that was held back.
    pub(crate) fn unhang(&mut self, from: usize) -> Vec<Input> {
        let mut inputs = Vec::new();
        if !self.hung.remove(&from) {
            return inputs;
        }
        for conn in self.conns.values_mut().filter(|conn| conn.peer == from) {
            if let Stage::Open(session) = conn.stage {
                let frames = std::mem::take(&mut conn.held).into_iter();
                inputs.extend(frames.map(|payload| Input::Frame { session, payload }));
            }
        }
        inputs
    }

    /// Breaks all sessions with a machine. The other side notices it.
    pub(crate) fn break_with(&mut self, peer: usize) -> Vec<Input> {
        let of_peer = self.conns.iter().filter(|(_, conn)| conn.peer == peer);
        let ids: Vec<ConnId> = of_peer.map(|(&id, _)| id).collect();
        self.outgoing.extend(ids.iter().map(|&conn| (peer, Packet::Reset { conn })));
        ids.into_iter().flat_map(|id| self.end(id, "the connection broke")).collect()
    }

    /// Returns the packets that close all connections, each with its receiver.
    pub(crate) fn resets(&self) -> Vec<(usize, Packet)> {
        self.conns.iter().map(|(&id, conn)| (conn.peer, Packet::Reset { conn: id })).collect()
    }

    /// Returns whether a connection has not ended here.
    pub(crate) fn has(&self, conn: ConnId) -> bool {
        self.conns.contains_key(&conn)
    }

    /// Returns whether a session with a machine is open.
    pub(crate) fn reaches(&self, peer: usize) -> bool {
        self.conns.values().any(|conn| conn.peer == peer && matches!(conn.stage, Stage::Open(_)))
    }

    /// Returns an open session with `peer`, whose links are `theirs`, if no packet of it is missing
    /// that was sent by `sent`.
    pub(crate) fn sound_session(&self, peer: usize, theirs: &Self, sent: Mono) -> Option<ConnId> {
        let arrives = |from: &Conn, to: &Conn| {
            matches!(to.stage, Stage::Open(_))
                && (to.recv_next == from.send_next || from.spoke > sent)
        };
        let mut own = self.conns.iter().filter(|(_, conn)| conn.peer == peer);
        let found = own.find(|(id, own)| {
            theirs.conns.get(id).is_some_and(|it| arrives(own, it) && arrives(it, own))
        });
        found.map(|(id, _)| *id)
    }

    /// Returns the number of frames that wait to be sent or delivered.
    pub(crate) fn waiting(&self) -> usize {
        let frames = |conn: &Conn| conn.waiting.len() + conn.held.len() + conn.early.len();
        self.conns.values().map(frames).sum()
    }

    /// Ends sessions that are silent or broken, and sends a sign of life on the others.
    pub(crate) fn on_tick(&mut self, now: Mono) -> Vec<Input> {
        let mut over = Vec::new();
        for (&id, conn) in &mut self.conns {
            let past = |since: Mono, limit: Duration| now.saturating_since(since) > limit;
            let dialing = matches!(conn.stage, Stage::Dialing(_));
            if dialing && past(conn.heard, CONNECT_TIMEOUT) {
                over.push((id, "no answer"));
            } else if past(conn.heard, SILENCE_MAX) {
                over.push((id, "nothing was heard for too long"));
            } else if conn.gap_since.is_some_and(|since| past(since, OVERTAKEN_MAX)) {
                over.push((id, "a packet was lost"));
            } else if !dialing && past(conn.spoke, KEEP_ALIVE) {
                self.outgoing.push(conn.pack(now, id));
            }
        }
        over.into_iter().flat_map(|(id, reason)| self.abort(id, reason)).collect()
    }

    fn end(&mut self, id: ConnId, reason: &str) -> Vec<Input> {
        let Some(conn) = self.conns.remove(&id) else { return Vec::new() };
        let reason = reason.to_owned();
        match conn.stage {
            Stage::Dialing(dial) => vec![Input::ConnectFailed { dial, reason }],
            Stage::Open(session) => {
                self.sessions.remove(&session);
                vec![Input::Disconnected { session, reason }]
            }
        }
    }

    fn next_session(&mut self) -> SessionId {
        self.session_last += 1;
        SessionId(self.session_last)
    }
}

impl Conn {
    fn next_in_order(&mut self) -> Option<Vec<Bytes>> {
        // Packets that were already delivered have arrived twice.
        self.early.retain(|number, _| *number >= self.recv_next);
        let frames = self.early.remove(&self.recv_next)?;
        self.recv_next += 1;
        Some(frames)
    }

    fn pack(&mut self, now: Mono, conn: ConnId) -> (usize, Packet) {
        self.waiting.sort_by_key(|(lane, _)| *lane);
        let frames = std::mem::take(&mut self.waiting);
        self.packet_of(now, conn, frames)
    }

    fn packet_of(&mut self, now: Mono, conn: ConnId, frames: Frames) -> (usize, Packet) {
        let frames = frames.into_iter().map(|(_, payload)| payload).collect();
        let number = self.send_next;
        self.send_next += 1;
        self.spoke = now;
        (self.peer, Packet::Data { conn, number, frames })
    }
}

fn new_conn(now: Mono, peer: usize, stage: Stage, send_next: u64, recv_next: u64) -> Conn {
    Conn {
        peer,
        stage,
        send_next,
        recv_next,
        early: BTreeMap::new(),
        gap_since: None,
        held: Vec::new(),
        heard: now,
        spoke: now,
        waiting: Vec::new(),
    }
}
