//! Workflows on three real servers: the time between two steps, a long chain and a wide fan-out.

use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::callbacks::Setup;
use super::cluster::{Cluster, micros, poll};

const CHAIN: usize = 200;
const ITEMS: usize = 1_000;
const AT_ONCE: usize = 10;

/// Prints what workflows take, beside the time of their processes alone.
pub(crate) fn measure(program: Option<&Path>) {
    let cluster = Setup::start(program, 256).cluster;
    println!("\n{}", program.map_or("this build".into(), Path::to_string_lossy));
    let command = json!({ "command": "true" });
    let step = |at: usize| {
        let parents = Vec::from_iter(at.checked_sub(1).map(|before| format!("s{before}")));
        json!({ "name": format!("s{at}"), "parents": parents, "executor_config": command })
    };
    println!("{:<46} {:<20} the processes alone", "what", "measured");
    let (took, mut rows) = run(&cluster, "chain", (0..CHAIN).map(step).collect());
    println!("{:<46} {took:<20.2?} {:.2?}", format!("a chain of {CHAIN} steps"), alone(CHAIN, 1));
    rows.retain(|row| row["step"].is_string());
    assert_eq!(rows.len(), CHAIN, "each step runs once");
    let time = |row: &Value, field: &str| micros(row[field].as_str().expect("it is a time"));
    // A step is due at the time stamp of the entry that has ended its parent.
    let mut gaps: Vec<i64> =
        rows.iter().map(|row| time(row, "started_at") - time(row, "due")).collect();
    gaps.sort_unstable();
    let [median, p99] = [CHAIN / 2, CHAIN * 99 / 100].map(|at| gaps[at] as f64 / 1_000.0);
    println!(
        "{:<46} {median:.1} ms, p99 {p99:.1} ms",
        "  from the end of a step to the next start"
    );
    let all: Vec<usize> = (0..ITEMS).collect();
    let wide = json!([{
        "name": "each", "for_each": all, "at_once": AT_ONCE, "executor_config": command,
    }]);
    let (took, _) = run(&cluster, "wide", wide);
    let what = format!("{ITEMS} elements, {AT_ONCE} at once");
    println!("{what:<46} {took:<20.2?} {:.2?}", alone(ITEMS, AT_ONCE));
}

/// Runs a workflow, and returns how long it took and its newest executions.
fn run(cluster: &Cluster, name: &str, steps: Value) -> (Duration, Vec<Value>) {
    let leader = cluster.leader();
    cluster.put_job(leader, &json!({ "name": name, "schedule": "@manually", "steps": steps }));
    let answer = cluster.post(leader, &format!("/v1/jobs/{name}/run"), "").expect("it answers");
    let path = format!("/v1/jobs/{name}/executions");
    let own = format!("{path}/{}", answer.header("x-cronclave-run").expect("it has a run"));
    let record = poll(Duration::from_secs(300), || {
        thread::sleep(Duration::from_millis(250));
        Some(cluster.get(leader, &own)?.json()).filter(|record| record["success"] == true)
    });
    let record = record.expect("the run succeeds");
    let [due, end] = ["due", "finished_at"].map(|it| micros(record[it].as_str().expect("a time")));
    let rows = cluster.get(leader, &path).expect("it answers").json();
    (Duration::from_micros(end.abs_diff(due)), rows.as_array().cloned().unwrap_or_default())
}

/// Returns how long this machine takes for `count` processes, `at_once` at a time.
fn alone(count: usize, at_once: usize) -> Duration {
    let start = Instant::now();
    thread::scope(|scope| {
        for _ in 0..at_once {
            scope.spawn(|| {
                for _ in 0..count / at_once {
                    assert!(Command::new("true").status().expect("it starts").success());
                }
            });
        }
    });
    start.elapsed()
}
