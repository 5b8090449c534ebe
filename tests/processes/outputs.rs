//! The output of runs on real processes: followed while they run, and fetched whole afterwards.

use std::fs;
use std::time::Instant;

use serde_json::{Value, json};

use crate::cluster::{Cluster, PATIENCE, plain_client, wait};
use crate::runs::{run, shell};

/// An answer that is read while it comes.
struct Stream {
    runtime: tokio::runtime::Runtime,
    response: reqwest::Response,
    text: Vec<u8>,
}

/// How an answer ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    Whole,
    BrokenOff,
}

impl Stream {
    #[track_caller]
    fn open(cluster: &Cluster, node: usize, path: &str) -> Self {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.expect("the system gives a runtime");
        let client = plain_client().build().expect("the settings are plain");
        let url = cluster.url(node, path);
        let response = runtime.block_on(client.get(url).send()).expect("it answers");
        assert_eq!(response.status().as_u16(), 200, "{response:?}");
        Self { runtime, response, text: Vec::new() }
    }

    fn next(&mut self) -> Option<End> {
        let chunk = self.response.chunk();
        let chunk = self.runtime.block_on(async { tokio::time::timeout(PATIENCE, chunk).await });
        match chunk.expect("something comes, or the end") {
            Ok(Some(bytes)) => self.text.extend_from_slice(&bytes),
            Ok(None) => return Some(End::Whole),
            Err(_) => return Some(End::BrokenOff),
        }
        None
    }

    /// Reads until this text has come.
    #[track_caller]
    fn until(&mut self, text: &str) {
        while !String::from_utf8_lossy(&self.text).contains(text) {
            let end = self.next();
            assert_eq!(end, None, "{:?} lacks {text:?}", String::from_utf8_lossy(&self.text));
        }
    }

    /// Reads to the end.
    fn rest(mut self) -> (Vec<u8>, End) {
        loop {
            if let Some(end) = self.next() {
                return (self.text, end);
            }
        }
    }
}

/// Waits until a run has ended: its row.
#[track_caller]
fn ended(cluster: &Cluster, node: usize, path: &str) -> Value {
    wait("the run to end", || {
        let row = cluster.get(node, path)?.json();
        (row["finished_at"] != "0001-01-01T00:00:00Z").then_some(row)
    })
}

/// The most memory that the process of a node or one of its supervisors has had, in MiB.
fn memory_peak(cluster: &Cluster, node: usize) -> u64 {
    let own = procfs::process::Process::new(cluster.pid(node).cast_signed());
    let all = cluster.supervisors(node).into_iter().chain([own.expect("the process lives")]);
    all.filter_map(|process| process.status().ok()?.vmhwm).max().expect("it has memory") / 1_024
}

#[test]
fn a_run_is_followed_from_another_server_while_the_leader_dies() {
    let mut cluster = Cluster::start(3, 1);
    let leader = cluster.leader();
    let follower = (leader + 1) % 3;
    let gate = |name: &str| {
        let path = cluster.path(name);
        (path.clone(), format!("while ! [ -e {} ]; do sleep 0.05; done", path.display()))
    };
    let ((first, wait_first), (second, wait_second)) = (gate("first"), gate("second"));
    let command = format!("echo begin; {wait_first}; echo middle >&2; {wait_second}; echo end");
    cluster.put_job(follower, &shell("long", &command, json!({})));
    let running = run(&cluster, follower, "long");
    let mut stream = Stream::open(&cluster, follower, &format!("{running}/output?follow"));
    stream.until("begin\n");
    let now = cluster.get(follower, &format!("{running}/output")).expect("it answers");
    assert_eq!((now.status, now.text.as_str()), (200, "begin\n"));
    cluster.kill(leader);
    fs::write(first, "").expect("the directory is ours");
    stream.until("middle\n");
    let late = Stream::open(&cluster, follower, &format!("{running}/output?follow&from=13"));
    fs::write(second, "").expect("the directory is ours");
    assert_eq!(stream.rest(), (b"begin\nmiddle\nend\n".to_vec(), End::Whole));
    assert_eq!(late.rest(), (b"end\n".to_vec(), End::Whole));
    let row = wait("its row", || Some(cluster.get(follower, &running)?.json()));
    assert_eq!(row["outcome"], "succeeded", "the stream ends when the run has ended: {row}");
}

#[test]
fn a_stream_ends_with_the_reason_when_the_node_of_the_run_dies() {
    let mut cluster = Cluster::start(1, 1);
    cluster.put_job(0, &shell("long", "echo begin; exec sleep 600", json!({})));
    let running = run(&cluster, 0, "long");
    let mut stream = Stream::open(&cluster, 0, &format!("{running}/output?follow"));
    stream.until("begin\n");
    cluster.kill(1);
    let (text, end) = stream.rest();
    let text = String::from_utf8(text).expect("it is text");
    assert_eq!(end, End::BrokenOff, "{text}");
    assert!(text.starts_with("begin\n\n[the output ends here: "), "{text}");
    assert!(text.contains("its node a0 does not answer"), "{text}");
}

#[test]
fn slow_reader_blocks_nothing_and_learns_what_it_has_missed() {
    let cluster = Cluster::start(1, 1);
    let go = cluster.path("go");
    let command =
        format!("echo begin; while ! [ -e {} ]; do sleep 0.05; done; seq 1 8000000", go.display());
    cluster.put_job(0, &shell("much", &command, json!({})));
    let running = run(&cluster, 0, "much");
    let mut stream = Stream::open(&cluster, 0, &format!("{running}/output?follow"));
    stream.until("begin\n");
    fs::write(go, "").expect("the directory is ours");
    // Nothing is read meanwhile.
    assert_eq!(ended(&cluster, 0, &running)["outcome"], "succeeded");
    let (text, end) = stream.rest();
    let text = String::from_utf8(text).expect("it is text");
    assert_eq!(end, End::Whole);
    assert!(text.ends_with("\n7999999\n8000000\n"), "it lacks its end");
    assert!(text.contains(" bytes are missing here]\n"), "{} bytes came", text.len());
}

pub(crate) fn fetch_a_hundred_megabytes() {
    const LEN: usize = 100_000_000;
    let cluster = Cluster::start(3, 1);
    let follower = (cluster.leader() + 1) % 3;
    let file = cluster.path("all");
    let mut all: Vec<u8> = Vec::with_capacity(LEN + 16);
    let mut number = 0_u64;
    while all.len() < LEN {
        number += 1;
        all.extend_from_slice(format!("{number}\n").as_bytes());
    }
    fs::write(&file, &all).expect("there is room");
    let command = format!("cat {}", file.display());
    cluster.put_job(follower, &shell("large", &command, json!({ "output": "keep" })));
    let stored = cluster.get(follower, "/v1/jobs/large").expect("it answers").json();
    assert_eq!(stored["output"], "keep");
    let before = [3, follower].map(|node| memory_peak(&cluster, node));
    let running = run(&cluster, follower, "large");
    let row = ended(&cluster, follower, &running);
    assert_eq!((&row["outcome"], &row["output_truncated"]), (&json!("succeeded"), &json!(true)));
    let start = Instant::now();
    let (text, end) = Stream::open(&cluster, follower, &format!("{running}/output")).rest();
    eprintln!("fetched {} bytes in {:?}", text.len(), start.elapsed());
    assert_eq!(end, End::Whole);
    assert!(text == all, "{} bytes came of {}, or others", text.len(), all.len());
    let peaks = [3, follower].map(|node| memory_peak(&cluster, node));
    eprintln!("memory of the agent and of the server: {peaks:?} MiB at most, {before:?} before");
    let grown = peaks.iter().zip(before).all(|(peak, before)| *peak < before + 50);
    assert!(grown, "it is held in memory: {peaks:?} MiB, {before:?} before");
}

#[test]
fn what_is_no_text_is_replaced_and_a_deleted_job_can_still_be_followed() {
    let cluster = Cluster::start(1, 1);
    let go = cluster.path("go");
    let command = format!(
        "printf 'a\\377b\\303'; while ! [ -e {} ]; do sleep 0.05; done; printf '\\251!'",
        go.display()
    );
    cluster.put_job(0, &shell("odd", &command, json!({})));
    let running = run(&cluster, 0, "odd");
    let mut stream = Stream::open(&cluster, 0, &format!("{running}/output?follow"));
    stream.until("a\u{fffd}b");
    let deleted = cluster.call(0, reqwest::Method::DELETE, "/v1/jobs/odd", Vec::new());
    assert_eq!(deleted.expect("it answers").status, 200);
    let second = Stream::open(&cluster, 0, &format!("{running}/output?follow"));
    fs::write(go, "").expect("the directory is ours");
    for stream in [stream, second] {
        assert_eq!(stream.rest(), ("a\u{fffd}b\u{e9}!".as_bytes().to_vec(), End::Whole));
    }
    let gone = wait("the run to be gone with its job", || {
        let answer = cluster.get(0, &format!("{running}/output"))?;
        (answer.status != 200).then_some(answer)
    });
    assert_eq!((gone.status, &gone.json()["code"]), (404, &json!("not_found")));
}
