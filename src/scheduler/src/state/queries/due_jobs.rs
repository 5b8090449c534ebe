//! Which jobs are due next, and the calendars, time zones and defaults that decide it.

use std::ops::Bound;
use std::sync::Arc;

use crate::id::JobName;
use crate::model::calendars::Calendar;
use crate::model::job::{Job, JobSpec};
use crate::model::options::Misfire;
use crate::schedule::{Zone, ZoneUpdate, Zones};
use crate::state::State;
use crate::state::catalog::job_times::{
    depends_on, first_change_of, uses_default_zone, zone_names,
};
use crate::state::catalog::pass_tasks::{ChangedZones, Times};
use crate::state::catalog::timetable::Entry;
use crate::state::level::Level;
use crate::time::{TICK, Wall};

impl State {
    /// Returns the jobs that are due at or before `at`, earliest first, each with its `next`.
    pub fn due_until(&self, at: Wall) -> impl Iterator<Item = (Wall, &JobName)> {
        self.due_after(None, at).map(|(due, name)| (*due, name))
    }

    /// Returns whether the scheduled times of a job depend on the cluster's time zone.
    #[doc(hidden)]
    pub fn follows_default_zone(&self, spec: &JobSpec) -> bool {
        depends_on(spec, &Times::DefaultZone, self.level)
    }

    /// Returns the jobs that are due at or before `at`, earliest first: all, or those behind
    /// `after`.
    pub(crate) fn due_after(&self, after: Option<Entry>, at: Wall) -> impl Iterator<Item = &Entry> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let listed = self.catalog.timetable().listed.range::<_, Entry>((from, Bound::Unbounded));
        listed
            .take_while(move |it| it.0 <= at)
            .filter(|it| !self.catalog.is_listed_in_pause(&it.1, self.pauses()))
    }

    /// Returns the earliest time at which a job is due. For a moment after a pause of many jobs has
    /// begun, it may be that of a paused one.
    pub fn next_due(&self) -> Option<Wall> {
        self.catalog.timetable().listed.get_min().map(|(due, _)| *due)
    }

    /// Like [`State::next_due`], for the times after `at`.
    pub fn next_due_after(&self, at: Wall) -> Option<Wall> {
        let listed = &self.catalog.timetable().listed;
        listed.range((at + TICK, JobName::least())..).next().map(|(due, _)| *due)
    }

    /// Returns the calendars, sorted by name.
    pub fn calendars(&self) -> impl Iterator<Item = (&String, &Arc<Calendar>)> {
        self.catalog.calendars().iter()
    }

    /// Returns the calendar with this name.
    pub fn calendar(&self, name: &str) -> Option<&Arc<Calendar>> {
        self.catalog.calendars().get(name)
    }

    /// Returns the cluster's default for late scheduled times.
    pub fn misfire(&self) -> Misfire {
        *self.catalog.misfire()
    }

    /// Returns what happens with late scheduled times of this job, by its own options and the
    /// cluster's defaults.
    pub fn misfire_of(&self, spec: &JobSpec) -> Misfire {
        spec.rules().misfire.or(self.misfire())
    }

    /// Returns whether a pause by label, a calendar or a time zone has changed, and has not reached
    /// all jobs yet.
    pub fn has_pass(&self) -> bool {
        !self.catalog.pass().is_done()
    }

    /// Returns the time zones, by the rules that are in effect.
    pub fn zones(&self) -> &Arc<Zones> {
        self.catalog.zones()
    }

    /// Returns the time zone of jobs without one of their own.
    pub fn default_zone(&self) -> Zone {
        self.zones().get_or_utc(self.catalog.timezone())
    }

    /// Returns whether the cluster can take this update now, and would.
    pub fn wants_zone_rules(&self, update: &ZoneUpdate) -> bool {
        self.level >= Level::ZONE_RULES && self.zones().accepts(update)
    }

    /// Returns whether the default time zone can affect the scheduled times of a job.
    pub(crate) fn uses_default_zone(spec: &JobSpec) -> bool {
        uses_default_zone(spec)
    }

    /// Returns the first moment from which on the scheduled times of a job may differ, if they
    /// depend on one of the zones.
    pub(crate) fn first_change_of(&self, spec: &JobSpec, zones: &ChangedZones) -> Option<Wall> {
        first_change_of(spec, zones, self.level)
    }

    /// Returns how often jobs name one of the zones: all jobs, or only `spec`.
    pub(crate) fn uses_of(&self, spec: Option<&JobSpec>, zones: &ChangedZones) -> u64 {
        match spec {
            Some(spec) => zone_names(spec).filter(|name| zones.contains_key(name)).count() as u64,
            None => zones.keys().map(|name| self.catalog.zone_users().get(name)).sum(),
        }
    }

    /// Returns a job with the changes of its times that a pass has still to bring, if any.
    pub(crate) fn retimed(&self, job: &Job) -> Option<Job> {
        self.catalog.retimed(job)
    }
}
