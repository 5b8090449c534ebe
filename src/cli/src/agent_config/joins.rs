//! The nodes to join: the settings `join` and `retry-join`.

use std::collections::BTreeMap;
use std::iter;
use std::net::IpAddr;
use std::path::Path;

use cronclave_config::{GOSSIP_PORT, HTTP_PORT, PEER_PORT};
use cronclave_net::trust::{JoinToken, Role, joined_at};
use cronclave_process::exit::ExitError;
use cronclave_providers::discovery;
use cronclave_providers::discovery::Finder;

use crate::addr;
use crate::agent_config::{Of, Surroundings, expand};
use crate::setting_sources::without_secrets;

/// Maximum number of addresses to join.
pub const JOIN_COUNT_MAX: usize = 256;

/// The nodes to join, each as `host:port` or as the name of one of the `finders`, which look up
/// addresses.
pub(super) struct Joins {
    pub(super) join: Vec<String>,
    pub(super) retry_join: Vec<String>,
    pub(super) finders: BTreeMap<String, Finder>,
}

impl Joins {
    pub(super) fn read(
        of: &Of<'_>,
        around: &Surroundings,
        warnings: &mut Vec<String>,
    ) -> Result<Self, ExitError> {
        let mut finders = BTreeMap::new();
        let mut read = |name: &str| -> Result<Vec<String>, ExitError> {
            let list = of.list(name);
            if list.len() > JOIN_COUNT_MAX {
                let right = format!("at most {JOIN_COUNT_MAX} addresses");
                return Err(of.wrong(name, &format!("{} addresses", list.len()), right));
            }
            let entries = list.iter().map(|entry| entry.trim());
            let names = entries.map(|entry| {
                if !discovery::is_finder(entry) {
                    return address(of, around, name, entry);
                }
                let shown = without_secrets(entry);
                let finder = Finder::parse(entry, GOSSIP_PORT);
                let finder = finder.map_err(|right| of.wrong(name, &shown, right))?;
                // Two entries can differ only in their secrets, which are not shown.
                let more = (2..).map(|count| format!("{shown} ({count})"));
                let mut names = iter::once(shown.clone()).chain(more);
                let name = names.find(|name| !finders.contains_key(name)).unwrap_or(shown);
                finders.insert(name.clone(), finder);
                Ok(name)
            });
            names.collect()
        };
        let (join, retry_join) = (read("join")?, read("retry-join")?);
        for (name, list) in [("join", &join), ("retry-join", &retry_join)] {
            warnings.extend(list.iter().filter_map(|target| wrong_port(of, name, target)));
        }
        if join.is_empty() || retry_join.is_empty() {
            return Ok(Self { join, retry_join, finders });
        }
        warnings.push("join is ignored, because retry-join is set".to_owned());
        Ok(Self { join: Vec::new(), retry_join, finders })
    }

    /// Returns these, or if there are none the server in the join token. Later starts find that
    /// server in the data directory.
    pub(super) fn or_by(mut self, token: Option<&JoinToken>, of: &Of<'_>, server: bool) -> Self {
        if self.join.is_empty() && self.retry_join.is_empty() {
            let role = if server { Role::Server } else { Role::Agent };
            let stored = || joined_at(Path::new(of.text("data-dir")), role);
            self.retry_join.extend(token.map(|token| token.gossip.clone()).or_else(stored));
        }
        self
    }
}

/// Warns if the port belongs to another listener, where a join would fail without a reason.
fn wrong_port(of: &Of<'_>, name: &str, target: &str) -> Option<String> {
    let (_, port) = addr::split_host_port(target, GOSSIP_PORT, 1).ok()?;
    let own = of.text("bind-addr").rsplit_once(':').map(|(_, own)| own);
    let whose = match port {
        _ if own == Some(&port.to_string()) => return None,
        HTTP_PORT => "http-addr",
        PEER_PORT => "rpc-port",
        _ => return None,
    };
    Some(format!(
        "{name} {target}: {port} is the default port of {whose}; use the port of bind-addr of that \
         node (default: {GOSSIP_PORT})"
    ))
}

/// Returns the address of an entry as `host:port`.
fn address(
    of: &Of<'_>,
    around: &Surroundings,
    name: &str,
    entry: &str,
) -> Result<String, ExitError> {
    let text = expand(of, around, name, entry)?;
    let split = addr::split_host_port(&text, GOSSIP_PORT, 1);
    let (host, port) = split.map_err(|right| of.wrong(name, entry, right))?;
    let unspecified = host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified());
    if host.is_empty() || unspecified {
        return Err(of.wrong(name, entry, "the address of another node: host or host:port"));
    }
    Ok(addr::join_host_port(&host, port))
}
