//! When the history under the name of a job was last deleted: [`ClearedHistories`].

use std::sync::Arc;

use imbl::OrdMap;

use crate::id::{JobName, LogIndex};
use crate::model::job::Job;
use crate::time::Wall;

/// The number of names without a job that are remembered, at least.
const DELETED_NAMES_KEPT: usize = 4_096;

/// The entry and the time of the last deletion of a history, with or without its job, by name. The
/// name of an existing job is never forgotten.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct ClearedHistories(pub(super) OrdMap<JobName, (LogIndex, Wall)>);

impl ClearedHistories {
    /// Notes a deletion, and forgets the oldest of too many names that none of `jobs` has.
    pub(super) fn note(
        &mut self,
        name: &JobName,
        (index, at): (LogIndex, Wall),
        jobs: &OrdMap<JobName, Arc<Job>>,
    ) {
        let last = self.0.entry(name.clone()).or_insert((index, at));
        *last = (last.0.max(index), last.1.max(at));
        if self.0.len() >= jobs.len() + 2 * DELETED_NAMES_KEPT {
            let gone = self.0.iter().filter(|(name, _)| !jobs.contains_key(*name));
            let mut gone = Vec::from_iter(gone.map(|(name, it)| (it.0, name.clone())));
            gone.sort();
            for (_, name) in gone.iter().rev().skip(DELETED_NAMES_KEPT) {
                self.0.remove(name);
            }
        }
    }

    /// Lets the last deletion under the old name of a job count for its new name too.
    pub(super) fn copy(&mut self, from: &JobName, to: &JobName, jobs: &OrdMap<JobName, Arc<Job>>) {
        if let Some(deletion) = self.0.get(from).copied() {
            self.note(to, deletion, jobs);
        }
    }

    /// Replaces the time of each deletion.
    pub(super) fn move_times(&mut self, new_time: impl Fn(LogIndex, Wall) -> Wall) {
        let all = std::mem::take(&mut self.0).into_iter();
        self.0 = all.map(|(name, (index, at))| (name, (index, new_time(index, at)))).collect();
    }
}
