//! Which jobs are due next, by the [timetable](super::timetable).

use std::ops::Bound;

use super::timetable::{Division, Entry, time_of};
use crate::id::JobName;
use crate::jobs::job::Job;
use crate::planted::{Fault, is_planted};
use crate::state::State;
use crate::time::{TICK, Wall};

impl State {
    /// Returns the jobs that are due at or before `at`, earliest first, each with its `next`.
    pub fn due_until(&self, at: Wall) -> impl Iterator<Item = (Wall, &JobName)> {
        self.due_after(None, at).map(|(due, name)| (*due, name))
    }

    /// Returns the jobs that are due at or before `at`, earliest first: all, or those behind
    /// `after`.
    pub(crate) fn due_after(&self, after: Option<Entry>, at: Wall) -> impl Iterator<Item = &Entry> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let listed = self.timetable.listed.range::<_, Entry>((from, Bound::Unbounded));
        listed.take_while(move |it| it.0 <= at).filter(|it| !self.is_listed_in_pause(&it.1))
    }

    /// Returns the earliest time at which a job is due. For a moment after a pause of many jobs has
    /// begun, it may be that of a paused one.
    pub fn next_due(&self) -> Option<Wall> {
        self.timetable.listed.get_min().map(|(due, _)| *due)
    }

    /// Like [`State::next_due`], for the times after `at`.
    pub fn next_due_after(&self, at: Wall) -> Option<Wall> {
        self.timetable.listed.range((at + TICK, JobName::least())..).next().map(|(due, _)| *due)
    }

    /// Returns whether a job that is listed is paused.
    pub(super) fn is_listed_in_pause(&self, name: &JobName) -> bool {
        self.timetable.division != Division::Exact
            && !self.pauses.is_empty()
            && self.job(name).is_some_and(|job| self.pauses.of_job(&job.spec).is_some())
            && !is_planted(Fault::PauseWaitsForItsPass)
    }

    /// Lists a job or takes it off the list, after its pauses have changed.
    pub(super) fn relist(&mut self, job: &Job) {
        let Some(entry) = time_of(job).map(|next| (next, job.spec.name.clone())) else { return };
        self.timetable.relist(&entry, self.pauses.of_job(&job.spec).is_some());
    }
}
