//! Carries out the faults of a scenario.

use std::time::Duration;

use cronclave_sim_engine::plan::{Action, Clock, Disk, Keep, Target, Way};

use super::{Run, SETTLE, Task};
use crate::record::NEVER;
use crate::scenario::{AHEAD, Ending, Fault};

/// In a rolling upgrade, the times from the end of a node to its start, and to the next stop.
const UPGRADE_DOWN: Duration = Duration::from_secs(5);
const UPGRADE_NEXT: Duration = Duration::from_secs(30);

/// After a step of a plan, no time is skipped for this long: after a partition, nodes may look for
/// each other only once a minute.
const STEP_SETTLE: Duration = Duration::from_secs(90);

/// Returns whether the cluster never comes to rest after a step, so that no time can be skipped
/// until everything is healed.
fn keeps_busy(action: &Action) -> bool {
    matches!(
        action,
        Action::Cut(..)
            | Action::Isolate(_, Way::In | Way::Out)
            | Action::Lag(..)
            | Action::Hang(..)
            | Action::Loss(1..)
            | Action::Pause(_)
            | Action::Suspend(_)
            | Action::Disk(_, Disk::Hang | Disk::Full)
            | Action::Clock(_, Clock::Drift(_))
    )
}

impl Run<'_> {
    pub(super) fn schedule_faults(&mut self) {
        for host in self.backup.hosts(|node| !node.alive) {
            let dead = Fault::Outage { hosts: Some(vec![host]), ending: Ending::Down, lasts: None };
            self.at(self.scenario.from - AHEAD, Task::Fault(dead));
        }
        for (at, fault) in &self.scenario.faults {
            self.at(*at, Task::Fault(fault.clone()));
        }
    }

    pub(super) fn begin_fault(&mut self, fault: Fault) {
        match fault {
            Fault::Outage { hosts, ending, lasts } => {
                let Some(hosts) = hosts.or_else(|| Some(vec![self.cluster.leader()?])) else {
                    return self.note(&[], "the fault of the leader has no effect: there is none");
                };
                for host in hosts {
                    self.begin_outage(host, ending);
                    if let Some(lasts) = lasts {
                        self.at(self.cluster.now() + lasts, Task::Return(host));
                    }
                }
            }
            Fault::Upgrade(hosts) => {
                self.upgrading = hosts.into();
                self.upgrade_next();
            }
            Fault::Step(action) => self.take_step(&action),
        }
    }

    fn take_step(&mut self, action: &Action) {
        let settled = self.cluster.now() + STEP_SETTLE;
        self.settled_at = match (keeps_busy(action), *action == Action::HealAll) {
            (true, _) => NEVER,
            (false, true) => settled,
            (false, false) => settled.max(self.settled_at),
        };
        let name = |word: &str| match word.parse() {
            Ok(target) => self.backup.names(&[self.cluster.host(target)]),
            Err(_) => word.to_owned(),
        };
        let list = |word: &str| word.split(',').map(name).collect::<Vec<_>>().join(",");
        let text = action.to_string().split(' ').map(list).collect::<Vec<_>>().join(" ");
        self.note(&[], &text);
        if *action != Action::HealAll {
            return self.act(action);
        }
        // Outages that are not the plan's continue.
        let free = (0..self.holds.len()).filter(|&host| self.holds[host] == 0);
        self.act(&Action::Heal(free.map(Target::Host).collect()));
        self.act(&Action::Loss(0));
        (0..self.holds.len()).for_each(|host| self.act(&Action::Rejoin(Target::Host(host))));
    }

    fn begin_outage(&mut self, host: usize, ending: Ending) {
        let target = Target::Host(host);
        let (action, text) = match ending {
            Ending::Kill => (Action::KillAndReset(target), "is killed"),
            Ending::Down => (Action::Crash(target, Keep::None), "goes down"),
            Ending::Stop => (Action::Stop(target), "is asked to stop"),
        };
        let role = if self.cluster.leader() == Some(host) { "(the leader) " } else { "" };
        self.holds[host] += 1;
        self.note(&[host], &format!("{role}{text}"));
        self.act(&action);
    }

    pub(super) fn end_outage(&mut self, host: usize) {
        self.holds[host] -= 1;
        if self.holds[host] == 0 {
            self.note(&[host], "is started again");
            self.act(&Action::Restart(Target::Host(host)));
        }
    }

    pub(super) fn upgrade_next(&mut self) {
        if let Some(&host) = self.upgrading.front() {
            self.begin_outage(host, Ending::Stop);
        }
    }

    /// The node of a machine has ended, so a rolling upgrade may continue.
    pub(super) fn on_ended(&mut self, host: usize) {
        if self.holds[host] > 0 && self.upgrading.pop_front_if(|next| *next == host).is_some() {
            self.at(self.cluster.now() + UPGRADE_DOWN, Task::Return(host));
            self.at(self.cluster.now() + UPGRADE_NEXT, Task::UpgradeNext);
        }
    }

    fn act(&mut self, action: &Action) {
        self.keep_state();
        self.settled_at = self.settled_at.max(self.cluster.now() + SETTLE);
        self.cluster.act(action);
        self.observe();
    }
}
