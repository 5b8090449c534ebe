//! Converts a job from the API into the definition that people keep in a file.

use cronclave_jobs::executors::{Executor, object_settings};
use cronclave_jobs::model::json::{ShortKey, normalize};
use cronclave_jobs::model::options::JobOption;
use serde::{Serialize, Serializer};
use serde_json::{Map, Value};

/// Fields that the cluster adds to the definition of a job.
pub const KEPT: [&str; 15] = [
    "id",
    "success_count",
    "error_count",
    "last_success",
    "last_error",
    "status",
    "next",
    "dependent_jobs",
    "late",
    "waiting",
    "missed",
    "skipped",
    "paused",
    "warnings",
    "parent_job",
];

/// Returns a job as a client would write it: without the fields that the cluster adds, and without
/// fields that have their default value.
pub fn bare(mut job: Value) -> Value {
    normalize(&mut job);
    let Value::Object(fields) = job else { return job };
    let parent = fields.get("parent_job").filter(|parent| *parent != "").cloned();
    let is_in_list = fields.contains_key("parents");
    let says_nothing = |value: &Value| match value {
        Value::Null | Value::Bool(false) => true,
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.is_empty(),
        Value::Number(number) => number.as_u64() == Some(0),
        Value::Bool(true) => false,
    };
    let is_on = |key: &str| JobOption::named(key).is_some_and(JobOption::is_on_by_default);
    // These are left only in a job with an error, and without them it would run more often.
    let is_short =
        |key: &str| matches!(ShortKey::of(key), Some(ShortKey::Nodes | ShortKey::Switch(_)));
    let is_left_out = |(key, value): &(String, Value)| {
        KEPT.contains(&key.as_str())
            || (says_nothing(value) && !is_short(key) && !(value == false && is_on(key)))
            || (key == "concurrency" && value == "allow")
            || (key == "run_on" && value == "success")
    };
    let mut bare: Map<String, Value> =
        fields.into_iter().filter(|field| !is_left_out(field)).collect();
    expand_objects(&mut bare, Executor::Shell);
    let defaults = bare.get_mut("step_defaults").and_then(Value::as_object_mut);
    let usual = defaults.map_or(Executor::Shell, |it| expand_objects(it, Executor::Shell));
    let steps = bare.get_mut("steps").and_then(Value::as_array_mut).into_iter().flatten();
    for step in steps.filter_map(Value::as_object_mut) {
        expand_objects(step, usual);
    }
    if let (Some(parent), false) = (parent, is_in_list) {
        bare.insert("parents".to_owned(), Value::Array(vec![parent]));
    }
    Value::Object(bare)
}

/// Replaces the settings of a job or step that are objects in a text by these objects. Returns its
/// executor, which is `usual` if it names none.
fn expand_objects(fields: &mut Map<String, Value>, usual: Executor) -> Executor {
    let executor = fields.get("executor").and_then(Value::as_str).map_or(usual, Executor::of);
    let Some(settings) = fields.get_mut("executor_config") else { return executor };
    let env = settings["env"].as_str().and_then(|env| executor.env_object(env));
    for key in object_settings().chain(env.map(|_| "env")) {
        let Some(text) = settings.get_mut(key) else { continue };
        let parsed = text.as_str().and_then(|text| serde_json::from_str(text).ok());
        *text = parsed.filter(Value::is_object).unwrap_or_else(|| text.take());
    }
    executor
}

/// Returns a value as YAML, with its keys in the order in which people read them.
pub fn yaml(value: &Value) -> String {
    let value = Ordered { value, has_fields: true };
    serde_saphyr::to_string(&value).unwrap_or_else(|error| format!("# {error}\n"))
}

/// The keys that come first: what it is, when it runs, and what it does. Others follow, sorted.
const FIRST: [&str; 22] = [
    "name",
    "label",
    "job",
    "cluster",
    "displayname",
    "description",
    "owner",
    "owner_email",
    "schedule",
    "timezone",
    "parents",
    "run_on",
    "if",
    "for_each",
    "at_once",
    "nodes",
    "executor",
    "image",
    "command",
    "cwd",
    "env",
    "executor_config",
];

/// The keys that come last, because their values are long.
const LAST: [&str; 4] = ["params", "step_defaults", "steps", "jobs"];

/// The keys of maps whose own keys are chosen by users.
const FREE: [&str; 6] = ["env", "metadata", "params", "prefer", "results", "tags"];

struct Ordered<'a> {
    value: &'a Value,
    /// Whether the keys of the value are fields, and no names that users have chosen.
    has_fields: bool,
}

impl Serialize for Ordered<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if let Value::Array(items) = self.value {
            return serializer.collect_seq(items.iter().map(|value| Self { value, ..*self }));
        }
        let Value::Object(fields) = self.value else { return self.value.serialize(serializer) };
        let mut fields: Vec<_> = fields.iter().collect();
        if self.has_fields {
            fields.sort_by_key(|(key, _)| {
                let first = FIRST.iter().take_while(|it| *it != key).count();
                (first, LAST.iter().position(|it| it == key))
            });
        }
        let fields = fields
            .into_iter()
            .map(|(key, value)| (key, Self { value, has_fields: !FREE.contains(&key.as_str()) }));
        serializer.collect_map(fields)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn what_a_server_shows_of_a_job_is_what_was_written() {
        let written =
            json!({ "name": "a", "schedule": "@daily", "parents": ["b"], "executor": "shell" });
        let shown = json!({
            "id": "a", "name": "a", "schedule": "@daily", "parent_job": "b", "parents": ["b"],
            "next": "0001-01-01T00:00:00Z", "retries": 0, "tags": null, "disabled": false,
            "concurrency": "allow", "executor": "shell", "processors": {}, "late": 0,
        });
        assert_eq!(bare(shown), written);
        assert_eq!(bare(json!({ "retry_lost": "no" })), json!({ "retry_lost": false }));
        let in_pod = |pod: Value| bare(json!({ "name": "a", "executor_config": { "pod": pod } }));
        assert_eq!(in_pod(json!(r#"{"spec": {"a": 1}}"#)), in_pod(json!({ "spec": { "a": 1 } })));
        assert_eq!(in_pod(json!("{"))["executor_config"]["pod"], "{");
        let of_dkron =
            json!({ "name": "a", "schedule": "@daily", "parent_job": "b", "executor": "shell" });
        assert_eq!(bare(of_dkron), written);
    }

    #[test]
    fn step_is_written_with_its_name_first_and_its_objects_as_objects() {
        let job =
            json!({ "steps": [{ "executor_config": { "pod": r#"{"a": 1}"# }, "name": "x" }] });
        assert_eq!(
            yaml(&bare(job)),
            "steps:\n- name: x\n  executor_config:\n    pod:\n      a: 1\n"
        );
    }
}
