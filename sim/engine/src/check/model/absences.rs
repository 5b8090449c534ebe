//! Nodes that are or were away, in the reference model.
//!
//! The model takes from the product which absent nodes a run waits for, which lost executions are
//! live or cancelled, and when one starts late. The checkers `runs` and `service` judge that.

use std::sync::Arc;

use cronclave_core::id::{ExecutionId, NodeId};
use cronclave_core::jobs::execution::{Execution, Outcome, Target};
use cronclave_core::jobs::job::JobSpec;
use cronclave_core::state::command::Command;
use cronclave_core::state::level::Level;

use super::job::Job;
use super::state::Model;
use super::steps::EntryContext;

/// The first level at which nodes settle their lost executions, and runs wait for absent nodes.
pub(crate) const ABSENCES: Level = Level(10);

impl Model {
    /// Returns the nodes of a run: those that the leader has chosen, then those that it waits for.
    pub(super) fn nodes_of(&self, run: ExecutionId, chosen: &[Target]) -> Vec<NodeId> {
        let awaited = self.actual.records.values().filter(|it| it.group == run && it.awaits_node());
        chosen.iter().chain(awaited.flat_map(|it| &it.node)).map(|it| it.id).collect()
    }

    /// Returns the lost executions of a job that count as live.
    pub(super) fn found_of(&self, job: &Job) -> impl Iterator<Item = &Arc<Execution>> {
        let all = self.actual.after.found();
        all.filter(|it| (&it.job, it.job_created) == (&job.spec.name, job.created))
    }

    /// Returns whether all that is left of one run of a job, or of all, waits for absent nodes.
    pub(super) fn only_awaits_nodes(&self, job: &Job, run: Option<ExecutionId>) -> bool {
        let open = self.executions.open_of(job).filter(|it| !it.runs_steps());
        let mut open = open
            .filter_map(|ours| {
                self.actual.before.open_execution(ours.id).or(self.actual.records.get(&ours.id))
            })
            .filter(|it| run.is_none_or(|run| it.run() == run))
            .peekable();
        open.peek().is_some() && open.all(|it| it.awaits_node())
    }

    /// Returns the runs and steps that count for limits because of a found execution.
    pub(super) fn shares_of(&self, found: &Execution) -> Vec<(ExecutionId, Arc<JobSpec>)> {
        let Some(ours) = self.executions.get(found.id) else { return Vec::new() };
        let Some(Job { spec, .. }) = self.job_of(ours) else { return Vec::new() };
        let step = found.course.step.as_ref().and_then(|own| {
            let run = self.actual.before.workflow_run(own.run);
            if run.is_some_and(|run| run.round == own.round) {
                return ours.step.clone();
            }
            let step = spec.rules().steps.all().iter().find(|it| it.name == own.name)?;
            Some(Arc::new(spec.of_step(step)))
        });
        let step = step.map(|step| (found.group, step));
        step.into_iter().chain([(found.run(), Arc::clone(spec))]).collect()
    }

    /// Follows what an entry changes about lost and awaited executions, before it is carried out.
    pub(super) fn follow_absences(&mut self, context: &EntryContext<'_>, command: &Command) {
        if self.level < ABSENCES {
            return;
        }
        let actual = Arc::clone(&self.actual);
        let (before, after) = (&actual.before, &actual.after);
        let lost = self.unreported.iter().filter_map(|id| after.cancellable(*id));
        let is_open = |run| [before, after].map(|state| state.open_execution(run).is_some());
        for it in lost.filter(|it| it.caller().is_some() || is_open(it.run()) == [false, true]) {
            it.course.cancelled.iter().for_each(|reason| self.executions.cancel(it.id, reason));
        }
        for found in after.found().filter(|it| before.live_execution(it.id).is_none()) {
            found.course.cancelled.iter().for_each(|it| self.executions.cancel(found.id, it));
            self.unreported.insert(found.id);
            let mut shares = self.shares_of(found);
            shares.retain(|(run, _)| !self.rules.counts(*run));
            shares.iter().for_each(|(run, spec)| self.rules.begin_run(spec, *run));
        }
        let kept = after.found().flat_map(|it| [it.group, it.run()]).collect();
        let earlier = std::mem::replace(&mut self.rules.kept, kept).into_iter();
        for run in earlier.filter(|run| !self.executions.has_open(*run)) {
            self.rules.end_run(run);
        }
        if let Command::Finished { execution, result } = command {
            if result.outcome != Outcome::Lost || !result.reason.contains("did not answer") {
                self.unreported.remove(execution);
            } else if before.open_execution(*execution).is_some() {
                self.unreported.insert(*execution);
            }
        } else if let Command::Started { execution, at } = command {
            self.executions.note_start(*execution, *at, context.stamp);
        } else if let Command::Place(placements) = command {
            let is_late = |id| before.live_execution(id).is_none_or(|it| it.awaits_node());
            let late = placements.iter().map(|it| it.execution).filter(|id| is_late(*id));
            let late = late.filter_map(|id| after.live_execution(id));
            let started = late.filter(|it| !it.awaits_node());
            started.for_each(|it| self.executions.start_late(it, context.stamp));
        }
    }
}
