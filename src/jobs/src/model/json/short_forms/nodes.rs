//! Rewrites the short form `nodes` into the count of a tag.

use serde_json::{Value, json};

use super::{Object, given};
use crate::model::json_fields::{SpecError, expected};
use crate::values::{text_of, whole_number};

/// Reads the field: a number of nodes, or `None` for all.
pub(super) fn read(value: &Value) -> Result<Option<u32>, SpecError> {
    let text = text_of(value).unwrap_or_default();
    if text.trim().eq_ignore_ascii_case("all") {
        return Ok(None);
    }
    let count = whole_number(&text).ok().and_then(|it| u32::try_from(it).ok()).filter(|it| *it > 0);
    let right = "a number from 1 or the word all (tags select the nodes)";
    count.map(Some).ok_or_else(|| expected("nodes", right, value))
}

/// Expands `nodes` in a job or a step. A step without tags gets the `inherited` ones.
pub(super) fn expand(fields: &mut Object, inherited: &Value) -> Result<(), SpecError> {
    let count = given(fields, "nodes").map(read).transpose()?;
    fields.remove("nodes");
    let Some(count) = count else { return Ok(()) };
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
