//! Keeps the notification rules of teams from addresses that only this machine can reach: its own
//! local services, and the metadata service of a cloud, which has the server's credentials.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};

use reqwest::Url;
use reqwest::dns::{Addrs, Name, Resolve, Resolving};

const REFUSED: &str = "the rule of a team cannot send to a loopback or link-local address";

/// The metadata service of EC2 in IPv6 networks, which is not link-local.
const EC2_METADATA: Ipv6Addr = Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x254);

/// Looks up names, and returns only the addresses that a team may use. So the addresses that are
/// checked are those to which the client connects.
#[derive(Debug)]
pub(super) struct Resolver;

impl Resolve for Resolver {
    fn resolve(&self, name: Name) -> Resolving {
        Box::pin(async move {
            let found = tokio::net::lookup_host((name.as_str(), 0)).await?;
            let allowed: Vec<SocketAddr> = found.filter(|addr| !is_local(addr.ip())).collect();
            if allowed.is_empty() {
                return Err(REFUSED.into());
            }
            let addrs: Addrs = Box::new(allowed.into_iter());
            Ok(addrs)
        })
    }
}

/// Checks a URL whose host is an IP address, for which no [`Resolver`] is asked.
///
/// # Errors
/// If a team may not use the address.
pub(super) fn check(url: &str) -> Result<(), String> {
    let url = Url::parse(url).map_err(|error| format!("url: {error}"))?;
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    if host.parse().is_ok_and(is_local) { Err(REFUSED.to_owned()) } else { Ok(()) }
}

fn is_local(ip: IpAddr) -> bool {
    let ip = ip.to_canonical();
    let is_on_link = match ip {
        IpAddr::V4(ip) => ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unicast_link_local() || ip == EC2_METADATA,
    };
    is_on_link || ip.is_loopback() || ip.is_unspecified()
}
