//! What programs may rely on: commands, flags, settings, exit codes, calls, JSON fields and metrics
//! of the released versions, and the data that they stored.
//!
//! `tests/released/COMMIT.txt` holds them, one a line, as the binary of that commit gave them. The
//! present one has to offer each, and what is gone is named. The files are never written anew; that
//! of the latest release was written by `CRONCLAVE_RELEASED=e7f16d68 CRONCLAVE_UPGRADE_FROM=BINARY
//! cargo test --test processes released`.

mod called_job;
mod data;
mod interface;
mod keys;
mod leased_runs;
mod nights;
mod under_way;
mod unknown_times;
mod yaml_texts;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};

use crate::cluster::{Cluster, wait};

/// Objects whose keys are the user's own.
const OPEN_ENDED: [&str; 5] = ["tags", "Tags", "metadata", "executor_config", "processors"];

/// Wrong results of releases, each with its correction: Dkron answers 200, and its clients need it.
const CORRECTED: [(&str, &str); 2] = [
    ("route POST /v1/jobs/:job 202", "route POST /v1/jobs/:job 200"),
    ("route POST /v1/jobs/:job/run 202", "route POST /v1/jobs/:job/run 200"),
];

/// The commit of the latest release.
const RELEASE: &str = "e7f16d68";

/// The commits of the versions 0.3.0 to 0.6.0.
const EARLIER: [&str; 4] = ["2c699db", "b210241", "736cc118", "f282292f"];

/// Every command of the first release that has flags of its own.
const COMMANDS: [&[&str]; 9] = [
    &["agent"],
    &["leave"],
    &["demo"],
    &["log", "inspect"],
    &["log", "verify"],
    &["log", "repair"],
    &["raft", "show"],
    &["raft", "recover"],
    &["version"],
];

/// The binary of the latest release, if its files are to be written.
fn old_binary() -> Option<PathBuf> {
    let writes = std::env::var("CRONCLAVE_RELEASED").is_ok_and(|release| release == RELEASE);
    std::env::var_os("CRONCLAVE_UPGRADE_FROM").map(PathBuf::from).filter(|_| writes)
}

fn said(binary: &Path, args: &[&str]) -> String {
    let home = tempfile::tempdir().expect("there is room for a directory");
    let mut command = Command::new(binary);
    let output = command.env_clear().env("HOME", home.path()).current_dir(home.path()).args(args);
    let output = output.output().expect("the binary starts");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// The flags of every command of the first release, and all settings.
fn command_line(binary: &Path, offers: &mut BTreeSet<String>) {
    for command in COMMANDS {
        let name = command.join(" ");
        let help = said(binary, &[command, &["--help"]].concat());
        assert!(help.contains("Usage"), "{name} has no help: {help}");
        let words = help.split(|c: char| !(c.is_ascii_alphanumeric() || c == '-'));
        let flags = words.filter(|word| word.len() > 2 && word.starts_with("--"));
        offers.extend(flags.map(|flag| format!("flag {name} {flag}")));
    }
    settings(binary, offers);
}

/// The settings that a configuration file may have.
fn settings(binary: &Path, offers: &mut BTreeSet<String>) {
    let args = ["agent", "--print-config", "--server", "--bootstrap-expect", "1"];
    let settings = said(binary, &[&args[..], &["--bind-addr", "127.0.0.1"]].concat());
    let names = settings.lines().filter_map(|line| line.split([' ', ':', '=']).next());
    let names = names.filter(|name| !name.is_empty() && !name.starts_with('#'));
    offers.extend(names.map(|name| format!("setting {name}")));
}

/// The fields of an answer with their types, as paths.
fn fields(at: &str, value: &Value, found: &mut BTreeSet<String>) {
    let kind = match value {
        Value::Null => return,
        Value::Bool(_) => "bool",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(items) => {
            return items.iter().for_each(|item| fields(&format!("{at}[]"), item, found));
        }
        Value::Object(entries) => {
            let is_open = OPEN_ENDED.iter().any(|name| at.ends_with(&format!(".{name}")));
            if is_open {
                "object"
            } else {
                let each = |(name, value)| fields(&format!("{at}.{name}"), value, found);
                return entries.iter().for_each(each);
            }
        }
    };
    found.insert(format!("{at} {kind}"));
}

/// Calls a server, and notes what it answers with.
struct Caller<'o> {
    cluster: Cluster,
    offers: &'o mut BTreeSet<String>,
}

impl Caller<'_> {
    /// `shown` is the path with names in the place of what a client fills in.
    fn call(&mut self, method: &str, path: &str, body: &[u8], shown: &str) {
        let verb = method.parse().expect("it is a method");
        let answer = self.cluster.call(0, verb, path, body.to_vec()).expect("the server answers");
        self.offers.insert(format!("route {method} {shown} {}", answer.status));
        if let Ok(value) = serde_json::from_str(&answer.text) {
            fields(&format!("field {method} {shown} "), &value, self.offers);
        }
    }
}

/// The answers of a server that has run one job with every field set.
fn api(binary: &Path, offers: &mut BTreeSet<String>) {
    let mut cluster = Cluster::prepare(1, 0, &["--tag", "seat=first"]);
    cluster.nodes[0].binary = Some(binary.to_owned());
    cluster.spawn(0);
    cluster.settle(1, 0);
    let job = json!({
        "name": "whole", "displayname": "Whole", "schedule": "@every 1h",
        "timezone": "Europe/Berlin",
        "owner": "Ada", "owner_email": "ada@example.com", "disabled": false, "retries": 1,
        "tags": { "seat": "first:1" }, "metadata": { "team": "blue" }, "concurrency": "allow",
        "executor": "shell", "executor_config": { "shell": "true", "command": "echo out; exit 3" },
        "starts_at": "2020-01-01T00:00:00Z", "expires_at": "2099-01-01T00:00:00Z",
    });
    let whole = job.to_string().into_bytes();
    let mut caller = Caller { cluster, offers };
    caller.call("POST", "/v1/jobs", &whole, "/v1/jobs");
    caller.call("PATCH", "/v1/jobs", &whole, "/v1/jobs");
    caller.call("PUT", "/v1/jobs/whole", &whole, "/v1/jobs/:job");
    caller.call("PATCH", "/v1/jobs/whole", &whole, "/v1/jobs/:job");
    caller.call("POST", "/v1/jobs/whole/run", b"", "/v1/jobs/:job/run");
    let list = "/v1/jobs/whole/executions";
    let rows = wait("both attempts to end", || {
        let rows = caller.cluster.get(0, list)?.json().as_array()?.clone();
        let all_ended = rows.iter().all(|row| row["outcome"] == "failed");
        (rows.len() == 2 && all_ended).then_some(rows)
    });
    caller.call("GET", list, b"", "/v1/jobs/:job/executions");
    let row = format!("{list}/{}", rows[0]["id"].as_str().expect("it is a text"));
    caller.call("GET", &row, b"", "/v1/jobs/:job/executions/:execution");
    for path in ["/v1", "/v1/members", "/v1/leader", "/v1/isleader", "/v1/busy", "/v1/jobs"] {
        caller.call("GET", path, b"", path);
    }
    for path in ["/health", "/health?ready", "/debug/vars"] {
        caller.call("GET", path, b"", path);
    }
    caller.call("GET", "/v1/jobs/whole", b"", "/v1/jobs/:job");
    caller.call("GET", "/v1/jobs/none", b"", "/v1/jobs/:none");
    caller.call("POST", "/v1/jobs", b"{", "/v1/jobs of nonsense");
    caller.call("POST", "/v1/jobs/whole", b"", "/v1/jobs/:job");
    caller.call("POST", "/v1/jobs/whole/toggle", b"", "/v1/jobs/:job/toggle");
    caller.call("DELETE", "/v1/jobs/whole", b"", "/v1/jobs/:job");
    caller.call("POST", "/v1/leave", b"", "/v1/leave");
}

/// What the present version lacks of what a release offered.
#[track_caller]
fn assert_offers(offers: &BTreeSet<String>, release: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/released/{release}.txt"));
    let released = fs::read_to_string(path).expect("it is part of the sources");
    let lines = released.lines().map(|line| {
        CORRECTED.iter().find(|(wrong, _)| *wrong == line).map_or(line, |(_, right)| right)
    });
    let gone: Vec<&str> = lines.filter(|line| !offers.contains(*line)).collect();
    assert!(gone.is_empty(), "no longer offered: {gone:#?}");
    assert!(released.lines().count() > 100);
}

#[test]
fn what_the_first_release_offered_is_there() {
    let binary = Path::new(env!("CARGO_BIN_EXE_cronclave"));
    let mut offers = BTreeSet::new();
    command_line(binary, &mut offers);
    api(binary, &mut offers);
    assert_offers(&offers, "8cb54e6");
}

#[test]
fn what_the_later_releases_offered_is_there() {
    let old = old_binary();
    let binary = old.as_deref().unwrap_or(Path::new(env!("CARGO_BIN_EXE_cronclave")));
    let mut offers = BTreeSet::new();
    settings(binary, &mut offers);
    interface::commands(binary, &mut offers);
    let mut cluster = Cluster::prepare(1, 0, &[]);
    cluster.nodes[0].binary = Some(binary.to_owned());
    cluster.spawn(0);
    cluster.settle(1, 0);
    let job = json!({
        "name": "released", "schedule": "@manually", "executor": "shell",
        "executor_config": { "command": "echo done" },
    });
    cluster.put_job(0, &job);
    interface::exit_codes(binary, &cluster, &mut offers);
    interface::calls(&cluster, &mut offers);
    interface::metrics(&cluster, &mut offers);
    if old.is_some() {
        let path = format!("tests/released/{RELEASE}.txt");
        let lines: Vec<String> = offers.into_iter().collect();
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(path);
        return fs::write(path, lines.join("\n") + "\n").expect("the sources can be written");
    }
    EARLIER.iter().for_each(|release| assert_offers(&offers, release));
    assert_offers(&offers, RELEASE);
}
