//! The line `exit status 3`, with which the stored output of a failed command begins.
//!
//! Dkron has no field for the exit code, so its clients read this line. The command has not written
//! it, so positions in the output do not count it.

use crate::model::execution::{OUTPUT_LEN_MAX, Outcome, RunResult};

fn line(code: i32) -> String {
    format!("exit status {code}\n")
}

/// Puts the line before the output of a command that failed with an exit code. As in Dkron, an
/// output that fills the history's limit has no such line.
pub fn add(result: &mut RunResult) {
    let Some(line) = result.exit_code.filter(|code| *code != 0).map(line) else { return };
    let has_room = !result.output_truncated && line.len() + result.output.len() <= OUTPUT_LEN_MAX;
    if result.outcome == Outcome::Failed && has_room {
        result.output.insert_str(0, &line);
    }
}

/// Returns a stored output without the line.
pub fn strip(output: &str, exit_code: Option<i32>) -> &str {
    let line = exit_code.filter(|code| *code != 0).map(line);
    line.and_then(|line| output.strip_prefix(&line)).unwrap_or(output)
}
