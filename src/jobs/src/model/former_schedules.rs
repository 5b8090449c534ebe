//! The schedules that a job had before, so that the periods of its runs join up across a change.

use std::sync::Arc;

use crate::model::job::{Job, JobSpec};
use crate::model::options::Rules;
use crate::model::recent::{FormerSchedule, Recent};
use crate::time::Wall;

/// The most former schedules of a job, and the most time zones without one. Runs for still older
/// times get their period from the present schedule.
const SCHEDULES_MAX: usize = 8;

/// The schedule of a job that gives it no times.
const NO_TIMES: &str = "@manually";

#[doc(hidden)]
impl FormerSchedule {
    /// Returns one without times.
    pub fn of_zone(zone: &str) -> Self {
        Self { schedule: NO_TIMES.to_owned(), timezone: zone.to_owned(), ..Self::default() }
    }

    /// Returns whether it only tells the time zone of the runs that have started until its end.
    pub fn is_zone_only(&self) -> bool {
        self.schedule == NO_TIMES
    }
}

#[doc(hidden)]
impl Job {
    /// Returns the present schedule as one that ends at `until`.
    pub fn schedule_until(&self, until: Wall) -> FormerSchedule {
        let last = self.recent.schedules.last();
        let since = last.map_or(self.anchor, |it| it.until.max(self.anchor));
        let schedule = if self.spec.is_child() { NO_TIMES } else { &self.spec.schedule };
        let (schedule, timezone) = (schedule.to_owned(), self.spec.timezone.to_string());
        let (calendars, anchor) = (self.spec.rules().calendars.clone(), self.anchor);
        FormerSchedule { since, until, schedule, timezone, calendars, anchor }
    }

    /// Remembers the schedule of `old`, if this job replaces it at `now` with another one.
    pub fn remember_schedule(&mut self, old: &Self, now: Wall) {
        let calendars = &old.spec.rules().calendars;
        if old.spec.has_schedule_of(&self.spec) && *calendars == self.spec.rules().calendars {
            return;
        }
        let former = old.schedule_until(now);
        if old.spec.is_child() || former.since > now {
            // The next run follows no scheduled time, or the clock was set back.
            return self.recent.edit(|recent| recent.schedules.clear());
        }
        if old.cursor > former.since || old.next.is_some_and(|next| next <= now) {
            self.add_former(former);
        }
    }

    /// Remembers the time zone of `old` for the dates of its runs, if no schedule of its own has
    /// given them their times. Call it after [`Self::remember_schedule`].
    pub fn remember_zone(&mut self, old: &Self, now: Wall) {
        let former = FormerSchedule { schedule: NO_TIMES.to_owned(), ..old.schedule_until(now) };
        if old.spec.is_child() && former.since <= now {
            let mut kept = old.recent.schedules.clone();
            kept.retain(|it| self.spec.is_child() || it.is_zone_only());
            self.recent.edit(|recent| recent.schedules = kept);
        }
        let is_known = self.recent.schedules.last().is_some_and(|it| it.until >= now);
        if old.spec.timezone != self.spec.timezone && former.since <= now && !is_known {
            self.add_former(former);
        }
    }

    fn add_former(&mut self, former: FormerSchedule) {
        self.recent.edit(|Recent { schedules, .. }| {
            let is_alike = |it: &Arc<FormerSchedule>| it.is_zone_only() == former.is_zone_only();
            if schedules.iter().filter(|it| is_alike(it)).count() >= SCHEDULES_MAX
                && let Some(oldest) = schedules.iter().position(is_alike)
            {
                schedules.remove(oldest);
            }
            schedules.push(Arc::new(former));
        });
    }

    /// Returns the job with the scheduled times of `former`.
    pub fn with_schedule(&self, former: &FormerSchedule) -> Self {
        let (schedule, timezone) =
            (former.schedule.as_str().into(), former.timezone.as_str().into());
        let mut spec = JobSpec { schedule, timezone, ..JobSpec::clone(&self.spec) };
        spec.set_rules(Rules { calendars: former.calendars.clone(), ..Rules::default() });
        Self { spec: Arc::new(spec), anchor: former.anchor, ..self.clone() }
    }
}
