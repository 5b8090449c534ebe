//! The invariants of [`Runs`].

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Runs, is_stranded};
use crate::model::execution::Outcome;
use crate::state::invariants::{Checked, each, same};
use crate::state::level::Level;

impl Runs {
    /// Rebuilds the indexes and compares them, and checks the executions and their groups.
    pub(crate) fn check(&self, level: Level) -> Checked {
        each("an open execution has not ended", &self.open, |id, it| {
            *id == it.id && it.outcome.is_open()
        })?;
        each("only executions that wait, and workflows, have no node", &self.open, |_, it| {
            let needs_none = it.outcome == Outcome::Waiting || it.course.workflow.is_some();
            it.node.is_none() == needs_none || (level < Level::BOUND_RETRIES && is_stranded(it))
        })?;
        each("the nodes of parts belong to an open run", &self.part_nodes, |id, _| {
            self.groups.contains_key(id)
        })?;
        each("the run of a step is open, and in the same round", &self.open, |_, it| {
            let Some(step) = &it.course.step else { return true };
            let run =
                self.open.get(&step.run).and_then(|execution| execution.course.workflow.as_ref());
            run.is_some_and(|run| run.round == step.round)
        })?;
        each("a lost execution has no result", &self.lost, |id, it| {
            *id == it.id
                && matches!(it.outcome, Outcome::Lost | Outcome::Claimed | Outcome::Running)
        })?;
        let (mut rebuilt, mut members) = (Self::default(), BTreeMap::new());
        for execution in self.open.values() {
            rebuilt.store_open(Arc::clone(execution));
            *members.entry(execution.group).or_default() += 1;
        }
        self.lost.values().for_each(|execution| drop(rebuilt.store_lost(Arc::clone(execution))));
        same("runs.open_by_job", &self.open_by_job, &rebuilt.open_by_job)?;
        same("runs.lost_by_job", &self.lost_by_job, &rebuilt.lost_by_job)?;
        same("runs.found", &self.found, &rebuilt.found)?;
        same("runs.found_by_job", &self.found_by_job, &rebuilt.found_by_job)?;
        same("runs.unsettled", &self.unsettled, &rebuilt.unsettled)?;
        same("runs.delayed", &self.delayed, &rebuilt.delayed)?;
        same("runs.links", &self.links, &rebuilt.links)?;
        same("runs.surviving", &self.surviving, &rebuilt.surviving)?;
        same("runs.waiting", &self.waiting, &rebuilt.waiting)?;
        same("runs.assigned", &self.assigned, &rebuilt.assigned)?;
        same("runs.expecting", &self.expecting, &rebuilt.expecting)?;
        same("runs.results_len", &self.results_len, &rebuilt.results_len)?;
        same("runs.groups", &self.groups.values().map(|it| (it.id, it.open)).collect(), &members)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::NodeId;
    use crate::state::tests::invariants::finds;
    use crate::state::tests::invariants::first;

    #[test]
    fn each_damage_is_found() {
        finds("runs.open_by_job", |it| it.runs.open_by_job = Default::default());
        finds("runs.lost_by_job", |it| it.runs.lost_by_job = Default::default());
        finds("runs.found", |it| it.runs.found = it.runs.open.clone());
        finds("runs.found_by_job", |it| it.runs.found_by_job = it.runs.open_by_job.clone());
        finds("runs.unsettled", |it| drop(it.runs.unsettled.insert(NodeId(9), Default::default())));
        finds("runs.delayed", |it| it.runs.delayed = it.runs.assigned.clone());
        finds("runs.surviving", |it| it.runs.surviving = it.runs.assigned.clone());
        finds("runs.waiting", |it| it.runs.waiting = Default::default());
        finds("runs.assigned", |it| it.runs.assigned = Default::default());
        finds("runs.expecting", |it| it.runs.expecting = Default::default());
        finds("runs.groups", |it| it.runs.groups = Default::default());
        finds("runs.results_len", |it| it.runs.results_len += 1);
        finds("runs.groups", |it| it.runs.grow_group(first(&mut it.runs.open.clone()).group, 1));
        finds("has not ended", |it| first(&mut it.runs.open).outcome = Outcome::Failed);
        finds("have no node", |it| first(&mut it.runs.open).node = None);
        finds("run of a step", |it| {
            let step = it.open().find_map(|it| it.course.step.clone()).unwrap();
            it.runs.remove_open(step.run);
        });
        finds("nodes of parts", |it| {
            it.runs.part_nodes.insert(*it.runs.lost.keys().next().unwrap(), Default::default());
        });
        finds("has no result", |it| first(&mut it.runs.lost).outcome = Outcome::Failed);
    }
}
