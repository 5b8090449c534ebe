//! The names that nodes of teams can have, and which agents can take any name: [`NodeNames`].
//!
//! A team owns the node names that match its patterns or begin with its prefixes. So any server can
//! decide whether a node gets a name, and a node cannot take that of another one which is down.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use cronclave_core::consensus::Peer;
use cronclave_core::id::{NodeId, NodeName};
use cronclave_core::jobs::teams::{Audience, Teams};
use cronclave_core::node::io::Identity;

/// The most agents with the key of the cluster that are remembered.
const HOLDERS_MAX: usize = 256;

/// What a server knows of the names of other nodes.
#[derive(Debug, Default)]
pub(super) struct NodeNames {
    servers: Mutex<Arc<BTreeMap<NodeId, Peer>>>,
    key_holders: Mutex<BTreeSet<NodeName>>,
    has_token_agents: AtomicBool,
}

impl NodeNames {
    pub(super) fn learn_servers(&self, servers: &Arc<BTreeMap<NodeId, Peer>>) {
        *lock(&self.servers) = Arc::clone(servers);
    }

    /// Records with what kind of certificate a node has connected.
    pub(super) fn note(&self, identity: &Identity) {
        let mut holders = lock(&self.key_holders);
        if identity.is_server || identity.issued.is_some() {
            holders.remove(&identity.name);
            self.has_token_agents.fetch_or(!identity.is_server, Ordering::Relaxed);
        } else if holders.insert(identity.name.clone()) && holders.len() > HOLDERS_MAX {
            holders.clear();
            holders.insert(identity.name.clone());
        }
    }

    /// Records that the key which agents have held is retired.
    pub(super) fn forget_key_holders(&self) {
        lock(&self.key_holders).clear();
    }

    pub(super) fn key_holders(&self) -> Vec<NodeName> {
        lock(&self.key_holders).iter().cloned().collect()
    }

    pub(super) fn has_token_agents(&self) -> bool {
        self.has_token_agents.load(Ordering::Relaxed)
    }

    /// Checks whether a node of `team` can get a certificate for `name`. The reason is the same for
    /// all names that are not the team's, so it shows nothing of other teams.
    pub(super) fn check_new(
        &self,
        teams: &Teams,
        team: &str,
        name: &NodeName,
    ) -> Result<(), String> {
        let Some(known) = teams.get(team) else {
            return Err(format!("there is no team {team}: create it with cronclave team set"));
        };
        if owner(teams, name).as_deref() == Some(team) && !self.is_server(name) {
            return Ok(());
        }
        Err(format!(
            "a node of the team {team} cannot be called {name}: set a node-name that begins with \
             {}, and that no server has",
            known.prefixes.join(" or ")
        ))
    }

    /// Checks whether the name in a certificate has become that of a server or of another team.
    pub(super) fn check(&self, teams: &Teams, identity: &Identity) -> Result<(), String> {
        let Identity { name, team: Some(team), .. } = identity else { return Ok(()) };
        if self.is_server(name) || owner(teams, name).is_some_and(|owner| owner != *team) {
            return Err(format!("its certificate is for the team {team}, but {name} is not"));
        }
        Ok(())
    }

    /// Returns whether a server of the cluster accepts peers at this address.
    pub(super) fn is_server_addr(&self, addr: &str) -> bool {
        lock(&self.servers).values().any(|server| server.addr == addr)
    }

    /// Returns the peer addresses of the servers of the cluster.
    pub(super) fn server_addrs(&self) -> Vec<String> {
        lock(&self.servers).values().map(|server| server.addr.clone()).collect()
    }

    fn is_server(&self, name: &NodeName) -> bool {
        lock(&self.servers).values().any(|server| server.name == name.as_str())
    }
}

/// Returns the team that owns a node name. Patterns come before prefixes.
fn owner(teams: &Teams, name: &NodeName) -> Option<String> {
    let by_pattern = Audience::new(teams, name, None, true);
    by_pattern.team().or_else(|| teams.owner_of(name.as_str())).map(str::to_owned)
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
