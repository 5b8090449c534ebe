//! The work of a leader: [`Lead`]. It keeps the cluster's clock, proposes writes and due runs,
//! assigns runs to nodes, writes their results to the log, and adapts the Raft configuration to the
//! servers that are present.
//!
//! | part | contents |
//! |---|---|
//! | [`clock`] | the cluster's clock |
//! | [`writes`] | the commands for the writes of clients |
//! | [`pending_changes`] | changes that are in the log and not yet applied |
//! | [`proposals`] | open proposals, and the nodes that wait for their results |
//! | [`runs`] | due runs, orders and results |
//! | [`leases`] | the quorum that each grant of a lease needs |
//! | [`unanswered`] | notifications without a result, also of earlier terms |
//! | [`voter_changes`] | changes of the Raft configuration |
//! | [`handover`] | transfer of leadership |
//! | [`idle_time`] | time that a simulation skips |
//! | [`levels`], [`zone`], [`introduction`] | what the state contains about the cluster itself |
//! | [`known_nodes`] | what it contains about the nodes: slots, absences, the ends of drains |
//! | [`zone_rules`] | the time zone rules of the leader's machine |
//!
//! A node acts as leader once two conditions hold: it has applied the first log entry of its term,
//! so that its state includes every acknowledged write, and its clock is set. It stops when Raft
//! reports that it has no quorum any more. If it gets the quorum back in the same term, the log may
//! contain writes that it proposed before and no longer remembers. It then acts as leader again
//! only when these are applied, too.

mod clock;
mod handover;
mod idle_time;
mod introduction;
mod known_nodes;
mod leases;
mod levels;
mod pending_changes;
mod proposals;
mod runs;
#[cfg(test)]
mod tests;
mod unanswered;
mod voter_changes;
mod writes;
mod zone;
mod zone_rules;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cronclave_consensus::leader::voter_changes::VoterChanges;
use rand::RngExt;
use rand::rngs::StdRng;

use self::clock::ClusterClock;
use self::handover::ClockOff;
use self::introduction::Introduced;
use self::leases::Confirmation;
use self::pending_changes::PendingChanges;
use self::proposals::Proposals;
use self::runs::Nodes;
use self::unanswered::Unanswered;
use super::clients::Ready;
use super::config::NodeConfig;
use super::io::{Event, Output};
use super::peers::Peers;
use super::peers::message::{Message, Watch};
use super::policy::Policy;
use super::replica::{News, Replica};
use super::storage::Storage;
use crate::consensus::Status;
use crate::dispatch::leader::Leader;
use crate::dispatch::message::Message as Dispatch;
use crate::history::query::Query;
use crate::id::{CommandId, LogIndex, NodeId, RequestId, Term};
use crate::membership::autopilot::Step;
use crate::state::State;
use crate::state::delivery::DeliveryResult;
use crate::time::{Mono, Now, Wall};

/// Interval at which a leader checks the Raft configuration when nothing happens.
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// Interval at which a new leader asks whether its state is up to date, and at which a leader
/// repeats a refused proposal.
const ASK_EVERY: Duration = Duration::from_millis(20);

/// Number of the ReadIndex by which a new leader learns that its state is up to date.
const READ_FRESH: u64 = 0;

/// What the rest of the node has to do for the leader.
#[derive(Debug)]
pub(super) enum LeadEffect {
    /// Pass this to the driver.
    Output(Output),
    /// Send this message to a node, which may be this one.
    Send { to: NodeId, message: Message },
    /// Send this message about an execution to a node, which may be this one.
    Dispatch { to: NodeId, message: Dispatch },
    /// Propose this entry to Raft. [`Lead::on_proposed`] gets the result.
    Propose { id: CommandId, payload: Bytes },
    /// Ask Raft for a ReadIndex. [`Lead::on_read_index_known`] gets the result.
    ReadIndex(u64),
    /// Read the execution history. [`Lead::on_history_read`] gets the result.
    ReadHistory(RequestId, Query),
    /// Hand over leadership to this server.
    Transfer(NodeId),
    /// Change the Raft configuration. [`Lead::on_voters_changed`] gets the result.
    Change(Step),
    /// Inform all nodes that this one leads, so that they send their reports.
    Announce(Term),
    /// Inform all nodes what the leader has observed of its servers.
    Watched(Watch),
    /// Start no runs until the store of the execution history has caught up.
    HistoryIsBehind,
}

/// What a leader looks at: the other parts of its node, which it does not change.
#[derive(Clone, Copy)]
pub(super) struct Context<'a> {
    pub(super) now: Now,
    /// The replicated state as of the last run of the replica.
    pub(super) state: &'a State,
    pub(super) replica: &'a Replica,
    pub(super) peers: &'a Peers,
    pub(super) storage: &'a Storage,
}

impl Context<'_> {
    fn raft(&self) -> &Status {
        self.replica.raft()
    }
}

/// The leader's part of a node. See the [module](self).
///
/// Proposals and reads outlive a term, because their results may come later. Everything else that a
/// leader remembers ends with its term.
#[derive(Debug)]
pub(super) struct Lead {
    config: Arc<NodeConfig>,
    policy: Policy,
    me: NodeId,
    booted: Mono,
    rng: StdRng,
    clock: ClusterClock,
    /// The time that a simulation has skipped; zero in production.
    skipped: Duration,
    /// The present term, while this node leads.
    leading: Option<Leading>,
    proposals: Proposals,
    /// Open ReadIndex requests: the node that asked, and its number for the request.
    reads: BTreeMap<u64, (NodeId, u64)>,
    read_last: u64,
    nodes: Nodes,
    unanswered: Unanswered,
    /// Whether the configured time zone was compared with the cluster's.
    zone_is_checked: bool,
    /// Whether this node never acts as the leader again, whatever Raft says.
    has_resigned: bool,
    effects: VecDeque<LeadEffect>,
}

/// The state of a leader during one term.
#[derive(Debug)]
struct Leading {
    term: Term,
    /// The last log entry when it became the leader.
    tail: Option<LogIndex>,
    stage: Fresh,
    look: Look,
    /// When it checks everything, even if nothing has happened.
    look_at: Mono,
    /// Whether Raft has just refused a proposal of its own, as during a transfer.
    is_refused: bool,
    wake: Option<Mono>,
    /// The part of `wake` that is about runs.
    dispatch_at: Option<Mono>,
    /// Whether it claimed due runs when it checked last.
    claims: bool,
    /// Whether an entry that sets the cluster's clock is proposed but not applied. No other entry
    /// may be stamped meanwhile.
    sets_clock: bool,
    clock_off: ClockOff,
    voter_changes: VoterChanges,
    introduced: Introduced,
    node_news: known_nodes::Proposed,
    pending: PendingChanges,
    /// Delivery results of notifications that are not yet in the log.
    delivery_results: Vec<DeliveryResult>,
    confirmation: Confirmation,
}

/// What a leader has to check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Look {
    Nothing,
    /// Due and running jobs.
    Jobs,
    /// These, the nodes and the voters.
    Everything,
}

/// Whether a leader's state includes every acknowledged write.
#[derive(Debug)]
enum Fresh {
    /// Not known yet: the leader has asked Raft.
    Asking,
    /// The state includes them once this entry is applied.
    At(LogIndex),
    /// The state includes them, so the leader can start runs.
    Yes(Box<Leader>),
}

impl Lead {
    pub(super) fn new(config: Arc<NodeConfig>, rng: StdRng, now: Mono) -> Self {
        Self {
            me: config.id(),
            proposals: Proposals::new(config.id(), config.boot),
            config,
            policy: Policy::default(),
            booted: now,
            rng,
            clock: ClusterClock::default(),
            skipped: Duration::ZERO,
            leading: None,
            reads: BTreeMap::new(),
            read_last: 0,
            nodes: Nodes::default(),
            unanswered: Unanswered::default(),
            zone_is_checked: false,
            has_resigned: false,
            effects: VecDeque::new(),
        }
    }

    pub(super) fn set_policy(&mut self, policy: Policy) {
        self.policy = policy;
    }

    /// Returns whether Raft has made this node the leader. It may not be ready to act yet.
    pub(super) fn is_elected(&self) -> bool {
        self.leading.is_some()
    }

    /// Returns whether this node is the leader, with an up-to-date state and a clock.
    pub(super) fn leads(&mut self, context: &Context<'_>) -> bool {
        self.is_fresh() && self.cluster_now(context).is_some()
    }

    /// Returns which requests of this node's clients the leader accepts now.
    pub(super) fn ready(&mut self, context: &Context<'_>) -> Ready {
        match (self.leads(context), self.defers_writes(context)) {
            (false, _) => Ready::No,
            (true, true) => Ready::ForReads,
            (true, false) => Ready::ForAll,
        }
    }

    /// Returns whether writes are left to the next leader, or wait for the first settings of a new
    /// cluster, which would overwrite them.
    fn defers_writes(&self, context: &Context<'_>) -> bool {
        let is_settling = self.leading.as_ref().is_some_and(|it| it.introduced.is_settling);
        self.is_to_be_replaced(context) || !(is_settling || context.state.cluster().is_some())
    }

    fn is_fresh(&self) -> bool {
        self.leading.as_ref().is_some_and(|leading| matches!(leading.stage, Fresh::Yes(_)))
    }

    /// Has the leader check everything in the next round, because something has changed.
    pub(super) fn look_again(&mut self) {
        if let Some(leading) = &mut self.leading {
            leading.look = Look::Everything;
        }
    }

    /// Learns the Raft status.
    pub(super) fn on_raft(&mut self, now: Mono, raft: &Status, news: News) {
        if news.is_changed {
            self.on_role(now, raft);
        }
        if news.is_changed || news.is_reshaped {
            self.look_again();
        } else if news.has_applied {
            self.look_at_jobs(raft);
        }
    }

    /// Has the leader check jobs, because entries were applied. Under load it does not check the
    /// nodes after each batch, because entries change no voters while the configuration is settled.
    pub(super) fn look_at_jobs(&mut self, raft: &Status) {
        let is_quiet = raft.is_settled && raft.learners.is_empty();
        let look = if is_quiet { Look::Jobs } else { Look::Everything };
        if let Some(leading) = &mut self.leading {
            leading.look = leading.look.max(look);
        }
    }

    /// Records the wall clock of a peer.
    pub(super) fn on_clock_sample(&mut self, now: Now, peer: NodeId, wall: Wall) {
        self.clock.on_sample(now, peer, wall);
    }

    /// Forgets what is too old to be used.
    pub(super) fn forget_old(&mut self, now: Mono) {
        self.clock.prune(now);
    }

    /// Returns the cluster's clock; `None` unless this node is the leader and hears from a quorum,
    /// and while the clock is being set.
    pub(super) fn cluster_now(&mut self, context: &Context<'_>) -> Option<Wall> {
        self.leading.as_ref().filter(|leading| !leading.sets_clock)?;
        let voters: Vec<NodeId> = context.raft().voters.iter().copied().collect();
        self.clock.read(context.now, self.me, &voters, context.state.last_stamp())
    }

    /// Ends the leadership for good. Raft would let a single voter lead on.
    pub(super) fn resign(&mut self, now: Mono, raft: &Status) {
        self.has_resigned = true;
        self.on_role(now, raft);
    }

    /// Raft's view of the leadership has changed.
    fn on_role(&mut self, now: Mono, raft: &Status) {
        let leads = raft.leader == Some(self.me) && !self.has_resigned;
        let current = self.leading.as_ref().map(|leading| leading.term);
        if let Some(term) = current.filter(|term| !leads || *term != raft.term) {
            self.leading = None;
            self.clock.stop();
            self.event(Event::LeadershipLost(term));
        }
        if leads && self.leading.is_none() {
            self.leading = Some(Leading {
                term: raft.term,
                tail: raft.last,
                stage: Fresh::Asking,
                look: Look::Everything,
                look_at: now,
                is_refused: false,
                wake: None,
                dispatch_at: Some(now),
                claims: false,
                sets_clock: false,
                clock_off: ClockOff::default(),
                voter_changes: VoterChanges::new(now, self.config.dead_server_grace),
                introduced: Introduced::default(),
                node_news: known_nodes::Proposed::default(),
                pending: PendingChanges::default(),
                delivery_results: Vec::new(),
                confirmation: Confirmation::Idle,
            });
            self.effects.push_back(LeadEffect::ReadIndex(READ_FRESH));
        }
    }

    /// Handles the request of a node, which may be this one, for a ReadIndex.
    pub(super) fn on_read_index(&mut self, context: &Context<'_>, from: NodeId, id: u64) {
        // Until its founding is applied, a new cluster would show the level and zone of an old one.
        if !self.leads(context) || context.state.cluster().is_none() {
            return self.send(from, Message::ReadIndexIs { id, index: None });
        }
        self.read_last += 1;
        self.reads.insert(self.read_last, (from, id));
        self.effects.push_back(LeadEffect::ReadIndex(self.read_last));
    }

    /// Handles the answer of Raft to [`LeadEffect::ReadIndex`].
    pub(super) fn on_read_index_known(&mut self, number: u64, index: Option<LogIndex>) {
        if number == READ_FRESH {
            if let Some(leading) = &mut self.leading
                && matches!(leading.stage, Fresh::Asking | Fresh::At(_))
            {
                if index.is_some() {
                    leading.look = Look::Everything;
                }
                leading.stage = index.map_or(Fresh::Asking, Fresh::At);
            }
            return;
        }
        self.on_confirmation(number, index.is_some());
        let Some((from, id)) = self.reads.remove(&number) else { return };
        self.send(from, Message::ReadIndexIs { id, index });
    }

    /// Returns whether [`Lead::run`] has anything to do.
    pub(super) fn is_due(&self, now: Mono) -> bool {
        self.leading.as_ref().is_some_and(|leading| {
            leading.look != Look::Nothing || leading.wake.is_some_and(|at| at <= now)
        })
    }

    /// Does the leader's work that is due. Returns whether it could do any.
    pub(super) fn run(&mut self, context: &Context<'_>) -> bool {
        let now = context.now.mono;
        let Some(leading) = &mut self.leading else { return false };
        let look = std::mem::replace(&mut leading.look, Look::Nothing);
        // The same proposal would be refused again at once, in a busy loop.
        if std::mem::take(&mut leading.is_refused) {
            leading.look_at = now + ASK_EVERY;
            leading.wake = Some(leading.look_at);
            return false;
        }
        let is_new = !matches!(leading.stage, Fresh::Yes(_));
        let looks_around = look == Look::Everything || is_new || now >= leading.look_at;
        if looks_around {
            leading.look_at = now + LOOK_EVERY;
        }
        leading.wake = Some(leading.look_at);
        self.become_fresh(context);
        // These write nothing and need no wall clock, so they go on when the rest cannot.
        self.grant_leases(context);
        self.end_silences(context);
        let Some(wall) = self.cluster_now(context) else { return false };
        if context.storage.full().is_some() {
            if looks_around {
                self.watch_servers(context);
            }
            self.hand_over_full_disk(context);
            return true;
        }
        let is_clock_off = self.hand_over_if_clock_is_off(context);
        if self.set_clock(context, wall) {
            return true;
        }
        if looks_around {
            self.hand_over_bad_storage(context);
            self.introduce(context, wall);
            self.review_nodes(context, wall);
            let again = self.change_voters(context);
            if let (Some(again), Some(leading)) = (again, &mut self.leading) {
                leading.look_at = leading.look_at.min(again);
                leading.wake = leading.wake.min(Some(leading.look_at));
            }
        }
        let is_behind = context.storage.history().is_behind();
        let claims = !is_clock_off && !self.clock.is_in_question(now) && !is_behind;
        if let Some(leading) = &mut self.leading {
            leading.claims = claims;
        }
        if claims {
            self.dispatch(context, wall);
        }
        true
    }

    /// Learns whether the state includes every acknowledged write, and begins to lead if so.
    fn become_fresh(&mut self, context: &Context<'_>) {
        let Some(wall) = self.cluster_now(context) else { return };
        let Some(leading) = &mut self.leading else { return };
        match leading.stage {
            Fresh::Yes(_) => {}
            Fresh::Asking => {
                leading.wake = Some(context.now.mono + ASK_EVERY);
                self.effects.push_back(LeadEffect::ReadIndex(READ_FRESH));
            }
            Fresh::At(index) => {
                if context.raft().applied < leading.tail.max(Some(index)) {
                    return;
                }
                let since = Now { mono: context.now.mono + self.skipped, wall };
                let (term, patience) = (leading.term, self.config.patience);
                let mut leader =
                    Leader::new(term, since, self.booted, patience, self.rng.random::<u64>());
                leader.inherit(context.state);
                leading.stage = Fresh::Yes(Box::new(leader));
                self.event(Event::LeadershipWon(term));
                self.hear_reports();
            }
        }
    }

    /// Accepts reports from now on. Nodes that have reports send them again when they learn who
    /// leads.
    pub(super) fn hear_reports(&mut self) {
        if let Some(Leading { term, stage: Fresh::Yes(_), look, .. }) = &mut self.leading {
            *look = Look::Everything;
            self.effects.push_back(LeadEffect::Announce(*term));
        }
    }

    /// Returns when [`Lead::run`] has to be called.
    pub(super) fn poll_timeout(&self) -> Option<Mono> {
        self.leading.as_ref()?.wake
    }

    /// Returns the next effect. Call it until it returns `None`, after every other call.
    pub(super) fn poll_effect(&mut self) -> Option<LeadEffect> {
        self.effects.pop_front()
    }

    fn send(&mut self, to: NodeId, message: Message) {
        self.effects.push_back(LeadEffect::Send { to, message });
    }

    fn event(&mut self, event: Event) {
        self.effects.push_back(LeadEffect::Output(Output::Event(event)));
    }
}
