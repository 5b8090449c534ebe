//! `cronclave report` about a server that was down for a while.

use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};

use crate::cluster::{Cluster, assert_every_second, poll, wait};

/// Runs `cronclave report`, and returns its exit code and its output.
fn report(cluster: &Cluster, args: &[&str]) -> (Option<i32>, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_cronclave"));
    let output = command.args(["report", "--addr", &cluster.url(0, "")]).args(args).output();
    let output = output.expect("the binary starts");
    (output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned())
}

#[test]
fn report_accounts_for_each_second_across_a_restart() {
    let mut cluster = Cluster::start(1, 0);
    let job = json!({ "name": "tick", "schedule": "* * * * * *", "misfire": "latest",
                      "executor": "shell", "executor_config": { "command": "true" } });
    cluster.put_job(0, &job);
    let await_one = |cluster: &Cluster, verdict: &str| {
        wait(verdict, || {
            let report: Value = serde_json::from_str(&report(cluster, &["--json"]).1).ok()?;
            (report["counts"][verdict].as_u64()? > 0).then_some(())
        });
    };
    await_one(&cluster, "on_time");
    cluster.kill(0);
    poll(Duration::from_secs(3), || None::<()>);
    cluster.spawn(0);
    await_one(&cluster, "missed");

    let (code, csv) = report(&cluster, &["--csv", "--details", "--check"]);
    assert_eq!(code, Some(1), "{csv}");
    let due = |line: &str| line.split(',').nth(1).expect("a time").to_owned();
    assert_every_second(&csv.lines().skip(1).map(due).collect::<Vec<_>>());
    assert!(csv.contains(",missed,") && csv.contains("misfire latest"), "{csv}");
    // The kill may have hit a run, and the next one may be under way.
    let (code, table) = report(&cluster, &["--check", "--allow", "missed,lost,failed,pending"]);
    assert!(code == Some(0) && table.contains("MISSED"), "{table}");

    cluster
        .call(0, reqwest::Method::DELETE, "/v1/jobs/tick/executions", Vec::new())
        .expect("it answers");
    let (_, table) = report(&cluster, &["--only", "unknown,missed"]);
    assert!(table.contains("history was deleted") && !table.contains("misfire"), "{table}");
}

#[test]
fn check_fails_for_a_node_that_was_left_out() {
    let mut cluster = Cluster::start(1, 1);
    let job = json!({ "name": "tick", "schedule": "* * * * * *", "node_wait": "1s",
                      "executor": "shell", "executor_config": { "command": "true" } });
    cluster.put_job(0, &job);
    wait("runs on both nodes", || (cluster.rows(0, "tick")?.len() >= 4).then_some(()));
    cluster.kill(1);
    // The kill may have hit a run.
    let check = |more| report(&cluster, &["--check", "--allow", "pending,lost", "--allow", more]);
    let (_, table) = wait("a failed check", || Some(check("failed")).filter(|it| it.0 == Some(1)));
    assert!(table.contains("left out while away"), "{table}");
    assert_eq!(check("failed,left-out").0, Some(0));
}
