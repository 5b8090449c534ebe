//! Chooses the network of a node if the machine has several.
//!
//! A machine can have private addresses in several networks, and the first one can be the same on
//! every machine, for example with virtual machines behind NAT. The right address is the one from
//! which the nodes to join are reached.

use std::net::{IpAddr, SocketAddr};

use cronclave_config::GOSSIP_PORT;

use crate::addr;
use crate::addr::Interface;
use crate::agent_config::{Of, Surroundings};

/// Moves the address from which the `targets` (`host:port`) are reached to the front, if the
/// advertised address is chosen automatically. Warns if there are several private addresses and the
/// targets do not decide between them.
pub(super) fn choose(
    of: &Of<'_>,
    around: &Surroundings,
    targets: &[String],
    warnings: &mut Vec<String>,
) -> Surroundings {
    if !asks_for_private_ip(of) {
        return around.clone();
    }
    let (chosen, undecided) = by_targets(around, targets);
    warnings.extend(undecided);
    chosen
}

/// Whether the advertised address is chosen automatically.
fn asks_for_private_ip(of: &Of<'_>) -> bool {
    let (bind, advertise) = (of.text("bind-addr"), of.text("advertise-addr"));
    let told = if advertise.is_empty() { bind } else { advertise };
    let host = addr::split_host_port(told, GOSSIP_PORT, 1).map(|(host, _)| host);
    let is_any = host.is_ok_and(|host| {
        host.is_empty() || host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified())
    });
    told.contains("GetPrivateIP") || is_any
}

fn by_targets(around: &Surroundings, targets: &[String]) -> (Surroundings, Option<String>) {
    let mut chosen = around.clone();
    let Ok(interfaces) = &mut chosen.interfaces else { return (chosen, None) };
    let candidates = addr::private_ips(interfaces);
    let Some((first, others)) = candidates.split_first() else { return (chosen, None) };
    if targets.is_empty() || others.iter().all(|ip| ip == first) {
        return (chosen, None);
    }
    let addrs: Vec<SocketAddr> =
        targets.iter().flat_map(|target| addrs_of(around, target)).collect();
    let own = addrs.iter().map(SocketAddr::ip).find(|ip| candidates.contains(ip));
    let routed = || {
        let by_route = addrs.iter().filter_map(|addr| (around.route)(*addr).ok());
        by_route.into_iter().find(|ip| candidates.contains(ip))
    };
    match own.or_else(routed) {
        Some(ip) => {
            interfaces.sort_by_key(|interface| interface.ip != ip);
            (chosen, None)
        }
        None if addrs.iter().any(|addr| addr.ip().is_loopback()) => (chosen, None),
        None => {
            let warning = undecided(interfaces, &candidates);
            (chosen, Some(warning))
        }
    }
}

fn addrs_of(around: &Surroundings, target: &str) -> Vec<SocketAddr> {
    let Ok((host, port)) = addr::split_host_port(target, GOSSIP_PORT, 1) else { return Vec::new() };
    let ips = match host.parse() {
        Ok(ip) => vec![ip],
        // The name may belong to a node that has not started yet.
        Err(_) => (around.resolve)(&host).unwrap_or_default(),
    };
    ips.into_iter().map(|ip| SocketAddr::new(ip, port)).collect()
}

fn undecided(interfaces: &[Interface], candidates: &[IpAddr]) -> String {
    let named = interfaces.iter().filter(|interface| candidates.contains(&interface.ip));
    let named: Vec<String> = named.map(|i| format!("{} ({})", i.ip, i.name)).collect();
    format!(
        "this machine has several private addresses ({}), and other nodes get the first one: set \
         bind-addr if they have to use another one",
        named.join(", ")
    )
}
