//! The times that have run under the name of a job, while the job cannot hold them: [`PastTimes`].

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use crate::id::JobName;
use crate::model::job::Job;
use crate::model::served_times::Served;
use crate::time::{TICK, Wall};

/// The number of names that are remembered, at least.
const NAMES_KEPT: usize = 4_096;

/// The most times of `@at` and `@after` that are remembered for one name.
pub(crate) const SINGLE_TIMES_MAX: usize = 16;

/// The times that have run, of jobs that were deleted, renamed or given another schedule. A job
/// holds its periods itself unless it is an interval, which they must not hold up.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct PastTimes(pub(super) OrdMap<JobName, Record>);

/// The times that have run under one name.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Record {
    /// The last cursor of the job. The records with the oldest ones are forgotten first.
    cursor: Wall,
    /// The periods in which the job has run. Only the closed spans count.
    served: Served,
    /// The times of `@at` and `@after` for which it has run, the last added at the end. A job that
    /// is saved in the window of an `@after` runs later than that time, so periods do not show it.
    single_times: Vec<Wall>,
}

impl Record {
    fn add_single_times(&mut self, times: &[Wall]) {
        let all = &mut self.single_times;
        all.retain(|at| !times.contains(at));
        all.extend(times);
        all.drain(..all.len().saturating_sub(SINGLE_TIMES_MAX));
    }
}

impl PastTimes {
    /// Remembers the periods in which a job has run.
    pub(super) fn keep_periods(&mut self, job: &Job) {
        if job.served != Served::nothing(job.cursor) {
            let mut served = job.served.clone();
            served.pass_over(job.cursor, job.cursor, job.cursor);
            self.edit(&job.spec.name, job.cursor, |record| add_spans(&mut record.served, &served));
        }
    }

    /// Gives a job the periods that are remembered for its name.
    pub(super) fn return_periods(&mut self, job: &mut Job) {
        let Some(record) = self.0.remove(&job.spec.name) else { return };
        add_spans(&mut job.served, &record.served);
        if !record.single_times.is_empty() {
            self.0.insert(job.spec.name.clone(), Record { served: Served::default(), ..record });
        }
    }

    /// Remembers that a job has run for these times of `@at` and `@after`.
    pub(super) fn keep_single_times(&mut self, job: &Job, times: &[Wall]) {
        if !times.is_empty() {
            self.edit(&job.spec.name, job.cursor, |record| record.add_single_times(times));
        }
    }

    /// Adds the single times of a backup to a name. Those that it already has are kept first.
    pub(super) fn restore_single_times(&mut self, name: &JobName, times: &[Wall]) {
        let Some(&last) = times.iter().max() else { return };
        let cursor = self.0.get(name).map_or(last, |record| record.cursor.max(last));
        self.edit(name, cursor, |record| {
            let own = std::mem::take(&mut record.single_times);
            record.add_single_times(times);
            record.add_single_times(&own);
        });
    }

    /// Returns the times of `@at` and `@after` that are remembered for a name.
    pub(super) fn single_times(&self, name: &JobName) -> &[Wall] {
        self.0.get(name).map_or(&[], |record| &record.single_times)
    }

    /// Forgets what has run after `now` and up to `last`, under a date that was wrong.
    pub(super) fn forget_future(&mut self, now: Wall, last: Wall) {
        let all = std::mem::take(&mut self.0).into_iter().map(|(name, mut record)| {
            record.cursor = record.cursor.min(now);
            record.served.remove(now, last);
            record.single_times.retain(|at| *at <= now);
            (name, record)
        });
        self.0 = all.collect();
    }

    /// Adds the record of a job to that of its new name. The old name keeps the single times.
    pub(super) fn rename(&mut self, from: &JobName, to: &JobName) {
        let Some(old) = self.0.remove(from) else { return };
        self.edit(to, old.cursor, |record| {
            add_spans(&mut record.served, &old.served);
            record.add_single_times(&old.single_times);
        });
        if !old.single_times.is_empty() {
            self.0.insert(from.clone(), Record { served: Served::default(), ..old });
        }
    }

    /// Changes the record of a job, and forgets the oldest of too many records.
    fn edit(&mut self, name: &JobName, cursor: Wall, change: impl FnOnce(&mut Record)) {
        let record = self.0.entry(name.clone()).or_default();
        record.cursor = cursor;
        change(record);
        if self.0.len() >= 2 * NAMES_KEPT {
            let mut all = Vec::from_iter(std::mem::take(&mut self.0));
            all.sort_by_key(|(_, record)| record.cursor);
            self.0 = all.into_iter().rev().take(NAMES_KEPT).collect();
        }
    }
}

/// Adds the closed spans of `other` to `served`.
fn add_spans(served: &mut Served, other: &Served) {
    let mut after = Wall::from_micros(i64::MIN);
    while let Some(from) = other.next_span(after)
        && let Some(to) = other.until(from + TICK)
    {
        served.add(from, to);
        after = to;
    }
}
