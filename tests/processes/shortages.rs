//! A server that finds no file descriptor, or no thread, continues.

use std::fs;
use std::io::Write as _;
use std::net::TcpStream;
use std::os::unix::fs::{PermissionsExt, chown};
use std::os::unix::process::CommandExt;
use std::process::Command;

use crate::cluster::{Cluster, wait};
use crate::lives::data;
use crate::load::job;
use crate::lost_files::{assert_has, files};

const FLAGS: [&str; 4] = ["--snapshot-after", "64KiB", "--log-segment-size", "64KiB"];

/// Changes a soft limit of the running server.
fn set_limit(cluster: &Cluster, limit: &str) {
    let mut command = Command::new("prlimit");
    if let Some(id) = cluster.nodes[0].account {
        command.uid(id).gid(id);
    }
    let status = command.args(["--pid", &cluster.pid(0).to_string(), limit]).status();
    assert!(status.is_ok_and(|it| it.success()), "prlimit {limit}");
}

/// Waits until the server has logged `text`, and fails if it ends instead.
fn await_log(cluster: &mut Cluster, text: &str) {
    wait(text, || {
        assert!(cluster.has_process(0), "{}", cluster.log(0));
        cluster.log(0).contains(text).then_some(())
    });
}

fn await_snapshot(cluster: &Cluster) {
    wait("a snapshot", || files(&data(cluster, 0).join("snapshots"), "snap").pop());
}

#[test]
fn the_storage_waits_for_file_descriptors() {
    let mut cluster = Cluster::start_with(1, 0, &FLAGS);
    let addr = format!("{}:8080", cluster.nodes[0].addr);
    let mut stream = TcpStream::connect(&addr).unwrap();
    // Connections are accepted in order.
    let other = crate::cluster::Http::new();
    wait("an answer", || other.call(reqwest::Method::GET, &cluster.url(0, "/health"), Vec::new()));
    set_limit(&cluster, "--nofile=3:");
    for number in 0..3 {
        let body = job(&format!("job-{number}"), &"x".repeat(40_000)).to_string();
        let head = format!("POST /v1/jobs HTTP/1.1\r\nHost: {addr}\r\n");
        write!(stream, "{head}Content-Length: {}\r\n\r\n{body}", body.len()).unwrap();
    }
    await_log(&mut cluster, "waits for a file descriptor");
    set_limit(&cluster, "--nofile=1024:");
    await_snapshot(&cluster);
    wait("the last job", || {
        let answer = cluster.call(0, reqwest::Method::GET, "/v1/jobs/job-2", Vec::new());
        answer.filter(|it| it.status == 200)
    });
    assert_has(&cluster, 0, "job-1");
}

/// Starts a server that cannot start further threads.
fn start_without_threads() -> Cluster {
    let mut cluster = Cluster::prepare(1, 0, &FLAGS);
    // The limit of threads does not apply to root.
    if nix::unistd::geteuid().is_root() {
        let (id, program) = (61_003, cluster.path("cronclave"));
        fs::set_permissions(cluster.path(""), fs::Permissions::from_mode(0o755))
            .expect("root may do that");
        chown(&cluster.nodes[0].dir, Some(id), Some(id)).expect("root may do that");
        // The directory of the build may be closed to other accounts.
        let built = env!("CARGO_BIN_EXE_cronclave");
        let copy = |_| Command::new("cp").arg(built).arg(&program).status().map(drop);
        fs::hard_link(built, &program).or_else(copy).expect("root may do that");
        (cluster.nodes[0].binary, cluster.nodes[0].account) = (Some(program), Some(id));
    }
    cluster.spawn(0);
    cluster.settle(1, 0);
    set_limit(&cluster, "--nproc=1:");
    cluster
}

#[test]
fn calls_are_answered_without_new_threads_also_after_a_quiet_time() {
    let cluster = start_without_threads();
    // Idle threads end after ten seconds.
    std::thread::sleep(std::time::Duration::from_secs(12));
    let (other, url) = (crate::cluster::Http::new(), cluster.url(0, "/v1/jobs"));
    let answer = other.call(reqwest::Method::GET, &url, Vec::new());
    assert!(!cluster.log(0).contains("panicked"), "{}", cluster.log(0));
    assert_eq!(answer.map(|it| it.status), Some(200));
}

#[test]
fn a_snapshot_is_built_without_a_thread_of_its_own() {
    let mut cluster = start_without_threads();
    // The log has to outgrow the first snapshot, which has the rules of the time zones.
    (0..16).for_each(|it| cluster.put_job(0, &job(&format!("job-{it}"), &"x".repeat(40_000))));
    await_log(&mut cluster, "cannot start a thread for a snapshot");
    await_snapshot(&cluster);
    assert_has(&cluster, 0, "job-2");
}
