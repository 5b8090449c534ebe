//! The places in limits that a workflow yields while it only waits for jobs that need them.
//!
//! **Invariants**
//! - Nothing of a run or of its called runs gets a node while that run lacks a yielded place.

use std::collections::BTreeSet;

use crate::id::{ExecutionId, JobName};
use crate::model::execution::Execution;
use crate::model::job::JobSpec;
use crate::state::State;
use crate::state::level::Level;
use crate::state::limits::Reached;

impl State {
    /// Returns the labels that the run `id` and its callers have to yield now.
    pub(crate) fn places_to_yield(&self, id: ExecutionId) -> Vec<(ExecutionId, Vec<String>)> {
        let held = self.limits().held();
        let applies =
            self.level >= Level::MISSING_WORK && !held.is_empty() && !self.runs.links().is_empty();
        let Some(execution) = self.open_execution(id).filter(|_| applies) else {
            return Vec::new();
        };
        let of_run = |execution: &Execution| {
            let (labels, awaited) = (held.get(&execution.id)?, self.only_awaited(execution)?);
            let jobs = self.with_prerequisites(&execution.job, awaited);
            let needed = labels
                .iter()
                .filter(|label| jobs.iter().any(|job| self.may_need(&execution.job, job, label)));
            Some((execution.id, Vec::from_iter(needed.cloned()))).filter(|it| !it.1.is_empty())
        };
        [&**execution].into_iter().chain(self.enclosing(execution)).filter_map(of_run).collect()
    }

    /// Returns the jobs that a workflow waits for, if neither it nor a called run does more.
    fn only_awaited(&self, execution: &Execution) -> Option<Vec<JobName>> {
        execution.course.workflow.as_ref()?.definition.links().next()?;
        if self.runs.found_named(&execution.job).any(|it| it.is_part_of(execution.id)) {
            return None;
        }
        let mut jobs = Vec::new();
        for step in self.open_steps_of(execution).filter(|it| !it.is_approval()) {
            let progress = step.link()?;
            match progress.called {
                Some(called) => jobs.extend(self.only_awaited(self.open_execution(called)?)?),
                None => jobs.push(self.step_of(step)?.link().filter(|_| progress.is_blocked)?.job),
            }
        }
        Some(jobs).filter(|it| !it.is_empty())
    }

    /// Adds the parents of jobs, and what they call or wait for, within the team of `own`.
    fn with_prerequisites(&self, own: &JobName, mut open: Vec<JobName>) -> BTreeSet<JobName> {
        let mut all = BTreeSet::new();
        while let Some(name) = open.pop() {
            let job = self.job(&name).filter(|_| self.is_same_team(own, &name));
            if all.insert(name)
                && let Some(rules) = job.map(|it| it.spec.rules())
            {
                open.extend(
                    rules.steps.links().map(|it| it.job).chain(rules.parents.iter().cloned()),
                );
            }
        }
        all
    }

    /// The labels of another team's job are secret, so it may need each limit that can count it.
    fn may_need(&self, own: &JobName, job: &JobName, label: &str) -> bool {
        if !self.is_same_team(own, job) {
            return !self.teams().is_foreign(label, job.as_str());
        }
        self.job(job).is_some_and(|job| {
            job.spec.has_label(label) || job.spec.tasks().any(|it| it.1.has_label(label))
        })
    }

    /// Returns the runs around an execution that have yielded places.
    #[doc(hidden)]
    pub fn yielding_runs<'a>(
        &'a self,
        execution: &'a Execution,
    ) -> impl Iterator<Item = &'a Execution> {
        let yielded = self.limits().yielded();
        let around = (!yielded.is_empty()).then(|| self.enclosing(execution));
        around.into_iter().flatten().filter(|it| yielded.contains_key(&it.id))
    }

    /// Returns a limit in which the runs around an execution cannot get their places back, beside
    /// the one that it needs for the labels of `spec`.
    pub(crate) fn lacking_yielded(
        &self,
        spec: &JobSpec,
        execution: &Execution,
    ) -> Option<Reached<'_>> {
        let limits = self.limits();
        let labels = self.yielding_runs(execution).filter_map(|it| limits.yielded().get(&it.id));
        let mut labels = Vec::from_iter(labels.flatten());
        if !labels.is_empty() && self.level >= Level::RECORDED_WORK {
            let borrowed = self.borrowed_labels(spec, execution);
            let own = limits.new_for(spec, execution.group).map(|it| it.0);
            let own = own.filter(|label| !borrowed.iter().any(|it| it == label));
            let own = own.filter_map(|label| labels.iter().find(|it| **it == label).copied());
            labels.extend(Vec::from_iter(own));
        }
        // A caller and its called run can both have a place.
        let full = labels.iter().find_map(|label| {
            let (max, needed) =
                (limits.max_of(label)?, labels.iter().filter(|it| *it == label).count());
            ((limits.room(label) as usize) < needed).then_some(Reached { label, max })
        });
        full.or_else(|| {
            self.yielding_runs(execution)
                .find_map(|execution| self.deadlocking_limit(self.job(&execution.job)?, execution))
        })
    }
}
