//! Reads lists and maps in fields that are stored as one text.
//!
//! Each function returns `None` for any other value, so that the parser of jobs can name it.

use serde_json::{Map, Value};

use crate::executors::Executor;
use crate::values::text_of;

/// Returns a list of schedules as lines. GitHub Actions writes each as `cron: TEXT`.
pub(super) fn schedule(value: &Value) -> Option<Value> {
    let all = items(value)?.map(|it| match it.as_object() {
        Some(fields) if fields.len() == 1 => text_of(fields.get("cron")?),
        Some(_) | None => text_of(it),
    });
    joined(all, "\n")
}

/// Returns a setting as a text, or `env` as a map.
pub(super) fn setting(executor: Executor, key: &str, value: &Value) -> Option<Value> {
    if value.is_string() || !executor.has_field(key) {
        return None;
    }
    match (key, value.as_object()) {
        ("env", _) => variables(value),
        ("headers", Some(all)) => {
            joined(all.iter().map(|(name, it)| Some(format!("{name}: {}", text_of(it)?))), "\n")
        }
        ("headers", None) => joined(items(value)?.map(text_of), "\n"),
        ("allowed_exitcodes" | "expectCode" | "volumes", _) => {
            joined(items(value)?.map(text_of), ",")
        }
        _ => None,
    }
}

/// Reads items of the forms `A=1`, `A: 1`, `{ name: A, value: 1 }` and `{ key: A, value: 1 }`.
fn variables(list: &Value) -> Option<Value> {
    let mut all = Map::new();
    let has_pairs = items(list)?.any(|it| it.get("key").is_some() && it.get("value").is_some());
    for item in items(list)? {
        let field = |name: &str| {
            item.as_object()?.iter().find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|it| it.1)
        };
        let value = field("value");
        // Without a value, `KEY: a` and `NAME: a` are variables, unless other items are pairs.
        let name = field("name").or_else(|| field("key")).filter(|_| value.is_some() || has_pairs);
        match (item.as_object(), item.get("name").or(name)) {
            (Some(fields), Some(name)) => {
                // `valueFrom` must not become an empty variable.
                if fields.len() > 1 + usize::from(value.is_some()) {
                    return None;
                }
                all.insert(text_of(name)?, value.cloned().unwrap_or_default());
            }
            // The name is under a key that is not known here, such as `variable`.
            (Some(fields), None) if fields.len() == 2 && fields.contains_key("value") => {
                return None;
            }
            (Some(fields), None) => all.extend(fields.clone()),
            (None, _) => {
                let (name, value) = item.as_str()?.split_once('=')?;
                all.insert(name.trim().to_owned(), value.into());
            }
        }
    }
    Some(all.into())
}

fn items(list: &Value) -> Option<impl Iterator<Item = &Value>> {
    Some(list.as_array()?.iter().filter(|it| !it.is_null() && *it != ""))
}

/// Joins texts, unless one has the separator and would become two.
fn joined(texts: impl Iterator<Item = Option<String>>, separator: &str) -> Option<Value> {
    let texts: Vec<String> = texts.collect::<Option<_>>()?;
    let texts = Vec::from_iter(texts.iter().map(|it| it.trim()));
    texts.iter().all(|it| !it.contains(separator)).then(|| texts.join(separator).into())
}
