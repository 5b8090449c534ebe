//! The servers, their processes, and the loop that drives them.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;

use super::clients::Clients;
use super::delays::Delays;
use super::disk::{Disk, LOG, TRANSFERS};
use super::fixtures::Chance;
use super::gossip::Gossip;
use super::members::{Bootstrap, Leadership};
use super::network::{Frame, Link, Tamper};
use super::replicas::Reference;
use super::safety::{Safety, Seen};
use super::setup::Setup;
use super::trace::{Counts, Note, START, Trace};
use super::workload::Workload;
use crate::codec::record::Record;
use crate::id::{Boot, CommandId, NodeId};
use crate::membership::{Formation, Pledge};
use crate::raft::{
    Ballot, BootOptions, Effect, Engine, Inadmissible, Machine, Message, PeerLogState, Role,
    SnapshotDone, SnapshotTask, Status,
};
use crate::time::{Mono, TICK};

/// Duration of a round, in which each server has a turn. Without [`Delays`], a message or a sync
/// takes at most one round.
const ROUND: Duration = Duration::from_millis(1);

/// The ids of the servers on one machine, called a slot, are this far apart.
const SLOTS: usize = 8;

/// Size of the largest cluster. The remaining slot belongs to the guest of [`Gossip`].
pub(super) const SERVERS_MAX: usize = SLOTS - 1;

pub(super) fn slot_of(id: NodeId) -> usize {
    (id.0 as usize - 1) % SLOTS
}

/// A moment at which a step can stop the cluster, so that the next one hits a narrow window.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Event {
    Pledge,
    Candidacy,
    Elected,
    Write,
    Commit,
    Truncation,
    Joint,
    Build,
    Offer,
    Chunk,
    Verify,
    Install,
}

pub(crate) struct Server<M: Machine> {
    pub(super) id: NodeId,
    pub(super) boot: Boot,
    pub(crate) disk: Disk,
    pub(super) process: Option<Box<Process<M>>>,
    pub(super) is_paused: bool,
    /// How far its clock is ahead of [`Cluster::now`].
    pub(super) clock_offset: Duration,
}

pub(super) struct Process<M: Machine> {
    pub(super) engine: Engine<M>,
    pub(super) formation: Option<Formation>,
    /// The pledge that is being written.
    pub(super) pledging: Option<Option<Pledge>>,
    pub(super) leadership: Option<Leadership>,
    /// The state of the log that was last sent to the peers.
    pub(super) log_state: PeerLogState,
    pub(super) seen: Seen,
    has_input: bool,
}

impl<M: Machine> Server<M> {
    fn new(slot: usize, setup: &Setup) -> Self {
        assert!(slot < SERVERS_MAX, "a simulated cluster has at most {SERVERS_MAX} servers");
        let id = NodeId(slot as u64 + 1);
        let (disk, clock_offset) = (Disk::new(id, setup), Duration::ZERO);
        Self { id, boot: Boot(0), disk, process: None, is_paused: false, clock_offset }
    }

    /// Returns the process, which then gets a turn in the next round.
    pub(super) fn wake(&mut self) -> Option<&mut Process<M>> {
        let process = self.process.as_mut()?;
        process.has_input = true;
        Some(process)
    }

    fn deadline(&self) -> Option<Mono> {
        let process = self.process.as_ref().filter(|_| !self.is_paused)?;
        let formation = process.formation.as_ref().and_then(Formation::poll_timeout);
        let input = process.has_input.then_some(Mono::ZERO);
        let timer = || process.engine.poll_timeout().map(|at| at - self.clock_offset);
        input.or_else(|| timer().into_iter().chain(formation).min())
    }
}

pub(crate) struct Cluster<W: Workload> {
    pub(super) setup: Setup,
    pub(crate) now: Mono,
    pub(super) turns: u64,
    pub(crate) servers: Vec<Server<W::Machine>>,
    /// By sender and receiver.
    pub(super) links: [[Link; SLOTS]; SLOTS],
    pub(crate) delays: Option<Delays>,
    pub(crate) tamper: Option<Tamper>,
    pub(super) gossip: Gossip,
    pub(super) bootstrap: Bootstrap,
    pub(super) safety: Safety,
    pub(super) reference: Reference<W::Machine>,
    /// Whether safety, the replicas and the invariant are checked.
    pub(super) is_checked: bool,
    pub(super) workload: W,
    pub(crate) chance: Chance,
    pub(super) clients: Clients,
    /// Whether a violation that concerns the workload bypasses the panic hook.
    pub(super) is_quiet: bool,
    /// The event for which the cluster runs, until it occurs.
    pub(super) awaited: Option<Event>,
    /// The server of the last step or awaited event.
    pub(super) focus: usize,
    pub(super) has_autopilot: bool,
    /// The rejections for which a fault has given cause.
    pub(crate) excused: Vec<Inadmissible>,
    /// Whether damage has taken synced entries from a server that kept its id.
    pub(super) has_lost_entries: bool,
    /// Whether the run ends before servers in doubt give up entries that they have lost.
    pub(super) may_end_early: bool,
    /// Whether the faults are beyond what the engine promises to survive. That ends the run.
    pub(super) is_void: bool,
    pub(super) trace: Trace,
    pub(crate) notes: Vec<(NodeId, Note)>,
    pub(crate) counts: Counts,
}

impl<W: Workload> Cluster<W> {
    /// Returns a cluster whose servers have not started.
    pub(super) fn new(setup: Setup, workload: W, mut trace: Trace) -> Self {
        trace.effect(format_args!("{setup:?}"));
        Self {
            now: START,
            turns: 0,
            servers: (0..setup.servers).map(|slot| Server::new(slot, &setup)).collect(),
            links: Default::default(),
            delays: None,
            tamper: None,
            gossip: Gossip::new(&setup),
            bootstrap: Bootstrap::default(),
            safety: Safety::default(),
            reference: Reference::default(),
            is_checked: true,
            workload,
            chance: Chance(setup.seed),
            clients: Clients::new(setup.seed),
            is_quiet: false,
            awaited: None,
            focus: 0,
            has_autopilot: setup.gossip.is_some(),
            excused: Vec::new(),
            has_lost_entries: false,
            may_end_early: true,
            is_void: false,
            trace,
            notes: Vec::new(),
            counts: Counts::default(),
            setup,
        }
    }

    /// Starts all servers for the first time.
    pub(super) fn start_all(&mut self) {
        if self.setup.is_contested() {
            // Servers propose different clusters only while they know different peers.
            self.links.iter_mut().flatten().for_each(|it| it.is_cut = self.chance.below(5) == 0);
        }
        self.slots().for_each(|slot| self.start(slot));
    }

    /// Adds a server that has not started, and returns its slot.
    pub(super) fn add_server(&mut self) -> usize {
        self.servers.push(Server::new(self.setup.servers, &self.setup));
        self.setup.servers += 1;
        self.setup.servers - 1
    }

    /// Returns the time that the engine of a server sees.
    pub(super) fn clock(&self, slot: usize) -> Mono {
        self.now + self.servers[slot].clock_offset
    }

    pub(super) fn slots(&self) -> Range<usize> {
        0..self.setup.servers
    }

    pub(super) fn is_up(&self, slot: usize) -> bool {
        self.servers[slot].process.is_some()
    }

    /// Returns whether the server with this id still has its disk.
    pub(super) fn exists(&self, id: &NodeId) -> bool {
        self.servers[slot_of(*id)].id == *id
    }

    pub(super) fn process(&mut self, slot: usize) -> &mut Process<W::Machine> {
        self.servers[slot].wake().expect("the server is up")
    }

    pub(super) fn status(&self, slot: usize) -> Option<&Status> {
        Some(self.servers[slot].process.as_ref()?.engine.status())
    }

    pub(super) fn leads(&self, slot: usize) -> bool {
        self.status(slot).is_some_and(|it| it.role == Role::Leader)
    }

    /// Returns the server that was elected last.
    pub(super) fn leader(&self) -> usize {
        self.safety.leaders.last_key_value().map_or(0, |(_, id)| slot_of(*id))
    }

    /// Ends the run with a violation.
    pub(super) fn fail(&self, reason: String) -> ! {
        if self.is_quiet {
            std::panic::resume_unwind(Box::new(reason));
        }
        panic!("{reason}");
    }

    pub(crate) fn submit(&mut self, slot: usize, id: CommandId, command: Bytes) {
        if self.trace.has_events() {
            let (server, command) = (self.servers[slot].id.0, self.workload.describe(&command));
            self.trace.event(self.now, format_args!("server {server} gets the command {command}"));
        }
        self.safety.on_proposal(id, &command);
        self.process(slot).engine.propose(id, command);
    }

    pub(super) fn read_index(&mut self, slot: usize, id: u64) {
        let begun = (self.now, self.safety.committed_len());
        let process = self.process(slot);
        process.seen.reads.insert(id, begun);
        process.engine.read_index(id);
    }

    /// Starts a server that is down. One that must not use its files gets a new disk.
    pub(super) fn start(&mut self, slot: usize) {
        let clock = self.clock(slot);
        let Server { id, boot, disk, process: None, .. } = &mut self.servers[slot] else { return };
        boot.0 += 1;
        let (id, boot) = (*id, *boot);
        let Some(has_lost) = disk.recover(id, boot) else { return self.replace_disk(slot) };
        if has_lost {
            self.has_lost_entries = true;
            self.excused.push(Inadmissible::LostEntries);
        }
        let log = &disk.synced;
        self.trace.effect(format_args!("{id:?} starts, in doubt: {:?}", log.doubt));
        let (count, snapshot) = (log.entries.len(), log.snapshot.as_ref().map(|it| it.index().0));
        let snapshot = snapshot.map(|it| format!(" and a snapshot up to entry {it}"));
        let (server, snapshot) = (id.0, snapshot.unwrap_or_default());
        let text = format_args!("server {server} starts with {count} log entries{snapshot}");
        self.trace.event(self.now, text);
        let entries = log.entries.iter().cloned();
        let entries = entries.map(|(index, term, body)| Record::Entry { index, term, body });
        for record in entries.chain(log.vote.clone().map(Record::Vote)) {
            if self.is_checked {
                self.safety.on_synced(id, &record);
            }
        }
        let (seed, replay_through) =
            (self.chance.below(u64::MAX), log.entries.get(2).map(|it| it.0));
        let reader = disk.readable.as_ref().map(|it| it.reader());
        let options = BootOptions::default().replaying_through(replay_through).with_log(reader);
        let engine = Engine::boot_with(self.setup.engine(id), seed, log, options, clock);
        let engine = engine.expect("recovery: the engine refuses its own log");
        let peers = self.servers.iter().filter_map(|it| it.process.as_ref());
        let mut promises = peers.filter_map(|it| it.engine.promise_of(id));
        let seems_older = !self.has_lost_entries && promises.any(|it| engine.footing().breaks(&it));
        assert!(!seems_older, "recovery: {id:?} reports less than it has confirmed");
        self.servers[slot].process = Some(Box::new(Process {
            log_state: engine.standing(),
            engine,
            formation: None,
            pledging: None,
            leadership: None,
            seen: Seen::default(),
            has_input: true,
        }));
        self.gossip.start(self.now, id, boot);
        self.begin_bootstrap(slot, seed);
        self.connect();
    }

    /// Ends a process. Unless that `is_noticed`, its peers keep their sessions.
    pub(super) fn stop(&mut self, slot: usize, is_noticed: bool) {
        if self.servers[slot].process.take().is_some() {
            self.counts.crashes += 1;
            self.trace.event(self.now, format_args!("server {} stops", self.servers[slot].id.0));
            self.abandon_clients(slot);
        }
        self.gossip.rosters[slot] = None;
        for other in self.slots() {
            self.hang_up(slot, other);
            if is_noticed {
                self.hang_up(other, slot);
            }
        }
    }

    /// Starts a stopped server with an empty disk and a new id.
    pub(super) fn replace_disk(&mut self, slot: usize) {
        let server = &mut self.servers[slot];
        let (old, new) = (server.id.0, server.id.0 + SLOTS as u64);
        self.trace.event(self.now, format_args!("server {old} loses its disk, and becomes {new}"));
        server.id.0 = new;
        server.disk = Disk::new(server.id, &self.setup);
        self.start(slot);
    }

    pub(super) fn run_for(&mut self, millis: u64) {
        self.run_until(millis, &|_| false);
    }

    /// Runs all that is not held. Returns `false` if the time is over before it `is_done`.
    pub(super) fn run_until(&mut self, millis: u64, is_done: &dyn Fn(&Self) -> bool) -> bool {
        let end = self.now + Duration::from_millis(millis);
        while self.now < end && !self.is_void {
            if self.run_round(end, is_done) {
                return true;
            }
        }
        self.is_void || is_done(self)
    }

    /// Runs all servers that have work, and advances the time: up to `end` if nothing happens
    /// earlier. Returns `true` at once if the run is void after a turn, or `is_done`.
    pub(crate) fn run_round(&mut self, end: Mono, is_done: &dyn Fn(&Self) -> bool) -> bool {
        let (now, turns) = (self.now, self.turns);
        let has_gossiped = self.setup.gossip.is_some()
            && self.gossip.run(now, &|a, b| self.links[a][b].is_cut || self.servers[a].is_paused);
        for slot in self.slots() {
            if self.is_up(slot) && !self.servers[slot].is_paused {
                self.receive(slot);
                while self.complete(slot, !self.servers[slot].disk.held) {}
            }
            if self.servers[slot].deadline().is_some_and(|at| at <= now) {
                self.turn(slot);
                if self.is_void || is_done(self) {
                    return true;
                }
            }
        }
        let round = if self.delays.is_some() { TICK } else { ROUND };
        self.now = now + round;
        // A turn may have given work to a disk or a peer. Only delays say when that is due.
        let is_busy = self.turns != turns && self.delays.is_none();
        if !is_busy && !has_gossiped {
            let timers = self.servers.iter().filter_map(Server::deadline);
            let running = self.servers.iter().filter(|it| it.process.is_some() && !it.is_paused);
            let disks = running.filter_map(|it| it.disk.next_completion(now));
            let next = timers.chain(disks).chain(self.next_arrival(now));
            self.now = next.chain(self.gossip.deadline()).fold(end, Mono::min).max(self.now);
        }
        false
    }

    /// Runs the disks, and the servers that have input. Returns whether any server had a turn.
    pub(super) fn run_inputs(&mut self) -> bool {
        let turns = self.turns;
        for slot in self.slots() {
            while self.complete(slot, !self.servers[slot].disk.held) {}
            let server = &mut self.servers[slot];
            // After a completed write, openraft waits a microsecond before it takes the next one.
            if let Some(at) = server.deadline().filter(|at| *at <= self.now + 2 * TICK) {
                server.clock_offset += at.saturating_since(self.now);
                self.turn(slot);
            }
        }
        self.turns != turns
    }

    /// Completes one piece of a disk's work of these kinds. Returns whether there was any.
    pub(super) fn complete(&mut self, slot: usize, kinds: u8) -> bool {
        let Server { id, disk, process: Some(process), .. } = &mut self.servers[slot] else {
            return false;
        };
        let syncs = kinds & LOG != 0 && !disk.is_full && disk.sync_at <= self.now;
        if syncs && let Some((write, records)) = disk.sync() {
            if self.is_checked {
                records.iter().for_each(|record| self.safety.on_synced(*id, record));
            }
            process.engine.on_persisted(write);
        } else if syncs && let Some(pledge) = process.pledging.take() {
            disk.pledge = pledge;
            process.formation.as_mut().expect("it has pledged").on_persisted(self.now);
        } else if let Some(work) = disk.work.pop_front_if(|_| kinds & TRANSFERS != 0) {
            process.engine.on_work_done(work.perform());
        } else if let Some((task_id, task)) = disk.next_task(kinds, self.now) {
            if let SnapshotTask::Receive { data, .. } = &task {
                self.counts.chunk_bytes_written += data.len() as u64;
            }
            if let Some(done) = disk.perform(task, self.setup.chunk_len) {
                if done == SnapshotDone::Installed {
                    self.counts.snapshots_installed += 1;
                    self.trace.event(self.now, format_args!("server {} installs a snapshot", id.0));
                }
                process.engine.on_snapshot_done(task_id, done);
            }
        } else {
            return false;
        }
        process.has_input = true;
        true
    }

    /// Runs one server, checks it, and carries out its effects.
    pub(super) fn turn(&mut self, slot: usize) {
        self.run_bootstrap(slot);
        let (id, clock) = (self.servers[slot].id, self.clock(slot));
        let Some(process) = &mut self.servers[slot].process else { return };
        (self.turns, process.has_input) = (self.turns + 1, false);
        let engine = &mut process.engine;
        let before = engine.status().clone();
        // Servers in doubt that have to decide without a leader may give up what they have lost.
        let may_lose = self.has_lost_entries && self.may_end_early;
        self.is_void |= may_lose && before.doubt.is_some() && engine.waiting().is_none();
        if self.is_void {
            return;
        }
        engine.run(clock);
        let effects: Vec<_> = std::iter::from_fn(|| engine.poll_effect()).collect();
        let (status, log_state) = (engine.status().clone(), engine.standing());
        let has_news = std::mem::replace(&mut process.log_state, log_state.clone()) != log_state;
        for effect in &effects {
            let is_status = matches!(effect, Effect::StatusChanged);
            let shown: &dyn std::fmt::Debug = if is_status { &status } else { effect };
            self.trace.effect(format_args!("{} ms {id:?} {shown:?}", self.now.as_micros() / 1_000));
            self.notes.extend(Note::of(effect).map(|note| (id, note)));
        }
        self.trace.status(self.now, id, &before, &status);
        if self.is_checked {
            self.check_turn(slot, &effects);
            self.answer_clients(slot, &effects);
        }
        if has_news {
            for peer in self.slots() {
                self.send(slot, self.servers[peer].id, Frame::LogState(log_state.clone()));
            }
        }
        self.occurs(
            slot,
            Event::Elected,
            status.role == Role::Leader && before.role != status.role,
        );
        self.occurs(slot, Event::Commit, status.committed > before.committed);
        self.occurs(slot, Event::Joint, status.is_joint != before.is_joint);
        effects.into_iter().for_each(|effect| self.carry_out(slot, effect));
        self.run_autopilot(slot);
    }

    fn check_turn(&mut self, slot: usize, effects: &[Effect<W::Machine>]) {
        let Server { id, disk, process: Some(process), .. } = &mut self.servers[slot] else {
            return;
        };
        let Process { engine, seen, .. } = &mut **process;
        effects.iter().for_each(|effect| self.safety.learn(effect, &disk.synced));
        self.safety.check_server(*id, engine, seen);
        effects.iter().for_each(|effect| self.safety.check_effect(*id, engine, seen, effect));
        self.check_invariant();
        self.check_replica(slot, effects);
        for effect in effects {
            if let Effect::Send { message: Message::VoteReply { granted: true, .. }, .. } = effect {
                self.check_grant(slot);
            } else if let Effect::Rejected { peer, reason } = effect {
                assert!(self.excused.contains(reason), "admission: {peer:?} is accused: {reason}");
            } else if let Effect::Halt { reason } = effect {
                panic!("halt: {reason}");
            }
        }
    }

    pub(super) fn occurs(&mut self, slot: usize, event: Event, occurs: bool) {
        if occurs && self.awaited == Some(event) {
            (self.awaited, self.focus) = (None, slot);
        }
    }

    fn carry_out(&mut self, slot: usize, effect: Effect<W::Machine>) {
        match effect {
            Effect::Send { peer, message } => {
                let stands = matches!(message, Message::Vote { ballot: Ballot::Binding, .. });
                self.occurs(slot, Event::Candidacy, stands);
                let offers = matches!(message, Message::SnapshotBegin { .. });
                self.occurs(slot_of(peer), Event::Offer, offers);
                self.counts.on_send(peer, &message);
                let Some(tamper) = self.tamper else {
                    return self.send(slot, peer, Frame::Raft(message));
                };
                for message in tamper(&mut self.chance, message) {
                    self.send(slot, peer, Frame::Raft(message));
                }
            }
            Effect::Persist { write, records } => {
                let truncates = records.iter().any(|it| matches!(it, Record::Truncate { .. }));
                self.occurs(slot, Event::Truncation, truncates);
                self.occurs(slot, Event::Write, true);
                let Server { id, disk, .. } = &mut self.servers[slot];
                disk.write(write, records);
                if let Some(delays) = &self.delays {
                    disk.sync_at = self.now + delays.sync(*id, &mut self.chance);
                }
            }
            Effect::Snapshot { id, task } => {
                self.occurs(slot, Event::Build, matches!(task, SnapshotTask::Build(_)));
                self.occurs(slot, Event::Chunk, matches!(task, SnapshotTask::Receive { .. }));
                self.occurs(slot, Event::Verify, matches!(task, SnapshotTask::Verify { .. }));
                self.occurs(slot, Event::Install, matches!(task, SnapshotTask::Install { .. }));
                let due = self.delays.as_ref().map(|it| self.now + it.task(&mut self.chance));
                self.servers[slot].disk.tasks.push_back((due.unwrap_or(Mono::ZERO), id, task));
            }
            Effect::Work(work) => self.servers[slot].disk.work.push_back(work),
            Effect::MembershipDone { .. } => {
                self.process(slot).leadership.iter_mut().for_each(|it| it.changes.on_change_done());
            }
            Effect::Applied { .. }
            | Effect::Proposed { .. }
            | Effect::ReadIndex { .. }
            | Effect::StatusChanged
            | Effect::Settled { .. }
            | Effect::Rejected { .. }
            | Effect::Halt { .. } => {}
        }
    }

    /// A server whose log was cut votes only after every voter has answered.
    fn check_grant(&self, slot: usize) {
        let Server { id, disk, process: Some(process), .. } = &self.servers[slot] else { return };
        let has_answered = |voter| voter == id || process.seen.met.contains(voter);
        let may_vote = disk.synced.doubt.is_none()
            || disk.synced.vote.is_none()
            || self.safety.all_halves.iter().any(|half| half.iter().all(has_answered));
        assert!(may_vote, "election safety: {id:?} votes although it may have lost entries");
    }
}
