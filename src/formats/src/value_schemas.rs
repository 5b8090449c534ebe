//! JSON Schemas of values as people write them.

use chrono_tz::TZ_VARIANTS;
use cronclave_schedule::values::ValueError;
use serde_json::{Value, json};

/// The version of JSON Schema that all common editors support.
pub const DRAFT: &str = "http://json-schema.org/draft-07/schema#";

/// Adds a description to a schema.
pub fn described(mut schema: Value, about: &str) -> Value {
    if !about.is_empty() {
        schema["description"] = about.trim().into();
    }
    schema
}

/// Returns the schema of an object with only these fields.
pub fn object(fields: &Value) -> Value {
    json!({ "type": "object", "properties": fields, "additionalProperties": false })
}

/// Returns the schema of an object with any keys.
pub fn map_of(value: &Value) -> Value {
    json!({ "type": ["object", "null"], "additionalProperties": value })
}

/// Returns the schema of a list of texts.
pub fn list() -> Value {
    json!({ "type": ["array", "string", "null"], "items": text() })
}

/// Returns the schema of a text.
pub fn text() -> Value {
    json!({ "type": ["string", "number", "boolean", "null"] })
}

/// Returns the schema of a whole number.
pub fn number() -> Value {
    json!({ "type": ["integer", "string", "null"], "minimum": 0, "pattern": "^[0-9_]*$" })
}

/// Returns the schema of a boolean.
pub fn boolean() -> Value {
    json!({
        "type": ["boolean", "string", "integer", "null"],
        "pattern":
            "^([01]|[Tt](rue|RUE)?|[Ff](alse|ALSE)?|[Yy](es|ES)?|[Nn][Oo]?|[Oo]([Nn]|ff|FF))?$",
        "patternErrorMessage": ValueError::BOOLEAN.to_string(),
    })
}

/// Returns the schema of a duration.
pub fn duration() -> Value {
    json!({
        "type": ["string", "number", "null"],
        "minimum": 0,
        "pattern": "^($|[Pp]?[Tt]?[0-9.])",
        "patternErrorMessage": ValueError::DURATION.to_string(),
        "examples": ["30s", "5min", "1h30m"],
    })
}

/// Returns the schema of a time zone.
pub fn zone() -> Value {
    choice(TZ_VARIANTS.iter().map(|zone| zone.name()).chain(["Local"]))
}

/// Returns the schema for one of these words, or the empty text for the default.
pub fn choice(words: impl IntoIterator<Item = &'static str>) -> Value {
    json!({ "enum": words.into_iter().chain([""]).collect::<Value>() })
}
