//! The option `step_defaults`: [`StepDefaults`].
//!
//! Steps get the defaults when their job is read, so every check and every run sees their real
//! settings. They are shown as they were written, so a later change of the defaults reaches them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{APPROVAL, JOB, Step, WAIT};
use crate::collections::insertion::InsertAll as _;
use crate::collections::string_map::StringMap;
use crate::executors::{Executor, Quoted};
use crate::model::json_fields::{Fields, SpecError};
use crate::model::options::value::{self, OptionValue};
use crate::model::options::{JobOption, OptionKind};

const NAME: &str = "step_defaults";

/// The most bytes of the default settings times the number of steps, each of which stores them.
const DEFAULTS_LEN_MAX: usize = 512 << 10;

/// The settings that mean the same for all executors that have them.
const SHARED: [&str; 4] = ["env", "cwd", "timeout", "kill_grace"];

/// The executor and the settings of steps that have none of their own.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StepDefaults {
    /// Empty for `shell`.
    executor: String,
    settings: StringMap,
}

/// How a step differed from its real settings before it got the defaults.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Written {
    /// Whether it names its executor, if the defaults name one.
    names_executor: Option<bool>,
    /// The settings that the defaults have changed, each with its own value.
    settings: BTreeMap<String, Option<String>>,
}

impl OptionValue for StepDefaults {
    type Shown<'a> = Option<Value>;
    const KIND: OptionKind = OptionKind::Object;

    fn read(fields: &mut Fields, _: &JobOption) -> Result<Self, SpecError> {
        Self::of_job(fields)
    }

    fn show(&self, _: &JobOption) -> Option<Value> {
        (*self != Self::default()).then(|| {
            value::object([
                ("executor", (!self.executor.is_empty()).then(|| json!(self.executor))),
                ("executor_config", (!self.settings.is_empty()).then(|| json!(self.settings))),
            ])
        })
    }
}

impl StepDefaults {
    /// Returns the option in the fields of a job, without taking it.
    fn value_in(job: &Fields) -> Option<&Value> {
        job.0.iter().rfind(|(key, _)| key == NAME).map(|(_, it)| it).filter(|it| !it.is_null())
    }

    /// Checks that a job without steps has no defaults for them.
    pub(super) fn check_unset(job: &Fields) -> Result<(), SpecError> {
        match Self::value_in(job).and_then(Value::as_object).is_none_or(|it| it.is_empty()) {
            true => Ok(()),
            false => Err(SpecError::Invalid(format!("{NAME} needs steps"))),
        }
    }

    pub(super) fn of_job(job: &Fields) -> Result<Self, SpecError> {
        let Some(value) = Self::value_in(job) else { return Ok(Self::default()) };
        let mut fields = Fields::of(NAME, value.clone())?;
        let mut read = || {
            let executor = fields.text("executor")?.trim().to_owned();
            if [APPROVAL, JOB, WAIT].contains(&executor.as_str()) {
                let text =
                    format!("{executor} cannot be the default executor: name it in each step");
                return Err(SpecError::Invalid(text));
            }
            let settings = fields.settings("executor_config")?;
            let known = [
                &["executor", "executor_config"][..],
                &JobOption::SHORT_SETTINGS,
                &JobOption::INHERITED,
            ];
            fields.check_rest(&known.concat().join(", ")).map(|()| Self { executor, settings })
        };
        read().map_err(|error| error.of(NAME))
    }

    /// Returns the executor of steps that name none.
    pub(super) fn executor(&self) -> &str {
        if self.executor.is_empty() { "shell" } else { &self.executor }
    }

    /// Returns the start of what a step with this field `executor` remembers.
    pub(super) fn written(&self, executor: &str) -> Written {
        let names_executor = (!self.executor.is_empty()).then_some(!executor.is_empty());
        Written { names_executor, ..Written::default() }
    }

    /// Gives the steps their settings. Those with another executor get only the [`SHARED`] ones.
    pub(super) fn apply(&self, steps: &mut [Step]) -> Result<(), SpecError> {
        let invalid = |why: String| Err(SpecError::Invalid(why).of(NAME));
        if self.settings.size().saturating_mul(steps.len()) > DEFAULTS_LEN_MAX {
            let most = DEFAULTS_LEN_MAX >> 10;
            return invalid(format!("its copies in all steps have more than {most} KiB"));
        }
        let mut unused = self.settings.iter().insert_all::<BTreeMap<_, _>>();
        for step in steps {
            let (executor, is_same) =
                (Executor::of(&step.executor), step.executor == self.executor());
            let fits = |key: &str| is_same || (SHARED.contains(&key) && executor.has_field(key));
            let mut config = BTreeMap::from(&step.executor_config);
            for (key, default) in self.settings.iter().filter(|(key, _)| fits(key)) {
                unused.remove(key);
                let real = match config.get(key) {
                    Some(own) => executor.merged_setting(key, default, own),
                    None => executor.stored_setting(key, default).unwrap_or_else(|| default.into()),
                };
                if config.get(key) != Some(&real) {
                    step.written.settings.insert(key.to_owned(), config.insert(key.into(), real));
                }
            }
            step.executor_config = config.into();
        }
        unused.keys().next().map_or(Ok(()), |key| {
            let key = Quoted::new(key);
            invalid(format!("no step can use {key}: add the executor of the steps, or remove it"))
        })
    }
}

impl Step {
    /// Returns the field `executor` as it was written.
    pub(super) fn written_executor(&self) -> Option<Value> {
        self.written
            .names_executor
            .unwrap_or(self.executor != "shell")
            .then(|| json!(self.executor))
    }

    /// Returns the field `executor_config` as it was written.
    pub(super) fn written_settings(&self) -> Value {
        let own = self.executor_config.iter().filter_map(|(key, real)| {
            Some((key, self.written.settings.get(key).map_or(Some(real), Option::as_deref)?))
        });
        own.collect()
    }
}
