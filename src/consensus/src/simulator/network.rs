//! Sessions between the servers. Frames wait in their lanes until they are delivered.

use std::collections::VecDeque;

use super::cluster::{Cluster, slot_of};
use crate::consensus::{Lane, Message, PeerLogState};
use crate::id::NodeId;
use crate::membership::{Candidate, formation};

#[derive(Clone, Debug)]
pub(super) enum Frame {
    Raft(Message),
    Standing(PeerLogState),
    Formation(formation::Message),
}

/// One direction of the connection between two servers.
#[derive(Default)]
pub(super) struct Link {
    /// The receiver, for as long as the sender believes to have a session with it.
    pub(super) session: Option<NodeId>,
    /// How the receiver has described itself at the start of that session.
    pub(super) hello: Option<Candidate>,
    pub(super) is_cut: bool,
    /// A bit for each lane that delivers only when a step says so.
    pub(super) held: u8,
    pub(super) lanes: [VecDeque<Frame>; 3],
}

impl Cluster {
    pub(super) fn send(&mut self, from: usize, to: NodeId, frame: Frame) {
        let lane = if let Frame::Raft(message) = &frame { message.lane() } else { Lane::Control };
        if self.is_connected(from, to) && self.is_connected(slot_of(to), self.servers[from].id) {
            self.links[from][slot_of(to)].lanes[lane as usize].push_back(frame);
        }
    }

    pub(super) fn is_connected(&self, slot: usize, peer: NodeId) -> bool {
        self.links[slot][slot_of(peer)].session == Some(peer)
    }

    /// Delivers the frames that are not held.
    pub(super) fn receive(&mut self, to: usize) {
        for from in self.slots() {
            for lane in 0..3 {
                while self.links[from][to].held >> lane & 1 == 0
                    && let Some(frame) = self.links[from][to].lanes[lane].pop_front()
                {
                    self.deliver(from, to, frame);
                }
            }
        }
    }

    pub(super) fn deliver(&mut self, from: usize, to: usize, frame: Frame) {
        let (now, peer) = (self.now, self.servers[from].id);
        let Some(process) = self.servers[to].wake() else { return };
        match frame {
            Frame::Raft(message) => {
                process.seen.heard.insert(peer, now);
                process.engine.on_message(now, peer, message);
            }
            Frame::Standing(standing) => process.engine.on_standing(peer, standing),
            Frame::Formation(message) => {
                process.formation.as_mut().expect("all pledge").on_message(now, peer, message);
            }
        }
    }

    /// Ends a session at `slot`. The other side does not notice.
    pub(super) fn hang_up(&mut self, slot: usize, other: usize) {
        let Some(peer) = self.links[slot][other].session.take() else { return };
        (self.links[slot][other].lanes, self.links[other][slot].lanes) = Default::default();
        if let Some(process) = self.servers[slot].wake() {
            process.engine.set_now(self.now);
            process.engine.on_disconnected(peer);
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
                let (peer, standing) = (self.servers[b].id, self.process(b).standing.clone());
                self.links[a][b].session = Some(peer);
                self.links[a][b].hello = Some(self.candidate(b));
                let process = self.process(a);

                process.seen.met.insert(peer);
                process.engine.on_connected(peer);
                process.engine.on_standing(peer, standing);
            }
        }
    }
}
