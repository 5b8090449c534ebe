//! Which machines are well, judged by their true state and not by what nodes believe.
//!
//! The machines *in service* run, have no fault, reach each other, and include a quorum of the
//! voters. The other machines may be broken in any way. After [`RECOVERY`], the machines in service
//! have to do all that users wait for: see [`time_bounds`](super::time_bounds).

use std::collections::BTreeMap;
use std::time::Duration;

use cronclave_core::id::NodeId;
use cronclave_core::state::level::Level;
use cronclave_core::time::Mono;

use super::facts::Health;
use super::view::{Machine, View};

/// Time for a machine to find the others again, and for servers to elect a leader. It grows with
/// the timeouts of Raft.
pub(crate) const RECOVERY: Duration = Duration::from_secs(10);

/// A clock that is off by more than this and the plan's skew is wrong.
const CLOCK_OFF_MAX: Duration = Duration::from_secs(1);

impl View<'_> {
    /// Returns the machines that are in service now.
    pub(crate) fn next_health(&self) -> Health {
        let (now, hosts) = (self.now, self.machines_in_service());
        let before = &self.facts.health.serving;
        // A new tunnel interrupts the service as a restart does.
        let life = |host: usize| self.machine(host).life + self.tunnels_opened_by(host);
        let since = |host: usize| {
            before.iter().find(|it| (it.0, it.1) == (host, life(host))).map(|it| it.2)
        };
        // All machines wait for the successor of a leader that fails.
        let has_failed = |leader: usize| {
            before.iter().any(|it| it.0 == leader)
                && !(hosts.contains(&leader) && since(leader).is_some())
        };
        let is_interrupted = self.facts.health.leader.is_some_and(has_failed);
        let entry = |&host: &usize| {
            let since = since(host).filter(|_| !is_interrupted).unwrap_or(now);
            (host, life(host), since)
        };
        let serving = hosts.iter().map(entry).collect();
        let running = || self.hosts().filter(|it| self.machine(*it).node.is_some());
        let is_sound = self.loss() == 0
            && running().all(|it| !self.options.dials_out(it) || hosts.contains(&it))
            && running().all(|a| self.is_well(a) && running().all(|b| self.is_linked(a, b)));
        // A server that leaves right after the loss of its disk leaves its former vote behind.
        let is_out =
            |it: Machine<'_>| it.has_left && !(it.lost_disks > 0 && self.has_voter_without_disk());
        let is_there = |it: Machine<'_>| it.node.is_some() || is_out(it) || it.life == 0;
        let is_whole = is_sound && !hosts.is_empty() && self.machines().all(is_there);
        let whole_since = is_whole.then(|| self.facts.health.whole_since.unwrap_or(now));
        let leader = self.leader().or(self.facts.health.leader);
        Health { serving, leader, is_sound, whole_since }
    }

    /// Returns the machines that have been in service for [`RECOVERY`], if they have a quorum.
    pub(crate) fn recovered_hosts(&self) -> Vec<usize> {
        let recovery = RECOVERY * self.slowness();
        let recovered = self.facts.health.serving.iter().filter(|it| it.2 + recovery <= self.now);
        let hosts: Vec<usize> = recovered.map(|it| it.0).collect();
        if self.has_quorum(&hosts) { hosts } else { Vec::new() }
    }

    fn machines_in_service(&self) -> Vec<usize> {
        let mut hosts: Vec<usize> = self.hosts().filter(|it| self.is_well(*it)).collect();
        // Servers stay with a leader that reaches a quorum, also if it is slow or cut off from
        // some.
        let leader = self.leader().filter(|leader| self.keeps_lead(*leader));
        if let Some(leader) = leader {
            let is_slow = self.machine(leader).disk.slow > 0;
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
        if self.loss() > self.options.loss || !self.has_quorum(&hosts) {
            hosts.clear();
        }
        hosts
    }

    /// Returns whether a node runs on the machine, is meant to stay, and has no fault of its own.
    pub(crate) fn is_well(&self, host: usize) -> bool {
        self.machine(host).disk.slow == 0 && self.works(host)
    }

    /// Returns whether a machine is well, or only has a slow disk.
    pub(crate) fn works(&self, host: usize) -> bool {
        let machine = self.machine(host);
        let Some(node) = machine.node else { return false };
        let disk = machine.disk;
        let has_bad_disk = disk.blocks_a_file || disk.fails_sync;
        let off_max = CLOCK_OFF_MAX + Duration::from_millis(self.options.skew.into());
        let has_bad_clock = machine.clock.drifts() || machine.clock.off(self.now) > off_max;
        let is_unwanted = self.is_departing(host) || machine.is_expelled || machine.is_copy;
        !(has_bad_disk
            || has_bad_clock
            || is_unwanted
            || self.is_too_old(host)
            || machine.is_paused
            || machine.has_stale_address
            || node.is_stopping)
    }

    /// Returns whether a leader exchanges packets with a quorum, however slowly.
    fn keeps_lead(&self, leader: usize) -> bool {
        let passes = |from: usize, to: usize| {
            from == to || !(self.is_cut(from, to) || self.is_hung(from, to))
        };
        let answers = |host: &usize| {
            let machine = self.machine(*host);
            machine.node.is_some()
                && !machine.is_paused
                && passes(*host, leader)
                && passes(leader, *host)
        };
        let hosts: Vec<usize> = self.hosts().filter(answers).collect();
        hosts.contains(&leader) && self.has_quorum(&hosts)
    }

    /// Returns whether these machines have a quorum of the voters that each of them knows. A change
    /// of the voters may need all of them, and so does a server that may have lost the end of its
    /// log.
    pub(crate) fn has_quorum(&self, hosts: &[usize]) -> bool {
        let nodes = || hosts.iter().filter_map(|host| self.machine(*host).node);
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

    /// Returns the servers that run, if all of them are well or excused, and reach each other.
    pub(crate) fn sound_servers(
        &self,
        is_excused: impl Fn(usize) -> bool,
    ) -> Option<BTreeMap<NodeId, usize>> {
        let runs = |it: &usize| self.options.is_server(*it) && self.machine(*it).node.is_some();
        let running = || self.hosts().filter(runs);
        let is_sound = running()
            .all(|a| (self.is_well(a) || is_excused(a)) && running().all(|b| self.is_linked(a, b)));
        (is_sound && self.loss() <= self.options.loss)
            .then(|| running().map(|it| (self.machine(it).config.id(), it)).collect())
    }

    /// Returns whether the node of a machine may be waiting for its last runs, because it has left
    /// or was removed.
    pub(crate) fn is_departing(&self, host: usize) -> bool {
        let machine = self.machine(host);
        let is_removed = self.facts.removed.get(&host) == Some(&machine.life);
        machine.node.is_some() && (machine.has_left || is_removed)
    }

    /// Returns the highest level that is committed.
    pub(crate) fn highest_level(&self) -> Level {
        self.facts.level.max(self.log.level())
    }

    /// Returns whether the level was raised beyond the version of a server that had no vote then.
    pub(crate) fn is_too_old(&self, host: usize) -> bool {
        self.options.is_server(host) && self.machine(host).level < self.facts.level
    }

    /// Returns since when the clocks of all servers and that of the cluster are right, if they are.
    pub(crate) fn right_clocks_since(&self) -> Option<Mono> {
        self.facts.wrong_clock.is_none().then_some(self.facts.right_clock)
    }

    /// Returns whether all these clocks have been right from `since` on.
    pub(crate) fn has_right_clocks(&self, since: Mono) -> bool {
        self.right_clocks_since().is_some_and(|right| right <= since)
    }
}
