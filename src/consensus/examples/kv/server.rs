//! The driver of one engine. It takes packets and calls, and returns packets and answers.
//!
//! Its files are in memory, and complete each operation at once. A driver with real files does that
//! work on other threads, and passes the results to the engine when they are ready.

use std::collections::{BTreeMap, BTreeSet};

use cronclave_consensus::codec::encode;
use cronclave_consensus::codec::memory_disk::MemoryDisk;
use cronclave_consensus::codec::memory_reader::MemoryReader;
use cronclave_consensus::codec::memory_snapshots::MemorySnapshots;
use cronclave_consensus::codec::snapshot::History;
use cronclave_consensus::id::{CommandId, LogIndex, NodeId};
use cronclave_consensus::raft::{
    BootOptions, Change, Effect, Engine, EngineConfig, Message, Peer, PeerLogState, Status,
};
use cronclave_consensus::time::Mono;

use crate::Result;
use crate::store::{Reply, Request, RequestId, Store};

/// What servers send to each other.
pub(crate) enum Packet {
    Raft(Message),
    LogState(PeerLogState),
}

/// What a client asks of a server. Each call may be repeated.
#[derive(Clone, Debug)]
pub(crate) enum Call {
    Write(Request),
    Read(String),
    AddLearner(NodeId),
    ChangeVoters(BTreeSet<NodeId>),
}

#[derive(Debug)]
pub(crate) enum Answer {
    /// The call has succeeded. A read returns the value, and a write the one before it.
    Done(Option<String>),
    /// The call has failed, or its outcome is unknown.
    Retry,
}

/// The number by which a caller recognizes its answer.
pub(crate) type Ticket = u64;

pub(crate) enum Output {
    Send(NodeId, Packet),
    Answer(Ticket, Answer),
}

pub(crate) struct Files {
    log: MemoryDisk,
    snapshots: MemorySnapshots,
}

impl Files {
    pub(crate) fn new(id: NodeId) -> Self {
        Self { log: MemoryDisk::new(id), snapshots: MemorySnapshots::default() }
    }
}

pub(crate) struct Server {
    id: NodeId,
    engine: Engine<Store>,
    files: Files,
    /// Reads old entries back from the log, so that they need not stay in memory.
    reader: MemoryReader,
    peers: BTreeSet<NodeId>,
    /// The state of the log as the peers know it.
    log_state: PeerLogState,
    writes: BTreeMap<Ticket, RequestId>,
    /// The key of each read, and the entry that it waits for once the engine has named that.
    reads: BTreeMap<Ticket, (String, Option<LogIndex>)>,
    changes: Vec<(Ticket, Change)>,
    outputs: Vec<Output>,
}

impl Server {
    /// Starts from the newest snapshot and the log after it.
    pub(crate) fn start(id: NodeId, mut files: Files, seed: u64, now: Mono) -> Result<Self> {
        let mut config = EngineConfig::new(id);
        // Far below the defaults, so that a few writes lead to a snapshot.
        (config.log.snapshot_after_bytes, config.log.keep_entries) = (1_000, 5);
        files.log.set_snapshot(files.snapshots.newest());
        let recovered = files.log.recover()?;
        let reader = MemoryReader::open(&files.log);
        let options = BootOptions::default().with_log(Some(reader.reader()));
        let engine = Engine::boot_with(config, seed, &recovered, options, now)?;
        Ok(Self {
            id,
            log_state: engine.standing(),
            engine,
            files,
            reader,
            peers: BTreeSet::new(),
            writes: BTreeMap::new(),
            reads: BTreeMap::new(),
            changes: Vec::new(),
            outputs: Vec::new(),
        })
    }

    /// Cuts the power. The files keep only what was synced.
    pub(crate) fn crash(mut self) -> Files {
        self.files.log.crash(|_| 0..0);
        self.files.snapshots.crash();
        self.files
    }

    /// Bootstraps the cluster. Only one server does this, and only once.
    pub(crate) fn initialize(&mut self, voters: &[NodeId]) {
        self.engine.initialize(voters.iter().map(|id| (*id, Peer::default())).collect());
    }

    pub(crate) fn status(&self) -> &Status {
        self.engine.status()
    }

    /// Returns the local state, which may lag behind the leader's.
    pub(crate) fn store(&self) -> Store {
        self.engine.machine()
    }

    pub(crate) fn on_connected(&mut self, peer: NodeId) {
        self.peers.insert(peer);
        self.engine.on_connected(peer);
        self.outputs.push(Output::Send(peer, Packet::LogState(self.log_state.clone())));
    }

    pub(crate) fn on_disconnected(&mut self, now: Mono, peer: NodeId) {
        self.peers.remove(&peer);
        // A packet must not reach a later session.
        self.outputs.retain(|output| !matches!(output, Output::Send(to, _) if *to == peer));
        self.engine.set_now(now);
        self.engine.on_disconnected(peer);
    }

    pub(crate) fn on_packet(&mut self, now: Mono, peer: NodeId, packet: Packet) {
        match packet {
            Packet::Raft(message) => self.engine.on_message(now, peer, message),
            Packet::LogState(state) => self.engine.on_standing(peer, state),
        }
    }

    pub(crate) fn on_call(&mut self, ticket: Ticket, call: Call) {
        match call {
            Call::Write(request) => {
                self.writes.insert(ticket, request.id);
                let id = CommandId { node: self.id, seq: ticket, ..CommandId::default() };
                self.engine.propose(id, encode(&request));
            }
            Call::Read(key) => {
                self.reads.insert(ticket, (key, None));
                self.engine.read_index(ticket);
            }
            Call::AddLearner(id) => {
                self.changes.push((ticket, Change::AddLearner(id)));
                self.engine.add_learner(id, Peer::default());
            }
            Call::ChangeVoters(voters) => {
                self.changes.push((ticket, Change::Voters(voters.clone())));
                self.engine.change_voters(voters);
            }
        }
    }

    /// Runs the engine, and carries out its effects.
    pub(crate) fn turn(&mut self, now: Mono) -> Result<Vec<Output>> {
        self.engine.run(now);
        while let Some(effect) = self.engine.poll_effect() {
            self.carry_out(effect)?;
        }
        self.answer_reads();
        let state = self.engine.standing();
        if state != self.log_state {
            let report = |peer: &NodeId| Output::Send(*peer, Packet::LogState(state.clone()));
            self.outputs.extend(self.peers.iter().map(report));
            self.log_state = state;
        }
        Ok(std::mem::take(&mut self.outputs))
    }

    fn carry_out(&mut self, effect: Effect<Store>) -> Result {
        match effect {
            Effect::Send { peer, message } => {
                self.outputs.push(Output::Send(peer, Packet::Raft(message)));
            }
            Effect::Persist { write, records } => {
                self.files.log.write(&records, None)?;
                self.files.log.finish();
                self.reader.follow(&self.files.log);
                self.engine.on_persisted(write);
            }
            Effect::Snapshot { id, task } => {
                // A history is data beside the machine that snapshots carry. The store has none.
                if let Some(done) = task.perform(&mut self.files.snapshots, &History::default()) {
                    self.engine.on_snapshot_done(id, done);
                }
            }
            Effect::Work(work) => self.engine.on_work_done(work.perform()),
            Effect::Applied { reply: Reply::Done { id, previous }, .. } => {
                for (ticket, _) in self.writes.extract_if(.., |_, waiting| *waiting == id) {
                    self.outputs.push(Output::Answer(ticket, Answer::Done(previous.clone())));
                }
            }
            // The reply to a write that was applied has come before this.
            Effect::Proposed { id, .. } => {
                if self.writes.remove(&id.seq).is_some() {
                    self.outputs.push(Output::Answer(id.seq, Answer::Retry));
                }
            }
            Effect::ReadIndex { id, result: Ok(index) } => {
                self.reads.entry(id).and_modify(|(_, awaited)| *awaited = Some(index));
            }
            Effect::ReadIndex { id, result: Err(_) } => {
                self.reads.remove(&id);
                self.outputs.push(Output::Answer(id, Answer::Retry));
            }
            Effect::MembershipDone { change, result } => {
                for (ticket, _) in self.changes.extract_if(.., |(_, waiting)| *waiting == change) {
                    let answer = if result.is_ok() { Answer::Done(None) } else { Answer::Retry };
                    self.outputs.push(Output::Answer(ticket, answer));
                }
            }
            Effect::Rejected { peer, reason } => eprintln!("server {} is wrong: {reason}", peer.0),
            Effect::Halt { reason } => return Err(reason.into()),
            Effect::Applied { .. } | Effect::StatusChanged | Effect::Settled { .. } => {}
        }
        Ok(())
    }

    /// A read is linearizable if the state includes the entry that the engine has named for it.
    fn answer_reads(&mut self) {
        let applied = self.engine.status().applied;
        let is_ready = |awaited: Option<LogIndex>| awaited.is_some() && awaited <= applied;
        for (ticket, (key, _)) in self.reads.extract_if(.., |_, read| is_ready(read.1)) {
            let value = self.engine.read_machine(|store| store.values.get(&key).cloned());
            self.outputs.push(Output::Answer(ticket, Answer::Done(value)));
        }
    }
}
