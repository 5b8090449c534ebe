//! [`Environment`]: the variables of a service.

use std::collections::BTreeMap;

use super::unit::Unit;
use super::words::{self, Dollar};
use crate::import::differences::Differences;
use crate::import::shell_text::{is_among, is_variable, quoted, variables_in};

/// The shell function `env_file`. The node reads such files at each run, so that their passwords
/// are not saved with the job.
const ENV_FILE: &str = include_str!("env_file.sh");

/// The first line of each script. An agent that is a service has directories of its own, which a
/// command must not take for those of its unit.
pub(super) const RESET: &str = "unset CACHE_DIRECTORY CONFIGURATION_DIRECTORY \
    CREDENTIALS_DIRECTORY JOURNAL_STREAM LOGS_DIRECTORY RUNTIME_DIRECTORY STATE_DIRECTORY\n";

/// Variables that each command has here too.
const ALWAYS: &str = "HOME LANG LOGNAME PATH SHELL USER";

/// Variables that the commands of `ExecStop` and `ExecStopPost` have here too.
const AT_STOP: &str = "EXIT_CODE EXIT_STATUS SERVICE_RESULT";

/// Variables that systemd may set, and that a job has only if its script sets them.
const OF_SYSTEMD: &str = "CACHE_DIRECTORY CONFIGURATION_DIRECTORY CREDENTIALS_DIRECTORY \
    DBUS_SESSION_BUS_ADDRESS INVOCATION_ID JOURNAL_STREAM LISTEN_FDNAMES LISTEN_FDS LISTEN_PID \
    LOGS_DIRECTORY LOG_NAMESPACE MAINPID MANAGERPID MEMORY_PRESSURE_WATCH NOTIFY_SOCKET PIDFILE \
    RUNTIME_DIRECTORY STATE_DIRECTORY SYSTEMD_EXEC_PID TRIGGER_TIMER_MONOTONIC_USEC \
    TRIGGER_TIMER_REALTIME_USEC TRIGGER_UNIT WATCHDOG_PID WATCHDOG_USEC XDG_RUNTIME_DIR";

/// The variables of a service.
#[derive(Debug, Default)]
pub(super) struct Environment {
    /// The variables whose values are known at the import, with their specifiers.
    values: BTreeMap<String, String>,
    /// The values of `EnvironmentFile`.
    files: Vec<String>,
    /// Whether each command gets the variables just before it starts, from the shell function
    /// `variables`. Then they cannot affect the programs that the script itself uses.
    pub(super) is_late: bool,
}

impl Environment {
    /// Takes the settings of a service. `given` are the variables that systemd adds to them.
    pub(super) fn take(service: &mut Unit, given: Vec<(String, String)>) -> Result<Self, String> {
        let mut values = BTreeMap::from_iter(given);
        if service.user.is_some() {
            values.insert("XDG_RUNTIME_DIR".to_owned(), "%t".to_owned());
        }
        for line in service.take_all("Environment") {
            for word in words::split(&line)?.concat() {
                // systemd ignores other words too.
                let pair = word.split_once('=').filter(|(name, _)| is_variable(name));
                values.extend(pair.map(|(name, value)| (name.to_owned(), value.to_owned())));
            }
        }
        let files = service.take_all("EnvironmentFile");
        let is_late = !files.is_empty() || values.contains_key("PATH");
        Ok(Self { values, files, is_late })
    }

    /// Whether variables are read from files at each run.
    pub(super) fn has_files(&self) -> bool {
        !self.files.is_empty()
    }

    /// Whether a file may be missing.
    pub(super) fn has_optional_files(&self) -> bool {
        self.files.iter().any(|file| file.starts_with('-'))
    }

    /// Whether the service has no variables of its own.
    pub(super) fn is_empty(&self) -> bool {
        self.values.is_empty() && self.files.is_empty()
    }

    /// Returns the lines that export the variables, or that define the function `variables`. With
    /// `checks_access` they use the function `visible`.
    pub(super) fn lines(&self, service: &Unit, checks_access: bool) -> Result<String, String> {
        let mut exports = String::new();
        for (name, value) in &self.values {
            let value = words::shell(value, service, Dollar::Plain)?;
            exports.push_str(&format!("export {name}={value}\n"));
        }
        if !self.is_late {
            return Ok(exports);
        }
        let mut lines = if self.has_files() { ENV_FILE.to_owned() } else { String::new() };
        lines.push_str(&format!("variables() {{\n  printf %s {}\n", quoted(&exports)));
        for file in &self.files {
            let guard = match (file.starts_with('-'), checks_access) {
                (true, true) => "visible \"$_file\"; [ ! -e \"$_file\" ] || ",
                (true, false) => "[ ! -e \"$_file\" ] || ",
                (false, _) => "",
            };
            let path = file.trim_start_matches('-');
            words::check_absolute(path, &format!("EnvironmentFile={file}"))?;
            let pattern = words::pattern(path, service)?;
            lines.push_str(&format!(
                "  for _file in {pattern}; do {guard}env_file \"$_file\"; done\n"
            ));
        }
        Ok(lines + "}\n")
    }

    /// Returns the shell words for the argument `$name`, if the unit itself sets the variable.
    pub(super) fn split(&self, name: &str, service: &Unit) -> Result<Option<String>, String> {
        let Some(value) = self.values.get(name) else { return Ok(None) };
        let words = words::split_value(value);
        let words = words.iter().map(|word| words::shell(word, service, Dollar::Plain));
        Ok(Some(words.collect::<Result<Vec<_>, _>>()?.join(" ")))
    }

    /// Adds the variables in an argument that may have had another value under systemd.
    pub(super) fn check(&self, word: &str, step: &str, dollar: Dollar, all: &mut Differences) {
        let is_set = |name: &str| {
            self.values.contains_key(name)
                || is_among(name, ALWAYS)
                || (step.starts_with("ExecStop") && is_among(name, AT_STOP))
        };
        // These may also be meant for a shell that the command starts.
        for name in variables_in(word).filter(|it| is_among(it, OF_SYSTEMD) && !is_set(it)) {
            all.add(name, "set by systemd, but not here");
        }
        for name in words::references(word).into_iter().filter(|_| dollar == Dollar::Variable) {
            if !is_variable(name) {
                all.add("dollar", format!("{word} stays as it is; systemd removes its variable"));
            } else if !is_set(name) && !is_among(name, OF_SYSTEMD) && !self.has_files() {
                all.add(name, "the unit does not set it, so it has the agent's value or none");
            }
        }
    }
}
