//! The nodes to join: the settings `join` and `retry-join`.

use std::collections::BTreeMap;
use std::iter;
use std::net::IpAddr;
use std::path::Path;

use cronclave_config::settings::{List, Setting, Settings};
use cronclave_config::{GOSSIP_PORT, HTTP_PORT, PEER_PORT};
use cronclave_jobs::executors::redact::without_password;
use cronclave_net::trust::{JoinToken, Role, joined_at};
use cronclave_process::exit::ExitError;
use cronclave_providers::discovery;
use cronclave_providers::discovery::Finder;

use crate::addr;
use crate::agent_config::{Surroundings, host_port};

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
        settings: &Settings,
        around: &Surroundings,
        warnings: &mut Vec<String>,
    ) -> Result<Self, ExitError> {
        let mut finders = BTreeMap::new();
        let mut read = |setting: &Setting<List>| -> Result<Vec<String>, ExitError> {
            let list = setting.list();
            if list.len() > JOIN_COUNT_MAX {
                let right = format!("at most {JOIN_COUNT_MAX} addresses");
                return Err(setting.wrong_part(&format!("{} addresses", list.len()), right));
            }
            let entries = list.iter().map(|entry| entry.trim());
            let names = entries.map(|entry| {
                if !discovery::is_finder(entry) {
                    return address(setting, entry, around);
                }
                let shown = without_secrets(entry);
                let finder = Finder::parse(entry, GOSSIP_PORT);
                let finder = finder.map_err(|right| setting.wrong_part(&shown, right))?;
                // Two entries can differ only in their secrets, which are not shown.
                let more = (2..).map(|count| format!("{shown} ({count})"));
                let mut names = iter::once(shown.clone()).chain(more);
                let name = names.find(|name| !finders.contains_key(name)).unwrap_or(shown);
                finders.insert(name.clone(), finder);
                Ok(name)
            });
            let names = names.collect::<Result<Vec<_>, _>>()?;
            warnings.extend(names.iter().filter_map(|it| wrong_port(settings, setting, it)));
            Ok(names)
        };
        let (mut join, retry_join) = (read(&settings.join)?, read(&settings.retry_join)?);
        if !join.is_empty() && !retry_join.is_empty() {
            warnings.push("join is ignored, because retry-join is set".to_owned());
            join.clear();
        }
        Ok(Self { join, retry_join, finders })
    }

    /// Returns the list that is used.
    pub(super) fn targets(&self) -> &[String] {
        if self.retry_join.is_empty() { &self.join } else { &self.retry_join }
    }

    /// Returns these, or if there are none the server in the join token. Later starts find that
    /// server in the data directory.
    pub(super) fn or_by(
        mut self,
        token: Option<&JoinToken>,
        settings: &Settings,
        server: bool,
    ) -> Self {
        if self.targets().is_empty() {
            let role = if server { Role::Server } else { Role::Agent };
            let stored = || joined_at(Path::new(settings.data_dir.text()), role);
            self.retry_join = match token {
                Some(token) => token.servers().map(|it| it.gossip).collect(),
                None => stored().into_iter().collect(),
            };
        }
        self
    }
}

/// Warns if the port belongs to another listener, where a join would fail without a reason.
fn wrong_port(settings: &Settings, setting: &Setting<List>, target: &str) -> Option<String> {
    let (_, port) = addr::split_host_port(target, GOSSIP_PORT, 1).ok()?;
    let own = settings.bind_addr.text().rsplit_once(':').map(|(_, own)| own);
    let whose = match port {
        _ if own == Some(&port.to_string()) => return None,
        HTTP_PORT => settings.http_addr.key.name,
        PEER_PORT => settings.rpc_port.key.name,
        _ => return None,
    };
    let name = setting.key.name;
    Some(format!(
        "{name} {target}: {port} is the default port of {whose}; use the port of bind-addr of that \
         node (default: {GOSSIP_PORT})"
    ))
}

/// Returns the address of an entry as `host:port`.
fn address(list: &Setting<List>, entry: &str, around: &Surroundings) -> Result<String, ExitError> {
    let (host, port) = host_port(list, entry, around, GOSSIP_PORT, 1)?;
    let unspecified = host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified());
    if host.is_empty() || unspecified {
        return Err(list.wrong_part(entry, "the address of another node: host or host:port"));
    }
    Ok(addr::join_host_port(&host, port))
}

/// Returns an entry of a list without passwords, and without the secrets of a finder.
pub(crate) fn without_secrets(entry: &str) -> String {
    match discovery::is_finder(entry) {
        true => discovery::shown(entry),
        false => without_password(entry).into_owned(),
    }
}
