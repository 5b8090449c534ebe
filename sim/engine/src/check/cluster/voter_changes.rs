//! The checker `voter changes`: who gets a vote, who loses it, and when a change has to end, by
//! `docs/guides/recovery.md`. A change is judged by what its leader had been sent when it began it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cronclave_core::consensus::{Role, Status};
use cronclave_core::id::{LogIndex, NodeId};
use cronclave_core::time::Mono;

use super::member_requests::MemberRequests;
use super::protocol::{ANSWER_LEASES, KNOWN_AFTER, Protocol, is_majority};
use super::sink::{Ruling, Sink, require};
use super::view::View;

const CHECKER: &str = "voter changes";
/// A voter is replaced after five seconds of silence. Its last answers may have been lost.
const REPLACED_AFTER: Duration = Duration::from_secs(4);

#[derive(Debug, Default)]
pub(crate) struct VoterChanges {
    /// The status of each running server at its last change of role, term or members.
    statuses: BTreeMap<usize, Status>,
    /// The last committed entry when each server became a learner.
    joined: BTreeMap<NodeId, Option<LogIndex>>,
    /// When each server had last answered a leader's heartbeats for a while.
    steady: BTreeMap<NodeId, Mono>,
    /// The change of each leader that has not reached its disk yet.
    begun: BTreeMap<usize, BTreeMap<NodeId, Member>>,
    /// When a server last changed its role, term or members.
    changed: Mono,
    /// When a leader was last without its lease. It then begins anew to watch its voters.
    unled: Mono,
}

/// A member at the moment at which a change begins.
#[derive(Clone, Copy, Debug)]
struct Member {
    is_leader: bool,
    /// Its last answer to this leader, if that is recent.
    answered: Option<Mono>,
    /// Whether it has lately sent the leader anything while its disk was full.
    is_heard_full: bool,
    is_unhealthy: bool,
    has_caught_up: bool,
    /// For how long it may have been silent.
    silence: Duration,
    /// Since when a client wants it removed.
    unwanted: Option<Mono>,
}

impl VoterChanges {
    /// Returns since when the leader has its lease, and no server has changed its role, term or
    /// members.
    pub(crate) fn steady_since(&self) -> Mono {
        self.changed.max(self.unled)
    }

    pub(crate) fn on_down(&mut self, host: usize) {
        self.statuses.remove(&host);
        self.begun.remove(&host);
    }

    /// Checks what the server on `host` has changed in its turn. Returns whether that is its
    /// role, its term or the members.
    pub(crate) fn check_voters(
        &mut self,
        view: &View<'_>,
        sink: &mut Sink,
        protocol: &Protocol,
        requests: &MemberRequests,
        host: usize,
    ) -> bool {
        if !(view.is_watched && view.options.is_server(host)) || view.machine(host).is_copy {
            return false;
        }
        let (id, (since, until)) = (view.machine(host).config.id(), protocol.streak(host));
        if since + KNOWN_AFTER <= until {
            self.steady.insert(id, until);
        }
        if view.status_of(host).is_some_and(|it| it.role == Role::Leader && it.leader.is_none()) {
            self.unled = view.now;
        }
        let Some(now) = view.status_of(host) else { return false };
        let is_same = |it: &Status| {
            (it.role, it.term, it.is_joint, &it.voters, &it.learners)
                == (now.role, now.term, now.is_joint, &now.voters, &now.learners)
        };
        let has_changed = !self.statuses.get(&host).is_some_and(is_same);
        if has_changed {
            let now = now.clone();
            self.changed = view.now;
            if let Some(before) = self.statuses.insert(host, now.clone()) {
                let ruling = self.check_status(view, protocol, requests, host, &before, &now);
                sink.rule_on(view, CHECKER, host, ruling, || {
                    format!("{:?} after {:?}", now.voters, before.voters)
                });
            }
        }
        // A status does not tell the old voters from the new ones, but the log does.
        if let Some((_, config)) = view.log.written_log(host).config()
            && let [old, new] = &config.halves[..]
            && view.status_of(host).is_some_and(|it| config.is_of(&it.voters, it.is_joint))
            && let Some(members) = self.begun.remove(&host)
        {
            let (ruling, text) = (check_change(&members, old, new), format!("{old:?} to {new:?}"));
            sink.rule_on(view, CHECKER, host, ruling, || text);
        }
        has_changed
    }

    fn check_status(
        &mut self,
        view: &View<'_>,
        protocol: &Protocol,
        requests: &MemberRequests,
        host: usize,
        before: &Status,
        now: &Status,
    ) -> Ruling {
        self.begun.remove(&host);
        if before.voters.is_empty() && now.role == Role::Candidate && now.term.0 == 1 {
            let expected = Some(view.options.bootstrap_expect).filter(|it| *it > 0);
            let is_complete =
                view.is_settling || now.voters.len() == expected.unwrap_or(view.options.servers);
            require(
                is_complete && protocol.are_pledged(&now.voters),
                "bootstraps without the pledges of all expected servers",
            )?;
        }
        if (before.role, before.term, now.role) != (Role::Leader, now.term, Role::Leader) {
            return Ok(());
        }
        for id in now.learners.difference(&before.learners) {
            self.joined.insert(*id, now.committed);
            let is_server = view.host_with_id(*id).is_none_or(|it| view.options.is_server(it));
            require(is_server, "makes an agent a learner")?;
        }
        let mut newcomers = now.voters.difference(&before.voters);
        require(
            newcomers.all(|id| before.learners.contains(id)),
            "gives a vote to a server that was no learner",
        )?;
        if now.is_joint && !before.is_joint {
            let members = now
                .voters
                .iter()
                .map(|id| (*id, self.member(view, protocol, requests, host, *id)))
                .collect();
            self.begun.insert(host, members);
        }
        require(
            now.is_joint || before.is_joint || now.voters == before.voters,
            "changes the voters without a joint configuration",
        )
    }

    fn member(
        &self,
        view: &View<'_>,
        protocol: &Protocol,
        requests: &MemberRequests,
        leader: usize,
        id: NodeId,
    ) -> Member {
        let host = view.host_with_id(id);
        let is_leader = host == Some(leader);
        let joined = self.joined.get(&id).copied().flatten();
        let steady =
            self.steady.get(&id).filter(|at| host.is_some() && view.has_right_clocks(**at));
        Member {
            is_leader,
            answered: if is_leader {
                Some(view.now)
            } else {
                protocol.answered_within(view, leader, id, ANSWER_LEASES)
            },
            is_heard_full: protocol.is_heard_full(view, leader, id),
            is_unhealthy: host.is_some_and(|it| protocol.is_known_unhealthy(view, it)),
            has_caught_up: joined.is_none_or(|index| view.log.had_durably(id, index)),
            silence: steady.map_or(Duration::MAX, |at| view.now.saturating_since(*at)),
            unwanted: host.and_then(|it| requests.unwanted_since(view, it)),
        }
    }

    /// Checks that a leader completes what it has to, while all servers that run are well.
    pub(crate) fn check_changes_end(&self, view: &View<'_>, sink: &mut Sink, protocol: &Protocol) {
        let (Some(leader), Some(running)) = (view.leader(), view.sound_servers(|_| false)) else {
            return;
        };
        let Some(status) = view.status_of(leader) else { return };
        let idle = view.now.saturating_since(self.steady_since().max(view.facts.changed));
        let is_recent = |leases: u32, secs: u32| {
            idle < protocol.lease_max(view) * leases + Duration::from_secs(secs.into())
        };
        let is_dead = |id: &NodeId| !running.contains_key(id);
        let ruling = require(!status.is_joint || is_recent(4, 2), "stays in a joint configuration")
            .and(require(
                running
                    .iter()
                    .all(|(id, host)| status.voters.contains(id) || view.is_too_old(*host))
                    || is_recent(20, 15),
                "gives no vote to a server that is well",
            ))
            .and(require(
                !status.members.keys().any(is_dead)
                    || is_recent(20, view.options.grace.saturating_add(30)),
                "keeps a dead server beyond its grace period",
            ));
        sink.rule_on(view, CHECKER, leader, ruling, || format!("for {idle:?}"));
    }
}

fn check_change(
    members: &BTreeMap<NodeId, Member>,
    old: &BTreeSet<NodeId>,
    new: &BTreeSet<NodeId>,
) -> Ruling {
    let mut wanted = Mono::ZERO;
    for gone in old.difference(new).map(|id| members[id]) {
        require(!gone.is_leader, "removes itself without handing over")?;
        let is_dead = gone.silence >= REPLACED_AFTER;
        require(is_dead || gone.unwanted.is_some(), "takes the vote of a live server unasked")?;
        if !is_dead {
            wanted = gone.unwanted.unwrap_or(wanted);
        }
    }
    let supports = |id: NodeId| members[&id].answered >= Some(wanted) && !members[&id].is_unhealthy;
    for id in new.difference(old) {
        require(supports(*id), "gives a vote to a server that is silent or not healthy")?;
        require(members[id].has_caught_up, "gives a vote to a server that has not caught up")?;
    }
    let all_answer = members.values().all(|it| it.answered.is_some() || it.is_heard_full);
    require(all_answer || new.len() <= old.len(), "adds a vote beside a silent voter")?;
    require(
        is_majority(old, supports) && is_majority(new, supports),
        "begins a change without fresh answers of healthy majorities",
    )
}
