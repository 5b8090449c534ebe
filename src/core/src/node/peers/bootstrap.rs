//! The founding of a cluster: passes the servers with a session to the
//! [`formation`], and carries out what this returns.

use super::links::Peer;
use super::message::{Hello, Message};
use super::{Peers, PeersEffect};
use crate::id::{ClusterId, NodeId};
use crate::membership::formation::{self, Candidate, Formation, FormationEffect, Pledge, Start};
use crate::node::config::NodeConfig;
use crate::time::Mono;

/// The part of a server in the founding of its cluster. An agent has none.
#[derive(Debug)]
pub(super) struct Bootstrap {
    formation: Option<Formation>,
    /// The version of the links that the formation has seen last.
    seen: Option<u64>,
}

impl Bootstrap {
    pub(super) fn new(
        config: &NodeConfig,
        me: &Hello,
        pledge: Option<&Pledge>,
        seed: u64,
        now: Mono,
    ) -> Self {
        let start = if config.join.is_empty() { Start::Alone } else { Start::Joining };
        let formation = config
            .is_server()
            .then(|| Formation::new(candidate(me), start, pledge.cloned(), seed, now));
        let mut bootstrap = Self { formation, seen: None };
        if let Some(cluster) = me.cluster {
            bootstrap.on_bootstrapped(cluster);
        }
        bootstrap
    }

    /// Records that this server belongs to `cluster`.
    pub(super) fn on_bootstrapped(&mut self, cluster: ClusterId) {
        if let Some(formation) = &mut self.formation {
            formation.founded(cluster);
        }
    }

    /// Takes no further part: a server that has left would be a voter that never answers.
    pub(super) fn on_left(&mut self) {
        self.formation.take_if(|it| !it.is_over());
    }

    /// Continues, because the pledge is durable.
    pub(super) fn on_pledged(&mut self, now: Mono) {
        if let Some(formation) = &mut self.formation {
            formation.on_persisted(now);
        }
    }

    pub(super) fn on_message(&mut self, now: Mono, from: NodeId, message: formation::Message) {
        if let Some(formation) = &mut self.formation {
            formation.on_message(now, from, message);
        }
    }

    pub(super) fn poll_timeout(&self) -> Option<Mono> {
        self.formation.as_ref().and_then(Formation::poll_timeout)
    }

    /// Returns what is missing before the cluster can be founded; `None` if nothing is.
    pub(super) fn waiting_for(&self) -> Option<String> {
        self.formation.as_ref().and_then(Formation::waiting_for)
    }
}

impl Peers {
    /// Does the work for the founding that is due. Returns whether there was any.
    pub(super) fn run_bootstrap(&mut self) -> bool {
        let Some(formation) = &mut self.bootstrap.formation else { return false };
        let version = self.links.version();
        if self.bootstrap.seen != Some(version) || !formation.is_over() {
            self.bootstrap.seen = Some(version);
            let is_server = |peer: &Peer| peer.session.is_some() && peer.hello.server;
            let servers = self.links.peers().filter(|(_, peer)| is_server(peer));
            let servers: Vec<Candidate> = servers.map(|(_, peer)| candidate(&peer.hello)).collect();
            formation.update(self.now, &servers);
            formation.on_timeout(self.now);
        }
        let mut acted = false;
        while let Some(effect) = formation.poll_effect() {
            acted = true;
            match effect {
                FormationEffect::Send { to, message } => {
                    self.links.send(to, Message::Formation(message));
                }
                FormationEffect::Persist { pledge } => {
                    self.effects.push_back(PeersEffect::Pledge(pledge));
                }
                FormationEffect::Initialize { proposal } => {
                    self.effects.push_back(PeersEffect::Found(proposal));
                }
                FormationEffect::Waiting(missing) => {
                    tracing::debug!(missing, "waiting to found a cluster")
                }
            }
        }
        acted
    }
}

/// Returns a server in the form that the founding of a cluster needs.
fn candidate(hello: &Hello) -> Candidate {
    Candidate {
        id: hello.id,
        name: hello.name.clone(),
        addr: hello.peer_addr.clone(),
        expect: hello.expect,
        cluster: hello.cluster,
        virgin: hello.virgin,
    }
}
