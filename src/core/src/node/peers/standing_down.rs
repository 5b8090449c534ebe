//! The servers of a cluster that was given up come back, find its successor, and stand down.
//!
//! Such a server takes no part in Raft any more, knows no leader, and starts nothing. Its data
//! stays as it is, and its agents [move](super::succession). This lasts through restarts, until an
//! operator moves the server to the successor, or recovers a cluster with a new id from it.
//!
//! **Invariants**
//! - The proof is the Hello of a server that names this cluster among its predecessors. It counts
//!   only on a connection that this server has opened: to an address of its `retry-join`, or to one
//!   of its members that answers under its name. So neither a stranger who connects, nor a copy of
//!   this cluster at other addresses, can stop it.
//! - If nodes have certificates, the other side has shown that of a server.
//! - A server passes the proof on, and is believed if it is a voter of the same cluster.
//! - Two clusters that have each restored the other's backup both go on.

use std::net::SocketAddr;

use super::invitation::Successor;
use super::{Peers, PeersEffect};
use crate::id::{ClusterId, NodeId};
use crate::node::io::Event;
use crate::node::request::Division;
use crate::state::level::Level;

impl Peers {
    /// Returns the cluster for which this server has stood down.
    pub(in crate::node) fn successor(&self) -> Option<ClusterId> {
        self.me().successor
    }

    /// Returns the peer addresses of the servers that may prove to be this server's successor.
    pub(super) fn claimants(&self) -> Vec<SocketAddr> {
        let strangers = self.roster.strangers();
        // The first successor may have been given up in turn.
        let is_settled = strangers.iter().any(|it| Some(it.cluster) == self.successor());
        if is_settled || self.me().level < Level::OLD_CLUSTER {
            return Vec::new();
        }
        let claims = strangers.into_iter().filter_map(|it| {
            let port = it.holds.filter(|holds| holds.has_predecessors)?.peer_port?;
            let addr = SocketAddr::new(it.addr.ip(), port);
            (it.is_sought || self.members_at(addr).next().is_some()).then_some(addr)
        });
        claims.collect()
    }

    /// Returns the names of the Raft members that have this peer address.
    fn members_at(&self, addr: SocketAddr) -> impl Iterator<Item = &str> {
        let there = self.raft.members.values().filter(move |it| it.addr.parse() == Ok(addr));
        there.map(|it| it.name.as_str())
    }

    /// Stands down if the claim of a server is a proof.
    pub(super) fn on_claim(&mut self, claim: &Successor) {
        let strangers = self.roster.strangers();
        let is_sought = strangers.iter().any(|it| {
            let port = it.holds.and_then(|holds| holds.peer_port);
            it.is_sought && (it.addr.ip(), port) == (claim.addr.ip(), Some(claim.addr.port()))
        });
        let is_member = self.members_at(claim.addr).any(|name| name == claim.name.as_str());
        // A member that still answers here was copied, and not recovered.
        let is_copy = self.is_linked(claim.id);
        let is_settled = strangers.iter().any(|it| Some(it.cluster) == self.successor());
        if (is_sought || is_member) && !is_copy && !is_settled {
            self.stand_down(claim.cluster);
        }
    }

    /// Stands down if a voter of this cluster has.
    pub(super) fn follow_voter(&mut self, peer: NodeId) {
        let is_voter = self.raft.voters.contains(&peer) && self.is_in_our_cluster(peer);
        let named = self.get(peer).and_then(|it| it.hello.successor);
        if let Some(successor) = named.filter(|_| is_voter && self.successor().is_none()) {
            self.stand_down(successor);
        }
    }

    fn stand_down(&mut self, successor: ClusterId) {
        if self.successor() == Some(successor) || self.me().level < Level::OLD_CLUSTER {
            return;
        }
        self.links.update_me(|me| me.successor = Some(successor));
        self.learn_leader(self.leader_term(), None);
        self.effects.push_back(PeersEffect::Replaced(successor));
        if let Some(advice) = self.advice_of_replaced() {
            self.event(Event::Refused(advice.to_string()));
        }
    }

    /// Returns what has happened and what to do, if this server has stood down.
    pub(super) fn advice_of_replaced(&self) -> Option<Division> {
        let (old, new) = (self.me().cluster?, self.successor()?);
        let what = format!(
            "another cluster, {new}, has replaced this one by a recovery or a restore, so this \
             server starts nothing any more, and keeps its data"
        );
        Some(Division { what, remedy: remedy(old, new) })
    }
}

/// Returns the advice that the servers of both clusters give.
pub(super) fn remedy(old: ClusterId, new: ClusterId) -> String {
    format!(
        "stop each server of cluster {old}, run `cronclave log repair DIR --cluster {new}` with \
         its data-dir, and start it again"
    )
}
