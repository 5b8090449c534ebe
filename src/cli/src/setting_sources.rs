//! Reads settings from their sources. In order of priority: flags, variables `CRONCLAVE_...`,
//! variables `DKRON_...`, the configuration file, defaults.
//!
//! [`Sources::gather`] returns one value for each setting, with its [`Origin`]. As in Dkron, an
//! empty value counts as not set.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

use cronclave_core::executors::redact::without_password;
use cronclave_core::values::text_of;
use cronclave_formats::setting_values::MASK;
use cronclave_process::exit::ExitError;
use cronclave_providers::discovery;
use serde_json::Value;

use crate::setting_keys::{KEYS, Key, Kind, Shown};
use crate::{config_file, setting_keys};

/// The prefixes of environment variables, in order of priority.
const ENV_PREFIXES: [&str; 2] = ["CRONCLAVE_", "DKRON_"];

/// The value of a setting before it is checked.
#[derive(Clone, PartialEq, Eq)]
pub(crate) enum Raw {
    /// A single text.
    Text(String),
    /// A list of texts.
    List(Vec<String>),
    /// Texts by key. The case of the keys is kept.
    Map(BTreeMap<String, String>),
}

impl fmt::Debug for Raw {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Only the key of a setting says whether the value is secret, so no value is printed.
        f.write_str(if self.is_empty() { "nothing" } else { "***" })
    }
}

impl Raw {
    fn is_empty(&self) -> bool {
        match self {
            Self::Text(text) => text.is_empty(),
            Self::List(list) => list.is_empty(),
            Self::Map(map) => map.is_empty(),
        }
    }
}

impl Raw {
    /// Returns the value in a form that can be printed, without secrets.
    pub(crate) fn show(&self, key: &Key) -> String {
        match (key.shown, self) {
            (Shown::Masked, _) if !self.is_empty() => MASK.to_owned(),
            (Shown::Masked, _) => String::new(),
            (Shown::Plain, Self::Text(text)) => without_password(text).into_owned(),
            (Shown::Plain, Self::List(list)) => {
                list.iter().map(|entry| without_secrets(entry)).collect::<Vec<_>>().join(", ")
            }
            (Shown::Plain, Self::Map(map)) => {
                map.iter().map(|(k, v)| format!("{k}={v}")).collect::<Vec<_>>().join(", ")
            }
        }
    }
}

/// Returns an entry of a list without passwords, and without the secrets of an entry that looks up
/// machines.
pub(crate) fn without_secrets(entry: &str) -> String {
    match discovery::is_finder(entry) {
        true => discovery::shown(entry),
        false => without_password(entry).into_owned(),
    }
}

/// The source of a value. Displayed in the form in which an operator would look for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// A command line flag.
    Flag(&'static str),
    /// An environment variable.
    Env(String),
    /// The configuration file.
    File(PathBuf),
    /// Implied by `--dev`.
    Dev,
    /// Not set anywhere.
    Default,
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Flag(name) => write!(f, "--{name}"),
            Self::Env(name) => f.write_str(name),
            Self::File(path) => write!(f, "{}", path.display()),
            Self::Dev => f.write_str("--dev"),
            Self::Default => f.write_str("default"),
        }
    }
}

/// A value and its source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Found {
    /// The value.
    pub(crate) value: Raw,
    /// The source of the value.
    pub(crate) origin: Origin,
}

/// All settings with their sources.
#[derive(Clone, Debug, Default)]
pub(crate) struct Settings {
    /// The values by name, one for each entry of [`KEYS`].
    pub(crate) values: BTreeMap<&'static str, Found>,
    /// The configuration file that was read.
    pub(crate) file: Option<PathBuf>,
    /// Warnings for the operator.
    pub(crate) warnings: Vec<String>,
}

/// The sources of all settings. They can be read repeatedly.
#[derive(Clone, Default)]
pub(crate) struct Sources {
    /// The given flags, by name.
    pub(crate) flags: BTreeMap<&'static str, Raw>,
    /// The environment variables.
    pub(crate) env: BTreeMap<String, String>,
    /// The configuration file. If `None`, it is looked for in `directories`.
    pub(crate) config: Option<PathBuf>,
    /// The directories in which the configuration file is looked for.
    pub(crate) directories: Vec<PathBuf>,
    /// The settings that `--dev` implies, by name. Empty without `--dev`.
    pub(crate) dev: BTreeMap<&'static str, String>,
}

impl fmt::Debug for Sources {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sources").field("config", &self.config).finish_non_exhaustive()
    }
}

impl Sources {
    /// Returns the value and the source of each setting.
    ///
    /// # Errors
    /// If the file cannot be read, or a value in it has the wrong type for its key.
    pub(crate) fn gather(&self) -> Result<Settings, ExitError> {
        let (found, mut warnings) = match &self.config {
            Some(path) => (Some(path.clone()), Vec::new()),
            // With `--dev` the usual places are ignored: a file there belongs to the real node.
            None if !self.dev.is_empty() => (None, Vec::new()),
            None => config_file::find(&self.directories),
        };
        let in_file = match &found {
            Some(path) => read_file(path.clone(), &mut warnings)?,
            None => BTreeMap::new(),
        };
        let mut values = BTreeMap::new();
        for key in KEYS {
            let flag = self.flags.get(key.name).cloned();
            let flag = flag.map(|value| Found { value, origin: Origin::Flag(key.name) });
            let sources = [flag, self.variable(key), in_file.get(key.name).cloned()];
            let said = sources.into_iter().flatten().find(|found| !found.value.is_empty());
            let value = match (said, self.dev.get(key.name)) {
                (Some(found), _) => found,
                (None, Some(text)) => Found { value: Raw::Text(text.clone()), origin: Origin::Dev },
                (None, None) => Found { value: default(key), origin: Origin::Default },
            };
            values.insert(key.name, value);
        }
        Ok(Settings { values, file: found, warnings })
    }

    fn variable(&self, key: &Key) -> Option<Found> {
        for prefix in ENV_PREFIXES {
            for name in [key.name, key.alias] {
                let name = format!("{prefix}{}", name.to_ascii_uppercase().replace('-', "_"));
                let Some(text) = self.env.get(&name).filter(|text| !text.is_empty()) else {
                    continue;
                };
                // A variable may be filled from a file with a byte-order mark.
                let text = text.trim_start_matches('\u{feff}');
                let value = match key.kind {
                    Kind::List => Raw::List(split_list(text)),
                    Kind::Tags => Raw::List(split_words(text)),
                    Kind::Switch | Kind::Text | Kind::Number | Kind::Duration => {
                        Raw::Text(text.to_owned())
                    }
                };
                return Some(Found { value, origin: Origin::Env(name) });
            }
        }
        None
    }
}

/// Splits a list at its commas. Commas in quotes belong to an entry, as in `provider=k8s
/// label_selector="app=cron,tier=prod"`, unless a quote is not closed.
pub(crate) fn split_list(text: &str) -> Vec<String> {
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

fn default(key: &Key) -> Raw {
    match key.kind {
        Kind::List | Kind::Tags => Raw::List(Vec::new()),
        Kind::Switch | Kind::Text | Kind::Number | Kind::Duration => {
            Raw::Text(key.default.to_owned())
        }
    }
}

fn read_file(
    path: PathBuf,
    warnings: &mut Vec<String>,
) -> Result<BTreeMap<&'static str, Found>, ExitError> {
    let shown = path.display();
    let is_of_dkron = path.file_stem().is_some_and(|stem| stem == "dkron");
    let mut found = BTreeMap::new();
    for (written, value) in config_file::read(&path, warnings)? {
        let Some(key) = setting_keys::find(&written) else {
            let hint = match setting_keys::nearest(&written) {
                Some(name) => format!("; did you mean {name}?"),
                None => String::new(),
            };
            warnings.push(format!("{shown}: unknown key {written}{hint}"));
            continue;
        };
        let value = match shape(key, &value) {
            Ok(value) => value,
            Err(right) => {
                let value = match key.shown {
                    Shown::Plain => without_password(&value.to_string()).into_owned(),
                    Shown::Masked => MASK.to_owned(),
                };
                let text = format!("{shown}: {written}: {value} is not valid: expected {right}");
                return Err(ExitError::Usage(text));
            }
        };
        let is_blank = |list: &[String]| list.iter().all(|entry| entry.trim().is_empty());
        let has_entry = matches!(&value, Some(Raw::List(list)) if !is_blank(list));
        if key.kind == Kind::List && key.name.starts_with("allow-") && !has_entry {
            warnings.push(format!(
                "{shown}: {written} is empty, which restricts nothing: add an entry, or remove the \
                 key"
            ));
        }
        let Some(mut value) = value else { continue };
        if let (true, Raw::Map(tags)) = (is_of_dkron, &mut value) {
            // Dkron converts the keys of tags to lower case, and its jobs use them in that form.
            let lower = tags.iter().map(|(key, value)| (key.to_lowercase(), value.clone()));
            for (key, value) in lower.collect::<Vec<_>>() {
                tags.entry(key).or_insert(value);
            }
        }
        let value = Found { value, origin: Origin::File(path.clone()) };
        if found.insert(key.name, value).is_some() {
            warnings.push(format!("{shown}: {} is set twice; {written} is used", key.name));
        }
    }
    Ok(found)
}

/// Converts a value to the type of its key. Returns `None` for null. The error says what is valid.
fn shape(key: &Key, value: &Value) -> Result<Option<Raw>, &'static str> {
    let right = match key.kind {
        Kind::Switch => "true or false",
        Kind::Text => "a string (in quotes, if it looks like a number or a list)",
        Kind::Number => "a whole number",
        Kind::Duration => "a duration such as 30s or 1h30m",
        Kind::List => "a list of strings",
        Kind::Tags => "keys with strings (in quotes, if they look like numbers)",
    };
    let list = |split: fn(&str) -> Vec<String>| match value {
        Value::Array(list) => list.iter().map(text_of).collect::<Option<Vec<_>>>().map(Raw::List),
        Value::String(text) => Some(Raw::List(split(text))),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::Object(_) => None,
    };
    let raw = match (key.kind, value) {
        (_, Value::Null) => return Ok(None),
        (Kind::Tags, Value::Object(map)) => {
            let texts = map.iter().map(|(k, v)| text_of(v).map(|v| (k.clone(), v)));
            texts.collect::<Option<BTreeMap<_, _>>>().map(Raw::Map)
        }
        (Kind::Tags, _) => list(split_words),
        (Kind::List, _) => list(split_list),
        (Kind::Number | Kind::Duration, Value::Bool(_)) => None,
        (Kind::Switch | Kind::Text | Kind::Number | Kind::Duration, _) => {
            text_of(value).map(Raw::Text)
        }
    };
    raw.map(Some).ok_or(right)
}
