//! The engine: Raft for one server, driven by inputs, with effects as its outputs.
//!
//! - The *driver* is the code that owns and calls the engine. A *turn* is one call of
//!   [`Engine::run`], with the inputs before it.
//! - The *host* is the deterministic runtime of openraft's tasks. It is *entered* while the value
//!   that `Host::enter` returns lives, and only then may openraft read the clock or spawn a task.
//! - A *reading* is a copy of openraft's metrics.
//! - A server is *in doubt* if it had to cut an unreadable end off its log when it booted. It may
//!   have acknowledged the entries that it has lost that way.
//! - The *history* is the execution history. A snapshot may contain it, after the state.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::io::Read;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use openraft::errors::{
    ClientWriteError, ForwardReason, ForwardToLeader, LinearizableReadError, RaftError,
};
use openraft::rt::{MpscReceiver as _, WatchReceiver as _};
use openraft::{Config, RaftMetrics, ReadPolicy};

use super::boot::BootOptions;
use super::channels::{lock, mpsc, watch};
use super::config::{BootError, EngineConfig, MULTIPLIER_MAX};
use super::durable_position::{DurablePosition, Promise};
use super::effect::{Effect, Effects, NotLeader, ProposeError};
use super::election_timer::ElectionTimer;
use super::fast_election::Campaign;
use super::incoming::Incoming;
use super::machine::Machine;
use super::message::{Message, RpcId};
use super::network::Net;
use super::peer_log_state::Doubts;
use super::reading::Reading;
use super::runtime::{Host, Ran};
use super::snapshots::{TaskIds, unreadable};
use super::state_machine::{Phase, StateMachine};
use super::status::{Role, Status};
use super::store::{LogStore, StoreLimits, Sync};
use super::types::{
    Callback, LogId, Payload, Snapshot, SnapshotMeta, TypeConfig, Vote, index_of, term_of,
};
use super::work::WorkDone;
use crate::codec::record::Recovered;
use crate::codec::{DecodeError, decode};
use crate::id::{CommandId, LogIndex, NodeId, Term, WriteId};
use crate::time::Mono;

/// Maximum number of polls in one turn. An engine that needs more is broken and halts.
const POLLS_MAX: u32 = 2_000_000;

/// Divides `snapshot_after_bytes` to give the bytes of durable entries that stay in memory.
const CACHED_DIVISOR: u64 = 8;
/// Maximum number of bytes of durable entries in memory. A healthy follower needs no older ones.
const CACHED_LEN_MAX: u64 = 8 << 20;
/// Longest silence of the other server during a snapshot transfer.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of proposals that may wait for Raft to take them.
const PROPOSALS_MAX: usize = 16_384;

pub(crate) type Raft<M> = Arc<openraft::Raft<TypeConfig, StateMachine<M>>>;

/// Raft for one server. See the documentation of the module [`consensus`](super).
pub struct Engine<M: Machine> {
    pub(crate) config: EngineConfig,
    /// Factor for Raft's timeouts. It begins as in `config`, and the driver raises it on slow
    /// links.
    pub(crate) multiplier: u32,
    pub(crate) host: Host,
    pub(crate) raft_tasks: RaftTasks<M>,
    pub(crate) net: Net,
    pub(crate) store: LogStore,
    pub(crate) machine: StateMachine<M>,
    pub(crate) effects: Effects<M>,
    pub(crate) now: Mono,
    pub(crate) status: Arc<Status>,
    /// The reading from which `status` was built.
    pub(crate) status_of: Option<Arc<Reading>>,
    pub(crate) pending: Pending,
    /// The snapshot that is being received.
    pub(crate) incoming: Option<Incoming<M>>,
    /// Generator of the ids of [`Effect::Snapshot`] tasks, which the driver carries out.
    pub(crate) tasks: TaskIds,
    /// Requests that wait until a vote is durable, each with its sender and session.
    pub(crate) held: VecDeque<(NodeId, u64, Message)>,
    /// Counts the requests in progress for each peer, to limit them: each holds a clone of the
    /// `Arc`.
    pub(crate) serving: BTreeMap<NodeId, Arc<()>>,
    /// Last entry known to be the same as in a leader's log, with that leader's vote.
    pub(crate) agreed: Option<(Vote, LogId)>,
    /// The leader from which this server heard last, and when.
    pub(crate) heard: Option<(NodeId, Mono)>,
    /// The election that a voter starts when its session with the leader ends, without waiting for
    /// the election timeout. See the module `fast_election`.
    pub(crate) campaign: Option<Campaign>,
    pub(crate) upkeep: Upkeep,
    pub(super) election_timer: ElectionTimer,
    /// Whether the peers are in doubt, and how far this server is with ending its own doubt.
    pub(crate) doubts: Doubts,
    /// Time of the last turn, if no input has arrived since. [`Engine::run`] does nothing if it is
    /// called with this time again, so every input has to clear it.
    pub(crate) idle_at: Option<Mono>,
}

/// State of the Raft tasks.
pub(crate) enum RaftTasks<M: Machine> {
    /// Raft runs.
    On {
        raft: Raft<M>,
        proposals: mpsc::Sender<(CommandId, Bytes)>,
        metrics: watch::Receiver<RaftMetrics<TypeConfig>>,
        reading: Arc<Reading>,
    },
    /// Raft has not started, or cannot continue.
    Halted,
}

/// Reads and appends that have arrived since openraft's tasks were last idle.
#[derive(Default)]
pub(crate) struct Pending {
    pub(crate) reads: Vec<u64>,
    /// The vote and the last entry of the appends that openraft has not processed yet.
    pub(crate) tail: Option<(Vote, Option<LogId>)>,
    /// The greatest commit index in the requests that openraft has not processed yet.
    pub(crate) commit: Option<u64>,
    /// Whether any message was passed on since the tasks were last idle.
    pub(crate) is_dirty: bool,
}

/// State of the periodic work between turns.
#[derive(Debug, Default)]
pub(crate) struct Upkeep {
    /// Index of the newest snapshot at the time of the last request for another one. `None` before
    /// the first request; `Some(None)` if there was no snapshot then.
    pub(super) covered_at_request: Option<Option<LogIndex>>,
    /// When to repeat that request if it has produced no snapshot.
    pub(super) next_snapshot: Mono,
    /// Last entry for which a purge was requested.
    pub(super) purged_upto: Option<u64>,
    /// When that purge should have been done.
    pub(super) purge_due: Mono,
    /// The term of the leadership transfer that is under way.
    pub(super) transfer: Option<Term>,
    /// Earliest time of the next leadership transfer because of a slow disk.
    pub(super) next_transfer: Mono,
    /// Earliest time of the next snapshot because the current one may be damaged.
    pub(super) next_rewrite: Mono,
    /// Whether the driver has asked for a new snapshot.
    pub(super) wants_rewrite: bool,
    /// Whether a snapshot would interrupt a repair of the history.
    pub(super) is_postponed: bool,
    /// The last entry in files that the driver has found damaged.
    pub(super) damaged_upto: Option<LogIndex>,
    /// Until this time snapshots contain the history, because a follower has needed one.
    pub(super) history_until: Mono,
    /// Whether the disk is full. The driver deals with that.
    pub(super) is_disk_full: bool,
    /// For each sender, the session and request of its last snapshot that was dropped without an
    /// answer, because it could not be written. The answers are sent when the disk has room again.
    pub(super) unanswered_snapshots: BTreeMap<NodeId, (u64, RpcId)>,
    /// The last announcement of a snapshot, with its sender and session, if it has to wait until
    /// another snapshot is checked or installed.
    pub(super) waiting_announcement: Option<(NodeId, u64, Message)>,
    /// Earliest time of the next attempt to complete a joint membership.
    pub(super) next_joint_retry: Mono,
    /// Whether openraft's heartbeat timer is stopped, because there is no other server.
    pub(super) is_alone: bool,
}

impl<M: Machine> fmt::Debug for Engine<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Engine").field("id", &self.config.id).finish_non_exhaustive()
    }
}

impl<M: Machine> Engine<M> {
    /// Starts Raft from the data on disk. `seed` determines all random choices.
    ///
    /// # Errors
    /// If the settings contradict each other or the data on disk is damaged.
    pub fn boot(
        config: EngineConfig,
        seed: u64,
        recovered: &Recovered,
        now: Mono,
    ) -> Result<Self, BootError> {
        Self::boot_with(config, seed, recovered, BootOptions::default(), now)
    }

    /// Like [`Engine::boot`], with options.
    ///
    /// # Errors
    /// As [`Engine::boot`].
    pub fn boot_with(
        config: EngineConfig,
        seed: u64,
        recovered: &Recovered,
        options: BootOptions<'_>,
        now: Mono,
    ) -> Result<Self, BootError> {
        let BootOptions { replay_through, snapshot_state, log, works_in_turn, .. } = options;
        // `log` reads old entries from the disk, so they need not stay in memory. The driver does
        // such slow work (`Effect::Work`). With `works_in_turn` the engine does it synchronously.
        let driver_does_work = log.is_some() && !works_in_turn;
        let raft_config = config.raft()?;
        let host = Host::with_seed(seed);
        host.set_now(now);
        let entered = host.enter();
        let store = LogStore::recover(recovered, log, store_limits(&config), Sync::OnCompletion)
            .map_err(|error| BootError::Log(error.to_string()))?;
        let mut in_memory = recovered.snapshot.as_ref().map_or(&[][..], |it| &it.data);
        let mut state =
            snapshot_state.map_or(&mut in_memory as &mut dyn Read, |it| it).take(u64::MAX);
        let found = recover_snapshot::<M>(recovered, &mut state, &store)?;
        // Whether the recovered snapshot may have been written without the history.
        let may_omit = found.as_ref().is_some_and(|(_, (_, state))| state.may_omit_history());
        let effects = Effects::default();
        let (snapshot, decoded) = found.unzip();
        let tasks = TaskIds::default();
        let machine = StateMachine::new(
            tasks.clone(),
            effects.clone(),
            store.work.clone(),
            snapshot,
            replay_through,
        );
        if let Some((meta, state)) = decoded {
            // The snapshot can be newer than the vote and the log, because it is written apart from
            // them. Both have to agree with it before openraft reads them.
            meta.last_log_id.into_iter().for_each(|last| store.raise_term_to(last, config.id));
            meta.last_log_id.into_iter().for_each(|last| store.reconcile_with_snapshot(last));
            machine.keep_decoded(meta, state);
        }
        let timeout = SNAPSHOT_TIMEOUT * config.multiplier;
        let net = Net::new(config.id, host.draw(), timeout, tasks.clone(), store.clone());
        // A follower installs state and history together, so a snapshot that contains only the
        // state must not be sent to one. `u64::MAX - state.limit()` is the number of bytes read as
        // the state.
        if let Some(found) = &recovered.snapshot
            && may_omit
            && found.ends_with_state(u64::MAX - state.limit())
        {
            net.withhold(found.file);
        }
        let mut engine = Self {
            multiplier: config.multiplier,
            config,
            host,
            raft_tasks: RaftTasks::Halted,
            net,
            store,
            machine,
            effects,
            now,
            status: Arc::default(),
            status_of: None,
            pending: Pending::default(),
            incoming: None,
            tasks,
            held: VecDeque::new(),
            serving: BTreeMap::new(),
            agreed: None,
            heard: None,
            campaign: None,
            upkeep: Upkeep::default(),
            election_timer: ElectionTimer::default(),
            doubts: Doubts::default(),
            idle_at: None,
        };
        // A log without a vote or entries has acknowledged nothing, so its server is not in doubt.
        // Before `start`, which disables elections for a server in doubt.
        engine.store.end_doubt_if_fresh();
        engine.start(raft_config)?;
        // Only after the start, in which openraft installs the snapshot from the disk. That one
        // must not be written again.
        engine.machine.set_phase(Phase::Live);
        if driver_does_work {
            // Also only now: openraft reads the log while it starts, and the driver cannot do that
            // for it before the boot has returned.
            engine.store.work.leave_to_driver();
        }
        engine.update_status();
        drop(entered);
        Ok(engine)
    }

    /// Starts the tasks of Raft. The host must be entered.
    fn start(&mut self, config: Config) -> Result<(), BootError> {
        let started = Arc::new(Mutex::new(None));
        let slot = Arc::clone(&started);
        // A server in doubt may have lost entries that it has acknowledged, so it must not
        // campaign, not even before its first turn.
        self.election_timer.is_stopped = self.store.doubt().is_some();
        let enable_elect = !self.election_timer.is_stopped;
        let config = Arc::new(Config { enable_elect, ..config });
        let id = self.config.id;
        let (net, store) = (self.net.clone(), self.store.clone());
        let machine = self.machine.clone();
        self.host.spawn(async move {
            let raft = openraft::Raft::new(id, config, net, store, machine).await;
            *lock(&slot) = Some(raft);
        });
        let ran = self.host.run(POLLS_MAX);
        let raft = match lock(&started).take() {
            Some(Ok(raft)) => Arc::new(raft),
            Some(Err(fatal)) => return Err(BootError::Raft(fatal.to_string())),
            None => return Err(BootError::Raft(format!("it did not start ({ran:?})"))),
        };
        let (proposals, waiting) = mpsc::channel(PROPOSALS_MAX);
        self.host.spawn(propose_all(Arc::clone(&raft), waiting, self.effects.clone()));
        let mut metrics = raft.metrics();
        let reading = Arc::new(Reading::new(metrics.borrow_and_update().clone(), None));
        self.raft_tasks = RaftTasks::On { raft, proposals, metrics, reading };
        Ok(())
    }

    /// Handles the start of a session with `peer`.
    pub fn on_connected(&mut self, peer: NodeId) {
        self.idle_at = None;
        let _entered = self.host.enter();
        self.net.connect(peer);
        // The peer may have restarted, so nothing that it sent in an earlier session still holds.
        self.interrupt_incoming(peer);
        self.doubts.forget(peer);
        // Replication to this peer may be in a backoff, after failures while there was no session.
        if let Some(raft) = self.raft() {
            self.host.spawn(async move {
                // If Raft has stopped, its metrics show that.
                drop(raft.trigger().reset_backoff([peer]).await);
            });
        }
    }

    /// Handles the end of the session with `peer`.
    pub fn on_disconnected(&mut self, peer: NodeId) {
        self.idle_at = None;
        let _entered = self.host.enter();
        self.net.disconnect(peer);
        self.interrupt_incoming(peer);
        self.doubts.forget(peer);
        self.on_leader_lost(peer);
    }

    /// Adds `bytes` to the size of the log, for records other than Raft's that the driver has
    /// written to the same files.
    pub fn count_others(&mut self, bytes: u64) {
        self.store.count_others(bytes);
    }

    /// Confirms that the write `write` is durable.
    pub fn on_persisted(&mut self, write: WriteId) {
        self.idle_at = None;
        let _entered = self.host.enter();
        let had_vote = self.store.is_vote_pending();
        if self.store.on_persisted(write) {
            self.election_timer.on_persisted(had_vote && !self.store.is_vote_pending());
        }
    }

    /// Passes on the result of an [`Effect::Work`].
    pub fn on_work_done(&mut self, done: WorkDone) {
        self.idle_at = None;
        let _entered = self.host.enter();
        self.store.work.on_done(done);
    }

    /// Proposes a command. [`Effect::Proposed`] reports the result.
    pub fn propose(&mut self, id: CommandId, payload: Bytes) {
        self.idle_at = None;
        let _entered = self.host.enter();
        let refused = self.leadership_error().or_else(|| self.removal_error());
        let refused = refused.or_else(|| self.log_full_error());
        let result = match (&self.raft_tasks, refused) {
            (_, Some(error)) => Err(error),
            (RaftTasks::On { proposals, .. }, None) => {
                // `id.node` has received the command from a client, which may read its write there.
                // So for a while that node gets each new commit index at once, and not with the
                // next entries.
                self.net.note_write(id.node);
                proposals.try_send((id, payload)).map_err(|_| ProposeError::Busy)
            }
            (RaftTasks::Halted, None) => Err(ProposeError::NotLeader { leader: None }),
        };
        if let Err(error) = result {
            self.effects.push(Effect::Proposed { id, result: Err(error) });
        }
    }

    /// Requests the index from which a linearizable read may be answered. [`Effect::ReadIndex`]
    /// reports it.
    pub fn read_index(&mut self, id: u64) {
        self.idle_at = None;
        match self.leadership_error() {
            Some(error) => {
                let leader = match error {
                    ProposeError::NotLeader { leader } => leader,
                    ProposeError::LeaseExpired
                    | ProposeError::Busy
                    | ProposeError::LogFull
                    | ProposeError::Unknown => None,
                };
                self.effects.push(Effect::ReadIndex { id, result: Err(NotLeader { leader }) });
            }
            None => self.pending.reads.push(id),
        }
    }

    /// Advances the clock without running. Call it before [`Engine::on_disconnected`], which times
    /// an early election from the moment at which the session with the leader has ended.
    pub fn set_now(&mut self, now: Mono) {
        self.now = self.now.max(now);
        self.host.set_now(self.now);
    }

    /// Changes the factor for Raft's timeouts, also for timers that are running. Returns whether
    /// the factor has changed.
    pub fn set_multiplier(&mut self, now: Mono, multiplier: u32) -> bool {
        let multiplier = multiplier.clamp(self.config.multiplier, MULTIPLIER_MAX);
        if multiplier == self.multiplier {
            return false;
        }
        // A greater factor slows the host's clock down. Advance the clock first, or the time since
        // the last turn would count at the new speed.
        self.set_now(now);
        self.host.set_speed(self.now, self.config.multiplier, multiplier);
        (self.multiplier, self.idle_at) = (multiplier, None);
        true
    }

    /// Returns how long an answer of a follower or a quorum stays valid at the present factor.
    pub fn lease(&self) -> Duration {
        self.config.election_max * self.multiplier
    }

    /// Processes everything that has arrived, up to `now`.
    pub fn run(&mut self, now: Mono) {
        if matches!(self.raft_tasks, RaftTasks::Halted) {
            return;
        }
        if self.idle_at == Some(now) {
            return;
        }
        let host = self.host.clone();
        let _entered = host.enter();
        self.set_now(now);
        // Measures the last sync. After a slow sync of a vote, `run_upkeep` stops the election
        // timer for a partly random time, so that the voters do not all campaign at once.
        self.election_timer.time_write(self.now, || host.draw());
        // Before the tasks run, so that the leader asks its quorum in this turn.
        self.start_reads();
        // openraft handles the inputs first. That can begin the sync of a new vote, and then the
        // held requests have to wait again.
        self.run_until_idle();
        self.release_waiting_announcement();
        self.process_held_requests();
        // `run_upkeep` reads openraft's metrics, which have to show the effect of those requests.
        self.run_until_idle();
        self.run_upkeep();
        // The tasks that `run_upkeep` has spawned run now, so that their writes join this turn.
        self.run_until_idle();
        // After all appends, which may have restored the entries that the log had lost. Before the
        // flush, because the end of the doubt is written to the log too.
        self.resolve_doubt();
        // One flush per turn, so that all records of the turn share one sync.
        if let Some((write, records)) = self.store.flush() {
            self.election_timer.on_flush(self.now);
            self.effects.push(Effect::Persist { write, records });
        }
        for (peer, reason) in self.net.take_rejected() {
            self.effects.push(Effect::Rejected { peer, reason });
        }
        // Publishes the commit index to the history store, which reads the log files directly.
        self.store.share_committed();
        let before = Arc::clone(&self.status);
        self.update_status();
        // Log indexes change with every entry, so only a change of anything else is an effect.
        if !Arc::ptr_eq(&self.status, &before) && !self.status.is_same_shape(&before) {
            self.effects.push(Effect::StatusChanged);
        }
        // There is no reading if Raft has halted in this turn.
        debug_assert!(
            self.held.is_empty() || self.store.is_vote_pending() || self.reading().is_none(),
            "requests stay held only while the sync of a vote will cause another turn"
        );
        self.idle_at = Some(now);
    }

    /// Returns the next effect. Drain it to `None` after every [`Engine::run`].
    pub fn poll_effect(&mut self) -> Option<Effect<M>> {
        if let Some(effect) = self.effects.pop() {
            return Some(effect);
        }
        // Only after the queued effects, because `Effect::Halt` is one of them.
        if matches!(self.raft_tasks, RaftTasks::Halted) {
            return None;
        }
        if let Some((id, task)) = self.net.poll_task() {
            return Some(Effect::Snapshot { id, task });
        }
        if let Some(work) = self.store.work.poll() {
            return Some(Effect::Work(work));
        }
        let (peer, message) = self.net.poll_send()?;
        Some(Effect::Send { peer, message })
    }

    /// Returns the latest time for the next call of [`Engine::run`].
    pub fn poll_timeout(&self) -> Option<Mono> {
        match self.raft_tasks {
            RaftTasks::On { .. } => {
                self.host.next_deadline().into_iter().chain(self.next_upkeep()).min()
            }
            RaftTasks::Halted => None,
        }
    }

    /// Returns the status at the end of the last turn. It is the same `Arc` as long as nothing
    /// changes.
    pub fn status(&self) -> &Arc<Status> {
        &self.status
    }

    /// Returns how far this server's vote and log are durable: the vote's term and the last entry.
    /// Peers remember it, to notice if this server's disk is reset to an earlier state.
    pub fn footing(&self) -> DurablePosition {
        self.store.durable_position()
    }

    /// Returns the last log position that the follower `peer` has acknowledged to this leader. If
    /// `peer` ever holds less, it has lost data.
    pub fn promise_of(&self, peer: NodeId) -> Option<Promise> {
        self.net.promise_of(peer)
    }

    /// Returns the term of the entry at `index` in the log as Raft sees it, durable or not; `None`
    /// if the entry does not exist or is purged.
    pub fn term_at(&self, index: LogIndex) -> Option<Term> {
        // While a change of the log waits for a read, openraft goes on and queues its writes. The
        // store then still has entries that a later leader has replaced.
        let stored = self.store.term_at(index)?;
        let committed = self.reading().and_then(|reading| reading.local_committed);
        Some(committed.filter(|it| it.index == index.0).map_or(stored, |it| term_of(&it)))
    }

    /// Returns the replicated state as of [`Status::applied`].
    pub fn machine(&self) -> M {
        self.machine.machine()
    }

    /// Calls `read` with the replicated state, without cloning it.
    pub fn read_machine<T>(&self, read: impl FnOnce(&M) -> T) -> T {
        self.machine.read(read)
    }

    /// Returns a hash over every random number drawn so far, for checks of determinism.
    pub fn draws(&self) -> u64 {
        self.host.draws()
    }

    pub(crate) fn raft(&self) -> Option<Raft<M>> {
        match &self.raft_tasks {
            RaftTasks::On { raft, .. } => Some(Arc::clone(raft)),
            RaftTasks::Halted => None,
        }
    }

    /// Returns the latest reading of openraft's metrics; `None` if Raft is halted.
    pub(crate) fn reading(&self) -> Option<&Arc<Reading>> {
        match &self.raft_tasks {
            RaftTasks::On { reading, .. } => Some(reading),
            RaftTasks::Halted => None,
        }
    }

    /// Polls the tasks until none is ready. The host must be entered.
    pub(crate) fn run_until_idle(&mut self) {
        debug_assert!(
            self.host.is_entered(),
            "tasks use the clock and the timers of their own engine"
        );
        if self.host.run(POLLS_MAX) == Ran::OverBudget {
            // The tasks keep waking each other. Polling on would block the whole node.
            self.halt("a bug: a turn needed too many polls".to_owned());
        }
        if let RaftTasks::On { metrics, reading, .. } = &mut self.raft_tasks
            && metrics.has_changed()
        {
            let news = metrics.borrow_and_update().clone();
            *reading = Arc::new(Reading::new(news, Some(reading)));
        }
        // The log now shows the requests that `pending` has noted, so these notes can go.
        self.pending.tail = None;
        self.pending.commit = None;
        self.pending.is_dirty = false;
    }

    pub(crate) fn halt(&mut self, reason: String) {
        if !matches!(self.raft_tasks, RaftTasks::Halted) {
            self.raft_tasks = RaftTasks::Halted;
            self.effects.push(Effect::Halt { reason });
        }
    }

    /// Returns the error for a proposal or a read if this node may not act as leader now.
    fn leadership_error(&self) -> Option<ProposeError> {
        // `status.leader` is empty while this leader's lease is expired, but its role stays.
        if self.status.leader == Some(self.config.id) {
            None
        } else if self.status.role == Role::Leader {
            // No quorum has answered within the lease, so another server may lead by now.
            Some(ProposeError::LeaseExpired)
        } else {
            Some(ProposeError::NotLeader { leader: self.status.leader })
        }
    }

    /// Returns the error for a proposal if the log of this leader is full.
    fn log_full_error(&self) -> Option<ProposeError> {
        // Entries that a snapshot covers do not count, since they can be purged.
        let covered = self.machine.snapshot_file().map(|file| file.index);
        let is_full = self.store.bytes_above(covered) >= self.config.log.bytes_max;
        is_full.then_some(ProposeError::LogFull)
    }

    /// Starts one round of the ReadIndex protocol for all reads of a turn.
    fn start_reads(&mut self) {
        let reads = std::mem::take(&mut self.pending.reads);
        if reads.is_empty() {
            return;
        }
        let effects = self.effects.clone();
        let Some(raft) = self.raft() else {
            answer_reads(&effects, &reads, Err(NotLeader { leader: None }));
            return;
        };
        self.host.spawn(async move {
            // One confirmation by a quorum serves all these reads, because it begins after the last
            // of them has arrived.
            let result = match raft.get_read_linearizer(ReadPolicy::ReadIndex).await {
                Ok(linearizer) => Ok(LogIndex(linearizer.read_log_id().index())),
                Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward))) => {
                    Err(NotLeader { leader: forward.leader_id })
                }
                Err(
                    RaftError::APIError(LinearizableReadError::QuorumNotEnough(_))
                    | RaftError::Fatal(_),
                ) => Err(NotLeader { leader: None }),
            };
            answer_reads(&effects, &reads, result);
        });
    }
}

impl<M: Machine> Drop for Engine<M> {
    fn drop(&mut self) {
        // Dropping a task of openraft can wake or spawn others, which needs the host.
        let _entered = self.host.enter();
        self.raft_tasks = RaftTasks::Halted;
        self.host.clear();
    }
}

fn store_limits(config: &EngineConfig) -> StoreLimits {
    let cached_bytes = (config.log.snapshot_after_bytes / CACHED_DIVISOR).min(CACHED_LEN_MAX);
    StoreLimits { batch_bytes: config.batch_bytes, cached_bytes }
}

type Decoded<M> = (Snapshot, (SnapshotMeta, M));

fn recover_snapshot<M: Machine>(
    recovered: &Recovered,
    state: &mut dyn Read,
    store: &LogStore,
) -> Result<Option<Decoded<M>>, BootError> {
    let Some(found) = &recovered.snapshot else {
        if store.has_purged() {
            return Err(BootError::Snapshot("it is missing, but the log needs it".to_owned()));
        }
        return Ok(None);
    };
    let damaged = |error: DecodeError| BootError::Snapshot(error.to_string());
    let meta: SnapshotMeta = decode("snapshot meta", &found.meta).map_err(damaged)?;
    let state = M::read_snapshot(state).map_err(unreadable).map_err(damaged)?;
    let snapshot = Snapshot { meta: meta.clone(), snapshot: found.file };
    Ok(Some((snapshot, (meta, state))))
}

fn answer_reads<M: Machine>(
    effects: &Effects<M>,
    reads: &[u64],
    result: Result<LogIndex, NotLeader>,
) {
    for &id in reads {
        effects.push(Effect::ReadIndex { id, result });
    }
}

/// Passes proposals to Raft, in order.
async fn propose_all<M: Machine>(
    raft: Raft<M>,
    mut waiting: mpsc::Receiver<(CommandId, Bytes)>,
    effects: Effects<M>,
) {
    while let Some((id, payload)) = waiting.recv().await {
        let effects = effects.clone();
        let done = Callback::new(move |outcome| {
            let result = match outcome {
                Some(Ok::<openraft::raft::ClientWriteResponse<TypeConfig>, _>(written)) => {
                    Ok((index_of(&written.log_id), term_of(&written.log_id)))
                }
                Some(Err(error)) => Err(propose_error(error)),
                // openraft has dropped the proposal without a result. It may still be committed.
                None => Err(ProposeError::Unknown),
            };
            effects.push(Effect::Proposed { id, result });
        });
        if raft.client_write_ff(Payload(payload), Some(done)).await.is_err() {
            // Raft has stopped, which its metrics show. The callback has already been called.
            return;
        }
    }
}

fn propose_error(error: ClientWriteError<TypeConfig>) -> ProposeError {
    match error {
        ClientWriteError::ForwardToLeader(ForwardToLeader { leader_id, reason, .. }) => {
            match reason {
                ForwardReason::NotLeader | ForwardReason::LeadershipTransfer => {
                    ProposeError::NotLeader { leader: leader_id }
                }
                ForwardReason::LeaseExpired => ProposeError::LeaseExpired,
            }
        }
        ClientWriteError::LogEntryDiscarded(_)
        | ClientWriteError::ChangeMembershipError(_)
        | ClientWriteError::PreconditionFailed(_) => ProposeError::Unknown,
    }
}
