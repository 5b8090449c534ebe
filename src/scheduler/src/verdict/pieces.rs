//! The work of a scheduled time is a tree: steps, their items, and the nodes or the called run of
//! each. A [`MissingPiece`] is the path to a leaf that is not done.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::account::{Account, Missing};
use crate::model::execution::{Execution, Outcome};
use crate::model::workflow_run::{Part, StepStatus, WorkflowRun};

/// The most pieces that an answer lists for one time.
const LISTED_MAX: usize = 20;

/// A piece of work that no run has done. Without a step and a node it is the whole run.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MissingPiece {
    /// The name of its step.
    pub step: Option<String>,
    /// Its item of a `for_each`.
    pub item: Option<String>,
    /// Its node.
    pub node: Option<String>,
    /// The run of another job that its step has called. Only what that lacks is missing.
    pub called_run: Option<String>,
    /// Whether it was lost, and so may have had its effect.
    pub lost: bool,
}

impl MissingPiece {
    /// Returns the missing work of a time. `last` is its [last run](Account::last_run).
    pub(crate) fn of(account: &Account, last: Option<&Execution>) -> Vec<Self> {
        let is_missing = |it| !matches!(it, StepStatus::Succeeded | StepStatus::LeftOut);
        match last.and_then(|it| it.course.workflow.as_ref()) {
            Some(round) => Self::of_steps(round, is_missing),
            None => account.missing().iter().map(Self::of_node).collect(),
        }
    }

    pub(crate) fn of_node(it: &Missing) -> Self {
        Self {
            node: it.node.as_ref().map(ToString::to_string),
            lost: it.is_lost,
            ..Self::default()
        }
    }

    /// Returns the unfinished pieces of the steps that have a wanted status.
    pub(crate) fn of_steps(round: &WorkflowRun, is_wanted: fn(StepStatus) -> bool) -> Vec<Self> {
        let mut all = Vec::new();
        for (step, progress) in round.iter().filter(|it| is_wanted(it.1.status)) {
            let (whole, before) =
                (Self { step: Some(step.name.clone()), ..Self::default() }, all.len());
            let parts = progress.parts.iter().filter(|it| it.status != StepStatus::Succeeded);
            all.extend(parts.flat_map(|part| whole.of_part(part)));
            all.extend((all.len() == before).then_some(whole));
        }
        all.dedup();
        all
    }

    fn of_part(&self, part: &Part) -> Vec<Self> {
        let (item, called_run) =
            (part.item.as_ref().map(|it| it.text()), part.called.map(|it| it.to_string()));
        let whole = Self { item, called_run, ..self.clone() };
        let nodes = part.failed_on().map(|(node, lost)| {
            // A part without a success can get other nodes.
            let node = node.filter(|_| lost || !part.results.is_empty());
            Self { node: node.map(ToString::to_string), lost, ..whole.clone() }
        });
        let nodes = Vec::from_iter(nodes);
        if nodes.is_empty() { vec![whole] } else { nodes }
    }

    /// Returns the first of these pieces, and lost ones before all others.
    pub fn listed(mut all: Vec<Self>) -> Vec<Self> {
        all.sort_by_key(|it| !it.lost);
        all.truncate(LISTED_MAX);
        all
    }

    /// Returns the first of these pieces in words.
    pub fn describe(all: &[Self]) -> String {
        let mut texts = Vec::from_iter(all.iter().take(LISTED_MAX).map(ToString::to_string));
        texts.extend((all.len() > LISTED_MAX).then(|| format!("{} more", all.len() - LISTED_MAX)));
        texts.join(", ")
    }
}

impl fmt::Display for MissingPiece {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.step, &self.node) {
            (None, None) => return f.write_str("the whole run"),
            (None, Some(node)) => return write!(f, "node {node}"),
            (Some(step), _) => write!(f, "step {step}")?,
        }
        self.item.iter().try_for_each(|it| write!(f, " for {:.60}", format!("{it:?}")))?;
        self.node.iter().try_for_each(|it| write!(f, " on {it}"))?;
        self.called_run.iter().try_for_each(|it| write!(f, " in run {it}"))
    }
}

/// Returns whether an execution has done work, may have done some, or is about to.
pub(crate) fn may_have_effect(execution: &Execution) -> bool {
    let round = execution.course.workflow.as_ref();
    matches!(execution.outcome, Outcome::Succeeded | Outcome::Lost)
        || execution.outcome.is_open()
        || execution.course.is_in_doubt
        || round.is_some_and(|it| it.has_work_to_keep() || it.lost_steps().next().is_some())
}
