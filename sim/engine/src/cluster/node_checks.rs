//! Checkers that compare what nodes do with the versions, clocks and disks of their machines:
//!
//! - `levels`: the level is raised only if every voter supports it, also one that is down.
//! - `cluster clock`: while the clocks of all servers are right, the cluster's clock is not set to
//!   a wrong time, whatever the clocks of agents show.
//! - `failed syncs`: what a node reads at its start is on the disk before the node relies on it,
//!   also if a failed sync has left it only in memory.

use std::time::Duration;

use cronclave_core::codec::record::Recovered;
use cronclave_core::state::level::Level;
use cronclave_core::time::Wall;

use super::Sim;
use super::machine::host_name;
use crate::check::coverage::Situation;

/// The greatest error of the cluster's clock while those of all servers are right.
const CLOCK_OFF_MAX: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub(super) struct NodeChecks {
    /// The highest level that a server has applied.
    level: Level,
    /// Whether the clock of a server was ever wrong or stopped.
    pub(super) had_wrong_clock: bool,
    /// The latest time that the cluster's clock has shown.
    clock: Wall,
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

    /// Checks the time stamp of the last committed entry.
    pub(super) fn check_cluster_clock(&mut self) {
        if self.node_checks.had_wrong_clock {
            return;
        }
        let (stamp, before, wall) = (self.checkers.clock(), self.node_checks.clock, self.wall());
        self.node_checks.clock = stamp.max(before);
        self.own_checks.compared("cluster clock", 1);
        if stamp > wall + CLOCK_OFF_MAX || stamp + CLOCK_OFF_MAX < before {
            let text =
                format!("the cluster's clock shows {stamp}, but those of all servers {wall}");
            self.violated("cluster clock", &text);
        }
    }

    /// Carries out the repairs of a node that has read `recovered` at its start.
    pub(super) fn repair_log(&mut self, host: usize, recovered: &Recovered) {
        let machine = &mut self.machines[host];
        if machine.sync_failed.is_none() {
            return machine.disk.finish();
        }
        let is_all = |found: Option<Recovered>| {
            found.is_some_and(|found| {
                (&found.vote, &found.entries, &found.locals)
                    == (&recovered.vote, &recovered.entries, &recovered.locals)
            })
        };
        if !is_all(machine.read_disk_without_power()) {
            self.checkers.note(Situation::DroppedPagesRead);
        }
        machine.disk.finish();
        self.own_checks.compared("failed syncs", 1);
        if !is_all(machine.read_disk_without_power()) {
            let text = format!("{} starts with records that are not on its disk", host_name(host));
            self.violated("failed syncs", &text);
        }
    }
}
