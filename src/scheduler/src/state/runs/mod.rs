//! The executions that are open or lost, and the runs that they belong to: [`Runs`].

mod check;
mod executions_by_job;

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};

use self::executions_by_job::ByJob;
use crate::id::{ExecutionId, JobName, NodeId, NodeName};
use crate::model::execution::{Execution, Outcome, Recovery};
use crate::model::job::Job;
use crate::model::lineage::Lineage;
use crate::model::run_status::Group;
use crate::state::collections::readers;
use crate::time::Wall;

/// The most lost executions that are remembered, so that the real result can replace `lost` if it
/// is reported later. Beyond it the oldest are forgotten; their records in the history stay as they
/// are.
pub const LOST_COUNT_MAX: usize = 16_384;

/// The nodes that a first attempt and its retries have had, the latest one last, by the id of the
/// newest of these attempts.
type PartNodes = OrdMap<ExecutionId, Vec<NodeName>>;

/// The open and the lost executions, with their indexes.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Runs {
    open: OrdMap<ExecutionId, Arc<Execution>>,
    /// The runs, and parts of steps, that have open executions.
    groups: OrdMap<ExecutionId, Group>,
    /// The nodes on which attempts of these groups have ended.
    part_nodes: OrdMap<ExecutionId, PartNodes>,
    /// Lost executions as they were when they were given up, without reason and output. The outcome
    /// is [`Outcome::Running`] if the node has reported since that the process still runs, and
    /// [`Outcome::Claimed`] if it starts late.
    lost: OrdMap<ExecutionId, Arc<Execution>>,
    // The rest is derived from the executions.
    open_by_job: ByJob,
    lost_by_job: ByJob,
    /// The lost executions that run or start late, as users see them: without the time of an end.
    found: OrdMap<ExecutionId, Arc<Execution>>,
    found_by_job: ByJob,
    /// For each node, the lost executions about which it has to be asked.
    unsettled: OrdMap<NodeId, OrdSet<ExecutionId>>,
    /// The open executions whose nodes were away when their runs began.
    delayed: OrdSet<ExecutionId>,
    /// The open executions with [`Outcome::Waiting`].
    waiting: OrdSet<ExecutionId>,
    /// The open executions that have a node.
    assigned: OrdSet<ExecutionId>,
    /// The open executions that should start or end by a certain time.
    expecting: OrdSet<ExecutionId>,
    /// The open steps that run other jobs or wait for them.
    links: OrdSet<ExecutionId>,
    /// The open executions of which something has survived their end.
    surviving: OrdSet<ExecutionId>,
    /// The bytes of results in all open runs of workflows. No log entry can make it overflow.
    results_len: u128,
}

impl Runs {
    readers! {
        open: OrdMap<ExecutionId, Arc<Execution>>,
        groups: OrdMap<ExecutionId, Group>,
        part_nodes: OrdMap<ExecutionId, PartNodes>,
        lost: OrdMap<ExecutionId, Arc<Execution>>,
        open_by_job: ByJob,
        lost_by_job: ByJob,
        waiting: OrdSet<ExecutionId>,
        found: OrdMap<ExecutionId, Arc<Execution>>,
        unsettled: OrdMap<NodeId, OrdSet<ExecutionId>>,
        delayed: OrdSet<ExecutionId>,
        assigned: OrdSet<ExecutionId>,
        expecting: OrdSet<ExecutionId>,
        links: OrdSet<ExecutionId>,
        surviving: OrdSet<ExecutionId>,
    }

    pub(crate) fn results_len(&self) -> usize {
        usize::try_from(self.results_len).unwrap_or(usize::MAX)
    }

    /// Returns the found executions of the jobs with this name, including deleted ones.
    pub(crate) fn found_named(&self, job: &JobName) -> impl Iterator<Item = &Arc<Execution>> {
        self.found_by_job.of(job).filter_map(|id| self.found.get(&id))
    }

    /// Saves an open execution, and returns the one that it replaces.
    pub(crate) fn store_open(&mut self, execution: Arc<Execution>) -> Option<Arc<Execution>> {
        self.open_by_job.insert(&execution.job, execution.id);
        if execution.outcome == Outcome::Waiting {
            self.waiting.insert(execution.id);
        } else {
            self.waiting.remove(&execution.id);
            self.assigned.extend(execution.node.is_some().then_some(execution.id));
        }
        if has_time_limit(&execution) {
            self.expecting.insert(execution.id);
        }
        self.links.extend(execution.link().map(|_| execution.id));
        self.surviving.extend(execution.course.survivor.as_ref().map(|_| execution.id));
        self.delayed.extend(execution.course.absence.map(|_| execution.id));
        self.results_len += results_len(&execution);
        self.open
            .insert(execution.id, execution)
            .inspect(|old| self.results_len -= results_len(old))
    }

    pub(crate) fn remove_open(&mut self, id: ExecutionId) -> Option<Arc<Execution>> {
        let execution = self.open.remove(&id)?;
        self.open_by_job.remove(&execution.job, id);
        self.results_len -= results_len(&execution);
        match execution.outcome == Outcome::Waiting {
            true => self.waiting.remove(&id),
            false => self.assigned.remove(&id),
        };
        if has_time_limit(&execution) {
            self.expecting.remove(&id);
        }
        if execution.link().is_some() {
            self.links.remove(&id);
        }
        if execution.course.absence.is_some() {
            self.delayed.remove(&id);
        }
        if execution.course.survivor.is_some() {
            self.surviving.remove(&id);
        }
        Some(execution)
    }

    /// Remembers a lost execution. Returns the one that it replaces, or the oldest of too many.
    pub(crate) fn store_lost(&mut self, execution: Arc<Execution>) -> Option<Arc<Execution>> {
        let replaced = self.remove_lost(execution.id);
        self.lost_by_job.insert(&execution.job, execution.id);
        match (execution.course.absence, &execution.node) {
            (Some(_), Some(_)) if execution.outcome.is_open() => {
                self.found_by_job.insert(&execution.job, execution.id);
                self.found.insert(
                    execution.id,
                    Arc::new(Execution { finished_at: None, ..Execution::clone(&execution) }),
                );
            }
            (Some(_), Some(node)) => {
                self.unsettled.entry(node.id).or_default().extend([execution.id])
            }
            (None, _) | (_, None) => {}
        }
        self.lost.insert(execution.id, execution);
        if self.lost.len() > LOST_COUNT_MAX {
            let oldest = *self.lost.keys().find(|id| !self.found.contains_key(*id))?;
            return self.remove_lost(oldest);
        }
        replaced
    }

    pub(crate) fn remove_lost(&mut self, id: ExecutionId) -> Option<Arc<Execution>> {
        let execution = self.lost.remove(&id)?;
        self.lost_by_job.remove(&execution.job, id);
        self.found_by_job.remove(&execution.job, id);
        self.found.remove(&id);
        if let Some(node) = &execution.node
            && let Some(ids) = self.unsettled.get_mut(&node.id)
        {
            ids.remove(&id);
            if ids.is_empty() {
                self.unsettled.remove(&node.id);
            }
        }
        Some(execution)
    }

    /// Changes an open execution in place. What indexes, queues and slots depend on has to stay.
    pub(crate) fn edit<T>(
        &mut self,
        id: ExecutionId,
        edit: impl FnOnce(&mut Execution) -> T,
    ) -> Option<T> {
        let execution = Arc::make_mut(self.open.get_mut(&id)?);
        let before = cfg!(debug_assertions).then(|| indexed(execution));
        self.results_len -= results_len(execution);
        let result = edit(execution);
        self.results_len += results_len(execution);
        debug_assert!(before == Some(indexed(execution)), "this change of {id} needs `store_open`");
        Some(result)
    }

    /// Sets the runs from which an open or a lost execution descends.
    pub(crate) fn set_lineage(&mut self, id: ExecutionId, lineage: Arc<Lineage>) {
        let all = [&mut self.open, &mut self.lost, &mut self.found];
        for execution in all.into_iter().filter_map(|it| it.get_mut(&id)) {
            Arc::make_mut(execution).course.lineage = Some(Arc::clone(&lineage));
        }
    }

    /// Notes that one of the attempts since `first` has succeeded, so the run does not depend on
    /// the others any more.
    pub(crate) fn spare_others(&mut self, job: &Job, first: ExecutionId) {
        let Self { lost, lost_by_job, found, found_by_job, open, open_by_job, .. } = self;
        for (all, by_job) in [(lost, lost_by_job), (found, found_by_job), (open, open_by_job)] {
            for id in by_job.of(&job.spec.name) {
                if all.get(&id).is_some_and(|it| it.first_lost() == first) {
                    let recovery = Recovery { first, node: None, has_succeeded: true };
                    Arc::make_mut(&mut all[&id]).course.recovery = Some(Box::new(recovery));
                }
            }
        }
    }

    /// Shifts the times of open executions, so that the time since their start and the time until a
    /// retry stay the same when the clock is set.
    pub(crate) fn move_times(&mut self, moved: impl Fn(Wall) -> Wall) {
        for id in self.open.keys().copied().collect::<Vec<_>>() {
            self.edit(id, |execution| {
                execution.not_before = moved(execution.not_before);
                execution.started_at = execution.started_at.map(&moved);
                if let Some(run) = execution.course.workflow.as_mut().map(Arc::make_mut) {
                    run.progressed_at = run.progressed_at.map(&moved);
                }
            });
        }
    }

    /// Begins a group of `open` executions, of which `id` is the first.
    pub(crate) fn begin_group(&mut self, id: ExecutionId, open: u32) {
        debug_assert!(open > 0 && self.open.contains_key(&id), "the group {id} has no execution");
        self.groups.insert(id, Group { id, open, succeeded: 0, failed: 0 });
    }

    /// Takes groups from a snapshot or another state.
    pub(crate) fn restore_groups(&mut self, groups: impl IntoIterator<Item = Group>) {
        self.groups.extend(groups.into_iter().map(|group| (group.id, group)));
    }

    /// Takes the nodes of the parts of a group from a snapshot or another state.
    pub(crate) fn restore_part_nodes(&mut self, group: ExecutionId, parts: PartNodes) {
        self.part_nodes.insert(group, parts);
    }

    /// Notes the node of an attempt that has ended, for its `retry` and for the other parts.
    pub(crate) fn note_part_node(&mut self, ended: &Execution, retry: Option<ExecutionId>) {
        let Some(node) = &ended.node else { return };
        let parts = self.part_nodes.entry(ended.group).or_default();
        let mut nodes = parts.remove(&ended.id).unwrap_or_default();
        nodes.retain(|it| *it != node.name);
        nodes.push(node.name.clone());
        parts.insert(retry.unwrap_or(ended.id), nodes);
    }

    /// Counts further executions of a run that has got several nodes.
    pub(crate) fn grow_group(&mut self, id: ExecutionId, added: usize) {
        if let Some(group) = self.groups.get_mut(&id) {
            group.open = group.open.saturating_add(u32::try_from(added).unwrap_or(u32::MAX));
        }
    }

    /// Counts a lost execution of an open group as a success.
    pub(crate) fn correct_group(&mut self, id: ExecutionId) {
        self.groups.get_mut(&id).into_iter().for_each(count_late_success);
    }

    /// Gives the results of a run that has ended to its lost executions, which may still start.
    pub(crate) fn keep_results(&mut self, job: &JobName, run: Group) {
        self.edit_lost_of(job, run.id, |lost| lost.course.ended_run = Some(Box::new(run)));
    }

    /// Notes on the open executions of a job if its history loses the results of other nodes of
    /// their runs. The record of a workflow has the results of its steps itself.
    pub(crate) fn note_deleted_results(&mut self, job: &Job) {
        let Self { open, open_by_job, groups, .. } = self;
        let lacks_results = |it: &Execution| {
            it.job_created == job.created
                && it.course.step.is_none()
                && it.course.workflow.is_none()
                && groups.get(&it.group).is_some_and(|run| run.succeeded > 0 || run.failed > 0)
        };
        for id in open_by_job.of(&job.spec.name) {
            if open.get(&id).is_some_and(|it| lacks_results(it)) {
                Arc::make_mut(&mut open[&id]).course.lacks_other_nodes = true;
            }
        }
    }

    /// Notes a late start on all lost executions of its run, since any of them may end last.
    pub(crate) fn note_late_start(&mut self, execution: &Execution) {
        self.edit_lost_of(&execution.job, execution.group, |lost| {
            lost.course.run_started_late = true
        });
    }

    fn edit_lost_of(&mut self, job: &JobName, run: ExecutionId, edit: impl Fn(&mut Execution)) {
        let may_start = |it: &Arc<Execution>| it.group == run && it.course.workflow.is_none();
        for id in self.lost_by_job.of(job).rev().take_while(|id| *id >= run) {
            for all in [&mut self.lost, &mut self.found] {
                if all.get(&id).is_some_and(may_start) {
                    edit(Arc::make_mut(&mut all[&id]));
                }
            }
        }
    }

    /// Counts a lost execution as a success in the kept results of its run, and returns those.
    pub(crate) fn correct_ended_group(&mut self, job: &JobName, mut run: Group) -> Group {
        count_late_success(&mut run);
        self.keep_results(job, run);
        run
    }

    /// Counts an ended execution in its group. Returns the group if it was the last open one.
    pub(crate) fn leave_group(&mut self, execution: &Execution) -> Option<Group> {
        debug_assert!(!self.open.contains_key(&execution.id), "{} is still open", execution.id);
        let group = self.groups.get_mut(&execution.group)?;
        group.open = group.open.saturating_sub(1);
        let counts_as = if execution.is_spare() { Outcome::Succeeded } else { execution.outcome };
        match counts_as {
            Outcome::Succeeded => group.succeeded = group.succeeded.saturating_add(1),
            Outcome::Failed | Outcome::Lost | Outcome::Cancelled => {
                group.failed = group.failed.saturating_add(1);
            }
            // An execution that never had a node.
            Outcome::Claimed
            | Outcome::Running
            | Outcome::Skipped
            | Outcome::Missed
            | Outcome::Waiting => {}
        }
        if group.open > 0 {
            return None;
        }
        self.part_nodes.remove(&execution.group);
        self.groups.remove(&execution.group)
    }
}

/// Counts an execution that had counted as failed as a success.
pub(crate) fn count_late_success(group: &mut Group) {
    group.failed = group.failed.saturating_sub(1);
    group.succeeded = group.succeeded.saturating_add(1);
}

/// Returns whether a retry is claimed without a node, so that nothing starts or ends it. Below
/// level 7, that follows an attempt without a node if the job has got `retry_on: same` meanwhile.
pub(crate) fn is_stranded(execution: &Execution) -> bool {
    execution.is_retry() && execution.outcome == Outcome::Claimed && execution.node.is_none()
}

/// Returns the properties of an open execution by which it is indexed, queued and counted.
fn indexed(execution: &Execution) -> impl PartialEq + use<> {
    let Execution { id, group, job, node, attempt, outcome, course: details, .. } = execution;
    let waits =
        (*outcome == Outcome::Waiting, details.awaits_slots, details.is_forced, details.absence);
    (*id, *group, job.clone(), node.clone(), *attempt, waits, details.slots, details.expect)
}

fn has_time_limit(execution: &Execution) -> bool {
    !execution.course.expect.is_nothing()
        || execution.course.workflow.as_ref().is_some_and(|run| run.timeout.is_some())
}

fn results_len(execution: &Execution) -> u128 {
    execution.course.workflow.as_ref().map_or(0, |run| run.results_len as u128)
}

#[cfg(test)]
impl Runs {
    /// Counts results that no run has, which would take too long to create.
    pub(crate) fn feign_results(&mut self, len: u128) {
        self.results_len = len;
    }
}
