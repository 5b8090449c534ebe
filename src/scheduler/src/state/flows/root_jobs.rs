//! The first jobs of each job: its ancestors without parents, with which its workflows begin.
//!
//! **Invariants**
//! - Between log entries `firsts` holds the first jobs of exactly the jobs
//!   with parents, sorted by name. It is derived from the jobs.
//! - A job that would have more than [`ROOT_JOBS_MAX`] is its own first job.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::Flows;
use crate::id::JobName;
use crate::state::catalog::Catalog;

/// The most first jobs of one job. Each of its runs names a run of each of them, so this keeps the
/// cost of a workflow linear.
pub(crate) const ROOT_JOBS_MAX: usize = 256;

impl Flows {
    /// Returns the first jobs of a job. A job without parents is its own.
    pub(crate) fn firsts_of(&self, job: &JobName) -> Arc<[JobName]> {
        self.firsts.get(job).cloned().unwrap_or_else(|| Arc::from([job.clone()]))
    }

    /// Returns whether each run of this job begins a run of a workflow.
    pub(crate) fn is_first(&self, job: &JobName) -> bool {
        self.firsts.get(job).is_none_or(|firsts| firsts.first() == Some(job))
    }

    /// Updates `firsts` after parents have changed. Returns the jobs that now have other parents
    /// (`true`), or a parent with other first jobs (`false`).
    pub(crate) fn update_firsts(
        &mut self,
        rewired: &BTreeSet<JobName>,
        catalog: &Catalog,
    ) -> BTreeMap<JobName, bool> {
        let mut changed: BTreeMap<_, _> = rewired.iter().map(|job| (job.clone(), true)).collect();
        let differs =
            |job: &&JobName| self.derive_firsts(job, catalog).as_ref() != self.firsts.get(*job);
        for job in self.parents_first(rewired.iter().filter(differs)) {
            let before = self.firsts_of(&job);
            match self.derive_firsts(&job, catalog) {
                Some(firsts) => self.firsts.insert(job.clone(), firsts),
                None => self.firsts.remove(&job),
            };
            if before != self.firsts_of(&job) {
                for child in self.children_of(&job) {
                    changed.entry(child.clone()).or_insert(false);
                }
            }
        }
        changed
    }

    /// Returns the first jobs that follow from those of the parents; `None` without parents.
    fn derive_firsts(&self, job: &JobName, catalog: &Catalog) -> Option<Arc<[JobName]>> {
        let each: Vec<_> = catalog.parents_of(job).iter().map(|it| self.firsts_of(it)).collect();
        let widest = each.iter().max_by_key(|firsts| firsts.len())?;
        let all: BTreeSet<&JobName> = each.iter().flat_map(|firsts| firsts.iter()).collect();
        Some(match all.len() {
            count if count == widest.len() => Arc::clone(widest),
            count if count > ROOT_JOBS_MAX => Arc::from([job.clone()]),
            _ => all.into_iter().cloned().collect(),
        })
    }

    /// Returns these jobs and all jobs after them, each after those of its parents that are listed.
    pub(crate) fn parents_first<'a>(
        &'a self,
        jobs: impl Iterator<Item = &'a JobName>,
    ) -> Vec<JobName> {
        // For each job, the number of its parents that are to be listed and are not yet.
        let mut awaited: BTreeMap<&JobName, usize> = jobs.map(|job| (job, 0)).collect();
        let mut open: Vec<&JobName> = awaited.keys().copied().collect();
        while let Some(job) = open.pop() {
            for child in self.children_of(job) {
                *awaited.entry(child).or_insert_with(|| {
                    open.push(child);
                    0
                }) += 1;
            }
        }
        let mut sorted: Vec<&JobName> =
            awaited.iter().filter(|(_, count)| **count == 0).map(|(job, _)| *job).collect();
        let mut next = 0;
        while let Some(job) = sorted.get(next).copied() {
            next += 1;
            for child in self.children_of(job) {
                if let Some(count) = awaited.get_mut(child) {
                    *count -= 1;
                    sorted.extend((*count == 0).then_some(child));
                }
            }
        }
        sorted.into_iter().cloned().collect()
    }
}
