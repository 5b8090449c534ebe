//! Runs cargo on an edited copy of the sources, and reads its messages: [`Build`].

use std::path::PathBuf;
use std::process::Command;

use serde_json::Value;

/// Returns a command for the cargo that has started this program, or else for the one in the path.
pub(crate) fn cargo() -> Command {
    Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()))
}

/// The result of a cargo command that compiles.
pub(crate) struct Build {
    succeeded: bool,
    messages: Vec<Value>,
    stderr: String,
}

impl Build {
    /// Runs a cargo command offline. Fails only if cargo cannot be started.
    pub(crate) fn run(command: &mut Command) -> Result<Self, String> {
        let output = command.args(["--offline", "--quiet", "--message-format=json"]).output();
        let output = output.map_err(|error| format!("cargo cannot be started: {error}"))?;
        let stdout = String::from_utf8_lossy(&output.stdout);
        Ok(Self {
            succeeded: output.status.success(),
            messages: stdout.lines().filter_map(|line| serde_json::from_str(line).ok()).collect(),
            stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
        })
    }

    /// Returns the errors of the compiler, as rustc describes them in JSON.
    pub(crate) fn errors(&self) -> impl Iterator<Item = &Value> {
        self.messages.iter().map(|it| &it["message"]).filter(|it| it["level"] == "error")
    }

    /// Fails with the errors of the compiler and of cargo, unless the command has succeeded.
    pub(crate) fn check(&self) -> Result<(), String> {
        if self.succeeded {
            return Ok(());
        }
        let errors: String = self.errors().filter_map(|it| it["rendered"].as_str()).collect();
        Err(format!("the edited copy does not compile:\n{errors}{}", self.stderr))
    }

    /// Returns the path of the program that was built for the cargo target with this name.
    pub(crate) fn program(&self, name: &str) -> Result<PathBuf, String> {
        self.check()?;
        let mut messages = self.messages.iter().filter(|it| it["target"]["name"] == name);
        let path = messages.find_map(|it| it["executable"].as_str());
        path.map(PathBuf::from).ok_or_else(|| format!("cargo has built no program {name}"))
    }
}
