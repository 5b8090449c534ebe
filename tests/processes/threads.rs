//! Many clients at once take few threads of a server, and it uses no huge pages.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use crate::cluster::{Cluster, wait};

#[test]
fn local_connections_and_their_pages_do_not_take_a_thread_each() {
    let cluster = Cluster::start(1, 0);
    let threads = || std::fs::read_dir(format!("/proc/{}/task", cluster.pid(0))).unwrap().count();
    let (before, addr) = (threads(), format!("{}:8080", cluster.nodes[0].addr));
    let mut all: Vec<_> = (0..256).map(|_| TcpStream::connect(&addr).unwrap()).collect();
    let request = format!("GET /jobs HTTP/1.1\r\nHost: {addr}\r\nConnection: close\r\n\r\n");
    all.iter_mut().for_each(|stream| stream.write_all(request.as_bytes()).unwrap());
    for mut stream in all {
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        // A loaded machine can be too slow for a read.
        assert!(["200", "503"].contains(&&answer[9..12]), "{answer}");
    }
    // A thread gives up its place a moment before it takes new work.
    let most = before + 3 * (std::thread::available_parallelism().unwrap().get() + 7);
    assert!(threads() <= most, "{} threads, and {before} before", threads());
}

#[test]
fn server_has_no_huge_pages_and_its_jobs_keep_theirs() {
    let setting = |file: &str| {
        let status = std::fs::read_to_string(file).ok()?;
        status.lines().find_map(|line| line.strip_prefix("THP_enabled:")?.trim().parse::<u8>().ok())
    };
    let cluster = Cluster::start(1, 0);
    let (mut job, copy) = (crate::lives::job("a"), cluster.path("status").display().to_string());
    job["executor_config"]["command"] = format!("cp /proc/self/status {copy}").into();
    cluster.put_job(0, &job);
    cluster.post(0, "/v1/jobs/a/run", "");
    assert_eq!(Some(wait("the run", || setting(&copy))), setting("/proc/self/status"));
    assert_eq!(setting(&format!("/proc/{}/status", cluster.pid(0))), Some(0));
}
