//! Converts a job from the API into the definition that people keep in a file.

use cronclave_core::executors::object_settings;
use cronclave_core::jobs::json::normalize;
use cronclave_core::jobs::options::JobOption;
use serde_json::{Map, Value};

/// Fields that the cluster adds to the definition of a job.
pub const KEPT: [&str; 14] = [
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
    let is_left_out = |(key, value): &(String, Value)| {
        KEPT.contains(&key.as_str())
            || (says_nothing(value) && !(value == false && is_on(key)))
            || (key == "concurrency" && value == "allow")
            || (key == "run_on" && value == "success")
    };
    let mut bare: Map<String, Value> =
        fields.into_iter().filter(|field| !is_left_out(field)).collect();
    for key in object_settings() {
        let text = bare.get_mut("executor_config").and_then(|config| config.get_mut(key));
        let Some(text) = text else { continue };
        let told = text.as_str().and_then(|text| serde_json::from_str(text).ok());
        *text = told.filter(Value::is_object).unwrap_or_else(|| text.take());
    }
    if let (Some(parent), false) = (parent, is_in_list) {
        bare.insert("parents".to_owned(), Value::Array(vec![parent]));
    }
    Value::Object(bare)
}

/// Returns a value as YAML.
pub fn yaml(value: &Value) -> String {
    serde_saphyr::to_string(value).unwrap_or_else(|error| format!("# {error}\n"))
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
}
