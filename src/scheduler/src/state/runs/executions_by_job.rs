//! Index of execution ids by job.

use imbl::{OrdMap, OrdSet};

use crate::id::{ExecutionId, JobName};

/// The ids of executions, by the name of their job.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ByJob(OrdMap<JobName, OrdSet<ExecutionId>>);

impl ByJob {
    /// Returns the jobs that have executions.
    pub(crate) fn jobs(&self) -> impl Iterator<Item = &JobName> {
        self.0.keys()
    }

    pub(super) fn insert(&mut self, job: &JobName, id: ExecutionId) {
        self.0.entry(job.clone()).or_default().insert(id);
    }

    pub(super) fn remove(&mut self, job: &JobName, id: ExecutionId) {
        if let Some(ids) = self.0.get_mut(job) {
            ids.remove(&id);
            if ids.is_empty() {
                self.0.remove(job);
            }
        }
    }

    /// Returns the ids of the job's executions, ascending.
    pub(crate) fn of(&self, job: &JobName) -> impl DoubleEndedIterator<Item = ExecutionId> {
        self.0.get(job).into_iter().flat_map(|ids| ids.iter().copied())
    }

    pub(crate) fn len_of(&self, job: &JobName) -> usize {
        self.0.get(job).map_or(0, OrdSet::len)
    }
}
