//! How many reads a server answers each second, beside a handler that answers the same text and
//! does nothing for it: `cargo bench --bench reads`. The load is wrk's, with 64 connections.
//!
//! Server, handler and wrk share the machine, so the figures tell something only beside each other.

#![expect(clippy::print_stdout, reason = "a bench prints what it measures")]
#![expect(clippy::print_stderr, reason = "the shared harness shows logs of a failed run")]

#[path = "../tests/processes/cluster.rs"]
#[allow(dead_code, reason = "the tests use what this bench does not")]
mod cluster;

use std::process::{Command, ExitCode};

use axum::Router;
use axum::http::header::CONTENT_TYPE;
use axum::routing::get;
use cluster::Cluster;
use serde_json::json;

/// How many jobs there are, all of which a list has.
const JOBS: usize = 100;
/// How many connections ask at a time.
const CONNECTIONS: &str = "64";
/// How long each path is asked.
const LENGTH: &str = "5s";
/// The paths that are asked.
const PATHS: [&str; 4] =
    ["/v1/jobs/job-050", "/v1/jobs/job-050?stale", "/v1/jobs", "/v1/jobs?stale"];

fn main() -> ExitCode {
    if Command::new("wrk").arg("-v").output().is_err() {
        eprintln!("reads: wrk is not here: make bench-reads installs it");
        return ExitCode::FAILURE;
    }
    let cluster = Cluster::start(1, 0);
    for number in 0..JOBS {
        let job = json!({
            "name": format!("job-{number:03}"), "schedule": "@every 1h", "owner": "Ada",
            "executor": "shell", "executor_config": { "command": "true" },
        });
        cluster.put_job(0, &job);
    }
    println!("{CONNECTIONS} connections, answers a second");
    for path in PATHS {
        let text = cluster.get(0, path).expect("it is answered").text;
        let (len, empty) = (text.len(), serve(text));
        let (ours, bare) = (measure(&cluster.url(0, path)), measure(&empty));
        let share = 100.0 * ours / bare;
        println!(
            "GET {path:<24} {ours:>8.0}   {bare:>8.0} without work ({len} bytes): {share:.0} %"
        );
    }
    ExitCode::SUCCESS
}

/// Answers every call with `text`, and gives the address.
fn serve(text: String) -> String {
    let (address_tx, address_rx) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        let text: bytes::Bytes = text.into();
        let answer = move || {
            let text = text.clone();
            async move { ([(CONTENT_TYPE, "application/json")], text) }
        };
        let runtime = tokio::runtime::Runtime::new().expect("the system gives threads");
        runtime.block_on(async {
            let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await;
            let listener = listener.expect("a port is free");
            address_tx.send(listener.local_addr()).expect("the main thread waits for it");
            axum::serve(listener, Router::new().route("/", get(answer))).await
        })
    });
    let addr = address_rx.recv().expect("it listens").expect("it has an address");
    format!("http://{addr}/")
}

/// How many answers a second `url` gives.
fn measure(url: &str) -> f64 {
    let output =
        Command::new("wrk").args(["-t", "1", "-c", CONNECTIONS, "-d", LENGTH, url]).output();
    let text = String::from_utf8_lossy(&output.expect("wrk runs").stdout).into_owned();
    assert!(!text.contains("Non-2xx"), "{text}");
    let rate = text.lines().find_map(|line| line.strip_prefix("Requests/sec:"));
    rate.and_then(|rate| rate.trim().parse().ok()).unwrap_or_else(|| panic!("{text}"))
}
