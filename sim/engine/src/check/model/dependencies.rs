//! Workflows in the reference model: jobs that run after other jobs.
//!
//! The rule for children here is that of clusters below level 9; `child_runs` has the later one.

use std::collections::BTreeSet;
use std::sync::Arc;

use cronclave_core::id::{ExecutionId, JobName};
use cronclave_core::jobs::execution::{Outcome, Trigger};
use cronclave_core::jobs::job::JobSpec;
use cronclave_core::jobs::options::RunOn;
use cronclave_core::jobs::teams::Teams;

use super::executions::{NotRun, alone};
use super::run_counts::Group;
use super::run_lifecycle::StartDecision;
use super::state::Model;
use super::steps::{EntryContext, Step};
use crate::check::terms::owner;

impl Model {
    pub(super) fn runs_itself(&self, spec: &JobSpec) -> bool {
        runs_itself(spec, &self.rules.teams, |it| Some(&*self.jobs.get(it)?.spec))
    }

    /// Returns the children of a job, sorted by name.
    pub(crate) fn children_of(&self, parent: &JobName) -> Vec<JobName> {
        self.children.get(parent).into_iter().flatten().cloned().collect()
    }

    /// Returns whether a job can have the parents that it names: all exist, and the job does not
    /// depend on itself.
    pub(crate) fn may_follow(&self, spec: &JobSpec) -> bool {
        let mut open: Vec<&JobName> = spec.rules().parents.iter().collect();
        if open.iter().any(|parent| !self.jobs.contains_key(*parent)) {
            return false;
        }
        let mut seen = BTreeSet::new();
        while let Some(name) = open.pop() {
            if *name == spec.name {
                return false;
            }
            if let Some(job) = self.jobs.get(name).filter(|_| seen.insert(name)) {
                open.extend(&job.spec.rules().parents);
            }
        }
        true
    }

    /// Changes the parents of a job.
    pub(crate) fn relate(&mut self, name: &JobName, before: &[JobName], after: &[JobName]) {
        if before == after {
            return;
        }
        for parent in before {
            if let Some(children) = self.children.get_mut(parent) {
                children.remove(name);
            }
        }
        for parent in after {
            self.children.entry(parent.clone()).or_default().insert(name.clone());
        }
        self.met.remove(name);
        self.workflows.rewired.insert(name.clone());
    }

    /// A run of `parent` has ended. Each child runs, or gets an execution with the reason why not.
    pub(super) fn follow(
        &mut self,
        context: &mut EntryContext<'_>,
        parent: &JobName,
        run: (ExecutionId, Group),
    ) {
        let (run, is_well) = (run.0, run.1.failed == 0);
        for child in self.children_of(parent) {
            let Some(job) = self.jobs.get(&child) else { continue };
            let is_wanted = match job.spec.rules().run_on {
                RunOn::Success => is_well,
                RunOn::Failure => !is_well,
                RunOn::Completion => true,
            };
            let met = self.met.entry(child.clone()).or_default();
            met.retain(|(name, _)| name != parent);
            if is_wanted {
                met.push((parent.clone(), run));
                self.start_complete(context, &child, run);
            } else {
                self.pass_child(context, &child, run, "its parent");
            }
        }
    }

    /// A run that counted as failed has succeeded after all. Children with `run_on: success` run
    /// now.
    pub(super) fn follow_late(
        &mut self,
        context: &mut EntryContext<'_>,
        parent: &JobName,
        run: ExecutionId,
    ) {
        for child in self.children_of(parent) {
            let Some(job) = self.jobs.get(&child) else { continue };
            if job.spec.rules().run_on == RunOn::Success {
                let met = self.met.entry(child.clone()).or_default();
                met.retain(|(name, _)| name != parent);
                met.push((parent.clone(), run));
                self.start_complete(context, &child, run);
            }
        }
    }

    /// Starts a child if all its parents have ended as `run_on` requires.
    pub(super) fn start_complete(
        &mut self,
        context: &mut EntryContext<'_>,
        child: &JobName,
        run: ExecutionId,
    ) {
        let Some(job) = self.jobs.get(child) else { return };
        if self.met.get(child).map_or(0, Vec::len) == job.spec.rules().parents.len() {
            self.met.remove(child);
            self.start_child(context, child, run);
        }
    }

    /// Starts a child unless its own rules skip it. Returns its execution.
    pub(super) fn start_child(
        &mut self,
        context: &mut EntryContext<'_>,
        child: &JobName,
        run: ExecutionId,
    ) -> ExecutionId {
        let spec = Arc::clone(&self.jobs[child].spec);
        let reason = if spec.disabled {
            "is disabled"
        } else if spec.starts_at.is_some_and(|at| at > context.stamp) {
            "starts at"
        } else if spec.expires_at.is_some_and(|at| at < context.stamp) {
            "has expired"
        } else {
            match self.judge(context, child) {
                StartDecision::Skipped(reason) => reason,
                StartDecision::Starts | StartDecision::Waits => self.queued(context, child).1,
            }
        };
        if !reason.is_empty() {
            return self.pass_child(context, child, run, reason);
        }
        let id = context.draw();
        if let Some(job) = self.jobs.get(child) {
            self.executions.wait(id, job, (Trigger::Parent, context.stamp), context.stamp);
            self.executions.set_cause(id, run);
            context.steps.push(Step::Opened(id));
        }
        id
    }

    /// Skips a child. Returns its record.
    pub(super) fn pass_child(
        &mut self,
        context: &mut EntryContext<'_>,
        child: &JobName,
        run: ExecutionId,
        reason: &str,
    ) -> ExecutionId {
        let job = &self.jobs[child];
        let (id, span) = (context.draw(), alone(context.stamp));
        let passed = NotRun { trigger: Trigger::Parent, span, outcome: Outcome::Skipped, reason };
        self.executions.not_run(id, job, passed, context.stamp);
        self.executions.set_cause(id, run);
        id
    }
}

/// Returns whether a job would run itself through steps, within its team, or wait for its own run.
/// `saved` finds a job.
pub(crate) fn runs_itself<'a>(
    spec: &'a JobSpec,
    teams: &Teams,
    saved: impl Fn(&JobName) -> Option<&'a JobSpec>,
) -> bool {
    let (mut open, mut seen) = (vec![spec], BTreeSet::new());
    while let Some(job) = open.pop() {
        for link in job.rules().steps.links().filter(|it| it.is_call) {
            if owner(teams, link.job.as_str()) == owner(teams, spec.name.as_str())
                && seen.insert(link.job.clone())
            {
                open.extend(saved(&link.job));
            }
        }
    }
    seen.contains(&spec.name)
        || spec.rules().steps.links().any(|it| it.job == spec.name && it.date == "${run:date}")
}
