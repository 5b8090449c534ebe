//! The sessions to other nodes: which nodes this one connects to, whose messages it accepts, and
//! which messages wait to be sent.
//!
//! Of two servers the one with the lower id connects to the other; an agent connects to servers.
//! Each side begins a session with a [`Hello`], and its other messages are accepted only after
//! that. Attempts to connect are repeated for ever, with growing pauses.
//!
//! **Invariants**
//! - A node is refused if it belongs to another cluster, if a live node has its name, or if its
//!   boot was seen before. A node is not live if a new one answers at its address.
//! - A node is informed that its disk was reset to an earlier state only by a server of its own
//!   cluster that has seen, at the same address, a later boot of it, or an earlier boot in which it
//!   held more. A live copy at another address is only refused.
//! - There is at most one session to a node; of two, the newer stays.
//! - If this node is the side that connects, it connects again when the session ends, whichever
//!   side began that session.
//! - Messages leave at the end of a turn, as far as the [`Outgoing`] of their session allows.

mod namesakes;
mod objections;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use self::namesakes::Namesake;
use self::objections::{Objection, impostor};
use super::invitation::{ForeignAgent, Invitation, Successor};
use super::message::{Envelope, Hello, Message};
use super::outgoing::{Frame, Outgoing};
use super::pace::Pace;
use crate::codec::frame::Lane;
use crate::codec::{decode, encode};
use crate::consensus::{DurablePosition, PeerLogState};
use crate::id::{Boot, ClusterId, NodeId, NodeName, SessionId};
use crate::jobs::access::Access;
use crate::node::io::{DialId, Identity, Output};
use crate::node::replica::Known;
use crate::node::storage::{Met, remember};
use crate::state::level::Level;
use crate::time::{Mono, Now, Wall};

/// A session is closed if the other side has not sent its Hello after this time.
const HELLO_TIMEOUT: Duration = Duration::from_secs(5);

/// First and longest pause before an attempt to connect is repeated. The pause doubles in between.
const BACKOFF_MIN: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(1);

/// Stands for whichever server answers an agent that dials out.
pub(super) const ENTRY: NodeId = NodeId(0);

/// Such an agent waits for a random time of up to a second before it connects again. That limit
/// doubles with each failure, up to this one. So a fleet does not come back all at once.
const ENTRY_PAUSE_MAX: Duration = Duration::from_secs(5);

/// Longest pause after a refusal. Most reasons last, but a node that rejoins is also refused while
/// the other side still has the dead session of its predecessor. So the first pauses are short.
const BACKOFF_REFUSED: Duration = Duration::from_secs(5);

/// Time until a refused session is closed, so that the refusal can be delivered.
const REFUSAL_LINGER: Duration = Duration::from_secs(1);

/// Maximum number of nodes to remember. The oldest of those without a session are forgotten first.
const PEERS_MAX: usize = 20_000;

/// The refusal that an agent gets if its certificate was revoked.
const EXPELLED: &str = "its certificate was revoked: to let it join again, delete trust in its \
                        data-dir, and start it with a new join token";

/// An event on the sessions.
#[derive(Debug)]
pub(super) enum LinkEvent {
    /// A session to this node is open.
    Up(NodeId),
    /// The session to this node has ended.
    Down(NodeId),
    /// This node sent a new Hello.
    Changed(NodeId),
    /// This node sent a message.
    Received { from: NodeId, wall: Wall, message: Message },
    /// A node was refused, or refused this node.
    Refused(String),
    /// A new boot of this server was seen.
    Met(NodeId, Met),
    /// A server of this cluster reports that this node held more in an earlier boot, or that it has
    /// seen a later boot: its disk was reset to an earlier state.
    SetBack { by: NodeName, cluster: ClusterId, seen: Boot },
    /// This server has refused an agent only because of its cluster.
    Foreign(ForeignAgent),
    /// A server of another cluster has invited this agent.
    Invited(Box<Invitation>),
    /// A server of another cluster says that it has replaced this one.
    Claim(Successor),
    /// A frame or a message was invalid.
    Garbled { peer: Option<NodeId>, reason: String },
}

/// The other side of a new session.
#[derive(Clone, Debug)]
pub(in crate::node) struct Remote {
    /// Its address.
    pub(in crate::node) addr: SocketAddr,
    /// The identity that its certificate proves; `None` if the cluster uses no certificates.
    pub(in crate::node) identity: Option<Identity>,
}

/// A node that has sent its Hello.
#[derive(Clone, Debug)]
pub(in crate::node) struct Peer {
    pub(in crate::node) hello: Hello,
    pub(in crate::node) session: Option<SessionId>,
    pub(in crate::node) seen: Mono,
    /// When its last frame arrived.
    pub(in crate::node) heard: Mono,
    /// When the certificate of its last session was issued, if it can be revoked.
    pub(super) issued: Option<Wall>,
    /// The team that this certificate names.
    pub(in crate::node) team: Option<String>,
}

#[derive(Debug)]
struct Session {
    remote: Remote,
    dialed: Option<NodeId>,
    peer: Option<NodeId>,
    /// When the session is closed: if the other side has sent no Hello until then, or after a
    /// refusal.
    deadline: Option<Mono>,
    refused: bool,
    outgoing: Box<Outgoing>,
}

#[derive(Debug)]
struct Dial {
    addr: String,
    state: DialState,
    failures: u32,
    /// The sessions in a row that have ended with a refusal.
    refusals: u32,
    /// Whether the address has changed since the last attempt began.
    has_moved: bool,
}

#[derive(Debug, PartialEq, Eq)]
enum DialState {
    Waiting(Mono),
    Dialing(DialId),
    Connected(SessionId),
}

/// All sessions of a node. See the [module](self).
#[derive(Debug)]
pub(super) struct Links {
    me: Hello,
    /// The cluster's level, and the program version that raised it.
    level: (Level, String),
    /// The access rules, which contain the revoked certificates.
    pub(super) access: Arc<Access>,
    rng: StdRng,
    sessions: BTreeMap<SessionId, Session>,
    peers: BTreeMap<NodeId, Peer>,
    /// The servers of this cluster that this node has ever seen, also before its last start.
    met: BTreeMap<NodeId, Met>,
    namesakes: Vec<Namesake>,
    dials: BTreeMap<NodeId, Dial>,
    dial_next: u64,
    /// The sessions that may have something to send.
    active: BTreeSet<SessionId>,
    version: u64,
    outputs: Vec<Output>,
    pub(super) pace: Pace,
}

impl Links {
    pub(super) fn new(me: Hello, met: BTreeMap<NodeId, Met>, seed: u64) -> Self {
        Self {
            me,
            level: (Level::FIRST, String::new()),
            access: Arc::default(),
            rng: StdRng::seed_from_u64(seed),
            sessions: BTreeMap::new(),
            peers: BTreeMap::new(),
            met,
            namesakes: Vec::new(),
            dials: BTreeMap::new(),
            dial_next: 0,
            active: BTreeSet::new(),
            version: 0,
            outputs: Vec::new(),
            pace: Pace::default(),
        }
    }

    pub(super) fn me(&self) -> &Hello {
        &self.me
    }

    /// Returns the cluster's level. A server that does not support it is refused.
    pub(super) fn level(&self) -> Level {
        self.level.0
    }

    pub(super) fn set_level(&mut self, level: Level, by: &str) {
        self.level = (level, by.to_owned());
    }

    /// Ends the sessions of agents whose certificates are revoked by the new access rules.
    pub(super) fn expel(&mut self, now: Mono, access: Arc<Access>) -> Vec<LinkEvent> {
        let before = std::mem::replace(&mut self.access, access);
        // Most changes concern tokens only, and there may be thousands of sessions.
        if before.expelled.ptr_eq(&self.access.expelled) {
            return Vec::new();
        }
        self.close_expelled(now)
    }

    /// Lets expulsions apply to the agents that have connected with `encrypt`, which is retired.
    pub(super) fn demote_key_holders(&mut self, now: Mono) -> Vec<LinkEvent> {
        let identities = self.sessions.values_mut().filter_map(|it| it.remote.identity.as_mut());
        identities.filter(|it| !it.is_server).for_each(|it| _ = it.issued.get_or_insert_default());
        self.close_expelled(now)
    }

    fn close_expelled(&mut self, now: Mono) -> Vec<LinkEvent> {
        let sessions = self.sessions.iter();
        let is_refused =
            |entry: &Session| entry.remote.identity.as_ref().is_some_and(|it| self.expelled(it));
        let refused = sessions.filter(|(_, entry)| is_refused(entry)).map(|(&id, _)| id);
        let refused: Vec<SessionId> = refused.collect();
        refused.into_iter().flat_map(|session| self.close(now, session)).collect()
    }

    /// Returns whether the certificate with which a node was last connected is revoked.
    pub(super) fn is_revoked(&self, peer: &Peer) -> bool {
        peer.issued.is_some_and(|issued| self.access.refuses(&peer.hello.name, issued))
    }

    fn expelled(&self, identity: &Identity) -> bool {
        identity.issued.is_some_and(|issued| self.access.refuses(&identity.name, issued))
    }

    /// Changes the Hello of this node, and sends it to all nodes if it is different.
    pub(super) fn update_me(&mut self, change: impl FnOnce(&mut Hello)) {
        let before = self.me.clone();
        change(&mut self.me);
        if self.me != before {
            self.version += 1;
            let open: Vec<SessionId> = self.sessions.keys().copied().collect();
            for session in open {
                self.say(session, Message::Hello(Box::new(self.me.clone())));
            }
        }
    }

    /// Sends the state of this server's Raft log to the other servers, if it has changed.
    pub(super) fn send_log_state(&mut self, log_state: PeerLogState) {
        if self.me.standing == log_state {
            return;
        }
        self.me.standing = log_state.clone();
        self.say_to_servers(&Message::Standing(log_state));
    }

    /// Sends to the other servers how far this server's vote and log are synced.
    pub(super) fn send_durable_position(&mut self, position: DurablePosition) {
        self.me.footing = position;
        self.say_to_servers(&Message::Footing(position));
    }

    /// Returns whether the other side is a server, or has not sent its Hello yet.
    fn may_be_server(&self, session: SessionId) -> bool {
        let peer = self.sessions.get(&session).and_then(|entry| self.peers.get(&entry.peer?));
        peer.is_none_or(|peer| peer.hello.server)
    }

    fn say_to_servers(&mut self, message: &Message) {
        let open = self.sessions.keys().copied();
        let open: Vec<SessionId> = open.filter(|session| self.may_be_server(*session)).collect();
        for session in open {
            self.say(session, message.clone());
        }
    }

    /// Records how far the vote and the log of a peer are synced.
    pub(super) fn note_durable_position(&mut self, id: NodeId, position: DurablePosition) {
        if let Some(peer) = self.peers.get_mut(&id) {
            peer.hello.footing = position;
        }
    }

    /// Records the state of a peer's Raft log.
    pub(super) fn note_log_state(&mut self, id: NodeId, log_state: PeerLogState) {
        if let Some(peer) = self.peers.get_mut(&id) {
            peer.hello.standing = log_state;
        }
    }

    /// A number that grows with every change of the sessions, and of this node's or a peer's Hello,
    /// except for its Raft fields.
    pub(super) fn version(&self) -> u64 {
        self.version
    }

    pub(super) fn peers(&self) -> impl Iterator<Item = (&NodeId, &Peer)> {
        self.peers.iter()
    }

    pub(super) fn peer(&self, id: NodeId) -> Option<&Peer> {
        self.peers.get(&id)
    }

    pub(super) fn session_of(&self, id: NodeId) -> Option<SessionId> {
        self.peers.get(&id)?.session
    }

    /// Sets the nodes to which this node has to connect, with their addresses. It stops connecting
    /// to all others.
    pub(super) fn want(&mut self, now: Mono, targets: BTreeMap<NodeId, String>) {
        self.dials.retain(|id, dial| {
            targets.contains_key(id) || matches!(dial.state, DialState::Connected(_))
        });
        for (id, addr) in targets {
            let connected = self.session_of(id);
            let is_back = id == ENTRY && self.dial_next > 0 && !self.dials.contains_key(&id);
            let at = if is_back { now + self.entry_pause(0) } else { now };
            let fresh = || Dial {
                addr: addr.clone(),
                state: connected.map_or(DialState::Waiting(at), DialState::Connected),
                failures: 0,
                refusals: 0,
                has_moved: false,
            };
            let dial = self.dials.entry(id).or_insert_with(fresh);
            if dial.addr != addr {
                (dial.addr, dial.failures, dial.has_moved) = (addr, 0, true);
            }
            // Another node has answered at the old address, and that session may never end.
            if let (true, DialState::Connected(session)) = (dial.has_moved, &dial.state)
                && self.sessions.get(session).and_then(|it| it.peer).is_some_and(|it| it != id)
            {
                dial.state = DialState::Waiting(now);
            }
        }
    }

    pub(super) fn on_connected(
        &mut self,
        now: Mono,
        session: SessionId,
        dial: Option<DialId>,
        remote: Remote,
    ) {
        let dialing = |state: &DialState| dial.is_some_and(|id| *state == DialState::Dialing(id));
        let found = self.dials.iter_mut().find(|(_, entry)| dialing(&entry.state));
        let dialed = found.map(|(id, entry)| {
            entry.state = DialState::Connected(session);
            *id
        });
        if dial.is_some() && dialed.is_none() {
            self.outputs.push(Output::Close { session });
            return;
        }
        let deadline = Some(now + HELLO_TIMEOUT);
        let outgoing = Box::default();
        let entry = Session { remote, dialed, peer: None, deadline, refused: false, outgoing };
        self.sessions.insert(session, entry);
        self.say(session, Message::Hello(Box::new(self.me.clone())));
    }

    pub(super) fn on_connect_failed(&mut self, now: Mono, dial: DialId) {
        let failed = self.dials.iter().find(|(_, d)| d.state == DialState::Dialing(dial));
        if let Some((&id, _)) = failed {
            self.back_off(now, id, BACKOFF_MIN);
        }
    }

    fn entry_pause(&mut self, failures: u32) -> Duration {
        self.up_to(Duration::from_secs(1 << failures.min(8)).min(ENTRY_PAUSE_MAX))
    }

    /// Returns a random time of at most `most`.
    pub(super) fn up_to(&mut self, most: Duration) -> Duration {
        most * self.rng.random_range(0..=1_000) / 1_000
    }

    fn back_off(&mut self, now: Mono, id: NodeId, least: Duration) {
        let failures = self.dials.get(&id).filter(|_| id == ENTRY).map(|dial| dial.failures);
        let spread = failures.map(|failures| self.entry_pause(failures));
        let Some(dial) = self.dials.get_mut(&id) else { return };
        let doubled = BACKOFF_MIN.saturating_mul(1 << dial.failures.min(8));
        let pause = doubled.min(BACKOFF_MAX).max(least);
        let jitter = self.rng.random_range(80..=120);
        dial.failures = dial.failures.saturating_add(1);
        dial.state =
            DialState::Waiting(now + spread.map_or(pause * jitter / 100, |it| it.max(least)));
    }

    /// Handles the end of a session, whichever side ended it.
    pub(super) fn on_disconnected(&mut self, now: Mono, session: SessionId) -> Vec<LinkEvent> {
        let Some(ended) = self.sessions.remove(&session) else { return Vec::new() };
        self.version += 1;
        self.pace.forget(session);
        let dialed =
            self.dials.iter().filter(|(_, dial)| dial.state == DialState::Connected(session));
        let dialed: Vec<NodeId> = dialed.map(|(&id, _)| id).collect();
        for id in dialed {
            let was_refused = ended.refused && ended.dialed == Some(id);
            let Some(dial) = self.dials.get_mut(&id) else { continue };
            dial.refusals = if was_refused { dial.refusals.saturating_add(1) } else { 0 };
            let least = BACKOFF_MIN * 4_u32.pow(dial.refusals.min(4));
            self.back_off(now, id, least.min(BACKOFF_REFUSED));
        }
        let Some(id) = ended.peer else { return Vec::new() };
        let Some(peer) = self.peers.get_mut(&id) else { return Vec::new() };
        if peer.session != Some(session) {
            return Vec::new();
        }
        peer.session = None;
        peer.seen = now;
        vec![LinkEvent::Down(id)]
    }

    /// Handles a frame. `known` returns what is known about a node from other sources.
    pub(super) fn on_frame(
        &mut self,
        now: Mono,
        session: SessionId,
        payload: &[u8],
        known: impl Fn(NodeId) -> Known,
    ) -> Vec<LinkEvent> {
        let mut events = Vec::from_iter(self.invitation_in(session, payload));
        let peer = match self.sessions.get(&session) {
            None => return events,
            Some(entry) if entry.refused => return events,
            Some(entry) => entry.peer,
        };
        let envelope = match decode::<Envelope>("envelope", payload) {
            Ok(envelope) => envelope,
            Err(error) => {
                events.push(LinkEvent::Garbled { peer, reason: error.to_string() });
                events.extend(self.close(now, session));
                return events;
            }
        };
        if let Some(peer) = peer.and_then(|id| self.peers.get_mut(&id)) {
            peer.heard = now;
        }
        if let (Some(flow), Some(entry)) = (envelope.flow, self.sessions.get_mut(&session)) {
            entry.outgoing.on_flow(now, flow);
            self.active.insert(session);
        }
        for message in envelope.messages {
            let peer = self.sessions.get(&session).and_then(|entry| entry.peer);
            match (message, peer) {
                (Message::Hello(hello), _) => {
                    self.on_hello(now, session, *hello, &known, &mut events);
                    if self.sessions.get(&session).is_none_or(|entry| entry.refused) {
                        return events;
                    }
                }
                (Message::Refused(reason), _) => {
                    let remote = self.sessions.get(&session).map(|entry| entry.remote.addr);
                    let who = remote.map(|addr| addr.to_string()).unwrap_or_default();
                    events.push(LinkEvent::Refused(format!("{who} rejected this node: {reason}")));
                    self.mark_refused(now, session);
                    return events;
                }
                (Message::SetBack { boot, seen }, from) => {
                    events.extend(self.on_set_back(from, boot, seen, seen >= boot));
                    self.mark_refused(now, session);
                    return events;
                }
                (Message::Outlived { boot, seen, promise }, from) => {
                    let holds_less = seen < boot && self.me.footing.breaks(&promise);
                    events.extend(self.on_set_back(from, boot, seen, holds_less));
                    self.mark_refused(now, session);
                    return events;
                }
                (message, Some(from)) => {
                    events.push(LinkEvent::Received { from, wall: envelope.wall, message });
                }
                (_, None) => {
                    let reason = "sent a message before its greeting".to_owned();
                    events.push(LinkEvent::Garbled { peer: None, reason });
                    events.extend(self.close(now, session));
                    return events;
                }
            }
        }
        let has_greeted = self.sessions.get(&session).is_some_and(|entry| entry.peer.is_some());
        if has_greeted && self.may_be_server(session) {
            self.pace.on_frame(now, session, envelope.stamp);
        }
        events
    }

    /// Returns the invitation in a frame of a proven server. It is the one message that counts
    /// after a refusal.
    fn invitation_in(&self, session: SessionId, payload: &[u8]) -> Option<LinkEvent> {
        let entry = self.sessions.get(&session)?;
        if self.me.server || entry.peer.is_some() || !entry.remote.identity.as_ref()?.is_server {
            return None;
        }
        decode::<Envelope>("envelope", payload).ok()?.messages.into_iter().find_map(|message| {
            let Message::Invite(invitation) = message else { return None };
            Some(LinkEvent::Invited(invitation))
        })
    }

    fn on_hello(
        &mut self,
        now: Mono,
        session: SessionId,
        hello: Hello,
        known: &impl Fn(NodeId) -> Known,
        events: &mut Vec<LinkEvent>,
    ) {
        if hello.id == self.me.id && hello.nonce == self.me.nonce {
            events.extend(self.close(now, session));
            return;
        }
        let identity = self.sessions.get(&session).and_then(|entry| entry.remote.identity.as_ref());
        let (issued, team) = identity.map(|it| (it.issued, it.team.clone())).unwrap_or_default();
        let objection = identity.and_then(|identity| match self.expelled(identity) {
            true => Some(Objection::Refused(EXPELLED.to_owned())),
            false => impostor(identity, &hello),
        });
        let is_proven_agent = identity.is_some() && objection.is_none() && !hello.server;
        if let (true, Some(mine), Some(cluster)) = (is_proven_agent, self.me.cluster, hello.cluster)
            && mine != cluster
        {
            let (id, name, level) = (hello.id, hello.name.clone(), hello.level);
            events.push(LinkEvent::Foreign(ForeignAgent { session, id, name, cluster, level }));
        }
        if objection.is_none() {
            events.extend(self.claim_in(session, &hello).map(LinkEvent::Claim));
            if let Some(dead) = self.session_of_predecessor(session, &hello) {
                events.extend(self.close(now, dead));
            }
        }
        let objection = objection.or_else(|| self.objection(&hello, known(hello.id)));
        self.note_older_copy(&hello, objection.as_ref());
        if let Some(objection) = objection {
            events.push(self.reject(now, session, &hello, objection));
            return;
        }
        events.extend(self.meet(&hello));
        let id = hello.id;
        let known = self.peers.get(&id).and_then(|peer| peer.session);
        if let Some(old) = known.filter(|&old| old != session) {
            // Former ids of a node share its address. If their dials began again, they would
            // replace each other's sessions for as long as gossip remembers these ids.
            for dial in self.dials.values_mut().filter(|it| it.state == DialState::Connected(old)) {
                dial.state = DialState::Connected(session);
            }
            events.extend(self.close(now, old));
        }
        if let Some(entry) = self.sessions.get_mut(&session) {
            entry.peer = Some(id);
            entry.deadline = None;
        }
        if let Some(dial) = self.dials.get_mut(&id) {
            dial.state = DialState::Connected(session);
            dial.failures = 0;
        }
        if let Some(dial) = self.dials.get_mut(&ENTRY) {
            dial.failures = 0;
        }
        let up = known != Some(session);
        self.peers.insert(
            id,
            Peer { hello, session: Some(session), seen: now, heard: now, issued, team },
        );
        self.version += 1;
        self.forget_oldest();
        events.push(if up { LinkEvent::Up(id) } else { LinkEvent::Changed(id) });
    }

    fn reject(
        &mut self,
        now: Mono,
        session: SessionId,
        hello: &Hello,
        why: Objection,
    ) -> LinkEvent {
        if let Objection::NameTaken { holder, .. } = &why {
            self.note_namesake(now, session, hello, *holder);
        }
        let (reason, message) = why.into_refusal(hello.boot);
        self.say(session, message);
        self.mark_refused(now, session);
        LinkEvent::Refused(format!("rejected {} at {}: {reason}", hello.name, hello.peer_addr))
    }

    /// Returns the claim of a server to have replaced this cluster, if this server has connected.
    fn claim_in(&self, session: SessionId, hello: &Hello) -> Option<Successor> {
        let addr = self.sessions.get(&session).filter(|it| it.dialed.is_some())?.remote.addr;
        let (mine, cluster) = (self.me.cluster?, hello.cluster?);
        let is_claim = self.me.server && hello.server && hello.predecessors.contains(&mine);
        (is_claim && cluster != mine && !self.me.predecessors.contains(&cluster))
            .then(|| Successor { addr, id: hello.id, name: hello.name.clone(), cluster })
    }

    /// Records the boot of a server of this cluster.
    fn meet(&mut self, hello: &Hello) -> Option<LinkEvent> {
        let is_ours = self.me.cluster.is_some() && hello.cluster == self.me.cluster;
        if !is_ours || !hello.server || !self.me.server {
            return None;
        }
        let met = Met { boot: hello.boot, nonce: hello.nonce, addr: hello.peer_addr.clone() };
        if self.met.get(&hello.id) == Some(&met) {
            return None;
        }
        remember(&mut self.met, hello.id, met.clone());
        Some(LinkEvent::Met(hello.id, met))
    }

    /// Handles the report of a peer that this node's disk was reset to an earlier state. The report
    /// is believed if the peer is a server of this node's cluster, names the present boot, and
    /// `is_so`: this node sees no contradiction. A node that knows of no cluster yet was reset to a
    /// state before it joined one.
    fn on_set_back(
        &self,
        from: Option<NodeId>,
        boot: Boot,
        seen: Boot,
        is_so: bool,
    ) -> Vec<LinkEvent> {
        let Some(peer) = from.and_then(|id| self.peers.get(&id)) else { return Vec::new() };
        let by = peer.hello.name.clone();
        let reason = format!(
            "{by} has seen this node in boot {seen}, with more data than it has now in boot {boot}"
        );
        let mut events = vec![LinkEvent::Refused(reason)];
        let mine = self.me.cluster;
        let cluster = peer.hello.cluster.filter(|theirs| mine.is_none_or(|mine| mine == *theirs));
        if let Some(cluster) = cluster
            && peer.hello.server
            && boot == self.me.boot
            && is_so
        {
            events.push(LinkEvent::SetBack { by, cluster, seen });
        }
        events
    }

    fn mark_refused(&mut self, now: Mono, session: SessionId) {
        if let Some(entry) = self.sessions.get_mut(&session) {
            entry.refused = true;
            entry.deadline = Some(now + REFUSAL_LINGER);
        }
    }

    fn close(&mut self, now: Mono, session: SessionId) -> Vec<LinkEvent> {
        self.outputs.push(Output::Close { session });
        self.on_disconnected(now, session)
    }

    /// Ends all sessions.
    pub(super) fn close_all(&mut self, now: Mono) -> Vec<LinkEvent> {
        let open: Vec<SessionId> = self.sessions.keys().copied().collect();
        open.into_iter().flat_map(|session| self.close(now, session)).collect()
    }

    fn forget_oldest(&mut self) {
        while self.peers.len() > PEERS_MAX {
            let idle = self.peers.iter().filter(|(_, peer)| peer.session.is_none());
            let Some((&id, _)) = idle.min_by_key(|(_, peer)| peer.seen) else { return };
            self.peers.remove(&id);
        }
    }

    /// Queues a message for `peer`. False if there is no session to it.
    pub(super) fn send(&mut self, peer: NodeId, message: Message) -> bool {
        let Some(session) = self.session_of(peer) else { return false };
        self.say(session, message);
        true
    }

    /// Queues a message for all peers with a session.
    pub(super) fn send_all(&mut self, message: &Message) {
        let open: Vec<SessionId> = self.peers.values().filter_map(|peer| peer.session).collect();
        for session in open {
            self.say(session, message.clone());
        }
    }

    /// Queues a message for a session, even a refused one.
    pub(super) fn say(&mut self, session: SessionId, message: Message) {
        if let Some(entry) = self.sessions.get_mut(&session) {
            entry.outgoing.push(message);
            self.active.insert(session);
        }
    }

    /// Returns whether the session to `peer` has room for another forwarded write.
    pub(super) fn takes_writes(&self, peer: NodeId) -> bool {
        let entry = self.session_of(peer).and_then(|session| self.sessions.get(&session));
        entry.is_none_or(|entry| entry.outgoing.takes_writes())
    }

    /// Starts the connection attempts that are due, and closes sessions whose deadline has passed.
    pub(super) fn on_timeout(&mut self, now: Mono) -> Vec<LinkEvent> {
        for dial in self.dials.values_mut() {
            if matches!(dial.state, DialState::Waiting(at) if at <= now) {
                self.dial_next += 1;
                let id = DialId(self.dial_next);
                (dial.state, dial.has_moved) = (DialState::Dialing(id), false);
                self.outputs.push(Output::Dial { dial: id, addr: dial.addr.clone() });
            }
        }
        let overdue = |entry: &Session| entry.deadline.is_some_and(|at| at <= now);
        let late: Vec<SessionId> =
            self.sessions.iter().filter(|(_, entry)| overdue(entry)).map(|(&id, _)| id).collect();
        late.into_iter().flat_map(|session| self.close(now, session)).collect()
    }

    pub(super) fn poll_timeout(&self) -> Option<Mono> {
        let waiting = |dial: &Dial| match dial.state {
            DialState::Waiting(at) => Some(at),
            DialState::Dialing(_) | DialState::Connected(_) => None,
        };
        let dials = self.dials.values().filter_map(waiting);
        dials.chain(self.sessions.values().filter_map(|entry| entry.deadline)).min()
    }

    /// Returns the outputs of this turn: frames, connection attempts, and sessions to close.
    pub(super) fn flush(&mut self, now: Now) -> Vec<Output> {
        let mut outputs = Vec::new();
        for session in std::mem::take(&mut self.active) {
            let is_timed = self.me.server && self.may_be_server(session);
            let Some(entry) = self.sessions.get_mut(&session) else { continue };
            for Frame { lane, messages, flow, .. } in entry.outgoing.take_frames(now.mono) {
                let has_stamp = is_timed && lane == Lane::Control;
                let stamp = has_stamp.then(|| self.pace.stamp(now.mono, session));
                let payload = encode(&Envelope { wall: now.wall, messages, stamp, flow });
                outputs.push(Output::Send { session, lane, payload });
            }
            if entry.outgoing.is_overfull() {
                tracing::warn!(%session, "too much waits to be sent: the session ends");
                entry.deadline = Some(now.mono);
            }
        }
        outputs.append(&mut self.outputs);
        outputs
    }
}

#[cfg(test)]
mod tests;
