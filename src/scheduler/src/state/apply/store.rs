//! Saves and removes jobs and executions in all parts that they concern.
//!
//! Snapshots and the views of roles are built with the methods that need no [`Turn`].

use std::collections::BTreeMap;
use std::sync::Arc;

use super::turn::Turn;
use crate::id::{ExecutionId, JobName};
use crate::model::definitions::Definition;
use crate::model::execution::Execution;
use crate::model::job::Job;
use crate::model::pause_scope::Scope;
use crate::model::run_status::Group;
use crate::state::State;
use crate::state::capacity::is_queued;

/// Jobs.
impl State {
    /// Saves a job, and replaces the one with its name.
    pub(super) fn store_job(&mut self, turn: &mut Turn, job: Arc<Job>) {
        self.stir(turn, &job.spec.name);
        if self.insert_job(&job) {
            turn.rewired.insert(job.spec.name.clone());
        }
    }

    /// As [`Self::store_job`]. Returns whether the job has other parents than before.
    pub(in crate::state) fn insert_job(&mut self, job: &Arc<Job>) -> bool {
        let old = self.catalog.store(job, self.capacity.pauses());
        match &old {
            Some(old) if Arc::ptr_eq(&old.spec, &job.spec) => return false,
            Some(_) => {}
            None => self.capacity.hold_job(&job.spec.name, 1),
        }
        self.requeue(&job.spec.name, Some(job));
        self.flows.relate(old.as_ref().map(|old| &*old.spec), Some(&job.spec))
    }

    /// Removes a job, and what the parts know about it. Its executions stay.
    pub(super) fn remove_job(&mut self, turn: &mut Turn, name: &JobName) -> Option<Arc<Job>> {
        if !self.catalog.parents_of(name).is_empty() {
            turn.rewired.insert(name.clone());
        }
        turn.reruns.extend(self.backfill_of(name).and_then(|it| it.rerun_id()));
        self.take_job(name)
    }

    pub(in crate::state) fn take_job(&mut self, name: &JobName) -> Option<Arc<Job>> {
        let job = self.catalog.remove(name)?;
        self.capacity.forget_job(name);
        self.flows.forget_job(&job.spec);
        self.alerts.forget_job(name);
        self.writes.forget_job(name);
        self.requeue(name, None);
        self.forget_owner(&Definition::Pause(Scope::Job(name.clone()), None));
        Some(job)
    }

    /// Updates the first jobs after parents have changed, and returns the jobs that this affects.
    pub(super) fn update_firsts(&mut self, turn: &mut Turn) -> BTreeMap<JobName, bool> {
        let rewired = std::mem::take(&mut turn.rewired);
        let mut changed = std::mem::take(&mut turn.rewired_early);
        for (job, has_other_parents) in self.flows.update_firsts(&rewired, &self.catalog) {
            *changed.entry(job).or_default() |= has_other_parents;
        }
        changed
    }

    /// Has the backfill of a job look whether it can go on.
    fn stir(&self, turn: &mut Turn, job: &JobName) {
        if self.backfill_of(job).is_some() {
            turn.backfills_to_advance.insert(job.clone());
        }
    }
}

/// Executions.
impl State {
    /// Saves an open execution, and replaces the one with its id.
    pub(in crate::state) fn store_open(&mut self, execution: Arc<Execution>) {
        let before = self.runs.store_open(Arc::clone(&execution));
        self.capacity.add_open(&execution, before.as_deref());
        if is_queued(&execution) {
            self.enqueue([execution.id]);
        }
    }

    /// Removes an open execution and returns it. It stays in its group.
    pub(super) fn remove_open(
        &mut self,
        turn: &mut Turn,
        id: ExecutionId,
    ) -> Option<Arc<Execution>> {
        self.take_open(id).inspect(|execution| {
            self.stir(turn, &execution.job);
            turn.calls.extend(execution.caller().map(|it| it.step));
            turn.backfills_to_advance
                .extend(self.backfill_awaiting(execution).map(|it| it.plan.job.clone()));
        })
    }

    pub(in crate::state) fn take_open(&mut self, id: ExecutionId) -> Option<Arc<Execution>> {
        self.runs.remove_open(id).inspect(|execution| self.capacity.remove_open(execution))
    }

    /// Counts an ended execution in its group. Returns the group if it was the last open one.
    pub(super) fn leave_group(&mut self, execution: &Execution) -> Option<Group> {
        self.runs.leave_group(execution).inspect(|_| self.release_limits(execution))
    }

    /// Remembers an execution that ended as lost.
    pub(in crate::state) fn store_lost(&mut self, execution: Arc<Execution>) {
        let removed = self.runs.store_lost(Arc::clone(&execution));
        self.capacity.count_lost(Some(&execution), removed.as_deref());
    }

    pub(in crate::state) fn remove_lost(&mut self, id: ExecutionId) -> Option<Arc<Execution>> {
        self.runs
            .remove_lost(id)
            .inspect(|execution| self.capacity.count_lost(None, Some(execution)))
    }

    /// Sorts all waiting executions into new queues, after limits or teams have changed.
    pub(super) fn sort_queues(&mut self) {
        let queues = self.capacity.queues().clone();
        for name in queues.jobs.keys() {
            self.capacity.requeue(name, self.catalog.jobs().get(name));
        }
        self.enqueue(queues.apart.keys().copied());
    }

    /// Sorts the waiting executions of a changed job into new queues.
    fn requeue(&mut self, name: &JobName, job: Option<&Arc<Job>>) {
        self.capacity.requeue(name, job);
        let apart = &self.capacity.queues().apart;
        if !apart.is_empty() {
            let own = self.runs.open_by_job().of(name).filter(|id| apart.contains_key(id));
            self.enqueue(own.collect::<Vec<_>>());
        }
    }

    fn enqueue(&mut self, ids: impl IntoIterator<Item = ExecutionId>) {
        for execution in ids.into_iter().filter_map(|id| self.runs.open().get(&id)) {
            self.capacity.enqueue(
                execution,
                self.job_of(execution).as_ref(),
                self.place_of(execution),
            );
        }
    }
}
