//! The checker `run ledger` at the end of a simulation: every scheduled time and every result is in
//! the history.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cronclave_core::id::{ExecutionId, JobName, LogIndex};
use cronclave_core::jobs::execution::{Execution, Outcome};
use cronclave_core::time::{Mono, Wall};

use super::ledger::{End, Ledger, Plan};
use crate::check::cluster::survivors::is_awaited_survivor;
use crate::check::exemptions::Exemption;
use crate::check::model::executions::ExpectedExecution;
use crate::check::model::state::Model;
use crate::check::nodes::availability::Availability;
use crate::check::observations::FinalState;
use crate::check::schedule::Next;
use crate::check::setup::Setup;
use crate::check::violations::Judge;

/// The longest time that a node takes to make the end of a process durable, on a slow or full disk.
const JOURNALED_MAX: Duration = Duration::from_secs(60);

/// Without faults, the end of a process is recorded within this time, and a claimed execution
/// starts. A leader repeats an order every 5 s, and an agent its reports.
pub(crate) const BOOKED_MAX: Duration = Duration::from_secs(12);

impl Ledger {
    /// The run is over. `model` is the state that follows from the committed log.
    pub(crate) fn on_ending(
        &mut self,
        judge: &mut Judge,
        setup: &Setup,
        (model, availability): (&Model, &Availability),
        ending: &FinalState,
    ) {
        self.check_plans(judge, setup, model);
        self.check_starts(judge, model);
        self.check_ends(judge, setup, (model, availability), ending);
        self.check_rows(judge, (model, availability), ending);
        for (host, (upto, rows)) in &ending.histories {
            self.check_history(judge, model, *host, (*upto, rows));
        }
    }

    fn check_plans(&mut self, judge: &mut Judge, setup: &Setup, model: &Model) {
        let by = model.last_stamp - setup.claim_lag;
        let waits = |plan: &Plan| plan.late.as_ref().and_then(|late| late.front().copied());
        let waiting: Vec<_> =
            self.plans().filter_map(|(name, plan)| Some((name.clone(), waits(plan)?))).collect();
        let is_off = |name: &JobName| {
            model.jobs.get(name).is_none_or(|job| model.rules.is_paused(&job.spec))
        };
        for (name, due) in waiting.into_iter().filter(|(name, _)| !is_off(name)) {
            let grace = model.jobs.get(&name).map(|job| model.rules.lateness(&job.spec).grace);
            self.count.check(judge, due + grace.unwrap_or_default() > by, || {
                format!(
                    "{name} was scheduled for {due} and still waits, though the cluster's \
                         clock shows {by}"
                )
            });
        }
        let late = self.unclaimed(setup, model);
        self.count.check(judge, late.is_none(), || late.unwrap_or_default());
    }

    /// Returns a scheduled time that should have been claimed by now, and is not.
    pub(crate) fn unclaimed(&self, setup: &Setup, model: &Model) -> Option<String> {
        let by = model.last_stamp - setup.claim_lag;
        self.plans().find_map(|(name, plan)| {
            let Next::At(due) = plan.next else { return None };
            model.jobs.get(name).filter(|job| due <= by && !model.rules.is_paused(&job.spec))?;
            Some(format!(
                "{name} was scheduled for {due}, but has no execution, though the cluster's clock \
                 shows {by}"
            ))
        })
    }

    /// No started execution is recorded as one that did not start.
    fn check_starts(&mut self, judge: &mut Judge, model: &Model) {
        for id in self.starts.keys() {
            let expected = model.executions.get(*id);
            let denied = expected.is_none_or(|expected| match expected.outcome {
                Outcome::Skipped | Outcome::Missed | Outcome::Waiting => true,
                Outcome::Claimed
                | Outcome::Running
                | Outcome::Succeeded
                | Outcome::Failed
                | Outcome::Lost
                | Outcome::Cancelled => false,
            });
            self.count.check(judge, !denied, || {
                format!("{id} has started, but is recorded as {expected:?}")
            });
        }
    }

    /// Returns an execution whose end should be recorded by now, or that should have started, and
    /// has not. `None` once there were no faults for long enough.
    pub(crate) fn overdue(
        &self,
        (model, availability): (&Model, &Availability),
        now: (Mono, Wall),
    ) -> Option<String> {
        let world = (model, availability);
        self.ends
            .keys()
            .chain(self.opened.keys())
            .filter_map(|id| model.executions.get(*id))
            .find_map(|expected| {
                // Its node gets the time to connect again, before `check_ends` wants the result.
                let is_returning = |node| availability.is_returning(BOOKED_MAX, now.0, node);
                let is_given_up =
                    expected.outcome == Outcome::Lost && model.unreported.contains(&expected.id);
                if (is_given_up || expected.outcome.is_open())
                    && self.ends.get(&expected.id).is_some_and(|it| it.at + BOOKED_MAX <= now.0)
                    && expected.node.is_some_and(is_returning)
                {
                    return Some(format!("the node of {} has not reported its end", expected.id));
                }
                Some(format!(
                    "{}, and is recorded as {expected:?}",
                    self.is_overdue(world, expected, now)?
                ))
            })
    }

    fn is_overdue(
        &self,
        (model, availability): (&Model, &Availability),
        expected: &ExpectedExecution,
        (now, wall): (Mono, Wall),
    ) -> Option<String> {
        let is_open = matches!(expected.outcome, Outcome::Claimed | Outcome::Running);
        if !is_open || !expected.is_of(&model.jobs) {
            return None;
        }
        let is_old = |at: Mono| at + BOOKED_MAX < now;
        let id = expected.id;
        // If its node does not run, the leader waits a while, and then records it as lost.
        let booted = expected.node.and_then(|node| availability.up_since(node));
        match self.ends.get(&id) {
            Some(end) => {
                let is_wiped = |&(host, at): &(usize, Mono)| availability.was_wiped_since(host, at);
                let is_forgotten = is_awaited_survivor(&model.actual.after, id)
                    && self.starts.get(&id).is_some_and(is_wiped);
                let is_late = is_old(end.at)
                    && booted.is_some_and(is_old)
                    && !Exemption::SurvivorForgotten.allows(is_forgotten);
                let heard = if end.is_heard { "seen by its node" } else { "not seen by its node" };
                is_late.then(|| format!("{id} ended at {}, {heard}", end.at))
            }
            None if self.starts.contains_key(&id) || model.executions.waits_on_node(expected) => {
                None
            }
            None => {
                let opened = *self.opened.get(&id)?;
                let is_due = expected.not_before + BOOKED_MAX < wall;
                let is_late = is_due && is_old(opened) && booted.is_some_and(is_old);
                is_late.then(|| format!("{id} was claimed at {opened}, but has not started"))
            }
        }
    }

    /// No result is lost. If nodes take over, that also holds while a node is down, as long as its
    /// machine keeps its power.
    fn check_ends(
        &mut self,
        judge: &mut Judge,
        setup: &Setup,
        (model, availability): (&Model, &Availability),
        ending: &FinalState,
    ) {
        for (id, end) in &self.ends {
            let End { host, at, outcome, is_heard, is_synced, .. } = *end;
            let is_wiped = availability.was_wiped_since(host, at);
            let Some(expected) =
                model.executions.get(*id).filter(|expected| expected.is_of(&model.jobs))
            else {
                continue;
            };
            // It has no record: another job of the same entry has taken its deleted job's name.
            if !expected.outcome.is_open()
                && expected.copy.as_ref().is_some_and(|it| it.outcome.is_open())
            {
                continue;
            }
            let back = expected.node.and_then(|node| availability.up_since(node));
            let started = self.starts.get(id).map_or(at, |(_, at)| *at);
            let is_kept = setup.takes_over
                && back.is_some_and(|back| back + BOOKED_MAX <= ending.at)
                && !availability.lost_power_since(host, started);
            if !(is_heard || is_kept) || at + BOOKED_MAX > ending.at {
                continue;
            }
            let can_report = is_synced && back.is_some_and(|back| back + BOOKED_MAX <= ending.at);
            let fell =
                !is_kept && !can_report && availability.fell_between(host, at, at + JOURNALED_MAX);
            // The leader waits a while for a node that has gone for good with the result.
            let is_awaited = expected.outcome.is_open() && back.is_none();
            let is_unknown = expected.outcome == Outcome::Lost || is_awaited;
            let was_ended = expected.outcome == Outcome::Cancelled && outcome == Outcome::Failed;
            let was_ended = was_ended && expected.cancelled.is_some();
            // A step fails without the results that it has declared.
            let lacks_results = expected.is_step() && expected.exit_code == Some(0);
            let kept = expected.outcome == outcome
                || was_ended
                || Exemption::ResultMissing.allows(lacks_results)
                || Exemption::ResultLostWithDisk.allows(is_wiped)
                || Exemption::ResultNotSynced.allows(is_unknown && fell)
                || Exemption::ResultOfDeletedHistory
                    .allows(is_unknown && expected.forgotten_by.is_some());
            self.count.check(judge, kept, || {
                format!(
                    "{id} ended on n{} as {}, but is recorded as {expected:?}",
                    host + 1,
                    outcome.as_str()
                )
            });
        }
    }

    /// No result is invented, and no execution stays open for ever.
    fn check_rows(
        &mut self,
        judge: &mut Judge,
        (model, availability): (&Model, &Availability),
        ending: &FinalState,
    ) {
        for expected in model.executions.all() {
            let (start, end) = (self.starts.get(&expected.id), self.ends.get(&expected.id));
            let holds = match expected.outcome {
                // The run of a workflow, or a step that needs no process.
                _ if expected.node.is_none() => true,
                Outcome::Succeeded => {
                    start.is_some() && end.is_some_and(|end| end.outcome == Outcome::Succeeded)
                }
                Outcome::Running => start.is_some(),
                Outcome::Claimed
                | Outcome::Failed
                | Outcome::Lost
                | Outcome::Skipped
                | Outcome::Missed
                | Outcome::Cancelled
                | Outcome::Waiting => true,
            };
            self.count.check(judge, holds, || {
                format!("{expected:?} started {start:?} and ended {end:?}")
            });
            let overdue =
                self.is_overdue((model, availability), expected, (ending.at, ending.wall));
            self.count.check(judge, overdue.is_none(), || {
                format!("{}, and is recorded as {expected:?}", overdue.unwrap_or_default())
            });
        }
    }

    /// The history of a server has the executions that follow from the log, within its limits.
    fn check_history(
        &mut self,
        judge: &mut Judge,
        model: &Model,
        host: usize,
        (upto, rows): (Option<LogIndex>, &[Arc<Execution>]),
    ) {
        let mut shown: BTreeMap<ExecutionId, &Execution> = BTreeMap::new();
        for expected in rows {
            let again = shown.insert(expected.id, expected);
            self.count.check(judge, again.is_none(), || {
                format!("n{} has two records of {}", host + 1, expected.id)
            });
            self.check_reason(judge, host, expected);
        }
        let mut jobs: BTreeMap<&JobName, Vec<&ExpectedExecution>> = BTreeMap::new();
        let is_due = |expected: &&ExpectedExecution| {
            expected.has_row && expected.closed_by <= upto && expected.is_of(&model.jobs)
        };
        for expected in model.executions.all().filter(is_due) {
            jobs.entry(&expected.job).or_default().push(expected);
        }
        for rows in jobs.values() {
            for expected in rows {
                let found = shown.remove(&expected.id);
                if model.history.is_deleted(expected.id, upto.unwrap_or_default()) {
                    self.count.check(judge, found.is_none(), || {
                        format!("n{} keeps {found:?} beyond the limits of the history", host + 1)
                    });
                    continue;
                }
                let fits = found.is_some_and(|found| expected.is_shown_by(found));
                self.count.check(judge, fits, || {
                    format!("n{} shows {found:?}, but the log says {expected:?}", host + 1)
                });
            }
        }
        // Executions that were changed later, or whose job was, may still be there.
        for (id, found) in shown {
            let known = model.executions.get(id);
            let later = known.is_some_and(|expected| {
                expected.closed_by.max(expected.forgotten_by) > upto
                    || !expected.is_of(&model.jobs)
                    || expected.is_rerun()
            });
            self.count.check(judge, later, || {
                format!("n{} shows {found:?}, but the log says {known:?}", host + 1)
            });
        }
    }

    fn check_reason(&mut self, judge: &mut Judge, host: usize, execution: &Execution) {
        let needs = matches!(execution.outcome, Outcome::Skipped | Outcome::Missed | Outcome::Lost);
        self.count.check(judge, !needs || !execution.reason.is_empty(), || {
            format!(
                "n{}: {} is {} without a reason",
                host + 1,
                execution.id,
                execution.outcome.as_str()
            )
        });
    }
}
