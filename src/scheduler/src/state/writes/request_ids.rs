//! The ids with which clients have asked for runs, so that a repeated request starts no second one.

use std::time::Duration;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use crate::id::{ExecutionId, JobName, LogIndex};
use crate::model::job::Job;
use crate::time::Wall;

/// How long an id is remembered.
pub const REMEMBERED_FOR: Duration = Duration::from_secs(86_400);

/// How long the id of a delivery to a hook is remembered. GitHub can repeat one after days.
pub(crate) const DELIVERY_REMEMBERED_FOR: Duration = Duration::from_secs(7 * 86_400);

/// The most ids that are remembered. Beyond it the oldest are forgotten.
pub const IDS_MAX: usize = 100_000;

/// The most bytes of an id.
pub const ID_LEN_MAX: usize = 256;

/// The entry that has created a job, and the id of a request for it. One entry can create many
/// jobs, so from level 12 on the id follows the [`prefix`] of its job.
pub(crate) type Key = (LogIndex, String);

fn prefix(job: &JobName) -> String {
    format!("{job}\0")
}

/// Returns the key of a request for this job alone.
pub(crate) fn own_key(job: &Job, id: &str) -> Key {
    (job.created, prefix(&job.spec.name) + id)
}

/// Returns the key below level 12, which counts for all jobs that the same entry has created.
pub(crate) fn shared_key(job: &Job, id: &str) -> Key {
    (job.created, id.to_owned())
}

/// The runs that requests with an id have created.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "Vec<(ExecutionId, (Key, Wall))>", into = "Vec<(ExecutionId, (Key, Wall))>")]
pub(crate) struct RequestIds {
    /// Each id counts until [`REMEMBERED_FOR`] after its time, which can be in the future.
    by_run: OrdMap<ExecutionId, (Key, Wall)>,
    pub(super) by_key: OrdMap<Key, ExecutionId>,
}

impl RequestIds {
    /// Returns the run that a request with this id has created, while the id is remembered.
    pub(crate) fn run_of(&self, key: &Key, now: Wall) -> Option<ExecutionId> {
        let run = self.by_key.get(key)?;
        let (_, at) = self.by_run.get(run)?;
        (now.saturating_since(*at) < REMEMBERED_FOR).then_some(*run)
    }

    /// Returns the run that a request with this id has created for a job, at any level.
    pub(crate) fn run_for(&self, job: &Job, id: &str, now: Wall) -> Option<ExecutionId> {
        self.run_of(&own_key(job, id), now).or_else(|| self.run_of(&shared_key(job, id), now))
    }

    /// Moves the ids of a job to its new name, and forgets those of a deleted job of that name.
    pub(super) fn rename(&mut self, job: &Job, to: &JobName) {
        self.take_all(job.created, to);
        for (id, run, at) in self.take_all(job.created, &job.spec.name) {
            self.remember((job.created, prefix(to) + id.as_str()), run, at, REMEMBERED_FOR);
        }
    }

    /// Removes the ids of one job, and returns them with their runs and times.
    fn take_all(&mut self, created: LogIndex, job: &JobName) -> Vec<(String, ExecutionId, Wall)> {
        let (prefix, mut taken) = (prefix(job), Vec::new());
        let first: Key = (created, prefix.clone());
        while let Some((key, run)) = self.by_key.get_next(&first).map(|(k, run)| (k.clone(), *run))
            && key.0 == created
            && let Some(id) = key.1.strip_prefix(prefix.as_str())
        {
            self.by_key.remove(&key);
            if let Some((_, at)) = self.by_run.get(&run).filter(|it| it.0 == key).cloned() {
                self.by_run.remove(&run);
                taken.push((id.to_owned(), run, at));
            }
        }
        taken
    }

    pub(super) fn remember(&mut self, key: Key, run: ExecutionId, now: Wall, lasts: Duration) {
        if let Some(earlier) = self.by_key.insert(key.clone(), run) {
            self.by_run.remove(&earlier);
        }
        self.by_run.insert(run, (key, now + lasts.saturating_sub(REMEMBERED_FOR)));
    }

    pub(super) fn forget_old(&mut self, now: Wall) {
        while let Some((oldest, (key, at))) = self.by_run.get_min().cloned()
            && (self.by_run.len() > IDS_MAX || now.saturating_since(at) >= REMEMBERED_FOR)
        {
            self.by_run.remove(&oldest);
            self.by_key.remove(&key);
        }
    }
}

impl From<Vec<(ExecutionId, (Key, Wall))>> for RequestIds {
    fn from(all: Vec<(ExecutionId, (Key, Wall))>) -> Self {
        let by_key = all.iter().map(|(run, (key, _))| (key.clone(), *run)).collect();
        Self { by_run: all.into_iter().collect(), by_key }
    }
}

impl From<RequestIds> for Vec<(ExecutionId, (Key, Wall))> {
    fn from(ids: RequestIds) -> Self {
        ids.by_run.into_iter().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delivery_is_remembered_for_a_week_among_ids_that_last_a_day() {
        let (mut ids, day) = (RequestIds::default(), |day: i64| Wall::from_secs(day * 86_400));
        let key = |id: &str| (LogIndex(1), id.to_owned());
        ids.remember(key("hook"), "1-0".parse().unwrap(), day(0), DELIVERY_REMEMBERED_FOR);
        ids.remember(key("api"), "2-0".parse().unwrap(), day(2), REMEMBERED_FOR);
        let known = |at| ["hook", "api"].map(|id| ids.run_of(&key(id), day(at)).is_some());
        assert_eq!([2, 6, 7].map(known), [[true, true], [true, false], [false, false]]);
    }
}
