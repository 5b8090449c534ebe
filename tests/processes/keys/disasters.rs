//! The guides for the worst day, with a job that appends its scheduled time to a file.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

use serde_json::{Value, json};

use super::lockouts::{await_text, start, start_with_key, wipe};
use super::{NEW_KEY, OLD_KEY, assert_has, assert_works, rotate, run};
use crate::cluster::{Cluster, lines, wait};

/// Saves `tick` for every second on the agent, and its child `after`.
fn save_jobs(cluster: &Cluster) {
    for (name, key, value) in [("tick", "schedule", "* * * * * *"), ("after", "parent_job", "tick")]
    {
        let command = format!("echo $CRONCLAVE_TIME >> {}", cluster.path(name).display());
        cluster.put_job(
            0,
            &json!({ "name": name, key: value, "tags": { "name": "a0" }, "command": command }),
        );
    }
    await_ticks(cluster);
}

fn await_ticks(cluster: &Cluster) {
    let before = lines(&cluster.path("after")).len();
    // The first of them may have begun earlier.
    wait("more runs", || (lines(&cluster.path("after")).len() > before + 3).then_some(()));
}

/// Recovers with the first server, and lets the others join with empty disks.
fn recover(cluster: &mut Cluster, servers: usize, flag: &str, key: &str) {
    (1..servers).for_each(|server| wipe(cluster, server));
    run(cluster, 0, &format!("raft recover data --unsafe --yes s0 {flag}")).expect("it recovers");
    start_with_key(cluster, 0, key);
    if servers > 1 {
        await_text(cluster, "/v1/problems", "s1, s2 are lost");
    }
    (1..servers).for_each(|server| start_with_key(cluster, server, key));
    cluster.settle(servers, 1);
}

/// Checks that no time has run twice, and returns the commands that `status` recommends.
#[track_caller]
fn check(cluster: &Cluster) -> Vec<String> {
    cluster.nodes.iter().for_each(|node| assert_works(cluster, &node.name));
    await_ticks(cluster);
    for job in ["tick", "after"] {
        let times = lines(&cluster.path(job));
        assert_eq!(BTreeSet::from_iter(&times).len(), times.len(), "{job}: {times:?}");
    }
    let status = run(cluster, 0, "status --json").expect("there is a leader");
    // Other problems can be there for a moment, with commands of their own.
    let status: Value = serde_json::from_str(&status).expect("it is JSON");
    let mut problems = status["problems"].as_array().into_iter().flatten();
    let problem = problems.find(|it| it["name"] == "times_unknown");
    let remedy = problem.and_then(|it| it["remedy"].as_str()).unwrap_or_else(|| panic!("{status}"));
    let commands = remedy.split('`').filter_map(|it| it.strip_prefix("cronclave "));
    let commands: Vec<_> = commands.map(str::to_owned).collect();
    assert!(unknown(cluster, &commands[0], "tick") >= 3);
    assert!(run(cluster, 0, "status --check").is_err());
    run(cluster, 0, &commands[2]).expect("it is acknowledged");
    assert!(!run(cluster, 0, "status").expect("there is a leader").contains("times_unknown"));
    commands
}

fn unknown(cluster: &Cluster, report: &str, job: &str) -> u64 {
    let report = run(cluster, 0, &format!("{report} --job {job} --json")).expect("a report");
    let report: Value = serde_json::from_str(&report).expect("it is JSON");
    report["jobs"][0]["counts"]["unknown"].as_u64().unwrap_or(0)
}

pub(super) fn copy(cluster: &Cluster, from: &str, to: &str) {
    let dir = &cluster.nodes[0].dir;
    drop(fs::remove_dir_all(dir.join(to)));
    let copied = Command::new("cp").args(["-a", from, to]).current_dir(dir).status();
    assert!(copied.expect("cp starts").success());
}

#[test]
fn no_time_runs_twice_through_a_rotation_a_recovery_and_a_restore() {
    let cluster = &mut start(3, 1);
    save_jobs(cluster);
    rotate(cluster);
    cluster.kill(0);
    await_ticks(cluster);
    recover(cluster, 3, "--paused", NEW_KEY);
    await_text(cluster, "/v1/problems", "it was recovered");
    run(cluster, 0, "resume").unwrap();
    check(cluster);

    run(cluster, 0, "backup saved").unwrap();
    await_ticks(cluster);
    (0..3).for_each(|server| wipe(cluster, server));
    (0..3).for_each(|server| start_with_key(cluster, server, NEW_KEY));
    cluster.leader();
    run(cluster, 0, "restore saved --paused").unwrap();
    await_text(cluster, "/v1/problems", "it was restored");
    cluster.settle(3, 1);
    run(cluster, 0, "resume").unwrap();
    check(cluster);
    wait("no problem", || run(cluster, 0, "status --check").ok());
}

#[test]
fn times_since_an_older_copy_run_only_on_request() {
    let cluster = &mut start(1, 1);
    save_jobs(cluster);
    cluster.kill(0);
    copy(cluster, "data", "copy");
    cluster.spawn(0);
    await_ticks(cluster);
    await_ticks(cluster);
    // The mistake: the copy is started as it is.
    cluster.kill(0);
    copy(cluster, "copy", "data");
    cluster.spawn(0);
    await_text(cluster, "/v1/problems", "raft recover DIR --unsafe --older-copy");
    assert!(!cluster.log(1).contains("move its data-dir away"));
    cluster.kill(0);
    recover(cluster, 1, "--older-copy", OLD_KEY);
    let commands = check(cluster);
    let all = || ["tick", "after"].map(|job| unknown(cluster, &commands[0], job));
    let plan = run(cluster, 0, &format!("{} --dry-run", commands[1].replace(" --lost", "")));
    assert_has(&plan.unwrap(), "Unknown, and may have run");
    assert!(all()[1] >= 3);
    run(cluster, 0, &format!("{} --yes", commands[1])).unwrap();
    wait("the rerun", || (all() == [0, 0]).then_some(()));
}

#[test]
fn server_that_has_lost_its_vote_is_a_problem_until_it_is_removed() {
    let cluster = &mut Cluster::start_with(3, 0, &["--dead-server-grace", "10s"]);
    cluster.kill(2);
    await_text(cluster, "/v1/problems", "s2 is lost, which leaves 2 of 3 voters");
    run(cluster, 0, "raft remove s2").unwrap();
    wait("no problem", || run(cluster, 0, "status --check").ok());
}
