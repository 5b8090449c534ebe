//! [`Setting`]: the value of a setting as it was written, with its source and its type.

use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;
use std::ops::Deref;

use cronclave_jobs::executors::redact::without_password;
use cronclave_process::exit::ExitError;
use cronclave_schedule::values;

use super::key::{Key, Kind, Standing};

/// The type of a setting.
pub trait Type {
    /// How a value is written.
    const KIND: Kind = Kind::Text;
    /// The checked value.
    type Value;

    /// Checks and converts a value.
    fn read(found: &Found) -> Result<Self::Value, ExitError>;

    /// Returns a sentence with the bounds of the values, for the description.
    fn range() -> Option<String> {
        None
    }
}

/// A setting of the type `T`. Its value is checked when it is read.
pub struct Setting<T>(pub(super) Found, PhantomData<T>);

impl<T: Type> Setting<T> {
    /// Returns the setting with its default.
    pub(super) fn new(key: &'static Key) -> Self {
        let value = Raw::of_text(key.kind, key.default);
        Self(Found { key, value, origin: None }, PhantomData)
    }

    /// Returns the value, or an error that names the setting, the source and what is valid.
    pub fn get(&self) -> Result<T::Value, ExitError> {
        T::read(self)
    }

    /// Returns the error for a value with which a node must not start.
    pub(super) fn check(&self) -> Result<(), ExitError> {
        let is_checked = self.key.standing == Standing::Built && !self.key.is_lenient;
        if is_checked { self.get().map(drop) } else { Ok(()) }
    }

    /// Sets the value that `--dev` implies.
    pub fn imply(&mut self, value: impl ToString) {
        self.0.value = Raw::of_text(T::KIND, &value.to_string());
        self.0.origin = Some("--dev".to_owned());
    }
}

impl<T> Clone for Setting<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone(), PhantomData)
    }
}

impl<T> Deref for Setting<T> {
    type Target = Found;

    fn deref(&self) -> &Found {
        &self.0
    }
}

/// A setting of any type.
#[derive(Clone, Debug)]
pub struct Found {
    /// The declaration.
    pub key: &'static Key,
    /// The value.
    pub value: Raw,
    /// The flag, variable or file with the value. `None` for the default.
    pub origin: Option<String>,
}

impl Found {
    /// Whether the setting was set, and to a value other than "off".
    pub fn is_set(&self) -> bool {
        self.origin.is_some() && values::boolean(self.written()) != Ok(false)
    }

    /// Returns the source of the value, as an operator would look for it.
    pub fn source(&self) -> &str {
        self.origin.as_deref().unwrap_or("default")
    }

    /// Returns the error for `value`, a part of this setting. `right` says what is valid.
    pub fn wrong_part(&self, value: &str, right: impl fmt::Display) -> ExitError {
        let (name, origin) = (self.key.name, self.source());
        // A wrong secret may be almost the right one, so it is not shown.
        let is_hidden = self.key.is_secret && !value.is_empty();
        let value = if is_hidden { "***".into() } else { without_password(value) };
        ExitError::Usage(format!(
            "{name}: \"{value}\" (from {origin}) is not valid: expected {right}"
        ))
    }

    /// Returns the error for the whole value. `right` says what is valid.
    pub fn wrong(&self, right: impl fmt::Display) -> ExitError {
        self.wrong_part(self.trimmed(), right)
    }

    /// Returns what `parse` makes of the text, unless that is empty.
    pub fn parsed<T, E: fmt::Display>(
        &self,
        parse: fn(&str) -> Result<T, E>,
    ) -> Result<Option<T>, ExitError> {
        let text = Some(self.trimmed()).filter(|text| !text.is_empty());
        text.map(parse).transpose().map_err(|right| self.wrong(right))
    }

    /// Returns the text, which is empty for a list or a map.
    pub(super) fn written(&self) -> &str {
        if let Raw::Text(text) = &self.value { text } else { "" }
    }

    /// Returns the text without surrounding white space.
    pub(super) fn trimmed(&self) -> &str {
        self.written().trim()
    }

    /// Returns the entries of a list.
    pub(super) fn entries(&self) -> &[String] {
        if let Raw::List(list) = &self.value { list } else { &[] }
    }
}

/// The value of a setting before it is checked.
#[derive(Clone)]
pub enum Raw {
    /// A single text.
    Text(String),
    /// A list of texts.
    List(Vec<String>),
    /// Texts by key. The case of the keys is kept.
    Map(BTreeMap<String, String>),
}

impl Raw {
    /// Returns the value that is written as one text, as in a variable.
    pub fn of_text(kind: Kind, text: &str) -> Self {
        let split = if kind == Kind::Tags { split_words } else { split_list };
        if kind.is_list() { Self::List(split(text)) } else { Self::Text(text.to_owned()) }
    }

    /// Whether the value is empty, which counts as not set, as in Dkron.
    pub fn is_empty(&self) -> bool {
        match self {
            Self::Text(text) => text.is_empty(),
            Self::List(list) => list.is_empty(),
            Self::Map(map) => map.is_empty(),
        }
    }
}

impl fmt::Debug for Raw {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Only the key of a setting says whether the value is secret, so no value is printed.
        f.write_str(if self.is_empty() { "nothing" } else { "***" })
    }
}

/// Splits a list at its commas. Commas in quotes belong to an entry, as in `provider=k8s
/// label_selector="app=cron,tier=prod"`, unless a quote is not closed.
pub fn split_list(text: &str) -> Vec<String> {
    let (mut quote, mut last) = (None, ' ');
    let mut ends = |next: char| {
        let may_open = last.is_whitespace() || matches!(last, '=' | ',');
        quote = match quote {
            None if may_open && matches!(next, '"' | '\'') => Some(next),
            Some(open) if open == next => None,
            known => known,
        };
        last = next;
        next == ',' && quote.is_none()
    };
    let mut entries: Vec<&str> = text.split(&mut ends).collect();
    if quote.is_some() {
        entries = text.split(',').collect();
    }
    entries.into_iter().map(str::trim).filter(|t| !t.is_empty()).map(str::to_owned).collect()
}

/// Splits tags at white space, as Dkron does. A comma beside it belongs to no tag.
fn split_words(text: &str) -> Vec<String> {
    let words = text.split_whitespace().map(|word| word.trim_matches(','));
    words.filter(|word| !word.is_empty()).map(str::to_owned).collect()
}
