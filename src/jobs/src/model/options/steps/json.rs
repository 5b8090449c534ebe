//! Reads the steps of a job from JSON, and shows them as JSON.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};

use super::{
    Condition, ELEMENTS_MAX, Elements, JOB, Own, STEPS_MAX, Source, Step, StepDefaults, StepRunOn,
    Steps, find,
};
use crate::collections::insertion::InsertAll as _;
use crate::collections::string_map::StringMap;
use crate::executors::references::NAME_LEN_MAX;
use crate::executors::{Named, Quoted};
use crate::model::json_fields::{Fields, SpecError, expected};
use crate::model::options::value::{self, Choice, OptionValue, duration, list, pause_of};
use crate::model::options::{JobOption, Keeps, OptionKind, RetryOn};
use crate::model::run_values::{self, Datum, RESULTS_MAX};
use crate::schedule::format_go_duration;

/// The fields of a step, for an error.
const FIELDS: &str = "name, parents, run_on, if, may_fail, for_each, at_once, same_node_as, \
                      undoes, results, executor, executor_config, tags, metadata, retries, \
                      retry_backoff, retry_max_interval, retry_jitter, retry_on, retry_lost, \
                      node_wait, max_runtime, output, processors, command, env, cwd, image, \
                      timeout, user, nodes";

impl OptionValue for Steps {
    type Shown<'a> = Option<Value>;
    const KIND: OptionKind = OptionKind::Objects;

    fn read(fields: &mut Fields, option: &JobOption) -> Result<Self, SpecError> {
        let all = match fields.take(option.name) {
            None => Vec::new(),
            Some(Value::Array(all)) => all,
            Some(other) => return Err(expected(option.name, "a list", &other)),
        };
        if all.is_empty() {
            return StepDefaults::check_unset(fields).map(|()| Self::default());
        }
        let defaults = StepDefaults::of_job(fields)?;
        if all.len() > STEPS_MAX {
            let text = format!("the job has {} steps: at most {STEPS_MAX} are allowed", all.len());
            return Err(SpecError::Invalid(text));
        }
        let (mut names, mut rest) = (Vec::new(), Vec::new());
        for (at, step) in all.into_iter().enumerate().filter(|(_, step)| !step.is_null()) {
            let place = |error: SpecError| error.of(&format!("step number {}", at + 1));
            let mut fields = Fields::of("it", step).map_err(place)?;
            let name = name(&mut fields).map_err(place)?;
            if names.contains(&name) {
                return Err(place(SpecError::Invalid(format!("another step has the name {name}"))));
            }
            names.push(name);
            rest.push(fields);
        }
        let read = |(name, fields): (&String, Fields)| {
            step(name, fields, &names, &defaults).map_err(|error| error.of(&format!("step {name}")))
        };
        let mut steps: Vec<Step> = names.iter().zip(rest).map(read).collect::<Result<_, _>>()?;
        defaults.apply(&mut steps)?;
        Ok(Self(Arc::new(steps)))
    }

    fn show(&self, _: &JobOption) -> Option<Value> {
        (!self.is_empty()).then(|| self.0.iter().map(|step| self.shown(step)).collect())
    }
}

fn name(fields: &mut Fields) -> Result<String, SpecError> {
    let name = fields.text("name")?.trim().to_ascii_lowercase();
    let is_good = name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.len() <= NAME_LEN_MAX
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_' || c == '-');
    if is_good {
        return Ok(name);
    }
    Err(SpecError::Invalid(format!(
        "the name {} is not valid: use up to {NAME_LEN_MAX} letters, digits, - and _",
        Quoted::new(&name)
    )))
}

/// Reads the step `name`. `names` are those of all steps.
fn step(
    name: &str,
    mut fields: Fields,
    names: &[String],
    defaults: &StepDefaults,
) -> Result<Step, SpecError> {
    let mut steps = |field: &str| {
        let position = |name: &String| find(names.iter().map(String::as_str), name);
        let found: Result<Vec<usize>, _> = list(&mut fields, field)?.iter().map(position).collect();
        let mut found = found.map_err(|why| SpecError::Invalid(why).of(field))?;
        let mut seen = BTreeSet::new();
        found.retain(|at| seen.insert(*at));
        Ok::<_, SpecError>(found)
    };
    let (parents, undoes, same_node) =
        (steps("parents")?, steps("undoes")?, steps("same_node_as")?);
    if same_node.len() > 1 {
        return Err(SpecError::Invalid("same_node_as takes one step".to_owned()));
    }
    let conditions = match fields.take("if") {
        None => Vec::new(),
        Some(Value::Array(all)) => all,
        Some(one) => vec![one],
    };
    let conditions: Result<_, _> = conditions.into_iter().map(Condition::read).collect();
    let executor = fields.text("executor")?.trim().to_owned();
    if executor == JOB {
        let configs = fields.0.iter_mut().filter(|(key, _)| key == "executor_config");
        for params in configs.filter_map(|(_, it)| it.get_mut("params")).filter(|it| it.is_object())
        {
            *params = Value::String(params.to_string());
        }
    }
    let step = Step {
        name: name.to_owned(),
        parents,
        run_on: StepRunOn::parse(&fields.text("run_on")?, "run_on")?,
        conditions: conditions.map_err(|error| error.of("if"))?,
        may_fail: fields.flag("may_fail")?,
        for_each: fields.take("for_each").map(items).transpose().map_err(|it| it.of("for_each"))?,
        at_once: Some(fields.count("at_once")?).filter(|count| *count > 0),
        same_node_as: same_node.first().copied(),
        undoes,
        trusted_results: take_trusted(&mut fields).map_err(|error| error.of("results"))?,
        results: results(&mut fields).map_err(|error| error.of("results"))?,
        written: defaults.written(&executor),
        executor: if executor.is_empty() { defaults.executor().to_owned() } else { executor },
        executor_config: fields.settings("executor_config")?,
        metadata: fields.texts("metadata")?,
        max_runtime: duration(&mut fields, "max_runtime")?,
        own: own(&mut fields)?,
    };
    fields.check_foreign()?;
    fields.check_rest(FIELDS).map(|()| step)
}

fn own(fields: &mut Fields) -> Result<Own, SpecError> {
    Ok(Own {
        tags: fields.if_given("tags", Fields::texts)?,
        retries: fields.if_given("retries", Fields::count)?,
        retry_backoff: pause_of(fields, "retry_backoff")?,
        retry_max_interval: pause_of(fields, "retry_max_interval")?,
        retry_jitter: fields.if_given("retry_jitter", Fields::flag)?,
        retry_on: fields.if_given("retry_on", |it, name| RetryOn::parse(&it.text(name)?, name))?,
        retry_lost: fields.if_given("retry_lost", Fields::flag)?,
        node_wait: duration(fields, "node_wait")?,
        output: fields.if_given("output", |it, name| Keeps::parse(&it.text(name)?, name))?,
        processors: fields.if_given("processors", Fields::processors)?,
    })
}

fn items(value: Value) -> Result<Elements, SpecError> {
    let Value::Array(all) = value else {
        if !value.is_object() {
            return Err(expected("it", "a list, or an object with param or result", &value));
        }
        let mut fields = Fields::of("it", value)?;
        let source = Source::read(&mut fields)?;
        return fields.check_rest("param, result").map(|()| Elements::Of(source));
    };
    if all.len() > ELEMENTS_MAX {
        let text = format!("it has {} items: at most {ELEMENTS_MAX} are allowed", all.len());
        return Err(SpecError::Invalid(text));
    }
    Ok(Elements::Written(all.iter().filter(|it| !it.is_null()).map(Datum::from).collect()))
}

/// Replaces each result of the form `{ pointer, trusted }` by its pointer. Returns the names of the
/// trusted ones.
fn take_trusted(fields: &mut Fields) -> Result<BTreeSet<String>, SpecError> {
    let results = fields.0.iter_mut().rfind(|(key, _)| key == "results");
    let results = results.and_then(|(_, all)| all.as_object_mut()).into_iter().flatten();
    let mut trusted = BTreeSet::new();
    for (name, value) in results.filter(|(_, value)| value.is_object()) {
        let mut result = Fields::of(name, value.take())?;
        *value = result.text("pointer")?.into();
        if result.written_flag("trusted")? {
            trusted.insert(run_values::name(name).map_err(SpecError::Invalid)?);
        }
        result.check_rest("pointer, trusted")?;
    }
    Ok(trusted)
}

fn shown_results(step: &Step) -> Value {
    if step.trusted_results.is_empty() && step.results.values().all(String::is_empty) {
        return step.results.keys().cloned().collect();
    }
    let mut all = json!(step.results);
    for name in &step.trusted_results {
        let pointer = Some(all[name].take()).filter(|it| it != "");
        all[name] = value::object([("pointer", pointer), ("trusted", Some(json!(true)))]);
    }
    all
}

/// Reads a list of names, or an object with a JSON pointer for each name.
fn results(fields: &mut Fields) -> Result<BTreeMap<String, String>, SpecError> {
    let is_object = fields.0.iter().any(|(key, value)| key == "results" && value.is_object());
    let all: Vec<(String, String)> = match is_object {
        true => BTreeMap::from(&fields.texts("results")?).into_iter().collect(),
        false => list(fields, "results")?.into_iter().map(|name| (name, String::new())).collect(),
    };
    if all.len() > RESULTS_MAX {
        let text = format!("there are {}: at most {RESULTS_MAX} are allowed", all.len());
        return Err(SpecError::Invalid(text));
    }
    let read = |(name, pointer): (String, String)| match pointer.trim() {
        it if it.is_empty() || it.starts_with('/') => Ok((run_values::name(&name)?, it.to_owned())),
        it => Err(format!("{} is not a JSON pointer such as /order/id", Quoted::new(it))),
    };
    all.into_iter().map(read).try_insert_all().map_err(SpecError::Invalid)
}

impl Steps {
    fn shown(&self, step: &Step) -> Value {
        let name = |at: &usize| self.0.get(*at).map(|step| json!(step.name));
        let names =
            |all: &[usize]| (!all.is_empty()).then(|| all.iter().filter_map(name).collect());
        let time = |time: Option<Duration>| time.map(|time| json!(format_go_duration(time)));
        let texts = |texts: &StringMap| json!(texts);
        let processors = |all: &Vec<Named>| {
            Value::Object(all.iter().map(|it| (it.name.clone(), texts(&it.config))).insert_all())
        };
        let conditions = match &step.conditions[..] {
            [] => None,
            [one] => Some(one.shown()),
            all => Some(all.iter().map(Condition::shown).collect()),
        };
        let for_each = step.for_each.as_ref().map(|items| match items {
            Elements::Written(all) => all.iter().map(Datum::value).collect(),
            Elements::Of(source) => value::object([source.shown()]),
        });
        let mut config = step.written_settings();
        if let Some(params) = step.link().and_then(|it| it.params()).map(Value::Object)
            && config["params"].as_str() == Some(&params.to_string())
        {
            config["params"] = params;
        }
        let own = &step.own;
        value::object([
            ("name", Some(json!(step.name))),
            ("parents", names(&step.parents)),
            ("run_on", (step.run_on != StepRunOn::Success).then(|| json!(step.run_on.as_str()))),
            ("if", conditions),
            ("may_fail", step.may_fail.then_some(json!(true))),
            ("for_each", for_each),
            ("at_once", step.at_once.map(Value::from)),
            ("same_node_as", step.same_node_as.as_ref().and_then(name)),
            ("undoes", names(&step.undoes)),
            ("results", (!step.results.is_empty()).then(|| shown_results(step))),
            ("executor", step.written_executor()),
            ("executor_config", (config != json!({})).then_some(config)),
            ("metadata", (!step.metadata.is_empty()).then(|| texts(&step.metadata))),
            ("max_runtime", time(step.max_runtime)),
            ("tags", own.tags.as_ref().map(texts)),
            ("retries", own.retries.map(Value::from)),
            ("retry_backoff", time(own.retry_backoff)),
            ("retry_max_interval", time(own.retry_max_interval)),
            ("retry_jitter", own.retry_jitter.map(Value::from)),
            ("retry_on", own.retry_on.map(|on| json!(on.as_str()))),
            ("retry_lost", own.retry_lost.map(Value::from)),
            ("node_wait", time(own.node_wait)),
            ("output", own.output.map(|keeps| json!(keeps.as_str()))),
            ("processors", own.processors.as_ref().map(processors)),
        ])
    }
}
