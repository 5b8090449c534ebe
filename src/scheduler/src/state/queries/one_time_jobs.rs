//! Keeps a job with `@after` from running twice.
//!
//! Such a job is due at once if its anchor lies in its window. So an edit keeps the anchor of a job
//! that has run, although a new schedule or time zone otherwise gives it another one.

use crate::model::job::{Job, JobSpec};
use crate::schedule::Schedule;
use crate::state::State;
use crate::time::Wall;

impl State {
    /// Returns whether `job` keeps its anchor when it gets the definition `spec`.
    pub(crate) fn keeps_anchor(&self, job: &Job, spec: &JobSpec) -> bool {
        let has_run = |at: Wall| {
            (job.status_time >= at || self.live_of(job).any(|it| it.time() >= at))
                && at <= job.cursor
                && self.single_times(&job.spec, &["@at", "@after"]).contains(&at)
        };
        job.spec.has_schedule_of(spec)
            || self.single_times(spec, &["@after"]).into_iter().any(has_run)
    }

    /// Returns the times of those schedules of a job that begin with one of these `words`.
    pub(crate) fn single_times(&self, spec: &JobSpec, words: &[&str]) -> Vec<Wall> {
        if !spec.schedule.contains('@') {
            return Vec::new();
        }
        let zones = (&**self.zones(), self.timezone());
        let parsed = Schedule::parse_in(&spec.schedule, &spec.timezone, zones, &spec.name);
        let canonical = parsed.map(|it| it.to_string()).unwrap_or_default();
        let time_of = |rule: &str| {
            let mut parts = rule.split(' ');
            parts.next().filter(|it| words.contains(it))?;
            crate::values::time(parts.next()?, None).ok()
        };
        canonical.split("; ").filter_map(time_of).collect()
    }
}
