//! Which machines are well, judged by their true state and not by what nodes believe: [`Health`].
//!
//! The machines *in service* run, have no fault, reach each other, and include a quorum of the
//! voters. The other machines may be broken in any way. After [`RECOVERY`], the machines in service
//! have to do all that users wait for: see [`service`](crate::check::runs::duties). A quorum
//! that is only slow has [longer bounds](super::slow_commits).

use std::time::Duration;

use cronclave_core::id::NodeId;
use cronclave_core::node::request::{Reply, RequestError};
use cronclave_core::time::Mono;

use super::Sim;
use super::machine::Machine;
use crate::check::observations::Answer;
use crate::check::runs::duties::InService;
use crate::clock::MONO_BEGIN;

/// Time for a machine to find the others again, and for servers to elect a leader. It grows with
/// the timeouts of Raft.
pub(super) const RECOVERY: Duration = Duration::from_secs(10);

/// A clock that is off by more than this and the plan's skew is wrong.
const CLOCK_OFF_MAX: Duration = Duration::from_secs(1);

/// The machines in service. See the [module](self).
#[derive(Debug, Default)]
pub(super) struct Health {
    /// Each of them, with the life of its node and the time since which it is in service.
    serving: Vec<(usize, u64, Mono)>,
    /// The last server that was seen to lead.
    leader: Option<usize>,
    /// Since when all machines are well and reach each other, if they do.
    pub(super) whole_since: Option<Mono>,
    /// The machine that was last asked to leave a calm cluster, and the number of steps until then.
    pub(super) calm_leave: Option<(usize, usize)>,
}

impl Health {
    /// Returns whether a machine is in service.
    pub(super) fn serves(&self, host: usize) -> bool {
        self.serves_since(host).is_some()
    }

    pub(super) fn serves_since(&self, host: usize) -> Option<Mono> {
        self.serving.iter().find(|it| it.0 == host).map(|it| it.2)
    }
}

impl Sim {
    /// Finds the machines in service. Called after each step of the plan and with each sample, so
    /// that no fault is missed.
    pub(super) fn update_health(&mut self) {
        let (now, hosts) = (self.now, self.machines_in_service());
        let before = std::mem::take(&mut self.health.serving);
        // A new tunnel interrupts the service as a restart does.
        let life = |host: usize| self.machines[host].life + self.tunnels.opened_by(host);
        let since = |host: usize| {
            before.iter().find(|it| (it.0, it.1) == (host, life(host))).map(|it| it.2)
        };
        // All machines wait for the successor of a leader that fails.
        let has_failed = |leader: usize| {
            before.iter().any(|it| it.0 == leader)
                && !(hosts.contains(&leader) && since(leader).is_some())
        };
        let is_interrupted = self.health.leader.is_some_and(has_failed);
        let entry = |&host: &usize| {
            let since = since(host).filter(|_| !is_interrupted).unwrap_or(now);
            (host, life(host), since)
        };
        let serving = hosts.iter().map(entry).collect();
        let running = || (0..self.machines.len()).filter(|it| self.machines[*it].host.is_some());
        let is_sound = self.net.loss() == 0
            && running().all(|it| !self.options.dials_out(it) || hosts.contains(&it))
            && running().all(|a| self.is_well(a) && running().all(|b| self.is_linked(a, b)));
        // A server that leaves right after the loss of its disk leaves its former vote behind.
        let is_out =
            |it: &Machine| it.has_left && !(it.lost_disks > 0 && self.has_voter_without_disk());
        let is_there = |it: &Machine| it.host.is_some() || is_out(it) || it.life == 0;
        let is_whole = is_sound && !hosts.is_empty() && self.machines.iter().all(is_there);
        let whole_since = is_whole.then(|| self.health.whole_since.unwrap_or(now));
        self.checkers.on_network(self.since_begin(), is_sound);
        // The faults of a server also affect the agents for which it relays. A server that has
        // lost its vote can be rejected for its version.
        for host in 0..self.machines.len() {
            let is_rejected = self.machines[host].host.is_some() && self.is_too_old(host);
            if is_rejected || (self.options.dials_out(host) && !hosts.contains(&host)) {
                self.checkers.disturb(self.since_begin(), host);
            }
        }
        let leader = self.leader().or(self.health.leader);
        self.health = Health { serving, leader, whole_since, ..self.health };
    }

    /// Checks that the machines in service leave nothing undone.
    pub(super) fn check_service(&mut self) {
        let (at, wall) = (self.since_begin(), self.wall());
        let recovery = RECOVERY * self.slowness();
        let recovered = self.health.serving.iter().filter(|it| it.2 + recovery <= self.now);
        let mut hosts: Vec<usize> = recovered.map(|it| it.0).collect();
        if !self.has_quorum(&hosts) {
            hosts.clear();
        }
        hosts.iter().for_each(|host| self.checkers.recovered(at, *host));
        self.check_cancels(&hosts);
        self.check_survivors(&hosts);
        let lost_after = Duration::from_secs(self.options.lost_after.into());
        let calm = self.calm_since().map(|since| {
            let since = Mono::ZERO + since.saturating_since(MONO_BEGIN);
            (since, super::SAMPLE_EVERY + self.prompt_bound())
        });
        let in_service = InService { hosts, slowness: self.slowness(), lost_after, calm };
        self.checkers.on_service((at, wall), &in_service);
    }

    /// A server has answered a write that it got at `asked`, or has failed to.
    pub(super) fn see_write_answer(&mut self, (via, asked): (usize, Mono), answer: &Answer) {
        use RequestError::{Busy, DiskFull, LogFull, NoLeader, Unknown, UnknownDiskFull};
        let has_failed = matches!(
            answer,
            Answer::Silence
                | Answer::Reply(Reply::Failed(
                    NoLeader(_) | Unknown | UnknownDiskFull(_) | DiskFull(_) | Busy(_) | LogFull
                ))
        );
        if has_failed {
            self.check_calm(asked, || format!("a write at n{} fails: {answer:?}", via + 1));
        }
        if has_failed || matches!(answer, Answer::Reply(Reply::Written(_))) {
            self.checkers.on_write_answer(self.since_begin(), via, has_failed);
        }
    }

    /// Returns the greatest factor for the timeouts of Raft.
    pub(super) fn slowness(&self) -> u32 {
        let factors = self.machines.iter().map(|it| u32::from(it.config.raft_multiplier));
        factors.fold(self.options.slowness(), u32::max)
    }

    fn machines_in_service(&self) -> Vec<usize> {
        let mut hosts: Vec<usize> =
            (0..self.machines.len()).filter(|it| self.is_well(*it)).collect();
        // Servers stay with a leader that reaches a quorum, also if it is slow or cut off from
        // some.
        let leader = self.leader().filter(|leader| self.keeps_lead(*leader));
        if let Some(leader) = leader {
            let is_slow = self.machines[leader].disk_faults.slow > 0;
            hosts.retain(|host| !is_slow && self.is_linked(*host, leader));
        }
        loop {
            let broken =
                |host: usize| hosts.iter().filter(|it| !self.is_linked(host, **it)).count();
            let worst = hosts.iter().copied().max_by_key(|host| broken(*host));
            match worst.filter(|host| broken(*host) > 0) {
                Some(worst) => hosts.retain(|host| *host != worst),
                None => break,
            }
        }
        let reachable = hosts.clone();
        hosts.retain(|host| self.has_way_through(*host, &reachable));
        if self.net.loss() > self.options.loss || !self.has_quorum(&hosts) {
            hosts.clear();
        }
        hosts
    }

    /// Returns whether a node runs on the machine, is meant to stay, and has no fault of its own.
    pub(super) fn is_well(&self, host: usize) -> bool {
        self.machines[host].disk_faults.slow == 0 && self.works(host)
    }

    /// Returns whether a machine is well, or only has a slow disk.
    pub(super) fn works(&self, host: usize) -> bool {
        let machine = &self.machines[host];
        let Some(node) = &machine.host else { return false };
        let disk = machine.disk_faults;
        let has_bad_disk = disk.blocks_a_file() || disk.fails_sync;
        let off_max = CLOCK_OFF_MAX + Duration::from_millis(self.options.skew.into());
        let has_bad_clock = machine.clock.drifts() || machine.clock.off(self.now) > off_max;
        let is_unwanted = self.is_departing(host) || machine.is_expelled || machine.is_copy();
        !(has_bad_disk
            || has_bad_clock
            || is_unwanted
            || self.is_too_old(host)
            || machine.is_paused
            || machine.address.is_stale()
            || node.stops.is_some())
    }

    pub(super) fn is_linked(&self, a: usize, b: usize) -> bool {
        let works = |from: usize, to: usize| self.net.is_sound(from, to) && !self.hung[to][from];
        let can_be_dialed = |host: usize| !self.machines[host].address.is_stale();
        a == b || (works(a, b) && works(b, a) && can_be_dialed(a) && can_be_dialed(b))
    }

    /// Returns whether a leader exchanges packets with a quorum, however slowly.
    fn keeps_lead(&self, leader: usize) -> bool {
        let passes = |from: usize, to: usize| {
            from == to || !(self.net.is_cut(from, to) || self.hung[to][from])
        };
        let answers = |host: &usize| {
            let machine = &self.machines[*host];
            machine.host.is_some()
                && !machine.is_paused
                && passes(*host, leader)
                && passes(leader, *host)
        };
        let hosts: Vec<usize> = (0..self.machines.len()).filter(answers).collect();
        hosts.contains(&leader) && self.has_quorum(&hosts)
    }

    /// Returns whether these machines have a quorum of the voters that each of them knows. A change
    /// of the voters may need all of them, and so does a server that may have lost the end of its
    /// log.
    pub(super) fn has_quorum(&self, hosts: &[usize]) -> bool {
        let nodes = || hosts.iter().filter_map(|host| self.machines[*host].host.as_deref());
        let node = |id: &NodeId| nodes().find(|node| node.id == *id);
        let mut views = nodes().map(|node| node.status()).filter(|it| !it.voters.is_empty());
        let can_vote = |id: &&NodeId| node(id).is_some_and(|node| node.status().doubt.is_none());
        views.clone().next().is_some()
            && views.all(|status| {
                let voters = &status.voters;
                let has_majority = voters.iter().filter(can_vote).count() > voters.len() / 2;
                (has_majority && !status.is_joint) || voters.iter().all(|id| node(id).is_some())
            })
    }
}
