//! The scheduled times of a job that must not run again: [`Served`].

use std::collections::BTreeMap;

use cronclave_core::id::JobName;
use cronclave_core::jobs::job::JobSpec;
use cronclave_core::jobs::served_times;
use cronclave_core::state::State;
use cronclave_core::state::level::Level;
use cronclave_core::time::Wall;

use super::terms::has_interval;

/// The times of a job that already ran, or were skipped on purpose.
///
/// The product remembers periods, not single times. So after a change of a job it also passes over
/// new times that lie between those that ran. Only for such jobs do its periods count here, and
/// they never make a time due that has run.
#[derive(Clone, Debug, Default)]
pub(crate) struct Served {
    /// The first and the last time of each range.
    ranges: BTreeMap<Wall, Wall>,
    /// The ranges of earlier schedules, while the job has an interval.
    aside: BTreeMap<Wall, Wall>,
    periods: served_times::Served,
    has_other_times: bool,
}

impl Served {
    /// Returns what a new job in `state` has taken over from a deleted one with its name.
    pub(crate) fn inherited(state: &State, job: &JobName) -> Self {
        let mut served = Self::default();
        served.copy_periods(state, job);
        served.has_other_times = served.periods.next_span(Wall::default()).is_some();
        served
    }

    pub(crate) fn copy_periods(&mut self, state: &State, job: &JobName) {
        self.periods = state.job(job).map(|job| job.served.clone()).unwrap_or_default();
    }

    pub(crate) fn add(&mut self, first: Wall, last: Wall) {
        self.ranges.insert(first, last);
    }

    /// The job has got other scheduled times.
    pub(crate) fn change_times(&mut self, is_kept: bool) {
        if is_kept {
            self.has_other_times = true;
        } else {
            *self = Self::default();
        }
    }

    /// The job has got an interval, or its interval has moved. None of its times has run.
    pub(crate) fn begin_interval(&mut self, keeps_ranges: bool) {
        let mut aside = std::mem::take(&mut self.aside);
        if keeps_ranges {
            aside.append(&mut self.ranges);
        }
        *self = Self { aside, ..Self::default() };
    }

    /// The job gets another schedule. After an interval, the times of earlier ones count again.
    pub(crate) fn change_schedule(
        &mut self,
        (old, new): (&JobSpec, &JobSpec),
        level: Level,
        after: &State,
    ) {
        let is_kept = level >= Level::KEPT_TIMES;
        if has_interval(new) {
            return self.begin_interval(is_kept && !has_interval(old));
        }
        self.ranges.append(&mut self.aside);
        self.copy_periods(after, &new.name);
        self.change_times(is_kept);
    }

    pub(crate) fn has(&self, due: Wall) -> bool {
        self.ranges.range(..=due).next_back().is_some_and(|(_, last)| due <= *last)
            || (self.has_other_times && self.periods.until(due).is_some())
    }

    /// Returns whether something has run between two times that have not.
    pub(crate) fn has_between(&self, one: Wall, two: Wall) -> bool {
        self.ranges.range(one..two).next().is_some()
            || (self.has_other_times && self.periods.next_span(one).is_some_and(|it| it < two))
    }

    pub(crate) fn after(&self, from: Wall) -> Self {
        let ranges = self.ranges.iter().filter(|(_, last)| **last > from);
        let ranges = ranges.map(|(first, last)| (*first, *last)).collect();
        Self { ranges, aside: BTreeMap::new(), periods: self.periods.clone(), ..*self }
    }
}
