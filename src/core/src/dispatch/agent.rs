//! The agent's part of dispatch: a journal of the executions that it has started, and an outbox
//! with their results.
//!
//! An order is written to the journal, and the journal synced and sealed, before the process
//! starts. An execution that is in the journal is never started again. A result is synced before it
//! is reported, and reported again and again until the leader confirms that the cluster has
//! committed it. Every node has an [`Agent`], including servers, because a job without tags runs on
//! all nodes.
//!
//! **Invariants**
//! - An execution is started at most once in the life of a data directory.
//! - A result that was synced is reported until it is acknowledged, even if the leader changes.
//! - An execution that ran when the node died has ended only when none of its processes is left,
//!   because these may have outlived the node.
//! - An order with a lower term than the highest one seen is refused, because its leader was
//!   replaced.
//!
//! **Left out on purpose**
//! - Moving a claimed execution to another node. An agent that is stopping leaves the order
//!   unanswered, and gets it again when it is back.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::launch::LaunchSpec;
use super::message::{Order, Progress, Report};
use super::outbox::Outbox;
use crate::id::{ExecutionId, Term};
use crate::jobs::execution::{Outcome, RunResult};
use crate::planted::stress::{Rare, is_provoked};
use crate::planted::{Fault, is_planted};
use crate::time::{Mono, Wall};

/// Maximum number of acknowledged ids that an agent remembers, to refuse orders for them. Once a
/// later leader has sent an order, the check of the term refuses them, too. This list covers an
/// order that was on its way meanwhile.
const FORGOTTEN_MAX: usize = 4_096;

/// Maximum number of executions in the journal. The leader repeats further orders until there is
/// room.
pub const JOURNAL_LEN_MAX: usize = 16_384;

/// Interval at which results are reported again until they are acknowledged.
pub const REPORT_EVERY: Duration = Duration::from_secs(5);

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
}

/// The agent's journal and outbox. See the [module](self).
#[derive(Clone, Debug, Default)]
pub struct Agent {
    journal: BTreeMap<ExecutionId, Entry>,
    outbox: Outbox,
    forgotten: VecDeque<ExecutionId>,
    term_max: Term,
    stopping: bool,
    held: bool,
    /// Executions that were cancelled while their journal entry is being synced, with the reason.
    /// They do not start.
    cancelled: BTreeMap<ExecutionId, String>,
    /// When everything is reported again.
    report_at: Mono,
    effects: VecDeque<Effect>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Entry {
    at: Wall,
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
}

impl Agent {
    /// Restores the agent from its data directory. An execution that was started and has no result
    /// counts as running until its processes are known to be gone: they died with the node, or
    /// outlived it.
    pub fn recover(checkpoint: Checkpoint, facts: impl IntoIterator<Item = Fact>) -> Self {
        let mut agent = Self { term_max: checkpoint.term_max, ..Self::default() };
        agent.forgotten = checkpoint.forgotten.into();
        for (execution, at, result) in checkpoint.entries {
            if let Some(result) = &result {
                agent.outbox.hold(execution, result);
                agent.outbox.ready(execution);
            }
            let stage = result.map_or(Stage::Running, Stage::Ended);
            agent.journal.insert(execution, Entry { at, stage });
        }
        for fact in facts {
            agent.replay(fact);
        }
        let left: Vec<ExecutionId> = agent.running().collect();
        if is_planted(Fault::LeftBehindCountsAsOver) {
            for execution in left {
                agent.on_finished(execution, lost(LEFT_ALONE));
            }
        } else if !is_planted(Fault::UnwatchedEndForgotten) {
            agent.effects.extend(left.into_iter().map(Effect::EndLeftover));
        }
        agent
    }

    fn replay(&mut self, fact: Fact) {
        match fact {
            Fact::Starting { term, execution, at } => {
                self.term_max = self.term_max.max(term);
                self.journal.insert(execution, Entry { at, stage: Stage::Running });
            }
            Fact::Ended { execution, result } => {
                if let Some(entry) = self.journal.get_mut(&execution) {
                    self.outbox.hold(execution, &result);
                    self.outbox.ready(execution);
                    entry.stage = Stage::Ended(result);
                }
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
        }
    }

    /// Handles a leader's order to run an execution.
    pub fn on_order(&mut self, now: Wall, order: Order) {
        let execution = order.spec.execution;
        if let Some(entry) = self.journal.get(&execution) {
            let report = report_of(execution, entry);
            self.effects.extend(report.map(Effect::Report));
            return;
        }
        let refusal = if order.term < self.term_max && !is_planted(Fault::DeposedLeaderObeyed) {
            Some("it comes from an earlier leader")
        } else if self.forgotten.contains(&execution) {
            Some("it ended and was acknowledged")
        } else if self.stopping {
            Some("the node is stopping")
        } else if self.held {
            Some("the disk is full")
        } else if self.journal.len() >= JOURNAL_LEN_MAX {
            Some("the journal is full")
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
        let fact = Fact::Starting { term: order.term, execution, at: now };
        let stage = match is_planted(Fault::LaunchBeforeJournal) {
            true => {
                self.effects.push_back(Effect::Launch(order.spec));
                Stage::Running
            }
            false => Stage::Starting(order.spec),
        };
        self.journal.insert(execution, Entry { at: now, stage });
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
        match self.journal.get(&execution) {
            Some(Entry { stage: Stage::Starting(_), .. }) => {
                self.cancelled.insert(execution, reason);
            }
            Some(Entry { stage: Stage::Running, .. }) => {
                self.effects.push_back(Effect::Kill { execution, reason });
            }
            Some(entry) => self.effects.extend(report_of(execution, entry).map(Effect::Report)),
            None => {
                let result = RunResult { outcome: Outcome::Failed, ..lost(&reason) };
                let report = Report { execution, progress: Progress::Finished(result) };
                self.effects.push_back(Effect::Report(report));
            }
        }
    }

    /// Continues after a fact of [`Effect::Persist`] has become durable.
    pub fn on_persisted(&mut self, fact: Fact) {
        match fact {
            Fact::Starting { execution, .. } => self.on_journaled(execution),
            Fact::Ended { execution, .. } => {
                let Some(entry) = self.journal.get_mut(&execution) else { return };
                if let Stage::Ending(result) = &entry.stage {
                    entry.stage = Stage::Ended(result.clone());
                    self.outbox.ready(execution);
                    self.report_results();
                    if is_planted(Fault::ResultForgottenWhenTold) {
                        self.on_ack(execution);
                    }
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
        if entry.stage == Stage::Running {
            entry.at = at;
            self.effects.extend(report_of(execution, entry).map(Effect::Report));
        }
    }

    fn on_journaled(&mut self, execution: ExecutionId) {
        let stopping = self.stopping;
        let cancelled = self.cancelled.remove(&execution);
        let Some(entry) = self.journal.get_mut(&execution) else { return };
        let stage = std::mem::replace(&mut entry.stage, Stage::Running);
        match (stage, cancelled) {
            (Stage::Starting(_), Some(reason)) => {
                let result = RunResult { outcome: Outcome::Failed, ..lost(&reason) };
                self.on_finished(execution, result);
            }
            (Stage::Starting(spec), None) if !stopping => {
                self.effects.push_back(Effect::Launch(spec));
            }
            (Stage::Starting(_), None) => {
                let reason = "its node was stopped before it started";
                self.on_finished(execution, RunResult { outcome: Outcome::Failed, ..lost(reason) });
            }
            (running @ (Stage::Running | Stage::Ending(_) | Stage::Ended(_)), _) => {
                entry.stage = running
            }
        }
    }

    /// Records the result of a process that has ended or could not be started.
    pub fn on_finished(&mut self, execution: ExecutionId, result: RunResult) {
        let Some(entry) = self.journal.get_mut(&execution) else { return };
        if entry.stage == Stage::Running {
            let result = self.outbox.fit(result);
            self.outbox.hold(execution, &result);
            entry.stage = Stage::Ending(result.clone());
            self.effects.push_back(Effect::Persist(Fact::Ended { execution, result }));
        }
    }

    /// Handles the leader's confirmation that the end of this execution is committed.
    pub fn on_ack(&mut self, execution: ExecutionId) {
        if matches!(self.journal.get(&execution), Some(Entry { stage: Stage::Ended(_), .. })) {
            self.forget(execution);
            self.effects.push_back(Effect::Persist(Fact::Acknowledged(execution)));
            self.report_results();
        }
    }

    fn forget(&mut self, execution: ExecutionId) {
        self.journal.remove(&execution);
        self.outbox.forget(execution);
        self.forgotten.push_back(execution);
        if self.forgotten.len() > FORGOTTEN_MAX {
            self.forgotten.pop_front();
        }
    }

    /// Starts to count the time until everything is reported again.
    pub fn start(&mut self, now: Mono) {
        self.report_at = now + REPORT_EVERY;
    }

    /// Reports everything again if it is time to.
    pub fn on_timeout(&mut self, now: Mono) {
        if now >= self.report_at {
            self.start(now);
            self.report_all();
        }
    }

    /// Returns when [`Agent::on_timeout`] has to be called, if anything is left to report.
    pub fn poll_timeout(&self) -> Option<Mono> {
        self.has_unreported().then_some(self.report_at)
    }

    /// Reports all executions in the journal, because there is a new leader or time has passed. If
    /// the results are long, the later ones follow when the first are acknowledged.
    pub fn report_all(&mut self) {
        let running = self.journal.iter().filter(|(_, entry)| entry.stage == Stage::Running);
        let reports = running.filter_map(|(&id, entry)| report_of(id, entry));
        self.effects.extend(reports.map(Effect::Report));
        self.outbox.report_again();
        self.report_results();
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

    /// Refuses orders from now on, and starts nothing that has not started yet.
    pub fn stop(&mut self) {
        self.stopping = true;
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

    /// Returns whether everything that was started has a durable result.
    pub fn is_settled(&self) -> bool {
        self.journal.values().all(|entry| matches!(entry.stage, Stage::Ended(_)))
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
mod tests {
    use super::*;
    use crate::dispatch::trace::TraceId;
    use crate::id::{JobName, LogIndex};
    use crate::jobs::options::Keeps;
    use std::collections::BTreeMap;

    const ID: ExecutionId = ExecutionId { claim: LogIndex(7), slot: 0 };

    fn order(term: u64) -> Order {
        let spec = LaunchSpec {
            execution: ID,
            job: JobName::new("backup").unwrap(),
            due: Wall::from_secs(60),
            attempt: 1,
            executor: "shell".into(),
            config: BTreeMap::new(),
            keeps: Keeps::Tail,
            secrets: BTreeMap::new(),
            processors: Vec::new(),
            trace: TraceId::default(),
            time: String::new(),
            run: Default::default(),
            confinement: None,
        };
        Order { term: Term(term), spec }
    }

    fn done() -> RunResult {
        RunResult { outcome: Outcome::Succeeded, exit_code: Some(0), ..lost("") }
    }

    fn drain(agent: &mut Agent) -> Vec<Effect> {
        std::iter::from_fn(|| agent.poll_effect()).collect()
    }

    /// Returns the only fact that the agent wants to make durable.
    fn persisted(agent: &mut Agent) -> Fact {
        match drain(agent).as_slice() {
            [Effect::Persist(fact)] => fact.clone(),
            effects => panic!("{effects:?}"),
        }
    }

    fn started(agent: &mut Agent) -> Fact {
        agent.on_order(Wall::from_secs(61), order(3));
        let fact = persisted(agent);
        agent.on_persisted(fact.clone());
        fact
    }

    #[test]
    fn an_order_is_journaled_before_it_is_launched_and_never_launched_twice() {
        let mut agent = Agent::default();
        agent.on_order(Wall::from_secs(61), order(3));
        let effects = drain(&mut agent);
        let [Effect::Persist(fact)] = effects.as_slice() else { panic!("{effects:?}") };
        agent.on_order(Wall::from_secs(61), order(3));
        assert_eq!(drain(&mut agent), []);
        agent.on_persisted(fact.clone());
        assert!(matches!(drain(&mut agent)[..], [Effect::Launch(_)]));
        agent.on_started(Wall::from_secs(64), ID);
        let progress = Progress::Started(Wall::from_secs(64));
        assert_eq!(drain(&mut agent), [Effect::Report(Report { execution: ID, progress })]);
        agent.on_order(Wall::from_secs(62), order(4));
        assert!(matches!(drain(&mut agent)[..], [Effect::Report(_)]));
    }

    #[test]
    fn what_ran_when_the_node_died_is_over_when_nothing_is_left_and_not_started_again() {
        let mut agent = Agent::default();
        let fact = started(&mut agent);
        let mut agent = Agent::recover(Checkpoint::default(), [fact]);
        assert_eq!(drain(&mut agent), [Effect::EndLeftover(ID)]);
        agent.report_all();
        let progress = Progress::Started(Wall::from_secs(61));
        assert_eq!(drain(&mut agent), [Effect::Report(Report { execution: ID, progress })]);
        assert!(!agent.is_settled(), "it may still run");
        // If the node dies again before the process is gone, the next start still knows of it.
        let mut again = Agent::recover(agent.checkpoint(), []);
        assert_eq!(drain(&mut again), [Effect::EndLeftover(ID)]);
        agent.on_finished(ID, lost(LEFT_ALONE));
        let effects = drain(&mut agent);
        let [Effect::Persist(Fact::Ended { result, .. })] = effects.as_slice() else { panic!() };
        assert_eq!(result.outcome, Outcome::Lost);
        agent.on_order(Wall::from_secs(99), order(9));
        assert!(!drain(&mut agent).iter().any(|effect| matches!(effect, Effect::Launch(_))));
    }

    #[test]
    fn a_result_is_reported_until_it_is_acknowledged_across_a_restart() {
        let mut agent = Agent::default();
        started(&mut agent);
        agent.on_finished(ID, done());
        drain(&mut agent);
        let ended = Fact::Ended { execution: ID, result: done() };
        agent.on_persisted(ended);
        assert!(matches!(drain(&mut agent)[..], [Effect::Report(_)]));
        let mut agent = Agent::recover(agent.checkpoint(), []);
        agent.report_all();
        let report = Report { execution: ID, progress: Progress::Finished(done()) };
        assert_eq!(drain(&mut agent), [Effect::Report(report)]);
        agent.on_ack(ID);
        assert_eq!(drain(&mut agent), [Effect::Persist(Fact::Acknowledged(ID))]);
        agent.report_all();
        agent.on_order(Wall::from_secs(99), order(3));
        assert!(matches!(drain(&mut agent)[..], [Effect::Refused { .. }]));
    }

    #[test]
    fn a_deposed_leader_is_refused() {
        let mut agent = Agent::default();
        started(&mut agent);
        drain(&mut agent);
        let mut late = order(2);
        late.spec.execution.slot = 1;
        agent.on_order(Wall::from_secs(62), late);
        assert!(matches!(drain(&mut agent)[..], [Effect::Refused { .. }]));
    }

    #[test]
    fn with_a_full_disk_nothing_is_taken_and_what_was_taken_starts_once_it_is_journaled() {
        let mut agent = Agent::default();
        agent.on_order(Wall::from_secs(61), order(3));
        let fact = persisted(&mut agent);
        agent.hold();
        let mut second = order(3);
        second.spec.execution.slot = 1;
        agent.on_order(Wall::from_secs(62), second.clone());
        assert!(matches!(drain(&mut agent)[..], [Effect::Refused { .. }]));
        agent.on_persisted(fact);
        assert!(matches!(drain(&mut agent)[..], [Effect::Launch(_)]));
        agent.go_on();
        agent.on_order(Wall::from_secs(67), second);
        assert!(matches!(drain(&mut agent)[..], [Effect::Persist(Fact::Starting { .. })]));
    }

    #[test]
    fn a_stopping_node_starts_nothing_more() {
        let mut agent = Agent::default();
        agent.on_order(Wall::from_secs(61), order(3));
        let fact = persisted(&mut agent);
        agent.stop();
        agent.on_persisted(fact);
        assert!(matches!(drain(&mut agent)[..], [Effect::Persist(Fact::Ended { .. })]));
    }

    #[test]
    fn an_end_is_told_once_and_only_after_it_is_durable() {
        let mut agent = Agent::default();
        started(&mut agent);
        drain(&mut agent);
        assert_eq!(agent.running().collect::<Vec<_>>(), [ID]);
        agent.on_ack(ID);
        assert_eq!(drain(&mut agent), [], "what runs is not acknowledged");
        agent.on_finished(ID, done());
        let fact = persisted(&mut agent);
        agent.on_finished(ID, lost("too late"));
        agent.on_started(Wall::from_secs(70), ID);
        agent.report_all();
        agent.on_ack(ID);
        assert_eq!(drain(&mut agent), [], "its end is not durable yet");
        assert_eq!((agent.running().count(), agent.is_settled()), (0, false));
        agent.on_persisted(fact.clone());
        let report = Report { execution: ID, progress: Progress::Finished(done()) };
        assert_eq!(drain(&mut agent), [Effect::Report(report)]);
        assert!(agent.is_settled() && agent.has_unreported());
        agent.on_persisted(fact);
        assert_eq!(drain(&mut agent), []);
        agent.on_ack(ID);
        assert!(agent.is_settled() && !agent.has_unreported());
    }

    #[test]
    fn what_was_acknowledged_and_whose_orders_count_is_known_after_a_restart() {
        let mut agent = Agent::default();
        let facts = [
            started(&mut agent),
            Fact::Ended { execution: ID, result: done() },
            Fact::Acknowledged(ID),
        ];
        for checkpoint in [false, true] {
            let mut agent = Agent::recover(Checkpoint::default(), facts.clone());
            if checkpoint {
                agent = Agent::recover(agent.checkpoint(), []);
            }
            assert_eq!(drain(&mut agent), []);
            let mut refused = |order: Order| {
                agent.on_order(Wall::from_secs(99), order);
                match drain(&mut agent).as_slice() {
                    [Effect::Refused { reason, .. }] => *reason,
                    effects => panic!("{effects:?}"),
                }
            };
            assert_eq!(refused(order(3)), "it ended and was acknowledged");
            let mut other = order(2);
            other.spec.execution.slot = 1;
            assert_eq!(refused(other), "it comes from an earlier leader");
        }
    }

    #[test]
    fn a_journal_takes_so_many_executions_and_no_more() {
        let mut agent = Agent::default();
        let with_slot = |slot: usize| {
            let mut order = order(3);
            order.spec.execution.claim = LogIndex(slot as u64);
            order
        };
        for slot in 0..JOURNAL_LEN_MAX {
            agent.on_order(Wall::from_secs(61), with_slot(slot));
        }
        let taken = drain(&mut agent);
        assert_eq!(taken.len(), JOURNAL_LEN_MAX);
        assert!(taken.iter().all(|effect| matches!(effect, Effect::Persist(_))));
        agent.on_order(Wall::from_secs(61), with_slot(JOURNAL_LEN_MAX));
        assert!(matches!(drain(&mut agent)[..], [Effect::Refused { reason, .. }]
            if reason == "the journal is full"));
    }
}
