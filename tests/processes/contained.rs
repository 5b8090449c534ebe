//! An agent that is the first process of its container.

use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use serde_json::json;

use crate::cluster::{Cluster, lines, wait};
use crate::skip::skip;

/// Gives a program processes of its own, of which it is the first.
const UNSHARE: [&str; 4] = ["--pid", "--fork", "--kill-child", "--mount-proc"];

#[test]
fn what_jobs_leave_behind_is_waited_for() {
    let probe = Command::new("unshare").args(UNSHARE).arg("true").output();
    if !probe.is_ok_and(|output| output.status.success()) {
        return skip("it needs a PID namespace, which this system does not allow");
    }
    let mut cluster = Cluster::prepare(1, 0, &[]);
    let script = cluster.path("contained");
    let program = env!("CARGO_BIN_EXE_cronclave");
    let text = format!("#!/bin/sh\nexec unshare {} {program} \"$@\"\n", UNSHARE.join(" "));
    std::fs::write(&script, text).expect("the directory is ours");
    let mode = std::fs::Permissions::from_mode(0o755);
    std::fs::set_permissions(&script, mode).expect("the file is ours");
    cluster.nodes[0].binary = Some(script);
    cluster.spawn(0);
    cluster.settle(1, 0);
    let file = cluster.path("orphans");
    let command = format!("(sleep 0.3; echo end >> {}) > /dev/null 2>&1 &", file.display());
    cluster.put_job(
        0,
        &json!({
            "name": "behind",
            "schedule": "@manually",
            "executor": "shell",
            "executor_config": { "shell": "true", "command": command },
        }),
    );
    for _ in 0..3 {
        let run = cluster.post(0, "/v1/jobs/behind/run", "").expect("the server answers");
        assert_eq!(run.status, 200, "{run:?}");
    }
    wait("three orphans", || (lines(&file).len() == 3).then_some(()));
    let agent = children(cluster.pid(0))[0];
    wait("the agent to have no children, dead or alive", || {
        children(agent).is_empty().then_some(())
    });
    let rows = cluster.finish_job(0, "behind");
    assert!(rows.iter().all(|row| row.outcome == "succeeded"), "{rows:?}");
}

/// The processes whose parent this one is, with those that have ended and were not waited for.
fn children(parent: u32) -> Vec<u32> {
    let processes = procfs::process::all_processes().expect("there is a table of processes");
    let stats = processes.filter_map(|process| process.ok()?.stat().ok());
    let children = stats.filter(|stat| u32::try_from(stat.ppid) == Ok(parent));
    children.filter_map(|stat| u32::try_from(stat.pid).ok()).collect()
}
