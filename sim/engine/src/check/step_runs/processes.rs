//! What a process gets, and how many run at the same time.
//!
//! - All processes of a run get the same time and parameters, and those of a round the commands of
//!   one version.
//! - A process starts after the parents of its step, and reads the results of the attempts that
//!   have succeeded. These are the results that their processes really gave.
//! - No more processes run than `at_once` allows. Lost ones do not count.

use std::collections::{BTreeMap, BTreeSet};

use cronclave_core::dispatch::launch::LaunchSpec;
use cronclave_core::id::ExecutionId;
use cronclave_core::jobs::execution::{Execution, Outcome, RunResult};
use cronclave_core::jobs::options::steps::StepRunOn;
use cronclave_core::jobs::run_details::StepExecution;
use cronclave_core::jobs::run_values::{Datum, Values};
use cronclave_core::time::Wall;

use super::order::awaited;
use super::rounds::{Round, StepRecords, texts};
use super::settings::wrong_settings;
use super::{Run, StepRuns};
use crate::check::violations::Judge;

/// The default of `at_once` for the items of a step.
const ITEMS_AT_ONCE: u32 = 10;

/// The default of references to results, in the jobs of clients.
const NONE: &str = "none";

#[derive(Debug, Default)]
pub(super) struct Processes {
    running: BTreeSet<ExecutionId>,
    /// The results of the processes that have succeeded.
    pub(super) given: BTreeMap<ExecutionId, Values>,
    /// The previous time that the first step of each run has got.
    previous: BTreeMap<ExecutionId, Option<String>>,
}

impl StepRuns {
    /// A process starts.
    pub(crate) fn on_launch(&mut self, judge: &mut Judge, spec: &LaunchSpec) {
        let execution = self.records.get(&spec.execution).cloned();
        let known =
            execution.and_then(|execution| Some((self.runs.get(&execution.run())?, execution)));
        self.count.check(judge, known.is_some(), || {
            format!("{} of {} starts without a committed record", spec.execution, spec.job)
        });
        let Some((run, execution)) = known else { return };
        self.processes.running.insert(execution.id);
        let mut wrong = wrong_request(run, &execution, spec);
        let mut most = run.at_once;
        if let Some(place) = &execution.course.step
            && let Some(round) = run.rounds.get(&place.round)
        {
            let previous = spec.run.variables.get("CRONCLAVE_PREVIOUS_TIME").cloned();
            let first = self.processes.previous.entry(place.run).or_insert(previous.clone());
            let differs = || format!("gets the previous time {previous:?}, and others {first:?}");
            wrong = wrong.or_else(|| (*first != previous).then(differs));
            wrong = wrong
                .or_else(|| wrong_for_step(round, place, spec))
                .or_else(|| self.wrong_after_stop(round, place, spec))
                .or_else(|| wrong_settings(spec, round.has_defaults));
            most = round.named(&place.name).and_then(|(step, _)| {
                step.at_once.or(step.for_each.as_ref().map(|_| ITEMS_AT_ONCE))
            });
        }
        let step = |it: &Execution| it.course.step.as_ref().map(|it| (it.round, it.name.clone()));
        let running = self.processes.running.iter().filter_map(|id| self.records.get(id));
        let beside = running.filter(|it| {
            it.outcome.is_open() && it.run() == execution.run() && step(it) == step(&execution)
        });
        let beside: Vec<String> = beside.map(|it| it.id.to_string()).collect();
        let exceeded = most.filter(|most| beside.len() > *most as usize);
        let exceeded = exceeded.map(|most| format!("makes {beside:?} run, with at_once {most}"));
        self.report(judge, &execution, wrong.or(exceeded));
    }

    /// The cleanup of a stopped run is not told of a success if work was cancelled or is lost.
    fn wrong_after_stop(
        &self,
        round: &Round,
        place: &StepExecution,
        spec: &LaunchSpec,
    ) -> Option<String> {
        let passed = spec.run.variables.get("CRONCLAVE_OUTCOME")?;
        if passed != "succeeded" || !round.is_stopped_early {
            return None;
        }
        let work = round.iter().filter(|it| it.0.run_on != StepRunOn::Always && it.1.has_failed());
        let parts = work.flat_map(|(_, it)| it.parts.values()).filter(|it| !it.is_kept);
        let mut unretried = parts
            .filter(|part| part.firsts.iter().all(|(id, first)| id == first))
            .flat_map(|part| part.firsts.keys().filter_map(|id| self.records.get(id)));
        let cut = unretried.find(|it| matches!(it.outcome, Outcome::Cancelled | Outcome::Lost))?;
        Some(format!(
            "is told that {} has succeeded, though {} is {:?}",
            place.run, cut.id, cut.outcome
        ))
    }

    /// A process has ended.
    pub(crate) fn on_ended(&mut self, execution: ExecutionId, result: &RunResult) {
        self.processes.running.remove(&execution);
        if result.outcome == Outcome::Succeeded {
            self.processes.given.insert(execution, result.results.clone());
        }
    }

    /// Checks that a recorded success on a node has the results of its process.
    pub(super) fn check_result(&mut self, judge: &mut Judge, execution: &Execution) {
        if execution.outcome == Outcome::Succeeded
            && let Some(given) = self.processes.given.get(&execution.id)
        {
            let kept = execution.course.results.as_deref().cloned().unwrap_or_default();
            let step = execution.course.step.as_ref().and_then(|own| {
                let round = self.runs.get(&own.run)?.rounds.get(&own.round)?;
                round.iter().find(|it| it.0.name == own.name)
            });
            // A step keeps only the results that it declares in the round of the process.
            let mut given = given.clone();
            given.retain(|name, _| step.is_none_or(|it| it.0.results.keys().any(|it| it == name)));
            let wrong = (given != kept)
                .then(|| format!("has succeeded with {kept:?}, but its process with {given:?}"));
            self.report(judge, execution, wrong);
        }
    }
}

/// Checks the time, the id and the parameters of the run.
fn wrong_request(run: &Run, execution: &Execution, spec: &LaunchSpec) -> Option<String> {
    let variables = &spec.run.variables;
    let time = chrono::DateTime::parse_from_rfc3339(&spec.time).ok();
    let is_right = time.map(|it| Wall::from_utc(&it).as_secs()) == Some(run.time.as_secs())
        && variables.get("CRONCLAVE_RUN") == Some(&execution.run().to_string())
        && run.params.iter().all(|(name, datum)| {
            let variable = format!("CRONCLAVE_PARAM_{}", name.to_ascii_uppercase());
            let inserted = spec.run.values.get(&format!("${{param:{name}}}"));
            variables.get(&variable) == Some(&datum.text())
                && inserted.is_none_or(|it| *it == datum.text())
        });
    (!is_right).then(|| {
        let (got, Run { time, params, .. }) = (&spec.time, run);
        format!("gets {got} and {variables:?}, but its run has {time} and {params:?}")
    })
}

fn wrong_for_step(round: &Round, place: &StepExecution, spec: &LaunchSpec) -> Option<String> {
    let (step, _) = round.named(&place.name)?;
    let variable = |name: &str| spec.run.variables.get(name).map(String::as_str);
    if let Some(other) = awaited(round, step) {
        return Some(format!("starts before the end of {}", other.name));
    }
    let (got, own) = (spec.config.get("command"), step.executor_config.get("command"));
    if got.map(String::as_str) != own {
        return Some(format!("runs {got:?}, but its round began with {own:?}"));
    }
    let item = place.item.as_ref().map(Datum::text);
    if variable("CRONCLAVE_ITEM") != item.as_deref() {
        return Some(format!("gets {:?} for {item:?}", variable("CRONCLAVE_ITEM")));
    }
    let mut others = round.iter().filter(|(it, _)| it.run_on != StepRunOn::Always);
    if variable("CRONCLAVE_OUTCOME") == Some("succeeded")
        && let Some((other, _)) = others.find(|(step, it)| it.has_failed() && !step.may_fail)
    {
        return Some(format!("is told of a success, though {} has failed", other.name));
    }
    if let [parent] = step.parents[..] {
        let (parent, records) = round.at(parent)?;
        let got = variable("CRONCLAVE_IN_ID").unwrap_or(NONE);
        if !parent.results.is_empty() && !is_result(got, records) {
            return Some(format!("gets {got} from {}, which has {records:?}", parent.name));
        }
    }
    spec.run.values.iter().find_map(|(reference, got)| {
        let (giver, _) = reference.strip_prefix("${result:")?.split_once(".id")?;
        let (_, records) = round.named(giver)?;
        let ids = records.results("id");
        (!is_result(got, records)).then(|| format!("reads {got} for {reference}, not {ids:?}"))
    })
}

/// Returns the texts in a result. Each call of a job with `for_each` nests its lists once more.
fn leaves(text: &str) -> Vec<String> {
    match text.starts_with('[') {
        true => texts(text).iter().filter(|it| *it != text).flat_map(|it| leaves(it)).collect(),
        false => vec![text.to_owned()],
    }
}

/// Returns whether `got` is the result `id` of a step, which names the process that gave it.
pub(super) fn is_result(got: &str, records: &StepRecords) -> bool {
    let (all, ids) =
        (leaves(got), Vec::from_iter(records.results("id").iter().flat_map(|it| leaves(it))));
    let is_partial = records.is_tolerant && records.has_failed() && !ids.is_empty();
    match records.has_succeeded() || is_partial {
        // A person has given them.
        _ if records.is_marked => true,
        _ if records.is_corrected => got == NONE || all.iter().all(|it| ids.contains(it)),
        true if records.has_exact_results() => all == ids,
        true if got == NONE => records.is_of_other_version,
        true => {
            (records.is_of_other_version || all.len() == ids.len())
                && all.iter().all(|it| ids.contains(it))
        }
        false => got == NONE,
    }
}
