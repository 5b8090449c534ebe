//! Retention of the execution history in the reference model: [`KeptRecords`].
//!
//! It gets the records that the log adds, and decides by the documented limits which of them are
//! deleted, and by which entry.

use std::collections::{BTreeMap, BTreeSet};

use cronclave_core::history::change::Change;
use cronclave_core::history::retention::Limits;
use cronclave_core::id::{ExecutionId, JobName, LogIndex};
use cronclave_core::jobs::execution::Execution;
use cronclave_core::time::Wall;

/// Size of a record besides its texts, in bytes.
const OVERHEAD: u64 = 512;

/// The most records that one new record deletes, besides those that make room for it.
const DELETED_MAX: u64 = 64;

/// The limit because of which a record is deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Bound {
    Rows,
    Bytes,
    Age,
}

/// The records that every server has to have. See the [module](self).
#[derive(Debug, Default)]
pub(crate) struct KeptRecords {
    /// The end of each record, by job.
    by_job: BTreeMap<JobName, BTreeMap<ExecutionId, Wall>>,
    /// Job and size of each record, by its end.
    by_end: BTreeMap<(Wall, ExecutionId), (JobName, u64)>,
    bytes: u64,
    /// The run of each record of a step. A run counts once, and is deleted with its steps.
    runs: BTreeMap<ExecutionId, ExecutionId>,
    /// The scheduled time of each record of a rerun. These have the limit of a job for themselves.
    reruns: BTreeMap<ExecutionId, Wall>,
    /// Number and size of the records after each entry that changed them.
    sizes: BTreeMap<LogIndex, (u64, u64)>,
    /// The entries that deleted a record (true), or brought it back with a corrected result.
    deletions: BTreeMap<ExecutionId, Vec<(LogIndex, bool)>>,
}

impl KeptRecords {
    /// Applies the changes of an entry. Returns the reason for each record that it deletes.
    pub(crate) fn apply(
        &mut self,
        limits: Limits,
        index: LogIndex,
        changes: &[Change],
    ) -> Vec<Bound> {
        let mut reached = Vec::new();
        for change in changes {
            match change {
                Change::Put(ours) => self.put(limits, index, ours, &mut reached),
                Change::Forget(job) => {
                    let ids: BTreeSet<_> = self
                        .by_job
                        .get(job)
                        .into_iter()
                        .flat_map(BTreeMap::keys)
                        .copied()
                        .collect();
                    ids.into_iter().for_each(|id| self.remove(job, id));
                }
                Change::Rename { from, to } => self.rename(from, to),
                Change::Did(_) => continue,
            }
            self.sizes.insert(index, (self.by_end.len() as u64, self.bytes));
        }
        reached
    }

    fn rename(&mut self, from: &JobName, to: &JobName) {
        let own = self.by_job.remove(from).unwrap_or_default();
        let (old_len, new_len) = (from.as_str().len() as u64, to.as_str().len() as u64);
        for (id, end) in &own {
            if let Some((job, size)) = self.by_end.get_mut(&(*end, *id)) {
                (*job, *size) = (to.clone(), *size + new_len - old_len);
                self.bytes = self.bytes + new_len - old_len;
            }
        }
        self.by_job.insert(to.clone(), own);
    }

    fn put(
        &mut self,
        limits: Limits,
        index: LogIndex,
        execution: &Execution,
        reached: &mut Vec<Bound>,
    ) {
        self.remove(&execution.job, execution.id);
        let node = execution.node.as_ref().map_or(0, |node| node.name.as_str().len());
        let size = OVERHEAD
            + (execution.output.len()
                + execution.reason.len()
                + execution.job.as_str().len()
                + node
                + execution.values_len()) as u64;
        let end = execution.finished_at.unwrap_or(execution.claimed_at);
        self.by_job.entry(execution.job.clone()).or_default().insert(execution.id, end);
        self.by_end.insert((end, execution.id), (execution.job.clone(), size));
        self.bytes += size;
        self.runs.extend(execution.course.step.as_ref().map(|step| (execution.id, step.run)));
        if execution.course.is_kept_as_rerun {
            self.reruns.insert(execution.id, execution.time());
        }
        if let Some(deletions) = self.deletions.get_mut(&execution.id) {
            deletions.push((index, false));
        }
        for _ in 0..DELETED_MAX + size.div_ceil(OVERHEAD) {
            let Some((job, id, bound)) = self.excess(limits, (&execution.job, execution.id), end)
            else {
                break;
            };
            let own = &self.by_job[&job];
            let run = *self.runs.get(&id).filter(|run| own.contains_key(run)).unwrap_or(&id);
            let steps = own.keys().filter(|it| self.runs.get(it) == Some(&run));
            for id in steps.copied().chain([run]).collect::<Vec<_>>() {
                self.remove(&job, id);
                self.deletions.entry(id).or_default().push((index, true));
            }
            reached.push(bound);
        }
    }

    /// Returns the next record to delete after the execution `added` of `job` has ended at `now`.
    fn excess(
        &self,
        limits: Limits,
        (job, added): (&JobName, ExecutionId),
        now: Wall,
    ) -> Option<(JobName, ExecutionId, Bound)> {
        let own = self.by_job.get(job)?;
        if own.len() as u64 > limits.rows_per_job {
            let mut runs = own.keys().filter(|id| !self.runs.contains_key(id));
            let (reruns, regular): (Vec<&ExecutionId>, Vec<_>) =
                runs.clone().partition(|id| self.reruns.contains_key(id));
            if regular.len() as u64 > limits.rows_per_job {
                return Some((job.clone(), *runs.next()?, Bound::Rows));
            }
            if reruns.len() as u64 > limits.rows_per_job {
                let others = reruns.into_iter().filter(|id| **id != added);
                return Some((job.clone(), *others.min_by_key(|id| self.reruns[id])?, Bound::Rows));
            }
        }
        let ((end, id), (job, _)) = self.by_end.first_key_value()?;
        let is_old = now.saturating_since(*end) > limits.age;
        let bound = if is_old { Bound::Age } else { Bound::Bytes };
        (is_old || self.bytes > limits.bytes).then(|| (job.clone(), *id, bound))
    }

    fn remove(&mut self, job: &JobName, id: ExecutionId) {
        let end = self.by_job.get_mut(job).and_then(|own| own.remove(&id));
        if let Some((_, size)) = end.and_then(|end| self.by_end.remove(&(end, id))) {
            self.bytes -= size;
        }
    }

    /// Returns number and size of the records after the entry at `index`.
    pub(crate) fn size_at(&self, index: LogIndex) -> (u64, u64) {
        self.sizes.range(..=index).next_back().map_or((0, 0), |(_, size)| *size)
    }

    /// Returns whether a job has this record now.
    pub(crate) fn has(&self, job: &JobName, id: ExecutionId) -> bool {
        self.by_job.get(job).is_some_and(|own| own.contains_key(&id))
    }

    /// Returns whether a limit has deleted this record, as of the entry at `index`.
    pub(crate) fn is_deleted(&self, id: ExecutionId, index: LogIndex) -> bool {
        self.deletions_of(id).iter().rfind(|(by, _)| *by <= index).is_some_and(|(_, is_so)| *is_so)
    }

    /// Returns the entries that deleted this record (true) or brought it back.
    pub(crate) fn deletions_of(&self, id: ExecutionId) -> &[(LogIndex, bool)] {
        self.deletions.get(&id).map_or(&[], Vec::as_slice)
    }
}
