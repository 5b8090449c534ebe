//! Two faults that the data of commit `b210241` carries: a join that is one night ahead of a
//! parent, and a job in Vancouver that is due by outdated rules. Both are right after the upgrade.

use std::fs;
use std::time::SystemTime;

use chrono::{DateTime, TimeDelta, Utc};
use reqwest::Method;
use serde_json::{Value, json};

use super::data::{ask, shell};
use crate::cluster::{Cluster, micros, wait};

/// The file whose presence makes `fast` fail. Each node has its home in the cluster's directory.
const FAILS: &str = "fast-fails";

/// Has the old version store the jobs, and one night in which `fast` fails.
pub(super) fn store(cluster: &Cluster) {
    let one = json!({ "server": "true:1" });
    let step = |name, command: &str, parents: &[&str]| {
        shell(name, command, json!({ "parents": parents, "tags": one }))
    };
    let vancouver = json!({
        "schedule": "0 9 15 1 *", "timezone": "America/Vancouver",
        "starts_at": "2090-01-01T00:00:00Z",
    });
    for job in [
        step("first", "true", &[]),
        step("fast", &format!("test ! -e \"$HOME/../{FAILS}\""), &["first"]),
        step("slow", "sleep 1", &["first"]),
        step("join", "true", &["fast", "slow"]),
        shell("vancouver", "true", vancouver),
    ] {
        ask(cluster, 0, &Method::POST, "/v1/jobs", &job);
    }
    night(cluster, true);
}

/// Returns the executions of a job, oldest first, once it has `count` and all have ended.
fn ended(cluster: &Cluster, job: &str, count: usize) -> Vec<Value> {
    wait(&format!("{count} ended executions of {job}"), || {
        let rows = rows(cluster, job);
        let have_ended = rows.iter().all(|row| row["finished_at"].as_str() > Some("2000"));
        (rows.len() >= count && have_ended).then_some(rows)
    })
}

fn rows(cluster: &Cluster, job: &str) -> Vec<Value> {
    let path = format!("/v1/jobs/{job}/executions?_sort=due&_order=ASC");
    let text = ask(cluster, cluster.running_servers()[0], &Method::GET, &path, &Value::Null);
    serde_json::from_str(&text).expect("it is JSON")
}

/// Runs the pipeline once. Returns the new executions of `slow` and of `join`.
pub(super) fn night(cluster: &Cluster, fails: bool) -> [Vec<Value>; 2] {
    match fails {
        true => fs::write(cluster.path(FAILS), "").expect("the directory is ours"),
        false => drop(fs::remove_file(cluster.path(FAILS))),
    }
    let before = ["slow", "join"].map(|job| (job, rows(cluster, job).len()));
    ask(cluster, cluster.running_servers()[0], &Method::POST, "/v1/jobs/first/run", &Value::Null);
    before.map(|(job, count)| ended(cluster, job, count + 1).split_off(count))
}

#[track_caller]
fn assert_in_order([slow, join]: [Vec<Value>; 2]) {
    let time = |row: &Value, field: &str| micros(row[field].as_str().expect("it is a time"));
    assert_eq!((join.len(), &join[0]["outcome"]), (1, &json!("succeeded")), "{join:?}");
    assert!(time(&join[0], "started_at") >= time(&slow[0], "finished_at"), "{join:?} {slow:?}");
}

/// Checks both jobs on servers of the present version, through a failure and a leader's death.
pub(super) fn check(cluster: &mut Cluster) {
    wait("the Vancouver job to follow the new rules", || {
        let next = cluster.get(0, "/v1/jobs/vancouver")?.json()["next"].take();
        (next == "2090-01-15T16:00:00Z").then_some(())
    });
    assert_in_order(night(cluster, false));
    let [_, join] = night(cluster, true);
    assert_eq!((join.len(), &join[0]["outcome"]), (1, &json!("skipped")), "{join:?}");

    // Vancouver is seven hours behind UTC all year.
    let due = DateTime::<Utc>::from(SystemTime::now()) + TimeDelta::seconds(6);
    let schedule = (due - TimeDelta::hours(7)).format("%-S %-M %-H * * *").to_string();
    let leader = cluster.leader();
    let tags = json!({ "seat": format!("{}:1", (leader + 1) % 3) });
    let soon = json!({ "schedule": schedule, "timezone": "America/Vancouver", "tags": tags });
    ask(cluster, 0, &Method::POST, "/v1/jobs", &shell("soon", "true", soon));
    cluster.kill(leader);
    cluster.leader();
    let ran = ended(cluster, "soon", 1);
    assert_eq!(ran[0]["due"], due.format("%FT%TZ").to_string());
    assert_eq!((ran.len(), &ran[0]["outcome"]), (1, &json!("succeeded")));
    assert_in_order(night(cluster, false));
}
