//! Inserts the values of a run into the settings of an execution: [`Marked`].
//!
//! Before the settings are split into words, variables or headers, each reference is replaced by a
//! mark in the form of a secret. Afterwards one pass replaces marks and secrets, so no value is
//! ever split or searched. The names of the marks are random, so no secret contains one.

use std::borrow::Cow;
use std::collections::BTreeMap;

use cronclave_jobs::executors::references::{self, Kinds, Reference};
use cronclave_jobs::executors::{Executor, Exposure, script_references, secret_refs};
use cronclave_net::url::escape;
use cronclave_scheduler::dispatch::launch::LaunchSpec;

use super::{Allowed, Task};

/// Prefix of the variables with the values that a script refers to.
const VARIABLE: &str = "CRONCLAVE_VALUE_";

/// The most bytes of a value in one variable. Linux starts no process with one of 128 KiB.
const PIECE_LEN_MAX: usize = 100 << 10;

/// The settings of an execution with marks, and what the marks stand for.
pub(super) struct Marked<'a> {
    /// The settings.
    pub(super) config: Cow<'a, BTreeMap<String, String>>,
    /// The values, by the names of their marks.
    values: BTreeMap<String, &'a str>,
    task: &'a Task,
}

impl<'a> Marked<'a> {
    /// Marks the references for which the leader has sent a value.
    pub(super) fn new(task: &'a Task) -> Self {
        let (mut config, mut values) = (Cow::Borrowed(&task.spec.config), BTreeMap::new());
        if !task.spec.run.values.is_empty() {
            let random: u128 = rand::random();
            for text in config.to_mut().values_mut() {
                *text = references::replace(text, Kinds::ALL, |found| {
                    let name = format!("{random:x}-{}", values.len());
                    values.insert(name.clone(), value_of(task, found)?);
                    Some(format!("${{secret:{name}}}"))
                });
            }
        }
        Self { config, values, task }
    }

    /// Returns the value of the mark or the secret with this name.
    pub(super) fn get(&self, name: &str) -> Option<&'a str> {
        self.values.get(name).copied().or_else(|| self.task.secrets.get(name))
    }

    /// Returns a part of the settings with its values and its secrets.
    pub(super) fn filled(&self, text: &str) -> String {
        secret_refs::fill(text, |name| self.get(name))
    }

    /// Inserts only the values of the run into parts of the settings.
    pub(super) fn insert<'t>(&self, texts: impl IntoIterator<Item = &'t mut String>) {
        for text in texts {
            *text = secret_refs::fill(text, |name| self.values.get(name).copied());
        }
    }

    /// Like [`insert`](Self::insert), for the words of a command and the values of variables.
    pub(super) fn insert_command(&self, words: &mut [String], variables: &mut [(String, String)]) {
        self.insert(words.iter_mut().chain(variables.iter_mut().map(|(_, text)| text)));
    }

    /// Checks that the values in `text` can be sent in the header `name`.
    ///
    /// # Errors
    /// If one has a line break or another control character.
    pub(super) fn check_header(&self, name: &str, text: &str) -> Result<(), String> {
        let mut values = secret_refs::names(text).filter_map(|name| self.values.get(name));
        match values.any(|value| value.contains(|c: char| c.is_control() && c != '\t')) {
            true => Err(format!(
                "a value for the header {name} has a line break or another control character"
            )),
            false => Ok(()),
        }
    }

    /// Returns a URL with its secrets as they are, and its values percent-encoded.
    ///
    /// # Errors
    /// If a value would lead to another path: servers resolve `.` and `..` in any encoding, and
    /// `/orders/` without an id means all orders.
    pub(super) fn url(&self, url: &str) -> Result<String, String> {
        let encoded = self.values.iter().map(|(name, value)| (&**name, escape(value)));
        let encoded: BTreeMap<&str, String> = encoded.collect();
        let value = |name: &str| encoded.get(name).map(String::as_str);
        let secrets = |name: &str| self.task.secrets.get(name);
        let with_secrets = secret_refs::fill(url, secrets);
        let path = with_secrets.split(['?', '#']).next().unwrap_or_default();
        for segment in path.split(['/', '\\']) {
            let filled = secret_refs::fill(segment, value);
            let dots = filled.to_ascii_lowercase().replace("%2e", ".");
            if filled != segment && (dots == "." || dots == "..") {
                return Err(format!("a value in url gives the path segment {dots:?}"));
            }
            // `/orders/.json` is the whole collection too.
            let stem = segment.split(['.', ';']).next().unwrap_or_default();
            if !stem.is_empty() && secret_refs::fill(stem, value).is_empty() {
                return Err("a value in the path of url is empty, so the request would go to \
                            another resource"
                    .to_owned());
            }
        }
        Ok(secret_refs::fill(url, |name| value(name).or_else(|| secrets(name))))
    }
}

fn value_of<'a>(task: &'a Task, reference: &Reference<'_>) -> Option<&'a str> {
    task.spec.run.values.get(reference.text).map(String::as_str)
}

/// Checks the values that the command of an execution may run as code. Trusted ones pass,
/// except on a node with `allow-commands`, which the author of a job must not get around.
///
/// # Errors
/// If one of them is not plain.
pub(super) fn check_exposed(
    executor: Executor,
    spec: &LaunchSpec,
    allowed: &Allowed,
) -> Result<(), String> {
    executor.exposures(&spec.config, Kinds::ALL).iter().try_for_each(|exposure| {
        let (run, source) = (&spec.run, &exposure.source);
        if allowed.commands.is_empty() && run.trusted.contains(source) {
            return Ok(());
        }
        let value = run.values.get(source).or_else(|| run.variables.get(source));
        value.map_or(Ok(()), |value| exposure.check(value))
    })
}

/// Returns a script with variables in place of its references, and adds these to `variables`.
///
/// # Errors
/// If a reference is in a place that cannot be made safe.
pub(super) fn in_script(
    task: &Task,
    script: &str,
    variables: &mut Vec<(String, String)>,
) -> Result<String, String> {
    // A script with secrets is parsed too, so it has the same limits.
    if task.spec.run.values.is_empty() && secret_refs::names(script).next().is_none() {
        return Ok(script.to_owned());
    }
    let (mut names, mut joins) = (BTreeMap::new(), String::new());
    let script = script_references::rewrite(script, Kinds::ALL, |found| {
        let value = value_of(task, found)?;
        let name = names.entry(found.text.to_owned()).or_insert_with(|| {
            let name = format!("{VARIABLE}{}", variables.len());
            match value.len() <= PIECE_LEN_MAX {
                true => variables.push((name.clone(), value.to_owned())),
                false => joins.push_str(&in_pieces(&name, value, variables)),
            }
            name
        });
        Some(name.clone())
    })?;
    Ok(joins + &script)
}

/// Adds a long value to `variables` in pieces, and returns the commands that join them. The
/// variable `name` is not exported, so the script can still start programs.
fn in_pieces(name: &str, mut value: &str, variables: &mut Vec<(String, String)>) -> String {
    let mut pieces = Vec::new();
    while !value.is_empty() {
        let (piece, rest) = value.split_at(value.floor_char_boundary(PIECE_LEN_MAX));
        let variable = format!("{name}_{}", pieces.len());
        variables.push((variable.clone(), piece.to_owned()));
        pieces.push(variable);
        value = rest;
    }
    format!("{name}=${}; unset {}; ", pieces.join("$"), pieces.join(" "))
}

/// Returns a script with its values, for `allow-commands`. Special characters in them get a
/// backslash, so that no value passes for the syntax of an allowed script.
pub(super) fn finished_script(task: &Task, script: &str) -> String {
    let escaped = |c: char| (!Exposure::is_plain(c)).then_some('\\').into_iter().chain([c]);
    references::replace(script, Kinds::ALL, |found| match value_of(task, found)? {
        "" => Some("''".to_owned()),
        value => Some(value.chars().flat_map(escaped).collect()),
    })
}
