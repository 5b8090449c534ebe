//! The nodes, steps and values of the run for one scheduled time: [`Work`].

use super::result::{LeftOut, Line};
use super::times::Times;
use crate::dispatch::repeats::{self, Version};
use crate::dispatch::report::ScheduledTime;
use crate::id::NodeName;
use crate::jobs::execution::{Execution, Outcome};
use crate::jobs::job::Job;
use crate::jobs::node_tags::node_count;
use crate::jobs::rerun::PlannedRun;
use crate::jobs::workflow_run::{RepeatFrom, StepStatus};
use crate::verdict::Missing;

/// The work that is missing for one scheduled time.
pub(super) struct Work<'a> {
    pub(super) times: &'a Times,
    pub(super) job: &'a Job,
    pub(super) time: &'a ScheduledTime,
    /// The description of the run.
    pub(super) line: Line,
    /// The parts of the work that do not run.
    pub(super) left_out: Vec<(LeftOut, Line)>,
}

impl<'a> Work<'a> {
    /// Returns whether some of the work has failed on a selected node.
    pub(super) fn is_on_selected_node(&self) -> bool {
        let selection = &self.times.selection;
        let run = self.last_run().and_then(|record| record.course.workflow.as_ref());
        self.time.account.missing().iter().any(|it| selection.has_node(it.node.as_ref()))
            || run.is_some_and(|run| run.failed_nodes().any(|it| selection.has_node(Some(it))))
    }

    /// Returns the run that does as much of the work as can be done.
    pub(super) fn run(&mut self) -> Option<PlannedRun> {
        if let Some(obstacle) = self.obstacle() {
            return self.block(obstacle);
        }
        let (account, mut run) = (&self.time.account, PlannedRun::default());
        let (declared, mut params) = (&self.job.spec.rules().params, account.params.clone());
        params.retain(|name, _| declared.get(name).is_ok());
        run.request.params = declared.of_run(&params).map_or_else(|why| self.block(why), Some)?;
        run.request.time = Some(account.time);
        let requests = self.time.records.iter().filter_map(|it| it.course.request.as_ref());
        run.request.inputs =
            requests.map(|it| &it.inputs).rfind(|it| !it.is_empty()).cloned().unwrap_or_default();
        match account.missing() {
            missing if self.is_for_nodes(&missing) => self.on_nodes(run, missing),
            missing => self.as_a_whole(run, missing.iter().any(|it| it.is_lost)),
        }
    }

    /// Leaves the work out.
    pub(super) fn leave_out<T>(&mut self, cause: LeftOut) -> Option<T> {
        self.left_out.push((cause, self.line.clone()));
        None
    }

    /// Leaves the work out, because it cannot run now.
    pub(super) fn block<T>(&mut self, reason: impl Into<String>) -> Option<T> {
        self.line.reason = reason.into();
        self.leave_out(LeftOut::Blocked)
    }

    fn last_run(&self) -> Option<&'a Execution> {
        let id = self.time.account.last_run()?;
        self.time.records.iter().map(|it| &**it).find(|it| it.id == id)
    }

    fn obstacle(&self) -> Option<String> {
        let (state, spec) = (&self.times.state, &self.job.spec);
        Some(if !self.times.may_run(&spec.name) {
            "it needs the role operator".to_owned()
        } else if let Some(backfill) = state.backfill_of(&spec.name).filter(|it| it.is_busy()) {
            let (kind, id) = backfill.name();
            format!("{kind} {id} of the job has not ended: wait for it, or cancel it")
        } else if spec.disabled {
            "the job is disabled: enable it".to_owned()
        } else if let Some(pause) = state.pauses().of(spec) {
            format!("{}; resume it", pause.explain())
        } else if spec.ephemeral {
            "the job is ephemeral, so a success deletes it: use job run".to_owned()
        } else if state.is_at_work(self.job, self.time.account.time) {
            "an execution for this time has not ended".to_owned()
        } else {
            return None;
        })
    }

    /// Returns whether only certain nodes can do the work. A job for a number of nodes gets new
    /// ones, unless that could repeat what one of the old ones has done.
    fn is_for_nodes(&self, missing: &[Missing]) -> bool {
        let is_partly_done = self.time.records.iter().any(|it| it.outcome == Outcome::Succeeded);
        // The history may have deleted their successes already.
        let has_further_nodes = node_count(&self.job.spec.tags).is_none_or(|it| it > missing.len())
            || self.time.account.may_lack_nodes();
        let is_partly_selected =
            missing.iter().any(|it| !self.times.selection.has_node(it.node.as_ref()));
        !self.job.spec.is_workflow()
            && missing.iter().all(|it| it.node.is_some())
            && (has_further_nodes || is_partly_done || is_partly_selected)
    }

    fn on_nodes(&mut self, mut run: PlannedRun, missing: Vec<Missing>) -> Option<PlannedRun> {
        let Times { state, selection, .. } = self.times;
        let is_there = |name: &NodeName| {
            state
                .known_node(name)
                .is_some_and(|it| it.drain.is_none() && state.can_run(it, &self.job.spec))
        };
        let (count, mut lost, mut absent) = (missing.len(), self.line.clone(), self.line.clone());
        for Missing { node, is_lost } in missing {
            match node.filter(|node| selection.has_node(Some(node))) {
                None => {}
                Some(node) if is_lost && !selection.includes_lost => {
                    lost.nodes.push(node.to_string())
                }
                Some(node) if !is_there(&node) => absent.nodes.push(node.to_string()),
                Some(node) => run.request.nodes.push(node),
            }
        }
        absent.reason = "the node is gone, drained, or does not match the job any more".to_owned();
        let others = [(LeftOut::Lost, lost), (LeftOut::Blocked, absent)];
        self.left_out.extend(others.into_iter().filter(|(_, line)| !line.nodes.is_empty()));
        self.line.nodes = run.request.nodes.iter().map(ToString::to_string).collect();
        run.is_partial = run.request.nodes.len() < count;
        (!run.request.nodes.is_empty()).then_some(run)
    }

    /// Plans the next round of a workflow that has begun, or else a new run.
    fn as_a_whole(&mut self, mut run: PlannedRun, is_lost: bool) -> Option<PlannedRun> {
        let last = self.last_run().filter(|it| it.course.workflow.is_some());
        let rounds = last.and_then(|record| record.course.workflow.as_ref());
        self.line.steps =
            rounds.iter().flat_map(|it| it.lost_steps()).map(|it| it.name.clone()).collect();
        if (is_lost || !self.line.steps.is_empty()) && !self.times.selection.includes_lost {
            return self.leave_out(LeftOut::Lost);
        }
        self.line.steps.clear();
        if let (Some(record), true) = (last, self.job.spec.is_workflow()) {
            let next = repeats::plan(
                &self.times.state,
                record,
                &RepeatFrom::Failures,
                Some(Version::Current),
            );
            let next = next.map_or_else(|why| self.block(why.to_string()), Some)?;
            let pending = next.round.iter().filter(|(_, it)| it.status == StepStatus::Pending);
            self.line.steps = pending.map(|(step, _)| step.name.clone()).collect();
            run.round = Some((next.record, next.round));
        }
        Some(run)
    }
}
