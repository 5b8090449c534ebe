//! When the history under the name of a job was last deleted: [`ClearedHistories`].

use std::sync::Arc;

use imbl::OrdMap;

use crate::id::{JobName, LogIndex};
use crate::model::job::Job;
use crate::model::lineage::Rename;
use crate::time::Wall;

/// The number of names without a job that are remembered, at least.
const DELETED_NAMES_KEPT: usize = 4_096;

/// Returns the oldest of too many `names` that none of `jobs` has. `entry` gives the age of one.
pub(super) fn names_to_forget<T>(
    names: &OrdMap<JobName, T>,
    entry: impl Fn(&T) -> LogIndex,
    jobs: &OrdMap<JobName, Arc<Job>>,
) -> Vec<JobName> {
    if names.len() < jobs.len() + 2 * DELETED_NAMES_KEPT {
        return Vec::new();
    }
    let gone = names.iter().filter(|(name, _)| !jobs.contains_key(*name));
    let mut gone = Vec::from_iter(gone.map(|(name, it)| (entry(it), name)));
    gone.sort();
    gone.into_iter().rev().skip(DELETED_NAMES_KEPT).map(|(_, name)| name.clone()).collect()
}

/// The entry and the time of a deletion, and the new name of the history if that was a rename.
pub(super) type Deletion = (LogIndex, Wall, Option<JobName>);

/// The last deletion of a history, with or without its job, by name. A rename takes the history
/// from the old name. The name of an existing job is never forgotten.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct ClearedHistories(pub(super) OrdMap<JobName, Deletion>);

impl ClearedHistories {
    /// Notes a deletion, and forgets the oldest of too many names that none of `jobs` has.
    pub(super) fn note(
        &mut self,
        name: &JobName,
        (index, at, new_name): Deletion,
        jobs: &OrdMap<JobName, Arc<Job>>,
    ) {
        let last = self.0.entry(name.clone()).or_insert((index, at, None));
        *last = (last.0.max(index), last.1.max(at), new_name);
        for name in names_to_forget(&self.0, |it| it.0, jobs) {
            self.0.remove(&name);
        }
    }

    /// Notes a rename. The last deletion under the old name counts for the new name too. A history
    /// that returns to its former name is no longer missing there.
    pub(super) fn rename(
        &mut self,
        Rename { from, to }: Rename<'_>,
        (index, at): (LogIndex, Wall),
        jobs: &OrdMap<JobName, Arc<Job>>,
    ) {
        if self.0.get(to).is_some_and(|(.., new_name)| new_name.as_ref() == Some(from)) {
            self.0.remove(to);
        }
        if let Some((index, at, _)) = self.0.get(from).cloned() {
            self.note(to, (index, at, None), jobs);
        }
        self.note(from, (index, at, Some(to.clone())), jobs);
    }

    /// Replaces the time of each deletion.
    pub(super) fn move_times(&mut self, new_time: impl Fn(LogIndex, Wall) -> Wall) {
        let all = std::mem::take(&mut self.0).into_iter();
        self.0 =
            all.map(|(name, (index, at, to))| (name, (index, new_time(index, at), to))).collect();
    }
}
