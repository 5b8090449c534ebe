//! Checkers that compare what nodes do with the versions, clocks and disks of their machines:
//!
//! - `levels`: the level is raised only if every voter supports it, also one that is down.
//! - `cluster clock`: while the clocks of all servers are right, the cluster's clock is not set to
//!   a wrong time, whatever the clocks of agents show.
//! - `failed syncs`: what a node reads at its start is on the disk before the node relies on it,
//!   also if a failed sync has left it only in memory.
//! - `stops`: the stop of a node fails no execution before its drain timeout is over.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cronclave_core::codec::record::{Record, Recovered};
use cronclave_core::dispatch::agent::NODE_STOPPED;
use cronclave_core::id::ExecutionId;
use cronclave_core::node::{end_in, order_in};
use cronclave_core::state::level::Level;
use cronclave_core::time::{Mono, Wall};

use super::Sim;
use super::machine::{Machine, host_name};
use super::observers::skew_max;
use crate::check::coverage::Situation;
use crate::clock::true_wall;

/// The greatest error of the cluster's clock while those of all servers are right.
const CLOCK_OFF_MAX: Duration = Duration::from_secs(30);

/// For this long, a leader counts the time that another server has sent.
const SAMPLES_LAST: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct NodeChecks {
    /// The highest level that a server has applied.
    level: Level,
    /// While the cluster's clock may be wrong: when that of a server was last wrong or stopped.
    wrong_clock: Option<Mono>,
    /// Since when the cluster's clock has to be right again.
    right_clock: Mono,
    /// The latest time that the cluster's clock has shown.
    clock: Wall,
    /// The end of the drain timeout by the node's clock, for each machine and life with a stop.
    drains: BTreeMap<(usize, u64), Mono>,
    /// The executions that have no result yet, with the life of the node that has accepted them.
    accepted: BTreeSet<(ExecutionId, u64)>,
    /// Whether a node was asked to leave. Its drain timeout begins at a time that is not known.
    pub(super) has_leavers: bool,
}

impl Sim {
    /// The server on `host` has this level.
    pub(super) fn check_level(&mut self, host: usize, level: Level) {
        if level <= self.node_checks.level {
            return;
        }
        self.node_checks.level = level;
        let Some(node) = &self.machines[host].host else { return };
        let mut voters = node.status().voters.iter().filter_map(|id| self.host_with_id(*id));
        if let Some(old) = voters.find(|voter| self.machines[*voter].level < level) {
            let (name, known) = (host_name(old), self.machines[old].level);
            self.violated(
                "levels",
                &format!("the level is raised to {level}, but {name} knows only {known}"),
            );
        }
    }

    /// Returns the highest level that is committed.
    pub(super) fn highest_level(&self) -> Level {
        self.node_checks.level.max(self.checkers.level())
    }

    /// Returns whether the level was raised beyond the version of a server that had no vote then.
    pub(super) fn is_too_old(&self, host: usize) -> bool {
        self.options.is_server(host) && self.machines[host].level < self.node_checks.level
    }

    /// The clock of the machine `host` becomes wrong, or stops.
    pub(super) fn note_wrong_clock(&mut self, host: usize) {
        if self.options.is_server(host) {
            self.node_checks.wrong_clock = Some(self.now);
            self.checkers.on_clocks(false);
        }
    }

    /// Returns since when the clocks of all servers and that of the cluster are right, if they are.
    pub(super) fn right_clocks_since(&self) -> Option<Mono> {
        self.node_checks.wrong_clock.is_none().then_some(self.node_checks.right_clock)
    }

    /// Returns whether all these clocks have been right from `since` on.
    pub(super) fn has_right_clocks(&self, since: Mono) -> bool {
        self.right_clocks_since().is_some_and(|right| right <= since)
    }

    /// Ends the time of wrong clocks as soon as an entry with a right time stamp is committed.
    fn await_right_clock(&mut self) {
        let (now, skew) = (self.now, skew_max(&self.options));
        let is_wrong = |it: &Machine| it.clock.drifts() || it.clock.off(now) > skew;
        let mut servers =
            self.machines.iter().enumerate().filter(|it| self.options.is_server(it.0));
        if servers.any(|it| is_wrong(it.1)) {
            self.node_checks.wrong_clock = Some(now);
        }
        let (stamp, committed) = self.checkers.last_commit();
        let is_fresh =
            self.node_checks.wrong_clock.is_some_and(|at| true_wall(at) + SAMPLES_LAST < committed);
        if is_fresh && stamp <= committed && committed <= stamp + skew {
            let checks = &mut self.node_checks;
            (checks.wrong_clock, checks.right_clock, checks.clock) = (None, now, stamp);
            self.checkers.on_clocks(true);
            self.checkers.note(Situation::ClocksRightAgain);
        }
    }

    /// Checks the time stamp of the last committed entry.
    pub(super) fn check_cluster_clock(&mut self) {
        if self.node_checks.wrong_clock.is_some() {
            return self.await_right_clock();
        }
        let (stamp, before, wall) =
            (self.checkers.last_commit().0, self.node_checks.clock, self.wall());
        self.node_checks.clock = stamp.max(before);
        self.own_checks.compared("cluster clock", 1);
        if stamp > wall + CLOCK_OFF_MAX || stamp + CLOCK_OFF_MAX < before {
            let text =
                format!("the cluster's clock shows {stamp}, but those of all servers {wall}");
            self.violated("cluster clock", &text);
        }
    }

    /// The node on `host` is told to stop, and may wait this long for its executions.
    pub(super) fn note_stop(&mut self, host: usize, drain: Duration) {
        let machine = &self.machines[host];
        let until = machine.clock.now(self.now).mono + drain;
        self.node_checks.drains.entry((host, machine.life)).or_insert(until);
    }

    /// Checks the results among the records that the node on `host` writes.
    pub(super) fn check_stop(&mut self, host: usize, records: &[Record]) {
        let (life, now) = (self.machines[host].life, self.machines[host].clock.now(self.now).mono);
        for record in records {
            let (Record::Local(bytes), checks) = (record, &mut self.node_checks) else { continue };
            checks.accepted.extend(order_in(record).map(|(id, _)| (id, life)));
            let ended = end_in(record).filter(|id| checks.accepted.remove(&(*id, life)));
            let has_time = checks.drains.get(&(host, life)).is_some_and(|until| now < *until);
            if let Some(id) = ended.filter(|_| has_time && !checks.has_leavers)
                && String::from_utf8_lossy(bytes).contains(NODE_STOPPED)
            {
                let name = host_name(host);
                self.violated("stops", &format!("{name} fails {id} before its drain timeout"));
            }
        }
    }

    /// Notes whether a node that starts can read what a failed sync has dropped.
    pub(super) fn note_dropped_pages(&mut self, host: usize) {
        let machine = &self.machines[host];
        if machine.sync_failed.is_some()
            && machine.read_disk().is_some_and(|it| !self.is_on_disk(host, &it))
        {
            self.checkers.note(Situation::DroppedPagesRead);
        }
    }

    /// Checks that a start after a failed sync has written again what it has read.
    pub(super) fn check_repairs(&mut self, host: usize, recovered: &Recovered) {
        if self.machines[host].sync_failed.is_none() {
            return;
        }
        self.own_checks.compared("failed syncs", 1);
        if !self.is_on_disk(host, recovered) {
            let text = format!("{} starts with records that are not on its disk", host_name(host));
            self.violated("failed syncs", &text);
        }
    }

    fn is_on_disk(&self, host: usize, log: &Recovered) -> bool {
        self.machines[host].read_disk_without_power().is_some_and(|found| {
            (&found.vote, &found.entries, &found.locals) == (&log.vote, &log.entries, &log.locals)
        })
    }
}
