//! Processes that survive their end.

use cronclave_core::id::ExecutionId;
use cronclave_core::node::io::Input;
use cronclave_core::state::level::Level;
use cronclave_core::time::Mono;

use super::job_processes::Process;
use super::machine::Machine;
use super::{Event, Sim};
use crate::check::cluster::survivors::check_given_up;
use crate::check::coverage::Situation;
use crate::plan::Range;
use crate::story::What;

/// How long half of the survivors live. The others stay until the plan ends.
const LIVES: Range = Range::micros(200_000, 15_000_000);

/// The life of a process after it should have ended.
#[derive(Clone, Debug)]
pub(super) struct Survival {
    until: Mono,
    /// The reason with which its node has stopped waiting for it.
    pub(super) given_up: Option<String>,
}

impl Machine {
    /// Returns whether a node runs that waits for this process, and knows of survivors.
    pub(super) fn watches(&self, process: &Process) -> bool {
        let is_known = process.life == self.life || process.awaited == Some(self.life);
        self.host.is_some() && is_known && self.level >= Level::SURVIVORS
    }
}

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
        process.survival = Some(Survival { until, given_up: None });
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
        self.check(|_, view, sink| check_given_up(view, sink, execution));
        let Some(process) = self.machines[host].processes.get_mut(&execution) else { return };
        let (Some(survival), serial) = (&mut process.survival, process.serial) else { return };
        (survival.until, survival.given_up) = (self.now, Some(reason));
        self.checkers.note(Situation::SurvivorGivenUp);
        self.on_process_ends(host, execution, serial);
    }
}
