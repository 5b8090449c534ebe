//! The executor `docker`, which runs a container: [`ContainerSettings`].
//!
//! `image`, `command`, `env` and `volumes` are Dkron's. Lists that are separated by commas in Dkron
//! are separated by commas here too.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use super::command_words::{self, Words};
use super::info::{ENVIRONMENT, ExecutorInfo, Field, MEMORY, PROCESSORS, Starts, TIMEOUT};
use super::kill_grace;
use super::values::{Quoted, SettingsError, memory, processors, setting, timeout, wrong};
use super::variables::environment;

pub(super) static INFO: ExecutorInfo = ExecutorInfo {
    name: "docker",
    title: "Run a Docker container",
    starts: Starts::Container,
    main_setting: "image",
    fields: &[
        Field::line("image", "Image").required().example("registry.example.com/report:7"),
        Field::text("command", "Command in the container", 3),
        Field::line("volumes", "Volumes").example("reports:/out"),
        TIMEOUT,
        kill_grace::FIELD,
        ENVIRONMENT,
        Field::choice("pull", "Pull the image", &["missing", "always", "never"]).rare(),
        Field::line("username", "User name for the registry").rare(),
        Field::line("password", "Password for the registry").example("${secret:registry}").rare(),
        Field::line("network", "Network").example("host").rare(),
        Field::line("user", "User in the container").rare(),
        MEMORY,
        PROCESSORS,
    ],
    has_own_settings: false,
    added_to_dkron: Some(&[]),
    check: ContainerSettings::check,
};

/// The settings of the `docker` executor.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct ContainerSettings {
    /// The image, with its tag.
    pub image: String,
    /// When the image is pulled from its registry.
    pub pull: Pull,
    /// User name and password for the registry.
    pub login: Option<(String, String)>,
    /// The command that runs in the container; empty for the default of the image.
    pub command: Vec<String>,
    /// Environment variables of the container.
    pub environment: Vec<(String, String)>,
    /// Directories and volumes to mount, as `FROM:TO` or `FROM:TO:ro`.
    pub volumes: Vec<String>,
    /// The network of the container; `None` for Docker's default.
    pub network: Option<String>,
    /// The user that runs the command; `None` for the default of the image.
    pub user: Option<String>,
    /// The most memory of the container, in bytes.
    pub memory_max: Option<u64>,
    /// The most CPU time of the container, in thousandths of one CPU.
    pub processors_max: Option<u32>,
    /// The time after which the container is stopped, and the job's own text for it.
    pub timeout: Option<(Duration, String)>,
}

impl fmt::Debug for ContainerSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ContainerSettings").field("image", &self.image).finish_non_exhaustive()
    }
}

/// When the image is pulled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Pull {
    /// If the node does not have the image.
    #[default]
    Missing,
    /// Before each run.
    Always,
    /// Never.
    Never,
}

impl ContainerSettings {
    /// Reads `executor_config` for a run. Unknown keys are ignored.
    ///
    /// # Errors
    /// If there is no `image`, or a value is not valid.
    pub fn parse(config: &BTreeMap<String, String>) -> Result<Self, SettingsError> {
        let text = |key| setting(config, key).map(str::to_owned);
        let password = config.get("password").cloned().unwrap_or_default();
        let volumes = setting(config, "volumes").unwrap_or_default().split(',').map(str::trim);
        let volumes: Vec<_> = volumes.filter(|it| !it.is_empty()).map(str::to_owned).collect();
        if let Some(volume) = volumes.iter().find(|it| !it.contains(':')) {
            return Err(wrong("volumes", volume, "expected FROM:TO, separated by commas"));
        }
        Ok(Self {
            image: text("image").ok_or(SettingsError::Missing("image"))?,
            pull: match setting(config, "pull").unwrap_or("missing") {
                "missing" => Pull::Missing,
                "always" => Pull::Always,
                "never" => Pull::Never,
                other => return Err(wrong("pull", other, "expected missing, always or never")),
            },
            login: text("username").map(|name| (name, password)),
            command: command(setting(config, "command").unwrap_or_default())?,
            environment: environment(setting(config, "env").unwrap_or_default()),
            volumes,
            network: text("network"),
            user: text("user"),
            memory_max: setting(config, "mem_limit").map(memory).transpose()?.flatten(),
            processors_max: setting(config, "cpu_limit").map(processors).transpose()?.flatten(),
            timeout: setting(config, "timeout").map(timeout).transpose()?.flatten(),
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

/// Reads a command: words with quotes as in a shell, or Dkron's list with commas, as in
/// `echo, Hello from dkron`. It is a list if there is a comma in or directly after the program's
/// name.
fn command(text: &str) -> Result<Vec<String>, SettingsError> {
    let program = text.split_whitespace().next().unwrap_or_default();
    if program.contains(',') && !program.starts_with(['"', '\'']) {
        return Ok(text.split(',').map(|word| word.trim().to_owned()).collect());
    }
    // The command runs without a shell, so shell operators are ordinary characters.
    let Words { words, .. } = command_words::split(text)
        .map_err(|error| SettingsError::Words(error, Quoted::new(text)))?;
    Ok(words)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(more: &[(&str, &str)]) -> Result<ContainerSettings, String> {
        let all = [("image", "alpine")].iter().chain(more);
        let config = all.map(|&(key, value)| (key.to_owned(), value.to_owned())).collect();
        ContainerSettings::check(&config)
            .and_then(|()| ContainerSettings::parse(&config))
            .map_err(|error| error.to_string())
    }

    #[test]
    fn a_container_of_dkron_is_read_as_it_is() {
        let dkron = [
            ("volumes", "/logs:/var/log/, /a:/b:ro"),
            ("command", "echo, Hello from dkron"),
            ("env", "ENVIRONMENT=variable"),
        ];
        let read = with(&dkron).unwrap();
        assert_eq!(read.command, ["echo", "Hello from dkron"]);
        assert_eq!(read.volumes, ["/logs:/var/log/", "/a:/b:ro"]);
        assert_eq!(read.environment, [("ENVIRONMENT".to_owned(), "variable".to_owned())]);
        let usual = with(&[("command", "sh -c 'echo a, b'")]).unwrap();
        assert_eq!(usual.command, ["sh", "-c", "echo a, b"]);
        assert_eq!((usual.pull, usual.network), (Pull::Missing, None));
    }

    #[test]
    fn what_cannot_be_run_is_refused_with_the_reason() {
        for (key, value, error) in [
            ("image", " ", "executor_config has no \"image\""),
            ("volumes", "/logs", "volumes \"/logs\" is not valid: expected FROM:TO"),
            ("pull", "yes", "pull \"yes\" is not valid: expected missing"),
            ("command", "echo 'a", "cannot split the command"),
            ("mem_limit", "lots", "mem_limit \"lots\" is not valid"),
            ("cpu", "1", "executor_config has the unknown key \"cpu\": the docker executor"),
        ] {
            let found = with(&[(key, value)]).unwrap_err();
            assert!(found.starts_with(error), "{found}");
        }
    }
}
