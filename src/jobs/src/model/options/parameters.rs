//! Typed parameters of a job: [`Params`].

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use chrono_tz::Tz;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::macros::choice;
use super::pattern::{Pattern, Steps};
use super::value::{self, Choice, OptionValue};
use super::{JobOption, OptionKind};
use crate::collections::insertion::InsertAll as _;
use crate::executors::Quoted;
use crate::model::json_fields::{Fields, SpecError, expected};
use crate::model::run_values::{self, Datum, Values};
use crate::values;

/// The most parameters of a job.
pub const PARAMS_MAX: usize = 64;

/// The most bytes of the parameters of a run.
pub const PARAMS_LEN_MAX: usize = 16 << 10;

choice! {
    /// The type of a parameter.
    #[non_exhaustive]
    pub enum ParamType {
        /// Any text.
        #[default]
        Text = "text",
        /// A whole number.
        Integer = "integer",
        /// `true` or `false`.
        Boolean = "boolean",
        /// A day, such as `2026-12-24`.
        Date = "date",
        /// One of the texts in `of`.
        Choice = "choice",
        /// A list of texts.
        List = "list",
    }
}

/// The declaration of a parameter.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Param {
    /// The type of its values.
    pub kind: ParamType,
    /// The value for a run that is given none. Without it the parameter is required.
    pub default: Option<Datum>,
    /// An explanation for people; may be empty.
    pub description: String,
    /// The allowed texts of a choice, or of the elements of a list.
    pub of: Vec<String>,
    /// A regular expression that a whole text or element has to match; may be empty.
    pub pattern: String,
    /// The least value of an integer, or the least length of a text or list.
    pub min: Option<i64>,
    /// The greatest value of an integer, or the greatest length of a text or list.
    pub max: Option<i64>,
    /// Whether the pattern is too large for version 0.5.0. Finding that out is slow.
    #[serde(default, rename = "has_large_pattern@2")]
    #[doc(hidden)]
    pub has_large_pattern: bool,
    /// Whether the author accepts that a command may run its value as code.
    #[serde(default, rename = "is_trusted@2")]
    pub(crate) is_trusted: bool,
}

/// The parameters of a job, by name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Params(BTreeMap<String, Param>);

impl Params {
    /// Returns whether the job has no parameters.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the parameters, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = (&String, &Param)> {
        self.0.iter()
    }

    /// Returns the parameter with this name.
    ///
    /// # Errors
    /// If there is none. The text lists those that exist.
    pub fn get(&self, name: &str) -> Result<&Param, String> {
        self.0.get(name).ok_or_else(|| {
            let known: Vec<&str> = self.0.keys().map(String::as_str).collect();
            let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
            format!("unknown parameter {}: the job has {known}", Quoted::new(name))
        })
    }

    /// Returns `values`, and the defaults of the parameters that it lacks.
    #[doc(hidden)]
    pub fn with_defaults(&self, mut values: Values) -> Values {
        for (name, default) in
            self.0.iter().filter_map(|(name, it)| Some((name, it.default.as_ref()?)))
        {
            values.entry(name.clone()).or_insert_with(|| default.clone());
        }
        values
    }

    /// Returns the parameters of a run that is given these values, as people write them.
    ///
    /// # Errors
    /// If a name is unknown, a value is not suitable, or a required one is missing.
    pub fn of_run(&self, given: &Values) -> Result<Values, String> {
        check_len(given)?;
        let (mut values, mut steps) = (Values::new(), Steps::default());
        for (name, datum) in given {
            let name = name.trim().to_ascii_lowercase();
            let (param, value) = (self.get(&name)?, datum.value());
            // A form sends the fields that were left empty.
            let is_empty = value == "" && !matches!(param.kind, ParamType::Text | ParamType::List);
            if value.is_null() || is_empty {
                continue;
            }
            let datum = param.read_within(&value, &mut steps);
            let datum = datum.map_err(|why| format!("the parameter {name} {why}"))?;
            if values.insert(name.clone(), datum).is_some() {
                return Err(format!("the parameter {name} is given twice"));
            }
        }
        let values = self.with_defaults(values);
        if let Some(name) = self.0.keys().find(|name| !values.contains_key(*name)) {
            return Err(format!("the parameter {name} is required, and has no value"));
        }
        check_len(&values).map(|()| values)
    }
}

fn check_len(values: &Values) -> Result<(), String> {
    match run_values::len_of(values) {
        0..=PARAMS_LEN_MAX => Ok(()),
        len => {
            Err(format!("the parameters have {len} bytes: at most {PARAMS_LEN_MAX} are allowed"))
        }
    }
}

impl Param {
    /// Reads a value as people write it. The error continues a sentence about the parameter.
    pub(super) fn read(&self, value: &Value) -> Result<Datum, String> {
        self.read_within(value, &mut Steps::default())
    }

    fn read_within(&self, value: &Value, steps: &mut Steps) -> Result<Datum, String> {
        let wrong = |what: &str| {
            let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            format!("must be {what}, not {}", Quoted::new(&text))
        };
        let text = || values::text_of(value).ok_or_else(|| wrong("a text"));
        let read = match self.kind {
            ParamType::Text | ParamType::Choice => {
                let text = self.read_texts(vec![text()?], steps)?.concat();
                self.check_range(text.chars().count(), " characters long")?;
                json!(text)
            }
            ParamType::Integer => {
                let number = text().ok().and_then(|text| text.trim().parse::<i64>().ok());
                let number = number.ok_or_else(|| wrong("a whole number"))?;
                self.check_range(number, "")?;
                json!(number)
            }
            ParamType::Boolean => {
                json!(values::boolean(&text()?).map_err(|_| wrong("true or false"))?)
            }
            ParamType::Date => {
                json!(date(&text()?).ok_or_else(|| wrong("a date such as 2026-12-24"))?)
            }
            ParamType::List => {
                let items = items(value).ok_or_else(|| wrong("a list of texts"))?;
                self.check_range(items.len(), " elements long")?;
                json!(self.read_texts(items, steps)?)
            }
        };
        Ok(Datum::from(&read))
    }

    /// Checks a text, or the elements of a list.
    fn read_texts(&self, texts: Vec<String>, steps: &mut Steps) -> Result<Vec<String>, String> {
        if !self.of.is_empty() {
            return self.choose(&texts);
        }
        let pattern = (!self.pattern.is_empty()).then(|| Pattern::parse(&self.pattern));
        let (pattern, shown) = (pattern.transpose()?, Quoted::new(&self.pattern));
        let checked = texts.iter().try_for_each(|text| {
            let quoted = Quoted::new(text);
            if text.contains('\0') {
                return Err("must not have a NUL character".to_owned());
            }
            match pattern.as_ref().map(|pattern| pattern.matches(text, steps)) {
                None if text.starts_with('-') => Err(format!(
                    "{quoted} begins with -, which a command could take for an option: allow that \
                     with a pattern"
                )),
                None | Some(Some(true)) => Ok(()),
                Some(Some(false)) => Err(format!("must match {shown}, which {quoted} does not")),
                Some(None) => Err(format!(
                    "takes too long to compare with {shown}: shorten it, or simplify the pattern"
                )),
            }
        });
        checked.map(|()| texts)
    }

    /// Returns the texts in the spelling that they have in `of`.
    fn choose(&self, texts: &[String]) -> Result<Vec<String>, String> {
        let exact: BTreeSet<&String> = self.of.iter().insert_all();
        let similar: LazyCell<BTreeMap<String, &String>, _> = LazyCell::new(|| {
            self.of.iter().rev().map(|it| (it.to_ascii_lowercase(), it)).insert_all()
        });
        let known = |text: &String| {
            let found = exact.get(text).or_else(|| similar.get(&text.trim().to_ascii_lowercase()));
            found.map(|it| (*it).clone()).ok_or_else(|| {
                format!("must be one of {}, not {}", self.of.join(", "), Quoted::new(text))
            })
        };
        texts.iter().map(known).collect()
    }

    fn check_range(&self, number: impl TryInto<i64>, unit: &str) -> Result<(), String> {
        match (self.min, self.max, number.try_into().unwrap_or(i64::MAX)) {
            (Some(min), _, it) if it < min => {
                Err(format!("must be at least {min}{unit}, not {it}"))
            }
            (_, Some(max), it) if it > max => Err(format!("must be at most {max}{unit}, not {it}")),
            _ => Ok(()),
        }
    }

    /// Reads a declaration. A single value is the default of a parameter of its type.
    fn declared(value: Value) -> Result<Self, SpecError> {
        let object = match value {
            Value::Object(object) => object,
            Value::Null
            | Value::Bool(_)
            | Value::Number(_)
            | Value::String(_)
            | Value::Array(_) => [("default".to_owned(), value)].into_iter().insert_all(),
        };
        let mut fields = Fields::in_lower_case(object.into_iter().collect());
        let (kind, default) = (fields.text("type")?, fields.take("default"));
        let of = fields.take("of").or_else(|| fields.take("choices"));
        let of = of.map(|of| items(&of).ok_or_else(|| expected("of", "a list", &of)));
        let of = of.transpose()?.unwrap_or_default();
        let kind = match &default {
            _ if !kind.trim().is_empty() => ParamType::parse(&kind, "type")?,
            Some(Value::Array(_)) => ParamType::List,
            _ if !of.is_empty() => ParamType::Choice,
            Some(Value::Bool(_)) => ParamType::Boolean,
            Some(Value::Number(_)) => ParamType::Integer,
            Some(_) | None => ParamType::Text,
        };
        let mut bound = |field: &str| {
            let number = |it: Value| {
                let number = values::text_of(&it).and_then(|text| text.trim().parse().ok());
                number.ok_or_else(|| expected(field, "a whole number", &it))
            };
            fields.take(field).map(number).transpose()
        };
        let (min, max) = (bound("min")?, bound("max")?);
        let (description, pattern) = (fields.text("description")?, fields.text("pattern")?);
        let is_trusted = fields.written_flag("trusted")?;
        fields.check_rest("type, default, description, of, pattern, min, max, trusted")?;
        let param =
            Self { kind, description, of, pattern, min, max, is_trusted, ..Self::default() };
        param.check().map_err(SpecError::Invalid)?;
        let default = default.map(|value| param.read(&value)).transpose();
        let default = default.map_err(|why| SpecError::Invalid(format!("the default {why}")))?;
        Ok(Self { default, has_large_pattern: Pattern::is_after_0_5(&param.pattern), ..param })
    }

    /// Checks that the restrictions fit the type and each other.
    fn check(&self) -> Result<(), String> {
        let is = |kinds: &[ParamType]| kinds.contains(&self.kind);
        let has_range = self.min.is_some() || self.max.is_some();
        let unfit = [
            ("of", !self.of.is_empty() && !is(&[ParamType::Choice, ParamType::List])),
            ("pattern", !self.pattern.is_empty() && !is(&[ParamType::Text, ParamType::List])),
            (
                "min or max",
                has_range && !is(&[ParamType::Text, ParamType::Integer, ParamType::List]),
            ),
        ];
        if let Some((field, _)) = unfit.iter().find(|(_, is_unfit)| *is_unfit) {
            return Err(format!("the type {} cannot have {field}", self.kind.as_str()));
        }
        if self.kind == ParamType::Choice && self.of.is_empty() {
            return Err("a choice needs its values in the field of".to_owned());
        }
        if self.min.zip(self.max).is_some_and(|(min, max)| min > max) {
            return Err("min is greater than max".to_owned());
        }
        Pattern::check(&self.pattern)
    }

    fn shown(&self) -> Value {
        let fields = [
            ("type", Some(json!(self.kind.as_str()))),
            ("default", self.default.as_ref().map(Datum::value)),
            ("description", (!self.description.is_empty()).then(|| json!(self.description))),
            ("of", (!self.of.is_empty()).then(|| json!(self.of))),
            ("pattern", (!self.pattern.is_empty()).then(|| json!(self.pattern))),
            ("min", self.min.map(Value::from)),
            ("max", self.max.map(Value::from)),
            ("trusted", self.is_trusted.then_some(json!(true))),
        ];
        value::object(fields)
    }
}

/// Reads a day in any spelling of [`values`], and returns it as `2026-12-24`.
fn date(text: &str) -> Option<String> {
    let time = values::time(text, Some(Tz::UTC)).ok().filter(|_| !text.contains(':'))?;
    Some(time.to_utc()?.date_naive().to_string())
}

/// Reads a list of texts: a list, a JSON list in a text, or a text with commas or line ends.
fn items(value: &Value) -> Option<Vec<String>> {
    if let Value::Array(items) = value {
        return items.iter().filter(|it| !it.is_null()).map(values::text_of).collect();
    }
    let text = values::text_of(value)?;
    if text.trim_start().starts_with('[') {
        return items(&Value::Array(serde_json::from_str(&text).ok()?));
    }
    let parts = text.split([',', '\n']).map(str::trim).filter(|part| !part.is_empty());
    Some(parts.map(str::to_owned).collect())
}

impl OptionValue for Params {
    type Shown<'a> = Option<Value>;
    const KIND: OptionKind = OptionKind::Object;

    fn read(fields: &mut Fields, option: &JobOption) -> Result<Self, SpecError> {
        let object = match fields.take(option.name) {
            None => return Ok(Self::default()),
            Some(Value::Object(object)) => object,
            Some(other) => return Err(expected(option.name, "an object", &other)),
        };
        if object.len() > PARAMS_MAX {
            let text =
                format!("params has {} names: at most {PARAMS_MAX} are allowed", object.len());
            return Err(SpecError::Invalid(text));
        }
        let mut params = Self::default();
        for (key, value) in object {
            let name =
                run_values::name(&key).map_err(|why| SpecError::Invalid(why).of("params"))?;
            let param = Param::declared(value).map_err(|it| it.of(&format!("parameter {name}")))?;
            if params.0.insert(name.clone(), param).is_some() {
                return Err(SpecError::Invalid(format!("parameter {name}: it is declared twice")));
            }
        }
        check_len(&params.with_defaults(Values::new())).map_err(SpecError::Invalid)?;
        Ok(params)
    }

    fn show(&self, _: &JobOption) -> Option<Value> {
        let shown = self.0.iter().map(|(name, param)| (name.clone(), param.shown()));
        (!self.is_empty()).then(|| Value::Object(shown.insert_all()))
    }
}
