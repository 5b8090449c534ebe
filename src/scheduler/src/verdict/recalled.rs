//! Completes the accounts of the history with those of the replicated state: [`Recalled`].
//!
//! The limits of the history delete single records, so a run can lack some of its nodes or all of
//! them. For a time that has gone wrong lately, the state has each failure and each later run. It
//! lacks only the successes that came before the first failure of the time.

use std::sync::Arc;

use super::Verdict;
use super::account::Account;
use super::recent::RecentAccounts;
use super::run::{Origin, RunResults};
use crate::id::{ExecutionId, LogIndex};
use crate::model::execution::{Execution, Outcome};
use crate::model::job::Job;
use crate::model::late_times::Span;
use crate::model::node_tags::node_count;
use crate::time::Wall;

/// What the replicated state knows about the times of one job.
#[derive(Clone, Debug, Default)]
pub(crate) struct Recalled {
    accounts: Option<Arc<RecentAccounts>>,
    /// The most nodes of a run without steps, and the log entry since which the job has that limit.
    most_nodes: Option<(usize, LogIndex)>,
    /// The oldest run that belongs to the accounts even if it has no record.
    from: Option<ExecutionId>,
}

impl Recalled {
    pub(crate) fn new(job: &Job, accounts: Option<Arc<RecentAccounts>>) -> Self {
        let count = node_count(&job.spec.tags).filter(|_| !job.spec.is_workflow());
        Self { accounts, most_nodes: count.map(|it| (it, LogIndex(job.revision.0))), from: None }
    }

    /// Leaves out the runs before `run`.
    pub(super) fn since(self, run: ExecutionId) -> Self {
        Self { from: Some(run), ..self }
    }

    /// Returns the times and the ranges of missed times, each after the range that contains it.
    pub(crate) fn spans(&self) -> impl Iterator<Item = (Span, &Account)> {
        self.accounts.iter().flat_map(|it| it.spans())
    }

    /// See [`RecentAccounts::ranges`].
    pub(crate) fn ranges(&self) -> impl Iterator<Item = ((Wall, Wall), Option<u64>)> {
        self.accounts.iter().flat_map(|it| it.ranges())
    }

    /// Returns the time of each result that has done work or may have, and whether it was lost.
    pub(crate) fn effects(&self) -> impl Iterator<Item = (Wall, bool)> {
        self.spans().flat_map(|(span, account)| {
            let runs = account.runs.iter().filter(|run| !run.follows_variant);
            let verdicts = runs.flat_map(|run| &run.nodes).map(|it| it.verdict);
            let effects = verdicts.filter(|it| matches!(it, Verdict::OnTime | Verdict::Lost));
            effects.map(move |it| (span.first, it == Verdict::Lost))
        })
    }

    /// Returns all runs for a time, oldest first.
    pub(crate) fn runs_for(&self, time: Wall) -> impl Iterator<Item = &RunResults> {
        let account = self.accounts.as_ref().and_then(|it| it.at(time));
        account.into_iter().flat_map(|it| &it.runs).filter(|run| Some(run.id) >= self.from)
    }

    /// Returns the results of the run of a record.
    pub(crate) fn run_of(&self, record: &Execution) -> Option<&RunResults> {
        self.runs_for(record.time()).find(|it| it.has(record))
    }

    /// Returns whether the run of a record has come after the regular run of its time.
    pub(super) fn follows_regular_run(&self, record: &Execution) -> bool {
        self.run_of(record).is_some_and(|it| !it.is_regular)
            && self.runs_for(record.time()).any(|it| it.is_regular && it.id < record.group)
    }

    /// Returns the results of an ended run with those whose records are deleted, if they are known.
    pub(super) fn complete(
        &self,
        run: &RunResults,
        records: &[Arc<Execution>],
    ) -> Option<RunResults> {
        let first = records.first().filter(|_| records.iter().all(|it| !it.outcome.is_open()))?;
        let kept = self.run_of(first)?;
        let mut whole = RunResults { nodes: kept.nodes.clone(), ..run.clone() };
        for success in records.iter().filter(|it| it.outcome == Outcome::Succeeded) {
            whole.add(success);
        }
        whole.has_run |= kept.has_run;
        Some(self.marked(whole))
    }

    /// Adds the runs without any record to an account that has those with records.
    pub(super) fn add_deleted_runs(&self, account: &mut Account) {
        let has_regular = account.has_regular_run();
        let is_deleted = |run: &&RunResults| account.runs.iter().all(|it| it.id != run.id);
        let deleted = Vec::from_iter(self.runs_for(account.time).filter(is_deleted));
        if deleted.is_empty() {
            return;
        }
        for run in deleted {
            let is_regular = run.is_regular && !has_regular;
            account.add(self.marked(RunResults { is_regular, ..run.clone() }));
        }
        account.runs.sort_by_key(|run| (run.id, run.earlier_rounds));
    }

    /// Returns whether the state has seen all runs for a time since its regular `run` has failed.
    pub(super) fn has_all_runs_since(&self, time: Wall, run: ExecutionId) -> bool {
        self.runs_for(time).any(|it| it.is_regular && it.id == run)
    }

    fn marked(&self, run: RunResults) -> RunResults {
        let has_all_nodes = self
            .most_nodes
            .is_some_and(|(most, since)| since < run.id.claim && run.nodes.len() >= most);
        let is_whole = has_all_nodes || !run.has_run || run.decisive().is_none();
        let origin = if is_whole { Origin::State } else { Origin::StateSinceFailure };
        RunResults { origin, is_incomplete: false, ..run }
    }
}
