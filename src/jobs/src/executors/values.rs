//! Values of settings, as all executors read them: durations, sizes, flags, lists.
//! [`SettingsError`] says why a value cannot be used.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use base64::alphabet::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};

use super::command_words::WordsError;
use super::redact::without_password;
use crate::schedule::parse_go_duration;
use crate::values::{self, ValueError};

/// The settings of a job, by name.
pub(super) type Config = BTreeMap<String, String>;

/// The timeout for a response if the job does not set one.
pub(super) const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);

/// The most characters of a value that are quoted in an error.
const QUOTED_LEN_MAX: usize = 100;

/// Base64 as Go reads it: unused bits in the last character are ignored.
pub(super) const BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new()
        .with_decode_allow_trailing_bits(true)
        .with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// The error for settings that cannot be used. Each message is clear without the job's own values,
/// which are shortened.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SettingsError {
    /// There is no command.
    #[error("executor_config has no \"command\"")]
    NoCommand,
    /// The command cannot be split into words.
    #[error("cannot split the command into words: {0}, in {1}")]
    Words(WordsError, Quoted),
    /// The command has a shell operator, but runs without a shell.
    #[error(
        "the command has {0:?} outside quotes, which needs a shell: set shell to \"true\" in \
         executor_config, or quote the word if it is part of an argument"
    )]
    Operator(char),
    /// The executor has no such setting.
    #[error("executor_config has the unknown key {key}: the {executor} executor supports {known}")]
    UnknownKey {
        /// The key.
        key: Quoted,
        /// The name of the executor.
        executor: &'static str,
        /// All settings of the executor.
        known: String,
    },
    /// A setting is missing that the executor requires.
    #[error("executor_config has no {0:?}")]
    Missing(&'static str),
    /// A value is not valid.
    #[error("{key} {value} is not valid: {cause}")]
    Value {
        /// The name of the setting.
        key: &'static str,
        /// The value.
        value: Quoted,
        /// Why the value is not valid.
        cause: String,
    },
}

/// A text in quotation marks. Only the beginning of a long text is shown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Quoted(String);

impl Quoted {
    /// Quotes `text`.
    pub fn new(text: &str) -> Self {
        match text.char_indices().nth(QUOTED_LEN_MAX) {
            Some((cut, _)) => Self(format!("{:?}...", &text[..cut])),
            None => Self(format!("{text:?}")),
        }
    }
}

impl fmt::Display for Quoted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Returns a setting without surrounding white space, if it is present and not empty.
pub(super) fn setting<'a>(config: &'a BTreeMap<String, String>, key: &str) -> Option<&'a str> {
    config.get(key).map(|value| value.trim()).filter(|value| !value.is_empty())
}

/// Reads a flag, with the words that Go's `strconv.ParseBool` accepts.
pub(super) fn flag(text: &str) -> Option<bool> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Some(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Some(false),
        _ => None,
    }
}

/// Returns whether the value of a flag means "true", in the words of any executor.
pub fn is_on(text: &str) -> bool {
    values::boolean(text) == Ok(true)
}

/// Reads a duration in Go's syntax; 0 means no timeout.
pub(super) fn timeout(text: &str) -> Result<Option<(Duration, String)>, SettingsError> {
    match parse_go_duration(text) {
        Ok(Duration::ZERO) => Ok(None),
        Ok(duration) => Ok(Some((duration, text.to_owned()))),
        Err(_) => Err(wrong("timeout", text, ValueError::DURATION)),
    }
}

/// Reads a number of bytes; 0 means no limit. It may have a fraction and a unit, and each unit is
/// 1,024 times the previous one: `512M`, `512MB`, `512 MiB`, `1.5g`.
pub(super) fn memory(text: &str) -> Result<Option<u64>, SettingsError> {
    match values::size(text).ok() {
        Some(0) => Ok(None),
        Some(bytes) => Ok(Some(bytes)),
        None => {
            Err(wrong("mem_limit", text, "expected bytes, or a number with K, M, G or T: 512M"))
        }
    }
}

/// Reads a number of CPUs, in thousandths; 0 means no limit. `1.5`, `150%` and `1500m` are the
/// same. Linux allows no less than a hundredth of a CPU, so a smaller value is raised to that.
pub(super) fn processors(text: &str) -> Result<Option<u32>, SettingsError> {
    let (number, factor) = match (text.strip_suffix('%'), text.strip_suffix('m')) {
        (Some(percent), _) => (percent, 10.0),
        (None, Some(thousandths)) => (thousandths, 1.0),
        (None, None) => (text, 1_000.0),
    };
    let is_plain = |c: char| c.is_ascii_digit() || c == '.';
    let parsed =
        number.trim_end().parse::<f64>().ok().filter(|_| number.trim_end().chars().all(is_plain));
    match parsed.map(|number| number * factor) {
        Some(0.0) => Ok(None),
        #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it fits")]
        Some(share) if share <= 1e9 => Ok(Some(share.round().max(10.0) as u32)),
        Some(_) | None => {
            let cause = "expected a number of CPUs: 1.5, 150% or 1500m";
            Err(wrong("cpu_limit", text, cause))
        }
    }
}

/// Returns the error message for a text that is neither true nor false.
pub(super) fn wrong_text(key: &'static str, text: &str) -> String {
    wrong(key, text, "expected true or false").to_string()
}

pub(super) fn wrong(key: &'static str, value: &str, cause: impl fmt::Display) -> SettingsError {
    let value = Quoted::new(&without_password(value));
    SettingsError::Value { key, value, cause: cause.to_string() }
}

/// Reads a flag. It is false if the setting is missing.
pub(super) fn switch(
    config: &BTreeMap<String, String>,
    key: &'static str,
) -> Result<bool, SettingsError> {
    let Some(text) = setting(config, key) else { return Ok(false) };
    flag(text).ok_or_else(|| wrong(key, text, "expected true or false"))
}

/// Reads the timeout of a request: a number of seconds as in Dkron, or a duration. If it is empty
/// or zero, the default is used, so there is always a timeout.
pub(super) fn answer_timeout(config: &Config) -> Result<Duration, SettingsError> {
    let text = setting(config, "timeout").unwrap_or_default();
    let secs = text.parse().ok().map(Duration::from_secs);
    let given = if text.is_empty() { Some(ANSWER_TIMEOUT) } else { None };
    let given = given.or(secs).or_else(|| parse_go_duration(text).ok());
    let given = given.map(|given| if given.is_zero() { ANSWER_TIMEOUT } else { given });
    given.ok_or_else(|| wrong("timeout", text, "expected seconds, or a duration such as 1m30s"))
}
