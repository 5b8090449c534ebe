//! Lets a server reach a cluster that its own has replaced, if it has the key of that cluster only
//! as `encrypt-also`: [`ReplacedNodes`].
//!
//! The old servers stand down only for a successor whose gossip they can read, and whose
//! certificate they trust. So a node that gossips with that key, and as a member of a replaced
//! cluster, gets a copy of each answer in that key. While there is such a node, a server that names
//! the key when it connects is shown a certificate from it. Members of this cluster get no such
//! gossip, so the second key alone is still not enough to join.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use cronclave_consensus::membership::gossip::cluster_of;

use super::node_keys::issue_tls;
use super::peer_tls::{Tls, key_in_host};
use super::{Authority, Role, Trust};

/// How long a node is remembered after its last datagram.
const REMEMBERED: Duration = Duration::from_secs(60);

/// Number of nodes that are remembered. The one that has been silent longest makes room.
const NODES_MAX: usize = 1_024;

/// For each gossip address, the time and the key of its last datagram.
type Senders = BTreeMap<SocketAddr, (Instant, Arc<Authority>)>;

/// The nodes of replaced clusters that use the second key. See the [module](self).
#[derive(Debug, Default)]
pub(super) struct ReplacedNodes(Mutex<Senders>);

impl ReplacedNodes {
    fn lock(&self) -> MutexGuard<'_, Senders> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the same value for an IPv4 address and its form on an IPv6 socket.
fn canonical(addr: SocketAddr) -> SocketAddr {
    SocketAddr::new(addr.ip().to_canonical(), addr.port())
}

impl Trust {
    /// Notes the sender of a datagram, given as it has arrived and decrypted, if that is a node of
    /// a replaced cluster with the second key.
    pub(crate) fn note_replaced_node(&self, from: SocketAddr, sealed: &[u8], plain: &[u8]) {
        let server = self.local.as_ref().filter(|it| it.role == Role::Server);
        let Some(server) = server.filter(|it| !it.others.is_empty()) else { return };
        let is_replaced =
            cluster_of(plain).is_some_and(|it| self.access().predecessors.contains(it));
        let mut keys = server.others.iter().filter(|_| is_replaced);
        let key = keys.find(|it| it.seal().open(sealed).is_some());
        let (mut nodes, from) = (self.replaced_nodes.lock(), canonical(from));
        nodes.remove(&from);
        let Some(key) = key else { return };
        if nodes.len() >= NODES_MAX
            && let Some(oldest) = nodes.iter().min_by_key(|(_, (at, _))| *at).map(|it| *it.0)
        {
            nodes.remove(&oldest);
        }
        nodes.insert(from, (Instant::now(), Arc::clone(key)));
    }

    /// Returns a datagram encrypted with the second key, if its receiver is such a node.
    pub(crate) fn seal_for_replaced_node(&self, to: SocketAddr, bytes: &[u8]) -> Option<Bytes> {
        let (at, key) = self.replaced_nodes.lock().get(&canonical(to)).cloned()?;
        (at.elapsed() < REMEMBERED).then(|| key.seal().close(bytes))
    }

    /// Returns TLS settings with a certificate from the key in `host`, if such a node uses it.
    pub(super) fn tls_for_replaced_server(&self, host: Option<&str>) -> Option<Tls> {
        let (asked, keys) = (key_in_host(host?)?, self.keys());
        let is_it = |(at, key): &&(Instant, Arc<Authority>)| {
            key.id() == asked && at.elapsed() < REMEMBERED && keys.accepts(asked)
        };
        let (_, signer) = self.replaced_nodes.lock().values().find(is_it).cloned()?;
        let local = self.local.as_ref()?;
        issue_tls(&signer, &keys.accepted, (&local.name, local.role)).ok()
    }
}
