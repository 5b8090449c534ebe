//! [`Node`]: everything that a server or an agent decides, as one pure state machine.
//!
//! The [crate's map](crate) describes how a driver uses a node. A node consists of parts. Each part
//! owns its data, and has its own tests:
//!
//! | part | contents |
//! |---|---|
//! | [`dispatch::agent`](crate::dispatch::agent) | the executions of this node |
//! | `storage` | the node's own facts, records on their way to the disk, and the room there |
//! | `replica` | the [Raft engine](crate::consensus) and the replicated state |
//! | `peers` | sessions, gossip, the founding of a cluster, the current leader |
//! | `lead` | the work of a leader: clock, proposals, runs, voters |
//! | `clients` | open requests and their answers |
//! | `repair` | damaged data: what replaces it, and from where |
//! | `lifecycle` | stop and departure of the node |
//!
//! A part never changes another. It may look at those above it in this table, which it gets as
//! arguments, and what it wants from any of them it returns as an effect. The module `turn` runs
//! the parts and carries out their effects. It is the place to begin reading.
//!
//! **Invariants**
//! - The same boot and the same inputs at the same times give the same outputs, on every machine.
//! - No panic leaves [`Node::push`], [`Node::run`] or the polls. A bug inside becomes
//!   [`Output::Halt`], and the node does nothing more from then on.

pub mod ailment;
mod catch_up;
mod clients;
pub mod config;
#[doc(hidden)]
pub mod credentials;
pub mod drains;
pub mod io;
pub mod job_problems;
mod lead;
pub mod level;
mod lifecycle;
mod peers;
pub mod policy;
mod repair;
#[doc(hidden)]
pub mod repair_io;
mod replica;
pub mod request;
mod status;
mod storage;
#[cfg(test)]
mod tests;
mod turn;

use std::collections::VecDeque;
use std::io::Read;
use std::net::SocketAddr;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use cronclave_consensus::codec::log::LogReader;
use cronclave_consensus::raft::BootOptions;
use rand::SeedableRng;
use rand::rngs::StdRng;

use self::clients::Clients;
use self::config::NodeConfig;
use self::io::{Event, Input, Output};
use self::lead::Lead;
use self::lifecycle::Lifecycle;
use self::peers::Peers;
pub use self::peers::{message, problems};
use self::policy::Policy;
use self::repair::Repair;
use self::replica::Replica;
use self::storage::Storage;
pub use self::storage::{end_in, order_in, rescue};
use crate::codec::DecodeError;
use crate::codec::record::Recovered;
use crate::consensus;
use crate::dispatch::agent::Agent;
use crate::dispatch::message::Message as Dispatch;
use crate::id::{ClusterId, LogIndex, NodeId, Term};
use crate::state::State;
use crate::state::level::Level;
use crate::time::{Mono, Now};

/// Maximum number of inputs that a driver may push before a run. The driver has to enforce this.
pub const INPUTS_MAX: usize = 4_096;

/// Maximum number of rounds in one turn. Work that is left waits for the next turn.
const ROUNDS_MAX: usize = 64;

/// The reason why a node wants to be called again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Timer {
    /// Raft: a heartbeat, an election, a stream without answer.
    Consensus,
    /// Gossip: a probe, a suspicion, another round of joining.
    Gossip,
    /// The founding of a cluster: a proposal has to be repeated.
    Formation,
    /// Sessions: an attempt to connect has to be repeated, or a peer has not sent its Hello in
    /// time.
    Links,
    /// Dispatch: a run is due, or a waiting time of the leader is over.
    Schedule,
    /// A client's request has to be answered or forwarded again.
    Request,
    /// A notice or a report of results has to be repeated, or a sync is overdue.
    Repeat,
    /// The node is stopping.
    Stop,
}

/// The reason why a node could not boot.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BootError {
    /// A record that this node wrote outside of Raft could not be read.
    #[error("the data directory is damaged or of another version: {0}")]
    Local(#[from] DecodeError),
    /// Records of Raft could not be read, or contradict each other.
    #[error("the data directory is damaged or of another version: {0}")]
    Consensus(#[from] consensus::BootError),
}

/// A server or an agent. See the [module](self) and the [crate's map](crate).
pub struct Node {
    config: Arc<NodeConfig>,
    now: Now,
    inputs: VecDeque<Input>,
    outputs: VecDeque<Output>,
    /// What this node tells itself about executions. It is handled at the end of a round.
    loopback: VecDeque<Dispatch>,
    lifecycle: Lifecycle,
    storage: Storage,
    replica: Replica,
    peers: Peers,
    agent: Agent,
    lead: Lead,
    clients: Clients,
    repair: Repair,
}

impl Node {
    /// Starts a node from the contents of its data directory. `seed` seeds its random generator.
    ///
    /// # Errors
    /// If `recovered` holds records that this version cannot read or that contradict each other.
    pub fn boot(
        config: NodeConfig,
        seed: u64,
        recovered: &Recovered,
        now: Now,
    ) -> Result<Self, BootError> {
        Self::boot_with(config, seed, recovered, BootOptions::default(), now)
    }

    /// Like [`Node::boot`], for a store that already holds the execution history up to and
    /// including the entry `history`. The changes of these entries are not output again, which
    /// saves much memory on a node with a long log.
    ///
    /// # Errors
    /// As [`Node::boot`].
    #[deprecated(since = "0.7.0", note = "use `boot_with`")]
    pub fn boot_beside(
        config: NodeConfig,
        seed: u64,
        recovered: &Recovered,
        history: Option<LogIndex>,
        now: Now,
    ) -> Result<Self, BootError> {
        let options = BootOptions::default().replaying_through(history);
        Self::boot_with(config, seed, recovered, options, now)
    }

    /// Like [`Node::boot_beside`], but the state of the recovered snapshot is read from `state`, so
    /// that its bytes need not be in memory.
    ///
    /// # Errors
    /// As [`Node::boot`].
    #[deprecated(since = "0.7.0", note = "use `boot_with`")]
    pub fn boot_reading(
        config: NodeConfig,
        seed: u64,
        (recovered, state): (&Recovered, &mut dyn Read),
        history: Option<LogIndex>,
        now: Now,
    ) -> Result<Self, BootError> {
        let options = BootOptions::default().replaying_through(history).with_snapshot_state(state);
        Self::boot_with(config, seed, recovered, options, now)
    }

    #[doc(hidden)]
    #[deprecated(since = "0.7.0", note = "use `boot_with`")]
    pub fn boot_on_disk(
        config: NodeConfig,
        seed: u64,
        (recovered, state, log): (&Recovered, &mut dyn Read, Option<LogReader>),
        history: Option<LogIndex>,
        now: Now,
    ) -> Result<Self, BootError> {
        let options = BootOptions::of_old_driver(history, state, log);
        Self::boot_with(config, seed, recovered, options, now)
    }

    /// Like [`Node::boot`], with options. [`BootOptions::replay_through`] is the last entry whose
    /// changes the store of the execution history holds already: these are not output again.
    ///
    /// # Errors
    /// As [`Node::boot`].
    pub fn boot_with(
        config: NodeConfig,
        seed: u64,
        recovered: &Recovered,
        options: BootOptions<'_>,
        now: Now,
    ) -> Result<Self, BootError> {
        let mut rng = StdRng::seed_from_u64(seed);
        let config = Arc::new(config);
        let (storage, mut agent) = Storage::recover(recovered)?;
        agent.start(now.mono);
        let replica = Replica::boot(&config, &mut rng, recovered, options, now.mono)?;
        let is_empty_log = recovered.vote.is_none()
            && recovered.entries.is_empty()
            && replica.raft().last.is_none()
            && recovered.snapshot.is_none()
            && recovered.purged.is_none();
        let peers =
            Peers::new(Arc::clone(&config), &storage, &replica, is_empty_log, &mut rng, now.mono);
        let clients = Clients::new(&config);
        let lead = Lead::new(Arc::clone(&config), rng, now.mono);
        let doubt = replica.raft().doubt.map(|doubt| Output::Event(Event::InDoubt(doubt)));
        let mut node = Self {
            config,
            now,
            inputs: VecDeque::new(),
            outputs: doubt.into_iter().collect(),
            loopback: VecDeque::new(),
            lifecycle: Lifecycle::new(),
            repair: Repair::new(replica.lacks_snapshot()),
            storage,
            replica,
            peers,
            agent,
            lead,
            clients,
        };
        if let (None, Some(cluster)) = (node.storage.cluster(), node.config.joins) {
            node.belong_to(cluster);
        }
        if node.peers.successor().is_some() {
            node.stand_down();
        }
        Ok(node)
    }

    /// Sets the settings that are not in [`NodeConfig`]. To be called right after [`Node::boot`].
    pub fn set_policy(&mut self, mut policy: Policy) {
        self.repair.set_interval(policy.repairs);
        self.peers.update_me(|me| {
            me.storage = self.repair.health(false, false);
            me.level = policy.level;
            if !me.server {
                me.order_term = self.agent.order_term();
            }
            me.holds_level = policy.holds_level;
            me.refuses_jobs = !policy.runs_jobs;
            me.max_runs = policy.max_runs;
            me.restrictions.clone_from(&policy.restrictions);
            me.dials_out = policy.dials_out && !me.server;
        });
        self.agent.set_policy(policy.max_runs, policy.takes_over);
        if let Some(starts) = policy.starts.take() {
            self.agent.drop_unstarted(&starts);
        }
        self.peers.update_me(|me| me.old_runs = self.agent.old_runs());
        if policy.enforces_leases {
            self.agent.allow_leases(self.config.boot);
        }
        self.lifecycle.set_leave_drain(policy.leave_drain);
        self.lifecycle.set_keeps_runs(policy.keeps_runs);
        // All addresses in `retry-join` may be out of date, and the log may be gone.
        self.peers.remember_servers(&policy.last_peers);
        self.lead.set_policy(policy);
    }

    /// Accepts one input. The next [`Node::run`] handles it.
    pub fn push(&mut self, now: Now, input: Input) {
        self.observe(now);
        if !self.lifecycle.is_over() {
            self.inputs.push_back(input);
        }
    }

    /// Handles all inputs that were pushed, and all deadlines that have passed.
    pub fn run(&mut self, now: Now) {
        self.observe(now);
        if self.lifecycle.is_over() {
            return;
        }
        // After a panic the parts may be inconsistent, so the node halts and never runs again.
        if let Err(panic) = catch_unwind(AssertUnwindSafe(|| self.turn())) {
            let text = panic.downcast_ref::<String>().map(String::as_str);
            let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
            self.halt(format!("a bug: {}", text.unwrap_or("no details")));
        }
        if self.lifecycle.is_over() {
            self.drop_outputs_after_the_end();
        }
    }

    /// The end can come in the middle of a turn. What the parts do after it rests on data that the
    /// node has given up: they could answer a read without an entry, or launch a process that
    /// nothing ends.
    fn drop_outputs_after_the_end(&mut self) {
        let Some(end) = self.outputs.iter().position(Output::is_last) else { return };
        // A halt replaces a planned end, or its reason would never be reported.
        if let Some(halt) = self.outputs.iter().position(|it| matches!(it, Output::Halt { .. })) {
            self.outputs.swap(end, halt);
        }
        self.outputs.truncate(end + 1);
    }

    /// Returns the next output, in order. Call it until it returns `None` after every
    /// [`Node::run`].
    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front().inspect(|it| self.storage.note_output(self.now.mono, it))
    }

    /// Returns when [`Node::run`] has to be called again if no input comes before, and the reason.
    pub fn poll_timeout(&self) -> Option<(Mono, Timer)> {
        if self.lifecycle.is_over() {
            return None;
        }
        let repeat = self.agent.poll_timeout().into_iter().chain(self.peers.notice_timeout());
        let repeat = repeat.chain(self.storage.poll_timeout()).chain(self.repair.poll_timeout());
        [
            (self.replica.poll_timeout(), Timer::Consensus),
            (self.peers.gossip_timeout(), Timer::Gossip),
            (self.peers.bootstrap_timeout(), Timer::Formation),
            (self.peers.links_timeout(), Timer::Links),
            (self.lead.poll_timeout(), Timer::Schedule),
            (self.clients.poll_timeout(), Timer::Request),
            (repeat.min(), Timer::Repeat),
            (self.lifecycle.poll_timeout(self.now.mono), Timer::Stop),
        ]
        .into_iter()
        .filter_map(|(at, timer)| Some((at?, timer)))
        .min()
    }

    /// Returns the cluster that the node belongs to, once that is durable.
    pub fn cluster(&self) -> Option<ClusterId> {
        self.peers.me().cluster
    }

    /// Returns gossip addresses of the other voters: none if this server is alone, and `None` while
    /// they are unknown. A driver stores them beside the log, for a start without it.
    pub fn other_voters(&self) -> Option<Vec<SocketAddr>> {
        self.peers.other_voters()
    }

    /// Returns the id of the node.
    pub fn id(&self) -> NodeId {
        self.peers.id()
    }

    /// Returns the Raft status after the last [`Node::run`]. An agent has that of an empty server.
    pub fn raft(&self) -> &consensus::Status {
        self.replica.raft()
    }

    /// Returns the term of the last entry that this server knows to be committed, according to its
    /// own log; `None` if that entry is purged, or on an agent. For checkers: the log may be ahead
    /// of the disk.
    pub fn committed_term(&self) -> Option<Term> {
        self.replica.engine()?.term_at(self.replica.raft().committed?)
    }

    /// Returns the replicated state as this server has applied it; `None` on an agent.
    pub fn state(&self) -> Option<State> {
        self.replica.state()
    }

    /// Returns the cluster's present level, as far as this server has applied its log.
    pub fn level(&self) -> Option<Level> {
        self.replica.level()
    }

    /// Returns what the node has checked and found.
    #[doc(hidden)]
    pub fn repair_counts(&self) -> repair_io::RepairCounts {
        self.repair.counts()
    }

    /// Returns when this node, if it is the leader, has to decide about a run next.
    pub fn next_dispatch(&self) -> Option<Mono> {
        self.lead.next_dispatch()
    }

    /// For simulations: lets time pass for jobs and runs, but not for Raft and gossip. The driver
    /// calls it on all nodes while no message is on its way, and puts their wall clocks forward by
    /// the same time. It must not skip past [`Node::next_dispatch`].
    pub fn skip_idle_time(&mut self, by: Duration) {
        self.lead.skip(by);
    }

    fn observe(&mut self, now: Now) {
        self.now = Now { mono: self.now.mono.max(now.mono), wall: now.wall };
    }
}
