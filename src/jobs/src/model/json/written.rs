//! Rewrites the short forms and synonyms in a job into the fields that the API shows: [`expand`].
//!
//! A value of the wrong type stays as it is, so that the parser of jobs can name it.

use serde_json::{Map, Value, json};

use crate::collections::insertion::InsertAll as _;
use crate::executors::Executor;
use crate::model::json_fields::{Fields, SpecError, expected};
use crate::model::options::JobOption;
use crate::values::text_of;

mod keys;
mod nodes;
mod other_names;

pub use self::keys::ShortKey;
use self::nodes::Nodes;

type Object = Map<String, Value>;

const CONFIG: &str = "executor_config";
const DEFAULTS: &str = "step_defaults";

/// A field by which a copy of an answer of the API is recognized.
pub(super) const OF_ANSWERS: &str = "success_count";

/// Returns whether a job with this field can have something to expand.
pub(super) fn concerns(field: &str, value: &Value) -> bool {
    match ShortKey::of(field) {
        // Each answer of the API has `paused`.
        Some(ShortKey::Switch(disables)) => value.as_bool() != Some(!disables),
        Some(ShortKey::Alias(_) | ShortKey::Setting | ShortKey::Nodes) => true,
        Some(ShortKey::Account | ShortKey::Extension) => false,
        None => field.eq_ignore_ascii_case("steps"),
    }
}

/// Expands a job and its steps, and puts the names of their fields in lower case.
///
/// # Errors
/// If a field is there under two names, or a setting does not fit its executor.
pub(super) fn expand(job: &mut Object) -> Result<(), SpecError> {
    *job =
        Fields::in_lower_case(std::mem::take(job).into_iter().collect()).0.into_iter().insert_all();
    let of_jobs = JobOption::SYNONYMS.iter().filter(|(_, own)| *own != "may_fail");
    rename(job, of_jobs)?;
    let is_short = ["command", "image", "steps"].iter().any(|name| given(job, name).is_some())
        && !job.contains_key(OF_ANSWERS);
    if is_short {
        other_names::of_job(job)?;
    } else if takes_short_forms(job) {
        other_names::of_long_job(job);
    }
    if given(job, "steps").is_none() {
        // In Dkron's format, clients may keep their own data under this name.
        if is_short || job.get("nodes").is_some_and(Nodes::is_meant) {
            Nodes::take_of_job(job)?;
        }
        if is_short {
            other_names::user(job, &Object::new(), None)?;
        }
        if given(job, "executor").is_none() && given(job, "command").is_some() {
            job.insert("executor".to_owned(), json!("shell"));
        }
        return move_settings(job, &Object::new());
    }
    if given(job, "command").is_some() {
        return Err(SpecError::Invalid("a job with steps has no command: make it a step".into()));
    }
    expand_workflow(job)
}

/// Returns whether a job without a short `command`, `image` or `steps` can have other short forms:
/// it has `nodes`, or its executor has none of these settings. No answer of the API has them.
fn takes_short_forms(job: &Object) -> bool {
    let executor = Executor::of(executor_of(job, &Object::new()));
    let has_short_form = executor != Executor::Plugin
        && ["command", "image"].iter().any(|key| executor.has_field(key));
    let is_answer = job.contains_key(OF_ANSWERS) || job.contains_key("id");
    !is_answer && (!has_short_form || job.get("nodes").is_some_and(Nodes::is_meant))
}

/// Expands a job with steps, which inherit its defaults, its account and its number of nodes.
fn expand_workflow(job: &mut Object) -> Result<(), SpecError> {
    let defaults = take_defaults(job)?;
    let nodes = Nodes::take_of_job(job)?;
    let (user, tags) = (other_names::take_user(job)?, job.get("tags").cloned().unwrap_or_default());
    let steps = job.get_mut("steps").and_then(Value::as_array_mut).into_iter().flatten();
    for (at, step) in steps.enumerate().filter_map(|(at, it)| Some((at, it.as_object_mut()?))) {
        lower_case(step);
        let name = given(step, "name").and_then(text_of).map(|it| it.trim().to_ascii_lowercase());
        let place = format!("step {}", name.unwrap_or_else(|| format!("number {}", at + 1)));
        let expanded = rename(step, JobOption::SYNONYMS.iter())
            .and_then(|()| other_names::retry(step))
            .and_then(|()| Nodes::take_of_step(step, nodes, &tags))
            .and_then(|()| other_names::user(step, &defaults, user.as_ref()));
        expanded.and_then(|()| move_settings(step, &defaults)).map_err(|it| it.of(&place))?;
    }
    job.extend((!defaults.is_empty()).then(|| (DEFAULTS.to_owned(), defaults.into())));
    Ok(())
}

/// Takes the defaults of the steps. Settings of the job move there, and options the other way.
fn take_defaults(job: &mut Object) -> Result<Object, SpecError> {
    let mut defaults = match job.remove(DEFAULTS) {
        None | Some(Value::Null) => Object::new(),
        Some(Value::Object(fields)) => fields,
        Some(other) => return Err(expected(DEFAULTS, "an object", &other)),
    };
    lower_case(&mut defaults);
    if let Some(nodes) = defaults.get("nodes") {
        Nodes::read(nodes).map_err(|error| error.of(DEFAULTS))?;
    }
    for name in JobOption::INHERITED.into_iter().chain(["nodes", "user"]) {
        put(job, name, defaults.remove(name), &format!("{DEFAULTS}.{name}"))?;
    }
    for name in JobOption::SHORT_SETTINGS.into_iter().filter(|name| *name != "timeout") {
        put(&mut defaults, name, job.remove(name), &format!("{DEFAULTS}.{name}"))?;
    }
    move_settings(&mut defaults, &Object::new()).map_err(|error| error.of(DEFAULTS))?;
    Ok(defaults)
}

/// Moves settings into `executor_config`. Such a command runs in a shell, as in a crontab.
fn move_settings(fields: &mut Object, defaults: &Object) -> Result<(), SpecError> {
    let executor = Executor::of(executor_of(fields, defaults));
    let has_default_shell = defaults.get(CONFIG).is_some_and(|it| !it["shell"].is_null());
    for key in JobOption::SHORT_SETTINGS {
        let Some(value) = fields.remove(key).filter(|it| !it.is_null() && *it != json!({})) else {
            continue;
        };
        if executor != Executor::Plugin && !executor.has_field(key) {
            let able = Executor::ALL.iter().filter(|it| it.has_field(key)).map(|it| it.name());
            let (name, able) = (executor.name(), Vec::from_iter(able).join(", "));
            let text = format!("{key} is no setting of {name}: use the executor {able}");
            return Err(SpecError::Invalid(text));
        }
        let config = put_setting(fields, key, value)?;
        if key == "command" && executor == Executor::Shell && !has_default_shell {
            config.entry("shell").or_insert(json!("true"));
        }
    }
    Ok(())
}

/// Returns the name of the executor of a job or a step.
fn executor_of<'a>(fields: &'a Object, defaults: &'a Object) -> &'a str {
    let name = given(fields, "executor").or_else(|| given(defaults, "executor"));
    name.and_then(Value::as_str).unwrap_or("shell").trim()
}

/// Sets a key of `executor_config`, and returns all settings.
fn put_setting<'a>(
    fields: &'a mut Object,
    key: &str,
    value: Value,
) -> Result<&'a mut Object, SpecError> {
    let config = fields.entry(CONFIG).or_insert(Value::Null);
    if config.is_null() {
        *config = json!({});
    }
    let Value::Object(config) = config else {
        return Err(expected(CONFIG, "an object of strings", config));
    };
    put(config, key, Some(value), &format!("{CONFIG}.{key}"))?;
    Ok(config)
}

fn rename<'a>(
    fields: &mut Object,
    mut synonyms: impl Iterator<Item = &'a (&'a str, &'a str)>,
) -> Result<(), SpecError> {
    synonyms.try_for_each(|(other, own)| {
        let value = fields.remove(*other);
        put(fields, own, value, other)
    })
}

/// Sets the field `name`, which can also be written as `other`.
fn put(
    fields: &mut Object,
    name: &str,
    value: Option<Value>,
    other: &str,
) -> Result<(), SpecError> {
    let Some(value) = value.filter(|value| !value.is_null()) else { return Ok(()) };
    if given(fields, name).is_some() {
        return Err(SpecError::Invalid(format!("{other} and {name} mean the same: remove one")));
    }
    fields.insert(name.to_owned(), value);
    Ok(())
}

/// Returns a field unless it is empty, as answers of the API have those that are not set.
fn given<'a>(fields: &'a Object, name: &str) -> Option<&'a Value> {
    fields.get(name).filter(|it| ![Value::Null, json!(""), json!([]), json!({})].contains(it))
}

/// A name that is there twice keeps its case, so that the parser rejects it.
fn lower_case(fields: &mut Object) {
    for key in Vec::from_iter(fields.keys().cloned()) {
        let lower = key.to_lowercase();
        if !fields.contains_key(&lower)
            && let Some(value) = fields.remove(&key)
        {
            fields.insert(lower, value);
        }
    }
}

#[cfg(test)]
mod tests;
