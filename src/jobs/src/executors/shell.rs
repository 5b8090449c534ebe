//! The executor `shell`, which runs a command as a process of the agent: [`ShellSettings`].
//!
//! [`ShellSettings::check`] also rejects commands that could run but are surely not meant. Jobs
//! that were saved before this check existed run as before.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use base64::Engine;

use super::command_words::{self, Words};
use super::info::{ENVIRONMENT, ExecutorInfo, Field, MEMORY, PROCESSORS, Starts, TIMEOUT};
use super::kill_grace;
use super::values::{
    BASE64, Quoted, SettingsError, flag, memory, processors, setting, timeout, wrong,
};
use super::variables::environment;

pub(super) static INFO: ExecutorInfo = ExecutorInfo {
    name: "shell",
    title: "Run a command",
    starts: Starts::Process,
    main_setting: "command",
    fields: &[
        Field::text("command", "Command", 3).required().example("echo saved"),
        Field::flag("shell", "Run in a shell, with variables, pipes and redirections")
            .preset("true"),
        TIMEOUT,
        kill_grace::FIELD,
        ENVIRONMENT,
        Field::line("cwd", "Working directory").rare(),
        Field::line("su", "Run as user").example("backup:staff").rare(),
        Field::text("payload", "Standard input, as base64", 2).rare(),
        Field::line("allowed_exitcodes", "Exit codes that count as success")
            .example("0, 24")
            .rare(),
        MEMORY,
        PROCESSORS,
        Field::choice("wait_for", "Wait for the end of", &["process", "output"])
            .help("The output ends when background processes of the command have closed it too.")
            .rare(),
    ],
    has_own_settings: false,
    // Dkron waits until background processes have closed the output.
    added_to_dkron: Some(&[("wait_for", "output")]),
    check: ShellSettings::check,
};

/// The settings of the `shell` executor.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShellSettings {
    /// The setting `command` as it is in the job, for errors.
    pub command: String,
    /// The program to start.
    pub program: String,
    /// The arguments of the program.
    pub arguments: Vec<String>,
    /// Environment variables, in addition to those that the process inherits.
    pub environment: Vec<(String, String)>,
    /// The working directory; `None` means that of the agent.
    pub directory: Option<PathBuf>,
    /// The account that runs the process; `None` means that of the agent.
    pub account: Option<Account>,
    /// The standard input of the process.
    pub payload: Vec<u8>,
    /// The time after which the process is stopped, and the job's own text for it.
    pub timeout: Option<(Duration, String)>,
    /// The most resident memory of the process group, in bytes.
    pub memory_max: Option<u64>,
    /// The most CPU time that the processes get, in thousandths of one CPU.
    pub processors_max: Option<u32>,
    /// Whether the run ends only when every process has closed the output, including background
    /// processes that the command has left behind.
    pub waits_for_output: bool,
    /// Whether the last argument is a script for `/bin/sh`.
    pub is_script: bool,
    /// Exit codes that count as a success, in addition to 0.
    pub allowed_exit_codes: Vec<i32>,
    /// The first shell operator in a command that runs without a shell.
    pub(super) operator: Option<char>,
}

/// An account, by names or numbers. Only the node that runs the job can look it up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Account {
    /// The user.
    pub user: String,
    /// The group; `None` means the user's primary group.
    pub group: Option<String>,
}

impl fmt::Display for Account {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.group {
            Some(group) => write!(f, "{}:{group}", self.user),
            None => f.write_str(&self.user),
        }
    }
}

impl ShellSettings {
    /// Returns the settings that start a program without arguments and limits.
    pub fn of_program(program: String, environment: Vec<(String, String)>) -> Self {
        Self { command: program.clone(), program, environment, ..Self::default() }
    }

    /// Reads `executor_config` for a run. Unknown keys are ignored.
    ///
    /// # Errors
    /// If there is no command, or a value is not valid.
    pub fn parse(config: &BTreeMap<String, String>) -> Result<Self, SettingsError> {
        let command = config.get("command").filter(|command| !command.trim().is_empty());
        let command = command.ok_or(SettingsError::NoCommand)?;
        let is_script = setting(config, "shell").and_then(flag) == Some(true);
        let Words { mut words, operator } = match is_script {
            true => Words {
                words: vec!["/bin/sh".to_owned(), "-c".to_owned(), command.clone()],
                operator: None,
            },
            false => command_words::split(command)
                .map_err(|error| SettingsError::Words(error, Quoted::new(command)))?,
        };
        let program = words.remove(0);
        if program.is_empty() {
            return Err(SettingsError::NoCommand);
        }
        Ok(Self {
            command: command.clone(),
            program,
            arguments: words,
            environment: environment(config.get("env").map_or("", String::as_str)),
            directory: setting(config, "cwd").map(PathBuf::from),
            account: setting(config, "su").map(account).transpose()?,
            payload: payload(setting(config, "payload").unwrap_or_default())?,
            timeout: setting(config, "timeout").map(timeout).transpose()?.flatten(),
            memory_max: setting(config, "mem_limit").map(memory).transpose()?.flatten(),
            processors_max: setting(config, "cpu_limit").map(processors).transpose()?.flatten(),
            waits_for_output: match setting(config, "wait_for") {
                None | Some("process") => false,
                Some("output") => true,
                Some(text) => return Err(wrong("wait_for", text, "expected process or output")),
            },
            is_script,
            // Jobs from before this setting existed may have any text there.
            allowed_exit_codes: exit_codes(config).unwrap_or_default(),
            operator,
        })
    }

    /// Checks the `executor_config` of a job that is to be saved.
    ///
    /// # Errors
    /// If the job cannot run, or would do something else than it seems to say.
    pub fn check(config: &BTreeMap<String, String>) -> Result<(), SettingsError> {
        INFO.check_keys(config)?;
        for Field { name, .. } in INFO.fields {
            if config.get(*name).is_some_and(|value| value.contains('\0')) {
                return Err(wrong(name, &config[*name], "NUL characters are not allowed"));
            }
        }
        if let Some(text) = setting(config, "shell").filter(|text| flag(text).is_none()) {
            return Err(wrong("shell", text, "expected true or false"));
        }
        exit_codes(config)?;
        match Self::parse(config)?.operator {
            Some(operator) => Err(SettingsError::Operator(operator)),
            None => Ok(()),
        }
    }
}

/// Reads the setting `allowed_exitcodes`: numbers with commas or spaces between them.
fn exit_codes(config: &BTreeMap<String, String>) -> Result<Vec<i32>, SettingsError> {
    let text = setting(config, "allowed_exitcodes").unwrap_or_default();
    let words = text.split(',').flat_map(str::split_whitespace);
    let codes: Result<_, _> = words.map(|word| word.parse::<u8>().map(i32::from)).collect();
    codes.map_err(|_| wrong("allowed_exitcodes", text, "expected numbers from 0 to 255: 0, 24"))
}

/// Reads an account: `user` or `user:group`.
fn account(text: &str) -> Result<Account, SettingsError> {
    let (user, group) = match text.split_once(':') {
        Some((user, group)) => (user, Some(group)),
        None => (text, None),
    };
    if user.is_empty() || group.is_some_and(str::is_empty) {
        return Err(wrong("su", text, "expected a user, or user:group"));
    }
    Ok(Account { user: user.to_owned(), group: group.map(str::to_owned) })
}

/// Reads base64, in one line or in several, as the program `base64` prints it.
fn payload(text: &str) -> Result<Vec<u8>, SettingsError> {
    let decoded = match text.contains(char::is_whitespace) {
        true => BASE64.decode(text.split_whitespace().collect::<String>()),
        false => BASE64.decode(text),
    };
    decoded.map_err(|error| wrong("payload", text, format!("expected base64: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_is_split_into_words_unless_a_shell_is_asked_for() {
        let plain = parse(&[("command", "echo 'a b' #c")]).unwrap();
        assert_eq!(plain.program, "echo");
        assert_eq!(plain.arguments, ["a b", "#c"]);
        let shell = parse(&[("command", "echo a | wc"), ("shell", "true")]).unwrap();
        assert_eq!(shell.program, "/bin/sh");
        assert_eq!(shell.arguments, ["-c", "echo a | wc"]);
    }

    #[test]
    fn a_command_has_to_be_there_and_whole() {
        for config in [&[][..], &[("command", " ")], &[("command", "'' a")]] {
            assert_eq!(parse(config), Err(SettingsError::NoCommand));
            assert_eq!(check(config), Err(SettingsError::NoCommand));
        }
        assert_eq!(
            check(&[("command", "echo 'a")]).unwrap_err().to_string(),
            "cannot split the command into words: missing closing quote ', in \"echo 'a\""
        );
        assert_eq!(check(&[("command", "echo 'a"), ("shell", "1")]), Ok(()), "the shell judges");
    }

    #[test]
    fn an_operator_without_a_shell_is_not_stored_and_runs_if_it_was() {
        let config = [("command", "curl http://a/?b=1&c=2")];
        assert_eq!(check(&config), Err(SettingsError::Operator('&')));
        assert!(check(&config).unwrap_err().to_string().contains("set shell to \"true\""));
        assert_eq!(parse(&config).unwrap().arguments, ["http://a/?b=1&c=2"]);
        assert_eq!(check(&[("command", "curl 'http://a/?b=1&c=2'")]), Ok(()));
        assert_eq!(check(&[("command", "a > b"), ("shell", "true")]), Ok(()));
    }

    #[test]
    fn memory_limits_are_read_as_people_write_them() {
        for (text, bytes) in [
            ("1000", 1_000),
            ("10B", 10),
            ("2KB", 2_048),
            ("3 mb", 3 << 20),
            ("512M", 512 << 20),
            ("512 MiB", 512 << 20),
            ("1G", 1 << 30),
            ("1.5GB", 3 << 29),
            ("0.25g", 1 << 28),
            ("1TB", 1 << 40),
        ] {
            assert_eq!(memory(text), Ok(Some(bytes)), "{text}");
        }
        assert_eq!(memory("0"), Ok(None));
        for text in ["-1", "lots", "1PB", "99999999TB", "B", "1.2.3G", ".", "1G 5"] {
            assert!(memory(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_payload_may_have_the_lines_of_base64() {
        let lines = "aGVs\r\nbG8=\n";
        assert_eq!(parse(&[("command", "cat"), ("payload", lines)]).unwrap().payload, b"hello");
        assert_eq!(payload("aGVsbG8").unwrap(), b"hello");
    }

    #[test]
    fn a_timeout_of_zero_is_none() {
        let timeout = |text| parse(&[("command", "a"), ("timeout", text)]).unwrap().timeout;
        assert_eq!((timeout("0s"), timeout("0"), timeout("")), (None, None, None));
        assert_eq!(timeout("1m"), Some((Duration::from_secs(60), "1m".to_owned())));
    }

    #[test]
    fn processors_are_counted_in_whole_ones_percents_and_thousandths() {
        let limit =
            |text| parse(&[("command", "a"), ("cpu_limit", text)]).map(|it| it.processors_max);
        for text in ["1.5", "150%", "1500m", " 150 % "] {
            assert_eq!(limit(text).unwrap(), Some(1_500), "{text}");
        }
        assert_eq!((limit("0").unwrap(), limit("").unwrap()), (None, None));
        for text in ["0.01", "5m", "0.0001"] {
            assert_eq!(limit(text).unwrap(), Some(10), "{text}");
        }
        for text in ["-1", "1e3", "half", "NaN", "9999999999"] {
            limit(text).unwrap_err();
        }
    }

    #[test]
    fn the_environment_is_split_at_each_comma() {
        let config = [("command", "true"), ("env", "A=1=2,junk,B=,=y")];
        let pair = |key: &str, value: &str| (key.to_owned(), value.to_owned());
        assert_eq!(parse(&config).unwrap().environment, [pair("A", "1=2"), pair("B", "")]);
    }

    #[test]
    fn what_cannot_be_used_is_refused_with_its_value_and_the_right_one() {
        for (key, value, error) in [
            ("mem_limit", "1XB", "mem_limit \"1XB\" is not valid: expected bytes, or"),
            ("cpu_limit", "half", "cpu_limit \"half\" is not valid: expected a number of CPUs"),
            ("timeout", "5x", "timeout \"5x\" is not valid: expected a duration such as"),
            ("payload", "?", "payload \"?\" is not valid: expected base64: "),
            ("shell", "yes", "shell \"yes\" is not valid: expected true or false"),
            ("wait_for", "all", "wait_for \"all\" is not valid: expected process or output"),
            ("su", ":wheel", "su \":wheel\" is not valid: expected a user, or user:group"),
            ("cwd", "/a\0", "cwd \"/a\\0\" is not valid: NUL characters are not allowed"),
            (
                "memory_limit",
                "1",
                "executor_config has the unknown key \"memory_limit\": the shell",
            ),
        ] {
            let found = check(&[("command", "true"), (key, value)]).unwrap_err().to_string();
            assert!(found.starts_with(error), "{found}");
        }
    }

    #[test]
    fn a_long_value_is_cut_in_an_error() {
        let long = "\u{e9}".repeat(5_000);
        let error = check(&[("command", "cat"), ("payload", &long)]).unwrap_err().to_string();
        assert!(error.len() < 400, "{error}");
        assert!(error.contains("\u{e9}\"... is not valid: expected base64"), "{error}");
    }

    fn parse(config: &[(&str, &str)]) -> Result<ShellSettings, SettingsError> {
        ShellSettings::parse(&own(config))
    }

    fn check(config: &[(&str, &str)]) -> Result<(), SettingsError> {
        ShellSettings::check(&own(config))
    }

    fn own(config: &[(&str, &str)]) -> BTreeMap<String, String> {
        config.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect()
    }
}
