//! Chooses the network of a node if the machine has several.
//!
//! A machine can have private addresses in several networks, and the first one can be the same on
//! every machine, for example with virtual machines behind NAT. The right address is the one from
//! which the nodes to join are reached.

use std::net::{IpAddr, SocketAddr};

use cronclave_config::GOSSIP_PORT;
use cronclave_config::settings::Settings;

use crate::addr;
use crate::addr::Interface;
use crate::agent_config::{Surroundings, advertised};

/// Moves the address from which the `targets` (`host:port`) are reached to the front, if the
/// advertised address is chosen automatically. Warns if there are several private addresses and the
/// targets do not decide between them.
pub(super) fn choose(
    settings: &Settings,
    around: &Surroundings,
    targets: &[String],
    warnings: &mut Vec<String>,
) -> Surroundings {
    let mut chosen = around.clone();
    let Ok(interfaces) = &mut chosen.interfaces else { return chosen };
    let candidates = addr::private_ips(interfaces);
    let has_choice = candidates.iter().any(|ip| *ip != candidates[0]);
    if !asks_for_private_ip(settings) || !has_choice || targets.is_empty() {
        return chosen;
    }
    let addrs: Vec<SocketAddr> = targets.iter().flat_map(|it| addrs_of(around, it)).collect();
    let routed = addrs.iter().filter_map(|addr| (around.route)(*addr).ok());
    match addrs.iter().map(SocketAddr::ip).chain(routed).find(|ip| candidates.contains(ip)) {
        Some(ip) => interfaces.sort_by_key(|interface| interface.ip != ip),
        None if addrs.iter().any(|addr| addr.ip().is_loopback()) => {}
        None => warnings.push(undecided(interfaces, &candidates)),
    }
    chosen
}

/// Whether the advertised address is chosen automatically.
fn asks_for_private_ip(settings: &Settings) -> bool {
    let text = advertised(settings).text();
    let host = addr::split_host_port(text, GOSSIP_PORT, 1).map(|(host, _)| host);
    let is_any = host.is_ok_and(|host| {
        host.is_empty() || host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified())
    });
    text.contains("GetPrivateIP") || is_any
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
