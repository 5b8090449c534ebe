//! The result of a failed check of the state or of one of its parts: [`BrokenInvariant`].

use std::fmt::Debug;

/// An invariant of the replicated state that does not hold. It shows a bug, or a damaged snapshot.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BrokenInvariant {
    /// The index or counter with this name differs from one that is built anew.
    #[error("{0} differs from the data that it is derived from")]
    Index(&'static str),
    /// Stored data breaks a rule.
    #[error("{subject} breaks the rule: {rule}")]
    Rule {
        /// The rule.
        rule: &'static str,
        /// The first job, execution or setting that breaks it.
        subject: String,
    },
}

pub(super) type Checked = Result<(), BrokenInvariant>;

/// Compares an index with one that was built anew.
pub(super) fn same<T: PartialEq>(name: &'static str, kept: &T, rebuilt: &T) -> Checked {
    if kept == rebuilt { Ok(()) } else { Err(BrokenInvariant::Index(name)) }
}

/// Checks a rule for each entry of a map.
pub(super) fn each<K: Debug + Copy, V>(
    rule: &'static str,
    entries: impl IntoIterator<Item = (K, V)>,
    holds: impl Fn(K, V) -> bool,
) -> Checked {
    match entries.into_iter().find_map(|(key, value)| (!holds(key, value)).then_some(key)) {
        Some(key) => Err(BrokenInvariant::Rule { rule, subject: format!("{key:?}") }),
        None => Ok(()),
    }
}
