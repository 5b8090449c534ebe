//! Agents that only dial out.
//!
//! Such an agent has one tunnel, to the next server that accepts it. The packets of its sessions
//! with the other servers travel through that one, and so meet the faults of both links.

use std::collections::BTreeMap;

use cronclave_core::node::io::ANY_SERVER;

use super::Sim;
use super::sessions::{ConnId, Packet};

/// A server that relays, with the life of its node.
type Relay = (usize, u64);

/// The tunnels of all agents.
#[derive(Debug, Default)]
pub(super) struct Tunnels {
    /// The last tunnel of each agent, and the number of those that it has opened.
    last: BTreeMap<usize, (Relay, u64)>,
    /// The server through which each connection to another one runs.
    relayed: BTreeMap<ConnId, Relay>,
}

impl Tunnels {
    /// Returns the machine to which a packet goes first, and the packet for that way.
    pub(super) fn route(&self, from: usize, to: usize, packet: Packet) -> (usize, Packet) {
        match packet.conn().and_then(|conn| self.relayed.get(&conn)) {
            Some(&(relay, _)) if relay != from => {
                (relay, Packet::Relayed { origin: from, target: to, packet: Box::new(packet) })
            }
            _ => (to, packet),
        }
    }

    /// Returns the links that the packets of a connection cross from one of its ends to the other.
    pub(super) fn hops(&self, conn: ConnId, from: usize, to: usize) -> Vec<(usize, usize)> {
        match self.relayed.get(&conn) {
            Some(&(relay, _)) => vec![(from, relay), (relay, to)],
            None => vec![(from, to)],
        }
    }

    /// Returns the number of tunnels that a machine has opened.
    pub(super) fn opened_by(&self, host: usize) -> u64 {
        self.last.get(&host).map_or(0, |(_, count)| *count)
    }
}

impl Sim {
    /// An agent dials `addr`, which is that of the machine `peer` or stands for any server. Returns
    /// the machine at the other end.
    pub(super) fn dial_out(
        &mut self,
        host: usize,
        conn: ConnId,
        addr: &str,
        peer: Option<usize>,
    ) -> Option<usize> {
        let last = self.tunnels.last.get(&host).map(|(relay, _)| *relay);
        if addr != ANY_SERVER {
            // A tunnel ends with its server.
            let relay = last.filter(|(server, life)| self.machines[*server].life == *life)?;
            self.tunnels.relayed.extend((peer? != relay.0).then_some((conn, relay)));
            return peer;
        }
        let count = self.machines.len();
        let first = last.map_or(host % self.options.servers, |(relay, _)| relay + 1);
        // A machine without a node refuses at once, and the next one is tried.
        let is_worth_a_try = |other: &usize| {
            let machine = &self.machines[*other];
            self.options.is_server(*other) && (machine.host.is_some() || machine.is_off)
        };
        let server = (first..first + count).map(|it| it % count).find(is_worth_a_try)?;
        let (relay, opened) = ((server, self.machines[server].life), self.tunnels.opened_by(host));
        self.tunnels.last.insert(host, (relay, opened + 1));
        self.checkers.disturb(self.since_begin(), host);
        Some(server)
    }

    /// Passes on a packet that the machine `to` has to relay. Returns one that is meant for it,
    /// with its first sender.
    pub(super) fn relay(
        &mut self,
        from: usize,
        to: usize,
        packet: Packet,
    ) -> Option<(usize, Packet)> {
        // The server may have started since the agent has dialled it.
        if let (Packet::Open { .. }, Some((relay, _))) = (&packet, self.tunnels.last.get_mut(&from))
            && relay.0 == to
            && self.machines[to].host.is_some()
        {
            relay.1 = self.machines[to].life;
        }
        let Packet::Relayed { origin, target, packet: inner } = packet else {
            return Some((from, packet));
        };
        if target == to {
            return Some((origin, *inner));
        }
        let (machine, conn) = (&self.machines[to], inner.conn()?);
        if machine.host.is_none() || self.tunnels.relayed.get(&conn) != Some(&(to, machine.life)) {
            if !machine.is_off && !matches!(*inner, Packet::Reset { .. }) {
                self.send(to, origin, Packet::Reset { conn });
            }
        } else if !machine.is_paused && !self.hung[to][from] {
            self.send(to, target, Packet::Relayed { origin, target, packet: inner });
        }
        None
    }

    /// Returns whether a machine has open ports, or a tunnel to one of `hosts`.
    pub(super) fn has_way_through(&self, host: usize, hosts: &[usize]) -> bool {
        let node = self.machines[host].host.as_deref();
        let is_open = |((relay, life), _): &(Relay, u64)| {
            hosts.contains(relay)
                && self.machines[*relay].life == *life
                && node.is_some_and(|node| node.links.reaches(*relay))
        };
        !self.options.dials_out(host) || self.tunnels.last.get(&host).is_some_and(is_open)
    }
}
