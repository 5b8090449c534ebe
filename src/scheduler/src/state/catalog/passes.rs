//! Changes that reach any number of jobs, in steps of a bounded size: a pass.
//!
//! A pause by label, a calendar, the default time zone and the rules of time zones can affect
//! millions of jobs, and a server does nothing else while it applies an entry. So in a large
//! cluster the entry only notes a task. Then the leader proposes `Command::Pass` until the pass
//! has come by each job. A pass goes round in the order of names, and a new task joins it where it
//! is, so no task holds up another.
//!
//! **Invariants**
//! - A change is in force with its entry. No job runs in a pause or at a former time.
//! - A job is updated before any command uses its times or its revision. So the jobs are at last
//!   exactly as if the entry had updated all of them.
//! - Only a run can wait for a pass: that of a resumed job, and one whose new time is earlier.

use std::ops::Bound;
use std::sync::Arc;

use super::Catalog;
use super::job_times::{asked_anew, depends_on};
use super::pass_tasks::{Times, Work};
use super::timetable::Division;
use crate::id::{JobName, Revision};
use crate::model::job::Job;
use crate::planted::stress::{Limit, limit, spend};
use crate::state::capacity::pauses::Pauses;
use crate::state::level::Level;
use crate::time::Wall;

/// The most jobs that one step looks at. A cluster with no more jobs needs no steps.
pub(crate) const PASS_JOBS_MAX: usize = 4_096;

/// A job that is paused or resumed counts as this many looks.
const RELIST_COST: usize = 4;

/// A job with new times counts as this many looks. The leader has to calculate these times, and
/// those of one step must leave room for due runs in its next claims.
const RETIME_COST: usize = 16;

impl Catalog {
    /// Returns the job with the changes of its times that have not reached it, if there are any.
    pub(crate) fn retimed(&self, job: &Job) -> Option<Job> {
        let mut retimed: Option<Job> = None;
        for task in &self.pass.tasks {
            let job = retimed.as_ref().unwrap_or(job);
            if let Some((times, revision, stamp, level)) = task.work.retiming()
                && job.revision < revision
                && depends_on(&job.spec, times, Level::PASSES)
            {
                retimed = Some(asked_anew(job, revision, stamp, level));
            }
        }
        retimed
    }

    /// Gives a job the changes of its times that have not reached it.
    pub(crate) fn update_times(&mut self, name: &JobName, pauses: &Pauses) {
        if !self.pass.is_done()
            && let Some(job) = self.jobs.get(name).and_then(|job| self.retimed(job))
        {
            self.store(&Arc::new(job), pauses);
        }
    }

    /// Has the jobs of a label or a team follow a change of its pause.
    pub(crate) fn begin_relisting(&mut self, work: Work, pauses: &Pauses, level: Level) {
        self.pass.add(work);
        if self.timetable.division == Division::Exact {
            self.timetable.division = Division::Pending;
        }
        if !self.needs_steps(level) {
            self.finish_pass(pauses);
        }
    }

    /// Takes one step of the pass.
    pub(crate) fn continue_pass(&mut self, pauses: &Pauses) {
        let most = limit(Limit::PassJobs, PASS_JOBS_MAX) / self.pass.tasks.len().max(1);
        let from = self.pass.after.as_ref().map_or(Bound::Unbounded, Bound::Excluded);
        let (mut retimed, mut relisted, mut cost, mut last) = (Vec::new(), Vec::new(), 0, None);
        for (name, job) in self.jobs.range::<_, JobName>((from, Bound::Unbounded)) {
            cost += 1;
            if self.pass.relists_job(&job.spec) {
                relisted.push(Arc::clone(job));
                cost += RELIST_COST - 1;
            }
            if let Some(job) = self.retimed(job) {
                retimed.push(Arc::new(job));
                cost += RETIME_COST - 1;
            }
            if cost >= most {
                last = Some(name.clone());
                break;
            }
        }
        spend(cost);
        relisted.iter().for_each(|job| self.relist(job, pauses));
        retimed.iter().for_each(|job| drop(self.store(job, pauses)));
        self.pass.advance(last);
        if self.timetable.division == Division::Pending && !self.pass.relists() {
            self.timetable.division = Division::Exact;
        }
    }

    /// Takes all remaining steps of the pass.
    pub(crate) fn finish_pass(&mut self, pauses: &Pauses) {
        while !self.pass.is_done() {
            self.continue_pass(pauses);
        }
    }

    pub(crate) fn needs_steps(&self, level: Level) -> bool {
        level >= Level::PASSES && self.jobs.len() > limit(Limit::PassJobs, PASS_JOBS_MAX)
    }

    /// Leaves it to the pass to give new times to the jobs that are older than `revision`.
    pub(crate) fn retime_later(
        &mut self,
        times: Times,
        revision: Revision,
        stamp: Wall,
        level: Level,
    ) {
        let work = if level < Level::KEPT_TIMES { Work::Retime } else { Work::RetimeKeeping };
        self.pass.add(work(times, revision, stamp));
    }
}
