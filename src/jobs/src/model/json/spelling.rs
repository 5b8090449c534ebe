//! Rewrites the values of a job into the types and spellings that all versions read: [`normalize`].
//!
//! A value that cannot be read stays as it is, so that the parser of jobs can name it.

use chrono::{DateTime, NaiveDateTime};
use chrono_tz::Tz;
use serde_json::Value;

use super::lists;
use super::written::{self, WrittenJob};
use crate::executors::{Executor, Named, stored_flag};
use crate::model::options::{JobOption, OptionKind};
use crate::schedule::{format_go_duration, parse_go_duration};
use crate::time::Wall;
use crate::values::{self, as_texts, text_of};

/// The fields of a job that are times.
const TIMES: [&str; 2] = ["starts_at", "expires_at"];

/// Rewrites a job as people write it, with `timeout: 5min` or `disabled: yes`, into one with the
/// same meaning that a server of version 0.3.0 accepts.
pub fn normalize(job: &mut Value) {
    let fields = job.as_object();
    let fields = fields.filter(|it| it.iter().any(|(key, it)| written::concerns(key, it)));
    if let Some(fields) = fields.cloned()
        && let Ok((_, fields)) = WrittenJob::convert(fields.into_iter().collect())
    {
        *job = fields.into();
    }
    rewrite_all(job, "");
}

/// Rewrites a job or a step, whose executor is `usual` if it names none.
fn rewrite_all(job: &mut Value, usual: &str) {
    let Value::Object(fields) = job else { return };
    let context = Context::new(usual, |name| {
        let field = fields.iter().rfind(|(key, _)| key.eq_ignore_ascii_case(name));
        field.map(|(_, value)| value)
    });
    for (key, value) in fields {
        context.rewrite(&key.to_ascii_lowercase(), value);
    }
}

/// Returns a warning for each time of a job that is in UTC although the job has another time zone.
pub fn time_warnings(job: &Value) -> Vec<String> {
    let zone = job["timezone"].as_str().and_then(|name| name.parse::<Tz>().ok());
    let warning = |field: &str| {
        let (text, zone) = (job[field].as_str()?, zone?);
        let (differs, local) =
            (time_of_dkron(text)? != values::time(text, Some(zone)).ok()?, text.replace('T', " "));
        differs.then(|| format!("{field} {text} is in UTC, as in Dkron: for {zone}, write {local}"))
    };
    TIMES.into_iter().filter_map(warning).collect()
}

/// Reads a time as the web page of Dkron sends it: in UTC, without seconds and offset.
pub(super) fn time_of_dkron(text: &str) -> Option<Wall> {
    let time = NaiveDateTime::parse_from_str(text.trim(), "%Y-%m-%dT%H:%M").ok()?;
    Some(Wall::from_utc(&time.and_utc()))
}

/// The fields of a job on which the meaning of others depends.
pub(super) struct Context {
    executor: Executor,
    /// The executor of the steps that name none.
    of_steps: Executor,
    zone: Option<Tz>,
}

impl Context {
    /// Reads the context. `field` returns a field by its name, and `usual` is the default executor.
    pub(super) fn new<'a>(usual: &'a str, field: impl Fn(&str) -> Option<&'a Value>) -> Self {
        let text = |it: Option<&'a Value>| Some(it?.as_str()?.trim()).filter(|it| !it.is_empty());
        let of_steps = text(field("step_defaults").map(|it| &it["executor"]));
        Self {
            executor: Executor::of(text(field("executor")).unwrap_or(usual)),
            of_steps: Executor::of(of_steps.unwrap_or("shell")),
            zone: text(field("timezone")).and_then(|name| name.parse().ok()),
        }
    }

    /// Rewrites one field, whose name is in lower case.
    pub(super) fn rewrite(&self, field: &str, value: &mut Value) {
        match field {
            "steps" => value
                .as_array_mut()
                .into_iter()
                .flatten()
                .for_each(|it| rewrite_all(it, self.of_steps.name())),
            "step_defaults" => rewrite_all(value, "shell"),
            "disabled" | "ephemeral" | "may_fail" => rewrite_as(OptionKind::Flag, value),
            "retries" => rewrite_as(OptionKind::Count, value),
            "name" | "displayname" | "owner" | "tags" | "metadata" | "undoes" | "same_node_as" => {
                as_texts(value)
            }
            "schedule" => *value = lists::schedule(value).unwrap_or_else(|| value.take()),
            "timezone" | "concurrency" => replace(value, |text| Some(text.trim().to_owned())),
            "executor_config" => {
                for (key, value) in value.as_object_mut().into_iter().flatten() {
                    if let Some(read) = lists::setting(self.executor, key, value) {
                        *value = read;
                    }
                    if key == "env" && self.executor.has_env() {
                        env_as_text(value);
                    }
                    let stored = |text: &str| self.executor.stored_setting(key, text);
                    replace(value, |text| stored(text).or_else(|| Some(text.to_owned())));
                }
            }
            "processors" => {
                as_texts(value);
                let all = value.as_object_mut().into_iter().flatten();
                let built_in = all.filter(|(name, _)| Named::keys_of(name).is_some());
                for value in built_in.filter_map(|(_, config)| config.get_mut("forward")) {
                    replace(value, stored_flag);
                }
            }
            _ if TIMES.contains(&field) => replace(value, |text| {
                let is_old =
                    DateTime::parse_from_rfc3339(text).is_ok() || time_of_dkron(text).is_some();
                values::time(text, self.zone).ok().filter(|_| !is_old).map(|time| time.to_string())
            }),
            _ => {
                if let Some(option) = JobOption::named(field) {
                    rewrite_as(option.kind, value);
                }
            }
        }
    }
}

/// Replaces a map of variables by its JSON. A variable without a value is empty.
fn env_as_text(env: &mut Value) {
    let Value::Object(all) = env else { return };
    let text = |it: &Value| text_of(it).or_else(|| it.is_null().then(String::new));
    let texts: Option<Value> = all.iter().map(|(name, it)| Some((name, text(it)?))).collect();
    match texts {
        Some(texts) => *env = texts.to_string().into(),
        None => as_texts(env),
    }
}

/// Rewrites a value of this kind.
fn rewrite_as(kind: OptionKind, value: &mut Value) {
    match kind {
        OptionKind::Flag => replace(value, |text| values::boolean(text).ok()),
        OptionKind::Count => replace(value, |text| values::whole_number(text).ok()),
        OptionKind::Priority => replace(value, |text| text.trim().parse::<i32>().ok()),
        OptionKind::Text | OptionKind::Names | OptionKind::Tags => as_texts(value),
        OptionKind::Duration => {
            let is_old = value.as_str().is_some_and(|text| parse_go_duration(text).is_ok());
            if !is_old {
                replace(value, |text| values::duration(text).ok().map(format_go_duration));
            }
        }
        OptionKind::Choice(_) | OptionKind::Object | OptionKind::Objects => {}
    }
}

/// Replaces a single value by what `read` makes of its text, if anything.
fn replace<T: Into<Value>>(value: &mut Value, read: impl FnOnce(&str) -> Option<T>) {
    if let Some(new) = text_of(value).as_deref().and_then(read) {
        *value = new.into();
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn new_spellings_become_old_ones_and_old_ones_stay() {
        let mut job = json!({
            "name": 12, "disabled": "No", "retries": "2", "node_wait": 0, "max_runtime": "1d",
            "timezone": "Europe/Berlin", "starts_at": "2026-12-24 02:00",
            "expires_at": "2027-01-01T02:00", "metadata": { "cost": 12, "region": "NO" },
            "executor": "shell", "processors": { "log": { "forward": "on" } },
            "executor_config": { "command": "yes", "shell": "yes", "timeout": 90,
                                 "mem_limit": "1Gi" },
        });
        let stored = json!({
            "name": "12", "disabled": false, "retries": 2, "node_wait": "0s",
            "max_runtime": "24h0m0s", "timezone": "Europe/Berlin",
            "starts_at": "2026-12-24T01:00:00Z", "expires_at": "2027-01-01T02:00",
            "metadata": { "cost": "12", "region": "NO" },
            "executor": "shell", "processors": { "log": { "forward": "true" } },
            "executor_config": { "command": "yes", "shell": "true", "timeout": "1m30s",
                                 "mem_limit": "1GiB" },
        });
        for _ in 0..2 {
            normalize(&mut job);
            assert_eq!(job, stored);
        }
        assert!(time_warnings(&job).concat().ends_with("Berlin, write 2027-01-01 02:00"));
        for (executor, key, text) in
            [("http", "timeout", "30"), ("ecs", "fargate", "yes"), ("own", "timeout", "5min")]
        {
            assert_eq!(Executor::of(executor).stored_setting(key, text), None, "{executor}");
        }
    }
}
