//! The values of a run that its node gets with an order: [`of`].

use std::collections::BTreeMap;

use super::launch::RunContext;
use super::lease::TOKEN_VARIABLE;
use super::timing::time_zone_of;
use crate::executors::Executor;
use crate::executors::references::{self, Format, Reference, RunFact, Subject};
use crate::model::execution::Execution;
use crate::model::job::JobSpec;
use crate::model::options::steps::{Source, StepRunOn};
use crate::model::run_details::RunTimes;
use crate::model::run_values::{Datum, Values};
use crate::model::trusted_values::TrustedValues;
use crate::model::workflow_run::WorkflowRun;
use crate::state::State;

/// The most bytes of one environment variable. Linux starts no process with one of 128 KiB.
const VARIABLE_LEN_MAX: usize = 100 << 10;

/// The most bytes of the variables with the results of a parent. A process can have 2 MiB in all.
const INPUTS_LEN_MAX: usize = 512 << 10;

/// The most bytes of all values that the settings of an execution refer to. Its order has to fit
/// into one frame.
const VALUES_LEN_MAX: usize = 2 << 20;

/// What is known about the run of an execution.
struct Known<'a> {
    record: &'a Execution,
    times: &'a RunTimes,
    params: Values,
    workflow: Option<&'a WorkflowRun>,
}

/// Returns the variables of an execution, and the values of the references in its settings. Those
/// in the tag of an image are inserted at once.
///
/// # Errors
/// If a reference has no value, or the values are too large.
pub(super) fn of(
    state: &State,
    (spec, execution): (&JobSpec, &Execution),
    times: &RunTimes,
    config: &mut BTreeMap<String, String>,
) -> Result<RunContext, String> {
    let workflow = execution.course.step.as_ref().and_then(|step| state.workflow_run(step.run));
    let given =
        || execution.course.request.as_ref().map(|it| it.params.clone()).unwrap_or_default();
    let params = workflow
        .map_or_else(|| spec.rules().params.with_defaults(given()), |run| run.params.clone());
    let known = Known { record: execution, times, params, workflow: workflow.map(|run| &**run) };
    let kinds = if workflow.is_some() { references::Kinds::ALL } else { spec.reference_kinds() };
    let (mut values, mut len, mut zone) = (BTreeMap::new(), 0, None);
    for reference in config.values().flat_map(|text| references::valid(text, kinds)) {
        if values.contains_key(reference.text) {
            continue;
        }
        let datum = match known.value(subject_of(&reference)) {
            Ok(datum) if reference.has_date_filters() => {
                let zone = zone.get_or_insert_with(|| match times.zone.as_str() {
                    "" => time_zone_of(state, spec),
                    name => state.zones().get_or_utc(name),
                });
                reference.filtered(&datum.text(), zone)?.as_str().into()
            }
            Ok(datum) => datum,
            Err(why) => reference.default.map(default).ok_or(why)?,
        };
        let text =
            if reference.format == Format::Json { datum.json().to_owned() } else { datum.text() };
        len += text.len();
        if len > VALUES_LEN_MAX {
            return Err(format!("its references have more than {} MiB", VALUES_LEN_MAX >> 20));
        }
        values.insert(reference.text.to_owned(), text);
    }
    if let Some(image) = config.get_mut("image") {
        let value = |it: &Reference<'_>| values.get(it.text).cloned();
        if let Some(fixed) = Executor::of(&spec.executor).image_with(image, kinds, value)? {
            *image = fixed;
        }
    }
    let results = match known.step() {
        Some((run, at)) => run.step(at).map(|(step, _)| step.results.clone()),
        None if execution.caller().is_some() => {
            let call = execution.caller().and_then(|it| state.open_execution(it.step));
            call.and_then(|it| state.step_of(it)).map(|it| it.results.clone())
        }
        None => state.children_of(&execution.job).next().map(|_| BTreeMap::new()),
    };
    let variables = known.variables(state, config)?;
    let trusted = known.trusted(state, spec).among(values.keys().chain(variables.keys()));
    Ok(RunContext {
        trusted,
        variables,
        values,
        results,
        is_step: workflow.is_some() || execution.caller().is_some(),
        lease: None,
    })
}

/// Returns the value that a reference needs. The filters for dates work on the whole time.
fn subject_of(reference: &Reference<'_>) -> Subject {
    match (&reference.subject, reference.has_date_filters()) {
        (Subject::Run(RunFact::Date), true) => Subject::Run(RunFact::Time),
        (Subject::Run(RunFact::PreviousDate), true) => Subject::Run(RunFact::PreviousTime),
        (subject, _) => subject.clone(),
    }
}

/// The default `0` is a number in JSON, and `none` is a text.
fn default(text: &str) -> Datum {
    let value = serde_json::from_str::<serde_json::Value>(text).ok();
    let same = value.as_ref().map(Datum::from).filter(|datum| datum.text() == text);
    same.unwrap_or_else(|| Datum::from(text))
}

impl Known<'_> {
    /// Returns the run of a workflow, and the position of the step in it.
    fn step(&self) -> Option<(&WorkflowRun, usize)> {
        Some((self.workflow?, self.record.course.step.as_ref()?.position))
    }

    /// Returns the values that the author trusts. An active run keeps its steps, and one that the
    /// job has changed since gets no trust, which may have been given for another command.
    fn trusted<'t>(&self, state: &'t State, task: &'t JobSpec) -> TrustedValues<'t> {
        let unchanged = self.step().and_then(|(run, at)| {
            let (job, (own, _)) = (&state.job(&self.record.job)?.spec, run.step(at)?);
            let step = job.rules().steps.all().iter().find(|step| *step == own)?;
            Some(TrustedValues::of(job, Some(step)))
        });
        unchanged.unwrap_or_else(|| TrustedValues::of(task, None))
    }

    fn value(&self, subject: Subject) -> Result<Datum, String> {
        match (subject, self.workflow) {
            (Subject::Run(fact), _) => self.fact(fact).ok_or_else(|| match fact == RunFact::Item {
                true => "${run:item} needs for_each".to_owned(),
                false => format!("the job has no scheduled time before {}", self.times.time),
            }),
            (Subject::Param(name), _) => {
                self.params.get(&name).cloned().ok_or(format!("the parameter {name} is missing"))
            }
            (Subject::Result { step, name }, Some(run)) => {
                Ok(run.value(&Source::Result(step, name))?)
            }
            (Subject::Result { .. }, None) => Err("only steps can refer to results".to_owned()),
            (other, _) => Err(format!("{other:?} has no value")),
        }
    }

    fn fact(&self, fact: RunFact) -> Option<Datum> {
        if fact == RunFact::Item {
            return self.record.course.step.as_ref()?.item.clone();
        }
        self.fact_text(fact).as_deref().map(Datum::from)
    }

    /// Returns a fact as a process gets it.
    fn fact_text(&self, fact: RunFact) -> Option<String> {
        let date = |time: &str| time.split('T').next().map(str::to_owned);
        match fact {
            RunFact::Time => Some(self.times.time.clone()),
            RunFact::Date => date(&self.times.time),
            RunFact::PreviousTime => self.times.previous.clone(),
            RunFact::PreviousDate => date(self.times.previous.as_deref()?),
            RunFact::Id => Some(self.record.run().to_string()),
            RunFact::Item => self.record.course.step.as_ref()?.item.as_ref().map(Datum::text),
            _ => None,
        }
    }

    /// Returns the results of the only parent of the step, or else of the job.
    fn inputs(&self, state: &State) -> Values {
        let parents = self.step().and_then(|(run, at)| Some((run, &run.step(at)?.0.parents[..])));
        match parents {
            Some((run, [parent])) => run.results_of(*parent),
            Some((_, [_, ..])) => Values::new(),
            Some((_, [])) | None => {
                let run = state.open_execution(self.record.run()).filter(|_| parents.is_some());
                let request = run.map_or(self.record, |run| run).course.request.as_ref();
                request.map(|request| request.inputs.clone()).unwrap_or_default()
            }
        }
    }

    fn variables(
        &self,
        state: &State,
        config: &BTreeMap<String, String>,
    ) -> Result<BTreeMap<String, String>, String> {
        let facts = RunFact::ALL.iter().filter(|(fact, ..)| *fact != RunFact::Time);
        let facts =
            facts.filter_map(|(fact, _, name)| Some(((*name).to_owned(), self.fact_text(*fact)?)));
        let mut variables: BTreeMap<String, String> = facts.collect();
        variables
            .extend(state.fencing_token().map(|it| (TOKEN_VARIABLE.to_owned(), it.to_string())));
        let named =
            |prefix: &str, name: &str| format!("CRONCLAVE_{prefix}_{}", name.to_ascii_uppercase());
        variables
            .extend(self.params.iter().map(|(name, datum)| (named("PARAM", name), datum.text())));
        let mut room = INPUTS_LEN_MAX;
        for (name, text) in self.inputs(state).iter().map(|(name, datum)| (name, datum.text())) {
            let variable = named("IN", name);
            if text.len() <= VARIABLE_LEN_MAX.min(room) {
                room -= text.len();
                variables.insert(variable, text);
            } else if config
                .values()
                .flat_map(|it| references::variables(it))
                .any(|it| it == variable)
            {
                return Err(format!(
                    "the result {name} has {} bytes, too many for the variable {variable}: use \
                     ${{result:STEP.{name}}} in a script",
                    text.len()
                ));
            }
        }
        if let Some(step) = &self.record.course.step {
            let id = format!("{}.{}.{}.{}", step.run, step.round, step.name, step.part);
            variables.insert("CRONCLAVE_STEP_ID".to_owned(), id);
        }
        if let Some((run, at)) = self.step()
            && let Some((step, _)) = run.step(at)
        {
            variables.insert("CRONCLAVE_STEP".to_owned(), step.name.clone());
            if step.run_on == StepRunOn::Always {
                variables.insert("CRONCLAVE_OUTCOME".to_owned(), run.outcome_so_far().to_owned());
            }
        }
        Ok(variables)
    }
}
