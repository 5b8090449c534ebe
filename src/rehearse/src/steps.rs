//! The steps of workflows, as a rehearsal runs them: without actions, results and people.

use std::collections::BTreeMap;

use serde_json::{Value, json};

/// Changes the steps in the JSON of a job so that they need nothing that a simulation lacks.
/// `items` returns how many elements a step had in its last run, and `tag` changes a tag.
///
/// An `if` on a result holds, and a step without a node becomes a process on any node.
pub(super) fn simplify(
    job: &mut Value,
    items: impl Fn(&str) -> usize,
    tag: impl Fn(&str, &str) -> (String, String),
) {
    job.as_object_mut().and_then(|fields| fields.remove("step_defaults"));
    let steps = job.get_mut("steps").and_then(Value::as_array_mut).into_iter().flatten();
    for step in steps.filter_map(Value::as_object_mut) {
        if step
            .remove("executor")
            .is_some_and(|name| ["approval", "job", "wait"].iter().any(|it| name == *it))
        {
            // Empty tags would inherit those of the job.
            step.insert("tags".to_owned(), json!({ "role": "cronclave:1" }));
        }
        step.remove("results");
        step.insert("executor_config".to_owned(), json!({ "command": "true" }));
        step.insert("processors".to_owned(), json!({}));
        let mut conditions = match step.remove("if") {
            Some(Value::Array(all)) => all,
            one => Vec::from_iter(one),
        };
        conditions.retain(|condition| condition["result"].is_null());
        step.insert("if".to_owned(), Value::Array(conditions));
        if step.get("for_each").is_some_and(|list| list["result"].is_string()) {
            let count = items(step.get("name").and_then(Value::as_str).unwrap_or_default());
            step.insert("for_each".to_owned(), (0..count).collect());
        }
        if let Some(Value::Object(tags)) = step.get_mut("tags") {
            let real = tags.iter().map(|(key, value)| tag(key, value.as_str().unwrap_or_default()));
            *tags = real.map(|(key, value)| (key, json!(value))).collect();
        }
    }
}

/// Returns the name under which the history of a job, or of one of its steps, is summed up.
pub(super) fn key(job: &str, step: Option<&str>) -> String {
    step.map_or_else(|| job.to_owned(), |step| format!("{job}.{step}"))
}

/// Returns the number of elements of each step in its newest run, by its [`key`].
pub(super) fn item_counts(executions: impl Iterator<Item = Value>) -> BTreeMap<String, usize> {
    let mut newest: BTreeMap<String, (i64, usize)> = BTreeMap::new();
    for row in
        executions.filter(|it| !it["item"].is_null() && it["attempt"] == 1 && it["round"] == 1)
    {
        let key = key(row["job_name"].as_str().unwrap_or_default(), row["step"].as_str());
        let (run, known) =
            (row["group"].as_i64().unwrap_or_default(), newest.entry(key).or_default());
        if run >= known.0 {
            *known = (run, if run == known.0 { known.1 + 1 } else { 1 });
        }
    }
    newest.into_iter().map(|(key, (_, count))| (key, count)).collect()
}
