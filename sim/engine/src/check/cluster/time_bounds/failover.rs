//! The checker `failover`: when the process of the leader dies or is asked to stop in an otherwise
//! healthy cluster, another server leads within a bounded time.
//!
//! On a local network with fast disks, the bound is 40 ms and 30 ms for each remaining voter: 0.1 s
//! for three servers. Elsewhere votes may be split, so that it allows for several elections.

use std::time::Duration;

use cronclave_core::time::Mono;

use super::{Event, Sim};
use crate::check::coverage::Situation;
use crate::plan::Action;

/// The longest way of a packet and the longest sync of a cluster that counts as local.
const LOCAL_WAY: Duration = Duration::from_millis(2);
const LOCAL_SYNC: Duration = Duration::from_millis(5);

/// Duration of an election in a local cluster, and the time that a voter leaves another to try.
const ELECTION: Duration = Duration::from_millis(40);
const TURN: Duration = Duration::from_millis(30);

/// The most elections in any other cluster.
const ELECTIONS_MAX: u32 = 10;

/// Time after the last change of a machine or a link in which all sessions are open again.
const CALM_AFTER: Duration = Duration::from_secs(3);

/// The same after a link is repaired. An attempt to connect that it has lost has to time out first.
const RECONNECTED_AFTER: Duration = Duration::from_secs(6);

#[derive(Debug, Default)]
pub(super) struct Failover {
    /// Whether a fault other than the end of a node may still last.
    is_disturbed: bool,
    /// Time at which the plan last changed a machine or a link.
    pub(super) changed: Mono,
    /// The same, without requests about members.
    pub(super) faulted: Mono,
    /// Time at which the plan last healed such a fault.
    healed: Option<Mono>,
    /// The election that is being timed.
    awaited: Option<Awaited>,
}

#[derive(Clone, Copy, Debug)]
struct Awaited {
    since: Mono,
    bound: Duration,
    is_local: bool,
}

impl Failover {
    /// The plan has carried out an action. A further fault ends the measurement.
    pub(super) fn on_action(&mut self, now: Mono, action: &Action) {
        if !action.befalls_machines() {
            return;
        }
        self.changed = now;
        if !matches!(
            action,
            Action::Leave(_)
                | Action::Remove(_)
                | Action::ForceRemove(_)
                | Action::Lead(_)
                | Action::LeadAny
        ) {
            self.faulted = now;
        }
        let is_timed = matches!(action, Action::KillAndReset(_) | Action::Stop(_));
        let is_end = is_timed || matches!(action, Action::Kill(_) | Action::Crash(..));
        if self.is_disturbed && *action == Action::HealAll {
            self.healed = Some(now);
        }
        self.is_disturbed =
            *action != Action::HealAll && (self.is_disturbed || (action.is_fault() && !is_end));
        if !is_timed {
            self.awaited = None;
        }
    }
}

impl Sim {
    /// Kills a node. The operating system closes its connections.
    pub(super) fn kill_and_reset(&mut self, host: usize) {
        let Some(node) = &self.machines[host].host else { return };
        let (resets, voters) = (node.links.resets(), self.healthy_voters(host));
        self.exit(host, "it is killed");
        let mut way = Duration::from_micros(self.options.latency.to);
        for (to, packet) in resets {
            let (to, packet) = self.tunnels.route(host, to, packet);
            if let Some(by) = self.net.fate(host, to, &packet).first {
                way = way.max(by);
                self.after(by, Event::Packet { from: host, to, packet });
            }
        }
        self.await_election(voters, way);
    }

    /// A node is asked to stop. If it leads, that may cost no more than its death.
    pub(super) fn time_planned_stop(&mut self, host: usize) {
        let far = Duration::from_micros(u64::from(self.options.round_trip) * 500);
        let way = Duration::from_micros(self.options.latency.to) + far;
        self.await_election(self.healthy_voters(host), way);
    }

    /// Begins to time an election among this many voters, whose packets take up to `way`.
    fn await_election(&mut self, voters: Option<u32>, way: Duration) {
        self.failover.awaited = None;
        let Some(voters) = voters else { return };
        let sync = Duration::from_micros(self.options.sync.to);
        let slowness = self.machines.iter().map(|it| u32::from(it.config.raft_multiplier)).max();
        let slowness = slowness.unwrap_or(1);
        let is_local = way <= LOCAL_WAY && sync <= LOCAL_SYNC;
        let bound = match is_local {
            true => ELECTION + TURN * slowness * (voters - 1),
            false => (self.options.election_max() * 2 + (way + sync) * 4) * ELECTIONS_MAX,
        };
        self.failover.awaited = Some(Awaited { since: self.now, bound, is_local });
        self.after(bound, Event::Failover);
    }

    /// Returns the number of voters if `leader` leads at least three, all of which follow it, and
    /// nothing else is broken.
    fn healthy_voters(&self, leader: usize) -> Option<u32> {
        let node = self.machines[leader].host.as_deref()?;
        let follows = |id| {
            let voter = self.host_with_id(id).and_then(|host| self.machines[host].host.as_deref());
            let voter = voter.filter(|voter| voter.stops.is_none());
            voter.map(|voter| voter.status()).is_some_and(|status| {
                status.leader == Some(node.id) && status.doubt.is_none() && !status.is_joint
            })
        };
        let is_calm = !self.failover.is_disturbed
            && self.failover.changed + CALM_AFTER <= self.now
            && self.failover.healed.is_none_or(|at| at + RECONNECTED_AFTER <= self.now)
            && (self.options.loss, self.options.tail) == (0, 0);
        let voters = &node.status().voters;
        let is_healthy = is_calm && voters.len() >= 3 && voters.iter().copied().all(follows);
        u32::try_from(voters.len()).ok().filter(|_| is_healthy)
    }

    /// A server has won an election.
    pub(super) fn on_elected(&mut self) {
        self.check_election();
        let Some(awaited) = self.failover.awaited.take() else { return };
        self.own_checks.compared("failover", 1);
        if awaited.is_local {
            self.checkers.note(Situation::FailoverTimed);
        }
    }

    pub(super) fn on_failover(&mut self) {
        let now = self.now;
        if let Some(Awaited { bound, .. }) =
            self.failover.awaited.take_if(|it| it.since + it.bound <= now)
        {
            let text = format!("no server leads {bound:?} after the leader was killed or stopped");
            self.violated("failover", &text);
        }
    }
}
