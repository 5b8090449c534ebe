//! The values of parameters and results: [`Datum`].

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::exact_numbers::{ExactNumbers, quote_long_numbers};
use crate::collections::insertion::InsertAll as _;
use crate::executors::references::NAME_LEN_MAX;

/// The most results of one execution.
pub const RESULTS_MAX: usize = 64;

/// The most bytes of the results of one execution. Results are for names, numbers and addresses.
pub const RESULTS_LEN_MAX: usize = 64 << 10;

/// Values by their names.
pub type Values = BTreeMap<String, Datum>;

/// How `for_each` and `if` read values. It depends on the level of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ValueRules {
    /// Numbers have about 16 digits.
    Rounded,
    /// Numbers have all their digits.
    Exact,
    /// In addition, all spellings of a boolean are equal.
    Booleans,
}

/// The value of a parameter or result. It is stored as JSON text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Datum(String);

impl Datum {
    /// Returns a part of the JSON from which `numbers` were taken.
    pub fn exact(part: &Value, numbers: &ExactNumbers) -> Self {
        Self(numbers.restore(part))
    }

    /// Returns the value for an answer of the API: a number that would be rounded is a text.
    #[doc(hidden)]
    pub fn shown(&self) -> Value {
        serde_json::from_str(&quote_long_numbers(&self.0)).unwrap_or_default()
    }

    /// Returns the value as JSON text.
    pub fn json(&self) -> &str {
        &self.0
    }

    /// Returns the value as JSON.
    pub fn value(&self) -> Value {
        serde_json::from_str(&self.0).unwrap_or_default()
    }

    /// Returns the value as a process gets it: a text without quotes, anything else as JSON.
    pub fn text(&self) -> String {
        serde_json::from_str(&self.0).unwrap_or_else(|_| self.0.clone())
    }

    /// Returns the value as a number, if it is one or is a text that has one.
    pub(crate) fn number(&self) -> Option<f64> {
        self.text().trim().parse().ok().filter(|number: &f64| number.is_finite())
    }

    /// Returns the elements, if the value is a list or a text that has a JSON list.
    pub(crate) fn items(&self, rules: ValueRules) -> Option<Vec<Self>> {
        let (json, numbers) = match rules {
            ValueRules::Exact | ValueRules::Booleans => ExactNumbers::take(&self.text()),
            ValueRules::Rounded => (self.text(), ExactNumbers::default()),
        };
        let items: Vec<Value> = serde_json::from_str(&json).ok()?;
        Some(items.iter().map(|item| Self::exact(item, &numbers)).collect())
    }

    /// Returns the list of these values.
    pub(crate) fn list<'a>(items: impl Iterator<Item = &'a Self>) -> Self {
        Self(format!("[{}]", items.map(Self::json).collect::<Vec<_>>().join(",")))
    }
}

impl From<&Value> for Datum {
    fn from(value: &Value) -> Self {
        Self(value.to_string())
    }
}

impl From<&str> for Datum {
    fn from(text: &str) -> Self {
        Self(Value::from(text).to_string())
    }
}

/// Returns the values as a JSON object.
pub fn as_json(values: &Values) -> Value {
    Value::Object(values.iter().map(|(name, datum)| (name.clone(), datum.shown())).insert_all())
}

/// Returns the number of bytes of the values and their names.
pub fn len_of(values: &Values) -> usize {
    values.iter().map(|(name, datum)| name.len() + datum.0.len()).sum()
}

/// Returns the name of a parameter or result in lower case.
///
/// # Errors
/// If it cannot be a part of the name of an environment variable.
pub fn name(text: &str) -> Result<String, String> {
    let name = text.trim().to_ascii_lowercase();
    let is_good = name.starts_with(|c: char| c.is_ascii_lowercase())
        && name.len() <= NAME_LEN_MAX
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    is_good.then_some(name).ok_or_else(|| {
        format!(
            "the name {} is not valid: use a letter and then letters, digits and _, up to \
             {NAME_LEN_MAX} in all",
            crate::executors::Quoted::new(text)
        )
    })
}

/// Checks that the results of an execution can be stored and passed to a process.
///
/// # Errors
/// If there are too many, they are too large, or a name or value is not valid.
pub fn check_results(results: &Values) -> Result<(), String> {
    let (count, len) = (results.len(), len_of(results));
    if count > RESULTS_MAX {
        return Err(format!("it gave {count} results, but at most {RESULTS_MAX} are allowed"));
    }
    if len > RESULTS_LEN_MAX {
        return Err(format!(
            "its results have {len} bytes, but at most {RESULTS_LEN_MAX} are allowed: put the \
             data in shared storage, and give its address"
        ));
    }
    results.iter().try_for_each(|(key, datum)| match name(key)? {
        name if name != *key => Err(format!("the name of the result {key} is not in lower case")),
        name if datum.text().contains('\0') => {
            Err(format!("the result {name} has a NUL character"))
        }
        _ => Ok(()),
    })
}
