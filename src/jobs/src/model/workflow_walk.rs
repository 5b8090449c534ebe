//! Walks through a workflow with invented outcomes and results, and starts nothing: [`walk`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::collections::insertion::InsertAll as _;
use crate::id::{ExecutionId, NodeName, Revision};
use crate::model::job::JobSpec;
use crate::model::options::steps::{Elements, Source, Step, StepRunOn};
use crate::model::run_details::RunTimes;
use crate::model::run_values::{Datum, ValueRules, Values};
use crate::model::workflow_run::{Attempt, Edition, Event, FailureKind, WorkflowRun};
use crate::time::Wall;

/// What happens in a walk. Everything else succeeds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Script {
    /// The values of parameters, as people write them.
    pub params: Values,
    /// The steps that fail, each with its only failing element or `None` for all.
    pub failures: Vec<(String, Option<String>)>,
    /// Results, by `STEP.NAME`. Those that no `if` and no `for_each` reads can be left out.
    pub results: Values,
    /// The step during which the run is cancelled.
    pub cancel_in: Option<String>,
    /// The step during which the `timeout` of the job is over.
    pub timeout_in: Option<String>,
}

/// Returns the run of a workflow at its end. Each step takes one second from the year 1970 on, so
/// the times of the steps show their order.
///
/// # Errors
/// If the script names what the job does not have, lacks a result that decides, or has a failure
/// that never happens.
pub fn walk(spec: &JobSpec, script: &Script) -> Result<WorkflowRun, String> {
    let steps = &spec.rules().steps;
    if steps.is_empty() {
        return Err(format!("the job {} has no steps", spec.name));
    }
    let params = spec.rules().params.of_run(&script.params)?;
    let definition = (steps.clone(), spec.inherited(), Revision(0));
    let mut run = WorkflowRun::new(definition, RunTimes::default(), params);
    run.edition = Edition::Level10;
    let failures = script.failures.iter().map(|(name, item)| Ok((steps.find(name)?, item.clone())));
    let failures: BTreeSet<(usize, Option<String>)> = failures.try_insert_all::<_, _, String>()?;
    let cancel_in = script.cancel_in.as_ref().map(|name| steps.find(name)).transpose()?;
    let timeout_in = script.timeout_in.as_ref().map(|name| steps.find(name)).transpose()?;
    run.timeout = spec.rules().timeout;
    if timeout_in.is_some() && run.timeout.is_none() {
        return Err(format!("the job {} has no timeout", spec.name));
    }
    let (given, mut unused) = (given_results(&run, script)?, failures.clone());
    let node = NodeName::new("any").map_err(|error| error.to_string())?;
    let mut now = Wall::EPOCH;
    while !run.has_ended() {
        let begun =
            run.advance(now, ValueRules::Booleans).into_iter().filter_map(|event| match event {
                Event::Begins(at, part) => Some((at, part)),
                Event::Passed(_) => None,
            });
        let begun: Vec<(usize, usize)> = begun.collect();
        run.cancels += u32::from(begun.iter().any(|(at, _)| Some(*at) == cancel_in));
        run.has_timed_out |=
            begun.iter().any(|(at, _)| Some(*at) == timeout_in) && run.times_out_at(now).is_some();
        for (at, part) in begun {
            let item = run.steps[at].parts[part].item.as_ref().map(Datum::text);
            let keys = [(at, None), (at, item)];
            let fails = keys.iter().any(|key| failures.contains(key));
            unused.retain(|key| !keys.contains(key));
            let results = match &steps.all()[at] {
                step if run.is_cancelled(step) && run.has_timed_out => Err(run.stop_reason()),
                step if run.is_cancelled(step) => Err("cancelled".to_owned()),
                _ if fails => Err("invented failure".to_owned()),
                step => {
                    run.declared(at, &results_of(steps.all(), step, &given)?).map_err(String::from)
                }
            };
            match &results {
                Ok(results) => run.on_success((at, part), &node, results),
                Err(reason) => run.on_failure((at, part), reason),
            }
            let is_cancelled = run.is_cancelled(&steps.all()[at]);
            let kind = if is_cancelled { FailureKind::Cancelled } else { FailureKind::Failed };
            let (id, failure) = (ExecutionId::default(), results.is_err().then_some(kind));
            run.on_attempt(
                (at, part),
                &Attempt { id, after: None, first_lost: id, node: None, failure },
            );
            run.on_ended((at, part), results.is_ok());
        }
        now = now + Duration::from_secs(1);
    }
    let never = unused.pop_first().or(cancel_in.filter(|_| run.cancels == 0).map(|at| (at, None)));
    let never =
        never.or(timeout_in.filter(|at| run.steps[*at].parts.is_empty()).map(|at| (at, None)));
    match never.map(|(at, item)| (&steps.all()[at].name, item, &run.steps[at].reason)) {
        Some((name, Some(item), why)) if why.is_empty() => {
            Err(format!("the step {name} has no item {item:?}"))
        }
        Some((name, _, why)) => Err(format!("the step {name} does not start in this run ({why})")),
        None => Ok(run),
    }
}

/// Returns the results of a script by the names of their steps and their own.
fn given_results(
    run: &WorkflowRun,
    script: &Script,
) -> Result<BTreeMap<(String, String), Datum>, String> {
    let read = |(key, datum): (&String, &Datum)| {
        let key = key.trim().to_ascii_lowercase();
        let (step, name) =
            key.split_once('.').ok_or(format!("write the result {key} as STEP.NAME"))?;
        match run.definition.all()[run.definition.find(step)?].results.contains_key(name) {
            true => Ok(((step.to_owned(), name.to_owned()), datum.clone())),
            false => Err(format!("the step {step} has no result {name}")),
        }
    };
    script.results.iter().map(read).try_insert_all()
}

/// Returns the results of a step that succeeds. One on which no decision depends is invented.
fn results_of(
    all: &[Step],
    step: &Step,
    given: &BTreeMap<(String, String), Datum>,
) -> Result<Values, String> {
    let result = |name: &String| {
        if let Some(datum) = given.get(&(step.name.clone(), name.clone())) {
            return Ok((name.clone(), datum.clone()));
        }
        let source = Source::Result(step.name.clone(), name.clone());
        let reads = |other: &&Step| {
            other.conditions.iter().any(|condition| condition.source == source)
                || other.for_each == Some(Elements::Of(source.clone()))
        };
        match all.iter().find(reads) {
            Some(other) => {
                Err(format!("the step {} depends on {source}: give it a value", other.name))
            }
            None => Ok((name.clone(), format!("<{name}>").as_str().into())),
        }
    };
    step.results.keys().map(result).try_insert_all()
}

/// Returns the steps that a failure of the step at `at` blocks, whatever the other steps do.
pub fn blocked_by(steps: &[Step], at: usize) -> Vec<&str> {
    let mut blocked = BTreeSet::new();
    let mut open = Vec::from_iter(steps.get(at).filter(|step| !step.may_fail).map(|_| at));
    while let Some(parent) = open.pop() {
        let needs_it = |it: &Step| it.run_on == StepRunOn::Success && it.parents.contains(&parent);
        open.extend((0..steps.len()).filter(|at| needs_it(&steps[*at]) && blocked.insert(*at)));
    }
    blocked.into_iter().map(|at| steps[at].name.as_str()).collect()
}
