//! The list of live nodes: [`Roster`], SWIM gossip by `foca` without its clock and sockets.
//!
//! foca decides which nodes are alive. This part holds foca's timers, adds a version and the
//! cluster id to its messages, drops datagrams that do not belong here, and searches for other
//! nodes at the `retry-join` names and at the last known addresses of servers.
//!
//! **Invariants**
//! - [`Roster::on_datagram`] accepts any bytes. Datagrams that are not valid are counted and
//!   dropped, and reported at most once a minute for each sender.
//! - Members of two founded clusters never mix. A node without a cluster listens only to the first
//!   cluster whose server sends it a datagram, as long as it knows a live member.
//! - The roster holds at most [`MEMBERS_MAX`] nodes, including dead ones, plus those of one
//!   datagram.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use foca::{Codec, Foca, NoCustomBroadcast, Notification, Runtime, Timer};
use rand::SeedableRng;
use rand::rngs::StdRng;

use super::gossip::{self, DatagramError, GossipCodec, Gossiper, Holdings, Profile};
use super::join::Joins;
use crate::id::{ClusterId, NodeId};
use crate::time::Mono;

/// Maximum number of nodes in the roster. Datagrams that would exceed it are dropped.
pub const MEMBERS_MAX: usize = 16_384;

/// Maximum number of waiting effects. Beyond it, outgoing datagrams are dropped, as they may be in
/// a network.
const EFFECTS_MAX: usize = 65_536;

/// Maximum number of senders of dropped datagrams that are remembered, so that each is reported
/// once.
const REFUSED_SENDERS_MAX: usize = 256;

/// Time for which a sender of dropped datagrams is not reported again.
const REFUSED_QUIET: Duration = Duration::from_secs(60);

/// Least time between two reports to a node of another cluster. One report is not enough: it can
/// be lost, or the node can restart, and a replaced server runs jobs until it has one.
const INTRODUCE_EVERY: Duration = Duration::from_secs(2);

/// Time for which a copy of a node has to be dead before the original gets its place back. A live
/// copy objects to the report of its death sooner.
const COPY_DEAD_FOR: Duration = Duration::from_secs(3);

/// Least time between two answers to nodes that a copy has displaced. foca answers that they are
/// dead, to which they object at once, so the two would exchange datagrams without a pause.
const DISPLACED_QUIET: Duration = Duration::from_secs(1);

/// Number of gossip rounds that announce the departure of this node, and the time between them.
const LEAVE_ROUNDS: u32 = 3;
const LEAVE_PERIOD: Duration = Duration::from_millis(200);

/// Settings of a [`Roster`].
#[derive(Clone, Debug)]
pub struct Config {
    /// Identity of this node. Its `generation` starts at 0 with each boot.
    pub me: Gossiper,
    /// Gossip timings.
    pub profile: Profile,
    /// `retry-join` names, as written in the configuration. The driver resolves them.
    pub join: Vec<String>,
    /// Longest time between two rounds of the search; at least 1 s.
    pub retry_interval: Duration,
    /// Time for which a dead node is remembered and contacted again.
    pub reconnect_timeout: Duration,
    /// The cluster that this node belongs to, if any.
    pub cluster: Option<ClusterId>,
}

/// Outputs of the roster: work for the driver, and news.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RosterEffect {
    /// Send this datagram.
    Datagram {
        /// Address of the receiver.
        to: SocketAddr,
        /// The datagram, of at most [`gossip::DATAGRAM_LEN_MAX`] bytes.
        bytes: Bytes,
    },
    /// Resolve this name, then call [`Roster::on_resolved`].
    Resolve {
        /// The name as written in the configuration.
        join: String,
    },
    /// A node came alive, or a live node has a new boot or address.
    Up(Gossiper),
    /// A node is dead or has left.
    Down(Gossiper),
    /// The other nodes had declared this node dead. It continues in a new generation.
    Renewed(Gossiper),
    /// A name could not be resolved, and the reason is a new one. It will be tried again.
    JoinFailed {
        /// The name.
        join: String,
        /// The error.
        reason: String,
    },
    /// A datagram was dropped.
    Rejected {
        /// Address of the sender.
        from: SocketAddr,
        /// The reason.
        reason: DatagramError,
    },
    /// This node's departure was announced. The roster sends nothing from now on.
    Left,
    /// A node of another cluster has to get a report of this node's data: call
    /// [`Roster::introduce`].
    Introduce {
        /// Address of that node.
        to: SocketAddr,
    },
    /// A node of another cluster has reported its data.
    Introduced,
}

/// A node that belongs to another cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stranger {
    /// Address from which its datagrams come.
    pub addr: SocketAddr,
    /// Its cluster.
    pub cluster: ClusterId,
    /// Whether a `retry-join` name of this node resolves to its address.
    pub is_sought: bool,
    /// Amount of its data; `None` until it has reported that. Older versions never do.
    pub holds: Option<Holdings>,
    /// How long this node has known of it.
    pub known_for: Duration,
}

/// What is known about an address that belongs to another cluster.
#[derive(Clone, Copy, Debug)]
struct Heard {
    cluster: ClusterId,
    since: Mono,
    last: Mono,
    holds: Option<Holdings>,
    /// The time of this node's last report to the node at that address.
    introduced: Option<Mono>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Member,
    Leaving { round_at: Mono, rounds_left: u32 },
    Left,
}

/// The nodes that are alive according to gossip. See the module's documentation.
pub struct Roster {
    foca: Foca<Gossiper, GossipCodec, StdRng, NoCustomBroadcast>,
    rng: StdRng,
    profile: Profile,
    reconnect_timeout: Duration,
    /// Number of nodes for which foca's timings were computed.
    sized_for: usize,
    cluster: Option<ClusterId>,
    /// The founded cluster that this node listens to while it has no cluster itself.
    leaning: Option<ClusterId>,
    phase: Phase,
    now: Mono,
    timers: BTreeMap<(Mono, u64), Timer<Gossiper>>,
    timer_seq: u64,
    joins: Joins,
    alive: BTreeMap<NodeId, Gossiper>,
    version: u64,
    dead_since: BTreeMap<NodeId, Mono>,
    /// Until when datagrams of nodes that a copy has displaced are dropped.
    displaced_quiet: Mono,
    effects: VecDeque<RosterEffect>,
    refused: BTreeMap<SocketAddr, Mono>,
    /// Nodes of other clusters, by the address from which they send.
    strangers: BTreeMap<SocketAddr, Heard>,
    rejected_count: u64,
    members_max: usize,
}

impl Roster {
    /// Returns a roster without other nodes. Its first round of the search is due at once.
    pub fn new(config: Config, seed: u64, now: Mono) -> Self {
        let me = config.me.canonical();
        let mut rng = StdRng::seed_from_u64(seed);
        let foca = Foca::new(
            me,
            config.profile.foca_config(1, config.reconnect_timeout),
            StdRng::from_rng(&mut rng),
            GossipCodec { me: me.id },
        );
        Self {
            foca,
            rng,
            profile: config.profile,
            reconnect_timeout: config.reconnect_timeout,
            sized_for: 1,
            cluster: config.cluster,
            leaning: None,
            phase: Phase::Member,
            now,
            timers: BTreeMap::new(),
            timer_seq: 0,
            joins: Joins::new(me.gossip, config.join, config.retry_interval, now),
            alive: BTreeMap::new(),
            version: 0,
            dead_since: BTreeMap::new(),
            displaced_quiet: now,
            effects: VecDeque::new(),
            refused: BTreeMap::new(),
            strangers: BTreeMap::new(),
            rejected_count: 0,
            members_max: MEMBERS_MAX,
        }
    }

    /// Handles a datagram from the network, which may contain anything.
    pub fn on_datagram(&mut self, now: Mono, from: SocketAddr, bytes: &[u8]) {
        self.advance(now);
        if self.phase != Phase::Member {
            return;
        }
        if let Some((cluster, holds)) = gossip::unwrap_holdings(bytes) {
            return self.on_holdings(from, cluster, holds);
        }
        if let Err(reason) = self.take_datagram(from, bytes) {
            self.reject(from, reason);
        }
    }

    /// Handles the result of a [`RosterEffect::Resolve`]: the addresses, or the error.
    pub fn on_resolved(&mut self, now: Mono, join: &str, result: Result<Vec<SocketAddr>, String>) {
        self.advance(now);
        if self.phase != Phase::Member {
            return;
        }
        match self.joins.on_resolved(join, result) {
            Ok(addrs) => self.greet(addrs),
            Err(Some(reason)) => {
                self.effects.push_back(RosterEffect::JoinFailed { join: join.to_owned(), reason });
            }
            Err(None) => {}
        }
    }

    /// Adds the addresses of servers known before this start, so that the node finds them again
    /// even if no `retry-join` name resolves to one.
    pub fn remember_servers(&mut self, addrs: impl IntoIterator<Item = SocketAddr>) {
        for addr in addrs {
            self.joins.on_server(addr, self.now);
        }
    }

    /// Returns the last known addresses of servers, at most 16, the most recent one last.
    pub fn servers(&self) -> impl Iterator<Item = SocketAddr> {
        self.joins.servers()
    }

    fn greet(&mut self, addrs: Vec<SocketAddr>) {
        let live = self.live_addrs();
        let fresh = |addr: &SocketAddr| !live.contains(addr) && gossip::is_sendable(*addr);
        for addr in addrs.into_iter().filter(fresh) {
            self.drive(|foca, out| foca.announce(Gossiper::anyone_at(addr), out));
        }
    }

    /// Does the work that is due.
    pub fn on_timeout(&mut self, now: Mono) {
        self.advance(now);
        match self.phase {
            Phase::Member => {
                // foca's timers are handled in the order of their deadlines, and only set later
                // ones.
                while let Some(entry) = self.timers.first_entry() {
                    if entry.key().0 > self.now {
                        break;
                    }
                    let timer = entry.remove();
                    if let Timer::RemoveDown(gone) = &timer {
                        self.dead_since.remove(&gone.id);
                    }
                    self.drive(|foca, out| foca.handle_timer(timer, out));
                }
                // After a change of its identity, foca sets no timer until it gets an update. While
                // a copy has the place of this node, none may ever come. An empty one is enough.
                self.drive(|foca, out| foca.apply_many(std::iter::empty(), false, out));
                if self.joins.poll_timeout().is_none_or(|at| at > self.now) {
                    return;
                }
                let live = self.live_addrs();
                let (names, addrs) = self.joins.on_timeout(self.now, &live, &mut self.rng);
                let names = names.into_iter().map(|join| RosterEffect::Resolve { join });
                self.effects.extend(names);
                self.greet(addrs);
            }
            Phase::Leaving { round_at, rounds_left } if round_at <= self.now => {
                self.leave_round(rounds_left);
            }
            Phase::Leaving { .. } | Phase::Left => {}
        }
    }

    /// Returns the time for the next call of [`Roster::on_timeout`].
    pub fn poll_timeout(&self) -> Option<Mono> {
        match self.phase {
            Phase::Member => {
                let timer = self.timers.first_key_value().map(|((at, _), _)| *at);
                timer.into_iter().chain(self.joins.poll_timeout()).min()
            }
            Phase::Leaving { round_at, .. } => Some(round_at),
            Phase::Left => None,
        }
    }

    /// Announces that this node leaves for good. Ends with [`RosterEffect::Left`].
    pub fn leave(&mut self, now: Mono) {
        self.advance(now);
        if self.phase != Phase::Member {
            return;
        }
        self.drive(|foca, out| foca.leave_cluster(out));
        self.timers.clear();
        let rounds = if self.alive.is_empty() { 0 } else { LEAVE_ROUNDS - 1 };
        self.schedule_leave(rounds);
    }

    /// Continues at another address, as the next generation of this node.
    #[doc(hidden)]
    pub fn readdress(&mut self, now: Mono, gossip: SocketAddr) {
        self.advance(now);
        if self.phase != Phase::Member || self.me().gossip == gossip {
            return;
        }
        let generation = self.me().generation.saturating_add(1);
        let me = Gossiper { gossip, generation, ..*self.me() }.canonical();
        self.drive(|foca, out| foca.change_identity(me, out));
        self.joins.readdress(me.gossip, self.now, &mut self.rng);
    }

    /// Sets the cluster of this node. Members of another cluster are forgotten when this node no
    /// longer hears from them.
    pub fn set_cluster(&mut self, cluster: ClusterId) {
        self.cluster = Some(cluster);
        self.leaning = None;
    }

    /// Returns the next effect. Drain it to `None` after every call.
    pub fn poll_effect(&mut self) -> Option<RosterEffect> {
        self.effects.pop_front()
    }

    /// Returns the cluster of this node.
    pub fn cluster(&self) -> Option<ClusterId> {
        self.cluster
    }

    /// Returns this node as the others know it.
    pub fn me(&self) -> &Gossiper {
        self.foca.identity()
    }

    /// Returns a number that grows with every change of [`Roster::members`].
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Returns the other live nodes, by id.
    pub fn members(&self) -> impl Iterator<Item = &Gossiper> {
        self.alive.values()
    }

    /// Returns the node `id` if it is alive and is not this node.
    pub fn member(&self, id: NodeId) -> Option<&Gossiper> {
        self.alive.get(&id)
    }

    /// Returns whether `id` is alive. For this node itself that is always so.
    pub fn is_alive(&self, id: NodeId) -> bool {
        id == self.me().id || self.alive.contains_key(&id)
    }

    /// Returns since when `id` has been known to be dead; `None` for live and unknown nodes.
    pub fn dead_since(&self, id: NodeId) -> Option<Mono> {
        self.dead_since.get(&id).copied()
    }

    /// Returns the `retry-join` names that have not answered, with the reason, for people.
    pub fn unanswered(&self) -> Vec<String> {
        self.joins.unanswered(&self.live_addrs())
    }

    /// Returns whether no `retry-join` name is known to stand for another node.
    #[doc(hidden)]
    pub fn seeks_only_itself(&self) -> bool {
        self.joins.seeks_only_itself()
    }

    /// Returns the nodes of other clusters that have sent something lately, and whether this node
    /// searches for its own cluster at their addresses. Empty while this node has no cluster.
    pub fn strangers(&self) -> Vec<Stranger> {
        let live = self.live_addrs();
        let is_recent = |at: Mono| self.now.saturating_since(at) < self.joins.silence_max();
        let strangers = self.strangers.iter().filter(|(addr, heard)| {
            is_recent(heard.last) && !live.contains(addr) && Some(heard.cluster) != self.cluster
        });
        let stranger = |(&addr, heard): (&SocketAddr, &Heard)| Stranger {
            addr,
            cluster: heard.cluster,
            is_sought: self.joins.seeks(addr),
            holds: heard.holds,
            known_for: self.now.saturating_since(heard.since),
        };
        strangers.map(stranger).collect()
    }

    /// Returns the number of datagrams dropped since the start.
    pub fn rejected_count(&self) -> u64 {
        self.rejected_count
    }

    /// Reports this node's data to a node of another cluster.
    pub fn introduce(&mut self, to: SocketAddr, holds: &Holdings) {
        if let Some(cluster) = self.cluster {
            let bytes = gossip::wrap_holdings(cluster, holds);
            self.effects.push_back(RosterEffect::Datagram { to, bytes });
        }
    }

    fn on_holdings(&mut self, from: SocketAddr, cluster: ClusterId, holds: Holdings) {
        if self.cluster.is_some_and(|ours| ours != cluster) {
            self.note_stranger(from, cluster, Some(holds));
            self.effects.push_back(RosterEffect::Introduced);
        }
    }

    /// Remembers the address of another cluster's node, and its data if known.
    fn note_stranger(&mut self, from: SocketAddr, cluster: ClusterId, holds: Option<Holdings>) {
        let now = self.now;
        let known = self.strangers.get(&from).filter(|heard| heard.cluster == cluster).copied();
        if self.strangers.contains_key(&from) || self.strangers.len() < REFUSED_SENDERS_MAX {
            let since = known.map_or(now, |heard| heard.since);
            let holds = holds.or(known.and_then(|heard| heard.holds));
            let introduced = known.and_then(|heard| heard.introduced);
            self.strangers.insert(from, Heard { cluster, since, last: now, holds, introduced });
        }
    }

    /// Returns whether a node of another cluster is due for a report, which then counts as sent.
    fn take_introduction(&mut self, to: SocketAddr) -> bool {
        let Some(heard) = self.strangers.get_mut(&to) else { return false };
        let is_due = heard.introduced.is_none_or(|at| self.now >= at + INTRODUCE_EVERY);
        if is_due {
            heard.introduced = Some(self.now);
        }
        is_due
    }

    fn advance(&mut self, now: Mono) {
        self.now = self.now.max(now);
    }

    fn live_addrs(&self) -> BTreeSet<SocketAddr> {
        self.alive.values().map(|member| member.gossip).collect()
    }

    fn take_datagram(&mut self, from: SocketAddr, bytes: &[u8]) -> Result<(), DatagramError> {
        let (theirs, message) = gossip::unwrap(bytes)?;
        if let (Some(ours), Some(theirs)) = (self.cluster.or(self.leaning), theirs)
            && ours != theirs
        {
            return Err(DatagramError::OtherCluster { theirs, ours });
        }
        let mut codec = GossipCodec { me: self.me().id };
        let malformed = |error: &dyn std::fmt::Display| DatagramError::Malformed(error.to_string());
        let header = codec.decode_header(message).map_err(|error| malformed(&error))?;
        if header.src.id == self.me().id {
            // This node's own announcement came back: one of the `retry-join` addresses is its own.
            self.joins.on_heard(from);
            return Ok(());
        }
        if self.foca.iter_membership_state().len() >= self.members_max {
            self.check_no_newcomer(message)?;
        }
        let is_to_me = header.dst.id == self.me().id;
        let copy = self.copy_of(&header.src);
        if let Some(copy) = copy {
            if self.now < self.displaced_quiet {
                return Ok(());
            }
            self.displaced_quiet = self.now + DISPLACED_QUIET;
            self.report_dead_copy(header.src, copy);
        }
        if is_to_me {
            self.succeed_copy(header.dst);
        }
        // Each renewal cancels foca's suspicions. If two displaced nodes believed each other that
        // they are dead, they would renew for ever, and never find out that the copies have died.
        if copy.is_none() || header.message != foca::Message::TurnUndead {
            self.try_drive(|foca, out| foca.handle_data(message, out))
                .map_err(|e| malformed(&e))?;
        }
        self.joins.on_heard(from);
        // The node at this address has left its other cluster, and is no stranger when it stops.
        self.strangers.remove(&from);
        if self.cluster.or(self.leaning).is_none() && header.src.server && is_to_me {
            self.leaning = theirs;
        }
        Ok(())
    }

    /// Returns a later boot of `sender` at another address, alive or dead. Since the sender still
    /// runs, that is a copy of its data directory.
    fn copy_of(&self, sender: &Gossiper) -> Option<Gossiper> {
        let mut all = self.foca.iter_membership_state().map(foca::Member::id);
        let known = self.alive.get(&sender.id).or_else(|| all.find(|it| it.id == sender.id));
        known.filter(|known| known.displaces(sender)).copied()
    }

    /// Informs `sender` if its copy `dst` has died, because foca ignores the original for as long
    /// as it remembers the copy. The report is an announcement to the copy, sent to the address of
    /// the original.
    fn report_dead_copy(&mut self, sender: Gossiper, dst: Gossiper) {
        let is_recent = self.dead_since(sender.id).is_some_and(|at| self.now < at + COPY_DEAD_FOR);
        if self.alive.contains_key(&sender.id) || is_recent || self.effects.len() >= EFFECTS_MAX {
            return;
        }

        let src = *self.me();
        let header =
            foca::Header { src, src_incarnation: 0, dst, message: foca::Message::Announce };
        let (mut codec, mut message) = (GossipCodec { me: src.id }, Vec::new());
        if codec.encode_header(&header, &mut message).is_ok() {
            let bytes = gossip::wrap(self.cluster, &message);
            self.effects.push_back(RosterEffect::Datagram { to: sender.gossip, bytes });
        }
    }

    /// If a datagram was addressed to a dead copy of this node, continues as its next generation.
    fn succeed_copy(&mut self, copy: Gossiper) {
        if copy.displaces(self.me()) {
            let generation = copy.generation.saturating_add(1);
            let me = Gossiper { boot: copy.boot, generation, ..*self.me() };
            self.drive(|foca, out| foca.change_identity(me, out));
        }
    }

    /// Checks that a full roster can accept `message`, which it can only if it knows all nodes in
    /// it.
    fn check_no_newcomer(&self, mut message: &[u8]) -> Result<(), DatagramError> {
        use bytes::Buf;
        let mut codec = GossipCodec { me: self.me().id };
        let malformed = |error: gossip::CodecError| DatagramError::Malformed(error.to_string());
        let known: BTreeSet<NodeId> =
            self.foca.iter_membership_state().map(|member| member.id().id).collect();
        let is_known = |id: NodeId| known.contains(&id) || id == self.me().id;
        let header = codec.decode_header(&mut message).map_err(malformed)?;
        let count = if message.len() >= 2 { message.get_u16() } else { 0 };
        let mut all_known = is_known(header.src.id);
        for _ in 0..count {
            let member = codec.decode_member(&mut message).map_err(malformed)?;
            all_known &= is_known(member.id().id);
        }
        if all_known { Ok(()) } else { Err(DatagramError::Full) }
    }

    fn reject(&mut self, from: SocketAddr, reason: DatagramError) {
        self.rejected_count = self.rejected_count.saturating_add(1);
        let now = self.now;
        let stranger = match &reason {
            DatagramError::OtherCluster { theirs, .. } if self.cluster.is_some() => Some(*theirs),
            DatagramError::OtherCluster { .. }
            | DatagramError::Foreign
            | DatagramError::TooLong(_)
            | DatagramError::Malformed(_)
            | DatagramError::Full => None,
        };
        if let Some(theirs) = stranger {
            self.note_stranger(from, theirs, None);
        }
        self.refused.retain(|_, at| now.saturating_since(*at) < REFUSED_QUIET);
        let is_news = !self.refused.contains_key(&from) && self.refused.len() < REFUSED_SENDERS_MAX;
        if stranger.is_some() && gossip::is_sendable(from) {
            // Without an answer the sender would take this node for dead. The answer to this answer
            // is not answered again, because this sender is now ignored for a minute.
            if is_news {
                let bytes = gossip::wrap(self.cluster, &[]);
                self.effects.push_back(RosterEffect::Datagram { to: from, bytes });
            }
            // A report gets no answer.
            if self.take_introduction(from) || is_news {
                self.effects.push_back(RosterEffect::Introduce { to: from });
            }
        }
        if is_news {
            self.refused.insert(from, now);
            self.effects.push_back(RosterEffect::Rejected { from, reason });
        }
    }

    fn schedule_leave(&mut self, rounds_left: u32) {
        if rounds_left == 0 {
            self.phase = Phase::Left;
            self.effects.push_back(RosterEffect::Left);
        } else {
            self.phase = Phase::Leaving { round_at: self.now + LEAVE_PERIOD, rounds_left };
        }
    }

    fn leave_round(&mut self, rounds_left: u32) {
        self.drive(|foca, out| foca.gossip(out));
        self.schedule_leave(rounds_left - 1);
    }

    /// Lets foca act in cases where it fails only by a fault of its own, from which it recovers.
    fn drive(
        &mut self,
        act: impl FnOnce(
            &mut Foca<Gossiper, GossipCodec, StdRng, NoCustomBroadcast>,
            &mut Outbox,
        ) -> Result<(), foca::Error>,
    ) {
        if let Err(error) = self.try_drive(act) {
            tracing::debug!(%error, "gossip reported an error");
        }
    }

    /// Lets foca act, and carries out what it requests.
    fn try_drive(
        &mut self,
        act: impl FnOnce(
            &mut Foca<Gossiper, GossipCodec, StdRng, NoCustomBroadcast>,
            &mut Outbox,
        ) -> Result<(), foca::Error>,
    ) -> Result<(), foca::Error> {
        let mut outbox = Outbox::default();
        let result = act(&mut self.foca, &mut outbox);
        let me = self.me().id;
        let cluster = self.cluster;
        for (to, message) in outbox.sends {
            if to.id != me && self.effects.len() < EFFECTS_MAX {
                let bytes = gossip::wrap(cluster, &message);
                self.effects.push_back(RosterEffect::Datagram { to: to.gossip, bytes });
            }
        }
        for (timer, after) in outbox.timers {
            self.set_timer(timer, after);
        }
        if outbox.renewed {
            self.effects.push_back(RosterEffect::Renewed(*self.foca.identity()));
        }
        if !outbox.touched.is_empty() {
            self.reconcile(&outbox.touched);
        }
        result
    }

    fn set_timer(&mut self, timer: Timer<Gossiper>, after: Duration) {
        if let Timer::RemoveDown(gone) = &timer {
            // Otherwise a node that comes and goes would leave a timer of a day each time.
            self.timers.retain(|_, other| match other {
                Timer::RemoveDown(other) => other.id != gone.id,
                Timer::ProbeRandomMember(_)
                | Timer::SendIndirectProbe { .. }
                | Timer::ChangeSuspectToDown { .. }
                | Timer::PeriodicAnnounce(_)
                | Timer::PeriodicAnnounceDown(_)
                | Timer::PeriodicGossip(_) => true,
            });
        }
        self.timer_seq += 1;
        self.timers.insert((self.now + after, self.timer_seq), timer);
    }

    /// Updates the list for the nodes `touched` from foca's, and reports the changes.
    fn reconcile(&mut self, touched: &BTreeSet<NodeId>) {
        let me = self.me().id;
        let active: BTreeMap<NodeId, Gossiper> = self
            .foca
            .iter_members()
            .filter(|member| touched.contains(&member.id().id))
            .map(|member| (member.id().id, *member.id()))
            .collect();
        for id in touched.iter().filter(|id| **id != me) {
            match (active.get(id), self.alive.get(id).copied()) {
                (Some(now), before) if before != Some(*now) => {
                    self.alive.insert(*id, *now);
                    if now.server {
                        self.joins.on_server(now.gossip, self.now);
                    }
                    self.version += 1;
                    self.dead_since.remove(id);
                    self.effects.push_back(RosterEffect::Up(*now));
                }
                (None, Some(before)) => {
                    self.alive.remove(id);
                    self.version += 1;
                    self.dead_since.insert(*id, self.now);
                    self.effects.push_back(RosterEffect::Down(before));
                    if before.server {
                        self.joins.on_server_down(before.gossip, self.now, &mut self.rng);
                    } else if self.alive.is_empty() {
                        self.joins.hurry(self.now, &mut self.rng);
                    }
                }
                (Some(_), _) | (None, None) => {}
            }
        }
        if self.alive.is_empty() {
            self.leaning = None;
        }
        let size = self.alive.len() + 1;
        if size.ilog2() != self.sized_for.ilog2() || size.ilog10() != self.sized_for.ilog10() {
            let config = self.profile.foca_config(size, self.reconnect_timeout);
            self.foca.set_config(config).expect("only what may change has changed");
            self.sized_for = size;
        }
    }
}

/// What foca requests in one call.
#[derive(Default)]
struct Outbox {
    sends: Vec<(Gossiper, Vec<u8>)>,
    timers: Vec<(Timer<Gossiper>, Duration)>,
    touched: BTreeSet<NodeId>,
    renewed: bool,
}

impl Runtime<Gossiper> for Outbox {
    fn notify(&mut self, notification: Notification<'_, Gossiper>) {
        match notification {
            Notification::MemberUp(member) | Notification::MemberDown(member) => {
                self.touched.insert(member.id);
            }
            Notification::Rename(before, after) => {
                self.touched.extend([before.id, after.id]);
            }
            Notification::Rejoin(_) => self.renewed = true,
            Notification::Active | Notification::Idle | Notification::Defunct => {}
        }
    }

    fn send_to(&mut self, to: Gossiper, data: &[u8]) {
        self.sends.push((to, data.to_vec()));
    }

    fn submit_after(&mut self, event: Timer<Gossiper>, after: Duration) {
        self.timers.push((event, after));
    }
}

#[cfg(test)]
mod tests;
