//! Requests for the missing work of one job, which read its history first, as the API does.

use std::sync::Arc;

use cronclave_core::id::JobName;
use cronclave_core::jobs::access::{Rank, Role};
use cronclave_core::jobs::backfill::BackfillOptions;
use cronclave_core::jobs::execution::Execution;
use cronclave_core::jobs::job::Job;
use cronclave_core::jobs::workflow_run::RepeatFrom;
use cronclave_core::node::request::{Request, RunOptions, Write};
use cronclave_core::state::level::Level;
use cronclave_core::state::run_command::{BackfillChange, RunCommand};
use cronclave_core::time::Wall;
use cronclave_scheduler::dispatch::missing_work::{ClearedChildren, Past, Terms};
use cronclave_scheduler::dispatch::repeats::RepeatError;
use cronclave_scheduler::dispatch::timing::time_zone_of;
use cronclave_scheduler::planning::backfills::Earlier;
use cronclave_scheduler::state::run_command::{MarkDone, Rest};

use super::reruns::Goal;
use super::{Client, Purpose};
use crate::check::is_nightly;
use crate::plan::EDIT;

/// The command that a client prepares.
#[derive(Debug)]
pub(super) enum Repair {
    Time(Wall),
    Day(String),
    Run(Arc<Execution>, Terms),
    Backfill(BackfillOptions),
    Resume,
    Mark(MarkDone),
}

impl Client<'_> {
    /// Begins `job run --for` for a time at which the job has had a problem.
    pub(super) fn run_for(&mut self, name: &JobName) -> Option<Request> {
        let (name, time) = match self.one_of(self.memory.in_doubt.clone()) {
            Some(in_doubt) => in_doubt,
            None => (name.clone(), self.one_of(self.state.problems_of(name))?.arrears.since?),
        };
        let (state, now) = (self.state, self.state.last_stamp());
        let job = state.job(&name).filter(|_| state.level() >= Level(11))?;
        let Some(day) = self.day_of(job, time) else {
            return self.begin_repair(&name, (time, time), Repair::Time(time));
        };
        let past = Past::for_text(state, job, &day, now).ok()?;
        self.repair(
            &name,
            Box::new(past.with_children(&Role::whole(Rank::Admin))),
            Repair::Day(day),
        )
    }

    /// Returns the day by which this client names a time of a nightly job.
    pub(super) fn day_of(&self, job: &Job, time: Wall) -> Option<String> {
        let day = || time_zone_of(self.state, &job.spec).local(time).date_naive().to_string();
        (self.features.get(EDIT) > 0 && is_nightly(&job.spec.schedule)).then(day)
    }

    pub(super) fn begin_repair(
        &mut self,
        name: &JobName,
        period: (Wall, Wall),
        repair: Repair,
    ) -> Option<Request> {
        let role = Role::whole(Rank::Admin);
        let mut past = Past::new(self.state, self.state.job(name)?, period).with_children(&role);
        past.cleared = ClearedChildren::new(self.state, &role, name, period.0);
        self.repair(name, Box::new(past), repair)
    }

    /// Asks for the next page of the history, or sends the command after that of the job `name`.
    pub(super) fn repair(
        &mut self,
        name: &JobName,
        past: Box<Past>,
        repair: Repair,
    ) -> Option<Request> {
        if let Some((job, select)) = past.next_query() {
            return Some(self.read_for(Purpose::Repair(past, repair), job, select));
        }
        let now = self.state.last_stamp();
        let (feature, command) = match repair {
            Repair::Time(time) => return self.run_time(name, &past, time),
            Repair::Day(day) => return self.run_time(name, &past, past.meant_by(&day, now).ok()?),
            Repair::Run(execution, mut terms) => {
                let work = past.of_run(&execution, &terms).ok().or_else(|| {
                    terms.from = RepeatFrom::Start;
                    past.of_run(&execution, &terms).ok().filter(|_| !self.is_careful())
                });
                let rest = work?.complete().ok()?.rest;
                let Some(round) = rest.round else { return self.rerun_nodes(&execution, rest) };
                ("rerun", RunCommand::Repeat(round))
            }
            Repair::Backfill(options) => {
                let plan = past.backfill(options, None, now).ok()?;
                // The API sends the rerun of the children first. This client sends only that.
                let is_done = plan.all.iter().any(|it| it.1 == Earlier::Succeeded);
                let children = plan.children(self.state, &Role::whole(Rank::Admin));
                if let Some(selection) = children.filter(|_| is_done && self.features.get(EDIT) > 0)
                {
                    return self.begin_plan(selection, Goal::Selected);
                }
                ("backfill", RunCommand::Backfill(plan.runs))
            }
            Repair::Resume => {
                let it = self.state.backfill_of(name)?;
                let mut options = it.plan.options.clone();
                options.includes_lost &= !self.is_careful();
                let rest = past.backfill(options, Some(it), now).ok()?;
                let change = BackfillChange::Resume(it.position, rest.runs);
                ("backfill", RunCommand::ChangeBackfill(name.clone(), it.id, change))
            }
            Repair::Mark(mut mark) => {
                Arc::make_mut(&mut mark.request).spared = past.followers(mark.request.time?);
                ("mark-done", RunCommand::MarkDone(mark))
            }
        };
        Some(self.run_command(feature, command))
    }

    /// Sends `job run --for`, perhaps with `--whole`.
    fn run_time(&mut self, name: &JobName, past: &Past, time: Wall) -> Option<Request> {
        let mut options = RunOptions::default();
        let terms = Terms::new(false).with_repeats(self.allows_repeats());
        let rest = if self.wants_whole() {
            past.whole(time, &options.params, &terms).ok()?;
            // An active run can lose work after the check.
            let was_active =
                matches!(past.of_time(time, &options.params, &terms), Err(RepeatError::Active));
            let is_active = self.state.open().any(|it| it.job == *name && it.time() == time);
            if self.is_careful() && (was_active || is_active) {
                return None;
            }
            let mut rest = Rest::default();
            rest.request.time = Some(time);
            rest.request.spares_lost = self.state.level() >= Level::MISSING_WORK;
            rest
        } else {
            past.of_time(time, &options.params, &terms).ok()??.rest
        };
        (options.time, options.rest) = (time.to_string(), Some(Arc::new(rest)));
        options.is_forced = self.happens(10);
        self.used.push("run-as");
        Some(self.signed(Write::RunAs(name.clone(), Arc::new(options))))
    }

    /// Sends `rerun ID` for a scheduled run without steps.
    fn rerun_nodes(&mut self, earlier: &Execution, rest: Rest) -> Option<Request> {
        let is_plain = earlier.course.with.is_none() && !earlier.is_for_now();
        if self.features.get(EDIT) == 0 || self.state.level() < Level(11) || !is_plain {
            return None;
        }
        let mut options = RunOptions::default();
        (options.time, options.params) = (earlier.time().to_string(), rest.request.params.clone());
        options.rest = Some(Arc::new(rest));
        self.used.push("rerun");
        Some(self.signed(Write::RunAs(earlier.job.clone(), Arc::new(options))))
    }
}
