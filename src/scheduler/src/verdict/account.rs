//! All runs for one scheduled time, and the verdict that follows from them: [`Account`].

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::Verdict;
use super::run::{NodeResult, Origin, RunResults, decisive};
use crate::id::{ExecutionId, NodeName};
use crate::model::execution::Execution;
use crate::model::run_values::Values;
use crate::time::Wall;

/// The regular run of a scheduled time, and all other runs for it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Account {
    /// The scheduled time.
    pub time: Wall,
    /// The parameters of the regular run. Only runs with these count.
    pub params: Values,
    pub(super) runs: Vec<RunResults>,
    /// The verdict that stands for the regular run if that has no record.
    pub(crate) unrecorded: Verdict,
    /// Whether the history may have deleted reruns for this time.
    pub(crate) may_lack_reruns: bool,
}

/// A piece of work that no run has done.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Missing {
    /// Its node; `None` for the whole run.
    pub node: Option<NodeName>,
    /// Whether a run for it was lost, and so may have done it.
    pub is_lost: bool,
}

impl Account {
    /// Returns an account without runs. `params` apply until it has a regular one.
    pub(super) fn new(time: Wall, params: Values) -> Self {
        let (runs, unrecorded) = (Vec::new(), Verdict::Unknown);
        Self { time, params, runs, unrecorded, may_lack_reruns: false }
    }

    pub(super) fn add(&mut self, run: RunResults) {
        if run.is_regular {
            self.params.clone_from(&run.params);
        }
        self.runs.push(run);
    }

    /// Takes the values with which the work has begun, after the regular run was skipped. The runs
    /// that have counted so far still do.
    pub(super) fn adopt_params(&mut self, params: &Values) {
        for at in 0..self.runs.len() {
            if self.difference(&self.runs[at]).is_none() {
                self.runs[at].params = Values::new();
            }
        }
        self.params.clone_from(params);
    }

    /// Returns the verdict. [`Verdict::OnTime`] stands for any success of the regular run: each
    /// report chooses which delay it calls late.
    pub fn verdict(&self) -> Verdict {
        let regular = self.regular().map_or(self.unrecorded, RunResults::verdict);
        if regular.is_success() {
            return regular;
        }
        let done = self.done_nodes();
        if self.whole_runs().any(|run| !run.is_incomplete && undone(run, &done).next().is_none()) {
            return Verdict::MadeUp;
        }
        if self.counted().any(|run| run.verdict() == Verdict::Pending) {
            return Verdict::Pending;
        }
        match self.regular() {
            _ if self.may_lack_reruns => Verdict::Unknown,
            Some(run) => decisive(undone(run, &done)).map_or(Verdict::Unknown, |it| it.verdict),
            None => regular,
        }
    }

    /// Returns the work that is left. It is empty exactly if the verdict is a success.
    pub fn missing(&self) -> Vec<Missing> {
        if self.verdict().is_success() {
            return Vec::new();
        }
        let done = self.done_nodes();
        let results = self.counted().flat_map(|run| undone(run, &done));
        let lost: BTreeSet<_> = results
            .filter(|it| matches!(it.verdict, Verdict::Lost | Verdict::Unknown))
            .map(|it| &it.node)
            .collect();
        // The first run with a success says which nodes the time has, or else the first that got
        // nodes. After a failure on all of them, a later run may have chosen others.
        let placed = || self.whole_runs().filter(|it| it.nodes.iter().all(|it| it.node.is_some()));
        let has_success = |run: &&RunResults| run.done_nodes().next().is_some();
        let placed = placed().find(has_success).or_else(|| placed().next());
        let nodes: BTreeSet<_> =
            placed.into_iter().flat_map(|run| undone(run, &done)).map(|it| &it.node).collect();
        let meant = self.regular().into_iter().flat_map(|run| &run.only);
        let meant = meant.filter(|it| nodes.is_empty() && !done.contains_key(it));
        let meant =
            Vec::from_iter(meant.map(|it| Missing { node: Some(it.clone()), is_lost: false }));
        if !meant.is_empty() {
            return meant;
        }
        if nodes.is_empty() {
            return vec![Missing { node: None, is_lost: !lost.is_empty() }];
        }
        // A rerun that was lost on another node may have done the work of any of these.
        let has_moved = !lost.is_subset(&nodes);
        let is_lost = |node| has_moved || lost.contains(node);
        nodes.iter().map(|&node| Missing { node: node.clone(), is_lost: is_lost(node) }).collect()
    }

    /// Returns the newest run that counts, and that got a node or began its steps.
    pub fn last_run(&self) -> Option<ExecutionId> {
        self.begun_runs().max()
    }

    /// Returns the runs and marks that count, and that have no failure.
    pub(super) fn successful_runs(&self) -> impl Iterator<Item = ExecutionId> {
        self.counted().filter(|run| run.decisive().is_none()).map(|run| run.id)
    }

    pub(crate) fn begun_runs(&self) -> impl Iterator<Item = ExecutionId> {
        self.counted().filter(|run| run.has_run).map(|run| run.id)
    }

    /// Returns whether whole runs have begun, and the history may lack nodes of each of them.
    pub(crate) fn may_lack_nodes(&self) -> bool {
        let mut begun = self.whole_runs().filter(|run| run.has_run).peekable();
        begun.peek().is_some() && begun.all(|run| run.is_incomplete)
    }

    /// Returns whether the state has given the results of a run, so that its records do not matter.
    pub(crate) fn recalls(&self, run: ExecutionId) -> bool {
        self.runs.iter().any(|it| it.id == run && it.origin != Origin::Records)
    }

    /// Returns the regular run, if only the state has it or some of its nodes.
    pub(crate) fn recalled_regular_run(&self) -> Option<ExecutionId> {
        self.regular().filter(|it| it.origin != Origin::Records).map(|it| it.id)
    }

    /// Returns a failed run that may have done work of which neither a record nor the state tells.
    pub(crate) fn run_with_unknown_work(&self) -> Option<ExecutionId> {
        self.counted().find(|run| run.origin == Origin::StateSinceFailure).map(|run| run.id)
    }

    /// Returns whether a node has done its work, or the history may have deleted such a success.
    pub(crate) fn has_work_to_keep(&self) -> bool {
        self.counted().any(|run| {
            (run.has_run && run.is_incomplete)
                || (run.may_lack_nodes() && run.nodes.iter().any(|it| it.node.is_some()))
                || !run.only.is_empty()
                || run.done_nodes().next().is_some()
        })
    }

    /// Returns the nodes on which runs without steps have succeeded, each with such a run.
    pub(crate) fn finished_nodes(&self) -> BTreeMap<&NodeName, ExecutionId> {
        self.counted().flat_map(|run| run.done_nodes().map(|node| (node, run.id))).collect()
    }

    /// Returns the verdict of the run that the schedule has decided, if that is known.
    pub(crate) fn regular_verdict(&self) -> Option<Verdict> {
        self.regular().map(RunResults::verdict)
    }

    /// Returns whether the run that the schedule has decided is known.
    pub(crate) fn has_regular_run(&self) -> bool {
        self.regular().is_some()
    }

    /// Returns whether the time has another run than its regular one.
    pub(crate) fn has_reruns(&self) -> bool {
        self.runs.iter().any(|run| !run.is_regular)
    }

    /// Returns whether the time has runs, and all of them count.
    pub(crate) fn is_uniform(&self) -> bool {
        !self.runs.is_empty() && self.runs.iter().all(|it| self.difference(it).is_none())
    }

    /// Returns whether the time was due with these parameters. Until it is done, the children of
    /// runs with others are recorded as variants, so the remaining ones have done this work.
    pub(crate) fn was_due(&self) -> bool {
        self.regular().is_some_and(|run| run.verdict() != Verdict::Skipped)
    }

    /// Returns whether a run that counts has begun, and has not succeeded.
    pub(crate) fn has_failure(&self) -> bool {
        self.counted().any(|run| run.has_run && run.decisive().is_some())
    }

    /// Returns whether a run has failed or was lost, and the history may have deleted a success.
    pub(crate) fn may_lack_success(&self) -> bool {
        let mut failures = self.counted().flat_map(RunResults::failures);
        self.may_lack_reruns
            && self.verdict() == Verdict::Unknown
            && failures.any(|it| matches!(it.verdict, Verdict::Failed | Verdict::Lost))
    }

    /// Returns whether a recorded failure remains that no other run has made up for.
    pub(crate) fn has_open_failure(&self) -> bool {
        let done = self.done_nodes();
        self.counted().any(|run| undone(run, &done).next().is_some())
    }

    /// Returns whether the run of `execution` counts for this time.
    pub(crate) fn counts(&self, execution: &Execution) -> bool {
        self.counts_by_rules(execution, true)
    }

    /// As [`Self::counts`], with the choice of [`RunResults::by_rules`].
    pub(crate) fn counts_by_rules(&self, execution: &Execution, has_marked_steps: bool) -> bool {
        self.difference(&RunResults::by_rules(execution, false, has_marked_steps)).is_none()
    }

    /// Returns why a run does not count for this time; `None` if it does.
    pub(crate) fn difference(&self, run: &RunResults) -> Option<String> {
        if run.has_own_settings {
            return Some("other settings".to_owned());
        }
        if run.follows_variant {
            return Some("a parent run with other parameters or settings".to_owned());
        }
        // A parameter that only one of them has was added to the job since, or removed.
        let differs = |name, value| self.params.get(name).is_some_and(|own| own != value);
        let (name, _) = run.params.iter().find(|(name, value)| differs(*name, *value))?;
        Some(format!("another value of the parameter {name}"))
    }

    /// After the clock was set back, a missed time is due again. So the last regular run counts.
    pub(super) fn regular(&self) -> Option<&RunResults> {
        self.runs.iter().rfind(|run| run.is_regular)
    }

    fn counted(&self) -> impl Iterator<Item = &RunResults> {
        let others = self.runs.iter().filter(|it| !it.is_regular && self.difference(it).is_none());
        self.regular().into_iter().chain(others)
    }

    fn whole_runs(&self) -> impl Iterator<Item = &RunResults> {
        self.counted().filter(|run| run.only.is_empty() || run.is_regular)
    }

    /// Returns the nodes on which later runs have succeeded, each with such a run.
    fn done_nodes(&self) -> DoneNodes<'_> {
        let later = self.counted().filter(|run| !run.is_regular);
        later.flat_map(|run| run.done_nodes().map(|node| (node, run.id))).collect()
    }
}

type DoneNodes<'a> = BTreeMap<&'a NodeName, ExecutionId>;

/// Returns the failures of a run that no other run has made up for.
fn undone<'a>(
    run: &'a RunResults,
    done: &'a DoneNodes<'_>,
) -> impl Iterator<Item = &'a NodeResult> {
    let is_done = move |node| done.get(node).is_some_and(|by| *by != run.id);
    run.failures().filter(move |it| !it.node.as_ref().is_some_and(is_done))
}
