//! [`Differences`]: what a job would do otherwise here than in its source.
//!
//! Importers take what they reproduce or know to be harmless, and report everything else here. A
//! job is left out until the user has accepted each of its differences by name.

use std::collections::{BTreeMap, BTreeSet};

use super::shell_text::quoted;

/// The text for settings that a job loses.
pub(super) const NO_EFFECT: &str = "no effect here";

/// The differences of one job: the names for `--accept`, by the text that explains them.
#[derive(Debug, Default)]
pub(super) struct Differences(BTreeMap<String, BTreeSet<String>>);

impl Differences {
    /// Adds a difference. `text` says what the job does if the user accepts it.
    pub(super) fn add(&mut self, name: &str, text: impl Into<String>) {
        // A comma separates the names of `--accept`.
        self.0.entry(text.into()).or_default().insert(name.trim().replace(',', "_"));
    }

    /// Returns the names in alphabetical order.
    pub(super) fn names(&self) -> BTreeSet<&str> {
        self.0.values().flatten().map(String::as_str).collect()
    }

    /// Returns a line for each text, with those of its names that are `wanted`.
    pub(super) fn describe(&self, wanted: impl Fn(&str) -> bool) -> Vec<String> {
        let lines = self.0.iter().filter_map(|(text, names)| {
            let names = Vec::from_iter(names.iter().map(String::as_str).filter(|it| wanted(it)));
            (!names.is_empty()).then(|| format!("{}: {text}", names.join(", ")))
        });
        lines.collect()
    }
}

/// The names that were given with `--accept`. Their case does not matter.
#[derive(Clone, Debug, Default)]
pub(super) struct Accepted(pub(super) Vec<String>);

impl Accepted {
    pub(super) fn has(&self, name: &str) -> bool {
        self.0.iter().any(|given| given.trim().eq_ignore_ascii_case(name))
    }
}

/// Returns the flag that accepts `names`, as it is typed in a shell.
pub(super) fn flag(names: &[String]) -> String {
    let list = names.join(",");
    let is_plain = list.chars().all(|c| c.is_ascii_alphanumeric() || ",-_./".contains(c));
    format!("--accept {}", if is_plain { list } else { quoted(&list) })
}
