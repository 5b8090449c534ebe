//! Keeps a job with `@after` from running twice.
//!
//! Such a job is due at once if its anchor lies in its window. So an edit keeps the anchor of a job
//! that has run, although a new schedule or time zone otherwise gives it another one. A job that
//! gets such a time back, after a deletion or another schedule, gets an anchor before that time.
//!
//! All times in their windows share one run. So if one of them has not run, the job gets a new
//! anchor whatever the others have done.

use crate::id::JobName;
use crate::model::access::Role;
use crate::model::job::{Job, JobSpec};
use crate::schedule::Schedule;
use crate::state::State;
use crate::state::level::Level;
use crate::time::{TICK, Wall};
use crate::verdict::Verdict;
use crate::verdict::recent::RecentAccounts;

impl State {
    /// Returns whether `job` keeps its anchor when it gets the definition `spec` at `stamp`.
    pub(crate) fn keeps_anchor(&self, job: &Job, spec: &JobSpec, stamp: Wall) -> bool {
        if job.spec.has_schedule_of(spec) {
            return true;
        }
        let done = self.done_single_times(job);
        let has_run =
            |at: &Wall| done.contains(at) || self.has_run_under(&job.spec.name, spec, *at);
        self.single_times(spec, &["@after"]).iter().any(|at| done.contains(at))
            && self.times_due_at_once(spec, stamp).iter().all(has_run)
    }

    /// Returns the anchor of a job that is saved at `stamp` and keeps none. It lies before each
    /// `@after` that would be due at once, if all of them have run. `name` is that of the job
    /// before a rename in the same change.
    pub(crate) fn new_anchor(&self, name: &JobName, spec: &JobSpec, stamp: Wall) -> Wall {
        let times = self.times_due_at_once(spec, stamp);
        if !times.iter().all(|at| self.has_run_under(name, spec, *at)) {
            return stamp;
        }
        times.into_iter().map(|at| at - TICK).fold(stamp, Wall::min)
    }

    /// Returns the times of a job's `@at` and `@after` for which it has run or is running, or
    /// may have run before a recovery or a restore.
    pub(crate) fn done_single_times(&self, job: &Job) -> Vec<Wall> {
        let accounts = self.alerts.accounts().get(&job.spec.name);
        self.done_single_times_by(job, accounts.map(|it| &**it))
    }

    /// As [`Self::done_single_times`], with the accounts of a job that may be deleted already.
    pub(crate) fn done_single_times_by(
        &self,
        job: &Job,
        accounts: Option<&RecentAccounts>,
    ) -> Vec<Wall> {
        let mut served = job.served.clone();
        served.pass_over(job.cursor, job.cursor, job.cursor);
        let has_run = |due: Wall| {
            // A later run says nothing about a time that was missed, or older than its schedule.
            let had_turn =
                self.level < Level::KEPT_TIMES || (due > job.anchor && served.until(due).is_some());
            let counts = |time: Wall| time == due || (time > due && had_turn);
            // The status does not show whether a missed time was made up: any manual run gives it
            // that time, and any later scheduled run replaces it.
            let has_ended = match accounts.and_then(|it| it.at(due)) {
                Some(it) if !had_turn => it.last_run().is_some() || it.verdict() != Verdict::Missed,
                Some(_) | None => counts(job.status_time),
            };
            has_ended || self.live_of(job).any(|it| counts(it.time()))
        };
        let in_doubt_until = self.in_doubt_until(job).filter(|_| self.level >= Level::KEPT_TIMES);
        let rules = self.single_rules(&job.spec, &["@at", "@after"]).into_iter();
        let done = rules.filter(|(at, rule)| {
            // A run before the anchor was for another time. But below this level, nothing else
            // remembers what has run under an earlier anchor.
            let due = match self.level < Level::KEPT_TIMES {
                true => Some(*at),
                false => rule.next_after(*at - TICK, job.anchor),
            };
            due.is_some_and(|due| {
                Some(due) <= in_doubt_until || (*at <= job.cursor && has_run(due))
            })
        });
        done.map(|(at, _)| at).collect()
    }

    /// Returns the later scheduled time that has taken the place of `time`, because the job was
    /// saved within the window of an `@after` for the same work.
    pub(crate) fn replacement_of(&self, job: &Job, time: Wall) -> Option<Wall> {
        // Each time of an `@at` or `@after`, with the instant at which it is due.
        let dues_of = |job: &Job| {
            let rules = self.single_rules(&job.spec, &["@at", "@after"]).into_iter();
            let due =
                |(at, rule): (Wall, Schedule)| Some((at, rule.next_after(at - TICK, job.anchor)?));
            Vec::from_iter(rules.filter_map(due))
        };
        let mut all = dues_of(job);
        for former in job.recent.schedules.iter().filter(|it| it.schedule.contains('@')) {
            let dues = dues_of(&job.with_schedule(former));
            all.extend(dues.into_iter().filter(|(_, due)| *due <= former.until));
        }
        let later = all.iter().filter(|(at, due)| *due > time && all.contains(&(*at, time)));
        later.map(|(_, due)| *due).max()
    }

    /// Returns the times of those schedules of a job that begin with one of these `words`.
    pub(crate) fn single_times(&self, spec: &JobSpec, words: &[&str]) -> Vec<Wall> {
        self.single_rules(spec, words).into_iter().map(|(at, _)| at).collect()
    }

    /// Returns the names within `role` under which times of `@at` and `@after` are remembered, each
    /// with these times. A backup has them, because the jobs themselves no longer do.
    #[doc(hidden)]
    pub fn past_times(&self, role: &Role) -> Vec<(&JobName, &[Wall])> {
        let names = self.incidents.past_times.0.keys().filter(|it| self.covers_name(role, it));
        let all = names.map(|name| (name, self.past_times_of(name)));
        all.filter(|(_, times)| !times.is_empty()).collect()
    }

    /// Returns the times of `@at` and `@after` that are remembered for a name.
    pub(crate) fn past_times_of(&self, name: &JobName) -> &[Wall] {
        self.incidents.past_times.single_times(name)
    }

    /// Returns whether a run for the time `at` is remembered for `name` or the name in `spec`.
    fn has_run_under(&self, name: &JobName, spec: &JobSpec, at: Wall) -> bool {
        self.past_times_of(name).contains(&at) || self.past_times_of(&spec.name).contains(&at)
    }

    /// Returns the times of a job's `@after` in whose windows `stamp` lies.
    fn times_due_at_once(&self, spec: &JobSpec, stamp: Wall) -> Vec<Wall> {
        let rules = self.single_rules(spec, &["@after"]).into_iter();
        let due =
            rules.filter(|(at, rule)| *at <= stamp && rule.next_after(stamp, stamp).is_some());
        due.map(|(at, _)| at).collect()
    }

    /// As [`Self::single_times`], each with its own schedule.
    fn single_rules(&self, spec: &JobSpec, words: &[&str]) -> Vec<(Wall, Schedule)> {
        if !spec.schedule.contains('@') {
            return Vec::new();
        }
        let zones = (&**self.zones(), self.timezone());
        let parse = |text: &str| Schedule::parse_in(text, &spec.timezone, zones, &spec.name).ok();
        let canonical = parse(&spec.schedule).map(|it| it.to_string()).unwrap_or_default();
        let with_time = |rule: &str| {
            let mut parts = rule.split(' ');
            parts.next().filter(|it| words.contains(it))?;
            Some((crate::values::time(parts.next()?, None).ok()?, parse(rule)?))
        };
        canonical.split("; ").filter_map(with_time).collect()
    }
}
