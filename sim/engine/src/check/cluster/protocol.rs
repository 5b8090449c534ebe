//! The checker `protocol`: compares each message between servers with its sender's disk and with
//! earlier messages. So a broken rule is found when it is broken, also if it does no harm.
//!
//! Each rule is a call of [`require`], with the violation in words. Messages are seen when they
//! leave, and a rule assumes the most favourable time for their arrival.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use cronclave_core::codec::record::Record;
use cronclave_core::codec::{decode, encode};
use cronclave_core::consensus::{Appended, Ballot, LogId, Message as Raft, RpcId, SnapshotMeta};
use cronclave_core::decoding::decode_envelope;
use cronclave_core::id::{ClusterId, LogIndex, NodeId};
use cronclave_core::membership::formation::Message as Formation;
use cronclave_core::node::message::Message;
use cronclave_core::time::Mono;

use super::sink::{Ruling, Sink, require};
use super::view::{ConnId, View};
use crate::check::exemptions::Exemption;

const CHECKER: &str = "protocol";
/// A leader's lease with the default timeouts.
const LEASE: Duration = Duration::from_millis(250);
/// A heartbeat that is answered this soon has not timed out.
const IN_TIME: Duration = Duration::from_millis(30);
/// An answer also counts for equal requests that the leader sends while it is this long on its way.
const ON_THE_WAY: Duration = Duration::from_millis(50);
/// A leader relies on an answer for this many leases.
pub(super) const ANSWER_LEASES: u32 = 4;
/// A server with a full disk may be silent for this much longer.
const FULL_SILENT_FOR: Duration = Duration::from_secs(2);
/// A leader knows what a server has been telling it for this long.
pub(super) const KNOWN_AFTER: Duration = Duration::from_millis(600);
/// The most unanswered requests that are remembered.
const CALLS_MAX: usize = 10_000;

/// What servers have said to each other.
#[derive(Debug, Default)]
pub(crate) struct Protocol {
    /// Requests without an answer, by connection, sender and number.
    calls: BTreeMap<(ConnId, usize, RpcId), Call>,
    /// Reads that wait for their index, with their time and the last entry committed by then.
    reads: BTreeMap<(usize, u64, u64), (Mono, Option<LogIndex>)>,
    /// The last answer of each server to the leader on a machine.
    answers: BTreeMap<(usize, NodeId), Answer>,
    /// When each server last wrote to a machine while its disk was full, by that one's clock.
    heard_full: BTreeMap<(usize, NodeId), Mono>,
    /// The last answers that were sent over a cut link, by sender and receiver.
    held: BTreeMap<(usize, usize), Answer>,
    servers: BTreeMap<usize, Server>,
    /// The cluster to which each server is pledged.
    pledges: BTreeMap<NodeId, ClusterId>,
    /// The proposer of each cluster that was not released.
    proposers: BTreeMap<ClusterId, NodeId>,
    /// The greatest factor for timeouts that a server has asked for.
    multiplier: u32,
}

#[derive(Clone, Copy, Debug)]
struct Call {
    term: u64,
    ballot: Option<Ballot>,
    /// The last entry of the request, or of the candidate.
    last: Option<LogId>,
    /// The true time, and that on the receiver's clock.
    at: (Mono, Mono),
    /// The receiver's durable term and last entry, and its lease, at that time.
    found: (u64, Option<LogId>, Option<Lease>),
}

#[derive(Clone, Copy, Debug)]
struct Answer {
    term: u64,
    /// The true time, and that on the leader's clock.
    at: (Mono, Mono),
}

/// A heartbeat that a server has accepted, and the earliest end of its lease by that one's clock.
#[derive(Clone, Copy, Debug)]
struct Lease {
    term: u64,
    leader: usize,
    conn: ConnId,
    until: Mono,
}

/// What the running node of a machine has been told.
#[derive(Debug, Default)]
struct Server {
    lease: Option<Lease>,
    /// The first and the last of the heartbeats that it has answered in time, without a gap.
    streak: (Mono, Mono),
    /// The time of the last repair of the server's disk.
    repaired: Mono,
    /// The servers that have granted it a pre-vote, each with the latest term.
    pre_votes: BTreeMap<NodeId, u64>,
    /// The last term whose leader has announced a transfer, and the last with it as the successor.
    transfers: (u64, u64),
    doubt: Option<Doubt>,
}

/// What a server with a cut log has been told.
#[derive(Debug, Default)]
struct Doubt {
    senders: BTreeSet<NodeId>,
    /// The entries up to which leaders have expected its log to reach.
    expected: BTreeSet<LogId>,
}

impl Protocol {
    /// Remembers a request. If there are too many, forgets the older half, so that requests to a
    /// server that never answers do not displace those whose answers are still to come.
    fn remember_call(&mut self, key: (ConnId, usize, RpcId), call: Call) {
        self.calls.insert(key, call);
        if self.calls.len() > CALLS_MAX {
            let mut times: Vec<Mono> = self.calls.values().map(|it| it.at.0).collect();
            let middle = *times.select_nth_unstable(CALLS_MAX / 2).1;
            self.calls.retain(|_, it| it.at.0 >= middle);
        }
    }

    fn on_answer(&mut self, (leader, by): (usize, NodeId), answer: Answer) {
        let known = self.answers.entry((leader, by)).or_insert(answer);
        *known = Answer { term: known.term.max(answer.term), at: known.at.max(answer.at) };
    }

    pub(crate) fn on_boot(&mut self, host: usize, is_in_doubt: bool) {
        let doubt = is_in_doubt.then(Doubt::default);
        self.servers.insert(host, Server { doubt, ..Server::default() });
    }

    fn server(&mut self, host: usize) -> &mut Server {
        self.servers.entry(host).or_default()
    }

    pub(crate) fn on_repair(&mut self, host: usize, at: Mono) {
        let server = self.server(host);
        server.repaired = at.max(server.repaired);
    }

    /// Raft waits for a received snapshot until it is durable. If the disk was full, that is only
    /// at the next attempt after the repair.
    pub(crate) fn on_snapshot(&mut self, view: &View<'_>, host: usize, index: LogIndex) {
        if view.status_of(host).is_some_and(|it| it.applied < Some(index)) {
            self.on_repair(host, view.now);
        }
    }

    /// Returns since when and until when the server on `host` has answered every heartbeat in time.
    pub(crate) fn streak(&self, host: usize) -> (Mono, Mono) {
        self.servers.get(&host).map(|it| it.streak).unwrap_or_default()
    }

    /// Returns whether all of these servers are pledged to one cluster that was not released.
    pub(crate) fn are_pledged(&self, servers: &BTreeSet<NodeId>) -> bool {
        let clusters: BTreeSet<_> = servers.iter().map(|id| self.pledges.get(id)).collect();
        servers.len() == 1
            || (clusters.len() == 1
                && clusters.iter().flatten().any(|it| self.proposers.contains_key(it)))
    }
}

impl Protocol {
    /// Checks the messages in frames that leave over a connection, from one machine to another.
    pub(crate) fn check_packet(
        &mut self,
        view: &View<'_>,
        sink: &mut Sink,
        way: (ConnId, usize, usize),
        frames: &[Bytes],
    ) {
        let (_, from, to) = way;
        let is_server = |it: usize| view.options.is_server(it) && !view.machine(it).is_copy;
        if !(view.is_watched && is_server(from) && is_server(to)) {
            return;
        }
        if view.machine(from).node.is_some_and(|it| it.is_full) {
            self.heard_full.insert((to, view.machine(from).config.id()), view.clock_of(to));
        }
        for envelope in frames.iter().filter_map(|it| decode_envelope(it).ok()) {
            let asked = envelope.stamp.map_or(0, |it| it.multiplier);
            self.multiplier = self.multiplier.max(asked);
            if let Some(doubt) = &mut self.server(to).doubt {
                doubt.senders.insert(view.machine(from).config.id());
            }
            for message in &envelope.messages {
                let ruling = self.check_message(view, way, message);
                sink.rule_on(view, CHECKER, from, ruling, || {
                    format!("to n{}: {message:?}", to + 1)
                });
            }
        }
    }

    /// Checks the end of a doubt among the records that a server writes.
    pub(crate) fn check_doubt(
        &mut self,
        view: &View<'_>,
        sink: &mut Sink,
        host: usize,
        records: &[Record],
    ) {
        if records.contains(&Record::Settled)
            && let Some(doubt) = self.server(host).doubt.take()
        {
            let is_confirmed = doubt.expected.iter().any(|it| view.log.written_log(host).has(*it));
            let may_end = is_confirmed || have_all_voters_spoken(view, host, &doubt);
            let ruling = require(may_end, "ends its doubt without a leader's log or all voters");
            sink.rule_on(view, CHECKER, host, ruling, || format!("{doubt:?}"));
        }
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "most messages are none of these")]
    fn check_message(
        &mut self,
        view: &View<'_>,
        way: (ConnId, usize, usize),
        message: &Message,
    ) -> Ruling {
        let (_, from, to) = way;
        match message {
            Message::Raft(message) => {
                self.check_request(view, way, message)?;
                self.check_reply(view, way, message)
            }
            Message::Formation(message) => self.check_pledge(view, from, message),
            Message::ReadIndex { id } => {
                let (machine, reads) = (view.machine(from), &mut self.reads);
                let read = reads.entry((from, machine.life, *id));
                read.or_insert((view.now, view.log.committed()));
                // The answer to the earlier one may still arrive.
                let is_new = (0..machine.life).all(|life| !reads.contains_key(&(from, life, *id)));
                let has_old_disk = machine.lost_disks == 0
                    && view.ids.iter().filter(|it| it.1 == from).count() == 1;
                require(
                    is_new || !has_old_disk,
                    "gives a read the number of one before its restart",
                )
            }
            Message::ReadIndexIs { id, index: index @ Some(_) } if view.has_conn(to, way.0) => {
                let read = self.reads.get(&(to, view.machine(to).life, *id));
                let Some(&(at, committed)) = read else { return Ok(()) };
                require(*index >= committed, "lets a read miss a committed entry")?;
                let answers = |id| self.answers.get(&(from, id)).is_some_and(|it| it.at.0 >= at);
                require(has_majority(view, from, answers), "serves a read without asking a quorum")
            }
            _ => Ok(()),
        }
    }

    fn check_pledge(&mut self, view: &View<'_>, host: usize, message: &Formation) -> Ruling {
        let has_left = view.facts.left.get(&host) == Some(&view.machine(host).life);
        let machine = view.machine(host);
        let cluster = match message {
            Formation::Propose { proposal } => proposal.cluster,
            Formation::Pledge { cluster } => *cluster,
            Formation::Release { cluster } => {
                self.proposers.remove(cluster);
                return Ok(());
            }
            Formation::Refuse { .. } => return Ok(()),
        };
        require(!has_left, "takes part in a bootstrap after it has left")?;
        // Without the mark of its format, the id is a part of the record that has the pledge.
        let (id, disk) = (
            encode(&cluster).slice(encode(&()).len()..),
            view.read_disk_without_power(host).unwrap_or_default(),
        );
        let mut records = disk.locals.iter().chain(&disk.checkpoint);
        let is_stored = records.any(|it| it.windows(id.len()).any(|it| *it == id));
        require(is_stored, "gives a pledge that is not synced")?;
        let me = machine.config.id();
        if matches!(message, Formation::Propose { .. }) {
            self.proposers.insert(cluster, me);
        }
        let other = self.pledges.insert(me, cluster).filter(|it| *it != cluster);
        let is_bound = other.and_then(|it| self.proposers.get(&it)).is_some_and(|by| *by != me);
        require(!is_bound, "breaks a pledge that was not released")
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "replies are checked below")]
    fn check_request(
        &mut self,
        view: &View<'_>,
        (conn, from, to): (ConnId, usize, usize),
        message: &Raft,
    ) -> Ruling {
        let (rpc, vote, last, ballot) = match *message {
            Raft::Vote { rpc, vote, last, ballot, .. } => (rpc, vote, last, Some(ballot)),
            Raft::Heartbeat { rpc, vote, .. } | Raft::Transfer { rpc, vote, .. } => {
                (rpc, vote, None, None)
            }
            Raft::Append { rpc, vote, prev, ref entries, .. } => {
                (rpc, vote, entries.last().map(|it| it.log_id).or(prev), None)
            }
            Raft::SnapshotBegin { rpc, vote, ref meta, .. } => (rpc, vote, meta.last_log_id, None),
            _ => return Ok(()),
        };
        let (term, log) = (vote.leader_id.term, view.log.durable_log(to));
        let found = (log.term(), log.last_id(), self.server(to).lease);
        let call = Call { term, ballot, last, at: (view.now, view.clock_of(to)), found };
        self.remember_call((conn, from, rpc), call);
        let is_synced = ballot == Some(Ballot::Pre) || view.log.durable_log(from).term() >= term;
        require(is_synced, "uses a term that is not synced")?;
        require(self.server(from).doubt.is_none(), "campaigns or leads with a cut log")?;
        let (sender, me) = (&self.servers[&from], view.machine(from).config.id());
        match *message {
            Raft::Vote { transfer: true, .. } => {
                require(sender.transfers.1 + 1 >= term, "claims a transfer that no leader began")
            }
            Raft::Vote { ballot: Ballot::Pre, .. } => {
                // While Raft waits for its disk, it hears nobody.
                let is_steady = sender.streak.0.max(sender.repaired) + LEASE <= sender.streak.1;
                require(
                    !(is_steady && self.is_valid(view, from, sender.lease)),
                    "campaigns while it hears a leader",
                )
            }
            Raft::Vote { ballot: Ballot::Binding, .. } => {
                let has_won =
                    has_majority(view, from, |id| sender.pre_votes.get(&id) >= Some(&term));
                require(has_won || term == 1, "raises the term without a quorum of pre-votes")
            }
            Raft::Transfer { to: next, .. } => {
                let transfers = &mut self.server(to).transfers;
                transfers.0 = transfers.0.max(term);
                if next == view.machine(to).config.id() {
                    transfers.1 = transfers.1.max(term);
                }
                Ok(())
            }
            Raft::Heartbeat { prev, commit, .. } => {
                if let Some(doubt) = &mut self.server(to).doubt
                    && commit.is_some_and(|it| *it.leader_id == term)
                {
                    doubt.expected.extend(commit.max(prev));
                }
                let claims = view.status_of(from).is_some_and(|it| it.leader == Some(me));
                let is_followed = has_majority(view, from, |id| {
                    self.answered_within(view, from, id, 1).is_some()
                });
                require(is_followed || !claims, "claims to lead without a quorum within its lease")
            }
            _ => Ok(()),
        }
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "requests are checked above")]
    fn check_reply(
        &mut self,
        view: &View<'_>,
        (conn, from, to): (ConnId, usize, usize),
        message: &Raft,
    ) -> Ruling {
        let (Raft::VoteReply { rpc, .. }
        | Raft::HeartbeatReply { rpc, .. }
        | Raft::AppendReply { rpc, .. }
        | Raft::TransferReply { rpc, .. }
        | Raft::SnapshotReply { rpc, .. }) = *message
        else {
            return Ok(());
        };
        let Some(call) = self.calls.remove(&(conn, to, rpc)) else { return Ok(()) };
        let (Call { term, .. }, me) = (call, view.machine(from).config.id());
        // An answer that waits for a narrow link may leave after the link is repaired.
        let may_arrive = !view.is_cut(from, to) || view.has_bottleneck();
        let answer = Answer { term, at: (view.now, view.clock_of(to)) };
        match (call.ballot == Some(Ballot::Pre), may_arrive) {
            (true, _) => {}
            (false, true) => self.on_answer((to, me), answer),
            (false, false) => drop(self.held.insert((from, to), answer)),
        }
        match message {
            Raft::VoteReply { granted: true, .. } => return self.check_vote(view, from, to, call),
            Raft::HeartbeatReply { outcome: Appended::Success, .. } => {
                let is_in_time = view.now <= call.at.0 + IN_TIME && view.is_linked(from, to);
                let server = self.server(from);
                let goes_on = is_in_time && view.now <= server.streak.1 + LEASE * 2;
                server.streak = (if goes_on { server.streak.0 } else { view.now }, view.now);
                server.lease = Some(Lease { term, leader: to, conn, until: call.at.1 + LEASE });
            }
            Raft::AppendReply { outcome: Appended::Success, .. } => {}
            Raft::SnapshotReply { installed: Some(vote), .. } if vote.leader_id.term == term => {}
            _ => return Ok(()),
        }
        let log = view.log.durable_log(from);
        require(call.found.0 <= term, "follows the leader of an earlier term")?;
        require(log.term() >= term, "follows a leader whose term it has not synced")?;
        let is_synced = log.term() > term || call.last.is_none_or(|last| log.has(last));
        require(is_synced, "confirms entries that are not synced")
    }

    /// Checks a vote or pre-vote that `voter` grants.
    fn check_vote(
        &mut self,
        view: &View<'_>,
        voter: usize,
        candidate: usize,
        call: Call,
    ) -> Ruling {
        let (log, (term, last, lease)) = (view.log.durable_log(voter), call.found);
        let least = last.min(log.last_id()).min(view.log.written_log(voter).last_id());
        // No commit has needed the log of a server that has never heard of its vote.
        let me = view.machine(voter).config.id();
        let is_learner = view.status_of(voter).is_some_and(|it| it.learners.contains(&me));
        require(
            call.last >= least || Exemption::LearnerVotes.allows(is_learner),
            "votes for a candidate with an older log",
        )?;
        require(call.term >= term, "votes in an earlier term")?;
        let doubt = self.servers.get(&voter).and_then(|it| it.doubt.as_ref());
        let may_vote = doubt.is_none_or(|it| have_all_voters_spoken(view, voter, it));
        require(may_vote, "votes with a cut log, though not all voters answer")?;
        if call.ballot == Some(Ballot::Binding) {
            return require(log.term() >= call.term, "grants a vote that is not synced");
        }
        let granted = self.server(candidate).pre_votes.entry(view.machine(voter).config.id());
        granted.and_modify(|term| *term = call.term.max(*term)).or_insert(call.term);
        let lease = lease.filter(|it| it.leader != candidate);
        require(!self.is_valid(view, voter, lease), "grants a pre-vote while it hears a leader")
    }

    /// Returns whether the server on `host` still has to respect a lease.
    fn is_valid(&self, view: &View<'_>, host: usize, lease: Option<Lease>) -> bool {
        lease.is_some_and(|it| {
            view.clock_of(host) < it.until
                && view.has_conn(host, it.conn)
                && view.has_conn(it.leader, it.conn)
                && self.servers[&host].transfers.0 < it.term
                && view.status_of(host).is_some_and(|status| status.term.0 == it.term)
        })
    }

    /// A link is mended, so the answers that are on their way over it may arrive.
    pub(crate) fn release_answers(&mut self, view: &View<'_>, from: usize, to: usize) {
        if let Some(answer) = self.held.remove(&(from, to)) {
            self.on_answer((to, view.machine(from).config.id()), answer);
        }
    }

    /// Returns when a server last answered the leader on `host`, if that was in its present term
    /// and within this many leases.
    pub(crate) fn answered_within(
        &self,
        view: &View<'_>,
        host: usize,
        id: NodeId,
        leases: u32,
    ) -> Option<Mono> {
        let Answer { term, at } = *self.answers.get(&(host, id))?;
        let is_recent = view.clock_of(host) <= at.1 + self.lease_max(view) * leases + ON_THE_WAY;
        (is_recent && view.status_of(host)?.term.0 == term).then_some(at.0)
    }

    /// Returns whether a server with a full disk, which may answer no request, has lately shown
    /// the leader on `host` that it is alive.
    pub(crate) fn is_heard_full(&self, view: &View<'_>, host: usize, id: NodeId) -> bool {
        let patience = self.lease_max(view) * ANSWER_LEASES + FULL_SILENT_FOR + ON_THE_WAY;
        self.heard_full.get(&(host, id)).is_some_and(|at| view.clock_of(host) <= *at + patience)
    }

    /// Returns the longest lease that a server may use.
    pub(crate) fn lease_max(&self, view: &View<'_>) -> Duration {
        LEASE * view.slowness().max(self.multiplier)
    }

    /// Returns whether the leader has had time to learn that a server's disk is full or stalled.
    pub(crate) fn is_known_unhealthy(&self, view: &View<'_>, host: usize) -> bool {
        let since = view.machine(host).node.and_then(|it| it.blocked_since);
        let (from, until) = self.streak(host);
        since
            .zip(view.right_clocks_since())
            .is_some_and(|(since, right)| since.max(from).max(right) + KNOWN_AFTER <= until)
    }
}

/// Checks that a new snapshot has the configuration that was committed at its last entry.
pub(crate) fn check_snapshot_voters(
    view: &View<'_>,
    sink: &mut Sink,
    host: usize,
    upto: LogIndex,
    meta: &[u8],
) {
    let configs = view.log.committed_configs_since(Some(upto));
    let Some(config) = configs.first().filter(|_| view.log.committed() >= Some(upto)) else {
        return;
    };
    let stored = decode::<SnapshotMeta>("snapshot", meta).map(|it| it.last_membership);
    let is_right =
        stored.as_ref().is_ok_and(|it| *it.membership().get_joint_config() == config.halves);
    let ruling = require(is_right, "writes a snapshot with other voters than its log has");
    sink.rule_on(view, CHECKER, host, ruling, || format!("{stored:?}"));
}

/// Returns whether a server in doubt has heard all voters, as it or a peer knows them.
fn have_all_voters_spoken(view: &View<'_>, host: usize, doubt: &Doubt) -> bool {
    let has_spoken =
        |id: &NodeId| *id == view.machine(host).config.id() || doubt.senders.contains(id);
    view.log.configs_from(host).any(|it| it.halves.iter().flatten().all(has_spoken))
}

/// Returns whether the server on `host` and those that agree are a majority of its voters.
/// While these change, the checkers of elections and commits count instead.
fn has_majority(view: &View<'_>, host: usize, agrees: impl Fn(NodeId) -> bool) -> bool {
    let me = view.machine(host).config.id();
    let status =
        view.status_of(host).filter(|it| !it.is_joint && (it.is_settled || it.leader.is_none()));
    status.is_none_or(|it| is_majority(&it.voters, |id| id == me || agrees(id)))
}

pub(crate) fn is_majority(voters: &BTreeSet<NodeId>, agrees: impl Fn(NodeId) -> bool) -> bool {
    voters.iter().filter(|id| agrees(**id)).count() > voters.len() / 2
}
