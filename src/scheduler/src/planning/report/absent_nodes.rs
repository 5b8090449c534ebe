//! The nodes that runs for all nodes have gone on without.

use crate::id::NodeName;
use crate::model::execution::Outcome;
use crate::time::Wall;
use crate::verdict::Accounts;
use crate::verdict::recorded::RecordedRun;

/// Returns the expected nodes that a run has left out.
pub(super) fn left_out_by(run: &RecordedRun) -> impl Iterator<Item = &NodeName> {
    // A lost execution that never started is skipped if a later run has taken its place.
    let unstarted = run.records.iter().filter(|it| {
        run.results.nodes.len() > 1 && it.outcome == Outcome::Skipped && !it.is_left_out()
    });
    let unstarted = unstarted.flat_map(|it| &it.node).map(|node| &node.name);
    run.records.iter().flat_map(|it| it.left_out()).chain(unstarted)
}

/// Returns whether a run for a scheduled time has left out a node whose work no other has done.
pub(super) fn lacks_node(accounts: &Accounts, time: Wall) -> bool {
    let mut runs = accounts.runs_for(time);
    if runs.iter().all(|run| left_out_by(run).next().is_none()) {
        return false;
    }
    let account = accounts.at(time);
    runs.retain(|run| account.difference(&run.results).is_none());
    // The first run that has begun says which nodes the time has.
    let first = runs.iter().find(|run| run.results.has_run);
    let mut absent = first.into_iter().flat_map(|run| left_out_by(run));
    absent.any(|node| !runs.iter().any(|run| has_done(run, node)))
}

/// Returns whether a run has done the work of a node, or a person has marked it as done.
fn has_done(run: &RecordedRun, node: &NodeName) -> bool {
    let mut good = run.records.iter().filter(|it| it.outcome == Outcome::Succeeded);
    good.any(|execution| match (&execution.course.workflow, &execution.node) {
        (Some(workflow), _) => {
            execution.left_out().all(|it| it != node)
                && workflow.steps.iter().any(|step| step.nodes().any(|it| it == node))
        }
        (None, Some(own)) => own.name == *node,
        (None, None) => execution.mark().is_some() && execution.required_nodes().is_empty(),
    })
}
