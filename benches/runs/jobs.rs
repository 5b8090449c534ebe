//! The jobs of this bench: those that rest are as people write them, with a command, a tag, a label
//! and an hour; those that run do nothing, and are to be started once.

use chrono::{DateTime, SecondsFormat, Utc};
use serde_json::{Value, json};

/// The program of the jobs that run. With its directory, so that `PATH` is not searched.
pub(crate) const PROGRAM: &str = "/bin/true";

/// A job that rests while the bench runs: it is due once a year.
pub(crate) fn resting(number: usize) -> Value {
    let (minute, hour) = (number % 60, number / 60 % 24);
    json!({
        "name": name(number),
        "schedule": format!("0 {minute} {hour} 1 1 *"),
        "tags": { "dc": "dc1:1" },
        "metadata": { "team": format!("team-{}", number % 50) },
        "executor": "shell",
        "executor_config": { "command": command(number) },
    })
}

/// The name of a job that rests.
pub(crate) fn name(number: usize) -> String {
    format!("backup-{number:07}")
}

/// Its command.
pub(crate) fn command(number: usize) -> String {
    format!("/usr/local/bin/backup --disk {number}")
}

/// A job that runs on one server whenever `schedule` says so.
pub(crate) fn running(name: &str, schedule: &str) -> Value {
    json!({
        "name": name,
        "schedule": schedule,
        "tags": { "dc": "dc1:1" },
        "executor": "shell",
        "executor_config": { "command": PROGRAM },
    })
}

/// The same, from the first of two instants on, and until the second.
pub(crate) fn running_within(name: &str, schedule: &str, [from, to]: [DateTime<Utc>; 2]) -> Value {
    let mut job = running(name, schedule);
    job["starts_at"] = text(from).into();
    job["expires_at"] = text(to).into();
    job
}

/// An instant as a job has it.
pub(crate) fn text(at: DateTime<Utc>) -> String {
    at.to_rfc3339_opts(SecondsFormat::Micros, true)
}
