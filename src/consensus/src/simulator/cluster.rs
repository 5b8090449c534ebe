//! The servers, their processes, and the loop that drives them.

use std::fmt::Arguments;
use std::ops::Range;
use std::time::Duration;

use super::disk::{Disk, LOG, TRANSFERS};
use super::fixtures::{Chance, Tally};
use super::gossip::Gossip;
use super::members::{Founding, Leadership};
use super::network::{Frame, Link};
use super::safety::{Safety, Seen};
use super::setup::Setup;
use crate::codec::record::Record;
use crate::consensus::{
    Ballot, BootOptions, Effect, Engine, Inadmissible, Message, PeerLogState, Role, SnapshotTask,
    Status,
};
use crate::id::{Boot, CommandId, NodeId};
use crate::membership::{Formation, Pledge};
use crate::time::Mono;

/// Duration of a round, in which each server has a turn.
const ROUND: Duration = Duration::from_millis(1);

/// The ids of the servers on one machine, called a slot, are this far apart.
const SLOTS: usize = 8;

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

pub(super) struct Server {
    pub(super) id: NodeId,
    pub(super) boot: Boot,
    pub(super) disk: Disk,
    pub(super) process: Option<Box<Process>>,
    pub(super) is_paused: bool,
}

pub(super) struct Process {
    pub(super) engine: Engine<Tally>,
    pub(super) formation: Option<Formation>,
    /// The pledge that is being written.
    pub(super) pledging: Option<Option<Pledge>>,
    pub(super) leadership: Option<Leadership>,
    /// The state of the log that was last sent to the peers.
    pub(super) standing: PeerLogState,
    pub(super) seen: Seen,
    has_input: bool,
}

impl Server {
    /// Returns the process, which then gets a turn in the next round.
    pub(super) fn wake(&mut self) -> Option<&mut Process> {
        let process = self.process.as_mut()?;
        process.has_input = true;
        Some(process)
    }

    fn deadline(&self) -> Option<Mono> {
        let process = self.process.as_ref().filter(|_| !self.is_paused)?;
        let formation = process.formation.as_ref().and_then(Formation::poll_timeout);
        let input = process.has_input.then_some(Mono::ZERO);
        input.or_else(|| process.engine.poll_timeout().into_iter().chain(formation).min())
    }
}

pub(super) struct Cluster {
    pub(super) setup: Setup,
    pub(super) now: Mono,
    pub(super) turns: u64,
    pub(super) servers: Vec<Server>,
    /// By sender and receiver.
    pub(super) links: [[Link; SLOTS]; SLOTS],
    pub(super) gossip: Gossip,
    pub(super) founding: Founding,
    pub(super) safety: Safety,
    pub(super) chance: Chance,
    /// The event for which the cluster runs, until it occurs.
    pub(super) awaited: Option<Event>,
    /// The server of the last step or awaited event.
    pub(super) focus: usize,
    pub(super) has_autopilot: bool,
    /// The rejections for which a fault has given cause.
    pub(super) excused: Vec<Inadmissible>,
    /// Whether damage has taken synced entries from a server that kept its id.
    has_lost_entries: bool,
    /// Whether the faults are beyond what the engine promises to survive. That ends the run.
    pub(super) is_void: bool,
    pub(super) trace: fn(Arguments<'_>),
}

impl Cluster {
    pub(super) fn new(setup: Setup, trace: fn(Arguments<'_>)) -> Self {
        trace(format_args!("{setup:?}"));
        let server = |id| {
            let disk = Disk::new(id, &setup);
            Server { id, boot: Boot(0), disk, process: None, is_paused: false }
        };
        let mut cluster = Self {
            setup,
            now: Mono::ZERO + Duration::from_secs(100),
            turns: 0,
            servers: (1..=setup.servers as u64).map(NodeId).map(server).collect(),
            links: Default::default(),
            gossip: Gossip::new(&setup),
            founding: Founding::default(),
            safety: Safety::default(),
            chance: Chance(setup.seed),
            awaited: None,
            focus: 0,
            has_autopilot: setup.gossip.is_some(),
            excused: Vec::new(),
            has_lost_entries: false,
            is_void: false,
            trace,
        };
        if setup.is_contested() {
            // Servers propose different clusters only while they know different peers.
            cluster
                .links
                .iter_mut()
                .flatten()
                .for_each(|it| it.is_cut = cluster.chance.below(5) == 0);
        }
        cluster.slots().for_each(|slot| cluster.start(slot));
        // Most inputs begin with a leader.
        if !setup.seed.is_multiple_of(8) {
            cluster.run_for(20);
        }
        cluster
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

    pub(super) fn process(&mut self, slot: usize) -> &mut Process {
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

    pub(super) fn propose(&mut self, slot: usize, padding: usize) {
        let Some(process) = self.servers[slot].wake() else { return };
        let seq = self.safety.proposals.len();
        self.safety.proposals.push(format!("{seq:padding$}").into());
        let id = CommandId { seq: seq as u64, ..CommandId::default() };
        process.engine.propose(id, self.safety.proposals[seq].clone());
    }

    /// Starts a server that is down. One that must not use its files gets a new disk.
    pub(super) fn start(&mut self, slot: usize) {
        let Server { id, boot, disk, process: None, .. } = &mut self.servers[slot] else { return };
        boot.0 += 1;
        let (id, boot) = (*id, *boot);
        let Some(has_lost) = disk.recover(id, boot) else { return self.replace_disk(slot) };
        if has_lost {
            self.has_lost_entries = true;
            self.excused.push(Inadmissible::LostEntries);
        }
        let log = &disk.synced;
        (self.trace)(format_args!("{id:?} starts, in doubt: {:?}", log.doubt));
        let entries = log.entries.iter().cloned();
        let entries = entries.map(|(index, term, body)| Record::Entry { index, term, body });
        for record in entries.chain(log.vote.clone().map(Record::Vote)) {
            self.safety.on_synced(id, &record);
        }
        let (seed, told) = (self.chance.below(u64::MAX), log.entries.get(2).map(|it| it.0));
        let reader = disk.readable.as_ref().map(|it| it.reader());
        let options = BootOptions::default().replaying_through(told).with_log(reader);
        let engine = Engine::boot_with(self.setup.engine(id), seed, log, options, self.now);
        let engine = engine.expect("recovery: the engine refuses its own log");
        let peers = self.servers.iter().filter_map(|it| it.process.as_ref());
        let mut promises = peers.filter_map(|it| it.engine.promise_of(id));
        let seems_older = !self.has_lost_entries && promises.any(|it| engine.footing().breaks(&it));
        assert!(!seems_older, "recovery: {id:?} reports less than it has confirmed");
        self.servers[slot].process = Some(Box::new(Process {
            standing: engine.standing(),
            engine,
            formation: None,
            pledging: None,
            leadership: None,
            seen: Seen::default(),
            has_input: true,
        }));
        self.gossip.start(self.now, id, boot);
        self.begin_founding(slot, seed);
        self.connect();
    }

    /// Ends a process. Unless that `is_noticed`, its peers keep their sessions.
    pub(super) fn stop(&mut self, slot: usize, is_noticed: bool) {
        self.servers[slot].process = None;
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
        server.id.0 += SLOTS as u64;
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
            let turns = self.turns;
            let has_gossiped = self
                .gossip
                .run(self.now, &|a, b| self.links[a][b].is_cut || self.servers[a].is_paused);
            for slot in self.slots() {
                if self.is_up(slot) && !self.servers[slot].is_paused {
                    self.receive(slot);
                    while self.complete(slot, !self.servers[slot].disk.held) {}
                }
                if self.servers[slot].deadline().is_some_and(|at| at <= self.now) {
                    self.turn(slot);
                    if self.is_void || is_done(self) {
                        return true;
                    }
                }
            }
            self.now = self.now + ROUND;
            if self.turns == turns && !has_gossiped {
                let timers = self.servers.iter().filter_map(Server::deadline);
                self.now = timers.chain(self.gossip.deadline()).fold(end, Mono::min).max(self.now);
            }
        }
        self.is_void || is_done(self)
    }

    /// Completes one piece of a disk's work of these kinds. Returns whether there was any.
    pub(super) fn complete(&mut self, slot: usize, kinds: u8) -> bool {
        let Server { id, disk, process: Some(process), .. } = &mut self.servers[slot] else {
            return false;
        };
        let syncs = kinds & LOG != 0 && !disk.is_full;
        if syncs && let Some((write, records)) = disk.sync() {
            records.iter().for_each(|record| self.safety.on_synced(*id, record));
            process.engine.on_persisted(write);
        } else if syncs && let Some(pledge) = process.pledging.take() {
            disk.pledge = pledge;
            process.formation.as_mut().expect("it has pledged").on_persisted(self.now);
        } else if let Some(read) = disk.reads.pop_front_if(|_| kinds & TRANSFERS != 0) {
            process.engine.on_log_read(read.perform());
        } else if let Some((task_id, task)) = disk.next_task(kinds) {
            if let Some(done) = disk.perform(task, self.setup.chunk_len) {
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
        self.run_founding(slot);
        let Server { id, disk, process: Some(process), .. } = &mut self.servers[slot] else {
            return;
        };
        (self.turns, process.has_input) = (self.turns + 1, false);
        let Process { engine, seen, .. } = &mut **process;
        let before = engine.status().clone();
        // Servers in doubt that have to decide without a leader may give up what they have lost.
        self.is_void |=
            self.has_lost_entries && before.doubt.is_some() && engine.waiting().is_none();
        if self.is_void {
            return;
        }
        engine.run(self.now);
        let effects: Vec<_> = std::iter::from_fn(|| engine.poll_effect()).collect();
        let (status, standing) = (engine.status().clone(), engine.standing());
        for effect in &effects {
            let is_status = matches!(effect, Effect::StatusChanged);
            let shown: &dyn std::fmt::Debug = if is_status { &status } else { effect };
            (self.trace)(format_args!("{} ms {id:?} {shown:?}", self.now.as_micros() / 1_000));
            self.safety.learn(effect, &disk.synced);
        }
        self.safety.check_server(*id, engine, seen);
        effects.iter().for_each(|effect| self.safety.check_effect(*id, engine, seen, effect));
        if process.standing != standing {
            process.standing = standing.clone();
            for peer in self.slots() {
                self.send(slot, self.servers[peer].id, Frame::Standing(standing.clone()));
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

    pub(super) fn occurs(&mut self, slot: usize, event: Event, occurs: bool) {
        if occurs && self.awaited == Some(event) {
            (self.awaited, self.focus) = (None, slot);
        }
    }

    fn carry_out(&mut self, slot: usize, effect: Effect<Tally>) {
        match effect {
            Effect::Send { peer, message } => {
                let stands = matches!(message, Message::Vote { ballot: Ballot::Binding, .. });
                self.occurs(slot, Event::Candidacy, stands);
                let offers = matches!(message, Message::SnapshotBegin { .. });
                self.occurs(slot_of(peer), Event::Offer, offers);
                if let Message::VoteReply { granted: true, .. } = message {
                    self.check_grant(slot);
                }
                self.send(slot, peer, Frame::Raft(message));
            }
            Effect::Persist { write, records } => {
                let truncates = records.iter().any(|it| matches!(it, Record::Truncate { .. }));
                self.occurs(slot, Event::Truncation, truncates);
                self.occurs(slot, Event::Write, true);
                self.servers[slot].disk.write(write, records);
            }

            Effect::Snapshot { id, task } => {
                self.occurs(slot, Event::Build, matches!(task, SnapshotTask::Build(_)));
                self.occurs(slot, Event::Chunk, matches!(task, SnapshotTask::Receive { .. }));
                self.occurs(slot, Event::Verify, matches!(task, SnapshotTask::Verify { .. }));
                self.occurs(slot, Event::Install, matches!(task, SnapshotTask::Install { .. }));
                self.servers[slot].disk.tasks.push_back((id, task));
            }
            Effect::ReadLog(read) => self.servers[slot].disk.reads.push_back(read),
            Effect::MembershipDone { .. } => {
                self.process(slot).leadership.iter_mut().for_each(|it| it.changes.on_change_done());
            }
            Effect::Rejected { peer, reason } => {
                assert!(self.excused.contains(&reason), "admission: {peer:?} is accused: {reason}");
            }
            Effect::Halt { reason } => panic!("halt: {reason}"),
            Effect::Applied { .. }
            | Effect::Proposed { .. }
            | Effect::ReadIndex { .. }
            | Effect::StatusChanged
            | Effect::Settled { .. } => {}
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
