//! A job as its author wrote it, with its short forms as typed values: [`WrittenJob`].
//!
//! | module | contents |
//! |---|---|
//! | `keys` | the table of short forms and aliases |
//! | `part` | reads the keys of that table in a job, a step or the defaults of steps |
//! | `nodes` | the number of nodes, which is stored in a tag |
//! | `dkron` | lets steps inherit, and converts the job to Dkron's format |

use serde_json::{Map, Value};

use crate::collections::insertion::InsertAll as _;
use crate::model::json_fields::{Fields, SpecError, expected};

mod dkron;
mod keys;
mod nodes;
mod part;

pub use self::keys::ShortKey;
use self::part::{Given, Part, Scope};

type Object = Map<String, Value>;

const DEFAULTS: &str = "step_defaults";

/// A field by which a copy of an answer of the API is recognized.
pub(super) const OF_ANSWERS: &str = "success_count";

/// A job as it is written. One in Dkron's format without short forms is the default value.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct WrittenJob {
    form: Form,
    job: Part,
    defaults: Part,
    /// The steps that are objects, in their order.
    steps: Vec<Part>,
    /// Whether it has `paused: true` beside an `id`, and is no whole answer of the API.
    ignores_pause: bool,
    /// The names of the fields that mean nothing.
    pub(super) unknown: Vec<String>,
}

/// The properties of a whole job that decide how its keys are read.
#[derive(Clone, Copy, Debug, Default)]
struct Form {
    /// Whether it has `command`, `image` or `steps`, and is no copy of an answer.
    is_short: bool,
    has_steps: bool,
    /// Whether it has the counters of an answer of the API, as the jobs in a backup have.
    is_answer: bool,
    has_id: bool,
}

/// Returns whether a job with this field can have a short form.
pub(super) fn concerns(field: &str, value: &Value) -> bool {
    match ShortKey::of(field) {
        // Each answer of the API has this field.
        Some(ShortKey::Switch(_)) => field != "paused" || *value != false,
        Some(ShortKey::Alias(_) | ShortKey::Setting | ShortKey::Nodes) => true,
        Some(ShortKey::Account | ShortKey::Extension) => false,
        None => field.eq_ignore_ascii_case("steps"),
    }
}

impl WrittenJob {
    /// Reads a job. Returns it with its fields in Dkron's format, whose names are in lower case. A
    /// field of that format keeps a value of the wrong type, so that the parser can name it.
    ///
    /// # Errors
    /// If a short form is not valid, contradicts another field, or does not fit its executor.
    pub(super) fn convert(fields: Vec<(String, Value)>) -> Result<(Self, Object), SpecError> {
        let mut job = Self::read(Fields::in_lower_case(fields).0.into_iter().insert_all())?;
        let fields = job.take_in_dkron_format()?;
        Ok((job, fields))
    }

    fn read(mut fields: Object) -> Result<Self, SpecError> {
        let is_answer = fields.contains_key(OF_ANSWERS);
        let has = |name: &str| given(&fields, name).is_some();
        let (has_steps, has_id) = (has("steps"), fields.contains_key("id"));
        let is_short = (has_steps || has("command") || has("image")) && !is_answer;
        if has_steps && has("command") {
            let text = "a job with steps has no command: make it a step";
            return Err(SpecError::Invalid(text.to_owned()));
        }
        if is_short && has("args") {
            let text = "the command would run without its args: write them in command";
            return Err(SpecError::Invalid(text.to_owned()));
        }
        let defaults = match has_steps.then(|| fields.remove(DEFAULTS)).flatten() {
            None | Some(Value::Null) => Object::new(),
            Some(Value::Object(defaults)) => defaults,
            Some(other) => return Err(expected(DEFAULTS, "an object", &other)),
        };
        let form = Form { is_short, has_steps, is_answer, has_id };
        let mut job = Part::read(fields, Scope::Job(form))?;
        let defaults = Part::read(defaults, Scope::Defaults)?;
        let mut steps = Vec::new();
        for (at, step) in step_objects(&mut job.fields) {
            steps.push(Part::read(std::mem::take(step), Scope::Step(at))?);
        }
        let ignores_pause =
            has_id && !is_answer && job.fields.get("paused") == Some(&Value::Bool(true));
        Ok(Self { form, job, defaults, steps, ignores_pause, unknown: Vec::new() })
    }

    /// Returns the names of the unknown fields, which may be misspelt.
    pub fn unknown_fields(&self) -> &[String] {
        &self.unknown
    }

    /// Returns whether the job has `command`, `image` or `steps`, and is no copy of an answer.
    pub fn is_short(&self) -> bool {
        self.form.is_short
    }

    /// Returns whether the job itself has a field under this alias.
    pub fn has_alias(&self, alias: &str) -> bool {
        self.job.aliases.contains(&alias)
    }

    /// Returns whether `nodes` is written for the job, or for its step at this position.
    pub fn sets_nodes(&self, step: Option<usize>) -> bool {
        let step = step.and_then(|at| self.steps.get(at));
        [&self.job, &self.defaults].into_iter().chain(step).any(|part| part.nodes.is_some())
    }

    /// Returns warnings about the values that have no effect: the first one of each kind.
    pub fn ignored_values(&self) -> Vec<String> {
        let named = |part: &Part, key: &str| {
            part.place.as_ref().map_or_else(|| key.to_owned(), |it| format!("{it}: {key}"))
        };
        let has_tags = [&self.job, &self.defaults].iter().any(|it| it.tags.value().is_some());
        let steps = self.steps.iter().filter(|_| has_tags && !self.form.is_answer);
        let tags = steps.filter(|it| it.tags == Given::Empty).map(|it| named(it, "tags is empty"));
        let parts = || [&self.job, &self.defaults].into_iter().chain(&self.steps);
        let accounts = parts().filter(|it| it.account == Given::Empty);
        let empty = tags.chain(accounts.map(|it| named(it, "user is empty"))).next();
        let zero = parts().find(|it| it.is_zero_at_once).map(|it| named(it, "at_once is 0"));
        let advice = "which counts as not set: give it a value, or remove it";
        let mut all =
            Vec::from_iter(empty.into_iter().chain(zero).map(|it| format!("{it}, {advice}")));
        if self.ignores_pause {
            all.push(
                "paused is ignored beside id, as in an answer: write enabled: false".to_owned(),
            );
        }
        all
    }
}

/// Returns the steps of a job that are objects, each with its position in the list.
fn step_objects(job: &mut Object) -> impl Iterator<Item = (usize, &mut Object)> {
    let steps = job.get_mut("steps").and_then(Value::as_array_mut).into_iter().flatten();
    steps.enumerate().filter_map(|(at, step)| Some((at, step.as_object_mut()?)))
}

/// Sets the field `name`, which can also be written as `other`.
fn put(fields: &mut Object, name: &str, value: Value, other: &str) -> Result<(), SpecError> {
    if value.is_null() {
        return Ok(());
    }
    if given(fields, name).is_some() {
        return Err(written_twice(other, name));
    }
    fields.insert(name.to_owned(), value);
    Ok(())
}

fn written_twice(one: &str, other: &str) -> SpecError {
    SpecError::Invalid(format!("{one} and {other} mean the same: remove one"))
}

/// Returns a field unless it is empty, as answers of the API have those that are not set.
fn given<'a>(fields: &'a Object, name: &str) -> Option<&'a Value> {
    fields.get(name).filter(|value| match value {
        Value::Null => false,
        Value::String(text) => !text.is_empty(),
        Value::Array(items) => !items.is_empty(),
        Value::Object(fields) => !fields.is_empty(),
        Value::Bool(_) | Value::Number(_) => true,
    })
}

#[cfg(test)]
mod tests;
