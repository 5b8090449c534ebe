//! Simulated processes of jobs. They run beside their node and outlive it.

use std::time::Duration;

use bytes::Bytes;
use cronclave_core::dispatch::agent::{LEFT_ALONE, lost};
use cronclave_core::dispatch::launch::LaunchSpec;
use cronclave_core::dispatch::output::{Answer, Part, Position, Question, Stage};
use cronclave_core::id::{ExecutionId, JobName};
use cronclave_core::jobs::execution::{Outcome, RunResult};
use cronclave_core::node::io::{Input, Reader};

use super::survivors::Survival;
use super::{Event, Sim};
use crate::check::cluster::time_bounds::promptness;
use crate::check::cluster::view::Supervised;
use crate::check::fleet::NO_PROGRAM;
use crate::check::observations::{Observation, Start};
use crate::plan::{Range, Trigger};
use crate::story::What;

/// The output that each process writes at its start.
pub(super) const OUTPUT: &str = "a line of output\n";

/// How long a process still runs after a restarted node asks it to end.
const LEFTOVER_ENDS: Duration = Duration::from_millis(700);

/// How long a process takes to end when it is killed, and the same with the feature `slow-kill`.
const KILL: Range = Range::micros(1_000, 1_000);
const SLOW_KILL: Range = Range::micros(100_000, 8_000_000);

/// Duration of a process with the feature `long-run`.
const LONG_RUN: Range = Range::micros(4_000_000, 20_000_000);

/// The longest duration of a process that starts after the end of the plan.
const LAST_RUNS: Duration = Duration::from_millis(400);

/// A running process.
#[derive(Clone, Debug)]
pub(crate) struct Process {
    pub(super) job: JobName,
    /// The life of the machine in which it was started.
    pub(super) life: u64,
    /// Distinguishes it from an earlier process of the same execution.
    pub(super) serial: u64,
    /// Why it was asked to end.
    pub(super) killed: Option<String>,
    pub(super) lease: Option<Supervised>,
    /// The later life of the machine in which a node waits for its end.
    pub(super) awaited: Option<u64>,
    pub(super) survival: Option<Survival>,
    /// Whether it belongs to a step, and so gives results.
    is_step: bool,
}

impl Sim {
    /// A node starts a process, which then runs on its own.
    pub(super) fn launch(&mut self, host: usize, spec: &LaunchSpec) {
        self.machines[host].starts.add(spec.execution);
        if self.machines[host].disk_faults.fails_exec {
            let result = RunResult::new(Outcome::Failed, NO_PROGRAM.to_owned());
            return self.give(host, Input::RunFinished { execution: spec.execution, result });
        }
        let (at, wall) = (self.since_begin(), self.wall());
        let node = self.machines[host].config.id();
        let start = Start {
            execution: spec.execution,
            job: spec.job.clone(),
            due: spec.due,
            attempt: spec.attempt,
            executor: spec.executor.clone(),
            config: spec.config.clone(),
            secrets: spec.secrets.clone(),
            host,
            node,
            at,
            wall,
        };
        self.totals.starts += 1;
        self.offer_process(Trigger::Start, host, spec.execution);
        self.check(|_, view, sink| promptness::check_start(view, sink, spec));
        self.check_start_after_recovery(host, spec);
        self.check_start_beside_old(host, spec);
        self.check(|it, view, sink| {
            it.leases.check_lease_at_start(view, sink, &it.survivors, host, spec);
            it.leases.check_deleted_job_at_start(view, sink, spec);
        });
        self.note_usage(host, spec);
        self.see(&Observation::Started(&start));
        self.checkers.on_launch(spec, host);
        self.keep_launch(start, spec);
        self.trace_event(host, || {
            What::Process(format!("{} of {} starts", spec.execution, spec.job))
        });
        self.serial += 1;
        let life = self.machines[host].life;
        let (job, is_step) = (spec.job.clone(), spec.run.is_step);
        let (execution, serial) = (spec.execution, self.serial);
        let process = Process {
            job,
            life,
            serial,
            killed: None,
            lease: self.supervise(host, spec, serial),
            awaited: None,
            survival: None,
            is_step,
        };
        self.machines[host].processes.insert(execution, process);
        let machine = &self.machines[host];
        if let Some(max) = machine.max_runs {
            self.checkers.on_processes(host, max, machine.processes.keys().copied().collect());
        }
        let at = self.machines[host].clock.now(self.now).wall;
        self.give(host, Input::RunStarted { execution, at });
        let runs = self.outlive_cluster(host, spec).unwrap_or_else(|| self.duration_of(spec));
        self.after(runs, Event::ProcessEnds { host, execution, serial });
    }

    /// Draws how long a process runs if nothing ends it.
    fn duration_of(&mut self, spec: &LaunchSpec) -> Duration {
        // A lease matters only for a process that could outlive it.
        let is_long = self.process_uses("long-run")
            || (spec.run.lease.is_some() && self.draws.run.chance(300_000));
        let range = if is_long { LONG_RUN } else { self.options.run };
        let sleep = spec.config.get("command").and_then(|it| crate::requests::sleep_of(it));
        let runs = sleep.unwrap_or_else(|| self.draws.run.span(range));
        // Like all faults, an overload ends with the plan.
        if self.now < self.end { runs } else { runs.min(LAST_RUNS) }
    }

    /// A node asks a process to end, which takes a moment.
    pub(super) fn kill_process(&mut self, host: usize, execution: ExecutionId, reason: String) {
        if let Some(process) = self.machines[host].processes.get_mut(&execution) {
            process.killed = Some(reason);
            let serial = process.serial;
            let event = Event::ProcessEnds { host, execution, serial };
            let range = if self.process_uses("slow-kill") { SLOW_KILL } else { KILL };
            let takes = self.draws.run.span(range);
            self.offer_process(Trigger::Signal, host, execution);
            self.after(takes, event);
        }
    }

    /// A restarted node ends the processes that are left of an execution.
    pub(super) fn end_leftover(&mut self, host: usize, execution: ExecutionId) {
        let life = self.machines[host].life;
        let Some(process) = self.machines[host].processes.get_mut(&execution) else {
            return self.give(host, Input::RunFinished { execution, result: lost(LEFT_ALONE) });
        };
        process.killed = Some(LEFT_ALONE.to_owned());
        process.awaited = Some(life);
        let serial = process.serial;
        self.after(LEFTOVER_ENDS, Event::ProcessEnds { host, execution, serial });
    }

    /// A restarted node takes over the process of an execution, or its result.
    pub(super) fn take_over(&mut self, host: usize, execution: ExecutionId) {
        let machine = &mut self.machines[host];
        machine.starts.add(execution);
        if let Some(process) = machine.processes.get_mut(&execution) {
            process.life = machine.life;
            return self.report_survivor(host, execution);
        }
        let result = machine.kept.get(&execution).cloned().unwrap_or_else(|| lost(LEFT_ALONE));
        self.give(host, Input::RunFinished { execution, result });
    }

    /// A node is asked for the output of a process that it runs.
    pub(super) fn read_output(&mut self, host: usize, reader: Reader, question: Question) {
        let machine = &self.machines[host];
        let is_watched = |process: &&Process| process.life == machine.life;
        let answer = match machine.processes.get(&question.execution).filter(is_watched) {
            None => Answer::Absent,
            Some(_) => {
                let written = OUTPUT.len() as u64;
                let from = match question.from {
                    Position::Byte(from) => from.min(written),
                    Position::End => written,
                };
                let rest = usize::try_from(from).map_or(&[][..], |from| &OUTPUT.as_bytes()[from..]);
                let bytes = Bytes::from_static(rest);
                Answer::Part(Part { from, bytes, written, stage: Stage::Open })
            }
        };
        self.give(host, Input::OutputRead { reader, answer });
    }

    /// All processes of a machine end with it, without a report.
    pub(super) fn end_processes(&mut self, host: usize) {
        let result = lost("its machine has failed");
        let machine = &mut self.machines[host];
        (machine.kept, machine.starts, machine.has_all_starts) = Default::default();
        for execution in std::mem::take(&mut self.machines[host].processes).into_keys() {
            self.see(&Observation::Ended { execution, host, result: &result, is_heard: false });
        }
    }

    pub(super) fn on_process_ends(&mut self, host: usize, execution: ExecutionId, serial: u64) {
        let machine = &self.machines[host];
        let is_it = |process: &&Process| process.serial == serial;
        if machine.processes.get(&execution).filter(is_it).is_none() {
            return;
        }
        if self.survives(host, execution) {
            return;
        }
        let Some(process) = self.machines[host].processes.remove(&execution) else { return };
        self.forget_old_process(host, execution);
        let given_up = process.survival.and_then(|it| it.given_up);
        let fails = self.draws.run.chance(self.options.fails * 10_000);
        let mut result = match process.killed {
            _ if let Some(reason) = &given_up => lost(reason),
            Some(reason) => result(Outcome::Failed, reason, None),
            None if fails => result(Outcome::Failed, "exit status: 3".to_owned(), Some(3)),
            None if process.is_step => RunResult {
                results: self.some_results(execution),
                ..result(Outcome::Succeeded, String::new(), Some(0))
            },
            None => result(Outcome::Succeeded, String::new(), Some(0)),
        };
        // Like all faults, an overload ends with the plan.
        if self.now < self.end {
            result.output += &"x".repeat(self.output_len.saturating_sub(OUTPUT.len()));
        }
        let machine = &self.machines[host];
        let is_heard = machine.host.is_some() && machine.life == process.life;
        let is_awaited = machine.host.is_some() && process.awaited == Some(machine.life);
        self.see(&Observation::Ended { execution, host, result: &result, is_heard });
        self.trace_event(host, || {
            What::Process(format!("{execution} ends, {}", result.outcome.as_str()))
        });
        self.offer_process(Trigger::End, host, execution);
        if self.options.live_restore {
            self.machines[host].kept.insert(execution, result.clone());
        }
        if is_heard || (is_awaited && given_up.is_some()) {
            self.give(host, Input::RunFinished { execution, result });
        } else if is_awaited {
            self.give(host, Input::RunFinished { execution, result: lost(LEFT_ALONE) });
        }
    }
}

fn result(outcome: Outcome, reason: String, exit_code: Option<i32>) -> RunResult {
    let output = OUTPUT.to_owned();
    RunResult {
        outcome,
        reason,
        exit_code,
        output,
        output_truncated: false,
        results: Default::default(),
    }
}
