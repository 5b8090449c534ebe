//! The result of one run on each of its nodes: [`RunResults`].

use serde::{Deserialize, Serialize};

use super::Verdict;
use crate::id::{ExecutionId, NodeName};
use crate::model::execution::{Execution, Outcome};
use crate::model::run_values::Values;

/// The verdicts of nodes that decide that of their run, the strongest first.
const PRECEDENCE: [Verdict; 7] = [
    Verdict::Pending,
    Verdict::Failed,
    Verdict::Lost,
    Verdict::Unknown,
    Verdict::Cancelled,
    Verdict::Missed,
    Verdict::Skipped,
];

/// The result of a first attempt and its retries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct NodeResult {
    /// The node whose work it is, wherever the retries have run; `None` for a workflow, and for a
    /// run that got none.
    pub(super) node: Option<NodeName>,
    /// [`Verdict::OnTime`] stands for any success.
    pub(crate) verdict: Verdict,
    /// The attempt that has decided the verdict.
    pub(crate) execution: ExecutionId,
    /// See [`Execution::first_lost`].
    first_lost: ExecutionId,
}

impl NodeResult {
    /// Returns the outcome of a run that this failure has decided.
    pub(crate) fn outcome(&self) -> Outcome {
        let outcomes = [(Verdict::Lost, Outcome::Lost), (Verdict::Cancelled, Outcome::Cancelled)];
        outcomes.into_iter().find(|it| it.0 == self.verdict).map_or(Outcome::Failed, |it| it.1)
    }
}

/// Returns the failure that decides for all of them.
pub(super) fn decisive<'a>(
    failures: impl Iterator<Item = &'a NodeResult>,
) -> Option<&'a NodeResult> {
    failures.min_by_key(|it| PRECEDENCE.iter().position(|verdict| *verdict == it.verdict))
}

/// Where the results of a run in an account of the history come from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Origin {
    #[default]
    Records,
    /// The replicated state, which has them all.
    State,
    /// The replicated state, which may lack nodes or steps that have succeeded before a failure.
    StateSinceFailure,
}

/// One run, or one round of a workflow's run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RunResults {
    pub(crate) id: ExecutionId,
    pub(super) earlier_rounds: usize,
    /// Whether it is the run that the schedule or the parents have started for its time.
    pub(crate) is_regular: bool,
    pub(crate) params: Values,
    /// Whether a client has given it other settings, such as another command.
    pub(super) has_own_settings: bool,
    /// See [`Execution::follows_variant`].
    pub(super) follows_variant: bool,
    /// The only nodes that it was meant for; empty for a whole run.
    pub(super) only: Vec<NodeName>,
    /// Whether it got a node, or began its steps.
    pub(crate) has_run: bool,
    /// Whether the history may have deleted some of its records.
    pub(super) is_incomplete: bool,
    pub(crate) nodes: Vec<NodeResult>,
    #[serde(skip)]
    pub(super) origin: Origin,
}

impl RunResults {
    /// Returns the run of `execution`, without any result yet.
    pub(crate) fn new(execution: &Execution, is_regular: bool) -> Self {
        Self::by_rules(execution, is_regular, true)
    }

    /// As [`Self::new`]. Without `has_marked_steps`, the mark of a step counts like that of a time,
    /// as in the replicated state below level 12.
    pub(crate) fn by_rules(
        execution: &Execution,
        is_regular: bool,
        has_marked_steps: bool,
    ) -> Self {
        let request = execution.course.request.as_deref();
        // The mark of a time counts whatever its parameters. That of a step belongs to its run.
        let is_round = execution.course.workflow.is_some() && has_marked_steps;
        let started = request.filter(|it| it.mark.is_none() || is_round);
        Self {
            id: execution.group,
            earlier_rounds: execution.earlier_rounds().len(),
            is_regular,
            params: started.map(|it| it.params.clone()).unwrap_or_default(),
            has_own_settings: execution.course.with.is_some(),
            only: request.map(|it| it.nodes.clone()).unwrap_or_default(),
            follows_variant: execution.follows_variant(),
            has_run: false,
            is_incomplete: false,
            nodes: Vec::new(),
            origin: Origin::Records,
        }
    }

    /// Returns whether the run may have had other nodes than those of its results.
    pub(crate) fn may_lack_nodes(&self) -> bool {
        self.has_run && (self.is_incomplete || self.origin == Origin::StateSinceFailure)
    }

    /// Returns whether `execution` is one of this run.
    pub(crate) fn has(&self, execution: &Execution) -> bool {
        self.id == execution.group && self.earlier_rounds == execution.earlier_rounds().len()
    }

    /// Adds an attempt after those before it, or the late result of a lost one. Returns the
    /// position of its node.
    pub(crate) fn add(&mut self, execution: &Execution) -> usize {
        self.has_run |= execution.node.is_some() || execution.course.workflow.is_some();
        let new = NodeResult {
            node: execution.node.as_ref().map(|node| node.name.clone()),
            verdict: verdict_of(execution),
            execution: execution.id,
            first_lost: execution.first_lost(),
        };
        let continues = |old: &NodeResult| match execution.course.after {
            _ if old.first_lost == new.first_lost => true,
            _ if !execution.is_retry() => false,
            Some(before) => old.execution == before,
            // The first release did not link retries, and ran them on the same node.
            None => old.node == new.node,
        };
        let Some(at) = self.nodes.iter().position(continues) else {
            self.nodes.push(new);
            return self.nodes.len() - 1;
        };
        let old = &mut self.nodes[at];
        let replaces = match (old.verdict, new.verdict) {
            // A lost attempt can turn out to have succeeded, whatever its retries did.
            (Verdict::OnTime, _) => false,
            (_, Verdict::OnTime) => true,
            // A retry that got no node does not tell what a lost attempt has done. Only one that
            // was lost can be cancelled and have a retry.
            (Verdict::Lost | Verdict::Cancelled, Verdict::Failed)
                if execution.is_retry() && new.node.is_none() =>
            {
                false
            }
            _ => new.execution >= old.execution,
        };
        if replaces {
            *old = NodeResult { node: old.node.take().or(new.node), ..new };
        }
        at
    }

    /// Returns the results that are no success. A node that was away for a regular run is skipped,
    /// and the other nodes decide.
    pub(super) fn failures(&self) -> impl Iterator<Item = &NodeResult> {
        let is_skipped = |it: &NodeResult| it.verdict == Verdict::Skipped;
        let others_decide = self.is_regular && !self.nodes.iter().all(is_skipped);
        self.nodes
            .iter()
            .filter(move |it| !(it.verdict.is_success() || (others_decide && is_skipped(it))))
    }

    /// Returns the result that keeps the run from being a success.
    pub(crate) fn decisive(&self) -> Option<&NodeResult> {
        decisive(self.failures())
    }

    /// Returns the verdict of this run alone. [`Verdict::OnTime`] stands for any success.
    pub(crate) fn verdict(&self) -> Verdict {
        match self.decisive() {
            Some(result) => result.verdict,
            None if self.is_incomplete => Verdict::Unknown,
            None => Verdict::OnTime,
        }
    }

    /// Returns the nodes whose work it has done. A retry may have done that on another node.
    pub(super) fn done_nodes(&self) -> impl Iterator<Item = &NodeName> {
        let meant = if self.verdict().is_success() { &self.only[..] } else { &[] };
        self.nodes.iter().filter(|it| it.verdict.is_success()).flat_map(|it| &it.node).chain(meant)
    }
}

/// Returns the execution that gives one run its outcome: an open one, or else the decisive one.
pub fn decisive_execution<'a>(run: &[&'a Execution]) -> Option<&'a Execution> {
    let mut run = run.to_vec();
    run.sort_by_key(|it| it.id);
    let mut results = RunResults::new(run.first()?, true);
    for execution in &run {
        results.add(execution);
    }
    let result =
        results.decisive().or_else(|| results.nodes.iter().find(|it| it.verdict.is_success()))?;
    run.into_iter().min_by_key(|it| (!it.outcome.is_open(), it.id != result.execution))
}

fn verdict_of(execution: &Execution) -> Verdict {
    match execution.outcome {
        _ if execution.is_spare() => Verdict::OnTime,
        Outcome::Succeeded => Verdict::OnTime,
        Outcome::Failed => Verdict::Failed,
        Outcome::Lost => Verdict::Lost,
        Outcome::Cancelled => Verdict::Cancelled,
        Outcome::Missed => Verdict::Missed,
        Outcome::Skipped if execution.course.is_in_doubt => Verdict::Unknown,
        Outcome::Skipped => Verdict::Skipped,
        Outcome::Claimed | Outcome::Waiting | Outcome::Running => Verdict::Pending,
    }
}
