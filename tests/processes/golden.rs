//! The data directory of a server of every format, which this version has to start on: its log, its
//! snapshot with the state in it, and its history, as a real server wrote them.
//!
//! `tests/golden/vN/data` was made once, by a server that ran jobs, made a snapshot and went on.
//! The answers that it gave before it stopped are beside it. What cannot read them, or reads
//! something else, fails here.
//!
//! `CRONCLAVE_GOLDEN=write cargo test --test processes golden` writes the directory of the newest
//! format if it is missing. None is ever made anew.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use serde_json::Value;

use crate::cluster::{Cluster, Role, wait};

/// Every format, the newest one last.
const FORMATS: [&str; 2] = ["v1", "v2"];

/// Calls whose answers stand beside the data.
const ANSWERS: [(&str, &str); 3] = [
    ("jobs", "/v1/jobs"),
    ("hello", "/v1/jobs/hello/executions?_sort=id&_order=ASC"),
    ("fails", "/v1/jobs/fails/executions?_sort=id&_order=ASC"),
];

/// The flag with which stored executions do not expire.
pub(crate) const KEEP_HISTORY: [&str; 2] = ["--history-age", "36500d"];

fn golden(format: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(format)
}

pub(crate) fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("the directory is ours");
    for entry in fs::read_dir(from).expect("it is part of the sources") {
        let entry = entry.expect("it is part of the sources");
        let (from, name) = (entry.path(), entry.file_name());
        if from.is_dir() {
            copy(&from, &to.join(name));
        } else {
            fs::copy(from, to.join(name)).expect("the directory is ours");
        }
    }
}

/// A server on a copy of the directory, in which `change` changed something first.
fn start(format: &str, change: impl FnOnce(&Path)) -> Cluster {
    let mut cluster = Cluster::empty();
    let node = cluster.add("golden", Role::Server);
    cluster.nodes[node].args.extend(["--bootstrap-expect".into(), "1".into()]);
    cluster.nodes[node].args.extend(KEEP_HISTORY.map(String::from));
    let data = cluster.nodes[node].dir.join("data");
    copy(&golden(format).join("data"), &data);
    change(&data);
    cluster.spawn(node);
    wait("a leader", || cluster.agreed_leader(1));
    cluster
}

/// Whether `after` says all that `before` said. A later version may have more fields, and a value
/// where there was none.
pub(crate) fn says_all_of(after: &Value, before: &Value) -> bool {
    match (after, before) {
        (_, Value::Null) => true,
        (_, Value::String(text)) if text.is_empty() => true,
        (Value::Object(after), Value::Object(before)) => before
            .iter()
            .all(|(name, before)| after.get(name).is_some_and(|after| says_all_of(after, before))),
        (Value::Array(after), Value::Array(before)) => {
            let mut pairs = after.iter().zip(before);
            after.len() == before.len() && pairs.all(|(after, before)| says_all_of(after, before))
        }
        (after, before) => after == before,
    }
}

#[track_caller]
fn answers_as_it_did(cluster: &Cluster, format: &str) {
    for (name, path) in ANSWERS {
        let text = fs::read_to_string(golden(format).join(format!("answers/{name}.json")));
        let text = text.expect("it is part of the sources");
        let before: Value = serde_json::from_str(&text).expect("it is JSON");
        let answer = wait("an answer", || cluster.get(0, path).filter(|found| found.status == 200));
        let mut after = answer.json();
        // A time that has passed since is replaced as soon as the leader looks at the job.
        for (at, job) in after.as_array_mut().into_iter().flatten().enumerate() {
            let next = &before[at]["next"];
            let has_passed = |it: &str| !it.starts_with("0001") && is_past(it);
            if next.as_str().is_some_and(has_passed) && job["next"].as_str() > next.as_str() {
                job["next"] = next.clone();
            }
        }
        assert!(says_all_of(&after, &before), "{format} {path}: {after:#} and not {before:#}");
    }
}

#[test]
fn a_server_starts_on_what_every_version_wrote_and_goes_on() {
    for format in FORMATS {
        let mut cluster = start(format, |_| ());
        answers_as_it_did(&cluster, format);
        cluster.put_job(0, &job("later", "@manually", "true"));
        cluster.kill(0);
        cluster.spawn(0);
        wait("the job", || cluster.get(0, "/v1/jobs/later").filter(|found| found.status == 200));
    }
}

#[test]
fn the_history_of_every_version_is_made_anew_from_its_snapshot_and_its_log() {
    for format in FORMATS {
        let cluster = start(format, |data| {
            fs::remove_dir_all(data.join("history")).expect("the directory is ours");
        });
        answers_as_it_did(&cluster, format);
    }
}

#[test]
fn log_verify_accepts_the_data_of_version_0_6_only_with_its_superblock() {
    for server in ["s0", "s1", "s2"] {
        let dir = tempfile::tempdir().unwrap();
        copy(&golden("f282292f").join(server), dir.path());
        let whole = verify(dir.path());
        assert_eq!(whole.status.code(), Some(0), "{server}: {whole:?}");
        fs::remove_file(dir.path().join("superblock")).unwrap();
        let incomplete = verify(dir.path());
        assert_eq!(incomplete.status.code(), Some(3), "{server}: {incomplete:?}");
        assert!(format!("{incomplete:?}").contains("superblock"), "{server}: {incomplete:?}");
    }
}

/// Without its checksums, the database would check itself and give another message.
#[test]
fn the_history_of_version_0_7_is_checked_against_its_checksums() {
    for server in ["s0", "s1", "s2"] {
        let dir = tempfile::tempdir().unwrap();
        copy(&golden("e7f16d68").join(server), dir.path());
        let whole = verify(dir.path());
        assert_eq!(whole.status.code(), Some(0), "{server}: {whole:?}");

        let path = dir.path().join("history/history.redb");
        let (mut bytes, output) = (fs::read(&path).unwrap(), b"counted");
        for at in 0..bytes.len() {
            if bytes[at..].starts_with(output) {
                bytes[at] ^= 1;
            }
        }
        fs::write(path, bytes).unwrap();
        let is_found_by_sums = || {
            let damaged = verify(dir.path());
            assert_eq!(damaged.status.code(), Some(3), "{server}: {damaged:?}");
            format!("{damaged:?}").contains("has a wrong checksum")
        };
        assert!(is_found_by_sums(), "{server}");
        fs::remove_file(dir.path().join("history/history.sums")).unwrap();
        assert!(!is_found_by_sums(), "{server}");
    }
}

fn verify(data: &Path) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_cronclave"));
    command.env_clear().args(["log", "verify"]).arg(data).output().expect("the binary starts")
}

fn is_past(time: &str) -> bool {
    chrono::DateTime::parse_from_rfc3339(time).is_ok_and(|time| time < chrono::Utc::now())
}

fn job(name: &str, schedule: &str, command: &str) -> Value {
    serde_json::json!({
        "name": name,
        "schedule": schedule,
        "executor": "shell",
        "executor_config": { "shell": "true", "command": command },
    })
}

/// Jobs that have a value in every field between them.
fn jobs() -> [Value; 3] {
    let mut whole = job("whole", "0 30 4 * * *", "echo whole");
    for (field, value) in [
        ("displayname", "Whole".into()),
        ("timezone", "Europe/Berlin".into()),
        ("owner", "Ada".into()),
        ("owner_email", "ada@example.com".into()),
        ("retries", 3.into()),
        ("disabled", true.into()),
        ("concurrency", "forbid".into()),
        ("tags", serde_json::json!({ "role": "web:2" })),
        ("metadata", serde_json::json!({ "team": "blue" })),
        ("starts_at", "2020-01-01T00:00:00Z".into()),
        ("expires_at", "2099-01-01T00:00:00Z".into()),
    ] {
        whole[field] = value;
    }
    let mut fails = job("fails", "@manually", "echo out; exit 3");
    fails["retries"] = 1.into();
    [whole, fails, job("hello", "@manually", "echo hello")]
}

/// Writes the data of the newest format, if it is not there: jobs of every kind, executions that
/// ended well and badly, a snapshot, and entries after it.
#[test]
fn the_newest_format_has_its_data() {
    let newest = golden(FORMATS[FORMATS.len() - 1]);
    if !std::env::var("CRONCLAVE_GOLDEN").is_ok_and(|what| what == "write") {
        return assert!(newest.join("data/node.json").is_file(), "{}", newest.display());
    }
    if newest.exists() {
        return;
    }
    let mut cluster = Cluster::empty();
    let node = cluster.add("golden", Role::Server);
    let small = ["--bootstrap-expect", "1", "--log-segment-size", "64KiB", "--snapshot-after"];
    cluster.nodes[node].args.extend(small.map(String::from));
    cluster.nodes[node].args.push("64KiB".into());
    cluster.spawn(node);
    wait("a leader", || cluster.agreed_leader(1));
    for job in jobs() {
        cluster.put_job(node, &job);
    }
    let runs = |job: &str, count: usize| {
        let path = format!("/v1/jobs/{job}/run");
        assert_eq!(cluster.post(node, &path, "").expect("it answers").status, 200);
        wait("the run to end", || {
            let rows = cluster.rows(node, job)?;
            (rows.len() == count && rows.iter().all(crate::cluster::Row::has_ended)).then_some(())
        });
    };
    runs("fails", 2);
    runs("hello", 1);
    let large = "x".repeat(2_000);
    let data = cluster.nodes[node].dir.join("data");
    let has_snapshot = || {
        let files = fs::read_dir(data.join("snapshots")).into_iter().flatten().flatten();
        files.filter(|file| file.path().extension().is_some_and(|end| end == "snap")).count() > 0
    };
    for number in 0.. {
        let mut job = job("filler", "@manually", "true");
        job["displayname"] = format!("{number} {large}").into();
        cluster.put_job(node, &job);
        if has_snapshot() {
            break;
        }
    }
    cluster.post(node, "/v1/jobs/whole/toggle", "").expect("it answers");
    runs("hello", 2);
    cluster.put_job(node, &job("after", "@manually", "true"));
    fs::create_dir_all(newest.join("answers")).expect("the sources can be written");
    for (name, path) in ANSWERS {
        let answer = cluster
            .get(node, &format!("{path}{}pretty", if path.contains('?') { '&' } else { '?' }));
        let text = answer.expect("it answers").text;
        fs::write(newest.join(format!("answers/{name}.json")), text).expect("it can be written");
    }
    cluster.signal(node, nix::sys::signal::Signal::SIGTERM);
    assert_eq!(cluster.wait_exit(node).code(), Some(0));
    copy(&data, &newest.join("data"));
    fs::remove_file(newest.join("data/lock")).expect("a server locks its directory");
}
