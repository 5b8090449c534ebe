//! The jobs in the order of their next scheduled times: [`Timetable`], and the queries of it.
//!
//! **Invariants**
//! - Each enabled job that has a `next` is either `listed` or `paused`, and no other job is.
//! - A job in `paused` is paused by name or by label, unless a [pass](super::job_pass) has still to
//!   reach it. The same holds the other way round for `listed`, but no query returns a paused job.

use std::collections::BTreeSet;
use std::ops::Bound;

use imbl::OrdSet;

use crate::id::JobName;
use crate::jobs::job::Job;
use crate::planted::{Fault, is_planted};
use crate::state::State;
use crate::time::{TICK, Wall};

/// A job with its `next`.
pub(super) type Entry = (Wall, JobName);

/// The index of scheduled times. See the [module](self).
#[derive(Clone, Debug, Default)]
pub(super) struct Timetable {
    pub(super) listed: OrdSet<Entry>,
    paused: OrdSet<Entry>,
    pub(super) division: Division,
}

/// Whether `listed` and `paused` have the right jobs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Division {
    #[default]
    Exact,
    /// Not before a pass has ended.
    Pending,
    /// Never: it is the view of a role, in which paused jobs are listed.
    Loose,
}

/// A server that loads a snapshot during a pass divides all jobs at once, so only an exact division
/// is compared.
impl PartialEq for Timetable {
    fn eq(&self, other: &Self) -> bool {
        fn all(of: &Timetable) -> BTreeSet<&Entry> {
            of.listed.iter().chain(&of.paused).collect()
        }
        self.division == other.division
            && match self.division {
                Division::Exact => self.listed == other.listed && self.paused == other.paused,
                Division::Pending | Division::Loose => all(self) == all(other),
            }
    }
}

/// Returns the time under which a job is in the timetable.
pub(super) fn time_of(job: &Job) -> Option<Wall> {
    job.next.filter(|_| !job.spec.disabled)
}

impl Timetable {
    pub(super) fn insert(&mut self, entry: Entry, is_paused: bool) {
        if is_paused { &mut self.paused } else { &mut self.listed }.insert(entry);
    }

    pub(super) fn remove(&mut self, entry: &Entry) {
        if self.listed.remove(entry).is_none() {
            self.paused.remove(entry);
        }
    }

    /// Returns the jobs whose `next` is before `end`, whether they are paused or not.
    pub(super) fn all_before(&self, end: Wall) -> impl Iterator<Item = &JobName> {
        let parts = [&self.listed, &self.paused].into_iter();
        parts.flat_map(move |it| it.iter().take_while(move |it| it.0 < end)).map(|it| &it.1)
    }
}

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
        let Timetable { listed, paused, .. } = &mut self.timetable;
        let is_paused = self.pauses.of_job(&job.spec).is_some();
        let (from, to) = if is_paused { (listed, paused) } else { (paused, listed) };
        to.extend(from.remove(&entry));
    }
}
