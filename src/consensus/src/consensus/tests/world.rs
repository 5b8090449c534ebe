//! Simulated world for the tests: engines whose network and disks are a queue of events.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;

use crate::codec::memory_snapshots::MemorySnapshots;
use crate::codec::record::{Record, Recovered};
use crate::codec::snapshot::History;
use crate::codec::{decode, encode};
use crate::consensus::*;
use crate::id::{CommandId, LogIndex, NodeId, Term, WriteId};
pub(super) use crate::simulator::fixtures::{Chance, Tally, keep};
use crate::time::Mono;

enum Event {
    Deliver {
        to: NodeId,
        from: NodeId,
        bytes: Bytes,
    },
    Standing {
        to: NodeId,
        from: NodeId,
        standing: PeerLogState,
    },
    Synced {
        node: NodeId,
        life: u64,
        write: WriteId,
        records: Vec<Record>,
    },
    /// The oldest task with snapshot files is finished.
    Task {
        node: NodeId,
        life: u64,
    },
}

pub(super) struct Server {
    pub(super) engine: Option<Engine<Tally>>,
    pub(super) disk: Recovered,
    pub(super) snapshots: MemorySnapshots,
    /// Unfinished tasks with snapshot files, in order.
    pub(super) tasks: VecDeque<(TaskId, SnapshotTask)>,
    /// Time at which the last of them will be finished.
    task_at: u64,
    life: u64,
    dirty: bool,
    /// Last report about its log that the server sent to its peers.
    standing: PeerLogState,
}

pub(super) struct World {
    pub(super) now: u64,
    pub(super) servers: BTreeMap<NodeId, Server>,
    events: BTreeMap<(u64, u64), Event>,
    next_event: u64,
    chance: Chance,
    seed: u64,
    /// Arrival time of the last message from one server to another. Messages of a session stay in
    /// order.
    arrivals: BTreeMap<(NodeId, NodeId), u64>,
    pub(super) cut: BTreeSet<(NodeId, NodeId)>,
    /// Least time that a message takes, in microseconds.
    pub(super) latency: u64,
    /// Bytes that each link carries in a microsecond; 0 for no limit.
    pub(super) rate: u64,
    /// Additional time that the syncs of these nodes take, in microseconds.
    pub(super) slow_syncs: BTreeMap<NodeId, u64>,
    /// Whether messages lose the fields that servers of version 0.6.0 do not send.
    pub(super) has_old_messages: bool,
    /// Links that are open but deliver nothing.
    pub(super) mute: BTreeSet<(NodeId, NodeId)>,
    /// Nodes whose disk does not finish its writes.
    pub(super) stuck: BTreeSet<NodeId>,
    pub(super) log: Vec<(NodeId, Note)>,
    pub(super) hash: u64,
    /// Whether the hash covers the effects of the engines, which takes time.
    pub(super) hashes_effects: bool,
    pub(super) appends_sent: usize,
    /// Number of entries that were sent to each server.
    pub(super) entries_sent: BTreeMap<NodeId, usize>,
    pub(super) snapshots_sent: usize,
    pub(super) chunk_bytes_sent: u64,
    /// Number of chunk bytes written to the disks.
    pub(super) received: u64,
    pub(super) installed: usize,
    /// Nodes whose tasks with snapshot files do not finish, although their log writes do.
    pub(super) stuck_tasks: BTreeSet<NodeId>,
    /// Number of incoming chunks that are still to be damaged.
    pub(super) spoil: u32,
    /// Maximum duration of a task with snapshot files, in microseconds.
    pub(super) task_micros: u64,
    pub(super) tweak: fn(&mut EngineConfig),
    /// Function that changes a message. Some messages are delivered a second time in changed form.
    pub(super) forge: Option<fn(&mut Chance, &mut Message)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Note {
    Proposed(CommandId, Result<(LogIndex, Term), ProposeError>),
    Read(u64, Result<LogIndex, NotLeader>),
    Change(Change, Result<(), ChangeError>),
    Settled(Settled),
    Rejected(NodeId, Inadmissible),
    Halt(String),
}

pub(super) fn id(n: u64) -> NodeId {
    NodeId(n)
}

impl World {
    pub(super) fn new(count: u64, seed: u64) -> Self {
        Self::with(count, seed, |_| ())
    }

    pub(super) fn with(count: u64, seed: u64, tweak: fn(&mut EngineConfig)) -> Self {
        let mut world = Self {
            now: 1_000,
            servers: BTreeMap::new(),
            events: BTreeMap::new(),
            next_event: 0,
            chance: Chance(seed),
            seed,
            arrivals: BTreeMap::new(),
            cut: BTreeSet::new(),
            latency: 200,
            rate: 0,
            slow_syncs: BTreeMap::new(),
            has_old_messages: false,
            mute: BTreeSet::new(),
            stuck: BTreeSet::new(),
            log: Vec::new(),
            hash: seed,
            hashes_effects: false,
            appends_sent: 0,
            entries_sent: BTreeMap::new(),
            snapshots_sent: 0,
            chunk_bytes_sent: 0,
            received: 0,
            installed: 0,
            stuck_tasks: BTreeSet::new(),
            spoil: 0,
            task_micros: 2_000,
            tweak,
            forge: None,
        };
        for n in 1..=count {
            world.add(n);
        }
        world
    }

    /// Returns a founded cluster and its leader.
    pub(super) fn founded(count: u64, seed: u64) -> (Self, NodeId) {
        let mut world = Self::new(count, seed);
        world.found();
        let leader = world.await_leader();
        (world, leader)
    }

    pub(super) fn found(&mut self) {
        let members = self.servers.keys().map(|id| (*id, Peer::default())).collect();
        self.engine(id(1)).initialize(members);
        self.touch(id(1));
    }

    pub(super) fn add(&mut self, n: u64) {
        let server = Server {
            engine: None,
            disk: Recovered::default(),
            snapshots: MemorySnapshots::default(),
            tasks: VecDeque::new(),
            task_at: 0,
            life: 0,
            dirty: false,
            standing: PeerLogState::default(),
        };
        self.servers.insert(id(n), server);
        self.start(id(n));
    }

    /// Delivers a message to a node at once.
    pub(super) fn hand(&mut self, to: NodeId, from: NodeId, message: Message) {
        let now = Mono::from_micros(self.now);
        self.engine(to).on_message(now, from, message);
    }

    pub(super) fn engine(&mut self, node: NodeId) -> &mut Engine<Tally> {
        self.servers.get_mut(&node).unwrap().engine.as_mut().unwrap()
    }

    pub(super) fn touch(&mut self, node: NodeId) {
        self.servers.get_mut(&node).unwrap().dirty = true;
    }

    pub(super) fn kill(&mut self, node: NodeId) {
        let server = self.servers.get_mut(&node).unwrap();
        server.engine = None;
        server.snapshots.crash();
        server.tasks.clear();
        server.life += 1;
        self.drop_sessions(|a, b| a == node || b == node);
    }

    pub(super) fn start(&mut self, node: NodeId) {
        let mut config = EngineConfig::new(node);
        (self.tweak)(&mut config);
        let server = self.servers.get_mut(&node).unwrap();
        let seed = self.seed ^ (node.0 << 8) ^ server.life;
        let now = Mono::from_micros(self.now);
        let engine = Engine::boot(config, seed, &server.disk, now).unwrap();
        server.standing = engine.standing();
        server.engine = Some(engine);
        server.dirty = true;
        self.connect_all();
    }

    /// Opens all sessions that are possible and not open yet.
    pub(super) fn connect_all(&mut self) {
        let up: Vec<NodeId> =
            self.servers.iter().filter(|(_, s)| s.engine.is_some()).map(|(id, _)| *id).collect();
        for &a in &up {
            for &b in &up {
                if a == b || self.cut.contains(&(a, b)) || self.arrivals.contains_key(&(a, b)) {
                    continue;
                }
                self.arrivals.insert((a, b), self.now);
                let standing = self.servers[&b].standing.clone();
                self.engine(a).on_connected(b);
                self.engine(a).on_standing(b, standing);
                self.touch(a);
            }
        }
    }

    fn drop_sessions(&mut self, hit: impl Fn(NodeId, NodeId) -> bool) {
        let gone: Vec<_> = self.arrivals.keys().copied().filter(|&(a, b)| hit(a, b)).collect();
        for (a, b) in gone {
            self.arrivals.remove(&(a, b));
            if self.servers[&a].engine.is_some() {
                self.engine(a).on_disconnected(b);
                self.touch(a);
            }
        }
        self.events.retain(|_, event| match event {
            Event::Deliver { to, from, .. } | Event::Standing { to, from, .. } => !hit(*to, *from),
            Event::Synced { .. } | Event::Task { .. } => true,
        });
    }

    pub(super) fn kill_if_up(&mut self, node: NodeId) {
        if self.servers[&node].engine.is_some() {
            self.kill(node);
        }
    }

    pub(super) fn start_all(&mut self) {
        let down = self.servers.iter().filter(|(_, s)| s.engine.is_none()).map(|(id, _)| *id);
        for node in down.collect::<Vec<_>>() {
            self.start(node);
        }
    }

    pub(super) fn draw(&mut self, bound: u64) -> u64 {
        self.chance.below(bound)
    }

    /// Ends the session between two servers, which open a new one at once.
    pub(super) fn break_session(&mut self, one: NodeId, other: NodeId) {
        self.drop_sessions(|a, b| (a, b) == (one, other) || (a, b) == (other, one));
        self.connect_all();
    }

    pub(super) fn isolate(&mut self, node: NodeId) {
        let all: Vec<NodeId> = self.servers.keys().copied().collect();
        for other in all {
            self.cut.insert((node, other));
            self.cut.insert((other, node));
        }
        self.drop_sessions(|a, b| a == node || b == node);
    }

    pub(super) fn heal(&mut self) {
        self.cut.clear();
        self.mute.clear();
        self.stuck.clear();
        self.connect_all();
    }

    fn note(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.hash ^= u64::from(*byte);
            self.hash = self.hash.wrapping_mul(0x0000_0100_0000_01b3);
        }
    }

    fn schedule(&mut self, at: u64, event: Event) {
        self.next_event += 1;
        self.events.insert((at, self.next_event), event);
    }

    /// Runs every server that has work to do, then advances to the next event or deadline.
    fn step(&mut self, until: u64) {
        let nodes: Vec<NodeId> = self.servers.keys().copied().collect();
        for node in nodes {
            self.turn(node);
        }
        let event = self.events.keys().next().map(|(at, _)| *at);
        let timer = self
            .servers
            .values()
            .filter_map(|s| s.engine.as_ref()?.poll_timeout())
            .map(Mono::as_micros)
            .min();
        let next = [event, timer].into_iter().flatten().min().unwrap_or(until);
        self.now = next.clamp(self.now, until);
        while let Some(entry) = self.events.first_entry()
            && entry.key().0 <= self.now
        {
            let event = entry.remove();
            self.perform(event);
        }
    }

    fn turn(&mut self, node: NodeId) {
        let now = Mono::from_micros(self.now);
        let server = self.servers.get_mut(&node).unwrap();
        let Some(engine) = &mut server.engine else { return };
        let due = engine.poll_timeout().is_some_and(|at| at <= now);
        if !due && !server.dirty {
            return;
        }
        server.dirty = false;
        engine.run(now);
        let mut effects = Vec::new();
        while let Some(effect) = engine.poll_effect() {
            effects.push(effect);
        }
        let draws = engine.draws();
        let standing = engine.standing();
        if server.standing != standing {
            server.standing = standing.clone();
            self.tell_standing(node, &standing);
        }
        self.note(&self.now.to_le_bytes());
        self.note(&draws.to_le_bytes());
        for effect in effects {
            if self.hashes_effects {
                self.note(format!("{node} {effect:?}").as_bytes());
            }
            self.effect(node, effect);
        }
    }

    fn tell_standing(&mut self, node: NodeId, standing: &PeerLogState) {
        for peer in self.servers.keys().copied().collect::<Vec<_>>() {
            if let Some(at) = self.arrival(node, peer, 0) {
                let standing = standing.clone();
                self.schedule(at, Event::Standing { to: peer, from: node, standing });
            }
        }
    }

    /// Returns the arrival time of a message that is sent now, which is after all earlier ones;
    /// `None` if the link is down or delivers nothing.
    fn arrival(&mut self, from: NodeId, to: NodeId, len: usize) -> Option<u64> {
        let last = *self.arrivals.get(&(from, to))?;
        if self.mute.contains(&(from, to)) {
            return None;
        }
        let at = last.max(self.now + self.latency + self.chance.below(800));
        let at = at + (len as u64).checked_div(self.rate).unwrap_or(0);
        self.arrivals.insert((from, to), at);
        Some(at)
    }

    fn effect(&mut self, node: NodeId, effect: Effect<Tally>) {
        match effect {
            Effect::Send { peer, mut message } => {
                if let Message::Append { entries, .. } = &message {
                    self.appends_sent += 1;
                    *self.entries_sent.entry(peer).or_default() += entries.len();
                }
                if let Message::SnapshotAck { window, .. } = &mut message {
                    window.take_if(|_| self.has_old_messages);
                }
                if let Message::AppendReply { samples, .. } = &mut message {
                    samples.take_if(|_| self.has_old_messages);
                }
                if matches!(message, Message::SnapshotBegin { .. }) {
                    self.snapshots_sent += 1;
                }
                if let Message::SnapshotChunk { data, .. } = &message {
                    self.chunk_bytes_sent += data.len() as u64;
                }
                let bytes = encode(&message);
                let Some(at) = self.arrival(node, peer, bytes.len()) else { return };
                self.schedule(at, Event::Deliver { to: peer, from: node, bytes });
            }
            Effect::Persist { write, records } => {
                let life = self.servers[&node].life;
                let at = self.now + 500 + self.chance.below(2_000);
                let at = at + self.slow_syncs.get(&node).unwrap_or(&0);
                self.schedule(at, Event::Synced { node, life, write, records });
            }
            Effect::Snapshot { id, task } => {
                let done = self.now + self.task_micros / 4 + self.chance.below(self.task_micros);
                let server = self.servers.get_mut(&node).unwrap();
                server.task_at = server.task_at.max(done);
                server.tasks.push_back((id, task));
                let (life, at) = (server.life, server.task_at);
                self.schedule(at, Event::Task { node, life });
            }
            Effect::Applied { .. } | Effect::StatusChanged => {}
            Effect::Proposed { id, result } => self.log.push((node, Note::Proposed(id, result))),
            Effect::ReadIndex { id, result } => self.log.push((node, Note::Read(id, result))),
            Effect::MembershipDone { change, result } => {
                self.log.push((node, Note::Change(change, result)));
            }
            Effect::Settled { how, .. } => self.log.push((node, Note::Settled(how))),
            Effect::Rejected { peer, reason } => {
                self.log.push((node, Note::Rejected(peer, reason)));
            }
            Effect::ReadLog(_) => panic!("these engines have their logs in memory"),
            Effect::Halt { reason } => self.log.push((node, Note::Halt(reason))),
        }
    }

    fn perform(&mut self, event: Event) {
        match event {
            Event::Deliver { to, from, bytes } => {
                if self.servers[&to].engine.is_some() {
                    let mut message: Message = decode("message", &bytes).unwrap();
                    if let Some(forge) = self.forge
                        && self.chance.below(4) == 0
                    {
                        let original = message.clone();
                        forge(&mut self.chance, &mut message);
                        self.hand(to, from, message);
                        message = original;
                    }
                    self.hand(to, from, message);
                    self.touch(to);
                }
            }
            Event::Standing { to, from, standing } => {
                if self.servers[&to].engine.is_some() {
                    self.engine(to).on_standing(from, standing);
                    self.touch(to);
                }
            }
            Event::Synced { node, life, write, records } => {
                if self.servers[&node].life != life {
                    return;
                }
                if self.stuck.contains(&node) {
                    let again = Event::Synced { node, life, write, records };
                    self.schedule(self.now + 10_000, again);
                    return;
                }
                let server = self.servers.get_mut(&node).unwrap();
                for record in records {
                    keep(&mut server.disk, record);
                }
                self.engine(node).on_persisted(write);
                self.touch(node);
            }
            Event::Task { node, life } => {
                if self.servers[&node].life != life {
                    return;
                }
                if self.stuck.contains(&node) || self.stuck_tasks.contains(&node) {
                    self.schedule(self.now + 10_000, Event::Task { node, life });
                    return;
                }
                let server = self.servers.get_mut(&node).unwrap();
                let (id, mut task) = server.tasks.pop_front().unwrap();
                if let SnapshotTask::Receive { data, .. } = &mut task {
                    self.received += data.len() as u64;
                    if self.spoil > 0 {
                        self.spoil -= 1;
                        let mut bytes = data.to_vec();
                        bytes[100] ^= 4;
                        *data = Bytes::from(bytes);
                    }
                }
                let done = task.perform(&mut server.snapshots, &History::default());
                server.disk.snapshot = server.snapshots.newest();
                if let Some(done) = done {
                    self.installed += usize::from(done == SnapshotDone::Installed);
                    self.engine(node).on_snapshot_done(id, done);
                    self.touch(node);
                }
            }
        }
    }

    pub(super) fn run_for(&mut self, duration: Duration) {
        let until = self.now + u64::try_from(duration.as_micros()).unwrap();
        while self.now < until {
            self.step(until);
        }
    }

    /// Runs until `done` returns a value, but for at most a minute.
    pub(super) fn until<T>(&mut self, what: &str, done: impl Fn(&Self) -> Option<T>) -> T {
        let limit = self.now + 60_000_000;
        while self.now < limit {
            if let Some(value) = done(self) {
                return value;
            }
            let next = (self.now + 1_000).min(limit);
            self.step(next);
        }
        let status: Vec<_> =
            self.servers.values().filter_map(|s| Some(s.engine.as_ref()?.status())).collect();
        panic!("never came about: {what}\n{:?}\n{status:#?}", self.log);
    }

    pub(super) fn leader(&self) -> Option<NodeId> {
        let is_leader = |id: NodeId, engine: &Engine<Tally>| {
            engine.status().role == Role::Leader && engine.status().leader == Some(id)
        };
        self.servers
            .iter()
            .find(|(id, server)| server.engine.as_ref().is_some_and(|e| is_leader(**id, e)))
            .map(|(id, _)| *id)
    }

    pub(super) fn await_leader(&mut self) -> NodeId {
        self.until("a leader", Self::leader)
    }

    pub(super) fn propose(&mut self, node: NodeId, seq: u64, payload: &[u8]) -> CommandId {
        let command = CommandId { seq, ..CommandId::default() };
        self.engine(node).propose(command, Bytes::copy_from_slice(payload));
        self.touch(node);
        command
    }

    pub(super) fn fate(&self, id: CommandId) -> Option<Result<(LogIndex, Term), ProposeError>> {
        let fate = |note: &Note| {
            if let Note::Proposed(known, fate) = note {
                (*known == id).then_some(*fate)
            } else {
                None
            }
        };
        self.log.iter().find_map(|(_, note)| fate(note))
    }

    pub(super) fn commit(&mut self, node: NodeId, seq: u64, payload: &[u8]) -> LogIndex {
        let command = self.propose(node, seq, payload);
        self.until("the commit", |world| world.fate(command)).unwrap().0
    }

    pub(super) fn tally(&self, node: NodeId) -> Tally {
        self.servers[&node].engine.as_ref().unwrap().machine()
    }

    pub(super) fn status(&self, node: NodeId) -> Status {
        self.servers[&node].engine.as_ref().unwrap().status().as_ref().clone()
    }

    pub(super) fn assert_no_trouble(&self) {
        let trouble =
            self.log.iter().find(|(_, n)| matches!(n, Note::Rejected(..) | Note::Halt(_)));
        assert_eq!(trouble, None);
    }
}
