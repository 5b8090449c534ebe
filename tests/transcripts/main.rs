//! Scripts that show what jobs do, with the output that is expected: the Markdown files here.
//!
//! README.md explains the commands. `make transcripts` writes the output anew.

#![expect(clippy::unwrap_used, reason = "a test fails by unwinding")]

mod cluster;
mod commands;
mod expected;
mod plans;
mod report;

use std::fs;
use std::path::{Path, PathBuf};

use self::cluster::Cluster;

/// The fence around commands and their output.
const FENCE: &str = "```";

/// What a command begins with.
const PROMPT: &str = "> ";

/// Returns the scripts, in the order of their names.
fn scripts() -> Vec<PathBuf> {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/transcripts");
    let files = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let is_script = |path: &PathBuf| {
        path.extension().is_some_and(|extension| extension == "md") && !path.ends_with("README.md")
    };
    let mut scripts: Vec<PathBuf> = files.filter(is_script).collect();
    scripts.sort();
    scripts
}

/// Carries out the commands of a script, and returns the script with their output. All blocks of a
/// script share one cluster.
fn replay(script: &str) -> String {
    let mut cluster = Cluster::new();
    let (mut text, mut block) = (Vec::new(), None::<Vec<String>>);
    for line in script.lines() {
        match (&mut block, line.starts_with(FENCE)) {
            (None, false) => text.push(line.to_owned()),
            (None, true) => {
                text.push(line.to_owned());
                block = Some(Vec::new());
            }
            (Some(lines), false) => lines.push(line.to_owned()),
            (Some(lines), true) => {
                text.extend(replay_block(&mut cluster, lines));
                text.push(line.to_owned());
                block = None;
            }
        }
    }
    text.join("\n") + "\n"
}

/// Replaces the output in a block. A command may go on in the next lines until its braces are
/// closed.
fn replay_block(cluster: &mut Cluster, lines: &[String]) -> Vec<String> {
    let mut text: Vec<String> = Vec::new();
    let mut lines = lines.iter();
    while let Some(line) = lines.next() {
        let Some(first) = line.strip_prefix(PROMPT) else { continue };
        if text.last().is_some_and(|line| !line.is_empty() && !line.starts_with(PROMPT)) {
            text.push(String::new());
        }
        let mut command = first.to_owned();
        text.push(line.clone());
        while command.matches('{').count() > command.matches('}').count() {
            let Some(more) = lines.next() else { break };
            command.push_str(more);
            text.push(more.clone());
        }
        let result = commands::run(cluster, &command);
        text.extend(cluster.lines.take());
        text.extend(result.err().map(|error| format!("rejected: {error}")));
    }
    text
}

#[test]
fn scripts_give_the_output_that_they_show() {
    let scripts = scripts();
    assert!(scripts.len() > 5, "the scripts were not found");
    let compare =
        |path: &PathBuf| expected::check(path, &replay(&fs::read_to_string(path).unwrap())).err();
    let differences: Vec<String> = scripts.iter().filter_map(compare).collect();
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}
