//! Files that are deleted or truncated, beside a running server or a stopped one.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::json;

use crate::cluster::{Cluster, wait};
use crate::lives::{data, id, job, replaced};

const SMALL: [&str; 2] = ["--snapshot-after", "16KiB"];

fn files(dir: &Path, extension: &str) -> Vec<PathBuf> {
    let all = fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    all.filter(|path| path.extension().is_some_and(|it| it == extension)).collect()
}

fn truncate(path: &Path, len: u64) {
    let file = fs::File::options().write(true).open(path);
    file.and_then(|file| file.set_len(len)).expect("the file is ours");
}

fn exit_code(words: &str, dir: &Path) -> Option<i32> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_cronclave"));
    command.args(words.split(' ')).arg(dir).output().expect("it starts").status.code()
}

fn await_snapshot(cluster: &Cluster, node: usize) {
    let mut large = job("large");
    large["executor_config"]["command"] = json!(format!("echo {}", "a".repeat(40_000)));
    cluster.put_job(node, &large);
    wait("a snapshot", || files(&data(cluster, node).join("snapshots"), "snap").pop());
}

fn assert_has(cluster: &Cluster, node: usize, job: &str) {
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
