//! The other nodes, as this one sees them: [`Peers`].
//!
//! | part | contents |
//! |---|---|
//! | [`links`] | sessions: the connections to make, and the messages to accept |
//! | [`Roster`] | live nodes, by gossip |
//! | [`bootstrap`] | the founding of a cluster |
//! | [`leadership`] | the current leader, and what is missing without one |
//! | [`health`] | which nodes are healthy, and which cannot be reached |
//! | [`stalled_leader`] | a leader that sends heartbeats without a quorum |
//! | [`dial_out`] | agents that listen on no port |
//! | [`keys`] | renewal of the certificate, and rotation of the key |
//! | [`pace`] | round trips between servers, and the factor for Raft's timeouts |
//! | [`foreign_clusters`] | nodes of other clusters |
//! | [`succession`], [`invitation`] | agents that follow a recovered or restored cluster |
//! | [`standing_down`] | servers that find the successor of their cluster |
//! | [`members`], [`observed`] | answers to users about the other nodes |
//!
//! [`Peers::poll_effect`] returns what concerns the rest of the node: messages, new and lost peers,
//! and facts to store. It handles one event of a session at a time, so that each message finds the
//! node as the event before has left it.

mod bootstrap;
mod dial_out;
mod foreign_clusters;
pub(super) mod health;
mod invitation;
mod keys;
mod leadership;
mod links;
mod members;
pub mod message;
mod observed;
mod outgoing;
mod pace;
pub mod problems;
mod stalled_leader;
mod standing_down;
mod succession;
#[cfg(test)]
pub(in crate::node) mod tests;
mod window;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rand::RngExt;
use rand::rngs::StdRng;

use self::bootstrap::Bootstrap;
use self::dial_out::DialOut;
use self::foreign_clusters::ForeignClusters;
use self::health::MissingSessions;
pub(super) use self::invitation::Invitation;
use self::keys::KeyUpkeep;
use self::leadership::Leadership;
use self::links::{LinkEvent, Links};
pub(super) use self::links::{Peer, Remote};
use self::message::{Hello, Message};
use self::stalled_leader::StalledLeader;
use self::succession::WaitingAgents;
use super::config::NodeConfig;
use super::io::{DialId, Event, Output};
use super::replica::{News, Replica};
use super::storage::{Met, Storage};
use crate::consensus::{self, DurablePosition, PeerLogState, Status};
use crate::id::{Boot, ClusterId, NodeId, NodeName, SessionId};
use crate::jobs::access::Access;
use crate::membership::formation::{self, Pledge, Proposal};
use crate::membership::gossip::Gossiper;
use crate::membership::roster::{self, Roster, RosterEffect};
use crate::state::level::Level;
use crate::time::{Mono, Now, Wall};

/// Interval at which peers are informed how far this server's disk has got. The message also shows
/// that the session works.
const SEND_POSITION_EVERY: Duration = Duration::from_secs(1);

/// Maximum number of gossip addresses that a node passes to its next incarnation.
const JOIN_MAX: usize = 16;

/// What the rest of the node has to do.
#[derive(Debug)]
pub(super) enum PeersEffect {
    /// Pass this to the driver.
    Output(Output),
    /// A session to this node is open.
    Up(NodeId),
    /// The session to this node has ended.
    Down(NodeId),
    /// This node sent a new Hello.
    Changed(NodeId),
    /// The clock of this node shows this time.
    Clock(NodeId, Wall),
    /// This node sent a message.
    Received { from: NodeId, message: Message },
    /// Gossip has found a node, or has lost one.
    Gossiped,
    /// Another node leads, or none.
    Leader(Option<NodeId>),
    /// The leader has said that it leads: results have to be reported to it.
    Report,
    /// Store that this boot of a server was seen.
    Met(NodeId, Met),
    /// Store the gossip address of a server, on an agent.
    Server(String),
    /// Store this pledge to found a cluster, or its end.
    Pledge(Option<Pledge>),
    /// Found the cluster to which all its members have pledged themselves.
    Found(Proposal),
    /// Move this agent to the cluster that has replaced its own.
    Invited(Box<Invitation>),
    /// This cluster has replaced that of this server, which has to stand down.
    Replaced(ClusterId),
    /// A server of this cluster has seen a later boot of this node, or more data on its disk.
    SetBack { by: NodeName, cluster: ClusterId, seen: Boot },
}

/// The data from which the nodes to connect to are determined. While it stays the same, so do they.
#[derive(Debug, PartialEq, Eq)]
struct DialBasis {
    links: u64,
    roster: u64,
    members: Arc<BTreeMap<NodeId, consensus::Peer>>,
}

/// The other nodes. See the [module](self).
pub(super) struct Peers {
    config: Arc<NodeConfig>,
    now: Mono,
    /// The Raft status that was learned last.
    raft: Arc<Status>,
    links: Links,
    roster: Roster,
    bootstrap: Bootstrap,
    leadership: Leadership,
    stalled_leader: StalledLeader,
    missing_sessions: MissingSessions,
    /// Since when the leader says that this server does not answer it.
    unheard_since: Option<Mono>,
    dial_out: DialOut,
    keys: KeyUpkeep,
    /// On an agent: the servers that a leader has named last.
    named_servers: Vec<(NodeId, String)>,
    foreign_clusters: ForeignClusters,
    waiting_agents: WaitingAgents,
    /// On a server: the agents of replaced clusters, with the time of their last invitation.
    invited_agents: BTreeMap<NodeName, Mono>,
    dial_basis: Option<DialBasis>,
    /// When peers are informed next how far this server's disk has got.
    send_position_at: Mono,
    /// Events of sessions that were not handled yet.
    events: VecDeque<LinkEvent>,
    effects: VecDeque<PeersEffect>,
}

impl Peers {
    /// Starts without sessions. `is_empty_log` says whether Raft has never written anything.
    pub(super) fn new(
        config: Arc<NodeConfig>,
        storage: &Storage,
        replica: &Replica,
        is_empty_log: bool,
        rng: &mut StdRng,
        now: Mono,
    ) -> Self {
        let mut me = hello(&config, storage.cluster(), is_empty_log, rng.random());
        (me.standing, me.footing) = replica.log_state();
        me.successor = storage.successor();
        let bootstrap = Bootstrap::new(&config, &me, storage.pledge(), rng.random(), now);
        let mut roster = Roster::new(roster_config(&config, &me), rng.random(), now);
        roster.remember_servers(storage.servers().iter().filter_map(|addr| addr.parse().ok()));
        Self {
            now,
            raft: Arc::clone(replica.raft()),
            links: Links::new(me, storage.met().clone(), rng.random()),
            roster,
            bootstrap,
            leadership: Leadership::new(now, config.is_server()),
            stalled_leader: StalledLeader::default(),
            missing_sessions: MissingSessions::default(),
            unheard_since: None,
            dial_out: DialOut::default(),
            keys: KeyUpkeep::default(),
            named_servers: Vec::new(),
            foreign_clusters: ForeignClusters::default(),
            waiting_agents: WaitingAgents::new(),
            invited_agents: BTreeMap::new(),
            dial_basis: None,
            send_position_at: now,
            events: VecDeque::new(),
            effects: VecDeque::new(),
            config,
        }
    }

    /// Returns this node, as it describes itself to others.
    pub(super) fn me(&self) -> &Hello {
        self.links.me()
    }

    /// Returns the id of this node.
    pub(super) fn id(&self) -> NodeId {
        self.links.me().id
    }

    /// Returns the other nodes that have ever sent their Hello, and are not forgotten.
    pub(super) fn all(&self) -> impl Iterator<Item = (&NodeId, &Peer)> {
        self.links.peers()
    }

    /// Returns the nodes with a session.
    pub(super) fn linked(&self) -> impl Iterator<Item = (&NodeId, &Peer)> {
        self.links.peers().filter(|(_, peer)| peer.session.is_some())
    }

    /// Returns a node that has sent its Hello.
    pub(super) fn get(&self, id: NodeId) -> Option<&Peer> {
        self.links.peer(id)
    }

    /// Returns whether there is a session to the node.
    pub(super) fn is_linked(&self, id: NodeId) -> bool {
        self.links.session_of(id).is_some()
    }

    /// Returns whether the session to the node has room for another forwarded write.
    pub(super) fn takes_writes(&self, id: NodeId) -> bool {
        self.links.takes_writes(id)
    }

    /// Returns the Hello of a node, which may be this one.
    pub(super) fn hello_of(&self, id: NodeId) -> Option<&Hello> {
        match id == self.id() {
            true => Some(self.links.me()),
            false => self.links.peer(id).map(|peer| &peer.hello),
        }
    }

    /// A number that grows with every change of the sessions, and of this node's or a peer's Hello,
    /// except for its Raft fields.
    pub(super) fn version(&self) -> u64 {
        self.links.version()
    }

    /// Returns whether the node belongs to the same cluster as this one, durably on both sides.
    pub(super) fn is_in_our_cluster(&self, id: NodeId) -> bool {
        let theirs = self.links.peer(id).and_then(|peer| peer.hello.cluster);
        theirs.is_some() && theirs == self.links.me().cluster
    }

    /// Returns the name of a node, or its id if the name is not known.
    pub(super) fn name_of(&self, id: NodeId) -> NodeName {
        if let Some(hello) = self.hello_of(id) {
            return hello.name.clone();
        }
        let configured = self.raft.members.get(&id);
        let named = configured.and_then(|peer| NodeName::new(peer.name.clone()).ok());
        named.unwrap_or_else(|| NodeName::new(id.to_string()).expect("hex digits are a name"))
    }

    /// Returns whether gossip considers the node alive.
    pub(super) fn is_alive(&self, id: NodeId) -> bool {
        self.roster.is_alive(id)
    }

    /// Returns since when gossip has known that the node is dead.
    pub(super) fn dead_since(&self, id: NodeId) -> Option<Mono> {
        self.roster.dead_since(id)
    }

    /// Returns gossip addresses by which another incarnation of this node finds the cluster.
    pub(super) fn addrs(&self) -> Vec<String> {
        let known = self.links.peers().filter(|(_, peer)| !peer.hello.dials_out);
        let known = known.map(|(_, peer)| peer.hello.gossip_addr.clone());
        let known = known.chain(self.roster.members().map(|member| member.gossip.to_string()));
        let mut addrs: Vec<String> = known.collect();
        addrs.sort();
        addrs.dedup();
        addrs.truncate(JOIN_MAX);
        addrs
    }

    /// Returns the gossip addresses of the servers that gossip has found.
    pub(super) fn servers(&self) -> Vec<String> {
        self.roster.servers().map(|addr| addr.to_string()).collect()
    }

    /// Returns the gossip addresses of the other voters that this server has met; `None` if it
    /// knows no voters, or has met none of the others.
    pub(super) fn other_voters(&self) -> Option<Vec<SocketAddr>> {
        let met = self.raft.voters.iter().filter_map(|id| self.get(*id));
        let addrs: Vec<_> = met.filter_map(|peer| peer.hello.gossip_addr.parse().ok()).collect();
        (!addrs.is_empty() || self.raft.voters.iter().eq([&self.id()])).then_some(addrs)
    }

    /// Searches for the cluster at these gossip addresses too, while no server is known to live.
    pub(super) fn remember_servers(&mut self, addrs: &[SocketAddr]) {
        self.roster.remember_servers(addrs.iter().copied());
    }

    /// Announces the addresses in `config`, which have changed.
    pub(super) fn readdress(&mut self, now: Mono, config: Arc<NodeConfig>) {
        self.roster.readdress(now, config.gossip_addr);
        self.links.update_me(|me| {
            me.gossip_addr = config.gossip_addr.to_string();
            me.peer_addr = config.peer_addr.to_string();
            me.tags = config.all_tags(&me.tags);
        });
        self.config = config;
    }

    /// Changes the Hello of this node, and sends it to all nodes if it is different.
    pub(super) fn update_me(&mut self, change: impl FnOnce(&mut Hello)) {
        self.links.update_me(change);
    }

    /// Queues a message for `peer`, which leaves at the end of the turn. False if there is no
    /// session to it.
    pub(super) fn send(&mut self, peer: NodeId, message: Message) -> bool {
        self.links.send(peer, message)
    }

    /// Handles a new session.
    pub(super) fn on_connected(
        &mut self,
        now: Mono,
        session: SessionId,
        dial: Option<DialId>,
        remote: Remote,
    ) {
        self.links.on_connected(now, session, dial, remote);
    }

    /// Handles a failed attempt to connect.
    pub(super) fn on_connect_failed(&mut self, now: Mono, dial: DialId) {
        self.links.on_connect_failed(now, dial);
    }

    /// Handles the end of a session.
    pub(super) fn on_disconnected(&mut self, now: Mono, session: SessionId) {
        self.now = now;
        self.events.extend(self.links.on_disconnected(now, session));
    }

    /// Handles a frame.
    pub(super) fn on_frame(
        &mut self,
        now: Mono,
        session: SessionId,
        payload: &[u8],
        replica: &Replica,
    ) {
        self.now = now;
        let events = self.links.on_frame(now, session, payload, |id| replica.known(id));
        self.invite(&events, replica);
        self.events.extend(events);
    }

    /// Handles a datagram.
    pub(super) fn on_datagram(&mut self, now: Mono, from: SocketAddr, payload: &[u8]) {
        self.roster.on_datagram(now, from, payload);
        self.note_gossip(now, from);
    }

    /// Handles the addresses of a name.
    pub(super) fn on_resolved(
        &mut self,
        now: Mono,
        name: &str,
        result: Result<Vec<SocketAddr>, String>,
    ) {
        self.roster.on_resolved(now, name, result);
    }

    /// Ends the sessions of nodes whose certificates are revoked by the new access rules.
    pub(super) fn on_access(&mut self, now: Mono, access: Arc<Access>) {
        self.now = now;
        let predecessors = Vec::from_iter(access.predecessors.clusters());
        if self.me().predecessors != predecessors {
            self.links.update_me(|me| me.predecessors = predecessors);
            self.introduce_again();
        }
        self.events.extend(self.links.expel(now, access));
    }

    /// Returns the cluster's level, as it was set last.
    pub(super) fn level(&self) -> Level {
        self.links.level()
    }

    /// Sets the cluster's level, and the version that raised it. Servers that do not support it are
    /// refused from now on.
    pub(super) fn set_level(&mut self, level: Level, by: &str) {
        self.links.set_level(level, by);
    }

    /// Records that this node belongs to `cluster`, which is not durable yet.
    pub(super) fn belong_to(&mut self, cluster: ClusterId) {
        self.roster.set_cluster(cluster);
        self.bootstrap.on_bootstrapped(cluster);
    }

    /// Continues the founding of a cluster, because the pledge is durable.
    pub(super) fn on_pledged(&mut self, now: Mono) {
        self.bootstrap.on_pledged(now);
    }

    /// Handles a message about the founding of a cluster.
    pub(super) fn on_formation(&mut self, now: Mono, from: NodeId, message: formation::Message) {
        self.bootstrap.on_message(now, from, message);
    }

    /// Learns the Raft status, and informs the other nodes about what has changed in it.
    pub(super) fn on_raft(&mut self, now: Mono, replica: &Replica, news: News) {
        let before = std::mem::replace(&mut self.raft, Arc::clone(replica.raft()));
        if (&before.voters, &before.learners) != (&self.raft.voters, &self.raft.learners) {
            self.on_voters();
        }
        // With a full disk, Raft cannot store who leads, and the leader may have fallen silent.
        if news.is_changed || self.me().disk_full {
            self.learn_raft_leader(now, replica);
        }
        let Some(engine) = replica.engine() else { return };
        let is_unsure = self.raft.leader.is_none() || self.raft.doubt.is_some();
        if news.is_changed || news.is_reshaped || is_unsure {
            self.links.send_log_state(engine.standing());
        }
        // The peers remember how far the disk of this server has got, and so notice if it is reset
        // to an earlier state.
        if now >= self.send_position_at {
            self.send_position_at = now + SEND_POSITION_EVERY;
            self.links.send_durable_position(engine.footing());
        }
    }

    /// Returns the factor for Raft's timeouts that suits the network now.
    pub(super) fn choose_multiplier(&mut self, now: Mono) -> u32 {
        self.links.pace.choose(now, &self.raft, self.config.raft_multiplier.into())
    }

    /// Returns the longest round trip to another server.
    pub(super) fn round_trip(&self, now: Mono) -> Duration {
        self.links.pace.round_trip(now)
    }

    fn on_voters(&mut self) {
        if !self.raft.voters.is_empty() {
            self.links.update_me(|me| me.virgin = false);
        }
        let names = |ids: &BTreeSet<NodeId>| -> Vec<String> {
            ids.iter().map(|&id| self.name_of(id).to_string()).collect()
        };
        let (voters, learners) = (names(&self.raft.voters), names(&self.raft.learners));
        self.event(Event::VotersChanged { voters, learners });
    }

    /// Records the state of a peer's Raft log.
    pub(super) fn on_log_state(&mut self, from: NodeId, log_state: PeerLogState) {
        self.links.note_log_state(from, log_state);
    }

    /// Records how far the vote and the log of a peer are synced.
    pub(super) fn on_durable_position(&mut self, from: NodeId, position: DurablePosition) {
        self.links.note_durable_position(from, position);
    }

    /// Announces to gossip that this node leaves for good.
    pub(super) fn leave_gossip(&mut self, now: Mono) {
        self.roster.leave(now);
    }

    /// Does the work that is due. Returns whether there was any.
    pub(super) fn run(&mut self, now: Mono, replica: &Replica) -> bool {
        self.now = now;
        let mut acted = self.run_links();
        acted |= !self.me().dials_out && self.run_roster(replica);
        acted | self.run_bootstrap()
    }

    fn run_links(&mut self) -> bool {
        let basis = DialBasis {
            links: self.links.version(),
            roster: self.roster.version(),
            members: Arc::clone(&self.raft.members),
        };
        if self.dial_basis.as_ref() != Some(&basis) {
            let targets =
                if self.me().dials_out { self.targets_of_dial_out() } else { self.targets() };
            self.links.want(self.now, targets);
            self.name_changed_servers();
            self.find_missing_sessions();
            self.dial_basis = Some(basis);
        }
        self.report_missing_sessions();
        let mut events = self.links.on_timeout(self.now);
        if self.me().dials_out {
            events.extend(self.leave_dead_end());
        }
        let acted = !events.is_empty();
        for event in events {
            self.on_link(event);
        }
        acted
    }

    /// Returns the nodes to which this node connects: a server connects to servers with a higher
    /// id, an agent to all servers.
    fn targets(&self) -> BTreeMap<NodeId, String> {
        let me = self.links.me();
        // Gossip may take half a minute to tell an agent of a new server, or of a new address.
        let mut targets: BTreeMap<NodeId, String> = self.named_servers.iter().cloned().collect();
        if me.server {
            for (&id, peer) in self.raft.members.iter().filter(|(id, _)| **id > me.id) {
                targets.insert(id, peer.addr.clone());
            }
        }
        let listed = targets.clone();
        let dials = |them: &&Gossiper| them.server && (!me.server || them.id > me.id);
        for them in self.roster.members().filter(dials) {
            targets.insert(them.id, them.peer_addr().to_string());
        }
        // Gossip may still name the address of a copy of the server, long after that copy has died.
        // So another address is tried too, under an id that no node has: that of the last session,
        // or before the first one, that from the Raft configuration or the leader.
        let other = |(id, addr): (&NodeId, &String)| {
            let known = match self.links.peer(*id) {
                Some(peer) if peer.session.is_some() => return None,
                Some(peer) => &peer.hello.peer_addr,
                None => listed.get(id)?,
            };
            (known != addr).then(|| (NodeId(!id.0), known.clone()))
        };
        let others = Vec::from_iter(targets.iter().filter_map(other));
        targets.extend(others);
        targets.extend(self.possible_successors());
        targets
    }

    fn run_roster(&mut self, replica: &Replica) -> bool {
        self.roster.on_timeout(self.now);
        let mut acted = false;
        while let Some(effect) = self.roster.poll_effect() {
            acted = true;
            match effect {
                RosterEffect::Datagram { to, bytes } => {
                    self.output(Output::Datagram { to, payload: bytes });
                }
                RosterEffect::Resolve { join } => self.output(Output::Resolve { name: join }),
                RosterEffect::Up(member) => {
                    // An agent writes the addresses of the servers to its disk. So it finds them
                    // again after a restart, even if those in `retry-join` no longer exist.
                    if member.server && !self.config.is_server() {
                        let addr = member.gossip.to_string();
                        self.effects.push_back(PeersEffect::Server(addr));
                    }
                    self.effects.push_back(PeersEffect::Gossiped);
                }
                RosterEffect::Down(_) => self.effects.push_back(PeersEffect::Gossiped),
                RosterEffect::Renewed(me) => {
                    tracing::debug!(
                        generation = me.generation,
                        "this node was declared dead, but is alive"
                    );
                }
                RosterEffect::JoinFailed { join, reason } => {
                    tracing::debug!(join, reason, "no answer");
                }
                RosterEffect::Rejected { from, reason } => {
                    self.on_rejected(from, &reason, replica);
                }
                RosterEffect::Introduce { to } => self.send_holdings(to, replica),
                RosterEffect::Introduced => {
                    self.dial_basis = None;
                    self.notice_division(replica);
                }
                RosterEffect::Left => {}
            }
        }
        acted
    }

    /// Returns the next effect. Call it until it returns `None`, after every other call.
    pub(super) fn poll_effect(&mut self) -> Option<PeersEffect> {
        while self.effects.is_empty() {
            let event = self.events.pop_front()?;
            self.on_link(event);
        }
        self.effects.pop_front()
    }

    fn on_link(&mut self, event: LinkEvent) {
        match event {
            LinkEvent::Up(peer) => {
                if let Some(entry) = self.links.peer(peer) {
                    let (name, addr) = (entry.hello.name.clone(), entry.hello.peer_addr.clone());
                    self.end_wait_of(&name);
                    self.event(Event::MemberUp { name, addr });
                }
                self.effects.push_back(PeersEffect::Up(peer));
                self.follow_voter(peer);
                if self.config.is_server() {
                    self.links.send(peer, self.leadership.message());
                    self.name_servers(peer);
                }
            }
            LinkEvent::Down(peer) => {
                if let Some(entry) = self.links.peer(peer) {
                    let (name, left) = (entry.hello.name.clone(), entry.hello.left);
                    self.event(match left {
                        true => Event::MemberLeft { name },
                        false => Event::MemberDown { name },
                    });
                }
                self.effects.push_back(PeersEffect::Down(peer));
                self.on_leader_down(peer);
            }
            LinkEvent::Changed(peer) => {
                self.effects.push_back(PeersEffect::Changed(peer));
                self.follow_voter(peer);
            }
            LinkEvent::Received { from, wall, message } => {
                self.effects.push_back(PeersEffect::Clock(from, wall));
                let is_agent = self.links.peer(from).is_some_and(|peer| !peer.hello.server);
                if is_agent && !message.is_for_agents() {
                    let name = self.name_of(from);
                    let reason =
                        format!("an agent sent a message that only servers can send: {name}");
                    return self.event(Event::Rejected { peer: Some(from), reason });
                }
                self.effects.push_back(PeersEffect::Received { from, message });
            }
            LinkEvent::Refused(reason) => self.event(Event::Refused(reason)),
            LinkEvent::Met(peer, met) => self.effects.push_back(PeersEffect::Met(peer, met)),
            LinkEvent::SetBack { by, cluster, seen } => {
                self.effects.push_back(PeersEffect::SetBack { by, cluster, seen });
            }
            // `invite` has answered it.
            LinkEvent::Foreign(_) => {}
            LinkEvent::Claim(claim) => self.on_claim(&claim),
            LinkEvent::Invited(invitation) => self.on_invitation(invitation),
            LinkEvent::Garbled { peer, reason } => self.event(Event::Rejected { peer, reason }),
        }
    }

    /// Returns when [`Peers::run`] has to be called for the sessions.
    pub(super) fn links_timeout(&self) -> Option<Mono> {
        self.links
            .poll_timeout()
            .into_iter()
            .chain(self.dial_out.poll_timeout())
            .chain(self.keys.next)
            .min()
    }

    /// Returns when [`Peers::run`] has to be called for gossip.
    pub(super) fn gossip_timeout(&self) -> Option<Mono> {
        self.roster.poll_timeout().filter(|_| !self.me().dials_out)
    }

    /// Returns when [`Peers::run`] has to be called for the founding of a cluster.
    pub(super) fn bootstrap_timeout(&self) -> Option<Mono> {
        self.bootstrap.poll_timeout()
    }

    /// Returns when [`Peers::run_notices`] has to be called.
    pub(super) fn notice_timeout(&self) -> Option<Mono> {
        self.leadership.poll_timeout().into_iter().chain(self.foreign_clusters.poll_timeout()).min()
    }

    /// Reports what is missing while there is no leader, and what to do about other clusters.
    /// `is_running` is false while this node stops or leaves.
    pub(super) fn run_notices(&mut self, now: Mono, is_running: bool, replica: &Replica) {
        self.now = now;
        if self.leadership.is_notice_due(now) && is_running {
            let missing = self.missing(replica);
            self.event(Event::NoLeader(missing));
        }
        self.check_division(replica);
    }

    /// Returns the outputs of this turn: frames, attempts to connect, and sessions to close.
    pub(super) fn flush(&mut self, now: Now) -> Vec<Output> {
        self.links.flush(now)
    }

    fn output(&mut self, output: Output) {
        self.effects.push_back(PeersEffect::Output(output));
    }

    fn event(&mut self, event: Event) {
        self.output(Output::Event(event));
    }
}

fn hello(config: &NodeConfig, cluster: Option<ClusterId>, is_empty_log: bool, nonce: u64) -> Hello {
    Hello {
        id: config.id(),
        name: config.name.clone(),
        incarnation: config.incarnation,
        boot: config.boot,
        nonce,
        server: config.is_server(),
        version: config.version.clone(),
        cluster,
        expect: config.expect(),
        virgin: is_empty_log,
        standing: PeerLogState::default(),
        footing: DurablePosition::default(),
        gossip_addr: config.gossip_addr.to_string(),
        peer_addr: config.peer_addr.to_string(),
        left: false,
        disk_full: false,
        tags: config.all_tags(&config.tags),
        level: Level::KNOWN,
        holds_level: false,
        stopping: false,
        short_of_room: false,
        refuses_jobs: false,
        max_runs: None,
        dials_out: false,
        disk_stalled: false,
        storage: None,
        order_term: Default::default(),
        older_copies: Vec::new(),
        unreached: Vec::new(),
        restrictions: None,
        credentials: None,
        old_runs: Vec::new(),
        predecessors: Vec::new(),
        successor: None,
    }
}

fn roster_config(config: &NodeConfig, me: &Hello) -> roster::Config {
    roster::Config {
        me: Gossiper {
            id: me.id,
            boot: me.boot,
            generation: 0,
            gossip: config.gossip_addr,
            peer_port: config.peer_addr.port(),
            server: me.server,
        },
        profile: config.profile,
        join: config.join.clone(),
        retry_interval: config.retry_interval,
        reconnect_timeout: config.reconnect_timeout,
        cluster: me.cluster,
    }
}
