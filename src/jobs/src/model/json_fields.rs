//! Takes typed values from the JSON object of a job: [`Fields`].

use serde_json::Value;

use crate::collections::string_map::StringMap;
use crate::executors::{Named, Quoted, object_settings};
use crate::model::field_advice;
use crate::values::{ValueError, boolean, text_of};

/// The error for a text that is not a valid job. Nothing was changed; the client must correct the
/// job.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SpecError {
    /// The text is not JSON, or a field has the wrong type.
    #[error("Unable to parse payload: {0}")]
    Payload(String),
    /// The text can be read, but the job is not valid.
    #[error("Job validation failed: {0}.")]
    Invalid(String),
}

impl SpecError {
    /// Returns the error with the name of the part of a job that has it.
    pub(super) fn of(self, part: &str) -> Self {
        match self {
            Self::Payload(text) => Self::Payload(format!("{part}: {text}")),
            Self::Invalid(text) => Self::Invalid(format!("{part}: {text}")),
        }
    }
}

/// The fields of an object, with their names in lower case. A field that was taken is `null`. A job
/// has few fields, so searching a list is faster than building a map.
pub(super) struct Fields(pub(super) Vec<(String, Value)>);

impl Fields {
    /// If a name comes several times, the last field is used. Names in lower case take precedence,
    /// so the others are put first.
    pub(super) fn in_lower_case(fields: Vec<(String, Value)>) -> Self {
        if fields.iter().all(|(key, _)| is_lower(key)) {
            return Self(fields);
        }
        let (lower, mut other): (Vec<_>, Vec<_>) =
            fields.into_iter().partition(|(key, _)| is_lower(key));
        other.sort_by(|(a, _), (b, _)| b.cmp(a));
        let other = other.into_iter().map(|(key, value)| (key.to_lowercase(), value));
        Self(other.chain(lower).collect())
    }

    /// Takes the value of a field. Returns `None` if the field is missing or `null`.
    pub(super) fn take(&mut self, field: &str) -> Option<Value> {
        let (_, value) = self.0.iter_mut().rfind(|(key, _)| key == field)?;
        Some(std::mem::take(value)).filter(|value| !value.is_null())
    }

    pub(super) fn text(&mut self, field: &str) -> Result<String, SpecError> {
        match self.take(field) {
            None => Ok(String::new()),
            Some(Value::String(text)) => Ok(text),
            Some(other) => Err(expected(field, "a string", &other)),
        }
    }

    pub(super) fn flag(&mut self, field: &str) -> Result<bool, SpecError> {
        self.flag_or(field, false)
    }

    pub(super) fn flag_or(&mut self, field: &str, default: bool) -> Result<bool, SpecError> {
        match self.take(field) {
            None => Ok(default),
            Some(Value::Bool(flag)) => Ok(flag),
            Some(other) => Err(expected(field, ValueError::BOOLEAN.expected(), &other)),
        }
    }

    /// As `flag`, for a field that still has any spelling, such as `yes`.
    pub(super) fn written_flag(&mut self, field: &str) -> Result<bool, SpecError> {
        self.take(field).map_or(Ok(false), |value| written_flag(field, &value))
    }

    pub(super) fn count(&mut self, field: &str) -> Result<u32, SpecError> {
        let Some(value) = self.take(field) else { return Ok(0) };
        let count = value.as_u64().and_then(|count| u32::try_from(count).ok());
        count.ok_or_else(|| expected(field, "a whole number from 0 to 4294967295", &value))
    }
}

impl Fields {
    /// Returns the fields of an object inside a job. `field` names it in an error.
    pub(super) fn of(field: &str, value: Value) -> Result<Self, SpecError> {
        let Value::Object(object) = value else { return Err(expected(field, "an object", &value)) };
        Ok(Self::in_lower_case(object.into_iter().collect()))
    }

    /// Reads a field with `read` if it has a value.
    pub(super) fn if_given<T>(
        &mut self,
        field: &str,
        read: impl FnOnce(&mut Self, &str) -> Result<T, SpecError>,
    ) -> Result<Option<T>, SpecError> {
        let is_given = self.0.iter().any(|(key, value)| key == field && !value.is_null());
        is_given.then(|| read(self, field)).transpose()
    }

    /// Refuses the first field that was not taken, if other schedulers have it.
    pub(super) fn check_foreign(&self) -> Result<(), SpecError> {
        let mut rest = self.0.iter().filter(|(_, value)| !value.is_null());
        let found =
            rest.find_map(|(key, _)| Some((Quoted::new(key), field_advice::for_name(key)?)));
        found.map_or(Ok(()), |(key, advice)| {
            Err(SpecError::Invalid(format!("the field {key} is unknown; {advice}")))
        })
    }

    /// Checks that all fields were taken. `known` lists their names.
    pub(super) fn check_rest(&self, known: &str) -> Result<(), SpecError> {
        match self.0.iter().find(|(_, value)| !value.is_null()) {
            Some((key, _)) => Err(SpecError::Invalid(format!(
                "the field {} is unknown or is there twice: expected {known}",
                Quoted::new(key)
            ))),
            None => Ok(()),
        }
    }

    pub(super) fn texts(&mut self, field: &str) -> Result<StringMap, SpecError> {
        self.take(field).map_or_else(|| Ok(StringMap::default()), |value| texts(field, value))
    }

    /// As `texts`, but settings that hold JSON may be given as JSON instead of a string.
    pub(super) fn settings(&mut self, field: &str) -> Result<StringMap, SpecError> {
        let Some(mut value) = self.take(field) else { return Ok(StringMap::default()) };
        // A map of variables is a text by now, unless one of its values is wrong.
        if let Some(env) = value.get("env").filter(|env| env.is_object()) {
            texts("env", env.clone())?;
        }
        for key in object_settings() {
            if let Some(part) = value.get_mut(key).filter(|part| part.is_object()) {
                *part = Value::String(part.to_string());
            }
        }
        texts(field, value)
    }

    /// Reads the output processors: an object with the settings of each processor.
    pub(super) fn processors(&mut self, field: &str) -> Result<Vec<Named>, SpecError> {
        let object = match self.take(field) {
            None => return Ok(Vec::new()),
            Some(Value::Object(object)) => object,
            Some(other) => return Err(expected(field, "an object", &other)),
        };
        let read = |(name, config): (String, Value)| {
            Ok(Named { config: texts(&format!("{field}.{name}"), config)?, name })
        };
        object.into_iter().map(read).collect()
    }
}

/// Reads an object of strings; `null` counts as an empty string.
fn texts(field: &str, value: Value) -> Result<StringMap, SpecError> {
    let object = match value {
        Value::Object(object) => object,
        Value::Null => return Ok(StringMap::default()),
        other @ (Value::Bool(_) | Value::Number(_) | Value::String(_) | Value::Array(_)) => {
            return Err(expected(field, "an object of strings", &other));
        }
    };
    let text = |(key, value)| match value {
        Value::String(text) => Ok((key, text)),
        Value::Null => Ok((key, String::new())),
        other @ (Value::Bool(_) | Value::Number(_) | Value::Array(_) | Value::Object(_)) => {
            Err(expected(&format!("{field}.{key}"), "a string", &other))
        }
    };
    object.into_iter().map(text).collect()
}

/// Reads a boolean in any spelling.
pub(super) fn written_flag(field: &str, value: &Value) -> Result<bool, SpecError> {
    let read = text_of(value).and_then(|text| boolean(&text).ok());
    read.ok_or_else(|| expected(field, ValueError::BOOLEAN.expected(), value))
}

fn is_lower(key: &str) -> bool {
    match key.is_ascii() {
        true => !key.bytes().any(|byte| byte.is_ascii_uppercase()),
        false => key == key.to_lowercase(),
    }
}

/// Returns the error for a field whose value has the wrong type.
pub(super) fn expected(field: &str, what: &str, found: &Value) -> SpecError {
    let found = match found {
        Value::Null => "null".to_owned(),
        Value::Number(_) if what == "a string" => format!("{found}: put it in quotes"),
        Value::Bool(_) | Value::Number(_) => found.to_string(),
        Value::String(_) => "a string".to_owned(),
        Value::Array(_) => "an array".to_owned(),
        Value::Object(_) => "an object".to_owned(),
    };
    let advice = field_advice::for_value(field).map(|it| format!("; {it}")).unwrap_or_default();
    SpecError::Payload(format!("{field} must be {what}, not {found}{advice}"))
}
