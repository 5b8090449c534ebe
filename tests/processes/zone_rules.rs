//! New time zone rules on real servers: from a machine, from an operator, and from a backup.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use cronclave::fuzzing::zone_rules::tzif;
use cronclave::schedule::TZ_VERSION;
use nix::sys::signal::Signal;
use serde_json::{Value, json};

use crate::cluster::{Cluster, this_year, wait};

const VANCOUVER: &str = "America/Vancouver";

/// A zone that only the invented releases have.
const NEW_ZONE: &str = "America/New_Vancouver";

/// Returns a release after the built-in one and that of this machine.
fn release(letters: &str) -> String {
    format!("{}{letters}", this_year().as_str().max(&TZ_VERSION[..4]))
}

/// Writes a release in which Vancouver is `hours` behind UTC.
fn write_rules(folder: &Path, version: &str, hours: i32) -> PathBuf {
    fs::create_dir_all(folder.join("America")).expect("the directory is ours");
    for zone in [VANCOUVER, NEW_ZONE] {
        fs::write(folder.join(zone), tzif(-hours * 3_600)).expect("the directory is ours");
    }
    fs::write(folder.join("+VERSION"), version).expect("the directory is ours");
    folder.to_owned()
}

fn job(name: &str, zone: &str) -> Value {
    json!({
        "name": name, "schedule": "0 9 15 1 *", "timezone": zone, "executor": "shell",
        "starts_at": "2090-01-01T00:00:00Z", "executor_config": { "command": "true" },
    })
}

fn await_next(cluster: &Cluster, node: usize, job: &str, hour: u32) {
    let expected = format!("2090-01-15T{hour}:00:00Z");
    wait(&format!("{job} to be due at {expected}"), || {
        (cluster.get(node, &format!("/v1/jobs/{job}"))?.json()["next"] == *expected).then_some(())
    });
}

/// Runs a command, and returns whether it succeeded and all that it printed.
fn command(cluster: &Cluster, node: usize, args: &[&str]) -> (bool, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_cronclave"));
    command.env_clear().env("CRONCLAVE_ADDR", cluster.url(node, "")).stdin(Stdio::null());
    let output = command.args(args).output().expect("the binary starts");
    let text = [output.stdout, output.stderr].concat();
    (output.status.success(), String::from_utf8_lossy(&text).into_owned())
}

#[test]
fn rules_of_one_follower_reach_all_servers_on_sighup_and_outlive_it() {
    let mut cluster = Cluster::prepare(3, 0, &[]);
    for node in 0..3 {
        let folder = write_rules(&cluster.path(&format!("zones-{node}")), "2020a", 1);
        cluster.nodes[node].variables.push(("TZDIR", folder.into()));
        cluster.spawn(node);
    }
    cluster.settle(3, 0);
    cluster.put_job(0, &job("report", VANCOUVER));
    await_next(&cluster, 0, "report", 16);
    let (leader, follower) = (cluster.leader(), (cluster.leader() + 1) % 3);
    write_rules(&cluster.path(&format!("zones-{follower}")), &release("x"), 5);
    cluster.signal(follower, Signal::SIGHUP);
    await_next(&cluster, leader, "report", 14);
    let audit = cluster.get(leader, "/v1/audit?job=report").expect("it answers").json();
    let moved = "the run at 2090-01-15T16:00:00Z moves to 2090-01-15T14:00:00Z";
    assert_eq!(audit[0]["note"], format!("{}: {moved}", release("x")));
    cluster.kill(follower);
    cluster.kill(leader);
    cluster.spawn(leader);
    let leader = cluster.leader();
    cluster.put_job(leader, &job("new", NEW_ZONE));
    await_next(&cluster, leader, "new", 14);
    let (_, status) = command(&cluster, leader, &["status"]);
    assert!(status.contains(&format!("time zone rules: {}", release("x"))), "{status}");
}

/// Changes the rules for more jobs than one step takes, and kills the leader at once.
pub(crate) fn move_many_jobs(count: usize) {
    let mut cluster = Cluster::start(3, 0);
    let leader = cluster.leader();
    let zone = |number: usize| if number % 100 == 1 { "UTC" } else { VANCOUVER };
    let jobs: Value = (0..count).map(|it| job(&format!("job-{it:05}"), zone(it))).collect();
    // A request that times out may have restored nothing.
    let restored = wait("the restore", || cluster.post(leader, "/v1/restore", &jobs.to_string()));
    assert_eq!(restored.status, 200, "{}", restored.text);
    let last = format!("job-{:05}", count - 1);
    await_next(&cluster, leader, &last, 16);
    // The steps wait in a pause of the cluster.
    assert_eq!(cluster.post(leader, "/v1/pause?edits", "").expect("it answers").status, 200);
    let folder = write_rules(&cluster.path("zones"), &release("y"), 6);
    let update = ["timezone", "update", folder.to_str().expect("the path is text")];
    let (is_done, said) = command(&cluster, leader, &update);
    assert!(is_done, "{said}");
    cluster.kill(leader);
    let leader = cluster.leader();
    let await_metric = |value: u8| {
        let line = format!("cronclave_change_under_way {value}\n");
        wait(&line, || cluster.get(leader, "/metrics")?.text.contains(&line).then_some(()));
    };
    await_metric(1);
    wait("the pause to end", || {
        cluster.post(leader, "/v1/unpause", "").filter(|it| it.status == 200)
    });
    await_metric(0);
    await_next(&cluster, leader, &last, 15);
    let jobs = wait("the list", || cluster.get(leader, "/v1/jobs").filter(|it| it.status == 200));
    let jobs = jobs.json();
    let due_at = |time: &str| {
        let next = format!("2090-01-15T{time}:00Z");
        jobs.as_array().into_iter().flatten().filter(|job| job["next"] == *next).count()
    };
    assert_eq!((due_at("09:00"), due_at("15:00")), (count / 100, count - count / 100));
}

#[test]
fn operator_previews_updates_and_takes_back_rules_and_a_backup_has_them() {
    let cluster = Cluster::start(1, 0);
    cluster.put_job(0, &job("report", VANCOUVER));
    let refused = cluster.post(0, "/v1/jobs", &job("new", NEW_ZONE).to_string());
    assert!(refused.expect("it answers").text.contains("unknown time zone"));
    let update = |version: &str, hours: i32, flags: &[&str]| {
        let folder = write_rules(&cluster.path(version), version, hours);
        let folder = folder.to_str().expect("the path is text");
        command(&cluster, 0, &[&["timezone", "update", folder], flags].concat())
    };
    let (is_done, said) = update(&release("y"), 6, &["--dry-run"]);
    assert!(is_done && said.contains("2090-01-15T15:00:00Z") && said.contains("dry run"), "{said}");
    await_next(&cluster, 0, "report", 16);
    assert!(update(&release("y"), 6, &[]).0);
    await_next(&cluster, 0, "report", 15);
    assert!(update(&release("y"), 6, &[]).1.contains("already has"));

    let backup = cluster.get(0, "/v1/backup").expect("it answers").text;
    let other = Cluster::start(1, 0);
    let restored = other.post(0, "/v1/restore", &backup).expect("it answers");
    assert_eq!(restored.status, 200, "{restored:?}");
    await_next(&other, 0, "report", 15);

    let (is_done, said) = update("2020a", 8, &[]);
    assert!(!is_done && said.contains("is older"), "{said}");
    assert!(update("2020a", 8, &["--force"]).0);
    await_next(&cluster, 0, "report", 17);
    let (is_well, said) = command(&cluster, 0, &["status", "--check"]);
    assert!(!is_well && said.contains("2020a are more than a year old"), "{said}");
    assert!(command(&cluster, 0, &["timezone", "rules"]).1.starts_with("2020a since"));
}
