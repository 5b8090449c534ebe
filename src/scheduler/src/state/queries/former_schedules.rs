//! The schedules and time zones that a job has had, by its own edits and by those of the cluster.

use std::borrow::Cow;
use std::sync::Arc;

use crate::model::job::Job;
use crate::model::recent::FormerSchedule;
use crate::schedule::is_default_zone;
use crate::state::State;
use crate::time::Wall;

impl State {
    /// Returns the former schedules of a job, oldest first. A change of the cluster's time zone
    /// ends a schedule that follows it, as an edit of the job does.
    pub(crate) fn former_schedules<'a>(&self, job: &'a Job) -> Cow<'a, [Arc<FormerSchedule>]> {
        let (own, zones) = (&job.recent.schedules, self.catalog.former_zones());
        let first = own.first().map_or(job.anchor, |it| it.since);
        if zones.last().is_none_or(|(until, _)| *until <= first) {
            return Cow::Borrowed(own);
        }
        let (present, mut all) = (job.schedule_until(Wall::from_micros(i64::MAX)), Vec::new());
        for mut rest in own.iter().map(|it| FormerSchedule::clone(it)).chain([present]) {
            for (until, zone) in zones.iter() {
                if is_default_zone(&rest.timezone) && rest.since < rest.until.min(*until) {
                    let mut part = rest.clone();
                    part.until = rest.until.min(*until);
                    part.timezone = self.zones().get_or_utc(zone).name().to_owned();
                    rest.since = part.until;
                    all.push(Arc::new(part));
                }
            }
            all.extend((rest.since < rest.until).then(|| Arc::new(rest)));
        }
        // The last one is the present schedule.
        all.pop();
        Cow::Owned(all)
    }

    /// Returns a time after which a job has had neither another schedule nor another time zone.
    pub(crate) fn last_rescheduling(&self, job: &Job) -> Option<Wall> {
        let own = job.recent.schedules.last().map(|it| it.until.max(job.anchor));
        own.max(self.catalog.former_zones().last().map(|it| it.0))
    }
}
