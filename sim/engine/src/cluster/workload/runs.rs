//! Requests about runs: manual runs, cancels, approvals, reruns and backfills.

use std::sync::Arc;
use std::time::Duration;

use cronclave_core::collections::string_map::StringMap;
use cronclave_core::dispatch::repeats::Version;
use cronclave_core::history::query::{Page, Select};
use cronclave_core::id::JobName;
use cronclave_core::jobs::backfill::{BackfillOptions, BackfillStatus, Redo};
use cronclave_core::jobs::job::{Concurrency, Job};
use cronclave_core::jobs::run_status::JobStatus;
use cronclave_core::jobs::run_values::{Datum, Values};
use cronclave_core::jobs::workflow_run::RepeatFrom;
use cronclave_core::node::request::{Consistency, Request, RunOptions, Write};
use cronclave_core::state::acknowledgements::Acknowledge;
use cronclave_core::state::command::Counts;
use cronclave_core::state::level::Level;
use cronclave_core::state::run_command::{BackfillChange, RunCommand};
use cronclave_core::time::Wall;
use cronclave_scheduler::dispatch::missing_work::Terms;
use serde_json::{Value, json};

use super::repairs::Repair;
use super::steps::MODES;
use super::{Client, Purpose, job_name};
use crate::cluster::clients::NEWEST;
use crate::plan::{CAREFUL, EDIT, NO_REPEATS, WHOLE};

/// Number of runs that clients remember, to rerun them.
const REMEMBERED: usize = 6;

impl Client<'_> {
    pub(super) fn run_settings(&self) -> Arc<StringMap> {
        Arc::new(StringMap::from([("env".to_owned(), format!("OP={}", self.op.0))]))
    }

    /// Returns whether this client never insists on work that is done or lost.
    pub(super) fn is_careful(&mut self) -> bool {
        let is_careful = self.options.features.get(CAREFUL) > 0;
        self.memory.usage.used.extend(is_careful.then_some(CAREFUL));
        is_careful
    }

    /// Returns whether this client agrees to the repeats that a plan lists.
    pub(super) fn allows_repeats(&mut self) -> bool {
        let refuses = self.options.features.get(NO_REPEATS) > 0;
        self.memory.usage.used.extend(refuses.then_some(NO_REPEATS));
        !refuses
    }

    /// Decides whether a careful client asks for finished work, though not for lost work.
    pub(super) fn wants_whole(&mut self) -> bool {
        self.is_careful() && self.uses(WHOLE, Level(11))
    }

    fn run_params(&mut self, job: &Job) -> Values {
        if job.spec.rules().params.get("mode").is_err() || self.is_careful() || self.happens(40) {
            return Values::new();
        }
        let items = (0..self.number(0..=3)).map(|at| format!("op-{}.{at}", self.op.0));
        let all = [("items", Value::from_iter(items)), ("mode", json!(self.pick(&MODES)))];
        all.iter().map(|(name, value)| ((*name).to_owned(), Datum::from(value))).collect()
    }

    pub(super) fn run_as(&mut self, name: JobName) -> Option<Write> {
        let (job, mut options) = (self.state.job(&name)?, RunOptions::default());
        options.params = self.run_params(job);
        if self.errs() {
            options.params.insert("mode".to_owned(), Datum::from(&json!("unknown")));
        }
        options.is_hook = job.spec.rules().hook.is_some() && self.happens(50);
        options.is_forced = !options.is_hook && self.happens(10);
        if !options.is_hook && self.happens(30) {
            // Most schedules have the full minutes.
            let minute = self.state.last_stamp().as_secs() / 60 - i64::from(self.happens(50));
            options.time = Wall::from_secs(minute * 60).to_string();
        }
        let backfill = self.state.backfill_of(&name).filter(|_| !options.is_hook);
        let planned = backfill.and_then(|it| it.plan.times.get(it.position));
        if let Some(time) = planned.filter(|_| self.happens(70)) {
            options.time = time.to_string();
        }
        if self.happens(60) {
            options.id = format!("request-{}", self.op.0 / 100);
        }
        Some(Write::RunAs(name, Arc::new(options)))
    }

    /// Cancels a run, sometimes one that is lost or was cancelled before, or seldom a single step.
    pub(super) fn cancel(&mut self) -> Option<Write> {
        let (is_single, is_again) = (self.happens(20), self.happens(20));
        let fitting = self.state.open().filter(|it| {
            (is_single || it.course.step.is_none()) && it.course.cancelled.is_some() == is_again
        });
        let processes = self.machines.iter().flat_map(|machine| machine.processes.keys().copied());
        let lost = processes.filter(|id| self.state.open_execution(*id).is_none());
        let execution = self.one_of(fitting.map(|it| it.id).chain(lost))?;
        Some(Write::Cancel { execution, reason: "it is not needed".to_owned() })
    }

    /// Gives up an execution that `status` names, or seldom one that it does not name.
    pub(super) fn give_up(&mut self) -> Option<Write> {
        let named = self.one_of(self.state.survivors())?;
        let other = if self.happens(10) { self.one_of(self.state.assigned()) } else { None };
        let id = other.unwrap_or(named).id;
        self.memory.given_up.insert(id);
        Some(Write::Run(Box::new(RunCommand::GiveUp(id, "given up by a client".to_owned()))))
    }

    /// Ends the wait for the old leases of one job, or of all.
    pub(super) fn release_leases(&mut self, job: JobName) -> Write {
        let jobs = self.happens(70).then_some(job).into_iter().collect();
        Write::Run(Box::new(RunCommand::ReleaseOldLeases(jobs)))
    }

    pub(super) fn approve(&mut self) -> Option<Write> {
        let execution = self.one_of(self.state.waiting().filter(|it| it.is_approval()))?;
        let (job, execution, is_approved) = (execution.job.clone(), execution.id, self.happens(80));
        let reason = String::new();
        Some(Write::Run(Box::new(RunCommand::Approve { job, execution, is_approved, reason })))
    }

    pub(super) fn acknowledge(&mut self) -> Option<Write> {
        let mut it = Acknowledge::default();
        if let Some(job) = self.one_of(self.state.jobs_with_problems()) {
            it.problem = self.one_of(self.state.problems_of(job))?.kind.as_str().to_owned();
            it.jobs.push(job.clone());
        } else {
            it.problem = self.pick(&["paused", "server_missing", "no_such_problem"]).to_owned();
        }
        it.note = self.happens(80).then(|| "known".to_owned());
        Some(Write::Acknowledge(Box::new(it)))
    }

    /// Returns the counters that a job may have had in another cluster.
    pub(super) fn counts(&mut self) -> Counts {
        use JobStatus::{Failed, PartiallyFailed, Success, Untriggered};
        let status = self.pick(&[Untriggered, Success, Failed, PartiallyFailed]);
        Counts { successes: 9, errors: 2, status, ..Counts::default() }
    }

    pub(super) fn list_as(&mut self, job: JobName) -> Request {
        Request::ExecutionsAs(Arc::new(self.role()), job, NEWEST, Consistency::Linearizable)
    }

    pub(super) fn remember_runs(&mut self) {
        if self.features.get("rerun") == 0 {
            return;
        }
        let jobs =
            (0..self.options.jobs).filter_map(|it| self.state.job(&job_name(self.options, it)));
        let jobs = jobs.filter(|job| job.spec.is_workflow() || self.features.get(EDIT) > 0);
        for run in jobs.flat_map(|job| self.state.active_runs(job)) {
            if self.memory.runs.iter().all(|(_, id)| *id != run.id) {
                self.memory.runs.push_front((run.job.clone(), run.id));
            }
        }
        let (mut ended, has_doubts) = (0, !self.memory.in_doubt.is_empty());
        self.memory.runs.retain(|(_, id)| {
            ended += usize::from(self.state.open_execution(*id).is_none());
            ended <= REMEMBERED || has_doubts
        });
    }

    pub(super) fn read_for_rerun(&mut self) -> Option<Request> {
        let mut ended = self.memory.runs.clone();
        ended.retain(|(_, id)| self.state.open_execution(*id).is_none());
        let (job, run) = self.one_of(ended)?;
        Some(self.read_for(Purpose::Rerun, job, Select::One(run)))
    }

    pub(super) fn rerun(&mut self, page: &Page) -> Option<Request> {
        let step = RepeatFrom::Step(format!("s{}", self.number(0..=3)));
        let from =
            self.pick(&[RepeatFrom::Failures, RepeatFrom::Failures, RepeatFrom::Start, step]);
        let is_careful = self.is_careful();
        let from = if is_careful && !self.wants_whole() { RepeatFrom::Failures } else { from };
        let (execution, version) =
            (page.rows.first()?, self.one_of([Version::Current, Version::Original]));
        let from =
            execution.course.workflow.as_ref().and_then(|it| self.mark_step(it)).unwrap_or(from);
        if let RepeatFrom::Done(mark) = &from {
            self.memory.marked.insert((execution.id, mark.step.clone()));
        }
        let mut terms = Terms::new(!is_careful).with_repeats(self.allows_repeats());
        (terms.from, terms.version) = (from, version);
        self.begin_repair(
            &execution.job,
            (execution.time(), execution.time()),
            Repair::Run(Arc::clone(execution), terms),
        )
    }

    /// Prepares a backfill, or changes the one that the job has.
    pub(super) fn backfill(&mut self, name: JobName) -> Option<Request> {
        let job = self.state.job(&name)?;
        let active = self.state.backfill_of(&name).filter(|it| !it.status.has_ended());
        let (options, purpose) = match active {
            None => {
                let mut options = BackfillOptions::default();
                let period = Duration::from_secs(self.options.period.into());
                options.to = self.state.last_stamp() - period * 5 * self.number(0..=3);
                options.from = options.to - period * self.number(5..=20);
                let is_parallel = job.spec.concurrency == Concurrency::Allow && self.happens(50);
                options.at_once = 1 + u32::from(is_parallel);
                (options.is_newest_first, options.redo) = (self.happens(30), self.pick(&Redo::ALL));
                (options.has_children, options.params) = (self.happens(50), self.run_params(job));
                if self.is_careful() {
                    let in_doubt = self.memory.in_doubt.iter().filter(|it| it.0 == name);
                    let in_doubt = Vec::from_iter(in_doubt.map(|it| it.1 + period * 3));
                    options.to = self.one_of(in_doubt).unwrap_or(self.state.last_stamp());
                    options.from = match self.day_of(job, options.to) {
                        Some(_) => options.to - Duration::from_secs(12 * 3_600),
                        None => options.to - period * 6,
                    };
                    options.is_whole = self.wants_whole();
                    let redoes_all = !options.is_whole && self.wants_whole();
                    options.redo = if redoes_all { Redo::All } else { Redo::Failed };
                }
                (options.includes_lost, options.allows_repeats) =
                    (!self.is_careful(), self.allows_repeats());
                (options.clone(), Repair::Backfill(options))
            }
            Some(it) if it.status == BackfillStatus::Paused && self.happens(80) => {
                (it.plan.options.clone(), Repair::Resume)
            }
            Some(it) => {
                let (pause, cancel) = (Some(BackfillChange::Pause), Some(BackfillChange::Cancel));
                let change = self.pick(&[pause.clone(), pause, cancel, None, None])?;
                let command = RunCommand::ChangeBackfill(name, it.id, change);
                return Some(self.run_command("backfill", command));
            }
        };
        self.begin_repair(&name, (options.from, options.to), purpose)
    }

    pub(super) fn run_command(&mut self, feature: &'static str, command: RunCommand) -> Request {
        self.used.push(feature);
        self.signed(Write::Run(Box::new(command)))
    }
}
