//! Checks the lists `jobs` and `labels` of roles, secrets and notification rules.
//!
//! An empty list selects all jobs. So a list must not become empty by accident: by a misspelt key,
//! by a variable without a value, or by the removal of its last entry from a file.

use axum::body::Body;
use cronclave_schedule::values;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::ApiCall;
use crate::error::ApiError;

/// Both lists. Secrets have only the first.
pub(crate) const LISTS: [&str; 2] = ["jobs", "labels"];

/// Reads a body that can have these `lists`.
pub(crate) async fn read<T: DeserializeOwned>(
    asked: &ApiCall,
    body: Body,
    lists: &[&str],
) -> Result<T, ApiError> {
    let body = asked.payload(body).await?;
    let fields: serde_json::Map<String, Value> = serde_json::from_slice(&body).unwrap_or_default();
    for (key, value) in &fields {
        let is_list = lists.contains(&key.as_str());
        if is_list && value.is_null() {
            return Err(ApiError::BadRequest(format!("{key} has no value: expected a list")));
        }
        if !is_list && matches!(key.to_lowercase().as_str(), "job" | "jobs" | "label" | "labels") {
            let text = format!("unknown field {key}: select jobs with {}", lists.join(" or "));
            return Err(ApiError::BadRequest(text));
        }
    }
    parse(&body)
}

/// Parses the JSON of a body.
pub(crate) fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, ApiError> {
    serde_json::from_slice(body).or_else(|error| {
        // A number or a boolean may stand where a text is wanted.
        let mut value = serde_json::from_slice(body).unwrap_or_default();
        values::as_texts(&mut value);
        serde_json::from_value(value).map_err(|_| ApiError::Payload(error.to_string()))
    })
}

/// Parses an entry whose values are all texts, or lists and maps of them.
pub(crate) fn typed<T: DeserializeOwned>(entry: &Value) -> Result<T, ApiError> {
    let mut entry = as_text(entry);
    if let Value::Object(fields) = &mut entry {
        let clean = |(key, value): (String, Value)| {
            let key = key.to_lowercase();
            let is_list = ["days", "on", "jobs", "labels", "prefixes", "nodes"].contains(&&*key);
            (key, if is_list && value.is_string() { json!([value]) } else { value })
        };
        *fields = std::mem::take(fields).into_iter().map(clean).collect();
    }
    serde_json::from_value(entry).map_err(|error| ApiError::BadRequest(error.to_string()))
}

/// Converts numbers and booleans to text, and leaves out empty values.
fn as_text(value: &Value) -> Value {
    match value {
        Value::Array(items) => items.iter().filter(|it| !it.is_null()).map(as_text).collect(),
        Value::Object(fields) => {
            let set = fields.iter().filter(|(_, value)| !value.is_null());
            set.map(|(key, value)| (key.clone(), as_text(value))).collect()
        }
        Value::Bool(_) | Value::Number(_) => Value::String(value.to_string()),
        Value::Null | Value::String(_) => value.clone(),
    }
}

/// Returns the value of the list `key` in an entry of a file, if it is there but has no entry.
pub(crate) fn empty_list<'a>(entry: &'a Value, key: &str) -> Option<&'a Value> {
    let is_blank = |it: &Value| it.is_null() || it.as_str().is_some_and(|it| it.trim().is_empty());
    let (_, list) = entry.as_object()?.iter().find(|(name, _)| name.eq_ignore_ascii_case(key))?;
    list.as_array().map_or_else(|| is_blank(list), |all| all.iter().all(is_blank)).then_some(list)
}

/// Returns the keys of the lists in an entry of a file that look as if they selected no job.
/// `lists` are the entry's, and `stored` those that it replaces. A `[]` beside another list is
/// how programs write "no further restriction", unless it replaces entries.
pub(crate) fn misleading(
    entry: &Value,
    lists: [&[String]; 2],
    stored: Option<[&[String]; 2]>,
) -> Vec<&'static str> {
    let is_narrow = lists.iter().any(|list| !list.is_empty());
    let is_misleading = |(key, stored): &(&str, &[String])| {
        let is_plain = |list: &Value| list.as_array().is_some_and(Vec::is_empty);
        empty_list(entry, key).is_some_and(|it| !(is_plain(it) && is_narrow && stored.is_empty()))
    };
    let all = LISTS.into_iter().zip(stored.unwrap_or_default());
    all.filter(is_misleading).map(|(key, _)| key).collect()
}

/// Returns the text of the error or the warning for a [`misleading`] list.
pub(crate) fn describe(key: &str) -> String {
    format!(
        "{key} is empty, which does not restrict the jobs at all: add an entry, or remove the key \
         if that is meant"
    )
}
