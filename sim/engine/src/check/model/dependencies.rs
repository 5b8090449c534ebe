//! The parents and children of jobs in the reference model.

use std::collections::BTreeSet;

use cronclave_core::id::JobName;
use cronclave_core::jobs::job::JobSpec;
use cronclave_core::jobs::teams::Teams;

use super::state::Model;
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
