//! The short form `nodes`, which is stored as the number in a tag: [`Nodes`].

use serde_json::{Value, json};

use super::{Object, given};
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
        value.is_number() || is_zero || Self::read(value).is_ok()
    }

    /// Moves `nodes` of a job into its tags, and returns it.
    pub(super) fn take_of_job(job: &mut Object) -> Result<Option<Self>, SpecError> {
        let nodes = job.remove("nodes").as_ref().map(Self::read).transpose()?;
        nodes.map_or(Ok(()), |nodes| write(job, nodes, &Value::Null)).map(|()| nodes)
    }

    /// Moves `nodes` of a step into its tags, which are by default the `tags` of its job. A step
    /// that sets only tags, without a number, gets the number `of_job`.
    pub(super) fn take_of_step(
        step: &mut Object,
        of_job: Option<Self>,
        tags: &Value,
    ) -> Result<(), SpecError> {
        let own = step.remove("nodes").filter(|it| !it.is_null());
        let has_count = |tag: &Value| tag.as_str().is_some_and(|it| it.contains(':'));
        let own_tags = step.get("tags").and_then(Value::as_object);
        let inherits = own_tags.is_some_and(|it| !it.values().any(has_count))
            && given(step, "for_each").is_none()
            && of_job != Some(Self::All);
        let inherited = if inherits { of_job } else { None };
        let nodes = own.as_ref().map(Self::read).transpose()?.or(inherited);
        nodes.map_or(Ok(()), |nodes| write(step, nodes, tags))
    }
}

/// Writes the number into the tags of a job or a step. One without tags gets the `inherited` ones.
fn write(fields: &mut Object, nodes: Nodes, inherited: &Value) -> Result<(), SpecError> {
    let count = match nodes {
        Nodes::All => None,
        Nodes::Count(count) => Some(count),
    };
    if count != Some(1) && given(fields, "for_each").is_some() {
        let text = "each item of for_each runs on one node: remove nodes, or write at_once";
        return Err(SpecError::Invalid(text.to_owned()));
    }
    let own = fields.get("tags").filter(|it| !it.is_null());
    let tags = own.unwrap_or(inherited);
    if !tags.is_null() && !tags.is_object() {
        return Err(expected("tags", "an object of strings", tags));
    }
    let mut tags = tags.as_object().cloned().unwrap_or_default();
    if tags.is_empty() {
        // Every node has this role.
        tags.insert("role".to_owned(), json!("cronclave"));
    }
    let mut suffix = count.map(|count| format!(":{count}"));
    for (key, value) in &mut tags {
        let text = if value.is_null() { Some(String::new()) } else { text_of(value) };
        let text = text.ok_or_else(|| expected(&format!("tags.{key}"), "a string", value))?;
        let (name, other) = text.split_once(':').unwrap_or((&text, ""));
        if own.is_some() && text.contains(':') && other.parse().map(Some) != Ok(count) {
            let text = format!("nodes differs from the number in the tag {key}: remove one");
            return Err(SpecError::Invalid(text));
        }
        *value = json!(format!("{name}{}", suffix.take().unwrap_or_default()));
    }
    fields.insert("tags".to_owned(), tags.into());
    Ok(())
}
