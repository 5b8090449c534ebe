//! The YAML text of a job: as its author wrote it, or else in the [short] forms.
//!
//! The audit log keeps the author's text with the version of the job. The text decides nothing, and
//! is shown only while it [`means`] the job.

use cronclave_jobs::executors::Executor;
use cronclave_jobs::executors::plugins::Plugins;
use cronclave_jobs::model::json::parse_job_with_plugins;
use cronclave_jobs::model::options::JobOption;
use cronclave_jobs::model::options::steps::STEPS;
use cronclave_scheduler::view::JobView;
use serde_json::{Map, Value, json};

use crate::job_definition::bare;
use crate::yaml;
use crate::yaml_edit::{edited, render};

/// Maximum length of the text of one job, in bytes. The audit log holds 256 texts of that length.
pub const LEN_MAX: usize = 256 << 10;

/// The fields of a job that an apply sets or keeps, although its text lacks them.
const IMPLIED: [&str; 2] = ["managed_by", "confined"];

const CONFIG: &str = "executor_config";

/// The byte order mark.
const BOM: &str = "\u{feff}";

/// Checks the length of the text of a job.
///
/// # Errors
/// If it is longer than [`LEN_MAX`].
pub fn check_len(text: &str) -> Result<(), String> {
    if text.len() <= LEN_MAX {
        return Ok(());
    }
    let (len, most) = (text.len().div_ceil(1 << 10), LEN_MAX >> 10);
    Err(format!(
        "its YAML has {len} KiB, but at most {most} KiB can be stored: shorten the comments, or \
         move long scripts into files"
    ))
}

/// Returns a job as the cluster would store it. One that is not valid keeps its spellings.
fn stored_form(job: &Value) -> Value {
    match parse_job_with_plugins(job.to_string().as_bytes(), &Plugins::Any, &|_| Ok(())) {
        Ok((spec, _)) => bare(json!(JobView::of_spec(&spec))),
        Err(_) => bare(job.clone()),
    }
}

/// Returns whether a text defines this job, apart from what an apply adds.
pub fn means(text: &str, job: &Value) -> bool {
    let own = |job: &Value| {
        let mut job = stored_form(job);
        if let Value::Object(fields) = &mut job {
            fields.retain(|key, _| !IMPLIED.contains(&key.as_str()));
        }
        job
    };
    yaml::parse(text).is_ok_and(|written| own(&written) == own(job))
}

/// Returns a text that [`means`] a job, with a line for each field that an apply has added.
pub fn completed(text: &str, job: &Value) -> Option<String> {
    let has_implied = IMPLIED.iter().any(|key| job.get(key).is_some());
    means(text, job).then(|| if has_implied { rewritten(text, job) } else { text.to_owned() })
}

/// Returns the text of a job that has none of an author.
pub fn generated(job: &Value) -> String {
    render(&short(job))
}

/// Returns a text that defines `job`, with the comments of `text` and all lines that need no
/// change.
pub fn rewritten(text: &str, job: &Value) -> String {
    let (mark, rest) = text.strip_prefix(BOM).map_or(("", text), |rest| (BOM, rest));
    let Some(old) = yaml::parse(rest).ok().filter(Value::is_object) else { return generated(job) };
    let new = respelled(&old, job);
    if new == old { text.to_owned() } else { format!("{mark}{}", edited(rest, &[old], &[new])) }
}

/// Returns `job` with the forms and spellings of an earlier version, as that was `written`.
pub fn respelled(written: &Value, job: &Value) -> Value {
    let (old, new) = (stored_form(written), stored_form(job));
    let is_right = |it: &Value| stored_form(it) == new;
    let in_short = patched(written, &short(&old), &short(&new));
    let right = Some(in_short).filter(is_right);
    let right = right.or_else(|| Some(patched(written, &old, &new)).filter(is_right));
    right.unwrap_or_else(|| short(job))
}

/// Returns `written` with the differences between `old` and `new`. `old` means the same as it.
fn patched(written: &Value, old: &Value, new: &Value) -> Value {
    match (written, old, new) {
        _ if old == new && !written.is_null() => written.clone(),
        (Value::Object(written), Value::Object(old), Value::Object(new)) => {
            let mut fields = written.clone();
            for key in old.keys().chain(new.keys()).filter(|it| old.get(*it) != new.get(*it)) {
                let synonym = JobOption::SYNONYMS.iter().find(|(_, own)| own == key);
                let synonym = synonym.map(|it| it.0).filter(|it| written.contains_key(*it));
                let name = synonym.unwrap_or(key);
                match (written.get(name).zip(old.get(key)), new.get(key)) {
                    (Some((written, old)), Some(new)) => {
                        fields.insert(name.to_owned(), patched(written, old, new))
                    }
                    (None, Some(new)) => fields.insert(name.to_owned(), new.clone()),
                    (_, None) => fields.remove(name),
                };
            }
            fields.into()
        }
        (Value::Array(written), Value::Array(old), Value::Array(new)) => {
            let entry = |new: &Value| {
                let is_same = |it: &&Value| it.get("name").is_some_and(|it| *it == new["name"]);
                let found = old.iter().zip(written).find(|(old, _)| is_same(old));
                found.map_or_else(|| new.clone(), |(old, written)| patched(written, old, new))
            };
            new.iter().map(entry).collect()
        }
        _ => new.clone(),
    }
}

/// Returns a job with the short forms, such as `command` and `nodes`, where they mean the same.
pub fn short(job: &Value) -> Value {
    let long = bare(job.clone());
    let Value::Object(mut fields) = long.clone() else { return long };
    let defaults = fields.get("step_defaults").cloned().unwrap_or_default();
    if let Some(Value::Array(steps)) = fields.get_mut("steps") {
        for step in steps.iter_mut().filter_map(Value::as_object_mut) {
            shorten_settings(step, &defaults);
        }
        if let Some(Value::Object(defaults)) = fields.get_mut("step_defaults") {
            shorten_settings(defaults, &Value::Null);
        }
    } else {
        shorten_settings(&mut fields, &Value::Null);
        if fields.contains_key("command") && long["executor"] == "shell" {
            fields.remove("executor");
        }
    }
    shorten_nodes(&mut fields);
    if bare(fields.clone().into()) != long {
        return long;
    }
    if fields.contains_key("steps") && long["executor"] == STEPS {
        fields.remove("executor");
    }
    fields.into()
}

/// Moves the settings that have a short form out of the `executor_config` of a job or a step.
fn shorten_settings(fields: &mut Map<String, Value>, defaults: &Value) {
    let name = fields.get("executor").unwrap_or(&defaults["executor"]).as_str();
    let executor = Executor::of(name.unwrap_or("shell"));
    let Some(Value::Object(mut config)) = fields.get(CONFIG).cloned() else { return };
    let implies_shell = executor == Executor::Shell && defaults[CONFIG]["shell"].is_null();
    let is_known = |key: &&str| executor.fields().iter().any(|field| field.name == *key);
    for key in JobOption::SHORT_SETTINGS.into_iter().filter(is_known) {
        if key == "command" && implies_shell && config.contains_key(key) {
            match config.get("shell") {
                // The short form would run it in a shell.
                None => continue,
                Some(shell) if shell == "true" => drop(config.remove("shell")),
                Some(_) => {}
            }
        }
        fields.extend(config.remove_entry(key));
    }
    fields.remove(CONFIG);
    fields.extend((!config.is_empty()).then(|| (CONFIG.to_owned(), config.into())));
}

/// Moves the number of nodes out of the first tag of a job, if no other tag has one.
fn shorten_nodes(fields: &mut Map<String, Value>) {
    let Some(Value::Object(mut tags)) = fields.get("tags").cloned() else { return };
    let has_count = |value: &Value| value.as_str().is_some_and(|it| it.contains(':'));
    if tags.values().skip(1).any(has_count) {
        return;
    }
    let Some(Value::String(first)) = tags.values_mut().next() else { return };
    let counted = first.split_once(':').and_then(|(it, count)| Some((it, count.parse().ok()?)));
    let nodes = match counted {
        Some((name, count @ 1..=u32::MAX)) => {
            *first = name.to_owned();
            Some(json!(count))
        }
        Some(_) | None => None,
    };
    let tags = Value::Object(tags);
    // Every node has this role.
    if tags == json!({ "role": "cronclave" }) {
        fields.remove("tags");
        fields.insert("nodes".to_owned(), nodes.unwrap_or(json!("all")));
    } else if let Some(nodes) = nodes {
        fields.extend([("tags".to_owned(), tags), ("nodes".to_owned(), nodes)]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WRITTEN: &str = "\u{feff}# Ask first.\r\nname: a\r\nschedule: '@daily' # at night\r\n\
        steps:\r\n  - name: x\r\n    command: ls | wc\r\n    timeout: 5min\r\n\r\n  # Last\r\n  \
        - name: y\r\n    depends_on: x\r\n    command: date\r\n";

    #[test]
    fn generated_text_has_the_short_forms_that_mean_the_same() {
        for text in [
            "name: a\nschedule: '@daily'\nnodes: 1\ncommand: ls | wc\nenv: A=b\ntimeout: 5m\n",
            "name: a\nschedule: '@daily'\nnodes: 2\nexecutor: docker\nimage: b\ntags:\n  c: d\n",
            "name: a\nschedule: '@daily'\nexecutor: shell\nexecutor_config:\n  command: ls | wc\n",
            "name: a\nschedule: '@daily'\nstep_defaults:\n  cwd: /b\n\
             steps:\n- name: x\n  command: ls\n",
        ] {
            let job = stored_form(&yaml::parse(text).unwrap());
            assert_eq!(generated(&job).replace('"', "'"), text);
            assert!(means(&generated(&job), &job), "{text}");
        }
    }

    #[test]
    fn change_of_a_job_keeps_the_other_lines_of_its_text() {
        let mut job = stored_form(&yaml::parse(WRITTEN).unwrap());
        assert_eq!(rewritten(WRITTEN, &job), WRITTEN);
        job["managed_by"] = json!("git");
        assert!(means(WRITTEN, &job));
        job["steps"][1]["executor_config"]["command"] = json!("pwd");
        assert!(!means(WRITTEN, &job));
        assert_eq!(
            rewritten(WRITTEN, &job),
            WRITTEN.replace("date", "pwd") + "managed_by: git\r\n"
        );
    }
}
