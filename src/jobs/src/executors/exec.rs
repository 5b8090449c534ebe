//! The executor `exec`, which starts a program of the operator: [`ProgramSettings`].
//!
//! The program is started as by the executor `shell`, and with the same settings. All other keys
//! are for the program itself.

use std::collections::BTreeMap;

use super::info::{ENVIRONMENT, ExecutorInfo, Field, MEMORY, PROCESSORS, Starts, TIMEOUT};
use super::kill_grace;
use super::shell::ShellSettings;
use super::values::{SettingsError, processors, wrong};
use crate::collections::insertion::InsertAll as _;

pub(super) static INFO: ExecutorInfo = ExecutorInfo {
    name: "exec",
    title: "Run your own executor program",
    starts: Starts::Process,
    main_setting: "command",
    fields: &[
        Field::text("command", "Command", 3).required().example("python3 /opt/executors/ticket.py"),
        TIMEOUT,
        kill_grace::FIELD,
        ENVIRONMENT,
        Field::line("cwd", "Working directory").rare(),
        Field::line("su", "Run as user").example("backup:staff").rare(),
        MEMORY,
        PROCESSORS,
        Field::choice("wait_for", "Wait for the end of", &["process", "output"])
            .help("The output ends when background processes of the program have closed it too.")
            .rare(),
    ],
    has_own_settings: true,
    added_to_dkron: None,
    check: ProgramSettings::check,
};

/// Settings of the `shell` executor that have no meaning here, because the program gets the job on
/// its standard input.
const NOT_OURS: [&str; 2] = ["payload", "shell"];

/// Reads and checks the settings of the `exec` executor. The result is [`ShellSettings`].
#[derive(Clone, Copy, Debug)]
pub struct ProgramSettings;

impl ProgramSettings {
    /// Reads `executor_config` for a run.
    ///
    /// # Errors
    /// If there is no command, or a value is not valid.
    pub fn parse(config: &BTreeMap<String, String>) -> Result<ShellSettings, SettingsError> {
        let ours = config.iter().filter(|(key, _)| !NOT_OURS.contains(&key.as_str()));
        // Programs may have a key `cpu_limit` of their own, from before this setting existed.
        let ours = ours.filter(|(key, value)| *key != "cpu_limit" || processors(value).is_ok());
        // A program reports its result itself, so this key is its own too.
        let ours = ours.filter(|(key, _)| *key != "allowed_exitcodes");
        let ours = ours.map(|(key, value)| (key.clone(), value.clone()));
        ShellSettings::parse(&ours.insert_all())
    }

    /// Checks the `executor_config` of a job that is to be saved.
    ///
    /// # Errors
    /// If the job cannot run.
    pub fn check(config: &BTreeMap<String, String>) -> Result<(), SettingsError> {
        if let Some(key) = NOT_OURS.into_iter().find(|key| config.contains_key(*key)) {
            return Err(wrong(
                key,
                &config[key],
                "not supported, because the program reads its standard input as JSON",
            ));
        }
        match Self::parse(config)?.operator {
            Some(operator) => {
                let cause = format!(
                    "{operator:?} has to be in quotes, because the command runs without a shell"
                );
                Err(wrong("command", &config["command"], cause))
            }
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_that_are_not_known_are_those_of_the_program() {
        let check = |config: &[(&str, &str)]| {
            let own = config.iter().map(|&(key, value)| (key.to_owned(), value.to_owned()));
            ProgramSettings::check(&own.collect()).map_err(|error| error.to_string())
        };
        assert_eq!(check(&[("command", "/opt/report --fast"), ("to", "ops"), ("su", "a")]), Ok(()));
        assert_eq!(check(&[("command", "a"), ("cpu_limit", "high")]), Ok(()));
        assert!(check(&[("to", "ops")]).unwrap_err().contains("command"));
        assert!(check(&[("command", "a"), ("timeout", "x")]).unwrap_err().contains("timeout"));
        assert!(check(&[("command", "a"), ("shell", "true")]).unwrap_err().contains("as JSON"));
        assert!(check(&[("command", "a | b")]).is_err());
    }
}
