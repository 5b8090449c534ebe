//! Files that are deleted or truncated, beside a running server or a stopped one.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::json;

use crate::cluster::{Cluster, wait};
use crate::lives::{data, id, job, replaced};

const SMALL: [&str; 2] = ["--snapshot-after", "16KiB"];

pub(crate) fn files(dir: &Path, extension: &str) -> Vec<PathBuf> {
    let all = fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    all.filter(|path| path.extension().is_some_and(|it| it == extension)).collect()
}

fn truncate(path: &Path, len: u64) {
    let file = fs::File::options().write(true).open(path);
    file.and_then(|file| file.set_len(len)).expect("the file is ours");
}

pub(crate) fn exit_code(words: &str, dir: &Path) -> Option<i32> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_cronclave"));
    let output = command.args(words.split(' ')).arg(dir).output().expect("it starts");
    eprintln!("{words}: {}", String::from_utf8_lossy(&output.stderr));
    output.status.code()
}

fn await_snapshot(cluster: &Cluster, node: usize) {
    let mut large = job("large");
    large["executor_config"]["command"] = json!(format!("echo {}", "a".repeat(40_000)));
    cluster.put_job(node, &large);
    wait("a snapshot", || files(&data(cluster, node).join("snapshots"), "snap").pop());
}

pub(crate) fn assert_has(cluster: &Cluster, node: usize, job: &str) {
    let read = || cluster.get(node, &format!("/v1/jobs/{job}")).filter(|it| it.status < 500);
    assert_eq!(wait("an answer", read).status, 200, "{job}");
}

#[test]
fn server_without_its_log_does_not_elect_a_stale_follower() {
    let mut cluster = Cluster::start_with(3, 0, &SMALL);
    await_snapshot(&cluster, 1);
    let (old, dir) = (id(&cluster, 1), data(&cluster, 1));
    cluster.kill(2);
    cluster.put_job(0, &job("acknowledged"));
    cluster.kill(0);
    cluster.kill(1);
    fs::remove_dir_all(dir.join("log")).expect("the directory is ours");
    assert_eq!(exit_code("log verify", &dir), Some(3));

    cluster.spawn(1);
    cluster.spawn(2);
    assert_ne!(id(&cluster, 1), old);
    assert_eq!(replaced(&cluster, 1).len(), 1);
    cluster.spawn(0);
    (0..3).for_each(|node| assert_has(&cluster, node, "acknowledged"));
}

#[test]
fn running_server_restores_deleted_files() {
    let mut cluster = Cluster::start_with(1, 0, &SMALL);
    await_snapshot(&cluster, 0);
    let dir = data(&cluster, 0);
    let open =
        || fs::read_dir(format!("/proc/{}/fd", cluster.pid(0))).into_iter().flatten().flatten();
    let is_snapshot = |path: &PathBuf| path.extension().is_some_and(|it| it == "snap");
    wait("an open snapshot", || {
        open().filter_map(|it| fs::read_link(it.path()).ok()).find(is_snapshot)
    });
    let mut all = vec![dir.join("node.json"), dir.join("superblock")];
    all.extend(files(&dir.join("snapshots"), "snap"));
    all.extend(files(&dir.join("log"), "log"));
    all.iter().try_for_each(fs::remove_file).expect("the files are ours");
    cluster.put_job(0, &job("after"));
    wait("all files", || all.iter().all(|path| path.exists()).then_some(()));

    cluster.kill(0);
    // The history is derived from the other files.
    truncate(&dir.join("history/history.redb"), 5_000);
    cluster.spawn(0);
    ["large", "after"].into_iter().for_each(|job| assert_has(&cluster, 0, job));
}

#[test]
fn single_server_with_a_truncated_log_stops_until_the_loss_is_accepted() {
    let mut cluster = Cluster::start(1, 0);
    let dir = data(&cluster, 0);
    ["kept", "cut-off"].into_iter().for_each(|name| cluster.put_job(0, &job(name)));
    let segment = files(&dir.join("log"), "log").pop().expect("there is a log");
    let bytes = fs::read(&segment).expect("the file is ours");
    let at = bytes.windows(7).position(|it| it == b"cut-off").expect("the job is in the log");
    truncate(&segment, at as u64);
    let answer = cluster.post(0, "/v1/jobs", &job("refused").to_string());
    assert!(answer.is_none_or(|answer| answer.status >= 500));
    assert_eq!(cluster.wait_exit(0).code(), Some(1));

    cluster.spawn(0);
    assert_eq!(cluster.wait_exit(0).code(), Some(3));
    assert!(cluster.log(0).contains("lacks records that were synced"), "{}", cluster.log(0));
    assert!(replaced(&cluster, 0).is_empty());

    let recover = format!("raft recover --unsafe --yes {}", cluster.nodes[0].name);
    assert_eq!(exit_code(&recover, &dir), Some(0));
    cluster.spawn(0);
    assert_has(&cluster, 0, "kept");
}

/// Runs the job `loud` until the snapshots of all servers leave the history out. Returns the number
/// of its executions.
pub(crate) fn fill_history(cluster: &Cluster) -> usize {
    let mut loud = job("loud");
    loud["executor_config"]["command"] = json!("printf %0250000d 1");
    loud["tags"] = json!({ "dc": "dc1:1" });
    cluster.put_job(0, &loud);
    let is_small = |node| {
        let all = files(&data(cluster, node).join("snapshots"), "snap");
        all.iter().all(|path| fs::metadata(path).is_ok_and(|it| it.len() < 1 << 20))
    };
    let is_enough = |runs: &usize| {
        cluster.post(0, "/v1/jobs/loud/run", "");
        // A follower that falls behind would need a snapshot with the history.
        (0..3).for_each(|node| await_history(cluster, node, *runs));
        *runs > 20 && (0..3).all(is_small)
    };
    (1..80).find(is_enough).expect("snapshots stop growing with the history")
}

pub(crate) fn await_history(cluster: &Cluster, node: usize, runs: usize) {
    wait("all executions", || {
        let all =
            cluster.get(node, "/v1/jobs/loud/executions?output_size_limit=1&_end=100")?.json();
        (all.as_array()?.iter().filter(|it| it["success"] == true).count() == runs).then_some(())
    });
}

#[test]
fn large_history_is_restored_or_fetched_from_a_peer_or_given_up_by_the_operator() {
    let mut cluster = Cluster::start_with(3, 0, &["--log-keep-size", "0", SMALL[0], SMALL[1]]);
    let runs = fill_history(&cluster);
    let [second, third] = [1, 2].map(|node| data(&cluster, node));
    let file = "history/history.redb";

    fs::remove_file(second.join(file)).expect("the file is ours");
    cluster.post(0, "/v1/jobs", &job("any").to_string());
    assert_eq!(cluster.wait_exit(1).code(), Some(1));
    cluster.spawn(1);
    await_history(&cluster, 1, runs);
    assert!(replaced(&cluster, 1).is_empty());

    cluster.kill(2);
    truncate(&third.join(file), 5_000);
    assert_eq!(exit_code("log verify", &third), Some(3));
    cluster.spawn(2);
    await_history(&cluster, 2, runs);

    assert!(replaced(&cluster, 2).is_empty());

    (0..3).for_each(|node| cluster.kill(node));
    fs::remove_file(third.join(file)).expect("the file is ours");
    let recover = format!("raft recover --unsafe --yes {}", cluster.nodes[2].name);
    assert_eq!(exit_code(&recover, &third), Some(0));
    cluster.spawn(2);
    assert_has(&cluster, 2, "loud");
    wait("a copy of the history, since the server is alone", || {
        let bytes = fs::read(files(&third.join("snapshots"), "snap").pop()?).ok()?;
        cronclave::codec::snapshot::Header::decode(&bytes).ok()?.history_upto
    });
}
