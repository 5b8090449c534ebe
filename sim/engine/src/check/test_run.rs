//! A whole run of one job, made of observations: [`TestRun`], for tests of the checkers.

use std::collections::BTreeMap;
use std::sync::Arc;

use cronclave_core::history::change::Change;
use cronclave_core::id::{ExecutionId, JobName, LogIndex, Revision};
use cronclave_core::jobs::execution::{Execution, Outcome, RunResult, Trigger};
use cronclave_core::jobs::job::JobSpec;
use cronclave_core::state::State;
use cronclave_core::state::claim::{Claim, Plan};
use cronclave_core::state::command::{Command, Stamped, Timing};

use super::observations::FinalState;
use crate::check::test_cluster::*;

/// The checker that most of these tests are about.
const RUNS: &str = "run ledger";

pub(crate) fn name(text: &str) -> JobName {
    JobName::new(text).unwrap()
}

/// A cluster with a job `a`, the state that follows from its log, and the history.
pub(crate) struct TestRun {
    pub(crate) cluster: TestCluster,
    pub(crate) state: State,
    pub(crate) rows: BTreeMap<ExecutionId, Arc<Execution>>,
    /// All entries, each with its index.
    pub(crate) log: Vec<(u64, Stamped)>,
    pub(crate) revision: u64,
}

impl TestRun {
    /// Creates the run. The job is saved at second 0.
    pub(crate) fn new(spec: &JobSpec) -> Self {
        let mut run = Self {
            cluster: TestCluster::new(3),
            state: State::default(),
            rows: BTreeMap::new(),
            log: Vec::new(),
            revision: 0,
        };
        run.put(0, spec, Some(10));
        run
    }

    pub(crate) fn put(&mut self, secs: i64, spec: &JobSpec, next: Option<i64>) {
        let timing = Timing { anchor: wall(secs), next: next.map(wall) };
        let spec = Arc::new(spec.clone());
        self.revision = self.apply(&stamped(secs, Command::PutJob { spec, timing }));
    }

    pub(crate) fn apply(&mut self, stamped: &Stamped) -> u64 {
        let index = self.cluster.apply(stamped);
        self.log.push((index, stamped.clone()));
        let (_, changes) = self.state.apply(LogIndex(index), stamped);
        for change in changes {
            match change {
                Change::Put(execution) => drop(self.rows.insert(execution.id, execution)),
                Change::Forget(job) => self.rows.retain(|_, execution| execution.job != job),
                Change::Did(_) | Change::Rename { .. } => {}
            }
        }
        index
    }

    pub(crate) fn pass_to(&mut self, secs: i64) {
        let gone = u32::try_from(secs - self.cluster.secs).unwrap();
        self.cluster.pass(gone);
    }

    pub(crate) fn claim_as(
        &mut self,
        trigger: Trigger,
        due: i64,
        next: Option<i64>,
        plan: Plan,
    ) -> u64 {
        self.pass_to(due.max(self.cluster.secs));
        let (job, revision) = (name("a"), Revision(self.revision));
        let (due, next) = (wall(due), next.map(wall));
        let claim = Claim { job, revision, trigger, due, next, plan };
        self.apply(&stamped(self.cluster.secs, Command::Claim(vec![claim])))
    }

    /// Claims a scheduled time for server 0.
    pub(crate) fn claim(&mut self, due: i64) -> u64 {
        let plan = Plan::Run(vec![target(0)]);
        self.claim_as(Trigger::Schedule, due, Some(due + 10), plan)
    }

    pub(crate) fn finished(&mut self, claim: u64, outcome: Outcome) -> u64 {
        let is_well = outcome == Outcome::Succeeded;
        let reason = if is_well { String::new() } else { "for a reason".to_owned() };
        let result = RunResult { reason, ..result(outcome) };
        let command = Command::Finished { execution: execution(claim, 0), result };
        self.apply(&stamped(self.cluster.secs, command))
    }

    /// Claims a scheduled time; its process runs and ends.
    pub(crate) fn run(&mut self, due: i64) {
        let claim = self.claim(due);
        self.cluster.start(execution(claim, 0), "a", due, 0);
        self.cluster.end(execution(claim, 0), 0, Outcome::Succeeded);
        self.finished(claim, Outcome::Succeeded);
    }

    /// Asserts that the ledger has found nothing.
    pub(crate) fn assert_booked(&self) {
        assert_eq!(self.found(), Vec::<String>::new());
    }

    pub(crate) fn found(&self) -> Vec<String> {
        self.cluster.found(RUNS)
    }

    /// Ends the run after this many seconds. Returns the violations in the ledger.
    pub(crate) fn finish(mut self, secs: u32) -> Vec<String> {
        self.cluster.pass(secs);
        let rows: Vec<Arc<Execution>> = self.rows.values().cloned().collect();
        let histories = (0..3).map(|host| (host, (self.state.applied(), rows.clone()))).collect();
        let states = (0..3).map(|host| (host, self.state.clone())).collect();
        let verdicts =
            self.cluster.finish(FinalState { states, histories, ..FinalState::default() });
        let others = verdicts.iter().filter(|it| it.checker.starts_with("equal"));
        assert!(others.clone().all(|verdict| verdict.violations.is_empty()), "{verdicts:?}");
        let mine = verdicts.into_iter().find(|verdict| verdict.checker == RUNS).unwrap();
        mine.violations
    }
}
