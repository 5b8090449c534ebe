//! Runs by hand, and backfills.
//!
//! - A run has the time and the parameters that its client has asked for.
//! - Requests with the same id give one run of a job, and keep no other job from running.
//! - A backfill runs each planned time once and no other, no more of them at once than was asked,
//!   does not stand still, and never moves the scheduled times of its job.
//!   It waits for its children.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cronclave_core::history::change::Change;
use cronclave_core::id::{ExecutionId, JobName, LogIndex};
use cronclave_core::jobs::backfill::{Backfill, BackfillStatus};
use cronclave_core::jobs::execution::{Execution, Trigger};
use cronclave_core::node::request::{Reply, Request, RunOptions, Write};
use cronclave_core::state::State;
use cronclave_core::state::claim::Plan;
use cronclave_core::state::command::{Command, Stamped};
use cronclave_core::state::command_result::{Applied, Fate, Rows};
use cronclave_core::state::level::Level;
use cronclave_core::state::run_command::{BackfillChange, RunCommand};
use cronclave_core::time::Wall;

use super::StepRuns;
use crate::check::applied_entry::AppliedEntry;
use crate::check::exemptions::Exemption;
use crate::check::model::actual::Actual;
use crate::check::observations::{Answer, OpId};
use crate::check::violations::Judge;

#[derive(Debug, Default)]
pub(super) struct Requests {
    /// The requests for runs that have no answer yet.
    asked: BTreeMap<OpId, Arc<RunOptions>>,
    /// The answers that are not checked yet. One can come before its entry is seen as committed.
    answered: Vec<(OpId, Arc<RunOptions>, Rows)>,
    /// The runs that requests have created, with the ids of those.
    created: BTreeSet<(ExecutionId, String)>,
    /// The run of each id of a request, by the entry that has created its job. The present name of
    /// the job is missing for a run from below level 12, which counts for all jobs of that entry.
    ids: BTreeMap<(Option<JobName>, LogIndex, String), ExecutionId>,
    /// The times of each backfill that has not ended.
    backfills: BTreeMap<ExecutionId, Times>,
}

#[derive(Debug, Default)]
struct Times {
    /// The times of its last plan.
    planned: BTreeSet<Wall>,
    /// The times for which it has created a run.
    created: BTreeSet<Wall>,
    /// Planned times for which another run was active.
    taken: BTreeSet<Wall>,
}

impl StepRuns {
    pub(crate) fn on_asked(&mut self, op: OpId, request: &Request) {
        if let Request::Write(Write::RunAs(_, options))
        | Request::WriteBy(_, Write::RunAs(_, options)) = request
        {
            self.requests.asked.insert(op, Arc::clone(options));
        }
    }

    pub(crate) fn on_answered(&mut self, op: OpId, answer: &Answer) {
        if let Some(asked) = self.requests.asked.remove(&op)
            && let Answer::Reply(Reply::Written(applied)) = answer
            && let Applied::Claimed(claims) = &**applied
            && let [Ok(rows)] = claims[..]
        {
            self.requests.answered.push((op, asked, rows));
        }
    }

    fn check_answer(&mut self, judge: &mut Judge, op: OpId, asked: &RunOptions, rows: Rows) {
        let run = self.runs.get(&rows.first);
        let is_right = match rows.fate {
            Fate::Ends => return,
            Fate::Known => self.requests.created.contains(&(rows.first, asked.id.clone())),
            Fate::Starts | Fate::Waits => run.is_some_and(|run| {
                // A whole second also names the time of an interval within it.
                let second = Wall::from_secs(run.time.as_secs());
                [String::new(), run.time.to_string(), second.to_string()].contains(&asked.time)
                    && asked.params.iter().all(|(name, it)| run.params.get(name) == Some(it))
            }),
        };
        self.count.check(judge, is_right, || {
            let has = run.map(|run| (run.time, &run.params));
            format!("op-{} with {asked:?} is answered with {rows:?}, which has {has:?}", op.0)
        });
    }

    /// Checks the runs that an entry has created for requests and for backfills.
    pub(super) fn check_requests(
        &mut self,
        judge: &mut Judge,
        (actual, applied): (&Actual, &AppliedEntry<'_>),
        entry: &Stamped,
    ) {
        if let (Command::Run(command), Some(result)) = (&entry.command, &actual.answer) {
            self.on_plan(applied.index, command, result);
        }
        let wrong = self.requests.foreign_id(&actual.before, entry);
        self.count.check(judge, wrong.is_none(), || wrong.unwrap_or_default());
        applied.changes.iter().for_each(|change| self.requests.on_change(change));
        let level = actual.before.level();
        let is_first = |it: &&Arc<Execution>| it.id == it.run() && it.trigger == Trigger::Manual;
        let is_new = |it: &&Arc<Execution>| match it.earlier_rounds().is_empty() {
            true => it.id.claim == applied.index && is_first(it),
            false => it.outcome.is_open() && actual.before.open_execution(it.id).is_none(),
        };
        for execution in actual.records.values().filter(|it| !it.outcome.is_open()) {
            // A mark, or the late result of a lost run.
            let own = applied
                .state
                .backfill_of(&execution.job)
                .and_then(|it| self.requests.backfills.get_mut(&it.id));
            own.into_iter().for_each(|times| times.taken.extend([execution.time()]));
        }
        for execution in actual.records.values().filter(is_new) {
            let wrong = match execution.backfill() {
                Some(_)
                    if execution.course.request.as_ref().is_some_and(|it| it.rerun.is_some()) =>
                {
                    None
                }
                Some(backfill) => self.requests.on_backfill_run(backfill, execution),
                None => self.requests.on_run_by_hand(execution, &entry.command, level),
            };
            self.report(judge, execution, wrong);
        }
        let known = self.requests.answered.extract_if(.., |it| it.2.first.claim <= applied.index);
        for (op, asked, rows) in known.collect::<Vec<_>>() {
            self.check_answer(judge, op, &asked, rows);
        }
        for backfill in applied.state.backfills() {
            let Some(times) = self.requests.backfills.get_mut(&backfill.id) else { continue };
            let wrong = times.wrong((&actual.before, applied.state), backfill, &entry.command);
            self.count.check(judge, wrong.is_none(), || {
                let (id, job, index) = (backfill.id, &backfill.plan.job, applied.index);
                format!("backfill {id} of {job} {} after entry {index}", wrong.unwrap_or_default())
            });
            if backfill.status.has_ended() {
                self.requests.backfills.remove(&backfill.id);
            }
        }
    }

    /// Notes the times of a backfill that has begun or was resumed.
    fn on_plan(&mut self, index: LogIndex, command: &RunCommand, result: &Applied) {
        let (id, plan) = match (command, result) {
            (RunCommand::Backfill(plan), Applied::Claimed(claims)) => match claims[..] {
                [Ok(rows)] if rows.first.claim == index => (rows.first, plan),
                _ => return,
            },
            (
                RunCommand::ChangeBackfill(_, id, BackfillChange::Resume(_, plan)),
                Applied::SettingsChanged,
            ) => (*id, plan),
            _ => return,
        };
        let times = self.requests.backfills.entry(id).or_default();
        times.planned = plan.times.iter().copied().collect();
    }
}

impl Requests {
    fn on_change(&mut self, change: &Change) {
        let Change::Rename { from, to } = change else { return };
        self.ids.retain(|key, _| key.0.as_ref() != Some(to));
        let renamed =
            |job: Option<JobName>| job.map(|it| if it == *from { to.clone() } else { it });
        let ids = std::mem::take(&mut self.ids).into_iter();
        self.ids =
            ids.map(|((job, created, id), run)| ((renamed(job), created, id), run)).collect();
    }

    /// Returns what is wrong if a request counts as repeated, though its job never had its id.
    fn foreign_id(&self, before: &State, entry: &Stamped) -> Option<String> {
        let Command::Claim(claims) = &entry.command else { return None };
        let claim = claims.first()?;
        let Plan::Asked(asked) = &claim.plan else { return None };
        let (job, id) = (before.job(&claim.job)?, &asked.id);
        let has = |name: Option<JobName>| self.ids.contains_key(&(name, job.created, id.clone()));
        let is_own = has(Some(claim.job.clone())) || has(None);
        (!is_own && before.knows_request(job, id, entry.stamp))
            .then(|| format!("the request {id} of another job keeps {} from running", claim.job))
    }

    fn on_run_by_hand(
        &mut self,
        execution: &Execution,
        command: &Command,
        level: Level,
    ) -> Option<String> {
        let Command::Claim(claims) = command else { return None };
        let Plan::Asked(asked) = &claims.first()?.plan else { return None };
        // A request whose run was skipped can be sent again.
        if asked.id.is_empty() || !execution.outcome.is_open() {
            return None;
        }
        self.created.insert((execution.id, asked.id.clone()));
        let key = |job: Option<JobName>| (job, execution.job_created, asked.id.clone());
        let shared = self.ids.get(&key(None)).copied();
        let own = key((level >= Level(12)).then(|| execution.job.clone()));
        let first = self.ids.insert(own, execution.id).or(shared)?;
        Some(format!("is created for the request {}, which has the run {first}", asked.id))
    }

    fn on_backfill_run(&mut self, backfill: ExecutionId, execution: &Execution) -> Option<String> {
        let time = execution.time();
        let times = self.backfills.get_mut(&backfill).filter(|it| it.planned.contains(&time));
        match times.map(|times| times.created.insert(time)) {
            Some(true) => None,
            Some(false) => Some(format!("is the second run of backfill {backfill} for {time}")),
            None => Some(format!("is for {time}, which backfill {backfill} has not planned")),
        }
    }
}

impl Times {
    /// Returns what is wrong with a backfill after `command`.
    fn wrong(
        &mut self,
        (before, state): (&State, &State),
        backfill: &Backfill,
        command: &Command,
    ) -> Option<String> {
        let job = state.job(&backfill.plan.job)?;
        let is_own = |it: &&Arc<Execution>| it.backfill() == Some(backfill.id);
        // A lost execution that still runs has its time too.
        let others = state.live_of(job).filter(|it| !is_own(it));
        self.taken.extend(others.flat_map(|it| it.times()));
        let active: BTreeSet<_> = state.open().filter(is_own).map(|it| it.time()).collect();
        let may_move = !matches!(
            command,
            Command::Run(_) | Command::Place(_) | Command::Finished { .. } | Command::Cancel { .. }
        );
        let earlier = before.job(&job.spec.name).map(|job| (job.next, job.cursor));
        let is_missing = |it: &&Wall| {
            !self.created.contains(it) && !Exemption::TimeTaken.allows(self.taken.contains(it))
        };
        let is_second = |new: &&Arc<Execution>| {
            Some(new.run().claim) == state.applied()
                && state.live_of(job).any(|it| it.run() < new.run() && it.time() == new.time())
        };
        if !may_move && earlier != Some((job.next, job.cursor)) {
            Some(format!("has moved the next scheduled time from {earlier:?} to {:?}", job.next))
        } else if let Some(new) = state.open_of(job).filter(is_own).find(is_second) {
            Some(format!("starts {} beside another run for {}", new.id, new.time()))
        } else if active.len() > backfill.plan.options.at_once as usize {
            Some(format!("has runs for {active:?} at once"))
        } else if backfill.status == BackfillStatus::Done && !active.is_empty() {
            Some(format!("is done while it has runs for {active:?}"))
        } else if backfill.status == BackfillStatus::Running
            && active.is_empty()
            && state.open_of(job).next().is_none()
        {
            Some("stands still".to_owned())
        } else {
            let is_done = backfill.status == BackfillStatus::Done;
            let missing = self.planned.iter().filter(|_| is_done).find(is_missing);
            missing.map(|time| format!("is done without a run for {time}"))
        }
    }
}
