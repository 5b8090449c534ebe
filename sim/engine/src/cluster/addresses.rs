//! Machines that get new IP addresses, and names that follow them later.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use cronclave_core::node::io::Input;

use super::Sim;
use super::sessions::{addr_of, host_of};

/// The network in which a machine has its address: `10.NETWORK.0.HOST`.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Address {
    actual: u8,
    /// The network according to DNS.
    published: u8,
    /// Whether a copy of its node has run at another address.
    pub(super) had_copy: bool,
}

impl Address {
    /// Returns whether the name of the machine has an address that it has left.
    pub(super) fn is_stale(self) -> bool {
        self.actual != self.published
    }
}

fn ip_in(network: u8, host: usize) -> IpAddr {
    let IpAddr::V4(first) = addr_of(host, 0).ip() else { unreachable!("machines use IPv4") };
    Ipv4Addr::from_bits(first.to_bits() | u32::from(network) << 16).into()
}

impl Sim {
    /// Returns the address from which a machine sends.
    pub(super) fn actual_ip(&self, host: usize) -> IpAddr {
        ip_in(self.machines[host].address.actual, host)
    }

    /// Returns the address to which the name of a machine resolves.
    pub(super) fn published_ip(&self, host: usize) -> IpAddr {
        ip_in(self.machines[host].address.published, host)
    }

    /// Returns the machine that has this address now.
    pub(super) fn host_at(&self, addr: SocketAddr) -> Option<usize> {
        host_of(addr)
            .filter(|host| *host < self.machines.len() && self.actual_ip(*host) == addr.ip())
    }

    /// Gives a machine a new address, which ends its sessions.
    pub(super) fn move_machine(&mut self, host: usize) {
        if !self.options.dials_out(host) {
            let address = &mut self.machines[host].address;
            address.actual = address.actual.wrapping_add(1);
        }
        (0..self.machines.len())
            .filter(|it| *it != host)
            .for_each(|it| self.break_sessions(host, it));
    }

    /// Lets the name of a machine follow its address. Its node advertises that name.
    pub(super) fn publish(&mut self, host: usize) {
        let (ip, machine) = (self.actual_ip(host), &mut self.machines[host]);
        if machine.address.is_stale() {
            machine.address.published = machine.address.actual;
            machine.config.gossip_addr.set_ip(ip);
            machine.config.peer_addr.set_ip(ip);
            if machine.address.had_copy {
                self.checkers.on_displaced(&machine.config.name);
            }
            self.give(host, Input::Readdress(ip));
        }
    }
}
