//! How each type of a job option is read from JSON and shown: [`OptionValue`].

use std::time::Duration;

use serde_json::Value;

use super::{
    CatchUp, JobOption, LEASE_MAX, LEASE_MIN, MANAGER_LEN_MAX, NAMES_MAX, OptionKind, PRIORITY_MAX,
};
use crate::collections::insertion::InsertAll as _;
use crate::collections::string_map::StringMap;
use crate::id::JobName;
use crate::model::json_fields::{Fields, SpecError, expected};
use crate::schedule::{format_go_duration, parse_go_duration};

/// The longest duration that a job can have in any field.
const DURATION_MAX: Duration = Duration::from_secs(10 * 366 * 86_400);

/// The shortest pause before a retry that a job can set.
const BACKOFF_MIN: Duration = Duration::from_millis(1);

/// The most characters of a description, which every list of jobs carries.
const DESCRIPTION_LEN_MAX: usize = 4_096;

/// The stored type of an option. Its default value means that the option is not set.
pub(super) trait OptionValue: Default + 'static {
    /// The type in the API. Its default value is left out of answers.
    type Shown<'a>;
    const KIND: OptionKind;

    fn read(fields: &mut Fields, option: &JobOption) -> Result<Self, SpecError>;
    fn show(&self, option: &JobOption) -> Self::Shown<'_>;
}

/// Returns whether a stored or shown value means that its option is not set.
pub(super) fn is_unset<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// A flag is stored as whether it differs from its default.
impl OptionValue for bool {
    type Shown<'a> = Option<Self>;
    const KIND: OptionKind = OptionKind::Flag;

    fn read(fields: &mut Fields, option: &JobOption) -> Result<Self, SpecError> {
        let default = option.is_on_by_default();
        Ok(fields.flag_or(option.name, default)? != default)
    }

    fn show(&self, option: &JobOption) -> Option<Self> {
        self.then(|| !option.is_on_by_default())
    }
}

impl OptionValue for Option<u32> {
    type Shown<'a> = Self;
    const KIND: OptionKind = OptionKind::Count;

    fn read(fields: &mut Fields, option: &JobOption) -> Result<Self, SpecError> {
        Ok(Some(fields.count(option.name)?).filter(|count| *count > 0))
    }

    fn show(&self, _: &JobOption) -> Self {
        *self
    }
}

/// A priority.
impl OptionValue for i32 {
    type Shown<'a> = Option<Self>;
    const KIND: OptionKind = OptionKind::Priority;

    fn read(fields: &mut Fields, option: &JobOption) -> Result<Self, SpecError> {
        let Some(value) = fields.take(option.name) else { return Ok(0) };
        let number = value.as_i64().and_then(|number| Self::try_from(number).ok());
        number.filter(|number| (-PRIORITY_MAX..=PRIORITY_MAX).contains(number)).ok_or_else(|| {
            let range = format!("a whole number from -{PRIORITY_MAX} to {PRIORITY_MAX}");
            expected(option.name, &range, &value)
        })
    }

    fn show(&self, _: &JobOption) -> Option<Self> {
        Some(*self).filter(|number| *number != 0)
    }
}

/// Tags of nodes, without counts.
impl OptionValue for StringMap {
    type Shown<'a> = Option<Value>;
    const KIND: OptionKind = OptionKind::Tags;

    fn read(fields: &mut Fields, &JobOption { name, .. }: &JobOption) -> Result<Self, SpecError> {
        let tags = fields.texts(name)?;
        let invalid = |why: String| Err(SpecError::Invalid(format!("{name} {why}")));
        if tags.len() > NAMES_MAX {
            return invalid(format!("has more than {NAMES_MAX} tags"));
        }
        if let Some((key, _)) = tags.iter().find(|(_, value)| value.contains(':')) {
            return invalid(format!("has a count in {key:?}: the number of nodes belongs in tags"));
        }
        Ok(tags)
    }

    fn show(&self, _: &JobOption) -> Option<Value> {
        (!self.is_empty()).then(|| self.iter().collect())
    }
}

/// A duration in Go's syntax, or a number of seconds.
impl OptionValue for Option<Duration> {
    type Shown<'a> = Option<String>;
    const KIND: OptionKind = OptionKind::Duration;

    fn read(fields: &mut Fields, option: &JobOption) -> Result<Self, SpecError> {
        duration(fields, option.name)
    }

    fn show(&self, _: &JobOption) -> Option<String> {
        self.map(format_go_duration)
    }
}

/// Reads the duration in the field `name`.
pub(super) fn duration(fields: &mut Fields, name: &str) -> Result<Option<Duration>, SpecError> {
    let value = match fields.take(name) {
        None => return Ok(None),
        Some(Value::Number(secs)) => {
            secs.as_f64().and_then(|secs| Duration::try_from_secs_f64(secs).ok())
        }
        Some(Value::String(text)) if text.trim().is_empty() => return Ok(None),
        Some(Value::String(text)) => parse_go_duration(text.trim()).ok(),
        Some(other) => return Err(expected(name, "a duration", &other)),
    };
    let value = value.filter(|value| *value <= DURATION_MAX);
    value.map(Some).ok_or_else(|| {
        SpecError::Invalid(format!(
            "{name} must be a duration of at most 10 years, for example 90s, 5min, 1h30m or 1d"
        ))
    })
}

/// Reads a time limit; 0 means none.
pub(super) fn limit(fields: &mut Fields, it: &JobOption) -> Result<Option<Duration>, SpecError> {
    Ok(duration(fields, it.name)?.filter(|limit| !limit.is_zero()))
}

/// Reads the length of a lease; 0 means none.
pub(super) fn lease_length(
    fields: &mut Fields,
    it: &JobOption,
) -> Result<Option<Duration>, SpecError> {
    match limit(fields, it)? {
        Some(lease) if !(LEASE_MIN..=LEASE_MAX).contains(&lease) => {
            let [given, min, max] = [lease, LEASE_MIN, LEASE_MAX].map(format_go_duration);
            Err(SpecError::Invalid(format!("{} must be from {min} to {max}, not {given}", it.name)))
        }
        lease => Ok(lease),
    }
}

/// Reads a pause between two attempts.
pub(super) fn pause(fields: &mut Fields, it: &JobOption) -> Result<Option<Duration>, SpecError> {
    pause_of(fields, it.name)
}

/// As [`pause`], for the field `name`.
pub(super) fn pause_of(fields: &mut Fields, name: &str) -> Result<Option<Duration>, SpecError> {
    Ok(duration(fields, name)?.map(|pause| pause.max(BACKOFF_MIN)))
}

/// Returns an object with those of the fields that have a value.
pub(super) fn object<const N: usize>(fields: [(&str, Option<Value>); N]) -> Value {
    let given = fields.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?)));
    Value::Object(given.insert_all())
}

/// Reads a text that can have several lines.
pub(super) fn prose(
    fields: &mut Fields,
    &JobOption { name, .. }: &JobOption,
) -> Result<String, SpecError> {
    let text = fields.text(name)?.trim().replace("\r\n", "\n");
    let invalid = |why: &str| Err(SpecError::Invalid(format!("{name} {why}")));
    if text.chars().count() > DESCRIPTION_LEN_MAX {
        return invalid(&format!("is longer than {DESCRIPTION_LEN_MAX} characters"));
    }
    if text.contains(|c: char| c.is_control() && c != '\n' && c != '\t') {
        return invalid("has a control character other than a line break or a tab");
    }
    Ok(text)
}

/// One short line.
impl OptionValue for String {
    type Shown<'a> = Option<&'a str>;
    const KIND: OptionKind = OptionKind::Text;

    fn read(fields: &mut Fields, &JobOption { name, .. }: &JobOption) -> Result<Self, SpecError> {
        let text = fields.text(name)?;
        let invalid = |why: &str| Err(SpecError::Invalid(format!("{name} {text:?} {why}")));
        if text.chars().count() > MANAGER_LEN_MAX {
            return invalid(&format!("is longer than {MANAGER_LEN_MAX} characters"));
        }
        if text.chars().any(char::is_control) {
            return invalid("has a control character, such as a line break");
        }
        Ok(text)
    }

    fn show(&self, _: &JobOption) -> Option<&str> {
        Some(self.as_str()).filter(|text| !text.is_empty())
    }
}

/// The names in the alias, followed by the other ones in the option itself.
impl OptionValue for Vec<String> {
    type Shown<'a> = &'a [String];
    const KIND: OptionKind = OptionKind::Names;

    fn read(fields: &mut Fields, option: &JobOption) -> Result<Self, SpecError> {
        let mut names = option.alias.map_or(Ok(Self::new()), |alias| list(fields, alias))?;
        for name in list(fields, option.name)? {
            if !names.contains(&name) {
                names.push(name);
            }
        }
        if names.len() > NAMES_MAX {
            let (list, len) = (option.name, names.len());
            let text = format!("{list} has {len} names, but at most {NAMES_MAX} are allowed");
            return Err(SpecError::Invalid(text));
        }
        Ok(names)
    }

    fn show(&self, _: &JobOption) -> &[String] {
        self
    }
}

/// Parent jobs.
impl OptionValue for Vec<JobName> {
    type Shown<'a> = Vec<&'a str>;
    const KIND: OptionKind = OptionKind::Names;

    fn read(fields: &mut Fields, option: &JobOption) -> Result<Self, SpecError> {
        let parent = |text: &String| {
            JobName::new(text).map_err(|why| SpecError::Invalid(format!("parent {text:?}: {why}")))
        };
        Vec::<String>::read(fields, option)?.iter().map(parent).collect()
    }

    fn show(&self, _: &JobOption) -> Vec<&str> {
        self.iter().map(JobName::as_str).collect()
    }
}

/// Reads a string or a list of strings. Empty strings are ignored.
pub(super) fn list(fields: &mut Fields, field: &str) -> Result<Vec<String>, SpecError> {
    let items = match fields.take(field) {
        None => return Ok(Vec::new()),
        Some(Value::String(text)) => vec![Value::String(text)],
        Some(Value::Array(items)) => items,
        Some(other) => return Err(expected(field, "a list of strings", &other)),
    };
    let text = |value| match value {
        Value::String(text) => Ok(text.trim().to_owned()),
        Value::Null => Ok(String::new()),
        other @ (Value::Bool(_) | Value::Number(_) | Value::Array(_) | Value::Object(_)) => {
            Err(expected(field, "a list of strings", &other))
        }
    };
    let texts: Vec<String> = items.into_iter().map(text).collect::<Result<_, _>>()?;
    Ok(texts.into_iter().filter(|text| !text.is_empty()).collect())
}

/// An enum with a word for each variant. The macro `choice!` declares one.
pub(super) trait Choice: Copy + Default + PartialEq + 'static {
    const VALUES: &[Self];
    /// The words for `VALUES`, in the same order.
    const WORDS: &[&str];

    fn word(self) -> &'static str;

    /// Returns the variant for a word in any case, or the default for a blank text.
    fn parse(text: &str, field: &str) -> Result<Self, SpecError> {
        let text = text.trim();
        let known = Self::VALUES.iter().copied().find(|it| text.eq_ignore_ascii_case(it.word()));
        known.or_else(|| text.is_empty().then(Self::default)).ok_or_else(|| {
            let words = Self::WORDS.join(", ");
            SpecError::Invalid(format!("{field} {text:?} must be one of {words}"))
        })
    }
}

impl<T: Choice> OptionValue for T {
    type Shown<'a> = Option<&'static str>;
    const KIND: OptionKind = OptionKind::Choice(T::WORDS);

    fn read(fields: &mut Fields, option: &JobOption) -> Result<Self, SpecError> {
        T::parse(&fields.text(option.name)?, option.name)
    }

    fn show(&self, _: &JobOption) -> Option<&'static str> {
        (!is_unset(self)).then(|| self.word())
    }
}

/// A choice whose default is that of the cluster.
impl OptionValue for Option<CatchUp> {
    type Shown<'a> = Option<&'static str>;
    const KIND: OptionKind = CatchUp::KIND;

    fn read(fields: &mut Fields, option: &JobOption) -> Result<Self, SpecError> {
        let text = fields.text(option.name)?;
        (!text.is_empty()).then(|| CatchUp::parse(&text, option.name)).transpose()
    }

    fn show(&self, _: &JobOption) -> Option<&'static str> {
        self.map(CatchUp::as_str)
    }
}
