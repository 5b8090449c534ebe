//! The YAML text of a job: as its author wrote it, or else in the [short] forms.
//!
//! The cluster keeps the text with which a job was last saved. It decides nothing. Changes without
//! a text are [`rewritten`] into it when it is shown, so it always defines the stored job.

use std::collections::BTreeMap;

use cronclave_jobs::executors::Executor;
use cronclave_jobs::executors::plugins::Plugins;
use cronclave_jobs::model::json::{ShortKey, normalize, parse_job_with_plugins};
use cronclave_jobs::model::options::JobOption;
use cronclave_jobs::model::options::steps::STEPS;
use cronclave_schedule::values::{boolean, text_of};
use cronclave_scheduler::view::JobView;
use serde_json::{Map, Value, json};

use crate::job_definition::bare;
use crate::yaml;
use crate::yaml_edit::{edited, render};
use crate::yaml_outline::Outline;

/// Maximum length of the text of one job, in bytes. The audit log holds 256 such texts.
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

/// Returns a job without the fields that have their default, unless it would mean something else
/// then. An empty value that is an error has to stay one.
pub fn without_defaults(job: &Value) -> Value {
    let read = |job: &Value| {
        parse_job_with_plugins(job.to_string().as_bytes(), &Plugins::Any, &|_| Ok(()))
            .map(|it| it.0)
    };
    let shorter = bare(job.clone());
    if read(&shorter) == read(job) {
        return shorter;
    }
    let mut whole = job.clone();
    normalize(&mut whole);
    whole
}

/// Returns the comments of a text in their order, each with its `#`.
pub fn comments(text: &str) -> Vec<String> {
    let comments = Outline::of(text.trim_start_matches(BOM)).comments.into_values();
    comments.map(|comment| format!("#{}", comment.trim_end())).collect()
}

/// Returns the `comments` that are not among the `others`, in any order. Repetitions count.
pub fn missing_comments(comments: &[String], others: &[String]) -> Vec<String> {
    let mut counts = BTreeMap::<&str, usize>::new();
    for comment in others {
        *counts.entry(comment.as_str()).or_default() += 1;
    }
    let mut missing = Vec::new();
    for comment in comments {
        match counts.get_mut(comment.as_str()) {
            Some(count) if *count > 0 => *count -= 1,
            Some(_) | None => missing.push(comment.clone()),
        }
    }
    missing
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
    let new = stored_form(job);
    let written = &switched(written, new["disabled"] == true);
    let old = stored_form(written);
    let is_right = |it: &Value| stored_form(it) == new;
    let in_short = patched(written, &short(&old), &short(&new));
    let right = Some(in_short).filter(is_right);
    let right = right.or_else(|| Some(patched(written, &old, &new)).filter(is_right));
    right.unwrap_or_else(|| short(job))
}

/// Returns a job whose own switches, such as `enabled`, say whether it is `disabled`.
fn switched(written: &Value, disabled: bool) -> Value {
    let mut job = written.clone();
    if (stored_form(written)["disabled"] == true) == disabled {
        return job;
    }
    for (key, value) in job.as_object_mut().into_iter().flatten() {
        let own = key.eq_ignore_ascii_case("disabled").then_some(ShortKey::Switch(true));
        // In Dkron's format, another value is data of the client.
        let is_flag = text_of(value).is_some_and(|text| boolean(&text).is_ok());
        if let (Some(ShortKey::Switch(disables)), true) = (ShortKey::of(key).or(own), is_flag) {
            *value = json!(disables == disabled);
        }
    }
    job
}

/// Returns the key under which `written` has a field. `old` has the fields under their own names.
fn spelling<'a>(
    written: &'a Map<String, Value>,
    old: &Map<String, Value>,
    field: &'a str,
) -> &'a str {
    let is_it = |key: &&String| {
        let is_alias = matches!(ShortKey::of(key), Some(ShortKey::Alias(own)) if own == field);
        !old.contains_key(*key) && (is_alias || key.eq_ignore_ascii_case(field))
    };
    let other = written.keys().find(is_it).map_or(field, String::as_str);
    if written.contains_key(field) { field } else { other }
}

/// Returns the fields of a job or a step with its account in the short form, if it is `written` so.
fn with_account(fields: &Map<String, Value>, written: &Map<String, Value>) -> Map<String, Value> {
    let mut fields = fields.clone();
    if let Some(key) = written.keys().find(|key| ShortKey::of(key) == Some(ShortKey::Account))
        && let Some(Value::Object(config)) = fields.get_mut(CONFIG)
        && let Some(account) = config.remove("su").or_else(|| config.remove("user"))
    {
        if config.is_empty() {
            fields.remove(CONFIG);
        }
        fields.insert(key.clone(), account);
    }
    fields
}

/// Returns `written` with the differences between `old` and `new`. `old` means the same as it.
fn patched(written: &Value, old: &Value, new: &Value) -> Value {
    match (written, old, new) {
        _ if old == new && !written.is_null() => written.clone(),
        (Value::Object(written), Value::Object(old), Value::Object(new)) => {
            let (old, new) = (with_account(old, written), with_account(new, written));
            let mut fields = written.clone();
            for key in old.keys().chain(new.keys()).filter(|it| old.get(*it) != new.get(*it)) {
                let name = spelling(written, &old, key);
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
    keep_steps_on_all_nodes(&mut fields);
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

/// Adds `nodes: all` to the steps that would otherwise inherit the number of nodes of their job.
fn keep_steps_on_all_nodes(job: &mut Map<String, Value>) {
    if !job.get("nodes").is_some_and(Value::is_number) {
        return;
    }
    let has_count = |value: &Value| value.as_str().is_some_and(|it| it.contains(':'));
    for step in job.get_mut("steps").and_then(Value::as_array_mut).into_iter().flatten() {
        let is_on_all = step["tags"].as_object().is_some_and(|it| !it.values().any(has_count));
        if is_on_all && step["for_each"].is_null() {
            step["nodes"] = json!("all");
        }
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

    #[test]
    fn change_of_one_field_changes_only_its_line_however_it_is_spelled() {
        let text = "name: a # A\nschedule: '@daily'\nenabled: false # B\nTZ: Asia/Tokyo # C\n\
                    user: ada # D\nretry: 2 # E\ncommand: ls\n";
        for (pointer, value, from, to) in [
            ("/name", json!("b"), "name: a", "name: b"),
            ("/disabled", json!(false), "enabled: false", "enabled: true"),
            ("/timezone", json!("UTC"), "Asia/Tokyo", "UTC"),
            ("/executor_config/su", json!("bob"), "ada", "bob"),
            ("/retries", json!(3), "retry: 2", "retry: 3"),
        ] {
            let mut job = stored_form(&yaml::parse(text).unwrap());
            *job.pointer_mut(pointer).unwrap() = value;
            assert_eq!(rewritten(text, &job), text.replace(from, to));
        }
    }

    #[test]
    fn step_on_all_nodes_stays_there_in_the_short_form() {
        let job = stored_form(&json!({ "name": "a", "schedule": "@daily", "tags": { "b": "c:1" },
            "steps": [{ "name": "s", "command": "ls", "tags": { "d": "e" } }] }));
        let text = generated(&job);
        assert!(text.contains("nodes: 1") && text.contains("nodes: all"), "{text}");
        assert!(means(&text, &job), "{text}");
    }

    #[test]
    fn empty_value_that_is_an_error_is_not_dropped() {
        for (key, value) in [("nodes", json!(0)), ("nodes", json!("")), ("retries", json!([]))] {
            let job = json!({ "name": "a", "schedule": "@daily", "command": "ls", key: value });
            assert_eq!(without_defaults(&job)[key], value);
        }
        let job = json!({ "name": "a", "schedule": "@daily", "command": "ls", "retries": 0 });
        assert_eq!(without_defaults(&job).get("retries"), None);
    }
}
