//! Effects of a change of the clock, a time zone or a calendar on jobs and executions.
//!
//! When the clock is set forward, it skips scheduled times. They are overdue then, and each job's
//! `misfire` option decides whether they run late or are missed.
//!
//! When the clock is set back, it reaches scheduled times a second time. Those that ran or were
//! deliberately skipped, which the job remembers, are passed over, and those that were missed
//! are due again. [Late](crate::model::late_times) ones that now lie in the future are not late any
//! more, and fall due when their time comes. An interval (`@every`) has no fixed times of the day,
//! so it keeps its distance from the last run instead.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::turn::Turn;
use crate::id::JobName;
use crate::model::job::Job;
use crate::planted::stress::spend;
use crate::schedule::ZoneUpdate;
use crate::state::State;
use crate::state::catalog::job_times::{asked_anew, depends_on, is_interval, moved, put_back};
use crate::state::catalog::pass_tasks::{ChangedZones, Times};
use crate::state::command::Command;
use crate::state::command_result::{Applied, Reject};
use crate::state::level::Level;
use crate::time::Wall;

impl State {
    /// Sets the cluster's clock to `to`. Before that it shows the time stamp of `turn`.
    pub(super) fn set_clock(&mut self, turn: &mut Turn, to: Wall) -> Applied {
        let from = turn.stamp;
        self.change_date(turn, from, to);
        self.last_stamp = to;
        self.last_claim.0 = moved(self.last_claim.0, from, to);
        self.runs.move_times(|at| moved(at, from, to));
        self.capacity.set_clock(to, |at| moved(at, from, to));
        Arc::make_mut(&mut self.incidents.old_leases).move_times(|at| moved(at, from, to));
        self.incidents.backup = self.incidents.backup.map(|at| moved(at, from, to));
        // No job is ahead of a clock that is set forward.
        if to < from || self.level < Level::PASSES {
            self.put_back_jobs(turn, from, to);
        }
        if to < from && self.level >= Level::KEPT_PROBLEMS {
            self.put_back_notes(from, to);
        }
        self.undo_jump(turn, from, to);
        // A recovery by a clock that was ahead must not keep jobs from running until then.
        self.incidents.gaps.iter_mut().for_each(|gap| gap.until = gap.until.min(to));
        let changed = self.catalog.put_back_zones(to);
        if !changed.is_empty() {
            self.begin_retiming(turn, to, Times::Zones(changed));
        }
        Applied::ClockSet { from, to }
    }

    /// Adapts all jobs to a clock that was set back, in one step: any of them may be due now.
    fn put_back_jobs(&mut self, turn: &mut Turn, from: Wall, to: Wall) {
        self.catalog.finish_pass(self.capacity.pauses());
        let is_ahead = |job: &&Arc<Job>| job.cursor > to;
        let ahead: Vec<Arc<Job>> = self.jobs().filter(is_ahead).cloned().collect();
        for job in ahead {
            let job = put_back(&job, is_interval(&job.spec, self.level), from, to);
            self.store_job(turn, Arc::new(job));
        }
    }
}

/// Changes of the times at which jobs are due.
impl State {
    /// Sets the default time zone. What is due by now stays due; later scheduled times follow the
    /// new time zone at once.
    pub(super) fn set_zone(&mut self, turn: &mut Turn, timezone: &str) -> Applied {
        let is_new = self.timezone() != timezone;
        if is_new && self.level >= Level::RECORDED_WORK && self.jobs().next().is_some() {
            self.catalog.remember_zone(turn.stamp);
        }
        // Earlier versions did not change the next scheduled times of jobs here.
        if self.catalog.set_timezone(timezone) && self.level >= Level::CLOCK {
            self.begin_retiming(turn, turn.stamp, Times::DefaultZone);
        }
        Applied::SettingsChanged
    }

    /// Replaces the rules at the time `at`, and leaves the jobs as they are.
    pub(crate) fn replace_zones(&mut self, update: &ZoneUpdate, at: Wall) -> ChangedZones {
        self.catalog.replace_zones(update, at)
    }

    /// Takes new rules. What is due by now stays due.
    pub(super) fn set_zone_rules(
        &mut self,
        turn: &mut Turn,
        update: &ZoneUpdate,
    ) -> Result<Applied, Reject> {
        if !self.zones().accepts(update) {
            return Err(Reject::OlderZoneRules);
        }
        let changed = self.replace_zones(update, turn.stamp);
        if !changed.is_empty() {
            self.begin_retiming(turn, turn.stamp, Times::Zones(changed));
        }
        Ok(Applied::SettingsChanged)
    }

    /// Has the jobs that depend on a setting follow its change at the time `at`.
    pub(super) fn begin_retiming(&mut self, turn: &mut Turn, at: Wall, times: Times) {
        let needs_steps = self.catalog.needs_steps(self.level);
        let names: BTreeSet<JobName> = if needs_steps {
            // Reports and backfills use a job without naming it. And the revision cannot show that
            // a job was saved earlier in this entry.
            let saved = turn.edits.iter().filter_map(|edit| Some(&edit.after.job()?.name));
            let active = self.runs.open_by_job().jobs().chain(self.flows.backfills().keys());
            active.chain(saved).cloned().collect()
        } else {
            self.catalog.jobs().keys().cloned().collect()
        };
        spend(names.len());
        for name in &names {
            self.update_times(name);
            if let Some(job) =
                self.job(name).filter(|job| depends_on(&job.spec, &times, self.level))
            {
                self.store_job(turn, Arc::new(asked_anew(job, turn.revision(), at, self.level)));
            }
        }
        if needs_steps {
            self.catalog.retime_later(times, turn.revision(), at, self.level);
        }
    }

    /// Updates the jobs whose times or revisions a command uses.
    pub(super) fn update_times_for(&mut self, command: &Command) {
        if !self.catalog.pass().retimes() {
            return;
        }
        if let Command::Claim(claims) = command {
            claims.iter().for_each(|claim| self.update_times(&claim.job));
        } else if let Command::Run(command) = command {
            command.jobs().iter().for_each(|job| self.update_times(job));
        } else if let Command::PutJob { spec, .. } = command {
            self.update_times(&spec.name);
        } else if let Command::ToggleJob { name, .. } = command {
            self.update_times(name);
        }
    }

    /// Gives a job the changes of its times that a pass has not brought to it yet.
    pub(super) fn update_times(&mut self, name: &JobName) {
        self.catalog.update_times(name, self.capacity.pauses());
    }

    /// Returns the state in which the pass has reached all jobs. This may take long.
    #[must_use]
    pub fn after_pass(&self) -> Self {
        let mut state = self.clone();
        state.catalog.finish_pass(state.capacity.pauses());
        state
    }

    /// Returns the state in which the pass has reached these jobs, or `None` if it already has.
    #[doc(hidden)]
    pub fn after_pass_of<'a, I: Iterator<Item = &'a JobName>>(
        &self,
        names: impl FnOnce() -> I,
    ) -> Option<Self> {
        let mut state = self.catalog.pass().retimes().then(|| self.clone())?;
        names().for_each(|name| state.update_times(name));
        Some(state)
    }
}
