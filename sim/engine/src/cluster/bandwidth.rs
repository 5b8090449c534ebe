//! The time that frames take to leave over narrow links: [`Bandwidth`].
//!
//! Each direction of a session on a narrow link has a [`SendQueue`]. The sessions that have bytes
//! to send share the rate of a link or a machine equally, and none sends more than its socket's
//! buffer in a round trip. A frame whose last byte has left becomes a packet like any other, so
//! both worlds have the same bandwidth. Meanwhile keep-alives pass, because a real receiver sees
//! bytes arrive.
//!
//! **Invariants**
//! - A session without a narrow link has no queue, and costs no event and no random number.
//!
//! **Left out on purpose**
//! - Gossip and the packets that open or end a session: they are small, and have no send buffer.
//! - The slow start of TCP, and the headers of TCP, IP and TLS.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use cronclave_core::codec::frame::Lane;
use cronclave_core::planted::stress::take_full_window;
use cronclave_core::time::Mono;

use super::network::Bottleneck;
use super::send_queue::SendQueue;
use super::sessions::{ConnId, Packet};
use super::{Event, Sim};
use crate::check::coverage::Situation;

/// The rate at which a queue empties when its link is no longer narrow, in bytes per second.
const UNLIMITED: u64 = 1 << 50;

/// The size to which Linux lets the send buffer of a socket grow.
const SEND_BUFFER_MAX: u64 = 4 << 20;

/// One direction of a session: its sender and its connection.
pub(super) type FlowId = (usize, ConnId);

#[derive(Debug)]
struct Flow {
    peer: usize,
    queue: SendQueue,
    /// Its present share of the bandwidth, in bytes per second.
    rate: u64,
}

/// The sessions that have frames to send over narrow links. See the [module](self).
#[derive(Debug, Default)]
pub(super) struct Bandwidth {
    flows: BTreeMap<FlowId, Flow>,
    /// The time up to which the queues have sent.
    updated: Mono,
    /// The earliest scheduled [`Event::Transmit`].
    armed: Option<Mono>,
}

impl Sim {
    /// Moves the new frames of a node to their queues, if their sessions cross a narrow link.
    pub(super) fn queue_frames(&mut self, host: usize) {
        if take_full_window() {
            self.checkers.note(Situation::SendWindowFull);
        }
        if !self.net.has_bottleneck() && self.bandwidth.flows.is_empty() {
            return;
        }
        self.send_departed();
        let Some(node) = &mut self.machines[host].host else { return };
        let waiting = node.links.take_waiting(|conn, peer| {
            let mut hops = self.tunnels.hops(conn, host, peer).into_iter();
            self.bandwidth.flows.contains_key(&(host, conn))
                || hops.any(|(from, to)| self.net.is_narrow(from, to))
        });
        for (conn, peer, frames) in waiting {
            self.push_frames((host, conn), peer, frames);
        }
        self.share_bandwidth();
    }

    fn push_frames(&mut self, id: FlowId, peer: usize, frames: Vec<(Lane, Bytes)>) {
        let (host, conn) = id;
        // Messages are compared with the state in which their sender has made them.
        let payloads = frames.iter().map(|(_, payload)| payload.clone()).collect();
        self.check_packet(host, peer, &Packet::Data { conn, number: 0, frames: payloads });
        for frame in &frames {
            self.check(|it, view, sink| {
                it.wasted_traffic.check_repeats(view, sink, id, peer, frame)
            });
        }
        let new = || Flow { peer, queue: SendQueue::default(), rate: 0 };
        let queue = &mut self.bandwidth.flows.entry(id).or_insert_with(new).queue;
        queue.push(frames);
        if queue.has_overflowed()
            && let Some(node) = &mut self.machines[host].host
        {
            let inputs = node.links.abort(conn, "too many bytes are waiting to be sent");
            self.give_all(host, inputs);
        }
    }

    /// Sends the frames that have left by now, and shares the bandwidth anew.
    pub(super) fn transmit(&mut self) {
        self.send_departed();
        self.share_bandwidth();
    }

    /// Makes packets of the frames that have left. Removes the queues that are empty, and those of
    /// sessions that have ended.
    fn send_departed(&mut self) {
        let now = self.now;
        let elapsed = now.saturating_since(std::mem::replace(&mut self.bandwidth.updated, now));
        let mut flows = std::mem::take(&mut self.bandwidth.flows);
        flows.retain(|&(host, conn), flow| {
            let node = self.machines[host].host.as_mut();
            let Some(node) = node.filter(|it| it.links.has(conn)) else {
                self.cluster_checkers().wasted_traffic.on_end((host, conn));
                return false;
            };
            let departed = flow.queue.transmit(flow.rate, elapsed);
            let lanes = Vec::from_iter(departed.iter().map(|(lane, _)| *lane));
            let packet = node.links.packet_of(now, conn, departed);
            for lane in lanes {
                self.cluster_checkers().wasted_traffic.on_departure((host, conn), lane);
            }
            if let Some((to, packet)) = packet {
                self.send(host, to, packet);
            }
            flow.queue.len() > 0
        });
        self.bandwidth.flows = flows;
    }

    /// Returns how long the queued frames from one machine to another take at their present rate.
    pub(super) fn time_in_queue(&self, from: usize, to: usize) -> Duration {
        let flows =
            self.bandwidth.flows.iter().filter(|(id, flow)| (id.0, flow.peer) == (from, to));
        let micros = flows.map(|(_, flow)| flow.queue.len() * 1_000_000 / flow.rate.max(1));
        Duration::from_micros(micros.max().unwrap_or(0))
    }

    /// Sets the rate of each queue, and schedules the next departure of a frame.
    fn share_bandwidth(&mut self) {
        let Self { bandwidth, machines, net, tunnels, .. } = self;
        let mut users: BTreeMap<Bottleneck, u64> = BTreeMap::new();
        for (&(host, conn), flow) in &bandwidth.flows {
            for (from, to) in tunnels.hops(conn, host, flow.peer) {
                net.bottlenecks(from, to).for_each(|(it, _)| *users.entry(it).or_default() += 1);
            }
        }
        for (&(host, conn), flow) in &mut bandwidth.flows {
            let hops = tunnels.hops(conn, host, flow.peer);
            let limits = hops.iter().flat_map(|&(from, to)| net.bottlenecks(from, to));
            let share = limits.map(|(it, rate)| rate / users[&it]).min();
            let round_trip = hops.iter().map(|&(from, to)| net.round_trip(from, to)).sum();
            flow.rate = match share {
                _ if machines[host].is_paused => 0,
                Some(share) => share.min(window_rate(round_trip)).max(1),
                None => UNLIMITED,
            };
        }
        let next = bandwidth.flows.values().filter_map(|it| it.queue.next_departure(it.rate)).min();
        let Some(at) = next.map(|by| self.now + by) else { return };
        if self.bandwidth.armed.is_none_or(|armed| armed <= self.now || at < armed) {
            self.bandwidth.armed = Some(at);
            self.at(at, Event::Transmit);
        }
    }
}

/// Returns the most bytes per second of a session. Its socket keeps them until they are confirmed.
fn window_rate(round_trip: Duration) -> u64 {
    let rate = u128::from(SEND_BUFFER_MAX) * 1_000_000 / round_trip.as_micros().max(1);
    u64::try_from(rate).unwrap_or(UNLIMITED)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::heap::Heap;
    use crate::plan::Plan;
    use crate::run::Look;

    /// Returns after how many tenths of a second `n1` has sent a megabyte to each of two servers.
    fn tenths_to_send(steps: &str) -> u128 {
        let text = format!("plan 1\nagents 0\nclients 0\n{steps}\nt=60 end");
        let plan: Plan = text.parse().unwrap();
        let (mut sim, mut heap) = (Sim::new(&plan, Look::default()), Heap::default());
        while sim.bandwidth.flows.keys().all(|(host, _)| *host != 0) && heap.advance(&mut sim) {}
        let conns = (1..=sim.serial).filter_map(|conn| {
            let has = |host: usize| sim.machines[host].host.as_ref().unwrap().links.has(conn);
            Some((conn, (1..3).find(|peer| has(0) && has(*peer))?))
        });
        let (conns, begin) = (Vec::from_iter(conns), sim.now);
        assert_eq!(conns.len(), 2);
        for (conn, peer) in conns {
            sim.push_frames((0, conn), peer, vec![(Lane::Bulk, vec![0xff; 1_000_000].into())]);
        }
        sim.transmit();
        // The frames are no messages, so their receivers end the sessions.
        let is_busy = |sim: &Sim| sim.bandwidth.flows.values().any(|it| it.queue.len() > 20_000);
        while is_busy(&sim) && heap.advance(&mut sim) {}
        (sim.now.saturating_since(begin).as_millis() + 50) / 100
    }

    #[test]
    fn sessions_share_the_rate_of_their_machine() {
        assert_eq!(tenths_to_send("t=3 narrow n1 2000000"), 10);
        assert_eq!(tenths_to_send("t=3 narrow n1 n2 2000000\nt=3 narrow n1 n3 2000000"), 5);
    }

    #[test]
    fn session_sends_one_socket_buffer_in_a_round_trip() {
        let far = "t=3 lag n1 n2 0.5\nt=3 narrow n1 100000000";
        assert_eq!(tenths_to_send(far), 1);
    }

    #[test]
    fn heal_ends_the_limit() {
        assert!(tenths_to_send("t=3 narrow n1 1000\nt=5 heal n1") <= 20);
    }
}
