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

use super::protocol::{ANSWER_LEASES, KNOWN_AFTER, Protocol};
use super::sink::{Ruling, Sink, require};
use super::view::View;
use crate::check::observations::{Answer, Observation, OpId};

const CHECKER: &str = "member requests";
/// A server passes a request on for 2.5 s, and the leader keeps it for as long.
const REQUEST_LIFE: Duration = Duration::from_millis(5_500);
/// The longest way of a packet, and the longest sync, with which an answer is certain.
const HOP_MAX: u64 = 20_000;

/// All requests about members so far.
#[derive(Debug, Default)]
pub(crate) struct MemberRequests {
    asked: BTreeMap<OpId, Asked>,
    /// The replies of the present turn. They are judged when its commits are known.
    replies: Vec<(OpId, Reply)>,
    /// The server that has to lead soon, and the time of the request.
    successor: Option<(usize, Mono)>,
}

/// The departures that the replies of a node have confirmed.
#[derive(Debug, Default)]
pub(crate) struct Departures {
    /// Whether that node has left.
    pub(crate) has_left: bool,
    /// The machines whose servers were removed.
    pub(crate) removed: Vec<usize>,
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

impl MemberRequests {
    /// Takes note of the requests about members, and of their replies. The roles and the members
    /// have not changed since `steady_since`.
    #[expect(clippy::wildcard_enum_match_arm, reason = "most requests are none of these")]
    pub(crate) fn note_member_request(
        &mut self,
        view: &View<'_>,
        protocol: &Protocol,
        steady_since: Mono,
        seen: &Observation<'_>,
    ) {
        if let Observation::Answered { op, answer: Answer::Reply(reply) } = *seen
            && self.asked.contains_key(&op)
        {
            self.replies.push((op, reply.clone()));
        }
        let Observation::Asked { op, via, request } = *seen else { return };
        let (wish, name) = match request {
            Request::Leave => (Wish::Leave, Some(view.machine(via).config.name.as_str())),
            Request::Remove { member, is_forced } => {
                (Wish::Remove { is_forced: *is_forced }, Some(member.as_str()))
            }
            Request::HandOver { to } => (Wish::Lead, to.as_deref()),
            _ => return,
        };
        let subject = name.and_then(|name| host_named(view, name));
        let is_plain = view.machine(via).node.is_some()
            && view.options.is_server(via)
            && name.is_some() == subject.is_some();
        let expected = is_plain
            .then(|| self.expected_answer(view, protocol, steady_since, wish, via, subject))
            .flatten();
        self.asked.values_mut().for_each(|it| it.expected = None);
        self.successor = None;
        let (at, committed) = (view.now, view.log.committed());
        self.asked.insert(
            op,
            Asked { wish, subject, at, committed, expected, is_answered: false, is_refused: false },
        );
    }

    /// Returns whether a request has to be granted or refused, if the cluster leaves no doubt.
    fn expected_answer(
        &self,
        view: &View<'_>,
        protocol: &Protocol,
        steady_since: Mono,
        wish: Wish,
        via: usize,
        subject: Option<usize>,
    ) -> Option<bool> {
        let is_ill = |host: usize| host != via && protocol.is_known_unhealthy(view, host);
        let (leader, running, options) =
            (view.leader()?, view.sound_servers(is_ill)?, view.options);
        let status = view.status_of(leader)?;
        let asked = self.asked.values().map(|it| it.at);
        let changed = asked.fold(steady_since.max(view.facts.changed), Mono::max);
        let is_ready = |host: &usize| {
            let (since, until) = protocol.streak(*host);
            let reaches = |other: &usize| other == host || view.has_session(*host, *other);
            let answers =
                since + KNOWN_AFTER <= until && view.now <= until + protocol.lease_max(view);
            (*host == leader || answers)
                && running.values().all(reaches)
                && view.machine(*host).level >= Level::RULES
        };
        let healthy = running.values().filter(|it| !is_ill(**it)).count();
        let is_certain = changed
            + protocol.lease_max(view) * (ANSWER_LEASES + 1)
            <= view.now
            && (options.loss, options.tail, options.work) == (0, 0, 0)
            && options.sync.to.max(options.latency.to) <= HOP_MAX
            // With a small backlog, a follower can refuse entries for seconds.
            && !options.stress.limits.contains_key(&Limit::BacklogBytes)
            && !status.is_joint
            // A new leader answers nothing until a quorum has stored its first entry.
            && (view.log.has_commit_in(status.term) || healthy > status.voters.len() / 2)
            && running.iter().all(|(id, host)| status.voters.contains(id) && is_ready(host));
        if !is_certain {
            return None;
        }
        let Some(host) = subject else { return Some(healthy > 1) };
        let id = view.machine(host).config.id();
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
    pub(crate) fn check_member_replies(
        &mut self,
        view: &View<'_>,
        sink: &mut Sink,
        protocol: &Protocol,
        via: usize,
    ) -> Departures {
        let mut departures = Departures::default();
        for (op, reply) in std::mem::take(&mut self.replies) {
            let Some(asked) = self.asked.get_mut(&op) else { continue };
            asked.is_refused = matches!(
                reply,
                Reply::Failed(RequestError::ServerNeeded(_) | RequestError::ServerAlive(_))
            );
            asked.is_answered = true;
            let asked = *asked;
            if asked.wish == Wish::Leave && !matches!(reply, Reply::Failed(_)) {
                departures.has_left = true;
            }
            if let (Reply::Removed, Some(host)) = (&reply, asked.subject) {
                departures.removed.push(host);
            }
            let ruling = self.check_member_reply(view, protocol, asked, &reply);
            sink.rule_on(view, CHECKER, via, ruling, || format!("{:?}: {reply:?}", asked.wish));
        }
        self.check_open_request(view, sink, protocol, via);
        departures
    }

    /// Checks that the last request is refused in time, or has its effect.
    fn check_open_request(
        &mut self,
        view: &View<'_>,
        sink: &mut Sink,
        protocol: &Protocol,
        via: usize,
    ) {
        let is_due = |at: Mono| at + protocol.lease_max(view) * ANSWER_LEASES <= view.now;
        let last = self.asked.values().next_back().filter(|it| !it.is_answered);
        if let Some(&Asked { wish, at, expected: Some(false), .. }) = last
            && at + KNOWN_AFTER <= view.now
            && is_unchanged_since(view, at)
        {
            let ruling = Err("waits with a request that it has to refuse");
            return sink.rule_on(view, CHECKER, view.leader().unwrap_or(via), ruling, || {
                format!("{wish:?}")
            });
        }
        if let Some((host, at)) = self.successor.filter(|it| is_due(it.1)) {
            self.successor = None;
            let leads = view.leader() == Some(host) || !is_unchanged_since(view, at);
            sink.rule_on(
                view,
                CHECKER,
                host,
                require(leads, "does not lead after a transfer"),
                || format!("asked at {at}"),
            );
        }
    }

    fn check_member_reply(
        &mut self,
        view: &View<'_>,
        protocol: &Protocol,
        asked: Asked,
        reply: &Reply,
    ) -> Ruling {
        let expected = asked.expected.filter(|_| is_unchanged_since(view, asked.at));
        if let Reply::Failed(_) = reply {
            return require(expected != Some(true), "refuses a request without a reason");
        }
        require(expected != Some(false), "grants a request that it has to refuse")?;
        if let Reply::HandsOver(name) = reply {
            let next = host_named(view, name.as_str()).ok_or("hands over to an unknown server")?;
            self.successor = expected.map(|_| (next, asked.at));
            require(asked.subject.is_none_or(|it| it == next), "hands over to another server")?;
            let is_unhealthy =
                view.now <= asked.at + KNOWN_AFTER / 2 && protocol.is_known_unhealthy(view, next);
            return require(!is_unhealthy, "hands over to a server that is not healthy");
        }
        // Of two identities of a machine, a removal takes the dead one.
        let ids: Vec<_> = view.ids.iter().filter(|it| Some(it.1) == asked.subject).collect();
        let is_out = view.log.committed_configs_since(asked.committed).iter().any(|config| {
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
    pub(crate) fn was_unwanted(&self, host: usize) -> bool {
        self.removals_of(host).next().is_some()
    }

    fn removals_of(&self, host: usize) -> impl Iterator<Item = &Asked> {
        let asked = self.asked.values();
        asked.filter(move |it| it.subject == Some(host) && it.wish != Wish::Lead)
    }

    /// Returns the time of the oldest request that may still take the vote of a server.
    pub(crate) fn unwanted_since(&self, view: &View<'_>, host: usize) -> Option<Mono> {
        // A fault can delay a request for as long as it lasts.
        let is_open = |it: &&Asked| {
            view.now <= it.at.max(view.facts.faulted) + REQUEST_LIFE
                || view.sound_servers(|_| false).is_none()
        };
        self.removals_of(host).filter(|it| !it.is_refused).find(is_open).map(|it| it.at)
    }

    /// The node on `host` ends by itself: for good, or to start with an empty disk.
    pub(crate) fn check_end(
        &self,
        view: &View<'_>,
        sink: &mut Sink,
        host: usize,
        drops_disk: bool,
    ) {
        let machine = view.machine(host);
        let ruling = if drops_disk {
            let has_lost = machine.lost_disks > 0 || machine.disk.is_corrupt;
            require(has_lost, "gives up a disk that has lost nothing")
        } else {
            let is_stopped = machine.node.is_some_and(|it| it.is_stopping);
            require(is_stopped || self.was_unwanted(host), "stops unasked")
        };
        sink.rule_on(view, CHECKER, host, ruling, || "its node ends".to_owned());
    }
}

fn host_named(view: &View<'_>, name: &str) -> Option<usize> {
    view.machines()
        .position(|it| it.config.name.as_str() == name || it.config.id().to_string() == name)
}

/// Returns whether nothing but a request has happened to the machines at `at` or later.
fn is_unchanged_since(view: &View<'_>, at: Mono) -> bool {
    view.facts.faulted < at
}
