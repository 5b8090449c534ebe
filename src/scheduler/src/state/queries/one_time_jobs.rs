//! Keeps a job with `@after` from running twice.
//!
//! Such a job is due at once if its anchor lies in its window. So an edit keeps the anchor of a job
//! that has run, although a new schedule or time zone otherwise gives it another one. A job that
//! gets such a time back, after a deletion or another schedule, gets an anchor before that time.

use crate::id::JobName;
use crate::model::job::{Job, JobSpec};
use crate::schedule::Schedule;
use crate::state::State;
use crate::time::{TICK, Wall};

impl State {
    /// Returns whether `job` keeps its anchor when it gets the definition `spec`.
    pub(crate) fn keeps_anchor(&self, job: &Job, spec: &JobSpec) -> bool {
        let has_run = |at: &Wall| self.done_single_times(job).contains(at);
        job.spec.has_schedule_of(spec) || self.single_times(spec, &["@after"]).iter().any(has_run)
    }

    /// Returns the anchor of a job that is saved at `stamp` and keeps none. It lies before each
    /// `@after` that would be due at once, but has run under this `name`.
    pub(crate) fn new_anchor(&self, name: &JobName, spec: &JobSpec, stamp: Wall) -> Wall {
        let done = self.incidents.past_times.single_times(name);
        if done.is_empty() {
            return stamp;
        }
        let window =
            Schedule::parse_form(&spec.schedule, &spec.name).ok().and_then(|it| it.grace());
        let mut times = self.single_times(spec, &["@after"]);
        times.retain(|at| done.contains(at) && Some(stamp.saturating_since(*at)) <= window);
        times.into_iter().map(|at| at - TICK).fold(stamp, Wall::min)
    }

    /// Returns the times of a job's `@at` and `@after` for which it has run or is running.
    pub(crate) fn done_single_times(&self, job: &Job) -> Vec<Wall> {
        let mut times = self.single_times(&job.spec, &["@at", "@after"]);
        times.retain(|&at| {
            at <= job.cursor
                && (job.status_time >= at || self.live_of(job).any(|it| it.time() >= at))
        });
        times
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
