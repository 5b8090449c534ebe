//! Requests for the missing work of one job, which read its history first, as the API does.

use std::sync::Arc;

use cronclave_core::id::JobName;
use cronclave_core::jobs::access::{Rank, Role};
use cronclave_core::jobs::backfill::BackfillOptions;
use cronclave_core::jobs::execution::Execution;
use cronclave_core::jobs::workflow_run::RepeatFrom;
use cronclave_core::node::request::{Request, RunOptions, Write};
use cronclave_core::state::level::Level;
use cronclave_core::state::run_command::{BackfillChange, RunCommand};
use cronclave_core::time::Wall;
use cronclave_scheduler::dispatch::missing_work::{Past, Terms};
use cronclave_scheduler::state::run_command::MarkDone;

use super::{Client, Purpose};

/// The command that a client prepares.
#[derive(Debug)]
pub(super) enum Repair {
    Time(Wall),
    Run(Arc<Execution>, Terms),
    Backfill(BackfillOptions),
    Resume,
    Mark(MarkDone),
}

impl Client<'_> {
    /// Begins `job run --for` for a time at which the job has had a problem.
    pub(super) fn run_for(&mut self, name: &JobName) -> Option<Request> {
        let problems = self.state.problems_of(name);
        let time =
            self.one_of(problems).filter(|_| self.state.level() >= Level(11))?.arrears.since?;
        self.begin_repair(name, (time, time), Repair::Time(time))
    }

    pub(super) fn begin_repair(
        &mut self,
        name: &JobName,
        period: (Wall, Wall),
        repair: Repair,
    ) -> Option<Request> {
        let past = Past::new(self.state, self.state.job(name)?, period);
        self.repair(name, Box::new(past.with_children(&Role::whole(Rank::Admin))), repair)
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
            Repair::Time(time) => {
                let mut options = RunOptions::default();
                let work = past
                    .of_time(time, &options.params, &Terms::new(false).with_repeats(true))
                    .ok()??;
                (options.time, options.rest) = (time.to_string(), Some(Arc::new(work.rest)));
                options.is_forced = self.happens(10);
                self.used.push("run-as");
                return Some(self.signed(Write::RunAs(name.clone(), Arc::new(options))));
            }
            Repair::Run(execution, mut terms) => {
                let work = past.of_run(&execution, &terms).ok().or_else(|| {
                    terms.from = RepeatFrom::Start;
                    past.of_run(&execution, &terms).ok().filter(|_| !self.is_careful())
                });
                ("rerun", RunCommand::Repeat(work?.complete().ok()?.rest.round?))
            }
            Repair::Backfill(options) => {
                ("backfill", RunCommand::Backfill(past.backfill(options, None, now).ok()?.runs))
            }
            Repair::Resume => {
                let it = self.state.backfill_of(name)?;
                let rest = past.backfill(it.plan.options.clone(), Some(it), now).ok()?;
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
}
