//! Decides when this node renews its certificate or changes its keys, and when a rotation goes on.
//!
//! Servers take their keys from the log, and agents ask a server when theirs differ from the
//! leader's. Each node names what it has stored in its Hello. So a new leader continues a rotation
//! from the log and its sessions alone.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use cronclave_scheduler::state::key_ring::{KeyRing, KeySet};
use cronclave_scheduler::state::trust::{CERTIFICATE_LIFETIME, renewal_time};

use super::Peers;
use super::message::Hello;
use crate::id::{NodeId, NodeName};
use crate::node::credentials::{CertificateEnd, Credentials, KeyTask, KeyWait};
use crate::node::io::Output;
use crate::node::replica::Replica;
use crate::node::request::{Member, MemberStatus};
use crate::state::State;
use crate::time::{Mono, Now, Wall};

/// How often a server looks at a rotation in progress.
const ROTATION_EVERY: Duration = Duration::from_millis(500);

/// First pause before an agent asks again. It doubles.
const RETRY_MIN: Duration = Duration::from_secs(1);

/// Longest pause while an agent may be unable to work, and while it only should ask.
const RETRY_URGENT_MAX: Duration = Duration::from_secs(30);
const RETRY_MAX: Duration = Duration::from_secs(3_600);

/// How long a rotation waits for a server that has got the old key, and has never connected.
const NEW_SERVER_WITHIN: Duration = Duration::from_secs(30);

/// The reason why an agent asks for a certificate. A new reason ends the pause after a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Need {
    /// The agent has no session to a leader, perhaps because its key was retired.
    Session,
    /// This leader has other keys.
    Keys(NodeId, KeySet),
    /// Its certificate is old or not confirmed, and this leader could record a new one.
    Certificate(NodeId),
}

/// What a node has asked of its driver, and when it looks again.
#[derive(Debug, Default)]
pub(super) struct KeyUpkeep {
    pub(super) next: Option<Mono>,
    /// The wall clock at the last turn.
    wall: Wall,
    /// On a server: the last ring that it has applied.
    ring: Arc<KeyRing>,
    /// On an agent: why it asks, and its next pause.
    need: Option<Need>,
    pause: Duration,
    /// On an agent: the servers with a session, at this version of the sessions.
    servers: Vec<String>,
    version: u64,
}

fn keys_of(hello: &Hello) -> Option<KeySet> {
    hello.credentials?.keys
}

impl Peers {
    /// Handles what the driver has stored.
    pub(in crate::node) fn on_credentials(&mut self, now: Mono, credentials: Credentials) {
        let is_rotating = |keys: Option<KeySet>| keys.is_some_and(|it| it.also.is_some());
        if is_rotating(keys_of(self.me())) && !is_rotating(credentials.keys) {
            self.events.extend(self.links.demote_key_holders(now));
        }
        self.links.update_me(|me| me.credentials = Some(credentials));
    }

    /// Returns whether this node can decrypt the secrets in the orders of a server.
    pub(in crate::node) fn has_key_of(&self, server: NodeId) -> bool {
        let both = keys_of(self.me()).zip(self.hello_of(server).and_then(keys_of));
        both.is_none_or(|(own, theirs)| own.accepts(theirs.in_use) || !self.follows(theirs))
    }

    /// Returns the connected nodes that cannot decrypt the secrets in the orders of this one.
    pub(in crate::node) fn nodes_without_key(&self) -> BTreeSet<NodeId> {
        let Some(own) = keys_of(self.me()) else { return BTreeSet::new() };
        let lacks = |hello: &Hello| keys_of(hello).is_some_and(|it| !it.accepts(own.in_use));
        self.linked().filter(|(_, it)| lacks(&it.hello)).map(|(id, _)| *id).collect()
    }

    /// Returns whether this node changes to a server's keys. One with `encrypt` does so only in a
    /// rotation: otherwise the operator is changing that setting.
    fn follows(&self, keys: KeySet) -> bool {
        keys.also.is_some() || self.me().credentials.is_some_and(|it| it.issued.is_some())
    }

    /// Asks the driver for the work on keys that is due.
    pub(in crate::node) fn run_keys(&mut self, now: Now, replica: &Replica) {
        let Some(own @ Credentials { keys: Some(keys), .. }) = self.me().credentials else {
            return;
        };
        self.keys.wall = now.wall;
        if replica.read(|state| self.follow_ring(now.mono, keys, state)).is_none() {
            self.remember_peer_addrs();
            self.renew_if_needed(now, own);
        }
    }

    fn follow_ring(&mut self, now: Mono, keys: KeySet, state: &State) {
        let ring = state.registry().ring();
        let is_new = !Arc::ptr_eq(ring, &self.keys.ring);
        if !is_new && self.keys.next.is_none_or(|at| now < at) {
            return;
        }
        (self.keys.ring, self.keys.next) = (Arc::clone(ring), None);
        let Some(wanted) = ring.keys_for(keys) else { return };
        if wanted != keys || ring.rotation().is_some() {
            self.keys.next = Some(now + ROTATION_EVERY);
        }
        if is_new || wanted != keys {
            self.output(Output::Keys(KeyTask::Follow(Arc::clone(ring))));
        } else if let Some(step) = ring.next_step()
            && self.leader() == Some(self.id())
            && self.awaited_by_rotation(state).is_empty()
        {
            self.output(Output::Keys(KeyTask::Take(step)));
        }
    }

    /// Returns the nodes for which the next step of a rotation waits: all servers, all connected
    /// agents, and the absent ones that could not catch up later.
    pub(super) fn awaited_by_rotation(&self, state: &State) -> BTreeMap<NodeName, KeyWait> {
        let (ring, certificates) = (state.registry().ring(), state.registry().certificates());
        let mut awaited = BTreeMap::new();
        if ring.rotation().is_none() {
            return awaited;
        }
        for node in state.known_nodes().map(|it| &it.profile) {
            let is_agent = node.tags.get("server").is_none_or(|it| it != "true");
            let is_gone = node.has_left || state.access().expelled.contains_key(&node.name);
            if is_agent
                && !is_gone
                && !certificates.contains_key(&node.name)
                && !self.is_linked(node.id)
            {
                awaited.insert(node.name.clone(), KeyWait::AgentAway);
            }
        }
        let servers =
            certificates.iter().filter(|(name, it)| it.is_server && state.node(name).is_none());
        let new = servers.filter(|(_, it)| self.keys.wall < it.issued + NEW_SERVER_WITHIN);
        awaited.extend(new.map(|(name, _)| (name.clone(), KeyWait::Storing)));
        let connected = self.linked().filter(|(_, it)| {
            it.hello.server
                || !state.access().refuses(&it.hello.name, it.issued.unwrap_or_default())
        });
        for &id in connected.map(|(id, _)| id).chain(self.raft.members.keys()) {
            let wait = match self.hello_of(id).and_then(keys_of) {
                Some(keys) if ring.is_followed_by(keys) => continue,
                _ if id != self.id() && !self.is_linked(id) => KeyWait::ServerAway,
                Some(_) => KeyWait::Storing,
                None => KeyWait::Unable,
            };
            awaited.insert(self.name_of(id), wait);
        }
        awaited
    }

    /// Returns the servers that could not start on an empty disk after a rotation to a random key.
    pub(super) fn servers_with_encrypt(&self) -> Vec<NodeName> {
        let servers = self.raft.members.keys().filter_map(|id| self.hello_of(*id));
        let servers = servers.filter(|it| it.credentials.is_some_and(|it| it.has_encrypt));
        servers.map(|it| it.name.clone()).collect()
    }

    fn remember_peer_addrs(&mut self) {
        if std::mem::replace(&mut self.keys.version, self.links.version()) == self.links.version() {
            return;
        }
        let servers = self.linked().map(|(_, it)| &it.hello).filter(|it| it.server);
        let servers: Vec<String> = servers.map(|it| it.peer_addr.clone()).collect();
        if servers.iter().any(|it| !self.keys.servers.contains(it)) {
            self.output(Output::Keys(KeyTask::Remember(servers.clone())));
        }
        self.keys.servers = servers;
    }

    fn need(&self, now: Now, own: Credentials) -> Option<Need> {
        let Some(leader) = self.leader().filter(|it| self.is_linked(*it)) else {
            return own.issued.map(|_| Need::Session);
        };
        let theirs = self.hello_of(leader).and_then(keys_of);
        if let Some(keys) = theirs.filter(|it| own.keys != Some(*it) && self.follows(*it)) {
            return Some(Need::Keys(leader, keys));
        }
        let is_old = now.wall >= renewal_time(own.issued?, own.expires?);
        (is_old || !own.is_confirmed).then_some(Need::Certificate(leader))
    }

    fn renew_if_needed(&mut self, now: Now, own: Credentials) {
        let need = self.need(now, own);
        if std::mem::replace(&mut self.keys.need, need) != need {
            // Sessions mostly come back by themselves, and a fleet must not ask all at once.
            let wait = match need {
                Some(Need::Session) => RETRY_MIN + self.links.up_to(RETRY_MIN * 2),
                Some(Need::Keys(..) | Need::Certificate(_)) | None => Duration::ZERO,
            };
            (self.keys.next, self.keys.pause) = (Some(now.mono + wait), RETRY_MIN);
        }
        if self.keys.next.is_some_and(|at| now.mono < at) {
            return;
        }
        // The wall clock can jump, so it is compared from time to time.
        let lifetime = own.issued.zip(own.expires).map(|(from, to)| to.saturating_since(from));
        let longest = lifetime.map_or(RETRY_MAX, |it| (it / 20).clamp(RETRY_MIN, RETRY_MAX));
        let pause = match need {
            None => longest,
            Some(Need::Certificate(_)) => self.keys.pause.min(longest),
            Some(Need::Session | Need::Keys(..)) => {
                self.keys.pause.min(longest).min(RETRY_URGENT_MAX)
            }
        };
        (self.keys.next, self.keys.pause) = (Some(now.mono + pause), pause * 2);
        if need.is_some() {
            let leader = self.leader().and_then(|it| self.hello_of(it)).map(|it| &it.peer_addr);
            let mut servers = self.keys.servers.clone();
            servers.sort_by_key(|it| Some(it) != leader);
            self.output(Output::Keys(KeyTask::Renew(servers)));
        }
    }

    /// Returns when the certificate of a member expires, unless it never does or is of no use.
    pub(super) fn certificate_end(&self, member: &Member, state: &State) -> Option<CertificateEnd> {
        if member.status == MemberStatus::Left || state.is_expelled(&member.name) {
            return None;
        }
        if let Some(own) = self.hello_of(member.id).and_then(|it| it.credentials) {
            return Some(CertificateEnd { at: own.expires?, is_automatic: own.issued.is_some() });
        }
        // The member has not connected since this node started, or has an older version.
        keys_of(self.me())?;
        let recorded = state.registry().certificates().get(&member.name).filter(|it| !it.is_server);
        let shown = self.get(member.id).and_then(|it| Some(it.issued? + CERTIFICATE_LIFETIME));
        Some(CertificateEnd { at: recorded.map(|it| it.expires).max(shown)?, is_automatic: true })
    }
}
