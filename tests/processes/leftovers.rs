//! Agents that are killed while their jobs go on: no run is said to be over before it is.

use std::fs;

use nix::sys::signal::Signal;
use procfs::process::Process;
use serde_json::{Value, json};

use crate::cluster::{Cluster, lines, wait};

/// The node that runs the jobs.
const AGENT: usize = 1;

/// A job of which one run has to end before the next one begins, and where its processes write
/// their ids to. They do not end when they are asked to. Those that meet an earlier one say so.
fn alone(cluster: &Cluster) -> (Value, [std::path::PathBuf; 2]) {
    let (pids, met) = (cluster.path("pids"), cluster.path("met"));
    let script = format!(
        "trap '' TERM; touch {pids}; for p in $(cat {pids}); do \
         grep -qs 'State:.[^XZ]' /proc/$p/status && echo $p >> {met}; done; \
         echo $$ >> {pids}; setsid sh -c 'echo $$ >> {pids}; exec sleep 600' & \
         while :; do sleep 1; done",
        pids = pids.display(),
        met = met.display(),
    );
    let job = json!({
        "name": "alone",
        "schedule": "@every 1s",
        "executor": "shell",
        "executor_config": { "shell": "true", "command": script },
        "tags": { "kind": "agent" },
        "concurrency": "forbid",
    });
    (job, [pids, met])
}

/// Whether a process runs. One that has ended may wait for its parent to take note of that.
fn lives(pid: &str) -> bool {
    let process = Process::new(pid.parse().expect("it is the id of a process"));
    process.is_ok_and(|process| process.is_alive())
}

/// The run that an agent had begun ends before another one begins, however the agent comes back.
fn restart(kill: fn(&mut Cluster, usize), change: impl FnOnce(&Cluster)) -> Vec<String> {
    let mut cluster = Cluster::start(1, 1);
    let (job, [pids, met]) = alone(&cluster);
    cluster.put_job(0, &job);
    wait("a run", || (lines(&pids).len() == 2).then_some(()));
    let first = lines(&pids);
    kill(&mut cluster, AGENT);
    assert!(first.iter().all(|pid| lives(pid)), "they outlive their agent");
    change(&cluster);
    cluster.spawn(AGENT);
    wait("another run", || (lines(&pids).len() == 4).then_some(()));
    assert_eq!(lines(&met), [] as [String; 0], "runs that met another one");
    assert!(!first.iter().any(|pid| lives(pid)), "{first:?}");
    let rows = wait("the rows", || cluster.rows(0, "alone"));
    let reasons = rows.iter().filter(|row| row.outcome == "lost").map(|row| row.reason.clone());
    let reasons = reasons.collect();
    cluster.signal(AGENT, Signal::SIGTERM);
    wait("the stop", || {
        cluster.log(AGENT).contains("stopping: waiting for the runs").then_some(())
    });
    cluster.signal(AGENT, Signal::SIGTERM);
    let last = lines(&pids).split_off(2);
    wait("the end of the last run", || (!last.iter().any(|pid| lives(pid))).then_some(()));
    reasons
}

#[test]
fn what_a_killed_agent_has_left_ends_before_its_job_runs_again() {
    let reasons = restart(Cluster::kill, |_| {});
    assert_eq!(reasons, ["its node stopped while it ran, and its remaining processes were ended"]);
}

#[test]
fn what_a_killed_agent_has_left_is_found_without_its_data_directory() {
    let reasons = restart(Cluster::kill_agent, |cluster| {
        let data = cluster.nodes[AGENT].dir.join("data");
        // The supervisor writes a file when its agent is gone.
        wait("the removal", || fs::remove_dir_all(&data).ok());
    });
    assert_eq!(reasons, ["its node returned with an empty disk"]);
}

#[test]
fn a_new_node_in_the_same_directory_ends_the_supervisor_of_the_old_one() {
    let reasons = restart(Cluster::kill_agent, |cluster| {
        let data = cluster.nodes[AGENT].dir.join("data");
        fs::remove_dir_all(data.join("log")).expect("the directory is ours");
        fs::remove_file(data.join("node.json")).expect("the directory is ours");
    });
    assert_eq!(reasons, ["its node returned with an empty disk"]);
}
