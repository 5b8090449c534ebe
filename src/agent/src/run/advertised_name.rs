//! Follows the host name in `advertise-addr` while the node runs: [`follow`].
//!
//! A node that restarts at a new address may resolve its own name before DNS knows that address.

use std::net::IpAddr;
use std::time::Duration;

use cronclave_config::AgentConfig;
use cronclave_core::node::io::Input;
use tokio::sync::mpsc;

/// Interval at which the name is resolved.
const RESOLVE_EVERY: Duration = Duration::from_secs(2);

/// Informs the node whenever its advertised name no longer has the advertised address.
pub(super) async fn follow(config: AgentConfig, node: mpsc::Sender<Input>) {
    let Some(name) = host_name(config.settings().advertise_addr.text()) else { return };
    let mut current = config.advertise.ip();
    loop {
        // While the name cannot be resolved, its last address is the best one known.
        let found = tokio::net::lookup_host((name, 0)).await.into_iter().flatten();
        let found: Vec<IpAddr> = found.map(|addr| addr.ip()).collect();
        if let Some(new) = successor(current, config.bind.ip(), &found) {
            tracing::warn!(name, old = %current, %new, "advertise-addr has a new address");
            if node.send(Input::Readdress(new)).await.is_err() {
                return;
            }
            current = new;
        }
        tokio::time::sleep(RESOLVE_EVERY).await;
    }
}

/// Returns the host of an address in the settings, if it is neither an IP address nor a template.
pub(super) fn host_name(text: &str) -> Option<&str> {
    let text = text.trim();
    let host = text.rsplit_once(':').map_or(text, |(host, _)| host);
    let is_name = !text.contains(['{', '[']) && !host.contains(':') && !host.is_empty();
    (is_name && host.parse::<IpAddr>().is_err()).then_some(host)
}

/// Returns the address that replaces `current` for a node that listens on `bound`, if its name has
/// the addresses `found`.
fn successor(current: IpAddr, bound: IpAddr, found: &[IpAddr]) -> Option<IpAddr> {
    if found.contains(&current) {
        return None;
    }
    let is_usable = |ip: &IpAddr| {
        ip.is_ipv4() == current.is_ipv4()
            && !ip.is_unspecified()
            && (current.is_loopback() || !ip.is_loopback())
    };
    found.iter().copied().filter(is_usable).min_by_key(|ip| *ip != bound)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_host_names_are_followed() {
        assert_eq!(["a.test", " a.test:1"].map(host_name), [Some("a.test"); 2]);
        for text in ["", ":1", "10.0.0.1:1", "::1", "fd00::1", "[::1]:1", "{{ GetPrivateIP }}:1"] {
            assert_eq!(host_name(text), None, "{text}");
        }
    }

    #[test]
    fn address_changes_only_to_one_that_peers_can_use() {
        let ip = |text: &str| text.parse::<IpAddr>().unwrap();
        let next = |found: &[&str]| {
            successor(
                ip("10.0.0.1"),
                ip("10.0.0.3"),
                &Vec::from_iter(found.iter().map(|it| ip(it))),
            )
        };
        assert_eq!(next(&["10.0.0.2", "10.0.0.1"]), None);
        assert_eq!(next(&["127.0.1.1", "0.0.0.0", "fd00::1"]), None);
        assert_eq!(next(&["10.0.0.2"]), Some(ip("10.0.0.2")));
        assert_eq!(next(&["10.0.0.2", "10.0.0.3"]), Some(ip("10.0.0.3")));
    }
}
