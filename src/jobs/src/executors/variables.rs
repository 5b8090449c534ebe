//! The setting `env`. It is stored as Dkron's list `A=1,B=2`, or as a JSON object if a value does
//! not fit into such a list. Nodes read the object from version 0.6.0 on.

use std::collections::BTreeMap;

use serde_json::json;

use super::references::{self, Kinds};
use super::secret_refs;

/// Returns the variables of a text that is a JSON object of texts.
pub(super) fn object(text: &str) -> Option<BTreeMap<String, String>> {
    text.trim_start().starts_with('{').then(|| serde_json::from_str(text).ok())?
}

/// Reads environment variables. In a list, every comma separates, and a part without `=` is
/// ignored, as in Dkron.
pub(super) fn environment(text: &str) -> Vec<(String, String)> {
    match object(text) {
        Some(all) => all.into_iter().collect(),
        None => text.split(',').filter_map(pair).collect(),
    }
}

fn pair(entry: &str) -> Option<(String, String)> {
    let (name, value) = entry.split_once('=').filter(|(name, _)| !name.trim().is_empty())?;
    Some((name.trim().to_owned(), value.to_owned()))
}

pub(super) fn is_name(name: &str) -> bool {
    !name.is_empty() && !name.contains(|c: char| c == '=' || c.is_whitespace() || c.is_control())
}

/// Returns the text to store for variables: a list, if that has the same meaning.
pub(super) fn stored(all: &BTreeMap<String, String>) -> String {
    // The value of a secret can have commas too.
    let is_simple = |text: &str| {
        !text.contains(|c: char| ",\"'".contains(c) || c.is_whitespace() || c.is_control())
            && !text.contains(secret_refs::OPENING)
    };
    match all.iter().all(|(name, value)| is_name(name) && is_simple(name) && is_simple(value)) {
        true => Vec::from_iter(all.iter().map(|(name, it)| format!("{name}={it}"))).join(","),
        false => json!(all).to_string(),
    }
}

/// Splits a list at the commas that are not in a reference.
pub(super) fn entries(list: &str) -> Vec<&str> {
    let masked = references::replace(list, Kinds::ALL, |it| Some("_".repeat(it.text.len())));
    let mut start = 0;
    let original = |part: &str| {
        let entry = &list[start..start + part.len()];
        start += part.len() + 1;
        entry
    };
    masked.split(',').map(original).collect()
}

/// Combines two settings of which one is an object; `None` if both are lists. Entries that are no
/// variables follow the object, so that the check of the result names them.
pub(super) fn merged_objects(saved: &str, given: &str) -> Option<String> {
    object(saved).or_else(|| object(given))?;
    let (mut all, mut rest) = (BTreeMap::new(), String::new());
    for text in [saved, given] {
        if let Some(more) = object(text) {
            all.extend(more);
            continue;
        }
        for entry in entries(text).into_iter().filter(|it| !it.trim().is_empty()) {
            match pair(entry) {
                Some(variable) => all.extend([variable]),
                None => rest.extend([",", entry]),
            }
        }
    }
    Some(if rest.is_empty() { stored(&all) } else { json!(all).to_string() + &rest })
}

/// Checks that JSON has escaped no character of a reference, which is read before the object is.
pub(super) fn check_references(text: &str, kinds: Kinds) -> Result<(), String> {
    let is_escaped = |it: &references::Reference<'_>| it.text.contains(['"', '\\']);
    match object(text).and_then(|_| references::valid(text, kinds).find(is_escaped)) {
        Some(it) => Err(format!("{} cannot have quotes, backslashes or line breaks", it.text)),
        None => Ok(()),
    }
}
