//! The steps and parameters of a job, which errors and differences name one by one.

use serde_json::Value;

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Returns the pointer, within `job`, to the step or parameter that an error or warning is about.
pub fn pointer(job: &Value, remark: &str) -> Option<String> {
    let field = |value: &Value, name: &str| {
        let mut fields = value.as_object().into_iter().flatten();
        fields.find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, it)| it.clone())
    };
    let mut labels = Vec::new();
    for (at, step) in list(&field(job, "steps").unwrap_or_default()).iter().enumerate() {
        let name = field(step, "name").unwrap_or_default();
        let name = name.as_str().map_or_else(|| name.to_string(), canonical);
        for label in [format!("step {name}: "), format!("step number {}: ", at + 1)] {
            labels.push((label, format!("steps/{at}")));
        }
    }
    let params = field(job, "params").unwrap_or_default();
    for name in params.as_object().into_iter().flat_map(|all| all.keys()).map(|it| canonical(it)) {
        labels.push((format!("parameter {name}: "), format!("params/{name}")));
    }
    let found = labels.into_iter().filter_map(|(label, it)| Some((remark.find(&label)?, it)));
    found.min().map(|(_, pointer)| pointer)
}

/// Returns a key or a name as the server reads it.
pub fn canonical(name: &str) -> String {
    name.trim().to_ascii_lowercase()
}

/// Removes the parameters and steps from a job as the server shows it. Returns each with its title.
pub fn take(job: &mut Value) -> Vec<(String, Value)> {
    let mut take = |field| job.as_object_mut().and_then(|it| it.remove(field)).unwrap_or_default();
    let (params, steps) = (take("params"), take("steps"));
    let params = params.as_object().into_iter().flatten();
    let params = params.map(|(name, it)| (format!("parameter {name}"), it.clone()));
    let steps = list(&steps)
        .iter()
        .map(|it| (format!("step {}", it["name"].as_str().unwrap_or_default()), it.clone()));
    params.chain(steps).collect()
}
