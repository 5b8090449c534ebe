//! The checker `member requests`: the promises of `leave`, `raft remove` and `raft transfer`.
//!
//! - A server that has left or was removed is out of the committed configuration.
//! - Leadership goes to the voter that was named, and never to one that is not healthy.
//! - While each voter is well, long dead or known to have a bad disk, the answer is certain: a
//!   request is refused only for a reason in the manual, and it has its effect soon.
//! - No node stops unasked, and none gives up a disk that has lost nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use cronclave_core::id::LogIndex;
use cronclave_core::node::request::{Reply, Request, RequestError};
use cronclave_core::planted::stress::Limit;
use cronclave_core::state::level::Level;
use cronclave_core::time::Mono;

use super::Sim;
use super::protocol::{Ruling, require};
use super::voter_changes::{ANSWER_LEASES, KNOWN_AFTER};
use crate::check::observations::{Answer, Observation, OpId};

const CHECKER: &str = "member requests";
/// A server passes a request on for 2.5 s, and the leader keeps it for as long.
const REQUEST_LIFE: Duration = Duration::from_millis(5_500);
/// The longest way of a packet, and the longest sync, with which an answer is certain.
const HOP_MAX: u64 = 20_000;

/// All requests about members so far.
#[derive(Debug, Default)]
pub(super) struct MemberRequests {
    asked: BTreeMap<OpId, Asked>,
    /// The replies of the present turn. They are judged when its commits are known.
    replies: Vec<(OpId, Reply)>,
    /// The server that has to lead soon, and the time of the request.
    successor: Option<(usize, Mono)>,
    /// The start of each machine in which its node has left.
    left: BTreeMap<usize, u64>,
    /// The start of each machine in which its server was removed.
    removed: BTreeMap<usize, u64>,
}

#[derive(Clone, Copy, Debug)]
struct Asked {
    wish: Wish,
    /// The machine that it names.
    subject: Option<usize>,
    at: Mono,
    committed: Option<LogIndex>,
    /// Whether it has to be granted, if that is certain.
    expected: Option<bool>,
    is_answered: bool,
    is_refused: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Wish {
    Leave,
    Remove { is_forced: bool },
    Lead,
}

impl Sim {
    /// Takes note of the requests about members, and of their replies.
    #[expect(clippy::wildcard_enum_match_arm, reason = "most requests are none of these")]
    pub(super) fn note_member_request(&mut self, seen: &Observation<'_>) {
        if let Observation::Answered { op, answer: Answer::Reply(reply) } = *seen
            && self.member_requests.asked.contains_key(&op)
        {
            self.member_requests.replies.push((op, reply.clone()));
        }
        let Observation::Asked { op, via, request } = *seen else { return };
        let (wish, name) = match request {
            Request::Leave => (Wish::Leave, Some(self.machines[via].config.name.as_str())),
            Request::Remove { member, is_forced } => {
                (Wish::Remove { is_forced: *is_forced }, Some(member.as_str()))
            }
            Request::HandOver { to } => (Wish::Lead, to.as_deref()),
            _ => return,
        };
        let subject = name.and_then(|name| self.host_named(name));
        let is_plain = self.machines[via].host.is_some()
            && self.options.is_server(via)
            && name.is_some() == subject.is_some();
        let expected = is_plain.then(|| self.expected_answer(wish, via, subject)).flatten();
        self.member_requests.asked.values_mut().for_each(|it| it.expected = None);
        self.member_requests.successor = None;
        let (at, committed) = (self.now, self.checkers.committed());
        self.member_requests.asked.insert(
            op,
            Asked { wish, subject, at, committed, expected, is_answered: false, is_refused: false },
        );
    }

    fn host_named(&self, name: &str) -> Option<usize> {
        self.machines
            .iter()
            .position(|it| it.config.name.as_str() == name || it.config.id().to_string() == name)
    }

    /// Returns whether a request has to be granted or refused, if the cluster leaves no doubt.
    fn expected_answer(&self, wish: Wish, via: usize, subject: Option<usize>) -> Option<bool> {
        let is_ill = |host: usize| host != via && self.is_known_unhealthy(host);
        let (leader, running, options) =
            (self.leader()?, self.sound_servers(is_ill)?, &self.options);
        let status = self.status_of(leader)?;
        let asked = self.member_requests.asked.values().map(|it| it.at);
        let changed = asked.fold(self.voter_changes.changed.max(self.failover.changed), Mono::max);
        let is_ready = |host: &usize| {
            let (machine, (since, until)) = (&self.machines[*host], self.protocol.streak(*host));
            let reaches = |other: &usize| {
                other == host || machine.host.as_ref().is_some_and(|it| it.links.reaches(*other))
            };
            let answers = since + KNOWN_AFTER <= until && self.now <= until + self.lease_max();
            (*host == leader || answers)
                && running.values().all(reaches)
                && machine.level >= Level::RULES
        };
        let healthy = running.values().filter(|it| !is_ill(**it)).count();
        let is_certain = changed.max(self.voter_changes.unled)
            + self.lease_max() * (ANSWER_LEASES + 1)
            <= self.now
            && (options.loss, options.tail, options.work) == (0, 0, 0)
            && options.sync.to.max(options.latency.to) <= HOP_MAX
            // With a small backlog, a follower can refuse entries for seconds.
            && !options.stress.limits.contains_key(&Limit::BacklogBytes)
            && !status.is_joint
            // A new leader answers nothing until a quorum has stored its first entry.
            && (self.checkers.has_commit_in(status.term) || healthy > status.voters.len() / 2)
            && running.iter().all(|(id, host)| status.voters.contains(id) && is_ready(host));
        if !is_certain {
            return None;
        }
        let Some(host) = subject else { return Some(healthy > 1) };
        let id = self.machines[host].config.id();
        let is_alive = running.contains_key(&id);
        let is_healthy = is_alive && !is_ill(host);
        let is_spare = healthy > status.voters.len() / 2
            && healthy - usize::from(is_healthy) > (status.voters.len() - 1) / 2;
        match wish {
            Wish::Lead => Some(is_healthy),
            _ if !status.voters.contains(&id) => None,
            Wish::Leave => Some(is_spare || status.voters.len() == 1),
            // A server that removes itself may stop before it answers.
            Wish::Remove { is_forced: true } if host == via => None,
            Wish::Remove { is_forced } => Some(is_spare && (is_forced || !is_alive)),
        }
    }

    /// Judges the replies that the node on `via` has given in its turn.
    pub(super) fn check_member_replies(&mut self, via: usize) {
        for (op, reply) in std::mem::take(&mut self.member_requests.replies) {
            let Some(asked) = self.member_requests.asked.get_mut(&op) else { continue };
            asked.is_refused = matches!(
                reply,
                Reply::Failed(RequestError::ServerNeeded(_) | RequestError::ServerAlive(_))
            );
            asked.is_answered = true;
            let asked = *asked;
            if asked.wish == Wish::Leave && !matches!(reply, Reply::Failed(_)) {
                self.member_requests.left.insert(via, self.machines[via].life);
            }
            if let (Reply::Removed, Some(host)) = (&reply, asked.subject) {
                self.member_requests.removed.insert(host, self.machines[host].life);
                self.checkers.disturb(self.since_begin(), host);
            }
            let ruling = self.check_member_reply(asked, &reply);
            self.rule_on(CHECKER, via, ruling, || format!("{:?}: {reply:?}", asked.wish));
        }
        let is_due = |at: Mono| at + self.lease_max() * ANSWER_LEASES <= self.now;
        let last = self.member_requests.asked.values().next_back().filter(|it| !it.is_answered);
        if let Some(&Asked { wish, at, expected: Some(false), .. }) = last
            && at + KNOWN_AFTER <= self.now
            && self.is_unchanged_since(at)
        {
            let ruling = Err("waits with a request that it has to refuse");
            return self
                .rule_on(CHECKER, self.leader().unwrap_or(via), ruling, || format!("{wish:?}"));
        }
        if let Some((host, at)) = self.member_requests.successor.filter(|it| is_due(it.1)) {
            self.member_requests.successor = None;
            let leads = self.leader() == Some(host) || !self.is_unchanged_since(at);
            self.rule_on(CHECKER, host, require(leads, "does not lead after a transfer"), || {
                format!("asked at {at}")
            });
        }
    }

    /// Returns whether nothing but a request has happened to the machines at `at` or later.
    fn is_unchanged_since(&self, at: Mono) -> bool {
        self.failover.faulted < at
    }

    fn check_member_reply(&mut self, asked: Asked, reply: &Reply) -> Ruling {
        let expected = asked.expected.filter(|_| self.is_unchanged_since(asked.at));
        if let Reply::Failed(_) = reply {
            return require(expected != Some(true), "refuses a request without a reason");
        }
        require(expected != Some(false), "grants a request that it has to refuse")?;
        if let Reply::HandsOver(name) = reply {
            let next = self.host_named(name.as_str()).ok_or("hands over to an unknown server")?;
            self.member_requests.successor = expected.map(|_| (next, asked.at));
            require(asked.subject.is_none_or(|it| it == next), "hands over to another server")?;
            let is_unhealthy =
                self.now <= asked.at + KNOWN_AFTER / 2 && self.is_known_unhealthy(next);
            return require(!is_unhealthy, "hands over to a server that is not healthy");
        }
        // Of two identities of a machine, a removal takes the dead one.
        let ids: Vec<_> = self.ids.iter().filter(|it| Some(it.1) == asked.subject).collect();
        let is_out = self.checkers.committed_configs_since(asked.committed).iter().any(|config| {
            let voters = || config.halves.iter().flatten();
            let is_alone = asked.wish == Wish::Leave && voters().count() == 1;
            is_alone || ids.iter().any(|it| voters().all(|voter| *voter != it.0))
        });
        require(
            is_out || asked.committed.is_none(),
            "reports that a server is out, which still has its vote",
        )
    }

    /// Returns whether a client has asked to take a server out of the cluster.
    pub(super) fn was_unwanted(&self, host: usize) -> bool {
        self.removals_of(host).next().is_some()
    }

    /// Returns whether the running node of a machine has answered that it has left.
    pub(super) fn has_confirmed_leave(&self, host: usize) -> bool {
        self.member_requests.left.get(&host) == Some(&self.machines[host].life)
    }

    /// Returns whether the node of a machine may be waiting for its last runs, because it has left
    /// or was removed.
    pub(super) fn is_departing(&self, host: usize) -> bool {
        let machine = &self.machines[host];
        let is_removed = self.member_requests.removed.get(&host) == Some(&machine.life);
        machine.host.is_some() && (machine.has_left || is_removed)
    }

    fn removals_of(&self, host: usize) -> impl Iterator<Item = &Asked> {
        let asked = self.member_requests.asked.values();
        asked.filter(move |it| it.subject == Some(host) && it.wish != Wish::Lead)
    }

    /// Returns the time of the oldest request that may still take the vote of a server.
    pub(super) fn unwanted_since(&self, host: usize) -> Option<Mono> {
        // A fault can delay a request for as long as it lasts.
        let is_open = |it: &&Asked| {
            self.now <= it.at.max(self.failover.faulted) + REQUEST_LIFE
                || self.sound_servers(|_| false).is_none()
        };
        self.removals_of(host).filter(|it| !it.is_refused).find(is_open).map(|it| it.at)
    }

    /// The node on `host` ends by itself: for good, or to start with an empty disk.
    pub(super) fn check_end(&mut self, host: usize, drops_disk: bool) {
        let machine = &self.machines[host];
        let ruling = if drops_disk {
            let has_lost = machine.lost_disks > 0 || machine.disk_faults.is_corrupt;
            require(has_lost, "gives up a disk that has lost nothing")
        } else {
            let is_stopped = machine.host.as_ref().is_some_and(|it| it.stops.is_some());
            require(is_stopped || self.was_unwanted(host), "stops unasked")
        };
        self.rule_on(CHECKER, host, ruling, || "its node ends".to_owned());
    }
}
