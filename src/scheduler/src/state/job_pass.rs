//! Changes that reach any number of jobs, in steps of a bounded size: a pass.
//!
//! A pause by label, a calendar, the default time zone and the rules of time zones can affect
//! millions of jobs, and a server does nothing else while it applies an entry. So in a large
//! cluster the entry only notes a task. Then the leader proposes [`Command::Pass`] until the pass
//! has come by each job. A pass goes round in the order of names, and a new task joins it where it
//! is, so no task holds up another.
//!
//! **Invariants**
//! - A change is in force with its entry. No job runs in a pause or at a former time.
//! - A job is updated before any command uses its times or its revision. So the jobs are at last
//!   exactly as if the entry had updated all of them.
//! - Only a run can wait for a pass: that of a resumed job, and one whose new time is earlier.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

use super::clock::asked_anew;
use super::command::Command;
use super::level::Level;
use super::pass_tasks::{Times, Work};
use super::timetable::Division;
use super::turn::Turn;
use crate::id::JobName;
use crate::jobs::job::{Job, JobSpec};
use crate::planted::stress::{Limit, limit, spend};
use crate::planted::{Fault, is_planted};
use crate::state::State;

/// The most jobs that one step looks at. A cluster with no more jobs needs no steps.
const PASS_JOBS_MAX: usize = 4_096;

/// A job that is paused or resumed counts as this many looks.
const RELIST_COST: usize = 4;

/// A job with new times counts as this many looks. The leader has to calculate these times, and
/// those of one step must leave room for due runs in its next claims.
const RETIME_COST: usize = 16;

impl State {
    /// Returns whether a pause by label, a calendar or a time zone has changed, and has not reached
    /// all jobs yet.
    pub fn has_pass(&self) -> bool {
        !self.pass.tasks.is_empty()
    }

    /// Returns the state in which these changes have reached all jobs. This may take long.
    #[must_use]
    pub fn after_pass(&self) -> Self {
        let mut state = self.clone();
        state.finish_pass();
        state
    }

    /// Returns the state in which they have reached these jobs, or `None` if they already have.
    #[doc(hidden)]
    pub fn after_pass_of<'a, I: Iterator<Item = &'a JobName>>(
        &self,
        names: impl FnOnce() -> I,
    ) -> Option<Self> {
        let mut state = self.pass.retimes().then(|| self.clone())?;
        names().for_each(|name| state.update_times(name));
        Some(state)
    }

    /// Returns the job with the changes of its times that have not reached it, if there are any.
    #[doc(hidden)]
    pub fn retimed(&self, job: &Job) -> Option<Job> {
        let mut retimed: Option<Job> = None;
        for task in &self.pass.tasks {
            let job = retimed.as_ref().unwrap_or(job);
            if let Work::Retime(times, revision, stamp) = &task.work
                && job.revision < *revision
                && self.depends_on(&job.spec, times)
            {
                retimed = Some(asked_anew(job, *revision, *stamp));
            }
        }
        retimed
    }

    /// Gives a job the changes of its times that have not reached it.
    pub(super) fn update_times(&mut self, name: &JobName) {
        if self.has_pass()
            && let Some(job) = self.job(name).and_then(|job| self.retimed(job))
        {
            self.store_job(Arc::new(job));
        }
    }

    /// Updates the jobs whose times or revisions a command uses.
    pub(super) fn update_times_for(&mut self, command: &Command) {
        if !self.pass.retimes() {
            return;
        }
        if let Command::Claim(claims) = command {
            let claims = claims.iter().filter(|_| !is_planted(Fault::FormerTimeBeforeThePass));
            claims.for_each(|claim| self.update_times(&claim.job));
        } else if let Command::Run(command) = command {
            self.update_times(command.job());
        } else if let Command::PutJob { spec, .. } = command {
            self.update_times(&spec.name);
        } else if let Command::ToggleJob { name, .. } = command {
            self.update_times(name);
        }
    }

    /// Has the jobs with a label follow a change of its pause.
    pub(super) fn begin_relisting(&mut self, label: &str) {
        self.pass.add(Work::Relist(label.to_owned()));
        if self.timetable.division == Division::Exact {
            self.timetable.division = Division::Pending;
        }
        if !self.needs_steps() {
            self.finish_pass();
        }
    }

    /// Has the jobs that depend on a setting follow its change.
    pub(super) fn begin_retiming(&mut self, turn: &Turn, times: Times) {
        let needs_steps = self.needs_steps();
        let names: BTreeSet<JobName> = if needs_steps {
            // Reports and backfills use a job without naming it. And the revision cannot show that
            // a job was saved earlier in this entry.
            let saved = turn.edits.iter().filter_map(|edit| Some(&edit.after.job()?.name));
            self.open_by_job.jobs().chain(self.backfills.keys()).chain(saved).cloned().collect()
        } else {
            self.jobs.keys().cloned().collect()
        };
        spend(names.len());
        for name in &names {
            self.update_times(name);
            if let Some(job) = self.job(name).filter(|job| self.depends_on(&job.spec, &times)) {
                self.store_job(Arc::new(asked_anew(job, turn.revision(), turn.stamp)));
            }
        }
        if needs_steps {
            self.pass.add(Work::Retime(times, turn.revision(), turn.stamp));
        }
    }

    /// Takes one step of the pass.
    pub(super) fn continue_pass(&mut self) {
        let most = limit(Limit::PassJobs, PASS_JOBS_MAX) / self.pass.tasks.len().max(1);
        let from = self.pass.after.as_ref().map_or(Bound::Unbounded, Bound::Excluded);
        let (mut retimed, mut relisted, mut cost, mut last) = (Vec::new(), Vec::new(), 0, None);
        for (name, job) in self.jobs.range::<_, JobName>((from, Bound::Unbounded)) {
            cost += 1;
            if self.pass.labels().any(|label| job.spec.has_label(label)) {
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
        relisted.iter().for_each(|job| self.relist(job));
        retimed.into_iter().for_each(|job| self.store_job(job));
        self.pass.advance(last);
        if self.timetable.division == Division::Pending && self.pass.labels().next().is_none() {
            self.timetable.division = Division::Exact;
        }
    }

    /// Takes all remaining steps of the pass.
    pub(super) fn finish_pass(&mut self) {
        while self.has_pass() {
            self.continue_pass();
        }
    }

    fn needs_steps(&self) -> bool {
        self.level >= Level::PASSES
            && self.jobs.len() > limit(Limit::PassJobs, PASS_JOBS_MAX)
            && !is_planted(Fault::AllJobsInOneStep)
    }

    /// Returns whether the scheduled times of a job depend on a setting.
    fn depends_on(&self, spec: &JobSpec, times: &Times) -> bool {
        match times {
            Times::DefaultZone => self.follows_default_zone(spec),
            Times::Calendar(name) => spec.rules().calendars.contains(name),
            Times::Zones(zones) => self.first_change_of(spec, zones).is_some(),
        }
    }
}
