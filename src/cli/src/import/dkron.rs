//! Converts the answer of Dkron's `GET /v1/jobs` to jobs that run here as they ran there.

use chrono::DateTime;
use cronclave_jobs::executors::{Executor, ShellSettings};
use serde_json::{Value, json};

use super::decode;
use super::found::Found;
use crate::cluster_client::text;

/// Reads jobs or lists of them. With `adds_shell`, commands with shell operators get a shell.
///
/// # Errors
/// If `bytes` has anything else.
pub(super) fn read(bytes: &[u8], adds_shell: bool) -> Result<Vec<Found>, String> {
    let wrong = || "expected a job, or a list of jobs as GET /v1/jobs returns it".to_owned();
    let (documents, mut jobs) = (decode::documents(bytes)?, Vec::new());
    if documents.is_empty() {
        return Err(wrong());
    }
    for mut document in documents {
        let is_job = ["name", "executor"].iter().any(|key| document.get(key).is_some());
        match document.as_array_mut() {
            Some(list) => jobs.append(list),
            None if is_job => jobs.push(document),
            None => return Err(wrong()),
        }
    }
    if let Some(at) = jobs.iter().position(|job| !job.is_object() && !job.is_null()) {
        return Err(format!("entry {} of the list is not a job", at + 1));
    }
    Ok(jobs.into_iter().filter(Value::is_object).map(|job| as_it_ran(job, adds_shell)).collect())
}

/// Returns a job of Dkron with the settings that it lacks to run here as it ran there.
fn as_it_ran(mut job: Value, adds_shell: bool) -> Found {
    let mut notes = Vec::new();
    if job["executor"] == "shell" {
        notes.extend(resolve_operator(&mut job["executor_config"], adds_shell));
    }
    notes.extend(notes_of(&job));
    if matches!(text(&job, "status").as_str(), "" | "running")
        && let Some(status) = last_status(&job)
    {
        job["status"] = json!(status);
    }
    let executor = job["executor"].as_str().and_then(|name| name.parse::<Executor>().ok());
    let added = executor.and_then(Executor::added_to_dkron).unwrap_or_default();
    if let Some(config) = job["executor_config"].as_object_mut() {
        for (key, value) in added {
            config.entry(*key).or_insert_with(|| json!(value));
        }
    }
    let main = executor.map_or("command", Executor::main_setting);
    let runs = text(&job["executor_config"], main);
    Found { job, notes, runs, ..Found::default() }
}

/// Returns notes on what a job of Dkron does differently here.
fn notes_of(job: &Value) -> Vec<String> {
    let mut notes = Vec::new();
    let text = |field: &str| job[field].as_str().unwrap_or_default();
    if text("schedule").starts_with('@') && !text("timezone").is_empty() {
        notes.push(format!("uses the time zone {}, not that of the server", text("timezone")));
    } else if text("timezone").is_empty() && !text("schedule").starts_with("@every") {
        notes.push("uses the time zone of the cluster".to_owned());
    }
    if job["concurrency"] == "forbid" {
        notes.push("forbid also applies to manual runs".to_owned());
    }
    notes
}

/// Returns the status of the last run that has ended, by the times of the last success and error.
fn last_status(job: &Value) -> Option<&'static str> {
    let time = |field| DateTime::parse_from_rfc3339(&text(job, field)).ok();
    let (success, error) = (time("last_success"), time("last_error"));
    success.or(error).map(|_| if error > success { "failed" } else { "success" })
}

/// Gives a command that has a shell operator but no shell either a shell, or cuts it where Dkron
/// does. Returns a note on the change.
fn resolve_operator(config: &mut Value, adds_shell: bool) -> Option<String> {
    let command = config["command"].as_str()?.to_owned();
    let settings = ["command", "shell"].map(|key| (key.to_owned(), text(config, key)));
    if ShellSettings::parse(&settings.into()).is_ok_and(|settings| settings.is_script) {
        return None;
    }
    let (run, rest) = command.split_at(end_in_dkron(&command)?);
    if adds_shell {
        config["shell"] = json!("true");
        return Some(format!("gets a shell, so {rest:?} takes effect, which Dkron ignored"));
    }
    config["command"] = json!(run);
    Some(format!("runs without {rest:?}, as in Dkron: add --shell to run the whole command"))
}

/// Returns the end of the last word before the first shell operator outside quotes.
fn end_in_dkron(command: &str) -> Option<usize> {
    // `end` is the end of the last complete word, `word` the start of the current one.
    let (mut closing, mut end, mut word) = (None, 0, 0);
    let mut chars = command.char_indices();
    while let Some((at, c)) = chars.next() {
        match (closing, c) {
            (_, '\\') if closing != Some('\'') => _ = chars.next(),
            (Some(quote), _) if quote == c => closing = None,
            (None, '\'' | '"' | '`') => closing = Some(c),
            (None, '(') if command[..at].ends_with('$') => closing = Some(')'),
            (None, ' ' | '\t' | '\r' | '\n') => {
                end = if word < at { at } else { end };
                word = at + 1;
            }
            (None, ';' | '&' | '|' | '<' | '>') => {
                // The number in `2>` belongs to the operator.
                let is_number =
                    c == '>' && command[word..].starts_with(|c: char| c.is_ascii_digit());
                return Some(if is_number || word == at { end } else { at });
            }
            _ => {}
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use cronclave_jobs::model::json::parse_job;

    use super::*;

    /// The settings of a job for each executor that Dkron has, from the docs of Dkron, and what the
    /// list of jobs shows of it.
    fn samples() -> [(&'static str, Value, &'static str); 9] {
        [
            ("shell", json!({ "shell": "true", "command": "date" }), "date"),
            ("http", json!({ "method": "GET", "url": "http://a.example/b" }), "http://a.example/b"),
            ("grpc", json!({ "url": "127.0.0.1:9000/demo.Hi/Say", "body": "{}" }), "127.0.0.1"),
            ("docker", json!({ "image": "alpine", "command": "echo, Hello from dkron" }), "alpine"),
            ("ecs", json!({ "taskdefName": "family", "cluster": "default" }), "family"),
            (
                "kafka",
                json!({ "brokerAddress": "a:9092", "topic": "orders", "debug": "1" }),
                "orders",
            ),
            (
                "nats",
                json!({ "url": "nats://a:4222", "subject": "orders", "message": "a" }),
                "orders",
            ),
            ("rabbitmq", json!({ "url": "amqp://a:5672/", "queue.name": "orders" }), "orders"),
            ("gcppubsub", json!({ "project": "p", "topic": "orders", "data": "YQ==" }), "orders"),
        ]
    }

    #[test]
    fn jobs_of_dkron_are_taken_with_each_executor_that_it_has() {
        for executor in Executor::ALL {
            let name = executor.name();
            let sample = samples().into_iter().find(|(of, ..)| *of == name);
            assert_eq!(sample.is_some(), executor.added_to_dkron().is_some(), "{name}");
            let Some((_, config, runs)) = sample else { continue };
            let job = json!({ "name": "a", "executor": name, "executor_config": config });
            let found = as_it_ran(job, false);
            assert!(found.runs.starts_with(runs), "{name}: {}", found.runs);
            let spec = parse_job(found.job.to_string().as_bytes(), &|_| Ok(()));
            assert!(spec.is_ok(), "{name}: {spec:?}");
        }
    }

    #[test]
    fn a_command_of_dkron_ends_with_its_output_unless_it_says_otherwise() {
        let waits = |config: Value| {
            let job =
                as_it_ran(json!({ "executor": "shell", "executor_config": config }), false).job;
            text(&job["executor_config"], "wait_for")
        };
        assert_eq!(waits(json!({ "command": "a" })), "output");
        assert_eq!(waits(json!({ "command": "a", "wait_for": "process" })), "process");
    }

    #[test]
    fn a_command_ends_where_dkron_ends_it_or_gets_a_shell() {
        for (command, ran) in [
            ("a -x:'b c'  >> log 2>&1", "a -x:'b c'"),
            ("a 2>/dev/null", "a"),
            ("a 2 > b", "a 2"),
            ("a b;c", "a b"),
            ("a && it's", "a"),
            (r"a b\  | c", r"a b\ "),
            (r#"a '|' "&" \; $(b|c)"#, r#"a '|' "&" \; $(b|c)"#),
        ] {
            let config = |shell: &str, adds_shell| {
                let config = json!({ "command": command, "shell": shell });
                let job = json!({ "executor": "shell", "executor_config": config });
                as_it_ran(job, adds_shell).job["executor_config"].take()
            };
            assert_eq!(config("false", false)["command"], ran);
            assert_eq!(config("1", false)["command"], command);
            assert_eq!(config("", true)["command"], command);
            assert_eq!(config("", true)["shell"] == "true", command != ran);
        }
    }

    #[test]
    fn file_can_have_single_jobs() {
        let count = |text: &str| read(text.as_bytes(), false).ok().map(|jobs| jobs.len());
        assert_eq!(count("\u{feff}{\"name\": \"a\"}\r\n"), Some(1));
        assert_eq!(count(r#"{"name": "a"} {"name": "b"} [{}]"#), Some(3));
        assert_eq!([count(r#"{"error": "denied"}"#), count("")], [None, None]);
    }

    #[test]
    fn an_entry_that_is_no_job_is_named() {
        assert_eq!(read(b"[{}, null, 7]", false).unwrap_err(), "entry 3 of the list is not a job");
    }
}
