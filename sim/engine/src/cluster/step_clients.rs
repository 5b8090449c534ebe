//! Clients of jobs with steps: they save, run, cancel, repeat, approve, backfill, pause and delete.
//! The option `steps` of a plan says how many such jobs there are.
//!
//! A repeat and a backfill are prepared as the API does it: the client takes the state of its
//! server, then reads the history there, and then sends the command.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use cronclave_core::dispatch::backfills;
use cronclave_core::dispatch::repeats::{self, Version};
use cronclave_core::history::query::{Page, Select};
use cronclave_core::id::{ExecutionId, JobName};
use cronclave_core::jobs::backfill::{BackfillOptions, BackfillStatus, Redo};
use cronclave_core::jobs::execution::Execution;
use cronclave_core::jobs::job::{Concurrency, Job};
use cronclave_core::jobs::pause_scope::{PauseEnd, Scope};
use cronclave_core::jobs::run_values::Datum;
use cronclave_core::jobs::workflow_run::RepeatFrom;
use cronclave_core::node::request::{Consistency, Reply, Request, RunOptions, Write};
use cronclave_core::state::State;
use cronclave_core::state::command::ClusterRule;
use cronclave_core::state::level::Level;
use cronclave_core::state::run_command::{BackfillChange, RunCommand};
use cronclave_core::time::Wall;
use serde_json::{Value, json};

use super::Sim;
use super::clients::Requester;
use super::random_steps::MODES;
use crate::check::observations::{Answer, OpId};

/// Number of runs that clients remember, to repeat them.
const REMEMBERED: usize = 6;

/// What clients remember between their requests.
#[derive(Debug, Default)]
pub(super) struct StepClients {
    /// The last runs that they have seen, cancelled or repeated.
    runs: VecDeque<(JobName, ExecutionId)>,
    /// The commands that wait for a page of the history, each with the state before it was read.
    preparing: BTreeMap<OpId, (State, JobName, Purpose)>,
}

/// The command for which the history is read.
#[derive(Debug)]
enum Purpose {
    Repeat,
    Backfill(BackfillOptions),
    Resume,
}

impl StepClients {
    fn remember(&mut self, run: &Execution) {
        if self.runs.iter().all(|(_, id)| *id != run.id) {
            self.runs.push_front((run.job.clone(), run.id));
            self.runs.truncate(REMEMBERED);
        }
    }
}

impl Sim {
    /// Returns the next request of a client to the server `via`.
    pub(super) fn some_step_request(&mut self, op: OpId, via: usize) -> Request {
        let host = self.machines[via].host.as_deref().filter(|host| host.is_at_rest());
        let state = host.and_then(|host| host.view().state());
        let Some(state) = state.filter(|state| state.level() >= Level::STEPS) else {
            return Request::Read(Consistency::Linearizable);
        };
        // The job with the last number has no steps, but jobs seldom change their kind.
        let number = self.draws.load.number(0..=self.options.steps.into());
        let has_steps = (number < self.options.steps.into()) != self.happens(5);
        let name = JobName::new(&format!("flow-{number}")).expect("it is a valid name");
        let job = state.job(&name).cloned();
        let Some(job) = job.filter(|_| !self.happens(8)) else {
            let spec = self.some_step_job(&name, has_steps, op);
            return Request::Write(Write::PutJob(Arc::new(spec)));
        };
        state.active_runs(&job).for_each(|run| self.step_clients.remember(run));
        let request = match self.draws.load.number(0..=99) {
            0..=17 => self.some_cancel(&state, &job).map(Request::Write),
            18..=44 => self.read_for_repeat(op, &state),
            45..=59 => self.some_backfill_request(op, &state, &job),
            60..=61 => Some(Request::Write(Write::DeleteJob(name))),
            62..=64 => {
                let end = PauseEnd::After(Duration::from_secs(self.draws.load.number(1..=3)));
                let (scope, reason) = (Scope::Job(name), String::new());
                let pause = ClusterRule::PauseUntil { scope, reason, allows_edits: true, end };
                Some(Request::Write(Write::Rule(pause)))
            }
            65..=76 => Some(Request::Write(self.some_run(&state, &job, op))),
            _ => None,
        };
        let request = request.or_else(|| self.some_approval(&state).map(Request::Write));
        request.unwrap_or(Request::Read(Consistency::Linearizable))
    }

    fn some_run(&mut self, state: &State, job: &Job, op: OpId) -> Write {
        let mut options = RunOptions::default();
        options.is_forced = self.happens(10);
        if self.happens(60) {
            let items = (0..self.draws.load.number(0..=3)).map(|at| format!("op-{}.{at}", op.0));
            options.params.insert("items".to_owned(), Datum::from(&Value::from_iter(items)));
            options.params.insert("mode".to_owned(), Datum::from(&json!(self.one_of(&MODES))));
        }
        if self.happens(30) {
            // Each schedule has the full minutes.
            let minute = state.last_stamp().as_secs() / 60 - i64::from(self.happens(50));
            options.time = Wall::from_secs(minute * 60).to_string();
        }
        if self.happens(60) {
            options.id = format!("request-{}", op.0 / 100);
        }
        Write::RunAs(job.spec.name.clone(), Arc::new(options))
    }

    /// Cancels a run, often one that was cancelled before, or seldom a single execution.
    fn some_cancel(&mut self, state: &State, job: &Job) -> Option<Write> {
        let (is_single, is_again) = (self.happens(20), self.happens(30));
        let fits = |it: &&Arc<Execution>| {
            (is_single || it.course.step.is_none()) && it.course.cancelled.is_some() == is_again
        };
        let ids: Vec<ExecutionId> = state.open_of(job).filter(fits).map(|it| it.id).collect();
        Some(Write::Cancel { execution: self.one_of(&ids)?, reason: "it is not needed".to_owned() })
    }

    fn some_approval(&mut self, state: &State) -> Option<Write> {
        let waiting: Vec<_> = state.waiting().filter(|it| it.is_approval()).collect();
        let record = self.one_of(&waiting)?;
        let (job, execution, is_approved) = (record.job.clone(), record.id, self.happens(80));
        let reason = String::new();
        Some(Write::Run(Box::new(RunCommand::Approve { job, execution, is_approved, reason })))
    }

    fn read_for_repeat(&mut self, op: OpId, state: &State) -> Option<Request> {
        let runs = self.step_clients.runs.iter().cloned();
        let ended: Vec<_> = runs.filter(|(_, id)| state.open_execution(*id).is_none()).collect();
        let (job, run) = self.one_of(&ended)?;
        Some(self.read_for(op, (state.clone(), job, Purpose::Repeat), Select::One(run)))
    }

    /// Begins a backfill, or changes the one that the job has.
    fn some_backfill_request(&mut self, op: OpId, state: &State, job: &Job) -> Option<Request> {
        let name = job.spec.name.clone();
        let (options, purpose) = match state.backfill_of(&name).filter(|it| !it.status.has_ended())
        {
            None => {
                let mut options = BackfillOptions::default();
                let period = Duration::from_secs(self.options.period.into());
                options.to = state.last_stamp() - period * 5 * self.draws.load.index(4) as u32;
                options.from = options.to - period * 20;
                let is_parallel = job.spec.concurrency == Concurrency::Allow && self.happens(50);
                options.at_once = 1 + u32::from(is_parallel);
                (options.is_newest_first, options.redo) =
                    (self.happens(30), self.one_of(&Redo::ALL)?);
                (options.clone(), Purpose::Backfill(options))
            }
            Some(it) if it.status == BackfillStatus::Paused && self.happens(80) => {
                (it.plan.options.clone(), Purpose::Resume)
            }
            Some(it) => {
                let change = self.one_of(&[BackfillChange::Pause, BackfillChange::Cancel]);
                let change = change.filter(|_| self.happens(40))?;
                let command = RunCommand::ChangeBackfill(name, it.id, change);
                return Some(Request::Write(Write::Run(Box::new(command))));
            }
        };
        let select = Select::Scheduled { from: options.from, to: options.to, after: None };
        Some(self.read_for(op, (state.clone(), name, purpose), select))
    }

    fn read_for(&mut self, op: OpId, plan: (State, JobName, Purpose), select: Select) -> Request {
        let job = plan.1.clone();
        self.step_clients.preparing.insert(op, plan);
        Request::Executions { job, select, consistency: Consistency::Linearizable }
    }

    /// Sends the command for which the request `op` has read the history, if there is one.
    pub(super) fn continue_step_request(&mut self, op: OpId, via: usize, answer: &Answer) {
        let Some((state, name, purpose)) = self.step_clients.preparing.remove(&op) else { return };
        if let Answer::Reply(Reply::Executions(page)) = answer
            && self.now < self.end
            && let Some(command) = self.prepare(&state, &name, purpose, page)
        {
            self.ask(Requester::Nobody, via, |_, _| Request::Write(Write::Run(Box::new(command))));
        }
    }

    fn prepare(
        &mut self,
        state: &State,
        name: &JobName,
        purpose: Purpose,
        page: &Page,
    ) -> Option<RunCommand> {
        let (job, now, pages) = (state.job(name)?, state.last_stamp(), std::slice::from_ref(page));
        match purpose {
            Purpose::Repeat => {
                let step = RepeatFrom::Step(format!("s{}", self.draws.load.number(0..=3)));
                let from = [RepeatFrom::Failures, RepeatFrom::Failures, RepeatFrom::Start, step];
                let from = self.one_of(&from)?;
                let version = self.one_of(&[Version::Current, Version::Original]);
                repeats::plan(state, page.rows.first()?, &from, version)
                    .ok()
                    .map(RunCommand::Repeat)
            }
            Purpose::Backfill(options) => {
                let plan = backfills::plan(state, job, options, pages, now).ok()?;
                Some(RunCommand::Backfill(plan.runs))
            }
            Purpose::Resume => {
                let backfill = state.backfill_of(name)?;
                let rest = backfills::plan_rest(state, job, backfill, pages, now).ok()?;
                let change = BackfillChange::Resume(backfill.position, rest.runs);
                Some(RunCommand::ChangeBackfill(name.clone(), backfill.id, change))
            }
        }
    }
}
