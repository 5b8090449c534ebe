//! Sessions between the servers. Frames wait in their lanes until they are delivered.

use std::collections::VecDeque;

use super::cluster::{Cluster, slot_of};
use super::fixtures::Chance;
use super::workload::Workload;
use crate::codec::{decode, encode};
use crate::id::NodeId;
use crate::membership::{Candidate, formation};
use crate::raft::{Lane, Message, PeerLogState};
use crate::time::Mono;

/// The unit in which servers send.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Frame {
    /// A message of Raft.
    Raft(Message),
    /// The state of the sender's log, which it reports whenever that changes.
    LogState(PeerLogState),
    /// A message of the bootstrap.
    Formation(formation::Message),
}

/// Returns the messages that are sent in place of one message.
pub(crate) type Tamper = fn(&mut Chance, Message) -> Vec<Message>;

/// One direction of the connection between two servers.
#[derive(Default)]
pub(super) struct Link {
    /// The receiver, for as long as the sender believes to have a session with it.
    pub(super) session: Option<NodeId>,
    /// How the receiver has described itself at the start of that session.
    pub(super) hello: Option<Candidate>,
    /// Number of sessions so far.
    pub(super) sessions: u64,
    pub(super) is_cut: bool,
    /// Whether frames are lost although the session stays open.
    pub(super) is_mute: bool,
    /// A bit for each lane that delivers only when a step says so.
    pub(super) held: u8,
    /// The waiting frames, each with the earliest time at which it arrives.
    pub(super) lanes: [VecDeque<(Mono, Frame)>; 3],
    last_arrival: Mono,
}

impl<W: Workload> Cluster<W> {
    pub(super) fn send(&mut self, from: usize, to: NodeId, mut frame: Frame) {
        let is_open =
            self.is_connected(from, to) && self.is_connected(slot_of(to), self.servers[from].id);
        let link = &mut self.links[from][slot_of(to)];
        if !is_open || link.is_mute {
            return;
        }
        if let Some(delays) = &self.delays {
            let mut len = 0;
            if let Frame::Raft(message) = &mut frame {
                let bytes = encode(message);
                (len, *message) = (bytes.len(), decode("message", &bytes).expect("it was encoded"));
            }
            link.last_arrival = delays.arrival(self.now, link.last_arrival, len, &mut self.chance);
        }
        let lane = if let Frame::Raft(message) = &frame { message.lane() } else { Lane::Control };
        link.lanes[lane as usize].push_back((link.last_arrival, frame));
    }

    /// Returns the next time after `now` at which a frame arrives.
    pub(super) fn next_arrival(&self, now: Mono) -> Option<Mono> {
        let links = self.slots().flat_map(|from| &self.links[from][self.slots()]);
        let busy = links.filter(|link| link.last_arrival > now);
        busy.flat_map(|link| &link.lanes)
            .filter_map(|lane| Some(lane.front()?.0))
            .filter(|at| *at > now)
            .min()
    }

    pub(super) fn is_connected(&self, slot: usize, peer: NodeId) -> bool {
        self.links[slot][slot_of(peer)].session == Some(peer)
    }

    /// Delivers the frames that have arrived and are not held.
    pub(super) fn receive(&mut self, to: usize) {
        for from in self.slots() {
            for lane in 0..3 {
                while self.links[from][to].held >> lane & 1 == 0
                    && let Some((_, frame)) =
                        self.links[from][to].lanes[lane].pop_front_if(|it| it.0 <= self.now)
                {
                    self.deliver(from, to, frame);
                }
            }
        }
    }

    pub(super) fn deliver(&mut self, from: usize, to: usize, frame: Frame) {
        let (now, clock, peer) = (self.now, self.clock(to), self.servers[from].id);
        let Some(process) = self.servers[to].wake() else { return };
        match frame {
            Frame::Raft(message) => {
                process.seen.heard.insert(peer, now);
                process.engine.on_message(clock, peer, message);
            }
            Frame::LogState(log_state) => process.engine.on_standing(peer, log_state),
            Frame::Formation(message) => {
                process.formation.as_mut().expect("all pledge").on_message(now, peer, message);
            }
        }
    }

    /// Ends a session at `slot`. The other side does not notice.
    pub(super) fn hang_up(&mut self, slot: usize, other: usize) {
        let Some(peer) = self.links[slot][other].session.take() else { return };
        (self.links[slot][other].lanes, self.links[other][slot].lanes) = Default::default();
        let (id, clock) = (self.servers[slot].id, self.clock(slot));
        if let Some(process) = self.servers[slot].wake() {
            process.engine.set_now(clock);
            process.engine.on_disconnected(peer);
            let text = format_args!("server {} loses its session with {}", id.0, peer.0);
            self.trace.event(self.now, text);
        }
    }

    /// Cuts the link between two servers, which both notice.
    pub(super) fn sever(&mut self, one: usize, other: usize) {
        for (a, b) in [(one, other), (other, one)] {
            self.links[a][b].is_cut = true;
            self.hang_up(a, b);
        }
    }

    /// Opens all sessions that are possible.
    pub(super) fn connect(&mut self) {
        for (one, other) in self.slots().flat_map(|one| (0..one).map(move |other| (one, other))) {
            let ends = [(one, other), (other, one)];
            let works = |(a, b): (usize, usize)| self.is_up(a) && !self.links[a][b].is_cut;
            let is_open = |(a, b): (usize, usize)| self.links[a][b].session.is_some();
            if !ends.into_iter().all(works) || ends.into_iter().all(is_open) {
                continue;
            }
            for (a, b) in ends {
                self.hang_up(a, b);
                let (peer, log_state) = (self.servers[b].id, self.process(b).log_state.clone());
                let link = &mut self.links[a][b];
                (link.session, link.last_arrival) = (Some(peer), Mono::ZERO);
                link.sessions += 1;
                self.links[a][b].hello = Some(self.candidate(b));
                let process = self.process(a);
                process.seen.met.insert(peer);
                process.engine.on_connected(peer);
                process.engine.on_standing(peer, log_state);
            }
        }
    }
}
