//! The checker `steps`: what users expect of jobs with steps, of `at_once`, of requests with
//! parameters or an id, and of backfills.
//!
//! It reads the records of the product, and what processes really get and give. It predicts
//! nothing, and so needs no reference model.
//!
//! | module | contents |
//! |---|---|
//! | `rounds` | the records of each round of a run, by step and element |
//! | `order` | when a step may be decided, and how its run may end |
//! | `processes` | what a process gets, and how many run at the same time |
//! | `links` | steps that run other jobs or wait for them, and `depends_on_past` |
//! | `places` | the limits of a run that waits for another job |
//! | `prohibitions` | runs and retries that the manual rules out |
//! | `settings` | its dates, image and variables |
//! | `timeouts` | the time limit of a run |
//! | `pieces` | the identity of a piece of work, which no edit changes |
//! | `old_work` | the pieces that a lost cluster has done, for the checker `recovery` |
//! | `repairs` | work that is done or lost, whichever command asks for it again |
//! | `rerun_plans`, `reruns` | a rerun has all missing work, and does it |
//! | `requests` | runs by hand, and backfills |

mod conditions;
mod links;
mod old_work;
mod order;
mod pieces;
mod places;
mod processes;
mod prohibitions;
mod repairs;
mod requests;
mod rerun_plans;
mod reruns;
mod rounds;
mod settings;
mod timeouts;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cronclave_core::id::{ExecutionId, LogIndex};
use cronclave_core::jobs::execution::{Execution, Outcome};
use cronclave_core::jobs::job::Concurrency;
use cronclave_core::jobs::run_values::Values;
use cronclave_core::state::State;
use cronclave_core::state::command::{Command, Stamped};
use cronclave_core::state::run_command::{BackfillChange, RunCommand};
use cronclave_core::time::Wall;

pub(crate) use self::old_work::OldWork;
pub(crate) use self::pieces::is_nightly;
use self::processes::Processes;
use self::requests::Requests;
use self::rounds::Round;
use crate::check::Setup;
use crate::check::applied_entry::AppliedEntry;
use crate::check::model::actual::Actual;
use crate::check::violations::{Count, Judge, Verdict};

#[derive(Debug)]
pub(crate) struct StepRuns {
    count: Count,
    /// The newest record of each execution.
    records: BTreeMap<ExecutionId, Arc<Execution>>,
    /// All runs, also those of jobs without steps.
    runs: BTreeMap<ExecutionId, Run>,
    /// The runs with steps that have begun and not ended.
    active: BTreeSet<ExecutionId>,
    /// The executions that clients have cancelled.
    cancelled: BTreeSet<ExecutionId>,
    /// The runs that were active when the clock was set, which moves the starts of open steps.
    moved: BTreeSet<ExecutionId>,
    /// The places in limits that the active runs have had.
    places: BTreeSet<(ExecutionId, String)>,
    /// Since when each limit allows a single run.
    single_limits: BTreeMap<String, Wall>,
    processes: Processes,
    requests: Requests,
    reruns: reruns::Reruns,
    repairs: repairs::Repairs,
    /// The jobs whose history a client has deleted, by the entries that created them.
    forgotten: BTreeSet<LogIndex>,
}

/// What is known of a run.
#[derive(Debug)]
struct Run {
    /// The time and the parameters with which it was created.
    time: Wall,
    params: Values,
    /// The `at_once` of its job when it got its nodes, if it has no steps.
    at_once: Option<u32>,
    rounds: BTreeMap<u32, Round>,
}

impl StepRuns {
    pub(crate) fn new() -> Self {
        Self {
            count: Count::new("steps"),
            records: BTreeMap::new(),
            runs: BTreeMap::new(),
            active: BTreeSet::new(),
            cancelled: BTreeSet::new(),
            moved: BTreeSet::new(),
            places: BTreeSet::new(),
            single_limits: BTreeMap::new(),
            processes: Processes::default(),
            requests: Requests::default(),
            reruns: reruns::Reruns::default(),
            repairs: repairs::Repairs::default(),
            forgotten: BTreeSet::new(),
        }
    }

    /// A log entry was applied.
    pub(crate) fn on_entry(
        &mut self,
        judge: &mut Judge,
        (actual, applied): (&Actual, &AppliedEntry<'_>),
        entry: &Stamped,
        setup: &Setup,
    ) {
        let (open, ended): (Vec<_>, Vec<_>) =
            actual.records.values().partition(|it| it.outcome.is_open());
        let changed = ended.into_iter().chain(open);
        let (steps, runs): (Vec<_>, Vec<_>) = changed.partition(|it| it.course.step.is_some());
        if let Command::Run(_) | Command::Cancel { .. } = entry.command {
            self.note_cancels(&actual.before, &entry.command);
        }
        if let Command::SetClock { .. } = entry.command {
            self.moved.extend(&self.active);
        }
        self.follow_renames(actual);
        for execution in &runs {
            self.on_run(judge, actual, execution);
        }
        for execution in steps.iter().filter(|it| actual.records.contains_key(&it.run())) {
            self.count_late_success(execution);
        }
        self.on_steps(judge, &steps, &actual.before, &entry.command);
        self.follow_work(actual, setup);
        self.check_prohibitions(judge, actual);
        self.check_places(judge, actual);
        self.check_timeouts(judge, actual, entry);
        runs.iter().for_each(|execution| self.check_start(judge, execution));
        for execution in runs.iter().filter(|it| !it.outcome.is_open()) {
            if self.active.remove(&execution.id) {
                self.check_end(judge, execution);
            }
        }
        let touched: BTreeSet<ExecutionId> = actual.records.values().map(|it| it.run()).collect();
        for id in touched.intersection(&self.active) {
            let job = applied.state.open_execution(*id).and_then(|it| applied.state.job(&it.job));
            let mut open = job.into_iter().flat_map(|job| applied.state.open_of(job));
            self.count.check(judge, open.any(|it| it.run() == *id && it.id != *id), || {
                format!("the active run {id} has no open step after entry {}", applied.index)
            });
        }
        self.check_requests(judge, (actual, applied), entry);
    }

    /// Notes which executions a command cancels, and whether it is the second time for a run.
    fn note_cancels(&mut self, before: &State, command: &Command) {
        let is_cancelled = |record: &&Arc<Execution>| {
            if let Command::Run(run) = command
                && let RunCommand::ChangeBackfill(_, id, BackfillChange::Cancel) = **run
            {
                return record.backfill() == Some(id) && record.course.step.is_none();
            }
            if let Command::Run(run) = command
                && let RunCommand::CancelRerun(id, jobs) = &**run
            {
                let is_active =
                    before.backfill_of(&record.job).is_some_and(|it| !it.status.has_ended());
                return is_active
                    && jobs.contains(&record.job)
                    && record.course.request.as_ref().is_some_and(|it| it.rerun == Some(*id));
            }
            // The cancel of a lost attempt also ends its retry.
            let Command::Cancel { execution, .. } = command else { return false };
            *execution == record.id
                || before
                    .cancellable(*execution)
                    .is_some_and(|it| it.first_lost() == record.first_lost())
        };
        if let Command::Cancel { execution, .. } = command {
            self.cancelled.extend(before.cancellable(*execution).map(|it| it.id));
        }
        for execution in before.open().filter(is_cancelled) {
            self.cancelled.insert(execution.id);
            let round =
                self.runs.get_mut(&execution.id).and_then(|it| it.rounds.values_mut().last());
            if let Some(round) = round {
                round.is_cancelled_twice = round.is_cancelled;
            }
        }
        // A second cancel reaches the called runs, which are younger than their callers.
        for execution in before.open().filter(|it| it.course.step.is_none()) {
            let caller = execution.caller().and_then(|it| self.runs.get(&it.run));
            let of_caller = caller.and_then(|it| it.rounds.values().last());
            let is_second = of_caller.is_some_and(|it| it.is_cancelled_twice);
            let round =
                self.runs.get_mut(&execution.id).and_then(|it| it.rounds.values_mut().last());
            if let Some(round) = round {
                round.is_cancelled_twice |= is_second && round.is_cancelled;
            }
        }
    }

    /// The record of a run, or of an execution of a job without steps, is new or has changed.
    fn on_run(&mut self, judge: &mut Judge, actual: &Actual, execution: &Arc<Execution>) {
        let state = &actual.after;
        self.records.insert(execution.id, Arc::clone(execution));
        self.check_result(judge, execution);
        let (id, job) =
            (execution.run(), state.job(&execution.job).or(actual.before.job(&execution.job)));
        let run = self.runs.entry(id).or_insert_with(|| Run {
            time: execution.time(),
            params: execution
                .course
                .request
                .as_ref()
                .map(|it| it.params.clone())
                .unwrap_or_default(),
            at_once: None,
            rounds: BTreeMap::new(),
        });
        self.count.check(judge, execution.time() == run.time, || {
            format!("{} is for {}, but its run for {}", execution.id, execution.time(), run.time)
        });
        if execution.node.is_some() && run.at_once.is_none() {
            run.at_once = Some(job.and_then(|job| job.spec.rules().at_once).unwrap_or(u32::MAX));
        }
        let (Some(progress), Some(job)) = (&execution.course.workflow, job) else { return };
        if !run.rounds.contains_key(&progress.round) {
            // The job may have got more parameters since the run was created.
            run.params = job.spec.rules().params.with_defaults(std::mem::take(&mut run.params));
            run.params.retain(|name, _| progress.round == 1 || progress.params.contains_key(name));
            let mut round = match run.rounds.values().last() {
                None => Round::first(job.spec.rules().steps.clone(), job.revision),
                Some(earlier) => earlier.repeated(progress),
            };
            round.has_defaults = round.revision == job.revision
                && job.spec.rules().step_defaults != Default::default();
            round.has_many_nodes = job.spec.tags.iter().any(|(_, it)| !it.ends_with(":1"));
            run.rounds.insert(progress.round, round);
        }
        let is_last = run.rounds.keys().last() == Some(&progress.round);
        let Some(round) = run.rounds.get_mut(&progress.round) else { return };
        let was_lost = |id| {
            self.records
                .get(id)
                .is_some_and(|it| it.outcome == Outcome::Lost && it.course.step.is_some())
        };
        let is_corrected = round.has_ended && actual.records.keys().any(was_lost);
        let is_same = progress.definition == round.definition && progress.params == run.params;
        self.count.check(judge, is_last && is_same && (!round.has_ended || is_corrected), || {
            format!("round {} of {id} has changed, or was over: {execution:?}", progress.round)
        });
        round.on_progress(execution, progress);
        if execution.started_at.is_some() && self.active.insert(id) && !is_corrected {
            let is_alone =
                job.spec.concurrency != Concurrency::Allow && !execution.course.is_forced;
            let runs = |it: &&Arc<Execution>| it.run() != id && it.outcome != Outcome::Waiting;
            // Of two that begin with one entry, a forced one may be the second.
            let is_older = |it: &&Arc<Execution>| {
                self.records.get(&it.id).is_some_and(|it| it.outcome != Outcome::Waiting)
                    && !it.course.is_forced
            };
            let other = state.open_of(job).filter(runs).find(is_older).filter(|_| is_alone);
            self.count.check(judge, other.is_none(), || {
                format!(
                    "{id} of {} begins in spite of its concurrency beside {other:?}",
                    execution.job
                )
            });
        }
    }

    pub(crate) fn verdict(&self, judge: &Judge) -> Verdict {
        self.count.verdict(judge)
    }
}
