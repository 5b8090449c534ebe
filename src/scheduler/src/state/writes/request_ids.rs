//! The ids with which clients have asked for runs, so that a repeated request starts no second one.

use std::time::Duration;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use crate::id::{ExecutionId, JobName, LogIndex};
use crate::model::job::Job;
use crate::state::level::Level;
use crate::time::Wall;

/// How long an id is remembered.
pub const REMEMBERED_FOR: Duration = Duration::from_secs(86_400);

/// How long the id of a delivery to a hook is remembered. GitHub can repeat one after days.
pub(crate) const DELIVERY_REMEMBERED_FOR: Duration = Duration::from_secs(7 * 86_400);

/// The most ids that are remembered. Beyond it the oldest are forgotten.
pub const IDS_MAX: usize = 100_000;

/// The most bytes of an id.
pub const ID_LEN_MAX: usize = 256;

/// The most replaced ids that are kept in the raise to level 12. They fit into one log entry.
const REPLACED_MAX: usize = 10_000;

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
    /// The rounds of a workflow are one run, so from level 12 on a run can have several ids.
    by_run: OrdMap<(ExecutionId, Key), Wall>,
    /// Below level 12 it also has the ids that a later id of their run has replaced. They count as
    /// long as that one, and no snapshot has them.
    pub(super) by_key: OrdMap<Key, ExecutionId>,
}

impl RequestIds {
    /// Returns the run that a request with this id has created, while the id is remembered.
    pub(crate) fn run_of(&self, key: &Key, now: Wall) -> Option<ExecutionId> {
        let run = self.by_key.get(key)?;
        let own = self.by_run.get(&(*run, key.clone()));
        let at = own.or_else(|| self.first_of(*run).map(|it| it.1))?;
        (now.saturating_since(*at) < REMEMBERED_FOR).then_some(*run)
    }

    fn first_of(&self, run: ExecutionId) -> Option<(&(ExecutionId, Key), &Wall)> {
        self.by_run.range((run, Key::default())..).next().filter(|((of, _), _)| *of == run)
    }

    /// Returns the run that a request with this id has created for a job, at any level.
    pub(crate) fn run_for(&self, job: &Job, id: &str, now: Wall) -> Option<ExecutionId> {
        self.run_of(&own_key(job, id), now).or_else(|| self.run_of(&shared_key(job, id), now))
    }

    /// Moves the ids of a job to its new name, and forgets those of a deleted job of that name.
    pub(super) fn rename(&mut self, job: &Job, to: &JobName) {
        self.take_all(job.created, to);
        for (id, run, at) in self.take_all(job.created, &job.spec.name) {
            self.insert((job.created, prefix(to) + id.as_str()), run, at);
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
            if let Some(at) = self.by_run.remove(&(run, key.clone())) {
                taken.push((id.to_owned(), run, at));
            }
        }
        taken
    }

    pub(super) fn remember(
        &mut self,
        key: Key,
        run: ExecutionId,
        (now, lasts): (Wall, Duration),
        level: Level,
    ) {
        if level < Level::OWN_REQUEST_IDS {
            for run in self.by_key.get(&key).copied().into_iter().chain([run]) {
                if let Some(replaced) = self.first_of(run).map(|it| it.0.clone()) {
                    self.by_run.remove(&replaced);
                }
            }
        }
        self.insert(key, run, now + lasts.saturating_sub(REMEMBERED_FOR));
    }

    fn insert(&mut self, key: Key, run: ExecutionId, at: Wall) {
        if let Some(earlier) = self.by_key.insert(key.clone(), run) {
            self.by_run.remove(&(earlier, key.clone()));
        }
        self.by_run.insert((run, key), at);
    }

    /// Forgets the replaced ids from below level 12, as a server does that loads a snapshot.
    pub(super) fn forget_replaced(&mut self) {
        self.by_key = self.by_run.keys().map(|(run, key)| (key.clone(), *run)).collect();
    }

    /// Returns the replaced ids from below level 12 that this server has, and that may still count.
    pub(crate) fn replaced(&self) -> Vec<(Key, ExecutionId)> {
        let is_replaced = |(key, run): &(Key, ExecutionId)| {
            self.first_of(*run).is_some() && !self.by_run.contains_key(&(*run, key.clone()))
        };
        let all = self.by_key.iter().map(|(key, run)| (key.clone(), *run));
        all.filter(is_replaced).take(REPLACED_MAX).collect()
    }

    /// Remembers the [replaced](Self::replaced) ids of a leader, as long as those of their runs.
    pub(super) fn keep_replaced(&mut self, ids: &[(Key, ExecutionId)]) {
        for (key, run) in ids {
            if let Some(at) = self.first_of(*run).map(|it| *it.1)
                && !self.by_key.contains_key(key)
            {
                self.insert(key.clone(), *run, at);
            }
        }
    }

    pub(super) fn forget_old(&mut self, now: Wall) {
        while let Some((oldest, at)) = self.by_run.get_min().cloned()
            && (self.by_run.len() > IDS_MAX || now.saturating_since(at) >= REMEMBERED_FOR)
        {
            self.by_run.remove(&oldest);
            self.by_key.remove(&oldest.1);
        }
    }
}

impl From<Vec<(ExecutionId, (Key, Wall))>> for RequestIds {
    fn from(all: Vec<(ExecutionId, (Key, Wall))>) -> Self {
        let by_key = all.iter().map(|(run, (key, _))| (key.clone(), *run)).collect();
        let by_run = all.into_iter().map(|(run, (key, at))| ((run, key), at)).collect();
        Self { by_run, by_key }
    }
}

impl From<RequestIds> for Vec<(ExecutionId, (Key, Wall))> {
    fn from(ids: RequestIds) -> Self {
        ids.by_run.into_iter().map(|((run, key), at)| (run, (key, at))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delivery_is_remembered_for_a_week_among_ids_that_last_a_day() {
        let (mut ids, day) = (RequestIds::default(), |day: i64| Wall::from_secs(day * 86_400));
        let key = |id: &str| (LogIndex(1), id.to_owned());
        ids.remember(
            key("hook"),
            "1-0".parse().unwrap(),
            (day(0), DELIVERY_REMEMBERED_FOR),
            Level::KNOWN,
        );
        ids.remember(key("api"), "2-0".parse().unwrap(), (day(2), REMEMBERED_FOR), Level::KNOWN);
        let known = |at| ["hook", "api"].map(|id| ids.run_of(&key(id), day(at)).is_some());
        assert_eq!([2, 6, 7].map(known), [[true, true], [true, false], [false, false]]);
    }

    #[test]
    fn each_id_of_a_run_lasts_its_own_day_also_after_a_snapshot() {
        let hour = |hour: i64| Wall::from_secs(hour * 3_600);
        let key = |id: &str| (LogIndex(1), id.to_owned());
        let of_two_rounds = |level: Level| {
            let mut ids = RequestIds::default();
            for (id, at) in [("first", 0), ("second", 2)] {
                ids.remember(key(id), "1-0".parse().unwrap(), (hour(at), REMEMBERED_FOR), level);
            }
            ids
        };
        let known = |ids: &RequestIds, at: i64| {
            ["first", "second"].map(|id| ids.run_of(&key(id), hour(at)).is_some())
        };
        let mut ids = of_two_rounds(Level(12));
        assert_eq!(RequestIds::from(Vec::from(ids.clone())), ids);
        assert_eq!([23, 25].map(|at| known(&ids, at)), [[true, true], [false, true]]);
        ids.forget_old(hour(26));
        assert_eq!(ids, RequestIds::default());

        let mut old = of_two_rounds(Level(11));
        let loaded = RequestIds::from(Vec::from(old.clone()));
        assert_eq!([known(&old, 25), known(&loaded, 3)], [[true, true], [false, true]], "0.7.0");
        let replaced = old.replaced();
        old.forget_replaced();
        assert_eq!(old, loaded);
        old.keep_replaced(&replaced);
        assert_eq!(RequestIds::from(Vec::from(old.clone())), old);
        assert_eq!([25, 26].map(|at| known(&old, at)), [[true, true], [false, false]]);
    }
}
