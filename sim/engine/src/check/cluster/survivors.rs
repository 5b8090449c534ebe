//! Processes that survive their end, and what the checker `leases` demands of them:
//!
//! - The cluster names a survivor on a machine that is in service, whoever leads.
//! - Once it has named one with a lease, that execution stays active while the process lives,
//!   whatever becomes of its node, unless a client gives it up.
//! - A node gives up only what a client has asked for, and does so if it is in service.
//! - A node that is told to stop does not wait for survivors for long.

use std::time::Duration;

use cronclave_core::id::{ExecutionId, LogIndex};
use cronclave_core::node::io::Input;
use cronclave_core::state::State;
use cronclave_core::state::level::Level;
use cronclave_core::time::Mono;

use super::job_processes::Process;
use super::leases::CHECKER;
use super::machine::{Machine, host_name};
use super::{Event, Sim};
use crate::check::coverage::Situation;
use crate::check::exemptions::Exemption;
use crate::check::runs::ledger_end::BOOKED_MAX;
use crate::plan::Range;
use crate::story::What;

/// How long half of the survivors live. The others stay until the plan ends.
const LIVES: Range = Range::micros(200_000, 15_000_000);

/// A stopping node waits for survivors for two rounds of its reports, and then for other nodes.
const STOP_MAX: Duration = Duration::from_secs(25);

/// The life of a process after it should have ended.
#[derive(Clone, Debug)]
pub(super) struct Survival {
    until: Mono,
    /// The reason with which its node has stopped waiting for it.
    pub(super) given_up: Option<String>,
    /// The entry after which the cluster was first seen to name it.
    named_at: Option<LogIndex>,
    /// What is overdue about it, and since when.
    overdue: Option<(&'static str, Mono)>,
}

impl Machine {
    /// Returns whether a node runs that waits for this process, and knows of survivors.
    fn watches(&self, process: &Process) -> bool {
        let is_known = process.life == self.life || process.awaited == Some(self.life);
        self.host.is_some() && is_known && self.level >= Level::SURVIVORS
    }

    /// Returns whether its node is stopping, and nothing but survivors can hold that up.
    fn stops_beside_survivors(&self) -> bool {
        let mut watched = self.processes.values().filter(|it| self.watches(it));
        self.host.as_ref().is_some_and(|it| it.stops.is_some())
            && !(self.is_paused || self.clock.drifts() || self.disk_faults.blocks_a_file())
            && watched.all(|it| it.survival.is_some())
    }
}

/// The processes.
impl Sim {
    /// Decides whether a process that would end now lives on. Besides one that is killed, that can
    /// be one with a lease, whose end includes all that it has left in the background.
    pub(super) fn survives(&mut self, host: usize, execution: ExecutionId) -> bool {
        let machine = &self.machines[host];
        let Some(process) = machine.processes.get(&execution) else { return false };
        let until = match &process.survival {
            Some(survival) => survival.until,
            None if process.killed.is_none() && process.lease.is_none() => return false,
            None if machine.level < Level::SURVIVORS => return false,
            None => self.begin_survival(host, execution).unwrap_or(self.now),
        };
        if self.now < until {
            self.report_survivor(host, execution);
        }
        self.now < until
    }

    /// Returns until when a process survives, if it does.
    fn begin_survival(&mut self, host: usize, execution: ExecutionId) -> Option<Mono> {
        self.process_uses("survivor").then_some(())?;
        let is_for_good = self.draws.run.chance(500_000);
        let until = if is_for_good { self.end } else { self.now + self.draws.run.span(LIVES) };
        // Like all faults, it ends with the plan.
        let until = until.min(self.end);
        let process = self.machines[host].processes.get_mut(&execution)?;
        process.survival = Some(Survival { until, given_up: None, named_at: None, overdue: None });
        let serial = process.serial;
        self.at(until, Event::ProcessEnds { host, execution, serial });
        self.trace_event(host, || What::Process(format!("{execution} survives its end")));
        Some(until)
    }

    /// Reports a process to its node, if it is a survivor.
    pub(super) fn report_survivor(&mut self, host: usize, execution: ExecutionId) {
        let machine = &self.machines[host];
        let process = machine.processes.get(&execution).filter(|it| it.survival.is_some());
        if let Some(serial) = process.filter(|it| machine.watches(it)).map(|it| it.serial) {
            self.give(host, Input::RunSurvives(execution, format!("process {serial}")));
        }
    }

    /// A node stops waiting for a survivor. From then on it is not the cluster's process any more.
    pub(super) fn give_up_process(&mut self, host: usize, execution: ExecutionId, reason: String) {
        self.own_checks.compared(CHECKER, 1);
        if !self.workload.given_up.contains(&execution) {
            self.violated(CHECKER, &format!("{execution} is given up, though no client has asked"));
        }
        let Some(process) = self.machines[host].processes.get_mut(&execution) else { return };
        let (Some(survival), serial) = (&mut process.survival, process.serial) else { return };
        (survival.until, survival.given_up) = (self.now, Some(reason));
        self.checkers.note(Situation::SurvivorGivenUp);
        self.on_process_ends(host, execution, serial);
    }
}

/// The checks.
impl Sim {
    /// Returns whether the manual allows another run beside a process with a lease.
    pub(super) fn may_overlap(&self, host: usize, id: ExecutionId) -> bool {
        let process = self.machines[host].processes.get(&id);
        let Some(survival) = process.and_then(|it| it.survival.as_ref()) else { return false };
        Exemption::SurvivorGivenUp.allows(self.workload.given_up.contains(&id))
            || Exemption::SurvivorUnknown.allows(survival.named_at.is_none())
    }

    /// Checks all survivors. The machines `hosts` are in service.
    pub(super) fn check_survivors(&mut self, hosts: &[usize]) {
        for host in 0..self.machines.len() {
            let processes = self.machines[host].processes.iter();
            let all = processes.filter_map(|(id, it)| Some((*id, it.survival.as_ref()?.named_at)));
            for (id, named_at) in all.collect::<Vec<_>>() {
                let Some(state) = self.judged_state(named_at) else { continue };
                self.own_checks.compared(CHECKER, 1);
                if let Some(wrong) = self.judge_survivor(&state, (host, id), hosts.contains(&host))
                {
                    let host = host_name(host);
                    self.violated(
                        CHECKER,
                        &format!("{id} survives its end on {host}, but {wrong}"),
                    );
                }
            }
        }
    }

    /// Returns what is wrong about a survivor in `state`.
    fn judge_survivor(
        &mut self,
        state: &State,
        (host, id): (usize, ExecutionId),
        is_in_service: bool,
    ) -> Option<&'static str> {
        let (machine, slowness) = (&self.machines[host], self.slowness());
        let process = machine.processes.get(&id)?;
        let shown = state.survivors().find(|it| it.id == id);
        let was_named = process.survival.as_ref()?.named_at.is_some();
        if process.lease.is_some() && was_named && shown.is_none() && !self.may_overlap(host, id) {
            return Some("is recorded as ended");
        }
        let is_served = is_in_service && state.level() >= Level::SURVIVORS && state.awaits_end(id);
        let due = match shown {
            _ if !machine.watches(process) => None,
            _ if machine.stops_beside_survivors() => {
                Some(("keeps its node from stopping", STOP_MAX))
            }
            _ if !is_served => None,
            None => Some(("is not named", BOOKED_MAX)),
            Some(it) => it.given_up().map(|_| ("is not given up as asked", BOOKED_MAX)),
        };
        let survival = self.machines[host].processes.get_mut(&id)?.survival.as_mut()?;
        survival.named_at = survival.named_at.or(shown.and(state.applied()));
        let known = survival.overdue.take();
        let (what, bound) = due?;
        let since = known.filter(|it| it.0 == what).map_or(self.now, |it| it.1);
        survival.overdue = Some((what, since));
        (since + bound * slowness < self.now).then_some(what)
    }
}
