//! What three servers of a release stored: one thing of every kind that a cluster keeps.
//!
//! `tests/golden/COMMIT` holds their data directories, and in `answers` what they said of them
//! before they stopped. Three servers of the present version have to start on a copy and say the
//! same. `CRONCLAVE_RELEASED=COMMIT CRONCLAVE_UPGRADE_FROM=BINARY cargo test --test processes
//! released` wrote it, with the binary of that commit. It is never written anew.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use nix::sys::signal::Signal;
use reqwest::Method;
use serde_json::{Value, json};

use super::{
    EARLIER, RELEASE, called_job, keys, leased_runs, nights, old_binary, under_way, unknown_times,
    yaml_texts,
};
use crate::cluster::{Cluster, Node, Row, wait};
use crate::golden::{KEEP_HISTORY, copy, says_all_of};
use crate::upgrade::await_newest_level;

const SERVERS: usize = 3;

/// Secrets of jobs are sealed with it.
const ENCRYPT: &str = "b2xkIGRhdGEgb2YgYSB0ZXN0LCAzMiBieXRlcyBsb24=";

/// Returns a job that runs a command by hand, with the fields of `more`.
pub(super) fn shell(name: &str, command: &str, more: Value) -> Value {
    let mut job = json!({
        "name": name, "schedule": "@manually", "executor": "shell",
        "executor_config": { "shell": "true", "command": command },
    });
    let Value::Object(more) = more else { panic!("{more} is no object") };
    job.as_object_mut().expect("it is an object").extend(more);
    job
}

/// Jobs that are never due by themselves before the year 2099.
fn jobs() -> Vec<Value> {
    vec![
        shell(
            "nightly",
            "echo saved",
            json!({
                "schedule": "30 2 * * MON-FRI", "starts_at": "2099-01-01T00:00:00Z",
                "timezone": "Europe/Vienna", "displayname": "Nightly backup", "owner": "Ada",
                "owner_email": "ada@example.com", "metadata": { "team": "ops" }, "retries": 2,
                "retry_backoff": "10s", "retry_max_interval": "5m", "retry_jitter": true,
                "retry_on": "other", "concurrency": "queue", "calendars": ["holidays"],
                "misfire": "latest", "misfire_grace": "2h", "misfire_max": 3, "output": "keep",
                "expect_start_within": "1m", "expect_end_by": "3h", "max_runtime": "90m",
                "tags": { "server": "true:1" }, "processors": { "log": { "forward": "true" } },
            }),
        ),
        shell("extract", "echo rows", json!({ "concurrency": "replace" })),
        shell("load", "echo loaded", json!({ "parents": ["extract"], "run_on": "completion" })),
        shell("fails", "echo out; exit 3", json!({ "retries": 1, "retry_backoff": "10ms" })),
        shell("sealed", "test \"$PASSWORD\" = hunter2", json!({})),
        json!({
            "name": "asks", "schedule": "@every 1h", "disabled": true, "executor": "http",
            "executor_config": { "method": "GET", "url": "http://127.0.0.1:9/never" },
        }),
    ]
}

/// What a cluster stores beside its jobs, in an order in which it can be stored.
fn rules() -> Vec<(Method, &'static str, Value)> {
    vec![
        (Method::PUT, "/v1/timezone", json!({ "timezone": "America/New_York" })),
        (Method::PUT, "/v1/calendars/holidays", json!({ "days": ["2026-12-25", "01-01", "SUN"] })),
        (Method::PUT, "/v1/limits/team=ops", json!({ "max": 2 })),
        (Method::PUT, "/v1/misfire", json!({ "misfire": "latest", "misfire_grace": "3h" })),
        (Method::PUT, "/v1/secrets/db", json!({ "value": "hunter2", "jobs": ["sealed"] })),
        (Method::PUT, "/v1/roles/nights", json!({ "rank": "operator", "jobs": ["night*"] })),
        (
            Method::PUT,
            "/v1/notifications/oncall",
            json!({
                "channel": "webhook", "to": "http://127.0.0.1:9/never", "on": ["missed"],
                "jobs": ["nightly"], "gap": "5m",
            }),
        ),
    ]
}

/// What the servers say of all that. The names are those of the files in `answers`.
const ANSWERS: [(&str, &str); 17] = [
    ("jobs", "/v1/jobs"),
    ("extract", "/v1/jobs/extract/executions?_sort=id&_order=ASC"),
    ("load", "/v1/jobs/load/executions?_sort=id&_order=ASC"),
    ("fails", "/v1/jobs/fails/executions?_sort=id&_order=ASC"),
    ("sealed", "/v1/jobs/sealed/executions?_sort=id&_order=ASC"),
    ("versions", "/v1/jobs/extract/versions"),
    ("timezone", "/v1/timezone"),
    ("calendars", "/v1/calendars"),
    ("limits", "/v1/limits"),
    ("misfire", "/v1/misfire"),
    ("pauses", "/v1/pauses"),
    ("secrets", "/v1/secrets"),
    ("roles", "/v1/roles"),
    ("tokens", "/v1/tokens"),
    ("notifications", "/v1/notifications"),
    ("audit", "/v1/audit?limit=9"),
    ("leader", "/v1"),
];

/// Returns the minor version of a release: 3 for 0.3.0.
fn minor_version(release: &str) -> usize {
    3 + EARLIER.iter().position(|it| *it == release).unwrap_or(EARLIER.len())
}

fn answers(release: &str) -> Vec<(&'static str, &'static str)> {
    let mut all = ANSWERS.to_vec();
    if minor_version(release) >= 5 {
        all.extend(under_way::ANSWERS);
    }
    if minor_version(release) >= 6 {
        all.extend(called_job::ANSWERS.into_iter().chain(keys::ANSWERS));
    }
    if minor_version(release) >= 7 {
        all.extend(leased_runs::ANSWERS);
    }
    all
}

fn golden(release: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(release)
}

/// Three servers, none of which is started yet.
fn prepare() -> Cluster {
    let small = ["--encrypt", ENCRYPT, "--log-segment-size", "64KiB", "--snapshot-after", "64KiB"];
    let mut cluster = Cluster::prepare(SERVERS, 0, &[&small[..], &KEEP_HISTORY].concat());
    cluster.is_admin = true;
    for (seat, node) in cluster.nodes.iter_mut().enumerate() {
        node.args.extend(["--tag".to_owned(), format!("seat={seat}")]);
    }
    cluster
}

/// Asks until a server answers.
pub(super) fn ask(
    cluster: &Cluster,
    node: usize,
    method: &Method,
    path: &str,
    body: &Value,
) -> String {
    let body = if body.is_null() { Vec::new() } else { body.to_string().into_bytes() };
    let answer = wait(path, || {
        let answer = cluster.call(node, method.clone(), path, body.clone())?;
        (answer.status != 503).then_some(answer)
    });
    assert!((200..300).contains(&answer.status), "{method} {path}: {answer:?}");
    answer.text
}

fn run(cluster: &Cluster, job: &str) {
    let run = format!("/v1/jobs/{job}/run?wait=20s");
    ask(cluster, 0, &Method::POST, &run, &Value::Null);
}

/// Has the binary of the release store one thing of every kind, and keeps its data.
fn write(binary: &Path) {
    let mut cluster = prepare();
    for node in 0..SERVERS {
        cluster.nodes[node].binary = Some(binary.to_owned());
        // The cluster stores this path, which must not be one of this machine.
        cluster.nodes[node].variables.push(("TZDIR", "zoneinfo".into()));
        cluster.spawn(node);
    }
    cluster.settle(SERVERS, 0);
    fs::create_dir_all(golden(RELEASE).join("answers")).expect("the sources can be written");
    // First, because a recovery ends the work that is in progress.
    unknown_times::store(&mut cluster, binary, &golden(RELEASE));
    for (method, path, body) in rules() {
        ask(&cluster, 0, &method, path, &body);
    }
    for mut job in jobs() {
        // Without tags, its runs would wait for the agent of `leased_runs`, which stays away.
        if job["tags"].is_null() {
            job["tags"] = json!({ "server": "true" });
        }
        if job["name"] == "sealed" {
            job["executor_config"]["env"] = "PASSWORD=${secret:db}".into();
        }
        ask(&cluster, 1, &Method::POST, "/v1/jobs", &job);
    }
    ["extract", "fails", "sealed"].iter().for_each(|job| run(&cluster, job));
    // It ends by itself during the night that follows.
    ask(&cluster, 0, &Method::POST, "/v1/pause?job=fails&for=1s", &Value::Null);
    nights::store(&cluster);
    let owned = json!({ "limits": [{ "label": "db", "max": 1, "managed_by": "ops" }] });
    ask(&cluster, 0, &Method::POST, "/v1/apply", &owned);
    keys::store(&mut cluster, binary, &golden(RELEASE));
    under_way::store(&cluster);
    called_job::store(&cluster);
    yaml_texts::store(&cluster, yaml_texts::IN_SNAPSHOT);
    leased_runs::store_long(&mut cluster, binary);
    // Enough writes for a snapshot; what follows stands in the log alone.
    let applied =
        cluster.status(0).and_then(|it| it["raft"]["applied_index"].as_str()?.parse::<u64>().ok());
    let least = format!("{:020}.snap", applied.expect("it has applied entries"));
    let has_snapshot = |node: &Node| {
        let files = fs::read_dir(node.dir.join("data/snapshots")).into_iter().flatten().flatten();
        let mut names = files.filter_map(|file| file.file_name().into_string().ok());
        names.any(|name| name.ends_with(".snap") && name > least)
    };
    for number in (0..2_000).take_while(|_| !cluster.nodes[..SERVERS].iter().all(has_snapshot)) {
        let mut job = jobs().swap_remove(5);
        job["displayname"] = format!("{number} {}", "x".repeat(1_500)).into();
        ask(&cluster, 2, &Method::POST, "/v1/jobs", &job);
    }
    let mut job = jobs().swap_remove(1);
    job["displayname"] = "Extract".into();
    job["tags"] = json!({ "server": "true" });
    ask(&cluster, 2, &Method::POST, "/v1/jobs", &job);
    nights::night(&cluster, false);
    yaml_texts::store(&cluster, yaml_texts::IN_LOG);
    leased_runs::store_short(&cluster, &golden(RELEASE));
    ask(&cluster, 0, &Method::POST, "/v1/pause?label=team%3Dops&reason=move", &Value::Null);
    let token = json!({ "name": "ada", "role": "nights" });
    ask(&cluster, 0, &Method::POST, "/v1/tokens", &token);
    for (name, path) in answers(RELEASE) {
        let text = ask(&cluster, 0, &Method::GET, path, &Value::Null);
        let value: Value = serde_json::from_str(&text).expect("it is JSON");
        let text = format!("{value:#}\n");
        fs::write(golden(RELEASE).join(format!("answers/{name}.json")), text)
            .expect("it can be written");
    }
    keep_data(cluster);
}

/// Stops the servers, and copies their data directories to those of the release.
fn keep_data(mut cluster: Cluster) {
    for node in (0..SERVERS).rev() {
        cluster.signal(node, Signal::SIGTERM);
        cluster.wait_exit(node);
        let (from, to) =
            (cluster.nodes[node].dir.join("data"), golden(RELEASE).join(format!("s{node}")));
        for name in ["supervisors", "running", "before-recovery-1"] {
            drop(fs::remove_dir_all(from.join(name)));
        }
        copy(&from, &to);
        for name in ["lock", "local-url", "reserved-space"] {
            drop(fs::remove_file(to.join(name)));
        }
    }
}

/// What is said differently on purpose, or by another server, after a start.
fn without_the_moment(name: &str, mut value: Value) -> Value {
    if name == "leader" {
        let cluster = value["raft"]["cluster_id"].take();
        return json!({ "raft": { "cluster_id": cluster } });
    }
    if under_way::is_overdue()
        && let Some(rows) = value.as_array_mut()
    {
        let is_waiting =
            |row: &Value| ["flow", "caller", "called"].iter().any(|it| row["name"] == *it);
        rows.retain(|row| !name.ends_with("runs") && !is_waiting(row));
    }
    if let Some(rows) = value.as_array_mut().filter(|_| name == "jobs") {
        rows.iter_mut().filter_map(Value::as_object_mut).for_each(|job| drop(job.remove("paused")));
        // Its run is lost soon after the start.
        rows.retain(|job| job["name"] != leased_runs::SHORT);
        // Its next time is corrected.
        rows.iter_mut()
            .filter(|job| job["name"] == "vancouver")
            .for_each(|job| drop(job["next"].take()));
    }
    if let Some(rows) = value.as_array_mut().filter(|_| name == "audit") {
        rows.retain(|entry| entry["act"] != "timezone_rules");
        rows.truncate(4);
    }
    value
}

#[test]
fn three_servers_go_on_with_all_that_version_0_3_stored() {
    if old_binary().is_none() {
        go_on_with(EARLIER[0]);
    }
}

#[test]
fn three_servers_go_on_with_all_that_version_0_4_stored_and_correct_its_schedules() {
    if old_binary().is_none() {
        nights::check(&mut go_on_with(EARLIER[1]));
    }
}

#[test]
fn three_servers_go_on_with_all_that_version_0_5_stored_and_finish_its_runs() {
    if old_binary().is_none() {
        go_on_with(EARLIER[2]);
    }
}

#[test]
fn three_servers_go_on_with_the_called_job_join_tokens_and_rotated_key_of_version_0_6() {
    if old_binary().is_none() {
        keys::check(&mut go_on_with(EARLIER[3]), &golden(EARLIER[3]));
    }
}

#[test]
fn three_servers_go_on_with_the_leases_yaml_texts_and_unknown_times_of_version_0_7() {
    match old_binary() {
        Some(binary) if !golden(RELEASE).exists() => write(&binary),
        Some(_) => {}
        None => {
            let (mut cluster, golden) = (go_on_with(RELEASE), golden(RELEASE));
            await_newest_level(&cluster);
            yaml_texts::check(&cluster);
            unknown_times::check(&cluster, &golden);
            keys::check(&mut cluster, &golden);
            leased_runs::check(&cluster, &golden);
        }
    }
}

#[test]
fn open_runs_of_versions_0_6_and_0_7_end_with_a_recovery_and_are_rerun_after_an_edit() {
    let releases = [(EARLIER[3], "cancelled"), (RELEASE, "lost")];
    for (release, outcome) in releases.into_iter().filter(|_| old_binary().is_none()) {
        let mut cluster = prepare();
        let data = cluster.nodes[0].dir.join("data");
        copy(&golden(release).join("s0"), &data);
        let mut recover = Command::new(env!("CARGO_BIN_EXE_cronclave"));
        recover.args(["raft", "recover", "--unsafe", "--yes", "s0"]).arg(data);
        let recovered = recover.output().expect("the binary starts");
        assert!(recovered.status.success(), "{recovered:?}");
        let warns = String::from_utf8_lossy(&recovered.stdout).contains("WITHOUT --lost");
        assert_eq!(warns, outcome == "lost", "{recovered:?}");
        cluster.spawn(0);
        // The token is known when the log is applied.
        wait("the token", || {
            cluster.call(0, Method::GET, "/v1/jobs", Vec::new()).filter(|it| it.status == 200)
        });
        called_job::rerun_after_recovery(&cluster, outcome);
    }
}

#[test]
fn recovery_by_a_peers_file_warns_of_the_data_of_version_0_7() {
    if old_binary().is_some() {
        return;
    }
    let mut cluster = prepare();
    let data = cluster.nodes[0].dir.join("data");
    copy(&golden(RELEASE).join("s0"), &data);
    let peers = json!([{ "id": "s0", "address": format!("{}:6868", cluster.addr_of(0)) }]);
    fs::create_dir_all(data.join("raft")).expect("the directory is ours");
    fs::write(data.join("raft/peers.json"), peers.to_string()).expect("the directory is ours");
    cluster.spawn(0);
    wait("the recovery", || cluster.log(0).contains("continues alone").then_some(()));
    assert!(cluster.log(0).contains("WITHOUT --lost"), "{}", cluster.log(0));
}

/// Starts three servers on the data of a release, and checks that nothing is missing.
fn go_on_with(release: &str) -> Cluster {
    let mut cluster = prepare();
    for node in 0..SERVERS {
        copy(&golden(release).join(format!("s{node}")), &cluster.nodes[node].dir.join("data"));
        cluster.spawn(node);
    }
    cluster.settle(SERVERS, 0);
    for (name, path) in answers(release) {
        let text = fs::read_to_string(golden(release).join(format!("answers/{name}.json")));
        let text = text.expect("it is part of the sources");
        let before = without_the_moment(name, serde_json::from_str(&text).expect("it is JSON"));
        for node in 0..SERVERS {
            let text = ask(&cluster, node, &Method::GET, path, &Value::Null);
            let after = without_the_moment(name, serde_json::from_str(&text).expect("it is JSON"));
            assert!(says_all_of(&after, &before), "s{node} {path}: {after:#} and not {before:#}");
        }
    }

    if minor_version(release) >= 6 {
        called_job::check_waiting(&cluster);
    }
    if minor_version(release) >= 5 {
        under_way::finish(&cluster);
    }
    if minor_version(release) >= 6 {
        called_job::finish(&cluster);
    }

    // Jobs run as before, with their secrets, limits and children.
    let rows = |job: &str| -> Vec<Row> {
        let path = format!("/v1/jobs/{job}/executions");
        let text = ask(&cluster, 0, &Method::GET, &path, &Value::Null);
        let rows: Vec<Value> = serde_json::from_str(&text).expect("it is JSON");
        rows.iter().map(Row::read).collect()
    };
    let loaded = rows("load").len();
    ["sealed", "extract"].iter().for_each(|job| run(&cluster, job));
    assert!(rows("sealed").iter().all(|row| row.outcome == "succeeded"), "{:?}", rows("sealed"));
    wait("the child of a job to run", || (rows("load").len() > loaded).then_some(()));
    let resume = "/v1/unpause?label=team%3Dops";
    ask(&cluster, 1, &Method::POST, resume, &Value::Null);
    run(&cluster, "nightly");
    assert!(rows("nightly").iter().any(|row| row.outcome == "succeeded"), "{:?}", rows("nightly"));
    cluster
}
