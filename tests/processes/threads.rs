//! Many clients at once take few threads of a server.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use crate::cluster::Cluster;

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
