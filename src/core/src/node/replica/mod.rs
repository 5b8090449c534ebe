//! This server's copy of the cluster's state, and the Raft engine that keeps it: [`Replica`].
//!
//! An agent has none. There the state is empty, and nothing is ever applied.

mod machine;

use std::sync::Arc;
use std::time::Duration;

use cronclave_consensus::raft::BootOptions;
use cronclave_consensus::raft::{DurablePosition, PeerLogState, Reach, stored_log};
use rand::RngExt;
use rand::rngs::StdRng;

use self::machine::Replicated;
pub(super) use self::machine::{Outcome, TICK, Undecodable};
use super::catch_up::{COUNTED_MAX, CatchUp};
use super::config::NodeConfig;
use crate::codec::record::Recovered;
use crate::consensus::{self, Effect, Engine, EngineConfig, Promise, Status, TransferError};
use crate::id::{Boot, LogIndex, NodeId, NodeName};
use crate::jobs::access::Access;
use crate::membership::autopilot::Step;
use crate::membership::formation::Proposal;
use crate::membership::gossip::Holdings;
use crate::state::State;
use crate::state::level::Level;
use crate::time::Mono;

/// The Raft engine of a server, and what it has said last. See the [module](self).
#[derive(Debug, Default)]
pub(super) struct Replica {
    engine: Option<Engine<Replicated>>,
    /// The status after the last run.
    raft: Arc<Status>,
    /// The last entry of the log at the start.
    replayed: Option<LogIndex>,
    /// The access rules that were reported last.
    access: Option<Arc<Access>>,
    catch_up: CatchUp,
    /// The end of the log of a server that has no engine, because it lacks its snapshot.
    without_snapshot: Option<DurablePosition>,
    /// The announcement of a snapshot that came before this server had joined the sender's cluster.
    early_announcement: Option<(NodeId, consensus::Message)>,
}

/// An effect of the Raft engine.
pub(super) type ReplicaEffect = Effect<Replicated>;

/// The differences between two statuses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct News {
    /// Whether the voters, the learners, the role, the term or the leader are others.
    pub(super) is_changed: bool,
    /// Whether a change of voters began or ended, or a doubt about the log.
    pub(super) is_reshaped: bool,
    /// Whether entries were applied.
    pub(super) has_applied: bool,
}

/// What the replicated state and the Raft configuration contain about a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Admitted {
    /// The last boot that a leader has admitted.
    pub(super) boot: Boot,
    /// Its peer address, if it is in the Raft configuration.
    pub(super) addr: Option<String>,
}

/// What this server knows about a node from other sources than its sessions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Known {
    /// From the replicated log.
    pub(super) admitted: Option<Admitted>,
    /// What the node has confirmed to this server as its leader.
    pub(super) promise: Option<Promise>,
}

/// Returns the settings of the Raft engine.
fn engine_config(config: &NodeConfig) -> EngineConfig {
    let multiplier = u32::from(config.raft_multiplier);
    EngineConfig { multiplier, log: config.log, ..EngineConfig::new(config.id()) }
}

fn transfer(engine: &mut Engine<Replicated>, to: NodeId) {
    if let Err(error) = engine.transfer(to) {
        tracing::debug!(%error, %to, "the leadership was not transferred");
    }
}

impl Replica {
    /// Starts the engine from the contents of the data directory.
    ///
    /// # Errors
    /// If records of Raft cannot be read, or contradict each other.
    pub(super) fn boot(
        config: &NodeConfig,
        rng: &mut StdRng,
        recovered: &Recovered,
        options: BootOptions<'_>,
        now: Mono,
    ) -> Result<Self, consensus::BootError> {
        if !config.is_server() {
            return Ok(Self::default());
        }
        if options.fetches_snapshot && recovered.snapshot.is_none() && recovered.purged.is_some() {
            let position = stored_log::durable_position(recovered, options.log)
                .map_err(consensus::BootError::Log)?;
            return Ok(Self { without_snapshot: Some(position), ..Self::default() });
        }
        let (config, seed) = (engine_config(config), rng.random());
        let engine = Engine::boot_with(config, seed, recovered, options, now)?;
        let raft = Arc::clone(engine.status());
        Ok(Self { engine: Some(engine), replayed: raft.last, raft, ..Self::default() })
    }

    /// Returns this replica with another status.
    #[cfg(test)]
    pub(super) fn with_status(self, raft: Status) -> Self {
        Self { raft: Arc::new(raft), ..self }
    }

    /// Returns whether this node has a copy of the state.
    pub(super) fn is_server(&self) -> bool {
        self.engine.is_some()
    }

    /// Returns whether this server has to fetch a snapshot before its Raft can run.
    pub(super) fn lacks_snapshot(&self) -> bool {
        self.without_snapshot.is_some()
    }

    /// Returns what the first Hello says about the log.
    pub(super) fn log_state(&self) -> (PeerLogState, DurablePosition) {
        match (&self.engine, self.without_snapshot) {
            (Some(engine), _) => (engine.standing(), engine.footing()),
            // Servers in doubt have to wait for this log, and must not take it for an empty one.
            (None, Some(end)) => {
                (PeerLogState { reach: Reach::Growing, ..PeerLogState::default() }, end)
            }
            (None, None) => Default::default(),
        }
    }

    /// Returns the Raft status after the last run. An agent has that of an empty server.
    pub(super) fn raft(&self) -> &Arc<Status> {
        &self.raft
    }

    /// Returns the Raft engine.
    pub(super) fn engine(&self) -> Option<&Engine<Replicated>> {
        self.engine.as_ref()
    }

    /// Has the Raft engine do something. Nothing happens on an agent.
    pub(super) fn with(&mut self, act: impl FnOnce(&mut Engine<Replicated>)) {
        if let Some(engine) = &mut self.engine {
            act(engine);
        }
    }

    /// Returns the replicated state as this server has applied it; `None` on an agent.
    pub(super) fn state(&self) -> Option<State> {
        self.read(State::clone)
    }

    /// Returns the same without a copy. No entry may be applied while it is held, or that has to
    /// make one.
    pub(super) fn shared_state(&self) -> Option<Arc<State>> {
        self.engine.as_ref().map(|engine| engine.machine().0)
    }

    /// Calls `read` with the replicated state, without cloning it. Returns `None` on an agent.
    pub(super) fn read<T>(&self, read: impl FnOnce(&State) -> T) -> Option<T> {
        self.engine.as_ref().map(|engine| engine.read_machine(|machine| read(&machine.0)))
    }

    /// Returns the cluster's present level, as far as this server has applied its log.
    pub(super) fn level(&self) -> Option<Level> {
        self.read(State::level)
    }

    /// Returns how long the cluster needs for its late runs, if their number falls.
    pub(super) fn catch_up_left(&self) -> Option<Duration> {
        self.catch_up.time_left()
    }

    /// Returns the last applied entry.
    pub(super) fn applied(&self) -> LogIndex {
        self.raft.applied.unwrap_or_default()
    }

    /// Returns whether this server has applied everything that it knows to be committed.
    pub(super) fn has_applied_all(&self) -> bool {
        self.raft.applied >= self.raft.committed
    }

    /// Returns whether the entry is new since the start, and not replayed.
    pub(super) fn is_new(&self, index: LogIndex) -> bool {
        Some(index) > self.replayed
    }

    /// Returns whether the first entry of a cluster that this server has founded is durable.
    pub(super) fn is_bootstrapped(&self) -> bool {
        !self.raft.voters.is_empty() && self.raft.unsynced_since.is_none()
    }

    /// Returns how much this node holds of its cluster's log. `None` until it has applied all
    /// entries that were in its log at the start, because it would seem to have no jobs before.
    pub(super) fn holdings(&self) -> Option<Holdings> {
        let Some((jobs, last)) = self.read(|state| (state.job_count(), state.last_stamp())) else {
            return (!self.lacks_snapshot()).then(Holdings::default);
        };
        let entries = self.raft.last.max(self.raft.applied).map_or(0, |index| index.0 + 1);
        (self.raft.applied >= self.replayed).then_some(Holdings {
            entries,
            jobs: jobs as u64,
            last,
            ..Holdings::default()
        })
    }

    /// Returns what this server knows about a node from its log, and as its leader.
    pub(super) fn known(&self, id: NodeId) -> Known {
        let boot = self.read(|state| {
            let (_, record) = state.nodes().find(|(_, record)| record.id == id)?;
            Some(record.boot)
        });
        let addr = || self.raft.members.get(&id).map(|peer| peer.addr.clone());
        let admitted = boot.flatten().map(|boot| Admitted { boot, addr: addr() });
        let promise = self.engine.as_ref().and_then(|engine| engine.promise_of(id));
        Known { admitted, promise }
    }

    /// Sets the factor for Raft's timeouts. Returns whether it was another one before.
    pub(super) fn set_multiplier(&mut self, now: Mono, multiplier: u32) -> bool {
        self.engine.as_mut().is_some_and(|engine| engine.set_multiplier(now, multiplier))
    }

    /// Runs the engine up to `now`. Returns what is new; `None` on an agent.
    pub(super) fn run(&mut self, now: Mono) -> Option<News> {
        let engine = self.engine.as_mut()?;
        engine.run(now);
        let backlog = || engine.read_machine(|machine| machine.0.late_backlog(COUNTED_MAX));
        self.catch_up.observe(now, || backlog().map_or(0, |(runs, _)| runs));
        let (before, after) = (&self.raft, engine.status());
        let news = News {
            is_changed: (&before.voters, &before.learners, before.role, before.leader)
                != (&after.voters, &after.learners, after.role, after.leader)
                || before.term != after.term,
            is_reshaped: (before.is_joint, before.is_settled, before.doubt)
                != (after.is_joint, after.is_settled, after.doubt),
            has_applied: before.applied != after.applied,
        };
        self.raft = Arc::clone(after);
        Some(news)
    }

    /// Returns why leadership cannot be handed over to `to` now, if so.
    ///
    /// # Errors
    /// If this node is not the leader, or `to` cannot take over.
    pub(super) fn check_transfer(&self, to: NodeId) -> Result<(), TransferError> {
        self.engine
            .as_ref()
            .map_or(Err(TransferError::NotLeader), |engine| engine.check_transfer(to))
    }

    /// Founds the cluster to which all its members have pledged themselves.
    pub(super) fn found(&mut self, proposal: &Proposal) {
        let peer = |(name, addr): &(NodeName, String)| consensus::Peer {
            name: name.to_string(),
            addr: addr.clone(),
        };
        let members = proposal.members.iter().map(|(&id, member)| (id, peer(member))).collect();
        self.with(|engine| engine.initialize(members));
    }

    /// Requests a change of the Raft configuration.
    pub(super) fn change_voters(&mut self, step: Step) {
        let peer = |name: NodeName, addr: String| consensus::Peer { name: name.into(), addr };
        self.with(|engine| match step {
            Step::AddLearner { id, name, addr } => engine.add_learner(id, peer(name, addr)),
            Step::Readdress { id, name, addr } => engine.readdress(id, peer(name, addr)),
            Step::Promote { voters, .. }
            | Step::Replace { voters, .. }
            | Step::Remove { voters, .. } => engine.change_voters(voters),
            Step::RemoveLearner { id } => engine.remove_learner(id),
            Step::HandOver { to } => transfer(engine, to),
        });
    }

    /// Keeps a message that comes before this server belongs to a cluster, if it announces a
    /// snapshot. A leader repeats other messages soon, but that one only after a long timeout.
    pub(super) fn keep_if_announcement(&mut self, from: NodeId, message: consensus::Message) {
        if matches!(message, consensus::Message::SnapshotBegin { .. }) {
            self.early_announcement = Some((from, message));
        }
    }

    /// Returns the announcement that was kept, with its sender.
    pub(super) fn take_announcement(&mut self) -> Option<(NodeId, consensus::Message)> {
        self.early_announcement.take()
    }

    /// Handles the end of the session with `peer`.
    pub(super) fn on_disconnected(&mut self, now: Mono, peer: NodeId) {
        self.early_announcement.take_if(|(from, _)| *from == peer);
        self.with(|engine| {
            // If the peer was the leader, the voters campaign after staggered delays. The engine's
            // clock is set first: counted from its last turn, these delays could be over already,
            // and all voters would campaign at once.
            engine.set_now(now);
            engine.on_disconnected(peer);
        });
    }

    /// Hands over leadership to another server, if that is possible now.
    pub(super) fn transfer(&mut self, to: NodeId) {
        self.with(|engine| transfer(engine, to));
    }

    /// Returns the next effect of the engine.
    pub(super) fn poll_effect(&mut self) -> Option<ReplicaEffect> {
        self.engine.as_mut().and_then(Engine::poll_effect)
    }

    /// Returns when [`Replica::run`] has to be called.
    pub(super) fn poll_timeout(&self) -> Option<Mono> {
        self.engine.as_ref().and_then(Engine::poll_timeout)
    }

    /// Returns the access rules once they are up to date, and after each change.
    pub(super) fn new_access(&mut self) -> Option<Arc<Access>> {
        let is_current = self.raft.leader.is_some() && self.has_applied_all();
        if self.access.is_none() && !is_current {
            return None;
        }
        let known = self.access.as_ref();
        let news = self.read(|state| {
            let access = state.access();
            let is_news = known.is_none_or(|known| !Arc::ptr_eq(known, access));
            is_news.then(|| Arc::clone(access))
        });
        let access = news.flatten()?;
        self.access = Some(Arc::clone(&access));
        Some(access)
    }
}
