//! The agent's part of dispatch: a journal of the executions that it has started, and an outbox
//! with their results.
//!
//! An order is written to the journal, and the journal synced and sealed, before the process
//! starts. An execution that is in the journal is never started again. A result is synced before it
//! is reported, and reported again and again until the leader confirms that the cluster has
//! committed it. Every node has an [`Agent`], including servers, because a job without tags runs on
//! all nodes.
//!
//! The journal is *sealed* when a mark on the disk says that it was synced, so that later damage is
//! not mistaken for an unfinished write. The *driver* is the code that calls the agent and carries
//! out its effects. A *supervisor* is a separate process that runs executions, so that they can
//! outlive the agent.
//!
//! A node has `max-runs` *slots*, and an execution takes one unless its job sets a number. An
//! execution is *claimed* once a Raft entry has created it, and `claim` in its id is the index of
//! that entry. A [*lease*](super::lease) is a permission to run that expires unless a leader renews
//! it. A *withdrawal* is a leader's request to end an execution only if it has not started.
//!
//! `@2` in the name of a stored field is the version of the data format. Items with
//! `#[doc(hidden)]` are for this project's crates only. `is_planted` injects a bug and
//! `is_provoked` forces a rare case, both for tests: in a normal build they are always false.
//!
//! **Invariants**
//! - An execution is started at most once in the life of a data directory.
//! - A result that was synced is reported until it is acknowledged, even if the leader changes.
//! - An execution that ran when the node died has ended only when none of its processes is left,
//!   because these may have outlived the node. A driver that can take them over reports their real
//!   result, and keeps it until it is synced here.
//! - The executions that run take no more slots than `max-runs`. The cluster counts slots too, but
//!   not those of executions that it has given up as lost while they still run.
//! - An execution with a lease is accepted and launched only while that lease is valid.
//! - An order with a lower term than the highest one seen is refused, because its leader was
//!   replaced.
//!
//! **Left out on purpose**
//! - Moving a claimed execution to another node. An agent that is stopping leaves the order
//!   unanswered, and gets it again when it is back.

mod leases;
mod old_runs;
mod survivors;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use self::leases::Leases;
use self::survivors::Surviving;
use super::launch::LaunchSpec;
use super::lease::LeaseRequest;
use super::message::{Order, Progress, Report};
use super::outbox::Outbox;
use super::start_record::StartRecord;
use crate::id::{ExecutionId, JobName, Term};
use crate::model::execution::{Outcome, RunResult};
use crate::planted::stress::{Rare, is_provoked};
use crate::planted::{Fault, is_planted};
use crate::state::admission::Reason;
use crate::time::{Mono, Wall};

/// Maximum number of acknowledged ids that an agent remembers, to refuse orders for them. Once a
/// later leader has sent an order, the check of the term refuses them, too. This list covers an
/// order that was on its way meanwhile.
const FORGOTTEN_MAX: usize = 4_096;

/// Maximum number of executions in the journal. The leader repeats further orders until there is
/// room.
pub const JOURNAL_LEN_MAX: usize = 16_384;

/// Interval at which starts are reported again, and results that seem lost.
pub const REPORT_EVERY: Duration = Duration::from_secs(5);

/// An order that has waited for the disk this many times [`REPORT_EVERY`] is dropped: the cluster
/// may have given it up and run something else. If not, the leader repeats it.
const SYNC_ROUNDS_MAX: u32 = 6;

/// A durable record of the agent, replayed at the start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Fact {
    /// This execution is about to start.
    Starting {
        /// The term of the leader that ordered it.
        term: Term,
        /// The execution.
        execution: ExecutionId,
        /// The time by the node's clock.
        at: Wall,
        /// The slots that it takes, if its job sets a number.
        #[serde(default, rename = "slots@2")]
        slots: Option<u32>,
        /// The length of its lease, if it has one.
        #[doc(hidden)]
        #[serde(default, rename = "lease@2")]
        lease: Option<Duration>,
        /// Its job. Versions before 0.8.0 do not record it.
        #[doc(hidden)]
        #[serde(default, rename = "job@2")]
        job: Option<JobName>,
    },
    /// This execution has ended.
    Ended {
        /// The execution.
        execution: ExecutionId,
        /// Its result.
        result: RunResult,
    },
    /// The cluster has committed the end of this execution.
    Acknowledged(ExecutionId),
}

/// An action that the agent requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Make this fact durable. For [`Fact::Starting`] and [`Fact::Ended`], call
    /// [`Agent::on_persisted`] with it afterwards.
    Persist(Fact),
    /// Start the process of an execution.
    Launch(LaunchSpec),
    /// End the process of an execution.
    Kill {
        /// The execution.
        execution: ExecutionId,
        /// The reason, for the execution history.
        reason: String,
    },
    /// End the processes that an earlier start of the node left running for this execution, if
    /// there are any. Call [`Agent::on_finished`] when none of them runs any more.
    EndLeftover(ExecutionId),
    /// Send a report to the leader.
    Report(Report),
    /// An order was refused.
    Refused {
        /// The execution.
        execution: ExecutionId,
        /// The reason.
        reason: &'static str,
    },
    /// Supervise an execution that an earlier start of the node has launched. Call
    /// [`Agent::on_finished`] with its result, which may be there already.
    TakeOver(ExecutionId),
    /// The result of this execution is durable, so nothing has to keep it for a later start.
    Release(ExecutionId),
    /// A leader has granted this request for the lease of an execution that was launched.
    #[doc(hidden)]
    Renew(ExecutionId, LeaseRequest),
    /// Stop waiting for what has survived the end of an execution, and call
    /// [`Agent::on_finished`] with the outcome lost and this reason.
    #[doc(hidden)]
    GiveUp(ExecutionId, String),
}

/// The agent's journal and outbox. See the [module](self).
#[derive(Clone, Debug, Default)]
pub struct Agent {
    journal: BTreeMap<ExecutionId, Entry>,
    /// The executions in the journal that [only a replaced cluster knows](old_runs).
    old: BTreeSet<ExecutionId>,
    outbox: Outbox,
    forgotten: VecDeque<ExecutionId>,
    /// Upper bound of the ids in `forgotten`. It spares most new orders a search of that list.
    forgotten_max: ExecutionId,
    term_max: Term,
    /// Whether the node stops without starting even the executions that it has accepted.
    stopping: bool,
    /// Whether the node stops after the executions that it has accepted.
    is_draining: bool,
    /// Whether orders are refused because the disk is full.
    held: bool,
    /// Whether the node stops and leaves its executions to its next start.
    is_detached: bool,
    /// Whether the driver keeps executions and their results for the next start.
    takes_over: bool,
    max_runs: Option<u32>,
    /// Executions that were cancelled while their journal entry is being synced, with the result.
    /// They do not start.
    cancelled: BTreeMap<ExecutionId, RunResult>,
    /// For journal entries that are being synced, how many times [`REPORT_EVERY`] has passed.
    syncing: BTreeMap<ExecutionId, u32>,
    /// When everything is reported again.
    report_at: Mono,
    leases: Leases,
    /// The running executions that the driver has failed to end.
    survivors: BTreeMap<ExecutionId, Surviving>,
    effects: VecDeque<Effect>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Entry {
    at: Wall,
    slots: Option<u32>,
    job: Option<JobName>,
    stage: Stage,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Stage {
    /// Its `Starting` fact is being synced.
    Starting(LaunchSpec),
    /// Its process runs.
    Running,
    /// Its `Ended` fact is being synced.
    Ending(RunResult),
    /// Its result is durable and not acknowledged yet.
    Ended(RunResult),
}

/// The journal, as a checkpoint of the log contains it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checkpoint {
    term_max: Term,
    entries: Vec<(ExecutionId, Wall, Option<RunResult>)>,
    forgotten: Vec<ExecutionId>,
    /// The slots of the entries that have a number.
    #[serde(default, rename = "slots@2")]
    slots: BTreeMap<ExecutionId, u32>,
    /// The lengths of the leases of those that have one.
    #[serde(default, rename = "leases@2")]
    leases: BTreeMap<ExecutionId, Duration>,
    #[serde(default, rename = "jobs@2")]
    jobs: BTreeMap<ExecutionId, JobName>,
    #[serde(default, rename = "old@2")]
    old: BTreeSet<ExecutionId>,
}

impl Agent {
    /// Restores the agent from its data directory. An execution that was started and has no result
    /// counts as running until its processes are known to be gone: they died with the node, or
    /// outlived it.
    pub fn recover(checkpoint: Checkpoint, facts: impl IntoIterator<Item = Fact>) -> Self {
        let mut agent = Self { term_max: checkpoint.term_max, ..Self::default() };
        agent.forgotten_max = checkpoint.forgotten.iter().copied().max().unwrap_or_default();
        (agent.forgotten, agent.old) = (checkpoint.forgotten.into(), checkpoint.old);
        for (execution, at, result) in checkpoint.entries {
            if let Some(result) = &result {
                agent.outbox.hold(execution, result);
                agent.outbox.ready(execution);
            }
            let stage = result.map_or(Stage::Running, Stage::Ended);
            let slots = checkpoint.slots.get(&execution).copied();
            let job = checkpoint.jobs.get(&execution).cloned();
            agent.journal.insert(execution, Entry { at, slots, job, stage });
            agent.leases.add(execution, checkpoint.leases.get(&execution).copied());
        }
        for fact in facts {
            agent.replay(fact);
        }
        let left: Vec<ExecutionId> = agent.running().collect();
        agent.effects.extend(left.into_iter().map(Effect::EndLeftover));
        agent
    }

    /// Sets the slots of the node, and whether its driver takes over what an earlier start has
    /// launched. To be called right after [`Agent::recover`].
    #[doc(hidden)]
    pub fn set_policy(&mut self, max_runs: Option<u32>, takes_over: bool) {
        (self.max_runs, self.takes_over) = (max_runs, takes_over);
        for effect in self.effects.iter_mut().filter(|_| takes_over) {
            if let Effect::EndLeftover(execution) = *effect {
                *effect = Effect::TakeOver(execution);
            }
        }
    }

    /// Forgets the executions that an earlier start of the node has accepted, but has not passed on
    /// to a supervisor. The leader orders them again. To be called right after [`Agent::recover`].
    #[doc(hidden)]
    pub fn drop_unstarted(&mut self, starts: &StartRecord) {
        for execution in Vec::from_iter(self.running().filter(|id| starts.lacks(*id))) {
            self.remove(execution);
        }
        self.effects.retain(|effect| {
            !matches!(effect, Effect::EndLeftover(id) | Effect::TakeOver(id) if starts.lacks(*id))
        });
    }

    fn remove(&mut self, execution: ExecutionId) {
        self.journal.remove(&execution);
        self.old.remove(&execution);
        self.leases.remove(execution);
    }

    /// Returns whether an execution with this many slots can start beside those that run.
    fn has_room(&self, slots: Option<u32>) -> bool {
        let Some(max) = self.max_runs else { return true };
        let runs = |entry: &&Entry| matches!(entry.stage, Stage::Starting(_) | Stage::Running);
        let all = self.journal.values().filter(runs).map(|entry| entry.slots).chain([slots]);
        all.map(|slots| u64::from(slots.unwrap_or(1))).sum::<u64>() <= max.into()
    }

    fn replay(&mut self, fact: Fact) {
        match fact {
            Fact::Starting { term, execution, at, slots, lease, job } => {
                self.term_max = self.term_max.max(term);
                self.leases.add(execution, lease);
                self.journal.insert(execution, Entry { at, slots, job, stage: Stage::Running });
            }
            Fact::Ended { execution, result } => {
                if let Some(entry) = self.journal.get_mut(&execution) {
                    self.outbox.hold(execution, &result);
                    self.outbox.ready(execution);
                    entry.stage = Stage::Ended(result);
                }
            }
            // The new cluster may still order an execution with this id.
            Fact::Acknowledged(execution) if self.old.contains(&execution) => {
                self.remove(execution)
            }
            Fact::Acknowledged(execution) => self.forget(execution),
        }
    }

    /// Returns everything that the agent has to remember, for a checkpoint of the log.
    pub fn checkpoint(&self) -> Checkpoint {
        let entry = |(&execution, entry): (&ExecutionId, &Entry)| {
            let result = match &entry.stage {
                Stage::Starting(_) | Stage::Running => None,
                Stage::Ending(result) | Stage::Ended(result) => Some(result.clone()),
            };
            (execution, entry.at, result)
        };
        Checkpoint {
            term_max: self.term_max,
            entries: self.journal.iter().map(entry).collect(),
            forgotten: self.forgotten.iter().copied().collect(),
            slots: self.journal.iter().filter_map(|(id, it)| Some((*id, it.slots?))).collect(),
            leases: self.leases.lengths().collect(),
            jobs: self.journal.iter().filter_map(|(id, it)| Some((*id, it.job.clone()?))).collect(),
            old: self.old.clone(),
        }
    }

    /// Handles a leader's order to run an execution.
    pub fn on_order(&mut self, now: Wall, order: Order) {
        let execution = order.spec.execution;
        // Leaders repeat an order until they hear of its start. It must never start twice.
        if let Some(entry) = self.own_entry(execution) {
            let report = report_of(execution, entry);
            self.effects.extend(report.map(Effect::Report));
            return;
        }
        // `max-runs` may have been lowered since the leader chose this node. Such an order would
        // never fit, so it is accepted and fails, instead of being refused again and again.
        let too_small = self.max_runs.filter(|max| *max < order.slots.unwrap_or(1));
        // A refusal is not reported: the execution stays open, and the leader repeats its order.
        let refusal = if order.term < self.term_max {
            Some("it comes from an earlier leader")
        } else if execution <= self.forgotten_max && self.forgotten.contains(&execution) {
            Some("it ended and was acknowledged")
        } else if self.old.contains(&execution) {
            Some("a run of the old cluster has its id")
        } else if self.stopping || self.is_draining || self.is_detached {
            Some("the node is stopping")
        } else if self.held {
            Some("the disk is full")
        } else if self.journal.len() >= JOURNAL_LEN_MAX {
            Some("the journal is full")
        } else if too_small.is_none() && !self.has_room(order.slots) {
            Some("the slots are in use")
        } else if self.outbox.is_full() {
            Some("too many results wait for an acknowledgement")
        } else {
            None
        };
        if let Some(reason) = refusal {
            self.effects.push_back(Effect::Refused { execution, reason });
            return;
        }
        self.term_max = order.term;
        let lease = order.spec.run.lease;
        if let Some(max) = too_small {
            self.cancelled.insert(execution, failed(Reason::NodeShrunk(max).to_string()));
        } else if lease.is_some() && !self.leases.are_enforced() {
            self.cancelled.insert(execution, failed("its node cannot enforce a lease".to_owned()));
        } else if self.leases.forbid_start(&order.spec) {
            return self.ask_for_lease(execution);
        }
        self.accept(now, order);
    }

    /// Writes an order to the journal.
    fn accept(&mut self, now: Wall, order: Order) {
        let (execution, slots) = (order.spec.execution, order.slots);
        assert!(!self.journal.contains_key(&execution), "an execution starts at most once");
        assert_eq!(order.term, self.term_max, "orders of earlier terms are refused from now on");
        debug_assert!(!self.held && self.journal.len() < JOURNAL_LEN_MAX, "the journal has room");
        assert!(
            self.cancelled.contains_key(&execution) || !self.leases.forbid_start(&order.spec),
            "an order without a valid lease is accepted only to fail it"
        );
        let lease = order.spec.run.lease.map(|it| it.length());
        self.leases.add(execution, lease);
        let (term, job) = (order.term, Some(order.spec.job.clone()));
        let fact = Fact::Starting { term, execution, at: now, slots, lease, job: job.clone() };
        let stage = match is_planted(Fault::LaunchBeforeJournal) {
            true => {
                self.effects.push_back(Effect::Launch(order.spec));
                Stage::Running
            }
            false => Stage::Starting(order.spec),
        };
        // The process starts only when this fact is durable, in `on_journaled`. Otherwise a crash
        // could hide the start, and a repeated order would start it again.
        self.journal.insert(execution, Entry { at: now, slots, job, stage });
        self.effects.push_back(Effect::Persist(fact));
        if is_provoked(Rare::RepeatedReports) {
            self.report_all();
        }
    }

    /// Handles a leader's order to end an execution. An execution that was never ordered here has
    /// not started and never will: later leaders know that it was cancelled, and orders of earlier
    /// leaders are refused.
    pub fn on_cancel(&mut self, term: Term, execution: ExecutionId, reason: String) {
        if term < self.term_max {
            return;
        }
        self.term_max = term;
        match self.own_entry(execution) {
            Some(Entry { stage: Stage::Starting(_), .. }) => {
                // No process exists yet that could be killed. `on_journaled` ends it instead.
                self.cancelled.insert(execution, failed(reason));
            }
            Some(Entry { stage: Stage::Running, .. }) => {
                self.effects.push_back(Effect::Kill { execution, reason });
            }
            Some(entry) => self.effects.extend(report_of(execution, entry).map(Effect::Report)),
            None => {
                let report = Report { execution, progress: Progress::Finished(failed(reason)) };
                self.effects.push_back(Effect::Report(report));
            }
        }
    }

    /// Answers a leader's question about an execution. A result is reported by the outbox.
    #[doc(hidden)]
    pub fn on_inquiry(&mut self, term: Term, execution: ExecutionId) {
        // The leader acts on the answer, so a delayed order of an earlier leader must not start the
        // execution afterwards.
        self.term_max = self.term_max.max(term);
        let progress = match self.own_entry(execution) {
            None => Progress::Unstarted,
            Some(Entry { stage: Stage::Running, at, .. }) => Progress::Started(*at),
            Some(_) => return,
        };
        self.effects.push_back(Effect::Report(Report { execution, progress }));
    }

    /// Ends an execution with `result`, unless it has started. The journal gets it like any other,
    /// so that no order can start it afterwards.
    #[doc(hidden)]
    pub fn on_withdrawal(
        &mut self,
        now: Wall,
        term: Term,
        execution: ExecutionId,
        result: RunResult,
    ) {
        if term < self.term_max {
            return;
        }
        self.term_max = term;
        match self.journal.get(&execution) {
            Some(Entry { stage: Stage::Starting(_), .. }) => {
                self.cancelled.insert(execution, result);
            }
            Some(_) => self.on_inquiry(term, execution),
            // The journal cannot take it now, or it has already ended. The leader repeats the
            // withdrawal if it is still needed.
            None if self.held
                || self.journal.len() >= JOURNAL_LEN_MAX
                || self.forgotten.contains(&execution) => {}
            None => {
                let (at, slots, stage) = (now, None, Stage::Running);
                self.journal.insert(execution, Entry { at, slots, job: None, stage });
                let fact = Fact::Starting { term, execution, at, slots, lease: None, job: None };
                self.effects.push_back(Effect::Persist(fact));
                self.on_finished(execution, result);
            }
        }
    }

    /// Continues after a fact of [`Effect::Persist`] has become durable.
    pub fn on_persisted(&mut self, fact: Fact) {
        match fact {
            Fact::Starting { execution, .. } => self.on_journaled(execution),
            Fact::Ended { execution, .. } => {
                // Only now may the result be reported, and the driver drop its own copy. Earlier, a
                // crash could have lost it.
                let Some(entry) = self.journal.get_mut(&execution) else { return };
                if let Stage::Ending(result) = &entry.stage {
                    entry.stage = Stage::Ended(result.clone());
                    self.outbox.ready(execution);
                    self.effects.extend(self.takes_over.then_some(Effect::Release(execution)));
                    self.report_results();
                }
            }
            Fact::Acknowledged(_) => {}
        }
    }

    /// Records that the process of this execution started at `at`. If the driver does not report
    /// that, the execution is reported as started when it was ordered, with the next
    /// [`Agent::report_all`].
    pub fn on_started(&mut self, at: Wall, execution: ExecutionId) {
        let Some(entry) = self.journal.get_mut(&execution) else { return };
        if entry.stage == Stage::Running && !self.old.contains(&execution) {
            entry.at = at;
            self.effects.extend(report_of(execution, entry).map(Effect::Report));
        }
    }

    fn on_journaled(&mut self, execution: ExecutionId) {
        let stopping = self.stopping;
        let cancelled = self.cancelled.remove(&execution);
        let is_outdated = self.syncing.remove(&execution) >= Some(SYNC_ROUNDS_MAX);
        let Some(entry) = self.journal.get_mut(&execution) else { return };
        let stage = std::mem::replace(&mut entry.stage, Stage::Running);
        match (stage, cancelled) {
            (Stage::Starting(_), Some(result)) => self.on_finished(execution, result),
            // During a long sync the cluster may have given the execution up. It is removed without
            // a result, so that it can still start if the leader repeats the order.
            (Stage::Starting(spec), None) if is_outdated || self.leases.forbid_start(&spec) => {
                self.remove(execution);
                self.effects
                    .push_back(Effect::Refused { execution, reason: "the disk took too long" });
                // The leader would repeat the order only after some seconds.
                if spec.run.lease.is_some() && !stopping && !self.is_draining {
                    self.ask_for_lease(execution);
                }
            }
            (Stage::Starting(spec), None) if !stopping => {
                self.effects.push_back(Effect::Launch(spec));
            }
            (Stage::Starting(_), None) => {
                let reason = "its node was stopped before it started";
                self.on_finished(execution, failed(reason.to_owned()));
            }
            // A withdrawal writes both facts at once, so the entry can be past this stage already.
            (running @ (Stage::Running | Stage::Ending(_) | Stage::Ended(_)), _) => {
                entry.stage = running
            }
        }
    }

    /// Records the result of a process that has ended or could not be started.
    pub fn on_finished(&mut self, execution: ExecutionId, result: RunResult) {
        if self.old.contains(&execution) {
            return self.end_old_run(execution);
        }
        let Some(entry) = self.journal.get_mut(&execution) else { return };
        // Only the first result counts, because it may be on its way to the leader already.
        if entry.stage == Stage::Running {
            self.survivors.remove(&execution);
            // `fit` shortens the output if the outbox lacks room. `hold` only reserves that room.
            let result = self.outbox.fit(result);
            self.outbox.hold(execution, &result);
            // It is reported once it is durable, so that a crash cannot change a reported result.
            entry.stage = Stage::Ending(result.clone());
            self.effects.push_back(Effect::Persist(Fact::Ended { execution, result }));
        }
    }

    /// Handles the leader's confirmation that the end of this execution is committed.
    pub fn on_ack(&mut self, execution: ExecutionId) {
        // Any other entry has to stay: its process may still run, or its result is not durable.
        if matches!(self.journal.get(&execution), Some(Entry { stage: Stage::Ended(_), .. })) {
            self.forget(execution);
            self.effects.push_back(Effect::Persist(Fact::Acknowledged(execution)));
            self.report_results();
        }
    }

    fn forget(&mut self, execution: ExecutionId) {
        self.remove(execution);
        self.outbox.forget(execution);
        // A copy of the order may still be on its way, and the journal no longer stops it.
        self.forgotten.push_back(execution);
        self.forgotten_max = self.forgotten_max.max(execution);
        if self.forgotten.len() > FORGOTTEN_MAX {
            self.forgotten.pop_front();
        }
    }

    /// Starts to count the time until everything is reported again.
    pub fn start(&mut self, now: Mono) {
        self.report_at = now + REPORT_EVERY;
    }

    /// Reports the starts again, and the results that seem lost, if it is time to.
    pub fn on_timeout(&mut self, now: Mono) {
        self.renew_due(now);
        if now >= self.report_at {
            self.start(now);
            self.report_starts();
            self.repeat_survivors();
            // The probe is one repeated result. Its acknowledgement shows that earlier ones were
            // lost.
            let probe = self.outbox.on_timeout();
            let probe = probe.and_then(|id| report_of(id, self.journal.get(&id)?));
            self.effects.extend(probe.map(Effect::Report));
            self.report_results();
            let waiting =
                self.journal.iter().filter(|(_, it)| matches!(it.stage, Stage::Starting(_)));
            waiting.for_each(|(id, _)| *self.syncing.entry(*id).or_default() += 1);
        }
    }

    /// Returns when [`Agent::on_timeout`] has to be called, if anything is left to report.
    pub fn poll_timeout(&self) -> Option<Mono> {
        let report_at = self.has_unreported().then_some(self.report_at);
        report_at.into_iter().chain(self.leases.poll_timeout()).min()
    }

    /// Reports all executions in the journal, because a leader may have missed them. If the
    /// results are long, the later ones follow when the first are acknowledged.
    pub fn report_all(&mut self) {
        self.report_starts();
        self.renew_all();
        self.report_survivors();
        self.outbox.report_again();
        self.report_results();
    }

    fn report_starts(&mut self) {
        let running = self.journal.iter().filter(|(_, entry)| entry.stage == Stage::Running);
        // Executions with a lease report their start with each request for a renewal.
        let running = running.filter(|(id, _)| !self.leases.has(**id) && !self.old.contains(id));
        let reports = running.filter_map(|(&id, entry)| report_of(id, entry));
        self.effects.extend(reports.map(Effect::Report));
    }

    fn report_results(&mut self) {
        while let Some(execution) = self.outbox.report() {
            let entry = self.journal.get(&execution);
            let report = entry.and_then(|entry| report_of(execution, entry));
            self.effects.extend(report.map(Effect::Report));
        }
    }

    /// Returns the total length in bytes of the results that no leader has acknowledged.
    pub fn results_len(&self) -> u64 {
        self.outbox.len()
    }

    /// Refuses orders from now on. What was accepted is still launched.
    #[doc(hidden)]
    pub fn refuse_orders(&mut self) {
        self.is_draining = true;
    }

    /// Refuses orders from now on, and starts nothing that has not started yet.
    pub fn stop(&mut self) {
        self.stopping = true;
    }

    /// Refuses orders from now on, and leaves what runs to the next start of the node. What was
    /// accepted is still launched. Nothing changes if the driver could not take it over then.
    #[doc(hidden)]
    pub fn detach(&mut self) {
        self.is_detached = self.takes_over;
    }

    /// Returns whether the node leaves what runs to its next start.
    #[doc(hidden)]
    pub fn is_detached(&self) -> bool {
        self.is_detached
    }

    /// Refuses orders until [`Agent::go_on`], because they could not be written to the journal. The
    /// leader repeats them.
    pub fn hold(&mut self) {
        self.held = true;
    }

    /// Accepts orders again.
    pub fn go_on(&mut self) {
        self.held = false;
    }

    /// Returns the executions that run.
    pub fn running(&self) -> impl Iterator<Item = ExecutionId> + '_ {
        let runs = |entry: &Entry| matches!(entry.stage, Stage::Running);
        self.journal.iter().filter(move |(_, entry)| runs(entry)).map(|(&execution, _)| execution)
    }

    /// Returns whether everything that was started has a durable result, or is left to the next
    /// start of the node.
    pub fn is_settled(&self) -> bool {
        self.journal.values().all(|entry| self.has_settled(entry))
    }

    fn has_settled(&self, entry: &Entry) -> bool {
        match entry.stage {
            Stage::Starting(_) | Stage::Ending(_) => false,
            Stage::Running => self.is_detached,
            Stage::Ended(_) => true,
        }
    }

    /// Returns the term before which all orders are refused.
    #[doc(hidden)]
    pub fn order_term(&self) -> Term {
        self.term_max
    }

    /// Returns whether the journal contains executions that are not acknowledged.
    pub fn has_unreported(&self) -> bool {
        !self.journal.is_empty()
    }

    /// Returns the next action. Call it until it returns `None`.
    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }
}

fn report_of(execution: ExecutionId, entry: &Entry) -> Option<Report> {
    let progress = match &entry.stage {
        Stage::Starting(_) | Stage::Ending(_) => return None,
        Stage::Running => Progress::Started(entry.at),
        Stage::Ended(result) => Progress::Finished(result.clone()),
    };
    Some(Report { execution, progress })
}

fn failed(reason: String) -> RunResult {
    RunResult::new(Outcome::Failed, reason)
}

/// The reason of an execution that was ended because its node could wait no longer for its stop.
pub const NODE_STOPPED: &str = "its node was stopped";

/// The reason of an execution that was lost because its agent stopped.
pub const LEFT_ALONE: &str = "its node stopped while it ran";

/// Returns the result of an execution whose end is unknown.
pub fn lost(reason: &str) -> RunResult {
    RunResult {
        outcome: Outcome::Lost,
        reason: reason.to_owned(),
        exit_code: None,
        output: String::new(),
        output_truncated: false,
        results: Default::default(),
    }
}

#[cfg(test)]
mod tests;
