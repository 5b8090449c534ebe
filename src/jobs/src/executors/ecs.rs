//! The executor `ecs`, which runs an Amazon ECS task: [`TaskSettings`].
//!
//! The keys are those of Dkron Pro, and `timeout`.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::Value;

use super::command_words::{self, Words};
use super::info::{ENVIRONMENT, ExecutorInfo, Field, Starts, TIMEOUT};
use super::values::{Quoted, SettingsError, setting, timeout, wrong};
use super::variables::environment;
use crate::schedule::format_go_duration;

pub(super) static INFO: ExecutorInfo = ExecutorInfo {
    name: "ecs",
    title: "Run an AWS ECS task",
    starts: Starts::Container,
    main_setting: "taskdefName",
    fields: &[
        Field::line("taskdefName", "Task definition").example("report"),
        Field::line("cluster", "ECS cluster").example("default"),
        Field::text("overrides", "Command in the container", 3),
        TIMEOUT,
        Field::object("taskdefBody", "Task definition as JSON, instead of its name").rare(),
        Field::line("region", "AWS region").example("eu-west-1").rare(),
        Field::line("service", "Container that runs the command").rare(),
        ENVIRONMENT,
        Field::flag("fargate", "Run on Fargate").rare(),
        Field::line("subnet", "Subnets").example("subnet-1,subnet-2").rare(),
        Field::line("securityGroup", "Security groups").rare(),
        Field::line("logGroup", "CloudWatch log group").rare(),
        Field::line("propagateTags", "Source of the tags").example("TASK_DEFINITION").rare(),
        Field::flag("enableExecuteCommand", "Enable ECS Exec").rare(),
        Field::line("maxAttempts", "Timeout in steps of six seconds, as in Dkron").rare(),
    ],
    has_own_settings: false,
    added_to_dkron: Some(&[]),
    check: TaskSettings::check,
};

/// The time between two status checks in Dkron, which `maxAttempts` counts.
const ATTEMPT: Duration = Duration::from_secs(6);

/// The settings of the `ecs` executor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskSettings {
    /// The task definition.
    pub definition: Definition,
    /// The AWS region; `None` for that of the agent.
    pub region: Option<String>,
    /// The ECS cluster that runs the task.
    pub cluster: String,
    /// The log group of the containers, if the task definition does not set one.
    pub log_group: Option<String>,
    /// Whether the task runs on Fargate.
    pub is_fargate: bool,
    /// The subnets that the task can use.
    pub subnets: Vec<String>,
    /// Security groups of the task.
    pub security_groups: Vec<String>,
    /// The container that runs the command, and whose end is the end of the run. `None` for the
    /// first one.
    pub container: Option<String>,
    /// The command of that container; empty for the one in the task definition.
    pub command: Vec<String>,
    /// Environment variables of that container.
    pub environment: Vec<(String, String)>,
    /// Whether ECS Exec is enabled, so that users can open a shell in the container.
    pub allows_shell: bool,
    /// The source from which the task gets its tags, such as `TASK_DEFINITION`.
    pub tags_of: Option<String>,
    /// The time after which the task is stopped, and a text for it.
    pub timeout: Option<(Duration, String)>,
}

/// A task definition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Definition {
    /// One that is registered in AWS with this name.
    Known(String),
    /// One that the job contains, in the JSON format of the AWS tools.
    Told(Value),
}

impl TaskSettings {
    /// Reads `executor_config` for a run. Unknown keys are ignored.
    ///
    /// # Errors
    /// If there is no task definition, or a value is not valid.
    pub fn parse(config: &BTreeMap<String, String>) -> Result<Self, SettingsError> {
        let text = |key| setting(config, key).map(str::to_owned);
        let switch = |key| setting(config, key).map_or(Ok(false), |text| switch(key, text));
        let attempts = |text: &str| match text.parse::<u32>() {
            Ok(0) => Ok(None),
            Ok(count) => Ok(Some((ATTEMPT * count, format_go_duration(ATTEMPT * count)))),
            Err(_) => Err(wrong("maxAttempts", text, "expected a whole number")),
        };
        let definition = match (setting(config, "taskdefBody"), text("taskdefName")) {
            (Some(body), _) => Definition::Told(parsed(body)?),
            (None, Some(name)) => Definition::Known(name),
            (None, None) => return Err(SettingsError::Missing("taskdefName")),
        };
        let limit = match setting(config, "timeout") {
            Some(text) => timeout(text)?,
            None => setting(config, "maxAttempts").map(attempts).transpose()?.flatten(),
        };
        Ok(Self {
            definition,
            region: text("region"),
            cluster: text("cluster").unwrap_or_else(|| "default".to_owned()),
            log_group: text("logGroup"),
            is_fargate: switch("fargate")?,
            subnets: names(setting(config, "subnet").unwrap_or_default()),
            security_groups: names(setting(config, "securityGroup").unwrap_or_default()),
            container: text("service"),
            command: command(setting(config, "overrides").unwrap_or_default())?,
            environment: environment(setting(config, "env").unwrap_or_default()),
            allows_shell: switch("enableExecuteCommand")?,
            tags_of: text("propagateTags"),
            timeout: limit,
        })
    }

    /// Checks the `executor_config` of a job that is to be saved.
    ///
    /// # Errors
    /// If the job cannot run.
    pub fn check(config: &BTreeMap<String, String>) -> Result<(), SettingsError> {
        INFO.check_keys(config)?;
        Self::parse(config).map(drop)
    }
}

/// Reads a task definition, which must have a container.
fn parsed(text: &str) -> Result<Value, SettingsError> {
    let refuse = |cause: String| wrong("taskdefBody", text, cause);
    let body: Value = serde_json::from_str(text)
        .map_err(|error| refuse(format!("expected a task definition as JSON: {error}")))?;
    let containers = body["containerDefinitions"].as_array();
    match containers.is_some_and(|all| all.iter().any(|it| it["name"].is_string())) {
        true => Ok(body),
        false => Err(refuse("expected containerDefinitions with a name".to_owned())),
    }
}

/// Reads a flag: `yes` as in Dkron, or one of the other usual words.
fn switch(key: &'static str, text: &str) -> Result<bool, SettingsError> {
    match text.to_lowercase().as_str() {
        "yes" | "true" | "t" | "on" | "1" => Ok(true),
        "no" | "false" | "f" | "off" | "0" => Ok(false),
        _ => Err(wrong(key, text, "expected yes or no")),
    }
}

/// Reads names that are separated by commas or spaces.
fn names(text: &str) -> Vec<String> {
    let names = text.split([',', ' ']).map(str::trim).filter(|name| !name.is_empty());
    names.map(str::to_owned).collect()
}

/// Reads a command: words with quotes as in a shell, or Dkron's list with commas, in which each
/// word may have quotes, as in `echo,"Hello, Dkron"`. It is a list if there is a comma in or
/// directly after the program's name.
fn command(text: &str) -> Result<Vec<String>, SettingsError> {
    let program = text.split_whitespace().next().unwrap_or_default();
    if !program.contains(',') {
        let Words { words, .. } = command_words::split(text)
            .map_err(|error| SettingsError::Words(error, Quoted::new(text)))?;
        return Ok(words);
    }
    let mut is_quoted = false;
    let parts = text.split(|c| {
        is_quoted ^= c == '"';
        c == ',' && !is_quoted
    });
    let plain = |part: &str| {
        let part = part.trim();
        let inner = part.strip_prefix('"').and_then(|part| part.strip_suffix('"'));
        inner.unwrap_or(part).to_owned()
    };
    Ok(parts.map(plain).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(config: &[(&str, &str)]) -> Result<TaskSettings, String> {
        let config =
            config.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect();
        TaskSettings::check(&config)
            .and_then(|()| TaskSettings::parse(&config))
            .map_err(|error| error.to_string())
    }

    #[test]
    fn tasks_of_dkron_are_read_as_they_are() {
        let known = read(&[
            ("taskdefName", "mytaskdef-family"),
            ("region", "eu-west-1"),
            ("cluster", "default"),
            ("env", "ENVIRONMENT=variable"),
            ("service", "mycontainer"),
            ("overrides", "echo,\"Hello, from dkron\""),
            ("propagateTags", "TASK_DEFINITION"),
        ])
        .unwrap();
        assert_eq!(known.definition, Definition::Known("mytaskdef-family".to_owned()));
        assert_eq!(known.command, ["echo", "Hello, from dkron"]);
        assert_eq!(known.environment, [("ENVIRONMENT".to_owned(), "variable".to_owned())]);
        assert!(!known.is_fargate && known.timeout.is_none());
        let parsed = read(&[
            ("taskdefBody", r#"{"containerDefinitions": [{"name": "hello-world"}]}"#),
            ("fargate", "yes"),
            ("subnet", "subnet-1, subnet-2"),
            ("maxAttempts", "5000"),
        ])
        .unwrap();
        assert!(parsed.is_fargate);
        assert_eq!(parsed.subnets, ["subnet-1", "subnet-2"]);
        assert_eq!(parsed.timeout, Some((Duration::from_secs(30_000), "8h20m0s".to_owned())));
    }

    #[test]
    fn what_cannot_be_run_is_refused_with_the_reason() {
        for (key, value, error) in [
            ("taskdefName", " ", "executor_config has no \"taskdefName\""),
            ("taskdefBody", "{", "taskdefBody \"{\" is not valid: expected a task definition"),
            ("taskdefBody", "{}", "taskdefBody \"{}\" is not valid: expected containerDefinitions"),
            ("fargate", "perhaps", "fargate \"perhaps\" is not valid"),
            ("maxAttempts", "-1", "maxAttempts \"-1\" is not valid"),
            ("image", "a", "executor_config has the unknown key \"image\": the ecs executor"),
        ] {
            let name = ("taskdefName", "a");
            let config = if key == name.0 { vec![(key, value)] } else { vec![name, (key, value)] };
            let found = read(&config).unwrap_err();
            assert!(found.starts_with(error), "{found}");
        }
    }
}
