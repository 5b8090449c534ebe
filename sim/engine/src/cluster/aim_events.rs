//! Finds the events for which aims wait: [`Occurrence`].

use std::sync::Arc;

use cronclave_core::id::{ExecutionId, LogIndex};
use cronclave_core::jobs::execution::{Execution, Outcome};
use cronclave_core::jobs::job::{Concurrency, Job};
use cronclave_core::node::Node;
use cronclave_core::state::State;
use cronclave_core::state::command::Command;

use super::sessions::Packet;
use super::{Event, Sim};
use crate::plan::{JobTrait, Traffic, Trigger};

/// An event, with the machine on which it happens.
#[derive(Debug)]
pub(crate) struct Occurrence {
    pub(super) trigger: Trigger,
    pub(super) host: usize,
    /// The sender of a packet.
    pub(super) sender: Option<usize>,
    /// The execution of a process, which is looked up after the turn that may have applied it.
    process: Option<ExecutionId>,
    pub(super) job: Option<Arc<Job>>,
    pub(super) execution: Option<Arc<Execution>>,
}

impl Occurrence {
    fn new(trigger: Trigger, host: usize) -> Self {
        Self { trigger, host, sender: None, process: None, job: None, execution: None }
    }

    /// Returns the options of its job and its run.
    pub(super) fn options(&self, state: &State) -> Vec<JobTrait> {
        let Some(job) = &self.job else { return Vec::new() };
        let (spec, execution) = (&job.spec, self.execution.as_ref());
        let run = execution.map(|it| state.open_execution(it.run()).unwrap_or(it));
        let request = run.and_then(|it| it.course.request.as_ref());
        let is_limited = |label: &str| state.limits().max_of(label).is_some();
        let has = |option: &JobTrait| match option {
            JobTrait::Lease => {
                spec.rules().lease.is_some()
                    || execution.is_some_and(|it| it.course.lease.is_some())
            }
            JobTrait::Steps => spec.is_workflow(),
            JobTrait::Call => {
                run.is_some_and(|it| it.caller().is_some())
                    || execution.is_some_and(|it| it.link().is_some())
            }
            JobTrait::Retries => spec.retries > 0,
            JobTrait::Concurrency => spec.concurrency != Concurrency::Allow,
            JobTrait::Limit => {
                let mut labels = spec.metadata.iter();
                labels.any(|(key, value)| is_limited(key) || is_limited(&format!("{key}={value}")))
            }
            JobTrait::Parents => !spec.rules().parents.is_empty(),
            JobTrait::Rerun => request.is_some_and(|it| {
                it.backfill.is_some() || it.rerun.is_some() || !it.earlier_rounds.is_empty()
            }),
        };
        JobTrait::ALL.into_iter().filter(has).collect()
    }
}

impl Sim {
    /// Counts an event that is about to be handled. Returns whether a strike has prevented it.
    #[expect(clippy::wildcard_enum_match_arm, reason = "most events are none of these")]
    pub(super) fn is_struck_down(&mut self, event: &Event) -> bool {
        match *event {
            Event::Packet { from, to, .. } if self.machines[to].host.is_some() => {
                let it = Occurrence { sender: Some(from), ..Occurrence::new(Trigger::Packet, to) };
                self.count_for_aim(&it) && self.net.is_cut(from, to)
            }
            Event::Synced { host, life }
            | Event::Archive { host, life }
            | Event::Commit { host, life }
            | Event::Built { host, life, .. }
            | Event::Install { host, life, .. } => {
                self.count_for_aim(&Occurrence::new(Trigger::Disk, host))
                    && self.machines[host].life != life
            }
            _ => false,
        }
    }

    /// Lets an aim strike right after the present event.
    pub(super) fn offer_to_aim(&mut self, trigger: Trigger, host: usize) {
        self.offer(Occurrence::new(trigger, host));
    }

    /// Lets an aim strike right after the present event of a process.
    pub(super) fn offer_process(&mut self, trigger: Trigger, host: usize, id: ExecutionId) {
        self.offer(Occurrence { process: Some(id), ..Occurrence::new(trigger, host) });
    }

    /// Counts an event that was offered.
    pub(super) fn on_reached(&mut self, mut event: Occurrence) {
        if let Some(execution) = event.process.and_then(|id| self.aims.state.live_execution(id)) {
            event.job = self.aims.state.job_of(execution);
            event.execution = Some(Arc::clone(execution));
        }
        self.count_for_aim(&event);
    }

    fn offer(&mut self, it: Occurrence) {
        if self.aims.waits_for(it.trigger) {
            self.at(self.now, Event::Reached(Box::new(it)));
        }
    }

    /// A machine sends a packet, which may tell of an execution.
    pub(super) fn offer_packet(&mut self, host: usize, packet: &Packet) {
        if self.aims.counts(Trigger::Report) && packet.is(Traffic::Job) {
            self.offer_to_aim(Trigger::Report, host);
        }
    }

    /// Offers the entries that the server on `host` has applied before all others, and the changes
    /// of executions that they have caused.
    pub(super) fn offer_applied(&mut self, host: usize) {
        let machine = &self.machines[host];
        if !self.aims.follows_state || machine.is_copy() {
            return;
        }
        let state = machine.host.as_ref().and_then(|it| it.node.as_deref()).and_then(Node::state);
        let Some(after) = state.filter(|it| it.applied() > self.aims.state.applied()) else {
            return;
        };
        let before = std::mem::replace(&mut self.aims.state, after.clone());
        if !Trigger::ALL.into_iter().any(|it| it.is_in_log() && self.aims.waits_for(it)) {
            return;
        }
        let [from, to] = [&before, &after].map(|it| it.applied().map_or(0, |last| last.0 + 1));
        for index in (from..to).map(LogIndex) {
            let command = self.checkers.committed_command(index);
            if let Some(it) = command.and_then(|it| of_command(&it, (&before, &after), host)) {
                self.offer(it);
            }
        }
        let closed = before.open().filter(|it| after.open_execution(it.id).is_none());
        let changed = after.open().flat_map(|it| {
            let triggers = changes(before.open_execution(it.id).map(|it| &**it), it);
            triggers.map(move |trigger| (trigger, it))
        });
        for (trigger, it) in closed.map(|it| (Trigger::Closed, it)).chain(changed) {
            let (job, execution) = (after.job_of(it), Some(Arc::clone(it)));
            self.offer(Occurrence { job, execution, ..Occurrence::new(trigger, host) });
        }
    }
}

/// Returns the events that lie between two records of an open execution.
fn changes(before: Option<&Execution>, after: &Execution) -> impl Iterator<Item = Trigger> + use<> {
    let phase_of = |it: &Execution| match it.outcome {
        Outcome::Waiting => Some(Trigger::Waiting),
        Outcome::Claimed if it.course.awaits_slots => Some(Trigger::Waiting),
        Outcome::Claimed => Some(Trigger::Ordered),
        Outcome::Running => Some(Trigger::Running),
        Outcome::Succeeded | Outcome::Failed | Outcome::Lost => None,
        Outcome::Skipped | Outcome::Missed | Outcome::Cancelled => None,
    };
    let phase = phase_of(after).filter(|it| before.and_then(phase_of) != Some(*it));
    let is_cancelled = |it: &Execution| it.course.cancelled.is_some();
    let cancel = is_cancelled(after) && !before.is_some_and(is_cancelled);
    let retry = before.is_none() && after.is_retry();
    [phase, cancel.then_some(Trigger::Cancelled), retry.then_some(Trigger::Retry)]
        .into_iter()
        .flatten()
}

/// Returns the event that a committed command is.
#[expect(clippy::wildcard_enum_match_arm, reason = "the others show in phases, or touch no run")]
fn of_command(
    command: &Command,
    (before, after): (&State, &State),
    host: usize,
) -> Option<Occurrence> {
    let (trigger, name) = match command {
        Command::Finished { execution, result } if result.outcome == Outcome::Lost => {
            let execution = before.open_execution(*execution).cloned();
            let job = execution.as_ref().and_then(|it| before.job_of(it));
            return Some(Occurrence { job, execution, ..Occurrence::new(Trigger::Lost, host) });
        }
        Command::PutJob { spec, .. } => (Trigger::CommitSave, Some(&spec.name)),
        Command::ToggleJob { name, .. } => (Trigger::CommitSave, Some(name)),
        Command::DeleteJob { name } | Command::DeleteTree { name } => {
            (Trigger::CommitDelete, Some(name))
        }
        Command::Claim(claims) => (Trigger::CommitClaim, claims.first().map(|it| &it.job)),
        Command::Rule(_) => (Trigger::CommitRule, None),
        Command::Run(_) => (Trigger::CommitRun, None),
        Command::Node(..) => (Trigger::CommitNode, None),
        Command::Batch(_) | Command::Transaction(_) => (Trigger::CommitChange, None),
        Command::Admit { .. } => (Trigger::CommitAdmit, None),
        _ => return None,
    };
    let job = name.and_then(|name| after.job(name).or_else(|| before.job(name))).cloned();
    Some(Occurrence { job, ..Occurrence::new(trigger, host) })
}
