//! The keys that a job can have beside its own fields, and what each stands for: [`ShortKey`].

use crate::model::options::JobOption;

/// The meaning of a short form or an alias.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ShortKey {
    /// Another name of this field.
    Alias(&'static str),
    /// The key of the same name in `executor_config`.
    Setting,
    /// The field `disabled`, which is true if the key has this value.
    Switch(bool),
    /// The number in a tag.
    Nodes,
    /// The setting with the account of the executor.
    Account,
    /// A holder of YAML anchors, which means nothing.
    Extension,
}

/// The keys that people know from other schedulers.
const OTHER_KEYS: [(&str, ShortKey); 8] = [
    ("enabled", ShortKey::Switch(false)),
    ("paused", ShortKey::Switch(true)),
    ("suspend", ShortKey::Switch(true)),
    ("tz", ShortKey::Alias("timezone")),
    ("retry", ShortKey::Alias("retries")),
    ("nodes", ShortKey::Nodes),
    ("user", ShortKey::Account),
    ("su", ShortKey::Account),
];

impl ShortKey {
    /// Returns what a key stands for, in any letter case; `None` for all other keys.
    pub fn of(key: &str) -> Option<Self> {
        if key.get(..2).is_some_and(|start| start.eq_ignore_ascii_case("x-")) {
            return Some(Self::Extension);
        }
        Self::all().find(|(name, _)| name.eq_ignore_ascii_case(key)).map(|(_, meaning)| meaning)
    }

    /// Returns the table of all keys, with their meanings.
    pub(super) fn all() -> impl Iterator<Item = (&'static str, Self)> {
        let aliases = JobOption::SYNONYMS.map(|(other, own)| (other, Self::Alias(own)));
        let settings = JobOption::SHORT_SETTINGS.map(|name| (name, Self::Setting));
        aliases.into_iter().chain(settings).chain(OTHER_KEYS)
    }
}
