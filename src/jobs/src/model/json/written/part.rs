//! Reads the short forms of a job, of a step, or of the defaults of steps: [`Part`].

use chrono_tz::Tz;
use serde_json::Value;

use super::keys::ShortKey;
use super::nodes::{Nodes, Tags};
use super::{DEFAULTS, Form, Object, given, put, written_twice};
use crate::model::json_fields::{SpecError, expected, written_flag};
use crate::values::text_of;

/// A value that can be left out, or be written without content.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) enum Given<T> {
    /// The key is missing or `null`.
    #[default]
    Absent,
    /// The key has a blank text or an empty map.
    Empty,
    Value(T),
}

impl<T> Given<T> {
    pub(super) fn value(&self) -> Option<&T> {
        if let Self::Value(value) = self { Some(value) } else { None }
    }
}

/// A key that says whether a job runs, such as `enabled`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Switch {
    pub(super) key: &'static str,
    pub(super) value: bool,
    pub(super) disables: bool,
}

/// The kind of a [`Part`].
#[derive(Clone, Copy, Debug)]
pub(super) enum Scope {
    Job(Form),
    Defaults,
    /// The step at this position of the list.
    Step(usize),
}

/// A job, a step, or the defaults of steps, without anything that it inherits.
#[derive(Debug, Default)]
pub(super) struct Part {
    /// Its name in errors and warnings, such as `step load`; `None` for the job.
    pub(super) place: Option<String>,
    pub(super) nodes: Option<Nodes>,
    pub(super) tags: Given<Tags>,
    pub(super) account: Given<String>,
    pub(super) switches: Vec<Switch>,
    /// Whether `at_once` is 0, which counts as not set.
    pub(super) is_zero_at_once: bool,
    /// The settings of the executor. Their types depend on it.
    pub(super) settings: Object,
    /// The aliases under which fields are written.
    pub(super) aliases: Vec<&'static str>,
    /// The fields of Dkron's format under their own names, and all unknown ones.
    pub(super) fields: Object,
}

impl Part {
    pub(super) fn read(mut fields: Object, scope: Scope) -> Result<Self, SpecError> {
        lower_case(&mut fields);
        let place = match scope {
            Scope::Job(_) => None,
            Scope::Defaults => Some(DEFAULTS.to_owned()),
            Scope::Step(at) => Some(match given(&fields, "name").and_then(text_of) {
                Some(name) => format!("step {}", name.trim().to_ascii_lowercase()),
                None => format!("step number {}", at + 1),
            }),
        };
        let mut part = Self { place, fields, ..Self::default() };
        part.read_keys(scope).map_err(|error| part.placed(error))?;
        Ok(part)
    }

    /// Returns an error with the place of this part.
    pub(super) fn placed(&self, error: SpecError) -> SpecError {
        match &self.place {
            Some(place) => error.of(place),
            None => error,
        }
    }

    fn read_keys(&mut self, scope: Scope) -> Result<(), SpecError> {
        self.tags = match self.fields.get("tags") {
            None | Some(Value::Null) => Given::Absent,
            Some(Value::Object(tags)) if tags.is_empty() => Given::Empty,
            Some(tags) => Given::Value(Tags::read(tags)?),
        };
        for (key, meaning) in ShortKey::all() {
            if !scope.has(key, meaning, &self.fields) {
                continue;
            }
            let value = self.fields.remove(key).unwrap_or_default();
            // Without `nodes` a job runs on all nodes, so there `null` is an error.
            let is_checked = meaning == ShortKey::Nodes && !matches!(scope, Scope::Step(_));
            if is_checked || !value.is_null() {
                self.read_key(key, meaning, value)?;
            }
        }
        let at_once = self.fields.get("at_once").and_then(text_of);
        self.is_zero_at_once = at_once.is_some_and(|it| it.trim() == "0");
        Ok(())
    }

    fn read_key(
        &mut self,
        key: &'static str,
        meaning: ShortKey,
        value: Value,
    ) -> Result<(), SpecError> {
        match meaning {
            ShortKey::Alias(own) => {
                self.aliases.push(key);
                put(&mut self.fields, own, value, key)?;
            }
            ShortKey::Setting if value.as_object().is_some_and(Object::is_empty) => {}
            ShortKey::Setting => drop(self.settings.insert(key.to_owned(), value)),
            ShortKey::Switch(disabling) => {
                let value = written_flag(key, &value)?;
                self.switches.push(Switch { key, value, disables: value == disabling });
            }
            ShortKey::Nodes => self.nodes = Some(Nodes::read(&value)?),
            ShortKey::Account if self.account.value().is_some() => {
                return Err(written_twice(key, "user"));
            }
            ShortKey::Account => {
                let name = text_of(&value).ok_or_else(|| expected(key, "a string", &value))?;
                self.account =
                    if name.trim().is_empty() { Given::Empty } else { Given::Value(name) };
            }
            ShortKey::Extension => {}
        }
        Ok(())
    }
}

impl Scope {
    /// Returns whether `fields` have a key of the table, and it has its meaning there. The executor
    /// plays no part in this.
    ///
    /// In Dkron's format, clients may keep their own data under unknown keys. So there a key counts
    /// only if its value fits, and `user`, which fits any name, never does.
    fn has(self, key: &str, meaning: ShortKey, fields: &Object) -> bool {
        let Some(value) = fields.get(key) else { return false };
        let form = match self {
            Self::Job(form) => form,
            Self::Defaults => {
                return matches!(meaning, ShortKey::Setting | ShortKey::Nodes | ShortKey::Account);
            }
            Self::Step(_) => {
                return match meaning {
                    ShortKey::Alias("timezone") | ShortKey::Switch(_) => false,
                    // A policy for retries has other fields in each scheduler.
                    ShortKey::Alias("retries") => text_of(value).is_some(),
                    ShortKey::Alias(_) | ShortKey::Setting | ShortKey::Nodes => true,
                    ShortKey::Account | ShortKey::Extension => true,
                };
            }
        };
        match meaning {
            ShortKey::Alias("may_fail") | ShortKey::Extension => false,
            ShortKey::Alias("retries") if form.is_short => text_of(value).is_some(),
            // The timeout of a workflow is an option, which limits the whole run.
            ShortKey::Setting => !form.has_steps || key != "timeout",
            _ if form.is_short => true,
            ShortKey::Alias(own @ "retries") => value.is_u64() && given(fields, own).is_none(),
            ShortKey::Alias(own @ "timezone") => {
                let is_zone = value.as_str().is_some_and(|it| it.trim().parse::<Tz>().is_ok());
                is_zone && given(fields, own).is_none()
            }
            ShortKey::Alias(_) => true,
            // In an answer, the cluster reports a pause under this name.
            ShortKey::Switch(_) if key == "paused" && (form.is_answer || form.has_id) => false,
            ShortKey::Switch(_) => value.is_null() || written_flag(key, value).is_ok(),
            ShortKey::Nodes => form.has_steps || Nodes::is_meant(value),
            ShortKey::Account => form.has_steps,
        }
    }
}

/// Puts the names of fields in lower case. A name that is there twice keeps its case, so that the
/// parser rejects it.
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
