//! The bootstrap of a cluster by N fresh servers, based on durable pledges.
//!
//! If there are exactly N candidates, the one with the lowest id proposes a cluster: a set of N
//! servers and a random cluster id. It is the first to pledge to this proposal. Each member syncs a
//! pledge to disk and confirms it. Only the proposer may initialize the cluster, once it has all N
//! pledges. Before that it seals its own pledge, so that a proposal that may have been initialized
//! is never withdrawn.
//!
//! A pledge is binding until its proposer has durably withdrawn the proposal, so that nobody can
//! ever initialize it. A proposer withdraws if its proposal is not completed in time, if a server
//! with a lower id proposes another set to it, or if one of its members is bound to a server with a
//! lower id. So two proposals with common members cannot both complete, and do not block each other
//! for ever. A member that no longer hears from its proposer stays bound, and reports that
//! ([`Formation::waiting_for`]).
//!
//! **Invariants**
//! - The effects [`FormationEffect::Send`] and [`FormationEffect::Initialize`] depend only on the
//!   pledge that is on disk. While a pledge is being written, nothing is promised.
//! - Of two proposals with a common member, at most one is ever initialized, whatever messages are
//!   lost and servers restarted.
//! - Each proposal has a new random cluster id, and a withdrawn proposal is never made again.
//! - A server that has a log, a vote or a cluster neither proposes nor pledges.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde::{Deserialize, Serialize};

use crate::id::{ClusterId, NodeId, NodeName};
use crate::time::Mono;

/// Time for which the set of candidates must stay the same before one of them proposes.
const SETTLE: Duration = Duration::from_millis(300);

/// Time for which a single server with `retry-join` waits for an existing cluster before it
/// bootstraps one itself.
const LISTEN: Duration = Duration::from_secs(3);

/// Interval at which a proposer asks for missing pledges, and a member repeats its own.
const REPEAT: Duration = Duration::from_millis(500);

/// Time for which a proposer waits for all pledges before it withdraws, without jitter.
const PATIENCE: Duration = Duration::from_secs(8);

/// Pause of a proposer after it has withdrawn, without jitter.
const STAND_BACK: Duration = Duration::from_secs(2);

/// Maximum number of members in a proposal.
pub const MEMBERS_MAX: usize = 255;

/// Maximum length of a member's address, in bytes.
const ADDR_LEN_MAX: usize = 300;

/// A server that may take part in a bootstrap, as its handshake describes it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Candidate {
    /// Node id.
    pub id: NodeId,
    /// Node name.
    pub name: NodeName,
    /// Address at which it accepts sessions.
    pub addr: String,
    /// Its `bootstrap-expect`; 0 if it only joins other clusters.
    pub expect: u32,
    /// The cluster it belongs to, if any.
    pub cluster: Option<ClusterId>,
    /// Whether it has neither a Raft log nor a vote. A pledge does not count here.
    pub virgin: bool,
}

/// Proposal to bootstrap the cluster `cluster` with an exact set of servers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proposal {
    /// Cluster id, chosen at random for this proposal.
    pub cluster: ClusterId,
    /// The proposing server, which has the lowest id of all members.
    pub proposer: NodeId,
    /// Name and address of all members, including the proposer.
    pub members: BTreeMap<NodeId, (NodeName, String)>,
}

/// The pledge of a server, as stored on its disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Pledge {
    /// Binding until the proposer withdraws.
    Open(Proposal),
    /// The proposer's own pledge, once all others have pledged. The cluster may have been
    /// initialized, so the proposal is never withdrawn.
    Sealed(Proposal),
}

impl Pledge {
    /// Returns the proposal to which the server has pledged.
    pub fn proposal(&self) -> &Proposal {
        match self {
            Self::Open(proposal) | Self::Sealed(proposal) => proposal,
        }
    }
}

/// Messages between servers that bootstrap a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// The sender asks for a pledge to this proposal.
    Propose {
        /// The sender's proposal.
        proposal: Proposal,
    },
    /// The sender has synced its pledge.
    Pledge {
        /// Cluster id of the proposal.
        cluster: ClusterId,
    },
    /// The sender has durably withdrawn its own proposal: pledges to it are void.
    Release {
        /// Cluster id of the proposal.
        cluster: ClusterId,
    },
    /// The sender does not pledge.
    Refuse {
        /// Cluster id of the proposal.
        cluster: ClusterId,
        /// The reason.
        reason: Refusal,
    },
}

/// Reason why a server does not pledge.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Refusal {
    /// The server belongs to a cluster, or knows one.
    Founded {
        /// The id of that cluster.
        cluster: ClusterId,
    },
    /// The server has a log or a vote.
    NotVirgin,
    /// It is bound to another proposal.
    Pledged {
        /// The server that made the other proposal.
        proposer: NodeId,
    },
    /// It expects another number of servers; 0 if it only joins.
    Expect {
        /// Its `bootstrap-expect`.
        expect: u32,
    },
    /// It knows more candidates than the number of servers that it expects.
    TooMany {
        /// Number of candidates it knows, including itself.
        known: u32,
    },
    /// The proposal is not valid for it.
    Invalid,
}

/// Outputs of the formation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FormationEffect {
    /// Send a message.
    Send {
        /// The receiver.
        to: NodeId,
        /// The message.
        message: Message,
    },
    /// Replace the pledge on disk (`None`: remove it), then call [`Formation::on_persisted`].
    Persist {
        /// The new pledge.
        pledge: Option<Pledge>,
    },
    /// Initialize Raft with exactly these members. This node then belongs to the new cluster.
    Initialize {
        /// The proposal, to which all members have pledged.
        proposal: Proposal,
    },
    /// Description of what is missing, sent when it changes; for people.
    Waiting(String),
}

/// Whether a server searches for others at its start. This determines how long it waits before it
/// bootstraps a cluster alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// The server has no `retry-join` names.
    Alone,
    /// It searches at its `retry-join` names.
    Joining,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Stage {
    Forming,
    /// All members have pledged, and the order to initialize Raft was given.
    Initialized,
    /// A cluster exists or this node has a log: there is nothing to bootstrap.
    Done(Option<ClusterId>),
}

/// The bootstrap of a cluster as seen by one server. See the module's documentation.
#[derive(Debug)]
pub struct Formation {
    me: Candidate,
    rng: StdRng,
    stage: Stage,
    peers: BTreeMap<NodeId, Candidate>,
    /// The pledge on disk.
    pledge: Option<Pledge>,
    /// The pledge that is being written.
    writing: Option<Option<Pledge>>,
    /// Members that have synced a pledge to this server's own proposal.
    pledged: BTreeSet<NodeId>,
    /// Members that refused this server's own proposal, with their reasons.
    refused: BTreeMap<NodeId, Refusal>,
    propose_after: Mono,
    repeat_at: Mono,
    withdraw_at: Mono,
    now: Mono,
    effects: VecDeque<FormationEffect>,
    waiting: Option<String>,
}

impl Formation {
    /// Returns the formation of a node that has just started, with the pledge on its disk.
    pub fn new(
        me: Candidate,
        start: Start,
        recovered_pledge: Option<Pledge>,
        seed: u64,
        now: Mono,
    ) -> Self {
        let listen = match start {
            Start::Joining if me.expect == 1 => LISTEN,
            Start::Alone if me.expect == 1 => Duration::ZERO,
            Start::Alone | Start::Joining => SETTLE,
        };
        let stage = if me.virgin && me.cluster.is_none() && me.expect > 0 {
            Stage::Forming
        } else {
            Stage::Done(me.cluster)
        };
        let mut formation = Self {
            me,
            rng: StdRng::seed_from_u64(seed),
            stage,
            peers: BTreeMap::new(),
            pledge: recovered_pledge,
            writing: None,
            pledged: BTreeSet::new(),
            refused: BTreeMap::new(),
            propose_after: now + listen,
            repeat_at: now,
            withdraw_at: now,
            now,
            effects: VecDeque::new(),
            waiting: None,
        };
        formation.start_round();
        formation.act();
        formation
    }

    /// Sets the servers that have a session with this one. They replace the earlier ones.
    pub fn update(&mut self, now: Mono, peers: &[Candidate]) {
        self.advance(now);
        let peers: BTreeMap<NodeId, Candidate> = peers
            .iter()
            .filter(|peer| peer.id != self.me.id)
            .map(|peer| (peer.id, peer.clone()))
            .collect();
        // Any existing cluster ends the bootstrap, or there would be two.
        if let Some(cluster) = peers.values().find_map(|peer| peer.cluster) {
            self.founded(cluster);
        }
        if peers != self.peers {
            self.peers = peers;
            // More candidates may be about to connect, and too many must prevent a proposal.
            if self.me.expect > 1 {
                self.propose_after = self.propose_after.max(self.now + SETTLE);
            }
            // A peer that came back may have lost earlier messages.
            self.repeat_at = self.now;
        }
        self.act();
    }

    /// Handles a message of a peer.
    pub fn on_message(&mut self, now: Mono, from: NodeId, message: Message) {
        self.advance(now);
        match message {
            Message::Propose { proposal } => self.on_propose(from, proposal),
            Message::Pledge { cluster } => self.on_pledge(from, cluster),
            Message::Release { cluster } => self.on_release(from, cluster),
            Message::Refuse { cluster, reason } => self.on_refuse(from, cluster, reason),
        }
        self.act();
    }

    /// Handles the end of the last [`FormationEffect::Persist`]: the pledge is on disk.
    pub fn on_persisted(&mut self, now: Mono) {
        self.advance(now);
        let Some(written) = self.writing.take() else {
            return;
        };
        let before = std::mem::replace(&mut self.pledge, written);
        let kept = self.pledge.as_ref().map(|pledge| pledge.proposal().cluster);
        // Members are released only now that the withdrawal is durable. Otherwise the proposer
        // could restart and complete the proposal with members that have pledged to another.
        if let Some(Pledge::Open(withdrawn)) = before
            && withdrawn.proposer == self.me.id
            && kept != Some(withdrawn.cluster)
        {
            for member in withdrawn.members.into_keys() {
                self.send(member, Message::Release { cluster: withdrawn.cluster });
            }
        }
        self.start_round();
        self.act();
    }

    /// Does the work that is due.
    pub fn on_timeout(&mut self, now: Mono) {
        self.advance(now);
        self.act();
    }

    /// Returns the time for the next call of [`Formation::on_timeout`].
    pub fn poll_timeout(&self) -> Option<Mono> {
        if self.stage == Stage::Forming && self.writing.is_none() {
            let proposal = self.own_proposal().map(|_| self.withdraw_at.min(self.repeat_at));
            let pledge = self.pledge.as_ref().map(|_| self.repeat_at);
            let propose = (self.now < self.propose_after).then_some(self.propose_after);
            proposal.or(pledge).or(propose)
        } else {
            None
        }
    }

    /// Records that a cluster exists: this node has heard of it, was admitted to it, or has
    /// initialized it. From now on it bootstraps none.
    pub fn founded(&mut self, cluster: ClusterId) {
        if self.stage != Stage::Done(Some(cluster)) {
            self.stage = Stage::Done(Some(cluster));
            self.waiting = None;
        }
    }

    /// Returns whether this node knows a cluster, so that there is nothing left to propose.
    pub fn is_over(&self) -> bool {
        matches!(self.stage, Stage::Done(Some(_)))
    }

    /// Returns the pledge on disk.
    pub fn pledge(&self) -> Option<&Pledge> {
        self.pledge.as_ref()
    }

    /// Returns the next effect. Drain it to `None` after every call.
    pub fn poll_effect(&mut self) -> Option<FormationEffect> {
        self.effects.pop_front()
    }

    /// Returns what is missing for the bootstrap, for people; `None` once there is a cluster.
    pub fn waiting_for(&self) -> Option<String> {
        match &self.stage {
            Stage::Forming => Some(self.describe()),
            Stage::Initialized | Stage::Done(_) => None,
        }
    }

    fn advance(&mut self, now: Mono) {
        self.now = self.now.max(now);
    }

    /// Returns whether the pledge on disk is for the proposal with this cluster id.
    fn is_pledged_to(&self, cluster: ClusterId) -> bool {
        self.pledge.as_ref().is_some_and(|pledge| pledge.proposal().cluster == cluster)
    }

    fn send(&mut self, to: NodeId, message: Message) {
        assert!(
            !matches!(&message, Message::Pledge { cluster } if !self.is_pledged_to(*cluster)),
            "a pledge is sent only when it is durable"
        );
        assert!(
            !matches!(&message, Message::Release { cluster } if self.is_pledged_to(*cluster)),
            "members are released only when the withdrawal is durable"
        );
        if self.peers.contains_key(&to) {
            self.effects.push_back(FormationEffect::Send { to, message });
        }
    }

    fn persist(&mut self, pledge: Option<Pledge>) {
        assert!(self.writing.is_none(), "one pledge is written at a time");
        assert!(self.stage == Stage::Forming, "a pledge changes only while there is no cluster");
        assert!(!matches!(&self.pledge, Some(Pledge::Sealed(_))), "a sealed pledge is final");
        self.writing = Some(pledge.clone());
        self.effects.push_back(FormationEffect::Persist { pledge });
    }

    fn own_proposal(&self) -> Option<&Proposal> {
        let proposal = self.pledge.as_ref().map(Pledge::proposal);
        proposal.filter(|proposal| proposal.proposer == self.me.id)
    }

    /// Starts to collect pledges, or to repeat this server's own, for the pledge now on disk.
    fn start_round(&mut self) {
        self.pledged = BTreeSet::from([self.me.id]);
        self.refused.clear();
        self.repeat_at = self.now;
        self.withdraw_at = self.now + self.jitter(PATIENCE);
    }

    fn withdraw(&mut self) {
        debug_assert!(self.own_proposal().is_some(), "only the proposer withdraws a proposal");
        self.propose_after = self.now + self.jitter(STAND_BACK);
        self.persist(None);
    }

    /// Returns `duration` plus up to 100 %, so that two proposers do not stay in step.
    fn jitter(&mut self, duration: Duration) -> Duration {
        duration * self.rng.random_range(100..=200) / 100
    }

    fn act(&mut self) {
        // Nothing is decided during a write, because a crash could leave either pledge on the disk.
        if self.stage == Stage::Forming && self.writing.is_none() {
            match self.pledge.clone() {
                None => self.try_propose(),
                Some(Pledge::Sealed(proposal)) => self.initialize(proposal),
                Some(Pledge::Open(own)) if own.proposer == self.me.id => self.collect_pledges(own),
                Some(Pledge::Open(proposal)) => self.repeat_pledge(&proposal),
            }
        }
        let waiting = self.waiting_for();
        if waiting != self.waiting {
            self.waiting = waiting.clone();
            self.effects.extend(waiting.map(FormationEffect::Waiting));
        }
    }

    fn candidates(&self) -> impl Iterator<Item = &Candidate> {
        let peers = self.peers.values();
        let able = peers.filter(|peer| peer.virgin && peer.cluster.is_none() && peer.expect > 0);
        able.chain([&self.me])
    }

    fn try_propose(&mut self) {
        let mut members = BTreeMap::new();
        for candidate in self.candidates() {
            if candidate.expect != self.me.expect {
                return;
            }
            members.insert(candidate.id, (candidate.name.clone(), candidate.addr.clone()));
        }
        let is_lowest = members.first_key_value().is_some_and(|(id, _)| *id == self.me.id);
        // Exactly N: with more candidates, two disjoint sets could each bootstrap a cluster.
        if members.len() != self.expected() || !is_lowest || self.now < self.propose_after {
            return;
        }
        let cluster = ClusterId(self.rng.random_range(1..=u64::MAX));
        let proposal = Proposal { cluster, proposer: self.me.id, members };
        self.persist(Some(Pledge::Open(proposal)));
    }

    fn collect_pledges(&mut self, proposal: Proposal) {
        if proposal.members.keys().all(|id| self.pledged.contains(id)) {
            // Sealed before Raft is initialized. A proposer that restarted in between could
            // otherwise withdraw, and release the members of a cluster that exists.
            self.persist(Some(Pledge::Sealed(proposal)));
        } else if self.now >= self.withdraw_at {
            self.withdraw();
        } else if self.now >= self.repeat_at {
            self.repeat_at = self.now + REPEAT;
            for id in proposal.members.keys().filter(|id| !self.pledged.contains(id)) {
                if self.peers.contains_key(id) {
                    let message = Message::Propose { proposal: proposal.clone() };
                    self.effects.push_back(FormationEffect::Send { to: *id, message });
                }
            }
        }
    }

    fn initialize(&mut self, proposal: Proposal) {
        self.stage = Stage::Initialized;
        self.effects.push_back(FormationEffect::Initialize { proposal });
    }

    fn repeat_pledge(&mut self, pledge: &Proposal) {
        if self.now >= self.repeat_at {
            self.repeat_at = self.now + REPEAT;
            // Repeated, since a proposer that restarts forgets the pledges. If it has withdrawn, it
            // answers with a release.
            self.send(pledge.proposer, Message::Pledge { cluster: pledge.cluster });
        }
    }

    fn on_propose(&mut self, from: NodeId, proposal: Proposal) {
        let cluster = proposal.cluster;
        match self.evaluate(from, &proposal) {
            Verdict::Pledge => self.persist(Some(Pledge::Open(proposal))),
            Verdict::Repeat => self.send(from, Message::Pledge { cluster }),
            Verdict::Later => {}
            Verdict::Refuse(reason) => self.send(from, Message::Refuse { cluster, reason }),
        }
    }

    fn evaluate(&self, from: NodeId, proposal: &Proposal) -> Verdict {
        match &self.stage {
            Stage::Done(Some(cluster)) => {
                return Verdict::Refuse(Refusal::Founded { cluster: *cluster });
            }
            Stage::Done(None) if !self.me.virgin => return Verdict::Refuse(Refusal::NotVirgin),
            Stage::Done(None) => {
                return Verdict::Refuse(Refusal::Expect { expect: self.me.expect });
            }
            Stage::Initialized => {
                return Verdict::Refuse(Refusal::Pledged { proposer: self.me.id });
            }
            Stage::Forming => {}
        }
        if !self.is_valid(from, proposal) {
            return Verdict::Refuse(Refusal::Invalid);
        }
        if self.writing.is_some() {
            // The proposer repeats its message. By then this node's own pledge is known.
            return Verdict::Later;
        }
        match self.pledge.as_ref().map(Pledge::proposal) {
            Some(pledge) if pledge == proposal => return Verdict::Repeat,
            // This server's own proposal gives way to that of a lower id, which `is_valid` has
            // checked.
            Some(pledge) if pledge.proposer == self.me.id => {}
            Some(pledge) => {
                return Verdict::Refuse(Refusal::Pledged { proposer: pledge.proposer });
            }
            None => {}
        }
        if proposal.members.len() != self.expected() {
            return Verdict::Refuse(Refusal::Expect { expect: self.me.expect });
        }
        // All servers that may propose or pledge count, whether or not they are in the proposed
        // set.
        let known: BTreeSet<NodeId> = self.candidates().map(|candidate| candidate.id).collect();
        let known = known.union(&proposal.members.keys().copied().collect()).count();
        if known > self.expected() {
            let known = u32::try_from(known).unwrap_or(u32::MAX);
            return Verdict::Refuse(Refusal::TooMany { known });
        }
        Verdict::Pledge
    }

    fn is_valid(&self, from: NodeId, proposal: &Proposal) -> bool {
        let members = &proposal.members;
        proposal.cluster != ClusterId(0)
            && proposal.proposer == from
            && members.first_key_value().is_some_and(|(lowest, _)| *lowest == from)
            && members.get(&self.me.id).is_some_and(|(name, _)| *name == self.me.name)
            && from != self.me.id
            && members.len() <= MEMBERS_MAX
            && members.values().all(|(_, addr)| addr.len() <= ADDR_LEN_MAX)
    }

    fn on_pledge(&mut self, from: NodeId, cluster: ClusterId) {
        let is_of = |pledge: &Option<Pledge>| {
            pledge.as_ref().is_some_and(|pledge| pledge.proposal().cluster == cluster)
        };
        let is_current = is_of(&self.pledge);
        // A proposal that is being written counts too, since it must not be released.
        if is_current || self.writing.as_ref().is_some_and(is_of) {
            let member = self.own_proposal().is_some_and(|own| own.members.contains_key(&from));
            if is_current && member {
                self.refused.remove(&from);
                self.pledged.insert(from);
            }
            if let Stage::Done(Some(founded)) = self.stage
                && founded != cluster
            {
                let reason = Refusal::Founded { cluster: founded };
                self.send(from, Message::Refuse { cluster, reason });
            }
        } else if match &self.stage {
            Stage::Forming | Stage::Initialized => true,
            Stage::Done(founded) => founded.is_some_and(|founded| founded != cluster),
        } {
            // The proposal was this server's, and is durably withdrawn: nobody can initialize it
            // any more.
            self.send(from, Message::Release { cluster });
        }
    }

    fn on_release(&mut self, from: NodeId, cluster: ClusterId) {
        // Only the proposer knows that its proposal can no longer be initialized.
        let bound = self.pledge.as_ref().map(Pledge::proposal).is_some_and(|pledge| {
            pledge.proposer == from && pledge.cluster == cluster && from != self.me.id
        });
        if bound && self.writing.is_none() && self.stage == Stage::Forming {
            self.propose_after = self.propose_after.max(self.now + SETTLE);
            self.persist(None);
        }
    }

    fn on_refuse(&mut self, from: NodeId, cluster: ClusterId, reason: Refusal) {
        let Some(pledge) = self.pledge.as_ref().map(Pledge::proposal) else {
            return;
        };
        let is_own = pledge.proposer == self.me.id;
        let concerns_us = pledge.cluster == cluster && pledge.members.contains_key(&from);
        if !concerns_us || self.stage != Stage::Forming || self.pledged.contains(&from) {
            return;
        }
        match reason {
            Refusal::Founded { cluster } => self.founded(cluster),
            _ if !is_own => {}
            // Of two proposals that block each other, only that of the higher id gives way.
            Refusal::Pledged { proposer } if proposer < self.me.id && self.writing.is_none() => {
                self.withdraw();
            }
            Refusal::Pledged { .. }
            | Refusal::NotVirgin
            | Refusal::Expect { .. }
            | Refusal::TooMany { .. }
            | Refusal::Invalid => {
                self.refused.insert(from, reason);
            }
        }
    }

    fn expected(&self) -> usize {
        usize::try_from(self.me.expect).unwrap_or(usize::MAX)
    }
}

enum Verdict {
    Pledge,
    Repeat,
    Later,
    Refuse(Refusal),
}

mod checking;
mod waiting;

#[cfg(test)]
mod tests;
