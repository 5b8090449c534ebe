//! Reads settings from their sources. In order of priority: flags, variables `CRONCLAVE_...`,
//! variables `DKRON_...`, the configuration file, defaults.
//!
//! [`Sources::gather`] returns one value for each setting, with its source. As in Dkron, an
//! empty value counts as not set.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use cronclave_config::settings::{self, Key, Kind, Raw, Settings};
use cronclave_formats::setting_values::MASK;
use cronclave_jobs::executors::redact::without_password;
use cronclave_process::exit::ExitError;
use cronclave_schedule::values::text_of;
use serde_json::Value;

use crate::config_file;

/// The prefixes of environment variables, in order of priority.
const ENV_PREFIXES: [&str; 2] = ["CRONCLAVE_", "DKRON_"];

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
    /// The defaults of `--dev`, if it is given.
    pub(crate) dev: Option<Settings>,
}

impl Sources {
    /// Returns the value and the source of each setting.
    ///
    /// # Errors
    /// If the file cannot be read, or a value in it has the wrong type for its key.
    pub(crate) fn gather(&self) -> Result<Settings, ExitError> {
        let (file, mut warnings) = match &self.config {
            Some(path) => (Some(path.clone()), Vec::new()),
            // With `--dev` the usual places are ignored: a file there belongs to the real node.
            None if self.dev.is_some() => (None, Vec::new()),
            None => config_file::find(&self.directories),
        };
        let in_file = file.as_deref().map(|path| read_file(path, &mut warnings)).transpose()?;
        let mut in_file = in_file.unwrap_or_default();
        let mut settings = Settings { file, warnings, ..self.dev.clone().unwrap_or_default() };
        for setting in settings.iter_mut() {
            let key = setting.key;
            let flag =
                self.flags.get(key.name).cloned().map(|raw| (raw, format!("--{}", key.name)));
            let given = [flag, self.variable(key), in_file.remove(key.name)];
            if let Some((raw, origin)) =
                given.into_iter().flatten().find(|(raw, _)| !raw.is_empty())
            {
                (setting.value, setting.origin) = (raw, Some(origin));
            }
        }
        Ok(settings)
    }

    /// Returns the value and the name of the first variable that is set.
    fn variable(&self, key: &Key) -> Option<(Raw, String)> {
        let names = |prefix| key.names().map(move |name| format!("{prefix}{name}"));
        ENV_PREFIXES.into_iter().flat_map(names).find_map(|name| {
            let name = name.to_ascii_uppercase().replace('-', "_");
            let text = self.env.get(&name).filter(|text| !text.is_empty())?;
            // A variable may be filled from a file with a byte-order mark.
            Some((Raw::of_text(key.kind, text.trim_start_matches('\u{feff}')), name))
        })
    }
}

/// Returns the settings in a configuration file by name, each with the path of the file.
fn read_file(
    path: &Path,
    warnings: &mut Vec<String>,
) -> Result<BTreeMap<&'static str, (Raw, String)>, ExitError> {
    let shown = path.display();
    let is_of_dkron = path.file_stem().is_some_and(|stem| stem == "dkron");
    let mut found = BTreeMap::new();
    for (written, value) in config_file::read(path, warnings)? {
        let Some(key) = settings::find(&written) else {
            let hint = settings::nearest(&written).map(|name| format!("; did you mean {name}?"));
            warnings.push(format!("{shown}: unknown key {written}{}", hint.unwrap_or_default()));
            continue;
        };
        let raw = shape(key.kind, &value).map_err(|right| {
            let value = if key.is_secret { MASK.to_owned() } else { value.to_string() };
            let value = without_password(&value);
            ExitError::Usage(format!("{shown}: {written}: {value} is not valid: expected {right}"))
        })?;
        let is_blank = |list: &[String]| list.iter().all(|entry| entry.trim().is_empty());
        let has_entry = matches!(&raw, Some(Raw::List(list)) if !is_blank(list));
        if key.kind == Kind::AllowList && !has_entry {
            warnings.push(format!(
                "{shown}: {written} is empty, which restricts nothing: add an entry, or remove the \
                 key"
            ));
        }
        let Some(mut raw) = raw else { continue };
        if let (true, Raw::Map(tags)) = (is_of_dkron, &mut raw) {
            // Dkron converts the keys of tags to lower case, and its jobs use them in that form.
            for (key, value) in tags.clone() {
                tags.entry(key.to_lowercase()).or_insert(value);
            }
        }
        if found.insert(key.name, (raw, shown.to_string())).is_some() {
            warnings.push(format!("{shown}: {} is set twice; {written} is used", key.name));
        }
    }
    Ok(found)
}

/// Converts a value of a file. Returns `None` for null. The error says what is valid.
fn shape(kind: Kind, value: &Value) -> Result<Option<Raw>, &'static str> {
    let raw = match value {
        Value::Null => return Ok(None),
        Value::String(text) => Some(Raw::of_text(kind, text)),
        Value::Array(list) if kind.is_list() => {
            list.iter().map(text_of).collect::<Option<_>>().map(Raw::List)
        }
        Value::Object(map) if kind == Kind::Tags => {
            let texts = map.iter().map(|(key, value)| Some((key.clone(), text_of(value)?)));
            texts.collect::<Option<_>>().map(Raw::Map)
        }
        Value::Bool(_) if matches!(kind, Kind::Number | Kind::Duration | Kind::Timeout) => None,
        Value::Bool(_) | Value::Number(_) if !kind.is_list() => text_of(value).map(Raw::Text),
        Value::Bool(_) | Value::Number(_) | Value::Array(_) | Value::Object(_) => None,
    };
    raw.map(Some).ok_or(match kind {
        Kind::Switch => "true or false",
        Kind::Text | Kind::Zone => "a string (in quotes, if it looks like a number or a list)",
        Kind::Number => "a whole number",
        Kind::Duration | Kind::Timeout => "a duration such as 30s or 1h30m",
        Kind::List | Kind::AllowList => "a list of strings",
        Kind::Tags => "keys with strings (in quotes, if they look like numbers)",
    })
}
