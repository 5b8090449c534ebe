//! Dependencies: jobs that run after other jobs, their parents.
//!
//! The log entry that ends a run also decides which jobs follow it. A child whose parents ended as
//! it requires gets an execution in that entry, which waits for its nodes. For a child that does
//! not run, the history gets a record with the reason. So a change of the leader neither loses a
//! run nor starts one twice.
//!
//! This module has the queries about the graph of the jobs. In it each parent exists, and no job
//! depends on itself, directly or through other jobs.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::id::JobName;
use crate::model::access::Role;
use crate::model::job::JobSpec;
use crate::state::State;
use crate::state::flows::joins::Parents;
use crate::state::flows::root_jobs::ROOT_JOBS_MAX;
use crate::time::Wall;

/// Reasons for which a job cannot have these parents.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ParentError {
    /// A parent does not exist.
    #[error("specified parent job not found: {0}")]
    NotFound(JobName),
    /// The job would depend on itself.
    #[error("the job would run after itself: {}", circle(.0))]
    Circle(Vec<JobName>),
}

fn circle(names: &[JobName]) -> String {
    let names: Vec<&str> = names.iter().map(JobName::as_str).collect();
    names.join(" after ")
}

/// Sorts jobs into levels, so that each job comes after its parents and no two jobs of a level
/// depend on each other. Parents outside `jobs` are ignored.
///
/// # Errors
/// If jobs depend on each other in a cycle: the names of these jobs, and of those that depend on
/// them.
pub fn in_levels<T>(
    jobs: BTreeMap<JobName, T>,
    spec_of: impl Fn(&T) -> &JobSpec,
) -> Result<Vec<Vec<T>>, Vec<JobName>> {
    let mut children: BTreeMap<JobName, Vec<JobName>> = BTreeMap::new();
    // For each job that is not sorted yet, the number of its parents that are not sorted either.
    let mut open: BTreeMap<JobName, (usize, T)> = BTreeMap::new();
    let names: BTreeSet<JobName> = jobs.keys().cloned().collect();
    for (name, job) in jobs {
        let parents: BTreeSet<&JobName> =
            spec_of(&job).rules().parents.iter().filter(|name| names.contains(name)).collect();
        for parent in &parents {
            children.entry((*parent).clone()).or_default().push(name.clone());
        }
        let count = parents.len();
        open.insert(name, (count, job));
    }
    let is_first = |(_, (count, _)): &(&JobName, &(usize, T))| *count == 0;
    let mut next: BTreeSet<JobName> =
        open.iter().filter(is_first).map(|(name, _)| name.clone()).collect();
    let mut levels = Vec::new();
    while !next.is_empty() {
        let mut level = Vec::with_capacity(next.len());
        for name in std::mem::take(&mut next) {
            for child in children.remove(&name).unwrap_or_default() {
                if let Some((count, _)) = open.get_mut(&child) {
                    *count -= 1;
                    if *count == 0 {
                        next.insert(child);
                    }
                }
            }
            level.extend(open.remove(&name).map(|(_, job)| job));
        }
        levels.push(level);
    }
    if open.is_empty() { Ok(levels) } else { Err(open.into_keys().collect()) }
}

impl State {
    /// Returns the jobs that depend on this one.
    pub fn children_of(&self, job: &JobName) -> impl Iterator<Item = &JobName> {
        self.flows.children_of(job)
    }

    /// Checks the parents of a job. The cost is at most that of the smaller side of a new
    /// dependency: the jobs before the parent, or those after the child.
    ///
    /// # Errors
    /// If a parent does not exist, or depends on the job itself.
    pub fn check_parents(&self, spec: &JobSpec) -> Result<(), ParentError> {
        let parents = &spec.rules().parents;
        let is_missing =
            |name: &&JobName| **name != spec.name && !self.catalog.jobs().contains_key(*name);
        if let Some(missing) = parents.iter().find(is_missing) {
            return Err(ParentError::NotFound(missing.clone()));
        }
        let known = self.catalog.parents_of(&spec.name);
        let new: Vec<&JobName> = parents.iter().filter(|name| !known.contains(name)).collect();
        match self.is_before_any(&spec.name, &new).then(|| self.way_up(&spec.name, &new)) {
            Some(Some(circle)) => Err(ParentError::Circle(circle)),
            Some(None) | None => Ok(()),
        }
    }

    /// Returns whether one of `others` is `job` or depends on it. The search alternates between the
    /// children of the job and the parents of the others, and ends as soon as one side is
    /// exhausted.
    fn is_before_any(&self, job: &JobName, others: &[&JobName]) -> bool {
        if others.is_empty() {
            return false;
        }
        let (mut below, mut above) = (BTreeSet::from([job]), BTreeSet::new());
        let (mut down, mut up) = (vec![job], Vec::new());
        for other in others {
            if *other == job {
                return true;
            }
            if above.insert(*other) {
                up.push(*other);
            }
        }
        while let (Some(low), Some(high)) = (down.pop(), up.pop()) {
            for child in self.children_of(low) {
                if above.contains(child) {
                    return true;
                }
                if below.insert(child) {
                    down.push(child);
                }
            }
            for parent in self.catalog.parents_of(high) {
                if below.contains(parent) {
                    return true;
                }
                if above.insert(parent) {
                    up.push(parent);
                }
            }
        }
        false
    }

    /// Returns the cycle from `job` through one of `parents` and its own parents back to `job`.
    fn way_up(&self, job: &JobName, parents: &[&JobName]) -> Option<Vec<JobName>> {
        let mut reached_from: BTreeMap<&JobName, &JobName> = BTreeMap::new();
        let mut open: Vec<(&JobName, &JobName)> = parents.iter().map(|it| (*it, job)).collect();
        while let Some((name, from)) = open.pop() {
            if name == job {
                let before = |name: &&JobName| reached_from.get(*name).copied();
                let mut way = vec![job.clone()];
                way.extend(std::iter::successors(Some(from), before).cloned());
                way.reverse();
                return Some(way);
            }
            if let Entry::Vacant(entry) = reached_from.entry(name) {
                entry.insert(from);
                open.extend(self.catalog.parents_of(name).iter().map(|parent| (parent, name)));
            }
        }
        None
    }

    /// Returns a job and all jobs that depend on it, without those that `role` may not delete.
    pub(crate) fn own_tree(&self, role: Option<&Role>, job: &JobName) -> Vec<JobName> {
        let (mut open, mut seen, mut found) = (vec![job], BTreeSet::new(), Vec::new());
        while let Some(name) = open.pop() {
            if seen.insert(name) {
                open.extend(self.own_children(role, name));
                found.push(name.clone());
            }
        }
        found
    }

    /// Returns the first jobs of a job. A job without parents is its own.
    #[doc(hidden)]
    pub fn firsts_of(&self, job: &JobName) -> Arc<[JobName]> {
        self.flows.firsts_of(job)
    }

    /// Returns a warning if a job has too many first jobs to keep their runs apart.
    pub fn too_many_first_jobs(&self, spec: &JobSpec) -> Option<String> {
        (self.flows.firsts().contains_key(&spec.name) && self.flows.is_first(&spec.name)).then(|| {
            format!(
                "the job runs after more than {ROOT_JOBS_MAX} jobs without parents: a later job \
                 with several parents treats it as independent of them"
            )
        })
    }

    /// Returns the parents of a job, each with its first jobs.
    pub(crate) fn parents(&self, job: &JobName) -> Parents {
        let parents = self.catalog.parents_of(job).iter();
        Parents::new(parents.map(|parent| (parent.clone(), self.firsts_of(parent))).collect())
    }

    /// Returns the run of a child for `time` that waits for parents, or else the oldest one: its
    /// time, and these parents.
    pub(crate) fn awaited_parents(
        &self,
        job: &JobName,
        time: Option<Wall>,
    ) -> Option<(Wall, Vec<JobName>)> {
        self.flows.joins().get(job)?.awaited(&self.parents(job), time)
    }
}
