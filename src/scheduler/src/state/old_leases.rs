//! The leases that an old cluster may have granted after the end of this one's data: [`OldLeases`].
//!
//! All times are those of the cluster's clock, and move when it is set. So neither an election nor
//! a correction of the clock changes how long is left to wait.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::id::{JobName, LogIndex};
use crate::model::job::Job;
use crate::model::lease_time::safe_after;
use crate::time::Wall;

/// See the [module](self).
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct OldLeases {
    /// The jobs that had or inherited a lease in the older data.
    jobs: BTreeMap<JobName, OldLease>,
    /// The places in `jobs` again, by label and by the end of their lease.
    places: BTreeMap<String, BTreeMap<Wall, u32>>,
    /// The time and the entry of the last recovery or whole restore. A job that is saved after it
    /// may have had its lease in the lost part of the data.
    replaced: Option<(Wall, LogIndex)>,
    /// The jobs whose wait an operator has ended since.
    released: BTreeSet<JobName>,
    /// The renamed jobs of the older data, each with the name that its old runs have.
    renamed: BTreeMap<JobName, JobName>,
}

/// The lease and the places in limits that the old runs of one job may still hold.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct OldLease {
    /// The time at which the old cluster was given up.
    pub(super) since: Wall,
    pub(super) until: Wall,
    /// The limited labels of the job and of its steps, each with the most places that it can have.
    pub(super) places: Vec<(String, u32)>,
}

impl OldLease {
    /// Returns a lease of this length that was renewed for the last time at `since`.
    pub(super) fn new(since: Wall, length: Duration) -> Self {
        // Users see the end, so it is a whole second.
        let end = since + safe_after(length) + Duration::from_micros(999_999);
        let until = Wall::from_secs(end.as_secs());
        Self { since, until, places: Vec::new() }
    }
}

impl OldLeases {
    /// Adds leases, and forgets those that have expired at `now`.
    pub(super) fn add(&mut self, now: Wall, leases: Vec<(JobName, OldLease)>) {
        self.jobs.retain(|_, it| now < it.until);
        for (job, mut lease) in leases {
            if let Some(known) = self.jobs.remove(&job) {
                let is_new =
                    |(label, _): &(String, u32)| lease.places.iter().all(|it| it.0 != *label);
                let places = Vec::from_iter(known.places.into_iter().filter(is_new));
                lease.places.extend(places);
                lease.until = lease.until.max(known.until);
            }
            self.jobs.insert(job, lease);
        }
        self.count_places();
    }

    /// Notes that the whole cluster has continued from older data, with the entry `index`.
    pub(super) fn note_replacement(&mut self, at: Wall, index: LogIndex) {
        self.replaced = Some((at, index));
        self.released.clear();
    }

    /// Ends the wait for the leases of these jobs, or without any for all leases.
    pub(super) fn release(&mut self, jobs: &[JobName]) {
        if jobs.is_empty() {
            *self = Self { renamed: std::mem::take(&mut self.renamed), ..Self::default() };
        }
        for job in jobs {
            self.jobs.remove(job);
            self.released.extend(self.replaced.map(|_| job.clone()));
        }
        self.count_places();
    }

    /// Lets the lease and the old runs of a job from the older data follow it to a new name.
    pub(super) fn rename(&mut self, from: &JobName, to: &JobName) {
        let first = self.renamed.remove(from).unwrap_or_else(|| from.clone());
        self.renamed.insert(to.clone(), first);
        if let Some(lease) = self.jobs.remove(from) {
            self.add(lease.since, vec![(to.clone(), lease)]);
        }
        if self.released.remove(from) {
            self.released.insert(to.clone());
        }
    }

    /// Returns the name that a job had in the older data, if it was renamed since.
    pub(super) fn old_name(&self, job: &JobName) -> Option<&JobName> {
        self.renamed.get(job)
    }

    /// Returns the present names of the renamed jobs that had this name in the older data.
    pub(super) fn new_names<'a>(&'a self, old: &'a JobName) -> impl Iterator<Item = &'a JobName> {
        self.renamed.iter().filter(move |it| it.1 == old).map(|it| it.0)
    }

    /// Moves all times, after the cluster's clock was set.
    pub(super) fn move_times(&mut self, moved: impl Fn(Wall) -> Wall) {
        self.replaced = self.replaced.map(|(at, index)| (moved(at), index));
        for lease in self.jobs.values_mut() {
            (lease.since, lease.until) = (moved(lease.since), moved(lease.until));
        }
        self.count_places();
    }

    /// Returns the part that a role may see.
    pub(super) fn only(
        &self,
        shows_job: impl Fn(&JobName) -> bool,
        shows_label: impl Fn(&str) -> bool,
    ) -> Self {
        let mut own = self.clone();
        own.jobs.retain(|job, _| shows_job(job));
        own.renamed.retain(|job, _| shows_job(job));
        own.released.retain(shows_job);
        own.places.retain(|label, _| shows_label(label));
        own
    }

    fn count_places(&mut self) {
        self.places.clear();
        for lease in self.jobs.values() {
            for (label, places) in &lease.places {
                let sum = self.places.entry(label.clone()).or_default().entry(lease.until);
                let sum = sum.or_default();
                *sum = sum.saturating_add(*places);
            }
        }
    }

    /// Returns the jobs that had a lease in the older data.
    pub(super) fn jobs(&self) -> impl Iterator<Item = &JobName> {
        self.jobs.keys()
    }

    /// Returns when the whole cluster has last continued from older data.
    pub(super) fn replaced_at(&self) -> Option<Wall> {
        self.replaced.map(|(at, _)| at)
    }

    /// Returns when the old cluster was given up, and until when it may have a lease for the job
    /// `name`. `job` is its present definition.
    pub(super) fn of(&self, name: &JobName, job: Option<&Job>) -> Option<(Wall, Wall)> {
        let later = self.replaced.zip(job).and_then(|((at, index), job)| {
            let is_later = job.revision.0 > index.0 && !self.released.contains(name);
            if is_later { Some(OldLease::new(at, job.spec.rules().lease?)) } else { None }
        });
        let all = self.jobs.get(name).into_iter().chain(&later);
        all.map(|it| (it.since, it.until)).max_by_key(|(_, until)| *until)
    }

    /// Returns until when old leases may take at least `count` places in the limit of a label.
    pub(super) fn take_until(&self, label: &str, count: u32) -> Option<Wall> {
        let mut taken = 0_u32;
        self.places.get(label)?.iter().rev().find_map(|(until, places)| {
            taken = taken.saturating_add(*places);
            (taken >= count).then_some(*until)
        })
    }
}
