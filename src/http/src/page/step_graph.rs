//! The steps of a job as a [`Graph`], and the marks for their states.

use std::collections::BTreeSet;

use cronclave_jobs::model::execution::Execution;
use cronclave_jobs::model::options::steps::{Step, StepRunOn};
use cronclave_jobs::model::workflow_run::{StepProgress, StepStatus};

use super::formatting::{link, run_link};
use super::graph::{Graph, Label, Node, NodeKind, columns};

/// How a state of a step or an element is shown.
#[derive(Clone, Copy)]
pub(super) struct Mark {
    pub(super) class: &'static str,
    pub(super) word: &'static str,
}

impl Mark {
    pub(super) fn of(step: &Step, status: StepStatus) -> Self {
        let (class, word) = match status {
            StepStatus::Active if step.approval().is_some() => ("waiting", "needs approval"),
            StepStatus::Active => ("running", "running"),
            StepStatus::Failed if step.may_fail => ("failed", "failed, allowed"),
            StepStatus::LeftOut => ("skipped", "left out"),
            StepStatus::Pending
            | StepStatus::Succeeded
            | StepStatus::Failed
            | StepStatus::Blocked
            | _ => (status.as_str(), status.as_str()),
        };
        Self { class, word }
    }

    /// Returns the mark of a failure as a loss, if its work may have had its effect.
    pub(super) fn or_lost(self, is_lost: bool) -> Self {
        if is_lost { Self { word: "lost", ..self } } else { self }
    }

    /// Returns the mark of a running step or element as waiting, if all its open executions lack a
    /// node or have another reason to wait.
    pub(super) fn with(self, executions: &[&Execution]) -> Self {
        let mut open = executions.iter().filter(|execution| execution.outcome.is_open()).peekable();
        let waits = open.peek().is_some()
            && open.all(|row| {
                row.link().is_none_or(|it| it.called.is_none())
                    && (row.node.is_none() || !row.reason.is_empty())
            });
        match waits && self.class == "running" {
            true => Self { class: "waiting", word: "waiting" },
            false => self,
        }
    }
}

/// Draws the steps, each with one of the labels.
pub(super) fn draw(steps: &[Step], labels: impl Iterator<Item = Label>, room: usize) -> Graph {
    let nodes = steps.iter().zip(parents(steps)).zip(labels).map(|((step, parents), label)| {
        let is_fan_out = step.for_each.is_some();
        let (kind, note) = match step.link() {
            Some(it) if it.is_call => (NodeKind::Call, format!("runs {}", it.job)),
            Some(it) => (NodeKind::Wait, format!("waits for {}", it.job)),
            None if step.approval().is_some() => (NodeKind::Approval, "approval".to_owned()),
            None if is_fan_out => (NodeKind::FanOut, "for each item".to_owned()),
            None => (NodeKind::Plain, String::new()),
        };
        let parents = parents.into_iter().map(|at| (at, step.run_on.as_str())).collect();
        Node { name: step.name.clone(), kind, note, is_fan_out, parents, label }
    });
    Graph::new("step", nodes.collect(), room)
}

/// Returns the URL of what a step runs or waits for: its only or its first failed run, and else the
/// other job. Of several runs that have not failed, the page of the step has a list.
pub(super) fn linked(step: &Step, progress: Option<&StepProgress>) -> Option<String> {
    let job = step.link()?.job;
    let parts = progress.map_or(&[][..], |it| &it.parts);
    let called: Vec<_> = parts.iter().filter_map(|it| Some((it.called?, it.status))).collect();
    match (called.iter().find(|it| it.1 == StepStatus::Failed), &called[..]) {
        (Some((run, _)), _) | (None, [(run, _)]) => Some(run_link(&job, *run)),
        (None, []) => Some(link(&job)),
        (None, _) => None,
    }
}

/// Returns the positions of the steps, each after its parents.
pub(super) fn order(steps: &[Step]) -> Vec<usize> {
    let (columns, mut order) = (columns(&parents(steps)), Vec::from_iter(0..steps.len()));
    order.sort_by_key(|at| columns[*at]);
    order
}

/// Returns the parents of each step. Those of a step with `run_on: always` are the last other ones.
fn parents(steps: &[Step]) -> Vec<Vec<usize>> {
    let is_always = |step: &Step| step.run_on == StepRunOn::Always;
    let followed: BTreeSet<usize> = steps.iter().flat_map(|it| it.parents.clone()).collect();
    let last = (0..steps.len()).filter(|at| !followed.contains(at) && !is_always(&steps[*at]));
    let of = |it: &Step| if is_always(it) { last.clone().collect() } else { it.parents.clone() };
    steps.iter().map(of).collect()
}
