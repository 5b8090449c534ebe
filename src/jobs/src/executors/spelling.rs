//! Rewrites settings from the grammar of [`values`] into spellings that all versions read.
//!
//! Settings are stored as texts, and agents of any version read them. So `5min` is saved as `5m0s`.
//! A text that version 0.3.0 accepts stays as it is.

use super::executor::Executor;
use super::info::FieldKind;
use super::values::flag;
use super::variables;
use crate::schedule::{format_go_duration, parse_go_duration};
use crate::values;

impl Executor {
    /// Returns the text to store for a setting, or `None` if `text` is to stay as it is.
    pub fn stored_setting(self, key: &str, text: &str) -> Option<String> {
        let field = self.fields().iter().find(|field| field.name == key && self != Self::Plugin)?;
        let text = text.trim();
        match key {
            "env" => variables::object(text).as_ref().map(variables::stored),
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
}

/// Returns the text to store for a flag, or `None` if `text` is to stay as it is.
pub(crate) fn stored_flag(text: &str) -> Option<String> {
    values::boolean(text).ok().filter(|_| flag(text.trim()).is_none()).map(|it| it.to_string())
}
