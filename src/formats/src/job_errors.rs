//! Finds all errors of a job, each with its line: [`all`].
//!
//! The parser of jobs stops at the first error. So the field of that error is taken out of a copy,
//! and the copy is checked again. Errors that only follow from such a repair are not reported.

use std::collections::BTreeSet;

use serde_json::{Map, Value, json};

use crate::job_parts::canonical;
use crate::job_remarks::{Subject, subject_of};
use crate::yaml_outline::Node;

/// Maximum number of checks of one job. Each takes as long as the first.
const CHECKS_MAX: usize = 40;

/// The words of errors that can follow from the repair of a field, by that field.
const FOLLOW_UPS: [(&str, &str); 10] = [
    ("parents", "to its parents"),
    ("parents", "needs parents"),
    ("depends_on", "to its parents"),
    ("depends_on", "needs parents"),
    ("results", "to the results of"),
    ("for_each", "for_each"),
    ("name", "unknown step"),
    ("params", "for_each needs a list"),
    ("params", "if: "),
    ("step_defaults", "step "),
];

/// The fields of a step on which other steps depend.
const INTERFACE: [&str; 4] = ["name", "parents", "depends_on", "results"];

/// Returns the errors that `check` finds in a job, each with its line from 0, in the order of their
/// lines. `root` is the outline of `job`.
pub fn all(
    root: &Node,
    job: &Value,
    check: impl Fn(&Value) -> Option<String>,
) -> Vec<(Option<usize>, String)> {
    let (mut job, mut errors) = (job.clone(), Vec::<(Option<usize>, String)>::new());
    let (mut fields, mut parts) = (BTreeSet::<String>::new(), BTreeSet::new());
    for _ in 0..CHECKS_MAX {
        let Some(text) = check(&job) else { break };
        let subject = subject_of(root, &job, &text);
        let is_first_of_part = parts.insert(subject.part.clone());
        let before = job.clone();
        let removed = remove_field(&mut job, &subject);
        let follows =
            |(field, words): &(&str, &str)| fields.contains(*field) && text.contains(words);
        let is_own = (is_first_of_part || removed.is_some()) && !FOLLOW_UPS.iter().any(follows);
        if is_own && errors.iter().all(|(_, other)| *other != text) {
            errors.push((subject.line, text));
        }
        // The settings of an executor mean nothing without it.
        if removed.as_ref().is_none_or(|field| field == "executor") {
            fields.extend(replace_part(&mut job, &subject));
        }
        // No step refers to the name of the job.
        fields.extend(removed.filter(|field| subject.part.is_some() || field != "name"));
        if job == before {
            break;
        }
    }
    errors.sort_by_key(|(line, _)| *line);
    errors
}

/// Returns the fields of the job, or of the step that an error is about.
fn fields_of<'a>(job: &'a mut Value, subject: &Subject) -> Option<&'a mut Map<String, Value>> {
    match &subject.part {
        Some(part) if part.starts_with("steps/") => job.pointer_mut(&format!("/{part}")),
        Some(_) => None,
        None => Some(job),
    }?
    .as_object_mut()
}

/// Removes the field that an error names, or gives it a valid value if it is required. Returns the
/// name of that field, or of the one that contains it.
fn remove_field(job: &mut Value, subject: &Subject) -> Option<String> {
    let (last, above) = subject.keys.split_last()?;
    let name = canonical(subject.keys.first()?);
    let mut fields = fields_of(job, subject)?;
    let key = if ["executor_config", "step_defaults"].contains(&name.as_str()) {
        fields = above.iter().try_fold(fields, |it, key| it.get_mut(key)?.as_object_mut())?;
        last
    } else {
        &subject.keys[0]
    };
    let valid = match canonical(key).as_str() {
        "name" => json!(format!("unnamed-{}", subject.line.unwrap_or_default())),
        "schedule" => json!("@manually"),
        "command" => json!("true"),
        "steps" => return None,
        _ => return fields.remove(key).map(|_| name),
    };
    (std::mem::replace(fields.get_mut(key)?, valid.clone()) != valid).then_some(name)
}

/// Replaces the step or parameter of an error by a valid one, or gives the job what it lacks.
/// Returns the name of a field on which others depend, if that is lost.
fn replace_part(job: &mut Value, subject: &Subject) -> Option<String> {
    if let Some(part) = subject.part.as_ref().filter(|part| part.starts_with("params/")) {
        *job.pointer_mut(&format!("/{part}"))? = json!("example");
        return Some("params".to_owned());
    }
    let fields = fields_of(job, subject)?;
    if subject.part.is_none() {
        let required = [("name", "unnamed"), ("schedule", "@manually")];
        let (key, value) = required.into_iter().find(|(key, _)| !fields.contains_key(*key))?;
        fields.insert(key.to_owned(), json!(value));
        return None;
    }
    fields.retain(|key, _| INTERFACE.contains(&canonical(key).as_str()));
    let name = format!("unnamed-{}", subject.line.unwrap_or_default());
    fields.entry("name").or_insert(json!(name));
    fields.insert("executor".to_owned(), json!("shell"));
    fields.insert("command".to_owned(), json!("true"));
    None
}
