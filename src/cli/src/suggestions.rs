//! Suggests what was meant by an unknown command.
//!
//! clap compares only the letters of the commands on one level, so it answers `job remove` with
//! `rename`. This module also knows the words of other tools, and the commands of other levels.

use std::ffi::OsString;

use clap::Command;
use clap::error::{ContextKind, ContextValue, Error, ErrorKind};

/// Maximum number of commands in one suggestion.
const SUGGESTED_MAX: usize = 3;

/// Words that people try, and the names that such a command has here, the closest first.
const SYNONYMS: &[(&str, &str)] = &[
    ("add create new", "create set add"),
    ("ls list jobs", "list"),
    ("get describe inspect info view cat show", "show list"),
    ("rm del remove delete destroy", "delete revoke forget remove-peer"),
    ("update modify change", "edit set"),
    ("start trigger exec execute", "run"),
    ("stop kill abort terminate", "cancel"),
    ("suspend", "disable pause"),
    ("unpause unsuspend uncordon", "resume"),
    ("cordon", "drain"),
    ("mv move", "rename"),
    ("log output tail", "logs"),
    ("executions runs", "history runs"),
    ("status why", "explain show"),
    ("retry", "repeat rerun"),
    ("ps top", "running"),
    ("server serve daemon worker start", "agent"),
    ("health cluster", "status"),
    ("rollback revert", "undo"),
    ("snapshot", "backup"),
    ("plan check lint verify", "validate"),
    ("deploy", "apply"),
];

/// Commands that act on the whole cluster if they have no arguments. A tip names only their help.
const CLUSTER_WIDE: [&str; 5] = ["leave", "pause", "rerun", "resume", "undo"];

/// Replaces the suggestion in an error about an unknown word of `args`.
pub(super) fn improve(error: &mut Error, program: &Command, args: &[OsString]) {
    let is_command = error.kind() == ErrorKind::InvalidSubcommand;
    let context = match is_command {
        true => ContextKind::InvalidSubcommand,
        false if error.kind() == ErrorKind::UnknownArgument => ContextKind::InvalidArg,
        false => return,
    };
    let Some(ContextValue::String(word)) = error.get(context) else { return };
    if word.starts_with('-') {
        return;
    }
    let (mut parent, mut path) = (program, program.get_name().to_owned());
    for arg in args.iter().skip(1) {
        match parent.find_subcommand(arg) {
            Some(child) => (parent, path) = (child, format!("{path} {}", child.get_name())),
            None if arg == word.as_str() => break,
            None => {}
        }
    }
    let mut meant = Vec::new();
    if is_command {
        meant = commands(program, (parent, &path), &word.to_lowercase());
    }
    for tip in &mut meant {
        if tip.split_once(' ').is_some_and(|(_, command)| CLUSTER_WIDE.contains(&command)) {
            tip.push_str(" --help");
        }
    }
    if meant.is_empty() && !(is_command && names_command(program, &word.to_lowercase())) {
        meant.extend(for_job(parent, &path, word));
    }
    error.remove(ContextKind::SuggestedSubcommand);
    if !meant.is_empty() {
        meant.truncate(SUGGESTED_MAX);
        let tip = format!("did you mean '{}'?", meant.join("' or '"));
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    }
}

/// Returns the commands that `word` may stand for, after the command `parent` at `path`.
fn commands(program: &Command, (parent, path): (&Command, &str), word: &str) -> Vec<String> {
    let below = |name: &str| {
        Some((program.find_subcommand(name)?, format!("{} {name}", program.get_name())))
    };
    let mut places = vec![(parent, path.to_owned())];
    if path == program.get_name() {
        places.extend(["job", "run", "node"].into_iter().filter_map(below));
    } else if parent.get_name() == "job" {
        places.push((program, program.get_name().to_owned()));
    }
    let synonyms = SYNONYMS.iter().filter(|(tried, _)| tried.split(' ').any(|it| it == word));
    let names = Vec::from_iter([word].into_iter().chain(synonyms.flat_map(|it| it.1.split(' '))));
    let by_meaning = places.iter().find_map(|(command, path)| {
        let name = names.iter().find(|name| command.find_subcommand(name).is_some())?;
        Some(vec![format!("{path} {name}")])
    });
    let by_spelling = |(command, path): &(&Command, String)| {
        Vec::from_iter(nearest(command, word).iter().map(|name| format!("{path} {name}")))
    };
    by_meaning
        .or_else(|| places.iter().map(by_spelling).find(|it| !it.is_empty()))
        .unwrap_or_default()
}

/// Returns the subcommands that begin with `word`, or differ from it by the fewest typing errors.
fn nearest<'a>(command: &'a Command, word: &str) -> Vec<&'a str> {
    let errors = |name: &str| match word.len() > 1 && name.starts_with(word) {
        true => 0,
        false => strsim::osa_distance(name, word),
    };
    let names = || command.get_subcommands().map(Command::get_name);
    let fewest = names().map(errors).fold(if word.len() > 6 { 2 } else { 1 }, usize::min);
    names().filter(|name| errors(name) == fewest).collect()
}

/// Returns whether a word is a command for jobs, here or in other tools, and so hardly a job.
fn names_command(program: &Command, word: &str) -> bool {
    SYNONYMS.iter().any(|(tried, _)| tried.split(' ').any(|it| it == word))
        || program.find_subcommand("job").is_some_and(|job| job.find_subcommand(word).is_some())
}

/// Returns the command that was meant if the unknown word is the name of a job.
fn for_job(parent: &Command, path: &str, job: &str) -> Option<String> {
    let (program, command) = path.split_once(' ')?;
    let has_flag = parent.get_arguments().any(|arg| arg.get_long() == Some("job"));
    match command {
        "log" => Some(format!("{program} logs {job}")),
        "status" => Some(format!("{program} job explain {job}")),
        "run" | "backfill" | "diff" => Some(format!("{program} job {command} {job}")),
        _ => has_flag.then(|| format!("{path} --job {job}")),
    }
}
