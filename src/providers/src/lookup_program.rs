//! Runs a program that a setting names, and returns what it prints: [`LookupProgram`].

use std::process::Stdio;

use cronclave_jobs::executors::command_words;
use cronclave_jobs::executors::command_words::Words;
use cronclave_process::child_environment::hide_settings;
use cronclave_process::inherited_state::leave_terminal;
use cronclave_process::orphans;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::process::Command;

/// Number of bytes of the program's output that are read.
const OUTPUT_LEN_MAX: usize = 64 * 1024;

/// The program and its arguments.
#[derive(Clone, Debug)]
pub struct LookupProgram(Vec<String>);

impl LookupProgram {
    /// Splits a command into words. An error says what was expected.
    pub fn new(command: &str) -> Result<Self, String> {
        let Words { words, operator } = command_words::split(command)
            .map_err(|error| format!("a command that can be split into words: {error}"))?;
        if let Some(operator) = operator {
            let text = "a program and its arguments, or sh -c '...'";
            return Err(format!(
                "{text}: the command runs without a shell, which {operator:?} would need"
            ));
        }
        match words.first().is_none_or(String::is_empty) {
            true => Err("a program with its arguments".to_owned()),
            false => Ok(Self(words)),
        }
    }

    /// Runs the program with `more` arguments, and returns its standard output. Dropping the future
    /// kills the program.
    pub(crate) async fn output(&self, more: &[&str]) -> Result<Vec<u8>, String> {
        let Self(words) = self;
        let mut command = Command::new(&words[0]);
        hide_settings(&mut command);
        command.args(&words[1..]).args(more).kill_on_drop(true);
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let started = leave_terminal(&mut command).and_then(|_| orphans::start(&mut command));
        let (mut child, _awaited) =
            started.map_err(|error| format!("cannot run the program: {error}"))?;
        let (found, complaint) = (read(child.stdout.take()), read(child.stderr.take()));
        let (found, complaint, status) = tokio::join!(found, complaint, child.wait());
        if found.len() >= OUTPUT_LEN_MAX {
            return Err(format!("the program printed more than {} KiB", OUTPUT_LEN_MAX / 1024));
        }
        let status = status.map_err(|error| error.to_string())?;
        if !status.success() {
            let complaint = String::from_utf8_lossy(&complaint);
            let reason = complaint.lines().rfind(|line| !line.trim().is_empty());
            return Err(format!("{status}: {}", reason.unwrap_or("no reason given")));
        }
        Ok(found)
    }
}

/// Reads the output up to [`OUTPUT_LEN_MAX`] bytes. After that, the program gets an error when it
/// writes.
async fn read(from: Option<impl AsyncRead + Unpin>) -> Vec<u8> {
    let mut bytes = Vec::new();
    if let Some(from) = from {
        // Output before a read error still counts.
        let _ = from.take(OUTPUT_LEN_MAX as u64).read_to_end(&mut bytes).await;
    }
    bytes
}
