//! Lets the steps of a [`WrittenJob`] inherit, and converts the job to Dkron's format.
//!
//! An empty value counts as not set, so it never lifts a restriction that a step would inherit.

use serde_json::{Value, json};

use super::nodes::{Nodes, Tags};
use super::part::{Given, Part, Switch};
use super::{DEFAULTS, Object, WrittenJob, given, put, step_objects, written_twice};
use crate::executors::Executor;
use crate::model::json_fields::{SpecError, expected, written_flag};
use crate::model::options::JobOption;
use crate::model::options::steps::{APPROVAL, JOB, WAIT};

const CONFIG: &str = "executor_config";

/// The values that a step gets from its job and the defaults. A job itself inherits nothing.
#[derive(Default)]
struct Inherited {
    nodes: Option<Nodes>,
    tags: Option<Tags>,
    account: Option<String>,
    executor: Option<String>,
    /// Whether the defaults have the setting `shell`.
    sets_shell: bool,
}

impl WrittenJob {
    /// Moves the fields out of the job, with the short forms converted. The typed values stay.
    pub(super) fn take_in_dkron_format(&mut self) -> Result<Object, SpecError> {
        self.job.write_switches()?;
        if self.form.has_steps {
            self.write_workflow()?;
        } else {
            let job = &mut self.job;
            let has_command = given(&job.settings, "command").is_some();
            if has_command && given(&job.fields, "executor").is_none() {
                job.fields.insert("executor".to_owned(), json!("shell"));
            }
            job.write(&Inherited::default())?;
        }
        Ok(std::mem::take(&mut self.job.fields))
    }

    /// Converts a job with steps. Its settings become defaults, and default options become its own.
    fn write_workflow(&mut self) -> Result<(), SpecError> {
        let Self { job, defaults, steps, form, .. } = self;
        let in_defaults = |key: &str| format!("{DEFAULTS}.{key}");
        for key in JobOption::INHERITED {
            let value = defaults.fields.remove(key).unwrap_or_default();
            put(&mut job.fields, key, value, &in_defaults(key))?;
        }
        for (key, value) in std::mem::take(&mut job.settings) {
            put(&mut defaults.settings, &key, value, &in_defaults(&key))?;
        }
        let accounts = [job.account.value(), defaults.account.value()];
        for (key, is_twice) in [
            ("nodes", job.nodes.and(defaults.nodes).is_some()),
            ("user", accounts.iter().all(Option::is_some)),
        ] {
            if is_twice {
                return Err(written_twice(&in_defaults(key), key));
            }
        }
        let account = accounts[0].or(accounts[1]).cloned();
        defaults.write_settings(&Inherited::default()).map_err(|error| defaults.placed(error))?;
        let inherited = Inherited {
            nodes: job.nodes.or(defaults.nodes),
            tags: job.tags.value().or(defaults.tags.value()).cloned(),
            account,
            executor: defaults.named_executor().map(str::to_owned),
            sets_shell: defaults.fields.get(CONFIG).is_some_and(|it| !it["shell"].is_null()),
        };
        if let Some(nodes) = inherited.nodes {
            write_nodes(&mut job.fields, nodes, inherited.tags.as_ref(), None)?;
        }
        let has_tags = given(&job.fields, "tags").is_some();
        for (step, (_, fields)) in steps.iter_mut().zip(step_objects(&mut job.fields)) {
            match (step.tags == Given::Empty && has_tags, form.is_answer) {
                (false, _) => None,
                (true, false) => step.fields.remove("tags"),
                // Versions up to 0.7.0 have stored empty tags, which stand for any one node.
                (true, true) => {
                    let any = Tags::of_all_nodes().with_count(Nodes::Count(1));
                    step.fields.insert("tags".to_owned(), any)
                }
            };
            step.write(&inherited).map_err(|error| step.placed(error))?;
            *fields = std::mem::take(&mut step.fields);
        }
        if !defaults.fields.is_empty() {
            job.fields.insert(DEFAULTS.to_owned(), std::mem::take(&mut defaults.fields).into());
        }
        Ok(())
    }
}

impl Part {
    /// Writes the short forms of a step, or of a job without steps, into its fields.
    fn write(&mut self, inherited: &Inherited) -> Result<(), SpecError> {
        let tags = self.tags.value();
        // A step without tags gets the number with the tags of its job.
        let needs_count =
            tags.is_some_and(|it| !it.has_count()) && given(&self.fields, "for_each").is_none();
        let of_job = inherited.nodes.filter(|nodes| needs_count && *nodes != Nodes::All);
        if let Some(nodes) = self.nodes.or(of_job) {
            write_nodes(&mut self.fields, nodes, tags, inherited.tags.as_ref())?;
        }
        self.write_account(inherited)?;
        self.write_settings(inherited)
    }

    /// Sets `disabled` if a switch stops the job.
    fn write_switches(&mut self) -> Result<(), SpecError> {
        let own = self.fields.get("disabled").and_then(|it| written_flag("disabled", it).ok());
        let own = own.map(|value| Switch { key: "disabled", value, disables: value });
        let Some(stop) = self.switches.iter().chain(&own).find(|it| it.disables) else {
            return Ok(());
        };
        // Answers and the clients of Dkron have `paused: false` and `disabled: false` in every job,
        // so these contradict nothing.
        if let Some(start) = self.switches.iter().find(|it| !it.disables && it.key != "paused") {
            return Err(SpecError::Invalid(format!(
                "{}: {} contradicts {}: {}, so remove one of them",
                start.key, start.value, stop.key, stop.value
            )));
        }
        self.fields.insert("disabled".to_owned(), true.into());
        Ok(())
    }

    /// Writes the account into the setting that the executor has for it.
    fn write_account(&mut self, inherited: &Inherited) -> Result<(), SpecError> {
        let name = self.executor(inherited).to_owned();
        let executor = Executor::of(&name);
        let key = ["su", "user"].into_iter().find(|key| executor.has_field(key));
        let starts_nothing = matches!(executor, Executor::Http | Executor::Message(_))
            || [APPROVAL, JOB, WAIT].contains(&name.as_str());
        let is_blank = |it: &Value| it.is_null() || it.as_str().map(str::trim) == Some("");
        let setting = key.and_then(|key| self.fields.get(CONFIG)?.get(key));
        let has_setting = setting.is_some_and(|it| !is_blank(it));
        let usual = if starts_nothing || has_setting { None } else { inherited.account.as_ref() };
        let Some(account) = self.account.value().or(usual) else { return Ok(()) };
        let Some(key) = key else {
            return Err(SpecError::Invalid(format!(
                "user is no setting of {name}: only shell, exec and docker can change the account"
            )));
        };
        if has_setting {
            return Err(written_twice(&format!("{CONFIG}.{key}"), key));
        }
        config_of(&mut self.fields)?.insert(key.to_owned(), json!(account));
        Ok(())
    }

    /// Moves the settings into `executor_config`. Such a command runs in a shell, as in a crontab.
    fn write_settings(&mut self, inherited: &Inherited) -> Result<(), SpecError> {
        let executor = Executor::of(self.executor(inherited));
        for key in JobOption::SHORT_SETTINGS {
            let Some(value) = self.settings.remove(key) else { continue };
            if executor != Executor::Plugin && !executor.has_field(key) {
                let able = Executor::ALL.iter().filter(|it| it.has_field(key)).map(|it| it.name());
                let (name, able) = (executor.name(), Vec::from_iter(able).join(", "));
                let text = format!("{key} is no setting of {name}: use the executor {able}");
                return Err(SpecError::Invalid(text));
            }
            let config = config_of(&mut self.fields)?;
            put(config, key, value, &format!("{CONFIG}.{key}"))?;
            if key == "command" && executor == Executor::Shell && !inherited.sets_shell {
                config.entry("shell").or_insert(json!("true"));
            }
        }
        Ok(())
    }

    fn named_executor(&self) -> Option<&str> {
        given(&self.fields, "executor")?.as_str().map(str::trim)
    }

    fn executor<'a>(&'a self, inherited: &'a Inherited) -> &'a str {
        self.named_executor().or(inherited.executor.as_deref()).unwrap_or("shell")
    }
}

/// Sets the tags of a job or a step: its `own` or else the `inherited` ones, with this number.
fn write_nodes(
    fields: &mut Object,
    nodes: Nodes,
    own: Option<&Tags>,
    inherited: Option<&Tags>,
) -> Result<(), SpecError> {
    if nodes != Nodes::Count(1) && given(fields, "for_each").is_some() {
        let text = "each item of for_each runs on one node: remove nodes, or write at_once";
        return Err(SpecError::Invalid(text.to_owned()));
    }
    own.map_or(Ok(()), |tags| tags.check_count(nodes))?;
    let tags = own.or(inherited).unwrap_or(&Tags::of_all_nodes()).with_count(nodes);
    fields.insert("tags".to_owned(), tags);
    Ok(())
}

/// Returns the field `executor_config`, and adds it if it is missing.
fn config_of(fields: &mut Object) -> Result<&mut Object, SpecError> {
    let config = fields.entry(CONFIG).or_insert(Value::Null);
    if config.is_null() {
        *config = json!({});
    }
    let Value::Object(config) = config else {
        return Err(expected(CONFIG, "an object of strings", config));
    };
    Ok(config)
}
