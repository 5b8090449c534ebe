//! The scheduled times that a job had during a period: [`Timetable`].

use std::sync::Arc;

use super::lifetimes::{Lifetimes, Version};
use crate::dispatch::timing::Schedules;
use crate::id::LogIndex;
use crate::model::job::Job;
use crate::model::late_times::Span;
use crate::model::served_times::Served;
use crate::schedule::Schedule;
use crate::state::State;
use crate::time::{TICK, Wall};

/// A range of time in which neither the job nor its calendars or time zone changed.
struct Segment<'a> {
    from: Wall,
    to: Wall,
    job: Job,
    state: &'a State,
    schedules: Schedules,
}

impl Segment<'_> {
    /// Returns the scheduled times in a range that overlaps the segment.
    fn span(&mut self, from: Wall, to: Wall) -> Option<Span> {
        let (from, to) = (from.max(self.from), to.min(self.to));
        let first = self.schedules.late_after(self.state, &self.job, from - TICK);
        let first = first.filter(|first| *first <= to)?;
        Some(self.schedules.late_span(self.state, &self.job, first, to).0)
    }
}

/// Calculates past scheduled times, with the functions that the leader has used for them.
#[derive(Default)]
pub(super) struct Timetable<'a> {
    /// Sorted, and without overlaps.
    segments: Vec<Segment<'a>>,
}

impl<'a> Timetable<'a> {
    /// Adds the times of a version in a range that follows those that were added before. A restored
    /// job has times before it was `created` here, and the settings of that moment hold for them.
    pub(super) fn add(
        &mut self,
        (state, lifetimes): (&'a State, &'a Lifetimes),
        (version, anchor, created): (&Version, Wall, Option<Wall>),
        (mut from, to): (Wall, Wall),
    ) {
        let calendars = &version.spec.rules().calendars;
        let changes = lifetimes.settings.iter().rev().filter(|it| Some(it.at) > created);
        let own = changes.filter(|it| it.calendar.as_ref().is_none_or(|it| calendars.contains(it)));
        for (until, state) in own.map(|it| (it.at.min(to), &it.before)).chain([(to, state)]) {
            if from <= until {
                let (job, schedules) = (job_of(version, anchor), Schedules::default());
                self.segments.push(Segment { from, to: until, job, state, schedules });
                from = until + TICK;
            }
        }
    }

    /// Returns the scheduled times from `from` to `to`, both included.
    pub(super) fn span(&mut self, from: Wall, to: Wall) -> Option<Span> {
        let start = self.segments.partition_point(|segment| segment.to < from);
        let segments = self.segments[start..].iter_mut().take_while(|segment| segment.from <= to);
        segments.filter_map(|segment| segment.span(from, to)).reduce(|earlier, later| Span {
            first: earlier.first,
            last: later.last,
            count: earlier.count.saturating_add(later.count),
        })
    }

    /// Returns the first scheduled time from `from` to `to`, both included.
    pub(super) fn first(&mut self, from: Wall, to: Wall) -> Option<Wall> {
        let start = self.segments.partition_point(|segment| segment.to < from);
        self.segments[start..].iter_mut().take_while(|it| it.from <= to).find_map(|it| {
            let next = it.schedules.late_after(it.state, &it.job, from.max(it.from) - TICK);
            next.filter(|next| *next <= to.min(it.to))
        })
    }

    /// Returns whether `time` is a scheduled time.
    pub(super) fn has(&mut self, time: Wall) -> bool {
        self.first(time, time).is_some()
    }

    /// Removes the ranges in which an interval counted from another time than is known, as before a
    /// clock was set back, and returns them. `recorded` are sorted scheduled times from records.
    pub(super) fn remove_shifted(&mut self, recorded: &[Wall]) -> Vec<(Wall, Wall)> {
        let mut removed = Vec::new();
        for segment in &mut self.segments {
            let spec = &segment.job.spec;
            if !Schedule::parse_form(&spec.schedule, &spec.name).is_ok_and(|it| it.has_interval()) {
                continue;
            }
            let start = recorded.partition_point(|time| *time < segment.from);
            let own = &recorded[start..recorded.partition_point(|time| *time <= segment.to)];
            if let Some(last) = own.iter().rfind(|time| segment.span(**time, **time).is_none()) {
                removed.push((segment.from, *last));
                segment.from = *last + TICK;
            }
        }
        removed
    }
}

/// Returns a job that has the scheduled times of a version, and no past.
fn job_of(version: &Version, anchor: Wall) -> Job {
    let job = Job::new(Arc::clone(&version.spec), LogIndex::default(), anchor);
    Job { served: Served::default(), ..job }
}
