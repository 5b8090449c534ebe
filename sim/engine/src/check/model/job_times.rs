//! Changes of the scheduled times of jobs in the reference model.

use std::sync::Arc;
use std::time::Duration;

use cronclave_core::id::{JobName, Revision};
use cronclave_core::jobs::job::JobSpec;
use cronclave_core::state::command::Timing;
use cronclave_core::state::level::Level;
use cronclave_core::time::Wall;

use super::executions::{NotRun, alone};
use super::job::Job;
use super::state::Model;
use super::steps::{EntryContext, Step};
use crate::check::served::Served;
use crate::check::terms::has_interval;

impl Model {
    /// Servers of the first release did not remember which scheduled times had run.
    pub(super) fn take_all_for_served(&mut self) {
        for job in self.jobs.values_mut() {
            let first = job.anchor + Duration::from_micros(1);
            job.served = Served::default();
            if first <= job.cursor {
                job.served.add(first, job.cursor);
            }
        }
    }

    /// The cluster's time zone has changed. Times that are already due stay due.
    pub(super) fn follow_zone(&mut self, context: &mut EntryContext<'_>) {
        let level = self.level;
        for job in self.jobs.values_mut().filter(|job| job.has_cluster_zone(level)) {
            ask_anew(context, job, level);
        }
    }

    /// At old levels, jobs continue with the next time of the old zone, and with the one after it
    /// if its claim was in progress: all at level 1, and intervals with calendars before level 4.
    /// The schedule below is one that the model cannot read, so these jobs are not checked until
    /// they are saved again.
    pub(super) fn follow_zone_some_day(&self, steps: &mut Vec<Step>) {
        let follows = |job: &Job| self.level >= Level::CLOCK && job.has_cluster_zone(self.level);
        let has_zone = |job: &&Job| !job.spec.disabled && job.has_cluster_zone(Level::KNOWN);
        for job in self.jobs.values().filter(|job| has_zone(job) && !follows(job)) {
            let schedule = "of the zone before".to_owned();
            let spec = Arc::new(JobSpec { schedule, ..(*job.spec).clone() });
            let (anchor, from, served) = (job.anchor, job.cursor, Served::default());
            let (first, late_until) = (None, None);
            steps.push(Step::Moved { spec, anchor, from, served, first, late_until });
        }
    }

    /// Sets the cluster's clock from the time stamp of the entry to `to`.
    pub(super) fn set_clock(&mut self, context: &mut EntryContext<'_>, to: Wall) {
        let ahead = context.stamp.as_micros() - to.as_micros();
        let moved = |at: Wall| Wall::from_micros(at.as_micros() - ahead);
        self.executions.move_open(moved);
        self.rules.put_back(to);
        for job in self.jobs.values_mut().filter(|job| job.cursor > to) {
            if has_interval(&job.spec) {
                (job.anchor, job.cursor) = (moved(job.anchor), moved(job.cursor));
                job.served.begin_interval(false);
                for late in &mut job.late {
                    (late.first, late.last) = (moved(late.first), moved(late.last));
                }
                begin_at_cursor(context, job, None, None);
            } else {
                job.put_back(to);
                job.served.copy_periods(&self.actual.after, &job.spec.name);
                let until = job.cursor;
                begin_at_cursor(context, job, None, Some(until));
            }
        }
    }

    /// Ends the scheduled times of a job.
    pub(super) fn stop(&mut self, context: &mut EntryContext<'_>, name: &JobName) {
        let Some(job) = self.jobs.get(name).filter(|job| !job.spec.disabled) else { return };
        let missed = job
            .next
            .filter(|next| *next > job.cursor && *next <= context.stamp && !job.served.has(*next));
        let waiting = job.late.iter().copied().chain(missed.map(alone));
        for span in waiting.collect::<Vec<_>>() {
            self.not_run(context, name, NotRun::by_change(span));
        }
        let (job, until) = (name.clone(), context.stamp);
        context.steps.push(Step::Stopped { job, until, missed, is_deleted: false });
    }
}

/// The scheduled times of a job have changed. Those that are already due stay due.
pub(crate) fn ask_anew(context: &mut EntryContext<'_>, job: &mut Job, level: Level) {
    job.revision = Revision(context.index.0);
    let (name, revision) = (job.spec.name.clone(), Some(job.revision));
    context.steps.push(Step::Defined { job: name, revision });
    job.served.change_times(level >= Level::KEPT_TIMES);
    let known = job.next.filter(|next| *next <= context.stamp);
    if known.is_none() {
        job.cursor = job.cursor.max(context.stamp);
    }
    // The time at the cursor was decided. It only asks the leader for the next one.
    let first = known.filter(|next| *next > job.cursor);
    begin_at_cursor(context, job, first, None);
}

/// Has the leader calculate the next scheduled time after the cursor, unless `first` is already
/// due.
fn begin_at_cursor(
    context: &mut EntryContext<'_>,
    job: &mut Job,
    first: Option<Wall>,
    late_until: Option<Wall>,
) {
    if job.spec.disabled {
        return;
    }
    // A job with parents has no scheduled times.
    let is_child = !job.spec.rules().parents.is_empty();
    job.next = first.or(Some(job.cursor)).filter(|_| !is_child);
    let (spec, anchor, from) = (Arc::clone(&job.spec), job.anchor, job.cursor);
    let served = job.served.after(from);
    context.steps.push(Step::Moved { spec, anchor, from, served, first, late_until });
}

/// Begins the scheduled times of a job anew. Times up to now do not run any more.
pub(super) fn retime(context: &mut EntryContext<'_>, job: &mut Job, timing: Timing) {
    job.late.clear();
    job.cursor = job.cursor.max(context.stamp);
    if job.spec.disabled {
        job.next = None;
        return;
    }
    job.anchor = timing.anchor;
    let is_served = timing.next.is_some_and(|next| job.served.has(next));
    job.next = if is_served { Some(job.cursor) } else { timing.next };
    let (spec, anchor, from) = (Arc::clone(&job.spec), job.anchor, job.cursor);
    let served = job.served.after(from);
    context.steps.push(Step::Timed { spec, anchor, from, served });
}
