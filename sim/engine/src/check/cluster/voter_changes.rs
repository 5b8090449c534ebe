//! The checker `voter changes`: who gets a vote, who loses it, and when a change has to end, by
//! `docs/guides/recovery.md`. A change is judged by what its leader had been sent when it began it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cronclave_core::consensus::{Role, Status};
use cronclave_core::id::{LogIndex, NodeId};
use cronclave_core::time::Mono;

use super::Sim;
use super::protocol::{Ruling, is_majority, require};
use crate::plan::Trigger;

const CHECKER: &str = "voter changes";
/// A leader relies on an answer for this many leases.
pub(super) const ANSWER_LEASES: u32 = 4;
/// A voter is replaced after five seconds of silence. Its last answers may have been lost.
const REPLACED_AFTER: Duration = Duration::from_secs(4);
/// A leader knows what a server has been telling it for this long.
pub(super) const KNOWN_AFTER: Duration = Duration::from_millis(600);
/// A server whose write takes longer is not healthy.
pub(super) const STALLED_AFTER: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct VoterChanges {
    /// The status of each running server at its last change of role, term or members.
    statuses: BTreeMap<usize, Status>,
    /// The last committed entry when each server became a learner.
    joined: BTreeMap<NodeId, Option<LogIndex>>,
    /// When each server had last answered a leader's heartbeats for a while.
    steady: BTreeMap<NodeId, Mono>,
    /// The change of each leader that has not reached its disk yet.
    begun: BTreeMap<usize, BTreeMap<NodeId, Member>>,
    /// When a server last changed its role, term or members.
    pub(super) changed: Mono,
    /// When a leader was last without its lease. It then begins anew to watch its voters.
    pub(super) unled: Mono,
}

/// A member at the moment at which a change begins.
#[derive(Clone, Copy, Debug)]
struct Member {
    is_leader: bool,
    /// Its last answer to this leader, if that is recent.
    answered: Option<Mono>,
    is_unhealthy: bool,
    has_caught_up: bool,
    /// For how long it may have been silent.
    silence: Duration,
    /// Since when a client wants it removed.
    unwanted: Option<Mono>,
}

impl VoterChanges {
    pub(super) fn on_down(&mut self, host: usize) {
        self.statuses.remove(&host);
        self.begun.remove(&host);
    }
}

impl Sim {
    /// Checks what the server on `host` has changed in its turn.
    pub(super) fn check_voters(&mut self, host: usize) {
        if !(self.is_watched && self.options.is_server(host)) || self.machines[host].is_copy() {
            return;
        }
        let (id, (since, until)) = (self.machines[host].config.id(), self.protocol.streak(host));
        if since + KNOWN_AFTER <= until {
            self.voter_changes.steady.insert(id, until);
        }
        if self.status_of(host).is_some_and(|it| it.role == Role::Leader && it.leader.is_none()) {
            self.voter_changes.unled = self.now;
        }
        let Some(now) = self.status_of(host) else { return };
        let is_same = |it: &Status| {
            (it.role, it.term, it.is_joint, &it.voters, &it.learners)
                == (now.role, now.term, now.is_joint, &now.voters, &now.learners)
        };
        if !self.voter_changes.statuses.get(&host).is_some_and(is_same) {
            let now = now.clone();
            self.voter_changes.changed = self.now;
            self.offer_to_aim(Trigger::Change, host);
            if let Some(before) = self.voter_changes.statuses.insert(host, now.clone()) {
                let ruling = self.check_status(host, &before, &now);
                self.rule_on(CHECKER, host, ruling, || {
                    format!("{:?} after {:?}", now.voters, before.voters)
                });
            }
        }
        // A status does not tell the old voters from the new ones, but the log does.
        if let Some((_, config)) = self.checkers.written_log(host).config()
            && let [old, new] = &config.halves[..]
            && self.status_of(host).is_some_and(|it| config.is_of(&it.voters, it.is_joint))
            && let Some(members) = self.voter_changes.begun.remove(&host)
        {
            let (ruling, text) =
                (self.check_change(&members, old, new), format!("{old:?} to {new:?}"));
            self.rule_on(CHECKER, host, ruling, || text);
        }
    }

    fn check_status(&mut self, host: usize, before: &Status, now: &Status) -> Ruling {
        self.voter_changes.begun.remove(&host);
        if before.voters.is_empty() && now.role == Role::Candidate && now.term.0 == 1 {
            let expected = Some(self.options.bootstrap_expect).filter(|it| *it > 0);
            let is_complete =
                self.is_settling || now.voters.len() == expected.unwrap_or(self.options.servers);
            require(
                is_complete && self.protocol.are_pledged(&now.voters),
                "bootstraps without the pledges of all expected servers",
            )?;
        }
        if (before.role, before.term, now.role) != (Role::Leader, now.term, Role::Leader) {
            return Ok(());
        }
        for id in now.learners.difference(&before.learners) {
            self.voter_changes.joined.insert(*id, now.committed);
            let is_server = self.host_with_id(*id).is_none_or(|it| self.options.is_server(it));
            require(is_server, "makes an agent a learner")?;
        }
        let mut newcomers = now.voters.difference(&before.voters);
        require(
            newcomers.all(|id| before.learners.contains(id)),
            "gives a vote to a server that was no learner",
        )?;
        if now.is_joint && !before.is_joint {
            let members = now.voters.iter().map(|id| (*id, self.member(host, *id))).collect();
            self.voter_changes.begun.insert(host, members);
        }
        require(
            now.is_joint || before.is_joint || now.voters == before.voters,
            "changes the voters without a joint configuration",
        )
    }

    fn member(&self, leader: usize, id: NodeId) -> Member {
        let host = self.host_with_id(id);
        let is_leader = host == Some(leader);
        let joined = self.voter_changes.joined.get(&id).copied().flatten();
        let steady = self
            .voter_changes
            .steady
            .get(&id)
            .filter(|at| host.is_some() && self.has_right_clocks(**at));
        Member {
            is_leader,
            answered: if is_leader {
                Some(self.now)
            } else {
                self.answered_within(leader, id, ANSWER_LEASES)
            },
            is_unhealthy: host.is_some_and(|it| self.is_known_unhealthy(it)),
            has_caught_up: joined.is_none_or(|index| self.checkers.had_durably(id, index)),
            silence: steady.map_or(Duration::MAX, |at| self.now.saturating_since(*at)),
            unwanted: host.and_then(|it| self.unwanted_since(it)),
        }
    }

    fn check_change(
        &self,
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
        let supports =
            |id: NodeId| members[&id].answered >= Some(wanted) && !members[&id].is_unhealthy;
        for id in new.difference(old) {
            require(supports(*id), "gives a vote to a server that is silent or not healthy")?;
            require(members[id].has_caught_up, "gives a vote to a server that has not caught up")?;
        }
        let all_answer = members.values().all(|it| it.answered.is_some());
        require(all_answer || new.len() <= old.len(), "adds a vote beside a silent voter")?;
        require(
            is_majority(old, supports) && is_majority(new, supports),
            "begins a change without fresh answers of healthy majorities",
        )
    }

    /// Returns whether the leader has had time to learn that a server's disk is full or stalled.
    pub(super) fn is_known_unhealthy(&self, host: usize) -> bool {
        let since =
            self.machines[host].host.as_ref().and_then(|it| it.writer.blocked_since(STALLED_AFTER));
        let (from, until) = self.protocol.streak(host);
        since
            .zip(self.right_clocks_since())
            .is_some_and(|(since, right)| since.max(from).max(right) + KNOWN_AFTER <= until)
    }

    /// Checks that a leader completes what it has to, while all servers that run are well.
    pub(super) fn check_changes_end(&mut self) {
        let (Some(leader), Some(running)) = (self.leader(), self.sound_servers(|_| false)) else {
            return;
        };
        let Some(status) = self.status_of(leader) else { return };
        let idle = self.now.saturating_since(
            self.voter_changes.changed.max(self.failover.changed).max(self.voter_changes.unled),
        );
        let is_recent = |leases: u32, secs: u32| {
            idle < self.lease_max() * leases + Duration::from_secs(secs.into())
        };
        let is_dead = |id: &NodeId| !running.contains_key(id);
        let ruling = require(!status.is_joint || is_recent(4, 2), "stays in a joint configuration")
            .and(require(
                running
                    .iter()
                    .all(|(id, host)| status.voters.contains(id) || self.is_too_old(*host))
                    || is_recent(20, 15),
                "gives no vote to a server that is well",
            ))
            .and(require(
                !status.members.keys().any(is_dead)
                    || is_recent(20, self.options.grace.saturating_add(30)),
                "keeps a dead server beyond its grace period",
            ));
        self.rule_on(CHECKER, leader, ruling, || format!("for {idle:?}"));
    }

    /// Returns the servers that run, if all of them are well or excused, and reach each other.
    pub(super) fn sound_servers(
        &self,
        is_excused: impl Fn(usize) -> bool,
    ) -> Option<BTreeMap<NodeId, usize>> {
        let runs = |it: &usize| self.options.is_server(*it) && self.machines[*it].host.is_some();
        let running = || (0..self.machines.len()).filter(runs);
        let is_sound = running()
            .all(|a| (self.is_well(a) || is_excused(a)) && running().all(|b| self.is_linked(a, b)));
        (is_sound && self.net.loss() <= self.options.loss)
            .then(|| running().map(|it| (self.machines[it].config.id(), it)).collect())
    }
}
