//! The short form `nodes`, which is stored as the number in a tag: [`Nodes`] and [`Tags`].

use serde_json::Value;

use crate::model::json_fields::{SpecError, expected};
use crate::values::{text_of, whole_number};

/// On how many of the matching nodes a job or a step runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Nodes {
    All,
    Count(u32),
}

impl Nodes {
    /// Reads the field. Zero and an empty value are errors, because they must not stand for all.
    pub(super) fn read(value: &Value) -> Result<Self, SpecError> {
        let text = text_of(value).unwrap_or_default();
        if text.trim().eq_ignore_ascii_case("all") {
            return Ok(Self::All);
        }
        let count = whole_number(&text).ok().and_then(|it| u32::try_from(it).ok());
        let right = "a number from 1 or the word all (tags select the nodes)";
        count.filter(|it| *it > 0).map(Self::Count).ok_or_else(|| expected("nodes", right, value))
    }

    /// Returns whether a value is meant as a number of nodes, even if it is not a valid one.
    pub(super) fn is_meant(value: &Value) -> bool {
        let is_zero = value.as_str().is_some_and(|it| ["", "0"].contains(&it.trim()));
        value.is_number() || value.is_null() || is_zero || Self::read(value).is_ok()
    }
}

/// The keys and values of tags. A value can end with a number of nodes, as in `web:2`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Tags(Vec<(String, String)>);

impl Tags {
    pub(super) fn read(value: &Value) -> Result<Self, SpecError> {
        let all =
            value.as_object().ok_or_else(|| expected("tags", "an object of strings", value))?;
        let mut tags = Vec::new();
        for (key, value) in all {
            let text = if value.is_null() { Some(String::new()) } else { text_of(value) };
            let text = text.ok_or_else(|| expected(&format!("tags.{key}"), "a string", value))?;
            tags.push((key.clone(), text));
        }
        Ok(Self(tags))
    }

    /// Returns the tags that every node has.
    pub(super) fn of_all_nodes() -> Self {
        Self(vec![("role".to_owned(), "cronclave".to_owned())])
    }

    pub(super) fn has_count(&self) -> bool {
        self.0.iter().any(|(_, value)| value.contains(':'))
    }

    /// Checks that no tag has another number of nodes.
    pub(super) fn check_count(&self, nodes: Nodes) -> Result<(), SpecError> {
        let differs = |count: &str| count.parse().map(Nodes::Count) != Ok(nodes);
        let mut all = self.0.iter();
        match all.find(|(_, value)| value.split_once(':').is_some_and(|it| differs(it.1))) {
            Some((key, _)) => Err(SpecError::Invalid(format!(
                "nodes differs from the number in the tag {key}: remove one"
            ))),
            None => Ok(()),
        }
    }

    /// Returns the field `tags`, with `nodes` in the first tag in place of all other numbers.
    pub(super) fn with_count(&self, nodes: Nodes) -> Value {
        let mut suffix = match nodes {
            Nodes::All => String::new(),
            Nodes::Count(count) => format!(":{count}"),
        };
        let mut tags = Value::Null;
        for (key, value) in &self.0 {
            let name = value.split_once(':').map_or(value.as_str(), |(name, _)| name);
            tags[key] = format!("{name}{}", std::mem::take(&mut suffix)).into();
        }
        tags
    }
}
