//! The schedules that a job had before, so that the periods of its runs join up across a change.

use std::sync::Arc;

use crate::model::job::{Job, JobSpec};
use crate::model::options::Rules;
use crate::model::recent::{FormerSchedule, Recent};
use crate::time::Wall;

/// The most former schedules of a job. Runs for still older times get their period from the present
/// schedule.
const SCHEDULES_MAX: usize = 8;

#[doc(hidden)]
impl Job {
    /// Remembers the schedule of `old`, if this job replaces it at `now` with another one.
    pub fn remember_schedule(&mut self, old: &Self, now: Wall) {
        let calendars = &old.spec.rules().calendars;
        if old.spec.has_schedule_of(&self.spec) && *calendars == self.spec.rules().calendars {
            return;
        }
        let last = old.recent.schedules.last().map(|it| it.until);
        let since = last.map_or(old.anchor, |until| until.max(old.anchor));
        if old.spec.is_child() || since > now {
            // The next run follows no scheduled time, or the clock was set back.
            return self.recent.edit(|recent| recent.schedules.clear());
        }
        if old.cursor > since || old.next.is_some_and(|next| next <= now) {
            let (schedule, timezone) =
                (old.spec.schedule.to_string(), old.spec.timezone.to_string());
            let (calendars, anchor) = (calendars.clone(), old.anchor);
            let former =
                FormerSchedule { since, until: now, schedule, timezone, calendars, anchor };
            self.recent.edit(|Recent { schedules, .. }| {
                schedules.drain(..schedules.len().saturating_sub(SCHEDULES_MAX - 1));
                schedules.push(Arc::new(former));
            });
        }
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
