//! Reads results in the forms `name=value` and `name<<END`: [`read`].
//!
//! `echo "name=$(command)"` can write several lines, and the further ones can look like results of
//! their own. They are an error where that shows, and get a warning where it does not.

use std::collections::{BTreeMap, BTreeSet};

use cronclave_jobs::model::run_values;
use serde_json::Value;

/// What to do about a value of several lines.
const REMEDY: &str = "write a value with line breaks between the lines name<<END and END";

/// The content of a file with results.
#[derive(Default)]
pub(super) struct Lines {
    /// The names and values, in their order.
    pub(super) fields: Vec<(String, Value)>,
    /// Describes the first ignored line that may belong to a value. It quotes nothing.
    pub(super) warning: Option<String>,
}

/// Reads a file. Only the results that are `declared` will be kept, or else all.
///
/// # Errors
/// If a line is not valid, or seems to continue the value before it.
pub(super) fn read(
    text: &str,
    declared: Option<&BTreeMap<String, String>>,
) -> Result<Lines, String> {
    let is_kept = |name: &str| {
        declared.is_none_or(|all| run_values::name(name).is_ok_and(|it| all.contains_key(&it)))
    };
    let (mut done, mut lines) = (Lines::default(), text.lines().zip(1..));
    // The last value that is kept and has no marked end, and the names that were ignored since.
    let (mut open, mut ignored) = (None::<(&str, usize)>, BTreeSet::new());
    while let Some((line, number)) = lines.next() {
        let line = line.trim_start().trim_start_matches('\u{feff}');
        if line.is_empty() {
            continue;
        }
        if let Some((name, end)) = line.split_once("<<").filter(|it| is_name(it.0.trim_end())) {
            let value = block(&mut lines.by_ref().map(|(line, _)| line), end.trim());
            let value =
                value.ok_or(format!("the value that begins in line {number} has no end"))?;
            done.fields.push((name.to_owned(), value.into()));
            open = None;
            continue;
        }
        if !line.starts_with('#') {
            let (name, value) =
                pair(line).ok_or_else(|| format!("line {number} is not name=value; {REMEDY}"))?;
            if let Some((before, first)) = open {
                // In a list of pairs or of paths such as `day=1/a`, the first line has a name too.
                let inner =
                    before.split_once('=').filter(|(key, rest)| is_name(key) && !is_padding(rest));
                let is_base64 = is_padding(value)
                    && before.len() >= 60
                    && (name.len() + 1 + value.len()) % 4 == 0;
                let continues = match is_kept(name) {
                    true => {
                        declared.is_none() && (value == "=" || inner.is_some_and(|it| it.0 == name))
                    }
                    false => {
                        !is_name(name) || is_base64 || inner.is_some() || !ignored.insert(name)
                    }
                };
                if continues {
                    return Err(format!("line {number} seems to continue line {first}; {REMEDY}"));
                }
            }
            done.fields.push((name.to_owned(), value.into()));
            if is_kept(name) {
                (open, ignored) = (Some((value, number)), BTreeSet::new());
                continue;
            }
        }
        if let (Some((_, first)), None) = (open, &done.warning) {
            done.warning = Some(format!(
                "line {number} of CRONCLAVE_RESULT is no declared result, and was ignored; if it \
                 continues line {first}, {REMEDY}"
            ));
        }
    }
    Ok(done)
}

/// Returns whether a text could be meant as a name.
fn is_name(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_alphanumeric() || "_-.".contains(c))
}

/// Returns whether the text after a `=` could be the end of base64.
fn is_padding(text: &str) -> bool {
    matches!(text, "" | "=")
}

/// Splits a line `name=value`.
fn pair(line: &str) -> Option<(&str, &str)> {
    let (written, value) = line.split_once('=')?;
    let name = written.trim_end();
    // In `name = value`, the spaces belong to the sign.
    let value = if name == written { value } else { value.trim_start() };
    let is_word = !name.is_empty() && !name.contains(char::is_whitespace);
    is_word.then(|| (name, value.trim_end_matches('\r')))
}

/// Returns the lines before the line `end`, if there is one.
fn block<'a>(lines: &mut impl Iterator<Item = &'a str>, end: &str) -> Option<String> {
    let mut value = Vec::new();
    loop {
        match lines.next()? {
            line if line == end => return Some(value.join("\n")),
            line => value.push(line),
        }
    }
}
