//! What the data of commit `e7f16d68` adds to the past: a recovery, and the scheduled times that
//! may have run before it. Nobody has acknowledged them yet.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use serde_json::{Value, json};

use super::data::shell;
use super::under_way::{get, post};
use crate::cluster::{Cluster, wait};

/// The file with the problem and the report, as the old version gave them.
const FILE: &str = "unknown-times.json";

/// Has the old version recover with the first server, while a job is due every other second.
pub(super) fn store(cluster: &mut Cluster, binary: &Path, golden: &Path) {
    let often = json!({ "schedule": "*/2 * * * * *", "tags": { "seat": "0:1" } });
    post(cluster, "/v1/jobs", &shell("often", "true", often));
    wait("a run", || cluster.rows(0, "often")?.first()?.has_ended().then_some(()));
    for node in (0..3).rev() {
        cluster.signal(node, Signal::SIGTERM);
        cluster.wait_exit(node);
    }
    let stopped = Instant::now();
    for lost in &cluster.nodes[1..] {
        fs::remove_dir_all(lost.dir.join("data")).expect("the directory is ours");
    }
    let mut recover = Command::new(binary);
    recover.env_clear().args(["raft", "recover", "data", "--unsafe", "--yes", "s0"]);
    let output = recover.current_dir(&cluster.nodes[0].dir).output().expect("the binary starts");
    assert!(output.status.success(), "{output:?}");
    wait("some times to pass", || (stopped.elapsed() > Duration::from_secs(6)).then_some(()));
    cluster.spawn(0);
    cluster.leader();
    (1..3).for_each(|node| cluster.spawn(node));
    await_voters(cluster);
    cluster.finish_job(0, "often");

    // A recovery writes a log segment of 64 MiB, so that server starts again with an empty disk.
    cluster.signal(0, Signal::SIGTERM);
    cluster.wait_exit(0);
    fs::remove_dir_all(cluster.nodes[0].dir.join("data")).expect("the directory is ours");
    cluster.spawn(0);
    await_voters(cluster);

    let problem = wait("the problem", || problem(cluster));
    let text = problem["text"].as_str().expect("it has a text");
    let mut times = text.split([' ', ',']).filter(|word| word.ends_with('Z'));
    let stored = json!({ "from": times.next(), "to": times.next() });
    let stored = json!({ "period": stored, "unknown": unknown(cluster, &stored) });
    fs::write(golden.join(FILE), format!("{stored:#}\n")).expect("it can be written");
}

fn await_voters(cluster: &Cluster) {
    cluster.settle(3, 0);
    wait("three voters", || {
        let role = |node: usize| cluster.raft_role(node, &cluster.nodes[node].name);
        let votes = |node| role(node).is_some_and(|it| it == "voter" || it == "leader");
        (0..3).all(votes).then_some(())
    });
}

fn problem(cluster: &Cluster) -> Option<Value> {
    let all = get(cluster, "/v1/problems");
    all["cluster"].as_array()?.iter().find(|it| it["name"] == "times_unknown").cloned()
}

/// Returns the number of scheduled times in a period that the report counts as unknown.
fn unknown(cluster: &Cluster, period: &Value) -> u64 {
    let [from, to] = ["from", "to"].map(|end| period[end].as_str().expect("it is a time"));
    let report = get(cluster, &format!("/v1/report?job=often&from={from}&to={to}"));
    report["jobs"][0]["counts"]["unknown"].as_u64().unwrap_or_else(|| panic!("{report:#}"))
}

/// Checks that the cluster still reports the same period, and the same times in it as unknown.
pub(super) fn check(cluster: &Cluster, golden: &Path) {
    let stored = fs::read(golden.join(FILE)).expect("it is part of the sources");
    let stored: Value = serde_json::from_slice(&stored).expect("it is JSON");
    let problem = wait("the problem", || problem(cluster)).to_string();
    for end in ["from", "to"] {
        assert!(
            problem.contains(stored["period"][end].as_str().expect("it is a time")),
            "{problem}"
        );
    }
    let count = unknown(cluster, &stored["period"]);
    assert!(count >= 3 && stored["unknown"] == count, "{count} times are unknown: {stored}");
}
