//! SIGTERM stops a server and changes nothing else; `cronclave leave` removes it.

use std::path::PathBuf;
use std::process::Command;

use nix::sys::signal::Signal;
use serde_json::json;

use crate::cluster::{Cluster, lines, wait};

/// Why an execution failed that was ended by the stop of its node.
const STOPPED: &str = "its node was stopped";

/// Has three nodes run the job `slow`, which ends when there is the second of these files. The
/// first gets a line from each that starts or ends.
fn run_until_told(cluster: &Cluster, server: usize) -> (PathBuf, PathBuf) {
    let (file, go) = (cluster.path("drained"), cluster.path("go"));
    let command = format!(
        "echo start >> {file}; while [ ! -e {go} ]; do sleep 0.05; done; echo end >> {file}",
        file = file.display(),
        go = go.display(),
    );
    cluster.put_job(
        server,
        &json!({
            "name": "slow",
            "schedule": "@manually",
            "executor": "shell",
            "executor_config": { "shell": "true", "command": command },
        }),
    );
    let run = cluster.post(server, "/v1/jobs/slow/run", "").expect("the server answers");
    assert_eq!(run.status, 200, "{run:?}");
    // No tags: every node runs it.
    wait("three runs", || (lines(&file).len() == 3).then_some(()));
    (file, go)
}

#[test]
fn sigterm_hands_over_drains_and_keeps_the_membership() {
    let mut cluster = Cluster::start(3, 0);
    let leader = cluster.leader();
    let (file, go) = run_until_told(&cluster, leader);

    cluster.signal(leader, Signal::SIGTERM);
    let rest: Vec<usize> = (0..3).filter(|node| *node != leader).collect();
    wait("another leader", || {
        let status = cluster.status(rest[0])?;
        let name = status["raft"]["leader"].as_str().unwrap_or_default();
        (!name.is_empty() && name != cluster.nodes[leader].name).then_some(())
    });
    cluster.put_job(
        rest[1],
        &json!({
            "name": "meanwhile",
            "schedule": "@manually",
            "executor": "shell",
            "executor_config": { "command": "true" },
        }),
    );
    assert!(cluster.has_process(leader), "the stop waits for what runs");
    let ready = cluster.get(leader, "/health?ready").expect("the server answers");
    assert_eq!(ready.status, 503, "{ready:?}");
    let read = cluster.get(leader, "/v1/jobs/meanwhile").expect("the server answers");
    assert_eq!(read.status, 200, "{read:?}");
    std::fs::write(&go, "").expect("the directory is ours");
    assert_eq!(cluster.wait_exit(leader).code(), Some(0));
    let rows = wait("all rows to end", || {
        let rows = cluster.rows(rest[0], "slow")?;
        rows.iter().all(crate::cluster::Row::has_ended).then_some(rows)
    });
    assert_eq!(rows.len(), 3);
    assert!(rows.iter().all(|row| row.outcome == "succeeded"), "{rows:?}");
    assert_eq!(lines(&file).iter().filter(|line| *line == "end").count(), 3);
    let name = cluster.nodes[leader].name.clone();
    let role = wait("its role", || cluster.raft_role(rest[0], &name));
    assert_eq!(role, "voter", "a stop is no leave");
    cluster.spawn(leader);
    cluster.settle(3, 0);
}

#[test]
fn a_second_signal_ends_what_a_stopping_server_waits_for() {
    let mut cluster = Cluster::start(1, 0);
    let file = cluster.path("started");
    cluster.put_job(
        0,
        &json!({
            "name": "long",
            "schedule": "@manually",
            "executor": "shell",
            "executor_config": {
                "shell": "true",
                "command": format!("echo start >> {}; sleep 30", file.display()),
            },
        }),
    );
    let run = cluster.post(0, "/v1/jobs/long/run", "").expect("the server answers");
    assert_eq!(run.status, 200, "{run:?}");
    wait("the run", || (!lines(&file).is_empty()).then_some(()));
    cluster.signal(0, Signal::SIGTERM);
    wait("the stop to begin", || {
        cluster.log(0).contains("stopping: waiting for the runs").then_some(())
    });
    cluster.signal(0, Signal::SIGINT);
    assert_eq!(cluster.wait_exit(0).code(), Some(1));
    cluster.spawn(0);
    wait("a leader", || cluster.agreed_leader(1));
    let rows = wait("its row to end", || {
        let rows = cluster.rows(0, "long")?;
        rows.iter().all(crate::cluster::Row::has_ended).then_some(rows)
    });
    assert_eq!(rows.len(), 1, "{rows:?}");
    assert_eq!((rows[0].outcome.as_str(), rows[0].reason.as_str()), ("failed", STOPPED));
}

#[test]
fn executions_past_the_drain_timeout_are_ended_and_recorded() {
    let mut cluster = Cluster::start(1, 0);
    let file = cluster.path("started");
    cluster.put_job(
        0,
        &json!({
            "name": "long",
            "schedule": "@manually",
            "executor": "shell",
            "executor_config": {
                "shell": "true",
                "command": format!("echo start >> {}; sleep 30", file.display()),
            },
        }),
    );
    let args = ["--drain-timeout".to_owned(), "1s".to_owned()];
    cluster.signal(0, Signal::SIGTERM);
    assert_eq!(cluster.wait_exit(0).code(), Some(0));
    cluster.nodes[0].args.extend(args);
    cluster.spawn(0);
    wait("a leader", || cluster.agreed_leader(1));
    let run = cluster.post(0, "/v1/jobs/long/run", "").expect("the server answers");
    assert_eq!(run.status, 200, "{run:?}");
    wait("the run", || (!lines(&file).is_empty()).then_some(()));
    cluster.signal(0, Signal::SIGTERM);
    assert_eq!(cluster.wait_exit(0).code(), Some(0));
    cluster.spawn(0);
    wait("a leader", || cluster.agreed_leader(1));
    let rows = wait("its row to end", || {
        let rows = cluster.rows(0, "long")?;
        rows.iter().all(crate::cluster::Row::has_ended).then_some(rows)
    });
    assert_eq!(rows.len(), 1, "{rows:?}");
    assert_eq!(rows[0].outcome, "failed", "{rows:?}");
    assert_eq!(lines(&file).len(), 1);
}

#[test]
fn leave_removes_a_voter_and_its_process_ends_when_nothing_runs() {
    let mut cluster = Cluster::start(3, 0);
    let leader = cluster.leader();
    let (_, go) = run_until_told(&cluster, leader);
    let url = format!("http://{}:8080", cluster.addr_of(leader));
    let output = Command::new(env!("CARGO_BIN_EXE_cronclave"))
        .args(["leave", "--http-addr", &url])
        .output()
        .expect("the binary starts");
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    let rest = (leader + 1) % 3;
    let name = cluster.nodes[leader].name.clone();
    wait("two voters", || {
        let status = cluster.status(rest)?;
        let voters = status["raft"]["voters"].as_str()?;
        (voters.split(',').count() == 2 && !voters.contains(&name)).then_some(())
    });
    assert!(cluster.has_process(leader), "it waits for what runs");
    std::fs::write(&go, "").expect("the directory is ours");
    assert_eq!(cluster.wait_exit(leader).code(), Some(0));
    let rows = wait("all rows to end", || {
        let rows = cluster.rows(rest, "slow")?;
        rows.iter().all(crate::cluster::Row::has_ended).then_some(rows)
    });
    assert!(rows.iter().all(|row| row.outcome == "succeeded"), "{rows:?}");
    assert_ne!(cluster.raft_role(rest, &name).as_deref(), Some("voter"));
    assert_ne!(cluster.leader(), leader);
    // Nothing keeps it from coming back.
    cluster.spawn(leader);
    cluster.settle(3, 0);
    wait("three voters", || {
        let status = cluster.status(rest)?;
        let voters = status["raft"]["voters"].as_str()?;
        (voters.split(',').count() == 3 && voters.contains(&name)).then_some(())
    });
}
