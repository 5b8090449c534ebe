//! The jobs in the order of their next scheduled times: [`Timetable`].
//!
//! **Invariants**
//! - Each enabled job that has a `next` is either `listed` or `paused`, and no other job is.
//! - A job in `paused` is paused by name or by label, unless a [pass](super::passes) has still to
//!   reach it. The same holds the other way round for `listed`, but no query returns a paused job.

use std::collections::BTreeSet;

use imbl::OrdSet;

use crate::id::JobName;
use crate::model::job::Job;
use crate::time::Wall;

/// A job with its `next`.
pub(crate) type Entry = (Wall, JobName);

/// The index of scheduled times. See the [module](self).
#[derive(Clone, Debug, Default)]
pub(crate) struct Timetable {
    pub(crate) listed: OrdSet<Entry>,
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
            let paused = self.paused.remove(entry);
            debug_assert!(paused.is_some(), "{entry:?} is not in the timetable");
        }
    }

    /// Moves an entry to the paused ones, or back.
    pub(super) fn relist(&mut self, entry: &Entry, is_paused: bool) {
        let Self { listed, paused, .. } = self;
        let (from, to) = if is_paused { (listed, paused) } else { (paused, listed) };
        to.extend(from.remove(entry));
    }

    /// Returns the jobs whose `next` is before `end`, whether they are paused or not.
    pub(crate) fn all_before(&self, end: Wall) -> impl Iterator<Item = &JobName> {
        let parts = [&self.listed, &self.paused].into_iter();
        parts.flat_map(move |it| it.iter().take_while(move |it| it.0 < end)).map(|it| &it.1)
    }
}
