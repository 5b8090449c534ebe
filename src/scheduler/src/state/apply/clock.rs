//! Effects of a change of the cluster's clock or default time zone on jobs and executions.
//!
//! When the clock is set forward, it skips scheduled times. They are overdue then, and each job's
//! `misfire` option decides whether they run late or are missed.
//!
//! When the clock is set back, it reaches scheduled times a second time. Those that ran or were
//! deliberately skipped, which [`Served`] remembers, are passed over, and those that were missed
//! are due again. [Late](crate::jobs::late_times) ones that now lie in the future are not late any
//! more, and fall due when their time comes. An interval (`@every`) has no fixed times of the day,
//! so it keeps its distance from the last run instead.

use std::sync::Arc;

use super::command_result::Applied;
use super::level::Level;
use super::pass_tasks::Times;
use super::turn::Turn;
use crate::id::{ExecutionId, Revision};
use crate::jobs::job::{Job, JobSpec};
use crate::jobs::served_times::Served;
use crate::planted::{Fault, is_planted};
use crate::schedule::{Schedule, is_default_zone};
use crate::state::State;
use crate::time::{TICK, Wall};

impl State {
    /// Sets the cluster's clock to `to`. Before that it shows the time stamp of `turn`.
    pub(super) fn set_clock(&mut self, turn: &Turn, to: Wall) -> Applied {
        let from = turn.stamp;
        self.last_stamp = to;
        self.last_claim.0 = moved(self.last_claim.0, from, to);
        self.move_open(from, to);
        self.known_nodes.move_times(|at| moved(at, from, to));
        if !is_planted(Fault::PauseStaysAhead) {
            self.pauses.put_back(to);
        }
        // No job is ahead of a clock that is set forward.
        if to < from || self.level < Level::PASSES {
            self.put_back_jobs(from, to);
        }
        self.put_back_zones(&Turn::new(turn.index, to, self.level));
        Applied::ClockSet { from, to }
    }

    /// Adapts all jobs to a clock that was set back, in one step: any of them may be due now.
    fn put_back_jobs(&mut self, from: Wall, to: Wall) {
        self.finish_pass();
        let is_ahead = |job: &&Arc<Job>| job.cursor > to;
        let ahead: Vec<Arc<Job>> = self.jobs.values().filter(is_ahead).cloned().collect();
        for job in ahead {
            self.store_job(Arc::new(put_back(&job, self.is_interval(&job.spec), from, to)));
        }
    }

    /// Initializes [`Served`] when the cluster leaves the first level. Servers of the first release
    /// did not record it, and the state must be equal on all servers. So everything that was due by
    /// now counts as served.
    pub(super) fn begin_served(&mut self) {
        let jobs: Vec<Arc<Job>> = self.jobs.values().cloned().collect();
        for job in jobs {
            let served = Served::nothing(job.anchor);
            if job.served != served {
                self.store_job(Arc::new(Job { served, ..(*job).clone() }));
            }
        }
    }

    /// Shifts the times of open executions, so that the time since their start and the time until a
    /// retry stay the same.
    fn move_open(&mut self, from: Wall, to: Wall) {
        let ids: Vec<ExecutionId> = self.open.keys().copied().collect();
        for id in ids {
            if let Some(record) = self.open.get_mut(&id) {
                let record = Arc::make_mut(record);
                if record.attempt == 1 || !is_planted(Fault::RetryWaitsForTheOldClock) {
                    record.not_before = moved(record.not_before, from, to);
                }
                record.started_at = record.started_at.map(|at| moved(at, from, to));
            }
        }
    }
}

/// Changes of the times at which jobs are due.
impl State {
    /// Sets the default time zone. What is due by now stays due; later scheduled times follow the
    /// new time zone at once.
    pub(super) fn set_zone(&mut self, turn: &Turn, timezone: &str) -> Applied {
        if self.timezone == timezone {
            return Applied::SettingsChanged;
        }
        timezone.clone_into(&mut self.timezone);
        // Earlier versions did not change the next scheduled times of jobs here.
        if self.level < Level::CLOCK {
            return Applied::SettingsChanged;
        }
        self.begin_retiming(turn, Times::DefaultZone);
        Applied::SettingsChanged
    }

    /// Returns whether a change of the default time zone changes the scheduled times of a job.
    pub(super) fn follows_default_zone(&self, spec: &JobSpec) -> bool {
        let has_zone = match self.level >= Level::ZONE_RULES {
            true => Self::uses_default_zone(spec),
            false => is_default_zone(&spec.timezone),
        };
        has_zone && self.has_local_times(spec)
    }

    /// Returns whether the scheduled times of a job depend on its time zone. An interval has no
    /// fixed times of the day, but the days of a calendar begin and end with the time zone.
    pub(super) fn has_local_times(&self, spec: &JobSpec) -> bool {
        let has_calendars = self.level >= Level::ACCESS && !spec.rules().calendars.is_empty();
        has_calendars || !self.is_interval(spec)
    }

    /// Returns whether all schedules of a job are intervals. Otherwise the times of the day count.
    fn is_interval(&self, spec: &JobSpec) -> bool {
        if self.level < Level::ZONE_RULES {
            return counted_as_interval(spec);
        }
        Schedule::parse_form(&spec.schedule, &spec.name).is_ok_and(|it| it.is_interval())
    }

    /// Has the scheduled times of a job recomputed: see [`asked_anew`].
    pub(super) fn ask_anew(&mut self, turn: &Turn, job: &Job) {
        self.store_job(Arc::new(asked_anew(job, turn.revision(), turn.stamp)));
    }
}

/// Returns the job after an entry at `stamp` has changed its time zone or calendars. What is due by
/// then stays due, and the leader recomputes the rest.
pub(super) fn asked_anew(job: &Job, revision: Revision, stamp: Wall) -> Job {
    // Claims in progress were made for the old times. The new revision makes them invalid.
    let mut job = Job { revision, ..job.clone() };
    if job.next.is_none_or(|next| next > stamp) {
        job.cursor = job.cursor.max(stamp);
        job.ask_next();
    }
    job.served = Served::nothing(job.cursor);
    job
}

/// Returns the job after the clock was set back from `from` to `to`, which is before its cursor.
fn put_back(job: &Job, is_interval: bool, from: Wall, to: Wall) -> Job {
    let mut job = job.clone();
    if is_interval {
        job.anchor = moved(job.anchor, from, to);
        job.cursor = moved(job.cursor, from, to);
        job.served = Served::nothing(job.cursor);
        job.late.edit(|late| {
            for span in &mut late.spans {
                (span.first, span.last) = (moved(span.first, from, to), moved(span.last, from, to));
            }
        });
    } else {
        let (cursor, ahead) = job.late.edit(|late| late.put_back(to));
        job.served.pass_over(job.cursor, job.cursor, cursor);
        for span in ahead {
            job.served.remove(span.first - TICK, span.last);
        }
        job.anchor = job.anchor.min(cursor);
        job.cursor = cursor;
    }
    job.ask_next();
    job
}

/// Returns whether the versions up to 0.4.0 take a schedule for an interval. They are wrong about
/// some comments, but their log entries must have the same effect on every server.
fn counted_as_interval(spec: &JobSpec) -> bool {
    let lines = spec.schedule.lines().filter_map(|line| line.split(" #").next());
    let parts = lines.flat_map(|line| line.split(';')).map(str::trim);
    let mut parts = parts.filter(|part| !part.is_empty()).peekable();
    parts.peek().is_some() && parts.all(|part| part.to_ascii_lowercase().contains("@every"))
}

/// Returns the time that is as far from `to` as `at` is from `from`.
fn moved(at: Wall, from: Wall, to: Wall) -> Wall {
    let distance = at.as_micros().saturating_sub(from.as_micros());
    Wall::from_micros(to.as_micros().saturating_add(distance))
}
