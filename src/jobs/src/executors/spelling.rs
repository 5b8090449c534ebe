//! Rewrites settings from the grammar of [`values`] into spellings that all versions read.
//!
//! Settings are stored as texts, and agents of any version read them. So `5min` is saved as `5m0s`.
//! A text that version 0.3.0 accepts stays as it is.

use std::collections::BTreeMap;

use super::executor::Executor;
use super::info::FieldKind;
use super::values::{Quoted, flag};
use super::variables::{self, is_name, object};
use crate::schedule::{format_go_duration, parse_go_duration};
use crate::values;

impl Executor {
    /// Returns the text to store for a setting, or `None` if `text` is to stay as it is.
    pub fn stored_setting(self, key: &str, text: &str) -> Option<String> {
        let field = self.fields().iter().find(|field| field.name == key && self != Self::Plugin)?;
        let text = text.trim();
        match key {
            "env" => object(text).as_ref().map(variables::stored),
            "timeout" | "kill_grace" => {
                let is_seconds = !self.outlives_agent() && text.parse::<u64>().is_ok();
                let is_new = !is_seconds && parse_go_duration(text).is_err();
                values::duration(text).ok().filter(|_| is_new).map(format_go_duration)
            }
            "mem_limit" if text.ends_with(['i', 'I']) => {
                values::size(text).ok().map(|_| format!("{text}B"))
            }
            "mem_limit" if !text.bytes().all(|byte| byte.is_ascii_digit()) => {
                values::whole_number(text).ok().map(|bytes| bytes.to_string())
            }
            // This executor has always known `yes` and `on`.
            _ if self == Self::Ecs && text.len() > 1 => None,
            _ if field.kind == FieldKind::Flag || key == "debug" => stored_flag(text),
            _ => None,
        }
    }

    /// Returns whether `env` is a setting of this executor.
    pub(crate) fn has_env(self) -> bool {
        self.has_field("env")
    }

    /// Returns the variables in the setting `env`, if it is stored as an object.
    #[doc(hidden)]
    pub fn env_object(self, env: &str) -> Option<BTreeMap<String, String>> {
        self.has_env().then(|| object(env))?
    }

    /// Returns how the setting `env` differs from what it seems to say: in a list every comma ends
    /// a variable, and a part without `=` is dropped.
    pub fn env_ambiguity(self, env: &str) -> Option<String> {
        if !self.has_env() {
            return None;
        }
        if let Some(all) = object(env) {
            let (name, _) = all.iter().find(|(name, it)| !is_name(name) || it.contains('\0'))?;
            return Some(format!(
                "the variable {} in env is not valid: expected a name without spaces and =, and a \
                 value without NUL characters",
                Quoted::new(name)
            ));
        }
        if env.trim_start().starts_with("{\"") {
            return Some("env is not valid: expected a map of texts, or A=1,B=2".to_owned());
        }
        let parts: Vec<&str> = env.split(',').filter(|part| !part.trim().is_empty()).collect();
        let cut = parts.windows(2).find(|pair| pair[0].contains('=') && !pair[1].contains('='))?;
        let name = Quoted::new(cut[0].split_once('=')?.0.trim());
        Some(format!(
            "the value of {name} in env is cut off at its comma, because commas separate the \
             variables: write env as a map"
        ))
    }
}

/// Returns the text to store for a flag, or `None` if `text` is to stay as it is.
pub(crate) fn stored_flag(text: &str) -> Option<String> {
    values::boolean(text).ok().filter(|_| flag(text.trim()).is_none()).map(|it| it.to_string())
}
