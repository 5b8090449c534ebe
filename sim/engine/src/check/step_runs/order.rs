//! When a step may be decided, and how its run may end.
//!
//! - Each step of each round is decided once and has a record. A repeat runs nothing that it keeps.
//! - A step is decided after its parents, and one with `run_on: always` after all others.
//! - It runs only if its `run_on` allows that, and is skipped only with a cause.
//! - After a cancel only steps with `run_on: always` run, and only a second cancel ends them.
//! - A run succeeds exactly if no step has failed or was blocked, and no cancel has ended one.
//! - A run whose first process starts late is late, and it is lost only with a lost step.
//! - A repeat leaves out the nodes on which a failed step has succeeded.

use std::sync::Arc;

use cronclave_core::jobs::execution::{Execution, Outcome};
use cronclave_core::jobs::options::steps::{Elements, Source, Step, StepRunOn};
use cronclave_core::jobs::run_details::StepExecution;
use cronclave_core::jobs::run_values::{Datum, Values};
use cronclave_core::jobs::workflow_run::StepStatus;
use cronclave_core::state::State;
use cronclave_core::state::command::Command;
use cronclave_core::state::run_command::RunCommand;

use super::StepRuns;
use super::conditions::wrong_branch;
use super::processes::is_result;
use super::rounds::{PartRecords, Round, StepRecords, texts};
use crate::check::violations::Judge;

impl StepRuns {
    /// These records of steps are new or have changed with `command`.
    pub(super) fn on_steps(
        &mut self,
        judge: &mut Judge,
        records: &[&Arc<Execution>],
        before: &State,
        command: &Command,
    ) {
        let all = || records.iter().filter_map(|it| Some((*it, it.course.step.as_deref()?)));
        let mut new = Vec::new();
        for (execution, place) in all() {
            let is_new = self.records.insert(execution.id, Arc::clone(execution)).is_none();
            let wrong = self.add(execution, place, is_new).err();
            let round = self.runs.get(&place.run).and_then(|it| it.rounds.get(&place.round));
            let step = round.and_then(|it| it.steps.get(&place.name));
            let unapproved =
                unapproved(execution, command).filter(|_| !step.is_some_and(|it| it.was_marked));
            self.report(judge, execution, wrong.or(unapproved));
            self.check_result(judge, execution);
            new.push(is_new);
        }
        for (_, place) in all() {
            let round =
                self.runs.get_mut(&place.run).and_then(|it| it.rounds.get_mut(&place.round));
            let step = round.and_then(|round| round.steps.get_mut(&place.name));
            if let Some(part) = step.and_then(|step| step.parts.get_mut(&place.part)) {
                part.has_ended = part.open.is_empty();
            }
        }
        for ((execution, place), is_new) in all().zip(new) {
            let Some(run) = self.runs.get(&place.run) else { continue };
            let Some(round) = run.rounds.get(&place.round) else { continue };
            let Some((step, records)) = round.named(&place.name) else { continue };
            if records.is_marked {
                continue;
            }
            let is_spared = step.run_on == StepRunOn::Always
                && run.rounds.range(place.round..).all(|(_, it)| !it.is_cancelled_twice)
                && !self.cancelled.contains(&execution.id);
            let wrong = if is_spared && execution.course.cancelled.is_some() {
                Some("is cancelled, though it always runs".to_owned())
            } else if is_new
                && (execution.id == execution.group || execution.course.cancelled.is_none())
            {
                // One entry can give a step its further nodes, and then cancel it.
                wrong_decision(round, step, records, precedes_cancel(execution, before))
                    .or_else(|| wrong_item(round, (step, records), place, &run.params))
                    .or_else(|| (place.round == 1).then(|| wrong_branch(round, step, records))?)
            } else {
                None
            };
            let wrong = wrong.or_else(|| wrong_node(round, step, execution));
            self.report(judge, execution, wrong);
        }
    }

    /// Counts a comparison for an execution, and reports what is wrong with it.
    pub(super) fn report(
        &mut self,
        judge: &mut Judge,
        execution: &Execution,
        wrong: Option<String>,
    ) {
        self.count.check(judge, wrong.is_none(), || {
            let (id, run, job) = (execution.id, execution.run(), &execution.job);
            let step = execution.course.step.as_ref();
            let step = step.map(|it| format!(", round {}, step {}", it.round, it.name));
            let (step, wrong) = (step.unwrap_or_default(), wrong.unwrap_or_default());
            format!("{id} (run {run} of {job}{step}) {wrong}")
        });
    }

    /// Adds a record to those of its step.
    ///
    /// # Errors
    /// If the step has no place for it.
    fn add(
        &mut self,
        execution: &Arc<Execution>,
        place: &StepExecution,
        is_new: bool,
    ) -> Result<(), String> {
        let run = self.runs.get_mut(&place.run).ok_or("has no run")?;
        let round = run.rounds.get_mut(&place.round).ok_or("has no round")?;
        let step = round.steps.get_mut(&place.name).ok_or("has no step")?;
        if (execution.time(), execution.revision) != (run.time, round.revision) {
            return Err(format!("has another time or version than its round: {execution:?}"));
        }
        if step.is_marked && execution.node.is_none() && execution.outcome == Outcome::Succeeded {
            return Ok(());
        }
        if is_new {
            let part = step.parts.get(&place.part);
            // One entry can open an execution and cancel it. No decision has that outcome.
            let was_open = execution.outcome.is_open() || execution.outcome == Outcome::Cancelled;
            if step.is_kept || part.is_some_and(|part| part.is_kept && was_open) {
                return Err("repeats what the round keeps".to_owned());
            }
            if !self.active.contains(&place.run) || step.has_ended() {
                return Err("is created after the end of its step or run".to_owned());
            }
            if !was_open {
                step.passed = Some(Arc::clone(execution));
                let has_run = step.parts.values().any(|part| !part.is_kept);
                return if has_run { Err("is a second decision".to_owned()) } else { Ok(()) };
            }
            if part
                .is_some_and(|part| part.has_ended || !part.firsts.contains_key(&execution.group))
            {
                return Err("runs its step or element a second time".to_owned());
            }
        }
        let earlier = step.unfinished.remove(&place.part);
        let part = step.parts.entry(place.part).or_insert_with(|| PartRecords::after(earlier));
        part.add(execution);
        let node = execution.node.as_ref().filter(|it| part.done_on.contains(&it.name));
        match node {
            Some(node) if execution.attempt == 1 => {
                Err(format!("repeats its success on {}", node.name))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Counts the success of a lost execution for the newest round of its run.
    pub(super) fn count_late_success(&mut self, execution: &Arc<Execution>) -> Option<()> {
        let (place, before) = (execution.course.step.as_ref()?, self.records.get(&execution.id)?);
        if (before.outcome, execution.outcome) == (Outcome::Lost, Outcome::Succeeded) {
            let round = self.runs.get_mut(&place.run)?.rounds.values_mut().last()?;
            round.steps.get_mut(&place.name)?.correct(execution);
        }
        Some(())
    }

    /// Checks that a run is at least as late as its first process or approval.
    pub(super) fn check_start(&mut self, judge: &mut Judge, execution: &Execution) {
        let round = self.runs.get(&execution.id).and_then(|run| run.rounds.values().last());
        let Some(round) = round.filter(|it| it.has_details && it.has_ended) else { return };
        let parts = round.steps.values().flat_map(|it| it.parts.values()).filter(|it| !it.is_kept);
        let all = parts.flat_map(|it| it.firsts.keys()).filter_map(|id| self.records.get(id));
        let first = all.filter_map(|it| it.started_at).min();
        let (delay, shown) =
            (first.map(|at| at.saturating_since(execution.due)), execution.lateness());
        let wrong = (shown < delay && !self.moved.contains(&execution.id))
            .then(|| format!("is {shown:?} late, but its steps {delay:?}"));
        self.report(judge, execution, wrong);
    }

    /// A run that had begun has ended.
    pub(super) fn check_end(&mut self, judge: &mut Judge, execution: &Execution) {
        let round = self.runs.get(&execution.id).and_then(|run| run.rounds.values().last());
        let (Some(round), Some(progress)) = (round, &execution.course.workflow) else { return };
        let wrong = round.iter().zip(progress.iter()).find_map(|((step, records), (_, shown))| {
            let (name, status) = (&step.name, shown.status);
            let is_true = (status == StepStatus::Succeeded) == records.has_succeeded()
                && (status == StepStatus::Failed) == records.has_failed();
            (!records.has_ended() || !is_true)
                .then(|| format!("ends with step {name} as {status:?}, which has {records:?}"))
        });
        let wrong = wrong.or_else(|| {
            round.iter().enumerate().find_map(|(at, (step, records))| {
                let shown = progress.results_of(at).get("id")?.text();
                let (name, ids) = (&step.name, records.results("id"));
                (!is_result(&shown, records))
                    .then(|| format!("ends with {shown} as the result of {name}, not {ids:?}"))
            })
        });
        let bad = round.iter().find(|it| holds_back(*it)).map(|(step, _)| &step.name);
        let outcome = execution.outcome;
        // A step that may fail has failed: the cancel may have ended it.
        let is_cut = round.is_cancelled
            && (!round.has_details
                || (outcome == Outcome::Cancelled && round.iter().any(|it| it.1.has_failed())));
        let is_late = round.has_timed_out
            && outcome == Outcome::Failed
            && round.iter().any(|it| it.1.has_failed());
        let is_unknown = outcome == Outcome::Lost && (round.is_cancelled || round.has_timed_out);
        let mut own =
            self.records.range(execution.id..).filter(|it| it.1.run() == execution.id).skip(1);
        // A run whose work was stopped is no success, whatever else its step tolerates.
        let has_victim = (round.is_cancelled || round.has_timed_out)
            && own.clone().any(|(_, it)| {
                let place = it.course.step.as_ref().filter(|it| it.round == progress.round);
                let step = place.and_then(|place| round.steps.get(&place.name));
                (it.attempt, it.outcome) == (1, Outcome::Cancelled)
                    && step.is_some_and(|step| step.has_failed() && !step.is_marked)
            });
        let is_good = bad.is_none() && !is_cut && !is_late && !is_unknown && !has_victim;
        let is_unfounded = outcome == Outcome::Lost && own.all(|it| it.1.outcome != Outcome::Lost);
        let wrong = wrong.or(is_unfounded.then(|| "is lost, but none of its steps".to_owned()));
        let wrong = wrong.or_else(|| {
            ((outcome == Outcome::Succeeded) != is_good).then(|| {
                format!("ends as {outcome:?}, and the step that failed or was blocked is {bad:?}")
            })
        });
        self.report(judge, execution, wrong);
    }
}

/// Returns whether a step counts as a failure for those after it.
pub(super) fn holds_back((step, records): (&Step, &StepRecords)) -> bool {
    records.is_blocked() || (records.has_failed() && !step.may_fail)
}

/// Returns a step that has to end before `step` is decided, and has not.
pub(super) fn awaited<'a>(round: &'a Round, step: &Step) -> Option<&'a Step> {
    let comes_first = |at: usize, other: &Step| match step.run_on == StepRunOn::Always {
        true => other.run_on != StepRunOn::Always,
        false => step.parents.contains(&at),
    };
    let mut all = round.iter().enumerate();
    all.find(|(at, (other, it))| comes_first(*at, other) && !it.has_ended()).map(|(_, it)| it.0)
}

/// Returns whether the entry that has created an execution has also cancelled it and its run.
fn precedes_cancel(new: &Execution, before: &State) -> bool {
    new.outcome == Outcome::Cancelled
        && before.open_execution(new.run()).is_none_or(|run| run.course.cancelled.is_none())
}

fn wrong_decision(
    round: &Round,
    step: &Step,
    records: &StepRecords,
    precedes_cancel: bool,
) -> Option<String> {
    if let Some(other) = awaited(round, step) {
        return Some(format!("is created before the end of {}", other.name));
    }
    let parents = || step.parents.iter().filter_map(|at| round.at(*at));
    let has_failure = parents().any(holds_back);
    // In a repeat, a failure reaches through the steps that are kept.
    let may_have_failure = has_failure
        || round.iter().any(|(_, it)| it.is_corrected)
        || (parents().any(|(_, it)| it.is_kept) && round.iter().any(holds_back));
    let is_cancelled = match step.run_on == StepRunOn::Always {
        true => round.is_cancelled_twice,
        false => round.is_cancelled || round.has_timed_out,
    };
    let all_skipped = !step.parents.is_empty() && parents().all(|(_, it)| it.is_skipped());
    let (may_run, has_to_run) = if step.run_on == StepRunOn::Success {
        (!has_failure && !all_skipped, !may_have_failure && !all_skipped)
    } else if step.run_on == StepRunOn::Failure {
        (may_have_failure, has_failure)
    } else {
        (true, true)
    };
    let run_on = step.run_on.as_str();
    if records.is_skipped() {
        let has_cause = !has_to_run || is_cancelled || !step.conditions.is_empty();
        return (!has_cause).then(|| format!("is skipped without a cause, with run_on {run_on}"));
    }
    // A cancel that is sent again may be in the log twice, and counts once.
    let is_stopped = is_cancelled
        && step.run_on != StepRunOn::Always
        && (round.has_timed_out || !precedes_cancel);
    (is_stopped || !may_run)
        .then(|| format!("runs in spite of a cancel or of its parents, with run_on {run_on}"))
}

/// Checks that an execution has its element of the list, and that no element is left out.
fn wrong_item(
    round: &Round,
    (step, records): (&Step, &StepRecords),
    place: &StepExecution,
    params: &Values,
) -> Option<String> {
    let is_whole = records.passed.is_none() || records.has_succeeded();
    let is_new = records.parts.values().all(|part| !part.is_kept);
    // A repeat continues with the list of the earlier round.
    let list = step.for_each.as_ref().filter(|_| is_whole && is_new)?;
    let item = place.item.as_ref().map(Datum::text);
    let items = if let Elements::Written(all) = list {
        all.iter().map(Datum::text).collect()
    } else if let Elements::Of(Source::Param(name)) = list {
        texts(&params.get(name)?.text())
    } else if let (Elements::Of(Source::Result(giver, name)), 1) = (list, place.round) {
        let (giver, given) = round.named(giver).filter(|(_, it)| it.has_exact_results())?;
        // The result of each item or node is one element, even if it is a list.
        let whole =
            given.successes().into_iter().filter_map(|it| it.course.results.as_ref()?.get(name));
        let whole: Vec<String> = whole.map(Datum::text).collect();
        // Tags for several nodes give a list even if one node matches. A step may override them.
        let is_nested = giver.link().is_none()
            && (whole.len() > 1 || (round.has_many_nodes && whole.first() == item.as_ref()));
        match giver.for_each.is_some() || is_nested {
            true => whole,
            false => given.results(name),
        }
    } else {
        return None;
    };
    (items.len() != records.part_count || items.get(place.part) != item.as_ref()).then(|| {
        let (at, count) = (place.part, records.part_count);
        format!("has {item:?} as element {at} of {count}, but the list is {items:?}")
    })
}

fn wrong_node(round: &Round, step: &Step, execution: &Execution) -> Option<String> {
    let (other, records) = round.at(step.same_node_as?).filter(|it| !it.1.is_marked)?;
    let node = &execution.node.as_ref()?.name;
    let mut nodes = records.successes().into_iter().filter_map(|it| it.node.as_ref());
    (!nodes.any(|it| it.name == *node))
        .then(|| format!("is on {node}, where {} has not succeeded", other.name))
}

fn unapproved(record: &Execution, command: &Command) -> Option<String> {
    let is_approved = matches!(command, Command::Run(run) if matches!(
        **run,
        RunCommand::Approve { execution, is_approved: true, .. } if execution == record.id
    ));
    (record.is_approval() && (record.outcome == Outcome::Succeeded) != is_approved)
        .then(|| format!("is {:?} after {command:?}", record.outcome))
}
